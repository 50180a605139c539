//! The files in `first-drafts`, which a model wrote for third-party services from the guide alone. `NAME.yaml` is its
//! unchanged first attempt. `.ci/setup --drafts` installs the services.

mod nightly {
    use crate::common::{can, joined, run, tribunal};
    use std::path::Path;

    /// Runs a draft with the defaults. It must end with one of these exit codes, and the text that belongs to it.
    fn assert_ends(name: &str, endings: &[(i32, &str)]) {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let bin = root.join("target/drafts/bin");
        if !can("the services", bin.exists().then_some(()).ok_or("run .ci/setup --drafts".to_owned())) {
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
        let draft = root.join(format!("tests/protocols/first-drafts/{name}.yaml"));
        let (code, stdout, stderr) = run(tribunal(directory.path()).env("PATH", path).arg("run").arg(draft));
        let output = joined(&(stdout + &stderr));
        let is_right = endings.iter().any(|(expected, text)| code == *expected && output.contains(text));
        assert!(is_right, "{name}: exit code {code}\n{output}");
    }

    #[test]
    fn chroma_and_influxdb_pass() {
        assert_ends("chroma", &[(0, "VALID")]);
        assert_ends("influxdb", &[(0, "VALID")]);
    }

    /// By default it saves its metrics every five minutes. Its format needs the newline at the end of a body.
    #[test]
    fn pushgateway_loses_writes_at_a_kill() {
        assert_ends("pushgateway", &[(1, "INVALID")]);
    }

    /// Its second write after a start can take 19 s, which leaves too little of the load.
    #[test]
    fn seaweedfs_passes_although_it_takes_writes_long_after_reads() {
        assert_ends("seaweedfs", &[(0, "VALID")]);
    }

    #[test]
    fn vault_passes_unless_it_keeps_its_data_in_memory() {
        assert_ends("vault", &[(0, "VALID")]);
        assert_ends("vault-in-memory", &[(1, "INVALID")]);
    }

    #[test]
    fn consul_passes_unless_it_keeps_its_data_in_memory() {
        assert_ends("consul", &[(0, "VALID")]);
        assert_ends("consul-in-memory", &[(1, "INVALID")]);
    }

    #[test]
    fn couchdb_needs_its_pages_followed() {
        assert_ends("couchdb", &[(254, "`repeat: {next: body.bookmark}`")]);
        assert_ends("couchdb-paged", &[(0, "VALID")]);
    }

    /// Datasette opens its database read-only at first, and so cannot roll back the journal that a kill may leave.
    #[test]
    fn datasette_loses_nothing() {
        assert_ends("datasette", &[(0, "VALID"), (1, "Unrecoverable crash")]);
    }

    #[test]
    fn jupyter_takes_text_where_the_draft_sends_a_number() {
        assert_ends("jupyter", &[(254, "{{ value|string }}")]);
    }

    #[test]
    fn rclone_takes_text_too_and_passes_with_its_jobs_polled() {
        assert_ends("rclone", &[(254, "{{ value|string }}")]);
        assert_ends("rclone-polled", &[(0, "VALID")]);
    }
}
