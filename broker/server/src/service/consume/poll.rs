//! Long polling of many partitions in one request, for protocols whose clients send their position
//! every time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use highwater_proto::v1;

use super::ConsumeService;
use super::excerpt::excerpt;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::replica::{AbortedTransaction, EpochEnd, PartitionHandle, Source, Visibility, Visible};
use crate::service::isolation::{self, Isolation};
use crate::service::partitions::positions::{check_epoch, fence_recovered};
use crate::service::quotas::buckets::Limit;
use crate::service::{FaultPoint, NodeId, QueuePosition, Throttle, run_blocking};

/// Records within this distance of the log end are assumed to be in memory. Other reads may wait
/// for the disk.
const WARM_RECORDS: u64 = 10_000;
/// The longest wait for a quota. Then the response is empty, so that the client does not time out,
/// and heartbeats on the same connection get through.
pub(in crate::service) const QUOTA_WAIT_MAX: Duration = Duration::from_secs(1);

/// The position and size limit for reading one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FetchTarget {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) from: i64,
    /// The partition's leader epoch as far as the client knows; negative if it does not.
    pub(crate) known_epoch: i32,
    /// The epoch of the record before `from`; negative if the client does not send it.
    pub(crate) last_fetched_epoch: i32,
    /// Soft limit: the first batch is returned whatever its size.
    pub(crate) bytes_max: u64,
}

impl FetchTarget {
    /// Whether the position is outside the readable range or from an earlier leader epoch.
    pub(super) fn needs_validation(&self, handle: &PartitionHandle) -> bool {
        let readable = handle.log_start_offset()..=handle.high_watermark();
        let last_fetched = u64::try_from(self.last_fetched_epoch);
        !u64::try_from(self.from).is_ok_and(|from| readable.contains(&from))
            || last_fetched.is_ok_and(|epoch| epoch != handle.leader_epoch())
    }
}

/// The time and size limits of a poll.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PollBounds<'a> {
    pub(crate) wait: Duration,
    /// The wait ends once all partitions together have this many bytes.
    pub(crate) bytes_min: u64,
    pub(crate) bytes_max: u64,
    /// The client's rack, or empty. It reads from a replica there if one is in sync.
    pub(crate) rack: &'a str,
    pub(crate) mode: PollMode,
}

/// What a client can do with transactions.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PollMode {
    /// It receives every batch, and drops markers and aborted records itself.
    Batches(Isolation),
    /// It predates transactions. As in Kafka, it reads uncommitted records, but no markers.
    MessageSets,
}

impl PollMode {
    fn visibility(self) -> Visibility {
        match self {
            Self::Batches(isolation) => isolation::unfiltered(isolation),
            Self::MessageSets => Visibility::Uncommitted,
        }
    }
}

/// The result of polling one partition.
#[derive(Debug, Default)]
pub(crate) struct PolledPartition {
    /// Whole batches as they are stored; the first may begin before the requested offset.
    pub(crate) batches: Vec<Bytes>,
    /// For committed reads, the aborted transactions that overlap the batches, by first offset.
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) high_watermark: u64,
    pub(crate) stable_offset: u64,
    pub(crate) log_start_offset: u64,
    /// Set instead of batches if the client's last records are not in this log.
    pub(crate) diverging: Option<EpochEnd>,
    /// Set instead of all other fields if the client should read from a replica in its rack.
    pub(crate) preferred_replica: Option<NodeId>,
}

/// A partition that is being read.
struct PartitionRead {
    handle: PartitionHandle,
    source: Source,
    visibility: Visibility,
    next_offset: u64,
    bytes_left: u64,
    polled: PolledPartition,
}

type Arrival = BoxFuture<'static, (usize, Result<(), BrokerError>)>;

/// A response under construction. Each batch is read once, however often the wait is interrupted.
struct Poll {
    /// In the order of the request.
    partitions: Vec<Result<PartitionRead, BrokerError>>,
    bytes: u64,
    bytes_max: u64,
    /// Waiting cannot help: there is an error to report, or more data than fits into the response.
    is_complete: bool,
    /// Whether the first batch is cut to `bytes_max`, where that is possible.
    cuts_batches: bool,
}

impl ConsumeService {
    /// Reads the partitions in order, and waits for more data if there is too little. An error in
    /// any partition ends the wait, and so does a preferred replica. `can_reach` returns whether
    /// the client has an address of a node. The response is cut to the principal's quota.
    pub(crate) async fn poll(
        &self,
        principal: &Principal,
        targets: &[FetchTarget],
        bounds: PollBounds<'_>,
        position: &QueuePosition,
        can_reach: impl Fn(NodeId) -> bool,
    ) -> (Vec<Result<PolledPartition, BrokerError>>, Throttle) {
        let deadline = self.clock.monotonic() + bounds.wait;
        let open = |target: &FetchTarget| {
            self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&target.topic))?;
            let mut reading = self.open_partition(target, bounds.rack, bounds.mode.visibility())?;
            if !bounds.rack.is_empty() {
                let nearest = self.redirect_target(target, bounds.rack);
                reading.polled.preferred_replica = nearest.filter(|node| can_reach(*node));
            }
            Ok(reading)
        };
        let mut partitions: Vec<_> = targets.iter().map(open).collect();
        let to_validate = partitions.iter_mut().zip(targets).filter(|(reading, target)| {
            reading.as_ref().is_ok_and(|reading| target.needs_validation(&reading.handle))
        });
        let validations = to_validate.map(|(reading, target)| async move {
            if let Ok(open) = reading
                && let Err(error) = self.validate(open, target).await
            {
                *reading = Err(error);
            }
        });
        join_all(validations).await;
        let is_complete = partitions.is_empty();
        let poll = Poll {
            partitions,
            bytes: 0,
            bytes_max: bounds.bytes_max,
            is_complete,
            cuts_batches: false,
        };
        let access = self.authorizer.access();
        let (mut poll, throttle) = match self.quotas.rate(principal, Limit::ConsumeBytes) {
            None => (self.fill(poll, bounds.bytes_min, deadline).await, Throttle::default()),
            Some(_) => self.fill_metered(principal, poll, bounds, deadline, position).await,
        };
        if !Arc::ptr_eq(&access, &self.authorizer.access()) {
            for (partition, target) in poll.partitions.iter_mut().zip(targets) {
                let topic = Resource::Topic(&target.topic);
                if partition.is_ok()
                    && let Err(error) =
                        self.authorizer.reauthorize(principal, Right::Consume, topic)
                {
                    *partition = Err(error);
                }
            }
        }
        let found: Vec<_> =
            poll.partitions.into_iter().map(|it| it.map(|reading| reading.polled)).collect();
        self.count_polled(&found);
        (found, throttle)
    }

    /// Reads until there is enough, or until the deadline.
    async fn fill(&self, poll: Poll, bytes_min: u64, deadline: Duration) -> Poll {
        let mut poll = self.read_all(poll).await;
        let left = deadline.saturating_sub(self.clock.monotonic());
        if !poll.has_enough(bytes_min) && !left.is_zero() {
            // A timeout is not an error: the response holds what has arrived.
            _ = tokio::time::timeout(left, poll.wait_for(bytes_min)).await;
            poll = self.read_all(poll).await;
        }
        poll
    }

    /// Like [`Self::fill`], but prepays quota for each read.
    async fn fill_metered(
        &self,
        principal: &Principal,
        mut poll: Poll,
        bounds: PollBounds<'_>,
        deadline: Duration,
        position: &QueuePosition,
    ) -> (Poll, Throttle) {
        loop {
            let (before, space_left) = (poll.bytes, bounds.bytes_max.saturating_sub(poll.bytes));
            let prepaid = self
                .quotas
                .prepay_read_within(principal, space_left, QUOTA_WAIT_MAX, position)
                .await;
            let Some(prepaid) = prepaid else {
                poll.partitions.iter_mut().flatten().for_each(PartitionRead::record_offsets);
                let remaining = self.quotas.overdraw(principal, Limit::ConsumeBytes, 0);
                return (poll, Throttle { waited: QUOTA_WAIT_MAX, remaining });
            };
            poll.bytes_max = before + prepaid.cap(space_left);
            poll.cuts_batches = prepaid.amount().is_some();
            poll = self.read_all(poll).await;
            let throttle = self.quotas.reconcile(prepaid, || poll.bytes.saturating_sub(before));
            let left = deadline.saturating_sub(self.clock.monotonic());
            if poll.has_enough(bounds.bytes_min)
                || left.is_zero()
                || tokio::time::timeout(left, poll.wait_for_any()).await.is_err()
            {
                // A short wait may only mean that another read had not returned its unused quota
                // yet. Do not report that as throttling.
                return (
                    poll,
                    Throttle { waited: Duration::ZERO, ..throttle }.delay_for_debt().await,
                );
            }
        }
    }

    fn open_partition(
        &self,
        target: &FetchTarget,
        rack: &str,
        visibility: Visibility,
    ) -> Result<PartitionRead, BrokerError> {
        self.faults.check(FaultPoint::Read, &target.topic)?;
        let (handle, source) = match self.node.route(&target.topic, "", target.partition) {
            Err(BrokerError::NotLeader { .. }) => {
                (self.follower_for(target, rack)?, Source::Replica)
            }
            routed => (routed?.1, Source::Leader),
        };
        check_epoch(&handle, target.known_epoch)?;
        fence_recovered(&handle, target.known_epoch)?;
        let next_offset =
            u64::try_from(target.from).map_err(|_| BrokerError::OffsetOutOfRange {
                offset: target.from,
                log_start_offset: handle.log_start_offset(),
                high_watermark: handle.high_watermark(),
            })?;
        let (bytes_left, polled) = (target.bytes_max, PolledPartition::default());
        Ok(PartitionRead { handle, source, visibility, next_offset, bytes_left, polled })
    }

    /// Returns this node's follower if it may serve the client: one in its rack, or one that knows
    /// the current leader epoch. Any other client needs the error to look up the leader.
    ///
    /// Kafka's followers serve the latter too, and librdkafka depends on that. If leadership moves
    /// away and back quickly, it can stay on the follower, whatever the metadata reports.
    fn follower_for(
        &self,
        target: &FetchTarget,
        rack: &str,
    ) -> Result<PartitionHandle, BrokerError> {
        let (_, handle) = self.node.route_to_replica(&target.topic, "", target.partition)?;
        let is_near = !rack.is_empty() && rack == self.config.node.rack;
        let knows_epoch = u64::try_from(target.known_epoch) == Ok(handle.leader_epoch());
        // A replica that is cut off from the leader would fall further and further behind.
        match (is_near || knows_epoch) && handle.knows_leader() {
            true => Ok(handle),
            false => Err(BrokerError::NotLeader { leader: None }),
        }
    }

    /// Checks a position before any data is read, so that data in other partitions cannot end the
    /// request first. The log could otherwise grow past an invalid position unnoticed.
    async fn validate(
        &self,
        reading: &mut PartitionRead,
        target: &FetchTarget,
    ) -> Result<(), BrokerError> {
        let (handle, from) = (&reading.handle, reading.next_offset);
        if target.last_fetched_epoch >= 0 && from >= handle.log_start_offset() {
            let end = self.partitions.reached_epoch_end(handle, target.last_fetched_epoch).await?;
            let last_fetched = u64::from(target.last_fetched_epoch.unsigned_abs());
            match end {
                Some(end) if end.leader_epoch == last_fetched && end.end_offset >= from => {}
                // This follower may just be lagging, so let the leader decide.
                _ if reading.source == Source::Replica => {
                    return Err(BrokerError::NotLeader { leader: None });
                }
                Some(end) => {
                    reading.polled.diverging = Some(end);
                    return Ok(());
                }
                None => {
                    return Err(BrokerError::OffsetOutOfRange {
                        offset: target.from,
                        log_start_offset: handle.log_start_offset(),
                        high_watermark: handle.high_watermark(),
                    });
                }
            }
        }
        let position = v1::Position { at: Some(v1::position::At::Offset(target.from)) };
        match reading.source {
            Source::Leader => {
                handle.wait_until_established().await;
                handle.resolve(&position).await.map(drop)
            }
            Source::Replica if from > handle.log_end_offset() => {
                Err(BrokerError::NotLeader { leader: None })
            }
            Source::Replica => handle.resolve_here(&position).map(drop),
        }
    }

    /// Reads every partition once, on a blocking thread if that may wait for the disk.
    async fn read_all(&self, mut poll: Poll) -> Poll {
        let count = poll.partitions.len();
        let is_cold = poll.partitions.iter().flatten().any(|reading| {
            reading.handle.high_watermark().saturating_sub(reading.next_offset) > WARM_RECORDS
        });
        let read = move || {
            (0..count).for_each(|index| poll.read(index));
            poll
        };
        if !is_cold {
            return read();
        }
        run_blocking(&self.tasks, "reading partitions", move || Ok(read())).await.unwrap_or_else(
            |error| {
                let failed = || Err(BrokerError::Internal(error.to_string()));
                let partitions = std::iter::repeat_with(failed).take(count).collect();
                Poll { partitions, bytes: 0, bytes_max: 0, is_complete: true, cuts_batches: false }
            },
        )
    }

    fn count_polled(&self, found: &[Result<PolledPartition, BrokerError>]) {
        for polled in found.iter().flatten().filter(|it| !it.batches.is_empty()) {
            let bytes: usize = polled.batches.iter().map(Bytes::len).sum();
            let headers = polled
                .batches
                .iter()
                .filter_map(|it| highwater_proto::batch::BatchHeader::read(it).ok());
            let records: u64 = headers.map(|it| u64::from(it.record_count.unsigned_abs())).sum();
            self.metrics.fetched(records, bytes as u64);
        }
    }
}

impl Poll {
    fn has_enough(&self, bytes_min: u64) -> bool {
        self.is_complete || self.bytes >= bytes_min
    }

    fn arrivals(&self) -> FuturesUnordered<Arrival> {
        let open = self.partitions.iter().enumerate();
        open.filter_map(|(index, it)| Some(it.as_ref().ok()?.arrival(index))).collect()
    }

    /// Waits until some partition has a new record or an error.
    async fn wait_for_any(&mut self) {
        if let Some((index, Err(error))) = self.arrivals().next().await {
            self.partitions[index] = Err(error);
        }
    }

    /// Reads new records as they arrive, only in the partitions where they do.
    async fn wait_for(&mut self, bytes_min: u64) {
        let mut arrivals = self.arrivals();
        while let Some((index, outcome)) = arrivals.next().await {
            if let Err(error) = outcome {
                self.partitions[index] = Err(error);
            }
            self.read(index);
            match &self.partitions[index] {
                Ok(reading) if !self.has_enough(bytes_min) => {
                    arrivals.push(reading.arrival(index));
                }
                _ => return,
            }
        }
    }

    fn read(&mut self, index: usize) {
        let partition = &mut self.partitions[index];
        if let Ok(reading) = partition {
            let space_left = self.bytes_max.saturating_sub(self.bytes);
            match reading.read(space_left, self.bytes == 0, self.cuts_batches) {
                Ok(bytes) => self.bytes += bytes,
                Err(error) => *partition = Err(error),
            }
        }
        self.is_complete |= !partition.as_ref().is_ok_and(PartitionRead::is_caught_up);
    }
}

impl PartitionRead {
    /// Completes with `index` once there is more to read.
    fn arrival(&self, index: usize) -> Arrival {
        let (handle, source, offset) = (self.handle.clone(), self.source, self.next_offset);
        let visibility = self.visibility;
        Box::pin(async move { (index, handle.wait_visible(offset, source, visibility).await) })
    }

    fn record_offsets(&mut self) {
        // In this order, the stable offset cannot exceed the high watermark.
        self.polled.stable_offset = self.handle.stable_offset();
        self.polled.high_watermark = self.handle.high_watermark();
        self.polled.log_start_offset = self.handle.log_start_offset();
    }

    /// Whether the read has reached the end. A read stops short at a size limit and at
    /// the end of the compacted part; the client then fetches again immediately.
    fn is_caught_up(&self) -> bool {
        let PolledPartition { high_watermark, stable_offset, .. } = self.polled;
        let end = if self.visibility.is_committed() { stable_offset } else { high_watermark };
        !self.is_redirected() && self.next_offset >= end
    }

    /// Whether the client is sent to another offset or replica instead of receiving records.
    fn is_redirected(&self) -> bool {
        self.polled.diverging.is_some() || self.polled.preferred_replica.is_some()
    }

    /// Adds the readable batches and returns their size. `space_left` applies to the whole
    /// response. The response's first batch may exceed it; otherwise the client could never get
    /// past that batch.
    fn read(
        &mut self,
        space_left: u64,
        is_response_empty: bool,
        may_cut: bool,
    ) -> Result<u64, BrokerError> {
        let wanted = space_left.min(self.bytes_left);
        let allowed = match (is_response_empty, self.polled.batches.is_empty()) {
            (true, _) => u64::MAX,
            (false, true) => space_left,
            (false, false) => wanted,
        };
        if allowed == 0 || self.is_redirected() {
            self.record_offsets();
            return Ok(0);
        }
        let Visible { entries, next_offset, aborted, .. } = self.read_past_gaps(wanted)?;
        if let Some(first) = entries.first().filter(|_| may_cut && is_response_empty)
            && let Some((part, next_offset)) = excerpt(&first.payload, self.next_offset, space_left)
        {
            let bytes = part.len() as u64;
            self.advance(next_offset, bytes, aborted);
            self.polled.batches.push(part);
            return Ok(bytes);
        }
        let bytes: u64 = entries.iter().map(|entry| entry.payload.len() as u64).sum();
        if bytes > allowed {
            return Ok(0);
        }
        self.advance(next_offset, bytes, aborted);
        self.polled.batches.extend(entries.into_iter().map(|entry| entry.payload));
        Ok(bytes)
    }

    /// Reads the next batches, and records the offsets that the read saw. An empty response cannot
    /// move the client's position, so the result is empty only at the end.
    fn read_past_gaps(&mut self, bytes_max: u64) -> Result<Visible, BrokerError> {
        self.polled.log_start_offset = self.handle.log_start_offset();
        loop {
            let from = self.next_offset;
            let read = self.handle.read_visible(from, bytes_max, self.source, self.visibility)?;
            self.polled.high_watermark = read.high_watermark;
            self.polled.stable_offset = read.stable_offset;
            if !read.entries.is_empty() || read.next_offset == from {
                return Ok(read);
            }
            self.next_offset = read.next_offset;
        }
    }

    /// Accounts for batches that end at `next_offset`, with the transactions that their read found.
    fn advance(&mut self, next_offset: u64, bytes: u64, aborted: Vec<AbortedTransaction>) {
        self.next_offset = next_offset;
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        if aborted.is_empty() {
            return;
        }
        // A transaction may overlap several reads of one response.
        let all = &mut self.polled.aborted;
        all.extend(aborted.into_iter().filter(|it| it.first_offset < next_offset));
        all.sort_by_key(|it| it.first_offset);
        all.dedup_by_key(|it| it.first_offset);
    }
}
