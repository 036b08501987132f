//! Checks the invariants of queues against the committed logs, and against what the workers hold
//! and were told. It influences a run only by reporting the waiting offsets, in place of a
//! leader.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Arguments;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_filter::DeliveryFilter;
use highwater_storage::StoredEntry;
use highwater_wire::batch::{BatchView, RecordView};
use highwater_wire::dead_letter;
use highwater_wire::internal::{FailedMessageState, QueueChange, QueuesEntry};
use highwater_wire::v1;
use prost::Message as _;

use super::KEYED;
use super::filters::{KINDS, accepts};
use crate::cluster::{KeptRanges, QueueId};
use crate::queues::machine::Receipt;
use crate::replica::simulation::Cluster;
use crate::replica::{EntryKind, OffsetSet, QueueState, QueueStates};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    /// After an acknowledgement is confirmed, only an operator can cause a redelivery.
    Q1,
    /// While workers exist, every committed message becomes acknowledged, stuck or expired.
    Q2,
    /// No two workers consider their locks on one message valid at the same time.
    Q3,
    /// With order by key, no message is delivered while an earlier one with its key is unfinished.
    Q4,
    /// The counts agree with the log, and add up to the offsets below the high watermark.
    Q5,
    /// An exhausted message is stuck, or is in the dead-letter topic exactly once. An outage
    /// exhausts none.
    Q6,
    /// Only a seek moves a floor backward.
    Q7,
    /// A message that compaction removes before a worker finishes it counts as expired.
    Q8,
    /// A dead letter reopens its message at most once, and not after anything else has.
    Q9,
    /// A queue delivers no new event that its filter rejects, and passes over none that it accepts
    /// or that a change of the filter has kept.
    Q10,
    /// A worker is told of every message that expires, and of no other loss.
    Q11,
    /// Every replica has the state that the log implies, whatever checkpoints and snapshots it used.
    Replicas,
}

/// A lock that a worker relies on.
pub(super) struct HeldLock {
    pub(super) queue: QueueId,
    pub(super) offset: u64,
    pub(super) client: usize,
    pub(super) requested_at: Duration,
    /// Set if a seek ends the lock at once.
    pub(super) generation: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Open,
    DeadLettering,
    Stuck,
    Acknowledged,
    Expired,
}

/// One message of one queue.
#[derive(Debug, Default)]
struct History {
    state: State,
    /// When an entry last finished it.
    finished_at: Option<Duration>,
    /// Whether an operator has reopened it in this generation.
    is_reopened: bool,
    /// The generation and the leader epoch of the last confirmed acknowledgement.
    confirmed: Option<(u64, u64)>,
    /// Whether it has ever failed or been reopened, which exempts it from filters.
    has_failed: bool,
    is_acknowledgement_requested: bool,
    /// How often it was exhausted, how often the relay completed, and its dead letters.
    exhaustions: u32,
    completions: u32,
    letters: u32,
    /// Whether it has a letter, and has not been reopened since.
    may_be_redriven: bool,
}

impl History {
    fn is_finished(&self) -> bool {
        matches!(self.state, State::Acknowledged | State::Expired)
    }
}

#[derive(Debug, Default)]
struct QueueModel {
    generation: u64,
    messages: BTreeMap<u64, History>,
    intent: Vec<u64>,
    /// How many of the acknowledged messages count as expired.
    compacted: u64,
}

/// Restricts the checks to one invariant, to show that it detects a bug by itself.
#[derive(Clone, Copy, Debug, Default)]
struct Checks(Option<Invariant>);

impl Checks {
    fn includes(self, invariant: Invariant) -> bool {
        self.0.is_none_or(|only| only == invariant)
    }

    #[track_caller]
    fn require(self, invariant: Invariant, holds: bool, what: Arguments<'_>) {
        assert!(holds || !self.includes(invariant), "{invariant:?} is violated: {what}");
    }
}

#[derive(Debug, Default)]
pub(super) struct Oracle {
    checks: Checks,
    /// The key of each committed message, by offset.
    keys: BTreeMap<u64, Option<Bytes>>,
    /// The offsets that compaction has removed.
    compacted: BTreeSet<u64>,
    /// The offsets that one of the filters rejects.
    rejectable: BTreeSet<u64>,
    /// The filter of each queue that has had one.
    filters: BTreeMap<QueueId, Option<DeliveryFilter>>,
    /// The rejectable events that a queue must not pass over: its filter accepted them when they
    /// were committed, and every later one has accepted or kept them.
    owed: BTreeMap<(QueueId, u64), RecordView>,
    /// The term of the last committed entry.
    term: u64,
    queues: BTreeMap<QueueId, QueueModel>,
    /// The real log state, from the same entries.
    states: QueueStates,
}

fn records(entry: &StoredEntry) -> impl Iterator<Item = RecordView> {
    let records = BatchView::parse(entry.payload.clone()).and_then(|batch| batch.records());
    records.expect("the batch is valid").map(|record| record.expect("the record is valid"))
}

fn numeric_header(letter: &RecordView, name: &str) -> u64 {
    let value =
        letter.headers.iter().find(|(key, _)| key == name.as_bytes()).and_then(|it| it.1.as_ref());
    String::from_utf8_lossy(value.expect("the header exists")).parse().expect("it is a number")
}

impl Oracle {
    pub(super) fn reporting_only(invariant: Invariant) -> Self {
        Self { checks: Checks(Some(invariant)), ..Self::default() }
    }

    fn history(&mut self, queue: QueueId, offset: u64) -> &mut History {
        self.queues.entry(queue).or_default().messages.entry(offset).or_default()
    }

    /// Checks the new entries of both logs, and returns the messages of the new dead letters.
    pub(super) fn follow_commits(
        &mut self,
        cluster: &mut Cluster<'_>,
        source: u64,
        letters: u64,
    ) -> Vec<(QueueId, u64)> {
        for entry in cluster.take_committed(source) {
            self.term = entry.meta.term;
            if entry.meta.kind == EntryKind::Queues as u8 {
                self.follow_entry(cluster, &entry);
            } else if entry.meta.offset_span > 0 {
                self.keys.extend(records(&entry).map(|it| (it.offset.cast_unsigned(), it.key)));
                let rejectable = records(&entry).filter(|it| {
                    it.headers.iter().any(|(_, kind)| kind.as_deref() != Some(KINDS[0]))
                });
                rejectable.for_each(|record| self.follow_rejectable(&record));
            }
        }
        let (batches, mut dead) = (cluster.take_committed(letters), Vec::new());
        for letter in batches.iter().filter(|it| it.meta.offset_span > 0).flat_map(records) {
            let (checks, queue) = (self.checks, numeric_header(&letter, dead_letter::GROUP));
            let offset = numeric_header(&letter, dead_letter::OFFSET);
            let history = self.history(queue, offset);
            history.letters += 1;
            history.may_be_redriven = true;
            dead.push((queue, offset));
            let is_due = history.letters <= history.exhaustions;
            checks.require(Invariant::Q6, is_due, format_args!("{queue}:{offset} has {history:?}"));
        }
        dead
    }

    fn follow_rejectable(&mut self, record: &RecordView) {
        let offset = record.offset.cast_unsigned();
        self.rejectable.insert(offset);
        for (id, filter) in &self.filters {
            if accepts(filter.as_ref(), &KeptRanges::default(), record) {
                self.owed.insert((*id, offset), record.clone());
            }
        }
    }

    /// Returns the offsets that a leader with every committed entry reports as waiting.
    pub(super) fn waiting(&self, id: QueueId) -> Range<u64> {
        let end = self.keys.last_key_value().map_or(0, |(offset, _)| offset + 1);
        self.states.by_id.get(&id).map_or(0, |state| state.first_unfinished()).min(end)..end
    }

    pub(super) fn filter_changed(
        &mut self,
        id: QueueId,
        filter: Option<DeliveryFilter>,
        keeps_waiting: bool,
    ) {
        let state = self.states.by_id.get(&id);
        self.owed.retain(|&(queue, offset), record| {
            let is_kept = keeps_waiting && state.is_none_or(|it| !it.is_finished(offset));
            queue != id || is_kept || accepts(filter.as_ref(), &KeptRanges::default(), record)
        });
        self.filters.insert(id, filter);
    }

    fn follow_entry(&mut self, cluster: &mut Cluster<'_>, stored: &StoredEntry) {
        let entry = QueuesEntry::decode(stored.payload.clone()).expect("the entry is valid");
        let floor = |states: &QueueStates, id: &QueueId| {
            states.by_id.get(id).map_or(0, |it| it.ack_floor())
        };
        let before: Vec<u64> = entry.changes.keys().map(|id| floor(&self.states, id)).collect();
        self.states.apply(entry.clone(), stored.meta.append_time_ms);
        for ((id, change), before) in entry.changes.iter().zip(before) {
            let after = floor(&self.states, id);
            let holds = after >= before || change.seek_offset.is_some();
            self.checks.require(Invariant::Q7, holds, format_args!("{id}: {before} to {after}"));
            if let Some(QueueState { lost, expired, .. }) = self.states.by_id.get(id) {
                let what = format_args!("{id} reports {lost} of {expired} expired messages");
                self.checks.require(Invariant::Q11, lost == expired, what);
            }
            self.follow_change(cluster, *id, change);
        }
    }

    fn follow_change(&mut self, cluster: &mut Cluster<'_>, id: QueueId, change: &QueueChange) {
        let (checks, queue) = (self.checks, self.queues.entry(id).or_default());
        if let Some(to) = change.seek_offset {
            queue.generation += 1;
            queue.compacted = 0;
            let expired = queue.messages.iter().rfind(|(_, it)| it.state == State::Expired);
            let to = to.max(expired.map_or(0, |(offset, _)| offset + 1));
            for offset in self.keys.keys() {
                let history = queue.messages.entry(*offset).or_default();
                history.is_reopened = false;
                history.may_be_redriven &= *offset < to;
                if history.state != State::Expired {
                    history.state = if *offset < to { State::Acknowledged } else { State::Open };
                }
            }
        }
        for failed in &change.failed {
            let history = queue.messages.entry(failed.offset).or_default();
            history.has_failed = true;
            history.is_reopened |= history.is_finished();
            history.may_be_redriven &= !history.is_finished();
            history.state = match failed.state() {
                FailedMessageState::Delayed => State::Open,
                FailedMessageState::DeadLettering => State::DeadLettering,
                FailedMessageState::Stuck => State::Stuck,
            };
            if failed.outage > 0 && failed.outage == failed.failures {
                cluster.count("messages excused for an outage");
                let holds = history.state == State::Open;
                checks.require(Invariant::Q6, holds, format_args!("an outage exhausts {failed:?}"));
            }
            history.exhaustions += u32::from(history.state == State::DeadLettering);
        }
        let completed =
            if change.dead_lettered > 0 { std::mem::take(&mut queue.intent) } else { Vec::new() };
        for offset in &completed {
            queue.messages.entry(*offset).or_default().completions += 1;
        }
        if let Some(route) = &change.route {
            queue.intent.clone_from(&route.intent);
        }
        let finished =
            || OffsetSet::decode(&change.acknowledged).chain(OffsetSet::decode(&change.expired));
        let rejectable = finished().flat_map(|it| self.rejectable.range(it)).count() as u64;
        let lost = OffsetSet::decode(&change.acknowledged).flatten().filter(|offset| {
            (!self.rejectable.contains(offset) || self.owed.contains_key(&(id, *offset)))
                && !self.compacted.contains(offset)
                && queue
                    .messages
                    .get(offset)
                    .is_none_or(|it| it.state == State::Open && !it.is_acknowledgement_requested)
        });
        let holds = change.filtered <= rejectable && lost.count() as u64 <= change.purged;
        checks.require(
            Invariant::Q10,
            holds,
            format_args!("{id} passes over a match in {change:?}"),
        );
        (0..change.filtered).for_each(|_| cluster.count("events filtered"));
        let (mut removed, mut unhandled) = (0, 0_u64);
        for offset in
            OffsetSet::decode(&change.acknowledged).flat_map(|it| self.compacted.range(it))
        {
            let history = queue.messages.entry(*offset).or_default();
            removed += u64::from(!history.is_finished());
            if history.state == State::Open && !history.is_acknowledgement_requested {
                cluster.count("messages compacted");
                unhandled += 1;
            }
        }
        queue.compacted += change.compacted;
        checks.require(
            Invariant::Q8,
            (unhandled.saturating_sub(change.purged + change.filtered)..=removed)
                .contains(&change.compacted),
            format_args!("{id} lost {unhandled} messages to compaction in {change:?}"),
        );
        for (offsets, state) in
            [(&change.expired, State::Expired), (&change.acknowledged, State::Acknowledged)]
        {
            for offset in OffsetSet::decode(offsets).flatten() {
                let history = queue.messages.entry(offset).or_default();
                let is_lost = history.state == State::DeadLettering
                    && !completed.contains(&offset)
                    && !history.is_acknowledgement_requested;
                checks.require(
                    Invariant::Q6,
                    !is_lost,
                    format_args!("{id}:{offset} has no letter"),
                );
                if !history.is_finished() {
                    (history.state, history.finished_at) = (state, Some(cluster.now()));
                }
                if state == State::Expired {
                    cluster.count("messages expired");
                }
            }
        }
    }

    pub(super) fn compacted(&mut self, offsets: Vec<u64>) {
        self.compacted.extend(offsets);
    }

    pub(super) fn acknowledgements_requested(&mut self, queue: QueueId, receipts: &[Receipt]) {
        for receipt in receipts {
            self.history(queue, receipt.offset).is_acknowledgement_requested = true;
        }
    }

    pub(super) fn confirmed(&mut self, leader_epoch: u64, queue: QueueId, receipt: Receipt) {
        self.history(queue, receipt.offset).confirmed = Some((receipt.generation, leader_epoch));
    }

    pub(super) fn redriven(&mut self, leader_epoch: u64, id: QueueId, offset: u64) {
        // A deposed leader's redrive never commits.
        let holds = self.history(id, offset).may_be_redriven || leader_epoch != self.term;
        self.checks.require(Invariant::Q9, holds, format_args!("{id}:{offset} is redriven again"));
    }

    /// Checks the delivery of a message that the queue's filter rejects.
    pub(super) fn check_exempt(&mut self, id: QueueId, offset: u64) {
        let holds = self.history(id, offset).has_failed;
        self.checks.require(Invariant::Q10, holds, format_args!("{id}:{offset} does not match"));
    }

    /// Checks that any later leader would find the locks that a request gets without a commit.
    pub(super) fn check_reserved(&self, leader_epoch: u64, id: QueueId, receipts: &[Receipt]) {
        for Receipt { offset, .. } in receipts.iter().filter(|_| leader_epoch == self.term) {
            let is_stored = self.states.by_id[&id].locks.iter().any(|(at, _)| at == *offset);
            self.checks.require(
                Invariant::Q3,
                is_stored,
                format_args!("{id}:{offset} has no lock"),
            );
        }
    }

    /// Checks a lock at the moment that a leader grants it.
    pub(super) fn delivered(
        &mut self,
        leader_epoch: u64,
        id: QueueId,
        receipt: Receipt,
        log_start: u64,
    ) {
        let Receipt { offset, generation, .. } = receipt;
        // The log's state says nothing about what a leader did just before it learned of a seek.
        let Some(queue) = self.queues.get(&id).filter(|it| it.generation == generation) else {
            return;
        };
        // A deposed leader may deliver until its lease ends, which a worker cannot tell from a
        // delivery that the network has delayed.
        let is_repeated = queue.messages.get(&offset).is_some_and(|history| {
            !history.is_reopened
                && history.confirmed.is_some_and(|it| it.0 == generation && it.1 <= leader_epoch)
        });
        self.checks.require(
            Invariant::Q1,
            !is_repeated,
            format_args!("{id}:{offset} is redelivered"),
        );
        let is_open =
            |it: &u64| queue.messages.get(it).is_none_or(|it| !it.is_finished() && !it.is_reopened);
        let mut earlier = (log_start..offset).filter(|it| {
            self.keys.get(it) == self.keys.get(&offset) && !self.compacted.contains(it)
        });
        let overtaken = earlier.find(is_open).filter(|_| id == KEYED);
        self.checks.require(
            Invariant::Q4,
            overtaken.is_none(),
            format_args!("{offset} overtakes {overtaken:?}"),
        );
    }

    pub(super) fn check_locks(&self, locks: impl Iterator<Item = HeldLock>) {
        let mut holders = BTreeMap::<_, BTreeSet<usize>>::new();
        for HeldLock { queue, offset, client, requested_at, generation } in locks {
            if generation.zip(self.queues.get(&queue)).is_some_and(|(own, it)| own < it.generation)
            {
                continue;
            }
            // A late acknowledgement ends every lock, and an operator may then reopen the message.
            let history = self.queues.get(&queue).and_then(|it| it.messages.get(&offset));
            if history.is_none_or(|it| it.finished_at.is_none_or(|at| at < requested_at)) {
                let clients = holders.entry((queue, offset)).or_default();
                clients.insert(client);
                self.checks.require(
                    Invariant::Q3,
                    clients.len() == 1,
                    format_args!("{clients:?} hold {queue}:{offset}"),
                );
            }
        }
    }

    /// Checks the description, and the number of filtered events, from a leader that has applied every
    /// entry that it has written.
    pub(super) fn check_counts(
        &self,
        leader_epoch: u64,
        id: QueueId,
        described: Option<(v1::QueuePartition, u64)>,
    ) {
        let current = described.zip(self.queues.get(&id)).filter(|_| leader_epoch == self.term);
        let Some((
            (v1::QueuePartition { counts: Some(counts), high_watermark, .. }, filtered),
            queue,
        )) = current
        else {
            return;
        };
        let count = |state| queue.messages.values().filter(|it| it.state == state).count() as u64;
        let stored = [
            count(State::DeadLettering),
            count(State::Stuck),
            count(State::Acknowledged).saturating_sub(queue.compacted),
            count(State::Expired) + queue.compacted,
        ];
        let reported = [counts.dead_lettering, counts.stuck, counts.acknowledged, counts.expired];
        let sum = counts.ready + counts.in_flight + counts.delayed + reported.iter().sum::<u64>();
        // While the relay is stalled, its messages show as stuck.
        let stalled = [0, stored[0] + stored[1], stored[2], stored[3]];
        let agrees = if self.rejectable.is_empty() {
            [stored, stalled].contains(&reported)
        } else {
            // The leader also counts what it has surveyed, which the log does not show yet.
            let is_open = |it: &&u64| queue.messages.get(*it).is_none_or(|it| !it.is_finished());
            let surveyed = self.rejectable.union(&self.compacted).filter(is_open).count() as u64;
            let finished = stored[2] + stored[3];
            (finished..=finished + surveyed).contains(&(reported[2] + reported[3] + filtered))
        };
        let holds = agrees && sum + filtered == high_watermark.cast_unsigned();
        self.checks.require(
            Invariant::Q5,
            holds,
            format_args!("{id} has {counts:?} below {high_watermark}, and the log {stored:?}"),
        );
    }

    /// Describes the work that is left, if any.
    pub(super) fn unfinished(&self) -> Option<String> {
        let mut queues = self.queues.iter().filter(|_| self.checks.includes(Invariant::Q2));
        queues.find_map(|(id, queue)| {
            let is_open = |it: &&u64| queue.messages.get(*it).is_none_or(|it| !it.is_finished());
            let offset = self.keys.keys().find(is_open).or(queue.intent.first())?;
            Some(format!(
                "Q2 is violated: {id}:{offset} is not finished: {:?}",
                queue.messages.get(offset)
            ))
        })
    }

    pub(super) fn check_dead_letters(&self) {
        for (id, queue) in &self.queues {
            for (offset, history) in queue.messages.iter().filter(|it| !queue.intent.contains(it.0))
            {
                let holds = history.letters == history.completions;
                self.checks.require(
                    Invariant::Q6,
                    holds,
                    format_args!("{id}:{offset} has {history:?}"),
                );
            }
        }
    }

    pub(super) fn check_replica(&self, node: u64, states: &QueueStates) {
        self.checks.require(
            Invariant::Replicas,
            *states == self.states,
            format_args!("{node} has {states:?}"),
        );
    }
}
