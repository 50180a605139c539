//! The templates for CI do what they say: their commands run in a clean folder, and leave what they
//! keep.

mod release;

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
    let release = folder.join("releases/v1.2.3");
    let work = folder.join("work");
    fs::create_dir_all(&release).unwrap();
    fs::create_dir_all(&work).unwrap();
    fs::copy(env!("CARGO_BIN_EXE_tribunal"), release.join("tribunal-x86_64-linux")).unwrap();
    let sum = "sha256sum tribunal-x86_64-linux > tribunal-x86_64-linux.sha256";
    assert!(Command::new("sh").args(["-c", sum]).current_dir(&release).status().unwrap().success());
    fs::write(work.join("my $(test).yaml"), "name: register").unwrap();
    let mut shell = Command::new("bash");
    shell.args(["-e", "-c", script]).current_dir(&work);
    shell
        .env("VERSION", "1.2.3")
        .env("ARGS", "\"./my $(test).yaml\" --on 'sim' --nemesis partition\n--time-limit 15s --seeds 1..2");
    shell.env("RELEASES", format!("file://{}", folder.join("releases").display()));
    shell.env("GITHUB_STEP_SUMMARY", folder.join("summary.md"));
    common::run(&mut shell).0
}

fn template(file: &str) -> Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    serde_yaml::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

#[test]
fn the_action_for_github_keeps_the_store_and_writes_a_summary() {
    let folder = tempfile::tempdir().unwrap();
    let steps = &template("action.yml")["runs"]["steps"];
    assert_eq!(run(steps[1]["run"].as_str().unwrap(), folder.path()), 0);
    let paths: Vec<&str> = steps[2]["with"]["path"].as_str().unwrap().lines().collect();
    assert_eq!(
        paths[1..],
        ["!store/latest", "!store/*/*/data", "!store/*/*/runs/latest", "!store/*/*/runs/*/*/data"]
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
    let (action, server) = (template("action.yml"), format!("http://127.0.0.1:{api}"));
    let own = format!("{server}/me/copy/releases/download");
    let foreign = format!("http://localhost:{storage}/me/copy/releases/download");
    for (token, releases, expected, text) in [
        ("s3same", &own, 0, "has run"),
        ("", &own, 254, "needs the input 'token'"),
        ("s3same-", &own.replace("copy", "other"), 254, "may read me/other"),
        ("s3same", &foreign, 254, "'releases' must be"),
    ] {
        let (work, mut shell) = (tempfile::tempdir().unwrap(), Command::new("bash"));
        shell.args(["-eo", "pipefail", "-c", action["runs"]["steps"][1]["run"].as_str().unwrap()]);
        shell.envs([
            ("VERSION", "1.2.3"),
            ("RELEASES", releases),
            ("RELEASES_TOKEN", token),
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
    let action = template("action.yml")["runs"]["steps"][1]["run"].as_str().unwrap().to_owned();
    let settings =
        "TRIBUNAL_COMMAND=compare ARGS='--on sim --nodes 3 --rate 50 --seed 1 --new protocol=basic-paxos'";
    for script in [action, gitlab_script()] {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(run(&format!("{settings}\n{script}"), folder.path()), 3);
        let summary = fs::read_to_string(folder.path().join("summary.md")).unwrap();
        assert!(summary.contains("p50, ms** | **slower** |"), "{summary}");
    }
}

#[test]
fn both_templates_can_explore_and_refuse_other_commands() {
    let action = template("action.yml")["runs"]["steps"][1]["run"].as_str().unwrap().to_owned();
    for script in [action, gitlab_script()] {
        // Only `explore` has a budget.
        for (settings, code) in
            [("explore ARGS='register --on sim --budget 1m --dry-run'", 0), ("list ARGS=", 254)]
        {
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
fn both_templates_work_on_the_first_night_continue_on_the_second_and_offer_new_findings() {
    let (steps, job) =
        (&template("action.yml")["runs"]["steps"], &template("docs/ci/gitlab.yml")[".tribunal"]);
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let action = (
        text(&steps[1]["run"]),
        text(&steps[3]["run"]),
        &steps[0]["with"]["path"],
        &steps[5]["with"]["path"],
    );
    let gitlab = (
        gitlab_script(),
        text(&job["after_script"][0]),
        &job["cache"]["paths"][0],
        &job["artifacts"]["paths"][1],
    );
    let args = "register --on sim --bug follower-reads --rate 20 --seed 1 --fail-fast --findings findings";
    for (script, after, cache, offered) in [action, gitlab] {
        let (nights, cache) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), text(cache));
        for (number, night) in nights.iter().enumerate() {
            let restore = format!("cp -a {} . || true", nights[0].path().join("work").join(&cache).display());
            let script = format!(
                "{restore}\nTRIBUNAL_COMMAND=explore ARGS='{args}'\n({script}) || code=$?\n{after}\nexit $code"
            );
            assert_eq!(run(&script, night.path()), 1);
            let work = night.path().join("work");
            let cached: Value =
                serde_yaml::from_slice(&fs::read(work.join(&cache).join("explore.json")).unwrap()).unwrap();
            assert_eq!(cached["progress"]["campaigns"], number + 1);
            assert_eq!(fs::read_dir(work.join(text(offered))).unwrap().count(), 1);
            let summary = fs::read_to_string(night.path().join("summary.md")).unwrap();
            assert!(summary.lines().nth(4).unwrap().starts_with("| new | "), "{summary}");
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
