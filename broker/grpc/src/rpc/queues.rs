//! QueueService, QueueAdminService, QueueFilterService and DeadLetterService of one listener. The
//! Work stream is in `work`, and the rules and permissions are in [`crate::service`].

use highwater_wire::v1;
use highwater_wire::v1::loss_service_preview_request::Change;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use super::calls::Calls;
use super::listener_context::ListenerContext;
use super::methods::Admission;
use super::{caller_of, connection_of, response_memory, work};
use crate::service::queue_change;

/// Stands in for `WorkDelivery.must_drain` in the response to Receive.
const MUST_DRAIN_HEADER: &str = "highwater-must-drain";
/// The metadata by which a worker states that it holds messages.
const BUSY_HEADER: &str = "highwater-busy";

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.public(context, create);
    calls.simple(context, async |call, request: v1::QueueServiceGetRequest| {
        call.service.queues().get(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::QueueServiceListRequest| {
        call.service.queues().list(&call.caller, request).await
    });
    calls.public(context, update);
    calls.simple(context, async |call, request: v1::QueueServiceDeleteRequest| {
        call.service.queues().delete(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::QueueServiceListStuckRequest| {
        call.service.queues().list_stuck(&call.caller, request).await
    });
    calls.public(context, seek);
    calls.simple(context, async |call, request: v1::QueueServiceRetryRequest| {
        call.service.queues().retry(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::QueueServiceSkipRequest| {
        call.service.queues().skip(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::DescribeQueueRequest| {
        call.service.queues().describe(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SearchQueuesRequest| {
        call.service.queues().search(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::BrowseQueueRequest| {
        call.service.queues().browse(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::PurgeQueueRequest| {
        call.service.queues().purge(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::ListKeptFiltersRequest| {
        call.service.queues().list_kept_filters(&call.caller, request).await
    });
    calls.simple(context, async |call, request: v1::SetKeptFiltersRequest| {
        call.service.queues().set_kept_filters(&call.caller, request).await
    });
    calls.public(context, update_filter);
    calls.public(context, redrive);
    calls.public(context, process_letters);
    calls.public(context, receive);
    // A quota must not delay these for long, or locks would expire.
    calls.stream("/highwater.v1.QueueService/Work", context, work::serve).admit(Admission::Session);
    calls.public(context, acknowledge).admit(Admission::Session);
}

async fn create(
    context: ListenerContext,
    request: Request<v1::QueueServiceCreateRequest>,
) -> Result<Response<v1::QueueServiceCreateResponse>, Status> {
    let (caller, request) = (caller_of(&request)?, request.into_inner());
    let change = Change::CreateQueue(request.clone());
    let make = context.service.queues().create(&caller, request);
    let made = context.service.inspection().with_warnings(&caller, change, make).await;
    context.respond_with_warnings(made)
}

async fn seek(
    context: ListenerContext,
    request: Request<v1::QueueServiceSeekRequest>,
) -> Result<Response<v1::QueueServiceSeekResponse>, Status> {
    let (caller, request) = (caller_of(&request)?, request.into_inner());
    let change = Change::SeekQueue(request.clone());
    let make = context.service.queues().seek(&caller, request);
    let made = context.service.inspection().with_warnings(&caller, change, make).await;
    context.respond_with_warnings(made)
}

async fn update(
    context: ListenerContext,
    request: Request<v1::QueueServiceUpdateRequest>,
) -> Result<Response<v1::QueueServiceUpdateResponse>, Status> {
    let (caller, request) = (caller_of(&request)?, request.into_inner());
    let change = queue_change(&request, false);
    let make = Box::pin(context.service.queues().update(&caller, request));
    let made = context.service.inspection().with_warnings(&caller, change, make).await;
    context.respond_with_warnings(made)
}

async fn update_filter(
    context: ListenerContext,
    request: Request<v1::QueueFilterServiceUpdateRequest>,
) -> Result<Response<v1::QueueServiceUpdateResponse>, Status> {
    let (caller, request) = (caller_of(&request)?, request.into_inner());
    let change = queue_change(&request.update.clone().unwrap_or_default(), request.discard_waiting);
    let make = Box::pin(context.service.queues().update_filter(&caller, request));
    let made = context.service.inspection().with_warnings(&caller, change, make).await;
    context.respond_with_warnings(made)
}

async fn receive(
    context: ListenerContext,
    request: Request<v1::QueueServiceReceiveRequest>,
) -> Result<Response<v1::QueueServiceReceiveResponse>, Status> {
    let caller = caller_of(&request)?;
    let is_busy = request.metadata().get(BUSY_HEADER).is_some_and(|value| value == "true");
    let received = context.service.queues().receive(&caller, request.into_inner(), is_busy).await;
    let (received, memory) = received.map_err(|error| context.status(&error))?;
    let mut response = response_memory::response(received.response, memory);
    if received.must_drain {
        response.metadata_mut().insert(MUST_DRAIN_HEADER, MetadataValue::from_static("true"));
    }
    Ok(response)
}

async fn acknowledge(
    context: ListenerContext,
    request: Request<v1::QueueServiceAcknowledgeRequest>,
) -> Result<Response<v1::QueueServiceAcknowledgeResponse>, Status> {
    let caller = caller_of(&request)?;
    let failures = context.service.queues().acknowledge(&caller, request.into_inner()).await;
    let failures = failures.map(|failures| work::to_wire(&context, failures));
    context.respond(failures.map(|failures| v1::QueueServiceAcknowledgeResponse { failures }))
}

async fn redrive(
    context: ListenerContext,
    request: Request<v1::QueueServiceRedriveRequest>,
) -> Result<Response<v1::QueueServiceRedriveResponse>, Status> {
    let (caller, in_flight) = (caller_of(&request)?, connection_of(&request)?.in_flight);
    context.respond(
        context
            .service
            .dead_letters()
            .redrive_queue(&caller, &in_flight, request.into_inner())
            .await,
    )
}

async fn process_letters(
    context: ListenerContext,
    request: Request<v1::DeadLetterServiceProcessRequest>,
) -> Result<Response<v1::DeadLetterServiceProcessResponse>, Status> {
    let (caller, in_flight) = (caller_of(&request)?, connection_of(&request)?.in_flight);
    context.respond(
        context.service.dead_letters().process(&caller, &in_flight, request.into_inner()).await,
    )
}
