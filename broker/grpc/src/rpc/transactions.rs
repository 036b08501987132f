//! TransactionService of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;

use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, request: v1::TransactionServiceBeginRequest| {
        Ok(call.service.transactions().begin(&call.caller, request, call.timeout).await?)
    });
    calls.simple(context, async |call, request: v1::TransactionServiceCommitRequest| {
        call.service.transactions().commit(&call.caller, request, call.timeout).await
    });
    calls.simple(context, async |call, request: v1::TransactionServiceAbortRequest| {
        Ok(call.service.transactions().abort(&call.caller, request, call.timeout).await?)
    });
    calls.simple(context, async |call, request: v1::TransactionServiceDescribeRequest| {
        let described =
            call.service.transactions().describe(&call.caller, &request.name, call.timeout);
        Ok(v1::TransactionServiceDescribeResponse { transaction: Some(described.await?) })
    });
    calls.simple(context, async |call, request: v1::TransactionServiceListRequest| {
        Ok(call.service.transactions().list(&call.caller, request, call.timeout).await?)
    });
}
