//! What operators do to a queue's messages: seek, retry and skip.

use std::sync::Arc;

use futures::TryStreamExt;
use highwater_wire::feature_level;
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::internal::count_messages::Selection as Counted;
use highwater_wire::queue::{RECEIPTS_MAX, UNREPORTED_MAX};
use highwater_wire::v1::{self, position::At};

use super::risks::MessageCount;
use super::{QueueService, check_max, parse_offset, select_partitions};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::QueueView;
use crate::error::{BrokerError, check_feature_level};
use crate::queues::Selection;
use crate::service::CallError;
use crate::service::error::invalid;

pub(super) fn parse_selection(selection: &v1::QueueSelection) -> Result<Selection, BrokerError> {
    check_max("offsets", selection.offsets.len(), RECEIPTS_MAX)?;
    match (selection.all_stuck, &selection.offsets[..]) {
        (true, []) => Ok(Selection::AllStuck),
        (false, offsets @ [_, ..]) => {
            let offsets = offsets.iter().map(|offset| parse_offset("offsets", *offset));
            offsets.collect::<Result<_, _>>().map(Selection::Offsets)
        }
        _ => Err(invalid("selection", "specify either offsets or all stuck events")),
    }
}

impl QueueService {
    pub async fn seek(
        &self,
        principal: &Principal,
        request: v1::QueueServiceSeekRequest,
    ) -> Result<v1::QueueServiceSeekResponse, CallError> {
        let queue = self.queue_to_operate(principal, &request.queue).await?;
        let position = request.position.unwrap_or_default();
        if request.unreported > 0 {
            check_max("unreported", request.unreported, UNREPORTED_MAX)?;
            let level = self.node.shared_view().feature_level;
            check_feature_level("reporting lost events", feature_level::SAFE_QUEUES, level)?;
        }
        if queue.kept_filters.has_discarded() {
            self.plan_seek(principal, &request).await?;
            self.forget_discards(&queue, request.partition).await?;
        }
        let floors = self.seek_unchecked(&queue, request.partition, position).await?;
        if request.unreported > 0 {
            let partitions = floors.iter().map(|floor| floor.partition).collect();
            let request = Request::SetUnreported(request.unreported);
            self.call_partitions(&queue, partitions, &request).try_collect::<Vec<_>>().await?;
        }
        let change = match &floors[..] {
            [floor] => format!("moved partition {} to offset {}", floor.partition, floor.offset),
            floors => format!("moved {} partitions to {}", floors.len(), describe(position)),
        };
        self.audit_queue(principal, Operation::ALTER, &queue.name, change);
        Ok(v1::QueueServiceSeekResponse { floors })
    }

    /// Validates a seek, and counts the messages that it would skip.
    pub(in crate::service) async fn plan_seek(
        &self,
        principal: &Principal,
        request: &v1::QueueServiceSeekRequest,
    ) -> Result<MessageCount, BrokerError> {
        let queue = self.queue_to_operate(principal, &request.queue).await?;
        let position = request.position.unwrap_or_default();
        let at = position.at.ok_or_else(|| invalid("position", "is missing"))?;
        self.partitions_for(&queue, request.partition, matches!(at, At::Offset(_)))?;
        Ok(self.count_skipped(&queue, request.partition, position).await)
    }

    /// Counts the unfinished messages before `position`.
    pub(in crate::service) async fn count_skipped(
        &self,
        queue: &QueueView,
        partition: Option<u32>,
        position: v1::Position,
    ) -> MessageCount {
        match position.at {
            Some(At::Start(_)) => MessageCount::default(),
            _ => self.count_waiting(queue, partition, Counted::Before(position)).await,
        }
    }

    /// Moves one partition or all, and returns their new ack floors.
    pub(in crate::service) async fn seek_unchecked(
        &self,
        queue: &Arc<QueueView>,
        partition: Option<u32>,
        position: v1::Position,
    ) -> Result<Vec<v1::QueueOffset>, CallError> {
        let at = position.at.ok_or_else(|| invalid("position", "is missing"))?;
        let partitions = self.partitions_for(queue, partition, matches!(at, At::Offset(_)))?;
        let request = Request::Seek(position);
        let responses: Vec<_> =
            self.call_partitions(queue, partitions.clone(), &request).try_collect().await?;
        let floors = partitions.into_iter().zip(responses);
        Ok(floors
            .map(|(partition, it)| v1::QueueOffset { partition, offset: it.ack_floor })
            .collect())
    }

    pub async fn retry(
        &self,
        principal: &Principal,
        request: v1::QueueServiceRetryRequest,
    ) -> Result<v1::QueueServiceRetryResponse, CallError> {
        let (name, selection) = (&request.queue, request.selection.unwrap_or_default());
        let count =
            self.change_messages(principal, name, selection, Request::Retry, "retried").await?;
        Ok(v1::QueueServiceRetryResponse { count })
    }

    pub async fn skip(
        &self,
        principal: &Principal,
        request: v1::QueueServiceSkipRequest,
    ) -> Result<v1::QueueServiceSkipResponse, CallError> {
        let (name, selection) = (&request.queue, request.selection.unwrap_or_default());
        let count =
            self.change_messages(principal, name, selection, Request::Skip, "skipped").await?;
        Ok(v1::QueueServiceSkipResponse { count })
    }

    async fn change_messages(
        &self,
        principal: &Principal,
        name: &str,
        selection: v1::QueueSelection,
        to_request: fn(v1::QueueSelection) -> Request,
        verb: &str,
    ) -> Result<u64, CallError> {
        let queue = self.queue_to_operate(principal, name).await?;
        parse_selection(&selection)?;
        let partitions = self.partitions_for(&queue, selection.partition, !selection.all_stuck)?;
        let which = match (&selection.offsets[..], &partitions[..]) {
            ([], _) => "all stuck".to_owned(),
            ([offset], [partition]) => format!("partition {partition}, offset {offset}"),
            _ => "by offset".to_owned(),
        };
        let request = to_request(selection);
        let responses: Vec<_> =
            self.call_partitions(&queue, partitions, &request).try_collect().await?;
        let changed = responses.iter().map(|response| response.changed).sum();
        let change = format!("{verb} {changed} events ({which})");
        self.audit_queue(principal, Operation::ALTER, name, change);
        Ok(changed)
    }

    pub(in crate::service) async fn queue_to_operate(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Arc<QueueView>, BrokerError> {
        self.authorizer.authorize_admin(principal, Operation::ALTER, Resource::Queue(name)).await?;
        let queue = self.find_queue(name, 0).await?;
        // The queue of a mirrored topic follows its source.
        self.node.check_writable(&queue.topic)?;
        Ok(queue)
    }

    /// Returns the partitions that a request addresses. Offsets are only meaningful in one.
    fn partitions_for(
        &self,
        queue: &QueueView,
        partition: Option<u32>,
        has_offsets: bool,
    ) -> Result<Vec<u32>, BrokerError> {
        let partitions = select_partitions(&*self.queue_topic(queue)?, partition)?;
        if has_offsets && partitions.len() > 1 {
            let (topic, count) = (&queue.topic, partitions.len());
            let why = format!("is required with an offset: topic '{topic}' has {count} partitions");
            return Err(invalid("partition", why));
        }
        Ok(partitions)
    }
}

fn describe(position: v1::Position) -> String {
    match position.at {
        None | Some(At::Start(_)) => "the start".to_owned(),
        Some(At::End(_)) => "the end".to_owned(),
        Some(At::Offset(offset)) => format!("offset {offset}"),
        Some(At::TimestampMs(time_ms)) => format!("timestamp {time_ms}"),
    }
}
