//! Consumer groups: [`GroupConsumerBuilder`] configures a member, [`GroupEvents`] is its stream,
//! and [`Delivery`] is one event.
//!
//! The coordinator assigns the partitions; `session` maintains the connection to it.

mod admin;
mod claim;
mod finished;
mod first_offsets;
mod join;
mod listing;
mod membership;
mod pending;
mod refused_topics;
mod session;
mod share_config;
mod tracker;
mod transactional;
mod types;

use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use highwater_wire::isolation::Isolation;
use tokio::sync::{oneshot, watch};

use crate::breaker::BreakerState;
use crate::consumer::{ConsumerBuilder, EventBatch, Events};
use crate::env::clamp_duration;
use crate::error::{ConsumeError, Refusal, reason};
use crate::record::Event;
use crate::types::Start;

pub(crate) use claim::{Claim, ClaimedOffsets, OwnershipKey};
pub use listing::GroupList;
pub use pending::{GroupHold, PendingOffset};
pub use transactional::TransactionalEvents;
pub use types::{
    GroupDescription, GroupListing, GroupMember, GroupOffset, GroupPartition, GroupState,
    PartitionFlow,
};

use claim::Member;
use membership::{DeliveryId, Membership, Next, ReceivedRange};
use session::{SessionCommand, SessionCommands, request_commit};

/// Configures a consumer group member; created by [`ConsumerBuilder::group`].
#[derive(Clone, Debug)]
pub struct GroupConsumerBuilder {
    consumer: ConsumerBuilder,
    static_id: String,
    session_timeout: Duration,
    progress_timeout: Duration,
    commit_interval: Duration,
    has_explicit_acks: bool,
    unacked_events_max: usize,
    on_deleted_events: Option<ReportDeletion>,
    topic_id: Option<String>,
}

type ReportDeletion = fn(&str, u32, i64);

/// The default of `unacked_events_max`.
const UNACKED_EVENTS_MAX: usize = 10_000;

impl ConsumerBuilder {
    /// Consumes as a member of a consumer group, whose coordinator assigns the partitions. Each
    /// starts at the group's committed offset, or at [`ConsumerBuilder::start`] if it has none.
    pub fn group(mut self, group: impl Into<String>) -> GroupConsumerBuilder {
        self.settings.group = Some(group.into());
        GroupConsumerBuilder::new(self)
    }
}

impl GroupConsumerBuilder {
    pub(crate) fn new(consumer: ConsumerBuilder) -> Self {
        Self {
            consumer,
            static_id: String::new(),
            session_timeout: Duration::ZERO,
            progress_timeout: Duration::ZERO,
            commit_interval: Duration::from_millis(500),
            has_explicit_acks: false,
            unacked_events_max: UNACKED_EVENTS_MAX,
            on_deleted_events: None,
            topic_id: None,
        }
    }

    /// Sets the start position of partitions without a committed offset. Default:
    /// [`Start::Earliest`].
    ///
    /// The member commits [`Start::Latest`] or [`Start::Timestamp`] as offsets when it joins, so
    /// the group receives every later event, even if the member stops before it has read one.
    pub fn start(mut self, start: Start) -> Self {
        self.consumer = self.consumer.start(start);
        self
    }

    /// Sets roughly how many bytes are buffered; see [`ConsumerBuilder::credit_bytes`].
    pub fn credit_bytes(mut self, bytes: usize) -> Self {
        self.consumer = self.consumer.credit_bytes(bytes);
        self
    }

    /// Receives only the events that match; see [`ConsumerBuilder::filter`]. The group commits past
    /// the others, so all of its members should have the same filter.
    pub fn filter(mut self, filter: impl Into<String>) -> Self {
        self.consumer = self.consumer.filter(filter);
        self
    }

    /// Sets the isolation level; see [`ConsumerBuilder::isolation`].
    pub fn isolation(mut self, isolation: Isolation) -> Self {
        self.consumer = self.consumer.isolation(isolation);
        self
    }

    /// Prefers replicas in this rack; see [`ConsumerBuilder::rack`].
    pub fn rack(mut self, rack: impl Into<String>) -> Self {
        self.consumer = self.consumer.rack(rack);
        self
    }

    /// Makes this a static member, with an id that survives restarts, such as a pod name.
    ///
    /// A static member does not leave the group when it is closed. If it returns within the session
    /// timeout, it gets its partitions back without a rebalance. If two processes use the same id,
    /// the later one fences the earlier.
    pub fn static_id(mut self, id: impl Into<String>) -> Self {
        self.static_id = id.into();
        self
    }

    /// Sets how long the group waits for this member after its heartbeats stop. Default: the
    /// broker's (10 s).
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = clamp_duration(timeout);
        self
    }

    /// Sets how long this member may keep its partitions without receiving or finishing an event
    /// while some are available. [`GroupEvents::extend`] extends it. Default: the broker's (5 min).
    pub fn progress_timeout(mut self, timeout: Duration) -> Self {
        self.progress_timeout = clamp_duration(timeout);
        self
    }

    /// Sets how long the offsets of finished events may stay uncommitted. Default: 500 ms.
    pub fn commit_interval(mut self, interval: Duration) -> Self {
        self.commit_interval = clamp_duration(interval);
        self
    }

    /// Sets how long to wait for the topic to be created; see [`ConsumerBuilder::topic_wait`].
    pub fn topic_wait(mut self, time: Duration) -> Self {
        self.consumer = self.consumer.topic_wait(time);
        self
    }

    /// Requires [`Delivery::ack`] to mark each event as done, in any order, so that events can be
    /// handled concurrently. By default an event is done when the next one is requested.
    pub fn explicit_acks(mut self) -> Self {
        self.has_explicit_acks = true;
        self
    }

    /// Sets a function that is called when the member skips events that were deleted before the
    /// group read them. Its arguments are the topic, the partition and the offset at which the group
    /// resumes. It must not block.
    ///
    /// Without a function, the stream returns [`ConsumeError::Missed`] instead, and a worker stops
    /// with that error.
    pub fn on_deleted_events(mut self, report: fn(&str, u32, i64)) -> Self {
        self.on_deleted_events = Some(report);
        self
    }

    /// Reads only the topic with this [id](crate::TopicDescription::id). If the member is assigned
    /// a partition of a re-created topic, it leaves the group, and its stream ends with
    /// [`ConsumeError::Stopped`]. By default, it reads the new topic from the start.
    pub fn topic_id(mut self, id: impl Into<String>) -> Self {
        self.topic_id = Some(id.into());
        self
    }

    /// Limits the events that cannot be committed yet: unacknowledged events, and acknowledged ones
    /// that follow them. The stream waits at this limit. Applies only with explicit
    /// acknowledgements. Minimum: 1. Default: 10,000, and no limit for a worker.
    pub fn unacked_events_max(mut self, events: usize) -> Self {
        self.unacked_events_max = events.max(1);
        self
    }

    /// Joins the group. Returns once the coordinator has accepted the member; events follow as
    /// partitions are assigned.
    pub async fn subscribe(self) -> Result<GroupEvents, ConsumeError> {
        self.join(false).await
    }
}

/// The events of the partitions that a group member owns, in order within each partition.
///
/// Delivery is at least once: events that were not committed when a process died or a partition
/// moved are redelivered. An event is done when the next one is requested or, with
/// [`GroupConsumerBuilder::explicit_acks`], when its [`Delivery`] is acknowledged. Offsets are
/// committed in the background, never past an event that is not done.
///
/// [`GroupEvents::close`] commits and leaves the group. Dropping the stream does the same in the
/// background, except that the last event does not count as done.
///
/// ```no_run
/// # async fn run(client: highwater_client::Client) -> Result<(), highwater_client::ConsumeError> {
/// use futures::StreamExt;
///
/// let mut events = client.consumer("orders").group("billing").subscribe().await?;
/// while let Some(event) = events.next().await {
///     let event = event?;
///     println!("{}:{} {:?}", event.partition, event.offset, event.value_str());
/// }
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct GroupEvents {
    events: Events,
    membership: Arc<Membership>,
    session_commands: SessionCommands,
    member_id: String,
    has_explicit_acks: bool,
    on_deleted_events: Option<ReportDeletion>,
    /// Set if offsets are committed only in transactions.
    transactional: Option<Arc<Member>>,
    /// The event, run or batch that is done when the next one is requested.
    last: Option<DeliveryId>,
    /// The seek generation of `last`, if it is a run.
    run: Option<u64>,
}

impl GroupEvents {
    /// Returns the partitions whose events this member currently receives.
    pub fn partitions(&self) -> Vec<u32> {
        self.membership.partitions()
    }

    /// Returns the member's id, which each [`GroupConsumerBuilder::subscribe`] generates at random.
    pub fn member_id(&self) -> &str {
        &self.member_id
    }

    /// Extends the progress deadline to at least `time` from now. `Duration::MAX` disables the
    /// progress timeout.
    pub fn extend(&self, time: Duration) {
        self.membership.extend(clamp_duration(time));
    }

    /// Reports the partitions as paused whenever this breaker is not closed.
    pub(crate) fn report_pauses_from(&self, breaker: watch::Receiver<BreakerState>) {
        self.membership.report_pauses_from(breaker);
    }

    /// Tries again to read the partitions that an error has ended.
    pub(crate) fn resume_ended(&self) {
        self.events.ended().into_iter().for_each(|partition| self.membership.resume(partition));
    }

    /// Returns the remaining events that arrived together for one partition, or `None` when the
    /// stream has ended. This is faster than taking events one at a time.
    ///
    /// A batch is not acknowledged explicitly, even with [`GroupConsumerBuilder::explicit_acks`].
    /// All of it is done when the next batch or event is requested, or on [`GroupEvents::commit`].
    pub async fn next_batch(&mut self) -> Option<Result<EventBatch, ConsumeError>> {
        std::future::poll_fn(|context| self.poll_next_batch(context)).await
    }

    fn poll_next_batch(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<EventBatch, ConsumeError>>> {
        let item = self.poll_deliverable(context, false, |events, context| {
            events.poll_next_batch(context).map_ok(|batch| {
                let bounds = batch.events().first().zip(batch.events().last());
                let range = bounds.map(|(first, last)| ReceivedRange {
                    partition: batch.partition(),
                    generation: batch.generation(),
                    first: first.offset,
                    last: last.offset,
                    events: batch.len(),
                });
                (batch, range)
            })
        });
        item.map_ok(|(batch, delivery)| {
            self.last = Some(delivery);
            batch
        })
    }

    /// The fast path: returns the next event of the current run (see `Run` in `membership`), if one
    /// is buffered and the membership is unchanged.
    fn next_in_run(&mut self) -> Option<Event> {
        let (generation, last) = self.run.zip(self.last)?;
        if !self.membership.can_extend_run() {
            return None;
        }
        let event = self.events.next_buffered(last.partition, generation)?;
        self.membership.extend_run(event.offset);
        Some(event)
    }

    /// Resumes a partition whose position is not in its log. Returns the error to report, if events
    /// were skipped and no function is told.
    fn resume_at_log_start(
        &self,
        topic: &str,
        partition: u32,
        refusal: &Refusal,
    ) -> Option<ConsumeError> {
        tracing::warn!(partition, %refusal, "the group's next offset has been deleted; resuming at the earliest retained event");
        let log_start = refusal.metadata.get("log_start_offset").and_then(|it| it.parse().ok());
        let position = self.events.position(partition);
        self.membership.restart_at_log_start(partition, log_start);
        let offsets = Some(position?..log_start?).filter(|offsets| !offsets.is_empty())?;
        match self.on_deleted_events {
            Some(report) => report(topic, partition, offsets.end),
            None => {
                return Some(ConsumeError::Missed { topic: topic.to_owned(), partition, offsets });
            }
        }
        None
    }

    /// Polls for the next item that may be delivered. `poll` takes an item from the subscription
    /// and describes its offsets.
    fn poll_deliverable<T>(
        &mut self,
        context: &mut Context<'_>,
        begins_run: bool,
        poll: impl Fn(
            &mut Events,
            &mut Context<'_>,
        ) -> Poll<Option<Result<(T, Option<ReceivedRange>), ConsumeError>>>,
    ) -> Poll<Option<Result<(T, DeliveryId), ConsumeError>>> {
        self.run = None;
        match self.membership.next(self.last.take(), context.waker()) {
            Next::Event => {}
            Next::Error(error) => return Poll::Ready(Some(Err(error))),
            Next::Wait => return Poll::Pending,
            Next::End => return Poll::Ready(None),
        }
        loop {
            let (item, range) = match poll(&mut self.events, context) {
                Poll::Ready(Some(Ok(delivery))) => delivery,
                Poll::Ready(Some(Err(error))) => {
                    if let ConsumeError::PartitionEnded { topic, partition, refusal } = &error
                        && refusal.reason() == reason::OFFSET_OUT_OF_RANGE
                    {
                        match self.resume_at_log_start(topic, *partition, refusal) {
                            Some(missed) => return Poll::Ready(Some(Err(missed))),
                            None => continue,
                        }
                    }
                    if let ConsumeError::Truncated { partition, truncated_to, .. } = error {
                        self.membership.rewind(partition, truncated_to);
                    }
                    return Poll::Ready(Some(Err(error)));
                }
                Poll::Ready(None) if self.events.has_stopped() => return Poll::Ready(None),
                // The member has no partitions now, but may be assigned some.
                Poll::Ready(None) | Poll::Pending => {
                    self.skip_gaps();
                    return Poll::Pending;
                }
            };
            // Discard events of a partition that this member no longer owns, and those that its
            // previous owner has finished.
            let Some(range) = range else { continue };
            if let Some(delivery) = self.membership.deliver(range, begins_run) {
                self.run = begins_run.then_some(range.generation);
                self.skip_gaps();
                return Poll::Ready(Some(Ok((item, delivery))));
            }
        }
    }

    /// Lets commits pass the gaps that the subscription has skipped. Every event taken from the
    /// subscription must be tracked by now.
    fn skip_gaps(&mut self) {
        while let Some((partition, (generation, position))) = self.events.take_skipped() {
            self.membership.skip_to(partition, generation, position);
        }
    }

    /// Commits the offsets of the events that are done, and waits until they are stored.
    ///
    /// The last event or batch delivered counts as done, so call this after handling it. With
    /// [`GroupConsumerBuilder::explicit_acks`], an event is done only once it is acknowledged.
    pub async fn commit(&self) -> Result<(), ConsumeError> {
        if let Some(last) = self.last {
            self.membership.mark_last_done(last);
        }
        let outcome = request_commit(&self.session_commands).await;
        outcome.map_err(|refusal| ConsumeError::NotCommitted { refusal })
    }

    /// Commits the events that are done, including the last one delivered, and leaves the group.
    pub async fn close(mut self) {
        if let Some(last) = self.last.take() {
            self.membership.done(last);
        }
        // A transaction's marker may follow. Its deletion would later look like that of an event.
        if let Some((partition, generation, position)) = self.events.discard_chunk() {
            self.membership.skip_to(partition, generation, position);
        }
        let (reply, done) = oneshot::channel();
        if self.session_commands.send(SessionCommand::Close(reply)).is_ok() {
            // The session may already have ended.
            _ = done.await;
        }
    }
}

impl Stream for GroupEvents {
    type Item = Result<Delivery, ConsumeError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if let Some(event) = this.next_in_run() {
            return Poll::Ready(Some(Ok(Delivery { event, pending_ack: None })));
        }
        let item = this.poll_deliverable(context, !this.has_explicit_acks, |events, context| {
            Pin::new(&mut *events).poll_next(context).map_ok(|event| {
                let range = events.current_generation().map(|generation| ReceivedRange {
                    partition: event.partition,
                    generation,
                    first: event.offset,
                    last: event.offset,
                    events: 1,
                });
                (event, range)
            })
        });
        item.map_ok(|(event, delivery)| {
            if this.has_explicit_acks {
                this.membership.anchor_at(delivery, &event);
                let pending = match &this.transactional {
                    None => Unacked::Explicit(delivery, Arc::clone(&this.membership)),
                    Some(member) => Unacked::Transactional(Claim::new(delivery, member)),
                };
                return Delivery { event, pending_ack: Some(pending) };
            }
            this.last = Some(delivery);
            Delivery { event, pending_ack: None }
        })
    }
}

/// An event delivered to a group member.
///
/// With explicit acknowledgements, dropping a delivery without [`Delivery::ack`] blocks the
/// partition's committed offset, and the event is redelivered to the partition's next reader. Until
/// then it counts towards [`GroupConsumerBuilder::unacked_events_max`]. A member that stalls at
/// that limit loses its partitions after the progress timeout.
///
/// [`TransactionalEvents`] describes the deliveries of a transactional member.
#[derive(Debug)]
pub struct Delivery {
    event: Event,
    /// Set until the event is acknowledged, and only with explicit acknowledgements. Without them,
    /// dropping a delivery has no effect, since the application may still be working on a copy.
    pending_ack: Option<Unacked>,
}

/// What tracks a delivery that is not done yet.
#[derive(Debug)]
enum Unacked {
    Explicit(DeliveryId, Arc<Membership>),
    Transactional(Arc<Claim>),
}

impl Delivery {
    /// Marks the event as done. Has no effect without [`GroupConsumerBuilder::explicit_acks`].
    ///
    /// For a transactional member, this skips an event that has no output: the member commits past
    /// it once all earlier events are done. It has no effect on an event that is in a transaction.
    pub fn ack(mut self) {
        match self.pending_ack.take() {
            Some(Unacked::Explicit(delivery, membership)) => membership.done(delivery),
            Some(Unacked::Transactional(claim)) => {
                if let Some(claim) = Arc::into_inner(claim) {
                    claim.finish();
                }
            }
            None => {}
        }
    }

    /// Returns the claim on the event, if its member is transactional.
    pub(crate) fn claim(&self) -> Option<&Arc<Claim>> {
        match &self.pending_ack {
            Some(Unacked::Transactional(claim)) => Some(claim),
            Some(Unacked::Explicit(..)) | None => None,
        }
    }

    fn tracked(&self) -> Option<(DeliveryId, &Membership)> {
        Some(match self.pending_ack.as_ref()? {
            Unacked::Explicit(delivery, membership) => (*delivery, &**membership),
            Unacked::Transactional(claim) => (claim.delivery, &*claim.member.membership),
        })
    }

    /// Returns the id of the event's topic, if it is still known. The id distinguishes a re-created
    /// topic from its predecessor.
    pub(crate) fn topic_id(&self) -> Option<Arc<str>> {
        let (delivery, membership) = self.tracked()?;
        membership.topic_id(delivery)
    }

    /// Returns whether the event's partition is being revoked, or was lost or rewound.
    pub(crate) fn is_revoked(&self) -> bool {
        self.tracked().is_none_or(|(delivery, membership)| membership.is_revoked(delivery))
    }

    /// Completes when [`Self::is_revoked`] is true.
    pub(crate) async fn revoked(&self) {
        if let Some((delivery, membership)) = self.tracked() {
            membership.revoked(delivery).await;
        }
    }

    /// Copies the event out of the receive buffer, all of which it would otherwise keep in memory.
    /// Returns its size.
    pub(crate) fn detach(&mut self) -> usize {
        let Event { key, value, headers, .. } = &mut self.event;
        let mut bytes: usize = headers.iter().map(|header| header.key.len()).sum();
        let header_values = headers.iter_mut().map(|header| &mut header.value);
        for part in header_values.chain([key, value]).flatten() {
            *part = Bytes::copy_from_slice(part);
            bytes += part.len();
        }
        bytes
    }

    /// Returns the event.
    pub fn event(&self) -> &Event {
        &self.event
    }
}

impl Deref for Delivery {
    type Target = Event;

    fn deref(&self) -> &Event {
        &self.event
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if let Some(Unacked::Explicit(delivery, membership)) = &self.pending_ack {
            membership.dropped(*delivery);
        }
    }
}
