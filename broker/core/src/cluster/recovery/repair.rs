//! Repairs corrupt replicas with entries fetched from other replicas.
//!
//! This module executes and retries what `plan` decides. `highwater_storage::Repair` verifies the
//! entries. Corrupt data is never deleted.

mod plan;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_storage::{Repair, StorageError, Supply};
use highwater_wire::shell;
use highwater_wire::v1::QuarantinedReplica;
use tokio::sync::Semaphore;

use self::plan::{FetchFailure, RepairError};
use super::{Repairs, sources};
use crate::backoff::Backoff;
use crate::cluster::node::Node;
use crate::cluster::out_of_service::OutOfService;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId};
use crate::replica::{Quarantine, ReplicaError};

/// Interval between checks for corrupt replicas.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of concurrent repairs.
const REPAIRS_MAX: usize = 2;
/// Backoff after no other replica could supply the missing entries.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum number of backoffs before a repair starts on a full disk.
const FULL_DISK_BACKOFFS_MAX: u32 = 30;
/// Maximum interval between attempts to open a replica after an I/O error.
const REOPEN_BACKOFF_MAX: Duration = Duration::from_secs(4);
const SALVAGE_REMEDY: &str = "'broker-cli cluster recover --all' keeps what is intact";

/// Returns the command that ends a quarantine on which no repair works.
fn remedy(node: &Node, group: GroupId) -> String {
    if node.engine().conflict_of(group).is_some() {
        return "'broker-cli cluster recover --all' shows both sides, and keeps one".to_owned();
    }
    let (metadata, leader) = (node.metadata(), node.leader_of(group));
    let command = match metadata.topics.locate(group) {
        Some((topic, partition, _)) if leader.is_some_and(|leader| node.is_alive(leader)) => {
            let options = format!(" -p {partition} --node {}", node.id());
            shell::command("replace-replica", &topic.name, &options)
        }
        _ => "recover --all".to_owned(),
    };
    format!("remove the cause and restart the node, or else run 'broker-cli cluster {command}'")
}

impl Repairs<'_> {
    /// Repairs corrupt replicas, a few at a time, until the node stops.
    pub(crate) async fn repair_loop(self) {
        let (slots, replicas) = (Semaphore::new(REPAIRS_MAX), &self.node.inner.replicas);
        let mut in_progress = BTreeSet::new();
        let mut repairs = FuturesUnordered::new();
        let mut reopen_backoff = Backoff::new(POLL_INTERVAL, REOPEN_BACKOFF_MAX);
        let mut reopen_in = Duration::ZERO;
        loop {
            tokio::select! {
                () = self.node.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {
                    let (out, damaged) = (replicas.out_of_service(), replicas.damaged());
                    let started = plan::start_repairs(&mut in_progress, &out, damaged);
                    repairs.extend(started.into_iter().map(|it| self.repair_until_done(it, &slots)));
                    reopen_in = reopen_in.saturating_sub(POLL_INTERVAL);
                    if !out.values().any(|state| state.is_transient) {
                        reopen_backoff.reset();
                    } else if reopen_in.is_zero() {
                        reopen_in = reopen_backoff.next_delay();
                        for (group, _) in out.iter().filter(|(_, state)| state.is_transient) {
                            self.retry_opening(*group).await;
                        }
                    }
                }
                Some(group) = repairs.next() => drop(in_progress.remove(&group)),
            }
        }
    }

    /// Retries opening a replica that failed with an I/O error.
    async fn retry_opening(self, group: GroupId) {
        let replicas = &self.node.inner.replicas;
        let Some(_lock) = replicas.try_lock(group) else { return };
        // Its topic may have been deleted since this was planned.
        if replicas.is_out_of_service(group) {
            let node = self.node.clone();
            match self.node.run_blocking(move || node.reopen(group)).await {
                Ok(()) => {
                    tracing::info!(group, "opened a replica that had failed to open");
                    replicas.clear_out_of_service(group);
                }
                Err(_) if !replicas.is_out_of_service(group) => {}
                // The first failure was logged.
                Err(error @ ReplicaError::Storage(StorageError::Io { .. })) => {
                    replicas.mark_out_of_service(group, OutOfService::new(&error));
                }
                Err(error) => replicas.mark_failed(group, &error),
            }
        }
    }

    /// Whether the local replica is superseded, fenced or orphaned, and so must not be repaired.
    pub(crate) fn is_replaced(self, group: GroupId) -> bool {
        // After a read error, the repair fails too and is retried.
        let is_superseded =
            |newer| matches!(self.node.engine().is_superseded(group, newer), Ok(true));
        if group == METADATA_GROUP {
            let newer = self.node.inner.membership.joined.metadata_replica();
            return newer.is_some_and(|new| is_superseded(new.replica));
        }
        let metadata = self.node.metadata();
        if matches!(self.node.fencing().has_abandoned_replica(&metadata, group), Ok(true)) {
            return true;
        }
        let Some(partition) = metadata.topics.partition(group) else { return false };
        let assigned = partition.assigned_to(self.node.id());
        let newer = assigned.filter(|assigned| !partition.is_founding(*assigned));
        newer.is_some_and(is_superseded)
    }

    /// Retries a repair until the replica is repaired or replaced. Returns `group`.
    async fn repair_until_done(self, group: GroupId, slots: &Semaphore) -> GroupId {
        loop {
            let lock = self.node.inner.replicas.lock(group).await;
            let outcome = match self.is_replaced(group) {
                true if group == METADATA_GROUP => {
                    self.install_new_metadata_replica().await.map_err(RepairError::Transient)
                }
                true => Ok(()),
                false => self.repair(group, slots).await,
            };
            drop(lock);
            match outcome {
                Ok(()) => return group,
                Err(RepairError::Transient(why)) => self.back_off(group, &why).await,
                Err(RepairError::Permanent(why)) => {
                    // A restored node has reported that once for all its replicas.
                    if !self.node.engine().journal_record(group).is_ok_and(|it| it.is_incomplete())
                    {
                        tracing::error!(group, %why, "the replica cannot be repaired");
                    }
                    self.node.inner.deps.metrics.repaired(false, 0);
                    self.wait_until_replaced(group, &why).await;
                    return group;
                }
            }
        }
    }

    /// Requests a replacement for an unrepairable replica, and waits for it.
    async fn wait_until_replaced(self, group: GroupId, why: &str) {
        let is_moving =
            || self.node.metadata().topics.partition(group).is_some_and(|it| !it.target.is_empty());
        while self.node.inner.replicas.is_out_of_service(group) {
            let replaced = match group {
                METADATA_GROUP => {
                    // A recovery may be replacing the directory.
                    let _lock = self.node.inner.replicas.lock(group).await;
                    match self.node.inner.replicas.is_out_of_service(group) {
                        true => self.replace_local_metadata_replica().await,
                        false => Ok(()),
                    }
                }
                _ => self.replace_local_replica(group).await,
            };
            let next = match replaced {
                Ok(()) => "a new replica will replace it".to_owned(),
                // Thousands of replicas may wait for their moves, and a confirmation wakes the group.
                Err(blocker)
                    if is_moving() || self.node.members().has_confirmed_leader(group).await =>
                {
                    blocker
                }
                Err(blocker) => {
                    format!("{blocker}; if no other replica can lead, {SALVAGE_REMEDY}")
                }
            };
            let status = format!("not possible: {why}; {next}");
            self.node.inner.replicas.set_repair_status(group, status);
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    async fn back_off(self, group: GroupId, why: &str) {
        self.node.inner.replicas.set_repair_status(group, format!("waiting: {why}"));
        tokio::time::sleep(RETRY_BACKOFF).await;
    }

    /// Delays a repair on a full disk, where the replica would fail again after a scan of its whole
    /// log. The delay is bounded, because only a replica in service can free its own space.
    async fn wait_for_space(self, group: GroupId) {
        for _ in 0..FULL_DISK_BACKOFFS_MAX {
            if !self.node.is_disk_full() || !self.node.inner.replicas.is_out_of_service(group) {
                return;
            }
            self.back_off(group, "the disk is full").await;
        }
    }

    /// Returns the local replicas that are out of service.
    pub fn quarantined_replicas(self) -> Vec<(GroupId, QuarantinedReplica)> {
        let node = self.node.id();
        let replica = |(group, Quarantine { why, is_damage }, repair): (_, _, String)| {
            let repair =
                if is_damage || !repair.is_empty() { repair } else { remedy(self.node, group) };
            (group, QuarantinedReplica { node, why, repair })
        };
        self.node.inner.replicas.unusable().into_iter().map(replica).collect()
    }

    async fn repair(self, group: GroupId, slots: &Semaphore) -> Result<(), RepairError> {
        if let Some(quarantine) = self.node.engine().get(group).and_then(|h| h.quarantined()) {
            let out = OutOfService { quarantine, is_transient: false, repair: String::new() };
            self.node.inner.replicas.mark_out_of_service(group, out);
            self.node.engine().take_out_of_service(group).await;
            self.wait_for_space(group).await;
        }
        let mut slot = slots.acquire().await;
        if !self.node.inner.replicas.is_out_of_service(group) {
            return Ok(());
        }
        self.node.inner.replicas.start_repair_status(group, "scanning for damage");
        let engine = self.node.engine().clone();
        let started = self.node.run_blocking(move || engine.begin_repair(group)).await;
        let mut repair = started.map_err(|error| plan::classify_scan_failure(&error))?;
        let mut entries = 0;
        while repair.gap().is_some() {
            // The topic may also have been deleted meanwhile.
            if self.is_replaced(group) || !self.node.inner.replicas.is_out_of_service(group) {
                return Ok(());
            }
            let filled;
            (repair, filled) = self.fill_gap(group, repair).await;
            match filled {
                Ok(count) => {
                    entries += count;
                    self.node.inner.replicas.forget_survey(group);
                    let status = "fetching entries from other replicas".to_owned();
                    self.node.inner.replicas.set_repair_status(group, status);
                }
                Err(RepairError::Transient(why)) => {
                    let why = format!("{why}; unless another replica returns, {SALVAGE_REMEDY}");
                    if group == METADATA_GROUP {
                        // Nothing else would unlock the directory for a recovery.
                        return Err(RepairError::Transient(why));
                    }
                    // It may wait for good, and must not keep other repairs from starting.
                    drop(slot);
                    self.back_off(group, &why).await;
                    slot = slots.acquire().await;
                }
                Err(error) => return Err(error),
            }
        }
        let segments = repair.segments_repaired();
        drop(repair);
        if !self.node.inner.replicas.is_out_of_service(group) {
            return Ok(());
        }
        let node = self.node.clone();
        if let Err(error) = self.node.run_blocking(move || node.reopen(group)).await {
            self.node.inner.replicas.mark_failed(group, &error);
            return plan::classify_reopen_failure(&error);
        }
        self.node.inner.replicas.clear_out_of_service(group);
        self.node.inner.deps.metrics.repaired(true, entries);
        tracing::info!(group, segments, entries, "repaired a replica and returned it to service");
        Ok(())
    }

    /// Fills as much of the gap as possible from the first replica with matching entries. Returns
    /// the number of entries fetched.
    async fn fill_gap(
        self,
        group: GroupId,
        mut repair: Repair,
    ) -> (Repair, Result<u64, RepairError>) {
        let addresses = match self.replica_sources(group) {
            Ok(addresses) => addresses,
            Err(error) => return (repair, Err(error)),
        };
        let mut failures = Vec::new();
        for (node, address) in addresses {
            // Read the gap again: after rejected entries it may start at an earlier index.
            let Some(gap) = repair.gap() else { break };
            let (first, last) = (gap.first_index, gap.end_index - 1);
            tracing::debug!(group, first, last, node, "fetching entries for a repair");
            let (entries, origin) = match sources::fetch(self.node, &address, group, gap).await {
                Ok(Supply::Entries(entries, _)) if entries.is_empty() => {
                    failures.push((node, FetchFailure::Behind));
                    continue;
                }
                Ok(Supply::Entries(entries, origin)) => (entries, origin),
                Ok(Supply::NoneBefore(first_index)) => {
                    failures.push((node, FetchFailure::Dropped { first_index }));
                    continue;
                }
                Err(why) => {
                    failures.push((node, FetchFailure::RequestFailed(why)));
                    continue;
                }
            };
            let count = entries.len() as u64;
            let supplying = self.node.run_blocking(move || {
                let outcome = repair.supply(&entries, origin);
                (repair, outcome)
            });
            let outcome;
            (repair, outcome) = supplying.await;
            match outcome {
                Ok(()) => return (repair, Ok(count)),
                Err(error) if repair.gap().is_none() => {
                    return (repair, Err(plan::classify_scan_failure(&error.into())));
                }
                // Another replica may have the right ones.
                Err(error) => failures.push((node, FetchFailure::Rejected(error.to_string()))),
            }
        }
        (repair, Err(plan::classify_fetch_failures(&failures)))
    }

    /// Returns the other nodes that hold a replica of a group, with their addresses.
    fn replica_sources(self, group: GroupId) -> Result<Vec<(NodeId, String)>, RepairError> {
        let nodes = self.node.engine().nodes_of(group);
        let nodes = nodes.map_err(|error| plan::classify_scan_failure(&error.into()))?;
        plan::repair_sources(self.node.id(), &nodes, self.node.other_nodes())
    }
}
