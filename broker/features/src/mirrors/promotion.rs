//! Decides whether topics can stop without loss (M4).
//!
//! A promotion reads the source's watermarks, completes a fresh round, reads them again, and then
//! verifies the topics. It cannot fence the source, so unchanged watermarks are its evidence that
//! producers have stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::v1::MirrorFinding;

use super::controller::Controller;
use super::findings::{Interruption, Kind};
use super::round::{Watermarks, open_transaction, read_bounds};
use super::source::{LogBound, SourceErrorKind};
use super::target::{LocalMirror, LocalTopic};
use super::verification::{Check, Evidence, quiet_at_ms, refusal};
use crate::cluster::{MirrorState, MirrorStop, TopicPatterns};

/// The interval between reads of the watermarks while a promotion watches for a slow producer.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The result of one step.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a promotion has one verdict at a time")]
pub enum Verdict {
    /// The next step is due after this time.
    Continue(Duration),
    /// A later step may succeed. If time runs out, this is the reason to report.
    Wait(String),
    Refuse(String),
    /// The caller should propose this command.
    Ready(MirrorStop),
}

/// One attempt to promote. It changes nothing that an ordinary round would not, so it can be dropped.
#[derive(Debug)]
pub struct Promotion {
    /// `None` selects the whole mirror.
    patterns: Option<TopicPatterns>,
    quiet_period: Duration,
    /// The monotonic time after which it no longer waits for a slow producer.
    watch_deadline: Duration,
    baseline: Option<Baseline>,
}

/// The watermarks that must not change, and the progress since they were read.
#[derive(Debug)]
struct Baseline {
    watermarks: Watermarks,
    /// When the final round may begin.
    round_at: Duration,
    /// When the topics may stop.
    quiet_at: Duration,
    /// The number and the start of the final round, once it is complete.
    round: Option<(u64, i64)>,
}

impl Promotion {
    /// The selected topics must receive no record for at least `quiet_period`.
    pub fn new(patterns: Option<TopicPatterns>, quiet_period: Duration) -> Self {
        Self { patterns, quiet_period, watch_deadline: Duration::ZERO, baseline: None }
    }

    /// Extends the quiet period for topics whose producers pause for longer, at most until the
    /// monotonic time `deadline`. If that is too short, the verification reports it.
    #[must_use]
    pub fn watching_until(self, deadline: Duration) -> Self {
        Self { watch_deadline: deadline, ..self }
    }

    /// Nothing else may use `controller` between the steps of one promotion.
    pub async fn step(&mut self, controller: &mut Controller) -> Verdict {
        use SourceErrorKind::{Authentication, NotConfigured, OtherCluster};
        self.try_step(controller).await.unwrap_or_else(|error| match &error {
            Interruption::Source(it)
                if matches!(it.kind, Authentication | NotConfigured | OtherCluster) =>
            {
                Verdict::Refuse(error.to_string())
            }
            _ => Verdict::Wait(error.to_string()),
        })
    }

    async fn try_step(&mut self, controller: &mut Controller) -> Result<Verdict, Interruption> {
        let began_at = controller.clock.monotonic();
        self.prepare(controller, began_at).await?;
        controller.survey().await?;
        if let Some(verdict) = self.obstacle(controller, precedes_round) {
            return Ok(verdict);
        }
        let local = controller.target.local();
        let topics = self.selected(&local);
        let Some(baseline) = &self.baseline else {
            return self.take_baseline(controller, &topics).await;
        };
        if let Some(verdict) = compare(&topics, &baseline.watermarks, &controller.watermarks) {
            self.baseline = None;
            controller.promoted.clear();
            return Ok(verdict);
        }
        let Baseline { round_at, quiet_at, round, .. } = *baseline;
        let until = |at: Duration| at.saturating_sub(controller.clock.monotonic());
        match round {
            _ if topics.is_empty() => Ok(self.decide(controller, None)),
            None if began_at < round_at => {
                Ok(Verdict::Continue(until(round_at).min(WATCH_INTERVAL)))
            }
            None => self.complete_round(controller, &topics).await,
            Some(_) if began_at < quiet_at => Ok(Verdict::Continue(until(quiet_at))),
            Some(_) => Ok(self.decide(controller, round)),
        }
    }

    /// Does what must precede this step's comparison with the source.
    async fn prepare(
        &self,
        controller: &mut Controller,
        now: Duration,
    ) -> Result<(), Interruption> {
        let local = controller.target.local();
        let topics = self.selected(&local);
        match &self.baseline {
            Some(Baseline { round: None, round_at, .. }) if now >= *round_at => {
                controller.ensure_round(&names(&topics)).await?;
            }
            Some(Baseline { round: Some((ticket, _)), quiet_at, .. }) if now >= *quiet_at => {
                // A new leader has not received the ticket.
                controller.collect_reports(&topics, Some(Change::Compare(*ticket))).await;
                controller.collect_reports(&topics, Some(Change::Inspect(true))).await;
            }
            _ => {}
        }
        Ok(())
    }

    /// Waits for open transactions first, because their markers will move the watermarks.
    async fn take_baseline(
        &mut self,
        controller: &mut Controller,
        topics: &[&LocalTopic],
    ) -> Result<Verdict, Interruption> {
        let source = controller.source()?;
        let mut stable_offsets = read_bounds(&*source, topics, LogBound::Stable).await?;
        for topic in topics {
            for (index, raft_group) in topic.partitions() {
                let stable = stable_offsets.remove(&raft_group).transpose()?.unwrap_or(0);
                if controller.watermarks.get(&raft_group).is_some_and(|it| stable < it.offset) {
                    let (name, predicate) = (&topic.view.name, open_transaction(stable));
                    return Ok(Verdict::Wait(format!(
                        "partition {index} of topic '{name}' {predicate}"
                    )));
                }
            }
        }
        controller.round = None;
        let quiet_at = controller.clock.monotonic() + self.quiet_period;
        let round_at = self.watch_end(controller, topics).await;
        let watermarks = controller.watermarks.clone();
        self.baseline = Some(Baseline { watermarks, round_at, quiet_at, round: None });
        Ok(Verdict::Continue(Duration::ZERO))
    }

    /// Returns when the producers of `topics` will have been silent for unusually long.
    async fn watch_end(&self, controller: &mut Controller, topics: &[&LocalTopic]) -> Duration {
        if controller.clock.monotonic() >= self.watch_deadline {
            return Duration::ZERO;
        }
        controller.collect_reports(topics, Some(Change::Inspect(true))).await;
        let now_ms = controller.clock.wall_ms();
        let times = topics.iter().filter_map(|it| quiet_at_ms(it, &controller.reports, now_ms));
        let wait_ms = times.max().and_then(|ms| u64::try_from(ms - now_ms).ok()).unwrap_or(0);
        (controller.clock.monotonic() + Duration::from_millis(wait_ms)).min(self.watch_deadline)
    }

    async fn complete_round(
        &mut self,
        controller: &mut Controller,
        topics: &[&LocalTopic],
    ) -> Result<Verdict, Interruption> {
        debug_assert!(
            controller.round.as_ref().is_none_or(|round| round.is_final),
            "M4: a promotion completes a round of its own"
        );
        let round = controller.round.as_ref().map(|round| (round.number, round.started_ms));
        let (true, Some((ticket, _))) = (controller.advance().await?, round) else {
            let why = controller.obstacle.as_deref().unwrap_or("its topics are changing");
            return Ok(Verdict::Wait(why.to_owned()));
        };
        if let Some(verdict) = self.obstacle(controller, needs_another_round) {
            return Ok(verdict);
        }
        controller.collect_reports(topics, Some(Change::Compare(ticket))).await;
        controller.promoted = names(topics);
        controller.find_stragglers().await;
        let baseline = self.baseline.as_mut().expect("M4: the baseline comes first");
        baseline.round = round;
        Ok(Verdict::Continue(baseline.quiet_at.saturating_sub(controller.clock.monotonic())))
    }

    /// Verifies the topics, and returns the command that stops them unless a finding prevents it.
    fn decide(&self, controller: &Controller, round: Option<(u64, i64)>) -> Verdict {
        let (ticket, started_ms) = round.unzip();
        self.check(controller, ticket, |check| {
            verdict(check.findings(), |_| true)
                .unwrap_or_else(|| Verdict::Ready(check.stop(false, started_ms)))
        })
    }

    fn obstacle(&self, controller: &Controller, is_relevant: fn(Kind) -> bool) -> Option<Verdict> {
        self.check(controller, None, |check| verdict(check.findings(), is_relevant))
    }

    fn check<T>(
        &self,
        controller: &Controller,
        ticket: Option<u64>,
        use_check: impl FnOnce(&Check<'_>) -> T,
    ) -> T {
        let (local, status) = (controller.target.local(), controller.knowledge());
        let (reports, now_ms) = (&controller.reports, controller.clock.wall_ms());
        let evidence = Evidence { local: &local, status: Some(&status), reports, ticket, now_ms };
        use_check(&Check::new(&evidence, self.patterns.as_ref()))
    }

    fn selected<'a>(&self, local: &'a LocalMirror) -> Vec<&'a LocalTopic> {
        let mut topics = local.topics_in(MirrorState::Mirroring);
        topics.retain(|topic| self.patterns.as_ref().is_none_or(|it| it.matches(&topic.view.name)));
        topics
    }
}

fn names(topics: &[&LocalTopic]) -> BTreeSet<String> {
    topics.iter().map(|topic| topic.view.name.clone()).collect()
}

/// Whether no round can resolve such a finding.
fn precedes_round(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::TopicFailed
            | Kind::TopicNotCopied
            | Kind::StartMissing
            | Kind::TopicUnreadable
            | Kind::SettingNotCopied
            | Kind::SchemaNotCopied
    )
}

fn needs_another_round(kind: Kind) -> bool {
    matches!(kind, Kind::PositionNotCopied | Kind::DeadLetters)
}

/// Returns the verdict for the relevant findings that prevent a promotion, if there are any.
fn verdict(mut findings: Vec<MirrorFinding>, is_relevant: fn(Kind) -> bool) -> Option<Verdict> {
    findings.retain(|finding| finding.is_blocking && is_relevant(Kind::of(finding)));
    let is_permanent = |finding: &&MirrorFinding| {
        matches!(Kind::of(finding), Kind::TopicFailed | Kind::StartMissing)
    };
    match findings.iter().find(is_permanent) {
        Some(finding) => Some(Verdict::Refuse(refusal(finding))),
        None => findings.first().map(|finding| Verdict::Wait(refusal(finding))),
    }
}

/// Returns `None` if no partition has changed since the baseline.
fn compare(topics: &[&LocalTopic], baseline: &Watermarks, current: &Watermarks) -> Option<Verdict> {
    let mut verdict = None;
    for topic in topics {
        let name = &topic.view.name;
        for (index, raft_group) in topic.partitions() {
            match baseline.get(&raft_group).zip(current.get(&raft_group)) {
                Some((before, now)) if before == now => {}
                Some((before, now)) if before.offset < now.offset => {
                    return Some(Verdict::Refuse(format!(
                        "partition {index} of topic '{name}' still receives events at the source; stop its producers first"
                    )));
                }
                _ => {
                    let why = format!(
                        "partition {index} of topic '{name}' is new, or has a new leader at the source"
                    );
                    verdict = Some(Verdict::Wait(why));
                }
            }
        }
    }
    verdict
}
