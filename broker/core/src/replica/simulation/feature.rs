//! The interface between the simulator and a feature that spans Raft groups, such as transactions.
//!
//! A feature's simulation consists of its real state machines, a synchronous stand-in for their
//! async driver, clients, and an oracle. It reaches replicas through real [`PartitionHandle`]s, and
//! sends its own messages through [`Rpcs`](super::Rpcs). Its memory on a node belongs to one
//! process: it must be dropped when [`Cluster::process`] changes, and must not be used unless
//! [`Cluster::is_running`].

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use highwater_storage::StoredEntry;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::oneshot;

use super::World;
use super::machine::SLICE_MS;
use super::process::Process;
use crate::error::BrokerError;
use crate::replica::core::Core;
use crate::replica::runtime::input::Input;
use crate::replica::{PartitionHandle, PartitionSettings};

/// A feature under test. Violations of its invariants panic.
pub trait Feature {
    /// Creates the feature's partitions and clients. `add_partition` returns a Raft group's ID.
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    );
    /// Runs the clients and state machines for one slice of time.
    fn step(&mut self, cluster: &mut Cluster<'_>);
    /// Checks the invariants after an iteration of `node`'s worker.
    fn check_node(&mut self, cluster: &mut Cluster<'_>, node: u64);
    /// Describes the work that is left for the current phase, if any. After healing, every client
    /// must be served again. After that, everything must come to rest.
    fn unfinished(&self, cluster: &Cluster<'_>) -> Option<String>;
    /// Checks the state after all replicas have converged.
    fn check_final_state(&mut self, cluster: &mut Cluster<'_>);
}

/// The stages of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Faults are injected, if the run has any.
    Faulty,
    /// All faults are healed, and clients continue.
    Healed,
    /// Clients finish their work, and start no more.
    Draining,
}

/// An operation in progress, which [`poll_now`] completes.
pub type Pending<T> = Pin<Box<dyn Future<Output = Result<T, BrokerError>>>>;

/// A feature's access to the simulated machines.
pub struct Cluster<'a>(pub(super) &'a mut World);

impl Cluster<'_> {
    /// Returns the time since the start of the run, which is also every node's monotonic clock.
    pub fn now(&self) -> Duration {
        Duration::from_millis(self.0.now * SLICE_MS.unsigned_abs())
    }

    /// Returns a node's wall clock, which may jump.
    pub fn wall_ms(&self, node: u64) -> i64 {
        self.0.machines[&node].wall_ms(self.0.now)
    }

    /// Returns whether no wall clock has jumped so far.
    pub fn are_clocks_right(&self) -> bool {
        self.0.machines.values().all(|machine| machine.clock_offset_ms == 0)
    }

    pub fn phase(&self) -> Phase {
        self.0.phase
    }

    pub fn random(&mut self) -> &mut SmallRng {
        &mut self.0.random
    }

    /// Returns a random time that is `millis` from now.
    pub fn after(&mut self, millis: std::ops::Range<u64>) -> Duration {
        self.now() + Duration::from_millis(self.0.random.random_range(millis))
    }

    /// Returns true `per_thousand` times in a thousand while faults are injected, and else false.
    pub fn fault_chance(&mut self, per_thousand: u32) -> bool {
        self.0.faults.mean_interval_slices.is_some() && self.0.chance(per_thousand)
    }

    pub fn count(&mut self, label: &'static str) {
        self.0.counters.count(label);
    }

    /// Adds a line to the run's trace.
    pub fn log(&mut self, what: std::fmt::Arguments<'_>) {
        self.0.log_event(what);
    }

    pub fn nodes(&self) -> Vec<u64> {
        self.0.nodes()
    }

    /// Identifies the process on `node`, or returns `None` while the node is down.
    pub fn process(&self, node: u64) -> Option<u64> {
        let machine = &self.0.machines[&node];
        machine.running.as_ref().map(|_| machine.boots)
    }

    /// Returns whether `node` has a process that is not paused.
    pub fn is_running(&self, node: u64) -> bool {
        let machine = &self.0.machines[&node];
        machine.running.is_some() && machine.paused_until <= self.0.now
    }

    /// Returns the handle of `node`'s replica of `group`, or `None` while the node is down.
    pub fn partition(&self, node: u64, group: u64) -> Option<PartitionHandle> {
        self.0.machines[&node].running.as_ref().map(|running| running.handle(group))
    }

    /// Confirms that a running node leads `group`, with a ReadIndex round.
    pub fn confirm_leadership(&mut self, node: u64, group: u64) -> Pending<()> {
        let (response, confirmed) = oneshot::channel();
        self.running(node).worker(group).inbox.push(Input::ReadIndex { group, response });
        let stopped = BrokerError::NotLeader { leader: None };
        Box::pin(async { confirmed.await.unwrap_or(Err(stopped)).map(drop) })
    }

    /// Saves a replica's next index file, as a background thread does.
    pub fn save_index(&mut self, node: u64, group: u64) {
        if !self.is_running(node) {
            return;
        }
        let core = self.running(node).core(group);
        let view = core.view();
        match core.partition_reader().aborted.save_next(view.aborted, view.committed_index) {
            Ok(true) => self.count("index files saved"),
            Ok(false) => {}
            Err(error) => assert!(error.is_disk_full(), "node {node}, group {group}: {error}"),
        }
    }

    /// Returns the core of a running node's replica.
    pub fn core(&mut self, node: u64, group: u64) -> &Core {
        self.running(node).core_mut(group)
    }

    /// Injects a bug into that core. The worker's next iteration publishes the change.
    pub fn edit_core(&mut self, node: u64, group: u64, edit: impl FnOnce(&mut Core)) {
        self.0.checks_invariants = false;
        self.running(node).worker_mut(group).with_core(group, |core, _| edit(core));
    }

    fn running(&mut self, node: u64) -> &mut Process {
        self.0.machine(node).running.as_mut().expect("the node is running")
    }

    /// Picks the node for a request to `group`: usually its newest leader, sometimes a stale leader
    /// or any node.
    pub fn route(&mut self, group: u64) -> Option<u64> {
        self.0.pick_node(group)
    }

    /// Returns the entries that `group` has committed since the last call, in order.
    pub fn take_committed(&mut self, group: u64) -> Vec<StoredEntry> {
        self.0.groups[group].oracle.take_committed()
    }

    /// Returns for how long every machine with a replica has been healthy and fully connected.
    pub fn undisturbed_for(&self) -> Duration {
        Duration::from_millis((self.0.now - self.0.disturbed_at) * SLICE_MS.unsigned_abs())
    }

    /// Advances `group`'s log start offset to a random committed offset, as a client would.
    pub fn trim(&mut self, group: u64) {
        self.0.trim(group);
    }

    /// Starts a transfer of `node`'s leadership of `group` to the most caught-up replica.
    pub fn transfer_leadership(&mut self, node: u64, group: u64) {
        self.0.machine(node).transfers.insert(group, None);
    }

    /// Marks a boundary between two steps of a protocol on `node`, at which a fault may be injected.
    /// `label` names the boundary and counts its faults. Returns whether the process still runs.
    pub fn boundary(&mut self, node: u64, label: &'static str) -> bool {
        if self.is_running(node) && self.0.is_boundary_fault_due(label) {
            self.count(label);
            self.log(format_args!("{label} on {node}"));
            self.0.interrupt(node);
        }
        self.is_running(node)
    }
}

/// Returns the result of a future, such as an append's ticket, if it is ready.
pub fn poll_now<F: Future + Unpin>(future: &mut F) -> Option<F::Output> {
    match Pin::new(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

impl World {
    /// Calls the feature, if the run has one.
    pub(super) fn with_feature<T>(
        &mut self,
        call: impl FnOnce(&mut dyn Feature, &mut Cluster<'_>) -> T,
    ) -> Option<T> {
        let mut feature = self.feature.take()?;
        let result = call(&mut *feature, &mut Cluster(self));
        self.feature = Some(feature);
        Some(result)
    }

    /// Describes the work that the feature has left in the current phase, if any.
    pub(super) fn unfinished_feature(&mut self) -> Option<String> {
        self.with_feature(|feature, cluster| feature.unfinished(cluster)).flatten()
    }
}
