//! The workers with a stream or a waiting request on this node, so that operators see idle ones.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::cluster::QueueId;

/// The names of the workers with a stream or a waiting request on this node.
#[derive(Debug, Default)]
pub(super) struct ConnectedWorkers {
    /// By queue and stream.
    names: Mutex<BTreeMap<(QueueId, u64), Arc<str>>>,
    next_stream: AtomicU64,
    turns: AtomicU64,
}

/// Keeps a worker listed until its request ends or is cancelled.
pub(super) struct WaitingRequest<'a> {
    workers: &'a ConnectedWorkers,
    queue: QueueId,
    id: u64,
}

impl Drop for WaitingRequest<'_> {
    fn drop(&mut self) {
        self.workers.remove(self.queue, self.id);
    }
}

impl ConnectedWorkers {
    /// Adds a worker without a stream, for the duration of one request.
    pub(super) fn add_request(&self, queue: QueueId, name: Arc<str>) -> WaitingRequest<'_> {
        WaitingRequest { workers: self, queue, id: self.add(queue, name) }
    }

    /// Adds a worker, and returns the ID of its stream.
    pub(super) fn add(&self, queue: QueueId, name: Arc<str>) -> u64 {
        let stream = self.next_stream.fetch_add(1, Ordering::Relaxed);
        self.names.lock().insert((queue, stream), name);
        stream
    }

    pub(super) fn remove(&self, queue: QueueId, stream: u64) {
        self.names.lock().remove(&(queue, stream));
    }

    pub(super) fn names(&self, queue: QueueId) -> Vec<Arc<str>> {
        let names = self.names.lock();
        names.range((queue, 0)..=(queue, u64::MAX)).map(|(_, name)| Arc::clone(name)).collect()
    }

    /// Chooses which of `count` nodes or partitions serves a request without a stream first. The
    /// counter is hashed, because requests that alternate would otherwise always get the same one.
    pub(super) fn next_turn(&self, count: usize) -> u32 {
        let hasher = std::hash::BuildHasherDefault::<std::hash::DefaultHasher>::default();
        let turn = hasher.hash_one(self.turns.fetch_add(1, Ordering::Relaxed));
        u32::try_from(turn % count.max(1) as u64).unwrap_or(0)
    }
}
