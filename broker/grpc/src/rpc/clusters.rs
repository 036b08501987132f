//! ClusterService, RecoveryService, SetAsideService, ReplicationService and UpgradeService of one
//! listener. The rules and permissions are in [`crate::service`].

use futures::StreamExt;
use highwater_transport::grpc::UNOPTIMIZED_HEADER;
use highwater_wire::admin_socket::NETWORK_ADDRESSES_KEY;
use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, deadline};
use crate::service::Cutoff;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.public(context, get_cluster);
    calls.simple(context, async |call, _: v1::GetHealthRequest| {
        let health = call.service.monitoring().health(&call.caller, Cutoff::within(call.timeout));
        Ok((&health.await?.to_report()).into())
    });
    calls.public(context, get_metadata);
    calls.server_stream("/highwater.v1.ClusterService/WatchMetadata", context, watch_metadata);
    calls.simple(context, async |call, request: v1::TransferLeadershipRequest| {
        let leader = call.service.cluster().transfer_leadership(&call.caller, &request).await?;
        Ok(v1::TransferLeadershipResponse { leader })
    });
    calls.simple(context, async |call, request: v1::ReassignPartitionRequest| {
        call.service.cluster().reassign_partition(&call.caller, request).await?;
        Ok(v1::ReassignPartitionResponse {})
    });
    calls.simple(context, async |call, request: v1::AddNodeRequest| {
        call.service.cluster().add_node(&call.caller, request.node_id).await?;
        Ok(v1::AddNodeResponse { node_id: request.node_id })
    });
    calls.simple(context, async |call, request: v1::RemoveNodeRequest| {
        call.service.cluster().remove_node(&call.caller, request.node_id).await?;
        Ok(v1::RemoveNodeResponse {})
    });
    calls.simple(context, async |call, request: v1::RebalanceRequest| {
        Ok(call.service.cluster().rebalance(&call.caller, request.execute).await?)
    });
    calls.simple(context, async |call, request: v1::CheckHealthRequest| {
        let (monitoring, cutoff) = (call.service.monitoring(), Cutoff::within(call.timeout));
        let health = match request.without_node_id {
            0 => monitoring.health(&call.caller, cutoff).await?,
            node => monitoring.health_without(&call.caller, node, cutoff).await?,
        };
        Ok((&health.to_report()).into())
    });
    calls.simple(context, async |call, request: v1::RecoverRequest| {
        Ok(call.service.cluster().recover(&call.caller, request).await?)
    });
    calls.simple(context, async |call, request: v1::RecoveryServiceRecoverRequest| {
        let preview = request.target.clone().filter(|target| target.from_node_id == 0);
        let mut response = call.service.cluster().recover_with(&call.caller, request).await?;
        if let Some(target) = preview {
            for plan in &mut response.plans {
                call.service.inspection().warn_of_gaps(&call.caller, &target, plan).await;
            }
        }
        Ok(response)
    });
    calls.simple(context, async |call, request: v1::ListRecoveryCandidatesRequest| {
        Ok(call.service.recovery().candidates(&call.caller, &request.topic).await?)
    });
    calls.simple(context, async |call, request: v1::CompareSetAsideRequest| {
        Ok(call.service.recovery().compare(&call.caller, request).await?)
    });
    calls.simple(context, async |call, request: v1::ListSetAsideRequest| {
        Ok(call.service.cluster().list_set_aside(&call.caller, request).await?)
    });
    calls.simple(context, async |call, request: v1::ReadSetAsideRequest| {
        Ok(call.service.cluster().read_set_aside(&call.caller, request).await?)
    });
    calls.simple(context, async |call, request: v1::DeleteSetAsideRequest| {
        let deleted = call.service.cluster().delete_set_aside(&call.caller, request).await?;
        Ok(v1::DeleteSetAsideResponse { deleted })
    });
    calls.simple(context, async |call, request: v1::SetReplicationFactorRequest| {
        Ok(call.service.cluster().set_replication_factor(&call.caller, request).await?)
    });
    calls.simple(context, async |call, request: v1::FinalizeUpgradeRequest| {
        Ok(call.service.cluster().finalize_upgrade(&call.caller, request).await?)
    });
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
