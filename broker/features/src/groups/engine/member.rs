//! A group member: its subscription, its protocol and its deadlines.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Assignor;

/// A member's join parameters, which are stored with the group. The timeouts are already clamped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinSpec {
    pub member_id: String,
    /// The static id; empty if there is none.
    pub static_id: String,
    pub client_id: String,
    /// The client's IP address.
    pub client_host: String,
    /// The subscribed topics, including those that do not exist and those that a pattern matched.
    pub topics: BTreeSet<String>,
    /// How long the member stays alive without a heartbeat.
    pub session_timeout: Duration,
    /// How long it may hold partitions without progress.
    pub progress_timeout: Duration,
    /// The assignor that it prefers, if any.
    pub assignor: Option<Assignor>,
    pub protocol: MemberProtocol,
}

impl JoinSpec {
    pub(crate) fn is_classic(&self) -> bool {
        self.protocol == MemberProtocol::Classic
    }

    /// Returns the fields of a KIP-848 member.
    pub fn consumer(&self) -> Option<&ConsumerSpec> {
        match &self.protocol {
            MemberProtocol::Consumer(consumer) => Some(consumer),
            MemberProtocol::Native | MemberProtocol::Classic => None,
        }
    }

    /// Returns the topics that the member subscribes to by name.
    pub(crate) fn named_topics(&self) -> &BTreeSet<String> {
        let with_pattern = self.consumer().filter(|consumer| !consumer.pattern.is_empty());
        with_pattern.map_or(&self.topics, |consumer| &consumer.named_topics)
    }
}

/// The protocol through which a member takes part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum MemberProtocol {
    /// A gRPC stream.
    #[default]
    Native,
    /// Kafka's consumer protocol (KIP-848).
    Consumer(ConsumerSpec),
    /// Kafka's classic protocol, in a group that also has other members.
    Classic,
}

/// The join parameters that only a KIP-848 member has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerSpec {
    /// The regular expression that it subscribes to; empty if there is none.
    pub pattern: String,
    /// The topics that it names in addition to `pattern`; empty without a pattern.
    pub named_topics: BTreeSet<String>,
    pub rack: String,
    /// Whether it is a static member that has left, and whose partitions await its next process.
    pub is_suspended: bool,
}

/// A member and its deadlines.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) spec: JoinSpec,
    /// When the session expires without another heartbeat.
    pub(crate) session_deadline: Duration,
    /// The deadline for reporting progress.
    pub(crate) progress_deadline: Duration,
}
