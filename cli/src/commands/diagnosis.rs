//! Diagnoses why a request to a reachable cluster timed out, by calling each node and fetching
//! the cluster's health.

use std::time::Duration;

use futures::future::join_all;
use highwater_client::{Admin, Client, NodeDescription, reason};

use crate::failure::Failure;

/// The time limit for a diagnosis.
pub(super) const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(1);

/// Appends the likely cause to `failure`, if one is found within [`DIAGNOSIS_TIMEOUT`].
pub(super) async fn diagnose(client: &Client, failure: Failure) -> Failure {
    // Each check has its own limit, because health is slow in just the cases that the other explains.
    let (unreachable, problems) = tokio::join!(
        tokio::time::timeout(DIAGNOSIS_TIMEOUT, unreachable(client)),
        tokio::time::timeout(DIAGNOSIS_TIMEOUT, problems(client)),
    );
    let (unreachable, problems) = (unreachable.unwrap_or_default(), problems.unwrap_or_default());
    if !unreachable.is_empty() {
        let hint = "check that these brokers are running, and that the other nodes can reach them: 'broker-cli cluster health'";
        return failure.with_cause(&unreachable.join("; ")).hint(hint);
    }
    match problems.is_empty() {
        true => failure,
        false => failure.with_cause(&format!("the cluster is unhealthy: {}", problems.join("; "))),
    }
}

/// Describes why no call reaches a node, directly or through another. Returns `None` if one does.
pub(super) async fn reachability_problem(admin: &Admin, node: &NodeDescription) -> Option<String> {
    // The admin socket reaches what its node reaches, and the cluster's health covers that.
    if node.address.is_empty() || node.address.starts_with("unix:") {
        return None;
    }
    let refusal = admin.ping_node(node).await.err()?;
    (refusal.reason() == reason::CONNECTION)
        .then(|| format!("node {} cannot be reached from here ({})", node.id, refusal.message))
}

/// Describes the problem of a node that has not responded within `timeout`.
pub(super) fn no_response(node: &NodeDescription, timeout: Duration) -> String {
    let NodeDescription { id, address, .. } = node;
    format!("node {id} cannot be reached from here (no response at {address} within {timeout:?})")
}

/// Describes each node that no call reaches.
async fn unreachable(client: &Client) -> Vec<String> {
    let admin = &client.admin();
    let Ok(cluster) = admin.cluster_info().await else { return Vec::new() };
    let probes = cluster.nodes.into_iter().map(|node| async move {
        // Use half of the time limit, so that one unresponsive node cannot use it all and lose the
        // results for the other nodes.
        let timeout = DIAGNOSIS_TIMEOUT / 2;
        let problem = tokio::time::timeout(timeout, reachability_problem(admin, &node)).await;
        // That is too short to find a route to a live node whose address drops packets.
        problem.unwrap_or_else(|_elapsed| (!node.alive).then(|| no_response(&node, timeout)))
    });
    join_all(probes).await.into_iter().flatten().collect()
}

async fn problems(client: &Client) -> Vec<String> {
    client.admin().health().await.map(|health| health.problems).unwrap_or_default()
}

/// Diagnoses a failure if an outage may have caused it.
pub(super) async fn diagnose_outage(client: &Client, failure: Failure) -> Failure {
    if failure.suggests_outage() { diagnose(client, failure).await } else { failure }
}
