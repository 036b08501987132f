//! ProducerService: the unary call is implemented in [`crate::service`], and the stream in
//! `produce_stream`.

use highwater_proto::{transaction, v1};
use highwater_transport::grpc;
use tonic::{Request, Response, Status, Streaming};

use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, deadline};
use super::{caller_of, connection_of, produce_stream};
use crate::net::Connection;
use crate::service::TIMEOUT_MS_DEFAULT;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.ProducerService/Produce", context, produce).accept_batches();
    calls.stream(grpc::PRODUCE_STREAM, context, produce_stream).accept_batches();
}

async fn produce(
    context: ListenerContext,
    request: Request<v1::ProduceRequest>,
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
    context.respond(context.produce(&caller, &in_flight, request).await)
}

async fn produce_stream(
    context: ListenerContext,
    request: Request<Streaming<v1::ProduceStreamRequest>>,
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
