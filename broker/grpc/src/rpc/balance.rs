//! BalanceService of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;

use super::calls::Calls;
use super::listener_context::ListenerContext;
use crate::service::Cutoff;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, _: v1::GetBalanceRequest| {
        Ok(call.service.cluster().balance(&call.caller).await?)
    });
    calls.simple(context, async |call, request: v1::SetBalanceRequest| {
        call.service.cluster().set_balance(&call.caller, request.is_on).await?;
        Ok(v1::SetBalanceResponse {})
    });
    calls.simple(context, async |call, _: v1::CancelMovesRequest| {
        Ok(call.service.cluster().cancel_moves(&call.caller).await?)
    });
    calls.simple(context, async |call, request: v1::DrainNodeRequest| {
        let drained =
            call.service.cluster().drain_node(&call.caller, request.node_id, request.duration_ms);
        Ok(v1::DrainNodeResponse { until_ms: drained.await? })
    });
    calls.simple(context, async |call, _: v1::ListNodeStatesRequest| {
        let nodes = call.service.cluster().node_conditions(&call.caller).await?;
        Ok(v1::ListNodeStatesResponse { nodes })
    });
    calls.simple(context, async |call, request: v1::CheckRackRequest| {
        let cutoff = Cutoff::within(call.timeout);
        let checked =
            call.service.monitoring().health_without_rack(&call.caller, &request.rack, cutoff);
        Ok((&checked.await?.to_report()).into())
    });
}
