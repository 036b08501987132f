//! Long polling of many partitions in one request, for Kafka's Fetch.
//!
//! A client's [`PollSet`] outlives the request, in its fetch session or else in its connection. A
//! poll therefore visits only the partitions whose replica or position has changed.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use highwater_wire::batch::BatchHeader;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use super::ConsumeService;
use super::poll_response::{PartitionRead, PollEntry, PolledPartition, ResponseBuilder};
use super::poll_set::{FetchTarget, PollMode, PollSet, TopicRef};
use super::poll_visit::PolledTopic;
use super::sessions::{FetchSessionError, FetchSessionRequest};
use crate::access::{Principal, Resource, Right};
use crate::env::random_seed;
use crate::error::BrokerError;
use crate::service::quotas::buckets::Limit;
use crate::service::{NodeId, QueuePosition, Throttle, run_blocking};

/// The longest wait for a quota. Then the response is empty, so that the client does not time out,
/// and heartbeats on the same connection get through.
pub(in crate::service) const QUOTA_WAIT_MAX: Duration = Duration::from_secs(1);

/// The partitions of a request.
#[derive(Debug)]
pub struct PollRequest {
    pub session: FetchSessionRequest,
    pub uses_topic_ids: bool,
    pub topics: Vec<(TopicRef, Vec<FetchTarget>)>,
    /// The partitions that an incremental request removes from its session.
    pub forgotten: Vec<(TopicRef, Vec<u32>)>,
}

/// The time and size limits of a poll.
#[derive(Clone, Copy, Debug)]
pub struct PollBounds<'a> {
    pub wait: Duration,
    /// The wait ends once all partitions together have this many bytes.
    pub bytes_min: u64,
    pub bytes_max: u64,
    /// The client's rack, or empty. It reads from a replica there if one is in sync.
    pub rack: &'a str,
    pub mode: PollMode,
}

/// The partitions of a connection's last poll without a session, and the cache slots that they use.
#[derive(Debug, Default)]
pub struct PollConnection(Mutex<Option<(PollSet, OwnedSemaphorePermit)>>);

/// The result of a poll.
#[derive(Debug, Default)]
pub struct PollOutput {
    pub session_id: Option<i32>,
    /// All partitions of a full request, or the changed ones of a session.
    pub entries: Vec<PollEntry>,
    pub throttle: Throttle,
}

/// A poll in progress.
pub(super) struct Poll<'a> {
    pub(super) set: &'a mut PollSet,
    pub(super) response: ResponseBuilder,
    /// The key of each partition in `response`.
    pub(super) visited: Vec<usize>,
    pub(super) topics: HashMap<TopicRef, PolledTopic>,
    pub(super) bounds: PollBounds<'a>,
    pub(super) can_reach: &'a (dyn Fn(NodeId) -> bool + Sync),
    pub(super) started: Duration,
}

impl ConsumeService {
    /// Reads the partitions in order, and waits for more data if there is too little. An error in
    /// any partition ends the wait, and so does a preferred replica. `can_reach` returns whether
    /// the client has an address of a node. The response is cut to the principal's quota.
    pub async fn poll(
        &self,
        principal: &Principal,
        request: &PollRequest,
        bounds: PollBounds<'_>,
        (connection, position): (&PollConnection, &QueuePosition),
        can_reach: &(dyn Fn(NodeId) -> bool + Sync),
    ) -> Result<PollOutput, FetchSessionError> {
        let (owner, started) = (principal.qualified_name(), self.clock.monotonic());
        let mut set = self.take_set(owner, request, connection, started)?;
        let (bytes_max, is_complete) = (bounds.bytes_max, set.is_empty());
        let mut poll = Poll {
            set: &mut set,
            response: ResponseBuilder { bytes_max, is_complete, ..ResponseBuilder::default() },
            visited: Vec::new(),
            topics: HashMap::new(),
            bounds,
            can_reach,
            started,
        };
        let access = self.authorizer.access();
        let throttle = self.fill(principal, &mut poll, position).await;
        if poll.response.partitions.iter().flatten().any(PartitionRead::needs_conversion)
            && matches!(bounds.mode, PollMode::Batches(_))
        {
            // Boxed, so that this rare path does not enlarge the future of every poll.
            Box::pin(self.convert_offsets_topic(&mut poll.response)).await;
        }
        if !Arc::ptr_eq(&access, &self.authorizer.access()) {
            for partition in &mut poll.response.partitions {
                let Ok(reading) = partition else { continue };
                let topic = Resource::Topic(&reading.topic.name);
                if let Err(error) = self.authorizer.reauthorize(principal, Right::Consume, topic) {
                    *partition = Err(error.into());
                }
            }
        }
        poll.response.partitions.iter().flatten().for_each(|reading| self.count_polled(reading));
        let entries = poll.finish(matches!(request.session, FetchSessionRequest::Full { .. }));
        let session_id = self.keep_set(owner, request, connection, set);
        Ok(PollOutput { session_id, entries, throttle })
    }

    /// Returns the client's partitions, with the request applied.
    fn take_set(
        &self,
        owner: &str,
        request: &PollRequest,
        connection: &PollConnection,
        now: Duration,
    ) -> Result<PollSet, FetchSessionError> {
        match request.session {
            FetchSessionRequest::Full { closes, .. } => {
                if closes > 0 {
                    self.sessions.lock().close(owner, closes);
                }
                let mut set = connection.0.lock().take().map(|(set, _)| set).unwrap_or_default();
                set.replace(&request.topics);
                Ok(set)
            }
            FetchSessionRequest::Incremental { id, epoch } => {
                let by_id = request.uses_topic_ids;
                let mut set = self.sessions.lock().check_out(owner, by_id, id, epoch, now)?;
                set.update(&request.topics);
                for (topic, partitions) in &request.forgotten {
                    set.forget(topic, partitions);
                }
                Ok(set)
            }
        }
    }

    /// Stores the partitions for the client's next poll, if there is room. Returns its session.
    fn keep_set(
        &self,
        owner: &str,
        request: &PollRequest,
        connection: &PollConnection,
        set: PollSet,
    ) -> Option<i32> {
        match request.session {
            FetchSessionRequest::Full { opens: false, .. } => {
                let slots = u32::try_from(set.cache_slots()).ok()?;
                let permit = Arc::clone(&self.connection_slots).try_acquire_many_owned(slots);
                *connection.0.lock() = permit.ok().map(|permit| (set, permit));
                None
            }
            FetchSessionRequest::Full { opens: true, .. } => {
                let (random, now) = (random_seed(), self.clock.monotonic());
                self.sessions.lock().open(owner, request.uses_topic_ids, set, random, now)
            }
            FetchSessionRequest::Incremental { id, .. } if set.is_empty() => {
                self.sessions.lock().close(owner, id);
                None
            }
            FetchSessionRequest::Incremental { id, .. } => {
                let now = self.clock.monotonic();
                self.sessions.lock().check_in(id, set, now);
                Some(id)
            }
        }
    }

    /// Reads until there is enough, or until the deadline.
    async fn fill(
        &self,
        principal: &Principal,
        poll: &mut Poll<'_>,
        position: &QueuePosition,
    ) -> Throttle {
        let PollBounds { wait, bytes_min, bytes_max, .. } = poll.bounds;
        let is_metered = self.quotas.rate(principal, Limit::ConsumeBytes).is_some();
        let mut throttle = Throttle::default();
        loop {
            self.visit_due(principal, poll).await;
            let response = &mut poll.response;
            if is_metered {
                let (before, space_left) =
                    (response.bytes, bytes_max.saturating_sub(response.bytes));
                let prepaid =
                    self.quotas.prepay_read_within(principal, space_left, QUOTA_WAIT_MAX, position);
                let Some(prepaid) = prepaid.await else {
                    response.skip_pending();
                    let remaining = self.quotas.overdraw(principal, Limit::ConsumeBytes, 0);
                    return Throttle { waited: QUOTA_WAIT_MAX, remaining };
                };
                response.bytes_max = before + prepaid.cap(space_left);
                response.cuts_batches = prepaid.amount().is_some();
                self.read_pending(response).await;
                throttle = self.quotas.reconcile(prepaid, || response.bytes.saturating_sub(before));
            } else {
                self.read_pending(response).await;
            }
            if response.is_complete || response.bytes >= bytes_min {
                break;
            }
            let left = (poll.started + wait).saturating_sub(self.clock.monotonic());
            if left.is_zero() {
                break;
            }
            tokio::select! {
                biased;
                () = poll.set.ready.wait() => {}
                () = poll_fn(|context| response.poll_downloads(context)) => {}
                () = tokio::time::sleep(left) => break,
            }
        }
        // Report the downloads that are known to fail, even if the poll has not waited.
        _ = poll.response.poll_downloads(&mut Context::from_waker(Waker::noop()));
        // A short wait may only mean that another read had not returned its unused quota yet. Do
        // not report that as throttling.
        Throttle { waited: Duration::ZERO, ..throttle }.delay_for_debt().await
    }

    /// Reads the pending partitions, on a blocking thread if that may wait for the disk.
    async fn read_pending(&self, response: &mut ResponseBuilder) {
        if !response.is_cold() {
            return response.read_pending();
        }
        let (count, mut moved) = (response.partitions.len(), std::mem::take(response));
        let read = move || {
            moved.read_pending();
            Ok(moved)
        };
        match run_blocking(&self.tasks, "reading partitions", read).await {
            Ok(filled) => *response = filled,
            Err(error) => {
                let failed = || Err(BrokerError::Internal(error.to_string()).into());
                response.partitions.resize_with(count, failed);
                response.is_complete = true;
            }
        }
    }

    fn count_polled(&self, PartitionRead { topic, handle, polled, .. }: &PartitionRead) {
        if polled.batches.is_empty() {
            return;
        }
        let bytes = polled.batches.iter().map(|batch| batch.len() as u64).sum();
        let headers = polled.batches.iter().filter_map(|batch| BatchHeader::read(batch).ok());
        let records = headers.map(|it| u64::from(it.record_count.unsigned_abs())).sum();
        self.count_fetched(&topic.name, handle, records, bytes);
    }
}

impl Poll<'_> {
    /// Records the results in the set, and returns all partitions or only the changed ones.
    fn finish(self, is_full: bool) -> Vec<PollEntry> {
        let Self { set, response, visited, .. } = self;
        let mut reads: Vec<_> = response.partitions.into_iter().map(Some).collect();
        let keys = if is_full { set.all_keys() } else { set.in_order(visited) };
        let mut entries = Vec::with_capacity(keys.len());
        entries.extend(keys.into_iter().filter_map(|key| {
            let slot = set.slot(key)?;
            let (topic, target) = (slot.topic.clone(), slot.target);
            let Some(index) = slot.read_index.take() else {
                let idle = PolledPartition { offsets: slot.reported?, ..Default::default() };
                return Some(PollEntry { topic, target, result: Ok(idle) });
            };
            let result = reads[index].take()?.map(|reading| reading.polled);
            let has_changed = set.record(key, result.as_ref().ok());
            (is_full || has_changed).then_some(PollEntry { topic, target, result })
        }));
        entries
    }
}
