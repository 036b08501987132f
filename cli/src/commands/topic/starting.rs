//! Waits for new partitions to start before they are shown.
//!
//! A broker responds as soon as a majority of each partition's replicas is running. The others
//! follow within moments, and until then the partition is reported as under-replicated.

use std::time::Duration;

use highwater_client::{Admin, PartitionDescription, PartitionState, TopicDescription, reason};

use crate::commands::Session;
use crate::output::Format;
use crate::views::TopicView;

/// The longest wait for new replicas.
const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Returns the topic once its new partitions have started. After [`WAIT_MAX`], or if the caller may
/// not describe the topic, a table shows the remaining ones as `starting`.
pub(super) async fn wait(
    session: &Session,
    mut topic: TopicDescription,
    format: Format,
) -> TopicView {
    let mut dead_nodes = Vec::new();
    if topic.partitions.iter().any(|partition| is_starting(partition, &[])) {
        let polling = async {
            let Ok(client) = session.connect().await else { return };
            if let Ok(cluster) = client.admin().cluster_info().await {
                let dead = cluster.nodes.iter().filter(|node| !node.alive);
                dead_nodes.extend(dead.map(|node| node.id));
            }
            poll(&client.admin(), &mut topic, &dead_nodes).await;
        };
        // The change has been made, so a slow start is not a failure.
        let _ = tokio::time::timeout(session.timeout.min(WAIT_MAX), polling).await;
    }
    let starting: Vec<bool> =
        topic.partitions.iter().map(|partition| is_starting(partition, &dead_nodes)).collect();
    let mut view = TopicView::from(topic);
    for (partition, is_starting) in view.partitions.iter_mut().zip(starting) {
        // Scripts depend on the set of states in JSON and YAML.
        if is_starting && format == Format::Table {
            "starting".clone_into(&mut partition.state);
        }
    }
    view
}

/// Updates the topic's partitions until none is starting.
async fn poll(admin: &Admin, topic: &mut TopicDescription, dead_nodes: &[u64]) {
    while topic.partitions.iter().any(|partition| is_starting(partition, dead_nodes)) {
        tokio::time::sleep(POLL_INTERVAL).await;
        match admin.get_topic(&topic.name).await {
            Ok(now) if now.id == topic.id && now.partitions.len() >= topic.partitions.len() => {
                topic.partitions = now.partitions;
            }
            Err(error) if error.reason() != reason::UNKNOWN_TOPIC => return,
            // The responding node has not applied the change yet.
            Ok(_) | Err(_) => {}
        }
    }
}

/// Whether an empty partition lacks a replica although all of its nodes are up.
fn is_starting(partition: &PartitionDescription, dead_nodes: &[u64]) -> bool {
    !matches!(partition.state, PartitionState::Healthy | PartitionState::Quarantined)
        && partition.high_watermark == 0
        && !partition.replicas.iter().any(|node| dead_nodes.contains(node))
}
