//! Turns the bytes of a history file into UTF-8 text: gzip, UTF-16, and binary formats to refuse.

use anyhow::{Result, bail};
use flate2::bufread::MultiGzDecoder;
use std::io::{self, BufReader, Cursor, Read, Take};

/// A gzip file may expand to this many times its size, plus [`ALLOWANCE`]. Deflate reaches about
/// 1,000 on a repeated byte.
const MAX_RATIO: u64 = 400;
const ALLOWANCE: u64 = 8 << 20;
/// The most that a gzip file may expand to, in bytes.
const MAX_EXPANDED: u64 = 4 << 30;
/// The largest UTF-16 file, in bytes. It is converted in memory.
const MAX_UTF16: u64 = 1 << 30;

const GZIP: &[u8] = b"\x1f\x8b";

/// Formats that are not read, by their first bytes, and what to do about each.
const REFUSED: &[(&[u8], &str)] = &[
    (
        b"JEPSEN",
        "Jepsen's binary test.jepsen format; check the history.edn or history.txt next to it, or the directory",
    ),
    (GZIP, "compressed with gzip twice; decompress it first"),
    (b"PK\x03\x04", "a zip archive; unpack it first"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd; use `zstdcat FILE | tribunal check -`"),
    (b"\xfd7zXZ", "compressed with xz; use `xzcat FILE | tribunal check -`"),
    (b"BZh", "compressed with bzip2; use `bzcat FILE | tribunal check -`"),
    (b"\xff\xfe\0\0", "UTF-32; convert it to UTF-8"),
    (b"\0\0\xfe\xff", "UTF-32; convert it to UTF-8"),
    (b"version https://git-lfs", "a Git LFS pointer; fetch the file with `git lfs pull`"),
];

/// The text of a file.
pub(super) fn decode(file: Box<dyn Read>) -> Result<Box<dyn Read>> {
    let (mut head, mut file) = peek(file)?;
    if head.starts_with(GZIP) {
        let decoder = MultiGzDecoder::new(BufReader::new(file).take(u64::MAX));
        (head, file) = peek(Box::new(Gzip { decoder, expanded: 0 }))?;
    }
    if let Some((_, what)) = REFUSED.iter().find(|(magic, _)| head.starts_with(magic)) {
        bail!("this is {what}");
    }
    if head.contains(&0) && head.get(257..262) == Some(b"ustar") {
        bail!("this is a tar archive; unpack it first");
    }
    match head[..] {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, 1..=0x7f, 0, ..] => utf16(file, u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, 1..=0x7f, ..] => utf16(file, u16::from_be_bytes),
        _ => Ok(file),
    }
}

/// The first bytes of a file, and the whole file.
fn peek(mut file: Box<dyn Read>) -> io::Result<(Vec<u8>, Box<dyn Read>)> {
    let mut head = Vec::new();
    file.by_ref().take(512).read_to_end(&mut head)?;
    Ok((head.clone(), Box::new(Cursor::new(head).chain(file))))
}

fn utf16(file: Box<dyn Read>, unit: fn([u8; 2]) -> u16) -> Result<Box<dyn Read>> {
    let mut bytes = Vec::new();
    if file.take(MAX_UTF16).read_to_end(&mut bytes)? as u64 == MAX_UTF16 {
        bail!("a UTF-16 file may have at most {} GiB; convert it to UTF-8", MAX_UTF16 >> 30);
    }
    let (units, odd) = bytes.as_chunks();
    match char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<String, _>>() {
        Ok(text) if odd.is_empty() => Ok(Box::new(Cursor::new(text))),
        _ => bail!("this begins as UTF-16, but is not valid UTF-16"),
    }
}

/// A gzip decoder that refuses decompression bombs.
struct Gzip {
    /// The `Take` counts the compressed bytes.
    decoder: MultiGzDecoder<Take<BufReader<Box<dyn Read>>>>,
    expanded: u64,
}

impl Read for Gzip {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self
            .decoder
            .read(buffer)
            .map_err(|error| io::Error::new(error.kind(), format!("gzip: {error}")))?;
        self.expanded += count as u64;
        let compressed = u64::MAX - self.decoder.get_ref().limit();
        if self.expanded > MAX_EXPANDED.min(ALLOWANCE + compressed * MAX_RATIO) {
            return Err(io::Error::other(format!(
                "a gzip file may expand at most {MAX_RATIO}-fold and to {} GiB; if you trust it, decompress it first",
                MAX_EXPANDED >> 30
            )));
        }
        Ok(count)
    }
}
