//! HealthService, InspectionService and LossService of one listener. The rules and permissions are
//! in [`crate::service`].

use highwater_wire::v1;

use super::calls::Calls;
use super::listener_context::ListenerContext;
use crate::service::Cutoff;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, request: v1::SurveyHealthRequest| {
        let (is_complete, cutoff) = (request.includes_applications, Cutoff::within(call.timeout));
        Ok(call.service.inspection().survey_health(&call.caller, is_complete, cutoff).await?)
    });
    calls.simple(context, async |call, _: v1::GetAttentionRequest| {
        Ok(call.service.inspection().attention(&call.caller).await?.report)
    });
    calls.simple(context, async |call, request: v1::PreviewLossRequest| {
        call.service.inspection().preview_loss(&call.caller, request.change).await
    });
    calls.simple(context, async |call, request: v1::LossServicePreviewRequest| {
        call.service.inspection().preview_consumer_loss(&call.caller, request.change).await
    });
}
