//! Chooses and configures the checkers for a history: by the flags, else by the run's directory,
//! else by the operations.

use super::{jepsen::JepsenTest, stored::StoredRun};
use crate::{
    analysis::judge,
    diagnostic::did_you_mean,
    installed,
    scenario::{
        claims,
        registry::{self, CheckerFactory, Registry},
    },
};
use anyhow::{Result, anyhow, bail};
use checkers::{
    Checker, DynModel, ModelName, Setting, Settings, Value, detect,
    formats::Loaded,
    properties::{BankOptions, bank},
    transactions::{ConsistencyModel, KeyAssumptions},
};
use nemesis::Span;
use std::sync::Arc;

pub(super) const LINEARIZABLE: &str = "linearizable";

type Entry = registry::Entry<CheckerFactory>;
type Model = registry::Entry<DynModel>;

/// The flags that choose and configure a checker.
#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// The checker [default: that of the run's workload, or the one that fits the operations]
    #[arg(long)]
    checker: Option<String>,
    /// For linearizable: the model. As in elle-cli, it may also name a checker, such as list-append
    #[arg(long, short)]
    model: Option<String>,
    /// The consistency model to check, as for `run`. For transactions, several of Elle's names may be
    /// separated by commas [default: the run's claim, or the strictest]
    #[arg(long, short, visible_aliases = ["claims", "consistency-models"], value_name = "MODEL", value_delimiter = ',')]
    consistency_model: Vec<String>,
    /// For rw-register: what to assume of each key beyond the consistency model: linearizable,
    /// sequential or wfr (writes follow reads). For session guarantees: linearizable, if writes take
    /// effect in real-time order
    #[arg(long)]
    keys: Option<String>,
    /// For convergence: how long replicas must be stable and different to count as diverged [default:
    /// 10s]
    #[arg(long, visible_alias = "stable-for")]
    stand_still: Option<Span>,
    /// The initial state, as JSON: each key's value, a counter's number, a list of elements, or a
    /// semaphore's permits. In edn and json histories, reads of null are then ignored
    #[arg(long, allow_negative_numbers = true)]
    initial: Option<String>,
    /// For bank and final-bank: the sum of all balances [default: that of the first read]
    #[arg(long, visible_alias = "total", allow_negative_numbers = true)]
    total_amount: Option<i64>,
    /// For bank and final-bank: accounts may be overdrawn
    #[arg(long)]
    allow_negative_balances: bool,
}

/// What the flags ask for.
#[derive(Clone)]
pub(super) struct Request {
    pub(super) entry: Option<&'static Entry>,
    pub(super) settings: Settings,
    /// A model that the program has registered, in place of `settings.model`.
    pub(super) own_model: Option<&'static Model>,
    /// Whether `--initial` was given, even as `null`.
    pub(super) has_initial: bool,
    consistency_models: Vec<ConsistencyModel>,
    /// The names of those, and of claims that are no such model.
    claims: Vec<String>,
    bank: BankOptions,
}

/// A checker with its settings.
#[derive(Clone)]
pub(super) struct Choice {
    pub(super) entry: &'static Entry,
    pub(super) settings: Settings,
    /// A model that the program has registered, in place of `settings.model`.
    pub(super) own_model: Option<&'static Model>,
    bank: BankOptions,
    /// The checker exactly as a run builds it, if no other flag changes it.
    of_run: Option<Arc<dyn Checker>>,
}

fn is_bank(entry: &Entry) -> bool {
    matches!(entry.name.as_str(), "bank" | "final-bank")
}

impl Choice {
    pub(super) fn build(&self) -> Result<Arc<dyn Checker>> {
        if let Some(checker) = &self.of_run {
            return Ok(checker.clone());
        }
        if is_bank(self.entry) {
            return Ok(Arc::new(bank(BankOptions { end: self.entry.name == "final-bank", ..self.bank })));
        }
        self.entry.part.build(&self.settings, self.own_model).map(Arc::from).map_err(anyhow::Error::msg)
    }

    /// The flags that would choose it.
    fn flags(&self) -> String {
        let Choice { entry, settings, .. } = self;
        let consistency = settings.consistency_model.unwrap_or_else(ConsistencyModel::strict_serializable);
        let values = [
            (
                Setting::Model,
                self.own_model
                    .map(|model| model.name.clone())
                    .or(settings.model.map(|model| model.to_string())),
            ),
            (Setting::ConsistencyModel, Some(consistency.to_string())),
            (Setting::Initial, (settings.initial != Value::Nil).then(|| format!("'{}'", settings.initial))),
        ];
        let taken = values.into_iter().filter(|(setting, _)| entry.part.takes.contains(setting));
        let flags: String =
            taken.filter_map(|(setting, value)| Some(format!(" --{} {}", setting.name(), value?))).collect();
        format!("--checker {}{flags}", entry.name)
    }
}

fn not_found(what: &str, name: &str, known: &[&str]) -> anyhow::Error {
    anyhow!("there is no {what} `{name}`{} (available: {})", did_you_mean(name, known), known.join(", "))
}

pub(super) fn entry(name: &str) -> Result<&'static Entry> {
    installed::registry().checkers.find(name).map_err(anyhow::Error::msg)
}

/// The checkers of declared operations are in no registry.
fn entry_of(checker: &Arc<dyn Checker>) -> &'static Entry {
    entry(checker.name()).unwrap_or_else(|_| {
        let (name, part) = (checker.name().to_owned(), CheckerFactory::of(checker.clone()));
        Box::leak(Box::new(Entry { name, doc: String::new(), built_in: false, part }))
    })
}

impl Flags {
    /// Validates the flags, as far as that is possible without the history.
    pub(super) fn parse(&self) -> Result<Request> {
        let initial = self.initial.as_deref().unwrap_or("null");
        let initial = serde_json::from_str(initial)
            .map_err(|error| anyhow!("--initial {initial}: {error}; write it as JSON: 0, \"text\", [1,2]"))?;
        let (entry, model) = self.checker_and_model()?;
        let (own_model, model) =
            (model.filter(|model| !model.built_in), model.and_then(|model| model.name.parse().ok()));
        let claims = Vec::from_iter(self.consistency_model.iter().map(|name| name.trim().to_owned()));
        let models = claims.iter().filter(|name| !claims::is_extra(name));
        let models = models.map(|name| name.parse().map_err(anyhow::Error::msg));
        let consistency_models: Vec<ConsistencyModel> = models.collect::<Result<_>>()?;
        let settings = Settings {
            model,
            initial,
            consistency_model: consistency_models.first().copied(),
            keys: self.assumptions()?,
            stand_still_ns: self.stand_still.map(Span::ns),
        };
        let bank =
            BankOptions { total: self.total_amount, negative: self.allow_negative_balances, end: false };
        let request = Request {
            entry,
            settings,
            own_model,
            has_initial: self.initial.is_some(),
            consistency_models,
            claims,
            bank,
        };
        if let Some(entry) = entry {
            request.refuse_unused(&[entry])?;
            entry.part.build(&request.settings, own_model).map_err(anyhow::Error::msg)?;
        }
        Ok(request)
    }

    fn checker_and_model(&self) -> Result<(Option<&'static Entry>, Option<&'static Model>)> {
        let checker = self.checker.as_deref().map(entry).transpose()?;
        let Some(name) = self.model.as_deref() else { return Ok((checker, None)) };
        let Registry { models, checkers, .. } = &**installed::registry();
        if let Some(model) = models.get(name) {
            return Ok((checker.or(checkers.get(LINEARIZABLE)), Some(model)));
        }
        match (checkers.get(if name == "comments" { "causal-reverse" } else { name }), checker) {
            (Some(named), Some(checker)) if named.name != checker.name => {
                bail!("--model {name} and --checker {} name different checkers", checker.name)
            }
            (Some(named), _) => Ok((Some(named), None)),
            (None, _) => Err(not_found("model", name, &models.names())),
        }
    }

    fn assumptions(&self) -> Result<KeyAssumptions> {
        let none = KeyAssumptions::default();
        Ok(match self.keys.as_deref() {
            None => none,
            Some("linearizable") => KeyAssumptions { linearizable: true, ..none },
            Some("sequential") => KeyAssumptions { sequential: true, ..none },
            Some("wfr") => KeyAssumptions { wfr: true, ..none },
            Some(other) => return Err(not_found("--keys", other, &["linearizable", "sequential", "wfr"])),
        })
    }
}

impl Request {
    fn given(&self) -> impl Iterator<Item = Setting> {
        self.settings.given().chain(self.own_model.map(|_| Setting::Model))
    }

    /// Refuses a flag that none of these checkers takes.
    pub(super) fn refuse_unused(&self, entries: &[&Entry]) -> Result<()> {
        if let Some(claim) = self.claims.iter().find(|claim| claims::is_extra(claim)) {
            let names = Vec::from_iter(entries.iter().map(|entry| entry.name.as_str()));
            bail!("the claim `{claim}` does not apply to the checker {}", names.join(" or "));
        }
        let unused =
            self.given().find(|setting| !entries.iter().any(|entry| entry.part.takes.contains(setting)));
        let for_bank = self
            .bank
            .total
            .map(|_| "total-amount")
            .or(self.bank.negative.then_some("allow-negative-balances"));
        let for_bank = for_bank.filter(|_| !entries.iter().any(|entry| is_bank(entry)));
        let Some(flag) = unused.map(Setting::name).or(for_bank) else { return Ok(()) };
        let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
        bail!("--{flag} does not apply to the checker {}", names.join(" or "))
    }

    /// The claim and the rest of the request, if the claim chooses a checker in place of `entries`. For
    /// transactions it is a setting of their checker instead.
    fn split_claim(&self, entries: &[&Entry]) -> Result<Option<(&str, Request)>> {
        if entries.iter().any(|entry| entry.part.takes.contains(&Setting::ConsistencyModel)) {
            return Ok(None);
        }
        let settings = Settings { consistency_model: None, ..self.settings.clone() };
        let rest = Request { settings, consistency_models: vec![], claims: vec![], ..self.clone() };
        match &self.claims[..] {
            [] => Ok(None),
            [claim] => Ok(Some((claim, rest))),
            _ => bail!("only transactions can be checked for several claims at once; name one"),
        }
    }

    /// The checkers for a history of one of our own runs.
    pub(super) fn for_run(&self, run: &StoredRun) -> Result<Vec<Choice>> {
        let built: Vec<Arc<dyn Checker>> = judge::checkers(&run.plan)?.into_iter().map(Arc::from).collect();
        let entries = match self.entry {
            Some(entry) => vec![entry],
            None => built.iter().map(entry_of).collect(),
        };
        if let Some((claim, rest)) = self.split_claim(&entries)? {
            return rest.for_run(&run.claiming(claim)?);
        }
        let of_run =
            run.plan.scenario.model().filter(|model| !model.built_in && self.settings.model.is_none());
        // A declared model is in no registry.
        let own_model = self.own_model.or(of_run.map(|model| &*Box::leak(Box::new(model))));
        let mut choices = self.over(&entries, &judge::settings(&run.plan))?;
        choices.iter_mut().for_each(|choice| choice.own_model = own_model);
        if self.given().next().is_none() && self.bank == BankOptions::default() {
            for choice in &mut choices {
                choice.of_run = built.iter().find(|checker| checker.name() == choice.entry.name).cloned();
            }
        }
        if run.plan.scenario.own_operations().is_none() {
            self.announce(&choices, &format!("the run's workload, {}", run.plan.scenario.workload.name));
        }
        Ok(choices)
    }

    /// The checkers for any other history.
    pub(super) fn for_history(&self, loaded: &Loaded, test: &JepsenTest) -> Result<Vec<Choice>> {
        let mut request = self.clone();
        let (entry, model, basis) = match (self.entry, test.checker) {
            (Some(entry), _) => (entry, None, "the history".to_owned()),
            (None, Some(name)) => (entry(name)?, None, "the test's workload".to_owned()),
            (None, None) => {
                let detected = detect::checker(&loaded.history);
                let names = &detected.operations[..detected.operations.len().min(8)];
                (entry(detected.checker)?, detected.model, format!("the operations ({})", names.join(", ")))
            }
        };
        if let Some((claim, rest)) = self.split_claim(&[entry])? {
            let Some(name) = claims::checker_for(&entry.name, claim) else {
                bail!(
                    "the claim `{claim}` does not apply to this history, which is checked by `{}`",
                    entry.name
                );
            };
            let replacement = (name != entry.name).then(|| self::entry(name)).transpose()?;
            let mut choices = Request { entry: replacement, ..rest }.for_history(loaded, test)?;
            for choice in &mut choices {
                choice.of_run = judge::set_checker(name, claim).map(Arc::from);
            }
            return Ok(choices);
        }
        if request.consistency_models.is_empty() {
            request.consistency_models.clone_from(&test.consistency_models);
        }
        if is_bank(entry) {
            request.bank.total = self.bank.total.or(test.total_amount);
            request.bank.negative |= test.negative_balances;
        }
        let initial = loaded.initial.clone().or(test.initial.map(Value::Int)).unwrap_or_default();
        let choices = request.over(&[entry], &Settings { model, initial, ..Settings::default() })?;
        self.announce(&choices, &basis);
        Ok(choices)
    }

    /// These checkers with the flags laid over `defaults`; one choice for each consistency model.
    fn over(&self, entries: &[&'static Entry], defaults: &Settings) -> Result<Vec<Choice>> {
        self.refuse_unused(entries)?;
        let given = &self.settings;
        let settings = |consistency_model| Settings {
            model: given.model.or(defaults.model),
            initial: if self.has_initial { &given.initial } else { &defaults.initial }.clone(),
            consistency_model,
            keys: if given.keys == KeyAssumptions::default() { defaults.keys } else { given.keys },
            stand_still_ns: given.stand_still_ns.or(defaults.stand_still_ns),
        };
        let mut choices = Vec::new();
        for &entry in entries {
            let choice = |model| Choice {
                entry,
                settings: settings(model),
                own_model: self.own_model,
                bank: self.bank,
                of_run: None,
            };
            if self.consistency_models.is_empty() || !entry.part.takes.contains(&Setting::ConsistencyModel) {
                choices.push(choice(defaults.consistency_model));
            } else {
                choices.extend(self.consistency_models.iter().map(|model| choice(Some(*model))));
            }
        }
        Ok(choices)
    }

    /// Says what was chosen, unless it is what the flags say, or the default: a register.
    fn announce(&self, choices: &[Choice], basis: &str) {
        for choice in choices {
            let Choice { entry, settings, .. } = choice;
            let is_default = entry.name == LINEARIZABLE && settings.model == Some(ModelName::CasRegister);
            let has_claim =
                entry.part.takes.contains(&Setting::ConsistencyModel) && settings.consistency_model.is_some();
            if self.entry.is_none() && !is_default
                || has_claim && self.consistency_models.is_empty()
                || settings.initial != self.settings.initial
            {
                errln!("note: using {}, chosen from {basis}", choice.flags());
            }
        }
    }
}
