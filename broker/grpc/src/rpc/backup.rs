//! BackupService and BackupVisibilityService of one listener.

use highwater_wire::v1;

use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, request: v1::PauseCommitsRequest| {
        call.service.backup().pause_commits(&call.caller, request, call.timeout).await
    });
    calls.simple(context, async |call, request: v1::ResumeCommitsRequest| {
        call.service.backup().resume_commits(&call.caller, request, call.timeout).await
    });
    calls.simple(context, async |call, request: v1::GetPartitionCutRequest| {
        call.service.backup().partition_cut(&call.caller, request, call.timeout).await
    });
    calls.simple(context, async |call, request: v1::CheckCapacityRequest| {
        Ok(call.service.backup().check_capacity(&call.caller, request).await?)
    });
    calls.simple(context, async |call, request: v1::CheckVisibilityRequest| {
        Ok(call.service.backup().check_visibility(&call.caller, &request.topics)?)
    });
}
