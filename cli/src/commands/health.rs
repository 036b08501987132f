//! `cluster health`: prints or waits for the cluster's health, or checks that a node or a rack
//! can be stopped.
//!
//! The cluster evaluates its own health. The CLI adds one check: that its calls reach each
//! node. What needs attention in applications does not affect the exit code.

use std::fmt;
use std::io::IsTerminal;
use std::time::Duration;

use highwater_client::health::{
    HealthFinding, HealthFindingView, HealthReport, Severity, attention_of, check_of,
    cluster_finding,
};
use highwater_client::inspection::{Attention, is_risk};
use highwater_client::{Admin, HealthCheck, escape};
use indicatif::ProgressBar;
use serde::Serialize;

use super::Session;
use super::diagnosis::{no_response, reachability_problem};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{self, bullets};

/// The interval between checks with `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a problem that needs an operator must persist before `--wait` gives up. A partition can
/// briefly appear lost while its replicas move.
const STUCK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it may take to find a route to a node and call it, unless `--timeout` is shorter.
const REACH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long `--wait` looks for events at risk, once it has its result. Within these bounds, it is
/// what remains of the timeout.
const RISKS_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const RISKS_TIMEOUT_MAX: Duration = Duration::from_secs(5);

/// The kinds that `attention` has, but that the table shows as problems or notices.
const HEALTH_KINDS: [&str; 3] = ["node_down", "cluster_problem", "transaction_open"];
/// The kinds that mean that a part of the survey has failed.
const UNCHECKED_KINDS: [&str; 2] = ["unchecked", "balance_unchecked"];
/// The findings of one kind in the table.
const FINDINGS_SHOWN_MAX: usize = 10;

/// The output of `cluster health`.
#[derive(Debug, Serialize)]
struct HealthView {
    healthy: bool,
    problems: Vec<String>,
    leaderless_partitions: u32,
    under_replicated_partitions: u32,
    dead_nodes: Vec<u64>,
    in_progress: Vec<String>,
    notices: Vec<String>,
    /// Null with `--wait`, which gates maintenance.
    attention: Option<Attention>,
    findings: Vec<HealthFindingView>,
    #[serde(skip)]
    has_unready_nodes: bool,
}

impl HealthView {
    fn new(report: &HealthReport, wait: bool) -> Self {
        let HealthCheck { is_safe, problems, in_progress, notices, .. } = check_of(report);
        Self {
            healthy: if wait { is_safe } else { report.is_healthy },
            problems: problems.into_iter().map(|problem| problem.text).collect(),
            leaderless_partitions: report.leaderless_partitions,
            under_replicated_partitions: report.under_replicated_partitions,
            has_unready_nodes: report.findings.iter().any(|it| it.kind == "node_not_ready"),
            dead_nodes: report.dead_node_ids.clone(),
            in_progress,
            notices,
            attention: (!wait).then(|| attention_of(report)),
            findings: report.findings.iter().map(Into::into).collect(),
        }
    }
}

/// What an operator wants to stop.
#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stop {
    Node(u64),
    Rack(String),
}

impl fmt::Display for Stop {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(formatter, "node {node}"),
            Self::Rack(rack) => write!(formatter, "rack '{}'", escape::line(rack)),
        }
    }
}

/// The output of `cluster health --without` and `--without-rack`.
#[derive(Debug, Serialize)]
struct StopView<'a> {
    #[serde(flatten)]
    stop: &'a Stop,
    safe: bool,
    problems: Vec<String>,
    notices: Vec<String>,
}

/// Prints the cluster's health. With `wait`, prints the first survey that passes, or the last.
pub(crate) async fn health(session: &Session, wait: bool) -> Result<(), Failure> {
    let deadline = env::now() + session.timeout;
    let report = match wait {
        true => repeat_until_safe(session, async || survey(session, false).await, check_of).await?,
        false => survey(session, true).await?,
    };
    let view = HealthView::new(&report, wait);
    let (attention, is_complete) = match wait {
        true => risks(session, view.healthy, deadline.saturating_duration_since(env::now())).await,
        false => (view.attention.clone(), true),
    };
    let is_unchecked = |finding: &HealthFinding| UNCHECKED_KINDS.contains(&&*finding.kind);
    let has_failed_check = !is_complete || report.findings.iter().any(is_unchecked);
    output::show(session.format(), &view, |health| {
        let headline = headline(health, attention.as_ref(), has_failed_check);
        let mut text = format!("{}\n{}", escape::line(&headline), bullets(&health.problems));
        let findings = attention.as_ref().map(attention_lines).unwrap_or_default();
        for (heading, lines) in [
            ("in progress", &health.in_progress),
            ("notices", &health.notices),
            ("needs attention", &findings),
        ] {
            text += &section(heading, lines);
        }
        text
    })?;
    if view.healthy { Ok(()) } else { Err(Failure::new(Exit::Unhealthy, "")) }
}

fn section(heading: &str, lines: &[String]) -> String {
    if lines.is_empty() { String::new() } else { format!("{heading}\n{}", bullets(lines)) }
}

fn headline(health: &HealthView, attention: Option<&Attention>, has_failed_check: bool) -> String {
    let verdict = match (health.healthy, health.problems.is_empty()) {
        (true, _) => "healthy".to_owned(),
        (false, true) => "changes are still in progress".to_owned(),
        (false, false) => match health.leaderless_partitions {
            // A node that has not joined the cluster reports no partitions at all.
            0 if health.under_replicated_partitions == 0 && health.dead_nodes.is_empty() => {
                "unhealthy: degraded".to_owned()
            }
            // Leaders do not help the clients of a node that is not ready.
            0 if health.has_unready_nodes => "unhealthy: degraded".to_owned(),
            0 => "unhealthy: degraded, but every partition has a leader".to_owned(),
            1 => "unhealthy: 1 partition is down".to_owned(),
            count => format!("unhealthy: {count} partitions are down"),
        },
    };
    match attention.and_then(|it| it.events_at_risk.as_ref()) {
        Some(why) if health.healthy => format!("{verdict}, but events are at risk: {why}"),
        Some(why) => format!("{verdict}; events are at risk: {why}"),
        None if health.healthy && has_failed_check => {
            format!("{verdict}, but not everything could be checked")
        }
        None => verdict,
    }
}

/// Returns only the findings that put events at risk, and whether everything was checked. A failure
/// must not affect the exit code of `--wait`.
async fn risks(
    session: &Session,
    is_healthy: bool,
    time_left: Duration,
) -> (Option<Attention>, bool) {
    let look = async || Ok(session.connect().await?.admin().attention().await?);
    // The broker's statistics can be older than the recovery that `--wait` has just seen.
    look_for_risks(look, is_healthy, time_left.clamp(RISKS_TIMEOUT_MIN, RISKS_TIMEOUT_MAX)).await
}

/// Calls `look` within `timeout`; with `repeats`, until a report is complete.
async fn look_for_risks(
    look: impl AsyncFn() -> Result<Attention, Failure>,
    repeats: bool,
    timeout: Duration,
) -> (Option<Attention>, bool) {
    let mut last = None;
    let is_complete = async {
        loop {
            let Ok(mut attention) = look().await else { return false };
            let is_complete = !has_unchecked(&attention);
            attention.findings.retain(|finding| is_risk(&finding.kind));
            attention.omitted = 0;
            last = Some(attention);
            if is_complete || !repeats {
                return is_complete;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let is_complete = tokio::time::timeout(timeout, is_complete).await.unwrap_or(false);
    (last, is_complete)
}

fn has_unchecked(attention: &Attention) -> bool {
    attention.findings.iter().any(|finding| finding.kind == "unchecked")
}

fn attention_lines(attention: &Attention) -> Vec<String> {
    let (mut lines, mut others) = (Vec::new(), attention.omitted);
    let kinds = attention.findings.chunk_by(|a, b| a.kind == b.kind);
    for same in kinds.filter(|same| !HEALTH_KINDS.contains(&same[0].kind.as_str())) {
        lines.extend(same.iter().take(FINDINGS_SHOWN_MAX).map(|it| match it.command.as_str() {
            "" => it.text.clone(),
            command => format!("{} ({command})", it.text),
        }));
        others += same.len().saturating_sub(FINDINGS_SHOWN_MAX) as u64;
    }
    lines.extend((others > 0).then(|| format!("and {others} more (see '-o json')")));
    lines
}

/// Awaits a check. Other commands' hint for a timeout would be to run this one.
async fn request<T, E: Into<Failure>>(
    session: &Session,
    check: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    let checked = session.with_timeout("checking the cluster's health", check).await;
    checked.map_err(|failure| match failure.suggests_outage() {
        true => {
            failure.hint("try a longer --timeout or another node, and check the nodes' network")
        }
        false => failure,
    })
}

/// Surveys the cluster, and adds the nodes that no call from here reaches.
async fn survey(session: &Session, includes_applications: bool) -> Result<HealthReport, Failure> {
    let admin = session.connect().await?.admin();
    let mut report = request(session, admin.survey_health(includes_applications)).await?;
    // A wait probes only once nothing else holds it up, because a probe may take long.
    if includes_applications || report.is_settled() {
        for cause in unreachable_nodes(session, &admin, &report.dead_node_ids).await? {
            let mut finding = cluster_finding("node_unreachable", Severity::Problem, cause);
            (finding.needs_operator, report.is_healthy) = (true, false);
            report.findings.push(finding);
        }
    }
    Ok(report)
}

/// Describes each live node that no call reaches, directly or through another node.
async fn unreachable_nodes(
    session: &Session,
    admin: &Admin,
    dead_nodes: &[u64],
) -> Result<Vec<String>, Failure> {
    let cluster = session.with_timeout("listing nodes", admin.cluster_info()).await?;
    let alive = cluster.nodes.into_iter().filter(|node| node.alive);
    let timeout = REACH_TIMEOUT.min(session.timeout);
    let probes = alive.filter(|node| !dead_nodes.contains(&node.id)).map(|node| async move {
        let problem = tokio::time::timeout(timeout, reachability_problem(admin, &node)).await;
        problem.unwrap_or_else(|_elapsed| Some(no_response(&node, timeout)))
    });
    Ok(futures::future::join_all(probes).await.into_iter().flatten().collect())
}

/// Prints whether a node or a rack can be stopped now. With `wait`, prints the first check that
/// passes, or the last.
pub(crate) async fn check_safe_to_stop(
    session: &Session,
    stop: &Stop,
    wait: bool,
) -> Result<(), Failure> {
    let attempt = async || {
        let admin = session.connect().await?.admin();
        let check = async {
            match stop {
                Stop::Node(node) => admin.check_health(Some(*node)).await,
                Stop::Rack(rack) => admin.check_health_without_rack(rack).await,
            }
        };
        request(session, check).await
    };
    let check = match wait {
        true => repeat_until_safe(session, attempt, HealthCheck::clone).await?,
        false => attempt().await?,
    };
    let problems = check.problems.into_iter().map(|problem| problem.text).collect();
    let view = StopView { stop, safe: check.is_safe, problems, notices: check.notices };
    output::show(session.format(), &view, |view| {
        let verdict = if view.safe { "safe to stop" } else { "not safe to stop now" };
        format!(
            "{stop} is {verdict}\n{}{}",
            bullets(&view.problems),
            section("notices", &view.notices)
        )
    })?;
    if view.safe { Ok(()) } else { Err(Failure::new(Exit::Unhealthy, "")) }
}

/// Repeats an attempt until its check passes, the timeout expires, or a problem needs an operator.
/// Returns the last result.
async fn repeat_until_safe<T>(
    session: &Session,
    attempt: impl AsyncFn() -> Result<T, Failure>,
    check_of: fn(&T) -> HealthCheck,
) -> Result<T, Failure> {
    let deadline = env::now() + session.timeout;
    let spinner = std::io::stderr().is_terminal().then(ProgressBar::new_spinner);
    let mut stuck_since = None;
    let mut last = attempt().await;
    loop {
        let check = last.as_ref().map(check_of);
        let needs_operator =
            check.as_ref().is_ok_and(|it| it.problems.iter().any(|it| it.needs_operator));
        stuck_since = needs_operator.then(|| stuck_since.unwrap_or_else(env::now));
        let is_stuck = stuck_since.is_some_and(|since| env::now() >= since + STUCK_TIMEOUT);
        let is_done = match &check {
            Ok(check) => check.is_safe || is_stuck,
            Err(failure) => failure.exit_code() == Exit::Usage as u8,
        };
        if is_done {
            break;
        }
        if let Some(spinner) = &spinner {
            let message = match check {
                Ok(check) if check.problems.is_empty() => check.in_progress.join("; "),
                Ok(check) => {
                    Vec::from_iter(check.problems.into_iter().map(|it| it.text)).join("; ")
                }
                Err(_) => "waiting for a node to respond".to_owned(),
            };
            spinner.set_message(escape::line(&message).into_owned());
            spinner.tick();
        }
        let next = async {
            tokio::time::sleep(POLL_INTERVAL).await;
            attempt().await
        };
        match tokio::time::timeout(deadline.saturating_duration_since(env::now()), next).await {
            Ok(result) => last = result,
            Err(_elapsed) => break,
        }
    }
    if let Some(spinner) = spinner {
        spinner.finish_and_clear();
    }
    last
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failed_look_for_risks_is_not_reported_as_plainly_healthy() {
        let (risks, is_complete) =
            look_for_risks(async || Err(Failure::error("")), true, RISKS_TIMEOUT_MAX).await;
        let report = HealthReport { is_healthy: true, ..Default::default() };
        let health = HealthView::new(&report, true);
        let headline = headline(&health, risks.as_ref(), !is_complete);
        assert_eq!(headline, "healthy, but not everything could be checked");
    }

    #[test]
    fn json_keeps_its_keys_and_adds_the_findings() {
        let mut report = HealthReport::default();
        let cause = "node 2 is dead".to_owned();
        report.findings.push(cluster_finding("node_down", Severity::Problem, cause));
        (report.under_replicated_partitions, report.dead_node_ids) = (6, vec![2]);
        let json = serde_json::to_string(&HealthView::new(&report, true)).unwrap();
        insta::assert_snapshot!(json, @r#"{"healthy":false,"problems":["node 2 is dead"],"leaderless_partitions":0,"under_replicated_partitions":6,"dead_nodes":[2],"in_progress":[],"notices":[],"attention":null,"findings":[{"kind":"node_down","severity":"problem","resource":"cluster","name":null,"cause":"node 2 is dead","advice":null,"remedies":[],"needs_operator":false}]}"#);
    }

    #[test]
    fn verdict_has_the_key_of_what_would_be_stopped() {
        let json = |stop: Stop| {
            serde_json::to_string(&StopView {
                stop: &stop,
                safe: true,
                problems: vec![],
                notices: vec![],
            })
        };
        assert_eq!(
            json(Stop::Node(2)).unwrap(),
            r#"{"node":2,"safe":true,"problems":[],"notices":[]}"#
        );
        let rack = json(Stop::Rack("a".into())).unwrap();
        assert_eq!(rack, r#"{"rack":"a","safe":true,"problems":[],"notices":[]}"#);
    }
}
