//! Merges the metadata, the controller's status and the leaders' reports into a mirror's description.

use highwater_wire::internal::{MirrorControllerStatus, MirrorPartitionReport};
use highwater_wire::v1::{self, MirroredTopicState};

use super::findings::{Kind, prioritize, to_problem};
use super::target::{LocalTopic, Reports};
use super::verification::{Check, Evidence};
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

/// Describes a mirror, with the findings of its verification as its problems.
pub fn describe(evidence: &Evidence<'_>) -> v1::Mirror {
    describe_with(evidence, Check::new(evidence, None).findings())
}

/// Describes a mirror that has just been created, whose partitions are still electing leaders.
pub fn describe_new(evidence: &Evidence<'_>) -> v1::Mirror {
    let mut findings = Check::new(evidence, None).findings();
    findings.retain(|finding| Kind::of(finding) != Kind::LeaderUnavailable);
    describe_with(evidence, findings)
}

/// Returns a verification's findings as a description lists them.
pub fn problems(verification: v1::MirrorVerification) -> Vec<v1::MirrorProblem> {
    verification.findings.iter().filter_map(to_problem).collect()
}

fn describe_with(evidence: &Evidence<'_>, mut findings: Vec<v1::MirrorFinding>) -> v1::Mirror {
    let (Evidence { local, status, reports, now_ms, .. }, unknown) =
        (*evidence, Default::default());
    let (mirror, status) = (&local.mirror, status.unwrap_or(&unknown));
    let recovery_point_ms = evidence.recovery_point_ms();
    // Without a recovery point, the mirror's state already shows that every topic is catching up.
    findings.retain(|finding| match Kind::of(finding) {
        Kind::CopyIncomplete => recovery_point_ms.is_some(),
        _ => to_problem(finding).is_some(),
    });
    prioritize(&mut findings);
    let mut problems: Vec<_> = findings.iter().filter_map(to_problem).collect();
    // A silent source causes an error only after a timeout.
    let mut partitions =
        local.topics_in(MirrorState::Mirroring).into_iter().flat_map(|it| it.partitions());
    if mirror.recovery_point_ms.is_some()
        && !problems.iter().any(|it| it.is_blocking)
        && partitions
            .any(|(_, it)| reports.get(&it).is_some_and(|it| it.source_end_offset.is_none()))
    {
        let finding = Kind::Note.general("the lag is unknown until the source responds");
        problems.extend(to_problem(&finding));
    }
    problems.sort_by_key(|problem| !problem.is_blocking);
    let mut described = v1::Mirror {
        name: mirror.name.clone(),
        patterns: mirror.patterns.as_slice().to_vec(),
        source_cluster_id: mirror.source_cluster_id.clone(),
        is_discovering: mirror.is_discovering,
        copies_schemas: mirror.copies_schemas,
        recovery_point_ms,
        recovery_point_age_ms: recovery_point_ms.map(|it| age_ms(it, now_ms)),
        remaining_ms: None,
        topics: local.topics.values().map(|it| describe_topic(it, status, reports)).collect(),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirrors::verification::tests::mirror_of;

    /// Describes a topic of two partitions, each with 10 of the source's 40 offsets.
    fn described(responding: &[u64]) -> v1::Mirror {
        let local = mirror_of(&[("orders", &[1, 2])]);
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
        let evidence = Evidence {
            local: &local,
            status: Some(&status),
            reports: &reports,
            ticket: None,
            now_ms: 0,
        };
        describe(&evidence)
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
