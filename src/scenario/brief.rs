//! A test as a short file, without the keys that are at their defaults.

use super::{Test, TestFile, secrets};
use serde_yaml::Value;

/// Written even at their defaults: a reader looks for them.
const KEPT: [&[&str]; 6] = [
    &["system", "name"],
    &["workload", "name"],
    &["cluster", "nodes"],
    &["load", "time-limit"],
    &["load", "rate"],
    &["nemesis"],
];
const WIDTH: usize = 110;

impl Test {
    /// The shortest file that reads back as this test. `comment` goes above it.
    pub(crate) fn brief(&self, comment: &str) -> Result<String, serde_yaml::Error> {
        let whole = self.to_stored()?;
        let means_the_same = |text: &str| {
            let read = TestFile::parse_with(text, self.registry()).and_then(|mut file| {
                file.use_default_system();
                file.finish()
            });
            read.is_ok_and(|read| read.concealed().is_ok_and(|read| read == whole))
        };
        let is_same = |short: &Value| serde_yaml::to_string(short).is_ok_and(|text| means_the_same(&text));
        let short = without_defaults(whole.clone(), &KEPT, &is_same);
        let text = Some(block(&short)?).filter(|text| means_the_same(text));
        let text = text.map_or_else(|| serde_yaml::to_string(&short), Ok)?;
        Ok(as_comment(comment) + &secrets::comment(&text) + &text)
    }

    /// The same with every key, which is much faster.
    pub(crate) fn in_full(&self, comment: &str) -> Result<String, serde_yaml::Error> {
        let text = serde_yaml::to_string(&self.to_stored()?)?;
        Ok(as_comment(comment) + &secrets::comment(&text) + &text)
    }
}

/// A value without each key that it does not need, apart from those that are `kept`.
pub(crate) fn without_defaults(
    mut short: Value,
    kept: &[&[&str]],
    means_the_same: &dyn Fn(&Value) -> bool,
) -> Value {
    for path in paths(&short) {
        let is_kept =
            |kept: &&[&str]| kept.len() >= path.len() && kept.iter().zip(&path).all(|(a, b)| b == a);
        let mut shorter = short.clone();
        if !kept.iter().any(is_kept) && remove(&mut shorter, &path) && means_the_same(&shorter) {
            short = shorter;
        }
    }
    short
}

fn as_comment(text: &str) -> String {
    text.lines().map(|line| format!("# {}\n", line.replace(char::is_control, " "))).collect()
}

/// The path of every key, parents first.
fn paths(value: &Value) -> Vec<Vec<Value>> {
    let children: Vec<(Value, &Value)> = match value {
        Value::Mapping(map) => map.iter().map(|(key, value)| (key.clone(), value)).collect(),
        Value::Sequence(list) => list.iter().enumerate().map(|(at, value)| (at.into(), value)).collect(),
        _ => vec![],
    };
    let below = |(key, value): (Value, &Value)| {
        let all = std::iter::once(vec![]).chain(paths(value));
        all.map(move |path| [vec![key.clone()], path].concat())
    };
    children.into_iter().flat_map(below).collect()
}

fn remove(root: &mut Value, path: &[Value]) -> bool {
    let Some((key, parents)) = path.split_last() else { return false };
    let parent = parents.iter().try_fold(root, |value, key| match key.as_u64() {
        Some(at) => value.get_mut(at as usize),
        None => value.get_mut(key),
    });
    parent.and_then(Value::as_mapping_mut).is_some_and(|map| map.shift_remove(key).is_some())
}

/// YAML with everything on one line that fits there.
pub(crate) fn block(value: &Value) -> Result<String, serde_yaml::Error> {
    let indented = |text: String| text.lines().map(|line| format!("  {line}\n")).collect::<String>();
    let short = |value: &Value| flow(value).filter(|text| text.len() <= WIDTH);
    let mut out = String::new();
    match value {
        Value::Mapping(map) => {
            for (key, value) in map {
                out += &match (flow(key), short(value)) {
                    (Some(key), Some(value)) => format!("{key}: {value}\n"),
                    (Some(key), None) if value.is_mapping() || value.is_sequence() => {
                        format!("{key}:\n{}", indented(block(value)?))
                    }
                    _ => serde_yaml::to_string(&serde_yaml::Mapping::from_iter([(
                        key.clone(),
                        value.clone(),
                    )]))?,
                };
            }
        }
        Value::Sequence(list) => {
            for item in list {
                let line = flow(item).map(|item| format!("- {item}\n"));
                out += &line.map_or_else(|| serde_yaml::to_string(&[item]), Ok)?;
            }
        }
        scalar => out = serde_yaml::to_string(scalar)?,
    }
    Ok(out)
}

/// A value on one line, unless it has text of several. A list of mappings gets a line for each.
fn flow(value: &Value) -> Option<String> {
    Some(match value {
        Value::Mapping(map) => {
            let entry = |(key, value)| Some(format!("{}: {}", flow(key)?, flow(value)?));
            format!("{{{}}}", map.iter().map(entry).collect::<Option<Vec<_>>>()?.join(", "))
        }
        Value::Sequence(list) if list.iter().any(Value::is_mapping) => return None,
        Value::Sequence(list) => {
            format!("[{}]", list.iter().map(flow).collect::<Option<Vec<_>>>()?.join(", "))
        }
        Value::String(text) if text.contains('\n') => return None,
        Value::String(text) if text.contains([',', '[', ']', '{', '}', ':', '?']) => {
            serde_json::to_string(text).ok()?
        }
        scalar => serde_yaml::to_string(scalar).ok()?.trim_end().to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use crate::installed;

    #[test]
    fn only_what_differs_from_the_defaults_is_written() {
        let text = "# two\n# lines\nname: small\nworkload: {name: set, mix: {read: 0}}\n\
            system: {name: redis, settings: {wait: 1}}\ncluster: {nodes: 3}\nload: {rate: 200.0, time-limit: 9s}\n\
            nemesis:\n  steps:\n    - {at: 2s, for: 3s, do: {fault: kill, target: \"n1,n2\"}}\n";
        assert_eq!(installed::parse("test", text).unwrap().brief("two\nlines").unwrap(), text);
    }

    #[test]
    fn a_declared_system_reads_back_the_same() {
        let test =
            installed::load(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/seats/seats.yaml")).unwrap();
        let text = test.brief("").unwrap();
        assert_eq!(installed::parse("test", &text).unwrap().to_stored().unwrap(), test.to_stored().unwrap());
        assert!(text.lines().count() < 60, "{text}");
    }
}
