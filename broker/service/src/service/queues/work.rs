//! One worker's stream to this node: its pulls, its pending settlements, and what to tell it next.
//!
//! The protocol calls [`WorkSession::due`], which is safe to cancel, and then
//! [`WorkSession::advance`], which is not.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use highwater_wire::internal::SubscriberState;
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1;
use tokio::sync::watch;

use super::delivery::{EMPTY_BACKOFF, bytes_max, is_empty, parse_wait, payload_bytes};
use super::settle::{SettleFailure, by_partition, failures, receipts};
use super::{QueueService, worker_name};
use crate::access::Principal;
use crate::budget::Reservation;
use crate::cluster::{QueueView, SharedView};
use crate::error::{BrokerError, Reason};
use crate::queues::{Availability, Demand, Disconnect, Supply, Worker};
use crate::service::error::invalid;
use crate::service::leader_watch::{LeaderWatch, check_reachable};
use crate::service::quotas::buckets::Limit;
use crate::service::quotas::throttle::PrepaidQuota;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A replica may learn that it leads without a change of the view.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The stream is not read while this many settle requests, or receipts, await their commit.
const PENDING_REQUESTS_MAX: usize = 1_024;
const PENDING_RECEIPTS_MAX: usize = 4 * RECEIPTS_MAX;

/// A message for the worker.
pub enum WorkEvent {
    Assignment(v1::WorkAssignment),
    Ready,
    /// Hold the reservation until the messages are sent.
    Delivery(v1::WorkDelivery, Reservation),
    Settled(u64, Vec<SettleFailure>),
    Heartbeat,
}

/// A step that a session is ready to take.
pub struct Due(Step);

enum Step {
    Acquire(Result<PrepaidQuota, BrokerError>),
    ExpirePull,
    Announce,
    Settled(Settled),
    Refresh,
    Heartbeat,
}

/// The outcome of a settle request.
struct Settled {
    id: u64,
    receipt_count: usize,
    failures: Vec<SettleFailure>,
}

/// A pull that has no response yet.
struct Pull {
    count_max: usize,
    bytes_max: u64,
    expires_at: Duration,
    availability: Availability,
    /// Whether the partitions have been asked for its messages, and have responded.
    is_attempted: bool,
    /// Set while the pull waits for the user's quota, which may outlast `expires_at`.
    prepaying: Option<BoxFuture<'static, Result<PrepaidQuota, BrokerError>>>,
}

/// A worker's session on this node. Dropping it reports the worker as gone.
pub struct WorkSession {
    service: Arc<QueueService>,
    /// The user whose quota the deliveries count against, unless a subscription charges it.
    payer: Option<Principal>,
    queue: Arc<QueueView>,
    worker: Worker,
    stream_id: u64,
    views: watch::Receiver<Arc<SharedView>>,
    supply: watch::Receiver<Supply>,
    assignment: v1::WorkAssignment,
    refresh_at: Duration,
    pull: Option<Pull>,
    /// Whether the worker has been told of ready messages since its last pull.
    is_announced: bool,
    /// The partition that the next pull tries first.
    next_partition: u32,
    /// The end of the backoff after an empty delivery.
    resume_at: Duration,
    leaders: LeaderWatch,
    settling: FuturesUnordered<BoxFuture<'static, Settled>>,
    pending_receipts: usize,
    events: VecDeque<WorkEvent>,
    last_event_at: Duration,
    /// What the end of the session does to the locks.
    disconnect: Disconnect,
}

impl QueueService {
    /// Starts the session of a worker's stream.
    pub async fn open_work_session(
        self: Arc<Self>,
        principal: Principal,
        open: &v1::WorkOpen,
    ) -> Result<WorkSession, BrokerError> {
        let queue = self.queue_to_consume(&principal, &open.queue, open.queue_id).await?;
        check_reachable(&self.node, &*self.queue_topic(&queue)?).await?;
        let worker = Worker::stream(open.worker_id, worker_name(&principal, chosen_name(open)));
        self.start_session(queue, worker, Some(principal))
    }

    /// Starts the session of a named subscription, which its own node has authorized.
    pub async fn open_work_session_for_node(
        self: Arc<Self>,
        open: &v1::WorkOpen,
    ) -> Result<WorkSession, BrokerError> {
        let queue = self.find_queue(&open.queue, open.queue_id).await?;
        self.start_session(queue, Worker::stream(open.worker_id, chosen_name(open)), None)
    }

    fn start_session(
        self: Arc<Self>,
        queue: Arc<QueueView>,
        worker: Worker,
        payer: Option<Principal>,
    ) -> Result<WorkSession, BrokerError> {
        if worker.id == 0 {
            return Err(invalid("worker_id", "must be a random number other than 0"));
        }
        let stream_id = self.queue_workers.add(queue.id, Arc::clone(&worker.name));
        let mut session = WorkSession {
            stream_id,
            views: self.node.watch_shared_view(),
            supply: self.queues.watch_ready(queue.id),
            assignment: v1::WorkAssignment::default(),
            refresh_at: Duration::ZERO,
            pull: None,
            is_announced: false,
            next_partition: 0,
            resume_at: Duration::ZERO,
            leaders: LeaderWatch::default(),
            settling: FuturesUnordered::new(),
            pending_receipts: 0,
            events: VecDeque::new(),
            last_event_at: self.clock.monotonic(),
            disconnect: Disconnect::Broken,
            service: self,
            payer,
            queue,
            worker: worker.on_stream(stream_id),
        };
        session.refresh()?;
        Ok(session)
    }
}

fn chosen_name(open: &v1::WorkOpen) -> &str {
    open.client.as_ref().map_or("", |client| &client.client_id)
}

impl WorkSession {
    /// Whether to read another request. Not reading applies backpressure.
    pub fn has_capacity(&self) -> bool {
        self.settling.len() < PENDING_REQUESTS_MAX && self.pending_receipts < PENDING_RECEIPTS_MAX
    }

    /// Accepts a pull, which ends the previous one.
    pub fn pull(
        &mut self,
        pull: &v1::WorkPull,
        subscriber: SubscriberState,
    ) -> Result<(), BrokerError> {
        let wait = parse_wait(pull.wait_ms_max)?;
        self.expire_pull();
        self.is_announced = false;
        self.pull = Some(Pull {
            count_max: RECEIPTS_MAX.min(pull.count_max as usize),
            bytes_max: bytes_max(pull.bytes_max),
            expires_at: self.service.clock.monotonic() + wait,
            availability: Availability {
                is_idle: !pull.is_busy_elsewhere,
                is_last_resort: subscriber == SubscriberState::Unresponsive,
                job_max: Duration::from_millis(pull.job_ms_max.into()),
                ..Availability::IDLE
            },
            is_attempted: false,
            prepaying: None,
        });
        if pull.count_max == 0 {
            self.expire_pull();
        }
        Ok(())
    }

    /// Applies settlements. Their outcome becomes an event after the commit.
    pub fn settle(
        &mut self,
        settle: v1::WorkSettle,
        subscriber: SubscriberState,
    ) -> Result<(), BrokerError> {
        let v1::WorkSettle { id, settlements } = settle;
        let receipt_count = receipts(&settlements).count();
        let mut parts = Vec::new();
        for (partition, settlements) in by_partition(settlements)? {
            let sent: Vec<v1::QueueReceipt> = receipts(&settlements).collect();
            let part = self.service.settle_here(
                &self.queue,
                partition,
                &self.worker,
                settlements,
                subscriber,
            );
            parts.push(
                part.map(|response| failures(sent.into_iter(), response.map_err(Into::into))),
            );
        }
        let settled = futures::future::join_all(parts).map(move |failures| Settled {
            id,
            receipt_count,
            failures: failures.into_iter().flatten().collect(),
        });
        self.pending_receipts += receipt_count;
        self.settling.push(settled.boxed());
        Ok(())
    }

    /// Makes the end of the session release the worker's messages without counting a failure.
    pub fn release_on_end(&mut self) {
        self.disconnect = Disconnect::Clean;
    }

    /// Takes a subscription's report on its client. While that is connected, only the nodes or their
    /// network can break the stream.
    pub fn observe_subscriber(&mut self, state: SubscriberState) {
        match state {
            SubscriberState::Connected => self.disconnect = Disconnect::NodeFailure,
            SubscriberState::Lost => self.disconnect = Disconnect::Broken,
            _ => {}
        }
    }

    /// Lets the locks outlast the session, because a worker that is paused or cut off may still be
    /// handling its messages.
    pub fn keep_locks_on_end(&mut self) {
        if self.disconnect == Disconnect::Broken {
            self.disconnect = Disconnect::Silent;
        }
    }

    /// Completes the pending requests.
    pub async fn finish(&mut self) {
        self.expire_pull();
        while let Some(settled) = self.settling.next().await {
            self.report(settled);
        }
    }

    /// Waits for the next step. Safe to cancel.
    pub async fn due(&mut self) -> Due {
        loop {
            let now = self.service.clock.monotonic();
            if let Some(step) = self.step_without_waiting(now) {
                return Due(step);
            }
            let pull_ends = self.pull.as_ref().map_or(Duration::ZERO, |pull| pull.expires_at);
            let deadlines =
                [self.resume_at, self.refresh_at, pull_ends].into_iter().filter(|time| *time > now);
            let wake_at = deadlines.fold(self.last_event_at + HEARTBEAT_INTERVAL, Duration::min);
            let prepaying = self.pull.as_mut().and_then(|pull| pull.prepaying.as_mut());
            tokio::select! {
                biased;
                Some(settled) = self.settling.next() => return Due(Step::Settled(settled)),
                Some(prepaid) = futures::future::OptionFuture::from(prepaying) => {
                    return Due(Step::Acquire(prepaid));
                }
                Ok(()) = self.views.changed() => return Due(Step::Refresh),
                Ok(()) = self.supply.changed() => {}
                () = tokio::time::sleep(wake_at.saturating_sub(now)) => {}
            }
        }
    }

    fn step_without_waiting(&mut self, now: Duration) -> Option<Step> {
        if now >= self.refresh_at {
            return Some(Step::Refresh);
        }
        let has_messages = !self.supply.borrow_and_update().ready.is_empty();
        let is_due = has_messages && now >= self.resume_at;
        match &mut self.pull {
            Some(Pull { prepaying: Some(_), .. }) => {}
            Some(pull) if is_due => {
                let quotas = &self.service.quotas;
                let has_quota =
                    |payer: &&Principal| quotas.rate(payer, Limit::ConsumeBytes).is_some();
                let Some(principal) = self.payer.as_ref().filter(has_quota).cloned() else {
                    return Some(Step::Acquire(Ok(PrepaidQuota::default())));
                };
                let service = Arc::clone(&self.service);
                let bytes_max = pull.bytes_max;
                let prepaying =
                    async move { service.quotas.prepay_read(&principal, bytes_max).await };
                pull.prepaying = Some(prepaying.boxed());
            }
            // A backoff only delays a pull. Otherwise a worker whose pulls always arrive during
            // one would never get a message.
            Some(pull) if has_messages && !pull.is_attempted => {}
            Some(pull) if now >= pull.expires_at => return Some(Step::ExpirePull),
            None if is_due && !self.is_announced => return Some(Step::Announce),
            _ => {}
        }
        (now >= self.last_event_at + HEARTBEAT_INTERVAL).then_some(Step::Heartbeat)
    }

    /// Takes a step. An error ends the stream.
    pub async fn advance(&mut self, Due(step): Due) -> Result<(), BrokerError> {
        match step {
            Step::Acquire(prepaid) => self.acquire(prepaid?).await?,
            Step::ExpirePull => self.expire_pull(),
            Step::Announce => {
                self.is_announced = true;
                self.events.push_back(WorkEvent::Ready);
            }
            Step::Settled(settled) => self.report(settled),
            Step::Refresh => self.refresh()?,
            Step::Heartbeat => self.events.push_back(WorkEvent::Heartbeat),
        }
        Ok(())
    }

    /// Returns the next message to send. Send all of them after each request or step.
    pub fn next_event(&mut self) -> Option<WorkEvent> {
        let event = self.events.pop_front()?;
        self.last_event_at = self.service.clock.monotonic();
        Some(event)
    }

    async fn acquire(&mut self, prepaid: PrepaidQuota) -> Result<(), BrokerError> {
        let Some(pull) = self.pull.take() else { return Ok(()) };
        let (service, queue) = (Arc::clone(&self.service), Arc::clone(&self.queue));
        let (memory, bytes_max) =
            service.reserve_delivery(&queue.topic, prepaid.cap(pull.bytes_max));
        let started_at = service.clock.monotonic();
        let Pull { count_max, availability, .. } = pull;
        let demand = Demand { count_max, bytes_max, availability, started_at };
        let worker = self.worker.clone();
        let acquired = service.acquire_here(&queue, &worker, demand, self.next_partition).await;
        if acquired.as_ref().is_err_and(|it| it.reason() == Reason::RemoteUnavailable) {
            self.postpone(pull);
            return Ok(());
        }
        let (delivery, _) = acquired?;
        service.quotas.reconcile(prepaid, || payload_bytes(&delivery.messages) as u64);
        let now = service.clock.monotonic();
        match delivery.messages.last().and_then(|message| message.receipt) {
            Some(last) => self.next_partition = last.partition + 1,
            None if self.wrongly_seems_ready() => self.resume_at = now + EMPTY_BACKOFF,
            None => {}
        }
        if is_empty(&delivery) {
            self.pull = Some(Pull { is_attempted: true, prepaying: None, ..pull });
            return Ok(());
        }
        let memory = service.cover_delivery(&queue.topic, memory, &delivery.messages).await?;
        self.events.push_back(WorkEvent::Delivery(delivery, memory));
        Ok(())
    }

    /// Retries a pull whose messages are not downloaded yet. If it has expired, an announcement
    /// precedes the empty delivery, so that the worker does not take the queue for empty.
    fn postpone(&mut self, pull: Pull) {
        let now = self.service.clock.monotonic();
        let has_expired = now >= pull.expires_at;
        self.pull = Some(Pull { is_attempted: false, prepaying: None, ..pull });
        self.resume_at = now + EMPTY_BACKOFF;
        if has_expired {
            self.is_announced = true;
            self.events.push_back(WorkEvent::Ready);
            self.expire_pull();
        }
    }

    /// Call it after an empty delivery. If other workers had taken the messages, the ready
    /// partitions would have changed.
    fn wrongly_seems_ready(&self) -> bool {
        let supply = self.supply.borrow();
        !supply.ready.is_empty() && !supply.has_changed()
    }

    fn expire_pull(&mut self) {
        if self.pull.take().is_some() {
            let empty = WorkEvent::Delivery(v1::WorkDelivery::default(), Reservation::default());
            self.events.push_back(empty);
        }
    }

    fn report(&mut self, settled: Settled) {
        self.pending_receipts -= settled.receipt_count;
        self.events.push_back(WorkEvent::Settled(settled.id, settled.failures));
    }

    /// Sends the assignment if it has changed. Fails if the queue or its topic was deleted, or if
    /// this node is cut off.
    fn refresh(&mut self) -> Result<(), BrokerError> {
        let (service, now) = (&self.service, self.service.clock.monotonic());
        self.refresh_at = now + REFRESH_INTERVAL;
        self.queue = service.queue(&self.queue.name, self.queue.id)?;
        let topic = service.queue_topic(&self.queue)?;
        self.leaders.check(&service.node, &topic, now)?;
        let assignment = v1::WorkAssignment {
            broker: Some(service.cluster.broker_info()),
            queue: Some(service.queue_message(&self.queue)),
            partitions: service.partitions_led(&topic),
        };
        if assignment != self.assignment {
            self.events.push_back(WorkEvent::Assignment(assignment.clone()));
            self.assignment = assignment;
        }
        Ok(())
    }
}

impl Drop for WorkSession {
    fn drop(&mut self) {
        self.service.queues.disconnect(self.queue.id, &self.worker, self.disconnect);
        self.service.queue_workers.remove(self.queue.id, self.stream_id);
    }
}
