//! ClusterService, RecoveryService, SetAsideService, ReplicationService and UpgradeService of one
//! listener. The rules and permissions are in [`crate::service`].

use futures::StreamExt;
use highwater_transport::grpc::UNOPTIMIZED_HEADER;
use highwater_wire::admin_socket::NETWORK_ADDRESSES_KEY;
use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, cutoff_of, deadline};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.ClusterService/GetCluster", context, get_cluster);
    calls.unary("/highwater.v1.ClusterService/GetHealth", context, get_health);
    calls.unary("/highwater.v1.ClusterService/GetMetadata", context, get_metadata);
    calls.server_stream("/highwater.v1.ClusterService/WatchMetadata", context, watch_metadata);
    calls.unary("/highwater.v1.ClusterService/TransferLeadership", context, transfer_leadership);
    calls.unary("/highwater.v1.ClusterService/ReassignPartition", context, reassign_partition);
    calls.unary("/highwater.v1.ClusterService/AddNode", context, add_node);
    calls.unary("/highwater.v1.ClusterService/RemoveNode", context, remove_node);
    calls.unary("/highwater.v1.ClusterService/Rebalance", context, rebalance);
    calls.unary("/highwater.v1.ClusterService/CheckHealth", context, check_health);
    calls.unary("/highwater.v1.ClusterService/Recover", context, recover);
    calls.unary("/highwater.v1.RecoveryService/Recover", context, recover_with_uploads);
    calls.unary("/highwater.v1.RecoveryService/ListCandidates", context, list_candidates);
    calls.unary("/highwater.v1.SetAsideService/Compare", context, compare_set_aside);
    calls.unary("/highwater.v1.SetAsideService/List", context, list_set_aside);
    calls.unary("/highwater.v1.SetAsideService/Read", context, read_set_aside);
    calls.unary("/highwater.v1.SetAsideService/Delete", context, delete_set_aside);
    calls.unary("/highwater.v1.ReplicationService/SetReplicationFactor", context, set_factor);
    calls.unary("/highwater.v1.UpgradeService/FinalizeUpgrade", context, finalize_upgrade);
}

async fn get_cluster(
    context: ListenerContext,
    request: Request<v1::GetClusterRequest>,
) -> Result<Response<v1::GetClusterResponse>, Status> {
    let caller = caller_of(&request)?;
    let context = if request.metadata().contains_key(NETWORK_ADDRESSES_KEY) {
        context.with_network_addresses()
    } else {
        context
    };
    Ok(Response::new(
        context.service.cluster().summary(&caller, &|node| context.node_address(node)),
    ))
}

async fn get_health(
    context: ListenerContext,
    request: Request<v1::GetHealthRequest>,
) -> Result<Response<v1::GetHealthResponse>, Status> {
    let health =
        context.service.monitoring().health(&caller_of(&request)?, cutoff_of(&request)).await;
    context.respond(health.map(|it| (&it.to_report()).into()))
}

async fn check_health(
    context: ListenerContext,
    request: Request<v1::CheckHealthRequest>,
) -> Result<Response<v1::CheckHealthResponse>, Status> {
    let (caller, cutoff) = (caller_of(&request)?, cutoff_of(&request));
    let checked = match request.into_inner().without_node_id {
        0 => context.service.monitoring().health(&caller, cutoff).await,
        node => context.service.monitoring().health_without(&caller, node, cutoff).await,
    };
    context.respond(checked.map(|it| (&it.to_report()).into()))
}

async fn get_metadata(
    context: ListenerContext,
    request: Request<v1::GetMetadataRequest>,
) -> Result<Response<v1::GetMetadataResponse>, Status> {
    let (caller, topics) = (caller_of(&request)?, &request.get_ref().topics);
    let address_of = |node: &_| context.node_address(node);
    let routing = context.service.cluster().routing_metadata(&caller, topics, &address_of);
    let mut response = context.respond(routing)?;
    if !context.service.config.build.is_optimized {
        response.metadata_mut().insert(UNOPTIMIZED_HEADER, 1.into());
    }
    Ok(response)
}

async fn watch_metadata(
    context: ListenerContext,
    request: Request<v1::WatchMetadataRequest>,
) -> Result<Response<ResponseStream<v1::WatchMetadataResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let topics = request.into_inner().topics;
    let listener = context.clone();
    let cluster = context.service.cluster();
    let changes = cluster
        .watch_routing_metadata(&caller, topics, move |node| listener.node_address(node))
        .map_err(|error| context.status(&error.into()))?;
    let guard = context.service.metrics.stream_opened("metadata");
    let changes = changes.map(move |metadata| {
        let _open = &guard;
        v1::WatchMetadataResponse { metadata: Some(metadata) }
    });
    Ok(context.watch_response(caller, time_left, changes))
}

async fn transfer_leadership(
    context: ListenerContext,
    request: Request<v1::TransferLeadershipRequest>,
) -> Result<Response<v1::TransferLeadershipResponse>, Status> {
    let cluster = context.service.cluster();
    let leader = cluster.transfer_leadership(&caller_of(&request)?, request.get_ref()).await;
    context.respond(leader.map(|leader| v1::TransferLeadershipResponse { leader }))
}

async fn reassign_partition(
    context: ListenerContext,
    request: Request<v1::ReassignPartitionRequest>,
) -> Result<Response<v1::ReassignPartitionResponse>, Status> {
    let cluster = context.service.cluster();
    let result = cluster.reassign_partition(&caller_of(&request)?, request.into_inner()).await;
    context.respond(result.map(|()| v1::ReassignPartitionResponse {}))
}

async fn add_node(
    context: ListenerContext,
    request: Request<v1::AddNodeRequest>,
) -> Result<Response<v1::AddNodeResponse>, Status> {
    let node_id = request.get_ref().node_id;
    let result = context.service.cluster().add_node(&caller_of(&request)?, node_id).await;
    context.respond(result.map(|()| v1::AddNodeResponse { node_id }))
}

async fn remove_node(
    context: ListenerContext,
    request: Request<v1::RemoveNodeRequest>,
) -> Result<Response<v1::RemoveNodeResponse>, Status> {
    let cluster = context.service.cluster();
    let result = cluster.remove_node(&caller_of(&request)?, request.get_ref().node_id).await;
    context.respond(result.map(|()| v1::RemoveNodeResponse {}))
}

async fn recover(
    context: ListenerContext,
    request: Request<v1::RecoverRequest>,
) -> Result<Response<v1::RecoverResponse>, Status> {
    context.respond(
        context.service.cluster().recover(&caller_of(&request)?, request.into_inner()).await,
    )
}

async fn list_candidates(
    context: ListenerContext,
    request: Request<v1::ListRecoveryCandidatesRequest>,
) -> Result<Response<v1::ListRecoveryCandidatesResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.recovery().candidates(&caller, &request.get_ref().topic).await)
}

async fn compare_set_aside(
    context: ListenerContext,
    request: Request<v1::CompareSetAsideRequest>,
) -> Result<Response<v1::CompareSetAsideResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.recovery().compare(&caller, request.into_inner()).await)
}

async fn list_set_aside(
    context: ListenerContext,
    request: Request<v1::ListSetAsideRequest>,
) -> Result<Response<v1::ListSetAsideResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.cluster().list_set_aside(&caller, request.into_inner()).await)
}

async fn delete_set_aside(
    context: ListenerContext,
    request: Request<v1::DeleteSetAsideRequest>,
) -> Result<Response<v1::DeleteSetAsideResponse>, Status> {
    let caller = caller_of(&request)?;
    let deleted = context.service.cluster().delete_set_aside(&caller, request.into_inner()).await;
    context.respond(deleted.map(|deleted| {
        let mut response = v1::DeleteSetAsideResponse::default();
        response.deleted = deleted;
        response
    }))
}

async fn read_set_aside(
    context: ListenerContext,
    request: Request<v1::ReadSetAsideRequest>,
) -> Result<Response<v1::ReadSetAsideResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.cluster().read_set_aside(&caller, request.into_inner()).await)
}

async fn recover_with_uploads(
    context: ListenerContext,
    request: Request<v1::RecoveryServiceRecoverRequest>,
) -> Result<Response<v1::RecoveryServiceRecoverResponse>, Status> {
    let caller = caller_of(&request)?;
    let request = request.into_inner();
    let preview = request.target.clone().filter(|target| target.from_node_id == 0);
    let mut outcome = context.service.cluster().recover_with(&caller, request).await;
    if let (Some(target), Ok(response)) = (preview, &mut outcome) {
        for plan in &mut response.plans {
            context.service.inspection().warn_of_gaps(&caller, &target, plan).await;
        }
    }
    context.respond(outcome)
}

async fn rebalance(
    context: ListenerContext,
    request: Request<v1::RebalanceRequest>,
) -> Result<Response<v1::RebalanceResponse>, Status> {
    context.respond(
        context.service.cluster().rebalance(&caller_of(&request)?, request.get_ref().execute).await,
    )
}

async fn finalize_upgrade(
    context: ListenerContext,
    request: Request<v1::FinalizeUpgradeRequest>,
) -> Result<Response<v1::FinalizeUpgradeResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.cluster().finalize_upgrade(&caller, request.into_inner()).await)
}

async fn set_factor(
    context: ListenerContext,
    request: Request<v1::SetReplicationFactorRequest>,
) -> Result<Response<v1::SetReplicationFactorResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(
        context.service.cluster().set_replication_factor(&caller, request.into_inner()).await,
    )
}
