//! The handle through which `service/` reaches one queue in one partition on its leader.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_filter::DeliveryFilter;
use highwater_wire::internal::CountedMessages;
use highwater_wire::internal::count_messages::Selection;
use highwater_wire::v1;

use super::leader::{Called, Leader, Resources};
use super::machine::{Action, Outcome, Purged, Queue, Settlement, Stall, Worker};
use super::surveyor::{count_messages, survey_while};
use crate::cluster::QueueId;
use crate::error::BrokerError;

/// A listed message shows at most this much of its key.
const KEY_BYTES_MAX: usize = 256;
/// The longest that a report waits for earlier changes to commit.
const REPORT_WAIT_MAX: Duration = Duration::from_millis(250);
/// A report waits for the survey if it has at most this many offsets left, and only for this long.
const REPORT_SURVEY_LAG_MAX: u64 = 200_000;
const REPORT_SURVEY_WAIT_MAX: Duration = Duration::from_millis(500);
/// The longest that a purge waits for the survey. It takes the remaining offsets for messages.
const PURGE_SURVEY_WAIT_MAX: Duration = Duration::from_secs(2);
/// The longest that a count reads the backlog. Its result is then a lower bound.
const COUNT_WAIT_MAX: Duration = Duration::from_secs(2);
/// The longest that a report waits for the dead-letter topic.
const LETTERS_WAIT_MAX: Duration = Duration::from_millis(400);
/// The longest that a report waits for the download of the oldest message.
const OLDEST_WAIT_MAX: Duration = Duration::from_millis(250);

/// A queue in one partition, during one leader epoch. Cheap to clone.
///
/// Every method first waits until the partition has started the queue. A method whose future is
/// dropped has either taken effect or not.
#[derive(Clone)]
pub struct QueuePartition {
    pub(super) leader: Arc<Leader>,
    pub(super) id: QueueId,
    /// The metadata that the caller has seen.
    pub(super) metadata_index: u64,
}

impl QueuePartition {
    /// Waits for the settings that the caller has seen, so that an update applies to its next request.
    pub(super) async fn resources(&self) -> Result<Arc<Resources>, BrokerError> {
        self.leader.wait_until_started(self.id, self.metadata_index).await
    }

    pub(super) async fn call<T>(
        &self,
        call: impl FnOnce(&mut Queue) -> T,
    ) -> Result<T, BrokerError> {
        Ok(self.leader.call(self.id, call).await?.value)
    }

    /// Calls the queue, and returns once all changes up to the call are committed.
    pub(super) async fn commit<T>(
        &self,
        call: impl FnOnce(&mut Queue) -> T,
    ) -> Result<T, BrokerError> {
        let Called { value, awaited_entry } = self.leader.call(self.id, call).await?;
        self.leader.wait_for_commit(awaited_entry).await?;
        self.leader.renew_lease().await?;
        Ok(value)
    }

    /// Waits until the queue's starting offset is committed.
    pub async fn started(&self) -> Result<(), BrokerError> {
        self.resources().await.map(drop)
    }

    /// Waits until this leader and every later one use the settings that the caller has seen.
    pub async fn pin_settings(&self) -> Result<(), BrokerError> {
        self.resources().await?;
        self.commit(Queue::pin_settings).await
    }

    /// Applies the actions before it returns, unless the queue is still starting. The future has one
    /// outcome for each receipt, and completes once they are committed and the locks confirmed.
    pub fn settle(
        &self,
        worker: &Worker,
        settlements: Vec<Settlement>,
    ) -> BoxFuture<'static, Result<Vec<Outcome>, BrokerError>> {
        let only_extends = settlements.iter().all(|it| matches!(it.action, Action::Extend));
        let worker = worker.clone();
        let settled = self.submit(only_extends && worker.has_stream(), move |queue| {
            (queue.late_acknowledgements(&settlements), queue.settle(&worker, &settlements))
        });
        let partition = self.clone();
        Box::pin(async move {
            let (late, mut outcomes) = settled.await?;
            if !late.is_empty() {
                Box::pin(partition.close_acknowledged(late, &mut outcomes)).await?;
            }
            Ok(outcomes)
        })
    }

    /// Like [`Self::settle`], for a share group's member. The result is false, and nothing has
    /// changed, if the member does not hold all of the offsets.
    pub fn settle_ranges(
        &self,
        worker: &Worker,
        ranges: Vec<(Range<u64>, Action)>,
    ) -> BoxFuture<'static, Result<bool, BrokerError>> {
        let worker = worker.clone();
        self.submit(false, move |queue| queue.settle_ranges(&worker, &ranges))
    }

    fn submit<T: Send + 'static>(
        &self,
        stores_nothing: bool,
        call: impl FnOnce(&mut Queue) -> T + Send + 'static,
    ) -> BoxFuture<'static, Result<T, BrokerError>> {
        let (Self { leader, id, .. }, attempt) =
            (self.clone(), self.leader.try_call(self.id, call));
        Box::pin(async move {
            let Called { value, awaited_entry } = match attempt? {
                Ok(called) => called,
                Err(call) => leader.call(id, call).await?,
            };
            if !stores_nothing {
                leader.wait_for_commit(awaited_entry).await?;
            }
            leader.renew_lease().await?;
            Ok(value)
        })
    }

    /// Improves the counts for at most `time`. They are upper bounds if that fails.
    async fn survey_for(&self, time: Duration, is_wanted: fn(&mut Queue) -> bool) {
        let survey = Box::pin(survey_while(&self.leader, self.id, is_wanted));
        _ = tokio::time::timeout(time, survey).await;
    }

    /// Reads the queue's state, after the changes that precede the call if they commit in time.
    async fn report<T>(&self, read: impl FnOnce(&mut Queue) -> T) -> Result<T, BrokerError> {
        let is_near = |it: &mut Queue| (1..=REPORT_SURVEY_LAG_MAX).contains(&it.survey_lag());
        self.survey_for(REPORT_SURVEY_WAIT_MAX, is_near).await;
        let catch_up = |queue: &mut Queue| {
            queue.expire_deleted();
            queue.pass_excluded();
        };
        let entry = self.leader.call(self.id, catch_up).await?.awaited_entry;
        _ = tokio::time::timeout(REPORT_WAIT_MAX, self.leader.wait_for_commit(entry)).await;
        self.call(read).await
    }

    /// Finishes the ready, delayed and stuck messages before `end`, or only counts them.
    pub async fn purge(&self, end: u64, validate_only: bool) -> Result<Purged, BrokerError> {
        self.resources().await?;
        self.survey_for(PURGE_SURVEY_WAIT_MAX, |it| it.survey_lag() > 0).await;
        // Messages whose state is changing would be left out.
        self.commit(|_| ()).await?;
        self.commit(|it| if validate_only { it.plan_purge(end) } else { it.purge(end) }).await?
    }

    /// Returns the offsets that have the unfinished messages, and counts the selected ones.
    pub async fn count(
        &self,
        selection: Option<Selection>,
    ) -> Result<CountedMessages, BrokerError> {
        self.resources().await?;
        // This also confirms the leader, so the offsets include every acknowledged event.
        self.commit(|_| ()).await?;
        let waiting = self.call(|queue| queue.waiting()).await??;
        let Range { start: start_offset, end: end_offset } = waiting.offsets;
        let mut counted = CountedMessages { start_offset, end_offset, ..Default::default() };
        let (end, spared) = match selection {
            None => return Ok(counted),
            Some(Selection::FailuresMin(failures_min)) => {
                return Ok(CountedMessages { count: waiting.failing(failures_min), ..counted });
            }
            Some(Selection::UnmatchedBy(text)) => match DeliveryFilter::parse(&text) {
                Ok(Some(filter)) => (end_offset, Some(filter)),
                Ok(None) => return Ok(counted),
                Err(why) => {
                    let (field, why) = ("filter".to_owned(), why.to_string());
                    return Err(BrokerError::InvalidArgument { field, why });
                }
            },
            // A restore moves its queues past the messages that were finished before the backup.
            Some(Selection::Before(_)) if self.is_being_restored() => return Ok(counted),
            Some(Selection::Before(position)) => {
                let visibility = self.call(|queue| queue.visibility()).await?;
                let end = self.leader.handle.resolve_visible(&position, visibility).await?;
                counted.count = waiting.failed_before(end);
                (end, None)
            }
        };
        let read = count_messages(&self.leader, &waiting, end, spared.as_ref(), &mut counted.count);
        let outcome = tokio::time::timeout(COUNT_WAIT_MAX, Box::pin(read)).await;
        counted.is_partial = !matches!(outcome, Ok(Ok(())));
        Ok(counted)
    }

    /// Describes the queue, and the workers that hold locks. `with_details` adds the timestamp of
    /// the oldest unfinished message, and `with_letters` the number of waiting dead letters.
    pub async fn describe(
        &self,
        with_details: bool,
        with_letters: bool,
    ) -> Result<(v1::QueuePartition, v1::QueueOutcomes, Vec<v1::QueueWorker>), BrokerError> {
        let has_streams = self.resources().await?.readiness.receiver_count() > 0;
        let (mut described, mut outcomes, workers) = self
            .report(|queue| (queue.describe(has_streams), queue.outcomes(), queue.workers()))
            .await?;
        if !with_letters {
            outcomes.waiting_letters = None;
        } else if outcomes.waiting_letters != Some(0) {
            let counted = Box::pin(self.count_waiting_letters(outcomes.waiting_letters));
            let counted = tokio::time::timeout(LETTERS_WAIT_MAX, counted).await;
            outcomes.waiting_letters = counted.ok().and_then(Result::ok).flatten();
        }
        described.partition = self.leader.partition;
        if with_details {
            let oldest = described.first_unfinished_offset.cast_unsigned();
            let mut reader = self.leader.new_reader();
            let record = match self.leader.handle.replica_view().is_remote(oldest) {
                // A store outage leaves only the age unknown.
                true => {
                    let read = tokio::time::timeout(OLDEST_WAIT_MAX, reader.record(oldest)).await;
                    read.ok().and_then(Result::ok).flatten()
                }
                false => reader.record(oldest).await?,
            };
            described.oldest_timestamp_ms = record.map(|record| record.timestamp_ms);
        }
        Ok((described, outcomes, workers))
    }

    /// Counts the messages that workers have acknowledged to this leader. Unlike the stored counts,
    /// this excludes those that a seek or a skip has finished.
    pub async fn handled(&self) -> Result<u64, BrokerError> {
        self.call(|queue| queue.handled()).await
    }

    /// Returns the bytes that the queue keeps from its topic's retention and compaction.
    pub async fn held_bytes(&self) -> Result<u64, BrokerError> {
        let held_from = self.call(|queue| queue.held_from()).await?;
        Ok(held_from
            .map_or(0, |from| self.leader.handle.held_bytes(from, self.leader.now().wall_ms)))
    }

    pub async fn stall(&self) -> Result<Stall, BrokerError> {
        self.call(Queue::stall).await
    }

    /// Returns which messages are finished.
    pub async fn progress(&self) -> Result<v1::QueueProgress, BrokerError> {
        Box::pin(survey_while(&self.leader, self.id, |it| !it.is_progress_surveyed())).await?;
        self.report(|queue| queue.progress()).await
    }

    /// Lists the messages after offset `after` that are locked or have failed. If `states` is not
    /// empty, it selects among them.
    pub async fn unfinished(
        &self,
        states: &[v1::QueueMessageState],
        after: Option<u64>,
        count_max: usize,
    ) -> Result<Vec<v1::UnfinishedMessage>, BrokerError> {
        let mut from = after.map_or(0, |after| after.saturating_add(1));
        let (mut messages, mut reader) = (Vec::new(), self.leader.new_reader());
        loop {
            let wanted = count_max - messages.len();
            let page = self.report(|queue| queue.unfinished(states, from, wanted)).await?;
            let is_last = page.len() < wanted;
            for mut message in page {
                let offset = message.offset.cast_unsigned();
                (from, message.partition) = (offset + 1, self.leader.partition);
                if let Some(record) = reader.record(offset).await? {
                    // A copy, so that the response does not keep the whole batch in memory.
                    let prefix =
                        |key: Bytes| Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX)]);
                    message.key = record.key.map(prefix);
                    message.timestamp_ms = Some(record.timestamp_ms);
                } else if offset
                    >= reader.compacted_end().max(self.leader.handle.log_start_offset())
                {
                    // A reservation or a retry has taken a transaction's marker for a message.
                    continue;
                }
                messages.push(message);
            }
            if is_last || messages.len() == count_max {
                return Ok(messages);
            }
        }
    }
}
