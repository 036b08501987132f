//! Fetches the partitions that one of the source's brokers leads, on one connection.
//!
//! The next fetch starts as soon as a response is validated, while its batches are being committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use super::appends::AppendUnit;
use super::pace::Pace;
use super::partition::STEP_WRITES_MAX;
use super::router::{Context, Route};
use super::slots::{self, Exchange, Slot};
use super::{BACKOFF, FETCHED_BYTES_MAX, Need};
use crate::backoff::Backoff;
use crate::mirrors::source::{
    BrokerId, EpochQuery, FetchConnection, FetchPosition, FetchRequest, Fetched, LogBound,
    SourceError, SourceErrorKind, SourceResult,
};

/// The bounds on the size that a fetch requests. It shrinks if the batches are small, because each
/// pending write takes memory too.
const FETCH_BYTES_MIN: usize = 256 << 10;
const FETCH_BYTES_MAX: usize = 4 << 20;
/// The responses of one connection that may be uncommitted.
const RESPONSES_IN_FLIGHT_MAX: usize = 4;
/// How long the source may hold a fetch that has no records.
const LONG_POLL: Duration = Duration::from_millis(500);
/// The wait while a partition is about to join, and after a small response. It lets a trickle of
/// records share fetches and syncs.
const SHORT_WAIT: Duration = Duration::from_millis(10);
const SMALL_RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The partitions of a response, by the index of their slots.
type Results = Vec<(usize, SourceResult<Fetched>)>;

pub(super) struct Fetcher {
    context: Arc<Context>,
    broker: BrokerId,
    routes: watch::Receiver<Vec<Route>>,
    slots: Vec<Slot>,
    in_flight: Arc<Semaphore>,
    fetch_bytes: usize,
    pace: Pace,
    backoff: Backoff,
}

impl Fetcher {
    pub(super) fn new(
        context: Arc<Context>,
        broker: BrokerId,
        mut routes: watch::Receiver<Vec<Route>>,
    ) -> Self {
        routes.mark_changed();
        Self {
            context,
            broker,
            routes,
            slots: Vec::new(),
            in_flight: Arc::new(Semaphore::new(RESPONSES_IN_FLIGHT_MAX)),
            fetch_bytes: FETCH_BYTES_MAX,
            pace: Pace::default(),
            backoff: BACKOFF,
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            let Err(error) = self.use_connection().await;
            if self.backoff.failures() == 0 {
                let (mirror, broker) = (&self.context.mirror, self.broker);
                tracing::warn!(%mirror, broker, %error, "cannot fetch from the source; retrying");
            }
            self.maintain_slots();
            self.slots.iter_mut().for_each(|slot| slot.on_disconnect(&error.message));
            self.context.stale_routes.notify_one();
            tokio::time::sleep(self.backoff.next_delay()).await;
        }
    }

    async fn use_connection(&mut self) -> SourceResult<std::convert::Infallible> {
        let mut connection = self.context.source.connect(self.broker).await?;
        loop {
            self.maintain_slots();
            self.check_epochs(connection.as_mut()).await?;
            self.find_bounds().await?;
            self.fetch(connection.as_mut()).await?;
        }
    }

    fn now(&self) -> Duration {
        self.context.copier.clock.monotonic()
    }

    fn maintain_slots(&mut self) {
        if self.routes.has_changed().unwrap_or(false) {
            let known = std::mem::take(&mut self.slots);
            self.slots = slots::reroute(known, &self.routes.borrow_and_update());
        }
        debug_assert!(
            !self.slots.is_empty() || self.routes.has_changed().is_err(),
            "slots are lost"
        );
        let now = self.now();
        self.slots.iter_mut().for_each(|slot| slot.maintain(&self.context, now));
    }

    /// Returns the items of a request, and the indexes of their slots.
    fn select<T>(&self, item: impl Fn(&Route, Need) -> Option<T>) -> (Vec<T>, Vec<usize>) {
        let (slots, now) = (self.slots.iter().enumerate(), self.now());
        slots.filter_map(|(index, slot)| Some((item(&slot.route, slot.need(now))?, index))).unzip()
    }

    async fn check_epochs(&mut self, connection: &mut dyn FetchConnection) -> SourceResult<()> {
        let (queries, indexes) = self.select(|route, need| {
            let Need::EpochEnd(epoch) = need else { return None };
            let current_leader_epoch = route.source_leader_epoch;
            Some(EpochQuery { partition: route.destination.name(), current_leader_epoch, epoch })
        });
        if queries.is_empty() {
            return Ok(());
        }
        let ends = connection.epoch_ends(&queries).await?;
        debug_assert_eq!(ends.len(), queries.len());
        let now = self.now();
        for (index, end) in indexes.into_iter().zip(ends) {
            self.slots[index].update(&self.context, now, |copy| copy.on_epoch_end(end));
        }
        Ok(())
    }

    async fn find_bounds(&mut self) -> SourceResult<()> {
        let (names, indexes) =
            self.select(|route, need| (need == Need::Bounds).then(|| route.destination.name()));
        if names.is_empty() {
            return Ok(());
        }
        let starts = self.context.source.list_offsets(&names, LogBound::Start).await?;
        let ends = self.context.source.list_offsets(&names, LogBound::HighWatermark).await?;
        debug_assert_eq!([starts.len(), ends.len()], [names.len(); 2]);
        let now = self.now();
        for (index, bounds) in indexes.into_iter().zip(starts.into_iter().zip(ends)) {
            self.slots[index].update(&self.context, now, |copy| match bounds {
                (Ok(start), Ok(end)) => copy.on_bounds(start, end),
                (Err(error), _) | (_, Err(error)) => copy.on_error(error.message),
            });
        }
        Ok(())
    }

    async fn fetch(&mut self, connection: &mut dyn FetchConnection) -> SourceResult<()> {
        let (partitions, indexes) =
            self.select(|Route { destination, source_leader_epoch }, need| {
                let Need::Records(offset) = need else { return None };
                let (topic, partition) = (destination.topic.source_id, destination.index);
                Some(FetchPosition {
                    topic,
                    partition,
                    current_leader_epoch: *source_leader_epoch,
                    offset,
                })
            });
        let sent_at = self.now();
        let is_joining = self.slots.iter().any(|slot| slot.is_joining(sent_at));
        if partitions.is_empty() {
            tokio::time::sleep(if is_joining { SHORT_WAIT } else { BACKOFF.delay_after(1) }).await;
            return Ok(());
        }
        let request = FetchRequest {
            partitions,
            wait: if is_joining { SHORT_WAIT } else { LONG_POLL },
            bytes_max: self.fetch_bytes.min(self.pace.bytes_max()),
            partition_bytes_max: FETCH_BYTES_MAX,
        };
        let sent_ms = self.context.copier.clock.wall_ms();
        let bytes = connection.start_fetch(&request).await?;
        let turn = acquire(&self.in_flight, 1).await;
        let memory = acquire(&self.context.copier.memory, bytes.min(FETCHED_BYTES_MAX)).await;
        let results = connection.finish_fetch(&request).await?;
        debug_assert!(results.is_empty() || results.len() == indexes.len());
        self.backoff.reset();
        let record_bytes: usize = results.iter().flatten().map(|it| it.records.len()).sum();
        let exchange = Exchange {
            sent_ms,
            sent_at,
            received_ms: self.context.copier.clock.wall_ms(),
            received_at: self.now(),
            is_large: record_bytes > SMALL_RESPONSE_BYTES_MAX.min(request.bytes_max / 2),
        };
        self.pace.on_response(bytes, results.is_empty(), exchange.received_at);
        let mut results: Results = indexes.into_iter().zip(results).collect();
        self.read_settings(exchange, &mut results).await;
        self.drop_moved(&mut results);
        let unit = self.validate(exchange, results).await?;
        let bytes_per_write = bytes.checked_div(unit.writes());
        if let Some(bytes_per_write) = bytes_per_write {
            let fitting = bytes_per_write.saturating_mul(STEP_WRITES_MAX / 2);
            self.fetch_bytes = fitting.clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX);
            self.append(unit, [turn, memory]);
        }
        if bytes_per_write.is_none() || !exchange.is_large {
            tokio::time::sleep(SHORT_WAIT).await;
        }
        Ok(())
    }

    /// Reads the current settings of the topics whose responses may lack a tombstone. Those of the
    /// copy date from before it fell behind. A response fails if they cannot be read.
    async fn read_settings(&mut self, exchange: Exchange, results: &mut Results) {
        let Exchange { received_ms, received_at, .. } = exchange;
        let mut by_topic: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (position, (index, result)) in results.iter().enumerate() {
            let slot = &self.slots[*index];
            if result.as_ref().is_ok_and(|fetched| slot.needs_settings(fetched, received_ms)) {
                let name = slot.route.destination.topic.name.clone();
                by_topic.entry(name).or_default().push(position);
            }
        }
        if by_topic.is_empty() {
            return;
        }
        let names: Vec<String> = by_topic.keys().cloned().collect();
        let configs = self.context.source.topic_configs(&names).await;
        let configs = configs.unwrap_or_else(|error| vec![Err(error); names.len()]);
        debug_assert_eq!(configs.len(), names.len());
        for (positions, config) in by_topic.into_values().zip(configs) {
            for position in positions {
                let (index, result) = &mut results[position];
                match &config {
                    Ok(settings) => self.slots[*index].update(&self.context, received_at, |copy| {
                        copy.on_settings(settings, received_ms);
                    }),
                    Err(error) => {
                        let why = error.message.clone();
                        *result = Err(SourceError::new(SourceErrorKind::Unavailable, why));
                    }
                }
            }
        }
    }

    /// Drops the partitions that have moved to another fetcher during the fetch. That one may already
    /// have compared the copy with the source, and must be its only writer from then on.
    fn drop_moved(&self, results: &mut Results) {
        if self.routes.has_changed().unwrap_or(true) {
            let group = |route: &Route| route.destination.handle.group();
            let routed: BTreeSet<_> = self.routes.borrow().iter().map(group).collect();
            results.retain(|(index, _)| routed.contains(&group(&self.slots[*index].route)));
        }
    }

    /// Runs the state machines. Records may need decompression, which has its own threads.
    async fn validate(&mut self, exchange: Exchange, results: Results) -> SourceResult<AppendUnit> {
        if results.iter().flat_map(|(_, result)| result).all(|it| it.records.is_empty()) {
            return Ok(plan_writes(&self.context, &mut self.slots, exchange, results));
        }
        let partition = self.slots[0].route.destination.handle.clone();
        let (context, mut slots) = (Arc::clone(&self.context), std::mem::take(&mut self.slots));
        let (sender, mut planned) = oneshot::channel();
        let plan = move || {
            let unit = plan_writes(&context, &mut slots, exchange, results);
            _ = sender.send((unit, slots));
        };
        let Context { copier, mirror, .. } = &*self.context;
        match copier.host.run_decoding(mirror, &partition, Box::new(plan)).await {
            Ok(()) => {
                let (unit, slots) = planned.try_recv().expect("the work has completed");
                self.slots = slots;
                Ok(unit)
            }
            Err(error) => {
                // The slots are lost, and are built again from the routes.
                self.routes.mark_changed();
                Err(SourceError::new(SourceErrorKind::Unavailable, error.to_string()))
            }
        }
    }

    fn append(&self, unit: AppendUnit, permits: [OwnedSemaphorePermit; 2]) {
        unit.gaps.iter().for_each(|(group, end)| self.context.copier.host.record_gap(*group, *end));
        let committed = unit.submit();
        self.context.copier.host.spawn(Box::pin(async move {
            committed.await;
            drop(permits);
        }));
    }
}

fn plan_writes(
    context: &Context,
    slots: &mut [Slot],
    exchange: Exchange,
    results: Results,
) -> AppendUnit {
    let mut unit = AppendUnit::default();
    for (index, mut result) in results {
        if let Ok(fetched) = &mut result
            && unit.writes() >= STEP_WRITES_MAX
        {
            // A later, smaller fetch reads these records again.
            fetched.records.clear();
        }
        slots[index].on_fetched(context, exchange, result, &mut unit);
    }
    unit
}

async fn acquire(semaphore: &Arc<Semaphore>, permits: usize) -> OwnedSemaphorePermit {
    let permits = u32::try_from(permits).expect("the memory limit is below 4 GiB");
    Arc::clone(semaphore).acquire_many_owned(permits).await.expect("it is never closed")
}
