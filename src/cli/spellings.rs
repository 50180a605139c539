//! Lets each command accept the names that other commands have for the same flag.

/// Each row names one idea.
const SYNONYMS: [&[&str]; 4] = [
    &["nemesis", "plan", "faults", "fault"],
    &["claims", "consistency-model", "consistency-models"],
    &["clients", "concurrency"],
    &["output", "out"],
];

/// Names that mean the same only in some commands: the command, its own flag, and the other name.
const OTHERS: [(&str, &str, &str); 5] = [
    ("sim", "seeds", "seed"),
    ("check", "time-limit", "budget"),
    ("explore", "budget", "time-limit"),
    ("shrink", "budget", "time-limit"),
    ("isolation", "budget", "time-limit"),
];

/// The other names of a command's flag.
fn others(command: &str, flag: &str) -> Vec<&'static str> {
    let synonyms = SYNONYMS.into_iter().filter(|names| names.contains(&flag)).flatten().copied();
    let own = OTHERS.into_iter().filter(|row| (row.0, row.1) == (command, flag)).map(|row| row.2);
    synonyms.chain(own).filter(|name| *name != flag).collect()
}

/// Adds them as aliases, which the help leaves out.
pub(super) fn add(command: clap::Command) -> clap::Command {
    let name = command.get_name().to_owned();
    command.mut_args(|arg| {
        let mut new = others(&name, arg.get_long().unwrap_or_default());
        new.retain(|alias| !arg.get_all_aliases().unwrap_or_default().contains(alias));
        arg.aliases(new)
    })
}

/// Whether `word`, such as `--faults`, is a name of `flag`, such as `--plan`, in this command.
pub(super) fn names(command: &str, flag: &str, word: &str) -> bool {
    let is_alias = |(flag, word)| others(command, flag).contains(&word);
    word == flag || flag.strip_prefix("--").zip(word.strip_prefix("--")).is_some_and(is_alias)
}

#[cfg(test)]
mod tests {
    use crate::cli::Cli;
    use clap::Parser;

    #[test]
    fn another_commands_spelling_means_the_same() {
        let parsed =
            |line: &str| format!("{:?}", Cli::try_parse_from(format!("tribunal {line}").split(' ')).unwrap());
        for (other, own) in [
            ("sim --seed 3 --faults kill --output d", "sim --seeds 3 --plan kill --out d"),
            ("run --plan kill --consistency-model causal", "run --nemesis kill --claims causal"),
            ("explore --nemesis kill,pause --time-limit 1m", "explore --faults kill,pause --budget 1m"),
            ("bench --nemesis kill:follower", "bench --fault kill:follower"),
            ("check h --claims serializable --budget 1s", "check h -c serializable --time-limit 1s"),
            ("isolation u --concurrency 4", "isolation u --clients 4"),
        ] {
            assert_eq!(parsed(other), parsed(own));
        }
    }
}
