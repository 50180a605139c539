//! What a fault at a message does to its sender, with a shell script that talks to Redis.

use crate::application::{read, shop, test};
use std::fs;

#[test]
fn a_worker_that_exits_at_a_lost_reply_is_started_again_and_its_password_is_not_shown() {
    let shop = shop("");
    let file = read(&shop, "shop.yaml")
        .replace(r#"[sleep, "3600"]"#, "[sh, worker.sh, '{{ roles.db[0].main|port }}']");
    fs::write(shop.path().join("shop.yaml"), file).unwrap();
    let script = "echo started >> starts\n\
        until redis-cli -p $1 ping; do sleep 0.1; done >/dev/null 2>&1\n\
        while redis-cli -p $1 -a swordfish incr jobs:swordfish >/dev/null 2>&1; do sleep 0.1; done\n\
        exit 1\n";
    fs::write(shop.path().join("worker.sh"), script).unwrap();
    let steps = "{at: 1s, for: 100ms, do: {fault: drop-reply, when: {request: 'incr jobs:', from: worker}}}";
    let (report, faults) = test(&shop, steps, &["--time-limit", "8s", "--verbose"], 0);
    assert_eq!(faults[0]["fault"], "drop the reply to INCR jobs: (worker→db)");
    assert_eq!(read(&shop, "starts").lines().count(), 2);
    assert!(report.contains("Message points") && report.contains("worker exited (exit code 1)"), "{report}");
    for file in ["results.json", "report.html", "history.jsonl", "tribunal.log"] {
        assert!(!read(&shop, &format!("store/latest/{file}")).contains("swordfish"), "{file}");
    }
}
