//! A limit on a server's data that a run shares with the user, and how much of it the run leaves free. Pure.

use crate::adapter::readiness::NotReady;
use std::time::Duration;

const MIB: u64 = 1 << 20;
/// The bytes per second with which a load is assumed to fill a server at most.
const FASTEST_GROWTH: u64 = 128 * MIB;

pub(crate) struct Space {
    /// The server's name for the limit.
    pub(crate) setting: &'static str,
    pub(crate) limit: u64,
    pub(crate) used: u64,
    /// The policy by which the server deletes keys at the limit. Without one, it rejects writes.
    pub(crate) eviction: Option<String>,
}

impl Space {
    fn free(&self) -> u64 {
        self.limit.saturating_sub(self.used)
    }

    fn reserve(&self) -> u64 {
        match self.eviction {
            // An evicted key is gone for good, so the margin is wider.
            Some(_) => 128 * MIB,
            None => (self.limit / 4).clamp(MIB, 64 * MIB),
        }
    }

    /// The refusal to write any more, if too little is free.
    pub(crate) fn shortage(&self) -> Option<NotReady> {
        (self.free() < self.reserve()).then(|| {
            let [free, limit, reserve] = [self.free(), self.limit, self.reserve()].map(|bytes| bytes as f64 / MIB as f64);
            let consequence = match &self.eviction {
                Some(policy) => format!("evicts your keys ({policy})"),
                None => "rejects your writes too".to_owned(),
            };
            NotReady::side_effect(
                &format!(
                    "only {free:.1} of the {limit:.1} MiB of `{}` are free, and at that limit the server {consequence}",
                    self.setting
                ),
                &format!("use another server, or raise the limit so that more than {reserve:.1} MiB stay free"),
            )
        })
    }

    /// How long a load may go on before the server is asked again.
    pub(crate) fn next_check(&self) -> Duration {
        Duration::from_secs_f64((self.free() as f64 / FASTEST_GROWTH as f64).clamp(0.02, 5.0))
    }
}
