//! The zoo: known violations of real systems, each a test that ships, and the flags that make it
//! pass.
//!
//! ```console
//! $ tribunal run zoo/redis-lost-writes                    # INVALID
//! $ tribunal run zoo/redis-lost-writes --set wait=1       # the control: VALID
//! ```

/// One of them. A new one is a file, and a line in [`ZOO`] and in [`workloads::files::ZOO`].
#[derive(Debug)]
pub(crate) struct Exhibit {
    /// Its name, with `zoo/` before it.
    pub(crate) name: &'static str,
    /// The flags of its control: the safe configuration, or the weaker claim that holds.
    pub(crate) control: &'static [&'static str],
    /// The first fixed release of each release line, oldest first.
    fixed_in: &'static [[u32; 3]],
    /// A release that has the bug, if later ones have fixed it.
    affected: &'static str,
}

macro_rules! zoo {
    ($($name:literal, $control:expr $(, in $affected:literal, fixed in $($fixed:expr),+)?;)*) => {
        /// All of them.
        pub(crate) const ZOO: &[Exhibit] = &[$(Exhibit {
            name: concat!("zoo/", $name),
            control: &$control,
            fixed_in: &[$($($fixed),+)?],
            affected: concat!($($affected)?),
        },)*];
    };
}

zoo! {
    "etcd-stale-reads", ["--set", "serializable=false"];
    "etcd-watch-goes-back", ["--set", "snapshot-count=100000"], in "etcd 3.4.23", fixed in [3, 4, 25], [3, 5, 8];
    "etcd-single-node-loss", ["--nodes", "3"], in "etcd 3.4.16", fixed in [3, 4, 21], [3, 5, 5];
    "redis-lost-writes", ["--set", "wait=1"];
    "redis-min-replicas", ["--set", "wait=1"];
    "redis-wait", ["--set", "wait=2", "--time-limit", "60s"];
    "redis-dirty-read", ["--nemesis", "none"];
    "redis-stale-primary", ["--nemesis", "none"];
    "redis-quick-restart", ["--set", "wait=2", "--time-limit", "60s"];
    "redis-power-failure", ["--set", "appendfsync=always"];
    "postgres-write-skew", ["--set", "isolation=serializable"];
    "postgres-read-skew", ["--set", "isolation=repeatable read"];
    "postgres-lost-writes", ["--set", "synchronous=on"];
    "postgres-stale-standby", ["--set", "reads=primary"];
    "postgres-serializable-g2", ["--claims", "snapshot-isolation"], in "PostgreSQL 12.3", fixed in [11, 0, 9], [12, 0, 4];
    "postgres-long-fork", ["--set", "reads=primary"];
    "mysql-lost-update", ["--set", "isolation=serializable"];
    "mariadb-snapshot-phantom", ["--set", "isolation=serializable"];
    "galera-stale-read", ["--set", "sync-wait=1"];
    "galera-savepoint", ["--set", "binlog=true"];
    "nats-isolated-leader", ["--claims", "sequential"];
    "nats-direct-reads", ["--set", "reads=leader"];
    "nats-double-cas", ["--set", "replicas=1"], in "NATS 2.9.10", fixed in [2, 9, 21];
    "nats-power-failure", ["--nemesis", "kill-all"];
    "zookeeper-stale-reads", ["--set", "reads=quorum"];
    "zookeeper-empty-log", ["--nemesis", "{steps: [{at: 1s, for: 500ms, do: {fault: kill}}]}"], in "ZooKeeper 3.8.0", fixed in [3, 9, 3];
}

impl Exhibit {
    /// The one of this name.
    pub(crate) fn find(name: &str) -> Option<&'static Exhibit> {
        ZOO.iter().find(|exhibit| exhibit.name == name)
    }

    /// Says which release the test needs, unless the server is known to be affected.
    pub(crate) fn version_warning(&self, version: Option<&str>) -> Option<String> {
        let Exhibit { name, affected, .. } = self;
        let installed = match version {
            Some(version) if self.is_fixed_in(version) => format!("this server has the fix: {version}"),
            None if !self.fixed_in.is_empty() => "the version of this server is unknown".to_owned(),
            _ => return None,
        };
        Some(format!(
            "{name} needs an affected release such as {affected}, and {installed}. Choose another with --bin DIR"
        ))
    }

    /// Whether the violation is fixed in a server that prints this for `--version`.
    pub(crate) fn is_fixed_in(&self, version: &str) -> bool {
        let mut words = version.split(|c: char| !c.is_ascii_digit() && c != '.');
        let numbers = |word: &str| word.split('.').flat_map(str::parse).collect::<Vec<u32>>();
        let version = |word: &str| match numbers(word)[..] {
            [major, minor, patch] => Some([major, minor, patch]),
            // PostgreSQL's release lines have one number.
            [major, patch] => Some([major, 0, patch]),
            _ => None,
        };
        let Some(version) = words.find_map(version) else { return false };
        let same_line = self.fixed_in.iter().find(|fixed| fixed[..2] == version[..2]);
        same_line.or(self.fixed_in.last()).is_some_and(|fixed| version >= *fixed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_test_file_has_a_control() {
        assert!(ZOO.iter().map(|exhibit| exhibit.name).eq(workloads::files::ZOO.iter().map(|file| file.0)));
    }

    #[test]
    fn fixes_are_known_by_release_line() {
        for (name, version, fixed) in [
            ("zoo/nats-double-cas", "nats-server: v2.9.10", false),
            ("zoo/nats-double-cas", "nats-server: v2.15.1", true),
            ("zoo/nats-double-cas", "unknown", false),
            ("zoo/nats-direct-reads", "nats-server: v2.15.1", false),
            ("zoo/etcd-watch-goes-back", "etcd Version: 3.4.25", true),
            ("zoo/etcd-watch-goes-back", "etcd Version: 3.5.7", false),
            ("zoo/etcd-watch-goes-back", "etcd Version: 3.6.0", true),
            ("zoo/postgres-serializable-g2", "postgres (PostgreSQL) 12.3", false),
            ("zoo/postgres-serializable-g2", "postgres (PostgreSQL) 15.8 (Debian 15.8-0+deb12u1)", true),
        ] {
            assert_eq!(Exhibit::find(name).unwrap().is_fixed_in(version), fixed, "{name} {version}");
        }
    }
}
