//! Roles, own faults and rolling restarts in plans: what they resolve to, and what is refused.

use crate::common::{run, tribunal};

const SHOP: &str = "
workload: {name: register, mix: {cas: 0}}
system:
  name: shop
  settings: {pool: 1}
  read: {get: '/{{ key }}', value: body}
  write: {put: '/{{ key }}/{{ value }}'}
  faults: {leave: {do: [admin, '{{ node.name }}'], seen: [admin]}}
  roles:
    db: {start: [db, '{{ node.main }}']}
    app: {nodes: 2, clients: true, start: [app, '{{ settings.pool }}'], env: {DB: '{{ roles.db[0].main }}'}}
";

fn dry_run(text: &str, flags: &[&str]) -> (i32, String) {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("shop.yaml"), text).unwrap();
    let (code, stdout, stderr) =
        run(tribunal(directory.path()).args(["run", "shop.yaml", "--dry-run"]).args(flags));
    (code, stdout + &stderr)
}

fn with_step(step: &str) -> String {
    format!("{SHOP}nemesis: {{steps: [{{at: 1s, for: 1s, do: {step}}}]}}")
}

#[test]
fn plans_and_clients_use_the_names_of_roles() {
    for (step, shown) in [
        ("{fault: partition, groups: [[app], [db]]}", "partition app1 app2 | db"),
        ("{fault: kill, target: db1}", "kill db: db"),
        ("{fault: leave, target: app}", "leave app1,app2: app1 app2"),
        ("{fault: restart, target: app, rolling: 2s, set: {pool: 5}}", "rolling restart app2, pool=5"),
    ] {
        let (code, output) = dry_run(&with_step(step), &[]);
        assert!(code == 0 && output.contains(shown), "{step}: {output}");
        assert!(
            output.contains("3 nodes") && output.contains("at app2") && !output.contains("at db"),
            "{output}"
        );
    }
}

#[test]
fn a_setting_that_only_templates_name_comes_from_a_flag() {
    let text = SHOP.replace("[app, ", "['{{ settings.bin }}', ");
    assert!(dry_run(&text, &[]).1.contains("`{{ settings.bin }}` names a node, port or setting"));
    for flags in [["--set", "bin=./app"], ["--bin", "./app"]] {
        assert_eq!(dry_run(&text, &flags).0, 0, "{flags:?}");
    }
}

#[test]
fn mistakes_are_refused_with_their_place() {
    let edited = |from: &str, to: &str| SHOP.replace(from, to);
    let added = |line: &str| format!("{SHOP}  {line}\n");
    for (text, why) in [
        (with_step("{fault: kill, target: ap1}"), "no role or node `ap1`; did you mean `app1`?"),
        (with_step("{fault: partition, groups: [[n1], [db]]}"), "no role or node `n1`"),
        (with_step("{fault: leav}"), "did you mean `leave`?"),
        (with_step("{fault: leave, options: {x: 1}}"), "there is no option `x`"),
        (with_step("{fault: restart, target: db, set: {pool: 2}}"), "`pool`"),
        (with_step("{fault: restart, target: app, set: {pol: 2}}"), "did you mean `pool`?"),
        (with_step("{fault: promote, target: db}"), "cannot be promoted"),
        (edited("clients: true", "cleints: true"), "did you mean `clients`?"),
        (edited("clients: true, ", ""), "add `clients: true`"),
        (edited("nodes: 2", "nodes: 0"), "must be 1 to 50"),
        (edited("nodes: 2", "nodes: 2, quorum: true"), "`quorum` would have no effect"),
        (edited("nodes: 2", "nodes: 2, image: x"), "is for `on: docker`"),
        (edited("roles.db[0]", "roles.db[1]"), "does not exist in these roles"),
        (edited("roles.db[0]", "roles.bd[0]"), "does not exist in these roles"),
        (edited("    db:", "    all:"), "`all` cannot name a role"),
        (edited("    db:", "    ../db:"), "cannot name a role"),
        (edited("    db:", "    app2:"), "would name two nodes"),
        (edited("start: [db, '{{ node.main }}']", ""), "the role `db` has no `start`"),
        (edited("leave:", "kill:"), "that name is taken"),
        (edited("node.name", "nod.name"), "did you mean `node`?"),
        (added("start: [x]"), "`start` belongs in each of the `roles`"),
        (added("ready: client"), "there is no `client`"),
        (added("init: client"), "there is no `client`"),
        (added("leader: client"), "the plan targets the leader"),
        (added("ready: {run: [x], claims: body}"), "would have no effect in `ready`"),
        (added("ready: yes please"), "is not a probe"),
        (format!("{SHOP}cluster: {{nodes: 5}}"), "the roles have 3"),
    ] {
        let (code, output) = dry_run(&text, &[]);
        assert!(code == 254 && output.contains(why) && output.contains("shop.yaml:"), "{text}\n{output}");
    }
}
