//! The ways in which a request for a mirror, or for one of its topics, fails.

use highwater_wire::typed::excerpt;

use super::{BrokerError, Reason};

/// Why a request for a mirror or a mirrored topic failed. Each needs an operator's action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorErrorKind {
    /// Only its mirror may change the topic.
    ReadOnlyTopic,
    /// No mirror has this name, or it was deleted and created again.
    Unknown,
    /// A mirror of this name exists.
    Exists,
    /// Promoting could lose data. Nothing was changed.
    PromoteRefused,
    /// The mirror has not stopped.
    Active,
}

impl MirrorErrorKind {
    pub const ALL: [Self; 5] =
        [Self::ReadOnlyTopic, Self::Unknown, Self::Exists, Self::PromoteRefused, Self::Active];

    /// Returns an error of this kind. `why` is the whole message.
    pub fn error(self, why: impl Into<String>) -> BrokerError {
        BrokerError::Mirror { kind: self, why: why.into() }
    }

    /// The error for a mirror that does not exist.
    pub fn unknown(name: &str) -> BrokerError {
        Self::Unknown.error(format!("mirror '{}' does not exist", excerpt(name)))
    }

    pub fn from_error(error: &BrokerError) -> Option<Self> {
        match error {
            BrokerError::Mirror { kind, .. } => Some(*kind),
            _ => None,
        }
    }

    pub fn from_reason(reason: Reason) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.reason() == reason)
    }

    pub fn reason(self) -> Reason {
        match self {
            Self::ReadOnlyTopic => Reason::ReadOnlyTopic,
            Self::Unknown => Reason::UnknownMirror,
            Self::Exists => Reason::MirrorExists,
            Self::PromoteRefused => Reason::PromoteRefused,
            Self::Active => Reason::MirrorActive,
        }
    }
}
