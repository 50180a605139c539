//! Rolling updates of the Deployments and StatefulSets that attached pods belong to.
//!
//! ```text
//! arm the watchdog ─ patch ─ wait for new pods ─ … ─ restore the image ─ wait for new pods ─ restore the history
//! ```

use super::{follow::Follower, processes::Attached, select::Chosen};
use crate::{
    Rollouts,
    command::OnExit,
    interrupt::INTERRUPTED,
    kubernetes::{
        Deployment, Kubectl,
        access::{self, Use},
        history::{History, Revision},
        pod::Pod,
        restore::Extent,
        workload::{Change, Kind, Name, Workload},
    },
    owner::{Owner, fresh_run},
    processes::Processes,
};
use async_trait::async_trait;
use nemesis::NodeName;
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

const POLL: Duration = Duration::from_millis(500);
/// How long a rollout may make no progress, apart from grace periods, unless the test sets `bounds.heal`.
const PATIENCE: Duration = Duration::from_secs(120);
/// A new pod whose container has been restarted so often is given up.
const RESTARTS: u64 = 3;

/// A workload whose rollout has begun.
pub(super) struct Begun {
    step: usize,
    name: Name,
    change: Change,
    /// Undoes it if the tester ends first.
    watchdog: OnExit,
}

fn name_of(chosen: &Chosen) -> Result<Name, String> {
    let pod = &chosen.pod.name;
    Name::of(&chosen.pod).ok_or_else(|| format!("the pod {pod} belongs to no Deployment or StatefulSet"))
}

/// A rollout that the API server has admitted in a dry run.
struct Prepared {
    workload: Workload,
    change: Change,
    /// The workload's revisions, and the JSON patch that begins the rollout.
    revisions: Vec<Revision>,
    patch: Value,
}

async fn prepare(
    kubectl: &Kubectl,
    all: &[&Chosen],
    target: &Chosen,
    image: Option<&str>,
    run: &str,
) -> Result<Prepared, String> {
    let (name, container) = (name_of(target)?, &target.container);
    let workload = kubectl.workload(&name).await?;
    let attached = all.iter().filter(|it| Name::of(&it.pod).as_ref() == Some(&name)).count();
    workload.obstacle(attached, container).map_or(Ok(()), Err)?;
    let from = workload.image(container).unwrap_or_default().to_owned();
    let restored = admitted(kubectl, &workload, container, &from).await?;
    if restored != from {
        return Err(format!(
            "an admission webhook would replace the image {from} of {name} with {restored}, so it could not be restored"
        ));
    }
    let to = match image {
        Some(image) => admitted(kubectl, &workload, container, image).await?,
        None => restored,
    };
    let revisions = kubectl.revisions(name.kind).await?;
    let history = Some(History::before(&workload, &revisions, container, &to));
    let owner = Owner::this().to_string();
    let mut change = Change { run: run.to_owned(), owner, container: container.clone(), from, to, history };
    loop {
        let patch = workload.begin(&change, image.unwrap_or_default(), now());
        match (kubectl.patch(&name, &patch, true).await, &mut change.history) {
            (Ok(_), _) => return Ok(Prepared { workload, change, revisions, patch }),
            // In older clusters the limit of a StatefulSet is immutable. From 2 on, the revision that is pruned
            // is not the one that a rollback goes to.
            (Err(_), Some(History { limit: limit @ Some(2..), .. })) if name.kind == Kind::StatefulSet => {
                *limit = None
            }
            (Err(why), _) => return Err(why),
        }
    }
}

/// What the API server would store for an image. Webhooks pin digests and add mirrors.
async fn admitted(
    kubectl: &Kubectl,
    workload: &Workload,
    container: &str,
    image: &str,
) -> Result<String, String> {
    let patched = kubectl.patch(&workload.name, &json!([workload.set_image(container, image)]), true).await?;
    Ok(patched.image(container).unwrap_or_default().to_owned())
}

fn now() -> String {
    humantime::format_rfc3339_millis(SystemTime::now()).to_string()
}

/// Tries the rollouts of a plan by dry runs. Returns a line for each.
pub(super) async fn check(deployment: &Deployment, chosen: &[Chosen]) -> Result<Vec<String>, String> {
    let (kubectl, all, mut lines) = (&deployment.kubectl, Vec::from_iter(chosen), Vec::new());
    for (nodes, image) in &deployment.rollouts {
        let mut names = BTreeSet::new();
        for target in chosen.iter().filter(|it| nodes.contains(&it.node)) {
            if !names.insert(name_of(target)?) {
                continue;
            }
            let (name, change) = match prepare(kubectl, &all, target, image.as_deref(), &fresh_run()).await {
                Ok(prepared) => (prepared.workload.name, prepared.change),
                Err(why) if access::lacking(kubectl, &[Use::RollingOut]).await?.is_empty() => {
                    return Err(why);
                }
                Err(why) => {
                    return Err(format!("{why}; `tribunal doctor --role` prints a Role with all rights"));
                }
            };
            let lacking = access::lacking_on(kubectl, name.kind.revisions()).await?.join(", ");
            if !lacking.is_empty() {
                return Err(format!(
                    "restoring the rollout history of {name} needs these rights, which {kubectl} lacks: {lacking}; \
                     `tribunal doctor --role` prints a Role with all rights"
                ));
            }
            if !change.is_restart()
                && name.kind == Kind::StatefulSet
                && !access::lacking(kubectl, &[Use::DeletingPods]).await?.is_empty()
            {
                return Err(format!(
                    "restoring the image of {name} may need the right to delete pods, which {kubectl} lacks"
                ));
            }
            lines.push(match change.is_restart() {
                false => format!("rollout: {name}, from {} to {} and back", change.from, change.to),
                true => format!("rollout: {name} is restarted"),
            });
        }
        if image.is_some() && names.len() > 1 {
            let names: Vec<String> = names.iter().map(Name::to_string).collect();
            return Err(format!(
                "its `image` could be set in {}; name one role as `target`",
                names.join(" and ")
            ));
        }
    }
    Ok(lines)
}

/// Why a new pod will not become ready, if that is certain enough.
fn hopeless(pod: &Pod, container: &str) -> Option<String> {
    let status = pod.status(container);
    let crashes = status["restartCount"].as_u64() >= Some(RESTARTS) && !pod.is_running(container);
    let ending =
        || format!("the pod {} keeps crashing: {}", pod.name, pod.ending(container).unwrap_or_default());
    crashes
        .then(ending)
        .or_else(|| pod.obstacle_of(container).filter(|_| status["state"]["waiting"].is_object()))
}

impl Attached {
    fn members_of(&self, name: &Name) -> impl Iterator<Item = (usize, &Follower)> {
        let all = self.followers.iter().map(|it| &**it).enumerate();
        all.filter(move |(_, it)| Name::of(&it.first.pod).as_ref() == Some(name))
    }

    /// Waits until all pods of a workload are up to date and available, and its nodes have moved to them.
    /// With `old`, the uids from before the rollout, it gives up on new pods that cannot start.
    async fn rolled_out(&self, name: &Name, old: Option<&BTreeSet<String>>) -> Result<(), String> {
        let (_, first) = self.members_of(name).next().ok_or("it has no node")?;
        let (mut counts, mut progress, mut pulled) = (None, SystemTime::now(), SystemTime::now());
        loop {
            let workload = first.ephemeral.kubectl.workload(name).await;
            let mut pods = first.pods();
            pods.retain(|pod| Name::of(pod).as_ref() == Some(name) && !pod.is_deleted());
            let mut has_moved = true;
            for (_, follower) in self.members_of(name) {
                let seen = follower.seen.borrow();
                if let Some(why) = &seen.lost {
                    return Err(format!("{}: {why}", follower.first.node));
                }
                let is_new = |uid: &String| old.is_none_or(|old| !old.contains(uid));
                has_moved &= seen.life.as_ref().is_some_and(|life| {
                    is_new(&life.pod.uid) && pods.iter().any(|it| it.uid == life.pod.uid)
                });
            }
            if has_moved && workload.as_ref().is_ok_and(Workload::is_complete) {
                return Ok(());
            }
            let new = || pods.iter().filter(|pod| old.is_some_and(|old| !old.contains(&pod.uid)));
            new().find_map(|pod| hopeless(pod, &first.first.container)).map_or(Ok(()), Err)?;
            match new().find_map(Pod::pull_error) {
                Some(why) if pulled.elapsed().unwrap_or_default() > Pod::PULL_PATIENCE => return Err(why),
                Some(_) => {}
                None => pulled = SystemTime::now(),
            }
            // A pod that is ready now and then is no progress.
            let updated = workload.as_ref().ok().map(|it| it.counts()[1]);
            if updated.is_some() && updated != counts {
                (counts, progress) = (updated, SystemTime::now());
            }
            let grace = Duration::from_secs(workload.as_ref().map_or(0, Workload::grace_seconds));
            let limit = if self.extends_heal { PATIENCE + grace } else { self.heal };
            if progress.elapsed().unwrap_or_default() > limit {
                let is_ready = |pod: &&Pod| pod.status(&first.first.container)["ready"] == true;
                let waiting = pods
                    .iter()
                    .find(|pod| !is_ready(pod))
                    .map(|pod| format!("; not ready is {}", pod.delay()));
                let why = workload.err().map(|why| format!("; {why}")).or(waiting).unwrap_or_default();
                return Err(format!("it made no progress within {limit:?} (`bounds.heal`){why}"));
            }
            if self.interrupt.is_requested() {
                return Err(INTERRUPTED.to_owned());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Patches a workload, with a watchdog that undoes the patch. Returns what has changed.
    async fn begin(&self, kubectl: &Kubectl, step: usize, prepared: Prepared) -> Result<Change, String> {
        let Prepared { workload, change, revisions, patch } = prepared;
        let arm = |change: &Change| {
            let watchdog =
                OnExit::new(&kubectl.restoring(&workload, change, Extent::All), Extent::All.limit())
                    .map_err(|error| format!("cannot start a shell: {error}"))?;
            self.rollouts.lock().push(Begun {
                step,
                name: workload.name.clone(),
                change: change.clone(),
                watchdog,
            });
            Ok::<_, String>(())
        };
        // Armed first: the tester may end during the patch.
        arm(&change)?;
        let patched = kubectl.patch(&workload.name, &patch, false).await?;
        let Some(to) = patched.image(&change.container).filter(|to| *to != change.to) else {
            return Ok(change);
        };
        // A webhook has decided differently than in the dry run, for example because a tag has moved.
        let reusable = History::before(&workload, &revisions, &change.container, to).reusable;
        let history = change.history.clone().map(|history| History { reusable, ..history });
        let actual = Change { to: to.to_owned(), history, ..change.clone() };
        arm(&actual)?;
        kubectl.patch(&workload.name, &change.amend(&actual), false).await?;
        self.disarm(&workload.name, &change);
        Ok(actual)
    }

    fn disarm(&self, name: &Name, change: &Change) {
        let mut rollouts = self.rollouts.lock();
        rollouts
            .extract_if(.., |it| it.name == *name && it.change == *change)
            .for_each(|it| it.watchdog.cancel());
    }

    /// Lets the nodes of a workload end, or no longer. The nemesis does that for the targets only.
    fn excuse_workload(&self, name: &Name, excused: bool) {
        self.members_of(name).for_each(|(i, _)| self.excuse(i, excused));
    }
}

#[async_trait]
impl Rollouts for Attached {
    async fn roll_out(
        &self,
        step: usize,
        targets: &[NodeName],
        image: Option<&str>,
    ) -> Result<String, String> {
        let all: Vec<&Chosen> = self.followers.iter().map(|it| &it.first).collect();
        let (mut begun, mut names, mut done) = (Vec::new(), BTreeSet::new(), Vec::new());
        for follower in self.followers.iter().filter(|it| targets.contains(&it.first.node)) {
            let (name, kubectl) = (name_of(&follower.first)?, &follower.ephemeral.kubectl);
            if !names.insert(name.clone()) {
                continue;
            }
            let prepared = prepare(kubectl, &all, &follower.first, image, &follower.ephemeral.run).await?;
            self.excuse_workload(&name, true);
            let old: BTreeSet<String> = follower.pods().into_iter().map(|pod| pod.uid).collect();
            let change = self.begin(kubectl, step, prepared).await?;
            let of = if change.is_restart() { String::new() } else { format!(" of {}", change.to) };
            done.push(format!("{name} has new pods{of}"));
            begun.push((name, old));
        }
        for (name, old) in &begun {
            self.rolled_out(name, Some(old))
                .await
                .map_err(|why| format!("the rollout of {name} failed: {why}"))?;
        }
        Ok(done.join(", "))
    }

    async fn roll_back(&self, step: usize) -> Result<(), String> {
        let kubectl = &self.followers[0].ephemeral.kubectl;
        let of_step = |it: &Begun| (it.step == step).then(|| (it.name.clone(), it.change.clone()));
        let all: Vec<_> = self.rollouts.lock().iter().filter_map(of_step).collect();
        let mut recorded = Vec::new();
        for (name, change) in &all {
            let failed = |why| {
                format!("cannot restore the image {} of {name}; run `tribunal clean`: {why}", change.from)
            };
            let workload = kubectl.workload(name).await.map_err(failed)?;
            if let Some(image) =
                workload.image(&change.container).filter(|it| *it != change.to && *it != change.from)
            {
                self.warnings
                    .lock()
                    .push(format!("someone else has given {name} the image {image}, which was left alone"));
            }
            // Without the record the patch may be on its way, so the watchdog stays.
            if workload.change().as_ref() == Some(change) {
                kubectl.restore(&workload, change, Extent::Spec).await.map_err(failed)?;
                recorded.push((workload, change));
            }
        }
        for (name, _) in &all {
            self.rolled_out(name, None).await.map_err(|why| format!("{name} has not recovered: {why}"))?;
            self.excuse_workload(name, false);
        }
        for (workload, change) in recorded {
            let name = &workload.name;
            let restored =
                tokio::time::timeout(Extent::Spec.limit(), kubectl.restore(&workload, change, Extent::All));
            restored.await.unwrap_or_else(|_| Err("its pods are being replaced again".to_owned())).map_err(
                |why| format!("cannot restore the rollout history of {name}; run `tribunal clean`: {why}"),
            )?;
            self.disarm(name, change);
        }
        self.rollouts.lock().retain(|it| it.step != step);
        Ok(())
    }
}
