//! A file that a program touches, or a message that it sends. Pure.

use std::{collections::BTreeSet, fmt};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// A file of a call in the load or in a recovery.
    File(String),
    /// A file of any call, including those of the first start.
    AnyFile(String),
    Message(String),
}

impl Place {
    /// Whether a replay that has reached those places has reached this one, in which `*` and `#` match any text.
    pub(crate) fn is_among(&self, reached: &BTreeSet<&Place>) -> bool {
        let (Place::File(own) | Place::AnyFile(own) | Place::Message(own)) = self;
        // A trigger has only the first words of a message, in any case.
        let (start, end) = if matches!(self, Place::Message(_)) { ("(?i)^", "($|[ /])") } else { ("^", "$") };
        let parts = Vec::from_iter(own.split(['*', '#']).map(regex::escape));
        let Ok(pattern) = regex::Regex::new(&format!("{start}{}{end}", parts.join(".*"))) else {
            return false;
        };
        reached.iter().any(|other| match (self, other) {
            (Place::File(_) | Place::AnyFile(_), Place::File(name))
            | (Place::AnyFile(_), Place::AnyFile(name))
            | (Place::Message(_), Place::Message(name)) => pattern.is_match(name),
            _ => false,
        })
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::File(name) | Place::AnyFile(name) => write!(f, "touched the file {name}"),
            Place::Message(name) => write!(f, "sent the message {name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Place::*, *};

    #[test]
    fn a_place_is_reached_only_under_its_own_name() {
        let is_reached = |own: Place, other: Place| own.is_among(&[&other].into());
        assert!(is_reached(File("log.*".into()), File("log.#".into())));
        assert!(!is_reached(File("state".into()), File("state.new".into())));
        assert!(!is_reached(File("state".into()), AnyFile("state".into())));
        assert!(is_reached(AnyFile("state".into()), AnyFile("state".into())));
        assert!(is_reached(Message("POST /odd".into()), Message("POST /odd/#".into())));
        assert!(!is_reached(Message("POST /odd".into()), Message("POST /odds".into())));
    }
}
