//! Runs one mirror's rounds. Its state is only in memory: a new metadata leader starts a new round.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::internal::MirrorControllerStatus;
use highwater_proto::v1::MirrorProblem;

use super::description::lag;
use super::discovery::{Discovered, Discovery};
use super::problems::{Interruption, TOPIC, blocking, general, prioritize};
use super::round::{Round, Watermark, Watermarks, read_bounds};
use super::source::{LogBound, SourceCluster, SourceGroup, SourceResult, Sources};
use super::stragglers;
use super::target::{LocalTopic, MetadataChange, Reports, Target, partition_calls};
use crate::cluster::MirrorState;
use crate::env::Clock;

/// How far the stored recovery point may trail the actual one.
const SAVE_INTERVAL_MS: i64 = 60_000;
/// After this many intervals, or [`GRACE_MAX`], a missing topic fails and a waiting round is reported.
const GRACE_INTERVALS: u32 = 6;
const GRACE_MAX: Duration = Duration::from_secs(30);
/// The period over which the rate of catching up is measured.
const RATE_WINDOW: Duration = Duration::from_secs(30);

pub struct Controller {
    sources: Arc<dyn Sources>,
    source: Option<Arc<dyn SourceCluster>>,
    pub(super) target: Arc<dyn Target>,
    pub(super) clock: Arc<dyn Clock>,
    grace: Duration,
    discovery: Discovery,
    unused_numbers: Range<u64>,
    /// The groups of the latest round.
    groups: BTreeSet<SourceGroup>,
    pub(super) round: Option<Round>,
    /// What the round last waited for.
    pub(super) obstacle: Option<String>,
    pub(super) recovery_point_ms: Option<i64>,
    /// The results of the latest comparison with the source.
    pub(super) watermarks: Watermarks,
    pub(super) survey_problems: Vec<MirrorProblem>,
    /// The result of the latest attempt to apply a round.
    pub(super) round_problems: Vec<MirrorProblem>,
    /// The topics of the latest promotion, which the metadata may not show as stopping yet.
    pub(super) promoted: BTreeSet<String>,
    stragglers: Vec<MirrorProblem>,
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
            grace,
            discovery: Discovery::new(grace),
            unused_numbers: 0..0,
            groups: BTreeSet::new(),
            round: None,
            obstacle: None,
            recovery_point_ms: None,
            watermarks: Watermarks::new(),
            survey_problems: Vec::new(),
            round_problems: Vec::new(),
            promoted: BTreeSet::new(),
            stragglers: Vec::new(),
            lags: VecDeque::new(),
        }
    }

    /// Compares the clusters, and starts a round unless one is waiting.
    pub async fn synchronize(&mut self) {
        let started = self.ensure_round(&BTreeSet::new()).await;
        // Topics and lag stay current even if the source's groups cannot be read.
        if self.survey().await.is_err() {
            return;
        }
        if let Err(error) = started {
            self.survey_problems.push(general(error.to_string(), true));
        }
        self.find_stragglers().await;
    }

    /// Updates the warnings about consumers that have not switched. An error only omits them.
    pub(super) async fn find_stragglers(&mut self) {
        let Ok(source) = self.source() else { return };
        let mut topics = self.target.local().topics;
        topics.retain(|name, topic| {
            topic.mirrored.state >= MirrorState::Stopping || self.promoted.contains(name)
        });
        let names: BTreeSet<String> = topics.into_keys().collect();
        self.stragglers = stragglers::find(&*source, &names).await.unwrap_or_default();
    }

    /// Completes the round if its records have arrived. Returns whether it is still waiting.
    pub async fn poll(&mut self) -> bool {
        if let Err(error) = self.advance().await {
            self.obstacle = Some(error.to_string());
        }
        self.round.is_some()
    }

    pub fn status(&self) -> MirrorControllerStatus {
        let mut problems =
            [&self.survey_problems[..], &self.round_problems[..], &self.stragglers[..]].concat();
        if let (Some(round), Some(obstacle)) = (&self.round, &self.obstacle)
            && Duration::from_millis(self.clock.wall_ms().abs_diff(round.started_ms)) > self.grace
        {
            problems
                .push(general(format!("the next recovery point is delayed: {obstacle}"), false));
        }
        prioritize(&mut problems);
        MirrorControllerStatus {
            recovery_point_ms: self.recovery_point_ms,
            problems,
            source_end_offsets: self.watermarks.iter().map(|(at, it)| (*at, it.offset)).collect(),
            catch_up_per_minute: self.catch_up_per_minute().unwrap_or(0),
        }
    }

    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        if let Some(round) = &self.round {
            round.check_invariants();
            assert!(!self.unused_numbers.contains(&round.number), "a round's number is used once");
            assert_eq!(self.groups, round.groups, "the next round reads this one's groups by name");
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
            self.round_problems.clear();
            return Ok(());
        }
        // A deposed leader may have reserved higher numbers, which must not outrank a final round.
        if self.unused_numbers.is_empty() || !promoted.is_empty() {
            self.unused_numbers = self.target.reserve_rounds().await?;
        }
        let number = self.unused_numbers.next().expect("a reservation is not empty");
        let groups = self.groups.clone();
        let round = Round::start(&*source, &local, number, started_ms, promoted, groups).await?;
        self.groups.clone_from(&round.groups);
        (self.round, self.obstacle) = (Some(round), None);
        Ok(())
    }

    /// Reads the source's watermarks, topics and schemas, in that order.
    pub(super) async fn survey(&mut self) -> Result<(), Interruption> {
        let surveyed = self.try_survey().await;
        if let Err(error) = &surveyed {
            self.watermarks.clear();
            self.stragglers.clear();
            // The source of a stopped mirror is expected to go away.
            self.survey_problems =
                vec![general(error.to_string(), self.target.local().is_active())];
        }
        surveyed
    }

    async fn try_survey(&mut self) -> Result<(), Interruption> {
        let (source, local) = (self.source()?, self.target.local());
        let topics: Vec<&LocalTopic> = local.topics.values().collect();
        let ends = read_bounds(&*source, &topics, LogBound::HighWatermark).await?;
        let Discovered { verified, mut problems } =
            self.discovery.run(&*source, &*self.target, self.clock.monotonic(), true).await?;
        let mut watermarks = Watermarks::new();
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
            }
            if let (Some((index, why)), MirrorState::Mirroring) = (unknown, topic.mirrored.state) {
                let predicate = format!("cannot be read in the source's partition {index}: {why}");
                problems.push(blocking(TOPIC, &topic.view.name, predicate));
            }
        }
        let mut has_schemas = true;
        if local.mirror.copies_schemas && local.mirror.is_discovering {
            let schema_problems = self.target.import_schemas().await;
            has_schemas = schema_problems.iter().all(|it| !it.is_blocking || !it.name.is_empty());
            problems.extend(schema_problems);
        }
        let local = self.target.local();
        self.round.take_if(|round| {
            round.has_schemas |= has_schemas;
            !round.observe(&local, &watermarks)
        });
        (self.watermarks, self.survey_problems) = (watermarks, problems);
        Ok(())
    }

    /// Collects the leaders' reports, and returns whether they let the round complete.
    pub(super) async fn advance(&mut self) -> Result<bool, Interruption> {
        let local = self.target.local();
        let topics = local.topics_in(MirrorState::Mirroring);
        let reports = self.target.call_partitions(partition_calls(&topics, None)).await;
        self.record_lag(&topics, &reports);
        for failure in failures(&topics, &reports) {
            self.target.change(failure).await?;
        }
        let local = self.target.local();
        self.round.take_if(|round| !round.is_current(&local));
        let Some(round) = &self.round else { return Ok(false) };
        self.obstacle = round.obstacle(&reports);
        if self.obstacle.is_some() {
            return Ok(false);
        }
        self.round_problems = round.apply(&*self.target, &reports).await?;
        if round.is_recovery_point() {
            let (point_ms, saved_ms) = (round.started_ms, local.mirror.recovery_point_ms);
            self.recovery_point_ms = Some(point_ms);
            if saved_ms.is_none_or(|saved_ms| point_ms - saved_ms >= SAVE_INTERVAL_MS) {
                self.target.change(MetadataChange::SaveRecoveryPoint(point_ms)).await?;
                // This also limits how long a deposed leader's offsets can outrank this one's.
                self.unused_numbers = 0..0;
            }
        }
        self.round = None;
        Ok(true)
    }

    fn record_lag(&mut self, topics: &[&LocalTopic], reports: &Reports) {
        let mut partitions = topics.iter().flat_map(|topic| topic.partitions());
        let total = partitions.try_fold(0_u64, |total, (_, raft_group)| {
            let source_end = self.watermarks.get(&raft_group)?.offset;
            Some(total.saturating_add(lag(reports.get(&raft_group)?, source_end)?))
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

/// Fails each topic with a partition that cannot continue.
fn failures(topics: &[&LocalTopic], reports: &Reports) -> Vec<MetadataChange> {
    let failed = topics.iter().filter_map(|topic| {
        let why = topic.partitions().find_map(|(index, raft_group)| {
            Some(format!("in partition {index}, {}", reports.get(&raft_group)?.failure.as_ref()?))
        })?;
        Some(MetadataChange::FailTopic { topic: Arc::clone(&topic.mirrored), why })
    });
    failed.collect()
}
