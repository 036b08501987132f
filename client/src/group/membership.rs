//! What a member owns, shared by the service's end, the events in handlers' hands, and the session with the coordinator.
//!
//! Owns: when a partition's events may be handed out, and what may be committed and released. Never: waits, or talks to brokers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

use highwater_proto::v1;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

use super::tracker::Tracker;
use crate::breaker::BreakerState;
use crate::consumer::queue::{Account, Order, Place, Places, Seek};
use crate::env::NEVER;
use crate::error::ConsumeError;
use crate::types::Start;

/// A partition that this member owns.
#[derive(Debug)]
struct Held {
    /// Nothing else that this member ever holds has the same: a partition of another cluster may have the same epoch.
    id: u64,
    epoch: u64,
    /// Of the topic that it belongs to; none if the coordinator did not say.
    topic_id: Option<Arc<str>>,
    /// Distinguishes what was asked for before the reading was begun anew.
    generation: u64,
    /// Events may be handed out.
    is_open: bool,
    /// Where to begin if nothing was handed out yet.
    start: Start,
    tracker: Tracker,
    /// What was sent to the coordinator.
    sent: Option<i64>,
}

impl Held {
    /// It is asked back, and its events are in nobody's hands.
    fn is_idle(&self) -> bool {
        !self.is_open && self.tracker.out() == 0
    }
}

#[derive(Debug, Default)]
struct State {
    held: BTreeMap<u32, Held>,
    /// Epochs at which partitions were released: what is still said of those is old. In another cluster epochs begin anew.
    released: BTreeMap<u32, u64>,
    /// What the coordinator still counts as this member's after that: the release may have been lost with the coordinator before.
    unheard: BTreeMap<u32, u64>,
    generations: u64,
    /// Events that trackers remember, in all.
    undone: usize,
    /// Counts what shows that the service is at work.
    progress: u64,
    /// What is given event by event, see [`Run`].
    run: Option<HandedOut>,
    extend_ms: u32,
    /// The service said that it never counts as stuck.
    is_never_stuck: bool,
    troubles: VecDeque<ConsumeError>,
    has_ended: bool,
    waker: Option<Waker>,
}

impl State {
    /// A partition is not this member's any more.
    fn let_go(&mut self, partition: u32) {
        if let Some(held) = self.held.remove(&partition) {
            self.undone -= held.tracker.undone();
        }
    }

    /// Tells a partition's tracker something, if this member still has the partition at this epoch. True if the partition is free to
    /// release now.
    fn track(&mut self, it: HandedOut, tell: impl FnOnce(&mut Tracker)) -> bool {
        let held = self.held.get_mut(&it.partition).filter(|held| held.id == it.held);
        let Some(held) = held else { return false };
        self.undone -= held.tracker.undone();
        tell(&mut held.tracker);
        self.undone += held.tracker.undone();
        held.is_idle()
    }

    /// What the service is to be given; it is woken when there is something else.
    fn next(&mut self, unacked_events_max: usize, waker: &Waker) -> Next {
        if let Some(trouble) = self.troubles.pop_front() {
            return Next::Trouble(trouble);
        }
        if self.has_ended {
            return Next::End;
        }
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            self.waker = Some(waker.clone());
        }
        if self.undone < unacked_events_max { Next::Event } else { Next::Later }
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// Events of one partition that are given one after the other, each done when the next is asked for. To the tracker they are one
/// thing, which is out: what a lock would cost for each is more than all else that is done for one.
#[derive(Debug)]
struct Run {
    /// The offset of the last one given: all before are done.
    last: AtomicI64,
    /// The service said that this one is done too, though it has not asked for the next yet.
    settled: AtomicI64,
    /// There is none, or something else has to be looked at before it goes on.
    is_over: AtomicBool,
}

impl Run {
    /// Behind the last event that is done.
    fn done_to(&self) -> i64 {
        let last = self.last.load(SeqCst);
        if self.settled.load(SeqCst) == last { last + 1 } else { last }
    }
}

/// See the module.
///
/// Invariant: an event is handed out only while its partition is owned and not asked back; what was released is not committed
/// afterwards.
#[derive(Debug)]
pub(crate) struct Membership {
    topic: Arc<str>,
    /// Where partitions without progress begin.
    start: Start,
    /// Most events that are not done, or wait for one that is not.
    unacked_events_max: usize,
    state: Mutex<State>,
    run: Run,
    /// The session knows that there is something to commit, and will look when its interval is over.
    is_told: AtomicBool,
    orders: mpsc::UnboundedSender<Order>,
    places: Places,
    account: Arc<Account>,
    /// While it is not closed, nothing is taken on purpose.
    breaker: OnceLock<watch::Receiver<BreakerState>>,
    /// Something became done, or free to release.
    pub(super) changed: Notify,
}

/// What a service is to be given.
#[derive(Debug)]
pub(super) enum Next {
    /// An event, when there is one.
    Event,
    /// What it has to be told.
    Trouble(ConsumeError),
    /// As many events as may be are in its hands, or wait for one that is.
    Later,
    /// Nothing follows any more.
    End,
}

/// Events of one partition that arrived together, or one of them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrived {
    pub(super) partition: u32,
    /// Of the reading of the partition that they came by.
    pub(super) generation: u64,
    /// Offsets.
    pub(super) first: i64,
    pub(super) last: i64,
    pub(super) events: usize,
}

/// What was handed out together: an event or a batch, by the offset of the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HandedOut {
    pub(super) partition: u32,
    /// By which holding of the partition.
    pub(super) held: u64,
    pub(super) first: i64,
}

/// A commit to be sent.
pub(super) type Offsets = Vec<v1::OwnedOffset>;

impl Membership {
    pub(super) fn new(
        topic: Arc<str>,
        start: Start,
        unacked_events_max: usize,
        orders: mpsc::UnboundedSender<Order>,
        places: Places,
        account: Arc<Account>,
    ) -> Self {
        let (state, is_told, breaker, changed) = Default::default();
        let run = Run {
            last: AtomicI64::new(0),
            settled: AtomicI64::new(-1),
            is_over: AtomicBool::new(true),
        };
        Self {
            topic,
            start,
            unacked_events_max,
            state,
            run,
            is_told,
            orders,
            places,
            account,
            breaker,
            changed,
        }
    }

    /// Takes in what the coordinator says this member owns.
    pub(super) fn assigned(&self, assigned: &[v1::AssignedPartition]) {
        let ours = assigned.iter().filter(|it| it.topic == *self.topic);
        let now: BTreeMap<u32, &v1::AssignedPartition> =
            ours.map(|it| (it.partition, it)).collect();
        let mut state = self.state.lock();
        self.run.is_over.store(true, SeqCst);
        let run = state.run;
        state.unheard.clear();
        // Another topic id is another partition, whatever its epoch.
        let is_lost = |partition: &u32, held: &Held| {
            now.get(partition).is_none_or(|it| {
                it.epoch != held.epoch
                    || (!it.topic_id.is_empty()
                        && held.topic_id.as_deref().is_some_and(|id| id != it.topic_id))
            })
        };
        let lost = state.held.iter().filter(|(partition, held)| is_lost(partition, held));
        let lost: Vec<u32> = lost.map(|(partition, _)| *partition).collect();
        for partition in lost {
            state.let_go(partition);
            self.stop(partition);
        }
        for (partition, it) in now {
            if state.released.get(&partition).is_some_and(|epoch| *epoch >= it.epoch) {
                // Most often the release is on its way, and saying it twice does no harm. Were it lost and not said again, nobody
                // would read the partition for as long as this member lives.
                state.unheard.insert(partition, it.epoch);
                continue;
            }
            state.generations += 1;
            let generation = state.generations;
            let held = state.held.entry(partition).or_insert_with(|| Held {
                id: generation,
                epoch: it.epoch,
                topic_id: (!it.topic_id.is_empty()).then(|| Arc::from(&*it.topic_id)),
                generation,
                is_open: false,
                start: it.committed_offset.map_or(self.start, Start::Offset),
                tracker: Tracker::default(),
                sent: it.committed_offset,
            });
            if held.is_open && it.is_wanted_back {
                held.is_open = false;
                self.stop(partition);
            } else if !held.is_open && !it.is_wanted_back {
                held.is_open = true;
                held.generation = generation;
                let run = run.filter(|run| (run.partition, run.held) == (partition, held.id));
                let behind_run = run.map(|_| self.run.last.load(SeqCst) + 1);
                let position = behind_run.or(held.tracker.position());
                let start = position.map_or(held.start, Start::Offset);
                self.begin(partition, held.topic_id.clone(), start, generation);
            }
        }
        // What was taken away left room.
        state.wake();
        drop(state);
        self.changed.notify_one();
    }

    /// Everything is lost: this member does not count as one any more.
    pub(super) fn lost(&self) {
        self.assigned(&[]);
    }

    /// The coordinator belongs to another cluster: nothing that is remembered of partitions holds there.
    pub(super) fn begin_elsewhere(&self) {
        self.lost();
        self.state.lock().released.clear();
    }

    fn begin(&self, partition: u32, topic_id: Option<Arc<str>>, to: Start, generation: u64) {
        let position = match to {
            Start::Offset(offset) => Some(offset),
            Start::Earliest | Start::Latest | Start::Timestamp(_) => None,
        };
        let place = Place { position, generation, ..Place::default() };
        self.places.lock().insert(partition, place);
        // The driver lives as long as the service's end.
        _ = self.orders.send(Order::Seek(Seek { partition, to, generation, topic_id }));
    }

    fn stop(&self, partition: u32) {
        self.places.lock().remove(&partition);
        _ = self.orders.send(Order::Stop(partition));
    }

    /// Begins a partition anew at its first event: where the group had come to is not in the log any more.
    pub(super) fn begin_anew(&self, partition: u32) {
        self.restart(partition, |_| Start::Earliest);
    }

    /// Restarts a truncated partition at `truncated_to`, or at an earlier event that is not done.
    pub(super) fn rewind(&self, partition: u32, truncated_to: i64) {
        self.restart(partition, |held| {
            Start::Offset(held.tracker.committable().unwrap_or(i64::MAX).min(truncated_to))
        });
    }

    fn restart(&self, partition: u32, start: impl FnOnce(&Held) -> Start) {
        let mut state = self.state.lock();
        state.generations += 1;
        let generation = state.generations;
        let Some(held) = state.held.get_mut(&partition).filter(|held| held.is_open) else { return };
        let start = start(held);
        // Offsets may come again, so acknowledgements of earlier events must not count for them.
        (held.id, held.generation, held.start) = (generation, generation, start);
        let forgotten = std::mem::take(&mut held.tracker).undone();
        let topic_id = held.topic_id.clone();
        state.undone -= forgotten;
        self.stop(partition);
        self.begin(partition, topic_id, start, generation);
    }

    /// What the service is to be given; `done` is what it had last, if that is done with it. It is woken when there is something else.
    pub(super) fn next(&self, done: Option<HandedOut>, waker: &Waker) -> Next {
        let mut state = self.state.lock();
        let is_news = done.is_some_and(|done| self.note_done(&mut state, done));
        let next = state.next(self.unacked_events_max, waker);
        drop(state);
        self.tell_session(is_news);
        next
    }

    /// Hands out what arrived, if it may be. It may begin a run.
    pub(super) fn hand_out(&self, arrived: Arrived, begins_run: bool) -> Option<HandedOut> {
        let Arrived { partition, generation, first, last, events } = arrived;
        let mut state = self.state.lock();
        let held = state.held.get_mut(&partition)?;
        if !held.is_open || held.generation != generation {
            return None;
        }
        let it = HandedOut { partition, held: held.id, first };
        state.track(it, |tracker| tracker.handed_out(first, last, events));
        state.progress += 1;
        if begins_run {
            state.run = Some(it);
            self.run.settled.store(-1, SeqCst);
            self.run.last.store(last, SeqCst);
            self.run.is_over.store(false, SeqCst);
        }
        Some(it)
    }

    /// Whether the next event of the run may be given without a look at anything else.
    pub(super) fn goes_on(&self) -> bool {
        !self.run.is_over.load(SeqCst)
    }

    /// The run goes on with this event.
    pub(super) fn gave(&self, offset: i64) {
        self.run.last.store(offset, SeqCst);
        if !self.is_told.load(SeqCst) {
            self.tell_session(self.is_first_news());
        }
    }

    /// An event is done.
    pub(super) fn done(&self, it: HandedOut) {
        let mut state = self.state.lock();
        let was_full = state.undone >= self.unacked_events_max;
        let is_news = self.note_done(&mut state, it);
        if was_full && state.undone < self.unacked_events_max {
            state.wake();
        }
        drop(state);
        self.tell_session(is_news);
    }

    /// The service is done with what it had last, though it has not asked for the next yet.
    pub(super) fn settle(&self, it: HandedOut) {
        let state = self.state.lock();
        if state.run == Some(it) {
            self.run.settled.store(self.run.last.load(SeqCst), SeqCst);
            return;
        }
        drop(state);
        self.done(it);
    }

    /// The id of the topic that something was handed out of, if the coordinator said it and this member still has the partition.
    pub(super) fn topic_id(&self, it: HandedOut) -> Option<Arc<str>> {
        let state = self.state.lock();
        state.held.get(&it.partition).filter(|held| held.id == it.held)?.topic_id.clone()
    }

    /// Whether this member still has what something was handed out of.
    pub(super) fn is_held(&self, it: HandedOut) -> bool {
        self.state.lock().held.get(&it.partition).is_some_and(|held| held.id == it.held)
    }

    /// An event was dropped without a word.
    pub(super) fn dropped(&self, it: HandedOut) {
        let mut state = self.state.lock();
        let is_free = state.track(it, |tracker| tracker.dropped(it.first));
        let is_news = is_free | self.is_first_news();
        drop(state);
        self.tell_session(is_news);
    }

    /// Something is done, a run as a whole; true if the session has to be told.
    fn note_done(&self, state: &mut State, it: HandedOut) -> bool {
        let run = state.run.take_if(|run| *run == it);
        let last = run.map(|_| self.run.last.load(SeqCst));
        if last.is_some() {
            self.run.is_over.store(true, SeqCst);
        }
        state.progress += 1 + last.map_or(0, |last| last.abs_diff(it.first));
        let is_free = state.track(it, |tracker| {
            if let Some(last) = last {
                tracker.grown(it.first, last);
            }
            tracker.done(it.first);
        });
        is_free | self.is_first_news()
    }

    /// Whether this is the first news since the session looked.
    fn is_first_news(&self) -> bool {
        !self.is_told.swap(true, SeqCst)
    }

    /// Not with every event: to wake a task costs more than all else that is done for one here.
    fn tell_session(&self, is_news: bool) {
        if is_news {
            self.changed.notify_one();
        }
    }

    /// Progress that was not sent yet.
    pub(super) fn take_commit(&self) -> Offsets {
        let mut state = self.state.lock();
        // Before the look at the run: what is given after it is news again.
        self.is_told.store(false, SeqCst);
        let mut offsets = Vec::new();
        let State { held, run, .. } = &mut *state;
        for (partition, held) in held {
            let Some(offset) = held.tracker.committable() else { continue };
            let is_run =
                *run == Some(HandedOut { partition: *partition, held: held.id, first: offset });
            let offset = if is_run { self.run.done_to() } else { offset };
            if held.sent.is_some_and(|sent| sent >= offset) {
                continue;
            }
            held.sent = Some(offset);
            let partition = Some(self.owned(*partition, held.epoch));
            offsets.push(v1::OwnedOffset { partition, offset, metadata: String::new() });
        }
        offsets
    }

    /// What was sent may not have arrived: it will be sent again.
    pub(super) fn forget_sent(&self) {
        for held in self.state.lock().held.values_mut() {
            held.sent = None;
        }
        // Also if nothing else becomes done.
        self.changed.notify_one();
    }

    /// Partitions that are asked back and whose events are in nobody's hands: they are released from here on. With them those whose
    /// release the coordinator has not heard of.
    pub(super) fn take_released(&self) -> Vec<v1::OwnedPartition> {
        let mut state = self.state.lock();
        // What became done since the last commit is committed first.
        let is_free = |held: &Held| {
            held.is_idle() && held.tracker.committable().is_none_or(|it| held.sent >= Some(it))
        };
        let free = state.held.iter().filter(|(_, held)| is_free(held));
        let free: Vec<(u32, u64)> =
            free.map(|(partition, held)| (*partition, held.epoch)).collect();
        for (partition, epoch) in &free {
            state.let_go(*partition);
            state.released.insert(*partition, *epoch);
        }
        let unheard = std::mem::take(&mut state.unheard);
        let all = free.into_iter().chain(unheard);
        all.map(|(partition, epoch)| self.owned(partition, epoch)).collect()
    }

    /// Whether some partition is asked back and could be released now.
    pub(super) fn can_release(&self) -> bool {
        let state = self.state.lock();
        !state.unheard.is_empty() || state.held.values().any(Held::is_idle)
    }

    /// No event is handed out any more.
    pub(super) fn shut(&self) {
        let mut state = self.state.lock();
        self.run.is_over.store(true, SeqCst);
        for (partition, held) in &mut state.held {
            if std::mem::take(&mut held.is_open) {
                self.stop(*partition);
            }
        }
    }

    fn owned(&self, partition: u32, epoch: u64) -> v1::OwnedPartition {
        v1::OwnedPartition { topic: self.topic.to_string(), partition, epoch }
    }

    /// The partitions whose events this member is given.
    pub(super) fn partitions(&self) -> Vec<u32> {
        let state = self.state.lock();
        state
            .held
            .iter()
            .filter(|(_, held)| held.is_open)
            .map(|(partition, _)| *partition)
            .collect()
    }

    /// What shows that the service is at work: a count that grows, and whether it has nothing to do.
    pub(super) fn progress(&self) -> (u64, bool) {
        let state = self.state.lock();
        let is_handling = state.held.values().any(|held| held.tracker.out() > 0);
        let of_run = state.run.map_or(0, |run| self.run.last.load(SeqCst).abs_diff(run.first));
        let is_idle = !is_handling && !self.account.is_holding();
        (state.progress + of_run, is_idle || state.is_never_stuck)
    }

    /// The service takes nothing while this breaker is not closed: its partitions are paused then.
    pub(super) fn pauses_with(&self, breaker: watch::Receiver<BreakerState>) {
        // A member has one breaker at the most.
        _ = self.breaker.set(breaker);
    }

    fn is_paused(&self) -> bool {
        self.breaker.get().is_some_and(|breaker| *breaker.borrow() != BreakerState::Closed)
    }

    /// The handler needs so much longer; for ever, if it is as long as that.
    pub(super) fn extend(&self, time: Duration) {
        let mut state = self.state.lock();
        state.is_never_stuck |= time >= NEVER;
        state.extend_ms = state.extend_ms.max(u32::try_from(time.as_millis()).unwrap_or(u32::MAX));
        drop(state);
        self.changed.notify_one();
    }

    /// Whether the coordinator has to be told of more time.
    pub(super) fn is_extended(&self) -> bool {
        self.state.lock().extend_ms > 0
    }

    pub(super) fn take_extension(&self) -> u32 {
        std::mem::take(&mut self.state.lock().extend_ms)
    }

    /// What this member says of its partitions.
    pub(super) fn reports(&self) -> Vec<v1::PartitionReport> {
        use v1::MemberActivity as Activity;
        let state = self.state.lock();
        let places = self.places.lock();
        let (holds, is_paused) = (self.account.is_holding(), self.is_paused());
        let report = |partition: &u32| {
            let place = places.get(partition).copied().unwrap_or_default();
            let activity = match (place.position, place.high_watermark) {
                _ if place.ended => Activity::RetentionPassed,
                _ if is_paused => Activity::Paused,
                (_, None) => Activity::NoLeader,
                (Some(position), Some(high_watermark)) if position >= high_watermark => {
                    Activity::CaughtUp
                }
                _ if holds => Activity::OutOfCredit,
                _ => Activity::Reading,
            };
            let (topic, partition) = (self.topic.to_string(), *partition);
            v1::PartitionReport { topic, partition, activity: activity.into() }
        };
        state.held.keys().map(report).collect()
    }

    /// Tells the service about something.
    pub(super) fn tell(&self, trouble: ConsumeError) {
        let mut state = self.state.lock();
        // A service that does not listen is told the latest.
        state.troubles.truncate(TROUBLES_MAX - 1);
        state.troubles.push_back(trouble);
        self.run.is_over.store(true, SeqCst);
        state.wake();
    }

    /// Nothing follows any more.
    pub(super) fn end(&self) {
        let mut state = self.state.lock();
        state.has_ended = true;
        self.run.is_over.store(true, SeqCst);
        state.wake();
    }
}

/// Things that a service has to be told and did not listen to.
const TROUBLES_MAX: usize = 16;

#[cfg(test)]
mod tests;
