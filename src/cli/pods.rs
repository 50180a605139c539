//! `--pods N` of `run` and `explore`, and the hidden command that the pods run.

use super::{
    Failure, OrArguments, heading, interrupts,
    kubernetes::Flags,
    merge::{self, Merged},
    runtime,
    words::{program_arguments, without},
};
use crate::{
    exit,
    pods::{
        dispatch::{Work, dispatch},
        inputs::{Inputs, variables},
        manifest::{Shape, refusal},
        wire::Order,
        worker,
    },
    scenario::{Environment, Test, plan::RunPlan},
    shards::campaign::Campaign,
    trial::refuse_anywhere,
};
use anyhow::{Result, anyhow, ensure};
use hosts::kubernetes::Kubectl;
use std::{
    fs,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

#[derive(Clone, Debug, clap::Args)]
#[group(id = "pod-flags")]
pub(super) struct PodFlags {
    /// Spread the runs over N pods of a Kubernetes Job; needs --context, --namespace and --image
    #[arg(long, value_name = "N", value_parser = super::jobs, conflicts_with = "shard", hide_short_help = true, help_heading = heading::RUNS)]
    pods: Option<NonZeroUsize>,
    /// Send this file or directory to the pods, besides those that the test names; may be repeated
    #[arg(long, value_name = "PATH", requires = "pods", hide_short_help = true, help_heading = heading::RUNS)]
    copy: Vec<PathBuf>,
}

/// Where a campaign is to run.
pub(super) struct Pods {
    pub(super) count: usize,
    context: String,
    namespace: String,
    image: String,
    copy: Vec<PathBuf>,
}

impl PodFlags {
    /// With `--pods`, takes the flags that describe the pods. Otherwise they describe the test's nodes.
    pub(super) fn take(&self, flags: &mut Flags) -> Result<Option<Pods>> {
        let Some(count) = self.pods else { return Ok(None) };
        let needed = |flag: &str, value: &mut Option<String>| {
            value.take().filter(|value| !value.trim().is_empty()).ok_or_else(|| {
                anyhow!("`--pods` needs `{flag}`: name the context, the namespace and an image that has `tribunal`")
            })
        };
        Ok(Some(Pods {
            count: count.get(),
            context: needed("--context", &mut flags.context)?,
            namespace: needed("--namespace", &mut flags.namespace)?,
            image: needed("--image", &mut flags.image)?,
            copy: self.copy.clone(),
        }))
    }
}

/// What `run` or `explore` was asked to do.
pub(super) struct Request<'a> {
    pub(super) campaign: Campaign,
    /// The first test of each cell.
    pub(super) tests: &'a [Test],
    /// The argument that names the test.
    pub(super) named: Option<&'a str>,
    /// The value of `--seed` for all shards, unless `--seeds` is given.
    pub(super) seed: Option<u64>,
    /// The longest that all runs could take, one after the other.
    pub(super) longest: Duration,
    pub(super) jobs: usize,
    pub(super) fail_fast: bool,
    pub(super) store: &'a Path,
    pub(super) json: bool,
}

/// A campaign that has been checked, and has created nothing yet.
pub(super) struct Prepared<'a> {
    pods: Pods,
    request: Request<'a>,
    inputs: Inputs,
    order: Order,
}

impl Pods {
    /// Refuses nodes that would not be inside the pod.
    pub(super) fn admit(on: Environment) -> Result<()> {
        ensure!(
            matches!(on, Environment::Process | Environment::Sim),
            "`--pods` runs all nodes of a test inside one pod: use `--on process`, not `{on}`"
        );
        Ok(())
    }

    pub(super) fn prepare(self, request: Request<'_>) -> Result<Prepared<'_>> {
        if let Some(why) = Kubectl::new(&self.context, &self.namespace).mistake() {
            return Err(anyhow!(why));
        }
        request.tests.iter().try_for_each(|test| Pods::admit(test.cluster.on))?;
        let runs = request.campaign.runs();
        ensure!(
            self.count as u64 <= runs,
            "`--pods {}` is more than the number of runs, {runs}; use --seeds, --repeat or fewer pods",
            self.count
        );
        if let Some(why) = request.tests.iter().find_map(|test| refusal(test, self.count)) {
            return Err(anyhow!(why));
        }
        for test in request.tests {
            refuse_anywhere(&RunPlan::new(test, request.campaign.first_seed)?)?;
        }
        let own = ["--pods", "--copy", "--context", "--namespace", "--image", "--store", "--seed", "--jobs"];
        let mut arguments = without(program_arguments()?, &own, &["--json"]);
        let command = arguments.remove(0);
        let directory = std::env::current_dir()?;
        let mut inputs = Inputs::new(directory.clone(), &self.copy)?;
        let arguments = inputs.of_arguments(&arguments, request.named);
        let seed = request.seed.map(|seed| format!("--seed={seed}"));
        // A pod requests resources for so many clusters, and must not take what else its machine has to spare.
        let jobs = format!("--jobs={}", request.jobs);
        let order = Order {
            version: crate::version::VERSION.to_owned(),
            arguments: [command, jobs].into_iter().chain(seed).chain(arguments).collect(),
            directory,
            environment: variables(&serde_yaml::to_string(request.tests)?, |name| std::env::var(name).ok()),
            input_bytes: 0,
        };
        Ok(Prepared { pods: self, request, inputs, order })
    }
}

impl Prepared<'_> {
    /// Prints what `--dry-run` says about the pods: to standard error if the output is JSON.
    pub(super) fn describe(&self) {
        let (Pods { count, context, namespace, image, .. }, campaign) = (&self.pods, &self.request.campaign);
        let mut lines = vec![format!(
            "job       {count} pods of the image {image}, in the namespace {namespace} of {context}"
        )];
        for shard in 1..=*count {
            let runs =
                campaign.planned(shard).map(|(cell, seed)| format!("{} seed {seed}", campaign.tests[cell]));
            lines.push(format!("pod       shard {shard}/{count}: {}", runs.collect::<Vec<_>>().join(", ")));
        }
        lines.extend(self.inputs.paths().map(|path| format!("send      {}", path.display())));
        lines.extend(self.order.environment.keys().map(|name| format!("send      ${name}")));
        match self.request.json {
            true => errln!("{}", lines.join("\n")),
            false => outln!("{}", lines.join("\n")),
        }
    }

    pub(super) fn run(self) -> Result<u8, Failure> {
        let Prepared { pods, request, inputs, order } = self;
        let inputs = inputs.pack(request.store).or_arguments()?;
        let existed = request.store.exists();
        let store = merge::open(request.store)?;
        let run = hosts::owner::fresh_run();
        let work = Arc::new(Work {
            campaign: request.campaign,
            order: Order { input_bytes: inputs.len() as u64, ..order },
            inputs,
            fail_fast: request.fail_fast,
            incoming: store.join(format!(".incoming-{run}")),
            stop: false.into(),
        });
        // An hour more for pulling the image and waiting for a machine.
        let deadline = request.longest.saturating_add(Duration::from_secs(3600));
        let shape = Shape { image: pods.image, pods: pods.count, jobs: request.jobs, deadline };
        let kubectl = Kubectl::new(&pods.context, &pods.namespace);
        let harvest =
            runtime()?.block_on(async { dispatch(&kubectl, &run, &shape, &work, interrupts()).await });
        let harvest = harvest.inspect_err(|_| {
            let _ = fs::remove_dir_all(&work.incoming);
            let _ = (!existed).then(|| fs::remove_dir(&store));
        })?;
        let records = merge::copy_runs(&harvest.sources, &store)
            .map_err(|error| error.context(format!("the runs remain in {}", work.incoming.display())))?;
        let _ = fs::remove_dir_all(&work.incoming);
        let merged = Merged::new(work.campaign.clone(), records, &harvest.causes, &store);
        if request.json {
            merged.print_documents()?;
        } else {
            merged.print();
        }
        Ok(merged.publish(&store))
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct WorkerArgs {
    /// Only keep the pod alive while its shard runs
    #[arg(long)]
    hold: bool,
}

pub(super) fn work(args: WorkerArgs) -> Result<u8, Failure> {
    if args.hold { worker::hold() } else { worker::serve() }?;
    Ok(exit::VALID)
}
