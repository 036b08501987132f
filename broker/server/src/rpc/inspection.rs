//! HealthService, InspectionService and LossService of one listener. The rules and permissions are
//! in [`crate::service`].

use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::{ListenerContext, cutoff_of};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.HealthService/Survey", context, survey);
    calls.unary("/highwater.v1.InspectionService/GetAttention", context, get_attention);
    calls.unary("/highwater.v1.InspectionService/PreviewLoss", context, preview_loss);
    calls.unary("/highwater.v1.LossService/Preview", context, preview_consumer_loss);
}

async fn survey(
    context: ListenerContext,
    request: Request<v1::SurveyHealthRequest>,
) -> Result<Response<v1::HealthReport>, Status> {
    let (caller, is_complete) = (caller_of(&request)?, request.get_ref().includes_applications);
    let report =
        context.service.inspection().survey_health(&caller, is_complete, cutoff_of(&request));
    context.respond(report.await)
}

async fn get_attention(
    context: ListenerContext,
    request: Request<v1::GetAttentionRequest>,
) -> Result<Response<v1::GetAttentionResponse>, Status> {
    let caller = caller_of(&request)?;
    let attention = context.service.inspection().attention(&caller).await;
    context.respond(attention.map(|it| it.report))
}

async fn preview_loss(
    context: ListenerContext,
    request: Request<v1::PreviewLossRequest>,
) -> Result<Response<v1::PreviewLossResponse>, Status> {
    let (caller, change) = (caller_of(&request)?, request.into_inner().change);
    context.respond(context.service.inspection().preview_loss(&caller, change).await)
}

async fn preview_consumer_loss(
    context: ListenerContext,
    request: Request<v1::LossServicePreviewRequest>,
) -> Result<Response<v1::PreviewLossResponse>, Status> {
    let (caller, change) = (caller_of(&request)?, request.into_inner().change);
    context.respond(context.service.inspection().preview_consumer_loss(&caller, change).await)
}
