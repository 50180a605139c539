//! Reads the events of an EDN or JSON file while other threads [scan](super::scan) the text ahead.
//!
//! ```text
//! this thread     copy A   copy B   join A, copy A'   join B, copy B' …
//! the others               scan A   scan B            scan A'
//! ```
//!
//! A form may span lines, so a scan only guesses where events begin. This thread walks the forms in
//! order and uses a scanned event only if it begins exactly where the next form does. Every other
//! form takes the general path, which also reports all errors.

use std::io::Read;

use super::{
    Datum,
    forms::{FormError, Forms, Next, Syntax},
    import::Import,
    scan::Findings,
    source::{Place, Source},
};
use crate::history::datum::Carried;

/// The length of a piece, in bytes.
pub(super) const LENGTH: usize = 1 << 17;
/// How many pieces a thread gets at a time.
const SHARE: usize = 2;

/// A part of the file and the events that were found in it.
#[derive(Default)]
struct Piece {
    /// Where it begins in the file.
    offset: u64,
    text: Vec<u8>,
    findings: Findings,
}

/// The sequential part of reading.
struct Walk<'a, R> {
    source: &'a mut Source<R>,
    import: &'a mut Import,
    forms: Forms,
    carried: Carried,
    /// The length of a piece, and where the next one begins.
    length: usize,
    next: u64,
}

impl<R: Read> Walk<'_, R> {
    /// Copies the next part of the file into a piece, up to the end of a line if there is one.
    fn fill(&mut self, piece: &mut Piece) {
        piece.offset = self.next.max(self.source.offset());
        let mut text = self.source.ahead(piece.offset, self.length);
        if text.len() == self.length
            && text.contains(&b'\n')
            && let Some(last) = text.iter().rposition(|byte| *byte == b'\n')
        {
            text = &text[..=last];
        }
        piece.text.clear();
        piece.text.extend_from_slice(text);
        self.next = piece.offset + text.len() as u64;
    }

    /// Adds the events that begin in a scanned piece.
    fn join<S: Syntax>(&mut self, piece: &Piece) -> Result<(), FormError> {
        let Walk { source, import, forms, carried, .. } = self;
        let Findings { events, metas, values, .. } = &piece.findings;
        let mut kept = vec![None; metas.len()];
        let mut events = events.iter().peekable();
        carried.clear();
        while forms.seek::<S, R>(source)? && source.offset() < piece.offset + piece.text.len() as u64 {
            let at = (source.offset() - piece.offset) as usize;
            while events.next_if(|found| found.start < at).is_some() {}
            // The window must be widened at the same forms as without scanning.
            if let Some(found) = events.next_if(|found| found.start == at)
                && found.length <= source.window().len()
            {
                let meta = found.meta.map(|at| *kept[at].get_or_insert_with(|| import.keep_meta(&metas[at])));
                if import.add_scanned(&found.event, meta, values, carried) {
                    forms.skip(source, found.length);
                    continue;
                }
            }
            forms.parse::<S, R>(source, |datum, place| add(import, datum, place))?;
        }
        Ok(())
    }
}

fn add(import: &mut Import, datum: Datum<'_>, place: Place) -> Result<Next, FormError> {
    import.add(datum, place).map(|()| Next::GoOn).map_err(|problem| FormError::At { place, problem })
}

/// Adds all events of `source` to `import`, in pieces of `length` bytes.
pub(super) fn read<S: Syntax, R: Read>(
    source: &mut Source<R>,
    import: &mut Import,
    length: usize,
) -> Result<(), FormError> {
    let (rules, forms) = (import.rules(), Forms::start(source)?);
    let mut walk = Walk { source, import, forms, carried: Carried::default(), length, next: 0 };
    // A file of one piece starts no threads.
    let mut first = Piece::default();
    walk.fill(&mut first);
    first.findings.scan(&first.text, rules);
    walk.join::<S>(&first)?;
    walk.fill(&mut first);
    if !first.text.is_empty() {
        let pieces = || (0..SHARE * rayon::current_num_threads()).map(|_| Piece::default()).collect();
        let [mut scanned, mut filled]: [Vec<Piece>; 2] = [pieces(), pieces()];
        filled[0] = first;
        filled[1..].iter_mut().for_each(|piece| walk.fill(piece));
        while scanned.iter().chain(&filled).any(|piece| !piece.text.is_empty()) {
            rayon::in_place_scope(|scope| {
                for piece in &mut filled {
                    scope.spawn(move |_| piece.findings.scan(&piece.text, rules));
                }
                scanned.iter_mut().try_for_each(|piece| {
                    walk.join::<S>(piece)?;
                    walk.fill(piece);
                    Ok(())
                })
            })?;
            std::mem::swap(&mut scanned, &mut filled);
        }
    }
    let Walk { source, import, forms, .. } = walk;
    forms.rest::<S, R>(source, |datum, place| add(import, datum, place))
}
