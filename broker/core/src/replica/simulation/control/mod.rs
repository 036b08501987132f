//! Simulates the `Mirror` and `Remote` entries on one partition, under faults.
//!
//! The writers ignore the rules, as nodes with stale metadata would: a mirror and a client write
//! throughout, and pointers arrive late, twice or with holes. The replicas alone must keep the
//! invariants that [`oracle`] checks.

mod oracle;
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_remote::format::Name;
use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::Acks;
use rand::RngExt;
use rand::rngs::SmallRng;

use self::oracle::Oracle;
use super::{Address, Cluster, Feature, Phase, Rpcs};
use crate::replica::core::{Core, ProposalBody};
use crate::replica::{
    Conditions, MaySync, MirrorAppend, MirrorProgress, PartitionSettings, RemoteChange,
    RemotePointer,
};

/// The timestamps that tell the writers' records apart.
const MIRROR_TIMESTAMP: i64 = 1;
const CLIENT_TIMESTAMP: i64 = 2;

/// A known bug, injected to show that the oracle detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// A restart forgets the mirror's status.
    StatusNotCheckpointed,
    /// A restart forgets the pointer.
    PointerNotStored,
    /// Replicas drop committed records before they are uploaded.
    EvictedEarly,
}

#[derive(Clone, Debug)]
enum Request {
    Publish,
    Mirror(MirrorAppend),
    Stop,
    Trim(u64),
    Remote(RemoteChange),
}

#[derive(Default)]
struct Simulation {
    group: u64,
    bug: Option<Bug>,
    oracle: Oracle,
    rpcs: Rpcs<Request>,
    stop_at: Duration,
    /// Only the metadata shows the stop, as after a recovery that lost its entry.
    is_stop_lost: bool,
    next_request_at: Duration,
    /// The process that was last seen on each node.
    processes: BTreeMap<u64, u64>,
    /// The oracle's counts of client batches and pointers when the faults ended.
    counts_at_healing: (u64, usize),
}

fn batch(timestamp_ms: i64) -> (Bytes, BatchHeader) {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(timestamp_ms, None, Some(&[7; 400]), &[]).expect("a record fits");
    let batch = builder.build().expect("a batch builds");
    let header = BatchHeader::read(&batch).expect("the batch is valid");
    (batch, header)
}

impl Request {
    fn into_body(self) -> ProposalBody {
        match self {
            Self::Publish => {
                let ((batch, header), conditions) =
                    (batch(CLIENT_TIMESTAMP), Conditions::default());
                ProposalBody::Batch { batch, header, acks: Acks::QuorumFsync, conditions }
            }
            Self::Mirror(append) => ProposalBody::MirrorAppend(Box::new(append)),
            Self::Stop => ProposalBody::MirrorStop,
            Self::Trim(offset) => ProposalBody::AdvanceLogStart(offset),
            Self::Remote(change) => ProposalBody::Remote(Box::new(change)),
        }
    }
}

impl Simulation {
    /// Draws requests from the state of `node`'s replica, which may be outdated.
    fn draw_requests(&self, cluster: &mut Cluster<'_>, node: u64) -> Vec<Request> {
        let is_stop_due = cluster.now() >= self.stop_at || cluster.phase() != Phase::Faulty;
        let core = cluster.core(node, self.group);
        let (view, predecessor) = (core.view(), core.remote_pointer());
        let (leader_epoch, random) = (view.term, cluster.random());
        let change = |pointer| Request::Remote(RemoteChange { leader_epoch, predecessor, pointer });
        match random.random_range(0..100) {
            0..40 => vec![Request::Mirror(MirrorAppend {
                leader_epoch,
                base_offset: view.log_end_offset,
                progress: MirrorProgress {
                    source_epoch: random.random_range(0..2),
                    ..MirrorProgress::default()
                },
                batch: Some(batch(MIRROR_TIMESTAMP)),
            })],
            // A client that wrote first would keep the mirror out for the whole run.
            40..80 if self.oracle.is_claimed() => vec![Request::Publish],
            80..85 if is_stop_due => vec![Request::Stop],
            85 => vec![Request::Trim(view.local_start_offset), change(None)],
            86.. => {
                let mut pointer = || RemotePointer {
                    manifest: Name { generation: leader_epoch, random: random.random() },
                    start_offset: view.log_start_offset + u64::from(random.random_bool(0.1)),
                    end_offset: view.high_watermark + u64::from(random.random_bool(0.1)),
                    local_start_offset: random.random_range(
                        view.local_start_offset.saturating_sub(1)..view.high_watermark + 2,
                    ),
                    ..RemotePointer::default()
                };
                // The two compete for the same predecessor.
                vec![change(Some(pointer())), change(Some(pointer()))]
            }
            _ => Vec::new(),
        }
    }

    fn follow_commits(&mut self, cluster: &mut Cluster<'_>) {
        for entry in cluster.take_committed(self.group) {
            if let Some(label) = self.oracle.commit(&entry) {
                cluster.count(label);
            }
        }
    }
}

impl Feature for Simulation {
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    ) {
        self.group = add_partition(PartitionSettings {
            segment_bytes: 16 << 10,
            retention_bytes: [None, Some(4 << 10)][random.random_range(0..2)],
            ..PartitionSettings::default()
        });
        self.stop_at = Duration::from_secs(random.random_range(20..55));
    }

    fn step(&mut self, cluster: &mut Cluster<'_>) {
        if cluster.phase() == Phase::Faulty {
            self.counts_at_healing = self.oracle.counts();
        }
        while let Some(delivery) = self.rpcs.receive(cluster) {
            let Address::Node(node) = delivery.to else { panic!("{delivery:?}") };
            let partition = cluster.partition(node, self.group).expect("the node is running");
            match delivery.message {
                Request::Stop if self.is_stop_lost => partition.set_writable(true),
                request => drop(partition.propose(request.into_body(), MaySync::No)),
            }
        }
        if cluster.phase() != Phase::Draining
            && cluster.now() >= self.next_request_at
            && let Some(node) = cluster.route(self.group)
            && cluster.boundary(node, "faults: between control entries")
        {
            self.next_request_at = cluster.after(10..80);
            for request in self.draw_requests(cluster, node) {
                self.rpcs.send(cluster, Address::Client(0), Address::Node(node), request);
            }
        }
        if cluster.fault_chance(2) {
            cluster.trim(self.group);
        }
    }

    fn check_node(&mut self, cluster: &mut Cluster<'_>, node: u64) {
        self.follow_commits(cluster);
        let Some(process) = cluster.process(node) else { return };
        let has_started = self.processes.insert(node, process) != Some(process);
        match self.bug {
            Some(Bug::StatusNotCheckpointed) if has_started => {
                cluster.edit_core(node, self.group, Core::forget_mirror);
            }
            Some(Bug::PointerNotStored) if has_started => {
                cluster.edit_core(node, self.group, |core| core.set_remote_pointer(None));
            }
            Some(Bug::EvictedEarly) => cluster.edit_core(node, self.group, |core| {
                let local_start_offset = core.view().high_watermark;
                let early =
                    core.remote_pointer().map(|it| RemotePointer { local_start_offset, ..it });
                core.set_remote_pointer(early);
            }),
            Some(_) => {}
            None => self.oracle.check_state(cluster.core(node, self.group)),
        }
        self.oracle.check_records(cluster.core(node, self.group));
    }

    fn unfinished(&self, cluster: &Cluster<'_>) -> Option<String> {
        let (batches, pointers) = self.oracle.counts();
        if batches == self.counts_at_healing.0 || pointers == self.counts_at_healing.1 {
            return Some("no client batch or no pointer is committed".to_owned());
        }
        (cluster.phase() == Phase::Draining && !self.rpcs.is_empty())
            .then(|| "requests are pending".to_owned())
    }

    fn check_final_state(&mut self, cluster: &mut Cluster<'_>) {
        self.follow_commits(cluster);
    }
}
