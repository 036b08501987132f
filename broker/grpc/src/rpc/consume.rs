//! ConsumerService, FilteredConsumerService, BacklogService and EpochService of one listener. The
//! Subscribe stream is in `subscribe`.

use highwater_transport::grpc;
use highwater_wire::isolation::{self, Isolation};
use highwater_wire::v1;
use tonic::{Request, Response, Status, Streaming};

use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, deadline};
use super::{caller_of, response_memory, subscribe};
use crate::error::BrokerError;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.public(context, fetch);
    calls.stream(grpc::SUBSCRIBE, context, subscribe::<v1::SubscribeRequest>);
    calls.public(context, fetch_filtered);
    calls.stream(grpc::FILTERED_SUBSCRIBE, context, subscribe::<v1::FilteredSubscribeRequest>);
    calls.simple(context, async |call, request: v1::CheckFilterRequest| {
        call.service.consume().check_filter(&call.caller, &request)
    });
    calls.public(context, measure);
    calls.simple(context, async |call, request: v1::ListPendingOffsetsRequest| {
        let offsets =
            call.service.groups().list_pending_offsets(&call.caller, request, call.timeout);
        Ok(v1::ListPendingOffsetsResponse { offsets: offsets.await? })
    });
    calls.simple(context, async |call, request: v1::FindEpochRequest| {
        call.service.partitions().find_epoch(&call.caller, &request).await
    });
}

fn isolation_of<T>(context: &ListenerContext, request: &Request<T>) -> Result<Isolation, Status> {
    let Some(value) = request.metadata().get(isolation::HEADER) else {
        return Ok(Isolation::Committed);
    };
    Isolation::from_header_value(value.as_bytes()).ok_or_else(|| {
        let (field, why) = (isolation::HEADER.into(), "must be committed or uncommitted".into());
        context.status(&BrokerError::InvalidArgument { field, why }.into())
    })
}

async fn fetch(
    context: ListenerContext,
    request: Request<v1::FetchRequest>,
) -> Result<Response<v1::FetchResponse>, Status> {
    let caller = caller_of(&request)?;
    let isolation = isolation_of(&context, &request)?;
    let fetched = context.service.consume().fetch(&caller, request.into_inner(), isolation).await;
    let (response, memory) = fetched.map_err(|error| context.status(&error))?;
    Ok(response_memory::response(response, memory))
}

async fn fetch_filtered(
    context: ListenerContext,
    request: Request<v1::FilteredFetchRequest>,
) -> Result<Response<v1::FetchResponse>, Status> {
    let caller = caller_of(&request)?;
    let isolation = isolation_of(&context, &request)?;
    let v1::FilteredFetchRequest { fetch, filter } = request.into_inner();
    let request = fetch.unwrap_or_default();
    let fetched =
        context.service.consume().fetch_filtered(&caller, request, isolation, &filter).await;
    let (response, memory) = fetched.map_err(|error| context.status(&error))?;
    Ok(response_memory::response(response, memory))
}

async fn subscribe<M: subscribe::Inbound>(
    context: ListenerContext,
    request: Request<Streaming<M>>,
) -> Result<Response<ResponseStream<v1::SubscribeResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let isolation = isolation_of(&context, &request)?;
    Ok(subscribe::serve(context, caller, isolation, request.into_inner(), time_left))
}

async fn measure(
    context: ListenerContext,
    request: Request<v1::BacklogServiceMeasureRequest>,
) -> Result<Response<v1::BacklogServiceMeasureResponse>, Status> {
    let caller = caller_of(&request)?;
    let isolation = isolation_of(&context, &request)?;
    let backlogs =
        context.service.groups().measure_topic(&caller, request.get_ref(), isolation).await;
    context.respond(backlogs.map(|backlogs| v1::BacklogServiceMeasureResponse { backlogs }))
}
