//! Scans the field `value` of an event into a table of [`Values`].

use super::Scan;
use crate::history::{
    datum::{Datum, Values},
    edn::is_plain_word,
    events::{Asked, F},
    formats::{self, forms::Syntax, value::to_value},
};

/// How deep the lists within a value may nest.
const MAX_DEPTH: usize = 8;

impl<S: Syntax> Scan<'_, '_, S> {
    /// The key and the arguments of an operation. An answer takes the place of the first argument.
    pub(super) fn request(&mut self, f: F) -> Option<Asked> {
        self.out.items.clear();
        if !self.rules.keyed || f == F::Txn && self.rules.reading.ours {
            return self.arguments(f, None);
        }
        self.cursor.tag()?;
        let close = self.cursor.open()?;
        let key = self.value(MAX_DEPTH)?;
        self.cursor.next(close)?;
        let asked = self.arguments(f, Some(key))?;
        self.cursor.close(close).map(|()| asked)
    }

    fn arguments(&mut self, f: F, key: Option<Datum>) -> Option<Asked> {
        let mut asked = Asked { f, key: key.unwrap_or(Datum::NIL), a: Datum::NIL, b: Datum::NIL };
        let first = match f {
            F::Txn => return Some(Asked { key: Datum::NIL, a: self.micro_operations(key)?, ..asked }),
            F::Cas => {
                let close = self.cursor.open()?;
                asked.a = self.value(MAX_DEPTH)?;
                self.cursor.next(close)?;
                asked.b = self.value(MAX_DEPTH)?;
                self.cursor.close(close)?;
                Some(asked.a)
            }
            _ => {
                asked.a = self.value(MAX_DEPTH)?;
                self.out.values.elements(asked.a).and_then(|items| items.first().copied())
            }
        };
        // In a foreign file a list of lists may be a transaction, whatever `f` is.
        let is_nested = first.is_some_and(|first| self.out.values.elements(first).is_some());
        (self.rules.reading.ours || !is_nested).then_some(asked)
    }

    /// The micro-operations of a transaction. What its reads returned is left in `reads`.
    fn micro_operations(&mut self, prefix: Option<Datum>) -> Option<Datum> {
        self.out.reads.clear();
        let close = self.cursor.open()?;
        let mut has_next = !self.cursor.eat(close);
        while has_next {
            self.micro_operation(prefix)?;
            has_next = self.cursor.has_next(close)?;
        }
        Some(self.out.values.loose(&self.out.items))
    }

    fn micro_operation(&mut self, prefix: Option<Datum>) -> Option<()> {
        let close = self.cursor.open()?;
        let f = match self.cursor.word()? {
            b"r" | b"read" => 0,
            b"w" | b"write" => 1,
            b"append" => 2,
            _ => return None,
        };
        self.cursor.next(close)?;
        let key = self.value(MAX_DEPTH)?;
        let key = prefix.map_or(key, |prefix| self.out.values.list(&[prefix, key]));
        let mut value = Datum::NIL;
        if self.cursor.has_next(close)? {
            value = match self.cursor.peek() {
                b'[' | b'(' if f == 0 => self.list(MAX_DEPTH, Values::loose)?,
                _ => self.value(MAX_DEPTH)?,
            };
            self.cursor.close(close)?;
        }
        if f == 0 {
            self.out.reads.push(std::mem::replace(&mut value, Datum::NIL));
        }
        self.out.items.extend([Datum::from_bits(f), key, value]);
        Some(())
    }

    #[inline(always)]
    fn value(&mut self, depth: usize) -> Option<Datum> {
        let start = self.cursor.at;
        let common = match self.cursor.peek() {
            b'0'..=b'9' | b'-' => self.cursor.integer().map(|number| self.out.values.int(number)),
            b'n' => self.cursor.nil().map(|()| Datum::NIL),
            b'[' | b'(' => return self.list(depth, Values::list),
            b'"' | b':' => self.text(),
            _ => None,
        };
        common.or_else(|| self.scalar(start))
    }

    /// A string or a keyword that [`to_value`] keeps as it is written.
    fn text(&mut self) -> Option<Datum> {
        let (start, is_keyword) = (self.cursor.at, self.cursor.peek() == b':');
        let word = self.cursor.word()?;
        let text =
            std::str::from_utf8(if is_keyword { &self.cursor.text[start..self.cursor.at] } else { word });
        let is_plain = |text: &&str| match is_keyword {
            true => is_plain_word(&text[1..]),
            false => !text.starts_with([':', '#']),
        };
        text.ok().filter(is_plain).map(|text| self.out.values.text(text, || text.into()))
    }

    /// Any other value that is not a collection. Those mean different things in different places.
    fn scalar(&mut self, start: usize) -> Option<Datum> {
        use formats::Datum::{List, Map, Set, Tagged};
        self.cursor.at = start;
        // Saves parsing a large collection only to refuse it.
        if matches!(self.cursor.peek(), b'{' | b'#') {
            return None;
        }
        let form = self.form().filter(|form| !matches!(form, List(_) | Set(_) | Map(_) | Tagged(..)))?;
        Some(self.out.values.intern(&to_value(&form, self.rules.reading.dialect).ok()?))
    }

    /// A list, which `keep` puts into the table.
    fn list(&mut self, depth: usize, keep: fn(&mut Values, &[Datum]) -> Datum) -> Option<Datum> {
        let (depth, close) = (depth.checked_sub(1)?, self.cursor.open()?);
        let start = self.out.items.len();
        let mut has_next = !self.cursor.eat(close);
        while has_next {
            let item = self.value(depth)?;
            self.out.items.push(item);
            has_next = self.cursor.has_next(close)?;
        }
        let list = keep(&mut self.out.values, &self.out.items[start..]);
        self.out.items.truncate(start);
        Some(list)
    }
}
