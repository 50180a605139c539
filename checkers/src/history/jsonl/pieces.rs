//! Reads a file in pieces that end where lines end, and decodes several of them at the same time.
//!
//! ```text
//! this thread     read A   read B   join A, read A'   join B, read B'   join A' …
//! the others               decode A   decode B          decode A'
//! ```
//!
//! Only so many pieces are in memory. Errors are the same as if the lines had been read one by one.

use std::io::{self, BufRead, Read};

use super::{
    ReadError,
    decode::{Broken, Names, decode},
    scan::Scan,
};
use crate::{
    Cut, Events,
    history::{
        datum::{Carried, Datum},
        events::Batch,
        formats::check_event_size,
    },
};

/// How long a piece is, in bytes, unless a line is longer. Longer than the buffers of readers, so
/// that they do not copy it.
const PIECE: usize = 1 << 17;
/// How many pieces a thread gets at a time, so that none waits long for the others.
const SHARE: usize = 2;

/// A file, as far as it was read.
struct Source<R> {
    file: R,
    /// The start of a line that goes on in the file.
    rest: Vec<u8>,
    /// Whether it was read to its end, or as far as it can be.
    ended: bool,
    failed: Option<io::Error>,
}

/// Lines, and what they say.
#[derive(Default)]
struct Piece {
    /// The text, and room behind it.
    room: Vec<u8>,
    length: usize,
    batch: Batch,
    names: Names,
    lists: [Vec<Datum>; 2],
    /// How many lines were decoded.
    lines: u64,
    /// What is wrong with the line behind them, and which part of the text it is.
    broken: Option<(Broken, usize, usize)>,
}

impl<R: Read> Source<R> {
    /// Gives a piece the file's next lines; none at its end.
    fn fill(&mut self, piece: &mut Piece) {
        let Piece { room, length, .. } = piece;
        let mut end = self.rest.len();
        room.resize(room.len().max(PIECE).max(2 * end), 0);
        room[..end].copy_from_slice(&self.rest);
        self.rest.clear();
        let mut searched = 0;
        while !self.ended {
            if end == room.len() {
                if let Some(last) = room[searched..].iter().rposition(|byte| *byte == b'\n') {
                    *length = searched + last + 1;
                    self.rest.extend_from_slice(&room[*length..]);
                    return;
                }
                if let Err(error) = check_event_size(end) {
                    (self.ended, self.failed, *length) = (true, Some(error), 0);
                    return;
                }
                searched = end;
                room.resize(2 * end, 0);
            }
            match self.file.read(&mut room[end..]) {
                Ok(0) => self.ended = true,
                Ok(more) => end += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    // The line that could not be read is not looked at.
                    end = room[..end].iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
                    (self.ended, self.failed) = (true, Some(error));
                }
            }
        }
        *length = end;
    }
}

impl Piece {
    fn decode(&mut self) {
        let Piece { room, length, batch, names, lists: [lists, found], lines, broken } = self;
        let (text, mut start) = (&room[..*length], 0);
        while start < text.len() {
            let mut scan = Scan { text, at: start, values: &mut batch.values, lists, found, names };
            if let Some(note) = scan.event() {
                // Two ways, since metadata is large to be handed on where there is none.
                if scan.end() {
                    start = scan.at;
                    batch.note(note);
                    *lines += 1;
                    continue;
                }
                if let Some(meta) = scan.meta()
                    && scan.end()
                {
                    start = scan.at;
                    batch.note_known(note, meta);
                    *lines += 1;
                    continue;
                }
            }
            // Reading from memory does not fail.
            let length = (&text[start..]).skip_until(b'\n').unwrap_or_default();
            let line = text[start..start + length].trim_ascii();
            if !line.is_empty() {
                match decode(line, names) {
                    Ok(event) => batch.push(event),
                    Err(problem) => {
                        *broken = Some((problem, start, length));
                        return;
                    }
                }
            }
            start += length;
            *lines += 1;
        }
    }
}

/// What was joined so far.
struct Joined {
    events: Events,
    carried: Carried,
    /// How many lines are before the next, and how many bytes.
    lines: u64,
    offset: u64,
    cut: Option<Cut>,
}

impl Joined {
    /// Adds what a piece says, which says nothing afterwards.
    fn join(&mut self, piece: &mut Piece) -> Result<(), ReadError> {
        self.events.take(&mut piece.batch, &mut self.carried);
        self.lines += std::mem::take(&mut piece.lines);
        if let Some((broken, start, length)) = piece.broken.take() {
            let is_whole = piece.room[..start + length].ends_with(b"\n");
            let (line, start, events) =
                (self.lines + 1, self.offset + start as u64, self.events.len() as u64);
            self.cut = Some(broken.cut(line, start, length as u64, is_whole, events)?);
        }
        self.offset += std::mem::take(&mut piece.length) as u64;
        Ok(())
    }
}

/// The events behind the header, which ends at `offset`, up to where the file was cut.
pub(super) fn read(file: impl Read, offset: u64) -> Result<(Events, Option<Cut>), ReadError> {
    let mut source = Source { file, rest: Vec::new(), ended: false, failed: None };
    let (events, carried) = (Events::default(), Carried::default());
    let mut joined = Joined { events, carried, lines: 1, offset, cut: None };
    // A small file is not worth the others' while.
    let mut piece = Piece::default();
    source.fill(&mut piece);
    piece.decode();
    joined.join(&mut piece)?;
    let pieces = || (0..SHARE * rayon::current_num_threads()).map(|_| Piece::default()).collect();
    let [mut decoded, mut full]: [Vec<Piece>; 2] =
        if source.ended { Default::default() } else { [pieces(), pieces()] };
    full.iter_mut().for_each(|piece| source.fill(piece));
    while full.iter().any(|piece| piece.length > 0) {
        rayon::in_place_scope(|scope| {
            for piece in &mut full {
                scope.spawn(|_| piece.decode());
            }
            decoded.iter_mut().try_for_each(|piece| {
                joined.join(piece)?;
                source.fill(piece);
                Ok(())
            })
        })?;
        std::mem::swap(&mut decoded, &mut full);
    }
    decoded.iter_mut().try_for_each(|piece| joined.join(piece))?;
    match source.failed {
        Some(source) => Err(ReadError::Io { line: joined.lines + 1, source }),
        None => Ok((joined.events, joined.cut)),
    }
}
