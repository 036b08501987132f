//! Reads replicas, leaders and followers alike, through the real visibility filter, and compares
//! the results with the oracle's model of the log.

use std::collections::BTreeSet;

use highwater_storage::StoredEntry;
use rand::RngExt;

use super::log_model::{Batch, Content, header};
use super::oracle::{Invariant, Oracle};
use crate::replica::simulation::Cluster;
use crate::replica::{AbortedTransaction, Outcome, PartitionHandle, Source, Visibility};

const VISIBILITIES: [Visibility; 4] = [
    Visibility::Committed,
    Visibility::Uncommitted,
    Visibility::KafkaCommitted,
    Visibility::KafkaUncommitted,
];

/// Follows one replica from the start of its process.
#[derive(Debug, Default)]
pub(super) struct Reader {
    /// The log start offset, the stable offset and the high watermark at the last check.
    offsets: (u64, u64, u64),
    /// The position of a committed reader.
    position: u64,
}

impl Reader {
    /// Checks the replica's stable offset, the records that have become stable, and a random read.
    pub(super) fn check(
        &mut self,
        cluster: &mut Cluster<'_>,
        oracle: &Oracle,
        replica: &PartitionHandle,
    ) {
        let (start, stable, end) =
            (replica.log_start_offset(), replica.stable_offset(), replica.high_watermark());
        let before = std::mem::replace(&mut self.offsets, (start, stable, end));
        if before == self.offsets {
            return;
        }
        let (group, id) = (replica.group(), replica.replica_id());
        let expected = oracle.log(group).stable_offset(end).max(start);
        oracle.checks.require(
            Invariant::T2,
            stable == expected && stable >= before.1,
            format_args!(
                "the offsets of replica {id} move from {before:?} to {:?}, but the stable offset \
                 must be {expected}",
                self.offsets
            ),
        );
        self.position = self.position.max(start);
        while self.position < stable {
            self.position =
                check_read(cluster, oracle, replica, self.position, Visibility::Committed);
        }
        if start < end {
            // Mostly read near the end, where transactions are open.
            let is_recent = cluster.random().random_ratio(2, 3);
            let first = if is_recent { start.max(end.saturating_sub(20)) } else { start };
            let from = cluster.random().random_range(first..end);
            let visibility = VISIBILITIES[cluster.random().random_range(0..VISIBILITIES.len())];
            check_read(cluster, oracle, replica, from, visibility);
        }
    }
}

/// Checks that nothing holds back a replica's readers, and reads it with every visibility.
pub(super) fn check_whole_replica(
    cluster: &mut Cluster<'_>,
    oracle: &Oracle,
    replica: &PartitionHandle,
) {
    let (stable, end, open) =
        (replica.stable_offset(), replica.high_watermark(), replica.open_transactions());
    oracle.checks.require(
        Invariant::T2,
        stable == end && open.is_empty(),
        format_args!(
            "replica {} is stable up to {stable} of {end}: {open:?}",
            replica.replica_id()
        ),
    );
    for visibility in VISIBILITIES {
        let mut from = replica.log_start_offset();
        while from < stable {
            from = check_read(cluster, oracle, replica, from, visibility);
        }
    }
}

/// Checks one read of a random size, and returns the offset at which to continue.
fn check_read(
    cluster: &mut Cluster<'_>,
    oracle: &Oracle,
    replica: &PartitionHandle,
    from: u64,
    visibility: Visibility,
) -> u64 {
    let bytes_max = [1, 700, 4_000][cluster.random().random_range(0..3)];
    let id = replica.replica_id();
    let visible = replica.read_visible(from, bytes_max, Source::Replica, visibility);
    let visible = visible.unwrap_or_else(|error| panic!("replica {id} at offset {from}: {error}"));
    let is_committed = matches!(visibility, Visibility::Committed | Visibility::KafkaCommitted);
    let end = if is_committed { replica.stable_offset() } else { replica.high_watermark() };
    let next = visible.next_offset;
    let what = format_args!("a {visibility:?} read of {from}..{next} from replica {id}");
    let is_within_bounds = if from < end { from < next && next <= end } else { next == from };
    assert!(is_within_bounds, "{what} does not advance towards offset {end}");

    let batches = || oracle.log(replica.group()).batches(from, next);
    let is_visible = |batch: &&Batch, visibility| match (batch.content, visibility) {
        (_, Visibility::KafkaCommitted | Visibility::KafkaUncommitted) => true,
        (Content::Marker(_), _) => false,
        (Content::Transactional(outcome), Visibility::Committed) => {
            outcome == Some(Outcome::Commit)
        }
        _ => true,
    };
    let compare = |entries: &[&StoredEntry], visibility| {
        let found: Vec<_> = entries.iter().map(|it| (it.base_offset, header(it).crc)).collect();
        let expected = batches().filter(|batch| is_visible(batch, visibility));
        oracle.checks.require(
            Invariant::T1,
            expected.map(|batch| (batch.base_offset, batch.crc)).eq(found.iter().copied()),
            format_args!("{what} returns {found:?} of {:?}", batches().collect::<Vec<_>>()),
        );
    };
    compare(&visible.entries.iter().collect::<Vec<_>>(), visibility);
    if visibility == Visibility::KafkaCommitted {
        let is_abort = batches().map(|batch| batch.content == Content::Marker(Outcome::Abort));
        compare(
            &consume(visible.entries.iter().zip(is_abort), &visible.aborted),
            Visibility::Committed,
        );
        visible.aborted.iter().for_each(|_| cluster.count("aborted transactions listed by reads"));
    }
    cluster.count(if replica.is_leader() { "reads from leaders" } else { "reads from followers" });
    next
}

/// Returns the batches that a Kafka consumer delivers from a `read_committed` response. Each batch
/// comes with whether it is an abort marker.
fn consume<'a>(
    batches: impl Iterator<Item = (&'a StoredEntry, bool)>,
    aborted: &[AbortedTransaction],
) -> Vec<&'a StoredEntry> {
    let (mut upcoming, mut aborting) = (aborted.iter().peekable(), BTreeSet::new());
    let mut delivered = Vec::new();
    for (entry, is_abort_marker) in batches {
        while let Some(next) = upcoming.next_if(|next| next.first_offset < entry.end_offset()) {
            aborting.insert(next.producer_id);
        }
        let header = header(entry);
        if is_abort_marker {
            aborting.remove(&header.producer_id);
        }
        let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
        if !header.is_control() && !is_aborted {
            delivered.push(entry);
        }
    }
    delivered
}
