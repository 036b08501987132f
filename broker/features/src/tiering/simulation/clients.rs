//! Producers of plain batches, and of overlapping transactions that span objects.

use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::Acks;
use rand::RngExt;

use crate::replica::simulation::{Cluster, Phase};
use crate::replica::{Conditions, Marker, MaySync, Outcome, PartitionHandle, Verification};

/// Whether a producer aborts its only transaction.
pub(super) fn aborts(producer_id: i64) -> bool {
    producer_id % 2 == 1
}

/// Picks the replica that receives a request.
pub(super) fn route(cluster: &mut Cluster<'_>, group: u64) -> Option<PartitionHandle> {
    let node = cluster.route(group).filter(|node| cluster.is_running(*node))?;
    cluster.partition(node, group)
}

/// They ignore responses, since the oracle learns from the log what was committed.
#[derive(Default)]
pub(super) struct Producers {
    producer_id: i64,
    sequence: i32,
}

impl Producers {
    pub(super) fn step(&mut self, cluster: &mut Cluster<'_>, group: u64) {
        if !cluster.random().random_ratio(1, 6) {
            return;
        }
        let Some(handle) = route(cluster, group) else { return };
        for open in handle.open_transactions() {
            if cluster.random().random_ratio(1, 8) {
                let (producer, outcome) =
                    (open.producer, Outcome::from_is_commit(!aborts(open.producer.id)));
                let marker =
                    Marker { producer, outcome, coordinator_epoch: 0, transaction_number: 1 };
                drop(handle.append_marker(marker));
            }
        }
        if cluster.phase() != Phase::Draining {
            self.publish(cluster, &handle);
        }
    }

    fn publish(&mut self, cluster: &mut Cluster<'_>, handle: &PartitionHandle) {
        let random = cluster.random();
        let (mut builder, mut conditions) =
            (BatchBuilder::new(Compression::None), Conditions::default());
        let records: i32 = random.random_range(1..4);
        if random.random_bool(0.4) {
            if self.producer_id == 0 || random.random_ratio(1, 5) {
                *self = Self { producer_id: self.producer_id + 1, sequence: 0 };
            }
            builder.set_producer(self.producer_id, 0, self.sequence);
            builder.set_transactional(true);
            self.sequence += records;
            conditions.verification =
                Some(Verification { transaction_number: 1, requested_at_offset: 0 });
        }
        for _ in 0..records {
            let value = vec![random.random::<u8>(); random.random_range(1..100)];
            builder.push(1_000, None, Some(&value), &[]).unwrap();
        }
        let batch = builder.build().unwrap();
        let header = BatchHeader::read(&batch).unwrap();
        drop(handle.append_with(batch, &header, Acks::QuorumFsync, conditions, MaySync::No));
    }
}
