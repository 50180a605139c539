//! Why a node cannot serve clients, and whether waiting could change that.

use std::fmt::{self, Display};

/// How a test file consents to an [`Obstacle::SideEffect`].
pub(crate) const ALLOW_SIDE_EFFECTS: &str = "set `allow-side-effects: true` in `system`";

/// A mistake in the test's settings, which no retry can fix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The server wants a login, and none is configured.
    NeedsCredentials,
    /// The server refuses the configured login.
    LoginRejected,
    /// A certificate is not trusted, or the two sides cannot agree on TLS in another way.
    TlsFailed,
    /// TLS is on, and the server has none.
    NoTls,
    /// The servers do not match the test's configuration in another way.
    Misconfigured,
    /// The run's writes would reach beyond its own tables or keys, and the test does not allow that.
    SideEffect,
}

impl Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Obstacle::NeedsCredentials => "the server requires a password",
            Obstacle::LoginRejected => "the server rejected the login",
            Obstacle::TlsFailed | Obstacle::NoTls => "TLS negotiation failed",
            Obstacle::Misconfigured => "the system cannot be tested as configured",
            Obstacle::SideEffect => "the test could affect more than its own data",
        })
    }
}

impl Obstacle {
    /// The error for this obstacle, with details.
    pub(crate) fn because(self, why: impl Display) -> NotReady {
        self.with_message(format!("{self}: {why}"))
    }

    pub(crate) fn with_message(self, message: String) -> NotReady {
        NotReady { message, obstacle: Some(self) }
    }
}

/// Why a node cannot serve clients. One that is made from text may pass with time, whatever it says.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct NotReady {
    pub(crate) message: String,
    pub(crate) obstacle: Option<Obstacle>,
}

impl NotReady {
    /// The refusal of a server on which the run's writes would have this `effect`.
    pub(crate) fn side_effect(effect: &str, way_out: &str) -> NotReady {
        Obstacle::SideEffect.because(format!("{effect}\n{way_out}; to accept the risk, {ALLOW_SIDE_EFFECTS}"))
    }

    pub(crate) fn is_side_effect(&self) -> bool {
        self.obstacle == Some(Obstacle::SideEffect)
    }

    /// Whether no retry can fix it.
    pub(crate) fn is_permanent(&self) -> bool {
        self.obstacle.is_some()
    }

    /// The same error in other words.
    pub(crate) fn map(self, words: impl FnOnce(String) -> String) -> NotReady {
        NotReady { message: words(self.message), ..self }
    }
}

impl From<String> for NotReady {
    fn from(message: String) -> Self {
        NotReady { message, obstacle: None }
    }
}

impl From<&str> for NotReady {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}

impl From<NotReady> for String {
    fn from(error: NotReady) -> Self {
        error.message
    }
}
