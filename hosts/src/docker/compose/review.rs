//! What a run would make of a project, and what prevents it.

use std::fmt;

/// The changes that make a project private, and the obstacles to that.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Review {
    /// A sentence for each thing that is copied, replaced or shared.
    pub notes: Vec<String>,
    /// Those of them that a run repeats as warnings, since they may change what it tests.
    pub(super) warnings: Vec<String>,
    /// The run is refused if there is any.
    pub obstacles: Vec<Obstacle>,
    /// The service, the target and the name of each bind mount that is copied.
    pub copied: Vec<[String; 3]>,
    /// The ports of this machine that lead to the run, or that the test shares.
    pub host_ports: Vec<u16>,
    /// The TCP ports that the file publishes, whether or not the run does.
    #[doc(hidden)]
    pub published: Vec<Published>,
    /// Whether two runs at once would use the same port, name, subnet or storage.
    pub is_exclusive: bool,
}

/// A port at which the user's browser reaches a service.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// The service.
    pub service: String,
    /// The port in its containers.
    pub target: u16,
    /// The port of `localhost`, or `target` if the engine chooses one.
    pub port: u16,
}

impl Published {
    /// See the fields.
    pub fn new(service: &str, target: u16, port: u16) -> Self {
        Published { service: service.to_owned(), target, port }
    }
}

/// Something that a run would have in common with the user's own systems.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Obstacle {
    /// What the test calls it in `cluster.shared` or `cluster.empty`.
    pub name: String,
    /// What lifts the refusal.
    pub remedy: Remedy,
    why: String,
}

/// How a test gets past an [`Obstacle`].
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remedy {
    /// Only by `cluster.shared`.
    Share,
    /// By `cluster.shared` or `cluster.empty`, and only the user knows which is right.
    ShareOrEmpty,
    /// Best by `cluster.empty`, since it is the user's data.
    Empty,
    /// By neither. The obstacle's text says what to do.
    Other,
}

impl Review {
    pub(super) fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.push(warning.clone());
        self.note(warning);
    }

    pub(super) fn refuse(&mut self, name: &str, remedy: Remedy, why: impl Into<String>) {
        if self.obstacles.iter().all(|known| known.name != name) {
            self.obstacles.push(Obstacle { name: name.to_owned(), remedy, why: why.into() });
        }
    }

    /// Fails if there are obstacles.
    pub fn accepted(&self) -> Result<(), Refusal> {
        if self.obstacles.is_empty() { Ok(()) } else { Err(Refusal(self.obstacles.clone())) }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = serde_json::json!([self.name]);
        write!(f, "{}: {}", self.name, self.why)?;
        match self.remedy {
            Remedy::Share => write!(f, "\n    To allow that, add `shared: {list}` to `cluster`."),
            Remedy::ShareOrEmpty | Remedy::Empty => write!(
                f,
                "\n    Add `empty: {list}` to `cluster` to start with an empty one, or `shared: {list}` to let the run \
                 change yours."
            ),
            Remedy::Other => Ok(()),
        }
    }
}

/// The error of a project that was not started because of its obstacles.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[error("the Compose project cannot run as a private copy, so nothing was started:{}", String::from_iter(.0.iter().map(|it| format!("\n  {it}"))))]
pub struct Refusal(Vec<Obstacle>);
