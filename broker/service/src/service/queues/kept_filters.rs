//! Changes a queue's filter without losing the messages that are waiting (ADR 99).

use std::collections::BTreeMap;
use std::ops::Range;

use futures::TryStreamExt;
use highwater_wire::feature_level;
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::internal::update_queue::Kept;
use highwater_wire::internal::{CountMessages, KeptFilterList, WaitingOffsets};
use highwater_wire::v1;

use super::{QueueService, select_partitions};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{KeptFilters, QueueView};
use crate::error::BrokerError;
use crate::service::CallError;
use crate::service::error::invalid;

/// What a new filter does to the waiting messages that do not match it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Waiting {
    Keep,
    Discard,
}

impl QueueService {
    /// Like [`Self::update`], but can discard the waiting messages that a new filter does not match.
    pub async fn update_filter(
        &self,
        principal: &Principal,
        request: v1::QueueFilterServiceUpdateRequest,
    ) -> Result<v1::QueueServiceUpdateResponse, CallError> {
        let waiting = if request.discard_waiting { Waiting::Discard } else { Waiting::Keep };
        let update = request.update.ok_or_else(|| invalid("update", "is missing"))?;
        self.update_with(principal, update, waiting).await
    }

    /// Returns how an update that sets the filter changes the kept filters.
    pub(super) async fn change_of_kept(
        &self,
        before: &QueueView,
        after: &QueueView,
        waiting: Waiting,
    ) -> Result<Option<Kept>, CallError> {
        let level = self.node.feature_level();
        let filter = &after.settings.filter;
        match waiting {
            Waiting::Discard if level < feature_level::SAFE_QUEUES => {
                Ok(Some(Kept::Replace(KeptFilterList::default())))
            }
            Waiting::Discard => {
                let kept = before
                    .kept_filters
                    .after_discard(filter.as_ref(), &self.waiting_offsets(before).await?)?;
                Ok(Some(Kept::Replace(KeptFilterList { filters: kept.to_wire() })))
            }
            Waiting::Keep if filter.is_none() && !before.kept_filters.has_discarded() => Ok(None),
            // An unchanged filter needs the offsets too, in case another request changes it first.
            Waiting::Keep => {
                let offsets = KeptFilters::offsets_to_wire(&self.waiting_offsets(before).await?);
                Ok(Some(Kept::Keep(WaitingOffsets { offsets })))
            }
        }
    }

    /// Asks every partition's leader which offsets have the queue's unfinished messages.
    async fn waiting_offsets(
        &self,
        queue: &QueueView,
    ) -> Result<BTreeMap<u32, Range<u64>>, CallError> {
        let Ok(topic) = self.queue_topic(queue) else { return Ok(BTreeMap::new()) };
        let partitions = select_partitions(&topic, None)?;
        let request = Request::Count(CountMessages::default());
        let responses: Vec<_> =
            self.call_partitions(queue, partitions.clone(), &request).try_collect().await?;
        let mut ranges = BTreeMap::new();
        for (partition, response) in partitions.into_iter().zip(responses) {
            let counted = response.counted.ok_or_else(|| {
                BrokerError::Internal(format!("partition {partition} did not report its offsets"))
            })?;
            ranges.insert(partition, counted.start_offset..counted.end_offset);
        }
        Ok(ranges)
    }

    /// Lets a seek deliver the events that a change of the filter has discarded.
    pub(super) async fn forget_discards(
        &self,
        queue: &QueueView,
        partition: Option<u32>,
    ) -> Result<(), CallError> {
        let filters = queue.kept_filters.after_seek(partition).to_wire();
        let kept = Some(Kept::Replace(KeptFilterList { filters }));
        self.node.update_queue(queue, BTreeMap::new(), Vec::new(), None, kept).await?;
        self.pin_settings(queue).await?;
        Ok(())
    }

    pub async fn list_kept_filters(
        &self,
        principal: &Principal,
        request: v1::ListKeptFiltersRequest,
    ) -> Result<v1::ListKeptFiltersResponse, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Queue(&request.queue))?;
        Ok(v1::ListKeptFiltersResponse {
            filters: self.latest_queue(&request.queue, 0).await?.kept_filters.to_wire(),
        })
    }

    pub async fn set_kept_filters(
        &self,
        principal: &Principal,
        request: v1::SetKeptFiltersRequest,
    ) -> Result<v1::SetKeptFiltersResponse, CallError> {
        let (name, filters) = (request.queue, request.filters);
        let resource = Resource::Queue(&name);
        let node = self.authorizer.authorize_admin(principal, Operation::ALTER, resource).await?;
        let queue = self.latest_queue(&name, 0).await?;
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&queue.topic))?;
        let topic = self.queue_topic(&queue)?;
        for partition in filters.iter().filter_map(|it| it.offsets.keys().next_back()) {
            select_partitions(&topic, Some(*partition))?;
        }
        let change = format!("set {} kept filters", filters.len());
        let kept = Some(Kept::Replace(KeptFilterList { filters }));
        node.update_queue(&queue, BTreeMap::new(), Vec::new(), None, kept).await?;
        self.audit_queue(principal, Operation::ALTER, &name, change);
        self.pin_settings(&queue).await?;
        Ok(v1::SetKeptFiltersResponse::default())
    }
}
