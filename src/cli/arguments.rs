//! Parses the command line so that no error quotes a password, wherever the user has put it.
//!
//! Errors quote their arguments, whole or in pieces. So a connection string never reaches a command that would
//! take it for something else, and the parser's errors are made from a copy without passwords.

use super::{Cli, Command};
use crate::{installed, passwords};
use clap::{
    CommandFactory, Parser,
    error::{ContextKind, ContextValue, ErrorKind},
};
use std::{collections::BTreeSet, ffi::OsString, path::Path};

const MASK: &str = "***";
/// The flags whose value is `NAME=VALUE`, and so may look like a connection string.
const ASSIGNING: [&str; 4] = ["--set", "--option", "--base", "--new"];

/// Whether a word has the form of a long flag, with or without a value.
fn is_flag(word: &str) -> bool {
    let name = word.split('=').next().unwrap_or_default();
    name.starts_with("--") && name.chars().all(|c| c == '-' || c.is_ascii_lowercase())
}

/// The flag of `--flag=VALUE` with its `=`, and the rest.
fn split(word: &str) -> (&str, &str) {
    word.split_at(word.find('=').filter(|_| is_flag(word)).map_or(0, |at| at + 1))
}

/// Whether a text has `USER:PASSWORD@`, with or without a scheme.
pub(super) fn has_login(text: &str) -> bool {
    let login = text.rsplit_once('@').filter(|(_, rest)| !rest.starts_with("sha256:"));
    login.is_some_and(|(login, _)| login.replacen("://", "", 1).contains(':'))
}

fn may_have_password(word: &str) -> bool {
    let (flag, value) = split(word);
    has_login(value)
        || passwords::occur_in(flag)
        || passwords::occur_in(value)
        || passwords::is_connection_string(value)
}

/// A word without a password in it, which still parses as `--flag=NAME=VALUE` if it did.
fn hidden(word: &str) -> String {
    let (flag, value) = split(word);
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphabetic() || "-_".contains(c));
    match value.split_once('=').filter(|(name, _)| is_name(name)) {
        Some((name, _)) => format!("{flag}{name}={MASK}"),
        None => format!("{flag}{MASK}"),
    }
}

/// The places of the words that a shell may have split off a password with spaces: those of `USER:A B@HOST`, and
/// those after `password=A`.
fn pieces(words: &[String]) -> BTreeSet<usize> {
    let mut all = BTreeSet::new();
    for (at, word) in words.iter().enumerate().skip(1) {
        let following = words
            .iter()
            .enumerate()
            .skip(at + 1)
            .take_while(|(_, word)| !is_flag(word) || word.contains('@'));
        let last_at = following.clone().filter(|(_, word)| word.contains('@')).last();
        if let Some((end, _)) = last_at.filter(|_| word.contains(':')) {
            all.extend(at..=end);
        } else if passwords::occur_in(word) && !has_login(word) {
            let registry = installed::registry();
            let is_known =
                |word: &str| Path::new(word).exists() || registry.workloads.names().contains(&word);
            all.extend(following.take_while(|(_, word)| !is_known(word)).map(|(at, _)| at));
        }
    }
    all
}

fn without_passwords(words: &[String]) -> Vec<String> {
    let pieces = pieces(words);
    let hide = |(at, word): (usize, &String)| match (pieces.contains(&at), may_have_password(word)) {
        (true, _) => format!("{}{MASK}", split(word).0),
        (false, true) => hidden(word),
        (false, false) => word.clone(),
    };
    words.iter().enumerate().map(hide).collect()
}

fn texts(arguments: &[OsString]) -> Vec<String> {
    arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect()
}

/// `arguments` begins with the program's name.
pub(super) fn parse(arguments: &[OsString]) -> Result<Cli, clap::Error> {
    let words = texts(arguments);
    let error = match Cli::try_parse_from(arguments) {
        Ok(cli) => return misplaced(&cli, &words).map_or(Ok(cli), Err),
        Err(error) => error,
    };
    let is_isolation = words.get(1).is_some_and(|command| command == "isolation");
    if !is_isolation && without_passwords(&words) == words || !error.use_stderr() {
        return Err(error);
    }
    let Some(mut error) =
        Cli::try_parse_from(without_passwords(&words)).err().filter(clap::Error::use_stderr)
    else {
        return Err(refusal("an argument that may hold a password is not valid; put it in single quotes"));
    };
    if error.kind() == ErrorKind::UnknownArgument
        && !matches!(error.get(ContextKind::InvalidArg), Some(ContextValue::String(word)) if is_flag(word))
    {
        error.insert(ContextKind::InvalidArg, ContextValue::String(MASK.to_owned()));
        let tip = "it is not shown, since it may be part of a password; put a URL in single quotes";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    Err(error)
}

fn refusal(message: &str) -> clap::Error {
    Cli::command().error(ErrorKind::InvalidValue, message)
}

/// Refuses a connection string in place of a file, a name or the like.
fn misplaced(cli: &Cli, words: &[String]) -> Option<clap::Error> {
    let url = match &cli.command {
        Command::Helper(_) | Command::Shard(_) => return None,
        Command::Isolation(args) => Some(&args.url),
        _ => None,
    };
    // What follows `--` is passed on to the nodes.
    let own = words.iter().rposition(|word| word == "--").filter(|at| has_node_arguments(&words[..*at]));
    let at = (1..own.unwrap_or(words.len())).find(|at| {
        let (flag, value) = split(&words[*at]);
        let assigns = ASSIGNING.iter().any(|it| flag.strip_suffix('=').unwrap_or(&words[at - 1]) == *it);
        let name = value.split('=').next().unwrap_or_default();
        match assigns {
            true => name.contains(':') || passwords::is_connection_string(name),
            false => {
                // A file may have a name such as `host=a`.
                let is_string = passwords::is_connection_string(value)
                    && (value.contains(':') || passwords::occur_in(value));
                // `check` reports each of its files by itself.
                let is_login = matches!(cli.command, Command::Check(_))
                    && (has_login(value) || value.contains(':') && pieces(words).contains(at))
                    && value.starts_with(char::is_alphanumeric)
                    && !Path::new(value).exists();
                (is_string || is_login) && url != Some(&words[*at])
            }
        }
    })?;
    Some(refusal(&format!(
        "argument {at} is a connection string, which cannot be used there. To test the isolation levels of a database, \
         use `{} isolation URL`. For other tests, list HOST:PORT under `at` in a test file, and the login under \
         `settings`",
        super::program()
    )))
}

fn has_node_arguments(words: &[String]) -> bool {
    let command = Cli::command();
    let command = words.get(1).and_then(|name| command.find_subcommand(name));
    command.is_some_and(|command| command.get_arguments().any(clap::Arg::is_last_set))
}

/// An error's text without the passwords in the arguments that it quotes.
pub(super) fn unquoted(text: String, arguments: &[OsString]) -> String {
    let words = texts(arguments);
    let text = pieces(&words).into_iter().fold(text, |text, at| masked_in(text, split(&words[at]).1));
    words.iter().skip(1).fold(text, |text, word| {
        let value = split(word).1;
        // An error about `--set NAME=VALUE` may quote only the value.
        let parts = [value].into_iter().chain(value.split_once('=').map(|(_, rest)| rest));
        parts.fold(text, |text, part| match (passwords::occur_in(part), has_login(part)) {
            (true, _) => text.replace(part, &passwords::masked(part)),
            (false, true) => masked_in(text, part),
            (false, false) => text,
        })
    })
}

/// A text without an argument, nor the parts of it that a list or `NAME=VALUE` would have.
fn masked_in(text: String, argument: &str) -> String {
    let parts = [argument].into_iter().chain(argument.split(',')).chain(argument.split('='));
    parts.fold(text, |text, part| match part.len() {
        0 => text,
        // It also occurs in other words.
        1..4 => text.replace(&format!("`{part}`"), MASK),
        _ => text.replace(part, MASK),
    })
}
