//! Removes what runs have left in a namespace: Jobs and images of dead testers, and the rules of killed agents.

use super::{
    Kubectl,
    attach::ephemeral::{Ephemeral, Purpose},
    created::START,
    job::{self, MANAGED_BY, OWNER, RUN},
    pod::{Pod, items, text},
    restore::Extent,
    watch::Watch,
    workload::{Kind, Workload},
};
use crate::{
    clean::Cleaned,
    firewall::{
        rules,
        shaping::{self, COPIES},
    },
    owner::{self, Life, Owner},
};

/// Removes or lists the leftovers. With `run`, it removes that run whatever its tester does, and no other.
pub async fn clean(kubectl: &Kubectl, run: Option<&str>, only_list: bool) -> Cleaned {
    let mut out = Cleaned::default();
    let wanted = |name: &str| owner::is_run(name) && run.is_none_or(|run| run == name);
    let why_left = |owner: &str, of: &str| {
        let life =
            owner.parse::<Owner>().map_or(Life::Unknown("it names no owner".to_owned()), |it| it.life());
        match if run.is_some() { Life::Dead } else { life } {
            Life::Alive => Some("its tester is running".to_owned()),
            Life::Unknown(why) => Some(format!("{why}; `--run {of}` removes it")),
            Life::Dead => only_list.then(|| "its tester is dead".to_owned()),
        }
    };
    let selector = format!("--selector={}={}", MANAGED_BY.0, MANAGED_BY.1);
    let jobs = kubectl.json(&["get", "jobs", "--output=json", &selector]).await;
    let jobs = jobs.map_err(|why| out.failed.push(why)).unwrap_or_default();
    for job in
        items(&jobs["items"]).map(|job| &job["metadata"]).filter(|job| wanted(text(&job["labels"][RUN])))
    {
        let (name, owner) = (text(&job["name"]), text(&job["annotations"][OWNER]));
        let thing = format!("the Job {name}");
        match why_left(owner, text(&job["labels"][RUN])) {
            Some(why) => out.left.push(format!("{thing}: {why}")),
            None => note(&mut out, thing, job::delete(kubectl, name).await),
        }
    }
    for kind in [Kind::Deployment, Kind::StatefulSet] {
        let workloads = kubectl.workloads(kind).await.map_err(|why| out.failed.push(why)).unwrap_or_default();
        // A rollback to such a revision would copy its record to the workload.
        for revision in kubectl.revisions(kind).await.map_err(|why| out.failed.push(why)).unwrap_or_default()
        {
            let Some(change) = revision.change().filter(|change| wanted(&change.run)) else { continue };
            let is_in_force = |it: &Workload| it.change().is_some_and(|own| own.run == change.run);
            if !workloads.iter().any(|it| revision.belongs_to(it) && is_in_force(it)) {
                let thing =
                    format!("the record of the run {} in the revision {}", change.run, revision.name());
                match why_left(&change.owner, &change.run) {
                    Some(why) => out.left.push(format!("{thing}: {why}")),
                    None => note(&mut out, thing, kubectl.remove_record(&revision).await),
                }
            }
        }
        for workload in workloads {
            let Some(change) = workload.change().filter(|change| wanted(&change.run)) else { continue };
            let thing = match change.is_restart() {
                true => format!("the record of a restart in {}", workload.name),
                false => format!("the image {} in place of {} in {}", change.to, change.from, workload.name),
            };
            match why_left(&change.owner, &change.run) {
                Some(why) => out.left.push(format!("{thing}: {why}")),
                None => note(&mut out, thing, kubectl.restore(&workload, &change, Extent::All).await),
            }
        }
    }
    let watch = match Watch::start(kubectl, "").await {
        Ok(watch) => watch,
        Err(why) => {
            out.failed.push(why);
            return out;
        }
    };
    for pod in watch.pods() {
        for (run, image) in unhealed(&pod).into_iter().filter(|(run, _)| wanted(run)) {
            let thing = format!("the network rules of the run {run} in the pod {}", pod.name);
            if only_list {
                out.left.push(format!("{thing}: their agent was killed"));
            } else {
                note(
                    &mut out,
                    thing,
                    repair(&Ephemeral::new(kubectl, image, run, START), &watch, &pod, run).await,
                );
            }
        }
    }
    out
}

fn note(out: &mut Cleaned, thing: String, removed: Result<(), String>) {
    match removed {
        Ok(()) => out.removed.push(thing),
        Err(why) => out.failed.push(format!("cannot remove {thing}: {why}")),
    }
}

/// The runs whose network agent in a pod was killed and that were not repaired there, with the agent's image.
fn unhealed(pod: &Pod) -> Vec<(&str, &str)> {
    let (mut found, mut repaired) = (Vec::new(), Vec::new());
    let containers = &pod.json["spec"]["ephemeralContainers"];
    for container in items(containers).filter(|_| pod.phase == "Running" && !pod.is_deleted()) {
        let name = text(&container["name"]);
        let ended = &pod.status(name)["state"]["terminated"];
        match (&name.split('-').collect::<Vec<_>>()[..], ended["exitCode"].as_i64()) {
            (["tribunal", run, "network", _], Some(1..)) if ended["reason"] != "StartError" => {
                found.push((*run, text(&container["image"])));
            }
            (["tribunal", run, "repair", _], Some(0)) => repaired.push(*run),
            _ => {}
        }
    }
    found.retain(|(run, _)| !repaired.contains(run));
    found
}

async fn repair(ephemeral: &Ephemeral, watch: &Watch, pod: &Pod, run: &str) -> Result<(), String> {
    let agent = ephemeral.open(watch, pod, Purpose::Repair).await?;
    let chain = format!("TRIB-{run}");
    let remove = async {
        for (table, hook, chain) in [
            ("filter", "INPUT", chain.clone()),
            ("filter", "OUTPUT", rules::answers(&chain)),
            ("mangle", "OUTPUT", format!("{chain}{COPIES}")),
        ] {
            let iptables = async |words: &[&str]| {
                agent.run(&[&["iptables", "-w", "10", "-t", table], words].concat(), None).await
            };
            if iptables(&["-S", &chain]).await.is_ok() {
                // The agent may have died before it added this jump.
                let _ = iptables(&["-D", hook, "-j", &chain]).await;
                iptables(&["-F", &chain]).await?;
                iptables(&["-X", &chain]).await?;
            }
        }
        let root = format!(" {}: dev ", shaping::handle(run));
        for line in agent.run(&["tc", "qdisc", "show"], None).await?.lines() {
            if let Some(device) = line.split_once(&root).and_then(|(_, rest)| rest.split(' ').next()) {
                agent.run(&["tc", "qdisc", "del", "dev", device, "root"], None).await?;
            }
        }
        Ok(())
    };
    let removed = remove.await;
    agent.close().await.map_or(removed, Err)
}
