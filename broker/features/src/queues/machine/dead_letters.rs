//! Moves exhausted messages to the dead-letter topic, exactly once, through the relay.
//!
//! The machine hands out one [`RelayStep`] at a time for each queue. The caller performs its I/O,
//! and returns a [`RelayResult`].

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use highwater_wire::internal::{
    DeadLetterRoute, FailedMessage, FailedMessageState, RedrivenLetters,
};

use super::queue::Queue;
use super::settle::REASON_BYTES_MAX;
use crate::cluster::{GroupId, QueueId};
use crate::relay::{self, Progress, Relay, Route};
use crate::replica::OffsetSet;
use crate::replica::queue_limits::LETTERS_PER_INTENT_MAX;

/// The backoff after a step failed on this node.
const STEP_BACKOFF: Duration = Duration::from_millis(200);
/// A pause of the relay ends by itself after this long, in case its request was cancelled.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A queue's relay. It has at most one target at a time.
#[derive(Debug, Default)]
pub(super) struct DeadLetters {
    /// The messages that are stored as dead-lettering, and whose state is not changing.
    pub(super) waiting: BTreeSet<u64>,
    pub(super) relay: Relay<u64>,
    /// The target existed at this index of the metadata.
    metadata_index: u64,
    is_step_running: bool,
    not_before: Duration,
    paused_until: Duration,
}

/// The I/O that the relay needs next.
#[derive(Debug)]
pub(in crate::queues) enum RelayStep {
    /// Find the target, and check which of these messages it accepts.
    Prepare(Vec<u64>),
    /// Send one batch, with a record for each letter.
    Send { target: GroupId, metadata_index: u64, route: Route<u64>, letters: Vec<Letter> },
}

/// What a dead letter says about its message.
#[derive(Debug)]
pub(in crate::queues) struct Letter {
    pub(in crate::queues) offset: u64,
    pub(in crate::queues) deliveries: u32,
    pub(in crate::queues) reason: String,
}

/// The messages that a target accepts.
#[derive(Debug)]
pub(in crate::queues) struct Intent {
    pub(in crate::queues) target: GroupId,
    pub(in crate::queues) metadata_index: u64,
    /// That of the current route if the target is the same, and else a new one.
    pub(in crate::queues) producer_id: i64,
    pub(in crate::queues) offsets: Vec<u64>,
}

/// The result of a [`RelayStep`].
#[derive(Debug)]
pub(in crate::queues) enum RelayResult {
    /// `rejected` has the messages that no topic accepts, and why.
    Prepared {
        intent: Option<Intent>,
        rejected: Vec<(u64, String)>,
    },
    /// A permission is missing to copy these messages.
    Denied {
        offsets: Vec<u64>,
        why: String,
    },
    Sent(relay::Outcome),
    TargetDeleted,
    /// The step should be repeated later.
    Failed,
}

impl DeadLetters {
    pub(super) fn restore(stored: Option<&DeadLetterRoute>) -> Self {
        let mut restored = Self::default();
        if let Some(stored) = stored {
            let DeadLetterRoute { producer_id, first_sequence, .. } = *stored;
            let route = Route { producer_id, first_sequence, intent: stored.intent.clone() };
            restored.relay.restore(stored.target_group, route);
            restored.metadata_index = stored.metadata_index;
        }
        restored
    }

    fn to_proto(&self) -> DeadLetterRoute {
        let stored = |(target_group, route): (GroupId, &Route<u64>)| DeadLetterRoute {
            target_group,
            metadata_index: self.metadata_index,
            producer_id: route.producer_id,
            first_sequence: route.first_sequence,
            intent: route.intent.clone(),
        };
        self.relay.routes().next().map(stored).unwrap_or_default()
    }
}

impl Queue {
    pub(in crate::queues) fn id(&self) -> QueueId {
        self.id
    }

    /// Returns the relay's target and producer ID, if it has any.
    pub(in crate::queues) fn relay_route(&self) -> Option<(GroupId, i64)> {
        self.dead_letters.relay.routes().next().map(|(target, route)| (target, route.producer_id))
    }

    /// Returns the Raft group of the partition that holds the queue's letters.
    pub(in crate::queues) fn letter_group(&self) -> Option<GroupId> {
        let closed = self.redriven().map(|it| it.group).filter(|group| *group != 0);
        self.relay_route().map(|(target, _)| target).or(closed)
    }

    /// Makes `group` that partition, while no letter is in flight. Its letters before `start` are
    /// an earlier queue's. Without a start, an unknown number of them is this queue's.
    pub(in crate::queues) fn begin_letters(&mut self, group: GroupId, start: Option<u64>) {
        if self.letter_group() == Some(group) {
            return;
        }
        debug_assert!(self.letters_in_flight().is_empty(), "the target changes during an intent");
        self.dead_letters.relay = Relay::default();
        self.store_route();
        let offsets = OffsetSet::from(0..start.unwrap_or(0)).encode();
        let closed_count = start.and(self.closed_count());
        self.set_redriven(RedrivenLetters { group, offsets, closed_count });
    }

    /// Reopens the offsets from `end` on in the dead-letter partition `group`, which a recovery has
    /// truncated. New letters get those offsets.
    pub(in crate::queues) fn forget_letters_from(&mut self, group: GroupId, end: u64) {
        let Some(stored) = self.redriven().filter(|it| it.group == group).cloned() else { return };
        let mut closed: OffsetSet = OffsetSet::decode(&stored.offsets).collect();
        if closed.end() > end {
            closed.remove(end..closed.end());
            self.set_redriven(RedrivenLetters { offsets: closed.encode(), ..stored });
        }
    }

    pub(super) fn closed_count(&self) -> Option<i64> {
        self.redriven().map_or(Some(0), |it| it.closed_count)
    }

    /// Returns the number of letters that are known to have arrived.
    pub(in crate::queues) fn letters_written(&self) -> u64 {
        self.state.dead_lettered + self.writing.dead_lettered + self.pending.dead_lettered
    }

    /// Returns the messages whose letters may or may not have arrived.
    pub(super) fn letters_in_flight(&self) -> &[u64] {
        self.dead_letters.relay.routes().next().map_or(&[], |(_, route)| &route.intent)
    }

    /// Returns false if none of the messages has a letter that is waiting or in flight.
    pub(in crate::queues) fn may_have_letters(&self, offsets: &OffsetSet) -> bool {
        let has_finished = |range: Range<u64>| {
            let mut unfinished = self.state.unfinished(range.clone());
            self.pending.remove_from(&mut unfinished);
            self.writing.remove_from(&mut unfinished);
            unfinished.len() < range.end - range.start
        };
        self.letters_in_flight().iter().any(|offset| offsets.contains(*offset))
            || (self.letter_group().is_some() && offsets.ranges().any(has_finished))
    }

    /// Postpones new letters. Returns [`Self::letters_written`] if none is in flight.
    pub(in crate::queues) fn pause_relay(&mut self) -> Option<u64> {
        self.dead_letters.paused_until = self.now() + PAUSE_MAX;
        self.letters_in_flight().is_empty().then(|| self.letters_written())
    }

    pub(in crate::queues) fn resume_relay(&mut self) {
        self.dead_letters.paused_until = Duration::ZERO;
    }

    pub(super) fn next_relay_step_at(&self) -> Option<Duration> {
        let letters = &self.dead_letters;
        if letters.is_step_running || self.context.is_handed_off || self.is_moving() {
            return None;
        }
        match letters.relay.unsent().next() {
            // Only a committed intent may be sent.
            Some(_) if self.pending.route.is_some() || self.writing.route.is_some() => None,
            Some((_, _, at)) => Some(at.max(letters.not_before)),
            None => (!letters.waiting.is_empty())
                .then_some(letters.not_before.max(letters.paused_until)),
        }
    }

    pub(in crate::queues) fn take_relay_step(&mut self) -> Option<RelayStep> {
        self.next_relay_step_at().filter(|at| *at <= self.now())?;
        self.dead_letters.is_step_running = true;
        let unsent = self.dead_letters.relay.unsent().next();
        let Some((target, route)) = unsent.map(|(target, route, _)| (target, route.clone())) else {
            let waiting = self.dead_letters.waiting.iter().copied();
            return Some(RelayStep::Prepare(waiting.take(LETTERS_PER_INTENT_MAX).collect()));
        };
        debug_assert!(
            self.state.route.as_ref().is_some_and(|stored| stored.intent == route.intent),
            "an intent is sent before it is committed"
        );
        self.dead_letters.relay.start_attempt(target);
        let letter = |&offset| Letter {
            offset,
            deliveries: self.failures(offset),
            reason: self.reason(offset).to_owned(),
        };
        let letters = route.intent.iter().map(letter).collect();
        let metadata_index = self.dead_letters.metadata_index;
        Some(RelayStep::Send { target, metadata_index, route, letters })
    }

    pub(in crate::queues) fn finish_relay_step(&mut self, result: RelayResult) {
        debug_assert!(self.dead_letters.is_step_running, "a result without a step");
        self.dead_letters.is_step_running = false;
        match result {
            RelayResult::Prepared { intent, rejected } => {
                rejected.into_iter().for_each(|(offset, why)| self.leave_stuck(offset, &why));
                if let Some(intent) = intent {
                    self.begin_intent(intent);
                }
            }
            RelayResult::Denied { offsets, why } => {
                offsets.into_iter().for_each(|offset| self.leave_stuck(offset, &why));
            }
            RelayResult::Sent(outcome) => self.finish_attempt(outcome),
            RelayResult::TargetDeleted => {
                self.dead_letters.relay = Relay::default();
                self.store_route();
            }
            RelayResult::Failed => {
                self.dead_letters.not_before = self.now() + STEP_BACKOFF;
                // Only a step that sends has an intent.
                if self.relay_route().is_some_and(|(it, _)| !self.dead_letters.relay.is_idle(it)) {
                    self.finish_attempt(relay::Outcome::Unavailable);
                }
            }
        }
    }

    fn begin_intent(&mut self, intent: Intent) {
        let Intent { target, metadata_index, producer_id, mut offsets } = intent;
        debug_assert!(self.letters_in_flight().is_empty(), "an intent replaces another");
        debug_assert!(offsets.len() <= LETTERS_PER_INTENT_MAX);
        let letters = &mut self.dead_letters;
        offsets.retain(|offset| letters.waiting.contains(offset));
        if offsets.is_empty() {
            return;
        }
        if letters.relay.route(target).is_none() {
            (letters.relay, letters.metadata_index) = (Relay::default(), metadata_index);
        }
        letters.relay.begin(target, producer_id, offsets);
        self.store_route();
    }

    fn finish_attempt(&mut self, outcome: relay::Outcome) {
        let Some((target, _)) = self.relay_route() else { return };
        let now = self.now();
        match self.dead_letters.relay.finish_attempt(now, target, outcome) {
            Progress::Unchanged => return,
            Progress::Renumbered => {}
            Progress::Delivered(offsets) => {
                self.pending.dead_lettered += offsets.len() as u64;
                // A seek or a late acknowledgement may have changed a message in the meantime.
                for offset in offsets {
                    if self.dead_letters.waiting.contains(&offset) {
                        self.acknowledge(offset);
                    }
                }
            }
        }
        self.store_route();
    }

    fn store_route(&mut self) {
        self.pending.route = Some(self.dead_letters.to_proto());
    }

    /// Handles a message that no dead-letter topic accepts.
    fn leave_stuck(&mut self, offset: u64, why: &str) {
        let is_waiting = self.dead_letters.waiting.contains(&offset);
        let Some(failed) = self.failure(offset).filter(|_| is_waiting) else { return };
        let stuck = FailedMessage { state: FailedMessageState::Stuck.into(), ..failed.clone() };
        let (earlier, note) = (self.reason(offset), format!(" (not dead-lettered: {why})"));
        // A worker's long reason must not displace the note.
        let room = REASON_BYTES_MAX.saturating_sub(note.len());
        let reason = [&earlier[..earlier.floor_char_boundary(room)], &note].concat();
        self.store_failure(stuck, reason.trim_start());
    }
}
