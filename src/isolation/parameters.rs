//! What the connection parameters of libpq, the MySQL client and the usual drivers mean for a test. Pure.
//!
//! A parameter that chooses the server, the account or the protection of the connection is honoured or refused.
//! Any other only tunes its own driver, and is ignored.

use crate::systems::sql::Dialect;

/// From the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tls {
    Off,
    /// On if the server has it.
    Preferred,
    Required,
    /// Required, with a certificate that a trusted CA has issued.
    Issued,
    /// The same, and the certificate names the host.
    Verified,
}

impl Tls {
    /// A value of `sslmode` or of its like in another driver.
    pub(super) fn named(value: &str) -> Option<Tls> {
        Some(match &*value.to_lowercase().replace('_', "-") {
            "disable" | "disabled" | "false" | "0" | "off" | "none" => Tls::Off,
            "allow" | "prefer" | "preferred" => Tls::Preferred,
            "require" | "required" | "no-verify" | "skip-verify" | "trust" => Tls::Required,
            "verify-ca" => Tls::Issued,
            "true" | "1" | "on" | "verify-full" | "verify-identity" => Tls::Verified,
            _ => return None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Host,
    /// The address to connect to in place of the host's.
    Address,
    Port,
    Socket,
    User,
    Password,
    PasswordFile,
    Service,
    Database,
    Schema,
    SearchPath,
    Options,
    /// Which of several hosts is used.
    Role,
    /// The next three have values of [`Tls::named`]: a mode, a flag that turns TLS on or off, and a flag that turns
    /// verification on or off.
    TlsMode,
    TlsSwitch,
    Verification,
    Ca,
    Certificate,
    Identity,
    ChannelBinding,
}

impl Key {
    pub(super) fn described(self) -> &'static str {
        match self {
            Key::Host => "host",
            Key::Address => "address",
            Key::Port => "port",
            Key::Socket => "socket",
            Key::User => "user",
            Key::Password => "password",
            Key::PasswordFile => "password file",
            Key::Service => "service",
            Key::Database => "database",
            Key::Schema | Key::SearchPath => "schema",
            Key::Options => "options",
            Key::Role => "choice of host",
            Key::TlsMode | Key::TlsSwitch => "TLS mode",
            Key::Verification => "TLS verification",
            Key::Ca => "CA file",
            Key::Certificate => "client certificate",
            Key::Identity => "client key",
            Key::ChannelBinding => "channel binding",
        }
    }
}

pub(super) enum Meaning<'a> {
    Sets(Key, &'a str),
    Harmless,
    /// It cannot be honoured, for this reason.
    Unsupported(&'static str),
    /// `matters` if its name suggests that it is about the server, the account or security.
    Unknown {
        matters: bool,
    },
}

/// In the form of [`normalized`], with spaces between them.
const HARMLESS: &str = "allowmultiqueries allowpublickeyretrieval applicationname assumeminserverversion \
    authpluginname autocommit autoreconnect binaryprefix cacheprepstmts characterencoding charactersetresults charset \
    clientencoding collation compress connectioncollation connectionlimit connectiontimezone connmaxage \
    createdatabaseifnotexist defaultauth encoding fallbackapplicationname getserverpublickey gssdelegation gsslib \
    keepalives keepalivescount keepalivesidle keepalivesinterval krbsrvname loadbalancehosts loc loggerfile \
    loggerlevel maxidleconnectionlifetime parsetime pgbouncer pool poolmaxconns poolminconns poolsize \
    preparedstatements preparethreshold prepstmtcachesize prepstmtcachesqllimit reconnect requirepeer \
    rewritebatchedinserts rewritebatchedstatements servertimezone sslcompression sslnegotiation sslsni \
    statementcachesize stringtype supa tcpkeepalive timezone uselegacydatetimecode uselibpqcompat \
    uselocalsessionstate useserverprepstmts useunicode zerodatetimebehavior";

/// Parts of the names of parameters that cannot be ignored.
const IMPORTANT: &str = "ssl tls cert trust keystore crypt secur verif auth gss krb pass pwd token credential user \
    role host addr socket pipe proxy service database dbname catalog schema searchpath session init isolation \
    readonly replica binding option sslmode sslca sslaccept";

/// A name without its case and punctuation, in which drivers differ.
pub(super) fn normalized(name: &str) -> String {
    name.to_lowercase().replace(['-', '_', '.'], "")
}

fn flag(value: &str) -> Option<bool> {
    match &*value.to_lowercase() {
        "true" | "1" | "on" | "yes" => Some(true),
        "false" | "0" | "off" | "no" => Some(false),
        _ => None,
    }
}

pub(super) fn meaning<'a>(dialect: Dialect, name: &str, value: &'a str) -> Meaning<'a> {
    use Meaning::{Harmless, Sets, Unknown, Unsupported};
    let (name, word) = (normalized(name), normalized(value));
    let either = |key, on, off: Option<&'static str>| match (flag(value), off) {
        (Some(true), _) => Sets(key, on),
        (Some(false), Some(off)) => Sets(key, off),
        (Some(false), None) => Harmless,
        (None, _) => Unsupported("it must be true or false"),
    };
    let harmless_if = |is_harmless: bool, why| if is_harmless { Harmless } else { Unsupported(why) };
    let of_postgres = |key| match dialect {
        Dialect::Postgres => Sets(key, value),
        Dialect::Mysql => Unsupported("it applies only to PostgreSQL"),
    };
    match &*name {
        "host" => Sets(Key::Host, value),
        "hostaddr" => of_postgres(Key::Address),
        "port" => Sets(Key::Port, value),
        "socket" | "unixsocket" | "socketpath" => Sets(Key::Socket, value),
        "protocol" if word != "tcp" => Sets(Key::Socket, value),
        "protocol" => Harmless,
        "user" | "username" => Sets(Key::User, value),
        "password" | "passwd" | "pass" | "pwd" => Sets(Key::Password, value),
        "passfile" => of_postgres(Key::PasswordFile),
        "service" => of_postgres(Key::Service),
        "dbname" | "database" | "db" => Sets(Key::Database, value),
        "schema" => of_postgres(Key::Schema),
        "currentschema" | "searchpath" | "schemasearchpath" => of_postgres(Key::SearchPath),
        "options" => of_postgres(Key::Options),
        "targetsessionattrs" | "targetservertype" => of_postgres(Key::Role),
        "channelbinding" => of_postgres(Key::ChannelBinding),
        "sslmode" => Sets(Key::TlsMode, value),
        // The driver of Node.js takes JSON.
        "ssl" if word.replace(' ', "") == r#"{"rejectunauthorized":true}"# => {
            Sets(Key::TlsSwitch, "verify-full")
        }
        "ssl" if word.replace(' ', "") == r#"{"rejectunauthorized":false}"# => {
            Sets(Key::TlsSwitch, "require")
        }
        "ssl" | "tls" => Sets(Key::TlsSwitch, value),
        "usessl" => either(Key::TlsSwitch, "require", Some("disable")),
        "requiressl" => either(Key::TlsSwitch, "require", None),
        "ssldisabled" => either(Key::TlsSwitch, "disable", None),
        "verifyservercertificate" | "sslverifycert" => {
            either(Key::Verification, "verify-ca", Some("require"))
        }
        "sslverifyservercert" => either(Key::Verification, "verify-full", Some("require")),
        "sslverifyidentity" | "sslcheckhostname" => either(Key::Verification, "verify-full", None),
        "trustservercertificate" => either(Key::Verification, "require", None),
        "sslaccept" if word == "strict" => Sets(Key::Verification, "verify-full"),
        "sslaccept" if word == "acceptinvalidcerts" => Sets(Key::Verification, "require"),
        "sslfactory" if word.ends_with("nonvalidatingfactory") => Sets(Key::Verification, "require"),
        "sslfactory" if word.ends_with("defaultjavasslfactory") => Sets(Key::Ca, "system"),
        "sslrootcert" | "sslca" | "serversslcert" => Sets(Key::Ca, value),
        "sslcert" => Sets(Key::Certificate, value),
        "sslkey" => Sets(Key::Identity, value),
        "sslcertmode" => harmless_if(word == "allow", "a client certificate is sent if there is one"),
        "sslminprotocolversion" => harmless_if(word != "tlsv13", "TLS 1.2 is accepted too"),
        "sslmaxprotocolversion" => harmless_if(word == "tlsv13", "TLS 1.3 is offered too"),
        "tlsversion" | "tlsversions" | "enabledtlsprotocols" | "enabledsslprotocolsuites" => {
            harmless_if(word.contains("tlsv12"), "TLS 1.2 and 1.3 are offered")
        }
        "gssencmode" => harmless_if(word != "require", "GSSAPI is not supported"),
        "sslcrl" | "sslcrldir" | "sslcrlpath" => Unsupported("revocation lists are not checked"),
        "sslpassword" | "sslidentity" => Unsupported("give an unencrypted PEM key as `sslkey`"),
        "requireauth" => Unsupported("the method of the login cannot be restricted"),
        "initcommand" | "initsql" | "sessionvariables" => {
            Unsupported("to set up sessions, use `sql.statements.connect` in a test file")
        }
        "readonly" | "replication" => harmless_if(flag(value) == Some(false), "the test must write with SQL"),
        name if name.contains("timeout") || HARMLESS.split(' ').any(|known| known == name) => Harmless,
        name => {
            let is_like = |part: &str| name.contains(part) || strsim::damerau_levenshtein(name, part) <= 1;
            let is_misspelt_port = strsim::damerau_levenshtein(name, "port") <= 1 || name.starts_with("port");
            Unknown { matters: IMPORTANT.split(' ').any(is_like) || is_misspelt_port }
        }
    }
}
