//! A run on real nodes: gets a cluster, runs the plan on it, and completes the record.

use super::{
    Options, Refused, blueprint, conclude, defendant, expiry, images, program, replay, reworded,
    standby::{self, Cluster, Standby},
    trial, warn,
};
use crate::{
    adapter::{Adapter, guarded::Guarded},
    analysis::judge::Results,
    diagnostic::notice,
    runner::{
        clock::Clock,
        doubt::{Cause, Doubt},
        image::ImageRun,
        journal::{Book, Journal},
        logs,
        notes::Notes,
        options::RunOptions,
        progress::Progress,
        record::Record,
        run::{self, Earlier, Tenancy, Trial},
    },
    scenario::{existing, plan::RunPlan, system::Prepared},
    warning::Warning,
};
use anyhow::{Context, Result, anyhow};
use checkers::Header;
use hosts::store::Store;
use nemesis::{Capability, Tap, Tripwire};
use std::sync::Arc;

/// A run that has its directory.
pub(super) struct Run<'a> {
    pub(super) plan: RunPlan,
    pub(super) image: Option<ImageRun>,
    pub(super) store: Store,
    pub(super) started: String,
    pub(super) options: &'a Options,
    pub(super) of_run: &'a RunOptions,
}

impl Run<'_> {
    pub(super) async fn carry_out(self, prepared: Prepared, standby: Option<&Standby>) -> Result<Results> {
        let (plan, store, options, of_run) = (&self.plan, &self.store, self.options, self.of_run);
        warn(plan, options);
        let progress = Progress::new(options.quiet, &store.file("tribunal.log"));
        let (test, with) = (plan.scenario.clone(), options.clone());
        let program = tokio::task::spawn_blocking(move || program(&test, &with)).await??;
        let version = program.as_ref().and_then(|program| program.version.as_deref());
        let wrong_version =
            plan.scenario.context.exhibit.and_then(|exhibit| exhibit.version_warning(version));
        wrong_version.iter().cloned().for_each(notice);
        let scrubber = store.scrubber();
        let fired = of_run.fired_points.clone().unwrap_or_default();
        let reads = plan.faults.triggers().any(nemesis::Trigger::traps_reads);
        let tripwire = plan.faults.traps_files().then(|| Arc::new(Tripwire::new(fired).with_reads(reads)));
        let kept = if let Some(standby) = standby { standby.take(plan, of_run).await? } else { None };
        let standby = standby.filter(|standby| standby.is_eligible(plan, of_run));
        let (cluster, tenancy) = match (kept, standby) {
            (Some(kept), _) => (Some(kept), Tenancy::Later),
            (None, Some(_)) => (self.new_shared_cluster(prepared, &progress).await?, Tenancy::First),
            (None, None) => (
                self.new_cluster(prepared, store.clone(), tripwire.clone(), &[], &progress).await?,
                Tenancy::Sole,
            ),
        };
        let Run { plan, image, store, started, .. } = self;
        let Some(mut cluster) = cluster else {
            // An empty history is judged like any other.
            let nodes = plan.nodes.iter().map(ToString::to_string).collect();
            let header = Header::new(plan.scenario.name.clone(), plan.seed, started, nodes);
            Journal::open(&Book::File(store.file("history.jsonl")), &header, Clock::start(), None)?
                .1
                .close()?;
            return conclude(
                plan,
                store,
                Record { interrupted: true, program, ..Record::default() },
                Notes::default(),
                of_run.clone(),
                &progress,
            )
            .await;
        };
        let usual = trial(plan, cluster.adapter.clone(), cluster.nodes.clone(), &store, started, options);
        let mut trial = Trial {
            hooks: cluster.hooks.clone(),
            tripwire,
            image,
            tenancy,
            earlier: cluster.earlier.clone(),
            options: of_run.clone(),
            ..usual
        };
        // The first reuse shows whether a declared model also holds for other keys, beside earlier data.
        trial.options.trusts_mapping &=
            trial.earlier.runs != 1 || trial.plan.scenario.own_operations().is_none();
        trial.hooks.stored_in(&cluster.home);
        trial.hooks.runs_on(&cluster.nodes);
        if let Some(log) = trial.hooks.client_log() {
            log.get_or_init(|| cluster.home.file("clients.log"));
            trial.logs.push(store.file("clients.log"));
        }
        let results = async {
            let mut record = record(&trial, &mut cluster, &store, &progress).await?;
            record.program = program;
            wrong_version.into_iter().for_each(|it| trial.warn(Warning::information(it)));
            let mut plan = trial.plan.clone();
            if let Some(paced) = &record.paced {
                plan.restate(paced);
            }
            plan.schedule.steps.append(&mut trial.notes.lock().retries);
            if !record.stopped_early {
                plan.note_spared_nodes(&trial.notes.lock().stand_ins);
            }
            let is_adapted = trial.notes.lock().adapted.as_ref().is_some_and(|adapted| plan.adapt(adapted));
            let is_restated = of_run.pacing.is_some() || is_adapted;
            // A test with rounds repeats its run better than the resulting times would.
            let repeatable = if is_restated { &plan.scenario } else { &trial.plan.scenario };
            if is_restated {
                store.write("test.yaml", repeatable.in_full("")?)?;
            }
            if let Some(hang) = &mut record.hang {
                if !of_run.skips_replay {
                    replay::confirm(hang, repeatable, &store, options, &progress).await;
                }
                hang.unconfirmed().into_iter().for_each(|doubt| trial.doubt(doubt));
            }
            expiry::examine(&trial, &record, &store, options, &progress).await;
            tokio::task::spawn_blocking(|| drop(scrubber)).await?;
            conclude(plan, store.clone(), record, trial.take_notes(), of_run.clone(), &progress).await
        };
        let results = results.await;
        let Some(standby) = standby else { return results };
        if results.as_ref().is_ok_and(|results| standby::is_healthy(&trial.plan.scenario, results)) {
            standby.keep(trial.plan, cluster).await;
        } else if tenancy == Tenancy::Later
            && let Err(error) = &results
            && error.is::<Refused>()
        {
            // The test has run on a reused cluster before, so this is no mistake in the test.
            if trial.earlier.runs > 1 {
                cluster.end(Some(&store)).await;
                return Err(anyhow!("{error:#}").context(standby::OnReusedCluster));
            }
            standby.reject(&trial.plan.scenario, cluster).await;
            let _ = hosts::store::remove_tree(store.folder());
            return Err(standby::NeedsNewCluster.into());
        } else {
            cluster.end(Some(&store)).await;
        }
        if tenancy == Tenancy::Later { results.context(standby::OnReusedCluster) } else { results }
    }

    /// [`Run::new_cluster`] for one that later runs may use too.
    async fn new_shared_cluster(&self, prepared: Prepared, progress: &Progress) -> Result<Option<Cluster>> {
        let (home, needs) = (standby::home(&self.options.store)?, standby::capabilities(&self.plan.scenario));
        self.new_cluster(prepared, home.clone(), None, needs, progress).await.map_err(|error| {
            // The error matters more than its logs.
            let _ = standby::copy_other_logs(&home, &self.store);
            reworded(error, |message| standby::relocated(message, &home, &self.store))
        })
    }

    /// A cluster whose nodes are not started yet. `None` if the run was interrupted first.
    async fn new_cluster(
        &self,
        Prepared { adapter, hooks }: Prepared,
        home: Store,
        tripwire: Option<Arc<Tripwire>>,
        later_needs: &[Capability],
        progress: &Progress,
    ) -> Result<Option<Cluster>> {
        let (plan, test) = (&self.plan, &self.plan.scenario);
        let _watch = hosts::secrets::watchdog::Watch::new(home.folder());
        let needs_prefix = test.system.is_bundled() && test.may_hold_user_data();
        let guarded = Arc::new(
            Guarded::new(adapter)
                .starting_in(test.node_directory())
                .with_key_prefix(needs_prefix.then(existing::key_prefix)),
        );
        let adapter: Arc<dyn Adapter> = guarded.clone();
        let around = blueprint(plan, &adapter, &home, self.options)?.map(|mut around| {
            around.needs.extend(later_needs.iter().copied());
            around.with_tripwire(tripwire).with_tap(tap(plan, self.of_run))
        });
        let around = match (around, &self.image) {
            (Some(around), Some(image)) => Some(images::place(image, around).await?),
            (around, _) => around,
        };
        if let Some(around) = &around {
            // Whatever is made from here on carries this name.
            progress.phase(&format!("preparing run {} on {}", around.run, test.cluster.on));
        }
        let is_interrupted = || *self.options.interrupt.borrow();
        let nodes = if is_interrupted() {
            None
        } else {
            Some(defendant(test.cluster.on, around, adapter, plan).await)
        };
        let nodes = nodes.filter(|it| it.is_ok() || !is_interrupted()).transpose()?;
        let (earlier, scanned, beginnings) = Default::default();
        Ok(nodes.map(|nodes| Cluster {
            nodes,
            adapter: guarded,
            hooks,
            home,
            _watch,
            earlier,
            scanned,
            beginnings,
        }))
    }
}

/// What reads the messages between the nodes, if the run needs that.
fn tap(plan: &RunPlan, options: &RunOptions) -> Option<Arc<Tap>> {
    let test = &plan.scenario;
    let of_role =
        |role: hosts::Role| role.node_names().into_iter().map(move |node| (node, role.name.clone()));
    let roles = test.roles().into_iter().flat_map(of_role).collect();
    let fired = options.fired_points.clone().unwrap_or_default();
    options
        .needs_tap(plan)
        .then(|| Arc::new(Tap::new(fired, roles).with_statuses(test.system.definition().error_statuses())))
}

/// Makes the run, and scans the nodes' logs.
async fn record(trial: &Trial, cluster: &mut Cluster, store: &Store, progress: &Progress) -> Result<Record> {
    let shared_logs = if trial.tenancy == Tenancy::Sole { &[] } else { &trial.logs[..] };
    cluster.link_logs(store, shared_logs).context("cannot link to the nodes' logs")?;
    let record = run::run(trial, progress).await;
    cluster.copy_logs(store, shared_logs).context("cannot copy the nodes' logs")?;
    let relocated = |message: &str| standby::relocated(message, &cluster.home, store);
    let (record, test) = (record.map_err(|error| reworded(error, relocated))?, &trial.plan.scenario);
    cluster.earlier = {
        let Notes { doubts, harmless_lines, healed_at, samples, keys, preload_sample, .. } =
            &mut *trial.notes.lock();
        doubts.iter_mut().for_each(|doubt| doubt.message = relocated(&doubt.message));
        Earlier {
            runs: trial.earlier.runs + 1,
            set_up_ns: record.set_up_ns,
            harmless_lines: harmless_lines.clone(),
            healed_at: healed_at.or(trial.earlier.healed_at),
            oldest_samples: if trial.earlier.runs == 0 {
                samples.len()
            } else {
                trial.earlier.oldest_samples
            },
            samples: std::mem::take(samples),
            preload_sample: preload_sample.take().or(trial.earlier.preload_sample.clone()),
            first_keys: if trial.earlier.runs == 0 { keys.clone() } else { trial.earlier.first_keys.clone() },
        }
    };
    cluster.adapter.trouble().into_iter().for_each(|why| trial.doubt(Doubt::new(Cause::Tester, why)));
    if !trial.adapter.ports().is_empty() {
        let nodes: Vec<String> = trial.plan.nodes.iter().map(ToString::to_string).collect();
        let exits = [record.deliberate_exits.clone(), trial.notes.lock().refusals.clone()].concat();
        let (store, patterns) = (store.clone(), test.logs.clone());
        let quiet = test.profile().logs_may_be_empty;
        cluster.notice_rotation(&store, &nodes);
        let mut scanned = cluster.scanned.clone();
        let looked = move || {
            logs::record_findings(&store, &nodes, &patterns, quiet, &exits, &mut scanned).map(|()| scanned)
        };
        match tokio::task::spawn_blocking(looked).await? {
            Ok(scanned) => cluster.scanned = scanned,
            Err(error) => trial.doubt(Doubt::new(
                Cause::Machine,
                format!("the nodes' logs could not be scanned: {error:#}"),
            )),
        }
    }
    Ok(record)
}
