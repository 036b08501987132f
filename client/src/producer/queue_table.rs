//! The queues of a topic's partitions. The table only grows, so finding a queue needs no lock.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;

use super::accumulator::BatchQueue;

/// One queue for each partition.
///
/// Invariant: chunk `n` has `2^n` queues, and exists before `len` covers any of them.
#[derive(Debug, Default)]
pub(super) struct QueueTable {
    chunks: [OnceLock<Box<[Mutex<BatchQueue>]>>; u32::BITS as usize],
    len: AtomicU32,
}

impl QueueTable {
    /// Returns the number of partitions, which is 0 until the topic is known.
    pub(super) fn len(&self) -> u32 {
        self.len.load(Ordering::Acquire)
    }

    /// Like [`Self::len`], but a thread that uses a queue beyond the result sees all of the
    /// caller's earlier writes, such as a flag that closes the producer.
    pub(super) fn synchronized_len(&self) -> u32 {
        self.len.fetch_max(0, Ordering::AcqRel)
    }

    pub(super) fn get(&self, partition: u32) -> Option<&Mutex<BatchQueue>> {
        if partition >= self.len() {
            return None;
        }
        let chunk = (partition + 1).ilog2();
        self.chunks[chunk as usize].get()?.get((partition + 1 - (1 << chunk)) as usize)
    }

    /// Adds queues until there are at least `len`.
    pub(super) fn grow_to(&self, len: u32) {
        for (chunk, number) in self.chunks.iter().zip(0..len.bit_width()) {
            chunk.get_or_init(|| (0..1_u32 << number).map(|_| Mutex::default()).collect());
        }
        self.len.fetch_max(len, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_partition_keeps_its_own_queue_as_the_table_grows() {
        let table = QueueTable::default();
        let mut locked = Vec::new();
        for partition in 0..20 {
            assert!(table.get(partition).is_none());
            table.grow_to(partition + 1);
            locked.push(table.get(partition).unwrap().try_lock().unwrap());
        }
        table.grow_to(3);
        assert_eq!(table.len() as usize, locked.len());
        assert!((0..20).all(|partition| table.get(partition).unwrap().is_locked()));
    }
}
