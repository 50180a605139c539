//! The flags that name a Kubernetes cluster and what to use there.

use super::heading;
use crate::{
    diagnostic::Diagnostic,
    scenario::{TestFile, kubernetes::PerRole},
    systems::declared::Declared,
};
use hosts::kubernetes::{self, Kubectl};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, clap::Args)]
#[group(id = "kubernetes")]
pub(super) struct Flags {
    /// The kubeconfig context. The current one is never used implicitly
    #[arg(long, value_name = "NAME", help_heading = heading::KUBERNETES)]
    pub(super) context: Option<String>,
    /// The namespace
    #[arg(long, value_name = "NAME", help_heading = heading::KUBERNETES)]
    pub(super) namespace: Option<String>,
    /// An image with Tribunal, iptables and iproute2. Nodes run in it unless they have their own
    #[arg(long, help_heading = heading::KUBERNETES)]
    pub(super) image: Option<String>,
    /// The nodes' own image
    #[arg(long, value_name = "IMAGE", help_heading = heading::KUBERNETES)]
    pub(super) node_image: Option<String>,
    /// Test the existing pods that match this label selector; once for each role
    #[arg(long, value_name = "[ROLE:]SELECTOR", help_heading = heading::KUBERNETES)]
    pub(super) attach: Vec<String>,
    /// The container of those pods that runs the node
    #[arg(long, value_name = "[ROLE:]NAME", help_heading = heading::KUBERNETES)]
    pub(super) container: Vec<String>,
}

impl Flags {
    /// Overrides the test's keys. Unless the test says how many nodes it attaches to, the cluster is asked.
    pub(super) fn apply(&self, test: &mut TestFile) -> Result<(), Diagnostic> {
        let given = |value: &Option<String>| value.clone().map(Some);
        test.set("cluster.context", given(&self.context), |s| &mut s.cluster.context);
        test.set("cluster.namespace", given(&self.namespace), |s| &mut s.cluster.namespace);
        test.set("cluster.tribunal-image", given(&self.image), |s| &mut s.cluster.tribunal_image);
        test.set("cluster.image", given(&self.node_image), |s| &mut s.cluster.image);
        let (attach, container) =
            (per_role("attach", &self.attach)?, per_role("container", &self.container)?);
        test.set("cluster.attach", attach.map(Some), |s| &mut s.cluster.attach);
        test.set("cluster.container", container.map(Some), |s| &mut s.cluster.container);
        let Some((kubectl, attach)) =
            test.scenario.kubernetes().and_then(|keys| keys.kubectl().zip(keys.attach.clone()))
        else {
            return Ok(());
        };
        match (test.scenario.roles().len(), &attach) {
            (0, PerRole::All(selector)) if !test.user_sets("cluster.nodes") => {
                let nodes = count(&kubectl, selector).map_err(Diagnostic::plain)?;
                test.set("cluster.nodes", Some(nodes), |s| &mut s.cluster.nodes);
            }
            (1, _) | (2.., PerRole::Each(_)) => {
                let pods =
                    |role: &str| attach.of(Some(role)).map(|selector| count(&kubectl, selector)).transpose();
                let mut counted = Ok(());
                test.scenario.system.edit::<Declared, _>(|system| counted = system.count_roles(pods));
                counted.map_err(Diagnostic::plain)?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Reads `VALUE`, or several `ROLE:VALUE`. Neither a selector nor a container's name contains a colon.
fn per_role(flag: &str, values: &[String]) -> Result<Option<PerRole>, Diagnostic> {
    let pairs = values.iter().filter_map(|value| value.split_once(':'));
    let each: BTreeMap<String, String> =
        pairs.map(|(role, value)| (role.to_owned(), value.to_owned())).collect();
    match values {
        [] => Ok(None),
        _ if each.len() == values.len() => Ok(Some(PerRole::Each(each))),
        [one] => Ok(Some(PerRole::All(one.clone()))),
        _ => Err(Diagnostic::plain(format!("give `--{flag}` once, or once for each role as ROLE:VALUE"))),
    }
}

/// The number of pods of a selector. The first answer stands for all runs of a command.
fn count(kubectl: &Kubectl, selector: &str) -> Result<u32, String> {
    static KNOWN: parking_lot::Mutex<BTreeMap<String, u32>> = parking_lot::Mutex::new(BTreeMap::new());
    let (mut known, key) = (KNOWN.lock(), format!("{kubectl} {selector}"));
    if let Some(count) = known.get(&key) {
        return Ok(*count);
    }
    let ask = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|error| error.to_string())?.block_on(kubernetes::count(kubectl, selector))
    };
    // The caller may be inside a runtime.
    let count =
        std::thread::scope(|scope| scope.spawn(ask).join()).map_err(|_| "cannot count the pods")??;
    Ok(*known.entry(key).or_insert(count as u32))
}

/// The namespace that `doctor` and `clean` look at.
#[derive(Debug, clap::Args)]
pub(super) struct Namespace {
    /// Look at a Kubernetes namespace through this kubeconfig context, instead of at this machine
    #[arg(long, value_name = "NAME", requires = "namespace")]
    context: Option<String>,
    /// That namespace
    #[arg(long, value_name = "NAME", requires = "context")]
    namespace: Option<String>,
}

impl Namespace {
    pub(super) fn kubectl(&self) -> Result<Option<Kubectl>, Diagnostic> {
        let Some((context, namespace)) = self.context.as_ref().zip(self.namespace.as_ref()) else {
            return Ok(None);
        };
        let kubectl = Kubectl::new(context, namespace);
        kubectl.mistake().map_or(Ok(Some(kubectl)), |why| Err(Diagnostic::plain(why)))
    }
}
