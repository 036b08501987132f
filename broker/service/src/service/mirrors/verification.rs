//! Collects what is known of a mirror and its source, for a verification.

use std::time::Duration;

use futures::FutureExt;
use highwater_wire::internal::MirrorControllerStatus;
use highwater_wire::internal::call_mirror_request::Request;
use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::v1;
use tokio::time::sleep;

use super::switch::{check_selection, selection};
use super::{DESCRIBE_WAIT_MAX, MirrorService, RETRY_INTERVAL};
use crate::access::{Principal, Resource, Right};
use crate::cluster::forwarding::within;
use crate::cluster::{MirrorState, MirrorView, TopicPatterns};
use crate::mirrors::copy::is_compared;
use crate::mirrors::target::{LocalMirror, LocalTopic, Reports, concurrently, partition_calls};
use crate::mirrors::{Evidence, describe, verify};
use crate::service::CallError;

/// How long a verification waits for the source, unless its caller has less time.
const SOURCE_WAIT_MAX: Duration = Duration::from_secs(10);

/// The owned parts of an [`Evidence`].
pub(super) struct Gathered {
    local: LocalMirror,
    status: Option<MirrorControllerStatus>,
    reports: Reports,
    ticket: Option<u64>,
    now_ms: i64,
}

impl Gathered {
    pub(super) fn evidence(&self) -> Evidence<'_> {
        let Self { local, status, reports, ticket, now_ms } = self;
        Evidence { local, status: status.as_ref(), reports, ticket: *ticket, now_ms: *now_ms }
    }
}

fn selected<'a>(local: &'a LocalMirror, patterns: Option<&TopicPatterns>) -> Vec<&'a LocalTopic> {
    let topics = local.topics.values();
    topics.filter(|topic| patterns.is_none_or(|it| it.matches(&topic.view.name))).collect()
}

impl MirrorService {
    /// Compares the selected topics with the source. Unless `use_latest` is set, it first waits for
    /// a new comparison, for at most half of `timeout`.
    pub async fn verify(
        &self,
        principal: &Principal,
        name: &str,
        patterns: Vec<String>,
        use_latest: bool,
        timeout: Option<Duration>,
    ) -> Result<v1::MirrorVerification, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let (patterns, local) = (selection(patterns)?, self.find_latest(name).await?);
        let patterns = patterns.as_ref();
        check_selection(&local, patterns)?;
        let gathered = match use_latest {
            true => self.gather(local, patterns, Some(Change::Inspect(true))).boxed().await,
            false => {
                let wait = timeout.map_or(SOURCE_WAIT_MAX, |timeout| timeout / 2);
                self.gather_again(&local.mirror, patterns, wait).boxed().await
            }
        };
        let mut verification = verify(&gathered.evidence(), patterns);
        self.hide_in_verification(principal, &mut verification);
        Ok(verification)
    }

    /// Describes and verifies every mirror from its latest comparison.
    pub(in crate::service) async fn verify_all(&self) -> Vec<(v1::Mirror, v1::MirrorVerification)> {
        let (view, mut calls) = (self.node.shared_view(), Vec::new());
        for mirror in view.mirrors.values() {
            calls.push(self.gather(LocalMirror::new(&view, mirror), None, None).boxed());
        }
        let gathered = concurrently(calls).await;
        let evidence = gathered.iter().map(Gathered::evidence);
        evidence.map(|evidence| (describe(&evidence), verify(&evidence, None))).collect()
    }

    /// Asks the controller and the leaders for what they know. It never waits for the source.
    pub(super) async fn gather(
        &self,
        local: LocalMirror,
        patterns: Option<&TopicPatterns>,
        change: Option<Change>,
    ) -> Gathered {
        let calls = partition_calls(&selected(&local, patterns), change);
        let (status, reports) = futures::join!(
            self.controller_status(&local.mirror).boxed(),
            self.call_partitions(calls, DESCRIBE_WAIT_MAX).boxed()
        );
        Gathered { local, status, reports, ticket: None, now_ms: self.clock.wall_ms() }
    }

    /// Like [`Self::gather`], after waiting up to `wait` for a new comparison of the topics, their
    /// bounds and their last records.
    pub(super) async fn gather_again(
        &self,
        mirror: &MirrorView,
        patterns: Option<&TopicPatterns>,
        wait: Duration,
    ) -> Gathered {
        let wait = wait.min(SOURCE_WAIT_MAX);
        let deadline = self.clock.monotonic() + wait;
        let attempt = || self.call_controller(mirror, Request::Refresh(true), wait);
        let refreshed = within(wait, self.node.retry_at_leader(attempt)).await.ok();
        let ticket = refreshed.as_ref().and_then(|response| response.ticket);
        if let Some(ticket) = ticket {
            // The comparison may have created topics.
            _ = within(self.until(deadline), self.node.confirm_metadata()).await;
            self.await_comparison(&self.current(mirror), patterns, ticket, deadline).await;
        }
        let inspect = Some(Change::Inspect(true));
        let mut gathered = self.gather(self.current(mirror), patterns, inspect).await;
        gathered.ticket = ticket;
        if let (None, Some(status)) = (refreshed, &mut gathered.status) {
            status.current_until_ms = 0;
        }
        gathered
    }

    async fn await_comparison(
        &self,
        local: &LocalMirror,
        patterns: Option<&TopicPatterns>,
        ticket: u64,
        deadline: Duration,
    ) {
        let mut topics = selected(local, patterns);
        topics.retain(|topic| topic.mirrored.state == MirrorState::Mirroring);
        let mut calls = partition_calls(&topics, Some(Change::Compare(ticket)));
        loop {
            let reports = self.call_partitions(calls.clone(), self.until(deadline)).await;
            calls.retain(|call| {
                let report = reports.get(&call.raft_group);
                report.is_none_or(|report| report.failure.is_none() && !is_compared(report, ticket))
            });
            if calls.is_empty() || self.until(deadline) <= RETRY_INTERVAL {
                return;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
