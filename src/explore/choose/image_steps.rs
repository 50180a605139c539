//! Decides what a job of the phase `crash-images` does next. Pure.
//!
//! ```text
//! a first look ─▶ record the load ─▶ one image of each point ─▶ record a recovery ─▶ one image of each point
//!     ─▶ the other images that a pass needs ─▶ torn images ─▶ the first start ─▶ more recordings, until the deadline
//! ```

use super::image_order::Need;
use std::time::Duration;

/// What a job knows when it is free. Times count from the start of the campaign.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Situation {
    pub(crate) now: Duration,
    /// When the work ends that neither a verdict nor an unchecked point calls for.
    pub(crate) deadline: Duration,
    /// How much the most urgent image of a load or a recovery is needed, and that of the first start.
    pub(crate) image: Option<Need>,
    pub(crate) first_start_image: Option<Need>,
    pub(crate) first_start_counts: bool,
    /// While it has only the short recording of a first look: when that look ends.
    pub(crate) first_look_ends: Option<Duration>,
    pub(crate) has_recovery: bool,
    /// Whether an image has passed, so that a recovery can start from it.
    pub(crate) has_passed_image: bool,
    /// False once too many recordings could not be used.
    pub(crate) can_record: bool,
    pub(crate) next_recording: Planned,
    pub(crate) next_load: Planned,
}

/// A further recording.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Planned {
    /// Until then the time goes to the images of earlier recordings.
    pub(crate) due: Duration,
    /// It is worth making only if this much time is left.
    pub(crate) needs: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Check,
    CheckFirstStart,
    RecordLoad,
    RecordRecovery,
    Stop,
}

pub(crate) fn next(situation: &Situation) -> Step {
    let step = first_look(situation).or_else(|| for_verdict(situation)).or_else(|| unchecked(situation));
    step.unwrap_or_else(|| further(situation))
}

/// The simplest bugs show in the first images of a short recording.
fn first_look(situation: &Situation) -> Option<Step> {
    let goes_on = situation.now < situation.first_look_ends? && situation.image == Some(Need::FirstImage);
    Some(if goes_on { Step::Check } else { Step::RecordLoad })
}

/// What a pass needs. Every point gets one image before any gets a second.
fn for_verdict(situation: &Situation) -> Option<Step> {
    let lacks_recovery = !situation.has_recovery && situation.can_record;
    if situation.image == Some(Need::FirstImage) {
        Some(Step::Check)
    } else if lacks_recovery && situation.has_passed_image {
        Some(Step::RecordRecovery)
    } else if situation.first_start_counts && situation.first_start_image == Some(Need::FirstImage) {
        Some(Step::CheckFirstStart)
    } else {
        (situation.image == Some(Need::Verdict)).then_some(Step::Check)
    }
}

/// Kinds of images that have not been checked at all. A first start comes last, since it can have hundreds
/// of points, each as slow as a whole set-up.
fn unchecked(situation: &Situation) -> Option<Step> {
    if situation.image == Some(Need::Sample) {
        Some(Step::Check)
    } else {
        situation.first_start_image.is_some_and(|need| need < Need::Repeat).then_some(Step::CheckFirstStart)
    }
}

/// Further occurrences of known points, and further recordings, which may reach new ones.
fn further(situation: &Situation) -> Step {
    let Situation { now, deadline, next_recording, next_load, .. } = *situation;
    let fits = |planned: Planned| situation.can_record && now + planned.needs < deadline;
    let has_image = situation.image.is_some();
    if now >= deadline {
        Step::Stop
    } else if has_image && now < next_recording.due {
        Step::Check
    } else if fits(next_load) && (now >= next_load.due || !situation.has_passed_image) {
        Step::RecordLoad
    } else if fits(next_recording) && situation.has_passed_image {
        Step::RecordRecovery
    } else if has_image {
        Step::Check
    } else {
        Step::Stop
    }
}

#[cfg(test)]
mod tests {
    use super::{Need::*, Step::*, *};

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    /// Ten seconds into a minute, with both recordings made.
    fn with(image: Option<Need>, first_start_image: Option<Need>) -> Situation {
        Situation {
            now: seconds(10),
            deadline: seconds(60),
            image,
            first_start_image,
            has_recovery: true,
            has_passed_image: true,
            can_record: true,
            next_recording: Planned { due: seconds(20), needs: seconds(4) },
            next_load: Planned { due: seconds(30), needs: seconds(24) },
            ..Situation::default()
        }
    }

    #[test]
    fn a_first_look_checks_first_images_for_a_limited_time() {
        let look = |image, ends| {
            next(&Situation { first_look_ends: Some(seconds(ends)), ..with(Some(image), None) })
        };
        assert_eq!(
            [look(FirstImage, 11), look(FirstImage, 9), look(Verdict, 11)],
            [Check, RecordLoad, RecordLoad]
        );
    }

    #[test]
    fn a_recovery_is_recorded_before_any_point_gets_a_second_image() {
        let early = |image| Situation { has_recovery: false, ..with(Some(image), Some(FirstImage)) };
        assert_eq!(
            [FirstImage, Verdict, Sample].map(|image| next(&early(image))),
            [Check, RecordRecovery, RecordRecovery]
        );
        assert_eq!(next(&Situation { has_passed_image: false, ..early(Verdict) }), Check);
        assert_eq!(next(&Situation { can_record: false, ..early(Verdict) }), Check);
    }

    #[test]
    fn the_first_start_comes_late_unless_it_counts() {
        let step = |image, first_start_counts| {
            next(&Situation { first_start_counts, ..with(Some(image), Some(FirstImage)) })
        };
        assert_eq!(
            [Verdict, Sample, Repeat].map(|image| step(image, false)),
            [Check, Check, CheckFirstStart]
        );
        assert_eq!([FirstImage, Verdict].map(|image| step(image, true)), [Check, CheckFirstStart]);
    }

    #[test]
    fn only_unchecked_images_outlast_the_deadline() {
        let late =
            |image, first_start| next(&Situation { now: seconds(60), ..with(Some(image), first_start) });
        assert_eq!(
            [FirstImage, Verdict, Sample, Repeat].map(|image| late(image, None)),
            [Check, Check, Check, Stop]
        );
        assert_eq!([late(Repeat, Some(FirstImage)), late(Repeat, Some(Repeat))], [CheckFirstStart, Stop]);
    }

    #[test]
    fn further_recordings_are_made_when_they_are_due_and_fit() {
        let at = |now, image| next(&Situation { now: seconds(now), ..with(image, None) });
        assert_eq!(
            [10, 20, 30, 40, 58].map(|now| at(now, Some(Repeat))),
            [Check, RecordRecovery, RecordLoad, RecordRecovery, Check]
        );
        assert_eq!([at(10, None), at(58, None)], [RecordRecovery, Stop]);
        assert_eq!(next(&Situation { can_record: false, ..with(None, None) }), Stop);
    }
}
