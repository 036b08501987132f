//! Sends an authorized request to the leaders of a queue's partitions, and serves it there.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::internal::{
    CallQueueRequest, CallQueueResponse, PurgeMessages, SubscriberState,
};
use highwater_wire::v1;

use super::operations::parse_selection;
use super::{QueueService, select_partitions};
use crate::cluster::{NodeId, QueueView, TopicView};
use crate::error::BrokerError;
use crate::queues::Worker;
use crate::service::error::{from_leader, from_peer, invalid};
use crate::service::leader_watch::live_leader;
use crate::service::{CallError, wire_offset};

/// The most partitions that one request calls at a time.
pub(super) const CONCURRENT_CALLS_MAX: usize = 64;
/// How long a node waits for the metadata that the sender of a request has.
const METADATA_WAIT_MAX: Duration = Duration::from_secs(2);

impl QueueService {
    /// Returns the live leaders of a topic's partitions.
    pub(in crate::service) fn live_leaders(&self, topic: &TopicView) -> BTreeSet<NodeId> {
        topic.partitions.iter().filter_map(|partition| live_leader(&self.node, partition)).collect()
    }

    /// Returns the partitions of `topic` that this node leads.
    pub(super) fn partitions_led(&self, topic: &TopicView) -> Vec<u32> {
        let led = (0..).zip(&topic.partitions);
        let led =
            led.filter(|(_, partition)| live_leader(&self.node, partition) == Some(self.node.id()));
        led.map(|(number, _)| number).collect()
    }

    /// Sends `request` to each partition's leader, and yields the responses in the same order.
    pub(in crate::service) fn call_partitions<'a>(
        &'a self,
        queue: &'a QueueView,
        partitions: Vec<u32>,
        request: &'a Request,
    ) -> BoxStream<'a, Result<CallQueueResponse, CallError>> {
        let call = move |partition| self.call_partition(queue, partition, request).boxed();
        futures::stream::iter(partitions).map(call).buffered(CONCURRENT_CALLS_MAX).boxed()
    }

    /// Sends `request` to a partition's leader, and waits for an election if necessary.
    pub(in crate::service) async fn call_partition(
        &self,
        queue: &QueueView,
        partition: u32,
        request: &Request,
    ) -> Result<CallQueueResponse, CallError> {
        self.node.retry_at_leader(|| self.call_leader(queue, partition, request.clone())).await
    }

    /// Sends `request` to the partition's current leader, without retrying.
    pub(super) async fn call_leader(
        &self,
        queue: &QueueView,
        partition: u32,
        request: Request,
    ) -> Result<CallQueueResponse, CallError> {
        let topic = self.queue_topic(queue)?;
        select_partitions(&topic, Some(partition))?;
        let leader = live_leader(&self.node, &topic.partitions[partition as usize]);
        let leader = leader.ok_or(BrokerError::NotLeader { leader: None })?;
        self.call_node(leader, CallQueueRequest { partition, ..call_for(queue, request) }).await
    }

    pub(super) async fn call_node(
        &self,
        node: NodeId,
        mut call: CallQueueRequest,
    ) -> Result<CallQueueResponse, CallError> {
        if node == self.node.id() {
            return Ok(self.call_queue_here(call).boxed().await?);
        }
        call.metadata_index = self.node.shared_view().metadata_index;
        let changes_state = matches!(
            call.request,
            Some(
                Request::Settle(_)
                    | Request::Seek(_)
                    | Request::Retry(_)
                    | Request::Skip(_)
                    | Request::Purge(PurgeMessages { validate_only: false, .. })
            )
        ) || matches!(&call.request, Some(Request::Letters(step))
            if step.request.as_ref().is_some_and(|it| it.action() != v1::DeadLetterAction::List));
        let response = self.calls.call_queue(&self.node.internal_address_of(node)?, call).await;
        response.map_err(if changes_state { from_leader } else { from_peer })
    }

    /// Serves a request that this node or another one has authorized.
    pub async fn call_queue_here(
        &self,
        call: CallQueueRequest,
    ) -> Result<CallQueueResponse, BrokerError> {
        self.wait_for_metadata(call.metadata_index).await?;
        let queue = || self.queue(&call.queue, call.queue_id);
        let partition = || self.queues.partition(&*queue()?, call.partition);
        let mut response = CallQueueResponse::default();
        match call.request.ok_or_else(|| invalid("request", "is missing"))? {
            Request::Describe(describe) => response.described = self.describe_here(describe).await,
            Request::AwaitReadyMs(wait_ms) => {
                let mut ready = self.queues.watch_ready(queue()?.id);
                let ready =
                    ready.wait_for(|supply| !supply.ready.is_empty()).map(|ready| ready.is_ok());
                let wait = Duration::from_millis(wait_ms.into());
                response.is_ready = tokio::time::timeout(wait, ready).await.unwrap_or(false);
            }
            Request::Acquire(acquire) => {
                response = self.acquire_for_request(&*queue()?, acquire).await?;
            }
            Request::AwaitStarted(_) => partition()?.started().await?,
            Request::PinSettings(_) => partition()?.pin_settings().await?,
            Request::Count(count) => {
                response.counted = Some(partition()?.count(count.selection).boxed().await?);
            }
            Request::Settle(settle) => {
                let worker = Worker::request(&settle.worker);
                let state = SubscriberState::Unspecified;
                return self
                    .settle_here(&*queue()?, call.partition, &worker, settle.settlements, state)
                    .await;
            }
            Request::ListUnfinished(list) => {
                let states: Vec<v1::QueueMessageState> = list.states().collect();
                let after = list.after.filter(|after| after.partition == call.partition);
                let after = after.and_then(|after| u64::try_from(after.offset).ok());
                response.unfinished =
                    partition()?.unfinished(&states, after, list.count_max as usize).await?;
            }
            Request::Seek(position) => {
                response.ack_floor = wire_offset(partition()?.seek(&position).await?);
            }
            Request::SetUnreported(count) => partition()?.set_unreported(count).await?,
            Request::Retry(selection) => {
                response.changed = partition()?.retry(parse_selection(&selection)?).await?;
            }
            Request::Skip(selection) => {
                response.changed = partition()?.skip(parse_selection(&selection)?).await?;
            }
            Request::Purge(PurgeMessages { end_offset, validate_only }) => {
                let purged = partition()?.purge(end_offset, validate_only).await?;
                response.changed = purged.count;
                response.purged_to = wire_offset(purged.end_offset);
            }
            Request::Letters(step) => {
                response.letters = Some(partition()?.process_letters(step).boxed().await?);
            }
        }
        Ok(response)
    }

    pub(in crate::service) async fn wait_for_metadata(
        &self,
        index: u64,
    ) -> Result<(), BrokerError> {
        let mut views = self.node.watch_shared_view();
        let applied = views.wait_for(|view| view.metadata_index >= index).map(drop);
        tokio::time::timeout(METADATA_WAIT_MAX, applied).await.map_err(|_| {
            let why = format!("node {} is behind with the cluster's metadata", self.node.id());
            BrokerError::NotReady { why }
        })
    }
}

pub(super) fn call_for(queue: &QueueView, request: Request) -> CallQueueRequest {
    let (queue, queue_id) = (queue.name.clone(), queue.id);
    CallQueueRequest { queue, queue_id, request: Some(request), ..CallQueueRequest::default() }
}
