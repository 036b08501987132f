//! Receiving without a stream: one request collects messages from the leaders on all nodes.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::internal::{AcquireMessages, CallQueueResponse};
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1;

use super::delivery::{
    EMPTY_BACKOFF, bytes_max, deduct_wait, held_bytes, is_empty, lock_ms, parse_wait, payload_bytes,
};
use super::routing::call_for;
use super::{QueueService, count_or, worker_name};
use crate::access::{Principal, Resource, Right};
use crate::budget::Reservation;
use crate::cluster::{NodeId, QueueView};
use crate::error::{BrokerError, Reason};
use crate::queues::{Availability, Demand, Sequel, Worker};
use crate::service::leader_watch::{CHECK_INTERVAL, LeaderWatch};
use crate::service::{CallError, millis};

/// A waiting request looks up the leaders and its permissions again at this interval.
const WAIT_STEP: Duration = Duration::from_secs(1);

/// The messages that one request has locked.
pub struct Received {
    pub response: v1::QueueServiceReceiveResponse,
    /// Whether the only message may crash its worker, which should therefore run it alone.
    pub must_drain: bool,
}

impl QueueService {
    /// Locks and returns messages. Hold the reservation until they are sent. `is_busy` states
    /// that the worker holds other messages.
    pub async fn receive(
        &self,
        principal: &Principal,
        request: v1::QueueServiceReceiveRequest,
        is_busy: bool,
    ) -> Result<(Received, Reservation), CallError> {
        let queue = self.queue_to_consume(principal, &request.queue, request.queue_id).await?;
        tokio::select! {
            biased;
            received = self.wait_for_messages(principal, Arc::clone(&queue), request, is_busy) => {
                received
            }
            // A call to a leader that has become unreachable may take much longer to fail.
            error = self.wait_until_leaderless(&queue) => Err(error.into()),
        }
    }

    async fn wait_until_leaderless(&self, queue: &QueueView) -> BrokerError {
        let mut leaders = LeaderWatch::default();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let (topic, now) = (self.queue_topic(queue), self.clock.monotonic());
            if let Err(error) = topic.and_then(|topic| leaders.check(&self.node, &topic, now)) {
                return error;
            }
        }
    }

    async fn wait_for_messages(
        &self,
        principal: &Principal,
        mut queue: Arc<QueueView>,
        request: v1::QueueServiceReceiveRequest,
        is_busy: bool,
    ) -> Result<(Received, Reservation), CallError> {
        let count_max = count_or(request.count_max, 1, RECEIPTS_MAX)? as u64;
        let give_up_at = self.clock.monotonic() + parse_wait(request.wait_ms_max)?;
        let worker = Worker::request(worker_name(principal, &request.worker)).name;
        let _listed = self.queue_workers.add_request(queue.id, Arc::clone(&worker));
        let wanted_bytes = bytes_max(request.bytes_max);
        let stopping = self.cluster.watch_stopping();
        let mut seemed_ready = false;
        loop {
            let prepaid = self.quotas.prepay_read(principal, wanted_bytes).await?;
            self.reauthorize_worker(principal, &queue)?;
            let (memory, bytes_max) =
                self.reserve_delivery(&queue.topic, prepaid.cap(wanted_bytes));
            let (worker, bytes_max) = (worker.to_string(), bytes_max as u64);
            let demand = AcquireMessages { worker, count_max, bytes_max, is_idle: true, is_busy };
            let acquired = self.acquire_anywhere(&queue, demand).await;
            let left = give_up_at.saturating_sub(self.clock.monotonic());
            let may_wait = !left.is_zero() && !*stopping.borrow();
            match acquired {
                Ok(delivery) if is_empty(&delivery) && may_wait => {}
                Err(error) if error.is_transient() && may_wait => {}
                acquired => {
                    let v1::WorkDelivery { messages, lock_ms, must_drain, resets } = acquired?;
                    self.quotas.reconcile(prepaid, || payload_bytes(&messages) as u64);
                    let memory = self.cover_delivery(&queue.topic, memory, &messages).await?;
                    let (queue_id, topic) = (queue.id, queue.topic.clone());
                    let response = v1::QueueServiceReceiveResponse {
                        queue_id,
                        topic,
                        messages,
                        lock_ms,
                        resets,
                    };
                    return Ok((Received { response, must_drain }, memory));
                }
            }
            drop((prepaid, memory));
            if seemed_ready {
                tokio::time::sleep(EMPTY_BACKOFF).await;
            }
            seemed_ready = self.wait_until_ready(&queue, left.min(WAIT_STEP)).await;
            queue = self.queue(&queue.name, queue.id)?;
        }
    }

    /// Repeats the checks of a request that may have waited.
    fn reauthorize_worker(
        &self,
        principal: &Principal,
        queue: &QueueView,
    ) -> Result<(), BrokerError> {
        self.authorizer.check_access_is_current(principal)?;
        self.authorizer.check_credential(principal)?;
        self.authorizer.reauthorize(principal, Right::Consume, Resource::Queue(&queue.name))?;
        self.authorizer.reauthorize(principal, Right::Consume, Resource::Topic(&queue.topic))
    }

    /// Requests messages from one leader after another. Fails only if none of them responds, or if
    /// all ready messages are in a remote store that cannot be read.
    async fn acquire_anywhere(
        &self,
        queue: &QueueView,
        mut demand: AcquireMessages,
    ) -> Result<v1::WorkDelivery, CallError> {
        let topic = self.queue_topic(queue)?;
        let mut nodes: Vec<NodeId> = self.live_leaders(&topic).into_iter().collect();
        if !nodes.is_empty() {
            let first = self.queue_workers.next_turn(nodes.len());
            nodes.rotate_left(first as usize);
        }
        let mut all =
            v1::WorkDelivery { lock_ms: lock_ms(queue.settings.lock), ..Default::default() };
        let why = format!("no partition of topic '{}' has a leader", queue.topic);
        let mut outcome = Err(BrokerError::NotReady { why }.into());
        let (mut locked_at, mut unavailable) = (None, None);
        for node in nodes {
            let call = call_for(queue, Request::Acquire(demand.clone()));
            let (delivery, runs_alone) = match self.call_node(node, call).await {
                Ok(response) => (response.delivery.unwrap_or_default(), response.runs_alone),
                Err(error) if error.reason() == Reason::RemoteUnavailable => {
                    unavailable = Some(error);
                    continue;
                }
                Err(error) => {
                    outcome = outcome.or(Err(error));
                    continue;
                }
            };
            outcome = Ok(());
            all.resets.extend(delivery.resets);
            if delivery.messages.is_empty() {
                continue;
            }
            locked_at.get_or_insert_with(|| self.clock.monotonic());
            let bytes = held_bytes(&delivery.messages) as u64;
            demand.count_max = demand.count_max.saturating_sub(delivery.messages.len() as u64);
            demand.bytes_max = demand.bytes_max.saturating_sub(bytes);
            demand.is_idle = false;
            all.lock_ms = all.lock_ms.min(delivery.lock_ms);
            all.must_drain = runs_alone;
            all.messages.extend(delivery.messages);
            if delivery.must_drain || demand.count_max == 0 || demand.bytes_max == 0 {
                break;
            }
        }
        if let Some(at) = locked_at {
            deduct_wait(&mut all, self.clock.monotonic().saturating_sub(at));
        }
        match unavailable {
            Some(error) if is_empty(&all) => Err(error),
            _ => outcome.map(|()| all),
        }
    }

    /// Locks messages on this node for a worker without a stream.
    pub(super) async fn acquire_for_request(
        &self,
        queue: &QueueView,
        acquire: AcquireMessages,
    ) -> Result<CallQueueResponse, BrokerError> {
        let size = |number| usize::try_from(number).unwrap_or(usize::MAX);
        let demand = Demand {
            count_max: size(acquire.count_max),
            bytes_max: size(acquire.bytes_max),
            availability: Availability {
                is_idle: acquire.is_idle && !acquire.is_busy,
                is_response_empty: acquire.is_idle,
                ..Availability::IDLE
            },
            started_at: self.clock.monotonic(),
        };
        let first = self.queue_workers.next_turn(self.queue_topic(queue)?.partitions.len());
        let worker = Worker::request(&acquire.worker);
        let (mut delivery, sequel) = self.acquire_here(queue, &worker, demand, first).await?;
        // Between nodes, `must_drain` only keeps the sender from asking further nodes.
        let runs_alone = std::mem::replace(&mut delivery.must_drain, sequel != Sequel::More);
        Ok(CallQueueResponse { delivery: Some(delivery), runs_alone, ..Default::default() })
    }

    /// Waits until some leader reports ready messages, and returns false after `wait`. It locks
    /// nothing, so a caller that disconnects meanwhile costs no delivery.
    async fn wait_until_ready(&self, queue: &QueueView, wait: Duration) -> bool {
        let nodes = self.queue_topic(queue).map(|it| self.live_leaders(&it)).unwrap_or_default();
        let wait_ms = millis(wait);
        let mut calls = FuturesUnordered::new();
        for node in nodes {
            calls.push(self.call_node(node, call_for(queue, Request::AwaitReadyMs(wait_ms))));
        }
        let any_ready = async {
            while let Some(response) = calls.next().await {
                if response.is_ok_and(|response| response.is_ready) {
                    return;
                }
            }
            std::future::pending::<()>().await;
        };
        tokio::time::timeout(wait, any_ready).await.is_ok()
    }
}
