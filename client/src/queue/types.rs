//! The results of the calls that manage queues.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
pub use highwater_wire::queue::QueueCounts;
use highwater_wire::queue::{message_state_name, state_name};
use highwater_wire::v1;

/// A queue's definition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Queue {
    /// The name.
    pub name: String,
    /// Distinguishes queues that had the same name. It is 0 in the plan of a new queue.
    pub id: u64,
    /// The topic's name.
    pub topic: String,
    /// The topic's ID.
    pub topic_id: String,
    /// Whether the topic was deleted. The queue never attaches to a new topic of that name.
    pub is_topic_deleted: bool,
    /// The topic's number of partitions; 0 if it was deleted.
    pub partitions: u32,
    /// Every setting, in canonical form.
    pub settings: BTreeMap<String, String>,
    /// The settings that were set explicitly.
    pub overrides: BTreeMap<String, String>,
}

impl Queue {
    /// Returns the topic that receives the queue's dead letters, unless it keeps or drops them.
    pub fn dead_letter_topic(&self) -> Option<&str> {
        let setting = |key| self.settings.get(key).map(String::as_str);
        setting("dead_letter_topic").filter(|_| setting("on_failure") == Some("dead-letter"))
    }

    pub(super) fn from_wire(wire: v1::Queue) -> Self {
        Self {
            name: wire.name,
            id: wire.id,
            topic: wire.topic,
            topic_id: wire.topic_id,
            is_topic_deleted: wire.is_topic_deleted,
            partitions: wire.partition_count,
            settings: wire.settings,
            overrides: wire.overrides,
        }
    }
}

/// Defines an enum that mirrors a protobuf enum, and whose names the function `$names` returns.
macro_rules! state_enum {
    (
        $(#[$doc:meta])* $name:ident($wire:ty, $names:ident) {
            $($(#[$variant_doc:meta])* $variant:ident,)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
            /// A state that this version of the client does not know.
            Unknown,
        }

        impl $name {
            /// Every state that this version knows.
            pub const VALUES: &[Self] = &[$(Self::$variant),*];

            /// The name that `Display` prints.
            pub fn as_str(self) -> &'static str {
                $names(self.to_wire())
            }

            pub(super) fn to_wire(self) -> $wire {
                match self {
                    $(Self::$variant => <$wire>::$variant,)*
                    Self::Unknown => <$wire>::Unspecified,
                }
            }

            pub(super) fn from_wire(wire: $wire) -> Self {
                let mut values = Self::VALUES.iter().copied();
                values.find(|state| state.to_wire() == wire).unwrap_or(Self::Unknown)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(self.as_str())
            }
        }
    };
}

state_enum! {
    /// Why a partition of a queue is or is not delivering.
    QueueState(v1::QueuePartitionState, state_name) {
        /// Messages are ready, and workers are connected.
        Flowing,
        /// No message is ready, in flight, delayed or stuck.
        CaughtUp,
        /// Messages are ready, but no worker is connected.
        NoWorkers,
        /// Workers hold every message that can be delivered.
        AllInFlight,
        /// The next delivery follows a backoff.
        Delayed,
        /// Every ready message waits for an earlier one with its key.
        BlockedByKeys,
        /// The partition has reached `unacked_max`.
        TooManyUnacknowledged,
        /// A new leader is waiting for workers to report their locks.
        WorkersReconnecting,
        /// The setting `paused` is true.
        Paused,
        /// No leader responded.
        LeaderMissing,
        /// The remaining messages follow the first event of an open transaction.
        BlockedByTransaction,
        /// Only stuck messages remain, until an operator retries or skips them.
        Stuck,
        /// Messages are ready, but the queue has made no progress for longer than a job may take.
        Stalled,
    }
}

state_enum! {
    /// The state of a message that was delivered but is not finished.
    MessageState(v1::QueueMessageState, message_state_name) {
        /// It has failed before or was reopened, and waits for a worker.
        Ready,
        /// A worker holds it.
        InFlight,
        /// It waits for the end of a backoff.
        Delayed,
        /// It is being copied to the dead-letter topic.
        DeadLettering,
        /// It has failed, and is kept until an operator retries or skips it.
        Stuck,
    }
}

/// A queue with the state of its partitions and workers.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct QueueDescription {
    /// The definition.
    pub queue: Queue,
    /// Every partition, in order. Empty if the topic was deleted.
    pub partitions: Vec<QueuePartition>,
    /// Up to 1,000 workers that are connected or hold locks, by name.
    pub workers: Vec<QueueWorker>,
}

impl QueueDescription {
    /// Returns the sums over all partitions, or `None` if a leader did not respond.
    pub fn counts(&self) -> Option<QueueCounts> {
        let mut partitions = self.partitions.iter();
        partitions.try_fold(QueueCounts::default(), |sum, it| Some(sum.plus(it.counts?)))
    }
}

/// A queue's state in one partition.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct QueuePartition {
    /// The partition.
    pub partition: u32,
    /// Why it is or is not delivering.
    pub state: QueueState,
    /// Its messages, by state. `None` if no leader responded; the offsets are then 0.
    pub counts: Option<QueueCounts>,
    /// The number of dead letters that are waiting, if it is known.
    pub waiting_dead_letters: Option<u64>,
    /// The rest of the broker's description, such as offsets and times.
    pub details: v1::QueuePartition,
}

impl QueuePartition {
    pub(super) fn from_wire(wire: v1::QueuePartition, outcomes: Option<v1::QueueOutcomes>) -> Self {
        let state = QueueState::from_wire(wire.state());
        let counts = QueueCounts::from_wire(wire.counts.unwrap_or_default(), outcomes);
        Self {
            partition: wire.partition,
            state,
            counts: (state != QueueState::LeaderMissing).then_some(counts),
            waiting_dead_letters: outcomes.and_then(|it| it.waiting_letters),
            details: wire,
        }
    }
}

/// A worker that is connected or holds locks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueWorker {
    /// Its name.
    pub name: String,
    /// The number of messages that it holds.
    pub in_flight: u64,
}

/// A queue in a list, with a summary of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueListing {
    /// The definition.
    pub queue: Queue,
    /// The state of the partition that most needs attention.
    pub state: QueueState,
    /// The sums over all partitions, or `None` if a leader did not respond.
    pub counts: Option<QueueCounts>,
    /// The number of dead letters that are waiting, if it is known.
    pub waiting_dead_letters: Option<u64>,
}

/// The finished messages of one partition: those in `start_offset..end_offset` that are not listed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueProgress {
    /// The offset at which the queue started.
    pub start_offset: i64,
    /// No message at or above this offset is finished.
    pub end_offset: i64,
    /// The messages below `end_offset` that are not finished, in ascending order.
    pub unfinished: Vec<i64>,
    /// The number of lost messages whose report no worker has acknowledged, and of deleted ones that are
    /// still in flight.
    pub unreported: u64,
}

/// A message that was delivered but is not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnfinishedMessage {
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: i64,
    /// Its state.
    pub state: MessageState,
    /// The first 256 bytes of its key, if it has one and the caller may consume the topic.
    pub key: Option<Bytes>,
    /// The number of deliveries so far, including one in flight.
    pub delivery_count: u32,
    /// Why the last delivery failed, if one did and the caller may consume the topic.
    pub reason: Option<String>,
    /// The event's timestamp, in milliseconds since the Unix epoch.
    pub timestamp_ms: Option<i64>,
    /// The name of the worker that holds it.
    pub worker: Option<String>,
    /// When its lock or backoff ends, in milliseconds since the Unix epoch.
    pub until_ms: Option<i64>,
}

impl UnfinishedMessage {
    pub(super) fn from_wire(wire: v1::UnfinishedMessage) -> Self {
        let present = |text: String| Some(text).filter(|text| !text.is_empty());
        Self {
            partition: wire.partition,
            offset: wire.offset,
            state: MessageState::from_wire(wire.state()),
            key: wire.key,
            delivery_count: wire.delivery_count,
            reason: present(wire.reason),
            timestamp_ms: wire.timestamp_ms,
            worker: present(wire.worker),
            until_ms: wire.until_ms,
        }
    }
}

/// The outcome of [`Admin::redrive_queue`](crate::Admin::redrive_queue).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Redriven {
    /// The number of original messages that are ready again.
    pub reopened: u64,
    /// The number of dead letters that were published to the topic again.
    pub republished: u64,
    /// The number of dead letters that were not returned, because the original has been deleted.
    /// They can be republished.
    pub missing: u64,
    /// The number of dead letters that cannot be returned, because the original was deleted before
    /// it could be copied, or the letter has expired. Each is counted by one call only.
    pub lost: u64,
    /// Whether a limit ended the call before the last dead letter.
    pub has_more: bool,
}
