//! Appends the batches of one fetch response as a unit, so that its partitions share their syncs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;

use super::Step;
use super::destination::Destination;
use crate::cluster::GroupId;
use crate::error::BrokerError;
use crate::replica::{AppendResults, AppendSet, MaySync};

/// How long a partition that cannot commit may hold up the others.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct AppendUnit {
    set: AppendSet,
    /// By the tag of their writes.
    partitions: Vec<PendingWrites>,
    writes: usize,
    /// The Raft group and the end offset of each salvage's gap among the writes.
    pub(super) gaps: Vec<(GroupId, u64)>,
}

struct PendingWrites {
    destination: Arc<Destination>,
    /// Tells the fetcher that its state machine is ahead of the log.
    has_failed: Arc<AtomicBool>,
    outstanding: usize,
    trim_to: Option<u64>,
}

impl PendingWrites {
    /// Reports only the first error, which causes the later ones.
    fn fail(&self, error: &BrokerError) {
        if !self.has_failed.swap(true, Ordering::Relaxed) {
            self.destination.report_write(Some(error));
        }
    }
}

impl AppendUnit {
    pub(super) fn writes(&self) -> usize {
        self.writes
    }

    pub(super) fn push(
        &mut self,
        destination: &Arc<Destination>,
        has_failed: &Arc<AtomicBool>,
        step: Step,
    ) {
        debug_assert!(!step.writes.is_empty(), "only a write can confirm a partition's step");
        let (outstanding, trim_to) = (step.writes.len(), step.trim_to);
        self.gaps.extend(step.gap_end.map(|end| (destination.handle.group(), end)));
        for write in step.writes {
            self.set.push_mirrored(self.partitions.len(), &destination.handle, write);
        }
        let (destination, has_failed) = (Arc::clone(destination), Arc::clone(has_failed));
        self.partitions.push(PendingWrites { destination, has_failed, outstanding, trim_to });
        self.writes += outstanding;
    }

    /// Queues the writes at once. The future completes when they have committed or failed.
    pub(super) fn submit(self) -> impl Future<Output = ()> {
        complete(self.set.submit(MaySync::No), self.partitions)
    }
}

async fn complete(mut results: AppendResults, mut partitions: Vec<PendingWrites>) {
    _ = tokio::time::timeout(COMMIT_TIMEOUT, collect(&mut results, usize::MAX, &mut partitions))
        .await;
    // After a timeout, take the results that did arrive.
    collect(&mut results, 0, &mut partitions).await;
    let mut trims = Vec::new();
    for partition in &partitions {
        if partition.outstanding > 0 {
            partition
                .fail(&BrokerError::OutcomeUnknown { why: "the replicas did not commit in time" });
        } else if !partition.has_failed.load(Ordering::Relaxed) {
            partition.destination.report_write(None);
            if let Some(offset) = partition.trim_to {
                trims.push(partition.destination.handle.trim_mirrored(offset));
            }
        }
    }
    // The next round repeats a trim that fails.
    _ = tokio::time::timeout(COMMIT_TIMEOUT, join_all(trims)).await;
}

async fn collect(results: &mut AppendResults, wanted: usize, partitions: &mut [PendingWrites]) {
    std::future::poll_fn(|context| {
        results.poll_results(context, wanted, |tag, result| {
            partitions[tag].outstanding -= 1;
            if let Err(error) = result {
                partitions[tag].fail(&error);
            }
        })
    })
    .await;
}
