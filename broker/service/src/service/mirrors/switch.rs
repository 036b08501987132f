//! Promotion and failover, which make mirrored topics writable.
//!
//! One metadata command decides the switch. The node that received the request proposes it, with
//! the caller's authorization. The remaining steps can be repeated by any node.

use std::time::Duration;

use futures::FutureExt;
use highwater_wire::internal::call_mirror_request::Request;
use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::internal::{FinishMirroredTopics, SuspendedSetting};
use highwater_wire::v1;
use tokio::time::sleep;

use super::{MirrorService, RETRY_INTERVAL};
use crate::access::Principal;
use crate::cluster::forwarding::{Deadline, REQUEST_TIMEOUT, RetryMode, within};
use crate::cluster::{MirrorState, MirrorView, TopicPatterns};
use crate::error::{BrokerError, MirrorErrorKind};
use crate::mirrors::target::{LocalMirror, partition_calls};
use crate::mirrors::{age_ms, destructive_settings, verify};
use crate::service::CallError;
use crate::service::error::invalid;

/// The time limit of a request without a deadline, and of any request.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
/// The most time that is kept for stopping the topics, and again for responding.
const RESERVE_MAX: Duration = Duration::from_secs(2);

/// Parses the patterns of a switch. `None` selects the whole mirror.
pub(super) fn selection(patterns: Vec<String>) -> Result<Option<TopicPatterns>, BrokerError> {
    (!patterns.is_empty()).then(|| TopicPatterns::new(patterns)).transpose()
}

/// Fails if a pattern selects nothing. If one selects only topics that have no copy, returns the
/// finding that explains why.
pub(super) fn check_selection<'a>(
    local: &'a LocalMirror,
    patterns: Option<&TopicPatterns>,
) -> Result<Option<&'a v1::MirrorFinding>, BrokerError> {
    let mut uncopied = None;
    // After a typing error, an operator would move clients to a topic that is still read-only.
    for pattern in patterns.into_iter().flat_map(TopicPatterns::inclusions) {
        let matcher = TopicPatterns::new(vec![pattern.clone()])?;
        if local.topics.keys().any(|name| matcher.matches(name)) {
            continue;
        }
        let mut findings = local.mirror.survey.iter().flat_map(|survey| &survey.findings);
        let Some(finding) = findings.find(|it| it.topics.iter().any(|name| matcher.matches(name)))
        else {
            let why = format!("'{pattern}' matches no topic of mirror '{}'", local.mirror.name);
            return Err(invalid("patterns", why));
        };
        uncopied.get_or_insert(finding);
    }
    Ok(uncopied)
}

/// Fails if a pattern selects no topic that a switch could make writable.
fn check_copied(local: &LocalMirror, patterns: Option<&TopicPatterns>) -> Result<(), BrokerError> {
    check_selection(local, patterns)?.map_or(Ok(()), |finding| {
        Err(invalid("patterns", format!("{}; leave it out to switch the others", finding.text)))
    })
}

/// Whether a switch would change anything.
fn is_undecided(local: &LocalMirror, patterns: Option<&TopicPatterns>) -> bool {
    let mut unswitched = local.topics.values().filter(|topic| !topic.is_switched());
    unswitched.any(|topic| patterns.is_none_or(|it| it.matches(&topic.view.name)))
        || (patterns.is_none() && local.mirror.is_discovering)
}

impl MirrorService {
    /// Stops topics once nothing is left to copy, or fails with the reason before `timeout`.
    pub async fn promote(
        &self,
        principal: &Principal,
        name: &str,
        patterns: Vec<String>,
        timeout: Option<Duration>,
    ) -> Result<v1::Mirror, CallError> {
        let (decide_by, finish_by) = self.deadlines(timeout);
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let selected = selection(patterns.clone())?;
        let local = self.find_latest(name).await?;
        check_copied(&local, selected.as_ref())?;
        if !is_undecided(&local, selected.as_ref()) {
            let repeated = self.promote_again(&local.mirror, selected.as_ref(), finish_by);
            return Ok(repeated.boxed().await?);
        }
        let request = v1::PromoteMirrorRequest { name: name.to_owned(), patterns };
        let attempt = || {
            let request = Request::PreparePromotion(request.clone());
            self.call_controller(&local.mirror, request, self.until(decide_by))
        };
        let mode = RetryMode::LongPoll("the mirror's controller");
        let mut retries = self.node.retries(mode, Some(Deadline::at(&*self.clock, decide_by)));
        let stop = retries.run(attempt).await?.stop.ok_or_else(|| invalid("stop", "is missing"))?;
        node.stop_mirror(&local.mirror, stop).await?;
        self.audit(principal, name, "promoted", selected.as_ref());
        Ok(self.await_writable(&local.mirror, finish_by).boxed().await?)
    }

    /// Waits for topics that have already begun to stop, and succeeds if they lack nothing.
    async fn promote_again(
        &self,
        mirror: &MirrorView,
        patterns: Option<&TopicPatterns>,
        deadline: Duration,
    ) -> Result<v1::Mirror, BrokerError> {
        self.await_writable(mirror, deadline).await?;
        let gathered = self.gather_again(mirror, patterns, self.until(deadline) / 2).await;
        let verification = verify(&gathered.evidence(), patterns);
        match verification.findings.iter().find(|finding| finding.is_blocking) {
            None => Ok(self.describe_unchecked(self.current(mirror)).await),
            Some(finding) => Err(MirrorErrorKind::PromoteRefused.error(format!(
                "mirror '{}' has already stopped, and cannot copy more: {}; its topics stay \
                 writable, so publish here what they still need",
                mirror.name, finding.text
            ))),
        }
    }

    /// Stops topics where they are, without contacting the source, and records what they lack.
    pub async fn failover(
        &self,
        principal: &Principal,
        name: &str,
        patterns: Vec<String>,
        timeout: Option<Duration>,
    ) -> Result<v1::Mirror, CallError> {
        let (_, finish_by) = self.deadlines(timeout);
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let selected = selection(patterns)?;
        let local = self.find_latest(name).await?;
        check_copied(&local, selected.as_ref())?;
        if !is_undecided(&local, selected.as_ref()) {
            return Ok(self.await_writable(&local.mirror, finish_by).boxed().await?);
        }
        let gathered = self.gather(local.clone(), selected.as_ref(), None).boxed().await;
        let stop = gathered.evidence().failover(selected.as_ref());
        let recovery_point_ms = stop.recovery_point_ms;
        node.stop_mirror(&local.mirror, stop).await?;
        self.audit(principal, name, "failed over", selected.as_ref());
        let described = self.await_writable(&local.mirror, finish_by).boxed().await?;
        // Later rounds of the remaining topics do not cover these.
        let recovery_point_age_ms = recovery_point_ms.map(|it| age_ms(it, self.clock.wall_ms()));
        Ok(v1::Mirror { recovery_point_ms, recovery_point_age_ms, ..described })
    }

    /// Returns the monotonic times by which a switch must be decided and finished.
    fn deadlines(&self, timeout: Option<Duration>) -> (Duration, Duration) {
        let timeout = timeout.unwrap_or(TIMEOUT_DEFAULT).min(TIMEOUT_MAX);
        let (end, reserve) = (self.clock.monotonic() + timeout, RESERVE_MAX.min(timeout / 8));
        (end - 2 * reserve, end - reserve)
    }

    async fn await_writable(
        &self,
        mirror: &MirrorView,
        deadline: Duration,
    ) -> Result<v1::Mirror, BrokerError> {
        while let Err(error) = within(self.until(deadline), self.finish_stop(mirror)).await {
            if self.until(deadline) <= 2 * RETRY_INTERVAL {
                let why = match error {
                    BrokerError::NotReady { why } => why,
                    error => error.to_string(),
                };
                let why = format!(
                    "mirror '{}' is still stopping: {why}; repeat the command to wait for it",
                    mirror.name
                );
                return Err(BrokerError::NotReady { why });
            }
            sleep(RETRY_INTERVAL).await;
        }
        Ok(self.describe_unchecked(self.current(mirror)).await)
    }

    /// Records the stop in the logs of stopping topics, and then opens them to clients (M2). After
    /// the whole mirror has stopped, it opens the schema registry too.
    pub(super) async fn finish_stop(&self, mirror: &MirrorView) -> Result<(), BrokerError> {
        let local = self.current(mirror);
        let topics = local.topics_in(MirrorState::Stopping);
        let calls = partition_calls(&topics, Some(Change::Stop(true)));
        let reports = self.call_partitions(calls, REQUEST_TIMEOUT).await;
        let (mut finish, mut unfinished) = (FinishMirroredTopics::default(), None);
        for topic in topics {
            match topic.partitions().find(|(_, raft_group)| !reports.contains_key(raft_group)) {
                Some((index, _)) => unfinished = Some((index, &topic.view.name)),
                None => {
                    finish.topic_ids.push(topic.view.id.clone());
                    finish.suspended.extend(destructive_settings(topic, &reports));
                }
            }
        }
        for SuspendedSetting { topic, key, value, .. } in &finish.suspended {
            tracing::warn!(
                topic,
                key,
                value,
                "suspending a setting that would delete copied events"
            );
        }
        if !finish.topic_ids.is_empty() {
            self.node.finish_mirrored_topics(mirror, finish).await?;
        }
        if local.mirror.copies_schemas && !local.mirror.is_discovering {
            if local.mirror.has_failed_over {
                self.importer.skip_ids().await?;
            }
            self.node.release_mirror_schemas(mirror).await?;
        }
        unfinished.map_or(Ok(()), |(index, name)| {
            let why = format!("partition {index} of topic '{name}' has no leader that responds");
            Err(BrokerError::NotReady { why })
        })
    }
}
