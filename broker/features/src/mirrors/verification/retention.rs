//! Finds the settings that would delete copied records as soon as a topic stops.
//!
//! A copy deletes only what its source has deleted. The source's segments end elsewhere, so it may
//! still have records that the same limits would delete here.

use highwater_wire::internal::{MirrorInspection, SuspendedSetting};
use highwater_wire::shell;
use highwater_wire::v1::MirrorFinding;

use super::Evidence;
use crate::cluster::topic_config::{TieringConfig, TopicConfig};
use crate::findings::Count;
use crate::mirrors::findings::{Kind, SETTING, with_count};
use crate::mirrors::target::{LocalMirror, LocalTopic, Reports};

const UNLIMITED: &str = "-1";

/// Returns the settings that delete records according to the leaders' inspections, or may do so.
pub fn destructive_settings(topic: &LocalTopic, reports: &Reports) -> Vec<SuspendedSetting> {
    let config = TopicConfig::read(&topic.view.config);
    let tiering = TieringConfig::read(&topic.view.config);
    let limit = |limit: Option<u64>| limit.filter(|_| config.delete).map(|it| it.to_string());
    let drops_remote =
        (!tiering.is_enabled && tiering.deletes_on_disable).then(|| "true".to_owned());
    let total = |count: fn(&MirrorInspection) -> Option<u64>| {
        let mut inspections =
            topic.partitions().filter_map(|(_, group)| reports.get(&group)?.inspection.as_ref());
        inspections.try_fold(0_u64, |total, found| Some(total.saturating_add(count(found)?)))
    };
    let settings = [
        ("retention.ms", limit(config.retention_ms), UNLIMITED, total(|it| it.expired_offsets)),
        (
            "retention.bytes",
            limit(config.retention_bytes),
            UNLIMITED,
            total(|it| it.excess_offsets),
        ),
        (
            "remote.log.delete.on.disable",
            drops_remote,
            "false",
            total(|it| Some(it.remote_offsets)),
        ),
    ];
    let destructive = settings.into_iter().filter_map(|(key, value, replacement, offsets)| {
        Some(SuspendedSetting {
            topic: topic.view.name.clone(),
            topic_id: topic.view.id.clone(),
            key: key.to_owned(),
            value: value.filter(|_| offsets != Some(0))?,
            replacement: replacement.to_owned(),
            offsets,
        })
    });
    destructive.collect()
}

fn amount(setting: &SuspendedSetting) -> String {
    let unknown = || "an unknown number of offsets".to_owned();
    setting.offsets.map_or_else(unknown, |count| Count::new(count, false).of("offset"))
}

/// Reports the settings that a switch would replace.
pub(super) fn pending(evidence: &Evidence<'_>, topic: &LocalTopic) -> Vec<MirrorFinding> {
    let finding = |setting: SuspendedSetting| {
        let SuspendedSetting { topic, key, value, replacement, offsets, .. } = &setting;
        let effect = format!("has {key}={value}, which would delete {} at once", amount(&setting));
        let predicate = format!("{effect}, so a switch sets it to {replacement}");
        with_count(Kind::RetentionSuspended.about(SETTING, topic, predicate), *offsets)
    };
    destructive_settings(topic, evidence.reports).into_iter().map(finding).collect()
}

/// Reports the replaced settings of `topics` that have not been changed since.
pub(super) fn suspended(local: &LocalMirror, topics: &[&LocalTopic]) -> Vec<MirrorFinding> {
    debug_assert!(topics.is_sorted_by_key(|topic| &topic.view.name));
    let findings = local.mirror.suspended.iter().filter_map(|setting| {
        let SuspendedSetting { topic, topic_id, key, value, replacement, offsets } = setting;
        let view = &topics[topics.binary_search_by_key(&topic, |it| &it.view.name).ok()?].view;
        if view.id != *topic_id || view.config.get(key) != Some(replacement) {
            return None;
        }
        let predicate = format!(
            "now has {key}={replacement}, because {value} would have deleted {} at the switch; \
             once they are consumed, run '{}'",
            amount(setting),
            shell::command("broker-cli topic alter", topic, &format!(" -c {key}={value}"))
        );
        Some(with_count(Kind::RetentionSuspended.about(SETTING, topic, predicate), *offsets))
    });
    findings.collect()
}
