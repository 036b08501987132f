//! RemoteService and RemoteScrubService of one listener. The rules and permissions are in
//! [`crate::service`].

use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.RemoteService/Check", context, check);
    calls.unary("/highwater.v1.RemoteService/GetStatus", context, get_status);
    calls.unary("/highwater.v1.RemoteOwnerService/PlanTakeOver", context, plan_take_over);
    calls.unary("/highwater.v1.RemoteOwnerService/TakeOver", context, take_over);
    calls.unary("/highwater.v1.RemoteScrubService/Check", context, check_with_warnings);
    calls.unary("/highwater.v1.RemoteScrubService/List", context, list_scrubs);
}

async fn check(
    context: ListenerContext,
    request: Request<v1::CheckRemoteRequest>,
) -> Result<Response<v1::CheckRemoteResponse>, Status> {
    let caller = caller_of(&request)?;
    let checked = context.service.remote().check(&caller).await;
    context.respond(checked.map(|checked| v1::CheckRemoteResponse { nodes: checked.nodes }))
}

async fn check_with_warnings(
    context: ListenerContext,
    request: Request<v1::RemoteScrubServiceCheckRequest>,
) -> Result<Response<v1::RemoteScrubServiceCheckResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.remote().check(&caller).await)
}

async fn list_scrubs(
    context: ListenerContext,
    request: Request<v1::ListScrubsRequest>,
) -> Result<Response<v1::ListScrubsResponse>, Status> {
    let caller = caller_of(&request)?;
    let v1::ListScrubsRequest { topics, scrubs_first, .. } = request.into_inner();
    let scrubs = context.service.remote().scrubs(&caller, topics, scrubs_first).await;
    context.respond(scrubs.map(|partitions| {
        let mut response = v1::ListScrubsResponse::default();
        response.partitions = partitions;
        response
    }))
}

async fn get_status(
    context: ListenerContext,
    request: Request<v1::GetRemoteStatusRequest>,
) -> Result<Response<v1::GetRemoteStatusResponse>, Status> {
    let (caller, topic) = (caller_of(&request)?, request.into_inner().topic);
    context.respond(context.service.remote().status(&caller, &topic).await)
}

async fn plan_take_over(
    context: ListenerContext,
    request: Request<v1::PlanRemoteTakeOverRequest>,
) -> Result<Response<v1::PlanRemoteTakeOverResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.remote().plan_take_over(&caller).await)
}

async fn take_over(
    context: ListenerContext,
    request: Request<v1::TakeOverRemoteRequest>,
) -> Result<Response<v1::TakeOverRemoteResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.remote().take_over(&caller).await)
}
