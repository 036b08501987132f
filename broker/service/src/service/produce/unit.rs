//! Appends validated batches as one unit: one memory reservation, one submission to each worker and
//! one timer, however many partitions they go to. Each batch still has its own result.

use std::future::poll_fn;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use highwater_wire::v1;

use super::ProduceService;
use super::append::{BatchInfo, TransactionPermit, ValidBatch};
use crate::error::BrokerError;
use crate::net::{InFlight, InFlightPermit};
use crate::replica::{Append, AppendResults, AppendSet, Appended, MaySync};
use crate::service::wire_offset;
use crate::traces;

type AppendResult = Result<Appended, BrokerError>;

/// Batches that will be submitted together. The caller's tag `T` is returned with each result.
pub struct AppendUnit<T> {
    batches: Vec<(T, ValidBatch)>,
    bytes: usize,
    may_sync: MaySync,
}

impl<T> AppendUnit<T> {
    pub fn with_capacity(batches: usize) -> Self {
        Self { batches: Vec::with_capacity(batches), bytes: 0, may_sync: MaySync::Yes }
    }

    /// Adds a batch. A partition's batches must be all transactional or all plain, and are then
    /// appended in this order.
    pub fn push(&mut self, tag: T, batch: ValidBatch) {
        self.bytes += batch.info.bytes;
        self.may_sync = self.may_sync.min(batch.may_sync);
        self.batches.push((tag, batch));
    }

    /// The size of the batches, which the caller must bound: they do not count as in flight yet.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Leaves the sync to the syncer's thread, because the caller has more work to do.
    pub fn forbid_inline_sync(&mut self) {
        self.may_sync = MaySync::No;
    }
}

/// How many results [`ProduceService::wait_for_results`] waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    Any,
    All,
}

/// A batch that has reached the requested durability.
pub struct Acknowledged {
    appended: Appended,
    info: BatchInfo,
}

impl Acknowledged {
    pub fn base_offset(&self) -> i64 {
        wire_offset(self.appended.base_offset)
    }

    /// The records' timestamp, unless they keep the producer's.
    pub fn log_append_time_ms(&self) -> Option<i64> {
        self.info.stamps_append_time.then_some(self.appended.append_time_ms)
    }

    pub fn into_ack(self) -> v1::ProduceAck {
        v1::ProduceAck {
            request_id: 0,
            topic: self.info.topic.name.clone(),
            partition: self.info.partition,
            base_offset: self.base_offset(),
            record_count: self.info.records,
            leader_epoch: self.appended.leader_epoch,
            duplicate: self.appended.duplicate,
            reached: self.info.acks.into(),
            append_time_ms: self.appended.append_time_ms,
            throttled_ms: 0,
        }
    }
}

/// A submitted unit. Its batches are in their replicas' queues, or wait for a transaction's
/// coordinator.
pub struct PendingAppends<T> {
    /// `None` once a batch's result has been returned.
    batches: Vec<Option<(T, BatchInfo)>>,
    sources: ResultSources,
    /// On the node's monotonic clock.
    submitted_at: Duration,
    permit: InFlightPermit,
}

impl<T> PendingAppends<T> {
    /// Whether every result has been returned.
    pub fn is_empty(&self) -> bool {
        self.unresolved().next().is_none()
    }

    fn shortest_timeout(&self) -> Option<Duration> {
        self.unresolved().map(|it| it.timeout).min()
    }

    fn unresolved(&self) -> impl Iterator<Item = &BatchInfo> {
        self.batches.iter().flatten().map(|(_, info)| info)
    }
}

/// Yields results with the indexes of their batches.
struct ResultSources {
    plain: AppendResults,
    transactional: Option<FuturesUnordered<BoxFuture<'static, (usize, AppendResult)>>>,
}

impl ResultSources {
    fn poll(
        &mut self,
        context: &mut Context<'_>,
        wait_for: WaitFor,
        mut receive: impl FnMut(usize, AppendResult),
    ) -> Poll<()> {
        let mut has_received = false;
        let mut receive = |index, result| {
            has_received = true;
            receive(index, result);
        };
        let wanted = if wait_for == WaitFor::All { usize::MAX } else { 1 };
        let mut has_all = self.plain.poll_results(context, wanted, &mut receive).is_ready();
        if let Some(transactional) = &mut self.transactional {
            while let Poll::Ready(Some((index, result))) = transactional.poll_next_unpin(context) {
                receive(index, result);
            }
            has_all &= transactional.is_empty();
        }
        match has_all || (has_received && wait_for == WaitFor::Any) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }
}

impl ProduceService {
    /// Waits while too many bytes are in flight, and then moves the unit's batches to their
    /// replicas. The order of calls is the order in the logs. Cancel safe.
    pub async fn submit_unit<T>(
        &self,
        in_flight: &InFlight,
        unit: &mut AppendUnit<T>,
    ) -> PendingAppends<T> {
        let permit = in_flight.acquire(unit.bytes).await;
        let AppendUnit { batches: valid, may_sync, .. } =
            std::mem::replace(unit, AppendUnit::with_capacity(0));
        let (mut plain, mut transactional) = (AppendSet::default(), None);
        let mut batches = Vec::with_capacity(valid.len());
        for (tag, ValidBatch { append, transaction, info, .. }) in valid {
            let index = batches.len();
            if let Some(TransactionPermit(write)) = transaction {
                let Append { batch, header, conditions, .. } = append;
                let (handle, batch) = (info.handle.clone(), (batch, header));
                let queued = self.transactions.append(write, handle, batch, conditions, may_sync);
                let queued = queued.map(move |result| (index, result)).boxed();
                transactional.get_or_insert_with(FuturesUnordered::new).push(queued);
            } else {
                plain.push(index, &info.handle, append);
            }
            batches.push(Some((tag, info)));
        }
        let sources = ResultSources { plain: plain.submit(may_sync), transactional };
        PendingAppends { batches, sources, submitted_at: self.clock.monotonic(), permit }
    }

    /// Waits until batches have reached the requested durability, failed or timed out. Passes their
    /// results to `receive`, and releases their memory.
    pub async fn wait_for_results<T>(
        &self,
        pending: &mut PendingAppends<T>,
        wait_for: WaitFor,
        mut receive: impl FnMut(T, Result<Acknowledged, BrokerError>),
    ) {
        let mut resolve = |batch: Option<(T, BatchInfo)>, result: AppendResult| {
            // A result may arrive after its batch has timed out.
            let Some((tag, info)) = batch else { return };
            receive(tag, self.conclude(info, result));
        };
        while let Some(timeout) = pending.shortest_timeout() {
            let PendingAppends { batches, sources, submitted_at, .. } = pending;
            let remaining = (*submitted_at + timeout).saturating_sub(self.clock.monotonic());
            let mut deliver = |index: usize, result| resolve(batches[index].take(), result);
            let results = poll_fn(|context| sources.poll(context, wait_for, &mut deliver));
            if tokio::time::timeout(remaining, results).await.is_err() {
                // One slow partition must not fail those that have responded.
                _ = sources.poll(&mut Context::from_waker(Waker::noop()), WaitFor::Any, deliver);
                for batch in batches {
                    let why = "the batch was not durable within its timeout";
                    let expired = batch.take_if(|(_, info)| info.timeout <= timeout);
                    resolve(expired, Err(BrokerError::OutcomeUnknown { why }));
                }
            }
            if wait_for == WaitFor::Any {
                break;
            }
        }
        let unresolved_bytes = pending.unresolved().map(|it| it.bytes).sum();
        pending.permit.shrink_to(unresolved_bytes, &self.metrics);
    }

    /// Appends a single batch, and waits for its result.
    pub(super) async fn append_one(
        &self,
        in_flight: &InFlight,
        batch: ValidBatch,
    ) -> Result<v1::ProduceAck, BrokerError> {
        let mut unit = AppendUnit::with_capacity(1);
        unit.push((), batch);
        let mut pending = self.submit_unit(in_flight, &mut unit).await;
        let mut outcome = None;
        self.wait_for_results(&mut pending, WaitFor::All, |(), it| outcome = Some(it)).await;
        let ack = outcome.expect("every batch gets a result")?.into_ack();
        traces::record_publish_events(ack.append_time_ms, &*self.clock);
        Ok(ack)
    }

    /// Counts a written batch, or explains why the replica rejected it.
    fn conclude(&self, info: BatchInfo, result: AppendResult) -> Result<Acknowledged, BrokerError> {
        let topic = &info.topic.name;
        let appended = result.map_err(|error| match (error, info.mismatch) {
            (BrokerError::InvalidBatch(_), Some(mismatch)) => {
                self.schema_service.reject_mismatch(&info.topic, mismatch)
            }
            (error, _) => error,
        })?;
        if appended.duplicate {
            self.metrics.duplicate_acknowledged();
        }
        self.metrics.produced(info.records.into(), info.bytes as u64);
        info.handle.traffic(|| self.metrics.topic(topic)).produced(info.bytes as u64);
        Ok(Acknowledged { appended, info })
    }
}
