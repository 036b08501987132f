//! MirrorService of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;

use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, request: v1::CreateMirrorRequest| {
        let v1::CreateMirrorRequest { name, patterns } = request;
        Ok(response(call.service.mirrors().create(&call.caller, &name, patterns).await?))
    });
    calls.simple(context, async |call, request: v1::AlterMirrorRequest| {
        let v1::AlterMirrorRequest { name, patterns } = request;
        Ok(response(call.service.mirrors().alter(&call.caller, &name, patterns).await?))
    });
    calls.simple(context, async |call, _: v1::ListMirrorsRequest| {
        call.service.mirrors().list(&call.caller).await
    });
    calls.simple(context, async |call, request: v1::DescribeMirrorRequest| {
        Ok(response(call.service.mirrors().describe(&call.caller, &request.name).await?))
    });
    calls.simple(context, async |call, request: v1::PromoteMirrorRequest| {
        let v1::PromoteMirrorRequest { name, patterns } = request;
        let stopped = call.service.mirrors().promote(&call.caller, &name, patterns, call.timeout);
        Ok(response(stopped.await?))
    });
    calls.simple(context, async |call, request: v1::FailoverMirrorRequest| {
        let v1::FailoverMirrorRequest { name, patterns } = request;
        let stopped = call.service.mirrors().failover(&call.caller, &name, patterns, call.timeout);
        Ok(response(stopped.await?))
    });
    calls.simple(context, async |call, request: v1::DeleteMirrorRequest| {
        call.service.mirrors().delete(&call.caller, &request.name).await?;
        Ok(v1::DeleteMirrorResponse {})
    });
    calls.simple(context, async |call, _: v1::ListReadOnlyTopicsRequest| {
        let mirrors = call.service.mirrors().read_only_topics(&call.caller);
        Ok(v1::ListReadOnlyTopicsResponse { mirrors })
    });
    calls.simple(context, async |call, request: v1::VerifyMirrorRequest| {
        let v1::VerifyMirrorRequest { name, patterns, use_latest } = request;
        call.service.mirrors().verify(&call.caller, &name, patterns, use_latest, call.timeout).await
    });
}

fn response(mirror: v1::Mirror) -> v1::MirrorResponse {
    v1::MirrorResponse { mirror: Some(mirror) }
}
