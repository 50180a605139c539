//! The settings for logins and TLS, and the addresses of `at`.

use super::{Declared, env};
use crate::{
    passwords,
    scenario::{Test, existing, keyspace::Keyspace},
    systems::{sql::Dialect, support::access::Access},
};
use serde_json::Value as Json;

/// Each is absent unless it is set. Only SQL systems have the last, and Redis too the one before it.
const NAMES: [&str; 9] =
    ["user", "password", "password-env", "tls", "tls-ca", "tls-cert", "tls-key", "database", "tls-verify"];
/// Those that name files.
pub(super) const FILES: [&str; 3] = ["tls-ca", "tls-cert", "tls-key"];
/// The settings of built-in systems that only their start commands read.
const OF_SERVERS: [&str; 5] = ["flags", "synchronous", "min-replicas", "down-after", "snapshot-count"];

/// What clients must know about nodes that the tester does not start.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Origin {
    may_hold_user_data: bool,
    attached: bool,
    is_shared: bool,
}

impl Origin {
    pub(super) fn of(test: &Test) -> Origin {
        Origin {
            may_hold_user_data: test.may_hold_user_data(),
            attached: test.is_attached(),
            is_shared: test.shares_servers(),
        }
    }
}

impl Declared {
    /// What the built-in clients of a new run put before each key.
    pub(crate) fn key_prefix(&self) -> String {
        if self.origin.may_hold_user_data || !self.at.is_empty() {
            existing::key_prefix()
        } else {
            String::new()
        }
    }

    /// A line about the user's data in a test that keeps away from it.
    pub(super) fn unused_consent(&self, test: &Test) -> Option<String> {
        if self.has_records && test.keyspace() == Keyspace::Private {
            return Some(
                "`has-records` would have no effect: this system's clients use keys of their own".to_owned(),
            );
        }
        (self.allows_side_effects && !test.shares_servers() && test.keyspace() == Keyspace::Private).then(|| {
            "`allow-side-effects` would have no effect: for the SQL client and the other built-in clients, it applies \
             to servers that hold your own data"
                .to_owned()
        })
    }

    /// The connection settings that this system supports.
    pub(super) fn connection_settings(&self) -> &'static [&'static str] {
        match self.name.as_str() {
            _ if self.speaker().is_some_and(|speaker| !speaker.supports_access()) => &[],
            _ if self.dialect().is_some() => &NAMES,
            "redis" => &NAMES[..NAMES.len() - 1],
            _ => &NAMES[..NAMES.len() - 2],
        }
    }

    /// Whether the user's templates or client program give a setting its meaning.
    pub(super) fn interprets(&self, name: &str) -> bool {
        self.speaker().is_none() && self.uses(name)
    }

    fn string(&self, name: &str) -> Result<Option<String>, String> {
        match self.settings.get(name) {
            None | Some(Json::Null) => Ok(None),
            Some(Json::String(text)) if !text.is_empty() && !text.contains(char::is_control) => {
                env::expand(text).map(Some)
            }
            Some(Json::Number(number)) if name != "password" => Ok(Some(number.to_string())),
            Some(_) if self.interprets(name) => Ok(None),
            Some(_) => {
                Err(format!("the setting `{name}` must be a non-empty string of one line; put it in quotes"))
            }
        }
    }

    fn password(&self) -> Result<Option<String>, String> {
        match (self.string("password")?, self.string("password-env")?) {
            (password, None) => Ok(password),
            (Some(_), Some(_)) => Err("`password-env` and `password` are both set: keep one".to_owned()),
            (None, Some(variable)) => match std::env::var(&variable) {
                Ok(password) if !password.is_empty() && !password.contains(['\n', '\r']) => {
                    Ok(Some(password))
                }
                _ if !variable.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') => {
                    hosts::secrets::add_encoded(&variable);
                    Err("`password-env` takes the name of an environment variable, not the password"
                        .to_owned())
                }
                _ => Err(format!(
                    "`password-env`: set the environment variable {variable} to the password (one line)"
                )),
            },
        }
    }

    /// The variable from which the stored test reads the password. A template names its own variables.
    fn password_variable(&self) -> Result<Option<String>, String> {
        let template = self.settings.get("password").and_then(Json::as_str).and_then(env::template);
        Ok(self.string("password-env")?.or(template.is_none().then(|| super::PASSWORD_VARIABLE.to_owned())))
    }

    /// TLS is on with `tls: true`, a certificate setting, or an `https://` address.
    fn wants_tls(&self) -> Result<bool, String> {
        let scheme = |scheme: &str| self.at.iter().any(|address| address.starts_with(scheme));
        let file =
            |name: &&str| self.settings.get(*name).is_some_and(Json::is_string) && !self.interprets(name);
        if self.has_tls_section() && FILES.iter().any(file) {
            return Err("`tls` is configured both in `settings` and in `http` or `grpc`: keep one".to_owned());
        }
        let implied = scheme("https://") || FILES.iter().any(file) || self.has_tls_section();
        let wanted = match self.settings.get("tls") {
            Some(Json::Bool(false)) if implied => {
                return Err(
                    "`tls` is false, but there is a certificate setting or an https:// address".to_owned()
                );
            }
            Some(Json::Bool(wanted)) => *wanted,
            Some(other) if !self.interprets("tls") => {
                return Err(format!("the setting `tls` is {other}; it must be true or false"));
            }
            _ => implied,
        };
        if wanted && scheme("http://") {
            return Err("`at` has an http:// address, but TLS is on: all nodes use TLS, or none".to_owned());
        }
        Ok(wanted)
    }

    fn skips_verification(&self) -> Result<bool, String> {
        match self.settings.get("tls-verify").filter(|_| self.dialect().is_some()) {
            None | Some(Json::Null | Json::Bool(true)) => Ok(false),
            Some(Json::Bool(false)) if self.wants_tls()? && self.string("tls-ca")?.is_none() => Ok(true),
            Some(Json::Bool(false)) => {
                Err("`tls-verify: false` needs `tls: true`, and no `tls-ca`".to_owned())
            }
            Some(_) if self.skips_name_verification() && self.string("tls-ca")?.is_some() => Ok(false),
            Some(_) if self.skips_name_verification() => Err("`tls-verify: ca` needs `tls-ca`".to_owned()),
            Some(other) => Err(format!(
                "the setting `tls-verify` is {other}; it must be true or false, or for PostgreSQL ca"
            )),
        }
    }

    fn skips_name_verification(&self) -> bool {
        self.dialect() == Some(Dialect::Postgres)
            && self.settings.get("tls-verify").is_some_and(|it| it == "ca")
    }

    /// `HOST:PORT` of each node that already runs, with the default port of a URL filled in.
    pub(super) fn endpoints(&self) -> Vec<String> {
        let complete = |(written, address): (&String, &str)| match written.split_once("://") {
            _ if address.contains(':') && !address.ends_with(']') => address.to_owned(),
            Some(("https", _)) => format!("{address}:443"),
            Some(("http", _)) => format!("{address}:80"),
            _ => address.to_owned(),
        };
        self.at.iter().zip(self.addresses()).map(complete).collect()
    }

    /// Only the setting `password` is left out of stored tests and messages.
    fn refuse_misplaced_password(&self) -> Result<(), String> {
        let names = NAMES.into_iter().filter(|name| *name != "password" && self.speaker().is_some());
        let settings = names.filter_map(|name| Some((name, self.settings.get(name)?.as_str()?)));
        let mut values = settings.chain(self.sql.options.as_deref().map(|options| ("options", options)));
        let Some((name, value)) = values.find(|(_, value)| passwords::are_misplaced_in(value)) else {
            return Ok(());
        };
        // The error quotes the line of the file.
        hosts::secrets::add_encoded(value);
        Err(format!(
            "`{name}` seems to contain a password or a URL; a password belongs in the setting `password`"
        ))
    }

    /// Reads the password and the certificates for one run.
    pub(super) fn access(&self) -> Result<Access, String> {
        self.refuse_misplaced_password()?;
        let mut access = Access {
            running: self.endpoints(),
            managed: !self.origin.attached
                && self.built_in().is_some_and(|system| system.start == self.start),
            attached: self.origin.attached,
            has_test_account: self.shipped().is_some() && self.at.is_empty() && !self.origin.attached,
            avoids_side_effects: (self.origin.is_shared || !self.at.is_empty()) && !self.allows_side_effects,
            key_prefix: self.key_prefix(),
            user: self.string("user")?,
            password: self.password()?,
            database: self.string("database")?,
            skips_verification: self.skips_verification()?,
            skips_name_verification: self.skips_name_verification(),
            startup_options: self.sql.options.clone(),
            requires_channel_binding: self.sql.channel_binding,
            cluster_secret: format!("{:032x}", rand::random::<u128>()),
            ..Access::default()
        };
        let variable = self.password_variable()?;
        let hide = |password: &str| match &variable {
            Some(name) => env::hide_variable(name, password),
            None => hosts::secrets::add_encoded(password),
        };
        if let Some(password) = access.password.as_ref().filter(|password| !hide(password)) {
            // Too short to be told from other text, but not as part of a login.
            hosts::secrets::add_encoded(&format!(
                "{}:{password}",
                access.user.as_deref().unwrap_or_default()
            ));
        }
        // A client program makes its own connections.
        let connects = !self.has_operations_program() || self.has_request_probe();
        if self.wants_tls()? && connects && !self.has_tls_section() {
            let (ca, certificate, key) =
                (self.string("tls-ca")?, self.string("tls-cert")?, self.string("tls-key")?);
            if certificate.is_some() != key.is_some() {
                return Err("`tls-cert` and `tls-key` must be set together".to_owned());
            }
            access.enable_tls(ca.as_deref(), certificate.as_deref().zip(key.as_deref()))?;
        }
        self.secure(&mut access)?;
        self.settings.values().try_for_each(|value| env::expand_all(&mut value.clone()))?;
        Ok(access)
    }

    /// Shows templates and client programs the values that `password` and `tls` have in effect.
    pub(super) fn resolve_settings(&mut self, access: &Access) {
        // `access` has found the variables that are missing.
        self.settings.values_mut().for_each(|value| drop(env::expand_all(value)));
        if let Some(password) = &access.password {
            self.settings.insert("password".to_owned(), password.as_str().into());
        }
        if self.wants_tls() == Ok(true) {
            self.settings.entry("tls".to_owned()).or_insert(true.into());
        }
    }

    /// A connection setting or an address that cannot be honoured.
    pub(super) fn wrong_connection(&self) -> Option<String> {
        let access = match self.access() {
            Ok(access) => access,
            Err(why) => return Some(why),
        };
        if access.requires_channel_binding && access.tls.is_none() {
            return Some("`channel-binding` needs the setting `tls: true`".to_owned());
        }
        if access.user.is_some()
            && access.password.is_none()
            && self.dialect().is_none()
            && !self.interprets("user")
        {
            return Some("the setting `user` needs `password` or `password-env`".to_owned());
        }
        let Some(built_in) = self.built_in() else {
            let mut headers = self
                .requests
                .values()
                .flat_map(|steps| &steps.all)
                .flat_map(|request| self.headers(request))
                .map(|(name, _)| name);
            let unused = access.password.is_some()
                && !self.interprets("password")
                && headers.any(|name| name.eq_ignore_ascii_case("authorization"));
            return unused.then(|| "the password would have no effect: use {{ settings.password }} in the `Authorization` header".to_owned());
        };
        if self.name != "etcd" && self.at.iter().any(|address| address.contains("://")) {
            return Some(format!("`at` of {} takes HOST:PORT; for TLS, set `tls: true`", self.name));
        }
        if self.name == "redis"
            && access.database.as_ref().is_some_and(|number| number.parse::<u32>().is_err())
        {
            return Some("the setting `database` of redis must be a whole number, 0 or more".to_owned());
        }
        // Start commands write these names into configuration files.
        let plain = |name: &String| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.@".contains(c))
        };
        if access.managed
            && let Some(name) = access.user.iter().chain(&access.database).find(|name| !plain(name))
        {
            return Some(format!("`{name}` cannot be created on the servers: use letters, digits and _"));
        }
        let changed = |name: &&str| self.settings.get(*name) != built_in.settings.get(*name);
        let name = OF_SERVERS.into_iter().find(changed).filter(|_| !self.at.is_empty())?;
        Some(format!(
            "the setting `{name}` would have no effect: it configures servers that the tester starts, and the nodes of `at` already run"
        ))
    }
}
