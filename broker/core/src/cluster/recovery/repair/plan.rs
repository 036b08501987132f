//! Repair decisions, as pure functions: which replicas to repair, from which nodes, and when to
//! give up and replace them.

use std::collections::{BTreeMap, BTreeSet};

use highwater_storage::StorageError;
use litemap::LiteMap;

use crate::cluster::out_of_service::OutOfService;
use crate::cluster::{GroupId, NodeId};
use crate::replica::ReplicaError;

/// Why a repair failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RepairError {
    /// A retry may succeed.
    Transient(String),
    /// No retry can succeed.
    Permanent(String),
}

/// Why a node could not supply the missing entries.
pub(super) enum FetchFailure {
    /// The request failed. The error includes the node's address.
    RequestFailed(String),
    /// It has deleted or lost the first entries of the gap.
    Dropped { first_index: u64 },
    /// Its log does not reach the gap yet.
    Behind,
    /// Its entries do not match the local log.
    Rejected(String),
}

/// Returns the `damaged` replicas whose repair starts now, and adds them to `in_progress`. One that
/// is no longer `out` of service has been repaired or replaced, and may be damaged again.
pub(super) fn start_repairs(
    in_progress: &mut BTreeSet<GroupId>,
    out: &LiteMap<GroupId, OutOfService>,
    mut damaged: Vec<GroupId>,
) -> Vec<GroupId> {
    in_progress.retain(|group| out.contains_key(group));
    damaged.retain(|group| in_progress.insert(*group));
    damaged
}

/// Returns the other `holders` whose addresses are known.
pub(super) fn repair_sources(
    own: NodeId,
    holders: &[NodeId],
    addresses: BTreeMap<NodeId, String>,
) -> Result<Vec<(NodeId, String)>, RepairError> {
    if holders.iter().all(|node| *node == own) {
        return Err(RepairError::Permanent("no other node holds a replica of this group".into()));
    }
    Ok(addresses.into_iter().filter(|(node, _)| *node != own && holders.contains(node)).collect())
}

/// Classifies a round in which no node filled the gap. The error is permanent only if every node
/// has deleted or lost the entries.
pub(super) fn classify_fetch_failures(failures: &[(NodeId, FetchFailure)]) -> RepairError {
    let describe = |(node, failure): &(NodeId, FetchFailure)| match failure {
        FetchFailure::RequestFailed(error) => error.clone(),
        FetchFailure::Dropped { first_index } => {
            format!("node {node} lacks the entries before index {first_index}")
        }
        FetchFailure::Behind => format!("node {node} has none of the missing entries"),
        FetchFailure::Rejected(error) => format!("node {node}: {error}"),
    };
    let why = failures.iter().map(describe).collect::<Vec<_>>().join("; ");
    let all_dropped =
        failures.iter().all(|(_, failure)| matches!(failure, FetchFailure::Dropped { .. }));
    match all_dropped && !failures.is_empty() {
        true => RepairError::Permanent(why),
        false => RepairError::Transient(why),
    }
}

/// Classifies a failure to scan the log for corruption.
pub(super) fn classify_scan_failure(error: &ReplicaError) -> RepairError {
    match error {
        ReplicaError::Storage(error @ StorageError::Corrupt { .. }) => {
            RepairError::Permanent(error.to_string())
        }
        error => RepairError::Transient(error.to_string()),
    }
}

/// Classifies a failure to open a repaired replica. `Ok` leaves it out of service without a
/// replacement.
pub(super) fn classify_reopen_failure(error: &ReplicaError) -> Result<(), RepairError> {
    match error {
        // Not corruption, so a new replica would fail too: a failing disk, or a file from a newer
        // release.
        ReplicaError::Storage(error) if !error.is_corrupt() => Ok(()),
        // The small files next to the log cannot be rebuilt from entries.
        error => Err(RepairError::Permanent(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    fn corrupt() -> ReplicaError {
        StorageError::Corrupt { path: "log".into(), index: 3, detail: "checksum".into() }.into()
    }

    fn failing(kind: ErrorKind) -> ReplicaError {
        StorageError::Io { operation: "open", path: "log".into(), source: kind.into() }.into()
    }

    #[test]
    fn corruption_is_repaired_once() {
        let started = |is_out: bool, damaged: &[GroupId], in_progress: &[GroupId]| {
            let out = is_out.then(|| (7, OutOfService::new(&corrupt()))).into_iter().collect();
            start_repairs(&mut in_progress.iter().copied().collect(), &out, damaged.to_vec())
        };
        for (case, started, expected) in [
            ("damaged at the start", started(true, &[7], &[]), vec![7]),
            ("damaged in service", started(false, &[7, 8], &[]), vec![7, 8]),
            ("listed twice while it is closed", started(true, &[7, 7], &[]), vec![7]),
            ("being repaired", started(true, &[7, 8], &[7]), vec![8]),
            ("replaced", started(false, &[], &[7]), vec![]),
            ("replaced and damaged again", started(false, &[7], &[7]), vec![7]),
        ] {
            assert_eq!(started, expected, "{case}");
        }
    }

    #[test]
    fn only_io_errors_are_retried() {
        let is_retried = |error| OutOfService::new(&error).is_transient;
        assert!(
            [ErrorKind::StorageFull, ErrorKind::PermissionDenied]
                .map(failing)
                .into_iter()
                .all(is_retried)
        );
        assert!(![corrupt(), ReplicaError::State("gone".into())].into_iter().any(is_retried));
    }

    #[test]
    fn repair_uses_other_replicas_and_fails_permanently_without_any() {
        let sources_for = |holders: &[NodeId]| {
            let addresses = (1..=3).map(|node| (node, format!("host{node}"))).collect();
            repair_sources(1, holders, addresses)
        };
        assert_eq!(sources_for(&[3, 1]), Ok(vec![(3, "host3".to_owned())]));
        assert_eq!(sources_for(&[1, 9]), Ok(vec![]), "its address may become known");
        assert!(matches!(sources_for(&[1]), Err(RepairError::Permanent(_))));
    }

    #[test]
    fn gap_is_unrepairable_only_if_all_sources_dropped_its_entries() {
        let dropped = |node| (node, FetchFailure::Dropped { first_index: 90 });
        let both =
            "node 2 lacks the entries before index 90; node 3 lacks the entries before index 90";
        assert_eq!(
            classify_fetch_failures(&[dropped(2), dropped(3)]),
            RepairError::Permanent(both.into())
        );
        for (failure, why) in [
            (FetchFailure::RequestFailed("host3 is unreachable".into()), "host3 is unreachable"),
            (FetchFailure::Behind, "node 3 has none of the missing entries"),
            (FetchFailure::Rejected("another term".into()), "node 3: another term"),
        ] {
            let why = format!("node 2 lacks the entries before index 90; {why}");
            assert_eq!(
                classify_fetch_failures(&[dropped(2), (3, failure)]),
                RepairError::Transient(why)
            );
        }
        assert!(
            matches!(classify_fetch_failures(&[]), RepairError::Transient(_)),
            "no source was available"
        );
    }

    #[test]
    fn replica_is_replaced_for_corruption_but_not_for_a_failing_disk() {
        assert!(matches!(classify_scan_failure(&corrupt()), RepairError::Permanent(_)));
        assert!(matches!(classify_reopen_failure(&corrupt()), Err(RepairError::Permanent(_))));
        for kind in [ErrorKind::StorageFull, ErrorKind::PermissionDenied] {
            assert!(matches!(classify_scan_failure(&failing(kind)), RepairError::Transient(_)));
            assert_eq!(classify_reopen_failure(&failing(kind)), Ok(()));
        }
    }
}
