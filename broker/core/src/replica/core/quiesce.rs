//! Puts idle groups to sleep: neither the leader nor its followers tick or send messages.
//!
//! A leader that has been idle for a while, and whose followers have caught up, sends them a sleep
//! request. Once all agree, it sleeps too. Any other input wakes a replica: a proposal, a message,
//! or a change in the liveness of a member's node.
//!
//! Sleep is not a Raft state. The replica only stops ticking, and neither votes nor acknowledges
//! anything new. Waking too often is therefore cheap, and only waking too late is harmful. Three
//! independent events wake a follower whose leader has failed:
//! - The leader's node is unreachable for an election timeout. Nodes send one heartbeat for all
//!   their groups.
//! - The connection to that node breaks.
//! - The leader does not renew its sleep request in time.
//!
//! This resembles CockroachDB's quiescence and TiKV's hibernating regions. The driver keeps the
//! time with a [`WakeTimer`] and calls [`Core::sleep_expired`].

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::internal::{Quiesce, QuiesceKind};
use raft::StateRole;

use super::{Core, Effects};

/// Interval at which a sleeping leader renews its request, in election timeouts. This lets the
/// leader detect a lost follower, and followers a lost leader.
const RENEWAL_TIMEOUTS: u64 = 20;
/// Number of renewal intervals after which a follower wakes up.
const FOLLOWER_RENEWALS_MAX: u64 = 3;
/// Cap on the backoff exponent. The required idle time doubles whenever followers do not agree in
/// time, because retries from thousands of groups would keep an overloaded machine overloaded.
const FAILURES_MAX: u32 = 4;
/// Election timeouts after which a voter that does not respond counts as absent.
const SILENCE_TIMEOUTS: u64 = 3;

/// Whether a replica sleeps.
#[derive(Debug, Default)]
pub(super) enum SleepState {
    /// The replica ticks normally.
    #[default]
    Awake,
    /// A leader that is waiting for followers to agree. `absent` followers got no request because
    /// their nodes are unreachable, or they are silent.
    AwaitingFollowers { waiting: BTreeSet<u64>, absent: BTreeSet<u64>, ticks_left: u64 },
    /// A sleeping leader.
    SleepingLeader { absent: BTreeSet<u64> },
    /// A sleeping follower.
    SleepingFollower,
}

/// Role, term, leader, last index and commit index. A group is idle while these do not change.
type IdleFingerprint = (StateRole, u64, u64, u64, u64);

/// A replica's sleep state and idle time.
#[derive(Debug, Default)]
pub(super) struct Quiescence {
    pub(super) state: SleepState,
    /// Idle ticks after which the replica may sleep. 0 disables sleeping.
    sleep_after_ticks: u32,
    idle_ticks: u32,
    fingerprint: IdleFingerprint,
    /// Consecutive sleep requests that timed out.
    failures: u32,
    /// The number of times that the replica has fallen asleep or renewed its sleep.
    sleeps: u64,
    /// The number of the current sleep request, so that stale agreements are ignored.
    round: u64,
    /// On a leader, the ticks for which each voter has not been active.
    silent_ticks: BTreeMap<u64, u64>,
}

/// The tick at which the driver must next check a sleeping replica.
#[derive(Debug, Default)]
pub(crate) struct WakeTimer(Option<Deadline>);

#[derive(Debug)]
struct Deadline {
    /// The value of `Quiescence::sleeps` when the timer was set.
    sleep: u64,
    tick: u64,
}

impl WakeTimer {
    /// Updates the timer at tick `now`. Returns the new deadline if the replica has fallen asleep
    /// or renewed its sleep since the last call.
    pub(crate) fn update(&mut self, core: &Core, now: u64) -> Option<u64> {
        let sleeps = core.quiescence.sleeps;
        if !core.is_asleep() {
            self.0 = None;
        } else if self.0.as_ref().is_none_or(|deadline| deadline.sleep != sleeps) {
            let tick = now + core.sleep_ticks();
            self.0 = Some(Deadline { sleep: sleeps, tick });
            return Some(tick);
        }
        None
    }

    /// Returns whether the deadline has passed.
    pub(crate) fn has_expired(&self, now: u64) -> bool {
        self.0.as_ref().is_some_and(|deadline| deadline.tick <= now)
    }
}

impl Quiescence {
    pub(super) fn new(sleep_after_ticks: u32) -> Self {
        Self { sleep_after_ticks, ..Self::default() }
    }
}

impl Core {
    /// Returns whether the replica is asleep, in which case it needs no ticks until its
    /// [`WakeTimer`] expires.
    pub(crate) fn is_asleep(&self) -> bool {
        matches!(
            self.quiescence.state,
            SleepState::SleepingLeader { .. } | SleepState::SleepingFollower
        )
    }

    /// Returns how many ticks the replica may sleep.
    fn sleep_ticks(&self) -> u64 {
        let renewal_ticks = RENEWAL_TIMEOUTS * self.election_ticks as u64;
        match self.quiescence.state {
            SleepState::SleepingLeader { .. } => renewal_ticks,
            SleepState::SleepingFollower => FOLLOWER_RENEWALS_MAX * renewal_ticks,
            SleepState::Awake | SleepState::AwaitingFollowers { .. } => 0,
        }
    }

    /// Handles the end of a sleep period: a leader renews its request if it can, and a follower
    /// wakes up.
    pub(crate) fn sleep_expired(&mut self, live: &BTreeSet<u64>, effects: &mut Effects) {
        match self.quiescence.state {
            SleepState::SleepingLeader { .. } if self.may_sleep(live) => {
                self.probe_silent(effects);
                self.request_sleep(live, effects)
            }
            SleepState::SleepingLeader { .. } | SleepState::SleepingFollower => self.wake(effects),
            SleepState::Awake | SleepState::AwaitingFollowers { .. } => {}
        }
    }

    /// Tracks idle time, and sends a sleep request once the group has been idle long enough.
    /// Returns true if raft must skip this tick, because a heartbeat would wake the followers that
    /// have agreed.
    pub(super) fn tick_towards_sleep(
        &mut self,
        live: &BTreeSet<u64>,
        effects: &mut Effects,
    ) -> bool {
        if let SleepState::AwaitingFollowers { ticks_left, .. } = &mut self.quiescence.state {
            *ticks_left -= 1;
            if *ticks_left > 0 {
                return true;
            }
            let failures = &mut self.quiescence.failures;
            *failures = (*failures + 1).min(FAILURES_MAX);
            self.wake(effects);
        }
        self.count_silence();
        let raft = &self.raw.raft;
        let fingerprint =
            (raft.state, raft.term, raft.leader_id, self.tail().last_index(), self.committed);
        let before = std::mem::replace(&mut self.quiescence.fingerprint, fingerprint);
        let idle = &mut self.quiescence.idle_ticks;
        *idle = if fingerprint == before { idle.saturating_add(1) } else { 0 };
        let sleep_after_ticks = u64::from(self.quiescence.sleep_after_ticks);
        let idle_ticks = u64::from(*idle);
        if sleep_after_ticks > 0
            && idle_ticks >= self.idle_ticks_required(sleep_after_ticks)
            && self.may_sleep(live)
        {
            self.request_sleep(live, effects);
        }
        !matches!(self.quiescence.state, SleepState::Awake)
    }

    fn count_silence(&mut self) {
        let (raft, ticks) = (&self.raw.raft, &mut self.quiescence.silent_ticks);
        let voters = &self.raw.store().members.voters;
        let is_silent = |id: u64| {
            raft.state == StateRole::Leader
                && id != raft.id
                && raft.prs().get(id).is_some_and(|it| !it.recent_active)
        };
        ticks.retain(|id, _| is_silent(*id));
        voters
            .iter()
            .filter(|id| is_silent(**id))
            .for_each(|id| *ticks.entry(*id).or_default() += 1);
    }

    /// Returns whether a voter has stopped responding, for example because it waits for a rebuild. If
    /// it returns, its campaign or its response to a probe wakes the leader.
    pub(super) fn is_silent(&self, id: u64) -> bool {
        let ticks_max = SILENCE_TIMEOUTS * self.election_ticks as u64;
        self.quiescence.silent_ticks.get(&id).is_some_and(|ticks| *ticks >= ticks_max)
    }

    /// Sends a heartbeat to the silent voters alone, so that the others keep sleeping.
    fn probe_silent(&mut self, effects: &mut Effects) {
        let silent = Vec::from_iter(self.other_replicas().filter(|id| self.is_silent(*id)));
        if !silent.is_empty() {
            self.raw.ping();
            self.raw.raft.msgs.retain(|message| silent.contains(&message.to));
            self.advance(effects);
        }
    }

    /// Returns the idle ticks required before a sleep request. It varies by group, so that groups
    /// that became idle together do not send their requests together.
    fn idle_ticks_required(&self, sleep_after_ticks: u64) -> u64 {
        (sleep_after_ticks + self.group % sleep_after_ticks) << self.quiescence.failures
    }

    /// Returns whether this leader may sleep: nothing is in flight, every reachable member has
    /// compared the whole log, and those members form a majority, counting the leader.
    fn may_sleep(&self, live: &BTreeSet<u64>) -> bool {
        let raft = &self.raw.raft;
        let last_index = self.log.last_index();
        let is_idle_leader = raft.state == StateRole::Leader
            && raft.commit_to_current_term()
            && raft.lead_transferee.is_none()
            && !raft.has_pending_conf()
            && !self.has_state_machine()
            && self.is_idle();
        let members = &self.raw.store().members;
        if !is_idle_leader || !members.voters_outgoing.is_empty() {
            return false;
        }
        let is_caught_up = |id: u64| {
            let has_log = raft.prs().get(id).is_some_and(|p| p.matched == last_index);
            id == self.replica || (has_log && self.has_compared_to(id, last_index))
        };
        let is_live = |id: u64| self.is_reachable(id, live);
        let live_voters =
            members.voters.iter().filter(|id| is_caught_up(**id) && is_live(**id)).count();
        raft.prs().iter().all(|(id, _)| is_caught_up(*id) || !is_live(*id))
            && 2 * live_voters > members.voters.len()
    }

    /// Returns whether a replica can be expected to respond. The local replica always can.
    fn is_reachable(&self, id: u64, live: &BTreeSet<u64>) -> bool {
        let is_on_live_node = self.node_of(id).is_some_and(|node| live.contains(&node));
        id == self.replica || (is_on_live_node && !self.is_silent(id))
    }

    fn other_replicas(&self) -> impl Iterator<Item = u64> {
        self.raw.raft.prs().iter().map(|(id, _)| *id).filter(|id| *id != self.replica)
    }

    /// Returns whether the whole log is durable, committed and applied, and no request is pending.
    fn is_idle(&self) -> bool {
        let last_index = self.log.last_index();
        let ends = [self.committed, self.log.durable_index(), self.raw.raft.raft_log.applied];
        ends.iter().all(|end| *end == last_index)
            && self.unpersisted.is_empty()
            && self.waiters.is_empty()
            && self.reads.is_empty()
            && !self.state_unsaved
            && self.quarantined.is_none()
    }

    fn request_sleep(&mut self, live: &BTreeSet<u64>, effects: &mut Effects) {
        self.quiescence.round += 1;
        let (waiting, absent): (BTreeSet<u64>, BTreeSet<u64>) =
            self.other_replicas().partition(|id| self.is_reachable(*id, live));
        let requests = waiting.iter().map(|id| self.quiesce(*id, QuiesceKind::Ask));
        effects.quiesces.extend(requests);
        if waiting.is_empty() {
            self.fall_asleep(absent);
        } else {
            // Raft does not tick while waiting, so stay well below the followers' election timeout.
            let ticks_left = (self.election_ticks as u64 / 2).max(1);
            self.quiescence.state = SleepState::AwaitingFollowers { waiting, absent, ticks_left };
        }
    }

    fn quiesce(&self, to_replica: u64, kind: QuiesceKind) -> Quiesce {
        Quiesce {
            group_id: self.group,
            from_replica: self.replica,
            to_replica,
            term: self.raw.raft.term,
            index: self.log.last_index(),
            round: self.quiescence.round,
            kind: kind.into(),
        }
    }

    /// Handles a quiescence message from another replica.
    pub(crate) fn step_quiesce(&mut self, incoming: &Quiesce, effects: &mut Effects) {
        if self.quarantined.is_some() || incoming.to_replica != self.replica {
            return;
        }
        let raft = &self.raw.raft;
        let is_current = incoming.term == raft.term;
        let from_leader = is_current && raft.leader_id == incoming.from_replica;
        match incoming.kind() {
            QuiesceKind::Ask => {
                let agrees = from_leader
                    && raft.state == StateRole::Follower
                    && incoming.index == self.log.last_index()
                    && self.is_idle();
                if agrees {
                    self.quiescence.state = SleepState::SleepingFollower;
                    self.quiescence.sleeps += 1;
                    let agreed = self.quiesce(incoming.from_replica, QuiesceKind::Agreed);
                    effects.quiesces.push(Quiesce { round: incoming.round, ..agreed });
                }
            }
            QuiesceKind::Agreed => {
                let round = self.quiescence.round;
                if let SleepState::AwaitingFollowers { waiting, absent, .. } =
                    &mut self.quiescence.state
                    && is_current
                    && incoming.round == round
                {
                    waiting.remove(&incoming.from_replica);
                    if waiting.is_empty() {
                        let absent = std::mem::take(absent);
                        self.fall_asleep(absent);
                    }
                }
            }
            QuiesceKind::Over if from_leader => self.wake(effects),
            QuiesceKind::Over | QuiesceKind::Unspecified => {}
        }
    }

    fn fall_asleep(&mut self, absent: BTreeSet<u64>) {
        self.quiescence.state = SleepState::SleepingLeader { absent };
        self.quiescence.sleeps += 1;
        self.quiescence.failures = 0;
        self.commit_samples = [self.committed; 2];
    }

    /// Resumes ticking. A leader sends heartbeats immediately, because the same event may have
    /// woken its followers, whose election timers are then running.
    pub(super) fn wake(&mut self, effects: &mut Effects) {
        let previous = std::mem::take(&mut self.quiescence.state);
        self.quiescence.idle_ticks = 0;
        if matches!(previous, SleepState::Awake) {
            return;
        }
        // Responses from before the sleep are stale. Give a leader a full timeout to reach a
        // majority, and a follower to receive a heartbeat.
        self.raw.raft.election_elapsed = 0;
        self.raw.ping();
        self.advance(effects);
    }

    /// Wakes the followers before a leader goes out of service. They would otherwise keep sleeping.
    pub(crate) fn wake_followers(&mut self, effects: &mut Effects) {
        let previous = std::mem::take(&mut self.quiescence.state);
        if matches!(
            previous,
            SleepState::SleepingLeader { .. } | SleepState::AwaitingFollowers { .. }
        ) {
            effects
                .quiesces
                .extend(self.other_replicas().map(|id| self.quiesce(id, QuiesceKind::Over)));
        }
    }

    /// Handles a node that has been unreachable for an election timeout.
    pub(crate) fn node_unresponsive(&mut self, node: u64, effects: &mut Effects) {
        self.forget_comparisons_with(node);
        match self.quiescence.state {
            SleepState::SleepingFollower if self.leader_node() == Some(node) => {
                self.leader_lost(node, effects)
            }
            SleepState::SleepingLeader { .. }
                if self.state.nodes.values().any(|on| *on == node) =>
            {
                // The leader may have lost its majority, and must tick to detect that.
                self.wake(effects);
            }
            _ => {}
        }
    }

    /// Handles a node that is reachable again. Its replicas may have missed entries or the sleep
    /// request.
    pub(crate) fn node_responsive(&mut self, node: u64, effects: &mut Effects) {
        if let SleepState::SleepingLeader { absent } = &self.quiescence.state
            && absent.iter().any(|id| self.node_of(*id) == Some(node))
        {
            self.wake(effects);
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::v1::Acks;

    use super::super::test_group::Group;
    use super::*;

    #[test]
    fn group_sleeps_without_a_silent_voter_and_wakes_when_it_responds() {
        let mut group = Group::with_size(3, 4);
        group.cut.insert(3);
        group.publish(1, Acks::QuorumFsync);
        let sleeps = |group: &Group| (1..=2).all(|id| group.core(id).is_asleep());
        let live = BTreeSet::from([1, 2, 3]);
        let renew = |group: &mut Group| group.call(1, |core, it| core.sleep_expired(&live, it));
        for _ in 0..100 {
            (1..=2).for_each(|id| group.call(id, |core, effects| core.tick(&live, effects)));
        }
        assert!(sleeps(&group));
        renew(&mut group);
        assert!(sleeps(&group));
        group.cut.clear();
        renew(&mut group);
        assert_eq!(group.core(3).log.last_index(), group.core(1).log.last_index());
        group.run(|group| sleeps(group) && group.core(3).is_asleep());
    }
}
