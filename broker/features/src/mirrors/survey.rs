//! Keeps what is known of the source, and decides when to store it for the next metadata leader.

use std::collections::BTreeSet;

use highwater_wire::internal::MirrorSurvey;
use highwater_wire::v1::MirrorFinding;

use super::findings::{prioritize, subject};
use super::round::Round;
use super::target::{LocalMirror, LocalTopic};

/// The interval between saves while only offsets and counts change.
const SAVE_INTERVAL_MS: u64 = 10_000;

/// Completes a new comparison with what only the `previous` one knows.
pub(super) fn merge(
    local: &LocalMirror,
    previous: MirrorSurvey,
    mut latest: MirrorSurvey,
) -> MirrorSurvey {
    let partitions = local.topics.values().flat_map(|topic| topic.partitions());
    let raft_groups: BTreeSet<u64> = partitions.map(|(_, raft_group)| raft_group).collect();
    for (raft_group, partition) in previous.partitions {
        if raft_groups.contains(&raft_group) {
            latest.partitions.entry(raft_group).or_insert(partition);
        }
    }
    let copies = local.topics.values().filter(|topic| !topic.is_switched());
    latest.topics = copies.map(|topic| topic.view.name.clone()).collect();
    latest.covered = previous.covered;
    let keys: BTreeSet<u64> = local.topics.values().filter_map(LocalTopic::coverage_key).collect();
    latest.covered.retain(|key| keys.contains(key));
    (latest.round_findings, latest.is_lagging) = (previous.round_findings, previous.is_lagging);
    latest
}

/// Adds the result of a completed round.
pub(super) fn record_round(survey: &mut MirrorSurvey, round: &Round, findings: Vec<MirrorFinding>) {
    survey.covered.extend(round.topics.values().filter_map(LocalTopic::coverage_key));
    survey.covered.sort_unstable();
    survey.covered.dedup();
    survey.round_findings.retain(|finding| {
        round.is_partial
            && !finding.topics.is_empty()
            && !finding.topics.iter().any(|name| round.topics.contains_key(name))
    });
    survey.round_findings.extend(findings);
}

/// Returns a survey whose lists of findings are within their limit.
pub(super) fn bounded(survey: &MirrorSurvey) -> MirrorSurvey {
    let mut survey = survey.clone();
    prioritize(&mut survey.findings);
    prioritize(&mut survey.round_findings);
    survey
}

fn findings(survey: &MirrorSurvey) -> impl Iterator<Item = &MirrorFinding> {
    survey.findings.iter().chain(&survey.round_findings)
}

/// Whether a failover without the source would report less from the stored survey than from
/// `latest`. A mirror that keeps up stores nothing, because its recovery point bounds its loss.
pub(super) fn is_worth_saving(local: &LocalMirror, latest: &MirrorSurvey) -> bool {
    let Some(stored) = local.mirror.survey.as_deref() else { return true };
    let lacks_start = |survey: &MirrorSurvey| {
        survey.partitions.values().filter(|it| it.copy_start_offset > it.start_offset).count()
    };
    if stored.topics != latest.topics
        || stored.covered != latest.covered
        || !findings(stored).map(subject).eq(findings(latest).map(subject))
        || lacks_start(stored) != lacks_start(latest)
        || (latest.is_lagging && !stored.is_lagging)
    {
        return true;
    }
    let end = |survey: &MirrorSurvey, raft_group| {
        survey.partitions.get(&raft_group).map(|partition| partition.end_offset)
    };
    let behind = local.topics.values().filter(|topic| latest.is_lagging || topic.is_switched());
    let mut partitions = behind.flat_map(|topic| topic.partitions());
    latest.compared_ms.abs_diff(stored.compared_ms) >= SAVE_INTERVAL_MS
        && (stored.is_lagging != latest.is_lagging
            || !findings(stored).map(|it| it.count).eq(findings(latest).map(|it| it.count))
            || partitions.any(|(_, group)| end(stored, group) != end(latest, group)))
}
