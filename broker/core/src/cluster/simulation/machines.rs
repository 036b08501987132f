//! The simulated machines, their links, and the statuses that travel over them.

use std::ops::{Index, IndexMut, Range};
use std::sync::Arc;

use highwater_wire::internal::{NodeStatus, SilentPeer};

use super::STEP_S;
use crate::cluster::peers::stability::Stability;
use crate::cluster::peers::statuses::NodeStatuses;
use crate::cluster::{BalancePolicy, NodeId};

/// A disk with less free space reports that it is full.
const FULL_BYTES: u64 = 128 << 20;
/// The time until a relay replaces a broken link.
const RELAY_AFTER_S: u64 = 10;
/// The Kafka listener that clients use.
pub(super) const KAFKA_LISTENER: &str = "kafka:default";

/// A fault of a machine that still sends messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    /// Its process crashes one step after each start.
    Crashes,
    NoListener,
    FailsWrites,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    None,
    Direct,
    Relayed,
}

/// What arrives at a machine from another.
#[derive(Clone, Copy, Debug)]
struct Inbound {
    route: Route,
    /// That of the last step.
    last_route: Route,
    last_message_at: Option<u64>,
}

/// Times are in seconds since the start of the run.
#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) rack: Option<char>,
    pub(super) capacity_bytes: u64,
    pub(super) replicas_max: usize,
    /// Its last downtime, at whose end its process starts.
    pub(super) downtime: Range<u64>,
    pub(super) boot_counter: u64,
    /// Whether its first run founded the cluster.
    pub(super) is_founder: bool,
    pub(super) defect: Option<Defect>,
    pub(super) defect_until: u64,
    pub(super) stability: Stability,
    pub(super) stalled_until: u64,
    /// The space that another program takes, and until when.
    pub(super) foreign_bytes: u64,
    pub(super) foreign_until: u64,
    pub(super) replica_bytes: u64,
    pub(super) is_running: bool,
    pub(super) is_stalled: bool,
    /// When it last exchanged messages with the metadata leader.
    pub(super) confirmed_at: u64,
    /// By the index of the sender.
    inbound: Vec<Inbound>,
    /// Its status at the start of this step, and that of the last step, which the others have.
    pub(super) status: Arc<NodeStatus>,
    pub(super) sent_status: Arc<NodeStatus>,
}

impl Machine {
    pub(super) fn new(
        rack: Option<char>,
        capacity_bytes: u64,
        replicas_max: usize,
        now: u64,
    ) -> Self {
        Self { rack, capacity_bytes, replicas_max, downtime: now..now, ..Self::default() }
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.capacity_bytes.saturating_sub(self.foreign_bytes + self.replica_bytes)
    }

    pub(super) fn is_full(&self) -> bool {
        self.free_bytes() < FULL_BYTES
    }

    pub(super) fn can_store(&self) -> bool {
        self.can_write() && !self.is_full()
    }

    /// Whether its replicas acknowledge entries, for which a full disk keeps a reserve.
    pub(super) fn can_write(&self) -> bool {
        self.is_running && !self.is_stalled && !self.has(Defect::FailsWrites)
    }

    pub(super) fn has(&self, defect: Defect) -> bool {
        self.defect == Some(defect)
    }

    /// Returns for how long its process has run.
    pub(super) fn uptime(&self, now: u64) -> u64 {
        now.saturating_sub(self.downtime.end)
    }

    /// Stops or restarts its process, as its defect requires for a step of `seconds`.
    pub(super) fn apply_defect(&mut self, now: u64, seconds: u64) {
        if now >= self.defect_until {
            self.defect = None;
        }
        // A long step is too coarse to show its short runs.
        if self.has(Defect::Crashes) && self.is_running {
            self.downtime = now..now + 2 * STEP_S;
        } else if self.has(Defect::Crashes) && seconds > STEP_S {
            self.downtime.end = self.downtime.end.max(now + 1);
        }
    }

    /// Returns the share of its disk that would be used with `bytes` more.
    pub(super) fn use_with(&self, bytes: u64) -> f64 {
        (self.capacity_bytes - self.free_bytes() + bytes) as f64 / self.capacity_bytes as f64
    }
}

/// Messages from `from` to `to` are lost during `time`.
#[derive(Debug)]
pub(super) struct BrokenLink {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) time: Range<u64>,
}

/// All machines that have ever been members, by node ID.
#[derive(Debug, Default)]
pub(super) struct Machines {
    all: Vec<Machine>,
    pub(super) broken_links: Vec<BrokenLink>,
    /// The steps for which every status has named the same peers and disk faults.
    pub(super) stable_steps: u64,
}

fn index(node: NodeId) -> usize {
    usize::try_from(node - 1).unwrap()
}

impl Index<NodeId> for Machines {
    type Output = Machine;

    fn index(&self, node: NodeId) -> &Machine {
        &self.all[index(node)]
    }
}

impl IndexMut<NodeId> for Machines {
    fn index_mut(&mut self, node: NodeId) -> &mut Machine {
        &mut self.all[index(node)]
    }
}

impl Machines {
    pub(super) fn add(&mut self, machine: Machine) -> NodeId {
        self.all.push(machine);
        let count = self.all.len();
        let silent = Inbound { route: Route::None, last_route: Route::None, last_message_at: None };
        self.all.iter_mut().for_each(|it| it.inbound.resize(count, silent));
        count as NodeId
    }

    pub(super) fn ids(&self) -> Range<NodeId> {
        1..self.all.len() as NodeId + 1
    }

    /// Whether messages arrive, directly or through a relay.
    pub(super) fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        self[to].inbound[index(from)].route != Route::None
    }

    pub(super) fn is_relayed(&self, from: NodeId, to: NodeId) -> bool {
        self[to].inbound[index(from)].route == Route::Relayed
    }

    /// Whether a peer has just begun or ceased to receive from a node, and has yet to report that.
    pub(super) fn has_stale_statuses(&self, node: NodeId) -> bool {
        self.ids().filter(|peer| self.reaches(*peer, node)).any(|peer| {
            let Inbound { route, last_route, .. } = self[peer].inbound[index(node)];
            (route == Route::None) != (last_route == Route::None)
        })
    }

    /// Whether requests between two nodes get responses.
    pub(super) fn are_connected(&self, a: NodeId, b: NodeId) -> bool {
        self.reaches(a, b) && self.reaches(b, a)
    }

    /// Whether requests between two nodes would get responses without the `stopped` one.
    pub(super) fn are_connected_without(&self, a: NodeId, b: NodeId, stopped: NodeId) -> bool {
        let is_direct = |from, to| self.reaches(from, to) && !self.is_relayed(from, to);
        let reaches = |from, to| {
            let relays = |it| it != stopped && is_direct(from, it) && is_direct(it, to);
            is_direct(from, to) || (self.reaches(from, to) && self.ids().any(relays))
        };
        a != stopped && b != stopped && reaches(a, b) && reaches(b, a)
    }

    /// Whether a majority of `voters` can acknowledge the entries of `leader`.
    pub(super) fn has_quorum(&self, leader: NodeId, voters: impl Iterator<Item = NodeId>) -> bool {
        let acknowledges = |node| self.are_connected(leader, node) && self[node].can_write();
        !self[leader].has(Defect::FailsWrites)
            && voters.map(|node| if acknowledges(node) { 1 } else { -1 }).sum::<i32>() > 0
    }

    /// Starts and ends faults, and lets the `members` exchange messages.
    pub(super) fn advance(&mut self, now: u64, members: &[NodeId], policy: &BalancePolicy) {
        self.broken_links.retain(|link| now < link.time.end);
        let mut started = Vec::new();
        for (node, machine) in (1..).zip(&mut self.all) {
            let is_running = members.contains(&node) && !machine.downtime.contains(&now);
            if is_running && !machine.is_running {
                machine.boot_counter += 1;
                machine.stability = Stability::default();
                started.push(node);
            }
            (machine.is_running, machine.is_stalled) = (is_running, now < machine.stalled_until);
            if now >= machine.foreign_until {
                machine.foreign_bytes = 0;
            }
        }
        self.stable_steps += 1;
        for from in self.ids() {
            for to in self.ids() {
                let route = self.route(from, to, now);
                let inbound = &mut self[to].inbound[index(from)];
                if route != Route::None {
                    inbound.last_message_at = Some(now);
                }
                inbound.last_route = std::mem::replace(&mut inbound.route, route);
                if inbound.last_route != route {
                    self.stable_steps = 0;
                }
            }
        }
        for &node in members {
            let crashes = self[node].stability.recent_crashes(policy);
            let status = Arc::new(NodeStatus { crashes, ..self.measure(node, now, members) });
            let disk_faults =
                |it: &NodeStatus| (it.is_disk_full, it.is_disk_stalled, it.cannot_create_replicas);
            if disk_faults(&status) != disk_faults(&self[node].status) {
                self.stable_steps = 0;
            }
            let before = std::mem::replace(&mut self[node].status, Arc::clone(&status));
            // A handshake carries a fresh status.
            self[node].sent_status = if started.contains(&node) { status } else { before };
        }
    }

    fn route(&self, from: NodeId, to: NodeId, now: u64) -> Route {
        if !self[from].is_running || !self[to].is_running {
            return Route::None;
        }
        let fault = |from, to| self.broken_links.iter().find(|it| (it.from, it.to) == (from, to));
        let Some(link) = fault(from, to) else { return Route::Direct };
        let relays = |node| {
            self[node].is_running && fault(from, node).is_none() && fault(node, to).is_none()
        };
        let has_relay = now >= link.time.start + RELAY_AFTER_S && self.ids().any(relays);
        if has_relay { Route::Relayed } else { Route::None }
    }

    fn measure(&self, node: NodeId, now: u64, members: &[NodeId]) -> NodeStatus {
        let (machine, members) = (&self[node], members.iter().copied());
        let started_at = machine.downtime.end.min(now);
        let silent = members.clone().filter(|peer| !self.reaches(*peer, node)).map(|node_id| {
            let last_at = machine.inbound[index(node_id)].last_message_at;
            let last_at = last_at.filter(|at| *at >= started_at);
            let silent_ms = (now - last_at.unwrap_or(started_at)) * 1_000;
            SilentPeer { node_id, silent_ms, is_since_start: last_at.is_none() }
        });
        let has_founded = machine.is_founder && machine.boot_counter == 1;
        let listener = (!machine.has(Defect::NoListener)).then(|| KAFKA_LISTENER.to_owned());
        NodeStatus {
            uptime_ms: (!has_founded).then_some(machine.uptime(now) * 1_000),
            boot_counter: machine.boot_counter,
            cannot_create_replicas: machine.has(Defect::FailsWrites),
            used_listeners: Vec::from_iter(listener),
            silent: silent.collect(),
            relayed_node_ids: members.filter(|peer| self.is_relayed(node, *peer)).collect(),
            disk_capacity_bytes: machine.capacity_bytes,
            disk_free_bytes: machine.free_bytes(),
            replicas_max: machine.replicas_max as u64,
            is_disk_full: machine.is_full(),
            is_disk_stalled: machine.is_stalled,
            ..NodeStatus::default()
        }
    }

    /// Returns the statuses that a running node has. A survey makes them fresh.
    pub(super) fn statuses(&self, own: NodeId, is_fresh: bool) -> NodeStatuses {
        let status = |node| {
            let Machine { status, sent_status, .. } = &self[node];
            (node, Arc::clone(if is_fresh || node == own { status } else { sent_status }))
        };
        let senders = self.ids().filter(|node| self.reaches(*node, own));
        NodeStatuses { own, by_node: senders.map(status).collect() }
    }
}
