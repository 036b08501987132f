//! ClusterService of one listener. The rules and permissions are in [`crate::service`].

use futures::StreamExt;
use highwater_proto::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::{Answers, Calls};
use super::listener_context::{ListenerContext, deadline};

pub(super) fn add_to(calls: &mut Calls, door: &ListenerContext) {
    calls.unary("/highwater.v1.ClusterService/GetCluster", door, get_cluster);
    calls.unary("/highwater.v1.ClusterService/GetHealth", door, get_health);
    calls.unary("/highwater.v1.ClusterService/GetMetadata", door, get_metadata);
    calls.listing("/highwater.v1.ClusterService/WatchMetadata", door, watch_metadata);
    calls.unary("/highwater.v1.ClusterService/TransferLeadership", door, transfer_leadership);
    calls.unary("/highwater.v1.ClusterService/ReassignPartition", door, reassign_partition);
    calls.unary("/highwater.v1.ClusterService/AddNode", door, add_node);
    calls.unary("/highwater.v1.ClusterService/RemoveNode", door, remove_node);
    calls.unary("/highwater.v1.ClusterService/Rebalance", door, rebalance);
    calls.unary("/highwater.v1.ClusterService/CheckHealth", door, check_health);
    calls.unary("/highwater.v1.ClusterService/Recover", door, recover);
}

async fn get_cluster(
    door: ListenerContext,
    request: Request<v1::GetClusterRequest>,
) -> Result<Response<v1::GetClusterResponse>, Status> {
    let caller = caller_of(&request)?;
    Ok(Response::new(door.cluster_summary(&caller, &|node| door.node_address(node))))
}

async fn get_health(
    door: ListenerContext,
    request: Request<v1::GetHealthRequest>,
) -> Result<Response<v1::GetHealthResponse>, Status> {
    door.answer(door.health(&caller_of(&request)?).await.map(Into::into))
}

async fn check_health(
    door: ListenerContext,
    request: Request<v1::CheckHealthRequest>,
) -> Result<Response<v1::CheckHealthResponse>, Status> {
    let caller = caller_of(&request)?;
    let checked = match request.into_inner().without_node_id {
        0 => door.health(&caller).await,
        node => door.health_without(&caller, node).await,
    };
    door.answer(checked.map(Into::into))
}

async fn get_metadata(
    door: ListenerContext,
    request: Request<v1::GetMetadataRequest>,
) -> Result<Response<v1::GetMetadataResponse>, Status> {
    let (caller, topics) = (caller_of(&request)?, &request.get_ref().topics);
    door.answer(door.routing_metadata(&caller, topics, &|node| door.node_address(node)))
}

async fn watch_metadata(
    door: ListenerContext,
    request: Request<v1::WatchMetadataRequest>,
) -> Result<Response<Answers<v1::WatchMetadataResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let topics = request.into_inner().topics;
    let listener = door.clone();
    let changes = door
        .shared()
        .watch_routing_metadata(&caller, topics, move |node| listener.node_address(node))
        .map_err(|error| door.status(&error.into()))?;
    let guard = door.metrics.stream_opened("metadata");
    let changes = changes.map(move |metadata| {
        let _open = &guard;
        Ok(v1::WatchMetadataResponse { metadata: Some(metadata) })
    });
    let ended = door.watch_ended(caller, time_left);
    Ok(Response::new(Box::pin(changes.take_until(Box::pin(ended)))))
}

async fn transfer_leadership(
    door: ListenerContext,
    request: Request<v1::TransferLeadershipRequest>,
) -> Result<Response<v1::TransferLeadershipResponse>, Status> {
    let leader = door.transfer_leadership(&caller_of(&request)?, request.get_ref()).await;
    door.answer(leader.map(|leader| v1::TransferLeadershipResponse { leader }))
}

async fn reassign_partition(
    door: ListenerContext,
    request: Request<v1::ReassignPartitionRequest>,
) -> Result<Response<v1::ReassignPartitionResponse>, Status> {
    let decided = door.reassign_partition(&caller_of(&request)?, request.into_inner()).await;
    door.answer(decided.map(|()| v1::ReassignPartitionResponse {}))
}

async fn add_node(
    door: ListenerContext,
    request: Request<v1::AddNodeRequest>,
) -> Result<Response<v1::AddNodeResponse>, Status> {
    let node_id = request.get_ref().node_id;
    let decided = door.add_node(&caller_of(&request)?, node_id).await;
    door.answer(decided.map(|()| v1::AddNodeResponse { node_id }))
}

async fn remove_node(
    door: ListenerContext,
    request: Request<v1::RemoveNodeRequest>,
) -> Result<Response<v1::RemoveNodeResponse>, Status> {
    let decided = door.remove_node(&caller_of(&request)?, request.get_ref().node_id).await;
    door.answer(decided.map(|()| v1::RemoveNodeResponse {}))
}

async fn recover(
    door: ListenerContext,
    request: Request<v1::RecoverRequest>,
) -> Result<Response<v1::RecoverResponse>, Status> {
    door.answer(door.recover(&caller_of(&request)?, request.into_inner()).await)
}

async fn rebalance(
    door: ListenerContext,
    request: Request<v1::RebalanceRequest>,
) -> Result<Response<v1::RebalanceResponse>, Status> {
    door.answer(door.rebalance(&caller_of(&request)?, request.get_ref().execute).await)
}
