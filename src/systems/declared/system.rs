//! A declared system as a [`Definition`]. The built-in servers and Maelstrom nodes are declared too.

use super::{Declared, DeclaredAdapter, connection::Origin, mapping::Mapping, question::Question};
use crate::{
    adapter::{
        Adapter, Node, Program, client_number,
        hooks::{MappingCheck, RunHooks},
        life_cycle::{Action, AgreementProbe, LifeCycle},
    },
    fault::Fault,
    scenario::{
        Environment, Test,
        system::{Data, Definition, Given, Prepared, Profile, RunContext},
    },
    systems::maelstrom::test as maelstrom,
    time,
    warning::Warning,
};
use checkers::ReadMode;
use futures_util::future::join_all;
use hosts::{Role, TestedCluster};
use nemesis::{FaultKind, NodeName};
use serde_json::Value as Json;
use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};
use workloads::{Config, ConfigError, Generator};

/// How long a client tries to log in before the run goes on without that.
const LOGIN_PATIENCE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

impl Definition for Declared {
    fn name(&self) -> &str {
        &self.name
    }

    fn doc(&self) -> &str {
        &self.doc
    }

    fn settings(&self) -> Config {
        let unset = self.connection_settings().iter().map(|name| ((*name).to_owned(), Json::Null));
        let unset = unset.chain(self.mentioned_settings().into_iter().map(|name| (name, Json::Null)));
        unset.chain((*self.settings).clone()).collect()
    }

    fn with_settings(&self, settings: &Config) -> Result<Arc<dyn Definition>, ConfigError> {
        let mut changed = self.clone();
        for (name, value) in
            settings.iter().filter(|(name, value)| self.settings.get(*name).unwrap_or(&Json::Null) != *value)
        {
            changed.set(name, value.clone()).map_err(ConfigError::Unsupported)?;
        }
        Ok(Arc::new(changed))
    }

    fn validate(&self, test: &Test) -> Result<(), ConfigError> {
        let mistake = self
            .wrong_embedded_cluster(test)
            .or_else(|| self.wrong_in(test))
            .or_else(|| self.unknown_operation(test))
            .or_else(|| self.mistake_with(test.cluster.nodes, test.is_deployed()))
            .or_else(|| self.wrong_sharing(test))
            .or_else(|| self.unused_statements(test))
            .or_else(|| self.unused_consent(test))
            .or_else(|| self.unreadable_log())
            .or_else(|| self.wrong_agreement())
            .or_else(|| self.wrong_members(test))
            .or_else(|| maelstrom::mistake(test));
        mistake.map_or(Ok(()), |why| Err(ConfigError::Unsupported(why)))
    }

    fn apply_defaults(&self, test: &mut Test, given: &Given<'_>) {
        let mut this = self.clone();
        if test.own_operations().is_some() {
            this.yield_to_operations(&test.all_operations());
            this.assume_operations(&test.all_operations());
            test.system.edit(|declared: &mut Declared| declared.clone_from(&this));
        }
        test.system
            .edit::<Declared, _>(|declared| declared.locate_certificates(&|path| given.0.locate(path)));
        test.system
            .edit::<Declared, _>(|declared| declared.locate_imports(&|path| given.0.locate_directory(path)));
        // An error is reported by validation.
        if let Ok(Some(system)) = this.with_services(test) {
            let scaled =
                test.cluster.services.len() == 1 && this.roles.is_empty() && given.contains("cluster.nodes");
            test.system.edit::<Declared, _>(|declared| {
                declared.adopt_roles(system, scaled.then_some(test.cluster.nodes))
            });
            test.cluster.services.clear();
            if this.roles.is_empty() {
                test.cluster.nodes = test.roles().iter().map(|role| role.nodes).sum();
            }
        }
        let here = matches!(test.cluster.on, Environment::Process | Environment::Netns);
        test.system.edit::<Declared, _>(|declared| declared.locate_files(here, &|word| given.0.locate(word)));
        let running = this.addresses().len() as u32;
        if running > 0 && !given.contains("cluster.nodes") {
            test.cluster.nodes = running;
        }
        this.apply_embedded_defaults(test, given);
        this.apply_sql_defaults(test, given);
        let workload = &test.workload;
        let declaration = workload
            .operations
            .as_ref()
            .map(|all| serde_json::json!([all, workload.initial]).to_string().into());
        test.system.edit::<Declared, _>(|declared| declared.declaration = declaration);
        let mut writes = test.own_operations().map_or(vec![], |_| test.all_operations());
        writes.retain(|f| test.own_operations().is_some_and(|own| !own.is_final_read(f)));
        let writes = Vec::from_iter(writes.into_iter().map(str::to_owned));
        test.system.edit::<Declared, _>(|declared| declared.declared_writes = writes);
        let origin = Origin::of(test);
        test.system.edit::<Declared, _>(|declared| declared.origin = origin);
        test.ignore_removal_noise();
        maelstrom::apply_defaults(test, given.0);
    }

    fn roles(&self) -> Vec<Role> {
        self.layout()
    }

    fn workers(&self) -> Vec<nemesis::NodeName> {
        let roles = self.layout().into_iter().zip(&self.roles.0);
        roles
            .filter(|(_, (_, spec))| self.ports_of(spec).is_empty())
            .flat_map(|(role, _)| role.node_names())
            .collect()
    }

    fn faults(&self, run: &RunContext) -> Vec<Arc<dyn Fault>> {
        self.command_faults(&run.name)
    }

    fn validate_restart(&self, node: &NodeName, settings: &Config) -> Result<(), ConfigError> {
        self.view_of(node).reconfigured(settings).map(drop).map_err(ConfigError::Unsupported)
    }

    fn deployment_mistake(&self, test: &Test) -> Option<String> {
        self.with_services(test).err().or_else(|| self.wrong_roles())
    }

    fn claims(&self) -> Option<String> {
        Declared::claims(self)?.ok()
    }

    fn failover(&self) -> Duration {
        self.failover.0
    }

    fn tolerates(&self, fault: FaultKind, _: &Test) -> Result<(), ConfigError> {
        match self.tolerates.as_ref().is_none_or(|all| all.iter().any(|name| name == fault.name())) {
            true => Ok(()),
            false => Err(ConfigError::Unsupported("it is not among those in `tolerates`".to_owned())),
        }
    }

    fn explored_faults(&self, _: &Test) -> Option<Vec<String>> {
        self.tolerates.clone()
    }

    fn life_cycle(&self) -> LifeCycle {
        self.own_life_cycle()
    }

    fn max_damaged_nodes(&self, _: &Test) -> usize {
        self.max_damaged_nodes
    }

    fn warnings(&self, test: &Test) -> Vec<Warning> {
        let mut all =
            test.plan().map(|plan| self.caveats(&plan, test.node_names().len())).unwrap_or_default();
        let starts = |part: &Declared| {
            !(part.start.is_empty() && part.before.is_empty() && part.files.is_empty() && part.env.is_empty())
                || part.user.is_some()
        };
        // A warning, so that one file serves for new pods and for existing ones.
        if test.is_attached() && self.built_in().is_none() && self.parts().iter().any(starts) {
            all.push(Warning::information(
                "the pods exist already, so `start`, `before`, `files`, `env` and `user` are not applied",
            ));
        }
        all.extend(crate::scenario::triggers::status_warnings(test).into_iter().map(Warning::less_coverage));
        all.extend(self.unused_reads(test).map(Warning::less_coverage));
        all
    }

    fn adapter(&self, run: &RunContext) -> Arc<dyn Adapter> {
        Arc::new(DeclaredAdapter::new(self.clone(), run.name.clone(), None))
    }

    fn profile(&self, test: &Test) -> Profile {
        Profile {
            stretches_faults: !self.speaker().is_some_and(|speaker| speaker.is_for_learning())
                && (self.roles.is_empty() || self.has_leader_probe()),
            needs_overlap: maelstrom::needs_overlap(test),
            data: match self.speaker() {
                _ if !self.addresses().is_empty() => Data::Persistent,
                Some(_) if self.sql.replaced_data_statements().is_empty() => Data::Fresh,
                Some(_) if self.built_in().is_some_and(|system| system.start == self.start) => Data::Fresh,
                // A user's nodes may keep data outside their data directories.
                _ => Data::Unknown,
            },
            any_workload: self.speaker().is_some_and(|speaker| !speaker.is_for_learning()),
            sends_requests: !self.requests.is_empty() && !self.has_client_program(),
            client_programs: self.has_client_program(),
            init_keeps_values: self.init_requests().iter().any(|request| !request.keep.is_empty()),
            availability: maelstrom::settings(test).and_then(|settings| settings.required_availability()),
            configures_nodes_by_env: self.configures_nodes_by_env(),
            declared_without_leader: !self.has_leader_probe(),
            lacks_leader_probe: self.lacks_leader_probe(),
            // Whatever else starts the servers, such as an operator, may also manage their failover.
            never_elects: self.built_in_speaker().is_some_and(|speaker| speaker.promotion().is_some())
                && self.built_in().is_some_and(|system| system.start == self.start)
                && self.roles.is_empty()
                && test.cluster.compose.is_none()
                && !test.has_existing_nodes(),
            lacks_failover: self.built_in_speaker().is_some_and(|speaker| speaker.lacks_failover()),
            users_may_add_roles: self.built_in_speaker().is_none(),
            has_settled_probes: !self.settled.is_empty(),
            is_library: self.is_library(),
            has_key_prefix: self.speaker().is_some_and(|speaker| !speaker.is_for_learning())
                && self.sql.replaced_data_statements().is_empty(),
            names_no_peers: self.speaker().is_none() && self.roles.is_empty() && !self.names_other_nodes(),
            has_built_in_client: self.speaker().is_some(),
            allows_side_effects: self.allows_side_effects,
            has_records: self.has_records,
            ..Profile::new(&self.name)
        }
    }

    fn program(&self, _: &RunContext) -> Result<Option<Program>, ConfigError> {
        let parts = self.parts();
        Declared::program(parts.iter().find(|part| !part.is_backend()).unwrap_or(self))
            .map_err(ConfigError::Unsupported)
    }

    fn generator(&self, test: &Test) -> Box<dyn Generator> {
        maelstrom::generator(test).unwrap_or_else(|| test.workload().generator(&test.workload.spec()))
    }

    fn unused_keys(&self, test: &Test) -> Vec<(&'static str, &'static str)> {
        let (mode, cluster) = (test.workload.read_mode, &test.cluster);
        let keys = [
            (
                "workload.read-mode",
                mode != ReadMode::Default && !self.passes_mode(mode),
                "this system's reads do not use that `mode`",
            ),
            (
                "objectives.messages-per-operation",
                !maelstrom::applies(test),
                "only the messages of Maelstrom nodes are counted",
            ),
            (
                "cluster.ports",
                cluster.ports.keys().any(|port| !self.has_port(port)),
                "it names a port that is not in the system's `ports`",
            ),
            (
                "system.env",
                test.is_attached() && self.parts().iter().any(|part| !part.env.is_empty()),
                "the pods exist already",
            ),
            (
                "system.path",
                (cluster.on == Environment::Docker || test.kubernetes().is_some()) && self.path.is_some(),
                "containers run the programs of their image",
            ),
        ];
        keys.into_iter().filter_map(|(key, unused, why)| unused.then_some((key, why))).collect()
    }

    fn prepare(&self, test: &Test, run: &RunContext) -> Result<Prepared, ConfigError> {
        // A program may have changed the test since its defaults were applied.
        let system = Declared { origin: Origin::of(test), ..self.clone() };
        let adapter = DeclaredAdapter::new(system, run.name.clone(), None);
        let adapter = Arc::new(adapter.for_run(run.seed, test));
        let hooks: Arc<dyn RunHooks> =
            match maelstrom::prepare(test, &run.name).map_err(ConfigError::Unsupported)? {
                Some(environment) => Arc::new(environment),
                None => adapter.clone(),
            };
        Ok(Prepared { adapter, hooks })
    }

    fn section(&self) -> Option<Result<serde_yaml::Value, serde_yaml::Error>> {
        Some(serde_yaml::to_value(self))
    }

    fn mistake(&self) -> Option<String> {
        Declared::mistake(self)
    }

    fn run_mistake(&self, test: &Test) -> Option<String> {
        let unmapped = test.own_operations().and_then(|all| self.unmapped(all));
        unmapped.or_else(|| self.unsent_argument(test)).or_else(|| self.unread_sql_settings())
    }

    fn passes_key(&self, operation: &str) -> bool {
        Declared::passes_key(self, operation)
    }

    fn changes_object_of_value(&self, operation: &str) -> bool {
        Declared::changes_object_of_value(self, operation)
    }

    fn addresses(&self) -> Vec<&str> {
        Declared::addresses(self)
    }

    fn has_changed_settings(&self) -> bool {
        Declared::has_changed_settings(self)
    }

    fn has_own_claim(&self) -> bool {
        Declared::has_own_claim(self)
    }

    fn with_claim(&self, model: &str) -> Option<Result<Arc<dyn Definition>, String>> {
        let mut changed = self.clone();
        Some(changed.claim(model).map(|()| Arc::new(changed) as _))
    }

    fn with_role_sizes(&self, sizes: &[usize]) -> Option<Arc<dyn Definition>> {
        let mut changed = self.clone();
        changed.resize_roles(sizes);
        Some(Arc::new(changed))
    }

    fn shared_directories(&self, test: &Test) -> Vec<hosts::SharedDirectory> {
        self.sharing(test)
    }

    fn error_statuses(&self) -> nemesis::Statuses {
        self.injectable_statuses()
    }

    fn shares_nothing(&self) -> bool {
        self.runs_only_built_in_commands()
    }

    fn claims_to_share_nothing(&self) -> bool {
        self.shares_nothing
    }

    fn program_files(&self) -> Vec<std::path::PathBuf> {
        self.files_of_commands()
    }

    fn local_commands(&self, test: &Test) -> Vec<Vec<String>> {
        self.sample_commands(test)
    }

    fn only_shares_name(&self) -> bool {
        Declared::only_shares_name(self)
    }

    fn forms(&self) -> Vec<&'static str> {
        self.sql_forms()
    }

    fn with_forms(&self, forms: &[&str]) -> Option<Arc<dyn Definition>> {
        Some(Arc::new(self.with_sql_forms(forms)?))
    }
}

#[async_trait::async_trait]
impl RunHooks for DeclaredAdapter {
    fn manual_start(&self, node: &Node) -> Option<crate::adapter::hooks::ManualStart> {
        self.start_by_hand(node)
    }

    fn on_fault(&self, kind: &str, _: &'static str) {
        self.database.iter().for_each(|database| database.on_fault(kind.to_owned().into()));
    }

    async fn settled(&self, nodes: &[Node]) -> Option<Result<(), String>> {
        if self.spec.settled.is_empty() { None } else { Some(self.ask_settled(nodes).await) }
    }

    async fn act(&self, action: Action, target: &Node) -> Result<(), String> {
        let speaker = self.spec.built_in_speaker().ok_or_else(|| action.unsupported())?;
        speaker.act(action, &self.reached(target, None)?).await.map_err(|why| self.redact(why))
    }

    fn agreement(&self) -> Option<&dyn AgreementProbe> {
        Some(self)
    }

    async fn preload(&self, via: &Node, keys: std::ops::Range<i64>) -> Option<Result<(), String>> {
        let inserted =
            crate::systems::sql::maintenance::insert_rows(&self.reached(via, None).ok()?, keys).await?;
        Some(inserted.map_err(|why| self.redact(why)))
    }

    async fn check_space(&self, nodes: &[Node]) -> Result<Option<String>, String> {
        super::space::check(self, nodes).await
    }

    async fn short_of_space(&self, nodes: &[Node]) -> String {
        super::space::watch(self, nodes).await
    }

    async fn log_in(&self, homes: &[&Node]) {
        let log_in = async |(number, home): (usize, &&Node)| {
            let Ok(question) = client_number::with(number, async { Question::new(self, home) }).await else {
                return;
            };
            let deadline = time::now() + LOGIN_PATIENCE.as_nanos() as u64;
            while self.state.logins.obtain(&question).await.is_err() && time::now() < deadline {
                time::sleep(POLL).await;
            }
        };
        if self.spec.session.is_some() {
            // A wrong password is tried by one client only.
            join_all(homes.iter().enumerate().take(1).map(log_in)).await;
            join_all(homes.iter().enumerate().skip(1).map(log_in)).await;
        }
    }

    async fn rejected(&self) -> String {
        while self.spec.session.is_some() || self.database.is_some() {
            match self.state.logins.mistake(false).or_else(|| self.database.as_ref()?.mistake()) {
                Some(why) => return why,
                None => time::sleep(POLL).await,
            }
        }
        std::future::pending().await
    }

    async fn mistake(&self) -> Option<String> {
        let found = self.state.surplus.found().await.or_else(|| self.state.logins.mistake(true));
        found.or_else(|| self.database.as_ref()?.mistake())
    }

    fn warnings(&self) -> Vec<Warning> {
        let of_logins = self.state.logins.warning().map(Warning::less_coverage);
        of_logins.into_iter().chain(self.database.iter().flat_map(|it| it.warnings())).collect()
    }

    fn unanswered(&self) -> Option<String> {
        self.state.unanswered.explanation().or_else(|| self.state.repeats.unfinished())
    }

    fn doubts(&self) -> Vec<String> {
        let of_server = self.database.as_ref().and_then(|it| it.doubt());
        [self.state.repeats.doubt(), self.state.unanswered.doubt(), of_server].into_iter().flatten().collect()
    }

    fn partial_reads(&self) -> crate::adapter::hooks::PartialReads {
        self.state.repeats.partial_reads()
    }

    async fn clean_up(&self, nodes: &[Node]) -> Option<String> {
        self.database.as_ref()?.clean_up(nodes).await
    }

    fn mapping(&self) -> Option<&dyn MappingCheck> {
        self.spec.speaker().is_none().then_some(&self.state.mapping)
    }

    fn stored_in(&self, store: &hosts::store::Store) {
        self.state.logs.store.get_or_init(|| store.clone());
    }

    fn runs_on(&self, cluster: &Arc<dyn TestedCluster>) {
        self.state.logs.cluster.get_or_init(|| Arc::downgrade(cluster));
    }

    fn client_log(&self) -> Option<&OnceLock<PathBuf>> {
        self.spec.speaker().is_none().then_some(&self.state.client_log)
    }
}

impl MappingCheck for Mapping {
    fn start(&self, workload: &'static str) {
        self.start(workload);
    }

    fn is_confirmed(&self) -> bool {
        self.is_confirmed()
    }

    fn suspicion(&self) -> Option<String> {
        self.suspicion()
    }

    fn unusable(&self) -> Option<String> {
        self.unusable()
    }

    fn missing_key(&self, operations: &[&str]) -> Option<String> {
        self.missing_key(operations)
    }

    fn unclassified_success(&self) -> Option<String> {
        self.unclassified_success()
    }

    fn take_suspicion_of_keys(&self) -> Option<String> {
        self.take_suspicion_of_keys()
    }

    fn finish(&self) -> Option<String> {
        self.finish()
    }
}
