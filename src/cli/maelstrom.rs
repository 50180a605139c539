//! The flags of `maelstrom test` that are not plain aliases of `run`'s own.

use super::batch::quoted;
use crate::{
    diagnostic::{Diagnostic, notice},
    scenario::{NemesisSection, TestFile},
    systems::maelstrom::{
        settings::{Distribution, Topology},
        test as maelstrom,
    },
};
use nemesis::Span;
use serde_json::{Value as Json, json};

#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = super::heading::MAELSTROM)]
pub(super) struct MaelstromFlags {
    /// The mean latency of messages between nodes and to services [default: 0]
    #[arg(long, value_name = "MILLIS", value_parser = milliseconds)]
    latency: Option<u64>,
    /// The distribution of that latency [default: constant]
    #[arg(long, value_name = "TYPE")]
    latency_dist: Option<Distribution>,
    /// The topology that is sent to broadcast nodes [default: grid]
    #[arg(long)]
    topology: Option<Topology>,
    /// The fraction of operations that must succeed, or `total`; exit code 3 if fewer do
    #[arg(long, value_name = "FRACTION")]
    availability: Option<String>,
    /// The mean duration of a fault, and of the pause before it
    #[arg(long, value_name = "SECONDS", hide_short_help = true, help_heading = super::heading::LOAD)]
    nemesis_interval: Option<Span>,
    /// The maximum number of micro-operations in a transaction [default: 4]
    #[arg(long, value_name = "N")]
    max_txn_length: Option<u32>,
    /// Retire a key after this many operations, reads included
    #[arg(long, value_name = "N", hide_short_help = true, help_heading = super::heading::LOAD)]
    max_writes_per_key: Option<u32>,
    /// Print what nodes write to standard error, besides keeping it in their logs
    #[arg(long)]
    log_stderr: bool,
    /// Print the messages that nodes send
    #[arg(long)]
    log_net_send: bool,
    /// Print the messages that nodes receive
    #[arg(long)]
    log_net_recv: bool,
    /// Arguments for the node's program
    #[arg(last = true, value_name = "NODE_ARGS")]
    node_args: Vec<String>,
    #[arg(long, hide = true)]
    no_ssh: bool,
    #[arg(long, short = 'n', hide = true, alias = "nodes-file")]
    node: Vec<String>,
    #[arg(long, hide = true, aliases = ["password", "ssh-private-key"])]
    username: Vec<String>,
    #[arg(long, hide = true)]
    strict_host_key_checking: bool,
    #[arg(long, hide = true)]
    leave_db_running: bool,
    #[arg(long, hide = true)]
    logging_json: bool,
}

fn milliseconds(text: &str) -> Result<u64, &'static str> {
    text.strip_suffix("ms").unwrap_or(text).parse().map_err(|_| "write whole milliseconds, such as 100")
}

/// The value of `--nodes`: a number, or a list such as `n1,n2,n3` as in Maelstrom's tutorial.
pub(super) fn node_count(text: &str) -> Result<u32, String> {
    if !text.split(',').all(|name| name.strip_prefix('n').is_some_and(|number| number.parse::<u32>().is_ok()))
    {
        return text.parse().map_err(|_| "write the number of nodes, such as 5".to_owned());
    }
    let count = text.split(',').count() as u32;
    notice(format!("`--nodes {text}` is taken as `--node-count {count}`: the names of nodes are fixed"));
    Ok(count)
}

impl MaelstromFlags {
    /// Applies these flags, after all others.
    pub(super) fn apply(&self, test: &mut TestFile) -> Result<(), Diagnostic> {
        test.set("workload.ops-per-key", self.max_writes_per_key, |s| &mut s.workload.ops_per_key);
        self.refuse_unsupported(test)
            .and_then(|()| self.apply_settings(test))
            .and_then(|()| self.apply_interval(test))
            .map_err(Diagnostic::plain)
    }

    fn refuse_unsupported(&self, test: &TestFile) -> Result<(), String> {
        let ssh = !self.username.is_empty() || self.strict_host_key_checking;
        let other_system = !maelstrom::applies(&test.scenario);
        let refusals = [
            (
                !self.node.is_empty(),
                "`--node` and `--nodes-file` are not supported: the names of nodes are fixed; use `--node-count`",
            ),
            (
                ssh,
                "Jepsen's SSH flags are not supported: `--on ssh` uses your SSH configuration; a database login is `--set user=… --set password=…`",
            ),
            (self.leave_db_running, "`--leave-db-running` is not supported: nodes always end with their run"),
            (self.logging_json, "`--logging-json` is not supported: `--json` prints the results as JSON"),
            (
                self.no_ssh && other_system,
                "`--no-ssh` is for Maelstrom nodes; `--on` says where other nodes run",
            ),
            (
                !self.node_args.is_empty() && other_system,
                "arguments after `--` are for a Maelstrom node (`--bin`)",
            ),
        ];
        refusals.into_iter().find(|(given, _)| *given).map_or(Ok(()), |(_, why)| Err(why.to_owned()))
    }

    fn apply_settings(&self, test: &mut TestFile) -> Result<(), String> {
        let fraction = |text: &String| {
            text.parse::<f64>().ok().filter(|share| share.is_finite()).map_or(json!(text), Json::from)
        };
        let bin =
            maelstrom::settings(&test.scenario).filter(|_| !self.node_args.is_empty()).map(|settings| {
                self.node_args
                    .iter()
                    .fold(settings.bin, |command, argument| format!("{command} {}", quoted(argument)))
            });
        let settings = [
            ("bin", json!(bin)),
            ("latency", json!(self.latency)),
            ("latency-dist", json!(self.latency_dist)),
            ("topology", json!(self.topology)),
            ("availability", json!(self.availability.as_ref().map(fraction))),
            ("max-txn-length", json!(self.max_txn_length)),
            ("log-stderr", json!(self.log_stderr)),
            ("log-net-send", json!(self.log_net_send)),
            ("log-net-recv", json!(self.log_net_recv)),
        ];
        let applies = maelstrom::applies(&test.scenario);
        let system = &mut test.scenario.system;
        for (name, value) in settings.into_iter().filter(|(_, value)| !value.is_null() && *value != false) {
            if !applies {
                let hint =
                    if name == "latency" { "; put `links: {delay: 100ms}` in a fault plan" } else { "" };
                return Err(format!("`--{name}` is for Maelstrom nodes, and this is {}{hint}", system.name));
            }
            system.set(&workloads::Config::new().with(name, value))?;
        }
        Ok(())
    }

    fn apply_interval(&self, test: &mut TestFile) -> Result<(), String> {
        let Some(interval) = self.nemesis_interval else { return Ok(()) };
        if interval.is_zero() {
            return Err("`--nemesis-interval` must be more than 0".to_owned());
        }
        let mut plan = test.finish().map_err(|error| error.to_string())?.plan()?;
        if plan.lanes.is_empty() {
            return Err("`--nemesis-interval` needs random faults, such as `--nemesis partition`".to_owned());
        }
        for lane in &mut plan.lanes {
            [lane.every, lane.lasts] = [maelstrom::around(interval.0); 2];
        }
        test.set("nemesis", Some(NemesisSection::of(&plan)), |s| &mut s.nemesis);
        Ok(())
    }
}
