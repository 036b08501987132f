//! Locks records for a member in the partitions of its session, with long polling.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_wire::batch::BatchHeader;
use tokio::sync::watch;

use super::acknowledge::{ShareRequest, ShareTopics};
use super::sessions::{FINAL_EPOCH, INITIAL_EPOCH, SessionHandle};
use super::turns::Turns;
use super::{
    ShareConnection, SharePartition, SharePartitionError, ShareService, ShareSessionError,
};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{NodeId, QueueId, QueueView};
use crate::error::BrokerError;
use crate::queues::{AcquiredRange, Availability, Demand, QueuePartition, Sequel, Supply};
use crate::service::consume::poll::QUOTA_WAIT_MAX;
use crate::service::quotas::buckets::Limit;
use crate::service::share_queues::find_queue;
use crate::service::{FaultPoint, QueuePosition, Throttle};

/// The interval between attempts in a partition that stays ready but delivers nothing, as it does
/// while a poison message waits for a member that holds nothing.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// A response waits for `bytes_min` during at most this fraction of its records' lock.
const LOCK_FRACTION: u32 = 4;

/// The limits of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct ShareFetchBounds {
    pub wait: Duration,
    pub bytes_min: u64,
    /// Soft limit: the first batch is returned whatever its size.
    pub bytes_max: u64,
    pub records_max: usize,
    /// Whether `records_max` holds exactly. Otherwise the rest of the last batch is locked too.
    pub is_strict: bool,
    /// Whether the session gets nothing more while its first records are locked and it has
    /// acknowledged none.
    pub awaits_first_acknowledgement: bool,
    /// Whether the client may combine this response with those of other nodes.
    pub merges_responses: bool,
}

/// The result of a request in a share session.
#[derive(Debug, Default)]
pub struct ShareOutcome {
    /// The shortest lock among the request's queues.
    pub lock: Duration,
    /// The partitions that have records, an error or acknowledgements.
    pub partitions: BTreeMap<SharePartition, SharePartitionOutcome>,
    pub throttle: Throttle,
}

/// The result in one partition.
#[derive(Debug, Default)]
pub struct SharePartitionOutcome {
    /// Whole batches as they are stored, which may include records that were not acquired.
    pub batches: Vec<Bytes>,
    pub acquired: Vec<AcquiredRange>,
    pub fetch_error: Option<SharePartitionError>,
    pub acknowledge_error: Option<SharePartitionError>,
    /// The leader and its epoch, if the request failed because that is another node.
    pub leader: Option<(NodeId, u64)>,
}

/// A partition that is being read.
struct Source {
    partition: SharePartition,
    queue: Arc<QueueView>,
    handle: QueuePartition,
    turns: Turns,
}

/// For each queue, the partitions that have messages to deliver.
type Readiness = BTreeMap<QueueId, watch::Receiver<Supply>>;

impl Source {
    fn is_ready(&self, ready: &Readiness) -> bool {
        ready[&self.queue.id].borrow().with_messages.contains(&self.partition.number())
    }
}

/// A response under construction.
struct Fetch<'a> {
    principal: &'a Principal,
    group: &'a str,
    session: &'a SessionHandle,
    bounds: ShareFetchBounds,
    deadline: Duration,
    started_at: Duration,
    partitions: BTreeMap<SharePartition, SharePartitionOutcome>,
    records: usize,
    bytes: u64,
    throttle: Throttle,
    /// Waiting cannot help: the client must act on an error, or process a poison message alone.
    is_complete: bool,
}

impl Fetch<'_> {
    fn fail(&mut self, partition: SharePartition, error: SharePartitionError) {
        let outcome = self.partitions.entry(partition).or_default();
        // Clients ignore the records beside an error, and these are locked already.
        if outcome.acquired.is_empty() {
            outcome.fetch_error = Some(error);
        }
    }

    fn is_full(&self) -> bool {
        self.records >= self.bounds.records_max || self.bytes >= self.bounds.bytes_max
    }

    fn has_enough(&self) -> bool {
        self.is_complete || self.is_full() || self.bytes >= self.bounds.bytes_min.max(1)
    }

    fn add(&mut self, partition: SharePartition, batches: Vec<Bytes>, ranges: Vec<AcquiredRange>) {
        self.records += usize::try_from(record_count(&ranges)).unwrap_or(self.bounds.records_max);
        self.bytes += byte_count(&batches);
        let outcome = self.partitions.entry(partition).or_default();
        let is_first = outcome.acquired.is_empty();
        outcome.batches.extend(batches);
        outcome.acquired.extend(ranges);
        if !is_first {
            // A redelivery may precede the earlier records, or share a batch with them.
            let base_offset =
                |batch: &Bytes| BatchHeader::read(batch).ok().map(|it| it.base_offset);
            outcome.batches.sort_by_key(base_offset);
            outcome.batches.dedup_by_key(|batch| base_offset(batch));
            outcome.acquired.sort_by_key(|range| range.offsets.start);
        }
    }
}

impl ShareService {
    /// Acknowledges records and acquires new ones. `added` and `forgotten` change the session's
    /// partitions. Requires `consume` on the group, and on the topic for each partition.
    pub async fn fetch(
        &self,
        principal: &Principal,
        request: ShareRequest,
        (added, forgotten): (&[SharePartition], &[SharePartition]),
        bounds: ShareFetchBounds,
        (connection, position): (&ShareConnection, &QueuePosition),
    ) -> Result<ShareOutcome, ShareSessionError> {
        self.check_share_request(principal, &request)?;
        let ShareRequest { group, member_id, session_epoch, acknowledgements } = request;
        let key = (group.clone(), member_id);
        let session = match session_epoch {
            INITIAL_EPOCH if !acknowledgements.is_empty() => {
                let why = "cannot be sent in the request that opens a share session".to_owned();
                Err(BrokerError::InvalidArgument { field: "acknowledgements".into(), why }.into())
            }
            INITIAL_EPOCH => {
                self.share_sessions.open(key, connection, added.iter().copied().collect())
            }
            _ => self.share_sessions.advance(&key, session_epoch, added, forgotten),
        };
        if let Err(ShareSessionError::Full(_)) = session {
            // Clients try again immediately.
            tokio::time::sleep(bounds.wait).await;
        }
        let session = session?;
        let mut fetch = Fetch {
            principal,
            group: &group,
            session: &session,
            bounds,
            started_at: self.clock.monotonic(),
            deadline: self.clock.monotonic() + bounds.wait,
            partitions: BTreeMap::new(),
            records: 0,
            bytes: 0,
            throttle: Throttle::default(),
            is_complete: false,
        };
        let wanted = match session_epoch == FINAL_EPOCH || fetch.is_full() {
            true => Vec::new(),
            false => rotated(&session.partitions, session_epoch),
        };
        let acknowledged = acknowledgements.iter().map(|(partition, _)| partition);
        let topics = self.share_topics(principal, &group, wanted.iter().chain(acknowledged));
        let settled = self.settle_shared(&group, &session.holder, &topics, acknowledgements);
        let is_held_back = bounds.awaits_first_acknowledgement
            && session.holder.first_delivery.lock().is_outstanding(self.clock.monotonic());
        let filled = async {
            if is_held_back {
                _ = tokio::time::timeout(bounds.wait, session.ended.cancelled()).await;
                return;
            }
            let sources = self.open_sources(&mut fetch, &topics, wanted).await;
            self.fill_share_fetch(&mut fetch, &sources, position).await;
        };
        let (settled, ()) = tokio::join!(settled, filled);
        // A debt delays only the next request, because these records' locks are already running.
        let throttle = fetch.throttle;
        Ok(ShareOutcome {
            throttle,
            ..self.share_outcome(&group, &topics, fetch.partitions, settled)
        })
    }

    async fn open_sources(
        &self,
        fetch: &mut Fetch<'_>,
        topics: &ShareTopics,
        partitions: Vec<SharePartition>,
    ) -> Vec<Source> {
        let mut queues = BTreeMap::new();
        let mut sources = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let queue = match (queues.entry(partition.topic_id), &topics[&partition.topic_id]) {
                (Entry::Occupied(known), _) => known.into_mut(),
                (Entry::Vacant(new), Err(error)) => new.insert(Err(error.clone())),
                (Entry::Vacant(new), Ok(topic)) => {
                    let queue = self.ensure_share_queue(fetch.group, topic).await;
                    let turns = Turns::new(&self.node.shared_view(), topic, self.node.id());
                    new.insert(queue.map(|it| (it, turns)).map_err(SharePartitionError::from))
                }
            };
            let opened = queue.clone().and_then(|(queue, turns)| {
                self.faults.check(FaultPoint::Read, &queue.topic)?;
                let handle = self.queues.partition(&queue, partition.number())?;
                Ok(Source { partition, queue, handle, turns })
            });
            match opened {
                Ok(source) => sources.push(source),
                Err(error) => {
                    fetch.is_complete |= error.is_not_leader();
                    fetch.fail(partition, error);
                }
            }
        }
        sources
    }

    /// Acquires records until there are enough, or until the deadline.
    async fn fill_share_fetch(
        &self,
        fetch: &mut Fetch<'_>,
        sources: &[Source],
        position: &QueuePosition,
    ) {
        let mut ready = Readiness::new();
        for Source { queue, .. } in sources {
            ready.entry(queue.id).or_insert_with(|| {
                fetch.session.holder.track(queue.id);
                self.queues.watch_ready(queue.id)
            });
        }
        let mut views = self.node.watch_shared_view();
        let mut candidates: Vec<&Source> = sources.iter().collect();
        while !sources.is_empty() {
            self.acquire_shared(fetch, &candidates, position).await;
            let left = fetch.deadline.saturating_sub(self.clock.monotonic());
            if fetch.has_enough() || left.is_zero() {
                return;
            }
            let is_any_ready = sources.iter().any(|source| source.is_ready(&ready));
            let has_new_view = {
                let mut changes: FuturesUnordered<_> =
                    ready.values_mut().map(watch::Receiver::changed).collect();
                tokio::select! {
                    biased;
                    () = fetch.session.ended.cancelled() => return,
                    Ok(()) = views.changed() => true,
                    Some(Ok(())) = changes.next() => false,
                    () = tokio::time::sleep(RETRY_INTERVAL), if is_any_ready => false,
                    () = tokio::time::sleep(left) => return,
                }
            };
            // A new view may have moved a leader, or revoked a permission.
            candidates = sources.iter().filter(|it| has_new_view || it.is_ready(&ready)).collect();
        }
    }

    /// Acquires from each source once, within the principal's quota.
    async fn acquire_shared(
        &self,
        fetch: &mut Fetch<'_>,
        sources: &[&Source],
        position: &QueuePosition,
    ) {
        if sources.is_empty() {
            return;
        }
        let (principal, before) = (fetch.principal, fetch.bytes);
        let space_left = fetch.bounds.bytes_max.saturating_sub(before);
        let prepaid =
            self.quotas.prepay_read_within(principal, space_left, QUOTA_WAIT_MAX, position).await;
        let Some(prepaid) = prepaid else {
            let remaining = self.quotas.overdraw(principal, Limit::ConsumeBytes, 0);
            fetch.throttle = Throttle { waited: QUOTA_WAIT_MAX, remaining };
            fetch.is_complete = true;
            return;
        };
        let bytes_max = before + prepaid.cap(space_left).max(1);
        let mut has_suspect = false;
        for source in sources {
            if has_suspect
                || fetch.is_full()
                || fetch.bytes >= bytes_max
                || fetch.session.ended.is_cancelled()
            {
                break;
            }
            match self.acquire_from(fetch, source, bytes_max - fetch.bytes).await {
                Ok(is_suspect) => has_suspect = is_suspect,
                // The messages stay ready, and the fetch tries again until its deadline.
                Err(BrokerError::NotCached { .. } | BrokerError::RemoteUnavailable { .. }) => {}
                Err(error) => {
                    fetch.fail(source.partition, error.into());
                    fetch.is_complete = true;
                }
            }
        }
        fetch.is_complete |= fetch.bytes >= bytes_max || (has_suspect && fetch.records > 0);
        // A short wait may only mean that another read had not returned its unused quota yet.
        let remaining = self.quotas.reconcile(prepaid, || fetch.bytes - before).remaining;
        fetch.throttle = Throttle { waited: Duration::ZERO, remaining };
    }

    /// Returns whether the member must get nothing more, because of a poison message.
    async fn acquire_from(
        &self,
        fetch: &mut Fetch<'_>,
        source: &Source,
        bytes_max: u64,
    ) -> Result<bool, BrokerError> {
        self.authorizer.reauthorize(
            fetch.principal,
            Right::Consume,
            Resource::Group(fetch.group),
        )?;
        self.authorizer.reauthorize(
            fetch.principal,
            Right::Consume,
            Resource::Topic(&source.queue.topic),
        )?;
        if self.authorizer.has_queue_deny_rule(fetch.principal, Operation::READ, &source.queue.name)
        {
            self.authorizer.reauthorize(
                fetch.principal,
                Right::Consume,
                Resource::Queue(&source.queue.name),
            )?;
        }
        let demand = Demand {
            started_at: fetch.started_at,
            count_max: fetch.bounds.records_max - fetch.records,
            bytes_max: usize::try_from(bytes_max).unwrap_or(usize::MAX),
            availability: Availability {
                is_idle: fetch.records == 0,
                is_response_empty: fetch.records == 0,
                accepts_last_delivery: !fetch.bounds.merges_responses
                    || source.turns.is_own(self.clock.wall_ms()),
                ..Availability::IDLE
            },
        };
        let worker = &fetch.session.holder.worker;
        let acquired =
            source.handle.acquire_batches(worker, demand, fetch.bounds.is_strict).await?;
        if !acquired.messages.ranges.is_empty() {
            let now = self.clock.monotonic();
            fetch.deadline = fetch.deadline.min(now + acquired.lock / LOCK_FRACTION);
            fetch.session.holder.first_delivery.lock().record(now + acquired.lock);
            let (batches, ranges) = (acquired.messages.batches, acquired.messages.ranges);
            let repeated = record_count(ranges.iter().filter(|range| range.delivery_count > 1));
            let (records, bytes) = (record_count(&ranges), byte_count(&batches));
            let partition = source.partition.number();
            self.queue_service.count_delivered(
                &source.queue,
                partition,
                (records, repeated),
                bytes,
            );
            fetch.add(source.partition, batches, ranges);
        }
        Ok(acquired.sequel != Sequel::More)
    }

    /// Adds the results of acknowledgements, the leaders to turn to, and the lock duration.
    pub(super) fn share_outcome(
        &self,
        group: &str,
        topics: &ShareTopics,
        mut partitions: BTreeMap<SharePartition, SharePartitionOutcome>,
        settled: Vec<(SharePartition, Result<(), SharePartitionError>)>,
    ) -> ShareOutcome {
        for (partition, result) in settled {
            let error = &mut partitions.entry(partition).or_default().acknowledge_error;
            *error = error.take().or(result.err());
        }
        let view = self.node.shared_view();
        for (partition, outcome) in &mut partitions {
            let mut errors = outcome.fetch_error.iter().chain(&outcome.acknowledge_error);
            if errors.any(SharePartitionError::is_not_leader)
                && let Ok(topic) = &topics[&partition.topic_id]
                && let Some(placement) = view.placement(&topic.name, partition.number())
            {
                let leader = view.leaders.get(&placement.group).copied();
                outcome.leader = leader.filter(|(node, _)| *node != self.node.id());
            }
        }
        let queues = topics.values().flatten().filter_map(|topic| find_queue(&view, group, topic));
        let lock = queues.map(|queue| queue.settings.lock).min();
        let lock = lock.unwrap_or_else(|| view.group_config(group).lock());
        ShareOutcome { lock, partitions, throttle: Throttle::default() }
    }
}

fn record_count<'a>(ranges: impl IntoIterator<Item = &'a AcquiredRange>) -> u64 {
    ranges.into_iter().map(|range| range.offsets.end - range.offsets.start).sum()
}

fn byte_count(batches: &[Bytes]) -> u64 {
    batches.iter().map(|batch| batch.len() as u64).sum()
}

/// Returns the partitions from a different one in each epoch, so that a busy one starves no other.
fn rotated(partitions: &BTreeSet<SharePartition>, epoch: i32) -> Vec<SharePartition> {
    let mut partitions: Vec<SharePartition> = partitions.iter().copied().collect();
    let first = (epoch.unsigned_abs() as usize).checked_rem(partitions.len()).unwrap_or(0);
    partitions.rotate_left(first);
    partitions
}
