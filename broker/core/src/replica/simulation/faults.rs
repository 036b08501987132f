//! Injects faults: at random times, and at the step boundaries that a feature marks.

use std::collections::BTreeMap;

use rand::RngExt;

use super::World;
use super::groups::{MAIN_GROUP, replica_in};
use super::plan::{FaultEvent, GroupKind};
use super::process::Process;
use crate::replica::core::{Proposal, ProposalBody};

/// The time between two faults at step boundaries, in slices.
const BOUNDARY_INTERVAL: std::ops::Range<u64> = 100..500;
/// How much longer a boundary waits for each fault that it has had more than another, in slices.
const BOUNDARY_BACKOFF: u64 = 60;

/// Spreads faults evenly over a feature's step boundaries, however often each is reached.
#[derive(Debug, Default)]
pub(super) struct Boundaries {
    /// The number of faults at each boundary that has been reached.
    faults: BTreeMap<&'static str, u64>,
    next_at: u64,
}

/// A crash or kill that waits for a sync on its node, which a random time would rarely hit.
#[derive(Clone, Copy, Debug)]
pub(super) struct DelayedStop {
    fault: FaultEvent,
    node: u64,
    /// The slice in which it happens without a sync.
    deadline: u64,
}

impl World {
    /// Picks a node for a fault, choosing a group's leader half of the time.
    pub(super) fn pick_fault_node(&mut self) -> u64 {
        let groups = self.groups.ids();
        let is_alone = groups.end == MAIN_GROUP + 1;
        let group = if is_alone { MAIN_GROUP } else { self.random.random_range(groups) };
        let leader = self.machines.values().find(|it| it.is_leader(group)).map(|it| it.node);
        match leader {
            Some(leader) if self.random.random_range(0..2) == 0 => leader,
            _ => {
                let held = self.machines.values().filter(|machine| machine.replica.is_some());
                let held: Vec<u64> = held.map(|machine| machine.node).collect();
                held[self.random.random_range(0..held.len())]
            }
        }
    }

    pub(super) fn inject_faults(&mut self) {
        let Some(mean) = self.faults.mean_interval_slices else { return };
        self.inject_delayed_stop();
        if self.next_fault_at > self.now {
            return;
        }
        self.next_fault_at = self.now + self.random.random_range(1..2 * mean);
        let drawn = FaultEvent::draw(&mut self.random);
        let fault = self.faults.only.unwrap_or(drawn);
        let node = self.pick_fault_node();
        let until = self.now + self.random.random_range(50..1_500);
        let stops_process = matches!(fault, FaultEvent::Crash | FaultEvent::Kill);
        if stops_process && self.delayed_stop.is_none() && self.random.random_ratio(1, 2) {
            self.delayed_stop = Some(DelayedStop { fault, node, deadline: until });
        } else {
            self.inject(fault, node, until);
        }
    }

    fn inject_delayed_stop(&mut self) {
        let Some(DelayedStop { fault, node, deadline }) = self.delayed_stop else { return };
        let process = self.machines[&node].running.as_ref();
        if deadline <= self.now || process.is_none_or(Process::is_syncing) {
            self.delayed_stop = None;
            self.inject(fault, node, self.now);
        }
    }

    /// Returns whether the boundary `label`, which has just been reached, gets the next fault.
    pub(super) fn is_boundary_fault_due(&mut self, label: &'static str) -> bool {
        let Boundaries { faults, next_at } = &mut self.boundaries;
        let own = *faults.entry(label).or_default();
        if self.faults.mean_interval_slices.is_none() || self.now < *next_at {
            return false;
        }
        let fewest = faults.values().copied().fold(own, u64::min);
        // One in four, so that the fault does not always go to the first boundary of a slice.
        if self.now < *next_at + (own - fewest) * BOUNDARY_BACKOFF
            || !self.random.random_ratio(1, 4)
        {
            return false;
        }
        faults.insert(label, own + 1);
        *next_at = self.now + self.random.random_range(BOUNDARY_INTERVAL);
        true
    }

    /// Injects a fault at a step boundary on `node`. It is short, so that the run reaches many
    /// boundaries, but usually long enough for an election.
    pub(super) fn interrupt(&mut self, node: u64) {
        use FaultEvent::{Crash, CrashAll, Cut, Kill, Pause, Transfer};
        const FAULTS: [FaultEvent; 8] = [Crash, Crash, Crash, CrashAll, Kill, Cut, Pause, Transfer];
        let fault = FAULTS[self.random.random_range(0..FAULTS.len())];
        let until = self.now + self.random.random_range(30..250);
        let is_up = |node: &u64| self.machines[node].running.is_some();
        let running: Vec<u64> = self.nodes().into_iter().filter(is_up).collect();
        self.inject(fault, node, until);
        for node in running {
            let machine = self.machine(node);
            machine.restart_at = machine.restart_at.min(until);
        }
    }

    /// Injects a fault. Those that last end at slice `until`.
    fn inject(&mut self, fault: FaultEvent, node: u64, until: u64) {
        self.log_event(format_args!("{fault:?} {node} until {until}"));
        match fault {
            FaultEvent::Crash => self.crash(node),
            FaultEvent::CrashAll => {
                self.counters.count("power losses of all machines");
                self.nodes().into_iter().for_each(|node| self.crash(node));
            }
            FaultEvent::Kill => self.kill(node),
            FaultEvent::Cut => {
                let others = self.nodes().into_iter().filter(|other| *other != node).collect();
                let (kind, links) = self.network.cut(node, others, until, &mut self.random);
                self.counters.count(kind);
                self.log_event(format_args!("{kind}: {links:?}"));
            }
            FaultEvent::Pause => {
                self.counters.count("process pauses");
                self.machine(node).paused_until = until;
            }
            FaultEvent::SlowDisk => {
                self.counters.count("slow disks");
                self.machine(node).slow_until = until;
            }
            FaultEvent::FullDisk => {
                let room = self.random.random_range(0..30_000);
                if self.machine(node).fill_disk(until, room) {
                    self.counters.count("full disks");
                }
            }
            FaultEvent::ClockJump => {
                self.counters.count("clock jumps");
                let jump = self.random.random_range(-3_600_000..3_600_000);
                self.machine(node).clock_offset_ms += jump;
            }
            FaultEvent::Transfer => {
                for machine in self.machines.values_mut() {
                    let led = self.groups.ids().filter(|group| machine.is_leader(*group));
                    machine.transfers = led.map(|group| (group, None)).collect();
                }
            }
            FaultEvent::Trim if self.run_config.kind == GroupKind::Machine => {}
            FaultEvent::Trim => self.trim(MAIN_GROUP),
            FaultEvent::Idle => {
                let until = self.now + self.random.random_range(100..600);
                // Wait until the previous pause is over, so that its liveness check can finish.
                if self.machines.values().all(|machine| machine.paused_until <= self.now) {
                    self.idle_until.get_or_insert(until);
                }
            }
            FaultEvent::Members => self.reassign(),
            FaultEvent::Operators => self.run_operator_commands(),
        }
    }

    /// Ends an idle period: clients resume just as the leader is paused.
    pub(super) fn end_idle_period(&mut self) {
        if self.idle_until.is_none_or(|until| until > self.now) {
            return;
        }
        self.idle_until = None;
        self.last_progress = self.now;
        if let Some(leader) =
            self.machines.values_mut().find(|machine| machine.is_leader(MAIN_GROUP))
        {
            // Pause beyond the liveness deadline, so that a new leader must be elected.
            leader.paused_until = self.now + Self::LIVENESS_DEADLINE_SLICES * 3 / 2;
            self.counters.count("leaders paused after an idle period");
        }
    }

    fn crash(&mut self, node: u64) {
        let restart_at = self.now + self.random.random_range(20..800);
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if machine.running.is_none() {
            return;
        }
        machine.restart_at = restart_at;
        machine.halt(self.now, &mut self.random, &mut self.counters);
        let mut lost = machine.disk.crash();
        if self.random.random_ratio(1, 4) {
            machine.halt_during_replay(&mut self.random, &mut self.counters);
            lost += machine.disk.crash();
        }
        if let Some(replica) = machine.replica {
            for group in self.groups.ids() {
                self.groups[group].oracle.power_lost(replica_in(group, replica));
            }
        }
        self.counters.count("power losses");
        if lost > 0 {
            self.counters.count("power losses with lost pages");
        }
        self.log_event(format_args!("{node} loses {lost} pages, back at {restart_at}"));
    }

    fn kill(&mut self, node: u64) {
        let restart_at = self.now + self.random.random_range(20..400);
        let is_graceful = self.chance(500);
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if machine.running.is_some() {
            if is_graceful {
                machine.shut_down(self.now, &mut self.random);
                // The final iteration also changed the disk.
                if let Some(running) = &mut machine.running {
                    for group in self.groups.ids() {
                        running.observe(group, &mut self.groups[group].oracle);
                    }
                }
                machine.stop(self.now);
            } else {
                machine.halt(self.now, &mut self.random, &mut self.counters);
                if self.random.random_ratio(1, 4) {
                    machine.halt_during_replay(&mut self.random, &mut self.counters);
                }
            }
            machine.restart_at = restart_at;
            self.counters.count("processes killed");
        }
    }

    /// Advances a partition's log start offset, as a client would.
    pub(super) fn trim(&mut self, group: u64) {
        let leader = self.machines.values_mut().find(|machine| machine.is_leader(group));
        let Some(leader) = leader else { return };
        let published = leader.core(group).expect("a leader is running").view();
        let to = self.random.random_range(published.log_start_offset..=published.high_watermark);
        let body =
            if to % 2 == 0 { ProposalBody::Trim(to) } else { ProposalBody::AdvanceLogStart(to) };
        leader.proposals.push((group, Proposal { token: 0, body }));
        self.counters.count("trims");
    }
}
