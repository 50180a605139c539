//! The fast path against the general one, on random files with unusual and broken events.

use std::io::{self, Read};

use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;

use super::{Findings, Reading, Rules};
use crate::{
    edn::{Edn, whole},
    formats::{
        self, Datum, Dialect, Loaded, NilReads, Options, ReadError, push_quoted, read_in_pieces,
        source::Source,
    },
    json::Json,
};

/// Alternatives are separated by `|`.
const VALUES: &str = r##"nil|true|-3|007|+4|5N|2.0|1.5|3M|1/2|0x1f|4000000000|9223372036854775807|-9223372036854775808|18446744073709551617|:k|:é|:a/|nile|\a|"s"|"é"|":k"|"#edn 1.5"|"a\"]\n"|[]|(1 2)|[1 [2 "x"]]|[[:r 1 nil]]|[[:w 1 2] [:r 1]]|[[[[[[[[[[1]]]]]]]]]]|#{2 1}|{:x 1}|{}|#inst "2026"|#my/tuple [1 2]|#_0 1|[1 #_2]"##;
const FIELDS: &str = r#":node "n1"|:node :n2|:error :timeout|:error [:crash "{:a" 1.0]|:error nil|:key 1|:key nil|:ret 4|:ret true|:found 2.0|:swapped false|:swapped true|:mode :stale|:final? true|:slot 3|:phase "x"|:trace {:type :ok, :process 0, :f :read}|:index -1|:time -5|:time 1.5|:time nil|5 5|"path" "p"|:é 1"#;
const DAMAGE: &str = ":type :ok|:f :read|:value 1|:process 1|:a|]|{|\"|; ";
const OPERATIONS: &str = "read|write|cas|txn|append|add|remove|enqueue|dequeue|push|pop|generate|delete|get|put|broadcast|acquire|other";

struct Generator {
    rng: ChaCha8Rng,
    /// The probability of each unusual choice.
    oddity: f64,
    keyed: bool,
}

impl Generator {
    fn pick(&mut self, choices: &'static str) -> &'static str {
        let choices: Vec<_> = choices.split('|').collect();
        choices[self.rng.random_range(0..choices.len())]
    }

    fn is_odd(&mut self) -> bool {
        self.rng.random_bool(self.oddity)
    }

    /// For choices that usually end in an error.
    fn is_rare(&mut self) -> bool {
        self.rng.random_bool(self.oddity / 40.0)
    }

    fn value(&mut self) -> String {
        if self.is_odd() { self.pick(VALUES).into() } else { self.rng.random_range(0..4).to_string() }
    }

    /// The value of an invocation and that of its ok.
    fn values(&mut self, f: &str) -> [String; 2] {
        let (a, b) = (self.value(), self.value());
        let values = match f {
            "read" | "get" | "dequeue" | "pop" | "generate" => {
                [if self.is_odd() { b } else { "nil".into() }, a]
            }
            "cas" => [0; 2].map(|_| format!("[{a} {b}]")),
            "txn" => {
                let write = self.pick(":append|:w|\"write\"");
                ["nil".into(), format!("[{} 1]", self.value())]
                    .map(|read: String| format!("[[:r {a} {read}] [{write} {b} {a}] [:r 0]]"))
            }
            _ if self.is_odd() => [a, b],
            _ => [a.clone(), a],
        };
        let (key, tag) = (self.value(), if self.is_odd() { "#jepsen.independent.Tuple" } else { "" });
        values.map(|value| match (self.is_rare(), self.keyed) {
            (true, _) => self.value(),
            (_, true) => format!("{tag}[{key} {value}]"),
            _ => value,
        })
    }

    /// The events of a history, as EDN maps.
    fn events(&mut self, count: usize) -> Vec<String> {
        let operations = self.pick("0|1|1");
        let (step, has_indexes) = (self.rng.random_range(1..3), self.rng.random_bool(0.8));
        let mut clients: Vec<_> = (0..4).map(|process| (process, None)).collect();
        let mut events = Vec::new();
        for at in 0..count {
            let (process, open) = &mut clients[self.rng.random_range(0..4)];
            let mut fields = vec![format!(":process {process}")];
            let (kind, f, value) = match open.take() {
                None => {
                    let f = self.pick(if operations == "0" { OPERATIONS } else { "read|write|cas|txn" });
                    let values = self.values(f);
                    *open = Some((f, values.clone()));
                    ("invoke", f, values[0].clone())
                }
                Some((f, values)) => {
                    let kind = self.pick("ok|ok|ok|ok|fail|info");
                    *process += if kind == "info" && !self.is_odd() { 4 } else { 0 };
                    (kind, f, values[usize::from(kind == "ok")].clone())
                }
            };
            let f = if self.is_rare() { self.pick(OPERATIONS) } else { f };
            let time =
                at * 1000 + if self.is_odd() { self.pick("0|1500|900000000").parse().unwrap() } else { 0 };
            let index = if self.is_rare() { 0 } else { at * step };
            fields.extend([format!(":type :{kind}"), format!(":f :{f}"), format!(":value {value}")]);
            fields.push(format!(":time {time}"));
            fields.extend(has_indexes.then(|| format!(":index {index}")));
            if self.is_rare() {
                fields.swap_remove(self.rng.random_range(0..5));
            }
            while self.is_odd() {
                fields.push(self.pick(FIELDS).into());
            }
            if self.is_rare() {
                fields.push(self.pick(DAMAGE).into());
            }
            if self.rng.random_bool(0.3) {
                fields.shuffle(&mut self.rng);
            }
            let blank = if self.is_odd() { self.pick(" |,\n |\t| ; {\n| #_{:a 1} ") } else { ", " };
            events.push(format!("{}{{{}}}", self.pick("|||#jepsen.history.Op|#a "), fields.join(blank)));
            if self.is_rare() {
                events.push(self.pick(r#"{:process :nemesis, :type :info, :f :kill}|{:process :observer, :type :info, :f "Waiting for recovery..."}|{:process 99, :type :ok, :f :txn, :value [[:r 1 2]]}|{:process :c1, :type :invoke, :f :read, :value [1 nil]}"#).into());
            }
        }
        events
    }

    /// The same text, or one with a byte changed.
    fn damage(&mut self, mut text: Vec<u8>) -> Vec<u8> {
        if self.is_odd() && !text.is_empty() {
            let (at, bytes) = (self.rng.random_range(0..text.len()), b"{}[]()\":;#,\\ \n-.0a\0\xff");
            text[at] = bytes[self.rng.random_range(0..bytes.len())];
        }
        text
    }
}

fn to_json(datum: &Datum<'_>) -> String {
    match datum.untagged() {
        Datum::Nil => "null".into(),
        datum @ (Datum::Bool(_) | Datum::Int(_) | Datum::Big(_) | Datum::Float(_)) => datum.text(),
        Datum::List(items) | Datum::Set(items) => {
            format!("[{}]", items.iter().map(to_json).collect::<Vec<_>>().join(", "))
        }
        Datum::Map(entries) => {
            let entries = entries.iter().filter(|(name, _)| name.word().is_some());
            let fields: Vec<_> = entries.map(|(name, field)| to_json(name) + ":" + &to_json(field)).collect();
            format!("{{{}}}", fields.join(","))
        }
        other => {
            let mut text = String::new();
            push_quoted(&mut text, other.word().unwrap_or("other"));
            text
        }
    }
}

/// The end of a file, or an error in its place.
struct End {
    fails: bool,
}

impl Read for End {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        if self.fails { Err(io::Error::other("the disk failed")) } else { Ok(0) }
    }
}

/// Reads a text in both ways, and returns the common result.
fn compare(text: &[u8], dialect: Dialect, rng: &mut ChaCha8Rng) -> Result<Loaded, ReadError> {
    let nil_reads = if rng.random_bool(0.2) { NilReads::Unknown } else { NilReads::Absent };
    let (options, fails) = (Options { keyed: None, nil_reads }, rng.random_bool(0.05));
    let [general, fast] = [0, [150, 1000, 1 << 17][rng.random_range(0..3)]].map(|length| {
        let source = Source::new(text.chain(End { fails }));
        match dialect {
            Dialect::Edn => read_in_pieces::<Edn, _>(source, dialect, &options, length),
            Dialect::Json => read_in_pieces::<Json, _>(source, dialect, &options, length),
        }
    });
    let [expected, found] = [&general, &fast].map(|result| {
        let loaded = result.as_ref().map_err(ReadError::to_string)?;
        let events: Vec<_> = loaded.history.events.iter().collect();
        Ok::<_, String>((events, loaded.history.operations(), loaded.notes.clone(), loaded.initial.clone()))
    });
    assert_eq!(found, expected, "{options:?}\n{}", String::from_utf8_lossy(text));
    general
}

#[cfg(feature = "slow-tests")]
#[test]
fn the_fast_path_agrees_with_the_general_path() {
    const FILES: u64 = 600;
    let mut readable = 0;
    for seed in 0..FILES {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (oddity, keyed) = ([0.01, 0.1, 0.4][rng.random_range(0..3)], rng.random_bool(0.5));
        let mut generator = Generator { rng, oddity, keyed };
        let events = generator.events(if seed % 20 == 0 { 400 } else { 30 });
        let json: Vec<_> =
            events.iter().filter_map(|event| whole(event)).map(|event| to_json(&event)).collect();
        let (edn, json) = match generator.pick("lines|list|one line") {
            "lines" => (events.join("\n"), json.join("\r\n")),
            "list" => (format!("({})", events.join("\n ")), format!("[\n{}\n]", json.join(",\n"))),
            _ => (format!("[{}]", events.join(" ")), format!("[{}]", json.join(","))),
        };
        for (text, dialect) in [(edn, Dialect::Edn), (json, Dialect::Json)] {
            let text = generator.damage(text.into_bytes());
            let Ok(loaded) = compare(&text, dialect, &mut generator.rng) else { continue };
            readable += 1;
            let mut ours = Vec::new();
            if formats::write(&mut ours, &loaded.history, dialect.format()).is_ok() {
                let ours = generator.damage(ours);
                _ = compare(&ours, dialect, &mut generator.rng);
            }
        }
    }
    assert!(readable > FILES / 2, "only {readable} files were read to their end");
}

#[test]
fn nesting_is_limited_alike() {
    for depth in [470, 510, 511, 512] {
        let (open, close) = ("[".repeat(depth), "]".repeat(depth));
        let text = format!(
            "{{:process 0 :type :invoke :f :read}}\n#op{{:process 0 :type :ok :f :read :x {open}{close}}}\n"
        );
        let result = compare(text.as_bytes(), Dialect::Edn, &mut ChaCha8Rng::seed_from_u64(0));
        assert_eq!(result.is_ok(), depth <= 510, "{depth}");
    }
}

#[test]
fn common_layouts_take_the_fast_path() {
    for (keyed, text) in [
        (true, "{:index 0, :time 1767225600000000000, :type :invoke, :process 3, :f :read, :value [1 nil]}"),
        (true, r#"{:value ["k" [1 2]], :f :cas, :process 3, :type :info, :error [:timeout "n1"]}"#),
        (false, r#"#jepsen.history.Op{:time -1, :type :ok, :process 3, :f :write, :value :a, :node "n1"}"#),
        (false, "{:type :ok,\n :f :txn,\n :value [[:r 1 [2 3]] [:append 1 4]],\n :process 3}"),
        (false, "{:type :fail, :f :write, :value {:any #{thing}}, :process 3}"),
    ] {
        for dialect in [Dialect::Edn, Dialect::Json] {
            let rules =
                Rules { reading: Reading { dialect, ours: false }, keyed, nil_reads: NilReads::Absent };
            let mut findings = Findings::default();
            let event = if dialect == Dialect::Edn { text.into() } else { to_json(&whole(text).unwrap()) };
            findings.scan(format!("[{event},{event}]").as_bytes(), rules);
            assert_eq!(findings.events.len(), 2, "{dialect:?}: {text}");
        }
    }
}
