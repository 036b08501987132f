//! Merges the metadata, the controller's status and the leaders' reports into a mirror's description.

use highwater_proto::internal::{MirrorControllerStatus, MirrorPartitionReport};
use highwater_proto::v1::{self, MirrorProblem, MirroredTopicState};

use super::problems::{SOURCE, TOPIC, blocking, general, notice, prioritize};
use super::target::{LocalMirror, LocalTopic, Reports};
use crate::cluster::MirrorState;

/// Returns a partition's lag, given the watermark that the controller read. It is known only while
/// the leader reaches the source too.
pub(super) fn lag(report: &MirrorPartitionReport, source_end: u64) -> Option<u64> {
    Some(report.source_end_offset?.max(source_end).saturating_sub(report.end_offset))
}

/// Returns the age of a recovery point, which a node with a slightly later time may have set.
pub fn age_ms(recovery_point_ms: i64, now_ms: i64) -> u64 {
    u64::try_from(now_ms - recovery_point_ms).unwrap_or(0)
}

/// `status` is `None` if the metadata leader did not respond.
pub fn describe(
    local: &LocalMirror,
    status: Option<MirrorControllerStatus>,
    reports: &Reports,
    now_ms: i64,
) -> v1::Mirror {
    let mirror = &local.mirror;
    let mut status = status.unwrap_or_else(|| {
        let text = "the metadata leader did not report the mirror's progress".to_owned();
        MirrorControllerStatus { problems: vec![general(text, true)], ..Default::default() }
    });
    let mut problems = std::mem::take(&mut status.problems);
    // An error of the whole source would otherwise be repeated for every topic.
    let is_interrupted = problems.iter().any(|it| it.is_blocking && it.resource == SOURCE);
    for topic in local.topics.values() {
        problems.extend(failure(topic));
        problems.extend(missing_report(topic, reports));
        if topic.mirrored.state == MirrorState::Mirroring && !is_interrupted {
            problems.extend(copy_problem(topic, reports));
        }
    }
    // A silent source causes an error only after a timeout.
    let mut partitions =
        local.topics_in(MirrorState::Mirroring).into_iter().flat_map(|it| it.partitions());
    if mirror.recovery_point_ms.is_some()
        && !problems.iter().any(|it| it.is_blocking)
        && partitions
            .any(|(_, it)| reports.get(&it).is_some_and(|it| it.source_end_offset.is_none()))
    {
        problems.push(general("the lag is unknown until the source responds".to_owned(), false));
    }
    prioritize(&mut problems);
    // Once the mirror has stopped, the stored recovery point is final.
    let recovery_point_ms =
        status.recovery_point_ms.filter(|_| mirror.is_discovering).max(mirror.recovery_point_ms);
    let mut described = v1::Mirror {
        name: mirror.name.clone(),
        patterns: mirror.patterns.as_slice().to_vec(),
        source_cluster_id: mirror.source_cluster_id.clone(),
        is_discovering: mirror.is_discovering,
        copies_schemas: mirror.copies_schemas,
        recovery_point_ms,
        recovery_point_age_ms: recovery_point_ms.map(|it| age_ms(it, now_ms)),
        remaining_ms: None,
        topics: local.topics.values().map(|it| describe_topic(it, &status, reports)).collect(),
        problems,
    };
    described.remaining_ms = described.lag().and_then(|lag| match lag {
        0 => Some(0),
        _ => lag.saturating_mul(60_000).checked_div(status.catch_up_per_minute),
    });
    described
}

fn describe_topic(
    topic: &LocalTopic,
    status: &MirrorControllerStatus,
    reports: &Reports,
) -> v1::MirroredTopic {
    let state = match topic.mirrored.state {
        MirrorState::Mirroring => MirroredTopicState::Mirroring,
        MirrorState::Failed => MirroredTopicState::Failed,
        MirrorState::Stopping => MirroredTopicState::Stopping,
        MirrorState::Stopped => MirroredTopicState::Stopped,
    };
    let mut total = v1::MirroredTopic {
        name: topic.view.name.clone(),
        state: state.into(),
        lag: (state == MirroredTopicState::Mirroring).then_some(0),
        unmirrored_offsets: (state == MirroredTopicState::Stopped).then_some(0),
        ..Default::default()
    };
    let add = |sum: Option<u64>, more: Option<u64>| Some(sum?.saturating_add(more?));
    for (partition, raft_group) in topic.partitions() {
        let report = reports.get(&raft_group);
        let source_end = status.source_end_offsets.get(&raft_group).copied();
        let both = report.zip(source_end);
        total.lag = add(total.lag, both.and_then(|(report, end)| lag(report, end)));
        let unmirrored = both.and_then(|(report, end)| end.checked_sub(report.end_offset));
        total.unmirrored_offsets = add(total.unmirrored_offsets, unmirrored);
        if let Some(report) = report {
            let copied = report.end_offset.saturating_sub(report.start_offset);
            total.copied_offsets = total.copied_offsets.saturating_add(copied);
            total.skipped_offsets = total.skipped_offsets.saturating_add(report.skipped_offsets);
        }
        let fetched_end = report.and_then(|it| it.source_end_offset).unwrap_or(0);
        total.partitions.push(v1::MirroredPartition {
            partition,
            end_offset: report.map(|it| it.end_offset.cast_signed()),
            source_end_offset: source_end.map(|end| end.max(fetched_end).cast_signed()),
        });
    }
    total
}

fn failure(topic: &LocalTopic) -> Option<MirrorProblem> {
    let (name, why) = (&topic.view.name, &topic.mirrored.failure);
    match topic.mirrored.state {
        MirrorState::Failed => Some(blocking(TOPIC, name, format!("has failed: {why}"))),
        _ if why.is_empty() => None,
        _ => Some(notice(
            TOPIC,
            name,
            format!("had failed, and may end before the recovery point: {why}"),
        )),
    }
}

fn missing_report(topic: &LocalTopic, reports: &Reports) -> Option<MirrorProblem> {
    let (index, _) =
        topic.partitions().find(|(_, raft_group)| !reports.contains_key(raft_group))?;
    let text = format!("has incomplete counts: the leader of partition {index} did not respond");
    Some(notice(TOPIC, &topic.view.name, text))
}

fn copy_problem(topic: &LocalTopic, reports: &Reports) -> Option<MirrorProblem> {
    topic.partitions().find_map(|(index, raft_group)| {
        let report = reports.get(&raft_group)?;
        let why = report.failure.as_ref().or(report.problem.as_ref())?;
        Some(blocking(
            TOPIC,
            &topic.view.name,
            format!("is not being copied in partition {index}: {why}"),
        ))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use super::*;
    use crate::cluster::{MirroredTopic, PartitionView, TopicView};

    /// Describes a topic of two partitions, each with 10 of the source's 40 offsets.
    fn described(responding: &[u64]) -> v1::Mirror {
        let (name, id) = ("orders".to_owned(), String::new());
        let mirrored = Arc::new(MirroredTopic {
            name: name.clone(),
            topic_id: id.clone(),
            mirror: String::new(),
            source_id: Default::default(),
            state: MirrorState::Mirroring,
            failure: String::new(),
        });
        let partitions = [1, 2].map(|group| PartitionView { group, ..Default::default() }).into();
        let view = TopicView { name: name.clone(), id, partitions, config: BTreeMap::new() };
        let topic = LocalTopic { mirrored, view: Arc::new(view), queues: BTreeSet::new() };
        let local = LocalMirror { mirror: Arc::default(), topics: [(name, topic)].into() };
        let status = MirrorControllerStatus {
            source_end_offsets: [(1, 40), (2, 40)].into(),
            catch_up_per_minute: 120,
            ..Default::default()
        };
        let report = MirrorPartitionReport {
            end_offset: 10,
            source_end_offset: Some(40),
            ..Default::default()
        };
        let reports = responding.iter().map(|group| (*group, report.clone())).collect();
        describe(&local, Some(status), &reports, 0)
    }

    #[test]
    fn time_remaining_is_the_lag_at_the_catch_up_rate() {
        let mirror = described(&[1, 2]);
        assert_eq!((mirror.lag(), mirror.remaining_ms), (Some(60), Some(30_000)));
        assert_eq!(mirror.problems, []);
    }

    #[test]
    fn silent_leader_makes_the_lag_unknown_and_is_reported() {
        let mirror = described(&[1]);
        assert_eq!((mirror.lag(), mirror.remaining_ms), (None, None));
        assert!(mirror.problems[0].text.contains("incomplete counts: the leader of partition 1"));
    }
}
