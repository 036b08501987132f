//! Counts the records that a change of a topic's configuration would delete.
//!
//! Each partition's leader counts its own. A leader that does not respond, or is too old to know
//! the request, leaves its partitions unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::deletion::Deletion;
use highwater_wire::internal::{
    PreviewRetentionRequest, PreviewRetentionResponse, RetentionPreview,
};

use super::TopicService;
use crate::access::{Principal, Resource};
use crate::cluster::topic_config::{self, TieringConfig, TopicConfig};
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

/// Returns the kinds of deletion that a change of a topic's configuration causes, and the limits
/// beyond which leaders must count the records, if they can.
fn effect_of_change(
    current: &BTreeMap<String, String>,
    planned: &BTreeMap<String, String>,
    was_tiered: bool,
) -> (Deletion, Option<PreviewRetentionRequest>) {
    let (old, new) = (TopicConfig::read(current), TopicConfig::read(planned));
    let lowered = |limit: fn(&TopicConfig) -> Option<u64>| {
        let before = limit(&old).filter(|_| old.delete);
        limit(&new).filter(|after| new.delete && before.is_none_or(|before| *after < before))
    };
    let retention_ms = lowered(|config| config.retention_ms);
    // A lower `segment.ms` or `segment.bytes` seals the active segment sooner, and an unchanged
    // size limit can then delete it.
    let rolls_sooner =
        new.delete && (new.segment_ms < old.segment_ms || new.segment_bytes < old.segment_bytes);
    let retention_bytes =
        lowered(|config| config.retention_bytes).or(new.retention_bytes.filter(|_| rolls_sooner));
    let mut deletion = Deletion::default();
    deletion.is_compacted = new.compact;
    let is_compacting = old.compact && !topic_config::is_cleanup_paused(current);
    deletion.starts_compaction =
        new.compact && !topic_config::is_cleanup_paused(planned) && !is_compacting;
    deletion.compacts_sooner = new.compact
        && (deletion.starts_compaction
            || new.delete_retention_ms < old.delete_retention_ms
            || new.min_compaction_lag_ms < old.min_compaction_lag_ms);

    let is_dropping = |it: TieringConfig| !it.is_enabled && it.deletes_on_disable;
    let drops_remote = was_tiered
        && is_dropping(TieringConfig::read(planned))
        && !is_dropping(TieringConfig::read(current));
    deletion.lowers_retention = drops_remote || retention_ms.is_some() || retention_bytes.is_some();
    let limits = PreviewRetentionRequest {
        group_ids: Vec::new(),
        retention_ms,
        retention_bytes,
        drops_remote,
    };
    (deletion, deletion.lowers_retention.then_some(limits))
}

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
        let was_tiered = self.node.shared_view().tiering.was_tiered(&topic.name);
        let (mut deletion, limits) = effect_of_change(&topic.config, planned, was_tiered);
        let mut deleted = BTreeMap::new();
        if deletion.lowers_retention {
            deletion.unknown_partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        }
        if let Some(limits) = limits
            && self.authorizer.may_see(principal, Resource::Topic(&topic.name))
        {
            for (partition, preview) in self.count_beyond_limits(topic, &limits).await {
                deleted.insert(partition, preview.records_deleted);
                deletion.records += preview.records_deleted;
                deletion.records_total += preview.records;
                deletion.unknown_partitions = deletion.unknown_partitions.saturating_sub(1);
            }
        }
        (deletion, deleted)
    }

    /// Counts the records beyond `limits` in each partition whose leader responds.
    pub(in crate::service) async fn count_beyond_limits(
        &self,
        topic: &TopicView,
        limits: &PreviewRetentionRequest,
    ) -> BTreeMap<u32, RetentionPreview> {
        let view = self.node.shared_view();
        let routed =
            topic.partitions.iter().filter_map(|partition| view.with_leader(partition.group));
        let responses = fan_out(routed, |leader, group_ids| {
            self.preview_retention_on(
                leader,
                PreviewRetentionRequest { group_ids, ..limits.clone() },
            )
        });
        let responses = responses.await.into_iter();
        let partitions: BTreeMap<GroupId, u32> =
            topic.partitions.iter().map(|it| it.group).zip(0..).collect();
        let previews = responses.flat_map(|response| response.partitions);
        previews.filter_map(|it| Some((*partitions.get(&it.group_id)?, it))).collect()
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
    pub async fn preview_retention_here(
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::topic_config::key_names;

    /// For each destructive key, a configuration and a value that deletes records under it. An
    /// empty value resets the key.
    const DESTRUCTIVE: [(&str, &str, &str); 13] = [
        ("cleanup.paused", "cleanup.paused=true", ""),
        ("cleanup.paused", "cleanup.paused=true cleanup.policy=compact", ""),
        ("cleanup.policy", "", "compact"),
        ("cleanup.policy", "cleanup.policy=compact", ""),
        ("delete.retention.ms", "cleanup.policy=compact", "1"),
        ("min.compaction.lag.ms", "cleanup.policy=compact min.compaction.lag.ms=9", ""),
        ("remote.log.delete.on.disable", "", "true"),
        (
            "remote.storage.enable",
            "remote.storage.enable=true remote.log.delete.on.disable=true",
            "",
        ),
        ("retention.bytes", "", "1"),
        ("retention.ms", "", "1"),
        ("retention.ms", "retention.ms=-1", ""),
        ("segment.bytes", "retention.bytes=1", "1048576"),
        ("segment.ms", "retention.bytes=1", "1000"),
    ];

    /// The harmless keys, by reason.
    const HARMLESS: [(&str, &[&str]); 5] = [
        (
            "they apply only to new events, or reject them",
            &[
                "compression.type",
                "errors.deadletterqueue.group.enable",
                "max.message.bytes",
                "message.timestamp.after.max.ms",
                "message.timestamp.before.max.ms",
                "message.timestamp.difference.max.ms",
                "message.timestamp.type",
                "min.insync.replicas",
                "schema.validation",
            ],
        ),
        (
            "they start a compaction that the other keys already allow at any time",
            &["max.compaction.lag.ms", "min.cleanable.dirty.ratio"],
        ),
        (
            "an event leaves the disk only after its upload",
            &["local.retention.bytes", "local.retention.ms", "remote.log.copy.disable"],
        ),
        (
            "they limit the rate of reassignments",
            &["follower.replication.throttled.replicas", "leader.replication.throttled.replicas"],
        ),
        (
            "they have no effect",
            &[
                "compression.gzip.level",
                "compression.lz4.level",
                "compression.zstd.level",
                "confluent.key.schema.validation",
                "confluent.value.schema.validation",
                "file.delete.delay.ms",
                "flush.messages",
                "flush.ms",
                "index.interval.bytes",
                "message.downconversion.enable",
                "message.format.version",
                "preallocate",
                "segment.index.bytes",
                "segment.jitter.ms",
                "unclean.leader.election.enable",
            ],
        ),
    ];

    #[test]
    fn every_topic_key_is_previewed_or_harmless() {
        for key in key_names() {
            let is_destructive = DESTRUCTIVE.iter().any(|it| it.0 == key);
            let is_harmless = HARMLESS.iter().any(|(_, keys)| keys.contains(&key));
            assert_ne!(is_destructive, is_harmless, "classify '{key}'");
        }
        for (key, config, value) in DESTRUCTIVE {
            let pairs = config.split_whitespace().filter_map(|pair| pair.split_once('='));
            let current: BTreeMap<String, String> =
                pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            let mut planned = current.clone();
            planned.insert(key.to_owned(), value.to_owned());
            planned.retain(|_, value| !value.is_empty());
            let was_tiered = true;
            let (changed, _) = effect_of_change(&current, &planned, was_tiered);
            assert!(changed.summary().is_some(), "{key}={value}");
            assert_eq!(effect_of_change(&planned, &planned, was_tiered).0.summary(), None, "{key}");
        }
    }
}
