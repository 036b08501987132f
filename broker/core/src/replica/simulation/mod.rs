//! A deterministic simulation of Raft groups over a simulated network, clock and disk, with fault
//! injection.
//!
//! Every run has a main group, a partition or a replicated state machine, with its own clients. A
//! [`Feature`] adds partitions on the same machines, and its state machines and clients.
//!
//! It uses no threads, sockets or real clocks, so the same seed gives the same trace, byte for
//! byte. Time advances in slices of 10 ms.

mod clients;
#[cfg(test)]
mod conditions;
#[cfg(test)]
mod control;
mod end_offsets;
mod faults;
mod feature;
mod groups;
mod history;
mod machine;
mod members;
mod network;
mod operators;
mod oracle;
mod plan;
mod process;
mod rpcs;
mod runs;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash, Hasher};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use self::clients::Clients;
use self::end_offsets::EndRequests;
use self::faults::{Boundaries, DelayedStop};
use self::groups::{Group, MAIN_GROUP, PerGroup};
use self::machine::{IterationEffects, Machine, RunConfig, SLICES_PER_TICK};
use self::members::Placement;
use self::network::{Network, Packet};
use self::oracle::{Oracle, is_quorum};
use self::plan::{Faults, GroupKind};
use super::options::PartitionSettings;

pub use feature::{Cluster, Feature, Pending, Phase, poll_now};
pub(crate) use history::Subject;
pub(crate) use plan::Counters;
pub use rpcs::{Address, Delivery, Rpcs};
#[cfg(test)]
pub(crate) use runs::env_or;
pub use runs::{Runs, Workload};

/// Slices per simulated second.
const SLICES_PER_SECOND: u64 = 100;
/// The number of machines that start without a replica.
const SPARE_MACHINES: u64 = 3;
/// Ticks between two steps of a membership change.
const TICKS_PER_STEP: u64 = 4;
/// The number of trace lines in a failure report.
const TRACE_LINES: usize = 80;

/// The complete state of one run: machines, network, clients and oracles.
pub(super) struct World {
    random: SmallRng,
    run_config: RunConfig,
    faults: Faults,
    /// The current time, in slices.
    now: u64,
    next_fault_at: u64,
    delayed_stop: Option<DelayedStop>,
    boundaries: Boundaries,
    machines: BTreeMap<u64, Machine>,
    placement: Placement,
    network: Network,
    clients: Clients,
    end_offsets: EndRequests,
    groups: PerGroup<Group>,
    /// The feature under test. It is taken out while it runs.
    feature: Option<Box<dyn Feature>>,
    /// False once a bug is injected into a core, which is left for the oracles to detect.
    checks_invariants: bool,
    phase: Phase,
    /// The last slice in which a machine with a replica was unhealthy, or a link was down.
    disturbed_at: u64,
    /// The slice since which a majority has been healthy and connected, and its nodes as a bit set.
    healthy: (u64, u64),
    /// The last slice in which the main group committed an entry.
    last_progress: u64,
    /// The end of the current idle period, at which the leader is paused.
    idle_until: Option<u64>,
    /// A hash of all delivered messages.
    digest: u64,
    counters: Counters,
    trace: String,
}

impl World {
    /// Creates a world from a seed.
    fn new(seed: u64, workload: Workload, faults: impl FnOnce(&mut SmallRng) -> Faults) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let nodes = [3, 3, 5, 2, 3][random.random_range(0..5)];
        let (subject, mut feature) = match workload {
            Workload::Partition => (None, None),
            Workload::Machine(subject) => (Some(subject), None),
            Workload::Feature(feature) => (None, Some(feature)),
        };
        let kind = if subject.is_some() { GroupKind::Machine } else { GroupKind::Partition };
        let mut faults = faults(&mut random);
        if feature.is_some() {
            // Leave room for the faults at step boundaries.
            faults.mean_interval_slices = faults.mean_interval_slices.map(|mean| 2 * mean);
        }
        // A core keeps 8 KiB of a segment free. With smaller segments every append therefore starts
        // a new one, and bypasses the append journal.
        let segment_bytes = [4 << 10, 12 << 10, 16 << 10][random.random_range(0..3)];
        let partition = PartitionSettings {
            retention_ms: [None, Some(20_000), Some(3_600_000)][random.random_range(0..3)],
            retention_bytes: [None, Some(3 * segment_bytes)][random.random_range(0..2)],
            segment_bytes,
            segment_ms: [None, Some(15_000)][random.random_range(0..2)],
            ..PartitionSettings::default()
        };
        let mut partitions = vec![partition];
        let mut groups = vec![Group::new(Oracle::new(subject))];
        if let Some(feature) = &mut feature {
            feature.set_up(&mut random, &mut |settings| {
                let group = MAIN_GROUP + groups.len() as u64;
                partitions.push(settings);
                groups.push(Group::new(Oracle::for_feature()));
                group
            });
        }
        let run_config = RunConfig {
            kind,
            nodes,
            partitions: partitions.into_iter().collect(),
            injected_bug: faults.injected_bug,
            varies_workers: faults.varies_workers,
        };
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
            delayed_stop: None,
            boundaries: Boundaries::default(),
            machines,
            placement,
            network: Network::default(),
            clients: Clients::new(),
            end_offsets: EndRequests::default(),
            groups: groups.into_iter().collect(),
            feature,
            checks_invariants: faults.injected_bug.is_none(),
            phase: Phase::Faulty,
            disturbed_at: 0,
            healthy: (0, 0),
            last_progress: 0,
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
        self.run_until_feature_finishes();
        self.phase = Phase::Draining;
        self.run_until_feature_finishes();
        self.run_until_converged();
        self.resend_last_batches();
        self.run_until_converged();
        for group in self.groups.ids() {
            let members = self.machines.values().filter(|machine| machine.replica.is_some());
            let cores =
                members.map(|it| it.core(group).expect("every machine is up after healing"));
            self.groups[group].oracle.check_final_state(cores, &mut self.counters);
        }
        self.with_feature(|feature, cluster| feature.check_final_state(cluster));
        self.counters.count("runs");
        self.counters.add("simulated seconds", self.now / SLICES_PER_SECOND);
    }

    fn heal(&mut self) {
        self.log_event(format_args!("healing"));
        self.phase = Phase::Healed;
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

    /// Runs until the feature, if any, has no work left in the current phase.
    fn run_until_feature_finishes(&mut self) {
        let until = self.now + 2 * Self::LIVENESS_DEADLINE_SLICES;
        while let Some(what) = self.unfinished_feature() {
            assert!(self.now < until, "after all faults were healed, {what}");
            (0..SLICES_PER_TICK).for_each(|_| self.run_slice());
        }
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
        self.is_placement_stable() && self.groups.ids().all(|group| self.group_has_converged(group))
    }

    fn group_has_converged(&self, group: u64) -> bool {
        let members = self.machines.values().filter(|machine| machine.replica.is_some());
        let positions = members.map(|machine| {
            let core = machine.core(group)?;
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
        self.with_feature(|feature, cluster| feature.step(cluster));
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

    /// Checks liveness: a healthy, connected majority of the main group must commit within a
    /// bounded time.
    fn check_liveness(&mut self) {
        let is_faulty =
            |machine: &Machine| machine.replica.is_some() && !machine.is_healthy(self.now);
        if !self.network.is_whole() || self.machines.values().any(is_faulty) {
            self.disturbed_at = self.now;
        }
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
        let is_idle = self.phase == Phase::Draining || self.idle_until.is_some();
        let is_served = found == 0 || is_idle || self.now - since < Self::LIVENESS_DEADLINE_SLICES;
        assert!(is_served, "nodes {found:b} are healthy, and nothing was committed since {since}");
    }

    /// Returns whether these nodes form a quorum in the membership of every running replica.
    fn is_quorum_everywhere(&self, nodes: &[u64]) -> bool {
        let running = || self.machines.values().filter_map(|machine| machine.running.as_ref());
        let replicas: Vec<u64> = nodes
            .iter()
            .filter_map(|node| Some(self.machines[node].core(MAIN_GROUP)?.replica()))
            .collect();
        let views = running().map(|running| running.replicas[MAIN_GROUP].view.members());
        let mut known = views.filter(|members| !members.voters.is_empty()).peekable();
        known.peek().is_some()
            && known.all(|members| is_quorum(members, |id| replicas.contains(&id)))
    }

    /// Runs one iteration on a machine, checks it with the oracles, and executes its effects.
    fn run_iteration(&mut self, node: u64) {
        let Self { machines, run_config, random, counters, .. } = self;
        let machine = machines.get_mut(&node).expect("the node exists");
        let Some(outcome) = machine.run_iteration(self.now, run_config, random, counters) else {
            return;
        };
        if let Some(running) = machine.running.as_ref().filter(|_| self.checks_invariants) {
            running.check_invariants();
        }
        for group in self.groups.ids() {
            self.observe(node, group, outcome.installed.contains(&group));
        }
        self.execute_effects(node, outcome);
        self.with_feature(|feature, cluster| feature.check_node(cluster, node));
    }

    /// Checks a replica with its group's oracle, and counts what has changed.
    fn observe(&mut self, node: u64, group: u64, has_installed_snapshot: bool) {
        let machine = self.machines.get_mut(&node).expect("the node exists");
        let Some(running) = &mut machine.running else { return };
        let changed = running.take_changed_members(group);
        if running.replicas[group].view.record_members(changed) && running.core(group).is_leader() {
            self.counters.count("joint configurations");
        }
        let observations = running.observe(group, &mut self.groups[group].oracle);
        if has_installed_snapshot {
            self.counters.count("snapshots installed");
            self.log_event(format_args!("snapshot of group {group} on {node}"));
        } else if observations.truncated {
            self.counters.count("log truncations");
        }
        if observations.log_start_moved {
            self.counters.count("log start offset advances");
        }
        if observations.progress && group == MAIN_GROUP {
            self.last_progress = self.now;
        }
        if let Some(term) = observations.elected {
            self.counters.count("leaders elected");
            self.log_event(format_args!("{node} leads group {group} in {term}"));
            let Group { newest_term, transfer, .. } = &mut self.groups[group];
            *newest_term = term.max(*newest_term);
            if transfer.take_if(|(_, from)| *from < term).is_some_and(|(to, _)| to == node) {
                self.counters.count("leadership transfers");
            }
        }
    }

    fn execute_effects(&mut self, node: u64, outcome: IterationEffects) {
        for (group, to, term) in outcome.transfers {
            self.groups[group].transfer = Some((to, term));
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
        let subject = self.groups[MAIN_GROUP].oracle.subject();
        if let Err(error) = machine.start(self.now, &self.run_config, subject, seed) {
            assert!(
                error.is_disk_full() && machine.full_until > 0,
                "node {node}: {error}; {:?}",
                self.groups.ids().map(|group| machine.stored_state(group)).collect::<Vec<_>>()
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

    fn machine(&mut self, node: u64) -> &mut Machine {
        self.machines.get_mut(&node).expect("the node exists")
    }
}
