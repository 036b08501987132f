//! The schedule services of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::{ListenerContext, deadline};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.ScheduleService/Create", context, create);
    calls.unary("/highwater.v1.ScheduleService/Cancel", context, cancel);
    calls.unary("/highwater.v1.ScheduleService/List", context, list);
    calls.unary("/highwater.v1.RecurringScheduleService/Declare", context, declare);
    calls.unary("/highwater.v1.ScheduleDetailService/List", context, list_in_detail);
    calls.unary("/highwater.v1.ScheduleDetailService/Get", context, get);
}

async fn create(
    context: ListenerContext,
    request: Request<v1::ScheduleServiceCreateRequest>,
) -> Result<Response<v1::ScheduleServiceCreateResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    context
        .respond(context.service.schedules().create(&caller, request.into_inner(), timeout).await)
}

async fn cancel(
    context: ListenerContext,
    request: Request<v1::ScheduleServiceCancelRequest>,
) -> Result<Response<v1::ScheduleServiceCancelResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let cancelled =
        context.service.schedules().cancel(&caller, request.into_inner(), timeout).await;
    context.respond(cancelled.map(|it| v1::ScheduleServiceCancelResponse { schedule: Some(it) }))
}

async fn list(
    context: ListenerContext,
    request: Request<v1::ScheduleServiceListRequest>,
) -> Result<Response<v1::ScheduleServiceListResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let request =
        v1::ListSchedulesRequest { filter: Some(request.into_inner()), ..Default::default() };
    let page = context.service.schedules().list(&caller, request, timeout).await;
    context.respond(page.map(|page| v1::ScheduleServiceListResponse {
        schedules: page.schedules.into_iter().filter_map(|it| it.schedule).collect(),
        next_page_token: page.next_page_token,
    }))
}

async fn list_in_detail(
    context: ListenerContext,
    request: Request<v1::ListSchedulesRequest>,
) -> Result<Response<v1::ListSchedulesResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    context.respond(context.service.schedules().list(&caller, request.into_inner(), timeout).await)
}

async fn declare(
    context: ListenerContext,
    request: Request<v1::DeclareScheduleRequest>,
) -> Result<Response<v1::DeclareScheduleResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    context
        .respond(context.service.schedules().declare(&caller, request.into_inner(), timeout).await)
}

async fn get(
    context: ListenerContext,
    request: Request<v1::GetScheduleRequest>,
) -> Result<Response<v1::GetScheduleResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let v1::GetScheduleRequest { id, topic } = request.into_inner();
    let found = context.service.schedules().get(&caller, &id, &topic, timeout).await;
    context.respond(found.map(|it| v1::GetScheduleResponse {
        decoded_value: it.decoded_value().map(str::to_owned),
        schedule: Some(it.schedule),
        recurring: it.recurring,
    }))
}
