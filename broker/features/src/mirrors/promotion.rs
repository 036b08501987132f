//! Decides whether topics can stop without loss (M4).
//!
//! A promotion reads the source's watermarks, completes a fresh round, and reads them again. It
//! cannot fence the source, so unchanged watermarks are its evidence that producers have stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_proto::v1::MirrorProblem;

use super::controller::Controller;
use super::problems::{Interruption, SETTING, TOPIC};
use super::round::{Watermarks, open_transaction, read_bounds};
use super::source::{LogBound, SourceErrorKind};
use super::target::{LocalMirror, LocalTopic};
use crate::cluster::{MirrorState, MirrorStop, TopicPatterns};

/// The result of one step.
#[derive(Debug)]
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
    /// The watermarks before the final round, and when they were read.
    baseline: Option<(Watermarks, Duration)>,
    is_copied: bool,
}

impl Promotion {
    /// The selected topics must receive no record for at least `quiet_period`.
    pub fn new(patterns: Option<TopicPatterns>, quiet_period: Duration) -> Self {
        Self { patterns, quiet_period, baseline: None, is_copied: false }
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
        let (local, began_at) = (controller.target.local(), controller.clock.monotonic());
        debug_assert!(self.baseline.is_some() || !self.is_copied, "M4: the baseline comes first");
        if let Some(verdict) = self.failure(&local) {
            return Ok(verdict);
        }
        if self.baseline.is_some() && !self.is_copied {
            let topics = self.selected(&local, MirrorState::Mirroring);
            let names: BTreeSet<String> = topics.iter().map(|it| it.view.name.clone()).collect();
            controller.ensure_round(&names).await?;
        }
        controller.survey().await?;
        let local = controller.target.local();
        if let Some(verdict) = self.failure(&local).or(self.blocker(&controller.survey_problems)) {
            return Ok(verdict);
        }
        let topics = self.selected(&local, MirrorState::Mirroring);
        let Some((baseline, since)) = &self.baseline else {
            return self.take_baseline(controller, &topics).await;
        };
        let quiet_at = *since + self.quiet_period;
        if let Some(verdict) = compare(&topics, baseline, &controller.watermarks) {
            (self.baseline, self.is_copied) = (None, false);
            controller.promoted.clear();
            return Ok(verdict);
        }
        if topics.is_empty() || (self.is_copied && began_at >= quiet_at) {
            return Ok(Verdict::Ready(MirrorStop {
                topic_ids: topics.iter().map(|it| it.view.id.clone()).collect(),
                is_failover: false,
                is_whole: self.patterns.is_none(),
                recovery_point_ms: controller.recovery_point_ms,
            }));
        }
        if !self.is_copied {
            debug_assert!(
                controller.round.as_ref().is_none_or(|round| round.is_final),
                "M4: a promotion completes a round of its own"
            );
            if !controller.advance().await? {
                let why = controller.obstacle.as_deref().unwrap_or("its topics are changing");
                return Ok(Verdict::Wait(why.to_owned()));
            }
            if let Some(verdict) = self.blocker(&controller.round_problems) {
                return Ok(verdict);
            }
            controller.promoted = topics.iter().map(|it| it.view.name.clone()).collect();
            controller.find_stragglers().await;
            self.is_copied = true;
        }
        Ok(Verdict::Continue(quiet_at.saturating_sub(controller.clock.monotonic())))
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
        self.baseline = Some((controller.watermarks.clone(), controller.clock.monotonic()));
        Ok(Verdict::Continue(Duration::ZERO))
    }

    fn selects(&self, topic: &str) -> bool {
        self.patterns.as_ref().is_none_or(|patterns| patterns.matches(topic))
    }

    fn selected<'a>(&self, local: &'a LocalMirror, state: MirrorState) -> Vec<&'a LocalTopic> {
        local.topics_in(state).into_iter().filter(|it| self.selects(&it.view.name)).collect()
    }

    fn failure(&self, local: &LocalMirror) -> Option<Verdict> {
        let topic = *self.selected(local, MirrorState::Failed).first()?;
        let (name, why) = (&topic.view.name, &topic.mirrored.failure);
        Some(Verdict::Refuse(format!(
            "topic '{name}' has failed: {why}; delete the copy, or fail it over"
        )))
    }

    fn blocker(&self, problems: &[MirrorProblem]) -> Option<Verdict> {
        let blocker = problems.iter().find(|problem| {
            let is_about_topic = [TOPIC, SETTING].contains(&problem.resource.as_str());
            problem.is_blocking && (!is_about_topic || self.selects(&problem.name))
        });
        blocker.map(|problem| Verdict::Wait(problem.text.clone()))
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
                        "partition {index} of topic '{name}' still receives records at the source; stop its producers first"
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
