//! The settings of the system `maelstrom`, which correspond to Maelstrom's flags.

use rand::{Rng, RngExt};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::time::Duration;

/// Whether a workload has a single value that nodes replicate in the background.
pub(crate) fn is_gossip(workload: &str) -> bool {
    matches!(workload, "broadcast" | "g-set" | "pn-counter" | "g-counter")
}

/// `system.settings`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Settings {
    pub(crate) bin: String,
    /// The mean latency of messages that involve no client, in milliseconds.
    pub(crate) latency: u64,
    pub(crate) latency_dist: Distribution,
    pub(crate) topology: Topology,
    /// `total`, a fraction, or null.
    pub(crate) availability: Json,
    pub(crate) max_txn_length: u32,
    pub(crate) log_stderr: bool,
    pub(crate) log_net_send: bool,
    pub(crate) log_net_recv: bool,
}

impl Settings {
    /// The fraction of operations that must succeed.
    pub(crate) fn required_availability(&self) -> Option<f64> {
        if self.availability == "total" { Some(1.0) } else { self.availability.as_f64() }
    }

    /// Draws the latency of one message.
    pub(super) fn draw_latency(&self, rng: &mut impl Rng) -> Duration {
        Duration::from_millis(self.latency).mul_f64(match self.latency_dist {
            Distribution::Constant => 1.0,
            Distribution::Uniform => 2.0 * rng.random::<f64>(),
            Distribution::Exponential => -(1.0 - rng.random::<f64>()).ln(),
        })
    }
}

/// How latencies are spread around their mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Distribution {
    #[default]
    Constant,
    Uniform,
    Exponential,
}

/// Which nodes the `topology` message calls neighbours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Topology {
    #[default]
    Grid,
    Line,
    Total,
    #[serde(alias = "tree")]
    #[value(alias = "tree")]
    Tree2,
    Tree3,
    Tree4,
}

impl Topology {
    /// The neighbours of `node` among `count` nodes.
    pub(super) fn neighbours(self, node: usize, count: usize) -> impl Iterator<Item = usize> {
        let width = (count - 1).isqrt() + 1;
        let linked = move |low: usize, high: usize| match self {
            Topology::Grid => high - low == width || high - low == 1 && !high.is_multiple_of(width),
            Topology::Line => high - low == 1,
            Topology::Total => true,
            Topology::Tree2 => (high - 1) / 2 == low,
            Topology::Tree3 => (high - 1) / 3 == low,
            Topology::Tree4 => (high - 1) / 4 == low,
        };
        (0..count).filter(move |other| *other != node && linked(node.min(*other), node.max(*other)))
    }
}

/// What the line of each node is told about its run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Environment {
    pub(crate) settings: Settings,
    /// Whether nodes get a `topology` message.
    pub(crate) sends_topology: bool,
    /// Whether the run has faults or shaped links. Messages then pass through the proxies, and idle
    /// links carry heartbeats, by which a fault on them can be observed.
    pub(crate) has_faults: bool,
    /// The longest delay that the fault plan gives a link.
    pub(crate) link_delay: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;

    #[test]
    fn topologies_have_their_shapes() {
        let all = |topology: Topology, count| {
            format!(
                "{:?}",
                (0..count).map(|node| topology.neighbours(node, count).collect()).collect::<Vec<Vec<_>>>()
            )
        };
        assert_eq!(all(Topology::Grid, 1), "[[]]");
        assert_eq!(all(Topology::Grid, 5), "[[1, 3], [0, 2, 4], [1], [0, 4], [1, 3]]");
        assert!(Topology::Grid.neighbours(12, 25).eq([7, 11, 13, 17]));
        assert_eq!(all(Topology::Line, 3), "[[1], [0, 2], [1]]");
        assert_eq!(all(Topology::Total, 3), "[[1, 2], [0, 2], [0, 1]]");
        assert_eq!(all(Topology::Tree2, 4), "[[1, 2], [0, 3], [0], [1]]");
        assert!(Topology::Tree4.neighbours(1, 25).eq([0, 5, 6, 7, 8]));
    }

    #[test]
    fn every_distribution_has_the_requested_mean() {
        use Distribution::{Constant, Exponential, Uniform};
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        for (latency_dist, longest) in [(Constant, 100..101), (Uniform, 190..201), (Exponential, 500..5000)] {
            let settings = Settings { latency: 100, latency_dist, ..Settings::default() };
            let drawn: Vec<_> = (0..10_000).map(|_| settings.draw_latency(&mut rng).as_millis()).collect();
            assert!((96..104).contains(&(drawn.iter().sum::<u128>() / 10_000)), "{latency_dist:?}");
            assert!(longest.contains(drawn.iter().max().unwrap()), "{latency_dist:?}");
        }
    }
}
