//! `cluster info`, `members`, `transfer-leader`, `move`, `replace-replica` and `health --readyz`.

use bytes::Bytes;
use highwater_transport::http1::{Connection, Error};
use http::{Request, StatusCode, header};
use tokio::net::TcpStream;

use super::Session;
use crate::args::OutputArgs;
use crate::failure::{Exit, Failure};
use crate::output::{self, or_dash, table};
use crate::views::{ClusterView, LeaderView, NodeView};

/// The maximum size of a `/readyz` response.
const READY_RESPONSE_BYTES_MAX: usize = 64 << 10;

pub(crate) async fn info(session: &Session, out: OutputArgs) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let cluster = session.with_timeout("describing the cluster", admin.cluster_info()).await?;
    output::show(session.format(out), &ClusterView::from(cluster), |cluster| {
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

pub(crate) async fn members(session: &Session, out: OutputArgs) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let cluster = session.with_timeout("listing nodes", admin.cluster_info()).await?;
    let removed = cluster.removed_nodes.into_iter().map(NodeView::removed);
    let nodes: Vec<NodeView> = cluster.nodes.into_iter().map(Into::into).chain(removed).collect();
    output::show(session.format(out), &nodes, |nodes| {
        table(
            &[
                "node", "address", "internal", "state", "alive", "leads", "replicas", "rack",
                "version",
            ],
            nodes.iter().map(|node| {
                [
                    node.id.to_string(),
                    or_dash(Some(&node.address).filter(|address| !address.is_empty())),
                    or_dash(Some(&node.internal_address).filter(|address| !address.is_empty())),
                    node.state.clone(),
                    if node.alive { "yes" } else { "no" }.to_owned(),
                    node.leaders.to_string(),
                    node.replicas.to_string(),
                    or_dash(Some(&node.rack).filter(|rack| !rack.is_empty())),
                    or_dash(Some(&node.version).filter(|version| !version.is_empty())),
                ]
            }),
        )
    })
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
        return output::print("ready\n");
    }
    let cause = if body.trim().is_empty() { status.to_string() } else { body };
    Err(Failure::new(Exit::Unhealthy, format!("not ready: {}", cause.trim().replace('\n', "; "))))
}

async fn get_ready(address: &str) -> Result<(StatusCode, String), Error> {
    let socket = TcpStream::connect(address).await.map_err(Error::connection)?;
    let mut connection = Connection::open(socket, None).await?;
    let request = Request::get("/readyz?verbose").header(header::HOST, address).body(Bytes::new());
    let (head, body) = connection.send(request.map_err(Error::connection)?).await?.into_parts();
    let body = connection.read(body, READY_RESPONSE_BYTES_MAX).await?;
    Ok((head.status, String::from_utf8_lossy(&body).into_owned()))
}

pub(crate) async fn transfer_leader(
    session: &Session,
    topic: &str,
    partition: u32,
    to: Option<u64>,
    out: OutputArgs,
) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let context = format!("transferring partition {partition} of '{topic}'");
    let leader =
        session.with_timeout(&context, admin.transfer_leadership(topic, partition, to)).await?;
    let view = LeaderView { topic: topic.to_owned(), partition, leader };
    output::show(session.format(out), &view, |view| {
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
    Ok(())
}

pub(crate) async fn replace_replica(
    session: &Session,
    topic: &str,
    partition: u32,
    node: u64,
) -> Result<(), Failure> {
    output::confirm(
        session.yes,
        &format!("discards node {node}'s replica of partition {partition} of '{topic}'"),
    )?;
    let admin = session.connect().await?.admin();
    let context =
        format!("replacing the replica of partition {partition} of '{topic}' on node {node}");
    session
        .with_timeout(&context, admin.reassign_partition(topic, partition, &[], &[node]))
        .await?;
    output::notice("replacement started; 'cluster health' shows its progress");
    Ok(())
}
