//! Holds a transaction's first batches for a partition while the coordinator confirms it.
//!
//! Each producer and partition has its own queue, so the batches keep their order, and their
//! connection continues to serve other partitions. The in-flight permits of the callers bound the
//! queues' memory.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_wire::batch::BatchHeader;
use highwater_wire::v1::Acks;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{Enlist, Transactions};
use crate::cluster::GroupId;
use crate::error::{BrokerError, TransactionErrorKind};
use crate::replica::{
    AppendTicket, Appended, Conditions, MaySync, OpenTransaction, PartitionHandle, ProducerEpoch,
    Verification,
};

/// The transaction that a batch claims to belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionalWrite {
    pub name: Arc<str>,
    pub enlist: Enlist,
}

/// The result of a batch that is in its producer's queue, or in the replica's.
pub type QueuedAppend = BoxFuture<'static, Result<Appended, BrokerError>>;

struct Waiting {
    write: TransactionalWrite,
    partition: PartitionHandle,
    batch: Bytes,
    header: BatchHeader,
    conditions: Conditions,
    ticket: oneshot::Sender<Result<AppendTicket, BrokerError>>,
}

impl Waiting {
    fn producer(&self) -> ProducerEpoch {
        ProducerEpoch { id: self.header.producer_id, epoch: self.header.producer_epoch }
    }

    /// Passes the batch to the replica. A commit must not outlive its records, so they are always
    /// durable on a quorum first.
    fn append(self, verification: Option<Verification>, may_sync: MaySync) {
        let Self { partition, batch, header, conditions, ticket, .. } = self;
        let conditions = Conditions { verification, ..conditions };
        _ = ticket.send(partition.append_with(
            batch,
            &header,
            Acks::QuorumFsync,
            conditions,
            may_sync,
        ));
    }
}

/// A partition's Raft group, and a producer ID.
type QueueKey = (GroupId, i64);

/// The queues of a node. A queue exists for as long as a task drains it.
#[derive(Default)]
pub(super) struct AppendQueues(Mutex<HashMap<QueueKey, VecDeque<Waiting>>>);

impl AppendQueues {
    /// Takes the leading batches that belong to one transaction, or removes the queue if it is
    /// empty.
    fn take_next(&self, key: QueueKey) -> Vec<Waiting> {
        let mut queues = self.0.lock();
        let Entry::Occupied(mut entry) = queues.entry(key) else { return Vec::new() };
        let queue = entry.get_mut();
        let Some(first) = queue.front() else { return entry.remove().into() };
        let is_same = |it: &&Waiting| it.producer() == first.producer() && it.write == first.write;
        let count = queue.iter().take_while(is_same).count();
        queue.drain(..count).collect()
    }
}

impl Transactions {
    /// Queues a validated transactional batch. A producer's batches reach the replica in call order.
    pub fn append(
        &self,
        write: TransactionalWrite,
        partition: PartitionHandle,
        (batch, header): (Bytes, BatchHeader),
        conditions: Conditions,
        may_sync: MaySync,
    ) -> QueuedAppend {
        let key = (partition.group(), header.producer_id);
        let (ticket, queued) = oneshot::channel();
        let waiting = Waiting { write, partition, batch, header, conditions, ticket };
        // The replica checks this again with the append, in case a marker comes between.
        let is_open = waiting.partition.has_open_transaction(waiting.producer())
            && self.open_across_recovery(&waiting).is_none();
        let mut queues = self.append_queues.0.lock();
        if let Some(queue) = queues.get_mut(&key) {
            queue.push_back(waiting);
        } else if is_open {
            drop(queues);
            waiting.append(None, may_sync);
        } else {
            queues.insert(key, [waiting].into());
            self.deps.tasks.spawn(self.clone().drain(key));
        }
        // The sender is dropped only if the node stops, before the batch has reached the replica.
        Box::pin(async {
            queued.await.map_err(|_| BrokerError::NotLeader { leader: None })??.await
        })
    }

    async fn drain(self, key: QueueKey) {
        loop {
            // A response applies only to the batches that were queued before its request.
            let mut batches = self.append_queues.take_next(key);
            if batches.is_empty() {
                return;
            }
            batches.retain(|waiting| !waiting.ticket.is_closed());
            let Some(first) = batches.first() else { continue };
            let verified = self.admit(first).await;
            for waiting in batches {
                match &verified {
                    // The transaction's other partitions are being confirmed too, and should share
                    // a sync.
                    Ok(verification) => waiting.append(*verification, MaySync::No),
                    Err(error) => {
                        let kind = TransactionErrorKind::from_error(error);
                        let kind = kind.unwrap_or(TransactionErrorKind::CoordinatorUnavailable);
                        _ = waiting.ticket.send(Err(kind.error(error.to_string())));
                    }
                }
            }
        }
    }

    /// Returns the verification that a batch needs, unless its transaction is open already.
    async fn admit(&self, batch: &Waiting) -> Result<Option<Verification>, BrokerError> {
        let Waiting { write, partition, .. } = batch;
        if let Some(open) = self.open_across_recovery(batch) {
            self.abort_in_partition(partition.group(), open).await?;
            let why = format!("transaction '{}' was aborted by a partition's recovery", write.name);
            return Err(TransactionErrorKind::Aborted.error(why));
        }
        if partition.has_open_transaction(batch.producer()) {
            return Ok(None);
        }
        self.verify(&write.name, batch.producer(), partition, write.enlist).await.map(Some)
    }

    /// Returns a TV1 producer's transaction that was open when its partition was recovered. Its abort
    /// marker may be lost. The next transaction has the same epoch, and would commit those records.
    fn open_across_recovery(&self, batch: &Waiting) -> Option<OpenTransaction> {
        let (view, group) = (self.deps.node.shared_view(), batch.partition.group());
        if batch.write.enlist == Enlist::Add || view.log_history.recovery_epoch(group) == 0 {
            return None;
        }
        let mut open = batch.partition.open_transactions().into_iter();
        let open = open.find(|it| it.producer == batch.producer())?;
        view.log_history.predates_recovery(group, open.first_offset).then_some(open)
    }
}
