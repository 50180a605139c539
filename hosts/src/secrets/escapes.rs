//! Reads the escapes of URLs, HTML, JSON, YAML, shells and programming languages, also within each other. Pure.

/// The characters with which an escape begins.
pub(super) const INTRODUCERS: [u8; 3] = *b"%&\\";
/// How many times an escape may have been escaped again.
const DEPTH: usize = 4;

const ENTITIES: [(&str, char); 5] = [("amp", '&'), ("lt", '<'), ("gt", '>'), ("quot", '"'), ("apos", '\'')];

/// A byte, a code point or a UTF-16 unit, and the offset after its spelling.
pub(super) type Reading = (u32, usize);

/// All that the text at an offset may stand for. For `%2522`, that is `%` in two lengths, and `"`.
pub(super) fn readings(text: &[u8], at: usize) -> Vec<Reading> {
    Reader { text, depth: DEPTH }.readings(at)
}

/// Whether an escape may begin with these two bytes.
pub(super) fn may_begin(first: u8, second: u8) -> bool {
    match first {
        b'%' => second.is_ascii_hexdigit(),
        b'&' => b"#aglq".contains(&second) || INTRODUCERS.contains(&second),
        b'\\' => b"nrtxuU0123".contains(&second),
        _ => false,
    }
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    text: &'a [u8],
    depth: usize,
}

impl Reader<'_> {
    fn readings(self, at: usize) -> Vec<Reading> {
        let first = self.text.get(at).map(|byte| (u32::from(*byte), at + 1));
        let inner = Reader { depth: self.depth.saturating_sub(1), ..self };
        let mut all = Vec::from_iter(first);
        while all.len() <= self.depth
            && let Some(next) = all.last().and_then(|last| inner.escape(*last))
        {
            all.push(next);
        }
        all
    }

    fn escape(self, (introducer, at): Reading) -> Option<Reading> {
        match char::from_u32(introducer)? {
            '%' => self.number(at, 16, 2, 2),
            '&' => self.entity(at).and_then(|(code, end)| Some((code, self.after(';', end)?))),
            '\\' => self.backslash(at),
            _ => None,
        }
    }

    fn entity(self, at: usize) -> Option<Reading> {
        let Some(at) = self.after('#', at) else {
            let (name, sign) =
                ENTITIES.iter().find(|(name, _)| self.text[at..].starts_with(name.as_bytes()))?;
            return Some((u32::from(*sign), at + name.len()));
        };
        match self.text.get(at)? {
            b'x' | b'X' => self.number(at + 1, 16, 1, 6),
            _ => self.number(at, 10, 1, 7),
        }
    }

    fn backslash(self, at: usize) -> Option<Reading> {
        match self.text.get(at)? {
            b'n' => Some((u32::from('\n'), at + 1)),
            b'r' => Some((u32::from('\r'), at + 1)),
            b't' => Some((u32::from('\t'), at + 1)),
            b'x' => self.number(at + 1, 16, 2, 2),
            b'U' => self.number(at + 1, 16, 8, 8),
            b'u' => self.number(at + 1, 16, 4, 4).or_else(|| {
                let (code, end) = self.number(self.after('{', at + 1)?, 16, 1, 6)?;
                Some((code, self.after('}', end)?))
            }),
            _ => self.number(at, 8, 3, 3),
        }
    }

    /// The offset after a sign that is part of an escape, and may be escaped itself.
    fn after(self, sign: char, at: usize) -> Option<usize> {
        let backslashes = self.text[at..].iter().take(1 << DEPTH).take_while(|byte| **byte == b'\\').count();
        let found = self.readings(at + backslashes).into_iter().find(|(code, _)| *code == u32::from(sign));
        found.map(|(_, end)| end)
    }

    fn number(self, at: usize, radix: u32, fewest: usize, most: usize) -> Option<Reading> {
        let digits = self.text[at..].iter().take(most).map_while(|byte| char::from(*byte).to_digit(radix));
        let (code, end) = digits.fold((0, at), |(code, end), digit| (code * radix + digit, end + 1));
        (end - at >= fewest).then_some((code, end))
    }
}
