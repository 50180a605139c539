//! Learns from the paths that a program uses which parts of file names are generated.
//!
//! One name does not show that: `ea` and `db` look alike. But many names that differ only in one place, and
//! begin and end there with many different characters, have been drawn.

use crate::point::mask as masked;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// How many different values show that a part is generated, and the same if they are all hexadecimal.
const VALUES: usize = 8;
const HEXADECIMAL_VALUES: usize = 4;
/// The letters of a word.
const WORD: usize = 3;
/// Bounds the work for one directory.
const SAMPLE: usize = 100;
const LONGEST: usize = 80;

/// The place of a generated part in a name, and what surrounds it, with numbers masked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern {
    /// Longer parts come first.
    length: Reverse<usize>,
    start: usize,
    around: (String, String),
}

impl Pattern {
    fn of(name: &str, part: Range<usize>) -> Pattern {
        let around = (masked(&name[..part.start]), masked(&name[part.end..]));
        Pattern { length: Reverse(part.len()), start: part.start, around }
    }
}

/// What is known about the generated parts of names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// By the masked directory and the length of the name.
    local: BTreeMap<(String, usize), BTreeSet<Pattern>>,
    /// Those that begin with a word, such as `tmp_`, hold in every directory. By the length of the name.
    global: BTreeMap<usize, BTreeSet<Pattern>>,
}

fn is_generated(values: &BTreeSet<&[u8]>) -> bool {
    let is_hexadecimal = values.iter().all(|value| value.iter().all(u8::is_ascii_hexdigit));
    let least = if is_hexadecimal { HEXADECIMAL_VALUES } else { VALUES };
    let varies = |end: fn(&[u8]) -> Option<&u8>| {
        BTreeSet::from_iter(values.iter().map(|it| end(it))).len() > least / 2
    };
    values.len() >= least && varies(<[u8]>::first) && varies(<[u8]>::last)
}

/// The patterns among names of one length.
fn patterns(names: &BTreeSet<&str>) -> Vec<Pattern> {
    if names.iter().all(|name| names.first().is_some_and(|first| masked(first) == masked(name))) {
        return Vec::new();
    }
    let mut groups: BTreeMap<Pattern, (BTreeSet<&[u8]>, BTreeSet<String>)> = BTreeMap::new();
    for name in names.iter().step_by(names.len().div_ceil(SAMPLE)) {
        let (bytes, plain) = (name.as_bytes(), masked(name));
        for end in
            (2..=bytes.len()).filter(|end| bytes.get(*end).is_none_or(|next| !next.is_ascii_alphanumeric()))
        {
            // An extension is no part of what is generated.
            let first = bytes[..end].iter().rposition(|byte| *byte == b'.').map_or(0, |dot| dot + 1);
            for start in first..end - 1 {
                let (values, plains) = groups.entry(Pattern::of(name, start..end)).or_default();
                values.insert(&bytes[start..end]);
                plains.insert(plain.clone());
            }
        }
    }
    groups
        .into_iter()
        .filter(|(_, (values, plains))| plains.len() > 1 && is_generated(values))
        .map(|(it, _)| it)
        .collect()
}

/// What two paths have in common at both ends, with `#` for the rest. For example, `tmp_qwerty.db` and
/// `tmp_qzxcvy.db` give `tmp_#.db`.
pub fn common_pattern(a: &str, b: &str) -> String {
    fn shared(pairs: impl Iterator<Item = (char, char)>) -> usize {
        pairs.take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum()
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    let start = shared(a.chars().zip(b.chars()));
    let end = a.len() - shared(a[start..].chars().rev().zip(b[start..].chars().rev()));
    // A character or two may be equal by chance.
    let word = a[..start].trim_end_matches(is_plain).len();
    let prefix = masked(&a[..if start >= word + WORD { word + WORD } else { word }]);
    format!("{}#{}", prefix.trim_end_matches('#'), masked(a[end..].trim_start_matches(is_plain)))
}

impl Names {
    /// Adds the patterns among these paths.
    pub fn learn<'a>(&mut self, paths: impl Iterator<Item = &'a str>) {
        let paths = BTreeSet::from_iter(paths);
        let is_plain = |name: &&str| name.is_ascii() && name.len() <= LONGEST;
        let mut alike: BTreeMap<usize, BTreeSet<&str>> = BTreeMap::new();
        for name in paths.iter().flat_map(|path| path.split('/')).filter(is_plain) {
            alike.entry(name.len()).or_default().insert(name);
        }
        let has_word = |it: &Pattern| it.around.0.bytes().filter(u8::is_ascii_alphabetic).count() >= WORD;
        for (length, names) in alike {
            self.global.entry(length).or_default().extend(patterns(&names).into_iter().filter(has_word));
        }
        for depth in 0..paths.iter().map(|path| path.split('/').count()).max().unwrap_or(0) {
            let mut siblings: BTreeMap<(String, usize), BTreeSet<&str>> = BTreeMap::new();
            for path in &paths {
                let Some(name) = path.split('/').nth(depth).filter(is_plain) else {
                    continue;
                };
                let directory = self.mask_all(path.split('/').take(depth));
                siblings.entry((directory, name.len())).or_default().insert(name);
            }
            for (place, names) in siblings {
                self.local.entry(place).or_default().extend(patterns(&names));
            }
        }
    }

    /// A path with numbers and generated parts replaced by `#`.
    pub fn mask(&self, path: &str) -> String {
        self.mask_all(path.split('/'))
    }

    fn mask_all<'a>(&self, names: impl Iterator<Item = &'a str>) -> String {
        names.fold(String::new(), |directory, name| {
            let place = (directory, name.len());
            let fits = |it: &&Pattern| {
                name.is_ascii() && Pattern::of(name, it.start..it.start + it.length.0) == **it
            };
            let known = self.global.get(&name.len()).into_iter().chain(self.local.get(&place));
            let name = match known.flatten().find(fits) {
                Some(Pattern { around: (before, after), .. }) => {
                    format!("{}#{after}", before.trim_end_matches('#'))
                }
                None => masked(name),
            };
            if place.0.is_empty() { name } else { format!("{}/{name}", place.0) }
        })
    }
}

/// Learns [`Names`] while a program runs.
#[derive(Debug, Default)]
pub(crate) struct Learner {
    names: Names,
    /// Some paths for each name, under the name that they had when they were seen.
    samples: BTreeMap<String, BTreeSet<String>>,
    sampled: usize,
    /// `sampled` at the last time of learning.
    learned_from: usize,
    /// The names that [`masked`] would not give to all of their paths.
    merged: BTreeSet<String>,
}

impl Learner {
    const SAMPLES_PER_NAME: usize = 2 * VALUES;
    const MOST_SAMPLES: usize = 4096;

    /// Takes note of a path. Learning is slow, so it waits for a new name, and for an eighth more samples.
    pub(crate) fn see(&mut self, path: &str) {
        if self.sampled >= Self::MOST_SAMPLES {
            return;
        }
        let name = self.names.mask(path);
        let samples = self.samples.entry(name).or_default();
        let is_new = samples.is_empty();
        if samples.len() < Self::SAMPLES_PER_NAME && samples.insert(path.to_owned()) {
            self.sampled += 1;
        }
        if is_new && self.sampled > self.learned_from + self.learned_from / 8 {
            self.learn();
        }
    }

    /// Learns from all that has been seen.
    pub(crate) fn learn(&mut self) {
        if std::mem::replace(&mut self.learned_from, self.sampled) < self.sampled {
            self.names.learn(self.samples.values().flatten().map(String::as_str));
        }
    }

    /// Changes whenever a path may have got another name.
    pub(crate) fn version(&self) -> usize {
        self.learned_from
    }

    pub(crate) fn name(&mut self, path: &str) -> String {
        let name = self.names.mask(path);
        if !self.merged.contains(&name) && name != masked(path) {
            self.merged.insert(name.clone());
        }
        name
    }

    /// The pattern that selects the paths of a name in another run, which has learned nothing yet.
    pub(crate) fn pattern(&self, name: &str) -> String {
        if self.merged.contains(name) { name.replace('#', "*") } else { name.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{SeedableRng, seq::IndexedRandom};

    fn merged(paths: impl IntoIterator<Item = String>) -> Vec<String> {
        let (paths, mut names) = (Vec::from_iter(paths), Names::default());
        names.learn(paths.iter().map(String::as_str));
        BTreeSet::from_iter(paths.iter().map(|path| names.mask(path))).into_iter().collect()
    }

    #[test]
    fn generated_names_are_one_point_for_each_place_that_makes_them() {
        let rng = &mut rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let mut draw = |alphabet: &str, count| -> String {
            (0..count).map(|_| char::from(*alphabet.as_bytes().choose(rng).unwrap())).collect()
        };
        let (letters, hexadecimal) =
            ("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_", "0123456789abcdef");
        let round = |_| {
            let directory = format!("objects/{}", draw(hexadecimal, 2));
            let (data, meta) =
                (format!("data{}.new", draw(letters, 6)), format!("meta{}.new", draw(letters, 6)));
            [format!("{directory}/tmp_{}", draw(letters, 6)), directory, data, meta, "db".to_owned()]
        };
        let expected = ["data#.new", "db", "meta#.new", "objects/#", "objects/#/tmp_#"];
        assert_eq!(merged((0..300).flat_map(round)), expected);
        let rare = ('a'..='t').map(|directory| format!("{directory}/.atomic{}", draw(letters, 6)));
        assert!(merged(rare).iter().all(|name| name.ends_with("/.atomic#")));
    }

    #[test]
    fn the_names_of_a_database_stay_apart() {
        let names = "pg_dynshmem pg_replslot pg_stat_tmp pg_subtrans pg_twophase pg_hba.conf db 01 02 03 \
                     1247_fsm 2603_fsm 3455_fsm 4164_fsm 6100_fsm 13387_vm größe";
        let paths = Vec::from_iter(names.split(' ').map(str::to_owned));
        assert_eq!(
            merged(paths.clone()),
            Vec::from_iter(BTreeSet::from_iter(paths.iter().map(|it| masked(it))))
        );
    }
}
