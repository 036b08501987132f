//! Diagnoses why a request to a reachable cluster timed out, by probing the nodes' advertised
//! addresses and fetching the cluster's health.

use std::time::Duration;

use futures::future::join_all;
use highwater_client::{Admin, Client, NodeDescription};
use tokio::net::TcpStream;

use crate::failure::Failure;

/// The time limit for a diagnosis.
pub(super) const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(1);

/// Appends the likely cause to `failure`, if one is found within [`DIAGNOSIS_TIMEOUT`].
pub(super) async fn diagnose(client: &Client, failure: Failure) -> Failure {
    let checks = async { tokio::join!(unreachable(client), problems(client)) };
    let Ok((unreachable, problems)) = tokio::time::timeout(DIAGNOSIS_TIMEOUT, checks).await else {
        return failure;
    };
    if !unreachable.is_empty() {
        let hint = "check that these brokers are running, and that their listen.advertise (--advertise) is an address that clients can reach";
        return failure.with_cause(&unreachable.join("; ")).hint(hint);
    }
    match problems.is_empty() {
        true => failure,
        false => failure.with_cause(&format!("the cluster is unhealthy: {}", problems.join("; "))),
    }
}

/// Whether calls to a node go to its advertised address, and not through the admin socket or to a
/// bootstrap address.
pub(super) fn uses_advertised_address(admin: &Admin, node: &NodeDescription) -> bool {
    let address = &node.address;
    !address.is_empty() && !address.starts_with("unix:") && admin.address_of(node) == *address
}

/// Describes each node that cannot be reached at its advertised address.
async fn unreachable(client: &Client) -> Vec<String> {
    let admin = client.admin();
    let Ok(cluster) = admin.cluster_info().await else { return Vec::new() };
    let nodes = cluster.nodes.into_iter().filter(|node| uses_advertised_address(&admin, node));
    let probes = nodes.map(|node| async move {
        // Use half of the time limit, so that one unresponsive node cannot use it all and lose the
        // results for the other nodes.
        let connecting =
            tokio::time::timeout(DIAGNOSIS_TIMEOUT / 2, TcpStream::connect(&node.address));
        let cause = match connecting.await {
            Ok(Ok(_)) => return None,
            Ok(Err(error)) => error.to_string(),
            Err(_elapsed) => "no response".to_owned(),
        };
        let (id, address) = (node.id, node.address);
        Some(format!(
            "node {id} advertises {address} to clients, which cannot be reached from here ({cause})"
        ))
    });
    join_all(probes).await.into_iter().flatten().collect()
}

async fn problems(client: &Client) -> Vec<String> {
    client.admin().health().await.map(|health| health.problems).unwrap_or_default()
}
