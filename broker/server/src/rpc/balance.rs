//! BalanceService of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::{ListenerContext, cutoff_of};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.BalanceService/GetBalance", context, get_balance);
    calls.unary("/highwater.v1.BalanceService/SetBalance", context, set_balance);
    calls.unary("/highwater.v1.BalanceService/CancelMoves", context, cancel_moves);
    calls.unary("/highwater.v1.BalanceService/DrainNode", context, drain_node);
    calls.unary("/highwater.v1.BalanceService/ListNodeStates", context, list_node_states);
    calls.unary("/highwater.v1.BalanceService/CheckRack", context, check_rack);
}

async fn get_balance(
    context: ListenerContext,
    request: Request<v1::GetBalanceRequest>,
) -> Result<Response<v1::GetBalanceResponse>, Status> {
    context.respond(context.service.cluster().balance(&caller_of(&request)?).await)
}

async fn set_balance(
    context: ListenerContext,
    request: Request<v1::SetBalanceRequest>,
) -> Result<Response<v1::SetBalanceResponse>, Status> {
    let is_on = request.get_ref().is_on;
    let result = context.service.cluster().set_balance(&caller_of(&request)?, is_on).await;
    context.respond(result.map(|()| v1::SetBalanceResponse::default()))
}

async fn cancel_moves(
    context: ListenerContext,
    request: Request<v1::CancelMovesRequest>,
) -> Result<Response<v1::CancelMovesResponse>, Status> {
    context.respond(context.service.cluster().cancel_moves(&caller_of(&request)?).await)
}

async fn drain_node(
    context: ListenerContext,
    request: Request<v1::DrainNodeRequest>,
) -> Result<Response<v1::DrainNodeResponse>, Status> {
    let caller = caller_of(&request)?;
    let v1::DrainNodeRequest { node_id, duration_ms, .. } = request.into_inner();
    let result = context.service.cluster().drain_node(&caller, node_id, duration_ms).await;
    context.respond(result.map(|until_ms| {
        let mut response = v1::DrainNodeResponse::default();
        response.until_ms = until_ms;
        response
    }))
}

async fn list_node_states(
    context: ListenerContext,
    request: Request<v1::ListNodeStatesRequest>,
) -> Result<Response<v1::ListNodeStatesResponse>, Status> {
    let result = context.service.cluster().node_conditions(&caller_of(&request)?).await;
    context.respond(result.map(|nodes| {
        let mut response = v1::ListNodeStatesResponse::default();
        response.nodes = nodes;
        response
    }))
}

async fn check_rack(
    context: ListenerContext,
    request: Request<v1::CheckRackRequest>,
) -> Result<Response<v1::CheckHealthResponse>, Status> {
    let (caller, rack) = (caller_of(&request)?, &request.get_ref().rack);
    let checked =
        context.service.monitoring().health_without_rack(&caller, rack, cutoff_of(&request)).await;
    context.respond(checked.map(|it| (&it.to_report()).into()))
}
