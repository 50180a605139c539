//! The names under which secrets are kept. Whatever masks a value because of its name takes the names from here. Pure.

use regex::Regex;
use std::sync::LazyLock;

/// A regular expression for the end of the name of a password, a token or a key.
pub const ENDING: &str = concat!(
    r"(?i-u:(?:password|passwd|passphrase|passcode|(?:_|\b)(?:pass|pw)|_?pwd|requirepass|masterauth|cli_auth|",
    r"secret(?:[_-]?id)?|token|_pat|",
    r"(?:api|access|secret|private|encryption|signing|master|license|hmac|auth|subscription)[_-]?key)",
    r"(?:[_-]?(?:prod|production|staging|dev|test|old|new|base|confirmation|[0-9]))?)"
);
/// A regular expression for the headers that carry credentials.
pub const HEADERS: &str = "(?i-u:authorization|cookie)";

/// The parts of names that mean a credential wherever they occur in HTTP.
const IN_HTTP: &str = "authorization cookie csrf xsrf jwt bearer accesstoken refreshtoken authtoken authenticitytoken \
                       verificationtoken apikey";
/// Those that do in a login. In an operation they may name a fencing token, or data.
const IN_LOGINS: &str = "token session sessid secret ticket credential";
const OF_PASSWORDS: &str = "pass pwd secret";
/// The words in the names of files with secrets, beside the names of secrets themselves.
const OF_FILES: &str = "credential creds htpasswd pgpass netrc npmrc pypirc key keyfile keytab keystore kubeconfig p12 \
                        pfx jks ppk rsa ecdsa ed25519";

fn plain(name: &str) -> String {
    name.to_ascii_lowercase().replace(['-', '_'], "")
}

fn has_part(name: &str, parts: &str) -> bool {
    let name = plain(name);
    parts.split(' ').any(|part| name.contains(part))
}

/// Whether a setting of this name is a password, a token or a key.
pub fn is_secret(name: &str) -> bool {
    static NAME: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(&format!("{ENDING}$")).expect("the pattern is valid"));
    NAME.is_match(name)
}

/// The same for an environment variable. Unlike in a document, any `KEY` is likely to be a secret there.
pub fn is_secret_variable(name: &str) -> bool {
    let is_directory = ["PWD", "OLDPWD"].contains(&name);
    !is_directory
        && (is_secret(name)
            || name.strip_suffix('S').is_some_and(is_secret)
            || name.ends_with("_AUTH")
            || ["key", "keybase", "pass"].iter().any(|end| plain(name).ends_with(end)))
}

/// Whether a word in the name of a file says that it holds secrets.
pub fn is_of_secret_file(word: &str) -> bool {
    let is_listed =
        |word: &str| is_secret(word) && word != "pass" || OF_FILES.split(' ').any(|it| it == word);
    is_listed(word) || word != "keys" && word.strip_suffix('s').is_some_and(is_listed)
}

/// Whether a field or a parameter may be the password of a login.
pub fn may_be_password(name: &str) -> bool {
    has_part(name, OF_PASSWORDS)
}

/// Whether a field, a header or a cookie of this name is a credential. More names are if it belongs to a login.
pub fn is_http_credential(name: &str, is_of_login: bool) -> bool {
    let in_login = || {
        has_part(name, IN_LOGINS)
            || is_secret(name)
            || ["sid", "auth", "xauth", "authentication"].contains(&&*plain(name))
    };
    !plain(name).ends_with("type") && (has_part(name, IN_HTTP) || is_of_login && in_login())
}

/// Whether a name that often means data, such as `key`, may also mean a credential.
pub fn may_be_credential(name: &str) -> bool {
    ["key", "code", "state"].iter().any(|end| name.to_ascii_lowercase().ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_a_secret_in_every_place() {
        for name in
            ["password", "MYSQL_PWD", "token", "api-key", "DB_PASS", "SECRET_KEY_BASE", "clientSecret"]
        {
            assert!(is_secret(name) && is_secret_variable(name) && is_http_credential(name, true), "{name}");
        }
        for name in ["key", "bypass", "password-env", "token_type", "user"] {
            assert!(!is_secret(name), "{name}");
        }
        assert_eq!(["MAIL_KEY", "PWD", "HOST"].map(is_secret_variable), [true, false, false]);
        assert_eq!(
            ["secrets", "pwd", "rsa", "keys", "pass"].map(is_of_secret_file),
            [true, true, true, false, false]
        );
    }
}
