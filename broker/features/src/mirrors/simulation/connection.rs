//! A fetcher's connection to one broker of the modelled source.

use std::collections::BTreeMap;

use rand::RngExt;

use super::source::{Log, SourceModel};
use super::{Bug, Handle};
use crate::env::Clock;
use crate::mirrors::source::{
    BrokerId, EpochQuery, FetchConnection, FetchPosition, FetchRequest, Fetched, LogBound,
    SourceCall, SourceEpochEnd, SourceError, SourceErrorKind, SourceLeader, SourceResult,
    SourceTopicId,
};

/// A declared size of which only one response fits into a node's memory limit.
const HUGE_RESPONSE_BYTES: usize = 20 << 20;
/// How long a silent source holds a fetch. The offsets of the previous one expire meanwhile.
const SILENCE_MS: i64 = 7_000;

#[derive(Debug)]
pub(super) struct Connection {
    world: Handle,
    broker: BrokerId,
    /// The source's number of restarts when the connection was opened.
    restarts: u64,
    state: State,
    /// For [`Bug::OldRouteKept`].
    first_epochs: BTreeMap<(SourceTopicId, usize), i32>,
}

#[derive(Debug)]
enum State {
    Idle,
    /// A response waits for `finish_fetch`.
    Responding(Vec<SourceResult<Fetched>>),
    /// A call is in progress, has failed or was cancelled.
    Unusable,
}

impl Connection {
    pub(super) fn new(world: Handle, broker: BrokerId, restarts: u64) -> Self {
        Self { world, broker, restarts, state: State::Idle, first_epochs: BTreeMap::new() }
    }

    /// Shows the oracle one partition of a request.
    fn observe(&mut self, origin: (SourceTopicId, usize), mut epoch: i32) {
        let mut world = self.world.lock();
        if world.bug == Some(Bug::OldRouteKept) {
            epoch = *self.first_epochs.entry(origin).or_insert(epoch);
        }
        let node = self.world.node.expect("only copiers open connections");
        world.check_request(node, origin, epoch);
    }

    /// Reads the source, unless it has restarted.
    async fn read<T: Send>(&self, read: impl FnOnce(&SourceModel) -> T + Send) -> SourceResult<T> {
        let if_open =
            |source: &SourceModel| (source.restarts == self.restarts).then(|| read(source));
        let closed = || SourceError::new(SourceErrorKind::Unreachable, "the connection was closed");
        self.world.read_source(if_open).await?.ok_or_else(closed)
    }

    fn begin_request(&mut self) {
        let state = std::mem::replace(&mut self.state, State::Unusable);
        assert!(matches!(state, State::Idle), "a request on a connection that is {state:?}");
    }

    /// Rejects a request unless this broker leads the partition in `epoch`, as Kafka does.
    fn check_leader<'a>(&self, log: &'a Log, epoch: i32) -> SourceResult<&'a Log> {
        if log.leader() != (SourceLeader { broker: self.broker, epoch }) {
            return Err(SourceError::new(SourceErrorKind::Unavailable, "the leader has changed"));
        }
        Ok(log)
    }

    fn log<'a>(&self, source: &'a SourceModel, position: &FetchPosition) -> SourceResult<&'a Log> {
        let log = source.log(position.topic, position.partition as usize)?;
        self.check_leader(log, position.current_leader_epoch)
    }

    /// Holds a fetch until a partition has records or an error, or its wait is over.
    async fn long_poll(&self, request: &FetchRequest) {
        let deadline = self.world.monotonic() + request.wait;
        let is_silent = self.world.lock().fault_chance(3);
        if is_silent {
            self.world.sleep(SILENCE_MS).await;
        }
        while self.world.monotonic() < deadline {
            let delay_ms = self.world.lock().random.random_range(1..150);
            self.world.sleep(delay_ms).await;
            let world = self.world.lock();
            let is_at_end = |position: &FetchPosition| {
                let log = self.log(&world.source, position);
                log.is_ok_and(|log| position.offset == log.bound(LogBound::Stable))
            };
            if !request.partitions.iter().all(is_at_end) {
                return;
            }
        }
    }

    /// Applies a quota and a size limit to a response, and returns the size that it declares.
    fn limit(&self, results: &mut Vec<SourceResult<Fetched>>) -> usize {
        let mut world = self.world.lock();
        if world.fault_chance(10) {
            results.clear();
        }
        let mut bytes = 0;
        for result in results {
            match result {
                Ok(fetched) => {
                    if world.fault_chance(50) {
                        let kept = world.random.random_range(0..=fetched.records.len());
                        fetched.records.truncate(kept);
                    }
                    if world.bug == Some(Bug::AbortedCopied) {
                        fetched.aborted.clear();
                    }
                    bytes += fetched.records.len();
                }
                Err(error) if error.kind == SourceErrorKind::OffsetOutOfRange => {
                    world.events.push("fetches out of range");
                }
                Err(_) => world.events.push("fetches on a stale route"),
            }
        }
        if world.fault_chance(50) { HUGE_RESPONSE_BYTES } else { bytes }
    }
}

impl FetchConnection for Connection {
    fn epoch_ends<'a>(
        &'a mut self,
        queries: &'a [EpochQuery],
    ) -> SourceCall<'a, Vec<SourceResult<Option<SourceEpochEnd>>>> {
        Box::pin(async move {
            self.begin_request();
            for EpochQuery { partition: (name, index), current_leader_epoch, .. } in queries {
                let id = self.world.lock().target.local.topics[name].mirrored.source_id;
                self.observe((id, *index as usize), *current_leader_epoch);
            }
            let read = |source: &SourceModel| {
                let end = |query: &EpochQuery| -> SourceResult<Option<SourceEpochEnd>> {
                    let (name, index) = &query.partition;
                    let log = &source.topic(name)?.logs[*index as usize];
                    let log = self.check_leader(log, query.current_leader_epoch)?;
                    Ok(Some(log.epoch_end(query.epoch)))
                };
                queries.iter().map(end).collect::<Vec<_>>()
            };
            let ends = self.read(read).await?;
            self.world.lock().events.push("epochs checked");
            self.state = State::Idle;
            Ok(ends)
        })
    }

    fn start_fetch<'a>(&'a mut self, request: &'a FetchRequest) -> SourceCall<'a, usize> {
        Box::pin(async move {
            self.begin_request();
            for FetchPosition { topic, partition, current_leader_epoch, .. } in &request.partitions
            {
                self.observe((*topic, *partition as usize), *current_leader_epoch);
            }
            self.long_poll(request).await;
            let batches_max = self.world.lock().random.random_range(1..12);
            let read = |source: &SourceModel| {
                let fetch = |position: &FetchPosition| -> SourceResult<Fetched> {
                    self.log(source, position)?.fetch(position.offset, batches_max)
                };
                request.partitions.iter().map(fetch).collect::<Vec<_>>()
            };
            let mut results = self.read(read).await?;
            let bytes = self.limit(&mut results);
            self.state = State::Responding(results);
            Ok(bytes)
        })
    }

    fn finish_fetch<'a>(
        &'a mut self,
        _request: &'a FetchRequest,
    ) -> SourceCall<'a, Vec<SourceResult<Fetched>>> {
        Box::pin(async move {
            let State::Responding(results) = std::mem::replace(&mut self.state, State::Unusable)
            else {
                panic!("no fetch has been started");
            };
            if !self.world.transmit().await {
                return Err(SourceError::new(
                    SourceErrorKind::Unreachable,
                    "the response ends early",
                ));
            }
            self.state = State::Idle;
            Ok(results)
        })
    }
}
