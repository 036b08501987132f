//! The operations on a partition's leader that close dead letters: redrive and dismissal, and also
//! seek, retry, skip and late acknowledgements. [`LetterIndex`] has their rules.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_wire::batch::{BatchBuilder, BatchLimits, Compression, RecordView};
use highwater_wire::internal::{ProcessLetters, ProcessedLetters};
use highwater_wire::v1::{self, DeadLetterAction};
use tokio::sync::MutexGuard;

use super::dead_letters::{
    Origin, describe_letter, is_letter_of, is_placeholder, original_timestamp_ms, push_copy,
    target_in,
};
use super::leader::Resources;
use super::letter_log::LetterLog;
use super::machine::{LetterIndex, Outcome, Queue, Reopening, Selection};
use super::partition::QueuePartition;
use super::reader::{Reader, offset_of};
use crate::cluster::topic_config::{TimestampPolicy, is_being_restored};
use crate::cluster::{GroupId, Node};
use crate::error::BrokerError;
use crate::replica::{Conditions, MaySync, OffsetSet, stamp_idempotency_key};

/// A call that has made progress ends after this long, well within the deadline of a peer's call.
const TIME_MAX: Duration = Duration::from_secs(2);
/// The backoff while a message's state is changing.
const BUSY_BACKOFF: Duration = Duration::from_millis(5);
/// The most letters in an index. Later ones are read when earlier ones have been closed.
const INDEXED_MAX: usize = 1_000_000;
/// An index that was unused for this long is dropped.
const INDEX_IDLE: Duration = Duration::from_secs(30);

/// Returns the offsets of `partition` that a step selects.
pub fn selected_letters(ranges: &[v1::DeadLetterRange], partition: u32) -> OffsetSet {
    let ranges = ranges.iter().filter(|it| it.partition == partition);
    ranges.map(|it| it.start_offset.cast_unsigned()..it.end_offset.cast_unsigned()).collect()
}

/// Returns the number of letters that count towards a step's `count_max`.
pub fn letters_done(outcome: &v1::DeadLetterServiceProcessResponse) -> u64 {
    outcome.letters.len() as u64 + outcome.reopened + outcome.republished + outcome.dismissed
}

impl QueuePartition {
    /// Moves the queue, and returns its new ack floor.
    pub async fn seek(&self, position: &v1::Position) -> Result<u64, BrokerError> {
        let visibility = self.call(|queue| queue.visibility()).await?;
        let offset = self.leader.handle.resolve_visible(position, visibility).await?;
        if self.is_being_restored() {
            // A restore creates its queues again, and then moves each to where it was.
            self.attach_letters(true).await?;
        }
        self.supersede_letters((offset..u64::MAX).into(), true, |queue| queue.seek(offset)).await?;
        Ok(offset)
    }

    /// Makes stuck, failed or finished messages ready, and returns how many changed.
    pub async fn retry(&self, selection: Selection) -> Result<u64, BrokerError> {
        let retried = self.supersede_letters(listed(&selection), true, |it| it.retry(&selection));
        Ok(retried.await?.0)
    }

    /// Acknowledges unfinished and dead-lettered messages, and returns how many changed.
    pub async fn skip(&self, selection: Selection) -> Result<u64, BrokerError> {
        let skipped = self.supersede_letters(listed(&selection), false, |it| it.skip(&selection));
        skipped.await.map(|(unfinished, letters)| unfinished + letters)
    }

    /// Closes the letters of the [`Queue::late_acknowledgements`] that have succeeded.
    pub(super) async fn close_acknowledged(
        &self,
        mut late: Vec<(usize, u64)>,
        outcomes: &mut [Outcome],
    ) -> Result<(), BrokerError> {
        late.retain(|(index, _)| matches!(outcomes[*index], Outcome::Done));
        let jobs: OffsetSet = late.iter().map(|(_, job)| *job..job + 1).collect();
        match self.supersede_letters(jobs, false, |_| Ok(())).await {
            Ok(_) => {}
            // A limit keeps the letters waiting, so their jobs may be delivered again.
            Err(BrokerError::InvalidArgument { .. }) => {
                late.into_iter().for_each(|(index, _)| outcomes[index] = Outcome::Stale);
            }
            Err(_) => {
                let why = "cannot close the dead letters of events that were acknowledged late";
                return Err(BrokerError::OutcomeUnknown { why });
            }
        }
        Ok(())
    }

    pub(super) fn is_being_restored(&self) -> bool {
        let topic = self.leader.deps().node.topic(&self.leader.topic, &self.leader.topic_id);
        topic.is_ok_and(|it| is_being_restored(&it.config))
    }

    /// Gives a queue that has written no letter its dead-letter partition. If it `adopts` the
    /// letters there that have its name, they are waiting.
    async fn attach_letters(&self, adopts: bool) -> Result<(), BrokerError> {
        let (deps, partition) = (self.leader.deps(), self.leader.partition);
        let name = self.call(|it| it.definition().settings.dead_letter_topic.clone()).await?;
        let target =
            deps.node.shared_view().topics.get(&name).and_then(|it| target_in(it, partition, None));
        let Some((_, group)) = target else { return Ok(()) };
        let Some(log) = LetterLog::open(deps, group).await? else { return Ok(()) };
        let start = (!adopts).then_some(log.offsets.end);
        self.call(|queue| {
            if queue.letter_group().is_none() {
                queue.begin_letters(group, start);
            }
        })
        .await
    }

    /// Commits a change to `jobs` that also closes their letters. Returns the number of those too.
    /// If it `reopens` them, a letter that is the only copy of its job keeps waiting.
    async fn supersede_letters<T>(
        &self,
        jobs: OffsetSet,
        reopens: bool,
        change: impl Fn(&mut Queue) -> Result<T, BrokerError>,
    ) -> Result<(T, u64), BrokerError> {
        let (resources, is_restore) = (self.resources().await?, self.is_being_restored());
        // Messages whose state is changing would be left out.
        self.commit(|_| ()).await?;
        // Most changes concern no letter, and must work while the dead-letter topic is unavailable.
        let alone =
            |it: &mut Queue| (!is_restore && !it.may_have_letters(&jobs)).then(|| change(it));
        if let Some(changed) = self.commit(alone).await? {
            return Ok((changed?, 0));
        }
        let mut index = self.lock_index(&resources).await;
        self.read_letters(&mut index).await?;
        let ends_at = self.leader.now().monotonic + TIME_MAX;
        while self.leader.now().monotonic < ends_at {
            let Some(written) = self.commit(Queue::pause_relay).await? else {
                tokio::time::sleep(BUSY_BACKOFF).await;
                continue;
            };
            self.read_letters(&mut index).await?;
            if index.waiting().len() >= INDEXED_MAX && !is_restore {
                return Err(index_full());
            }
            let mut dead: Vec<u64> = index.waiting().values().copied().collect();
            dead.retain(|job| jobs.contains(*job));
            if reopens {
                dead = self.without_compacted(dead).await?;
            }
            let attempt = |queue: &mut Queue| {
                queue.pause_relay().filter(|now| *now == written)?;
                queue.resume_relay();
                // Letters that stay waiting are better than a backup that cannot be restored.
                if is_restore && index.closed_with(queue, &dead).is_err() {
                    dead.clear();
                }
                Some(index.close(queue, &dead, &change))
            };
            if let Some(changed) = self.commit(attempt).await? {
                return Ok((changed?, dead.len() as u64));
            }
        }
        Err(BrokerError::NotReady { why: "the queue's dead letters are still being copied".into() })
    }

    async fn without_compacted(&self, mut jobs: Vec<u64>) -> Result<Vec<u64>, BrokerError> {
        let (mut reader, end) =
            (self.leader.new_reader(), self.leader.handle.compacted_end_offset());
        jobs.sort_unstable();
        let mut kept = Vec::new();
        for job in jobs {
            if job >= end || reader.record(job).await?.is_some() {
                kept.push(job);
            }
        }
        Ok(kept)
    }

    /// Locks the index, and makes sure that it is dropped once it is idle.
    async fn lock_index<'a>(&self, resources: &'a Arc<Resources>) -> MutexGuard<'a, LetterIndex> {
        let mut index = resources.redrive.lock().await;
        index.uses += 1;
        if index.uses == 1 {
            let deps = self.leader.deps();
            deps.tasks.spawn(drop_idle_index(deps.node.clone(), Arc::downgrade(resources)));
        }
        index
    }

    /// Brings the index up to date, and returns the letters' partition if there is one. A call that
    /// is cancelled keeps its progress.
    async fn read_letters(
        &self,
        index: &mut LetterIndex,
    ) -> Result<Option<LetterLog<'_>>, BrokerError> {
        let read =
            |it: &mut Queue| (it.definition().clone(), it.letter_group(), it.letters_written());
        let (leader, (queue, group, written)) = (&self.leader, self.call(read).await?);
        let mut log = match group {
            Some(group) => LetterLog::open(leader.deps(), group).await?,
            None => None,
        };
        let offsets = log.as_ref().map_or(0..0, |log| log.offsets.clone());
        index.follow_recovery(self.recovery_epoch(group.unwrap_or(0)));
        self.call(|queue| index.follow(queue, group.unwrap_or(0), offsets.clone())).await?;
        if log.is_none() {
            index.expire(0..u64::MAX);
        }
        let origin = Origin { queue: &queue, topic: &leader.topic, partition: leader.partition };
        while let Some(reader) = log.as_mut().filter(|_| index.next_unread() < offsets.end) {
            if index.waiting().len() >= INDEXED_MAX {
                return Ok(log);
            }
            let (records, next) = reader.read(index.next_unread()).await?;
            let own =
                records.iter().filter_map(|it| Some((offset_of(it), origin.original_of(it)?)));
            index.read(own, next);
        }
        // A mirror adds letters that the queue does not count, so a stored count would go stale.
        if !leader.deps().node.shared_view().mirrors.is_read_only(&leader.topic) {
            self.call(|queue| index.count_expired(queue, written)).await?;
        }
        Ok(log)
    }

    /// Returns the leader epoch of a partition's last recovery, or 0.
    fn recovery_epoch(&self, group: GroupId) -> u64 {
        self.leader.deps().node.shared_view().log_history.recovery_epoch(group)
    }

    /// Counts the waiting letters. They are read only if some of the `stored` number may have
    /// expired, or that number is unknown.
    pub(super) async fn count_waiting_letters(
        &self,
        stored: Option<u64>,
    ) -> Result<Option<u64>, BrokerError> {
        let (group, closed) = self.call(|it| (it.letter_group(), it.redriven().cloned())).await?;
        let (deps, Some(group)) = (self.leader.deps(), group) else { return Ok(Some(0)) };
        let closed = closed.filter(|it| it.group == group).unwrap_or_default();
        let closed: OffsetSet = OffsetSet::decode(&closed.offsets).collect();
        let retains_all = |log: Range<u64>| {
            log.start <= closed.next_absent(0)
                && stored.is_some_and(|it| it <= log.end.saturating_sub(closed.len()))
        };
        let local = deps.node.replica(group).map(|it| it.replica_view());
        if local.is_some_and(|it| retains_all(it.log_start_offset..it.high_watermark))
            || LetterLog::open(deps, group).await?.is_some_and(|log| retains_all(log.offsets))
        {
            return Ok(stored);
        }
        let resources = self.resources().await?;
        let mut index = self.lock_index(&resources).await;
        self.read_letters(&mut index).await?;
        Ok(Some(index.waiting().len()).filter(|it| *it < INDEXED_MAX).map(|it| it as u64))
    }

    /// Lists, redrives or dismisses the selected letters, oldest first.
    pub async fn process_letters(
        &self,
        step: ProcessLetters,
    ) -> Result<ProcessedLetters, BrokerError> {
        let (resources, request) = (self.resources().await?, step.request.unwrap_or_default());
        let mut index = self.lock_index(&resources).await;
        if request.again {
            self.attach_letters(false).await?;
        }
        let Ok(log) = tokio::time::timeout(TIME_MAX, self.read_letters(&mut index)).await else {
            return Ok(ProcessedLetters { outcome: None, next_offset: Some(step.from_offset) });
        };
        let is_complete = index.waiting().len() < INDEXED_MAX;
        let waiting = index.waiting().is_empty().then_some(0);
        let mut pass = Pass {
            source: self,
            request: &request,
            index: &mut index,
            originals: self.leader.new_reader(),
            ends_at: self.leader.now().monotonic + TIME_MAX,
            position: step.from_offset,
            outcome: v1::DeadLetterServiceProcessResponse { waiting, ..Default::default() },
        };
        let mut has_more = false;
        // The caller was authorized for one topic, and the setting may have named another before.
        if let Some(log) = log?.filter(|log| log.topic_id == step.topic_id) {
            let selected = selected_letters(&request.ranges, log.partition);
            has_more = match pass.run(log).await {
                // The next step reports the error, if it persists.
                Err(_) if letters_done(&pass.outcome) > 0 => true,
                stopped => stopped?,
            };
            let waiting = pass.index.waiting();
            // Only a step that takes no letter is a request for their number.
            let count = match request.count_max == 0 && !request.ranges.is_empty() {
                true => selected.ranges().map(|range| waiting.range(range).count()).sum(),
                false => waiting.len(),
            };
            pass.outcome.waiting = is_complete.then_some(count as u64);
        }
        let Pass { mut outcome, position, .. } = pass;
        outcome.expired = match request.action() {
            // A backup relies on a letter that is not listed being closed for good.
            DeadLetterAction::List => self.commit(|_| index.expired()).await?,
            _ => self.commit(|queue| index.take_expired(queue)).await??,
        };
        Ok(ProcessedLetters { outcome: Some(outcome), next_offset: has_more.then_some(position) })
    }
}

async fn drop_idle_index(node: Node, resources: Weak<Resources>) {
    let mut uses = 0;
    while tokio::time::timeout(INDEX_IDLE, node.stopped()).await.is_err() {
        let Some(resources) = resources.upgrade() else { return };
        let mut index = resources.redrive.lock().await;
        if std::mem::replace(&mut uses, index.uses) == index.uses {
            *index = LetterIndex::default();
            return;
        }
    }
}

fn index_full() -> BrokerError {
    let why = format!("has over {INDEXED_MAX} waiting dead letters: redrive or dismiss the oldest");
    BrokerError::InvalidArgument { field: "partition".to_owned(), why }
}

/// Returns the offsets that a selection names. A stuck message has no waiting letter.
fn listed(selection: &Selection) -> OffsetSet {
    match selection {
        Selection::Offsets(offsets) => offsets.iter().map(|it| *it..it + 1).collect(),
        Selection::AllStuck => OffsetSet::default(),
    }
}

/// One step's pass over a partition's letters.
struct Pass<'a> {
    source: &'a QueuePartition,
    request: &'a v1::DeadLetterServiceProcessRequest,
    index: &'a mut LetterIndex,
    originals: Reader,
    ends_at: Duration,
    /// The first offset that has not been examined.
    position: u64,
    outcome: v1::DeadLetterServiceProcessResponse,
}

impl Pass<'_> {
    /// Returns whether a limit ended the pass before its last letter.
    async fn run(&mut self, mut log: LetterLog<'_>) -> Result<bool, BrokerError> {
        let queue = self.source.call(|it| it.definition().clone()).await?;
        let leader = &self.source.leader;
        let origin = Origin { queue: &queue, topic: &leader.topic, partition: leader.partition };
        let selected = selected_letters(&self.request.ranges, log.partition);
        let (mut page, mut page_end) = (Vec::new(), 0);
        self.position = self.position.max(log.offsets.start);
        while let Some(offset) = self.next_letter(&selected, log.offsets.end) {
            if letters_done(&self.outcome) >= self.request.count_max.into() || self.is_late() {
                return Ok(true);
            }
            if offset >= page_end {
                (page, page_end) = log.read(offset).await?;
            }
            let letter = page.binary_search_by_key(&offset, offset_of).ok().map(|at| &page[at]);
            match (letter.and_then(|it| Some((it, origin.original_of(it)?))), self.request.action())
            {
                (None, _) => self.index.expire(offset..offset + 1),
                (Some((letter, job)), DeadLetterAction::Redrive) => {
                    self.redrive(letter, job).await?
                }
                (Some((_, job)), DeadLetterAction::Dismiss) => self.dismiss(job).await?,
                (Some((letter, _)), _) => {
                    self.outcome.letters.push(describe_letter(log.partition, letter));
                }
            }
            self.position = offset + 1;
        }
        let unread = selected.within(self.index.next_unread()..log.offsets.end).next();
        if unread.is_some() && !self.request.again { Err(index_full()) } else { Ok(false) }
    }

    fn next_letter(&self, selected: &OffsetSet, end: u64) -> Option<u64> {
        selected.within(self.position..end).find_map(|range| match self.request.again {
            true => Some(range.start),
            false => self.index.waiting().range(range).next().map(|(letter, _)| *letter),
        })
    }

    fn is_late(&self) -> bool {
        self.source.leader.now().monotonic >= self.ends_at
    }

    async fn close(&mut self, job: u64) -> Result<(), BrokerError> {
        self.source.call(|queue| self.index.close(queue, &[job], |_| Ok(()))).await?
    }

    async fn dismiss(&mut self, job: u64) -> Result<(), BrokerError> {
        self.close(job).await.map(|()| self.outcome.dismissed += 1)
    }

    async fn redrive(&mut self, letter: &RecordView, job: u64) -> Result<(), BrokerError> {
        let stored = self.originals.record(job).await?;
        let exists = stored.is_some_and(|it| is_letter_of(letter, &it));
        if exists && self.reopen(job).await? {
            self.outcome.reopened += 1;
        } else if is_placeholder(letter) {
            self.close(job).await?;
            self.outcome.lost += 1;
        } else if exists && !self.request.again && self.source.call(|it| it.predates(job)).await? {
            // An older version has left an earlier queue's letter waiting.
            self.dismiss(job).await?;
        } else if self.request.republish {
            self.source.call(|queue| self.index.closed_with(queue, &[job])).await??;
            self.republish(letter).await?;
            // With `again`, the offset may belong to another job by now.
            if self.index.waiting().contains_key(&offset_of(letter)) {
                self.close(job).await?;
            }
            self.outcome.republished += 1;
        } else {
            self.outcome.missing += 1;
        }
        Ok(())
    }

    /// Returns false if the job is not in the queue's part of the log.
    async fn reopen(&mut self, job: u64) -> Result<bool, BrokerError> {
        loop {
            match self.source.call(|queue| self.index.redrive(queue, job)).await?? {
                Reopening::Open => return Ok(true),
                Reopening::Gone => return Ok(false),
                Reopening::Busy if !self.is_late() => tokio::time::sleep(BUSY_BACKOFF).await,
                Reopening::Full => {
                    return Err(self.source.call(|queue| queue.too_many_unacknowledged()).await?);
                }
                Reopening::Busy => {
                    let why = format!("the state of the event at offset {job} is changing");
                    return Err(BrokerError::NotReady { why });
                }
            }
        }
    }

    /// Appends a letter to the queue's partition. Its idempotency key covers a crash before the
    /// letter is stored as processed.
    async fn republish(&self, letter: &RecordView) -> Result<(), BrokerError> {
        let leader = &self.source.leader;
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_topic_limits(BatchLimits::CEILING);
        let copy = RecordView { timestamp_ms: original_timestamp_ms(letter), ..letter.clone() };
        push_copy(&mut builder, &copy, &[], leader.now().wall_ms)?;
        let group = self.source.call(|queue| queue.letter_group()).await?.unwrap_or(0);
        let mut key = format!("redrive\n{}\n{group}\n{}", self.source.id, letter.offset);
        // A recovery gives the offset to another letter.
        if let epoch @ 1.. = self.source.recovery_epoch(group) {
            key += &format!("\nrecovery {epoch}");
        }
        if self.request.again {
            key += &format!("\n{}", leader.now().wall_ms);
        }
        let (batch, header) = stamp_idempotency_key(&builder.build()?, &key)?;
        let topic = leader.deps().node.topic(&leader.topic, &leader.topic_id)?;
        let conditions = Conditions {
            leader_epoch: Some(leader.epoch),
            stamps_append_time: TimestampPolicy::read(&topic.config)
                == TimestampPolicy::LogAppendTime,
            ..Conditions::default()
        };
        leader
            .handle
            .append_with(batch, &header, v1::Acks::QuorumFsync, conditions, MaySync::No)?
            .await?;
        Ok(())
    }
}
