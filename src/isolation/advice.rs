//! Rewords the SQL client's errors for `tribunal isolation`, whose user has a URL and no test file. Pure.

use crate::{
    adapter::readiness::ALLOW_SIDE_EFFECTS,
    systems::{
        sql::Dialect,
        support::access::{CHECK_LOGIN, SET_LOGIN},
    },
};

/// What an error says about a test file, and the same for a URL.
const WORDS: [(&str, &str); 9] = [
    (ALLOW_SIDE_EFFECTS, "pass --allow-side-effects"),
    (CHECK_LOGIN, "check the user and the password"),
    (" (or `tls.ca`)", ""),
    (" (or `tls.cert` and `tls.key`)", ""),
    ("`tls-ca`", "`sslrootcert`"),
    ("`tls-cert`", "`sslcert`"),
    ("`tls-key`", "`sslkey`"),
    ("`tls: true`", "`sslmode=require`"),
    ("name a `database`", "name a database in the URL"),
];

pub(crate) fn reworded(error: &str, dialect: Dialect) -> String {
    let give = match dialect {
        Dialect::Postgres => "give the password in the URL, PGPASSWORD or ~/.pgpass",
        Dialect::Mysql => "give the password in the URL, MYSQL_PWD or ~/.my.cnf",
    };
    WORDS.iter().fold(error.replace(SET_LOGIN, give), |error, (old, new)| error.replace(old, new))
}
