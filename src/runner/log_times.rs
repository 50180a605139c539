//! Puts the nodes' logs on the run's clock, whatever their format and the nodes' own clocks.
//!
//! `nodes/n1.times` has lines `TIME SIZE`: at this Unix time in nanoseconds, `nodes/n1.log` had that
//! many bytes. `nodes/zero` has the Unix time at which the run's clock started.

use super::clock::Clock;
use crate::time;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{BufRead, BufReader, Read, Seek, SeekFrom, Write},
    ops::RangeInclusive,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

/// The resolution of the times.
const EVERY: Duration = Duration::from_millis(20);
/// The most bytes that are read on each side of a moment.
const REACH: u64 = 64 << 10;

/// Records when the logs grow, until it is dropped. Without `live`, logs are fetched after the run
/// and only the zero is recorded.
pub(super) async fn watch(logs: Vec<PathBuf>, clock: Clock, live: bool) -> Option<()> {
    let zero = (UNIX_EPOCH.elapsed().ok()?.as_nanos() as u64).checked_sub(clock.now())?;
    fs::write(logs.first()?.with_file_name("zero"), zero.to_string()).ok().filter(|()| live)?;
    let open = |log: PathBuf| {
        let (size, mut times) =
            (fs::metadata(&log).ok()?.len(), File::create(log.with_extension("times")).ok()?);
        // What is there already was written during set-up.
        writeln!(times, "0 {size}").ok()?;
        Some((log, times, size))
    };
    let mut watched: Vec<_> = logs.into_iter().filter_map(open).collect();
    while !watched.is_empty() {
        time::sleep(EVERY).await;
        for (log, times, known) in &mut watched {
            let size = fs::metadata(log).map_or(0, |file| file.len());
            if size > *known {
                *known = size;
                times.write_all(format!("{} {size}\n", zero + clock.now()).as_bytes()).ok()?;
            }
        }
    }
    None
}

/// The lines around each of the `moments`, with their times, as far as they are `within` a span. A moment comes with the
/// most lines on each side of it.
pub(crate) fn around(
    log: &Path,
    moments: &[(u64, usize)],
    within: &RangeInclusive<u64>,
) -> Option<Vec<(u64, String)>> {
    let zero: u64 = fs::read_to_string(log.with_file_name("zero")).ok()?.trim().parse().ok()?;
    let parse = |line: String| {
        let (time, size) = line.split_once(' ')?;
        Some((time.parse::<u64>().ok()?.checked_sub(zero), size.parse::<u64>().ok()?))
    };
    let times = BufReader::new(File::open(log.with_extension("times")).ok()?).lines();
    let times: Vec<(Option<u64>, u64)> = times.map_while(Result::ok).filter_map(parse).collect();
    let lines = moments.iter().filter_map(|moment| near(log, &times, *moment, within)).flatten();
    Some(BTreeMap::from_iter(lines).into_values().collect())
}

/// The same for one moment. Each line comes after its offset in the log.
fn near(
    log: &Path,
    times: &[(Option<u64>, u64)],
    (moment, most): (u64, usize),
    within: &RangeInclusive<u64>,
) -> Option<Vec<(u64, (u64, String))>> {
    let middle =
        times.iter().take_while(|(time, _)| *time <= Some(moment)).last().map_or(0, |(_, size)| *size);
    let (mut file, mut bytes, start) = (File::open(log).ok()?, Vec::new(), middle.saturating_sub(REACH));
    file.seek(SeekFrom::Start(start)).ok()?;
    file.take(2 * REACH).read_to_end(&mut bytes).ok()?;
    let (mut end, mut lines) = (start, Vec::new());
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let cut = start > 0 && end == start;
        end += line.len() as u64;
        let time = times.get(times.partition_point(|(_, size)| *size < end)).and_then(|(time, _)| *time);
        let text = String::from_utf8_lossy(line.trim_ascii_end());
        lines.extend(
            time.filter(|time| !cut && !text.is_empty() && within.contains(time))
                .map(|time| (end, (time, text.into_owned()))),
        );
    }
    let split = lines.partition_point(|(_, (time, _))| *time <= moment);
    lines.truncate(split + most);
    Some(lines.split_off(split.saturating_sub(most)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_get_the_time_at_which_they_were_complete() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("n1.log");
        fs::write(&log, "set-up\na\nb\nc\nd\nuntimed\n").unwrap();
        assert_eq!(around(&log, &[(20, 9)], &(0..=99)), None);
        fs::write(dir.path().join("zero"), "1000").unwrap();
        fs::write(dir.path().join("n1.times"), "0 7\n1010 10\n1020 11\n1030 15\n").unwrap();
        let show = |within, most| format!("{:?}", around(&log, &[(20, most), (21, 1)], &within).unwrap());
        assert_eq!(show(0..=99, 9), r#"[(10, "a"), (20, "b"), (30, "c"), (30, "d")]"#);
        assert_eq!(show(0..=99, 1), r#"[(20, "b"), (30, "c")]"#);
        assert_eq!(show(15..=25, 9), r#"[(20, "b")]"#);
    }
}
