//! The tokens of EDN and JSON that events usually consist of, read without allocating.
//!
//! Each method accepts a subset of what the general parser accepts, with the same meaning.

use std::marker::PhantomData;

use crate::history::{
    edn::{is_blank, is_delimiter},
    formats::{
        Datum,
        forms::{MAX_DEPTH, Syntax},
        strings,
    },
};

/// An upper bound on how deep the scanner is within an event when it calls the general parser.
const OWN_DEPTH: usize = 32;

/// A position in a text of syntax `S`.
pub(super) struct Cursor<'a, S> {
    pub(super) text: &'a [u8],
    pub(super) at: usize,
    /// Whether the general parser has failed. It may have read far, so to keep the time linear the
    /// rest of the text is not scanned.
    pub(super) lost: bool,
    syntax: PhantomData<S>,
}

impl<'a, S: Syntax> Cursor<'a, S> {
    const JSON: bool = S::SEPARATED;

    pub(super) fn new(text: &'a [u8]) -> Self {
        Cursor { text, at: 0, lost: false, syntax: PhantomData }
    }

    /// The next byte; 0 at the end.
    #[inline]
    pub(super) fn peek(&self) -> u8 {
        self.text.get(self.at).copied().unwrap_or(0)
    }

    #[inline]
    pub(super) fn eat(&mut self, byte: u8) -> bool {
        let found = self.peek() == byte;
        self.at += usize::from(found);
        found
    }

    #[inline]
    fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = &self.text[self.at..];
        let length = rest.iter().position(|byte| !accepts(*byte)).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    /// Skips white space, but no comments.
    #[inline]
    pub(super) fn blanks(&mut self) {
        while match self.peek() {
            byte if Self::JSON => matches!(byte, b' ' | b'\t' | b'\n' | b'\r'),
            byte => is_blank(byte),
        } {
            self.at += 1;
        }
    }

    /// The bytes up to the next delimiter, which may not be valid UTF-8.
    #[inline]
    fn token(&mut self) -> &'a [u8] {
        self.take_while(|byte| !is_delimiter(byte))
    }

    /// Skips the tag of a form, if it has one.
    #[inline]
    pub(super) fn tag(&mut self) -> Option<()> {
        if !Self::JSON && self.eat(b'#') {
            let tag = self.token();
            (tag.first()?.is_ascii_alphabetic() && tag.is_ascii()).then(|| self.blanks())?;
        }
        Some(())
    }

    /// Enters a list, and returns the bracket that closes it.
    #[inline]
    pub(super) fn open(&mut self) -> Option<u8> {
        let close = match self.peek() {
            b'[' => b']',
            b'(' if !Self::JSON => b')',
            _ => return None,
        };
        self.at += 1;
        self.blanks();
        Some(close)
    }

    /// After an item of a list or map: moves to the next item, or past `close` if there is none.
    #[inline]
    pub(super) fn has_next(&mut self, close: u8) -> Option<bool> {
        self.blanks();
        if self.eat(close) {
            return Some(false);
        }
        if Self::JSON {
            self.eat(b',').then(|| self.blanks())?;
        }
        Some(true)
    }

    /// Moves to the next item, which must exist.
    #[inline]
    pub(super) fn next(&mut self, close: u8) -> Option<()> {
        self.has_next(close)?.then_some(())
    }

    /// Leaves a list, which must end here.
    #[inline]
    pub(super) fn close(&mut self, close: u8) -> Option<()> {
        self.blanks();
        self.eat(close).then_some(())
    }

    /// The name in a keyword or in a string without escapes. It may not be valid UTF-8.
    #[inline]
    pub(super) fn word(&mut self) -> Option<&'a [u8]> {
        if !Self::JSON && self.eat(b':') {
            return Some(self.token()).filter(|word| !word.is_empty());
        }
        self.eat(b'"').then_some(())?;
        let word = self.take_while(|byte| !matches!(byte, b'"' | b'\\'));
        self.eat(b'"').then_some(word)
    }

    /// The name of a field. Moves to its value.
    #[inline]
    pub(super) fn name(&mut self) -> Option<&'a [u8]> {
        let name = self.word()?;
        self.blanks();
        if Self::JSON {
            self.eat(b':').then(|| self.blanks())?;
        }
        Some(name)
    }

    /// A plain decimal integer.
    #[inline]
    pub(super) fn integer(&mut self) -> Option<i64> {
        let is_negative = self.eat(b'-');
        let (start, mut number) = (self.at, 0_u64);
        while let digit @ b'0'..=b'9' = self.peek() {
            number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            self.at += 1;
        }
        // 19 digits cannot have wrapped.
        let is_plain = (1..=19).contains(&(self.at - start)) && is_delimiter(self.peek());
        let number = i64::try_from(number).ok().filter(|_| is_plain)?;
        Some(if is_negative { -number } else { number })
    }

    /// `nil`, or `null` in JSON.
    #[inline]
    pub(super) fn nil(&mut self) -> Option<()> {
        let nil: &[u8] = if Self::JSON { b"null" } else { b"nil" };
        (self.token() == nil).then_some(())
    }

    /// Moves to where the form probably ends, without checking it.
    pub(super) fn pass(&mut self) -> Option<()> {
        self.tag()?;
        let mut depth = 0_usize;
        loop {
            match self.text.get(self.at)? {
                b'[' | b'(' | b'{' => (depth, self.at) = (depth + 1, self.at + 1),
                b']' | b')' | b'}' => (depth, self.at) = (depth.checked_sub(1)?, self.at + 1),
                b'"' => {
                    self.lost |= strings::quoted(self.text, &mut self.at, true).is_err();
                    (!self.lost).then_some(())?;
                }
                _ if depth == 0 => _ = self.token(),
                _ => self.at += 1,
            }
            if depth == 0 {
                return Some(());
            }
        }
    }

    /// Any form, read by the general parser.
    pub(super) fn form(&mut self) -> Option<Datum<'a>> {
        let Ok((datum, end)) = S::form(self.text, self.at, false) else {
            self.lost = true;
            return None;
        };
        // Within its event the form is nested deeper than the parser has just assumed.
        let text = &self.text[std::mem::replace(&mut self.at, end)..end];
        let is_shallow = |levels: usize| levels + OWN_DEPTH <= MAX_DEPTH;
        let openers = || text.iter().filter(|byte| matches!(byte, b'[' | b'(' | b'{' | b'#')).count();
        (is_shallow(text.len()) || is_shallow(openers())).then_some(datum)
    }
}
