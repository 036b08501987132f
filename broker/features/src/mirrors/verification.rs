//! Decides how a mirror's topics differ from the source (ADR 105).
//!
//! [`verify`] is a pure function of what is known of both clusters. Promotion, failover,
//! descriptions and health all use its result.

mod activity;
mod retention;
#[cfg(test)]
pub(super) mod tests;

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::internal::{MirrorControllerStatus, MirrorSurvey, MirrorSwitch};
use highwater_wire::v1::{MirrorFinding, MirrorVerification};

pub(super) use self::activity::quiet_at_ms;
pub use self::retention::destructive_settings;
use super::copy::is_compared;
use super::findings::{Kind, SETTING, TOPIC, blocking_if, prioritize, subject, with_count};
use super::survey::bounded;
use super::target::{LocalMirror, LocalTopic, Reports};
use crate::cluster::{GroupId, MirrorState, MirrorStop, TopicPatterns};
use crate::findings::Count;

/// A switch's warning about a producer ends once the source has been watched for this long.
const RECENT_WRITES_SHOWN_MS: i64 = 600_000;

/// What is known of both clusters.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    pub local: &'a LocalMirror,
    /// `None` if the metadata leader did not respond.
    pub status: Option<&'a MirrorControllerStatus>,
    pub reports: &'a Reports,
    /// The comparison of the last records that every leader must have completed, if any.
    pub ticket: Option<u64>,
    pub now_ms: i64,
}

/// Compares the topics that `patterns` select, or the whole mirror, with the source.
pub fn verify(evidence: &Evidence<'_>, patterns: Option<&TopicPatterns>) -> MirrorVerification {
    let check = Check::new(evidence, patterns);
    let mut verification = MirrorVerification::default();
    verification.name.clone_from(&evidence.local.mirror.name);
    verification.is_current = check.is_current;
    verification.compared_ms = check.survey.map(|survey| survey.compared_ms);
    verification.recovery_point_ms = check.recovery_point_ms();
    verification.findings = check.findings();
    verification.can_promote = verification.findings.iter().all(|finding| !finding.is_blocking);
    prioritize(&mut verification.findings);
    verification
}

impl Evidence<'_> {
    /// Returns the command that fails the selected topics over.
    pub fn failover(&self, patterns: Option<&TopicPatterns>) -> MirrorStop {
        Check::new(self, patterns).stop(true, self.recovery_point_ms())
    }

    /// Returns the recovery point of the topics that are being copied. Once the mirror has
    /// stopped, the stored one is final.
    pub(super) fn recovery_point_ms(&self) -> Option<i64> {
        let mirror = &self.local.mirror;
        let latest = self.status.and_then(|status| status.recovery_point_ms);
        latest.filter(|_| mirror.is_discovering).max(mirror.recovery_point_ms)
    }
}

/// One verification.
pub(super) struct Check<'a> {
    evidence: &'a Evidence<'a>,
    patterns: Option<&'a TopicPatterns>,
    /// The controller's last comparison, or else the stored one.
    survey: Option<&'a MirrorSurvey>,
    is_current: bool,
    selected: Vec<&'a LocalTopic>,
    /// The switch that stopped each topic, by the topic's ID.
    switches: BTreeMap<&'a str, &'a MirrorSwitch>,
}

impl<'a> Check<'a> {
    pub(super) fn new(evidence: &'a Evidence<'a>, patterns: Option<&'a TopicPatterns>) -> Self {
        let Evidence { local, status, now_ms, .. } = *evidence;
        let latest = status.and_then(|status| status.survey.as_ref());
        let is_current = status.is_some_and(|status| match latest {
            Some(_) => now_ms < status.current_until_ms,
            // An earlier version reports the source's offsets only while it can read them.
            None => !status.source_end_offsets.is_empty(),
        });
        let is_selected =
            |topic: &&LocalTopic| patterns.is_none_or(|it| it.matches(&topic.view.name));
        let mut switches = BTreeMap::new();
        for switch in &local.mirror.switches {
            for id in &switch.topic_ids {
                // Of two concurrent switches, the first one stops the topic.
                switches.entry(id.as_str()).or_insert(&**switch);
            }
        }
        Self {
            evidence,
            patterns,
            survey: latest.or(local.mirror.survey.as_deref()),
            is_current,
            selected: local.topics.values().filter(is_selected).collect(),
            switches,
        }
    }

    /// Returns all findings, in the order of their kinds.
    pub(super) fn findings(&self) -> Vec<MirrorFinding> {
        let mut findings = self.mirror_findings();
        findings.retain(|finding| self.concerns(finding));
        // An error of the whole source would otherwise be repeated for every topic.
        let is_interrupted = findings.iter().any(|it| Kind::of(it) == Kind::SourceUnreadable);
        let covered = self.survey.map(|it| it.covered.iter().copied().collect::<BTreeSet<_>>());
        for topic in &self.selected {
            findings.extend(self.failure(topic));
            findings.extend(self.silent_leader(topic));
            findings.extend(self.missing_end(topic));
            findings.extend(self.skipped(topic));
            findings.extend(self.read_only_letter_topic(topic));
            if topic.mirrored.state == MirrorState::Mirroring {
                findings.extend(self.uncovered(topic, covered.as_ref()));
                findings.extend(self.interruption(topic).filter(|_| !is_interrupted));
            }
            if !topic.is_switched() {
                findings.extend(self.missing_start(topic));
                findings.extend(retention::pending(self.evidence, topic));
                findings
                    .extend(activity::finding(self.evidence, topic).filter(|_| self.is_current));
            }
        }
        findings.extend(retention::suspended(self.evidence.local, &self.selected));
        findings.extend(self.failed_over());
        let recorded = self.recorded(&findings);
        findings.extend(recorded);
        self.decide_blocking(&mut findings);
        findings.sort_by_cached_key(Kind::of);
        findings
    }

    /// Returns the command that stops the selected topics, with what must be remembered of them.
    pub(super) fn stop(&self, is_failover: bool, recovery_point_ms: Option<i64>) -> MirrorStop {
        let unswitched = self.selected.iter().filter(|topic| !topic.is_switched());
        let mut stop = MirrorStop {
            topic_ids: unswitched.map(|topic| topic.view.id.clone()).collect(),
            is_failover,
            is_whole: self.patterns.is_none(),
            recovery_point_ms: self.evidence.recovery_point_ms(),
            ..MirrorStop::default()
        };
        let mut findings = self.findings();
        findings
            .retain(|finding| is_recorded(Kind::of(finding)) && !self.is_about_switched(finding));
        prioritize(&mut findings);
        stop.record = Some(MirrorSwitch {
            topic_ids: stop.topic_ids.clone(),
            is_failover,
            time_ms: self.evidence.now_ms,
            recovery_point_ms,
            findings,
        });
        // What the leaders have seen of the source is gone once they stop.
        stop.survey = self.survey.map(bounded).map(|mut survey| {
            for (_, raft_group) in self.selected.iter().flat_map(|topic| topic.partitions()) {
                if let Some(end) = self.source_end(raft_group) {
                    survey.partitions.entry(raft_group).or_default().end_offset = end;
                }
            }
            survey
        });
        stop
    }

    fn selects(&self, topic: &str) -> bool {
        self.patterns.is_none_or(|patterns| patterns.matches(topic))
    }

    fn concerns(&self, finding: &MirrorFinding) -> bool {
        finding.topics.is_empty() || finding.topics.iter().any(|topic| self.selects(topic))
    }

    fn is_about_switched(&self, finding: &MirrorFinding) -> bool {
        let topics = &self.evidence.local.topics;
        !finding.topics.is_empty()
            && finding
                .topics
                .iter()
                .all(|name| topics.get(name).is_some_and(LocalTopic::is_switched))
    }

    /// Whether a switch would still change anything.
    fn has_work(&self) -> bool {
        self.selected.iter().any(|topic| !topic.is_switched())
            || (self.patterns.is_none() && self.evidence.local.mirror.is_discovering)
    }

    /// Without a record, a topic counts as failed over if any of the mirror's topics was.
    fn was_failed_over(&self, topic: &LocalTopic) -> bool {
        let switch = self.switches.get(topic.view.id.as_str());
        topic.is_switched()
            && switch.map_or(self.evidence.local.mirror.has_failed_over, |it| it.is_failover)
    }

    fn recovery_point_ms(&self) -> Option<i64> {
        let latest = self.evidence.recovery_point_ms();
        let is_advancing = self.evidence.local.mirror.is_discovering;
        let points = self.selected.iter().map(|topic| {
            match self.switches.get(topic.view.id.as_str()) {
                Some(switch) => switch.recovery_point_ms,
                // Later rounds of the remaining topics do not cover this one.
                None if topic.is_switched() && is_advancing => None,
                None => latest,
            }
        });
        points.min().unwrap_or(latest)
    }

    /// Returns what the controller has found, and the topics that have lost their copy since.
    fn mirror_findings(&self) -> Vec<MirrorFinding> {
        let Evidence { local, status, .. } = *self.evidence;
        let mut findings = match status {
            None => {
                let text = "the metadata leader did not report the mirror's progress";
                vec![blocking_if(true, Kind::Unchecked.general(text))]
            }
            Some(status) if status.survey.is_none() && status.findings.is_empty() => {
                let problems = status.problems.iter().cloned();
                problems.map(|problem| Kind::Unchecked.for_problem(problem)).collect()
            }
            Some(status) => status.findings.clone(),
        };
        if !self.is_current && !findings.iter().any(|it| Kind::of(it) == Kind::SourceUnreadable) {
            findings.push(Kind::NotCompared.general("the source has not been read recently"));
        }
        let Some(survey) = self.survey else {
            if !self.is_current && local.mirror.recovery_point_ms.is_some() {
                findings.push(Kind::Unchecked.general(
                    "no comparison with the source is stored, so a topic may be missing or \
                     incomplete despite the recovery point",
                ));
            }
            return findings;
        };
        findings.extend(survey.findings.iter().chain(&survey.round_findings).cloned());
        for name in survey.topics.iter().filter(|name| !local.topics.contains_key(*name)) {
            if local.mirror.is_discovering && local.mirror.patterns.adds(name) {
                let predicate = "was deleted here, and has not been copied again";
                findings.push(Kind::TopicNotCopied.about(TOPIC, name, predicate));
            }
        }
        findings
    }

    /// Returns the highest offset at which the source is known to have ended.
    fn source_end(&self, raft_group: GroupId) -> Option<u64> {
        let Evidence { local, status, reports, .. } = *self.evidence;
        let stored = local.mirror.survey.as_deref().filter(|_| !self.is_current);
        let surveys = self.survey.into_iter().chain(stored);
        let surveyed = surveys.filter_map(|it| Some(it.partitions.get(&raft_group)?.end_offset));
        let listed = status.and_then(|it| it.source_end_offsets.get(&raft_group).copied());
        let fetched = reports.get(&raft_group).and_then(|report| report.source_end_offset);
        surveyed.chain(listed).chain(fetched).max()
    }

    fn failure(&self, topic: &LocalTopic) -> Option<MirrorFinding> {
        let why = match topic.mirrored.failure.as_str() {
            "" if topic.is_switched() => return None,
            "" => topic.reported_failure(self.evidence.reports)?,
            why => why.to_owned(),
        };
        let predicate = match topic.is_switched() {
            true => format!("had failed, and may end before the recovery point: {why}"),
            false => format!("has failed: {why}"),
        };
        Some(Kind::TopicFailed.about(TOPIC, &topic.view.name, predicate))
    }

    fn silent_leader(&self, topic: &LocalTopic) -> Option<MirrorFinding> {
        let reports = self.evidence.reports;
        let (index, _) = topic.partitions().find(|(_, group)| !reports.contains_key(group))?;
        let text =
            format!("has incomplete counts: the leader of partition {index} did not respond");
        Some(Kind::LeaderUnavailable.about(TOPIC, &topic.view.name, text))
    }

    /// Reports a partition that is not being copied, or whose last records are not compared yet.
    fn interruption(&self, topic: &LocalTopic) -> Option<MirrorFinding> {
        let (Evidence { reports, ticket, .. }, name) = (*self.evidence, &topic.view.name);
        let reported =
            || topic.partitions().filter_map(|(at, group)| Some((at, reports.get(&group)?)));
        if let Some((index, why)) = reported().find_map(|(at, it)| Some((at, it.problem.as_ref()?)))
        {
            let predicate = format!("is not being copied in partition {index}: {why}");
            return Some(Kind::CopyInterrupted.about(TOPIC, name, predicate));
        }
        let (index, _) = reported().find(|(_, report)| match ticket {
            Some(ticket) => !is_compared(report, ticket),
            None => report.source_end_offset.is_none(),
        })?;
        let predicate = format!("has not been compared with the source in partition {index}");
        Some(Kind::NotCompared.about(TOPIC, name, predicate))
    }

    fn uncovered(
        &self,
        topic: &LocalTopic,
        covered: Option<&BTreeSet<u64>>,
    ) -> Option<MirrorFinding> {
        let is_covered = match covered {
            Some(covered) => topic.coverage_key().is_some_and(|it| covered.contains(&it)),
            None => self.evidence.recovery_point_ms().is_some(),
        };
        let since = if topic.recoveries > 0 { " since 'cluster recover'" } else { "" };
        let predicate = format!(
            "has not been copied completely{since}, so the recovery point does not cover it"
        );
        (!is_covered).then(|| Kind::CopyIncomplete.about(TOPIC, &topic.view.name, predicate))
    }

    /// Reports the offsets that the source retains before the copy's start.
    fn missing_start(&self, topic: &LocalTopic) -> Option<MirrorFinding> {
        let survey = self.survey?;
        let missing = topic.partitions().filter_map(|(_, raft_group)| {
            let surveyed = survey.partitions.get(&raft_group)?;
            let fetched =
                self.evidence.reports.get(&raft_group).and_then(|it| it.source_start_offset);
            let start = surveyed.start_offset.max(fetched.unwrap_or(0));
            surveyed.copy_start_offset.min(surveyed.end_offset).checked_sub(start)
        });
        let count = missing.fold(0, u64::saturating_add);
        let predicate = format!(
            "lacks {} at its start that the source retains",
            Count::new(count, false).of("offset")
        );
        let finding = Kind::StartMissing.about(TOPIC, &topic.view.name, predicate);
        (count > 0).then(|| with_count(finding, Some(count)))
    }

    /// Reports the offsets that the source has after the copy's end.
    fn missing_end(&self, topic: &LocalTopic) -> Option<MirrorFinding> {
        let missing = topic.partitions().filter_map(|(_, raft_group)| {
            let copied_to = self.evidence.reports.get(&raft_group)?.end_offset;
            let surveyed = self.survey.and_then(|survey| survey.partitions.get(&raft_group));
            // A stopped topic will never have what the source has deleted since.
            let start = surveyed.filter(|_| !topic.is_switched()).map_or(0, |it| it.start_offset);
            self.source_end(raft_group)?.checked_sub(copied_to.max(start))
        });
        let count = Some(missing.fold(0, u64::saturating_add)).filter(|count| *count > 0)?;
        let is_exact = self.is_current && topic.mirrored.failure.is_empty();
        let offsets = Count::new(count, !is_exact).of("offset");
        let (kind, predicate) = match topic.is_switched() {
            true => {
                (Kind::UnmirroredOffsets, format!("has stopped without {offsets} of the source"))
            }
            false => (Kind::OffsetsBehind, format!("is {offsets} behind the source")),
        };
        Some(with_count(kind.about(TOPIC, &topic.view.name, predicate), Some(count)))
    }

    fn skipped(&self, topic: &LocalTopic) -> Option<MirrorFinding> {
        let reports = topic.partitions().filter_map(|(_, group)| self.evidence.reports.get(&group));
        let count = reports.map(|report| report.skipped_offsets).fold(0, u64::saturating_add);
        let predicate = format!(
            "skipped {} that the source had already deleted",
            Count::new(count, false).of("offset")
        );
        let finding = Kind::SkippedOffsets.about(TOPIC, &topic.view.name, predicate);
        (count > 0).then(|| with_count(finding, Some(count)))
    }

    fn read_only_letter_topic(&self, topic: &LocalTopic) -> Option<MirrorFinding> {
        let topics = &self.evidence.local.topics;
        let name = topic.letter_topics.values().find(|name| {
            (topic.is_switched() || !self.selects(name))
                && topics.get(*name).is_some_and(|it| !it.is_switched())
        })?;
        let predicate = format!(
            "keeps its dead letters in '{name}', which stays read-only, so failed events are stuck; \
             switch that topic too, and then run 'broker-cli queue retry' for any that are"
        );
        Some(Kind::Note.about(TOPIC, &topic.view.name, predicate))
    }

    fn failed_over(&self) -> Option<MirrorFinding> {
        let topics = self.selected.iter().filter(|topic| self.was_failed_over(topic));
        let names: Vec<String> = topics.map(|topic| topic.view.name.clone()).collect();
        let subject = match &names[..] {
            [] => return None,
            [name] => format!("topic '{name}' was"),
            [name, others @ ..] => format!("topic '{name}' and {} more were", others.len()),
        };
        let mut finding = Kind::FailedOver.general(format_args!(
            "{subject} failed over, so what the source received after the recovery point may be \
             missing"
        ));
        finding.topics = names;
        Some(finding)
    }

    /// Returns what the switches of the selected topics found, unless `current` has it again.
    fn recorded(&self, current: &[MirrorFinding]) -> Vec<MirrorFinding> {
        let mut shown: BTreeSet<_> = current.iter().map(subject).collect();
        let ids: BTreeSet<&String> = self.selected.iter().map(|topic| &topic.view.id).collect();
        let mut recorded = Vec::new();
        for switch in &self.evidence.local.mirror.switches {
            if self.patterns.is_some() && !switch.topic_ids.iter().any(|id| ids.contains(id)) {
                continue;
            }
            let watched_ms = self.survey.map_or(0, |it| it.compared_ms - switch.time_ms);
            for finding in switch.findings.iter().filter(|finding| self.concerns(finding)) {
                let is_outdated = match Kind::of(finding) {
                    Kind::RecentWrites => watched_ms > RECENT_WRITES_SHOWN_MS,
                    _ => self.is_superseded(finding, switch),
                };
                if !is_outdated && shown.insert(subject(finding)) {
                    recorded.push(blocking_if(false, finding.clone()));
                }
            }
        }
        recorded
    }

    /// Whether the mirror has copied a recorded finding's topic since `switch`, or is still trying.
    fn is_superseded(&self, finding: &MirrorFinding, switch: &MirrorSwitch) -> bool {
        let local = self.evidence.local;
        [TOPIC, SETTING].contains(&finding.resource.as_str())
            && local.topics.get(&finding.name).map_or(local.mirror.is_discovering, |topic| {
                !switch.topic_ids.contains(&topic.view.id)
            })
    }

    /// Topics that have stopped do not hold up the others. If all have, a promotion only reports
    /// whether they are complete. A topic that was failed over so that the rest could be promoted
    /// is exempt, so that the promotion can be repeated.
    fn decide_blocking(&self, findings: &mut [MirrorFinding]) {
        if self.has_work() {
            for finding in findings {
                finding.is_blocking &= !self.is_about_switched(finding);
            }
            return;
        }
        let has_promoted = self.selected.iter().any(|topic| !self.was_failed_over(topic));
        let topics = &self.evidence.local.topics;
        for finding in findings {
            let mut named = finding.topics.iter().filter_map(|name| topics.get(name));
            let is_exempt = has_promoted && named.any(|topic| self.was_failed_over(topic));
            let kind = Kind::of(finding);
            let may_lack = kind.lacks_events() || (kind == Kind::FailedOver && !self.is_current);
            finding.is_blocking = may_lack && !is_exempt;
        }
    }
}

/// Whether a switch must store such a finding, because nothing finds it again afterwards.
fn is_recorded(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::TopicFailed
            | Kind::TopicNotCopied
            | Kind::StartMissing
            | Kind::TopicUnreadable
            | Kind::CopyInterrupted
            | Kind::SettingNotCopied
            | Kind::SchemaNotCopied
            | Kind::PositionNotCopied
            | Kind::DeadLetters
            | Kind::RecentWrites
            | Kind::LocalOffsets
            | Kind::Unchecked
            | Kind::CopyIncomplete
            | Kind::SettingDiffers
    )
}

/// Explains why `finding` prevents a promotion, and how to proceed.
pub(super) fn refusal(finding: &MirrorFinding) -> String {
    let remedy = match Kind::of(finding) {
        Kind::TopicFailed | Kind::StartMissing => "; delete the copy to repeat it, or fail it over",
        _ => "",
    };
    format!("{}{remedy}", finding.text)
}
