//! `cluster add-node` and `remove-node`.

use std::io::IsTerminal;
use std::time::Duration;

use highwater_client::NodeState;
use highwater_client::dry_run::DryRun;
use indicatif::ProgressBar;
use serde_json::json;

use super::Session;
use super::cluster::check_cluster_change;
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output;

/// The interval between checks with `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn add(session: &Session, node: u64, is_dry_run: bool) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let cluster = session.with_timeout("listing nodes", admin.cluster_info()).await?;
    let known = cluster.nodes.iter().find(|known| known.id == node);
    let loss = format!("discards the replicas in the lost data directory of node {node}");
    match (known.map(|known| known.state), is_dry_run) {
        (Some(NodeState::Active), true) => return session.preview(&loss),
        (Some(NodeState::Active), false) => session.confirm(&loss)?,
        (Some(NodeState::Draining), true) => {
            return session.preview(&format!("cancels the removal of node {node}"));
        }
        (Some(_), true) => {
            return session
                .preview(&format!("lets node {node} rejoin with an empty data directory"));
        }
        (None, true) => return Err(not_a_member(node)),
        (_, false) => {}
    }
    session.with_timeout(&format!("admitting node {node}"), admin.add_node(node)).await?;
    let was_leaving = known.is_some_and(|known| known.state == NodeState::Draining);
    output::notice(&if was_leaving {
        format!(
            "node {node} stays in the cluster; replicas that have already moved are not moved back"
        )
    } else {
        format!("node {node} may rejoin once with an empty data directory")
    });
    let admitted =
        json!({"node": node, "removal_cancelled": was_leaving, "may_rejoin": !was_leaving});
    output::data(session.format(), &admitted)
}

pub(super) fn not_a_member(node: u64) -> Failure {
    Failure::new(Exit::NotFound, format!("node {node} is not a member of the cluster"))
        .hint("'broker-cli cluster members' lists the nodes")
}

fn removal(node: u64) -> String {
    format!("moves all replicas off node {node} and removes it permanently")
}

pub(crate) async fn preview_removal(session: &Session, node: u64) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let mut change = DryRun::default();
    change.remove_node(node);
    check_cluster_change(session, &admin, change, &format!("removing node {node}")).await?;
    let cluster = session.with_timeout("listing nodes", admin.cluster_info()).await?;
    let known =
        cluster.nodes.iter().find(|known| known.id == node).ok_or_else(|| not_a_member(node))?;
    session.preview(&format!(
        "{}; it has {}",
        removal(node),
        output::count(known.replicas, "replica")
    ))
}

pub(crate) async fn remove(session: &Session, node: u64, wait: bool) -> Result<(), Failure> {
    session.confirm(&removal(node))?;
    let admin = session.connect().await?.admin();
    session.with_timeout(&format!("removing node {node}"), admin.remove_node(node)).await?;
    if !wait {
        output::notice(&format!(
            "removing node {node}; 'broker-cli cluster members' shows the progress"
        ));
        return output::data(session.format(), &json!({"node": node, "state": "removing"}));
    }
    let deadline = env::now() + session.timeout;
    let spinner = std::io::stderr().is_terminal().then(ProgressBar::new_spinner);
    loop {
        let cluster = session.with_timeout("listing nodes", admin.cluster_info()).await?;
        let draining = cluster.nodes.iter().find(|known| known.id == node);
        let Some(draining) = draining else {
            if let Some(spinner) = spinner {
                spinner.finish_and_clear();
            }
            output::notice(&format!("node {node} has left; its process can be stopped"));
            return output::data(session.format(), &json!({"node": node, "state": "removed"}));
        };
        if env::now() + POLL_INTERVAL >= deadline {
            let message = match draining.replicas {
                0 => format!(
                    "node {node} has no partitions, but has not left the metadata group yet"
                ),
                replicas => format!("node {node} still has {}", output::count(replicas, "replica")),
            };
            return Err(Failure::new(Exit::TimedOut, message).hint(
                "the removal stays in effect; 'broker-cli cluster health' shows its progress, or what blocks it",
            ));
        }
        if let Some(spinner) = &spinner {
            spinner.set_message(format!(
                "{} left to move",
                output::count(draining.replicas, "replica")
            ));
            spinner.tick();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
