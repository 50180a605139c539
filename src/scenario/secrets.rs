//! Keeps the credentials that a test spells out from its stored form, and learns those that its nodes can reach.
//!
//! A stored test has `{{ env.TRIBUNAL_SECRET_NAME }}` in place of each. That is replaced with the value before anything
//! else reads the file, so it may stand in any text.

use super::Test;
use hosts::secrets::{
    self,
    literals::{self, Syntax},
    names,
};
use parking_lot::Mutex;
use regex::{Captures, Regex};
use serde_yaml::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::{Path, PathBuf},
    sync::{LazyLock, Once},
};

const PREFIX: &str = "TRIBUNAL_SECRET_";
/// The keys below which everything is an expression, a model or a path, so that `token: …` is no credential.
const WITHOUT_CREDENTIALS: [&str; 4] = ["keep", "operations", "initial", "working-directory"];
/// The keys below which the user chooses all names, so that those of [`WITHOUT_CREDENTIALS`] mean nothing there.
const WITH_DATA: [&str; 6] = ["json", "form", "message", "settings", "env", "files"];
/// A larger file that a command names is no configuration.
const LARGEST_FILE: u64 = 1 << 20;

/// The values that this process has taken out of tests, by their variables.
static CONCEALED: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(&format!(r"\{{\{{ env\.({PREFIX}[A-Z0-9_]+)(\|int)? \}}\}}")).expect("the pattern is valid")
});

/// One without a string in it.
static EXPRESSION: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"\{\{[^}'"]*\}\}"#).expect("the pattern is valid"));

/// Where a value stands in a test.
#[derive(Clone, Copy, Default)]
struct Place<'a> {
    key: &'a str,
    /// The key of the mapping that has `key`.
    section: &'a str,
    /// The word before it in a command, if that is an option.
    option: &'a str,
    /// The words before it in a command, each followed by a space.
    command: &'a str,
    /// Whether it is below one of [`WITH_DATA`].
    is_data: bool,
}

/// Visits each text and number that may hold a credential.
fn visit(value: &mut Value, place: Place<'_>, change: &mut dyn FnMut(Place<'_>, &mut Value)) {
    match value {
        _ if !place.is_data && WITHOUT_CREDENTIALS.contains(&place.key) => {}
        Value::String(_) | Value::Number(_) => change(place, value),
        Value::Sequence(words) => {
            let (mut option, mut command) = (String::new(), String::new());
            for word in words {
                let own = word.as_str().filter(|word| word.starts_with('-')).unwrap_or_default().to_owned();
                let text = word.as_str().unwrap_or_default().to_owned();
                visit(word, Place { option: &option, command: &command, ..place }, change);
                option = own;
                command += &(text + " ");
            }
        }
        Value::Mapping(fields) => {
            let is_data = place.is_data || WITH_DATA.contains(&place.key);
            for (key, field) in fields {
                let key = key.as_str().unwrap_or_default();
                visit(field, Place { key, section: place.key, is_data, ..Place::default() }, change);
            }
        }
        _ => {}
    }
}

/// The places of the credentials in a text of a test.
fn credentials(place: Place<'_>, text: &str) -> Vec<Range<usize>> {
    let is_secret = if place.section == "env" { names::is_secret_variable } else { names::is_secret };
    // As in a form's `user[password]`, and in a list of `tokens`.
    let key = place.key.trim_end_matches(']');
    let is_likely = key.strip_suffix('s').is_some_and(is_secret) || ["auth", "credentials"].contains(&key);
    let is_named = is_secret(key)
        || is_likely && literals::is_distinctive(text)
        || place.section == "headers" && names::is_http_credential(key, true);
    if is_named && text.contains("{{") {
        return literals::in_template(text);
    }
    let name = if is_named { key } else { place.option };
    if (is_named || literals::is_secret_option(place.option))
        && let Some(found) = literals::of_name(name, text)
    {
        return vec![found];
    }
    let syntax = if place.section == "files" {
        crate::file_kinds::syntax(Path::new(place.key))
    } else {
        Syntax::Other
    };
    // An expression becomes one word of the same length, so that it can be the user in `pg://{{ user }}:…@db`.
    let words = EXPRESSION.replace_all(text, |found: &Captures<'_>| found[0].replace(' ', "_"));
    let (whole, before) = (place.command.to_owned() + &words, place.command.len());
    let own = literals::literals(syntax, &whole).into_iter().filter(|it| it.start() >= before);
    Vec::from_iter(own.map(|it| it.start() - before..it.end() - before))
}

/// The names of the settings that templates put where a credential stands, as `X-Api-Key: "{{ settings.key }}"` does.
fn secret_settings(test: &mut Value) -> BTreeSet<String> {
    const STAND_IN: &str = "setting0is0secret0";
    static SETTING: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"\{\{ *settings\.([A-Za-z0-9_]+)[^}]*\}\}").expect("the pattern is valid")
    });
    let mut names = BTreeSet::new();
    visit(test, Place::default(), &mut |place, value| {
        let text = value.as_str().unwrap_or_default();
        for found in SETTING.captures_iter(text) {
            let filled = text.replacen(&found[0], STAND_IN, 1);
            if credentials(place, &filled).into_iter().any(|range| filled[range].ends_with(STAND_IN)) {
                names.insert(found[1].to_owned());
            }
        }
    });
    names
}

/// The reference that stands for a value. Its variable is named after the first place that has had it.
fn reference(place: Place<'_>, value: &str, filter: &str) -> String {
    let mut all = CONCEALED.lock();
    let key = if place.option.starts_with("--") { place.option.trim_start_matches('-') } else { place.key };
    let stem =
        PREFIX.to_owned() + &key.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let mut candidates =
        (1..).map(|number| if number == 1 { stem.clone() } else { format!("{stem}_{number}") });
    let is_free =
        |name: &String| !all.contains_key(name) && std::env::var(name).ok().is_none_or(|set| set == value);
    let known = all.iter().find(|(_, known)| *known == value).map(|(name, _)| name.clone());
    let name = known.or_else(|| candidates.find(is_free)).expect("there are enough numbers");
    all.insert(name.clone(), value.to_owned());
    format!("{{{{ env.{name}{filter} }}}}")
}

impl Test {
    /// The test without its credentials, which are masked from now on.
    pub(crate) fn concealed(&self) -> Result<Value, serde_yaml::Error> {
        let mut test = serde_yaml::to_value(self)?;
        if self.system.is_bundled() {
            return Ok(test);
        }
        let settings = secret_settings(&mut test);
        visit(&mut test, Place::default(), &mut |place, value| {
            let (mut text, filter) = match &*value {
                Value::Number(number) => (number.to_string(), "|int"),
                text => (text.as_str().unwrap_or_default().to_owned(), ""),
            };
            let is_secret =
                place.section == "settings" && settings.contains(place.key) && literals::is_telling(&text);
            let named = if is_secret { Place { key: "password", ..place } } else { place };
            for range in credentials(named, &text).into_iter().rev() {
                let secret = text[range.clone()].to_owned();
                self.learn(&secret);
                text.replace_range(range, &reference(place, &secret, filter));
                *value = text.clone().into();
            }
        });
        // A known one may also stand where nothing names it, such as among the arguments of a command.
        for secret in secrets::credentials() {
            visit(&mut test, Place::default(), &mut |place, value| {
                if let Some(text) = value.as_str().filter(|text| text.contains(&secret)) {
                    *value = text.replace(&secret, &reference(place, &secret, "")).into();
                }
            });
        }
        Ok(test)
    }

    /// Masks from now on the credentials in the test, in the environment, in the files that its commands name, and in the
    /// `.env` files here and beside those.
    pub(crate) fn learn_secrets(&self) {
        static ENVIRONMENT: Once = Once::new();
        static READ: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
        if self.system.is_bundled() {
            return;
        }
        ENVIRONMENT.call_once(|| {
            for (name, value) in std::env::vars_os() {
                let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
                literals::of_variable(&name, &value).into_iter().for_each(|secret| self.learn(secret));
            }
        });
        let programs = self.system.definition().program_files();
        let here = Path::new(".").join(self.working_directory.clone().unwrap_or_default());
        let directories = BTreeSet::from_iter(programs.iter().filter_map(|it| it.parent()).chain([&*here]));
        let env_files = directories.into_iter().flat_map(|it| [it.join(".env"), it.join(".env.local")]);
        for file in programs.iter().cloned().chain(env_files) {
            let is_small = file.metadata().is_ok_and(|it| it.is_file() && it.len() <= LARGEST_FILE);
            if is_small
                && READ.lock().insert(file.clone())
                && let Ok(text) = std::fs::read_to_string(&file)
            {
                crate::file_kinds::credentials_in(&file, &text)
                    .into_iter()
                    .for_each(|secret| self.learn(secret));
            }
        }
        // A test that cannot be serialized is reported when it is stored.
        let _ = self.concealed();
    }

    /// A value that also names the test or its directory cannot be hidden without breaking every path.
    fn learn(&self, secret: &str) {
        let here = std::env::current_dir().unwrap_or_default();
        if ![&*self.name, &self.system.name, &here.to_string_lossy()].iter().any(|name| name.contains(secret))
        {
            secrets::add_credential(secret);
        }
    }

    /// How to supply the secrets that this test lost when it was stored, if it still lacks any.
    pub(super) fn lost_secrets(&self) -> Option<String> {
        let mut lost = BTreeMap::new();
        visit(&mut serde_yaml::to_value(self).ok()?, Place::default(), &mut |place, value| {
            let text = value.as_str().unwrap_or_default();
            for found in references(text) {
                lost.entry(found[1].to_owned()).or_insert(format!("\n  {}  for `{}`", &found[1], place.key));
            }
        });
        let why = "the test was stored without its secrets; set these environment variables to them:";
        (!lost.is_empty()).then(|| why.to_owned() + &String::from_iter(lost.into_values()))
    }
}

fn references(text: &str) -> impl Iterator<Item = Captures<'_>> {
    text.contains(PREFIX).then(|| REFERENCE.captures_iter(text)).into_iter().flatten()
}

/// A comment for the top of a stored test, which is empty unless that has lost a secret.
pub(crate) fn comment(stored: &str) -> String {
    let names = Vec::from_iter(BTreeSet::from_iter(references(stored).map(|found| found[1].to_owned())));
    match names.is_empty() {
        true => String::new(),
        false => format!(
            "# Secrets were left out. To run this test, set them in the environment: {}\n",
            names.join(", ")
        ),
    }
}

/// Puts back the credentials that the environment has, or that this process has taken out.
pub(crate) fn restore(stored: &mut Value) {
    let secret = |name: &str| {
        std::env::var(name)
            .ok()
            .filter(|value| !value.is_empty())
            .or_else(|| CONCEALED.lock().get(name).cloned())
    };
    visit(stored, Place::default(), &mut |_, value| {
        let Some(text) = value.as_str().filter(|text| text.contains(PREFIX)) else { return };
        let whole = REFERENCE.replace_all(text, |found: &Captures<'_>| {
            let Some(secret) = secret(&found[1]) else { return found[0].to_owned() };
            CONCEALED.lock().entry(found[1].to_owned()).or_insert(secret.clone());
            secrets::add_credential(&secret);
            secret
        });
        let number = whole.parse::<serde_yaml::Number>().ok().filter(|_| text.ends_with("|int }}"));
        *value = number.map_or_else(|| whole.into_owned().into(), Value::Number);
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;

    fn stored(test: &Test) -> String {
        serde_yaml::to_string(&test.concealed().unwrap()).unwrap()
    }

    #[test]
    fn each_route_is_left_out_and_comes_back() {
        let text = r#"
            workload: {name: register, mix: {cas: 0}}
            system:
              name: routes
              start: [server, --user, "me:zq15-0123", --admin-password, zq1, "--db=pg://me:zq2@db/x", zq3-0123456789, "{{ settings.pin_secret }}"]
              before: [[redis-cli, -a, zq22], [mysql, -pzq23]]
              env: {MAIL_KEY: zq4-01234, HOME: /srv, PGPASSWORD: postgres, T: "{{ settings.api_token }}"}
              files: {app.ini: "password = zq5 and more\nport = 1\n"}
              settings: {api_token: zq3-0123456789, pin_secret: 4711, key: zq20-0123, login: zq21-0123, region: eu-west-1}
              http: {headers: {Authorization: Token zq6, Cookie: sid=zq7, X-Api-Key: zq8, Accept: text/plain}}
              delete: {delete: "/{{ key }}", json: {operations: [{password: zq16}], keep: {secret: zq17}},
                headers: {Cookie: "JSESSIONID=zq18-0123; c={{ client }}", Authorization: "Token zq19-0123-{{ client }}",
                X-Auth: "{{ settings.key }}", X-Url: "pg://{{ settings.region }}:{{ settings.login }}@db",
                X-Dsn: "pg://{{ settings.region }}:zq24@db", X-Token: "lock-token-{{ value }}"}}
              read: {get: "/{{ key }}?access_token=zq9-01234", value: body.value}
              init: {post: /, keep: {secret: body}}
              write: {put: "/{{ key }}", json: {value: "{{ value }}", client_secret: zq10, "user[password]": zq11, tokens: [zq12-0123],
                password: "{{ env.TRIBUNAL_UNSET|default('zq13-0123') }}", token: "{{ 'me:zq14-0123'|b64 }}", s: "{{ secret }}"}}"#;
        let test = installed::parse("t", text).unwrap();
        let text = stored(&test);
        assert!(!text.contains("zq") && !text.contains("4711"), "{text}");
        for kept in [
            "Token {{ env.TRIBUNAL_SECRET_AUTHORIZATION",
            "pg://me:{{",
            "PGPASSWORD: postgres",
            "secret: body",
            "JSESSIONID={{",
            "region: eu-west-1",
            "lock-token-{{ value }}",
        ] {
            assert!(text.contains(kept), "{kept}\n{text}");
        }
        assert!(comment(&text).contains("TRIBUNAL_SECRET_ADMIN_PASSWORD"), "{text}");
        assert_eq!(installed::parse("t", &text).unwrap(), test);
        assert!(
            installed::file("t", &text.replace("SECRET_", "SECRET_UNSET_")).is_ok(),
            "`check` needs no secret"
        );
        let elsewhere =
            installed::parse("t", &text.replace("SECRET_AUTHORIZATION", "SECRET_UNSET")).unwrap_err();
        assert!(elsewhere.to_string().contains("TRIBUNAL_SECRET_UNSET  for `Authorization`"), "{elsewhere}");
    }

    #[test]
    fn built_in_tests_and_systems_lose_nothing() {
        let registry = installed::registry();
        let systems = registry.systems.names().into_iter().map(|name| format!("system: {name}"));
        for text in systems.chain(workloads::files::ZOO.iter().map(|(_, text)| (*text).to_owned())) {
            let test = super::super::TestFile::of_text("t", &text, registry).unwrap().with_defaults();
            assert_eq!(comment(&stored(&test)), "", "{text}");
        }
    }
}
