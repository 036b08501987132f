//! Counts the records that a change of a topic's configuration would delete.
//!
//! Each partition's leader counts its own. A leader that does not respond, or is too old to know
//! the request, leaves its partitions unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use highwater_proto::deletion::Deletion;
use highwater_proto::internal::{
    PreviewRetentionRequest, PreviewRetentionResponse, RetentionPreview,
};

use super::TopicService;
use crate::access::{Principal, Resource};
use crate::cluster::topic_config::{TieringConfig, TopicConfig};
use crate::cluster::{GroupId, fan_out};
use crate::service::{NodeId, TopicView, run_blocking};

/// Records that expire within this time count as deleted. Otherwise a retention of a few seconds
/// would look harmless on a topic that was just written. It also covers the time that the user
/// takes to confirm the change.
const LOOKAHEAD_MS: u64 = 60_000;
/// Timeout for a leader to confirm its leadership.
const LEADERSHIP_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for reading a tiered partition's manifest.
const MANIFEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node has to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl TopicService {
    /// Reports what replacing a topic's configuration with `planned` would delete. For a principal
    /// that may not see the topic, the records are not counted and every partition is unknown.
    /// Also returns the number of deleted offsets in each partition that was counted.
    pub(super) async fn preview_deletion(
        &self,
        principal: &Principal,
        topic: &TopicView,
        planned: &BTreeMap<String, String>,
    ) -> (Deletion, BTreeMap<u32, u64>) {
        let (old, new) = (TopicConfig::read(&topic.config), TopicConfig::read(planned));
        let lowered = |limit: fn(&TopicConfig) -> Option<u64>| {
            let before = limit(&old).filter(|_| old.delete);
            limit(&new).filter(|after| new.delete && before.is_none_or(|before| *after < before))
        };
        let retention_ms = lowered(|config| config.retention_ms);
        // A lower `segment.ms` seals the active segment sooner, and an unchanged size limit can
        // then delete it.
        let rolls_sooner = new.delete && new.segment_ms < old.segment_ms;
        let retention_bytes = lowered(|config| config.retention_bytes)
            .or(new.retention_bytes.filter(|_| rolls_sooner));
        let mut deletion = Deletion::default();
        deletion.is_compacted = new.compact;
        deletion.starts_compaction = new.compact && !old.compact;
        deletion.compacts_sooner = new.compact
            && (deletion.starts_compaction
                || new.delete_retention_ms < old.delete_retention_ms
                || new.min_compaction_lag_ms < old.min_compaction_lag_ms);
        // Compacted segments age by their records' timestamps, which can be much older than their
        // append times. Leaders cannot count the effect of that in advance.
        let ages_by_timestamp =
            deletion.starts_compaction && new.delete && new.retention_ms.is_some();
        let is_dropping = |it: TieringConfig| !it.is_enabled && it.deletes_on_disable;
        let drops_remote = self.node.shared_view().tiering.was_tiered(&topic.name)
            && is_dropping(TieringConfig::read(planned))
            && !is_dropping(TieringConfig::read(&topic.config));
        deletion.lowers_retention = drops_remote
            || retention_ms.is_some()
            || retention_bytes.is_some()
            || ages_by_timestamp;
        if !deletion.lowers_retention {
            return (deletion, BTreeMap::new());
        }
        deletion.unknown_partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        if ages_by_timestamp || !self.authorizer.may_see(principal, Resource::Topic(&topic.name)) {
            return (deletion, BTreeMap::new());
        }

        let view = self.node.shared_view();
        let routed =
            topic.partitions.iter().filter_map(|partition| view.with_leader(partition.group));
        let responses = fan_out(routed, |leader, group_ids| {
            let request =
                PreviewRetentionRequest { group_ids, retention_ms, retention_bytes, drops_remote };
            self.preview_retention_on(leader, request)
        });
        let responses = responses.await.into_iter();
        let partitions: BTreeMap<GroupId, u32> =
            topic.partitions.iter().map(|it| it.group).zip(0..).collect();
        let mut deleted = BTreeMap::new();
        for preview in responses.flat_map(|response| response.partitions) {
            deleted
                .extend(partitions.get(&preview.group_id).map(|it| (*it, preview.records_deleted)));
            deletion.records += preview.records_deleted;
            deletion.records_total += preview.records;
            deletion.unknown_partitions = deletion.unknown_partitions.saturating_sub(1);
        }
        (deletion, deleted)
    }

    async fn preview_retention_on(
        &self,
        node: NodeId,
        request: PreviewRetentionRequest,
    ) -> Option<PreviewRetentionResponse> {
        if node == self.node.id() {
            return Some(self.preview_retention_here(&request).await);
        }
        let address =
            self.node.internal_address_of(node).ok().filter(|_| self.node.is_alive(node))?;
        let response = self.calls.preview_retention(&address, request);
        tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok()?.ok()
    }

    /// Counts the records beyond the retention limits in each requested partition that this node
    /// leads.
    pub(crate) async fn preview_retention_here(
        &self,
        request: &PreviewRetentionRequest,
    ) -> PreviewRetentionResponse {
        let now_ms = self.clock.wall_ms();
        let horizon_ms = now_ms.saturating_add_unsigned(LOOKAHEAD_MS);
        let cutoff_ms = request.retention_ms.map(|age| horizon_ms.saturating_sub_unsigned(age));
        let bytes_max = request.retention_bytes;
        let previews = request.group_ids.iter().map(|&group_id| async move {
            let handle = self.node.replica(group_id)?;
            let status = tokio::time::timeout(LEADERSHIP_TIMEOUT, handle.confirmed_status())
                .await
                .ok()?
                .ok()?;
            let local_start = if request.drops_remote { handle.local_start_offset() } else { 0 };
            let manifest = match request.drops_remote {
                true => None,
                false => {
                    tokio::time::timeout(MANIFEST_TIMEOUT, handle.manifest()).await.ok()?.ok()?
                }
            };
            let find = move || {
                let objects = manifest.as_ref().map(|manifest| manifest.objects.as_slice());
                handle.first_retained_offset(
                    now_ms,
                    cutoff_ms,
                    bytes_max,
                    objects.unwrap_or_default(),
                )
            };
            let first = run_blocking(&self.tasks, "previewing retention", find).await.ok()?;
            let (start, end) = (status.log_start_offset, status.high_watermark);
            let records_deleted = first.max(local_start).min(end).saturating_sub(start);
            Some(RetentionPreview { group_id, records: end.saturating_sub(start), records_deleted })
        });
        PreviewRetentionResponse {
            partitions: join_all(previews).await.into_iter().flatten().collect(),
        }
    }
}
