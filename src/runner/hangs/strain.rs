//! Measures whether the machine was too busy for a silent system to mean anything.

use crate::{runner::record::Record, time};
use std::{fs, io::Write, path::Path, time::Duration};

const TICK: Duration = Duration::from_millis(50);
/// The largest share of the time by which the tester may wake up late.
const LATENESS: f64 = 0.25;
/// The largest share of the load during which it may have stood still.
const STANDSTILL: f64 = 0.1;
/// For how long a thread computes, and the least share of a core that it must get.
const SPIN: Duration = Duration::from_millis(500);
const CORE: f64 = 0.15;
/// The longest time that a small synced write may take.
const SYNC: Duration = Duration::from_secs(1);

/// How well the tester kept its schedule while it waited.
#[derive(Default)]
pub(super) struct Strain {
    waited: Duration,
    late: Duration,
}

impl Strain {
    /// Returns after `limit`.
    pub(super) async fn watch(&mut self, limit: Duration) {
        while self.waited < limit {
            let before = time::now();
            time::sleep(TICK).await;
            let slept = Duration::from_nanos(time::now() - before);
            self.waited += slept;
            self.late += slept.saturating_sub(TICK);
        }
    }

    /// Returns after `more` time.
    pub(super) async fn watch_for(&mut self, more: Duration) {
        self.watch(self.waited + more).await;
    }

    /// Why the machine may be the cause. `directory` is on the disk of the run.
    pub(super) async fn doubt(&self, record: &Record, directory: Option<&Path>) -> Option<String> {
        let load = record.load_end_ns.saturating_sub(record.load_start_ns);
        if self.late > self.waited.mul_f64(LATENESS)
            || record.stood_still_ns as f64 > load as f64 * STANDSTILL
        {
            return Some("the tester itself fell behind its schedule".to_owned());
        }
        let file = directory.map(|directory| directory.join(".sync"));
        let (share, sync) =
            time::busy(move || (share_of_a_core(), file.and_then(|file| sync_time(&file)))).await?;
        match sync.filter(|time| *time > SYNC) {
            _ if share < CORE => {
                Some(format!("the machine is busy: a thread gets {:.0} % of a core", share * 100.0))
            }
            Some(time) => Some(format!("the disk is busy: a sync takes {:.1} s", time.as_secs_f64())),
            None => None,
        }
    }
}

fn share_of_a_core() -> f64 {
    let cpu = hosts::footprint::of_thread;
    let (began, used) = (time::now(), cpu());
    while Duration::from_nanos(time::now() - began) < SPIN {
        std::hint::spin_loop();
    }
    cpu().saturating_sub(used).div_duration_f64(Duration::from_nanos(time::now() - began))
}

fn sync_time(path: &Path) -> Option<Duration> {
    let began = time::now();
    let synced =
        fs::File::create(path).and_then(|mut file| file.write_all(b".").and_then(|()| file.sync_all()));
    let time = Duration::from_nanos(time::now() - began);
    let _ = fs::remove_file(path);
    synced.ok().map(|()| time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_tester_that_fell_behind_accuses_nobody() {
        let late = Strain { waited: Duration::from_secs(30), late: Duration::from_secs(10) };
        assert!(late.doubt(&Record::default(), None).await.unwrap().contains("fell behind"));
        let stalled = Record { load_end_ns: 100, stood_still_ns: 20, ..Record::default() };
        assert!(Strain::default().doubt(&stalled, None).await.unwrap().contains("fell behind"));
    }
}
