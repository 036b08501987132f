//! Aborts transactions that are open in a partition, but that no coordinator will end.
//!
//! Only `cluster recover` can leave such orphans, by discarding a marker or a coordinator's records.
//! They would hold the partition's readers back for ever.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::v1;

use super::markers::MarkerWriter;
use super::{PAGE_MAX, Transactions, UNFINISHED_STATES};
use crate::cluster::GroupId;
use crate::error::BrokerError;
use crate::replica::{OpenTransaction, PartitionHandle};

/// The interval between checks. Only transactions that stay open for a whole one are looked up.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl Transactions {
    pub(super) async fn abort_orphans_periodically(self) {
        let mut stopping = self.deps.node.watch_stopping();
        let mut seen = BTreeSet::new();
        while tokio::time::timeout(CHECK_INTERVAL, stopping.wait_for(|it| *it)).await.is_err() {
            let mut open = self.open_in_led_partitions();
            let now_open = open.iter().map(|(group, it)| (*group, it.first_offset)).collect();
            open.retain(|(group, it)| seen.contains(&(*group, it.first_offset)));
            seen = now_open;
            for page in open.chunks(PAGE_MAX as usize) {
                if let Err(error) = self.abort_orphans(page).await {
                    tracing::debug!(%error, "cannot check for orphaned transactions");
                }
            }
        }
    }

    fn open_in_led_partitions(&self) -> Vec<(GroupId, OpenTransaction)> {
        let mut all = Vec::new();
        for (group, handle) in self.deps.node.replicas() {
            if handle.is_leader() && handle.stable_offset() < handle.high_watermark() {
                all.extend(handle.open_transactions().into_iter().map(|open| (group, open)));
            }
        }
        all
    }

    async fn abort_orphans(&self, open: &[(GroupId, OpenTransaction)]) -> Result<(), BrokerError> {
        let owners = self.unfinished_of(open.iter().map(|(_, it)| it.producer.id)).await?;
        for (group, open) in open {
            if !owners.get(&open.producer.id).is_some_and(|it| self.may_include(it, *group)) {
                self.abort_orphan(*group, *open).await?;
            }
        }
        Ok(())
    }

    /// Aborts a transaction that is open in a partition that this node leads: as a whole if it has
    /// a coordinator, and otherwise in this partition. Returns `false` if it is being committed.
    pub async fn abort_in_partition(
        &self,
        group: GroupId,
        open: OpenTransaction,
    ) -> Result<bool, BrokerError> {
        let owner = self.unfinished_of([open.producer.id]).await?.remove(&open.producer.id);
        let Some(owner) = owner.filter(|it| self.may_include(it, group)) else {
            return self.abort_orphan(group, open).await.map(|()| true);
        };
        if owner.state() == v1::TransactionState::PrepareAbort {
            return Ok(true);
        }
        self.abort(&owner.name, Some(open.producer), owner.started_at_ms).await
    }

    /// Describes the unfinished transactions of at most [`PAGE_MAX`] producers, by producer ID.
    ///
    /// If a transaction was open in a partition before this call and is missing here, it either has
    /// no coordinator, or its marker has been committed since.
    async fn unfinished_of(
        &self,
        producer_ids: impl IntoIterator<Item = i64>,
    ) -> Result<BTreeMap<i64, v1::TransactionDescription>, BrokerError> {
        // This fails if the node has merely not heard of the topic, where a list would be empty.
        self.coordinators.partition_for("").await?;
        let query = v1::TransactionServiceListRequest {
            states: UNFINISHED_STATES.map(Into::into).into(),
            producer_ids: producer_ids.into_iter().collect(),
            ..Default::default()
        };
        let mut owners = BTreeMap::new();
        for listed in self.list(query, None).await?.transactions {
            let described = self.describe(&listed.name).await?;
            owners.extend(listed.producer.map(|producer| (producer.id, described)));
        }
        Ok(owners)
    }

    /// Whether a partition takes part in a transaction, or might: a coordinator cannot name the
    /// partitions of a topic that is not in its metadata yet.
    fn may_include(&self, transaction: &v1::TransactionDescription, group: GroupId) -> bool {
        let view = self.deps.node.shared_view();
        let is_it = |it: &v1::TransactionPartition| {
            view.placement(&it.topic, it.partition).is_none_or(|found| found.group == group)
        };
        transaction.partitions.len() < transaction.partition_count as usize
            || transaction.partitions.iter().any(is_it)
    }

    async fn abort_orphan(&self, group: GroupId, open: OpenTransaction) -> Result<(), BrokerError> {
        let is_still_open = |handle: PartitionHandle| {
            handle.open_transactions().iter().any(|it| it.first_offset == open.first_offset)
        };
        if !self.deps.node.replica(group).is_some_and(is_still_open) {
            return Ok(());
        }
        tracing::warn!(
            group,
            producer_id = open.producer.id,
            first_offset = open.first_offset,
            "aborting a transaction that no coordinator knows; a recovery discarded its state"
        );
        MarkerWriter(&self.deps).abort_orphan(group, open).await
    }
}
