//! Divides the process's limit on open files between a node's storage and its connections.

use highwater_platform::platform;
use highwater_platform::process::{open_files_max, raise_open_files_max};

use crate::error::{Argument, BrokerError};

/// The files that every node keeps open: standard streams, the runtime's descriptors, listeners,
/// journals and the metadata log. Each listener also needs one to reject a connection.
const BASE_FILES: u64 = 32;
/// The most sealed segments that a node keeps open. Each uses a descriptor and a mapping.
const SEALED_SEGMENTS_MAX: u64 = 1_024;
/// The connections to a peer besides one Raft stream per worker: calls, probes and reconnects.
const PEER_CALL_CONNECTIONS: u64 = 4;
/// The client connections that a node admits even if its replicas leave no room for them. Earlier
/// releases allowed that many replicas, and a client is needed to delete some.
const CLIENTS_MIN: u64 = 8;
/// The client connections for which new partitions must leave room.
const CLIENTS_BESIDE_PARTITIONS_MIN: u64 = 32;
/// The mappings that a node needs besides one per replica: for sealed segments, stacks and heaps.
const EXTRA_MAPPINGS: u64 = 3_000;

/// Raises this process's soft limit on open files as far as the system allows. Every partition
/// needs a descriptor, and the default is often 1,024, or 256 on macOS. The binary and
/// `highwater-testing` call this; a program that embeds a broker sets its own limit.
pub fn raise_limit() {
    if let Err(error) = raise_open_files_max() {
        tracing::warn!(%error, "the limit of open files could not be raised");
    }
}

/// Returns the process's limit on open files. Descriptors are 32-bit numbers even without one.
pub fn limit() -> u64 {
    open_files_max().unwrap_or(u64::MAX).min(u32::MAX.into())
}

/// The part of a node's need for descriptors that changes while it runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileDemand {
    /// The replicas. Each keeps its active segment open.
    pub replicas: u64,
    /// The connections that the node opens to its peers. They open about as many to it.
    pub peer_connections: u64,
}

impl FileDemand {
    pub(crate) fn new(replicas: usize, peers: usize, workers: usize) -> Self {
        let peer_connections = peers as u64 * (workers as u64 + PEER_CALL_CONNECTIONS);
        Self { replicas: replicas as u64, peer_connections }
    }

    /// Returns a limit on open files that leaves room for this many client connections.
    pub fn files_needed(self, clients: u64) -> u64 {
        let mut files_max = BASE_FILES + self.replicas + clients;
        // The other shares grow with the limit, but more slowly.
        loop {
            match clients.saturating_sub(FileShares::new(files_max, self).clients) {
                0 => return files_max,
                missing => files_max += missing,
            }
        }
    }
}

/// The division of the descriptors that a node's replicas leave.
///
/// Invariant: the shares, with `peers` counted twice, do not exceed those descriptors, unless they
/// are too few for the minimum of each kind of connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileShares {
    /// Sealed segments that stay open for readers.
    pub sealed_segments: u64,
    /// Short-lived files and sockets: those of checkpoints, directory syncs, segment rolls,
    /// compaction, repairs, the remote cache and the object store. New replicas start here too.
    pub working: u64,
    /// Connections from other nodes. As many again are kept free for connections to them.
    pub peers: u64,
    /// Connections to the admin socket. As many again are kept for probes and metrics.
    pub operators: u64,
    /// Connections of clients and mirrors.
    pub clients: u64,
}

impl FileShares {
    pub fn new(files_max: u64, demand: FileDemand) -> Self {
        let room = files_max.saturating_sub(BASE_FILES + demand.replicas);
        let sealed_segments = (room / 8).clamp(2, SEALED_SEGMENTS_MAX);
        let working = room / 4;
        // The minimum is for nodes that are joining, and so are not in the metadata yet.
        let peers = (room / 32).clamp(PEER_CALL_CONNECTIONS, 128).max(demand.peer_connections);
        let operators = (room / 64).clamp(4, 64);
        let reserved = sealed_segments + working + 2 * peers + 2 * operators;
        let clients = room.saturating_sub(reserved).max(CLIENTS_MIN);
        Self { sealed_segments, working, peers, operators, clients }
    }
}

/// Returns how many sealed segments a node may keep open.
pub(crate) fn sealed_segments_max(demand: FileDemand) -> usize {
    usize::try_from(FileShares::new(limit(), demand).sealed_segments).unwrap_or(usize::MAX)
}

/// Returns the most replicas that [`check_fit`] accepts beside the rest of `demand`.
pub(crate) fn replicas_max(demand: FileDemand) -> u64 {
    // The other shares depend only on what the replicas leave, so each replica takes one file.
    let without_replicas = FileDemand { replicas: 0, ..demand };
    limit().saturating_sub(without_replicas.files_needed(CLIENTS_BESIDE_PARTITIONS_MIN))
}

/// Fails if this many replicas would leave too few descriptors for storage and connections.
pub(crate) fn check_fit(demand: FileDemand) -> Result<(), BrokerError> {
    check_fit_within(demand, limit())
}

fn check_fit_within(demand: FileDemand, files_max: u64) -> Result<(), BrokerError> {
    let needed = demand.files_needed(CLIENTS_BESIDE_PARTITIONS_MIN);
    if needed <= files_max {
        return Ok(());
    }
    let partitions = demand.replicas;
    let why = format!(
        "this node would have {partitions} partitions and need at least {needed} open files, but may open only {files_max} files: raise the limit (ulimit -Hn, LimitNOFILE=) or use fewer partitions"
    );
    Err(Argument::Partitions.error(why))
}

/// Logs a warning for each limit that may prevent opening this many partitions.
pub(crate) fn check(partitions: usize) {
    let files_max = limit();
    if files_max < partitions as u64 + BASE_FILES {
        tracing::warn!(
            partitions,
            files_max,
            "the open file limit is too low for this node's partitions: raise the limit (ulimit -Hn, LimitNOFILE=) or reduce the number of partitions"
        );
    }
    let needed = partitions as u64 + EXTRA_MAPPINGS;
    if let Some(mappings_max) = platform().mappings_max().filter(|max| *max < needed) {
        tracing::warn!(
            partitions,
            mappings_max,
            needed,
            "the memory mapping limit is too low for this node's partitions: raise vm.max_map_count (sysctl)"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn single_node(replicas: usize) -> FileDemand {
        FileDemand::new(replicas, 0, 1)
    }

    #[test]
    fn shares_fit_the_limit_whenever_the_partitions_are_accepted() {
        let mut accepted = 0;
        for files_max in (0..2_000).chain([4_096, 65_536, 1 << 20, u32::MAX.into()]) {
            for (replicas, peers, workers) in [(0, 0, 1), (100, 2, 2), (900, 4, 8), (30_000, 8, 64)]
            {
                let demand = FileDemand::new(replicas, peers, workers);
                let shares = FileShares::new(files_max, demand);
                assert!(shares.peers >= demand.peer_connections && shares.clients >= CLIENTS_MIN);
                if check_fit_within(demand, files_max).is_ok() {
                    let storage = demand.replicas + shares.sealed_segments + shares.working;
                    let connections = 2 * shares.peers + 2 * shares.operators + shares.clients;
                    assert_eq!(BASE_FILES + storage + connections, files_max, "{demand:?}");
                    accepted += 1;
                }
            }
        }
        assert!(accepted > 3_000, "{accepted}");
    }

    #[test]
    fn limits_give_the_documented_client_connections() {
        let clients = |files_max| FileShares::new(files_max, single_node(100)).clients;
        assert_eq!([256, 1_024, 4_096, 16_384].map(clients), [62, 478, 2_110, 10_781]);
        for replicas in [0, 100, 30_000] {
            let demand = FileDemand::new(replicas, 4, 8);
            let needed = demand.files_needed(10_000);
            assert!(FileShares::new(needed, demand).clients >= 10_000);
            assert!((15_000..=15_300).contains(&(needed - demand.replicas)), "{needed}");
        }
    }

    #[test]
    fn new_partitions_must_leave_room_for_storage_and_connections() {
        check_fit_within(single_node(140), 256).unwrap();
        check_fit_within(single_node(900), 1_024).unwrap();
        let error = check_fit_within(single_node(200), 256).unwrap_err().to_string();
        assert!(error.contains("may open only 256 files"), "{error}");
    }

    #[test]
    fn node_with_too_many_replicas_still_admits_connections() {
        let shares = FileShares::new(256, FileDemand::new(250, 2, 1));
        let expected =
            FileShares { sealed_segments: 2, working: 0, peers: 10, operators: 4, clients: 8 };
        assert_eq!(shares, expected);
    }
}
