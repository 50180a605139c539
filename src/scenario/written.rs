//! A test file as it is written: a [`Scenario`] with its extensions in their sections.

mod cluster;

use super::{Bounds, Load, LogsSpec, Matrix, NemesisSpec, Objectives, Scenario, SystemSpec};
use cluster::Cluster;
use serde::{Deserialize, Serialize};
use workloads::Section;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "a test")]
pub(super) struct Written {
    name: String,
    doc: String,
    workload: Section,
    #[serde(serialize_with = "SystemSpec::write_section", deserialize_with = "SystemSpec::read_section")]
    system: SystemSpec,
    cluster: Cluster,
    load: Load,
    nemesis: NemesisSpec,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    drawn_plan: bool,
    #[serde(skip_serializing_if = "Objectives::is_none")]
    objectives: Objectives,
    #[serde(skip_serializing_if = "Matrix::is_empty")]
    matrix: Matrix,
    fail_fast: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    online: bool,
    #[serde(skip_serializing_if = "LogsSpec::is_default")]
    logs: LogsSpec,
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<u64>,
    bounds: Bounds,
    #[serde(skip_serializing_if = "Option::is_none")]
    working_directory: Option<std::path::PathBuf>,
}

impl From<Written> for Scenario {
    fn from(written: Written) -> Self {
        let Written {
            workload,
            mut system,
            name,
            doc,
            cluster,
            load,
            nemesis,
            drawn_plan,
            objectives,
            matrix,
            fail_fast,
            online,
            logs,
            seed,
            bounds,
            working_directory,
        } = written;
        let (workload, extras) = workload.split();
        system.extensions.declared = super::operations::compile(&workload.name, &extras);
        system.extensions.workload = extras;
        let (cluster, kubernetes) = cluster.split();
        system.extensions.kubernetes = kubernetes;
        system.extensions.working_directory = working_directory;
        system.extensions.drawn_plan = drawn_plan.then(|| nemesis.clone());
        Scenario {
            workload,
            system,
            name,
            doc,
            cluster,
            load,
            nemesis,
            objectives,
            matrix,
            fail_fast,
            online,
            logs,
            seed,
            bounds,
        }
    }
}

impl From<Scenario> for Written {
    fn from(scenario: Scenario) -> Self {
        let mut extras = scenario.extras().clone();
        // So that a program without these checkers refuses the test.
        extras.checkers = scenario.extra_checkers();
        let (cluster, drawn_plan) = (Cluster::of(&scenario), scenario.has_drawn_plan());
        let Scenario {
            workload,
            system,
            name,
            doc,
            cluster: _,
            load,
            nemesis,
            objectives,
            matrix,
            fail_fast,
            online,
            logs,
            seed,
            bounds,
        } = scenario;
        Written {
            working_directory: system.extensions.working_directory.clone(),
            workload: Section::new(workload, extras),
            drawn_plan,
            system,
            name,
            doc,
            cluster,
            load,
            nemesis,
            objectives,
            matrix,
            fail_fast,
            online,
            logs,
            seed,
            bounds,
        }
    }
}
