//! Follows the partitions of a cursor as records arrive.
//!
//! A stream at the head takes its records from the topic's [`Feed`]. One that lags reads for itself,
//! in tasks, so a reader that stops polling holds no permit and no turn in a queue: only the
//! results of at most one small read for each [`Route`].

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use highwater_wire::v1;
use prost::Message;
use tokio::sync::watch;
use tokio::task::JoinError;
use tokio::time::{Interval, MissedTickBehavior, Sleep};
use tokio_util::task::AbortOnDropHandle;

use super::CursorService;
use super::cursor::{Cursor, LogPosition, partition_count};
use super::feed::{Feed, FeedHandle};
use super::lanes::{Lanes, Route};
use super::read::{
    LEADER_BACKOFF, PartitionSlice, ReadOutcome, RequestBounds, is_transient, leader_of,
};
use crate::access::{Principal, Resource, Right};
use crate::backoff::Backoff;
use crate::cluster::{SharedView, TopicView};
use crate::error::BrokerError;
use crate::service::error::CallError;
use crate::service::leader_watch::{CHECK_INTERVAL, LeaderWatch, check_reachable};
use crate::service::quotas::buckets::Limit;
use crate::service::quotas::throttle::PrepaidQuota;
use crate::service::schemas::decoding::{CHUNK_BYTES_DEFAULT, DecodedChunk, SchemaDecoder};

type ReadResult = Result<Vec<(u32, ReadOutcome)>, CallError>;

/// Follows a topic from a cursor on. Dropping it cancels its reads.
pub struct Tail {
    service: Arc<CursorService>,
    principal: Principal,
    topic: Arc<TopicView>,
    lanes: Lanes,
    /// The gaps that were found behind the cursor at the start, and are still to be reported.
    resets: Vec<PartitionSlice>,
    feed: FeedHandle,
    head_changes: watch::Receiver<u64>,
    views: watch::Receiver<Arc<SharedView>>,
    reads: FuturesUnordered<AbortOnDropHandle<(Route, ReadResult)>>,
    leaders: LeaderWatch,
    leader_checks: Interval,
    /// The backoff of the delayed partitions.
    retry: Option<Pin<Box<Sleep>>>,
    backoff: Backoff,
    /// The wait for the principal's quota. As a task, it keeps its turn if a call is cancelled.
    quota: Option<AbortOnDropHandle<Result<PrepaidQuota, BrokerError>>>,
    /// The partition of the last slice, unless its leader has counted it in the metrics.
    uncounted_partition: Option<u32>,
}

/// The purpose of a read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// For the client, within its quota.
    Deliver,
    /// The same, but only the records that pass a filter are charged and counted.
    Filter,
    /// Only to detect that data is available.
    Probe,
}

impl CursorService {
    /// Starts to follow a topic from `cursor`.
    pub async fn tail(
        self: &Arc<Self>,
        principal: &Principal,
        cursor: Cursor,
    ) -> Result<Tail, CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&cursor.topic))?;
        let views = self.node.watch_shared_view();
        let topic = self.check_cursor(&cursor).await?;
        check_reachable(&self.node, &topic).await?;
        let resets = Box::pin(self.find_resets(&topic, &cursor)).await?;
        let mut leader_checks = tokio::time::interval(CHECK_INTERVAL);
        leader_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let feed = self.join_feed(&topic);
        let head_changes = feed.feed().changed.subscribe();
        let mut lanes = Lanes::new(cursor, &feed.feed().heads.lock());
        lanes.grow_to(partition_count(&topic));
        Ok(Tail {
            service: Arc::clone(self),
            principal: principal.clone(),
            topic,
            lanes,
            resets,
            feed,
            head_changes,
            views,
            reads: FuturesUnordered::new(),
            leaders: LeaderWatch::default(),
            leader_checks,
            retry: None,
            backoff: LEADER_BACKOFF,
            quota: None,
            uncounted_partition: None,
        })
    }

    /// Waits until a record or a gap follows `cursor`. Returns false if none does within `wait`.
    pub async fn wait_for_records(
        self: &Arc<Self>,
        principal: &Principal,
        cursor: &Cursor,
        wait: Duration,
    ) -> Result<bool, CallError> {
        let mut tail = self.tail(principal, cursor.clone()).await?;
        let arrival = tokio::time::timeout(wait, tail.read(Purpose::Probe, 1));
        let topic = Resource::Topic(&cursor.topic);
        match self.authorizer.while_authorized(principal, Right::Consume, topic, arrival).await? {
            Ok(slice) => slice.map(|_| true),
            Err(_timeout) => Ok(false),
        }
    }

    /// Decodes the first of a stream's `records` with their schemas, and waits for memory for as
    /// long as it takes.
    pub async fn decode(
        &self,
        principal: &Principal,
        decoder: &SchemaDecoder,
        topic: &str,
        records: &mut VecDeque<v1::FetchedRecord>,
    ) -> Result<DecodedChunk, BrokerError> {
        loop {
            let chunk = self.schema_service.decode_chunk(
                principal,
                decoder,
                topic,
                records,
                CHUNK_BYTES_DEFAULT,
            );
            match chunk.await {
                Err(BrokerError::Overloaded { .. }) => {}
                outcome => return outcome,
            }
        }
    }

    /// Performs a stream's own read, and offers the result to the other streams.
    async fn read_own(
        &self,
        feed: &Feed,
        topic: &TopicView,
        route: Route,
        positions: &[(u32, LogPosition)],
        bytes_max: usize,
    ) -> ReadResult {
        let outcomes = match route {
            Route::Read(leader) => {
                let bounds =
                    RequestBounds { bytes_max, records_max: u32::MAX, wait: Duration::ZERO };
                self.read_at_leader(topic, leader, positions, bounds).await?
            }
            Route::Fetch(leader) => {
                let (partition, position) = positions[0];
                let fetch = self.fetch_slice(topic, partition, position, u32::MAX, bytes_max);
                vec![(partition, ReadOutcome::Slice(self.while_alive(leader, fetch).await?))]
            }
        };
        feed.offer_own(&outcomes);
        Ok(outcomes)
    }
}

impl Tail {
    /// The position before the last slice, or where [`Self::advance_to`] has moved it.
    pub fn cursor(&self) -> &Cursor {
        self.lanes.cursor()
    }

    /// Moves the cursor to an offset in the last slice, or with `None` to the slice's end.
    pub fn advance_to(&mut self, offset: Option<i64>) {
        self.lanes.advance_to(offset);
    }

    /// Moves the cursor past the last slice, and returns the next records or gap of any partition:
    /// up to `bytes_max` of memory, or one record. Fails only if a retry at this node would not help.
    ///
    /// Cancel safe.
    pub async fn next(&mut self, bytes_max: usize) -> Result<PartitionSlice, CallError> {
        self.read(Purpose::Deliver, bytes_max).await
    }

    /// Like [`Self::next`], for a reader that passes each record to [`Self::count_filtered`].
    pub(crate) async fn next_to_filter(
        &mut self,
        bytes_max: usize,
    ) -> Result<PartitionSlice, CallError> {
        self.read(Purpose::Filter, bytes_max).await
    }

    /// Counts a record of the last slice, and charges the quota for it if it matches.
    pub(crate) fn count_filtered(&self, record: &v1::FetchedRecord, is_match: bool) {
        if !is_match {
            return self.service.metrics.filtered_out(1);
        }
        let bytes = record.encoded_len() as u64;
        self.service.quotas.overdraw(&self.principal, Limit::ConsumeBytes, bytes);
        if let Some(partition) = self.uncounted_partition {
            self.service.count_records(&self.topic, partition, std::slice::from_ref(record));
        }
    }

    async fn read(
        &mut self,
        purpose: Purpose,
        bytes_max: usize,
    ) -> Result<PartitionSlice, CallError> {
        self.lanes.advance_to(None);
        if let Some(reset) = self.resets.pop() {
            // No read has started yet. The old time stays until the reader has seen every reset.
            let mut cursor = self.lanes.cursor().clone();
            cursor.set(reset.partition, reset.next);
            if self.resets.is_empty() {
                cursor.issued_ms = self.service.issue_time(&self.topic);
            }
            self.lanes = Lanes::new(cursor, &self.feed.feed().heads.lock());
            return Ok(reset);
        }
        loop {
            self.apply_events()?;
            if !self.lanes.has_work() {
                self.wait().await?;
                continue;
            }
            let prepaid = match purpose {
                Purpose::Deliver | Purpose::Filter => self.prepay(bytes_max).await?,
                Purpose::Probe => PrepaidQuota::default(),
            };
            let resource = Resource::Topic(&self.topic.name);
            self.service.authorizer.reauthorize(&self.principal, Right::Consume, resource)?;
            let bytes_max = usize::try_from(prepaid.cap(bytes_max as u64)).unwrap_or(bytes_max);
            let slice = self.take(bytes_max);
            // Under a quota, a larger read would hold memory while the reader waits.
            let reads_ahead = purpose != Purpose::Probe && prepaid.amount().is_none();
            self.start_reads(if reads_ahead { usize::MAX } else { bytes_max });
            let Some(slice) = slice else { continue };
            self.lanes.set_issue_time(self.service.issue_time(&self.topic));
            self.uncounted_partition = (!slice.is_counted).then_some(slice.partition);
            if purpose == Purpose::Deliver {
                let bytes = || slice.records.iter().map(|it| it.encoded_len() as u64).sum();
                self.service.quotas.reconcile(prepaid, bytes);
                self.service.count_delivered(&self.topic, &slice);
            }
            return Ok(slice);
        }
    }

    /// Applies whatever has happened since the last call, without waiting.
    fn apply_events(&mut self) -> Result<(), CallError> {
        if self.views.has_changed().unwrap_or(false) {
            self.views.mark_unchanged();
            self.apply_view()?;
        }
        while let Some(Some(finished)) = self.reads.next().now_or_never() {
            self.finish_read(finished)?;
        }
        if self.retry.as_ref().is_some_and(|retry| retry.is_elapsed()) {
            self.retry = None;
            self.lanes.retry();
        }
        self.head_changes.mark_unchanged();
        self.lanes.apply_changes(&self.feed.feed().heads.lock());
        if self.lanes.has_delayed() && self.retry.is_none() {
            let mut retry = Box::pin(tokio::time::sleep(self.backoff.next_delay()));
            // A timer runs only once it has been polled, and a busy stream never waits.
            _ = retry.as_mut().now_or_never();
            self.retry = Some(retry);
        }
        Ok(())
    }

    /// Waits until something happens.
    async fn wait(&mut self) -> Result<(), CallError> {
        if self.lanes.is_following() {
            self.backoff = LEADER_BACKOFF;
        }
        let retry = async {
            match &mut self.retry {
                Some(retry) => retry.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Ok(()) = self.head_changes.changed() => Ok(()),
            Ok(()) = self.views.changed() => self.apply_view(),
            Some(finished) = self.reads.next() => self.finish_read(finished),
            () = retry => Ok(()),
            _ = self.leader_checks.tick() => {
                let CursorService { node, clock, .. } = &*self.service;
                Ok(self.leaders.check(node, &self.topic, clock.monotonic())?)
            }
        }
    }

    /// Follows added partitions and new leaders. Fails if the topic was deleted.
    fn apply_view(&mut self) -> Result<(), CallError> {
        match self.service.known_topic(&self.topic.name, &self.topic.id, 0) {
            Ok(topic) => self.topic = topic,
            Err(error) if error.is_retriable() => {}
            Err(error) => return Err(error.into()),
        }
        self.lanes.grow_to(partition_count(&self.topic));
        self.lanes.retry();
        Ok(())
    }

    async fn prepay(&mut self, bytes_max: usize) -> Result<PrepaidQuota, BrokerError> {
        let (Self { service, principal, quota, .. }, bytes_max) = (self, bytes_max as u64);
        if quota.is_none()
            && let Some(granted) = service.quotas.prepay_read(principal, bytes_max).now_or_never()
        {
            return granted;
        }
        let waiting = quota.get_or_insert_with(|| {
            let (quotas, principal) = (Arc::clone(&service.quotas), principal.clone());
            let prepay = async move { quotas.prepay_read(&principal, bytes_max).await };
            AbortOnDropHandle::new(service.tasks.spawn(prepay))
        });
        let granted = waiting.await;
        *quota = None;
        granted.map_err(task_failed)?
    }

    fn take(&mut self, bytes_max: usize) -> Option<PartitionSlice> {
        let (feed, view) = (self.feed.feed(), self.service.node.shared_view());
        let leader_of = |partition| leader_of(&view, &self.topic, partition);
        let mut heads = feed.heads.lock();
        let slice = self.lanes.take(&mut heads, bytes_max, &leader_of);
        if heads.take_resumed() {
            drop(heads);
            feed.resumed.send_replace(());
        }
        slice
    }

    fn start_reads(&mut self, bytes_max: usize) {
        while let Some((route, positions)) = self.lanes.start_read() {
            let (service, feed) = (Arc::clone(&self.service), Arc::clone(self.feed.feed()));
            let (topic, bytes_max) =
                (Arc::clone(&self.topic), bytes_max.min(feed.own_read_bytes()));
            let read = async move {
                let _slot = feed.own_read_slot(route).await;
                // Boxed, because the read's state is large, and thousands may wait for a slot.
                (route, service.read_own(&feed, &topic, route, &positions, bytes_max).boxed().await)
            };
            self.reads.push(AbortOnDropHandle::new(self.service.tasks.spawn(read.boxed())));
        }
    }

    fn finish_read(
        &mut self,
        finished: Result<(Route, ReadResult), JoinError>,
    ) -> Result<(), CallError> {
        match finished.map_err(task_failed)? {
            (route, Ok(outcomes)) => self.lanes.finish_read(route, outcomes),
            (route, Err(error)) if is_transient(&error) => self.lanes.fail_read(route),
            (_, Err(error)) => return Err(error),
        }
        Ok(())
    }
}

fn task_failed(error: JoinError) -> BrokerError {
    BrokerError::Internal(format!("reading a topic failed: {error}"))
}
