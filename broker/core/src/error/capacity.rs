//! The limits on how much a cluster holds, as opposed to limits on its current load.

use super::BrokerError;

/// A limit that stays reached until an operator raises it or deletes something, so that retrying
/// is pointless. Clients see it as `OVERLOADED` with `retriable` set to false.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CapacityLimit {
    Topics,
    Partitions,
    Groups,
    /// The stored size of one consumer group.
    GroupBytes,
    StreamPartitions,
    Queues,
    TopicQueues,
    /// The schedules in one partition of their internal topic.
    Schedules,
}

impl CapacityLimit {
    pub(crate) fn description(self) -> &'static str {
        match self {
            Self::Topics => "number of topics (limits.topics)",
            Self::Partitions => "number of partitions (limits.partitions)",
            Self::Groups => {
                "groups of one coordinator (groups.groups; 'broker-cli group delete --idle 30d' deletes unused ones)"
            }
            Self::GroupBytes => "the group",
            Self::StreamPartitions => "partitions of one stream",
            Self::Queues => "number of queues",
            Self::TopicQueues => "queues of one topic",
            Self::Schedules => "schedules of one coordinator",
        }
    }

    /// Returns what follows the limit in the error's text.
    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::TopicQueues => "; to give every instance all events, subscribe without a name",
            _ => "",
        }
    }

    /// The error for a request that would exceed this limit, whose value is `limit`.
    pub fn exceeded(self, limit: String) -> BrokerError {
        BrokerError::Capacity { kind: self, limit }
    }

    pub fn from_error(error: &BrokerError) -> Option<Self> {
        match error {
            BrokerError::Capacity { kind, .. } => Some(*kind),
            _ => None,
        }
    }
}
