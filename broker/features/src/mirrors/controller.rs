//! Runs one mirror's rounds. A new metadata leader starts a new round, and takes over only the
//! stored survey and recovery point.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::internal::{MirrorControllerStatus, MirrorSurvey, SurveyedPartition};
use highwater_wire::v1::MirrorFinding;

use super::description::lag;
use super::discovery::{Discovered, Discovery};
use super::findings::{Interruption, Kind, TOPIC, blocking_if, prioritize, to_problem};
use super::inventory::schedule_findings;
use super::reconfiguration::Reconfigurations;
use super::round::{Round, Watermark, Watermarks, read_bounds};
use super::source::{InventoryPart, LogBound, SourceCluster, SourceGroup, SourceResult, Sources};
use super::stragglers;
use super::survey::{bounded, is_worth_saving, merge, record_round};
use super::target::{LocalTopic, MetadataChange, Reports, Target, partition_calls};
use crate::cluster::MirrorState;
use crate::env::Clock;

/// How far the stored recovery point may trail the actual one.
const SAVE_INTERVAL_MS: i64 = 60_000;
/// After this many intervals, or [`GRACE_MAX`], a missing topic fails and a waiting round is reported.
const GRACE_INTERVALS: u32 = 6;
const GRACE_MAX: Duration = Duration::from_secs(30);
/// A comparison counts as current until the next one is overdue by this much.
const CURRENT_SLACK: Duration = Duration::from_secs(5);
/// The period over which the rate of catching up is measured.
const RATE_WINDOW: Duration = Duration::from_secs(30);

pub struct Controller {
    sources: Arc<dyn Sources>,
    source: Option<Arc<dyn SourceCluster>>,
    pub(super) target: Arc<dyn Target>,
    pub(super) clock: Arc<dyn Clock>,
    interval: Duration,
    grace: Duration,
    discovery: Discovery,
    reconfigurations: Reconfigurations,
    unused_numbers: Range<u64>,
    /// The groups of the latest round.
    groups: BTreeSet<SourceGroup>,
    pub(super) round: Option<Round>,
    /// What the round last waited for.
    pub(super) obstacle: Option<String>,
    recovery_point_ms: Option<i64>,
    /// The source's watermarks, unless the latest comparison failed.
    pub(super) watermarks: Watermarks,
    /// The last comparison that succeeded, with the result of the last round.
    survey: Option<MirrorSurvey>,
    /// Until when `survey` counts as current; 0 after an error.
    current_until_ms: i64,
    /// Why the latest attempt to synchronize failed.
    interruption: Option<MirrorFinding>,
    /// The leaders' latest reports.
    pub(super) reports: Reports,
    /// The topics of the latest promotion, which the metadata may not show as stopping yet.
    pub(super) promoted: BTreeSet<String>,
    stragglers: Vec<MirrorFinding>,
    /// The total lag at recent times.
    lags: VecDeque<(Duration, u64)>,
}

impl Controller {
    /// `interval` is the time between calls of [`Self::synchronize`].
    pub fn new(
        sources: Arc<dyn Sources>,
        target: Arc<dyn Target>,
        clock: Arc<dyn Clock>,
        interval: Duration,
    ) -> Self {
        let grace = interval.saturating_mul(GRACE_INTERVALS).min(GRACE_MAX);
        Self {
            sources,
            source: None,
            target,
            clock,
            interval,
            grace,
            discovery: Discovery::new(grace),
            reconfigurations: Reconfigurations::default(),
            unused_numbers: 0..0,
            groups: BTreeSet::new(),
            round: None,
            obstacle: None,
            recovery_point_ms: None,
            watermarks: Watermarks::new(),
            survey: None,
            current_until_ms: 0,
            interruption: None,
            reports: Reports::new(),
            promoted: BTreeSet::new(),
            stragglers: Vec::new(),
            lags: VecDeque::new(),
        }
    }

    /// Compares the clusters, and starts a round unless one is waiting.
    pub async fn synchronize(&mut self) {
        let is_lagging = self.round.is_some();
        let started = self.ensure_round(&BTreeSet::new()).await;
        // Topics and lag stay current even if the source's groups cannot be read.
        if self.survey().await.is_err() {
            return;
        }
        if let Some(survey) = &mut self.survey {
            survey.is_lagging = is_lagging;
        }
        self.interruption = started.err().map(|error| Kind::SourceUnreadable.general(error));
        // After an error, the next comparison is saved instead.
        _ = self.save_survey().await;
        self.find_stragglers().await;
    }

    /// Compares the clusters out of turn. Returns a ticket with which the leaders compare their last
    /// records, unless the source cannot be read.
    pub async fn refresh(&mut self) -> Option<u64> {
        self.synchronize().await;
        self.poll().await;
        if self.interruption.is_some() || !self.target.local().is_active() {
            return None;
        }
        self.next_number().await.ok()
    }

    /// Updates the warnings about consumers that have not switched. An error only omits them.
    pub(super) async fn find_stragglers(&mut self) {
        let Ok(source) = self.source() else { return };
        let mut topics = self.target.local().topics;
        topics.retain(|name, topic| topic.is_switched() || self.promoted.contains(name));
        let names: BTreeSet<String> = topics.into_keys().collect();
        self.stragglers = stragglers::find(&*source, &names).await.unwrap_or_default();
    }

    /// Completes the round if its records have arrived, and copies settings whose topics have been
    /// compared. Returns whether either is still waiting.
    pub async fn poll(&mut self) -> bool {
        if let Err(error) = self.advance().await {
            self.obstacle = Some(error.to_string());
        }
        if self.reconfigurations.is_any_confirmed(&self.reports) && self.survey().await.is_ok() {
            // After an error, the next comparison is saved instead.
            _ = self.save_survey().await;
        }
        self.round.is_some() || self.reconfigurations.is_waiting()
    }

    /// Returns what the controller knows, with a bounded number of findings.
    pub fn status(&self) -> MirrorControllerStatus {
        let mut status = self.knowledge();
        status.survey = status.survey.as_ref().map(bounded);
        prioritize(&mut status.findings);
        let surveyed =
            status.survey.iter().flat_map(|it| it.findings.iter().chain(&it.round_findings));
        let mut all: Vec<_> = status.findings.iter().chain(surveyed).cloned().collect();
        prioritize(&mut all);
        status.problems = all.iter().filter_map(to_problem).collect();
        status
    }

    pub(super) fn knowledge(&self) -> MirrorControllerStatus {
        let mut findings: Vec<_> =
            self.interruption.iter().chain(&self.stragglers).cloned().collect();
        if let (Some(round), Some(obstacle)) = (&self.round, &self.obstacle)
            && Duration::from_millis(self.clock.wall_ms().abs_diff(round.started_ms)) > self.grace
        {
            let text = format!("the next recovery point is delayed: {obstacle}");
            findings.push(Kind::Note.general(text));
        }
        MirrorControllerStatus {
            recovery_point_ms: self.recovery_point_ms,
            problems: Vec::new(),
            source_end_offsets: self.watermarks.iter().map(|(at, it)| (*at, it.offset)).collect(),
            catch_up_per_minute: self.catch_up_per_minute().unwrap_or(0),
            survey: self.survey.clone(),
            findings,
            current_until_ms: self.current_until_ms,
        }
    }

    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        if let Some(round) = &self.round {
            round.check_invariants();
            assert!(!self.unused_numbers.contains(&round.number), "a round's number is used once");
            assert!(
                self.groups == round.groups
                    || (round.is_partial && self.groups.is_superset(&round.groups)),
                "the next round reads this one's groups by name"
            );
        }
        assert!(self.lags.iter().map(|(at, _)| at).is_sorted(), "lags are in the order of time");
    }

    pub(super) fn source(&mut self) -> SourceResult<Arc<dyn SourceCluster>> {
        if let Some(source) = &self.source {
            return Ok(Arc::clone(source));
        }
        let mirror = self.target.local().mirror;
        let source = self.sources.open(&mirror.name, Some(&mirror.source_cluster_id))?;
        Ok(Arc::clone(self.source.insert(source)))
    }

    pub(super) async fn ensure_round(
        &mut self,
        promoted: &BTreeSet<String>,
    ) -> Result<(), Interruption> {
        if self.round.is_some() {
            return Ok(());
        }
        let (source, started_ms) = (self.source()?, self.clock.wall_ms());
        // Positions are read by name, so their topics' IDs must be known before and verified after.
        if self.target.local().is_active() {
            self.discovery.run(&*source, &*self.target, self.clock.monotonic(), false).await?;
        }
        let local = self.target.local();
        if local.topics_in(MirrorState::Mirroring).is_empty() {
            self.survey.iter_mut().for_each(|survey| survey.round_findings.clear());
            return Ok(());
        }
        // A deposed leader may have reserved higher numbers, which must not outrank a final round.
        if !promoted.is_empty() {
            self.unused_numbers = 0..0;
        }
        let number = self.next_number().await?;
        let groups = self.groups.clone();
        let round = Round::start(&*source, &local, number, started_ms, promoted, groups).await?;
        if !round.is_partial {
            self.groups.clear();
        }
        self.groups.extend(round.groups.iter().cloned());
        (self.round, self.obstacle) = (Some(round), None);
        Ok(())
    }

    async fn next_number(&mut self) -> Result<u64, Interruption> {
        if self.unused_numbers.is_empty() {
            self.unused_numbers = self.target.reserve_rounds().await?;
        }
        Ok(self.unused_numbers.next().expect("a reservation is not empty"))
    }

    /// Reads the source's bounds, topics, schemas and schedules, in that order. After an error, the
    /// previous survey remains what is known of the source.
    pub(super) async fn survey(&mut self) -> Result<(), Interruption> {
        let surveyed = self.try_survey().await;
        self.interruption = surveyed.as_ref().err().map(|error| {
            // The source of a stopped mirror is expected to go away.
            blocking_if(self.target.local().is_active(), Kind::SourceUnreadable.general(error))
        });
        self.current_until_ms = match surveyed {
            Ok(()) => {
                let period = self.interval.saturating_add(CURRENT_SLACK).as_millis();
                self.clock.wall_ms().saturating_add(period.try_into().unwrap_or(i64::MAX))
            }
            Err(_) => {
                self.watermarks.clear();
                self.stragglers.clear();
                self.reconfigurations.clear();
                0
            }
        };
        surveyed
    }

    async fn try_survey(&mut self) -> Result<(), Interruption> {
        let (source, local, compared_ms) =
            (self.source()?, self.target.local(), self.clock.wall_ms());
        let topics: Vec<&LocalTopic> = local.topics.values().collect();
        let copies = local.topics_in(MirrorState::Mirroring);
        let starts = read_bounds(&*source, &copies, LogBound::Start).await?;
        let ends = read_bounds(&*source, &topics, LogBound::HighWatermark).await?;
        let Discovered { verified, mut findings, reconfigurations, is_highwater } =
            self.discovery.run(&*source, &*self.target, self.clock.monotonic(), true).await?;
        if reconfigurations.is_empty() {
            self.reconfigurations.clear();
        } else {
            let ticket = self.next_number().await?;
            findings.extend(
                self.reconfigurations.update(&*self.target, reconfigurations, ticket).await?,
            );
        }
        let (mut watermarks, mut partitions) = (Watermarks::new(), BTreeMap::new());
        for topic in topics {
            let Some(original) = verified.get(&topic.view.name) else { continue };
            let mut unknown = None;
            for (index, raft_group) in topic.partitions() {
                let (offset, epoch) =
                    match (ends.get(&raft_group), original.leaders.get(index as usize)) {
                        (Some(Ok(offset)), Some(Some(leader))) => (*offset, leader.epoch),
                        // The partition was added here after the stop.
                        (_, None) if topic.mirrored.state == MirrorState::Stopped => (0, -1),
                        (end, _) => {
                            let error = end.and_then(|it| it.as_ref().err());
                            let why = error.map_or("it has no leader", |it| it.message.as_str());
                            unknown.get_or_insert((index, why));
                            continue;
                        }
                    };
                watermarks.insert(raft_group, Watermark { offset, epoch });
                let mut partition = SurveyedPartition { end_offset: offset, ..Default::default() };
                match starts.get(&raft_group) {
                    // The report is older than `start`, so a trim in between is not a difference.
                    Some(Ok(start)) => {
                        partition.start_offset = *start;
                        partition.copy_start_offset =
                            self.reports.get(&raft_group).map_or(0, |report| report.start_offset);
                    }
                    Some(Err(error)) => _ = unknown.get_or_insert((index, error.message.as_str())),
                    None => {}
                }
                partitions.insert(raft_group, partition);
            }
            if let (Some((index, why)), MirrorState::Mirroring) = (unknown, topic.mirrored.state) {
                let predicate = format!("cannot be read in the source's partition {index}: {why}");
                findings.push(Kind::TopicUnreadable.about(TOPIC, &topic.view.name, predicate));
            }
        }
        let mut has_schemas = true;
        if local.mirror.copies_schemas && local.mirror.is_discovering {
            let problems = self.target.import_schemas().await;
            has_schemas = problems.iter().all(|it| !it.is_blocking || !it.name.is_empty());
            findings.extend(problems.into_iter().map(|it| Kind::SchemaNotCopied.for_problem(it)));
        }
        let inventory = source.inventory(InventoryPart::Schedules).await;
        let local = self.target.local();
        let previous = self.survey.take().or_else(|| local.mirror.survey.as_deref().cloned());
        let previous = previous.unwrap_or_default();
        match inventory {
            Ok(Some(inventory)) => findings.extend(schedule_findings(&local, &inventory)),
            Ok(None) if is_highwater => findings.push(Kind::Unchecked.general(
                "the source reports its pending schedules and waiting dead letters only from \
                 feature level 8 on; check them there",
            )),
            Ok(None) => {}
            Err(_) => {
                let known = previous.findings.iter();
                findings.extend(known.filter(|it| Kind::of(it) == Kind::PendingSchedules).cloned());
                let unread = Kind::Unchecked.general("the source's schedules could not be read");
                findings.push(blocking_if(true, unread));
            }
        }
        self.round.take_if(|round| {
            round.has_schemas |= has_schemas;
            !round.observe(&local, &watermarks)
        });
        self.watermarks = watermarks;
        let latest = MirrorSurvey { compared_ms, partitions, findings, ..MirrorSurvey::default() };
        self.survey = Some(merge(&local, previous, latest));
        Ok(())
    }

    /// Stores the survey if it has changed enough. Returns whether the stored one can accompany a
    /// new recovery point, which would otherwise hide a topic that is not copied.
    async fn save_survey(&self) -> Result<bool, Interruption> {
        let (local, Some(survey)) = (self.target.local(), &self.survey) else { return Ok(false) };
        let survey = bounded(survey);
        if is_worth_saving(&local, &survey) {
            self.target.change(MetadataChange::SaveSurvey(survey)).await?;
        }
        Ok(true)
    }

    /// Replaces the reports of `topics`.
    pub(super) async fn collect_reports(&mut self, topics: &[&LocalTopic], change: Option<Change>) {
        let reports = self.target.call_partitions(partition_calls(topics, change)).await;
        for (_, raft_group) in topics.iter().flat_map(|topic| topic.partitions()) {
            self.reports.remove(&raft_group);
        }
        self.reports.extend(reports);
    }

    /// Collects the leaders' reports, and returns whether they let the round complete.
    pub(super) async fn advance(&mut self) -> Result<bool, Interruption> {
        let local = self.target.local();
        let topics = local.topics_in(MirrorState::Mirroring);
        self.reports = self.target.call_partitions(partition_calls(&topics, None)).await;
        self.record_lag(&topics);
        for topic in &topics {
            if let Some(why) = topic.reported_failure(&self.reports) {
                let topic = Arc::clone(&topic.mirrored);
                self.target.change(MetadataChange::FailTopic { topic, why }).await?;
            }
        }
        let local = self.target.local();
        self.round.take_if(|round| !round.is_current(&local));
        let Some(round) = &self.round else { return Ok(false) };
        self.obstacle = round.obstacle(&self.reports);
        if self.obstacle.is_some() {
            return Ok(false);
        }
        let findings = round.apply(&*self.target, &self.reports).await?;
        let survey = self.survey.as_mut().expect("a round takes its watermarks from a survey");
        record_round(survey, round, findings);
        let point_ms = round.is_recovery_point().then_some(round.started_ms);
        self.recovery_point_ms = point_ms.or(self.recovery_point_ms);
        let saved_ms = local.mirror.recovery_point_ms;
        if self.save_survey().await.unwrap_or(false)
            && let Some(point_ms) = point_ms
            && saved_ms.is_none_or(|saved_ms| point_ms - saved_ms >= SAVE_INTERVAL_MS)
        {
            self.target.change(MetadataChange::SaveRecoveryPoint(point_ms)).await?;
            // This also limits how long a deposed leader's offsets can outrank this one's.
            self.unused_numbers = 0..0;
        }
        self.round = None;
        Ok(true)
    }

    fn record_lag(&mut self, topics: &[&LocalTopic]) {
        let mut partitions = topics.iter().flat_map(|topic| topic.partitions());
        let total = partitions.try_fold(0_u64, |total, (_, raft_group)| {
            let source_end = self.watermarks.get(&raft_group)?.offset;
            Some(total.saturating_add(lag(self.reports.get(&raft_group)?, source_end)?))
        });
        let now = self.clock.monotonic();
        self.lags.retain(|(at, _)| *at + RATE_WINDOW >= now);
        self.lags.extend(total.map(|total| (now, total)));
    }

    /// Measures from the highest lag, so that the time before a backlog appeared does not count.
    fn catch_up_per_minute(&self) -> Option<u64> {
        let (peak_at, peak) = self.lags.iter().max_by_key(|(_, total)| *total)?;
        let (latest_at, latest) = self.lags.back()?;
        let elapsed_ms = latest_at.saturating_sub(*peak_at).as_millis();
        u64::try_from((u128::from(peak - latest) * 60_000).checked_div(elapsed_ms)?).ok()
    }
}
