//! What the simulations of coordinators share.
//!
//! [`SimulatedDriver`] is the synchronous stand-in for [`driver`](super::driver). It takes the same
//! steps on the same partition handle, but is polled instead of awaited. [`Actors`] runs a feature's
//! clients and nodes, and [`Checks`] reports the violations that its oracle finds.

use std::collections::BTreeMap;
use std::fmt::{Arguments, Debug};
use std::time::Duration;

use bytes::Bytes;
use highwater_storage::StoredEntry;
use highwater_wire::batch::BatchView;
use highwater_wire::v1::Acks;

use super::driver::outcome_of;
use super::write::encode_batches;
use super::{EncodedRecord, Layout, Now, Output, StoredRecord, TransactionalWrite, WriteOutcome};
use crate::error::BrokerError;
use crate::replica::simulation::{Address, Cluster, Delivery, Pending, Rpcs, poll_now};
use crate::replica::{
    AppendTicket, Conditions, MaySync, PartitionHandle, ProducerEpoch, Source, Verification,
    Visibility,
};

/// The labels of the two boundaries of a commit, at which faults are injected.
#[derive(Clone, Copy)]
pub(crate) struct CommitBoundaries {
    pub(crate) during: &'static str,
    pub(crate) after: &'static str,
}

impl CommitBoundaries {
    pub(crate) const CHANGE: Self = Self {
        during: "faults: while a coordinator stores a change",
        after: "faults: after a coordinator stored a change",
    };
}

/// Connects a state machine to its partition for one leader epoch. After an error, the caller must
/// drop it together with the state machine.
pub(crate) struct SimulatedDriver {
    node: u64,
    handle: PartitionHandle,
    leader_epoch: u64,
    /// Applies to the following commits.
    pub(crate) layout: Layout,
    /// The commit or leadership check in progress.
    pending: Option<Pending<Vec<WriteOutcome>>>,
    /// The outcomes of the last commit's transactional writes, once it is complete.
    outcomes: Vec<WriteOutcome>,
}

impl SimulatedDriver {
    /// Starts a driver if `node` leads `group`. Once the leadership record is committed, the state
    /// machine can be loaded from [`Self::stored_batches`].
    pub(crate) fn start(
        cluster: &mut Cluster<'_>,
        node: u64,
        group: u64,
        leadership_record: EncodedRecord,
    ) -> Option<Self> {
        let handle = cluster.partition(node, group).filter(PartitionHandle::is_leader)?;
        let leader_epoch = handle.leader_epoch();
        let mut driver = Self {
            node,
            handle,
            leader_epoch,
            layout: Layout::default(),
            pending: None,
            outcomes: Vec::new(),
        };
        driver.commit(cluster, vec![leadership_record], Vec::new()).ok()?;
        Some(driver)
    }

    pub(crate) fn leader_epoch(&self) -> u64 {
        self.leader_epoch
    }

    pub(crate) fn now(&self, cluster: &Cluster<'_>) -> Now {
        Now { monotonic: cluster.now(), wall_ms: cluster.wall_ms(self.node) }
    }

    /// Starts to commit an iteration's records and writes. Without any, it confirms leadership.
    pub(crate) fn commit(
        &mut self,
        cluster: &mut Cluster<'_>,
        records: Vec<EncodedRecord>,
        writes: Vec<TransactionalWrite>,
    ) -> Result<(), BrokerError> {
        let (now, group) = (self.now(cluster), self.handle.group());
        let is_read_only = records.is_empty() && writes.is_empty();
        let confirmation = is_read_only.then(|| cluster.confirm_leadership(self.node, group));
        let appends = self.append(records, now, None)?;
        let writes = writes.into_iter().map(|write| match write {
            TransactionalWrite::Records { producer, verification, records } => {
                self.append(records, now, Some((producer, verification)))
            }
            TransactionalWrite::Marker(marker) => {
                Ok(vec![self.handle.append_marker_in_epoch(marker, self.leader_epoch)?])
            }
            TransactionalWrite::AbortOrphan(open) => {
                Ok(vec![self.handle.abort_orphan_in_epoch(open, self.leader_epoch)?])
            }
        });
        let writes = writes.collect::<Result<Vec<_>, _>>()?;
        self.pending = Some(Box::pin(async {
            if let Some(confirmation) = confirmation {
                confirmation.await?;
            }
            for append in appends {
                append.await?;
            }
            let mut outcomes = Vec::new();
            for appends in writes {
                outcomes.push(outcome_of(appends).await?);
            }
            Ok(outcomes)
        }));
        Ok(())
    }

    fn append(
        &self,
        records: Vec<EncodedRecord>,
        now: Now,
        transaction: Option<(ProducerEpoch, Verification)>,
    ) -> Result<Vec<AppendTicket>, BrokerError> {
        let (producer, verification) = transaction.unzip();
        let leader_epoch = Some(self.leader_epoch);
        let conditions = Conditions { leader_epoch, verification, ..Conditions::default() };
        let batches =
            encode_batches(records, now.wall_ms, producer, self.layout).expect("the records fit");
        let append = |(batch, header, base_offset)| {
            let conditions = Conditions { base_offset, ..conditions };
            self.handle.append_with(batch, &header, Acks::QuorumFsync, conditions, MaySync::No)
        };
        batches.into_iter().map(append).collect()
    }

    /// Returns whether the last commit is complete, and no fault at one of its `boundaries` has
    /// stopped the process. A commit that writes nothing has no boundaries.
    pub(crate) fn may_continue(
        &mut self,
        cluster: &mut Cluster<'_>,
        boundaries: Option<CommitBoundaries>,
    ) -> Result<bool, BrokerError> {
        let is_committed = self.is_committed()?;
        let label = boundaries.map(|it| if is_committed { it.after } else { it.during });
        let is_running = label.is_none_or(|label| cluster.boundary(self.node, label));
        Ok(is_running && is_committed)
    }

    fn is_committed(&mut self) -> Result<bool, BrokerError> {
        if let Some(pending) = &mut self.pending {
            let Some(result) = poll_now(pending) else { return Ok(false) };
            self.pending = None;
            self.outcomes = result?;
        }
        match self.handle.is_leader() && self.handle.leader_epoch() == self.leader_epoch {
            true => Ok(true),
            false => Err(BrokerError::NotCoordinator { leader: None }),
        }
    }

    /// Takes the outcomes of the completed commit's writes, in order.
    pub(crate) fn take_outcomes(&mut self) -> Vec<WriteOutcome> {
        std::mem::take(&mut self.outcomes)
    }

    /// Reads the partition's committed batches and markers.
    pub(crate) fn stored_batches(&self) -> Result<Vec<StoredEntry>, BrokerError> {
        let handle = &self.handle;
        let (mut batches, mut from) = (Vec::new(), handle.log_start_offset());
        while from < handle.high_watermark() {
            let read = handle.read_visible(
                from,
                u64::MAX,
                Source::Leader,
                Visibility::KafkaUncommitted,
            )?;
            assert!(read.next_offset > from, "loading is stuck at offset {from}");
            from = read.next_offset;
            batches.extend(read.entries);
        }
        Ok(batches)
    }
}

/// A simulated client or node, which shares a context `X` with the others and receives messages `M`.
pub(crate) trait Actor<X, M> {
    fn receive(&mut self, cluster: &mut Cluster<'_>, context: &mut X, from: Address, message: M);
    fn step(&mut self, cluster: &mut Cluster<'_>, context: &mut X);
}

/// A feature's clients, and its memory on the nodes that are up.
pub(crate) struct Actors<C, N> {
    pub(crate) clients: Vec<C>,
    /// Each node's process and the memory of that process, by node ID.
    nodes: BTreeMap<u64, (u64, N)>,
    last_delivery: Duration,
}

impl<C, N> Default for Actors<C, N> {
    fn default() -> Self {
        Self { clients: Vec::new(), nodes: BTreeMap::new(), last_delivery: Duration::ZERO }
    }
}

impl<C, N> Actors<C, N> {
    /// Drops the memory of processes that have exited, and creates that of new ones.
    pub(crate) fn follow_processes(&mut self, cluster: &Cluster<'_>, new_node: impl Fn(u64) -> N) {
        self.nodes.retain(|id, (process, _)| cluster.process(*id) == Some(*process));
        for id in cluster.nodes() {
            if let Some(process) = cluster.process(id) {
                self.nodes.entry(id).or_insert_with(|| (process, new_node(id)));
            }
        }
    }

    /// Delivers the messages that have arrived, and then runs the clients and the nodes. `rpcs`
    /// returns the context's messages in flight.
    pub(crate) fn step<X, M: Clone>(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut X,
        rpcs: impl Fn(&mut X) -> &mut Rpcs<M>,
    ) where
        C: Actor<X, M>,
        N: Actor<X, M>,
    {
        while let Some(Delivery { from, to, message }) = rpcs(context).receive(cluster) {
            self.last_delivery = cluster.now();
            match to {
                Address::Client(index) => {
                    self.clients[index].receive(cluster, context, from, message);
                }
                Address::Node(id) => {
                    let (_, node) = self.nodes.get_mut(&id).expect("the node is running");
                    node.receive(cluster, context, from, message);
                }
            }
        }
        for client in &mut self.clients {
            client.step(cluster, context);
        }
        for (_, node) in self.nodes.values_mut() {
            node.step(cluster, context);
        }
    }

    /// Returns the time since the last message was delivered.
    pub(crate) fn quiet_for(&self, cluster: &Cluster<'_>) -> Duration {
        cluster.now() - self.last_delivery
    }
}

/// The invariants whose violations an oracle reports: by default, all of them.
#[derive(Debug)]
pub(crate) struct Checks<I> {
    only: Option<I>,
}

impl<I> Default for Checks<I> {
    fn default() -> Self {
        Self { only: None }
    }
}

impl<I: Copy + Debug + PartialEq> Checks<I> {
    /// Restricts the checks to one invariant, to show that it detects a bug by itself.
    pub(crate) fn only(invariant: I) -> Self {
        Self { only: Some(invariant) }
    }

    pub(crate) fn is_restricted(&self) -> bool {
        self.only.is_some()
    }

    #[track_caller]
    pub(crate) fn require(&self, invariant: I, holds: bool, violation: Arguments<'_>) {
        let is_checked = self.only.is_none_or(|only| only == invariant);
        assert!(holds || !is_checked, "{invariant:?} is violated: {violation}");
    }
}

/// Returns the batches and markers that `group` has committed since the last call.
pub(crate) fn take_batches(cluster: &mut Cluster<'_>, group: u64) -> Vec<StoredEntry> {
    let mut entries = cluster.take_committed(group);
    entries.retain(|entry| entry.meta.offset_span > 0);
    entries
}

/// Returns the records that `group`, which has no markers, has committed since the last call.
pub(crate) fn take_records(cluster: &mut Cluster<'_>, group: u64) -> Vec<StoredRecord> {
    let records = take_batches(cluster, group).into_iter().flat_map(|batch| {
        let records = decode_records(batch.payload).into_iter().zip(batch.base_offset..);
        records.map(|(record, offset)| StoredRecord { offset, ..record })
    });
    records.collect()
}

/// Runs the actions of an iteration whose records are committed.
pub(crate) fn run_actions<M>(output: Output<M>, machine: &mut M) {
    output.actions.into_iter().for_each(|action| action(machine));
}

/// Returns the records of a stored batch.
pub(crate) fn decode_records(batch: Bytes) -> Vec<StoredRecord> {
    let batch = BatchView::parse(batch).expect("a stored batch is valid");
    let records = batch.records().expect("a stored batch is valid");
    let records = records.map(|record| record.expect("a stored record is valid"));
    records.map(StoredRecord::from).collect()
}
