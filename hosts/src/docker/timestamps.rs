//! Separates the output of `docker logs --timestamps` into the plain log and its times.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, BufWriter, Write},
    path::Path,
    time::UNIX_EPOCH,
};

/// Removes the timestamps from `NAME.log`, and writes `NAME.times`: for each line its Unix time in
/// nanoseconds and the offset of its end.
pub(super) fn split_off(log: &Path) -> io::Result<()> {
    let partial = log.with_extension("partial");
    let mut plain = BufWriter::new(File::create(&partial)?);
    let mut times = BufWriter::new(File::create(log.with_extension("times"))?);
    let mut size = 0;
    for line in BufReader::new(File::open(log)?).split(b'\n') {
        let line = line?;
        let stamped = line.iter().position(|byte| *byte == b' ').and_then(|space| {
            let time = humantime::parse_rfc3339(str::from_utf8(&line[..space]).ok()?).ok()?;
            Some((time.duration_since(UNIX_EPOCH).ok()?, &line[space + 1..]))
        });
        let text = stamped.map_or(&line[..], |(_, text)| text);
        plain.write_all(text)?;
        plain.write_all(b"\n")?;
        size += text.len() + 1;
        if let Some((time, _)) = stamped {
            writeln!(times, "{} {size}", time.as_nanos())?;
        }
    }
    plain.flush()?;
    times.flush()?;
    fs::rename(partial, log)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_as_the_container_wrote_it() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("n1.log");
        fs::write(&log, "1970-01-01T00:00:01.000000005Z panic: x\nno container\n").unwrap();
        split_off(&log).unwrap();
        assert_eq!(fs::read_to_string(&log).unwrap(), "panic: x\nno container\n");
        assert_eq!(fs::read_to_string(log.with_extension("times")).unwrap(), "1000000005 9\n");
    }
}
