//! Runs real uploaders on simulated replicas, with a store that is slow, fails and loses responses.
//!
//! Every request to the store is a boundary at which the node may crash or lose its leadership. An
//! operator trims the partition and turns tiering off and on, which nodes learn late.

mod clients;
mod copies;
mod leader;
pub(super) mod metadata;
mod oracle;
mod recoveries;
mod tests;

use std::sync::Arc;
use std::time::Duration;

use highwater_remote::{Fault, MemoryStore, Operation};
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;

use self::clients::Producers;
use self::copies::Copies;
use self::leader::Leader;
use self::oracle::Oracle;
use super::directory::Directory;
use super::policy::{Mode, Policy, Retention};
use crate::metrics::Metrics;
use crate::replica::PartitionSettings;
use crate::replica::simulation::{Cluster, Feature, Phase, poll_now};

const DIRECTORY: &str = "cluster/topic/0";

/// A bug that the oracle must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    FailedUploadCountsAsStored,
    SweepIgnoresGenerations,
    AbortedTransactionsNotStored,
    OutageMovesLogStart,
    UploaderIgnoresOwner,
    InheritedClaimIsTrusted,
    SweepIgnoresGrace,
}

#[derive(Default)]
struct Simulation {
    group: u64,
    store: MemoryStore,
    metrics: Arc<Metrics>,
    /// The topic's committed settings.
    policy: Arc<Mutex<Policy>>,
    producers: Producers,
    /// Includes deposed leaders that are finishing a step.
    leaders: Vec<Leader>,
    outage_until: Duration,
    /// The end of the committed records when the faults were healed.
    healed_at_offset: u64,
    oracle: Oracle,
    bug: Option<Bug>,
    /// `None` if the cluster is never copied.
    copies: Option<Copies>,
}

/// Makes the store serve one request, with `fault`, and hold the others. Returns where that request
/// is recorded.
fn serve_one_request(
    store: &MemoryStore,
    fault: Option<Fault>,
) -> Arc<Mutex<Option<(Operation, String)>>> {
    let request = Arc::new(Mutex::new(None));
    let served = Arc::clone(&request);
    store.set_faults(move |operation, key| {
        let mut served = served.lock();
        if served.is_some() {
            return Some(Fault::Hang);
        }
        *served = Some((operation, key.to_owned()));
        fault
    });
    request
}

impl Simulation {
    fn with_copies(bug: Option<Bug>) -> Self {
        let store = MemoryStore::new();
        Self { copies: Some(Copies::new(store.clone(), bug)), store, bug, ..Self::default() }
    }

    fn operate(&mut self, cluster: &mut Cluster<'_>) {
        if cluster.fault_chance(1) && cluster.random().random_bool(0.5) {
            cluster.count("store outages");
            self.outage_until = cluster.after(500..12_000);
        }
        let mut policy = self.policy.lock();
        if cluster.phase() != Phase::Faulty || cluster.fault_chance(5) {
            policy.mode = Mode::Upload;
        } else if cluster.fault_chance(1) {
            policy.mode = if cluster.random().random_bool(0.5) { Mode::Keep } else { Mode::Delete };
            cluster.log(format_args!("tiering mode {:?}", policy.mode));
        }
        if policy.mode == Mode::Delete {
            self.oracle.allow_deleting_remote_part();
        }
        if cluster.fault_chance(1)
            && let Some(handle) = clients::route(cluster, self.group)
        {
            let to_offset = cluster.random().random_range(0..=handle.high_watermark());
            self.oracle.allow_deleting(to_offset);
            poll_now(&mut Box::pin(handle.trim(to_offset)));
        }
    }

    fn start_leaders(&mut self, cluster: &mut Cluster<'_>) {
        self.leaders.retain(|leader| leader.is_alive(cluster));
        let Some(node) = cluster.route(self.group).filter(|it| cluster.is_running(*it)) else {
            return;
        };
        if !self.leaders.iter().any(|leader| leader.node == node && !leader.is_deposed()) {
            let (store, metrics) = (Arc::new(self.store.clone()), Arc::clone(&self.metrics));
            let directory = Directory { store, path: DIRECTORY.to_owned(), metrics };
            self.leaders.extend(Leader::start(cluster, node, self.group, directory, &self.policy));
        }
    }

    /// Lets a leader run until it has made one request to the store.
    fn run_leader(&mut self, cluster: &mut Cluster<'_>, leader: &mut Leader) {
        const FAULTS: [Fault; 3] = [Fault::Unavailable, Fault::UnknownOutcome, Fault::Corrupt];
        let is_down = cluster.phase() == Phase::Faulty && cluster.now() < self.outage_until;
        let fault = match is_down {
            true => Some(Fault::Unavailable),
            false => cluster.fault_chance(80).then(|| FAULTS[cluster.random().random_range(0..3)]),
        };
        let request = serve_one_request(&self.store, fault);
        let step_started_at = leader.step_started_at;
        if let Some(copies) = &mut self.copies {
            copies.inform(cluster, leader);
        }
        leader.poll(cluster);
        let Some((operation, key)) = request.lock().take() else { return };
        cluster.log(format_args!("{} {operation:?} {key}: {fault:?}", leader.node));
        if leader.is_deposed() {
            cluster.count("requests by deposed leaders");
        }
        if let Some(copies) = &mut self.copies {
            copies.check_request(cluster.now(), leader, step_started_at, operation, &key);
            if self.bug == Some(Bug::SweepIgnoresGrace) && operation == Operation::Delete {
                for key in self.oracle.unlisted_keys() {
                    copies.check_request(cluster.now(), leader, step_started_at, operation, &key);
                }
            }
        }
        match (self.bug, operation) {
            (Some(Bug::FailedUploadCountsAsStored), Operation::Put)
                if cluster.fault_chance(100) =>
            {
                self.store.remove(&key);
            }
            (Some(Bug::SweepIgnoresGenerations), _) if cluster.fault_chance(100) => {
                for key in self.oracle.unlisted_keys() {
                    self.store.remove(&key);
                    self.oracle.deleted(key);
                }
            }
            (Some(Bug::OutageMovesLogStart), _) if fault.is_some() => {
                poll_now(&mut Box::pin(leader.handle.trim(leader.handle.local_start_offset())));
            }
            _ => {}
        }
        let boundary = match operation {
            Operation::Put if key.ends_with("manifest") => "faults: after writing a manifest",
            Operation::Put => "faults: after uploading an object",
            Operation::Get => "faults: after reading a manifest",
            Operation::List => "faults: after a listing",
            Operation::Delete => {
                self.oracle.deleted(key);
                "faults: after a deletion"
            }
        };
        cluster.boundary(leader.node, boundary);
    }
}

impl Feature for Simulation {
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    ) {
        // Outages can outlast this retention, which then overtakes the uploads.
        let retention_ms = random.random_bool(0.5).then_some(8_000_u64);
        let local = match random.random_range(0..3) {
            0 => Retention { ms: Some(2_000), bytes: None },
            1 => Retention { ms: None, bytes: Some(4 << 10) },
            _ => Retention { ms: None, bytes: Some(0) },
        };
        let total = Retention { ms: retention_ms, bytes: None };
        *self.policy.lock() = Policy { object_bytes: 2 << 10, local, total, ..Policy::default() };
        let retention_ms = retention_ms.map(u64::cast_signed);
        let settings =
            PartitionSettings { retention_ms, segment_bytes: 4 << 10, ..Default::default() };
        self.group = add_partition(settings);
        self.oracle = Oracle::new(self.store.clone(), retention_ms, self.bug);
    }

    fn step(&mut self, cluster: &mut Cluster<'_>) {
        if cluster.phase() == Phase::Faulty {
            self.healed_at_offset = self.oracle.end_offset();
        }
        self.oracle.observe_clocks(cluster);
        self.operate(cluster);
        self.producers.step(cluster, self.group);
        if let Some(copies) = &mut self.copies {
            copies.step(cluster, &self.oracle);
        }
        self.start_leaders(cluster);
        for mut leader in std::mem::take(&mut self.leaders) {
            if leader.is_due(cluster) {
                self.run_leader(cluster, &mut leader);
            }
            self.leaders.push(leader);
        }
    }

    fn check_node(&mut self, cluster: &mut Cluster<'_>, node: u64) {
        self.oracle.record(cluster.take_committed(self.group));
        if let Some(handle) = cluster.partition(node, self.group) {
            self.oracle.check_replica(cluster, node, &handle);
        }
    }

    fn unfinished(&self, cluster: &Cluster<'_>) -> Option<String> {
        let (uploaded_to, end) = (self.oracle.uploaded_to(), self.oracle.end_offset());
        if cluster.phase() == Phase::Healed {
            let is_stuck = uploaded_to <= self.healed_at_offset;
            return is_stuck.then(|| format!("uploads stay at offset {uploaded_to}"));
        }
        if uploaded_to.max(self.oracle.log_start_offset) < end {
            return Some(format!("offsets {uploaded_to} to {end} are not uploaded"));
        }
        let foreign = self.copies.as_ref().and_then(Copies::leaked_key).cloned();
        self.oracle.leaked_key().or(foreign).map(|key| format!("{key} is never deleted"))
    }

    fn check_final_state(&mut self, _: &mut Cluster<'_>) {
        self.oracle.check_objects_after(0);
    }
}
