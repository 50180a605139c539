//! The command that `try` suggests once the test file works.

use crate::cli::words;

/// `test` selects the test, and `given` are the arguments of `try`. Its flags are repeated, since a command without
/// `--bin` or `--set` would test something else. Nodes that exist already get only the faults of the test's own plan.
pub(super) fn command(
    test: &[&str],
    given: impl Iterator<Item = String>,
    has_existing_nodes: bool,
) -> String {
    let (name, added): (_, &[_]) = match has_existing_nodes {
        true => ("run", &[]),
        false => ("explore", &["--budget", "5m", "--fail-fast"]),
    };
    let mut all = Vec::from_iter([name].iter().chain(test).map(ToString::to_string));
    let mut given = given.take_while(|word| word != "--");
    // Every flag of `try` takes a value.
    while let Some(flag) = given.find(|word| word.starts_with("--")) {
        let value = if flag.contains('=') { None } else { given.next() };
        if flag.split('=').next() != Some("--system") {
            all.extend([flag].into_iter().chain(value));
        }
    }
    words::command(all.into_iter(), &[], added)
}

#[cfg(test)]
mod tests {
    fn after(test: &str, given: &str, has_existing_nodes: bool) -> String {
        let test = Vec::from_iter(test.split(' '));
        let command = super::command(&test, given.split(' ').map(str::to_owned), has_existing_nodes);
        command.strip_prefix(crate::cli::program()).unwrap().trim().to_owned()
    }

    #[test]
    fn the_search_gets_the_flags_that_were_tried() {
        assert_eq!(
            after("kv", "--bin kv kv --nodes=3", false),
            "explore kv --bin kv '--nodes=3' --budget 5m --fail-fast"
        );
        for given in ["--system etcd --on netns", "--on netns --system=etcd", "--on netns -- etcd"] {
            assert_eq!(
                after("--system etcd --workload set", given, false),
                "explore --system etcd --workload set --on netns --budget 5m --fail-fast"
            );
        }
    }

    #[test]
    fn existing_nodes_are_not_explored_and_a_password_is_not_printed() {
        let command = after("kv.yaml", "kv.yaml --set password=s3same", true);
        assert!(command.starts_with("run kv.yaml --set ") && !command.contains("s3same"), "{command}");
    }
}
