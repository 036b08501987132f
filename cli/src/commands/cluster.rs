//! `cluster info`, `members`, `transfer-leader`, `move`, `replace-replica` and `health --readyz`.

use bytes::Bytes;
use highwater_client::Admin;
use highwater_client::balance::NodeCondition;
use highwater_client::dry_run::DryRun;
use highwater_transport::http1::{Client, ClientBuilder, Error};
use http::{Request, StatusCode};
use serde_json::json;

use super::Session;
use super::drain::format_end;
use super::topic::warn_if_two_replicas;
use crate::failure::{Exit, Failure};
use crate::output::{self, human_bytes, or_dash, or_unknown, table};
use crate::views::{ClusterView, LeaderView, NodeView};

/// The maximum size of a `/readyz` response.
const READY_RESPONSE_BYTES_MAX: usize = 64 << 10;

const MEMBER_HEADINGS: [&str; 12] = [
    "node",
    "address",
    "internal",
    "state",
    "alive",
    "leads",
    "replicas",
    "rack",
    "version",
    "votes",
    "free",
    "drained until",
];

pub(crate) async fn info(session: &Session) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let cluster = session.with_timeout("describing the cluster", admin.cluster_info()).await?;
    output::show(session.format(), &ClusterView::from(cluster), |cluster| {
        format!(
            "cluster          {}\nversion          {} (feature level {})\nmetadata leader  {}\n\
             nodes            {} ({} alive)\ntopics           {}\npartitions       {}\n",
            cluster.cluster_id,
            cluster.version,
            cluster.feature_level,
            cluster.metadata_leader.map_or_else(|| "none".to_owned(), |id| format!("node {id}")),
            cluster.nodes,
            cluster.nodes_alive,
            cluster.topics,
            cluster.partitions,
        )
    })
}

pub(crate) async fn members(session: &Session, none_at: &[String]) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let cluster = session.with_timeout("listing nodes", admin.cluster_info_for_display()).await?;
    let conditions = known_conditions(session, &admin).await;
    let mut nodes: Vec<NodeView> = cluster.nodes.into_iter().map(Into::into).collect();
    for node in &mut nodes {
        let condition = conditions.iter().find(|condition| condition.node_id == node.id);
        node.condition = condition.map(Into::into).unwrap_or_default();
    }
    let unwanted = nodes.iter().find(|node| none_at.contains(&node.internal_address));
    let failure = unwanted.map(|NodeView { id, internal_address, .. }| {
        Failure::new(Exit::Unhealthy, format!("node {id} at {internal_address} is still a member"))
            .hint(format!("first run 'broker-cli cluster remove-node {id} --wait'"))
    });
    let replaced = conditions.iter().filter(|it| it.is_replaced).map(|it| it.node_id);
    nodes.extend(replaced.map(|id| NodeView { state: "replaced".into(), ..NodeView::removed(id) }));
    nodes.extend(cluster.removed_nodes.into_iter().map(NodeView::removed));
    output::show(session.format(), &nodes, |nodes| {
        table(&MEMBER_HEADINGS, nodes.iter().map(member_row))
    })?;
    failure.map_or(Ok(()), Err)
}

/// Returns no conditions if they cannot be read, because any user may list the nodes.
async fn known_conditions(session: &Session, admin: &Admin) -> Vec<NodeCondition> {
    let conditions = session.with_timeout("reading votes and free space", admin.node_conditions());
    conditions.await.unwrap_or_else(|failure| {
        output::notice(&format!("warning: {}", failure.message()));
        Vec::new()
    })
}

fn member_row(node: &NodeView) -> [String; MEMBER_HEADINGS.len()] {
    let text = |text: &str| or_dash(Some(text).filter(|text| !text.is_empty()));
    let yes_or_no = |is_true: bool| if is_true { "yes" } else { "no" };
    let condition = &node.condition;
    [
        node.id.to_string(),
        text(&node.address),
        text(&node.internal_address),
        // People would take the wire's name for the effect of `cluster drain`.
        node.state.clone(),
        yes_or_no(node.alive).to_owned(),
        node.leaders.to_string(),
        node.replicas.to_string(),
        text(&node.rack),
        text(&node.version),
        or_unknown(condition.voter.map(yes_or_no)),
        match condition.disk_stalled {
            Some(true) => "stalled".to_owned(),
            _ => or_unknown(condition.disk_free_bytes.map(human_bytes)),
        },
        or_unknown(condition.drained.map(|_| or_dash(condition.drained_until_ms.map(format_end)))),
    ]
}

/// Checks one node's HTTP readiness endpoint.
pub(crate) async fn ready(session: &Session, address: &str) -> Result<(), Failure> {
    let result = tokio::time::timeout(session.timeout, get_ready(address)).await;
    let (status, body) = match result {
        Ok(Ok(response)) => response,
        Ok(Err(error)) => {
            return Err(Failure::new(Exit::Unhealthy, format!("{address}: {error}"))
                .hint("check that the broker is running and that this is its HTTP address"));
        }
        Err(_elapsed) => {
            let message = format!("{address}: no response within {:?}", session.timeout);
            return Err(Failure::new(Exit::TimedOut, message));
        }
    };
    if status == StatusCode::OK {
        return output::show(session.format(), &json!({"ready": true}), |_| "ready\n".to_owned());
    }
    let cause = if body.trim().is_empty() { status.to_string() } else { body };
    Err(Failure::new(Exit::Unhealthy, format!("not ready: {}", cause.trim().replace('\n', "; "))))
}

async fn get_ready(address: &str) -> Result<(StatusCode, String), Error> {
    let request = Request::get(format!("http://{address}/readyz?verbose")).body(Bytes::new());
    let request = request.map_err(|error| Error::Invalid(error.to_string()))?;
    let client = Client::new(None, ClientBuilder::no_proxy);
    let (head, body) = client.send(request, READY_RESPONSE_BYTES_MAX).await?.into_parts();
    Ok((head.status, String::from_utf8_lossy(&body).into_owned()))
}

pub(crate) async fn transfer_leader(
    session: &Session,
    topic: &str,
    partition: u32,
    to: Option<u64>,
) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let context = format!("transferring partition {partition} of '{topic}'");
    let leader =
        session.with_timeout(&context, admin.transfer_leadership(topic, partition, to)).await?;
    let view = LeaderView { topic: topic.to_owned(), partition, leader };
    output::show(session.format(), &view, |view| {
        format!("node {} leads partition {} of {}\n", view.leader, view.partition, view.topic)
    })
}

pub(crate) async fn move_partition(
    session: &Session,
    topic: &str,
    partition: u32,
    to: &[u64],
) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let context = format!("moving partition {partition} of '{topic}'");
    session.with_timeout(&context, admin.reassign_partition(topic, partition, to, &[])).await?;
    output::notice("move started; 'topic describe' shows the new replicas once they have the data");
    output::notice("balancing then leaves the partition there, except to replace a dead node");
    warn_if_two_replicas(&format!("partition {partition} of {topic}"), to.len());
    output::data(session.format(), &json!({"topic": topic, "partition": partition, "to": to}))
}

pub(crate) async fn replace_replica(
    session: &Session,
    topic: &str,
    partition: u32,
    node: u64,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let loss = format!("discards node {node}'s replica of partition {partition} of '{topic}'");
    let context =
        format!("replacing the replica of partition {partition} of '{topic}' on node {node}");
    if is_dry_run {
        let mut change = DryRun::default();
        change.reassign_partition(topic, partition, &[], &[node]);
        check_cluster_change(session, &session.connect().await?.admin(), change, &context).await?;
        return session.preview(&loss);
    }
    session.confirm(&loss)?;
    let admin = session.connect().await?.admin();
    session
        .with_timeout(&context, admin.reassign_partition(topic, partition, &[], &[node]))
        .await?;
    output::notice("replacement started; 'cluster health' shows its progress");
    output::data(session.format(), &json!({"topic": topic, "partition": partition, "node": node}))
}

/// Fails as the real request would.
pub(super) async fn check_cluster_change(
    session: &Session,
    admin: &Admin,
    change: DryRun,
    context: &str,
) -> Result<(), Failure> {
    let check = async {
        match admin.dry_run(change).await.map(|outcome| outcome.rejection) {
            Ok(None) => Ok(()),
            Ok(Some((_, error))) | Err(error) => Err(error),
        }
    };
    session.with_timeout(context, check).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_that_an_old_broker_lacks_are_unknown() {
        let node = NodeView { condition: Default::default(), ..NodeView::removed(1) };
        assert_eq!(member_row(&node)[9..], ["?", "?", "?"]);
    }
}
