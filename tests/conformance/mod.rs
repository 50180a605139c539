//! Faults do what their reports say: every built-in server, under every fault that applies to it, on
//! `process` and `netns`. Needs root and the packages of `.ci/setup --hosts`.
//!
//! ```console
//! $ cargo test --workspace --test slow conformance:: -- --test-threads 1 --nocapture
//! ```
//! `.ci/run` leaves the module `full` to its nightly stage.
#![cfg(target_os = "linux")]

mod bench;
mod faults;
mod observe;
mod runs;

use crate::common;
use bench::{Bench, Host};

/// Starts three nodes, checks the selected faults in turn, and checks that teardown leaves nothing.
fn conform(system: &'static str, host: Host, selected: fn(&faults::Case) -> bool) {
    if !bench::available(system) {
        return;
    }
    let cases: Vec<_> = faults::CASES.iter().filter(|case| selected(case)).collect();
    let bench = Bench::start(system, host, cases.iter().flat_map(|case| case.plan("n1").needs()).collect());
    for case in cases {
        faults::check(&bench, case);
    }
    bench.finish();
}

macro_rules! matrix {
    ($($system:ident $(: $quick:ident)?),*) => {
        mod quick {
            $($(#[test]
            fn $system() {
                crate::conformance::conform(stringify!($system), crate::conformance::Host::$quick, |case| case.quick);
            })?)*
        }
        mod full {
            $(mod $system {
                #[test]
                fn process() {
                    crate::conformance::conform(stringify!($system), crate::conformance::Host::Process, |_| true);
                }
                #[test]
                fn netns() {
                    crate::conformance::conform(stringify!($system), crate::conformance::Host::Netns, |_| true);
                }
            })*
        }
    };
}

matrix!(etcd: Netns, nats, postgres: Process, redis, zookeeper);
