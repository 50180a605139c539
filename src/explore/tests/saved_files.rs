//! The directory of `--findings` while campaigns run, and from one campaign to the next.

use super::{
    saved::{losing, states},
    *,
};
use crate::explore::{
    conclude::saved::State::*,
    earlier::Earlier,
    report::saved_files::SavedFiles,
    saved::{FindingFile, Today, directory},
};
use std::{fs, path::Path};

const GATE: Phase = Phase::Replay;
const SEARCH: Phase = Phase::Probe;

/// A project with a directory of findings and a store.
struct Project {
    top: tempfile::TempDir,
    campaigns: AtomicUsize,
}

impl Project {
    fn new() -> Project {
        Project { top: tempfile::tempdir().unwrap(), campaigns: 0.into() }
    }

    fn directory(&self) -> PathBuf {
        self.top.path().join("findings")
    }

    fn files(&self) -> Vec<PathBuf> {
        let all = fs::read_dir(self.directory()).into_iter().flatten().map(|it| it.unwrap().path());
        all.filter(|it| !it.ends_with(directory::MARK)).collect()
    }

    fn only_text(&self) -> String {
        let [file] = &self.files()[..] else { panic!("{:?}", self.files()) };
        fs::read_to_string(file).unwrap()
    }

    fn append(&self, line: &str) {
        fs::write(&self.files()[0], self.only_text() + line).unwrap();
    }

    fn run(&self, lab: &dyn Lab, phase: Phase, build: &str) -> Summary {
        self.watch(lab, phase, build, &|_| {}).unwrap()
    }

    /// Makes a campaign with `--findings` and `--continue`. `published` is called whenever it has written its files.
    fn watch(
        &self,
        lab: &dyn Lab,
        phase: Phase,
        build: &str,
        published: &(dyn Fn(&Summary) + Sync),
    ) -> Result<Summary> {
        let mut subject = subject(REGISTER, &["pause"])?;
        (subject.repertoire.crash_points, subject.phases) = (false, vec![phase]);
        let with_workload = &|_: &str| anyhow::bail!("it has only one");
        let today = Today { subject: &subject, with_workload, ignore: &[], fail_on_first_start: false };
        let read = if phase == GATE { directory::read_for_gate } else { directory::read_for_search };
        let mut saved = read(&self.directory(), &today)?;
        let identity = Identity { test: "test".to_owned(), program: Some(build.to_owned()) };
        let store = self.top.path().join("t-explore");
        let load = |file: &Path| Ok(installed::load(file.to_str().unwrap())?);
        let earlier = predecessor::choose(&store, &store, &subject)?;
        let mut earlier = earlier.map(|it| Earlier::read(&it, &identity, &load)).transpose()?;
        earlier.iter_mut().for_each(|it| it.hand_over(&mut saved, Some(&self.directory()), &today));
        let own = store.join(self.campaigns.fetch_add(1, Relaxed).to_string());
        fs::create_dir_all(own.join(FINDINGS))?;
        let findings = Some(self.directory());
        let settings = Settings {
            fail_fast: true,
            directory: own.clone(),
            identity,
            earlier,
            findings,
            saved,
            ..settings(10)
        };
        let files = SavedFiles::new(&settings);
        let publish = |summary: &mut Summary| {
            files.update(summary);
            published(summary);
        };
        let mut summary = explore(lab, &subject, &settings, &publish)?;
        publish(&mut summary);
        for finding in summary.findings.iter().chain(&summary.unconfirmed) {
            fs::write(own.join(&finding.test_file), &finding.test)?;
        }
        fs::write(own.join("explore.json"), serde_json::to_vec(&summary)?)?;
        Ok(summary)
    }
}

fn broken() -> Scripted {
    losing(&[FaultKind::Pause], 1.0)
}

fn correct() -> Scripted {
    losing(&[], 1.0)
}

fn losing_once() -> Scripted {
    let runs = AtomicUsize::new(0);
    Scripted::new(move |attempt| {
        Some(("lost", attempt.faults.first()?.at)).filter(|_| runs.fetch_add(1, Relaxed) == 0)
    })
}

#[test]
fn a_violation_is_saved_before_it_is_shrunk_and_keeps_the_lines_that_are_added_meanwhile() {
    let (project, versions) = (Project::new(), Mutex::new(Vec::new()));
    let watch = |summary: &Summary| {
        if summary.valid == Validity::Invalid {
            if versions.lock().is_empty() {
                project.append("known: issue 1\n");
            }
            versions.lock().push(FindingFile::parse(&project.only_text()).unwrap());
        }
    };
    project.watch(&broken(), SEARCH, "a", &watch).unwrap();
    let versions = versions.into_inner();
    let (first, last) = (&versions[0], &versions[versions.len() - 1]);
    assert_eq!((first.failed.runs, last.failed.failures, last.known.as_deref()), (0, 3, Some("issue 1")));
}

#[test]
fn a_file_that_somebody_else_has_written_or_changed_is_not_replaced() {
    let project = Project::new();
    let (other, edited) = (project.directory().join("lost-pause.yaml"), Mutex::new(None));
    let watch = |summary: &Summary| {
        fs::create_dir_all(project.directory()).unwrap();
        if !other.exists() {
            fs::write(&other, "of another campaign").unwrap();
        }
        let file = summary.saved_findings.first().and_then(|it| it.file.as_ref());
        if let Some(file) = file.filter(|_| edited.lock().is_none()) {
            let text = fs::read_to_string(file).unwrap().replace("workload: register", "workload:  register");
            fs::write(file, edited.lock().insert(text)).unwrap();
        }
    };
    let summary = project.watch(&broken(), SEARCH, "a", &watch).unwrap();
    assert_eq!((&*summary.saved_findings[0].name, project.files().len()), ("lost-pause-2", 2));
    assert_eq!(fs::read_to_string(other).unwrap(), "of another campaign");
    assert_eq!(fs::read_to_string(project.directory().join("lost-pause-2.yaml")).ok(), edited.into_inner());
}

#[test]
fn a_finding_that_cannot_be_saved_has_a_copy_and_is_saved_by_the_next_campaign() {
    let project = Project::new();
    let block = |_: &Summary| fs::write(project.directory(), "").unwrap();
    let summary = project.watch(&broken(), SEARCH, "a", &block).unwrap();
    assert!(
        summary.saved_findings[0].detail.starts_with("It cannot be saved"),
        "{:?}",
        summary.saved_findings
    );
    assert!(project.top.path().join("t-explore/0/new-findings/lost-pause.yaml").is_file());
    fs::remove_file(project.directory()).unwrap();
    assert_eq!(states(&project.run(&broken(), SEARCH, "b")), (Validity::Invalid, vec![StillFailing]));
    assert!(project.only_text().contains("failures: 3"));
}

#[test]
fn a_violation_that_never_recurred_is_undecided_until_it_is_marked_or_deleted() {
    let (project, undecided) = (Project::new(), (Validity::Unknown, vec![Undecided]));
    assert_eq!(states(&project.run(&losing_once(), SEARCH, "a")), (Validity::Invalid, vec![New]));
    assert_eq!(states(&project.run(&correct(), GATE, "b")), undecided);
    // A new checkout has nothing that was not committed. The gate in between does not hide the search.
    for build in ["a", "a", "b", "c"] {
        fs::remove_dir_all(project.directory()).unwrap();
        assert_eq!(states(&project.run(&correct(), SEARCH, build)), undecided, "{build}");
    }
    project.append("known: issue 1\n");
    assert_eq!(states(&project.run(&correct(), GATE, "c")), (Validity::Valid, vec![Known]));
    assert_eq!(states(&project.run(&broken(), GATE, "d")), (Validity::Valid, vec![Known]));
    fs::remove_file(&project.files()[0]).unwrap();
    assert_eq!(states(&project.run(&correct(), SEARCH, "e")), (Validity::Valid, vec![]));
}

#[test]
fn only_a_recurrence_on_its_own_build_lets_a_finding_count_as_fixed() {
    for (build, after_fix) in [("a", Fixed), ("b", Undecided)] {
        let project = Project::new();
        project.run(&losing_once(), SEARCH, "a");
        assert_eq!(states(&project.run(&broken(), GATE, build)), (Validity::Invalid, vec![StillFailing]));
        let gate = project.run(&correct(), GATE, "c");
        assert_eq!(gate.saved_findings[0].state, after_fix, "{}", project.only_text());
    }
}

#[test]
fn an_older_file_gets_its_extent_and_keeps_its_comments() {
    let old = format!(
        "{}known: issue 1 # Ask Ann.\n",
        include_str!("../../../tests/compat/finding-1/lost-pause.yaml")
    );
    let project = Project::new();
    fs::create_dir(project.directory()).unwrap();
    fs::write(project.directory().join("old.yaml"), &old).unwrap();
    let losing = |writes| {
        Altered(broken(), move |_, _: (&Test, &RunOptions), run: &mut RunSummary| {
            run.damage = crate::analysis::damage::Damage { writes, of: 300 }
        })
    };
    assert_eq!(states(&project.run(&losing(3), GATE, "a")), (Validity::Valid, vec![Known]));
    assert_eq!(project.only_text(), old + "extent: {writes: 1, of: 100}\n");
    assert_eq!(states(&project.run(&losing(300), GATE, "b")), (Validity::Invalid, vec![StillFailing]));
}

#[test]
fn a_gate_needs_a_finding_that_applies_or_the_mark_of_a_search() {
    let project = Project::new();
    let refusal = || project.watch(&correct(), GATE, "a", &|_| {}).unwrap_err().to_string();
    assert!(refusal().contains("add the line `test: t` to"), "{}", refusal());
    fs::create_dir(project.directory()).unwrap();
    fs::write(project.directory().join(directory::MARK), "test: other").unwrap();
    let foreign = include_str!("../../../tests/compat/finding-1/lost-pause.yaml").replace("register", "set");
    fs::write(project.directory().join("foreign.yaml"), foreign + "known: issue 1").unwrap();
    assert!(refusal().contains("those of the test other"), "{}", refusal());
    fs::remove_file(project.directory().join(directory::MARK)).unwrap();
    assert!(refusal().contains("no finding that applies"), "{}", refusal());
    project.run(&correct(), SEARCH, "a");
    assert_eq!(project.run(&correct(), GATE, "a").valid, Validity::Valid);
    let released = include_str!("../../../tests/compat/finding-2/searched.txt");
    fs::write(project.directory().join(directory::MARK), released).unwrap();
    assert_eq!(project.run(&correct(), GATE, "b").valid, Validity::Valid);
}

#[test]
fn a_replay_has_the_claim_that_a_flag_gave_its_finding() {
    let subject = subject(REGISTER, &["pause"]).unwrap();
    let with_workload = &|_: &str| anyhow::bail!("it has only one");
    let today = Today { subject: &subject, with_workload, ignore: &[], fail_on_first_start: false };
    let project = Project::new();
    project.run(&broken(), SEARCH, "a");
    let mut file: serde_yaml::Value = serde_yaml::from_str(&project.only_text()).unwrap();
    file["differs"]["claims"] = "sequential".into();
    fs::write(&project.files()[0], serde_yaml::to_string(&file).unwrap()).unwrap();
    let saved = directory::read_for_gate(&project.directory(), &today).unwrap();
    let replay = saved[0].replay.as_ref().unwrap();
    assert_eq!(replay.test.system.claims().as_deref(), Some("sequential"));
}

#[test]
fn a_gate_leaves_the_findings_of_a_search_to_the_next_search() {
    let project = Project::new();
    project.run(&broken(), SEARCH, "a");
    fs::remove_file(&project.files()[0]).unwrap();
    assert_eq!(states(&project.run(&broken(), GATE, "a")), (Validity::Valid, vec![]));
    assert_eq!(states(&project.run(&broken(), SEARCH, "b")), (Validity::Invalid, vec![StillFailing]));
}
