//! Tests of the verification, and of what it needs from a stored survey.

use std::sync::Arc;

use highwater_wire::internal::{MirrorInspection, MirrorPartitionReport, SurveyedPartition};

use super::*;
use crate::cluster::{MirrorView, MirroredTopic, PartitionView, TopicView};
use crate::mirrors::survey::is_worth_saving;

const NOW_MS: i64 = 100_000;

fn topic_of(name: &str, raft_groups: &[GroupId]) -> LocalTopic {
    let (name, id) = (name.to_owned(), format!("{name}{raft_groups:?}"));
    let mirrored = MirroredTopic {
        name: name.clone(),
        topic_id: id.clone(),
        mirror: String::new(),
        source_id: Default::default(),
        state: MirrorState::Mirroring,
        failure: String::new(),
    };
    let partitions = raft_groups.iter().map(|&group| PartitionView { group, ..Default::default() });
    let view = TopicView { name, id, partitions: partitions.collect(), config: BTreeMap::new() };
    LocalTopic {
        mirrored: Arc::new(mirrored),
        view: Arc::new(view),
        queues: BTreeSet::new(),
        letter_topics: BTreeMap::new(),
        was_tiered: false,
        recoveries: 0,
    }
}

/// Returns a mirror of all topics. Each of `topics` is a name, with its partitions' Raft groups.
pub(in crate::mirrors) fn mirror_of(topics: &[(&str, &[GroupId])]) -> LocalMirror {
    let patterns = TopicPatterns::new(vec!["*".into()]).unwrap();
    let mirror = Arc::new(MirrorView { patterns, is_discovering: true, ..MirrorView::default() });
    let topics = topics.iter().map(|(name, groups)| ((*name).to_owned(), topic_of(name, groups)));
    LocalMirror { mirror, topics: topics.collect() }
}

struct Sites {
    local: LocalMirror,
    status: MirrorControllerStatus,
    reports: Reports,
}

impl Sites {
    /// The topics `a` and `b` have the Raft groups 1 and 2, and all 10 offsets of their source.
    fn new() -> Self {
        let partition = SurveyedPartition { end_offset: 10, ..Default::default() };
        let survey = MirrorSurvey {
            compared_ms: NOW_MS,
            topics: vec!["a".into(), "b".into()],
            partitions: [(1, partition), (2, partition)].into(),
            covered: vec![1, 2],
            ..Default::default()
        };
        let status = MirrorControllerStatus {
            recovery_point_ms: Some(NOW_MS),
            survey: Some(survey),
            current_until_ms: i64::MAX,
            ..Default::default()
        };
        let report = MirrorPartitionReport {
            end_offset: 10,
            source_end_offset: Some(10),
            ..Default::default()
        };
        let reports = [(1, report.clone()), (2, report)].into();
        Self { local: mirror_of(&[("a", &[1]), ("b", &[2])]), status, reports }
    }

    fn evidence(&self) -> Evidence<'_> {
        let Self { local, status, reports } = self;
        Evidence { local, status: Some(status), reports, ticket: None, now_ms: NOW_MS }
    }

    fn survey(&mut self) -> &mut MirrorSurvey {
        self.status.survey.as_mut().unwrap()
    }

    fn source(&mut self, raft_group: GroupId) -> &mut SurveyedPartition {
        self.survey().partitions.get_mut(&raft_group).unwrap()
    }

    fn report(&mut self, raft_group: GroupId) -> &mut MirrorPartitionReport {
        self.reports.get_mut(&raft_group).unwrap()
    }

    /// Saves what a controller would, and then starts a new one that cannot reach the source.
    fn lose_source_and_leader(&mut self) {
        let survey = self.status.survey.take();
        let mirror = Arc::make_mut(&mut self.local.mirror);
        mirror.recovery_point_ms = self.status.recovery_point_ms;
        mirror.survey = survey.map(Arc::new).or(mirror.survey.take());
        let findings = vec![Kind::SourceUnreadable.general("no response")];
        self.status = MirrorControllerStatus { findings, ..Default::default() };
        self.reports.values_mut().for_each(|report| report.source_end_offset = None);
    }

    /// Stops the topics that `pattern` selects; an empty one selects the whole mirror.
    fn switch(&mut self, pattern: &str, is_failover: bool) {
        let stop = {
            let (evidence, patterns) = (self.evidence(), patterns(pattern));
            Check::new(&evidence, patterns.as_ref()).stop(is_failover, Some(NOW_MS))
        };
        let mirror = Arc::make_mut(&mut self.local.mirror);
        mirror.record_stop(&stop);
        mirror.is_discovering &= !stop.is_whole;
        for topic in
            self.local.topics.values_mut().filter(|it| stop.topic_ids.contains(&it.view.id))
        {
            Arc::make_mut(&mut topic.mirrored).state = MirrorState::Stopped;
        }
        self.reports.values_mut().for_each(|report| report.source_end_offset = None);
    }

    /// Lists the findings as `KIND NAME COUNT`. A blocking one begins with `!`.
    fn findings(&self, pattern: &str) -> Vec<String> {
        let verification = verify(&self.evidence(), patterns(pattern).as_ref());
        assert_eq!(
            verification.can_promote,
            verification.findings.iter().all(|it| !it.is_blocking)
        );
        let line = |finding: &MirrorFinding| {
            let mark = if finding.is_blocking { "!" } else { "" };
            let count = finding.count.map(|count| count.to_string()).unwrap_or_default();
            format!("{mark}{} {} {count}", finding.kind, finding.name).trim_end().to_owned()
        };
        verification.findings.iter().map(line).collect()
    }
}

fn patterns(pattern: &str) -> Option<TopicPatterns> {
    (!pattern.is_empty()).then(|| TopicPatterns::new(vec![pattern.to_owned()]).unwrap())
}

#[test]
fn only_a_recent_comparison_of_every_partition_is_complete() {
    let mut sites = Sites::new();
    assert_eq!(verify(&sites.evidence(), None).result_name(), "complete");
    sites.reports.remove(&2);
    assert_eq!(sites.findings(""), ["!leader_unavailable b"]);
    assert!(sites.findings("a").is_empty());

    sites.report(1).compared_ticket = Some(6);
    let evidence = Evidence { ticket: Some(7), ..sites.evidence() };
    assert!(!verify(&evidence, patterns("a").as_ref()).can_promote);
    sites.status.current_until_ms = NOW_MS;
    assert_eq!(sites.findings("a"), ["!not_compared"]);
    assert_eq!(
        verify(&Evidence { status: None, ..sites.evidence() }, None).result_name(),
        "unknown"
    );
}

#[test]
fn offsets_are_missing_at_either_end_only_while_the_source_has_them() {
    let mut sites = Sites::new();
    (sites.source(1).start_offset, sites.source(1).copy_start_offset) = (2, 10);
    (sites.source(2).start_offset, sites.source(2).end_offset) = (30, 35);
    assert_eq!(sites.findings(""), ["!start_missing a 8", "!offsets_behind b 5"]);
    sites.report(1).source_start_offset = Some(10);
    assert!(sites.findings("a").is_empty());
}

#[test]
fn failover_reports_the_same_loss_without_the_source_and_its_controller() {
    let mut sites = Sites::new();
    sites.survey().findings.push(Kind::TopicNotCopied.about(TOPIC, "clash", "is not copied"));
    sites.survey().topics.push("deleted".into());
    sites.local.topics.insert("b".into(), topic_of("b", &[3]));
    sites.reports.insert(3, MirrorPartitionReport::default());
    sites.report(1).source_end_offset = Some(14);
    sites.switch("", true);
    sites.lose_source_and_leader();
    let expected = [
        "!topic_not_copied clash",
        "!topic_not_copied deleted",
        "source_unreadable",
        "!failed_over",
        "copy_incomplete b",
    ];
    assert_eq!(sites.findings("")[..5], expected);
}

#[test]
fn what_a_leader_saw_of_the_source_outlives_the_failover() {
    let mut sites = Sites::new();
    sites.report(1).source_end_offset = Some(14);
    sites.switch("", true);
    sites.status.current_until_ms = 0;
    assert!(sites.findings("a").contains(&"!unmirrored_offsets a 4".to_owned()));
}

#[test]
fn repeated_promotion_fails_only_if_its_own_topics_lack_events() {
    let mut sites = Sites::new();
    sites.source(1).end_offset = 12;
    sites.switch("a", true);
    assert_eq!(sites.findings("a"), ["failed_over", "!unmirrored_offsets a 2"]);
    sites.report(2).source_end_offset = Some(10);
    assert_eq!(sites.findings(""), ["failed_over", "unmirrored_offsets a 2"]);
    sites.switch("", false);
    assert_eq!(sites.findings(""), ["failed_over", "unmirrored_offsets a 2"]);
    sites.source(2).end_offset = 16;
    assert_eq!(sites.findings("b"), ["!unmirrored_offsets b 6"]);
}

#[test]
fn stopped_topic_keeps_the_recovery_point_of_its_switch() {
    let mut sites = Sites::new();
    sites.switch("a", true);
    sites.status.recovery_point_ms = Some(NOW_MS + 1);
    let point = |pattern| verify(&sites.evidence(), patterns(pattern).as_ref()).recovery_point_ms;
    assert_eq!(["a", "b", ""].map(point), [NOW_MS, NOW_MS + 1, NOW_MS].map(Some));
}

#[test]
fn setting_is_suspended_if_it_deletes_records_or_may() {
    let mut sites = Sites::new();
    let config = [("retention.bytes", "5"), ("remote.log.delete.on.disable", "true")];
    let view = Arc::make_mut(&mut sites.local.topics.get_mut("a").unwrap().view);
    view.config = config.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let mut keys = |expired_offsets, excess_offsets, remote_offsets| -> Vec<String> {
        let found = MirrorInspection {
            expired_offsets,
            excess_offsets,
            remote_offsets,
            ..Default::default()
        };
        sites.report(1).inspection = Some(found);
        let settings = destructive_settings(&sites.local.topics["a"], &sites.reports);
        settings.into_iter().map(|it| format!("{}={}", it.key, it.replacement)).collect()
    };
    assert!(keys(Some(0), Some(0), 0).is_empty());
    assert_eq!(keys(None, Some(0), 1), ["retention.ms=-1", "remote.log.delete.on.disable=false"]);
    assert_eq!(keys(Some(0), Some(4), 0), ["retention.bytes=-1"]);
    assert_eq!(sites.findings(""), ["retention_suspended a 4"]);
}

#[test]
fn survey_is_saved_when_a_failover_would_report_more() {
    let mut sites = Sites::new();
    let stored = sites.survey().clone();
    Arc::make_mut(&mut sites.local.mirror).survey = Some(Arc::new(stored.clone()));
    let is_saved = |change: fn(&mut MirrorSurvey)| {
        let mut latest = MirrorSurvey { compared_ms: 2 * NOW_MS, ..stored.clone() };
        latest.partitions.values_mut().for_each(|partition| partition.end_offset += 1);
        change(&mut latest);
        is_worth_saving(&sites.local, &latest)
    };
    assert!(!is_saved(|_| {}), "the recovery point bounds the loss of a mirror that keeps up");
    assert!(is_saved(|it| it.is_lagging = true));
    assert!(is_saved(|it| it.covered.clear()));
    assert!(is_saved(|it| it.topics.push("c".into())));
    assert!(is_saved(|it| it.round_findings.push(Kind::DeadLetters.general(""))));
    assert!(is_saved(|it| it.partitions.entry(1).or_default().copy_start_offset = 1));
}

#[test]
fn recovery_point_does_not_cover_a_topic_from_its_recovery_until_the_next_round() {
    let uncovered = |sites: &Sites| -> Vec<String> {
        let findings = verify(&sites.evidence(), None).findings.into_iter();
        findings.filter(|it| Kind::of(it) == Kind::CopyIncomplete).map(|it| it.name).collect()
    };
    let mut sites = Sites::new();
    for recoveries in [1_006, 2_007] {
        sites.local.topics.get_mut("a").unwrap().recoveries = recoveries;
        assert_eq!(uncovered(&sites), ["a"]);
        let key = sites.local.topics["a"].coverage_key();
        sites.survey().covered.extend(key);
        assert_eq!(uncovered(&sites), [""; 0]);
    }
    sites.lose_source_and_leader();
    sites.local.topics.get_mut("b").unwrap().recoveries = 1_006;
    sites.switch("", true);
    assert_eq!(uncovered(&sites), ["b"]);
}
