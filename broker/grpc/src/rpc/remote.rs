//! RemoteService and RemoteScrubService of one listener. The rules and permissions are in
//! [`crate::service`].

use highwater_wire::v1;

use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, _: v1::CheckRemoteRequest| {
        Ok(v1::CheckRemoteResponse {
            nodes: call.service.remote().check(&call.caller).await?.nodes,
        })
    });
    calls.simple(context, async |call, request: v1::GetRemoteStatusRequest| {
        Ok(call.service.remote().status(&call.caller, &request.topic).await?)
    });
    calls.simple(context, async |call, _: v1::PlanRemoteTakeOverRequest| {
        Ok(call.service.remote().plan_take_over(&call.caller).await?)
    });
    calls.simple(context, async |call, _: v1::TakeOverRemoteRequest| {
        Ok(call.service.remote().take_over(&call.caller).await?)
    });
    calls.simple(context, async |call, _: v1::RemoteScrubServiceCheckRequest| {
        Ok(call.service.remote().check(&call.caller).await?)
    });
    calls.simple(context, async |call, request: v1::ListScrubsRequest| {
        let scrubs =
            call.service.remote().scrubs(&call.caller, request.topics, request.scrubs_first);
        Ok(v1::ListScrubsResponse { partitions: scrubs.await? })
    });
}
