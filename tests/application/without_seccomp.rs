//! The path that macOS takes: roles are given the addresses of proxies, since no connection can be trapped.

use crate::application::{
    common::{joined, results, run, tribunal},
    jobs::{BUGS, example, plan},
    read, shop,
};
use std::{fs, io, os::unix::process::CommandExt};
use tempfile::TempDir;

/// Makes seccomp(2) fail with `ENOSYS` in this process and its children.
#[allow(unsafe_code)]
fn disable_seccomp() -> io::Result<()> {
    let rule = |code: u32, skip_unless: u8, k: u32| libc::sock_filter {
        code: code as u16,
        jt: 0,
        jf: skip_unless,
        k,
    };
    let mut rules = [
        rule(libc::BPF_LD | libc::BPF_ABS, 0, 0),
        rule(libc::BPF_JMP | libc::BPF_JEQ, 1, libc::SYS_seccomp as u32),
        rule(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32),
        rule(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let program = libc::sock_fprog { len: rules.len() as u16, filter: rules.as_mut_ptr() };
    rustix::thread::set_no_new_privs(true)?;
    // SAFETY: the program and its rules outlive the call, which copies them.
    let result =
        unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, 0, &raw const program) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// All that the command prints.
#[allow(unsafe_code)]
fn execute(directory: &TempDir, words: &str, plan: Option<&str>, expected: i32) -> String {
    let mut command = tribunal(directory.path());
    command
        .args(words.split(' '))
        .args(plan.into_iter().flat_map(|plan| ["--nemesis", plan]))
        .env("PATH", crate::application::path());
    // SAFETY: the function only makes system calls.
    let (code, stdout, stderr) = run(unsafe { command.pre_exec(disable_seccomp) });
    assert_eq!(code, expected, "{words} {plan:?}\n{stdout}\n{stderr}");
    joined(&(stdout + &stderr))
}

#[test]
fn roles_are_cut_apart_and_a_lost_reply_charges_twice() {
    let example = example();
    let plan = format!(
        "{{steps: [{{at: 1s, for: 200ms, do: {}}}, \
         {{at: 7s, for: 2s, do: {{fault: partition, groups: [[relay], [db, payments]]}}}}]}}",
        BUGS[2].1
    );
    let report = execute(
        &example,
        "run tribunal.yaml --set bug=blind-retry --rate 8 --time-limit 12s",
        Some(&plan),
        1,
    );
    assert_eq!(results(example.path())["checkers"]["set-full"]["valid"], false);
    for part in ["2 of 2 took effect", "cuts between payments and relay do not count"] {
        assert!(report.contains(part), "{part}: {report}");
    }
}

#[test]
fn a_dry_run_and_a_run_refuse_alike() {
    let (shop, within_role) = (shop(""), "{fault: partition, groups: [[app1], [app2]]}");
    for fault in [within_role, "{fault: kill, when: crash-point}"] {
        for words in ["run shop.yaml", "run shop.yaml --dry-run"] {
            let error = execute(&shop, words, Some(&plan(&[fault])), 254);
            assert!(error.contains("cannot be trapped with seccomp"), "{error}");
        }
    }
    let campaign = execute(&shop, "explore shop.yaml --dry-run", None, 0);
    assert!(
        campaign.contains("drop-reply") && campaign.contains("links between the nodes of app"),
        "{campaign}"
    );
    fs::write(shop.path().join("shop.yaml"), read(&shop, "shop.yaml") + "cluster: {proxy-peers: true}")
        .unwrap();
    // The two never talk to each other, as far as a proxy can tell.
    let report = execute(&shop, "run shop.yaml --time-limit 3s", Some(&plan(&[within_role])), 2);
    assert!(report.contains("cuts between app1 and app2 do not count"), "{report}");
    crate::common::assert_tripped(&results(shop.path()), "fault-without-effect", "`partition`");
}

mod nightly {
    use super::*;

    #[test]
    fn roles_that_dial_around_the_proxies_give_no_pass() {
        let shop = shop("");
        let text =
            read(&shop, "shop.yaml").replace(r#"DB: "{{ roles.db[0].main }}""#, "DB: '127.0.0.1:9370'");
        fs::write(shop.path().join("shop.yaml"), text + "cluster: {base-port: 9370}").unwrap();
        let report = execute(&shop, "explore shop.yaml --faults kill --budget 1m", None, 2);
        assert!(report.contains("no message passed a proxy"), "{report}");
    }

    #[test]
    fn one_role_that_dials_around_its_proxy_gives_no_pass() {
        for (port, is_direct) in [("9380", true), ("{{ roles.db[0].main|port }}", false)] {
            let shop = shop("");
            let worker = format!("[sh, -c, 'while :; do redis-cli -p {port} ping; sleep 0.2; done']");
            let text = read(&shop, "shop.yaml").replace(r#"[sleep, "3600"]"#, &worker);
            fs::write(shop.path().join("shop.yaml"), text + "cluster: {base-port: 9380}").unwrap();
            let words = "explore shop.yaml --faults drop-reply --budget 1m";
            let report = execute(&shop, words, None, if is_direct { 2 } else { 0 });
            for part in ["passed a proxy between [db, app] and [worker]", "messages between db and worker"] {
                assert_eq!(report.contains(part), is_direct, "{part}: {report}");
            }
        }
    }

    #[test]
    fn explore_finds_each_bug() {
        for (bug, _) in BUGS {
            execute(
                &example(),
                &format!("explore tribunal.yaml --set bug={bug} --seed 1 --budget 8m --fail-fast"),
                None,
                1,
            );
        }
    }
}
