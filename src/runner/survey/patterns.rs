//! Turns a log line or a path of one cluster into a pattern that matches its counterpart in any other.

use serde_json::Value as Json;

const MOST_WORDS: usize = 8;
const CALENDAR: &str =
    "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun UTC GMT AM PM";

/// A regular expression of the first plain words of a line, or of its message if it is JSON.
pub(super) fn of_line(line: &str) -> Option<String> {
    let fields: Json = serde_json::from_str(line).unwrap_or_default();
    let message = ["msg", "message", "@message", "event"].iter().find_map(|name| fields[name].as_str());
    let (mut pattern, mut words, mut is_adjacent) = (String::new(), 0, false);
    for token in message.unwrap_or(line).split([' ', '\t', '=', '"']) {
        let word = token.trim_matches(|c: char| c.is_ascii_punctuation());
        let is_kept = is_plain(word) && words < MOST_WORDS;
        if is_kept {
            let follows = is_adjacent && line.contains(&format!("{} {word}", pattern.rsplit(".*").next()?));
            pattern += if words == 0 {
                ""
            } else if follows {
                " "
            } else {
                ".*"
            };
            pattern += word;
            words += 1;
        }
        is_adjacent = is_kept;
    }
    (words > 0).then_some(pattern)
}

fn is_plain(word: &str) -> bool {
    word.len() > 1
        && word.bytes().all(|byte| byte.is_ascii_alphabetic() || b"-_".contains(&byte))
        && nemesis::masked(word) == word
        && CALENDAR.split(' ').all(|name| name != word)
}

/// A masked path whose directories match any generated name. Masking misses the random names that look like words.
pub(super) fn of_file(masked: &str) -> String {
    let Some((directories, name)) = masked.rsplit_once('/') else { return masked.to_owned() };
    let widened = directories
        .split('/')
        .map(|it| it.split_once('#').map_or(it.to_owned(), |(fixed, _)| format!("{fixed}*")));
    format!("{}/{name}", Vec::from_iter(widened).join("/"))
}

pub(super) fn mentions_snapshot(pattern: &str) -> bool {
    let text = pattern.to_lowercase();
    let is_received =
        ["install", "appl", "receiv", "restor", "getting"].iter().any(|verb| text.contains(verb));
    is_received && text.contains("snap") || text.contains("full resync")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_has_nothing_that_differs_between_runs() {
        for (line, pattern) in [
            (
                r#"{"ts":"2026-01-01T00:00:00Z","msg":"8e9e05c5 became leader at term 2"}"#,
                "became leader at term",
            ),
            ("71:S 01 Jan 2026 10:00:00.123 * Full resync from master: 3fa9:0", "Full resync from master"),
            ("[12] 2026/01/01 [INF] new leader for 'S-R3F-DNAS5jep' (n2)", "INF.*new leader for"),
            (r#"level=info msg="wrote file" path=/tmp/x/data"#, "level.*info msg.*wrote file.*path"),
        ] {
            assert_eq!(of_line(line).unwrap(), pattern);
            assert!(regex::Regex::new(pattern).unwrap().is_match(line));
        }
        assert_eq!(of_file("js/S-R#F-Abcdefgh/snap.#"), "js/S-R*/snap.#");
    }
}
