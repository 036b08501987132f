//! The arguments of the calls that manage queues.

use highwater_wire::v1;

use super::types::MessageState;
use crate::types::Start;

/// A queue to create.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct NewQueue(pub(crate) v1::QueueServiceCreateRequest);

impl NewQueue {
    /// Defines a queue of `topic` with the default settings, which starts at the first event.
    pub fn new(name: impl Into<String>, topic: impl Into<String>) -> Self {
        let (name, topic) = (name.into(), topic.into());
        Self(v1::QueueServiceCreateRequest { name, topic, ..Default::default() })
    }

    /// Adds a setting, such as `order` = `key`, `lock` = `30s` or `max_deliveries` = `10`.
    pub fn setting(self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings([(key.into(), value.into())])
    }

    /// Takes only the events that match, such as `type=order.placed header.region=eu`. See
    /// [`ConsumerBuilder::filter`](crate::ConsumerBuilder::filter) for the syntax.
    pub fn filter(self, filter: impl Into<String>) -> Self {
        self.setting("filter", filter)
    }

    /// Adds several settings.
    pub fn settings(mut self, settings: impl IntoIterator<Item = (String, String)>) -> Self {
        self.0.settings.extend(settings);
        self
    }

    /// Sets where the queue starts in each partition.
    pub fn start(mut self, start: Start) -> Self {
        self.0.start = Some(start.into());
        self
    }

    /// Sets where the queue starts in one partition, in place of [`NewQueue::start`].
    pub fn start_at(mut self, partition: u32, offset: i64) -> Self {
        self.0.start_offsets.insert(partition, offset);
        self
    }

    /// Accepts an existing queue of this name and topic, and leaves its settings unchanged.
    pub fn if_not_exists(mut self) -> Self {
        self.0.if_not_exists = true;
        self
    }
}

/// Selects the messages that [`Admin::unfinished_messages`](crate::Admin::unfinished_messages)
/// returns.
#[derive(Clone, Debug)]
#[must_use]
pub struct MessageFilter(pub(super) v1::QueueServiceListStuckRequest);

impl MessageFilter {
    /// Selects every message of `queue` that was delivered but is not finished.
    pub fn new(queue: impl Into<String>) -> Self {
        Self(v1::QueueServiceListStuckRequest { queue: queue.into(), ..Default::default() })
    }

    /// Selects only this partition.
    pub fn partition(mut self, partition: u32) -> Self {
        self.0.partition = Some(partition);
        self
    }

    /// Selects only messages in one of these states.
    pub fn states(mut self, states: &[MessageState]) -> Self {
        self.0.states = states.iter().map(|state| state.to_wire().into()).collect();
        self
    }

    /// Sets the size of a page. The default is 100, and the maximum 1,000.
    pub fn page_size(mut self, messages: u32) -> Self {
        self.0.count_max = messages;
        self
    }
}

/// The messages to retry or skip.
#[derive(Clone, Debug)]
#[must_use]
pub struct MessageSelection(pub(super) v1::QueueSelection);

impl MessageSelection {
    /// The most offsets in one selection.
    pub const OFFSETS_MAX: usize = highwater_wire::queue::RECEIPTS_MAX;

    /// Selects every stuck message.
    pub fn all_stuck() -> Self {
        Self(v1::QueueSelection { all_stuck: true, ..Default::default() })
    }

    /// Selects messages by offset. This needs a partition, unless the topic has only one.
    pub fn offsets(offsets: impl IntoIterator<Item = i64>) -> Self {
        Self(v1::QueueSelection { offsets: offsets.into_iter().collect(), ..Default::default() })
    }

    /// Selects only messages of this partition.
    pub fn partition(mut self, partition: u32) -> Self {
        self.0.partition = Some(partition);
        self
    }
}
