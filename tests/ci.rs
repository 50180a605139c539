//! The templates for CI do what they say: their commands run in a clean folder, and leave what they
//! keep.

mod campaigns;
mod release;
mod variables;

use crate::common;
use serde_yaml::Value;
use sha2::{Digest, Sha256};
use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    path::Path,
    process::Command,
    sync::mpsc,
};

/// Runs commands as a CI machine would, with a release in a folder of this machine.
fn run(script: &str, folder: &Path) -> i32 {
    run_with_output(script, folder).0
}

fn run_with_output(script: &str, folder: &Path) -> (i32, String) {
    let release = folder.join("releases/v1.2.3");
    let work = folder.join("work");
    fs::create_dir_all(&release).unwrap();
    fs::create_dir_all(&work).unwrap();
    // The templates copy and hash the program, which is large.
    let program = format!("#!/bin/sh\nexec '{}' \"$@\"\n", env!("CARGO_BIN_EXE_tribunal"));
    fs::write(release.join("tribunal-x86_64-linux"), program).unwrap();
    let sum = "sha256sum tribunal-x86_64-linux > tribunal-x86_64-linux.sha256";
    assert!(Command::new("sh").args(["-c", sum]).current_dir(&release).status().unwrap().success());
    fs::write(work.join("my $(test).yaml"), "name: register").unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-e", "-c", script]).current_dir(&work);
    shell.env("TRIBUNAL_VERSION", "1.2.3").env(
        "TRIBUNAL_ARGS",
        "\"./my $(test).yaml\" --on 'sim' --nemesis partition\n--time-limit 15s --seeds 1..2",
    );
    shell.env("TRIBUNAL_RELEASES", format!("file://{}", folder.join("releases").display()));
    shell.env("GITHUB_STEP_SUMMARY", folder.join("summary.md"));
    let (code, out, err) = common::run(&mut shell);
    (code, out + &err)
}

fn action_step(id: &str) -> Value {
    let steps = &template("action.yml")["runs"]["steps"];
    steps.as_sequence().unwrap().iter().find(|step| step["id"] == id).unwrap().clone()
}

fn action_script(id: &str) -> String {
    action_step(id)["run"].as_str().unwrap().to_owned()
}

fn template(file: &str) -> Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    serde_yaml::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

#[test]
fn the_action_for_github_keeps_the_store_and_writes_a_summary() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(run(&action_script("run"), folder.path()), 0);
    let upload = action_step("store");
    let paths: Vec<&str> = upload["with"]["path"].as_str().unwrap().lines().collect();
    let data = ["!store/*/*/data", "!store/*/*/findings/*-image/data"];
    assert_eq!(
        paths[1..],
        ["!store/latest", data[0], data[1], "!store/*/*/runs/latest", "!store/*/*/runs/*/*/data"]
    );
    let kept = folder.path().join("work").join(paths[0]);
    assert!(kept.join("latest/report.html").is_file());
    let summary = fs::read_to_string(folder.path().join("summary.md")).unwrap();
    assert_eq!(summary.matches("| VALID | register |").count(), 2, "{summary}");
}

/// Serves requests on a local port, and collects their heads.
fn serve(respond: impl Fn(&str) -> String + Send + 'static) -> (u16, mpsc::Receiver<String>) {
    let (listener, (seen, heads)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let lines = BufReader::new(&client).lines().map_while(Result::ok);
            let head = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
            let response = respond(&head);
            let _ = seen.send(head);
            client.write_all(response.as_bytes()).unwrap();
        }
    });
    (port, heads)
}

#[test]
fn the_action_downloads_a_private_release_and_gives_the_token_only_to_the_api() {
    const PROGRAM: &str = "#!/bin/sh\nenv; echo has run\n";
    let jq = Command::new("jq").arg("--version").output();
    if !common::can("jq", jq.map(drop).map_err(|error| error.to_string())) {
        return;
    }
    let ok = |body: &str| format!("HTTP/1.0 200 OK\r\n\r\n{body}");
    let (storage, stored) = serve(move |_| ok(PROGRAM));
    let (api, _) = serve(move |head| {
        let path = head.strip_prefix("GET /repos/me/copy/releases/").unwrap_or_default().split(' ').next();
        let sum: String = Sha256::digest(PROGRAM).iter().map(|byte| format!("{byte:02x}")).collect();
        match (path.filter(|_| head.contains("Authorization: Bearer s3same")), head.contains("octet-stream"))
        {
            (Some("tags/v1.2.3"), false) => ok(
                r#"{"assets": [{"name": "tribunal-x86_64-linux.sha256", "id": 1}, {"name": "tribunal-x86_64-linux", "id": 2}]}"#,
            ),
            (Some("assets/1"), true) => ok(&format!("{sum}  tribunal-x86_64-linux\n")),
            (Some("assets/2"), true) => {
                format!("HTTP/1.0 302 Found\r\nLocation: http://localhost:{storage}/\r\n\r\n")
            }
            _ => "HTTP/1.0 404 Not Found\r\n\r\n".to_owned(),
        }
    });
    let server = format!("http://127.0.0.1:{api}");
    let own = format!("{server}/me/copy/releases/download");
    let foreign = format!("http://localhost:{storage}/me/copy/releases/download");
    for (token, releases, expected, text) in [
        ("s3same", &own, 0, "has run"),
        ("", &own, 254, "needs the input 'token'"),
        ("s3same-", &own.replace("copy", "other"), 254, "may read me/other"),
        ("s3same", &foreign, 254, "'releases' must be"),
        ("s3same", &own.replace("copy", "copy/more"), 254, "'releases' must be"),
    ] {
        let (work, mut shell) = (tempfile::tempdir().unwrap(), Command::new("sh"));
        shell.args(["-e", "-c", &action_script("run")]);
        shell.envs([
            ("TRIBUNAL_VERSION", "1.2.3"),
            ("TRIBUNAL_RELEASES", releases),
            ("TRIBUNAL_RELEASES_TOKEN", token),
            ("no_proxy", "*"),
        ]);
        shell.envs([("GITHUB_SERVER_URL", &server), ("GITHUB_API_URL", &server)]);
        let (code, out, err) = common::run(shell.current_dir(work.path()));
        assert!(
            code == expected && out.contains(text) && !(out.clone() + &err).contains("s3same"),
            "{out}{err}"
        );
    }
    let heads: Vec<String> = stored.try_iter().collect();
    assert!(heads.len() == 1 && !heads[0].contains("s3same"), "{heads:?}");
}

fn gitlab_script() -> String {
    let lines = template("docs/ci/gitlab.yml")[".tribunal"]["script"].clone();
    serde_yaml::from_value::<Vec<String>>(lines).unwrap().join("\n")
}

#[test]
fn both_templates_can_compare_and_the_summary_has_the_table() {
    let action = action_script("run");
    let settings = "TRIBUNAL_COMMAND=compare TRIBUNAL_ARGS='--on sim --nodes 3 --rate 50 --seed 1 --new protocol=basic-paxos'";
    for script in [action, gitlab_script()] {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(run(&format!("{settings}\n{script}"), folder.path()), 3);
        let summary = fs::read_to_string(folder.path().join("summary.md")).unwrap();
        assert!(summary.contains("p50, ms** | **slower** |"), "{summary}");
    }
}

#[test]
fn both_templates_can_explore_and_refuse_other_commands() {
    let action = action_script("run");
    for script in [action, gitlab_script()] {
        // Only `explore` has a budget.
        for (settings, code) in [
            ("explore TRIBUNAL_ARGS='register --on sim --budget 1m --dry-run'", 0),
            ("list TRIBUNAL_ARGS=", 254),
        ] {
            let folder = tempfile::tempdir().unwrap();
            assert_eq!(
                run(&format!("TRIBUNAL_COMMAND={settings}\n{script}"), folder.path()),
                code,
                "{settings}"
            );
        }
    }
}

#[test]
fn the_template_for_gitlab_leaves_the_artifacts_that_it_names() {
    let folder = tempfile::tempdir().unwrap();
    let job = &template("docs/ci/gitlab.yml")[".tribunal"];
    assert_eq!(run(&gitlab_script(), folder.path()), 0);
    for kept in [&job["artifacts"]["paths"][0], &job["artifacts"]["reports"]["junit"]] {
        assert!(folder.path().join("work").join(kept.as_str().unwrap()).exists(), "{kept:?}");
    }
}

#[test]
fn the_workflows_run_every_stage() {
    let (_, list, _) =
        common::run(Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/run")).arg("--list"));
    for (file, is_nightly) in [("ci.yml", false), ("nightly.yml", true)] {
        let lines = list.lines().filter(|line| line.contains("(nightly") == is_nightly);
        let names = lines.filter_map(|line| line.split(' ').next());
        // Each job installs and builds what its stage needs.
        let expected: Vec<&str> = names.filter(|name| !["setup", "build"].contains(name)).collect();
        let stages =
            &template(&format!(".github/workflows/{file}"))["jobs"]["stage"]["strategy"]["matrix"]["stage"];
        assert_eq!(serde_yaml::from_value::<Vec<String>>(stages.clone()).unwrap(), expected, "{file}");
    }
}
