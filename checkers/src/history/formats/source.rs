//! `Source`: a window over a file, wide enough for one form, that knows lines and columns.
//!
//! ```text
//! file    …{:type :ok …}\n{:type :invoke, :f :read …}\n{:type …
//! window                  [ pos: line 7, column 1          ]     too short? read on, and parse the form again
//! ```
//!
//! The window is at least as wide as one reading, so that parsing a form again is rare. Without a
//! notion of what a form is.

use std::io::{self, Read};

/// How much is read at first, in bytes; then twice as much each time, up to a limit, so that small
/// files are cheap.
const FIRST_READ: usize = 1 << 12;
const LARGEST_READ: usize = 1 << 18;

/// The largest event that is read, in bytes.
pub(crate) const MAX_EVENT: usize = 64 << 20;

/// Fails if an event that is this long so far has reached [`MAX_EVENT`].
pub(crate) fn check_event_size(length: usize) -> io::Result<()> {
    if length < MAX_EVENT {
        return Ok(());
    }
    Err(io::Error::other(format!("an event may take at most {} MiB", MAX_EVENT >> 20)))
}

pub(crate) struct Source<R> {
    reader: R,
    buffer: Vec<u8>,
    /// How much is read next.
    chunk: usize,
    /// The window is `buffer[position..limit]`. What follows it was [read ahead](Source::ahead).
    position: usize,
    limit: usize,
    /// How many bytes of the file precede the buffer.
    dropped: u64,
    end: bool,
    /// Whether the reader has reached its end or failed.
    exhausted: bool,
    /// The reader's error, which is reported when the window reaches it.
    failed: Option<io::Error>,
    /// The place of `buffer[counted]`. Lines are counted only on demand.
    place: Place,
    counted: usize,
    /// Nothing is dropped, so that one can go back to the start.
    keep: bool,
}

/// Where in the file, both from 1. Columns count bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) line: u64,
    pub(crate) column: u64,
}

impl Place {
    pub(crate) const START: Place = Place { line: 1, column: 1 };

    /// Behind these bytes.
    pub(crate) fn after(self, bytes: &[u8]) -> Place {
        // Sums of single bytes vectorise well.
        let in_chunk = |chunk: &[u8]| chunk.iter().map(|byte| u8::from(*byte == b'\n')).sum::<u8>();
        let lines: u64 = bytes.chunks(128).map(|chunk| u64::from(in_chunk(chunk))).sum();
        let last = if lines == 0 { None } else { bytes.iter().rposition(|byte| *byte == b'\n') };
        let column = match last {
            Some(last) => (bytes.len() - last) as u64,
            None => self.column + bytes.len() as u64,
        };
        Place { line: self.line + lines, column }
    }
}

impl<R: Read> Source<R> {
    pub(crate) fn new(reader: R) -> Self {
        Source {
            reader,
            buffer: Vec::new(),
            chunk: FIRST_READ,
            position: 0,
            limit: 0,
            dropped: 0,
            end: false,
            exhausted: false,
            failed: None,
            place: Place::START,
            counted: 0,
            keep: true,
        }
    }

    /// What is in the window, from the present position.
    pub(crate) fn window(&self) -> &[u8] {
        &self.buffer[self.position..self.limit]
    }

    /// Whether the file ends where the window ends.
    pub(crate) fn ended(&self) -> bool {
        self.end
    }

    /// Where the window begins.
    pub(crate) fn place(&mut self) -> Place {
        self.place = self.place.after(&self.buffer[self.counted..self.position]);
        self.counted = self.position;
        self.place
    }

    /// Where the window begins, in bytes from the start of the file.
    pub(crate) fn offset(&self) -> u64 {
        self.dropped + self.position as u64
    }

    /// Widens the window, unless the file has ended.
    pub(crate) fn widen(&mut self) -> io::Result<()> {
        check_event_size(self.window().len())?;
        // Doubling: a form of any length is parsed again a bounded number of times for each byte.
        let wanted = self.chunk.max(self.window().len());
        self.chunk = (2 * self.chunk).min(LARGEST_READ);
        let length = MAX_EVENT.min(self.window().len() + wanted);
        self.fetch(length);
        let is_short = self.buffer.len() - self.position < length;
        if is_short && let Some(error) = self.failed.take() {
            return Err(error);
        }
        self.end = is_short;
        self.limit = self.buffer.len().min(self.position + length);
        Ok(())
    }

    /// Up to `length` bytes from `offset`, which must not precede the window. The window stays as it
    /// is, so reading ahead does not change which error is reported, or at which line.
    pub(crate) fn ahead(&mut self, offset: u64, length: usize) -> &[u8] {
        let skipped = (offset - self.offset()) as usize;
        self.fetch(skipped + length);
        let rest = &self.buffer[self.position + skipped..];
        &rest[..length.min(rest.len())]
    }

    /// Reads until the buffer has `length` bytes from the start of the window, or nothing is left.
    fn fetch(&mut self, length: usize) {
        let held = self.buffer.len() - self.position;
        if self.exhausted || held >= length {
            return;
        }
        // Waiting until half is unused bounds how often a byte is moved.
        if !self.keep && self.position >= held {
            self.place();
            self.buffer.drain(..self.position);
            self.dropped += self.position as u64;
            self.limit -= self.position;
            (self.position, self.counted) = (0, 0);
        }
        let wanted = length - held;
        self.buffer.reserve(wanted);
        match self.reader.by_ref().take(wanted as u64).read_to_end(&mut self.buffer) {
            Ok(count) => self.exhausted = count < wanted,
            Err(error) => (self.exhausted, self.failed) = (true, Some(error)),
        }
    }

    /// Goes on behind the first `count` bytes of the window.
    pub(crate) fn advance(&mut self, count: usize) {
        self.position += count;
    }

    /// Goes back to the start of the file, once. After this what was passed is forgotten.
    pub(crate) fn rewind(&mut self) {
        debug_assert!(self.keep, "the start is still there");
        (self.position, self.counted) = (0, 0);
        self.place = Place::START;
        self.keep = false;
    }

    /// The bytes from the start of the window, and the rest of the file.
    pub(crate) fn into_rest(self) -> (Vec<u8>, R) {
        let Source { mut buffer, position, reader, .. } = self;
        buffer.drain(..position);
        (buffer, reader)
    }
}
