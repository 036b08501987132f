//! ProducerService and ConditionalProducerService: the unary calls are implemented in
//! [`crate::service`], and the streams in `produce_stream`.

use highwater_transport::grpc;
use highwater_wire::{transaction, v1};
use tonic::{Request, Response, Status, Streaming};

use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, deadline};
use super::{caller_of, connection_of, produce_stream};
use crate::net::Connection;
use crate::service::{RequestConditions, TIMEOUT_MS_DEFAULT};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.public(context, produce).accept_batches();
    calls.stream(grpc::PRODUCE_STREAM, context, produce_stream).accept_batches();
    calls.public(context, produce_if).accept_batches();
    // One handler serves both streams, because this one's requests extend the other's.
    calls.stream(grpc::CONDITIONAL_STREAM, context, produce_stream).accept_batches();
    calls.public(context, claim_fence);
}

async fn produce(
    context: ListenerContext,
    request: Request<v1::ProduceRequest>,
) -> Result<Response<v1::ProduceResponse>, Status> {
    produce_with(context, request, None).await
}

async fn produce_if(
    context: ListenerContext,
    request: Request<v1::ConditionalProduceRequest>,
) -> Result<Response<v1::ProduceResponse>, Status> {
    let (metadata, extensions, message) = request.into_parts();
    let v1::ConditionalProduceRequest { request, conditions, topic_id } = message;
    let request = Request::from_parts(metadata, extensions, request.unwrap_or_default());
    let required = RequestConditions { conditions: conditions.unwrap_or_default(), topic_id };
    produce_with(context, request, Some(&required)).await
}

async fn produce_with(
    context: ListenerContext,
    request: Request<v1::ProduceRequest>,
    required: Option<&RequestConditions>,
) -> Result<Response<v1::ProduceResponse>, Status> {
    let Connection { in_flight, .. } = connection_of(&request)?;
    let caller = caller_of(&request)?;
    let time_left = deadline(request.metadata().as_ref());
    let mut request = request.into_inner();
    if let Some(time_left) = time_left.and_then(|left| u32::try_from(left.as_millis()).ok()) {
        let requested =
            if request.timeout_ms == 0 { TIMEOUT_MS_DEFAULT } else { request.timeout_ms };
        request.timeout_ms = requested.min(time_left.max(1));
    }
    context.respond(context.service.produce().publish(&caller, &in_flight, request, required).await)
}

async fn claim_fence(
    context: ListenerContext,
    request: Request<v1::ClaimFenceRequest>,
) -> Result<Response<v1::ClaimFenceResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.produce().claim_fence(&caller, request.get_ref()).await)
}

async fn produce_stream(
    context: ListenerContext,
    request: Request<Streaming<v1::ConditionalStreamRequest>>,
) -> Result<Response<ResponseStream<v1::ProduceStreamResponse>>, Status> {
    let Connection { in_flight, .. } = connection_of(&request)?;
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let transaction = request.metadata().get(transaction::HEADER);
    let transaction = transaction.map(|name| transaction::decode(name.as_encoded_bytes()).into());
    let inbound = request.into_inner();
    let responses =
        produce_stream::serve(context, caller, transaction, in_flight, inbound, time_left);
    Ok(Response::new(responses))
}
