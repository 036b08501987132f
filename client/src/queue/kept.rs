//! The [`Admin`] calls that change a queue's filter without losing its waiting messages.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_wire::v1;

use super::admin::{definition, update_request};
use super::types::Queue;
use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::RetryMode;

/// What a new filter does to the waiting messages that do not match it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WaitingMessages {
    /// They are still delivered.
    Keep,
    /// They are passed over, including those that earlier changes have kept.
    Discard,
}

/// An earlier filter of a queue. Within its offsets, an event is a message if it matches this
/// filter or the current one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeptFilter {
    /// The filter; empty if the queue had none.
    pub filter: String,
    /// The offsets that were waiting when it was replaced, by partition.
    pub offsets: BTreeMap<u32, Range<i64>>,
    /// Whether the events at those offsets that do not match were discarded instead.
    pub discards: bool,
}

impl KeptFilter {
    /// Describes a filter for [`Admin::set_kept_filters`].
    pub fn new(filter: impl Into<String>, offsets: BTreeMap<u32, Range<i64>>) -> Self {
        Self { filter: filter.into(), offsets, discards: false }
    }

    fn from_wire(wire: v1::KeptFilter) -> Self {
        let offsets = wire.offsets.into_iter().map(|(partition, it)| (partition, it.start..it.end));
        Self { filter: wire.filter, offsets: offsets.collect(), discards: wire.discards }
    }

    fn into_wire(self) -> v1::KeptFilter {
        let mut wire =
            v1::KeptFilter { filter: self.filter, discards: self.discards, ..Default::default() };
        for (partition, range) in self.offsets {
            let offsets = wire.offsets.entry(partition).or_default();
            (offsets.start, offsets.end) = (range.start, range.end);
        }
        wire
    }
}

impl Admin {
    /// Like [`Admin::update_queue`], and decides what a new filter does to the waiting messages.
    pub async fn update_queue_with(
        &self,
        name: &str,
        set: impl IntoIterator<Item = (String, String)>,
        unset: impl IntoIterator<Item = String>,
        waiting: WaitingMessages,
    ) -> Result<Queue, AdminError> {
        let request = v1::QueueFilterServiceUpdateRequest {
            update: Some(update_request(name, set, unset)),
            discard_waiting: waiting == WaitingMessages::Discard,
        };
        // A repeated request finds the filter unchanged, and keeps nothing more.
        definition(self.call(RetryMode::Always, request).await?.queue)
    }

    /// Lists the earlier filters under which a queue has kept messages, oldest first.
    pub async fn kept_filters(&self, queue: &str) -> Result<Vec<KeptFilter>, AdminError> {
        let mut request = v1::ListKeptFiltersRequest::default();
        queue.clone_into(&mut request.queue);
        let response = self.call(RetryMode::Always, request).await?;
        Ok(response.filters.into_iter().map(KeptFilter::from_wire).collect())
    }

    /// Replaces a queue's earlier filters, as a restore does.
    pub async fn set_kept_filters(
        &self,
        queue: &str,
        filters: impl IntoIterator<Item = KeptFilter>,
    ) -> Result<(), AdminError> {
        let mut request = v1::SetKeptFiltersRequest::default();
        queue.clone_into(&mut request.queue);
        request.filters = filters.into_iter().map(KeptFilter::into_wire).collect();
        self.call(RetryMode::Always, request).await.map(drop)
    }
}
