//! Simulates conditional publishing: competing writers on one real partition, under faults.
//!
//! [`writer`] has the clients, this module stands in for the service layer, and [`oracle`] checks
//! invariants C1 to C4.

mod oracle;
mod tests;
mod writer;

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::FenceClaim;
use rand::RngExt;
use rand::rngs::SmallRng;

use self::oracle::{Invariant, Oracle};
use self::writer::Writer;
use super::{Address, Cluster, Delivery, Feature, Pending, Phase, Rpcs, poll_now};
use crate::error::{BrokerError, ConditionError};
use crate::replica::core::ClaimedFence;
use crate::replica::{
    Appended, Conditions, Expectations, MaySync, PartitionHandle, PartitionSettings,
    stamp_idempotency_key,
};

const WRITERS: usize = 4;

/// A known bug, injected to show that the oracle detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// The offset is compared with the log when a batch arrives, not when it is drafted.
    OffsetCheckedOnArrival,
    /// A claim that was valid for one batch is trusted for later ones.
    ClaimCached,
    /// WRONG_OFFSET is returned at once, from the leader's uncommitted log.
    ErrorNotDeferred,
    /// Each record of a batch becomes its own entry.
    BatchSplit,
}

/// How a batch is deduplicated.
#[derive(Clone, Debug)]
enum Identity {
    Producer { id: i64, epoch: i16, sequence: i32 },
    Key(String),
}

#[derive(Clone, Debug)]
struct Batch {
    /// Unique in a run. Each record has it as its timestamp.
    id: i64,
    records: u32,
    identity: Identity,
    expected: Expectations,
}

#[derive(Clone, Debug)]
enum Request {
    Claim(String),
    Append(Batch),
}

#[derive(Clone, Copy, Debug)]
enum Reply {
    Claimed(ClaimedFence),
    Appended(Appended),
}

#[derive(Clone, Debug)]
enum Message {
    Request(Request),
    /// Repeats its request.
    Response(Request, Result<Reply, Rc<BrokerError>>),
}

/// A request that a node has submitted to its replica.
struct Operation {
    node: u64,
    process: Option<u64>,
    client: Address,
    request: Request,
    /// The oracle's version of the log when the request arrived.
    arrived_at: usize,
    result: Pending<Reply>,
}

#[derive(Default)]
struct Simulation {
    group: u64,
    bug: Option<Bug>,
    oracle: Oracle,
    rpcs: Rpcs<Message>,
    writers: Vec<Writer>,
    operations: Vec<Operation>,
    /// For [`Bug::ClaimCached`]: the epochs with which a batch has succeeded.
    trusted_epochs: BTreeSet<u64>,
}

impl Batch {
    /// Encodes the records with these numbers.
    fn encode(&self, numbers: Range<u32>) -> (Bytes, BatchHeader) {
        let mut builder = BatchBuilder::new(Compression::None);
        if let Identity::Producer { id, epoch, sequence } = self.identity {
            builder.set_producer(id, epoch, sequence + numbers.start.cast_signed());
        }
        for _ in numbers {
            builder.push(self.id, None, Some(&[7; 40]), &[]).expect("a record fits");
        }
        let batch = builder.build().expect("a batch builds");
        match &self.identity {
            Identity::Key(key) => stamp_idempotency_key(&batch, key).expect("the batch is valid"),
            Identity::Producer { .. } => {
                (batch.clone(), BatchHeader::read(&batch).expect("the batch is valid"))
            }
        }
    }
}

impl Simulation {
    /// Creates a simulation with a bug, whose oracle reports only violations of `invariant`.
    fn with_bug(bug: Bug, invariant: Invariant) -> Self {
        Self { bug: Some(bug), oracle: Oracle::reporting_only(invariant), ..Self::default() }
    }

    fn deliver(&mut self, cluster: &mut Cluster<'_>, delivery: Delivery<Message>) {
        match (delivery.to, delivery.message) {
            (Address::Node(node), Message::Request(request)) => {
                let partition = cluster.partition(node, self.group).expect("the node is running");
                let result: Pending<Reply> =
                    match request.clone() {
                        Request::Claim(name) => Box::pin(async move {
                            partition.claim_fence(name).await.map(Reply::Claimed)
                        }),
                        Request::Append(batch) => self.append(&partition, &batch),
                    };
                self.operations.push(Operation {
                    node,
                    process: cluster.process(node),
                    client: delivery.from,
                    request,
                    arrived_at: self.oracle.version(),
                    result,
                });
            }
            (Address::Client(index), Message::Response(request, result)) => {
                self.writers[index].receive(cluster, &request, result);
            }
            misrouted => panic!("{misrouted:?}"),
        }
    }

    fn append(&self, partition: &PartitionHandle, batch: &Batch) -> Pending<Reply> {
        let (mut expected, mut end) = (batch.expected.clone(), batch.records);
        let next_offset = partition.log_end_offset();
        match (self.bug, expected.offset) {
            (Some(Bug::OffsetCheckedOnArrival), Some(offset)) if offset == next_offset => {
                expected.offset = None;
            }
            (Some(Bug::ErrorNotDeferred), Some(expected))
                if partition.is_leader() && expected != next_offset =>
            {
                let error = ConditionError::WrongOffset { expected, next_offset };
                return Box::pin(std::future::ready(Err(error.into())));
            }
            (Some(Bug::ClaimCached), _) => {
                expected.fence.take_if(|claim| self.trusted_epochs.contains(&claim.epoch));
            }
            (Some(Bug::BatchSplit), _) => end = 1,
            _ => {}
        }
        let submit = |numbers, expected| {
            let (bytes, header) = batch.encode(numbers);
            partition.append_if(bytes, &header, Conditions::default(), expected, MaySync::No)
        };
        let ticket = submit(0..end, expected);
        for number in end..batch.records {
            _ = submit(number..number + 1, Expectations::default());
        }
        Box::pin(async { ticket?.await.map(Reply::Appended) })
    }

    /// Responds to an operation if it has finished. Returns whether it is still pending.
    fn advance(&mut self, cluster: &mut Cluster<'_>, operation: &mut Operation) -> bool {
        let Operation { node, process, client, ref request, arrived_at, .. } = *operation;
        if cluster.process(node) != process {
            return false;
        }
        if !cluster.is_running(node) {
            return true;
        }
        let Some(result) = poll_now(&mut operation.result) else {
            cluster.boundary(node, "faults: while a conditional request waits");
            return true;
        };
        self.oracle.check_response(request, arrived_at, &result);
        if let (Request::Append(batch), Ok(_)) = (request, &result) {
            self.trusted_epochs
                .extend(batch.expected.fence.iter().map(|FenceClaim { epoch, .. }| *epoch));
        }
        if cluster.boundary(node, "faults: before a conditional response") {
            let response = Message::Response(request.clone(), result.map_err(Rc::new));
            self.rpcs.send(cluster, Address::Node(node), client, response);
        }
        false
    }
}

impl Feature for Simulation {
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    ) {
        // Small segments cause frequent checkpoints, and retention causes snapshots.
        self.group = add_partition(PartitionSettings {
            segment_bytes: 4 << 10,
            retention_bytes: [None, Some(8 << 10)][random.random_range(0..2)],
            ..PartitionSettings::default()
        });
        self.writers = (0..WRITERS).map(Writer::new).collect();
    }

    fn step(&mut self, cluster: &mut Cluster<'_>) {
        self.oracle.follow_commits(cluster.take_committed(self.group));
        while let Some(delivery) = self.rpcs.receive(cluster) {
            self.deliver(cluster, delivery);
        }
        for (index, writer) in self.writers.iter_mut().enumerate() {
            for request in writer.due_requests(cluster, &mut self.oracle) {
                let Some(node) = cluster.route(self.group) else { break };
                let (from, to) = (Address::Client(index), Address::Node(node));
                self.rpcs.send(cluster, from, to, Message::Request(request));
            }
        }
        let mut operations = std::mem::take(&mut self.operations);
        operations.retain_mut(|operation| self.advance(cluster, operation));
        self.operations = operations;
        if cluster.fault_chance(2) {
            cluster.trim(self.group);
        }
    }

    fn check_node(&mut self, cluster: &mut Cluster<'_>, node: u64) {
        self.oracle.follow_commits(cluster.take_committed(self.group));
        if let Some(partition) = cluster.partition(node, self.group) {
            self.oracle.check_last_batch(&partition);
        }
    }

    fn unfinished(&self, cluster: &Cluster<'_>) -> Option<String> {
        if let Some(writer) = self.writers.iter().find(|it| !it.is_finished(cluster.phase())) {
            return Some(format!("a writer is not served: {writer:?}"));
        }
        let is_busy = !self.rpcs.is_empty() || !self.operations.is_empty();
        (cluster.phase() == Phase::Draining && is_busy).then(|| "requests are pending".to_owned())
    }

    fn check_final_state(&mut self, cluster: &mut Cluster<'_>) {
        self.oracle.follow_commits(cluster.take_committed(self.group));
    }
}
