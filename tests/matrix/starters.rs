//! The columns of the files that `init` writes: `run` as a user would type it, with a plain mistake in the starter.

use crate::common::{run, run_until_served, tribunal};
use serde_json::Value as Json;
use std::{fs, path::Path};

#[derive(Clone, Copy, Debug)]
enum Row {
    Correct,
    /// The node starts with an empty data directory each time.
    Forgets,
    /// In this file, the first text is replaced by the second.
    Edited(&'static str, &'static str, &'static str),
}

use Row::*;

const SERVICE: &str = "starter_service.py";
const OVERBOOKS: Row = Edited(SERVICE, "\"insert or ignore into", "\"insert or replace into");
const CANCELS_FOR_ANYONE: Row = Edited(SERVICE, "and holder = ?", "and ? > 0");
const NEVER_CANCELS: Row = Edited(SERVICE, "delete from seats", "update seats set holder = holder");
const DOES_NOT_COMMIT: Row = Edited(
    "sqlite_store.py",
    "db.execute(\"COMMIT\")",
    "db.execute(\"ROLLBACK\" if steps[1:] else \"COMMIT\")",
);

fn plant(row: Row, folder: &Path) {
    match row {
        Correct => {}
        Forgets => {
            let file = folder.join("tribunal.yaml");
            let mut test: Json = serde_yaml::from_str(&fs::read_to_string(&file).unwrap()).unwrap();
            let key = if test["system"]["start"].is_array() { "start" } else { "embedded" };
            let wipe = ["sh", "-c", r#"find "$0" -mindepth 1 -delete; exec "$@""#, "{{ node.data }}"];
            test["system"][key].as_array_mut().unwrap().splice(..0, wipe.map(Into::into));
            fs::write(file, test.to_string()).unwrap();
        }
        Edited(file, old, new) => {
            let text = fs::read_to_string(folder.join(file)).unwrap();
            assert!(text.contains(old), "{file} no longer has `{old}`");
            fs::write(folder.join(file), text.replace(old, new)).unwrap();
        }
    }
}

/// The correct starter must pass with every seed, and each mistake must be found with every seed.
fn assert_column(kind: &str, rows: &[Row], seeds: u64) {
    let objection = |row: Row, seed: u64| {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(run(tribunal(folder.path()).args(["init", kind])).0, 0);
        plant(row, folder.path());
        let words = ["run", "tribunal.yaml", "--seed", &seed.to_string()];
        let (code, out, err) = run_until_served(tribunal(folder.path()).args(words), folder.path());
        let expected = i32::from(!matches!(row, Correct));
        (code != expected).then(|| format!("{kind}, {row:?}, seed {seed}: exit code {code}\n{out}{err}"))
    };
    // The runs mostly wait, so those of a row go side by side.
    let of_row = |&row: &Row| {
        std::thread::scope(|scope| {
            let all = Vec::from_iter((1..=seeds).map(|seed| scope.spawn(move || objection(row, seed))));
            Vec::from_iter(all.into_iter().filter_map(|run| run.join().unwrap()))
        })
    };
    let wrong = Vec::from_iter(rows.iter().flat_map(of_row));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_default_starter_fails_if_it_forgets_everything() {
    assert_column("http", &[Forgets], 2);
}

mod nightly {
    use super::*;

    const SEEDS: u64 = 4;

    #[test]
    fn http() {
        assert_column("http", &[Correct, Forgets, OVERBOOKS, CANCELS_FOR_ANYONE, NEVER_CANCELS], SEEDS);
    }

    #[test]
    fn client() {
        assert_column("client", &[Correct, Forgets, OVERBOOKS, CANCELS_FOR_ANYONE, NEVER_CANCELS], SEEDS);
    }

    #[test]
    fn grpc() {
        assert_column("grpc", &[Correct, Forgets], SEEDS);
    }

    #[test]
    fn embedded() {
        assert_column("embedded", &[Correct, Forgets, DOES_NOT_COMMIT], SEEDS);
    }
}
