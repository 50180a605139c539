//! Faults that are either built in or user-defined.
//!
//! [`Plan`](crate::Plan), [`Schedule`](crate::Schedule) and their parts hold built-in faults by
//! default. With [`AnyFault`] as their parameter they also hold user-defined ones, whose receipts and
//! notices have an [`AnyKind`].
//!
//! ```
//! use nemesis::{AnyFault, Plan};
//!
//! let text = "lanes: [{every: 1s, for: 1s, faults: [{fault: kill}, {fault: drop-cache, options: {mb: 8}}]}]";
//! let plan: Plan<AnyFault> = serde_yaml::from_str(text)?;
//! assert_eq!(plan.kinds().len(), 2);
//! assert_eq!(plan.custom().next().unwrap().options["mb"], 8);
//! # Ok::<(), serde_yaml::Error>(())
//! ```

use crate::{
    CallFault, ClockChange, CustomFault, DiskTrouble, Fault, FaultKind, FileDamage, IoError, Limits, Link,
    LinkShape, MessageFault, MessageKind, NodeName, Restart, Shape, Span, Surge, Target, Trigger, Triggered,
    custom::{IMAGE, Options, ROLLOUT},
    ending::With,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fmt;

/// What validation, scheduling and the step loop need to know of a fault in a plan.
pub trait Planned: Clone + Send + Sync {
    /// What identifies faults of the same kind.
    type Kind: Clone + Ord + Into<AnyKind>;

    /// Its kind.
    fn kind(&self) -> Self::Kind;
    /// The nodes that it is aimed at.
    fn target(&self) -> &Target;
    /// How often it is drawn, relative to the others of its lane.
    fn weight(&self) -> u32;
    /// The fault itself, if it is built in.
    fn built_in(&self) -> Option<&Fault>;
    /// Its validation error, if any.
    fn mistake(&self) -> Option<String>;

    /// In words: `kill leader`.
    fn describe(&self) -> String {
        self.built_in().map_or_else(|| format!("{} {}", self.kind().into(), self.target()), Fault::describe)
    }

    /// Whether it has a trigger, so that its time and perhaps its target are not known in advance.
    fn is_triggered(&self) -> bool {
        false
    }

    /// Whether it waits for a message between nodes, which must then pass the links that partitions cut.
    fn reads_messages(&self) -> bool {
        false
    }

    /// The fault itself, if it is a surge.
    fn surge(&self) -> Option<&Surge> {
        None
    }

    /// Whether its target depends on which node leads.
    fn needs_leader(&self) -> bool {
        matches!(self.target(), Target::Leader | Target::Follower)
            || self.built_in().is_some_and(Fault::needs_leader)
    }
}

impl Planned for Fault {
    type Kind = FaultKind;

    fn kind(&self) -> FaultKind {
        self.fault
    }
    fn target(&self) -> &Target {
        &self.target
    }
    fn weight(&self) -> u32 {
        self.weight
    }
    fn built_in(&self) -> Option<&Fault> {
        Some(self)
    }
    fn mistake(&self) -> Option<String> {
        Fault::mistake(self)
    }
}

/// The kind of a built-in or user-defined fault. Serialized as its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged, from = "String")]
#[non_exhaustive]
pub enum AnyKind {
    /// A built-in kind.
    BuiltIn(FaultKind),
    /// The name of a user-defined fault.
    Custom(String),
}

impl AnyKind {
    /// The name that plans, histories and reports use.
    pub fn name(&self) -> &str {
        match self {
            AnyKind::BuiltIn(kind) => kind.name(),
            AnyKind::Custom(name) => name,
        }
    }

    /// The built-in kind, if it is one.
    pub fn built_in(&self) -> Option<FaultKind> {
        match self {
            AnyKind::BuiltIn(kind) => Some(*kind),
            AnyKind::Custom(_) => None,
        }
    }
}

impl From<FaultKind> for AnyKind {
    fn from(kind: FaultKind) -> Self {
        AnyKind::BuiltIn(kind)
    }
}

impl From<String> for AnyKind {
    fn from(name: String) -> Self {
        let built_in = FaultKind::ALL.iter().copied().find(|kind| kind.name() == name);
        built_in.map_or(AnyKind::Custom(name), AnyKind::BuiltIn)
    }
}

impl PartialEq<FaultKind> for AnyKind {
    fn eq(&self, other: &FaultKind) -> bool {
        self.built_in() == Some(*other)
    }
}

impl fmt::Display for AnyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A fault of a plan. Every name that is not built in is read as a user-defined fault, so a plan can
/// be opened by a program that cannot run it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged, try_from = "Written")]
#[non_exhaustive]
pub enum AnyFault {
    /// A built-in fault.
    BuiltIn(Box<Fault>),
    /// A user-defined fault.
    Custom(CustomFault),
    /// A restart that is rolling or changes settings.
    Restart(Restart),
    /// A fault that waits for an event.
    Triggered(Triggered),
    /// A fault on a message. It occurs only within [`AnyFault::Triggered`].
    Message(MessageFault),
    /// The failure of one file system call. It occurs only within [`AnyFault::Triggered`].
    Call(CallFault),
    /// Damage to a chosen file.
    Damage(FileDamage),
    /// A multiple of the load.
    Surge(Surge),
}

impl AnyFault {
    /// The fault itself, if it is a restart that is rolling or changes settings.
    pub fn restart(&self) -> Option<&Restart> {
        if let AnyFault::Restart(restart) = self { Some(restart) } else { None }
    }

    /// How it makes the call of its trigger fail, if it does that.
    pub fn io_error(&self) -> Option<IoError> {
        if let AnyFault::Call(fault) = self.untriggered() { Some(fault.fault) } else { None }
    }
}

impl From<Fault> for AnyFault {
    fn from(fault: Fault) -> Self {
        AnyFault::BuiltIn(Box::new(fault))
    }
}

impl Planned for AnyFault {
    type Kind = AnyKind;

    fn kind(&self) -> AnyKind {
        match self {
            AnyFault::BuiltIn(fault) => fault.kind().into(),
            AnyFault::Custom(fault) => fault.kind(),
            AnyFault::Message(fault) => fault.kind(),
            AnyFault::Call(fault) => fault.kind(),
            AnyFault::Surge(fault) => fault.kind(),
            AnyFault::Restart(restart) => restart.fault.kind().into(),
            AnyFault::Damage(damage) => damage.fault.kind().into(),
            AnyFault::Triggered(triggered) => triggered.fault.kind(),
        }
    }
    fn target(&self) -> &Target {
        match self {
            AnyFault::BuiltIn(fault) => fault.target(),
            AnyFault::Custom(fault) => fault.target(),
            AnyFault::Message(fault) => fault.target(),
            AnyFault::Call(fault) => fault.target(),
            AnyFault::Surge(fault) => fault.target(),
            AnyFault::Restart(restart) => restart.fault.target(),
            AnyFault::Damage(damage) => damage.fault.target(),
            AnyFault::Triggered(triggered) => triggered.fault.target(),
        }
    }
    fn weight(&self) -> u32 {
        match self {
            AnyFault::BuiltIn(fault) => fault.weight(),
            AnyFault::Custom(fault) => fault.weight(),
            AnyFault::Message(fault) => fault.weight(),
            AnyFault::Call(fault) => fault.weight(),
            AnyFault::Surge(fault) => fault.weight(),
            AnyFault::Restart(restart) => restart.fault.weight(),
            AnyFault::Damage(damage) => damage.fault.weight(),
            AnyFault::Triggered(triggered) => triggered.fault.weight(),
        }
    }
    fn built_in(&self) -> Option<&Fault> {
        match self {
            AnyFault::BuiltIn(fault) => fault.built_in(),
            AnyFault::Custom(fault) => fault.built_in(),
            AnyFault::Message(fault) => fault.built_in(),
            AnyFault::Call(fault) => fault.built_in(),
            AnyFault::Surge(fault) => fault.built_in(),
            AnyFault::Restart(restart) => restart.fault.built_in(),
            AnyFault::Damage(damage) => damage.fault.built_in(),
            AnyFault::Triggered(triggered) => triggered.fault.built_in(),
        }
    }
    fn mistake(&self) -> Option<String> {
        match self {
            AnyFault::BuiltIn(fault) => fault.mistake(),
            AnyFault::Custom(fault) => fault.mistake(),
            AnyFault::Message(fault) => fault.mistake(),
            AnyFault::Call(fault) => fault.mistake(),
            AnyFault::Surge(fault) => fault.mistake(),
            AnyFault::Restart(restart) => restart.fault.mistake(),
            AnyFault::Damage(damage) => damage.fault.mistake(),
            AnyFault::Triggered(triggered) => triggered.mistake(),
        }
    }
    fn is_triggered(&self) -> bool {
        self.trigger().is_some()
    }
    fn surge(&self) -> Option<&Surge> {
        if let AnyFault::Surge(surge) = self.untriggered() { Some(surge) } else { None }
    }
    fn reads_messages(&self) -> bool {
        self.trigger().is_some_and(Trigger::reads_messages)
    }
    fn describe(&self) -> String {
        match self {
            AnyFault::BuiltIn(fault) => fault.describe(),
            AnyFault::Custom(fault) => fault.describe(),
            AnyFault::Message(fault) => fault.describe(),
            AnyFault::Call(fault) => fault.describe(),
            AnyFault::Surge(fault) => fault.describe(),
            AnyFault::Restart(restart) => restart.describe(),
            AnyFault::Damage(damage) => damage.describe(),
            AnyFault::Triggered(triggered) => triggered.describe(),
        }
    }
}

/// A target that may name roles and their nodes. Whether they exist is left to validation.
#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct AnyTarget(Target);

impl TryFrom<String> for AnyTarget {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let names = || text.split(',').map(str::trim);
        let is_name =
            |name: &str| !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c));
        match text.parse() {
            Err(_) if names().all(is_name) => {
                Ok(AnyTarget(Target::Named(names().map(NodeName::from).collect())))
            }
            parsed => parsed.map(AnyTarget),
        }
    }
}

/// The keys of all variants. Reading them in one pass keeps the position of an error.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename = "Fault", expecting = "struct Fault")]
struct Written {
    fault: AnyKind,
    #[serde(default)]
    target: AnyTarget,
    shape: Option<Shape>,
    #[serde(default)]
    cut: Vec<Link>,
    #[serde(default)]
    groups: Vec<Vec<NodeName>>,
    #[serde(default)]
    reset: bool,
    link: Option<LinkShape>,
    peers: Option<AnyTarget>,
    clock: Option<ClockChange>,
    disk: Option<DiskTrouble>,
    limit: Option<Limits>,
    #[serde(default = "crate::fault::one")]
    weight: u32,
    options: Option<Options>,
    factor: Option<f64>,
    image: Option<String>,
    file: Option<String>,
    #[serde(default, deserialize_with = "With::present")]
    with: Option<With>,
    rolling: Option<Span>,
    #[serde(default)]
    set: Options,
    #[serde(default, deserialize_with = "crate::trigger::present")]
    when: Option<Trigger>,
}

/// A fault on a message. Without a message in `when`, its name is free for a user-defined fault.
fn on_message(fault: MessageKind, keys: &CustomFault, with: Option<With>) -> Result<AnyFault, String> {
    let name = fault.name();
    let stray =
        keys.misplaced.keys().map(String::as_str).chain(keys.options.keys().map(|_| "options")).next();
    match stray {
        Some(key) => Err(format!("`{name}` takes no `{key}`; it holds the message for the step's `for`")),
        None if keys.target != Target::One => {
            Err(format!("`{name}` takes no `target`; choose its link with `from` and `to` in `when`"))
        }
        None => Ok(AnyFault::Message(MessageFault { fault, target: Target::One, weight: keys.weight, with })),
    }
}

/// The failure of one call. Without a call in `when`, `disk-full` and `disk-error` last for a time, and the other
/// names are free for user-defined faults.
fn at_call(fault: IoError, mut written: Written) -> Result<AnyFault, String> {
    written.fault = AnyKind::Custom(fault.name().to_owned());
    let AnyFault::Custom(keys) = AnyFault::try_from(written)? else { unreachable!("its kind is custom") };
    match keys.misplaced.keys().map(String::as_str).chain(keys.options.keys().map(|_| "options")).next() {
        Some(key) => Err(format!("at a call, `{fault}` takes no `{key}`; `when` says which call fails")),
        None => Ok(AnyFault::Call(CallFault { fault, target: keys.target, weight: keys.weight })),
    }
}

fn surge(factor: f64, written: Written) -> Result<AnyFault, String> {
    let name = Surge::NAME;
    if written.fault.name() != name {
        return Err(format!("`factor` belongs to `{name}`, not to `{}`", written.fault));
    }
    let AnyFault::Custom(keys) = AnyFault::try_from(written)? else {
        return Err(format!("`{name}` takes no `when`; it begins at its planned time"));
    };
    let mut stray = keys.misplaced.keys().map(String::as_str).chain(keys.options.keys().map(|_| "options"));
    match stray.next().or((keys.target != Target::One).then_some("target")) {
        Some(key) => Err(format!("`{name}` takes no `{key}`; it multiplies the whole load by its `factor`")),
        None => Ok(AnyFault::Surge(Surge { factor, weight: keys.weight })),
    }
}

impl TryFrom<Written> for AnyFault {
    type Error = String;

    fn try_from(mut written: Written) -> Result<Self, String> {
        if let Some(factor) = written.factor.take() {
            return surge(factor, written);
        }
        if let Some(image) = written.image.take() {
            if written.fault.name() != ROLLOUT {
                return Err(format!("`{IMAGE}` belongs to `{ROLLOUT}`, not to `{}`", written.fault));
            }
            if written.options.get_or_insert_default().insert(IMAGE.to_owned(), image.into()).is_some() {
                return Err(format!("`{IMAGE}` is also given in `options`"));
            }
        }
        if let Some(when) = written.when.take() {
            if let Some(error) = IoError::named(written.fault.name()).filter(|_| when.traps_files()) {
                return at_call(error, written).map(|fault| fault.when(when));
            }
            let kind = MessageKind::named(written.fault.name()).filter(|_| when.reads_messages());
            let with = written.with.take_if(|_| kind.is_some_and(MessageKind::drops));
            return match (kind, AnyFault::try_from(written)?) {
                (Some(kind), AnyFault::Custom(keys)) => on_message(kind, &keys, with),
                (_, fault) => Ok(fault),
            }
            .map(|fault| fault.when(when));
        }
        if written.with.is_some() {
            return Err(
                "`with` belongs to `drop-request` and `drop-reply`, with a message in `when`".to_owned()
            );
        }
        if let Some(file) = written.file.take() {
            return FileDamage::new(written.try_into()?, &file).map(AnyFault::Damage);
        }
        let Written {
            fault,
            target: AnyTarget(target),
            shape,
            cut,
            groups,
            reset,
            link,
            peers,
            clock,
            disk,
            limit,
            weight,
            options,
            rolling,
            set,
            with: _,
            factor: _,
            image: _,
            file: _,
            when: _,
        } = written;
        let (peers, special) = (peers.map(|peers| peers.0), rolling.is_some() || !set.is_empty());
        if special && fault != FaultKind::Restart {
            return Err(format!("`rolling` and `set` belong to `restart`, not to `{fault}`"));
        }
        match fault {
            AnyKind::BuiltIn(fault) if options.is_some() => {
                Err(format!("`options` belongs to user-defined faults, and `{fault}` is built in"))
            }
            AnyKind::BuiltIn(fault) => {
                let fault = Box::new(Fault {
                    fault,
                    target,
                    shape,
                    cut,
                    groups,
                    reset,
                    link,
                    peers,
                    clock,
                    disk,
                    limit,
                    weight,
                });
                Ok(if special {
                    AnyFault::Restart(Restart { fault, rolling, set })
                } else {
                    AnyFault::BuiltIn(fault)
                })
            }
            AnyKind::Custom(fault) => {
                let keys = [
                    ("shape", json!(shape)),
                    ("cut", json!(cut)),
                    ("groups", json!(groups)),
                    ("reset", json!(reset)),
                    ("link", json!(link)),
                    ("peers", json!(peers)),
                    ("clock", json!(clock)),
                    ("disk", json!(disk)),
                    ("limit", json!(limit)),
                ];
                let unset = [json!(null), json!([]), json!(false)];
                let given = keys.into_iter().filter(|(_, value)| !unset.contains(value));
                let misplaced = given.map(|(key, value)| (key.to_owned(), value)).collect();
                let options = options.unwrap_or_default();
                Ok(AnyFault::Custom(CustomFault { fault, target, options, weight, misplaced }))
            }
        }
    }
}
