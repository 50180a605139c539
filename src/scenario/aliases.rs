//! Alternative spellings of test-file keys. Each is also a `serde` alias of its field.

/// Section, alias, and the key that it stands for.
pub(crate) const ALIASES: [(&str, &str, &str); 9] = [
    ("system", "replicas", "copies"),
    ("system", "timestamps", "stamps"),
    ("system", "shards", "groups"),
    ("system", "byzantine", "lies"),
    ("bounds", "stable-for", "stand-still"),
    ("objectives", "throughput", "answers-per-second"),
    ("objectives", "answers_per_second", "answers-per-second"),
    ("objectives", "converge_within", "converge-within"),
    ("objectives", "messages_per_operation", "messages-per-operation"),
];

/// The key that `name` stands for in a section.
pub(crate) fn canonical<'a>(section: &str, name: &'a str) -> &'a str {
    ALIASES.iter().find(|alias| (alias.0, alias.1) == (section, name)).map_or(name, |alias| alias.2)
}

/// The value of a key in a section's mapping, under any spelling.
pub(super) fn get<'a>(
    section: &str,
    keys: &'a serde_yaml::Mapping,
    name: &str,
) -> Option<&'a serde_yaml::Value> {
    let same = |key: &str| canonical(section, key) == canonical(section, name);
    keys.iter().find(|(key, _)| key.as_str().is_some_and(same)).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use crate::installed;
    use crate::scenario::TestFile;

    fn file(text: &str) -> TestFile {
        TestFile::parse_with(text, installed::built_in()).unwrap()
    }

    #[test]
    fn an_alias_sets_its_key() {
        let aliased = file("{system: {replicas: 3, timestamps: ordered}, objectives: {throughput: 5}}");
        let plain = file("{system: {copies: 3, stamps: ordered}, objectives: {answers-per-second: 5}}");
        assert_eq!(aliased.scenario, plain.scenario);
        assert!(aliased.user_sets("system.copies"));
        let merged = file("objectives: {throughput: 7}").against(plain).unwrap();
        assert_eq!(merged.scenario.objectives.answers_per_second, Some(7.0));
    }

    #[test]
    fn an_unused_alias_is_refused_as_it_was_written() {
        let error = file("name: x\nbounds: {stable-for: 3s}").finish().unwrap_err().to_string();
        assert!(error.contains("`stable-for` in `bounds` would have no effect"), "{error}");
    }
}
