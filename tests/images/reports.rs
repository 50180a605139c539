//! The commands of a bug report work elsewhere, after the project and its store are gone.

use super::*;

/// A report as its reader has it.
struct Filed {
    directory: tempfile::TempDir,
    text: String,
}

impl Filed {
    /// Moves the report of the only finding away with these attachments, and deletes all else.
    fn new(place: Workplace, attachments: &[&str]) -> Filed {
        let (directory, findings) = (tempfile::tempdir().unwrap(), place.path("store/latest/findings"));
        let mut files = fs::read_dir(&findings).unwrap().map(|it| it.unwrap().path());
        let text =
            fs::read_to_string(files.find(|it| it.extension() == Some("md".as_ref())).unwrap()).unwrap();
        assert!(!text.contains(place.0.path().to_str().unwrap()), "{text}");
        attachments.iter().for_each(|it| fs::rename(findings.join(it), directory.path().join(it)).unwrap());
        place.0.close().unwrap();
        Filed { directory, text }
    }

    fn assert_says(&self, parts: &[&str]) {
        parts.iter().for_each(|part| assert!(self.text.contains(part), "{part}: {}", self.text));
    }

    /// Runs one of its shell blocks, which count from 1, and returns the output.
    fn run(&self, block: usize, expected: i32) -> String {
        let script = self.text.split("```sh\n").nth(block).unwrap().split_once("```").unwrap().0;
        let bin = Path::new(env!("CARGO_BIN_EXE_tribunal")).parent().unwrap();
        let (code, stdout, stderr) = run(Command::new("sh")
            .args(["-ec", script])
            .current_dir(&self.directory)
            .env("PATH", format!("{}:/usr/bin:/bin", bin.display()))
            .env("TMPDIR", self.directory.path()));
        assert_eq!(code, expected, "{script}{stdout}{stderr}");
        stdout
    }

    fn repair(&self, file: &str, from: &str, to: &str) {
        let file = self.directory.path().join("1-report").join(file);
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(from, to)).unwrap();
    }
}

fn of_power_failure() -> Option<Filed> {
    let place = Workplace::new()?;
    let finding = place.find("engine.yaml --set mode=moved-in");
    assert!(finding["headline"].to_string().contains("after a power failure"), "{finding}");
    Some(Filed::new(place, &["1-report", "1-image"]))
}

fn of_io_error() -> Option<Filed> {
    let place = Workplace::new()?;
    let campaign =
        place.json("explore set.yaml --phases io-errors --faults disk-error,kill --fail-fast --seed 1", 1);
    assert_eq!(campaign["findings"][0]["faults"].as_array().unwrap().len(), 1, "{campaign}");
    Some(Filed::new(place, &["1-report"]))
}

#[test]
fn the_report_of_a_loss_causes_it_again_and_shows_the_damage_without_tribunal() {
    let Some(report) = of_power_failure() else { return };
    report.assert_says(&[
        "engine 1.2.3",
        "keys lost acknowledged writes",
        "rename ./",
        " to log\n",
        "The power fails.",
    ]);
    assert_eq!(fs::read_dir(report.directory.path().join("1-report")).unwrap().count(), 2);
    report.run(1, 1);
    assert!(report.run(2, 0).contains(r#"{"request": 1, "type": "ok", "value": null}"#));
}

mod nightly {
    use super::*;

    #[test]
    fn the_command_of_a_report_passes_after_a_fix() {
        let Some((power, error)) = of_power_failure().zip(of_io_error()) else { return };
        power.repair("engine.py", r#"mode == "moved-in""#, "False");
        error.repair("set_store.py", "has_failed = True", "pass");
        power.run(1, 0);
        error.run(1, 0);
    }

    #[test]
    fn the_report_of_an_io_error_has_the_clients_error_and_no_needless_kill() {
        let Some(report) = of_io_error() else { return };
        report.assert_says(&["failed with EIO", "the commit failed: [Errno 5]"]);
        assert!(!report.text.contains("kill"), "{}", report.text);
        report.run(1, 1);
    }
}
