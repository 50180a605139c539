//! The one rule for what counts as a credential: finds the passwords and tokens that a text spells out, by the names and
//! the syntax around them.

use super::names::{self, ENDING as NAME};
use regex::{Captures, Match, Regex};
use std::{cmp::Reverse, ops::Range, path::Path, sync::LazyLock};

/// What kind of file a text is from.
#[derive(Clone, Copy, PartialEq)]
pub enum Syntax {
    /// A value goes on to the end of its line, as in YAML.
    Settings,
    /// A password stands in quotes, as in Python.
    Code,
    /// Anything else, such as a command or a log.
    Other,
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// Defaults that a server may have built in, and words that are no password.
pub const PUBLIC: &str =
    "postgres mysql root admin guest minioadmin password test true false yes no null none";

const QUOTED: &str = r#"[br]?(?:"(?<double>[^"\n]+)"|'(?<single>[^'\n]+)')"#;
const BARE: &str = r#"(?<bare>[^ \t\r\n"',;&\\\]})]+)"#;
/// What stands between two words of a command, also in a list of YAML, JSON or Python.
const NEXT_WORD: &str = r#"["']?(?:,[ \t\r\n]*| +(?:\\\n *)?|\r?\n *- +)"#;

/// The options whose value may be `USER:PASSWORD`.
const OF_LOGINS: [&str; 3] = ["--user", "-u", "--auth"];

/// The short options for the password of a database's client.
const OF_CLIENTS: &str =
    r"(?:mysql|mariadb)[a-z-]*(?: [^ \n|;&]+)*? -p|(?:redis|valkey)-cli(?: [^ \n|;&]+)*? -a +";

/// The tokens of well-known services.
const ISSUED: &str = "AKIA[A-Z0-9]{16}|(?:gh[pos]_|github_pat_|glpat-|xox[bp]-|sk[-_])[A-Za-z0-9_-]{20,}";

/// Every one of the [`FORMS`] has a match of this in its line. It is much quicker to find.
static MENTION: LazyLock<Regex> = LazyLock::new(|| {
    regex(&format!(
        r"{NAME}|(?i-u:auth|identified by)|Bearer |://[^ \n]*@|@(?:tcp|unix)\(|(?m:^)user | -u| --user|[?&]key=|{OF_CLIENTS}|{ISSUED}"
    ))
});

/// Whether a value is unlikely to also stand for something else.
pub fn is_distinctive(value: &str) -> bool {
    let is_mixed = value.contains(|c: char| c.is_ascii_digit()) && value.contains(char::is_alphabetic);
    value.len() >= 16 || value.len() >= 6 && is_mixed
}

/// Whether a value is at least no short word and no number.
pub fn is_telling(value: &str) -> bool {
    is_distinctive(value) || value.len() >= 8 && value.parse::<f64>().is_err()
}

/// The ways to write a credential. In each, the value is the last group that matches.
static FORMS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let forms = [
        format!(r#"(?<name>{NAME})["']?\]?[ \t]*(?::-|:=|=>|[=:])[ \t]*(?:{QUOTED}|{BARE})"#),
        format!(r#"(?:(?m:^)|[ \t"'\[,])(?<name>--?[a-z-]*{NAME}){NEXT_WORD}(?:{QUOTED}|{BARE})"#),
        format!(r#"(?: -u| --user| --auth){NEXT_WORD}["']?[^ \n:"']+:(?<bare>[0-9]*[A-Za-z][^ \n"']{{5,}})"#),
        r"[?&](?:auth=([A-Za-z0-9._~-]{8,})|key=([A-Za-z0-9._~-]{16,}))".to_owned(),
        format!(r"(?:{OF_CLIENTS})(?:{QUOTED}|{BARE})"),
        format!(r"(?:(?m:^)(?:requirepass|masterauth)|Bearer) +(?:{QUOTED}|{BARE})"),
        // With a type, or on a line of its own.
        format!(r"(?<name>{NAME})(?:: *[&A-Za-z\[\]| ]+)? *= *(?:\([ \t\r\n]*)?{QUOTED}"),
        // The default of a variable.
        format!(
            r#"(?:get|[gG]etenv|setdefault|fetch|env)\(["'][A-Za-z_]*(?<name>{NAME})["'], *(?:default=)?{QUOTED}"#
        ),
        format!(r#"(?<name>{NAME})["'\])]* +(?:or|\|\||\?\?) +{QUOTED}"#),
        format!(r"(?i-u:password|identified by) +{QUOTED}"),
        format!(r#"(?i-u:auth) *=? *\( *["'][^"'\n]*["'], *{QUOTED}"#),
        format!(r"(?<name>{NAME})>([^<\n]+)</"),
        // In a file of settings, a value goes on to the end of its line.
        format!(
            r#"(?m)^[ \t]*[A-Za-z0-9_.-]*(?<name>{NAME}) *[=:] *(?<line>[^ \t\r\n"'][^\r\n]*?)(?: +#.*)?\r?$"#
        ),
        r#"(?i-u:authorization)["':=, \]]+(?:Basic|Token) +([A-Za-z0-9+/._-]{8,}=*)"#.to_owned(),
        r"(?m)^user [^\n>]* >([^ \r\n]+)".to_owned(),
        r#"://[^ \n:/@]*:([^ \n/"']+)@"#.to_owned(),
        // With a `/` that is not escaped. Digits before it would be a port.
        r#"://[^ \n:/@\[]*:([0-9]*[A-Za-z][^ \n/"'@]*/[^ \n"'@]*)@"#.to_owned(),
        // A token in place of the user, and the form of Go's driver for MySQL.
        r"://([A-Za-z0-9_-]{16,})@".to_owned(),
        r#"(?:^|[ ="'])[A-Za-z0-9_.-]+:([^ \n"']+)@(?:tcp|unix)\("#.to_owned(),
        format!(r"(?-u:\b)({ISSUED})"),
    ];
    forms.iter().map(|form| regex(form)).collect()
});

/// Whether a value is a template, a variable, a path or a field of a response, and so only leads to a credential.
fn is_reference(value: &str) -> bool {
    static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
        regex(
            r"\{\{|\$[{(]|^\{.*\}$|^\$[A-Za-z0-9_]+$|^%(?:\(.*\))?[a-zA-Z]$|^[./][a-z0-9_./-]*$|^--?[a-zA-Z-]+$|^(?:body|headers|cookies|env)[.\[|]|^[?*]+$",
        )
    });
    REFERENCE.is_match(value)
}

fn literal<'a>(syntax: Syntax, text: &'a str, found: &Captures<'a>) -> Option<Match<'a>> {
    let value = found.iter().flatten().last()?;
    let (name, word) =
        (found.name("name").map_or(String::new(), |it| it.as_str().to_lowercase()), value.as_str());
    let before = text[..value.start()].rsplit('\n').next().unwrap_or_default();
    let is_open = |quote: char| before.matches(quote).count() % 2 == 1;
    let is_quoted = is_open('"') || is_open('\'');
    let is_comment = ["# ", "// "].iter().any(|start| before.contains(start));
    let is_syntax = word.starts_with(['$', '%', '-', '?', '*', '=', '|', '>', '<', '{', '[', '(', '&']);
    let is_code = match () {
        () if found.name("line").is_some() => {
            is_syntax || word.ends_with([',', '}']) || syntax != Syntax::Settings
        }
        () if found.name("bare").is_some() => {
            is_syntax || word.contains(['{', '[', '(']) || syntax == Syntax::Code && !is_quoted && !is_comment
        }
        // The quote before it ends a string.
        () => before.chars().last().is_some_and(|last| "\"'".contains(last) && !is_open(last)),
    };
    (!is_code && is_credential(&name, word, is_quoted)).then_some(value)
}

/// Whether what stands under a name in lower case is a credential.
fn is_credential(name: &str, word: &str, is_quoted: bool) -> bool {
    // A token may also be that of a lock or of a parser, and a pass that of a loop.
    let is_ambiguous = name.contains("token") || ["pass", "pwd", "pw", "_pat"].contains(&name);
    let is_count = word.len() < 4 && word.parse::<u16>().is_ok();
    let is_password = !is_ambiguous || word.len() >= 8 && (is_quoted || is_distinctive(word));
    let is_public = PUBLIC.split(' ').any(|public| public.eq_ignore_ascii_case(word));
    is_password && !is_reference(word) && !name.starts_with("--no-") && !is_count && !is_public
}

/// The entries of lists such as `"api_keys": ["…", "…"]`.
fn listed(text: &str) -> Vec<Match<'_>> {
    static LIST: LazyLock<Regex> = LazyLock::new(|| regex(&format!(r#"{NAME}[sS]?["']? *[=:] *\[[^\]]*\]"#)));
    static ENTRY: LazyLock<Regex> = LazyLock::new(|| regex(&format!(r"[\[,][ \t\r\n]*{QUOTED}")));
    let mut all = Vec::new();
    for list in LIST.find_iter(text) {
        let mut from = list.start();
        while let Some(entry) = ENTRY.captures_at(&text[..list.end()], from) {
            from = entry.get_match().end();
            all.extend(entry.iter().flatten().last());
        }
    }
    all.retain(|it| is_distinctive(it.as_str()) && !is_reference(it.as_str()));
    all
}

/// The credentials in a text, in order and without overlaps.
pub fn literals(syntax: Syntax, text: &str) -> Vec<Match<'_>> {
    if !MENTION.is_match(text) {
        return Vec::new();
    }
    let found = FORMS.iter().flat_map(|form| form.captures_iter(text));
    let mut all = Vec::from_iter(found.filter_map(|found| literal(syntax, text, &found)));
    all.extend(listed(text));
    all.sort_by_key(|it| (it.start(), Reverse(it.end())));
    all.dedup_by(|later, earlier| later.start() < earlier.end());
    all
}

/// Their places in what a program has printed, which may be long.
pub(super) fn in_output(text: &str) -> Vec<Range<usize>> {
    let (mut all, mut from) = (Vec::new(), 0);
    while let Some(mention) = MENTION.find_at(text, from) {
        let start = text[..mention.start()].rfind('\n').map_or(0, |end| end + 1);
        from = text[mention.end()..].find('\n').map_or(text.len(), |end| mention.end() + end);
        let found = literals(Syntax::Other, &text[start..from]);
        all.extend(found.iter().map(|it| start + it.start()..start + it.end()));
    }
    all
}

/// Whether the word after this one in a command is a credential.
pub fn is_secret_option(word: &str) -> bool {
    word.starts_with('-') && !word.contains('=') && names::is_secret(word) || OF_LOGINS.contains(&word)
}

/// The place of the credential in a value whose name says that it is one. A scheme such as `Bearer` is not part of it.
pub fn of_name(name: &str, value: &str) -> Option<Range<usize>> {
    let name = name.to_lowercase();
    let scheme = value.split_once(' ').filter(|(scheme, _)| {
        name.ends_with("authorization") && scheme.bytes().all(|byte| byte.is_ascii_alphabetic())
    });
    let word = scheme.map_or(value, |(_, rest)| rest).trim_start();
    let (start, word) = (value.len() - word.len(), word.trim_end());
    // As in `curl --user NAME:PASSWORD`.
    if OF_LOGINS.contains(&&*name) {
        let (user, password) = word.split_once(':').filter(|(_, password)| is_telling(password))?;
        return is_credential("password", password, true)
            .then_some(start + user.len() + 1..start + word.len());
    }
    let is_text = word.parse::<f64>().is_err();
    (!word.is_empty() && is_credential(&name, word, is_text) && !Path::new(word).exists())
        .then_some(start..start + word.len())
}

/// The places of the credentials in a template whose name says that it gives one. They stand in the quotes of an
/// expression, as in `{{ 'me:…'|b64 }}`, or beside it, as in `sid=…; client={{ client }}`.
pub fn in_template(template: &str) -> Vec<Range<usize>> {
    static PART: LazyLock<Regex> =
        LazyLock::new(|| regex(r#"\{\{.*?\}\}|\{%.*?%\}|(?:[A-Za-z_.-]+[=:] *)*"?([^ \n;,&"{]*)"#));
    static STRING: LazyLock<Regex> =
        LazyLock::new(|| regex(r#"\[ *['"][^\]]*\]|'(?:[^':]*:)?([^']*)'|"(?:[^":]*:)?([^"]*)""#));
    let mut places = Vec::new();
    for part in PART.captures_iter(template) {
        let whole = part.get_match();
        if let Some(word) = part.get(1) {
            // A word that an expression continues is usually a prefix, such as `lock-token-`.
            let is_prefix = template[word.end()..].starts_with('{') && !is_distinctive(word.as_str());
            places.extend(Some(word.range()).filter(|_| !is_prefix));
            continue;
        }
        // A string in brackets is the name of a field, and is in no group.
        let strings = STRING.captures_iter(whole.as_str()).filter_map(|found| found.get(1).or(found.get(2)));
        places.extend(strings.map(|it| whole.start() + it.start()..whole.start() + it.end()));
    }
    let is_password = |word: &str| is_telling(word) && is_credential("password", word, true);
    places.retain(|place| is_password(&template[place.clone()]));
    places
}

/// The credentials in an environment variable: its value if its name says so, and what a URL or a setting in it has.
pub fn of_variable<'a>(name: &str, value: &'a str) -> Vec<&'a str> {
    let named = names::is_secret_variable(name).then(|| of_name(name, value)).flatten();
    let within = literals(Syntax::Other, value).into_iter().map(|found| found.as_str());
    Vec::from_iter(named.map(|place| &value[place]).into_iter().chain(within))
}

/// The names of the files from which a text reads credentials, as with `--password-file`.
pub fn credential_files(text: &str) -> impl Iterator<Item = &str> {
    static FILE: LazyLock<Regex> = LazyLock::new(|| {
        regex(&format!(
            r#"(?:{NAME}|--pw|PGPASS)(?i-u:[_-]?(?:file|path))(?:["']? *[=:] *|{NEXT_WORD})["']?{BARE}"#
        ))
    });
    FILE.captures_iter(text).filter_map(|found| found.name("bare")?.as_str().rsplit('/').next())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn syntax(file: &str) -> Syntax {
        match file.rsplit('.').next().unwrap() {
            "py" | "js" | "sql" => Syntax::Code,
            "yaml" | "ini" | "conf" => Syntax::Settings,
            _ => Syntax::Other,
        }
    }

    #[test]
    fn a_variable_is_a_credential_by_its_name_or_by_its_form() {
        for (name, value, expected) in [
            ("SHOP_TOKEN", "opensesame", "opensesame"),
            ("SHOP_DSN", "postgres://shop:p%40ss@db/shop", "p%40ss"),
            ("DSN", "host=db password=one user=me", "one"),
            ("DSN", "app:one@tcp(db:3306)/shop", "one"),
            ("URL", "pg://me:a/b#c@db/x http://db:80/a@b", "a/b#c"),
            ("URL", "https://0123456789abcdef@host/", "0123456789abcdef"),
            ("NEO4J_AUTH", "neo4j/opensesame", "neo4j/opensesame"),
            ("PGPASSWORD", "postgres", ""),
            ("SSH_KEY", "/", ""),
            ("MAX_TOKEN", "100000000", ""),
            ("HOST", "db-0123456789abcdef", ""),
        ] {
            assert_eq!(of_variable(name, value).join("|"), expected, "{name}");
        }
    }

    #[test]
    fn a_log_keeps_all_but_its_credentials() {
        let log = "up\nto redis://:one@db, token=17\né password=two\ndenied (using password: YES)\nlock_token=12345678901";
        assert_eq!(Vec::from_iter(in_output(log).into_iter().map(|place| &log[place])), ["one", "two"]);
    }

    #[test]
    fn a_credential_is_found_whole_and_code_is_left_alone() {
        for (file, text, expected) in [
            ("t.yaml", "start:\n  - --requirepass\n  - sesame\n  - --no-password\n  - shop", "sesame"),
            ("t.yaml", "env: {MYSQL_PWD: one, REDISCLI_AUTH: two, PASSWORD: '{{ env.P }}'}", "one|two"),
            ("t.yaml", "keep:\n  token: body.items[0].token\npassword: \"${P}\"\nsecret: /run/secrets/a", ""),
            (
                "a.py",
                "SECRET_KEY = '!x(7q{z'\npassword: str = b'two'\nAPI_KEY = (\n 'three'\n)",
                "!x(7q{z|two|three",
            ),
            (
                "a.py",
                "DB_PASSWORD = os.environ.get('DB_PASSWORD', 'one')\nget(auth=('me', 'two'))",
                "one|two",
            ),
            (
                "a.py",
                "password = given\nf(password=row['password'], token=f'{a}')\nif password == x: pass",
                "",
            ),
            ("t.yaml", "settings: {max_pass: 3, lock_token: sha256}", ""),
            ("a.js", "const password = process.env.PASSWORD || 'one'", "one"),
            ("a.ini", "password = two words;here\nurl = pg://me:p@ss@db/x", "two words;here|p@ss"),
            ("a.conf", "password_encryption = scram-sha-256\nuser me on >one ~*", "one"),
            ("a.sql", "create user a with password 'one'; CREATE USER b IDENTIFIED BY 'two'", "one|two"),
            (
                "a.sh",
                "curl -u me:sesame1 '/x?key=0123456789abcdef' && run -u 1000:1000",
                "sesame1|0123456789abcdef",
            ),
            ("a.sh", "consul -token one-0123456 && get /x?key=17 use-token now", "one-0123456"),
            ("a.sh", "mysql -u me -pone shop; redis-cli -p 1 -a two; mysql -p shop; mkdir -pv x", "one|two"),
            (
                "a.json",
                r#"{"api_keys": ["one-01", "two-02"], "tokens": ["word"], "a": ["b-0123"]}"#,
                "one-01|two-02",
            ),
            ("a.xml", "<password>one</password>", "one"),
            ("a.sh", "PGPASSWORD=one psql -c x\ncurl -H 'Authorization: Basic bWU6dHdv'", "one|bWU6dHdv"),
        ] {
            let found = Vec::from_iter(literals(syntax(file), text).iter().map(Match::as_str));
            assert_eq!(found.join("|"), expected, "{text}");
        }
    }
}
