//! The schedule services of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;

use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, request: v1::ScheduleServiceCreateRequest| {
        call.service.schedules().create(&call.caller, request, call.timeout).await
    });
    calls.simple(context, async |call, request: v1::ScheduleServiceCancelRequest| {
        let schedule = call.service.schedules().cancel(&call.caller, request, call.timeout).await?;
        Ok(v1::ScheduleServiceCancelResponse { schedule: Some(schedule) })
    });
    calls.simple(context, async |call, request: v1::ScheduleServiceListRequest| {
        let request = v1::ListSchedulesRequest { filter: Some(request), ..Default::default() };
        let page = call.service.schedules().list(&call.caller, request, call.timeout).await?;
        let schedules = page.schedules.into_iter().filter_map(|it| it.schedule).collect();
        Ok(v1::ScheduleServiceListResponse { schedules, next_page_token: page.next_page_token })
    });
    calls.simple(context, async |call, request: v1::DeclareScheduleRequest| {
        call.service.schedules().declare(&call.caller, request, call.timeout).await
    });
    calls.simple(context, async |call, request: v1::ListSchedulesRequest| {
        call.service.schedules().list(&call.caller, request, call.timeout).await
    });
    calls.simple(context, async |call, request: v1::GetScheduleRequest| {
        let v1::GetScheduleRequest { id, topic } = request;
        let found = call.service.schedules().get(&call.caller, &id, &topic, call.timeout).await?;
        Ok(v1::GetScheduleResponse {
            decoded_value: found.decoded_value().map(str::to_owned),
            schedule: Some(found.schedule),
            recurring: found.recurring,
        })
    });
}
