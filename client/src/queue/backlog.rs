//! The [`Admin`] calls that search and purge a queue's backlog.

use bytes::Bytes;
use highwater_wire::v1;

use super::types::UnfinishedMessage;
use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::RetryMode;

/// Selects the messages that [`Admin::browse_queue`] returns.
#[derive(Clone, Debug)]
#[must_use]
pub struct Browse(v1::BrowseQueueRequest);

impl Browse {
    /// Selects every unfinished message of a queue.
    pub fn new(queue: impl Into<String>) -> Self {
        Self(v1::BrowseQueueRequest { queue: queue.into(), ..Default::default() })
    }

    /// Selects only the events that match a filter, such as `key=a json.total>100`.
    pub fn filter(mut self, filter: impl Into<String>) -> Self {
        self.0.filter = filter.into();
        self
    }

    /// Omits the messages before this offset, and those of earlier partitions.
    pub fn start_at(mut self, partition: u32, offset: i64) -> Self {
        self.0.from = Some(v1::QueueOffset { partition, offset });
        self
    }

    /// Sets the maximum size of a page, up to 1,000. Default: 100.
    pub fn page_size(mut self, messages: u32) -> Self {
        self.0.count_max = messages;
        self
    }
}

/// One page of [`Admin::browse_queue`], which may be empty although more follow.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BrowsePage {
    /// The messages by partition and offset, each with its value if it has one.
    pub messages: Vec<(UnfinishedMessage, Option<ValuePreview>)>,
    /// The selection for the next page, or `None` if this is the last.
    pub next: Option<Browse>,
}

/// The beginning of a value, as JSON if it has a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ValuePreview {
    /// At most 1,024 bytes.
    pub prefix: Bytes,
    /// Whether the value is longer.
    pub is_truncated: bool,
}

impl ValuePreview {
    pub(crate) fn from_wire(v1::ValuePreview { prefix, is_truncated }: v1::ValuePreview) -> Self {
        Self { prefix, is_truncated }
    }
}

/// A queue's backlog as of [`Admin::plan_purge`].
#[derive(Clone, Debug)]
#[must_use]
pub struct PurgePlan {
    /// The number of messages that were ready, delayed or stuck.
    pub count: u64,
    request: v1::PurgeQueueRequest,
}

impl Admin {
    /// Returns a page of a queue's unfinished messages, without delivering them.
    pub async fn browse_queue(&self, Browse(request): Browse) -> Result<BrowsePage, AdminError> {
        let page = self.call(RetryMode::Always, request.clone()).await?;
        let convert = |it: v1::BrowsedMessage| {
            Some((UnfinishedMessage::from_wire(it.message?), it.value.map(ValuePreview::from_wire)))
        };
        Ok(BrowsePage {
            messages: page.messages.into_iter().filter_map(convert).collect(),
            next: page.next.map(|it| Browse(v1::BrowseQueueRequest { from: Some(it), ..request })),
        })
    }

    /// Counts the messages that [`Admin::purge_queue`] would discard.
    pub async fn plan_purge(&self, name: &str) -> Result<PurgePlan, AdminError> {
        let request = v1::PurgeQueueRequest { queue: name.to_owned(), ..Default::default() };
        let dry_run = v1::PurgeQueueRequest { validate_only: true, ..request.clone() };
        let v1::PurgeQueueResponse { count, queue_id, end_offsets } =
            self.call(RetryMode::Always, dry_run).await?;
        Ok(PurgePlan { count, request: v1::PurgeQueueRequest { queue_id, end_offsets, ..request } })
    }

    /// Counts the messages that `plan` would discard now. Some that were in flight may have returned.
    pub async fn recount_purge(&self, plan: &PurgePlan) -> Result<u64, AdminError> {
        let dry_run = v1::PurgeQueueRequest { validate_only: true, ..plan.request.clone() };
        Ok(self.call(RetryMode::Always, dry_run).await?.count)
    }

    /// Discards the ready, delayed and stuck messages that were published before the plan, and
    /// returns their number. After an error, repeat the call for the remaining partitions.
    pub async fn purge_queue(&self, plan: &PurgePlan) -> Result<u64, AdminError> {
        Ok(self.call(RetryMode::IfNotApplied, plan.request.clone()).await?.count)
    }
}
