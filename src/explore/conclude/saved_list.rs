//! The list with which the reports begin, and the content of each file that is to be saved.

use super::{
    luck::needed_passes,
    saved::{SavedState, State, Tally, state},
};
use crate::{
    analysis::damage::Damage,
    explore::{
        record::{Ledger, Note, Replayed, attribution::Certainty, reported::Reported},
        scope::{
            Settings, Subject,
            saved::{FindingFile, Saved, unused_name},
        },
    },
    shrink::related_sighting,
};

/// The saved finding that a finding of the campaign is a failure of.
fn owner(ledger: &Ledger, finding: &Reported) -> Option<usize> {
    let attribution =
        ledger.attribution(ledger.get(*finding.observations.first()?), &finding.sighting.symptom)?;
    (attribution.certainty == Certainty::Certain).then_some(attribution.saved)
}

/// The most damage per fault in the failures of a finding, and in the executions that have examined them.
fn extent(ledger: &Ledger, finding: &Reported) -> Option<Damage> {
    let symptom = Some(&finding.sighting.symptom).filter(|it| !it.is_of_node())?;
    let all = finding.observations.iter().flat_map(|id| ledger.follow_ups(*id).chain([ledger.get(*id)]));
    let failed = all.filter(|it| related_sighting(&it.run, symptom).is_some());
    failed.map(|it| it.run.damage_per_fault()).reduce(Damage::widest)
}

/// Gives a finding the form in which it can be applied to another build.
pub(super) fn add_file(finding: &mut Reported, ledger: &Ledger, subject: &Subject, settings: &Settings) {
    let earlier = settings.earlier.iter().flat_map(|it| &it.findings).map(|(stored, _)| stored);
    let mut unchanged = earlier.filter(|it| it.id == finding.id && it.test == finding.test);
    let unchanged = unchanged.find_map(|it| it.portable.clone());
    let owner = owner(ledger, finding).map(|at| &ledger.saved()[at]);
    let new = || {
        let mut file = FindingFile::new(&finding.sighting, &finding.also, finding.source.as_ref()?, subject);
        file.extent = extent(ledger, finding);
        file.build = settings.identity.program.clone().filter(|_| !file.has_recurred());
        for note in ledger.notes() {
            if let Note::Replayed { saved, result: Replayed::Moved(failure), .. } = note
                && finding.observations.contains(failure)
            {
                file.moved_from.push(ledger.saved()[*saved].name.clone());
            }
        }
        Some(file)
    };
    let file = unchanged.clone().filter(FindingFile::has_recurred).or(owner.map(|it| it.file.clone()));
    finding.portable = file.or_else(new).or(unchanged);
    finding.saved_as = owner.map(|it| it.name.clone());
}

/// The file of a saved finding, with the extent and the rate that this campaign has measured for it.
fn measured(ledger: &Ledger, at: usize) -> FindingFile {
    let mut file = ledger.saved()[at].file.clone();
    for note in ledger.notes() {
        if let Note::Recurred { saved, rate } = note
            && *saved == at
        {
            (file.failed, file.build) = (*rate, None);
        }
    }
    file
}

/// The saved findings and the new ones, the gravest first. Of the `unconfirmed` failures, only those are new that an
/// earlier campaign has established.
pub(super) fn all(
    ledger: &Ledger,
    findings: &[Reported],
    unconfirmed: &[Reported],
    settings: &Settings,
) -> Vec<SavedState> {
    let of_saved = |(at, saved): (usize, &Saved)| {
        let ((state, mut detail), tally, file) =
            (state(ledger, at), Tally::of(ledger, at), measured(ledger, at));
        let is_carried = saved.path.is_none() && saved.is_established && state <= State::Known;
        if is_carried && settings.findings.is_none() && state == State::Undecided {
            detail.insert_str(
                0,
                "It is from the campaign that is continued, and gets a file with `--findings DIR`. ",
            );
        }
        SavedState {
            name: saved.name.clone(),
            state,
            detail,
            file: saved.path.clone(),
            finding: findings.iter().find(|it| owner(ledger, it) == Some(at)).map(|it| it.id),
            passes: tally.passes(),
            needed_passes: tally.needed(),
            // `--ignore` holds only for this campaign.
            content: is_carried.then(|| file.clone().unmarked()),
            completed: Some(file).filter(|it| saved.path.is_some() && *it != settings.saved[at].file),
        }
    };
    let mut all = Vec::from_iter(ledger.saved().iter().enumerate().map(of_saved));
    let has_no_file = |it: &&Reported| {
        settings.findings.is_some()
            && it.established
            && owner(ledger, it).is_none_or(|at| !ledger.saved()[at].is_established)
    };
    let new = findings.iter().chain(unconfirmed).filter(has_no_file);
    let mut new = Vec::from_iter(new.filter_map(|it| Some((it.id, it.portable.as_ref()?))));
    new.sort_by_key(|(_, file)| (!file.has_recurred(), file.crashes.is_empty()));
    for (id, file) in new {
        // A file that has not recurred gives way only to one that has.
        let unproven = ledger.saved().iter().filter(|it| it.is_established && !it.has_recurred());
        let others = all.iter().filter_map(|it| it.content.as_ref()).chain(unproven.map(|it| &it.file));
        if others.filter(|it| it.has_recurred() >= file.has_recurred()).any(|it| it.includes(file)) {
            continue;
        }
        let detail = match file.has_recurred() {
            true => "",
            false => {
                "It has not recurred so far. Unless it does, it stays undecided until its file has the line `known: REASON` or is deleted."
            }
        };
        all.push(SavedState {
            name: unused_name(&file.name(), &|name| all.iter().any(|it| it.name.eq_ignore_ascii_case(name))),
            state: if findings.iter().any(|it| it.id == id) { State::New } else { State::Undecided },
            detail: detail.to_owned(),
            file: None,
            finding: Some(id),
            passes: 0,
            needed_passes: if file.has_recurred() { needed_passes(file.failed) } else { 0 },
            content: Some(file.clone()),
            completed: None,
        });
    }
    all.sort_by(|a, b| (a.state, &a.name).cmp(&(b.state, &b.name)));
    all
}
