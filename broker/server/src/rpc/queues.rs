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
use crate::service::QueueService;
use crate::service::queue_change;

/// Stands in for `WorkDelivery.must_drain` in the response to Receive, which cannot gain a field.
const MUST_DRAIN_HEADER: &str = "highwater-must-drain";
/// The metadata by which a worker states that it holds messages.
const BUSY_HEADER: &str = "highwater-busy";

/// Registers a method whose handler only passes the caller and the request to the service.
macro_rules! forward {
    ($calls:ident, $context:ident, $method:literal, $handler:path) => {
        $calls.unary(
            concat!("/highwater.v1.", $method),
            $context,
            |context: ListenerContext, request| async move {
                let caller = caller_of(&request)?;
                let queues = context.service.queues();
                context.respond($handler(queues, &caller, request.into_inner()).await)
            },
        )
    };
}

/// Like `forward`, for a change whose response warns of what it has destroyed.
macro_rules! forward_with_warnings {
    ($calls:ident, $context:ident, $method:literal, $handler:path, $change:path) => {
        $calls.unary(
            concat!("/highwater.v1.", $method),
            $context,
            |context: ListenerContext, request| async move {
                let (caller, request) = (caller_of(&request)?, request.into_inner());
                let change = $change(Clone::clone(&request));
                let make = $handler(context.service.queues(), &caller, request);
                let made = context.service.inspection().with_warnings(&caller, change, make).await;
                context.respond_with_warnings(made)
            },
        )
    };
}

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    forward_with_warnings!(
        calls,
        context,
        "QueueService/Create",
        QueueService::create,
        Change::CreateQueue
    );
    forward!(calls, context, "QueueService/Get", QueueService::get);
    forward!(calls, context, "QueueService/List", QueueService::list);
    calls.unary("/highwater.v1.QueueService/Update", context, update);
    forward!(calls, context, "QueueService/Delete", QueueService::delete);
    forward!(calls, context, "QueueService/ListStuck", QueueService::list_stuck);
    forward_with_warnings!(
        calls,
        context,
        "QueueService/Seek",
        QueueService::seek,
        Change::SeekQueue
    );
    forward!(calls, context, "QueueService/Retry", QueueService::retry);
    forward!(calls, context, "QueueService/Skip", QueueService::skip);
    forward!(calls, context, "QueueAdminService/Describe", QueueService::describe);
    forward!(calls, context, "QueueAdminService/Search", QueueService::search);
    forward!(calls, context, "QueueAdminService/Browse", QueueService::browse);
    forward!(calls, context, "QueueAdminService/Purge", QueueService::purge);
    forward!(calls, context, "QueueFilterService/ListKept", QueueService::list_kept_filters);
    forward!(calls, context, "QueueFilterService/SetKept", QueueService::set_kept_filters);
    calls.unary("/highwater.v1.QueueFilterService/Update", context, update_filter);
    calls.unary("/highwater.v1.QueueService/Redrive", context, redrive);
    calls.unary("/highwater.v1.DeadLetterService/Process", context, process_letters);
    calls.unary("/highwater.v1.QueueService/Receive", context, receive);
    // A quota must not delay these for long, or locks would expire.
    calls.stream("/highwater.v1.QueueService/Work", context, work::serve).admit(Admission::Session);
    calls
        .unary("/highwater.v1.QueueService/Acknowledge", context, acknowledge)
        .admit(Admission::Session);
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
