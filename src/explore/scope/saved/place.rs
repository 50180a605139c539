//! A file that a program touches, or a message that it sends. Pure.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// A file of a call in the load or in a recovery.
    File(String),
    /// A file of any call, including those of the first start.
    AnyFile(String),
    Message(String),
}

impl Place {
    /// Whether a replay that has reached the other place has reached this one, in which `*` and `#` match any text.
    pub(crate) fn is_reached_by(&self, other: &Place) -> bool {
        let (pattern, name, end) = match (self, other) {
            (Place::File(own) | Place::AnyFile(own), Place::File(other)) => (own, other, "$"),
            (Place::AnyFile(own), Place::AnyFile(other)) => (own, other, "$"),
            // A trigger has only the first words of a message.
            (Place::Message(own), Place::Message(other)) => (own, other, "($|[ /])"),
            _ => return false,
        };
        let parts = Vec::from_iter(pattern.split(['*', '#']).map(regex::escape));
        regex::Regex::new(&format!("(?i)^{}{end}", parts.join(".*"))).is_ok_and(|it| it.is_match(name))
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
        let is_reached = |own: Place, other: Place| own.is_reached_by(&other);
        assert!(is_reached(File("log.*".into()), File("log.#".into())));
        assert!(!is_reached(File("state".into()), File("state.new".into())));
        assert!(!is_reached(File("state".into()), AnyFile("state".into())));
        assert!(is_reached(AnyFile("state".into()), AnyFile("state".into())));
        assert!(is_reached(Message("POST /odd".into()), Message("POST /odd/#".into())));
        assert!(!is_reached(Message("POST /odd".into()), Message("POST /odds".into())));
    }
}
