//! ConsumerService and EpochService of one listener. The Subscribe stream is in `subscribe`.

use highwater_proto::v1;
use highwater_transport::grpc;
use tonic::{Request, Response, Status, Streaming};

use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, deadline};
use super::{caller_of, response_memory, subscribe};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.ConsumerService/Fetch", context, fetch);
    calls.stream(grpc::SUBSCRIBE, context, subscribe);
    calls.unary("/highwater.v1.EpochService/FindEpoch", context, find_epoch);
}

async fn fetch(
    context: ListenerContext,
    request: Request<v1::FetchRequest>,
) -> Result<Response<v1::FetchResponse>, Status> {
    let caller = caller_of(&request)?;
    let fetched = context.fetch(&caller, request.into_inner()).await;
    let (response, memory) = fetched.map_err(|error| context.status(&error))?;
    Ok(response_memory::response(response, memory))
}

async fn subscribe(
    context: ListenerContext,
    request: Request<Streaming<v1::SubscribeRequest>>,
) -> Result<Response<ResponseStream<v1::SubscribeResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    Ok(subscribe::serve(context, caller, request.into_inner(), time_left))
}

async fn find_epoch(
    listener: ListenerContext,
    request: Request<v1::FindEpochRequest>,
) -> Result<Response<v1::FindEpochResponse>, Status> {
    let caller = caller_of(&request)?;
    listener.respond(listener.find_epoch(&caller, request.get_ref()).await)
}
