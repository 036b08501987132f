//! A deterministic simulation of one group's replicas over a simulated network, clock and disk,
//! with fault injection.
//!
//! It uses no threads, sockets or real clocks, so the same seed gives the same trace, byte for
//! byte. Time advances in slices of 10 ms.

mod clients;
mod ends;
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
use self::ends::EndRequests;
use self::machine::{Machine, Outcome, SLICES_PER_TICK, Setting};
use self::members::Placement;
use self::network::{Network, Packet};
use self::oracle::{Oracle, is_quorum};
use self::plan::{FaultEvent, Faults, Kind, Tally};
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
    setting: Setting,
    faults: Faults,
    /// The current time, in slices.
    now: u64,
    next_accident: u64,
    machines: BTreeMap<u64, Machine>,
    placement: Placement,
    network: Network,
    clients: Clients,
    ends: EndRequests,
    oracle: Oracle,
    /// The target node and the term of a leadership transfer in progress.
    transfer: Option<(u64, u64)>,
    /// The slice since which a majority has been healthy and connected, and its nodes as a bit set.
    healthy: (u64, u64),
    last_progress: u64,
    /// The newest term that had a leader, which may have failed since.
    newest_term: u64,
    /// The end of the current idle period, at which the leader is paused.
    quiet_until: Option<u64>,
    /// A hash of all delivered messages.
    digest: u64,
    tally: Tally,
    trace: String,
}

impl World {
    /// Creates a world from a seed. Without a `subject`, the group replicates record batches.
    fn new(
        seed: u64,
        subject: Option<Box<dyn Subject>>,
        faults: impl FnOnce(&mut SmallRng) -> Faults,
    ) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let nodes = [3, 3, 5, 2, 3][random.random_range(0..5)];
        let kind = if subject.is_some() { Kind::Machine } else { Kind::Partition };
        let faults = faults(&mut random);
        let segment_bytes = [4 << 10, 8 << 10, 16 << 10][random.random_range(0..3)];
        let partition = PartitionSettings {
            retention_ms: [None, Some(20_000), Some(3_600_000)][random.random_range(0..3)],
            retention_bytes: [None, Some(3 * segment_bytes)][random.random_range(0..2)],
            segment_bytes,
            segment_ms: [None, Some(15_000)][random.random_range(0..2)],
            ..PartitionSettings::default()
        };
        let setting = Setting { kind, nodes, partition, injected_bug: faults.injected_bug };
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
            next_accident: 500,
            machines,
            placement,
            network: Network::default(),
            clients: Clients::new(),
            ends: EndRequests::default(),
            oracle: Oracle::new(subject),
            transfer: None,
            healthy: (0, 0),
            last_progress: 0,
            newest_term: 0,
            quiet_until: None,
            digest: 0,
            tally: Tally::default(),
            trace: String::new(),
            setting,
        };
        world.note(format_args!("{:?} {:?}", world.setting.clone(), faults));
        for node in 1..=nodes {
            world.start(node);
        }
        world
    }

    /// Runs with faults for `seconds`, then heals all faults and checks that the group recovers.
    fn run(&mut self, seconds: u64) {
        while self.now < seconds * SLICES_PER_SECOND {
            self.slice();
        }
        self.heal();
        let until = self.now + Self::SERVICE_SLICES;
        while self.clients.producers.iter().any(|producer| producer.since_healing < 2) {
            assert!(self.now < until, "a producer was not served after all faults were healed");
            self.slice();
        }
        self.clients.quiet = true;
        self.settle();
        self.send_last_again();
        self.settle();
        let members = self.machines.values().filter(|machine| machine.replica.is_some());
        let cores = members.map(|machine| {
            machine.running.as_ref().expect("every machine is up after healing").core()
        });
        self.oracle.check_end(cores, &mut self.tally);
        self.tally.count("runs");
        self.tally.add("simulated seconds", self.now / SLICES_PER_SECOND);
    }

    fn heal(&mut self) {
        self.note(format_args!("healing"));
        self.faults = Faults { injected_bug: self.faults.injected_bug, ..Faults::NONE };
        self.network.heal_all();
        self.quiet_until = None;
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
            producer.since_healing = 0;
        }
        self.replace_the_dead();
    }

    /// Runs until all requests are complete and the replicas have converged.
    fn settle(&mut self) {
        let until = self.now + Self::SERVICE_SLICES;
        while !self.clients.is_idle() || !self.ends.is_empty() || !self.has_converged() {
            assert!(
                self.now < until,
                "the replicas do not converge, or leave requests pending: {:?}",
                self.ends
            );
            self.slice();
        }
    }

    fn has_converged(&self) -> bool {
        if !self.is_settled() {
            return false;
        }
        let members = self.machines.values().filter(|machine| machine.replica.is_some());
        let ends = members.map(|machine| {
            let core = machine.running.as_ref()?.core();
            (core.committed() == core.reader().last_index())
                .then(|| (core.committed(), core.visible().log_start_offset))
        });
        let ends: Vec<_> = ends.collect();
        ends[0].is_some() && ends.windows(2).all(|pair| pair[0] == pair[1])
    }

    fn chance(&mut self, per_thousand: u32) -> bool {
        per_thousand > 0 && self.random.random_range(0..1000) < per_thousand
    }

    fn note(&mut self, what: std::fmt::Arguments<'_>) {
        let _ = writeln!(self.trace, "{:>6} {what}", self.now);
    }

    /// Returns the end of the trace and the state of all machines.
    fn failure_report(&self) -> String {
        // `NOT_LEADER` lines flood the trace without explaining why there is no leader.
        let lines = self.trace.lines().filter(|line| !line.ends_with("NOT_LEADER"));
        let lines: Vec<&str> = lines.collect();
        let last = lines[lines.len().saturating_sub(TRACE_LINES)..].join("\n");
        let states: Vec<String> = self.machines.values().map(|it| it.state(self.now)).collect();
        let states = states.join("\n");
        format!("{:?}\n{last}\n{:?}\n{states}", self.setting, self.placement)
    }

    fn nodes(&self) -> Vec<u64> {
        self.machines.keys().copied().collect()
    }

    /// Picks a node for a fault, choosing the leader half of the time.
    fn any_node(&mut self) -> u64 {
        let leader = self.machines.values().find(|machine| machine.leads()).map(|m| m.node);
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
    fn slice(&mut self) {
        self.now += 1;
        self.network.heal_expired(self.now);
        self.accidents();
        self.end_quiet_time();
        while let Some((to, packet)) = self.network.arrive(self.now) {
            self.deliver(to, packet);
        }
        self.produce();
        self.consume();
        self.request_end_offsets();
        if self.now.is_multiple_of(SLICES_PER_TICK) {
            self.reconcile();
        }
        if self.now.is_multiple_of(SLICES_PER_TICK * TICKS_PER_STEP) {
            self.move_members();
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
                self.burst(node);
            }
        }
        if self.now.is_multiple_of(SLICES_PER_TICK) {
            self.watch_service();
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
    fn watch_service(&mut self) {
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
            if self.can_decide(&group) {
                let bits = group.iter().fold(0, |bits, node| bits | 1 << node);
                found = if bits == self.healthy.1 || found == 0 { bits } else { found };
            }
        }
        if found == 0 || found & self.healthy.1 != self.healthy.1 {
            self.healthy = (self.now, found);
        }
        let since = self.healthy.0.max(self.last_progress);
        let is_quiet = self.clients.quiet || self.quiet_until.is_some();
        let is_served = found == 0 || is_quiet || self.now - since < Self::SERVICE_SLICES;
        assert!(is_served, "nodes {found:b} are healthy, and nothing was committed since {since}");
    }

    /// Returns whether these nodes form a quorum in the membership of every running replica.
    fn can_decide(&self, nodes: &[u64]) -> bool {
        let running = || self.machines.values().filter_map(|machine| machine.running.as_ref());
        let there: Vec<u64> = nodes
            .iter()
            .filter_map(|node| Some(self.machines[node].running.as_ref()?.core().replica()))
            .collect();
        let views = running().map(|running| running.view.members());
        let mut known = views.filter(|members| !members.voters.is_empty()).peekable();
        known.peek().is_some() && known.all(|members| is_quorum(members, |id| there.contains(&id)))
    }

    /// Runs one iteration on a machine, checks it with the oracle, and executes its effects.
    fn burst(&mut self, node: u64) {
        let Self { machines, setting, random, tally, oracle, .. } = self;
        let machine = machines.get_mut(&node).expect("the node exists");
        let Some(outcome) = machine.burst(self.now, setting, random, tally) else { return };
        let Some(running) = &mut machine.running else { return };
        let changed = running.take_changed_members();
        if running.view.note_members(changed) && running.core().is_leader() {
            tally.count("joint configurations");
        }
        let noticed = running.observed(oracle);
        if noticed.truncated && !outcome.installed {
            self.tally.count("log truncations");
        }
        if noticed.log_start_moved {
            self.tally.count("log start offset advances");
        }
        if noticed.progress {
            self.last_progress = self.now;
        }
        if let Some(term) = noticed.elected {
            self.newest_term = self.newest_term.max(term);
            self.tally.count("leaders elected");
            self.note(format_args!("leader {node} in {term}"));
            if self.transfer.take_if(|(_, from)| *from < term).is_some_and(|(to, _)| to == node) {
                self.tally.count("leadership transfers");
            }
        }
        self.carry_out(node, outcome);
    }

    fn carry_out(&mut self, node: u64, outcome: Outcome) {
        if outcome.installed {
            self.tally.count("snapshots installed");
            self.note(format_args!("snapshot on {node}"));
        }
        if let Some((to, term)) = outcome.transferee {
            self.transfer = Some((to, term));
        }
        if outcome.beats {
            for to in self.nodes().into_iter().filter(|to| *to != node) {
                let Self { network, faults, random, tally, .. } = self;
                let boots = self.machines[&node].boots;
                let beat = Packet::Beat { from_node: node, boots };
                network.send((node, to), beat, self.now, faults, random, tally);
            }
        }
        for (to, packet) in outcome.packets {
            let up = self.machines[&to].running.is_some();
            let Self { network, faults, random, tally, .. } = self;
            let sent = network.send((node, to), packet, self.now, faults, random, tally);
            if (!sent || !up) && self.chance(300) {
                let machine = self.machines.get_mut(&node).expect("the node exists");
                machine.unreachable.push(to);
            }
        }
        for (token, answer) in outcome.answers {
            self.handle_response(token, answer);
        }
        if let Some(why) = outcome.stopped {
            panic!("node {node} stopped: {why}");
        }
    }

    fn start(&mut self, node: u64) {
        let seed = self.random.random();
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if let Err(error) = machine.start(self.now, &self.setting, self.oracle.subject(), seed) {
            assert!(
                error.is_disk_full() && machine.full_until > 0,
                "node {node}: {error}; journal record and applied index: {:?}, checkpoints: {:?}",
                machine.noted(),
                machine.checkpoints()
            );
            machine.restart_at = self.now + 50;
            self.tally.count("starts failed on a full disk");
            return;
        }
        self.tally.count("process starts");
        let elections = self.machines[&node].boots;
        self.note(format_args!("start {node}, boot {elections}"));
        self.burst(node);
    }

    fn accidents(&mut self) {
        let Some(mean) = self.faults.accident_slices else { return };
        if self.next_accident > self.now {
            return;
        }
        self.next_accident = self.now + self.random.random_range(1..2 * mean);
        let drawn = FaultEvent::draw(&mut self.random);
        let accident = self.faults.only.unwrap_or(drawn);
        let node = self.any_node();
        let until = self.now + self.random.random_range(50..1_500);
        self.note(format_args!("{accident:?} {node} until {until}"));
        match accident {
            FaultEvent::Crash => self.crash(node),
            FaultEvent::CrashAll => {
                self.tally.count("power losses of all machines");
                self.nodes().into_iter().for_each(|node| self.crash(node));
            }
            FaultEvent::Kill => self.kill(node),
            FaultEvent::Cut => {
                let others = self.nodes().into_iter().filter(|other| *other != node).collect();
                let (kind, links) = self.network.cut(node, others, until, &mut self.random);
                self.tally.count(kind);
                self.note(format_args!("{kind}: {links:?}"));
            }
            FaultEvent::Pause => {
                self.tally.count("process pauses");
                self.machine(node).paused_until = until;
            }
            FaultEvent::SlowDisk => {
                self.tally.count("slow disks");
                self.machine(node).slow_until = until;
            }
            FaultEvent::FullDisk => {
                let room = self.random.random_range(0..30_000);
                if self.machine(node).fill_disk(until, room) {
                    self.tally.count("full disks");
                }
            }
            FaultEvent::ClockJump => {
                self.tally.count("clock jumps");
                let jump = self.random.random_range(-3_600_000..3_600_000);
                self.machine(node).clock_offset_ms += jump;
            }
            FaultEvent::Transfer => {
                for machine in self.machines.values_mut() {
                    machine.transfer = machine.leads().then_some(None);
                }
            }
            FaultEvent::Trim => self.trim(),
            FaultEvent::Quiet => {
                let until = self.now + self.random.random_range(100..600);
                // Wait until the previous pause is over, so that its liveness check can finish.
                if self.machines.values().all(|machine| machine.paused_until <= self.now) {
                    self.quiet_until.get_or_insert(until);
                }
            }
            FaultEvent::Members => self.reassign(),
            FaultEvent::Operators => self.operate(),
        }
    }

    /// Ends an idle period: clients resume just as the leader is paused.
    fn end_quiet_time(&mut self) {
        if self.quiet_until.is_none_or(|until| until > self.now) {
            return;
        }
        self.quiet_until = None;
        self.last_progress = self.now;
        if let Some(leader) = self.machines.values_mut().find(|machine| machine.leads()) {
            // Pause beyond the liveness deadline, so that a new leader must be elected.
            leader.paused_until = self.now + Self::SERVICE_SLICES * 3 / 2;
            self.tally.count("leaders paused after an idle period");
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
        self.tally.count("power losses");
        if lost > 0 {
            self.tally.count("power losses with lost pages");
        }
        self.note(format_args!("{node} loses {lost} pages, back at {restart_at}"));
    }

    fn kill(&mut self, node: u64) {
        let restart_at = self.now + self.random.random_range(20..400);
        let is_orderly = self.chance(500);
        let machine = self.machines.get_mut(&node).expect("the node exists");
        if machine.running.is_some() {
            if is_orderly {
                machine.shut_down(self.now, &mut self.random);
                // The final iteration also changed the disk.
                if let Some(running) = &mut machine.running {
                    running.observed(&mut self.oracle);
                }
            }
            machine.restart_at = restart_at;
            machine.stop(self.now);
            self.tally.count("processes killed");
        }
    }

    /// Advances the log start offset, as a client would.
    fn trim(&mut self) {
        if self.setting.kind == Kind::Machine {
            return;
        }
        let Some(leader) = self.machines.values().find(|machine| machine.leads()) else { return };
        let (node, Some(running)) = (leader.node, leader.running.as_ref()) else { return };
        let visible = running.core().visible();
        let to = self.random.random_range(visible.log_start_offset..=visible.high_watermark);
        let body = super::core::ProposalBody::AdvanceLogStart(to);
        self.machine(node).proposals.push(super::core::Proposal { token: 0, body });
        self.tally.count("trims");
    }
}
