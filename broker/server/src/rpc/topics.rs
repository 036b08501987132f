//! TopicService of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::deletion::DELETION_KEY;
use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::calls::Calls;
use super::listener_context::ListenerContext;
use super::{caller_of, connection_of};
use crate::error::BrokerError;
use crate::net::Connection;
use crate::service::topic_config;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.TopicService/Create", context, create);
    calls.unary("/highwater.v1.TopicService/Update", context, update);
    calls.unary("/highwater.v1.TopicService/Get", context, get);
    calls.unary("/highwater.v1.TopicService/List", context, list);
    calls.unary("/highwater.v1.TopicService/Delete", context, delete);
    calls.unary("/highwater.v1.TopicService/Trim", context, trim);
    calls.unary("/highwater.v1.TopicService/Restore", context, restore).accept_batches();
    calls.unary("/highwater.v1.TopicService/ListOptions", context, list_options);
    calls.unary("/highwater.v1.TopicService/Plan", context, plan);
}

async fn create(
    context: ListenerContext,
    request: Request<v1::TopicServiceCreateRequest>,
) -> Result<Response<v1::TopicServiceCreateResponse>, Status> {
    let created =
        context.service.topics().create(&caller_of(&request)?, request.into_inner()).await;
    context.respond(created.map(|topic| v1::TopicServiceCreateResponse { topic: Some(topic) }))
}

async fn update(
    context: ListenerContext,
    request: Request<v1::TopicServiceUpdateRequest>,
) -> Result<Response<v1::TopicServiceUpdateResponse>, Status> {
    let updated =
        context.service.topics().update(&caller_of(&request)?, request.into_inner()).await;
    context.respond_with_warnings(updated.map(|(topic, warning)| {
        (v1::TopicServiceUpdateResponse { topic: Some(topic) }, Vec::from_iter(warning))
    }))
}

async fn get(
    context: ListenerContext,
    request: Request<v1::TopicServiceGetRequest>,
) -> Result<Response<v1::TopicServiceGetResponse>, Status> {
    let partitions = context.service.partitions();
    let topic = partitions.get_topic(&caller_of(&request)?, &request.get_ref().name).await;
    context.respond(topic.map(|topic| v1::TopicServiceGetResponse { topic: Some(topic) }))
}

async fn list(
    context: ListenerContext,
    request: Request<v1::TopicServiceListRequest>,
) -> Result<Response<v1::TopicServiceListResponse>, Status> {
    let topics =
        context.service.topics().list(&caller_of(&request)?, request.get_ref().include_internal);
    context.respond(topics.map(|topics| v1::TopicServiceListResponse { topics }))
}

async fn delete(
    context: ListenerContext,
    request: Request<v1::TopicServiceDeleteRequest>,
) -> Result<Response<v1::TopicServiceDeleteResponse>, Status> {
    let deleted =
        context.service.topics().delete(&caller_of(&request)?, &request.get_ref().name).await;
    context.respond(deleted.map(|id| v1::TopicServiceDeleteResponse { id }))
}

async fn trim(
    context: ListenerContext,
    request: Request<v1::TopicServiceTrimRequest>,
) -> Result<Response<v1::TopicServiceTrimResponse>, Status> {
    context.respond(context.service.topics().trim(&caller_of(&request)?, request.get_ref()).await)
}

async fn restore(
    context: ListenerContext,
    request: Request<v1::TopicServiceRestoreRequest>,
) -> Result<Response<v1::TopicServiceRestoreResponse>, Status> {
    let Connection { in_flight, .. } = connection_of(&request)?;
    context.respond(
        context
            .service
            .produce()
            .restore(&caller_of(&request)?, &in_flight, request.get_ref())
            .await,
    )
}

async fn plan(
    context: ListenerContext,
    request: Request<v1::TopicServicePlanRequest>,
) -> Result<Response<v1::TopicServicePlanResponse>, Status> {
    let caller = caller_of(&request)?;
    let change = request.into_inner().change.ok_or_else(|| BrokerError::InvalidArgument {
        field: "change".to_owned(),
        why: "must be a creation or an update".to_owned(),
    });
    let planned = match change {
        Ok(change) => context.service.topics().plan(&caller, change).await,
        Err(error) => Err(error),
    };
    let (topic, deletion) = planned.map_err(|error| context.status(&error.into()))?;
    let mut response = Response::new(v1::TopicServicePlanResponse { topic: Some(topic) });
    let deletion = deletion.to_string().parse().expect("names and digits are valid metadata");
    response.metadata_mut().insert(DELETION_KEY, deletion);
    Ok(response)
}

async fn list_options(
    _: ListenerContext,
    _: Request<v1::TopicServiceListOptionsRequest>,
) -> Result<Response<v1::TopicServiceListOptionsResponse>, Status> {
    let options = topic_config::options();
    Ok(Response::new(v1::TopicServiceListOptionsResponse { options }))
}
