//! A deterministic simulation of one Raft group's replicas over a simulated network, clock and
//! disk, with fault injection.
//!
//! It uses no threads, sockets or real clocks, so the same seed gives the same trace, byte for
//! byte. Time advances in slices of 10 ms.

mod clients;
mod end_offsets;
mod history;
mod machine;
mod members;
mod network;
mod operators;
mod oracle;
mod plan;
mod runs;
mod tests;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash, Hasher};

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use self::clients::Clients;
use self::end_offsets::EndRequests;
use self::machine::{IterationEffects, Machine, RunConfig, SLICES_PER_TICK};
use self::members::Placement;
use self::network::{Network, Packet};
use self::oracle::{Oracle, is_quorum};
use self::plan::{Counters, FaultEvent, Faults, GroupKind};
use super::options::PartitionSettings;

pub(crate) use history::Subject;
pub(crate) use runs::Runs;

/// Slices per simulated second.
const SLICES_PER_SECOND: u64 = 100;
/// The number of machines that start without a replica.
const SPARE_MACHINES: u64 = 3;
/// Ticks between two steps of a membership change.
const TICKS_PER_STEP: u64 = 4;
/// The number of trace lines in a failure report.
const TRACE_LINES: usize = 80;

/// The complete state of one run: machines, network, clients and oracle.
pub(super) struct World {
    random: SmallRng,
    run_config: RunConfig,
    faults: Faults,
    /// The current time, in slices.
    now: u64,
    next_fault_at: u64,
    machines: BTreeMap<u64, Machine>,
    placement: Placement,
    network: Network,
    clients: Clients,
    end_offsets: EndRequests,
    oracle: Oracle,
    /// The target node and the term of a leadership transfer in progress.
    transfer: Option<(u64, u64)>,
    /// The slice since which a majority has been healthy and connected, and its nodes as a bit set.
    healthy: (u64, u64),
    last_progress: u64,
    /// The newest term that had a leader, which may have failed since.
    newest_term: u64,
    /// The end of the current idle period, at which the leader is paused.
    idle_until: Option<u64>,
    /// A hash of all delivered messages.
    digest: u64,
    counters: Counters,
    trace: String,
}

impl World {
    /// Creates a world from a seed. Without a `subject`, the entries are record batches.
    fn new(
        seed: u64,
        subject: Option<Box<dyn Subject>>,
        faults: impl FnOnce(&mut SmallRng) -> Faults,
    ) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let nodes = [3, 3, 5, 2, 3][random.random_range(0..5)];
        let kind = if subject.is_some() { GroupKind::Machine } else { GroupKind::Partition };
        let faults = faults(&mut random);
        let segment_bytes = [4 << 10, 8 << 10, 16 << 10][random.random_range(0..3)];
        let partition = PartitionSettings {
            retention_ms: [None, Some(20_000), Some(3_600_000)][random.random_range(0..3)],
            retention_bytes: [None, Some(3 * segment_bytes)][random.random_range(0..2)],
            segment_bytes,
            segment_ms: [None, Some(15_000)][random.random_range(0..2)],
            ..PartitionSettings::default()
        };
        let run_config = RunConfig { kind, nodes, partition, injected_bug: faults.injected_bug };
        let all = 1..=nodes + SPARE_MACHINES;
        let machines = all.map(|node| (node, Machine::new(node, random.random())));
        let mut machines: BTreeMap<u64, Machine> = machines.collect();
        let placement = Placement::initial(nodes);
        for (replica, node) in &placement.replicas {
            machines.get_mut(node).expect("the node exists").replica = Some(*replica);
        }
        let mut world = Self {
            random,
            faults,
            now: 0,
            next_fault_at: 500,
            machines,
            placement,
            network: Network::default(),
            clients: Clients::new(),
            end_offsets: EndRequests::default(),
            oracle: Oracle::new(subject),
            transfer: None,
            healthy: (0, 0),
            last_progress: 0,
            newest_term: 0,
            idle_until: None,
            digest: 0,
            counters: Counters::default(),
            trace: String::new(),
            run_config,
        };
        world.log_event(format_args!("{:?} {:?}", world.run_config.clone(), faults));
        for node in 1..=nodes {
            world.start(node);
        }
        world
    }

    /// Runs with faults for `seconds`, then heals all faults and checks that the replicas recover.
    fn run(&mut self, seconds: u64) {
        while self.now < seconds * SLICES_PER_SECOND {
            self.run_slice();
        }
        self.heal();
        let until = self.now + Self::LIVENESS_DEADLINE_SLICES;
        while self.clients.producers.iter().any(|producer| producer.acked_since_healing < 2) {
            assert!(self.now < until, "a producer was not served after all faults were healed");
            self.run_slice();
        }
        self.clients.is_stopped = true;
        self.run_until_converged();
        self.resend_last_batches();
        self.run_until_converged();
        let members = self.machines.values().filter(|machine| machine.replica.is_some());
        let cores = members.map(|machine| {
            machine.running.as_ref().expect("every machine is up after healing").core()
        });
        self.oracle.check_final_state(cores, &mut self.counters);
        self.counters.count("runs");
        self.counters.add("simulated seconds", self.now / SLICES_PER_SECOND);
    }

    fn heal(&mut self) {
        self.log_event(format_args!("healing"));
        self.faults = Faults { injected_bug: self.faults.injected_bug, ..Faults::NONE };
        self.network.heal_all();
        self.idle_until = None;
        for machine in self.machines.values_mut().filter(|machine| !machine.is_dead) {
            machine.disk.set_capacity(None);
            let now = self.now;
            for until in [
                &mut machine.restart_at,
                &mut machine.paused_until,
                &mut machine.slow_until,
                &mut machine.full_until,
            ] {
                *until = now.min(*until);
            }
        }
        for producer in &mut self.clients.producers {
            producer.acked_since_healing = 0;
        }
        self.replace_dead_machines();
    }

    /// Runs until all requests are complete and the replicas have converged.
    fn run_until_converged(&mut self) {
        let until = self.now + Self::LIVENESS_DEADLINE_SLICES;
        while !self.clients.is_idle() || !self.end_offsets.is_empty() || !self.has_converged() {
            assert!(
                self.now < until,
                "the replicas do not converge, or leave requests pending: {:?}",
                self.end_offsets
            );
            self.run_slice();
        }
    }

    fn has_converged(&self) -> bool {
        if !self.is_placement_stable() {
            return false;
        }
        let members = self.machines.values().filter(|machine| machine.replica.is_some());
        let positions = members.map(|machine| {
            let core = machine.running.as_ref()?.core();
            (core.committed() == core.reader().last_index())
                .then(|| (core.committed(), core.view().log_start_offset))
        });
        let positions: Vec<_> = positions.collect();
        positions[0].is_some() && positions.windows(2).all(|pair| pair[0] == pair[1])
    }

    fn chance(&mut self, per_thousand: u32) -> bool {
        per_thousand > 0 && self.random.random_range(0..1000) < per_thousand
    }

    fn log_event(&mut self, what: std::fmt::Arguments<'_>) {
        let _ = writeln!(self.trace, "{:>6} {what}", self.now);
    }

    /// Returns the end of the trace and the state of all machines.
    fn failure_report(&self) -> String {
        // `NOT_LEADER` lines flood the trace without explaining why there is no leader.
        let lines = self.trace.lines().filter(|line| !line.ends_with("NOT_LEADER"));
        let lines: Vec<&str> = lines.collect();
        let last = lines[lines.len().saturating_sub(TRACE_LINES)..].join("\n");
        let states: Vec<String> =
            self.machines.values().map(|machine| machine.state(self.now)).collect();
        let states = states.join("\n");
        format!("{:?}\n{last}\n{:?}\n{states}", self.run_config, self.placement)
    }

    fn nodes(&self) -> Vec<u64> {
        self.machines.keys().copied().collect()
    }

    /// Picks a node for a fault, choosing the leader half of the time.
    fn pick_fault_node(&mut self) -> u64 {
        let leader = self.machines.values().find(|machine| machine.is_leader()).map(|m| m.node);
        match leader {
            Some(leader) if self.random.random_range(0..2) == 0 => leader,
            _ => {
                let held = self.machines.values().filter(|machine| machine.replica.is_some());
                let held: Vec<u64> = held.map(|machine| machine.node).collect();
                held[self.random.random_range(0..held.len())]
            }
        }
    }

    /// Advances by one slice: injects faults, delivers packets, and runs the clients and machines.
    fn run_slice(&mut self) {
        self.now += 1;
        self.network.heal_expired(self.now);
        self.inject_faults();
        self.end_idle_period();
        while let Some((to, packet)) = self.network.take_due(self.now) {
            self.deliver(to, packet);
        }
        self.produce();
        self.consume();
        self.request_end_offsets();
        if self.now.is_multiple_of(SLICES_PER_TICK) {
            self.reconcile();
        }
        if self.now.is_multiple_of(SLICES_PER_TICK * TICKS_PER_STEP) {
            self.step_reassignment();
        }
        for node in self.nodes() {
            let machine = self.machines.get_mut(&node).expect("the node exists");
            if machine.full_until != 0 && machine.full_until <= self.now {
                machine.full_until = 0;
                machine.disk.set_capacity(None);
            }
            let is_due = machine.replica.is_some() && machine.restart_at <= self.now;
            if machine.running.is_none() && is_due {
                self.start(node);
            } else {
                self.run_iteration(node);
            }
        }
        if self.now.is_multiple_of(SLICES_PER_TICK) {
            self.check_liveness();
        }
    }

    fn deliver(&mut self, to: u64, packet: Packet) {
        let mut hasher = DefaultHasher::new();
        (self.digest, self.now, to).hash(&mut hasher);
        if let Packet::Raft { message, .. } = &packet {
            (message.msg_type, message.from, message.term).hash(&mut hasher);
            (message.index, message.commit, message.entries.len()).hash(&mut hasher);
        }
        self.digest = hasher.finish();
        let machine = self.machines.get_mut(&to).expect("the node exists");
        if machine.running.is_some() {
            machine.inbox.push(packet);
        }
    }

    /// Checks liveness: a healthy, connected majority must commit within a bounded time.
    fn check_liveness(&mut self) {
        let healthy: Vec<u64> =
            self.machines.values().filter(|m| m.is_healthy(self.now)).map(|m| m.node).collect();
        let open = |a: u64, b: u64| self.network.is_open(a, b) && self.network.is_open(b, a);
        // Find a fully connected set by growing one greedily from each node, which suffices for
        // five nodes.
        let mut found = 0;
        for first in &healthy {
            let mut group = vec![*first];
            for other in &healthy {
                if other != first && group.iter().all(|member| open(*member, *other)) {
                    group.push(*other);
                }
            }
            if self.is_quorum_everywhere(&group) {
                let bits = group.iter().fold(0, |bits, node| bits | 1 << node);
                found = if bits == self.healthy.1 || found == 0 { bits } else { found };
            }
        }
        if found == 0 || found & self.healthy.1 != self.healthy.1 {
            self.healthy = (self.now, found);
        }
        let since = self.healthy.0.max(self.last_progress);
        let is_idle = self.clients.is_stopped || self.idle_until.is_some();
        let is_served = found == 0 || is_idle || self.now - since < Self::LIVENESS_DEADLINE_SLICES;
        assert!(is_served, "nodes {found:b} are healthy, and nothing was committed since {since}");
    }

    /// Returns whether these nodes form a quorum in the membership of every running replica.
    fn is_quorum_everywhere(&self, nodes: &[u64]) -> bool {
        let running = || self.machines.values().filter_map(|machine| machine.running.as_ref());
        let replicas: Vec<u64> = nodes
            .iter()
            .filter_map(|node| Some(self.machines[node].running.as_ref()?.core().replica()))
            .collect();
        let views = running().map(|running| running.view.members());
        let mut known = views.filter(|members| !members.voters.is_empty()).peekable();
        known.peek().is_some()
            && known.all(|members| is_quorum(members, |id| replicas.contains(&id)))
    }

    /// Runs one iteration on a machine, checks it with the oracle, and executes its effects.
    fn run_iteration(&mut self, node: u64) {
        let Self { machines, run_config, random, counters, oracle, .. } = self;
        let machine = machines.get_mut(&node).expect("the node exists");
        let Some(outcome) = machine.run_iteration(self.now, run_config, random, counters) else {
            return;
        };
        let Some(running) = &mut machine.running else { return };
        let changed = running.take_changed_members();
        if running.view.record_members(changed) && running.core().is_leader() {
            counters.count("joint configurations");
        }
        let observations = running.observe(oracle);
        if observations.truncated && !outcome.installed {
            self.counters.count("log truncations");
        }
        if observations.log_start_moved {
            self.counters.count("log start offset advances");
        }
        if observations.progress {
            self.last_progress = self.now;
        }
        if let Some(term) = observations.elected {
            self.newest_term = self.newest_term.max(term);
            self.counters.count("leaders elected");
            self.log_event(format_args!("leader {node} in {term}"));
            if self.transfer.take_if(|(_, from)| *from < term).is_some_and(|(to, _)| to == node) {
                self.counters.count("leadership transfers");
            }
        }
        self.execute_effects(node, outcome);
    }

    fn execute_effects(&mut self, node: u64, outcome: IterationEffects) {
        if outcome.installed {
            self.counters.count("snapshots installed");
            self.log_event(format_args!("snapshot on {node}"));
        }
        if let Some((to, term)) = outcome.transferee {
            self.transfer = Some((to, term));
        }
        if outcome.heartbeat_due {
            for to in self.nodes().into_iter().filter(|to| *to != node) {
                let Self { network, faults, random, counters, .. } = self;
                let boots = self.machines[&node].boots;
                let beat = Packet::Heartbeat { from_node: node, boots };
                network.send((node, to), beat, self.now, faults, random, counters);
            }
        }
        for (to, packet) in outcome.packets {
            let up = self.machines[&to].running.is_some();
            let Self { network, faults, random, counters, .. } = self;
            let sent = network.send((node, to), packet, self.now, faults, random, counters);
            if (!sent || !up) && self.chance(300) {
                let machine = self.machines.get_mut(&node).expect("the node exists");
                machine.unreachable.push(to);
            }
        }
        for (token, response) in outcome.responses {
            self.handle_response(token, response);
        }
        if let Some(why) = outcome.stopped {
            panic!("node {node} stopped: {why}");
        }
    }

    fn start(&mut self, node: u64) {
        let seed = self.random.random();
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if let Err(error) = machine.start(self.now, &self.run_config, self.oracle.subject(), seed) {
            assert!(
                error.is_disk_full() && machine.full_until > 0,
                "node {node}: {error}; journal record and applied index: {:?}, checkpoints: {:?}",
                machine.saved_progress(),
                machine.checkpoints()
            );
            machine.restart_at = self.now + 50;
            self.counters.count("starts failed on a full disk");
            return;
        }
        self.counters.count("process starts");
        let boots = self.machines[&node].boots;
        self.log_event(format_args!("start {node}, boot {boots}"));
        self.run_iteration(node);
    }

    fn inject_faults(&mut self) {
        let Some(mean) = self.faults.mean_interval_slices else { return };
        if self.next_fault_at > self.now {
            return;
        }
        self.next_fault_at = self.now + self.random.random_range(1..2 * mean);
        let drawn = FaultEvent::draw(&mut self.random);
        let fault = self.faults.only.unwrap_or(drawn);
        let node = self.pick_fault_node();
        let until = self.now + self.random.random_range(50..1_500);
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
                    machine.transfer = machine.is_leader().then_some(None);
                }
            }
            FaultEvent::Trim => self.trim(),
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
    fn end_idle_period(&mut self) {
        if self.idle_until.is_none_or(|until| until > self.now) {
            return;
        }
        self.idle_until = None;
        self.last_progress = self.now;
        if let Some(leader) = self.machines.values_mut().find(|machine| machine.is_leader()) {
            // Pause beyond the liveness deadline, so that a new leader must be elected.
            leader.paused_until = self.now + Self::LIVENESS_DEADLINE_SLICES * 3 / 2;
            self.counters.count("leaders paused after an idle period");
        }
    }

    fn machine(&mut self, node: u64) -> &mut Machine {
        self.machines.get_mut(&node).expect("the node exists")
    }

    fn crash(&mut self, node: u64) {
        let restart_at = self.now + self.random.random_range(20..800);
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if machine.running.is_none() {
            return;
        }
        machine.restart_at = restart_at;
        machine.stop(self.now);
        let lost = machine.disk.crash();
        if let Some(replica) = machine.replica {
            self.oracle.power_lost(replica);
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
                    running.observe(&mut self.oracle);
                }
            }
            machine.restart_at = restart_at;
            machine.stop(self.now);
            self.counters.count("processes killed");
        }
    }

    /// Advances the log start offset, as a client would.
    fn trim(&mut self) {
        if self.run_config.kind == GroupKind::Machine {
            return;
        }
        let Some(leader) = self.machines.values().find(|machine| machine.is_leader()) else {
            return;
        };
        let (node, Some(running)) = (leader.node, leader.running.as_ref()) else { return };
        let published = running.core().view();
        let to = self.random.random_range(published.log_start_offset..=published.high_watermark);
        let body = super::core::ProposalBody::AdvanceLogStart(to);
        self.machine(node).proposals.push(super::core::Proposal { token: 0, body });
        self.counters.count("trims");
    }
}
