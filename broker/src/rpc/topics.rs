//! TopicService of one listener. Owns nothing: the rules are in [`crate::service`].

use highwater_proto::deletion::DELETION_KEY;
use highwater_proto::v1;
use highwater_proto::v1::topic_service_plan_request::Change;
use tonic::{Request, Response, Status};

use super::calls::Calls;
use super::listener_context::ListenerContext;
use super::{caller_of, connection_of};
use crate::access::{Resource, Right};
use crate::error::BrokerError;
use crate::net::Connection;
use crate::service::{CallError, DescribeFor, is_internal, summary, topic_config};

pub(super) fn add_to(calls: &mut Calls, door: &ListenerContext) {
    calls.unary("/highwater.v1.TopicService/Create", door, create);
    calls.unary("/highwater.v1.TopicService/Update", door, update);
    calls.unary("/highwater.v1.TopicService/Get", door, get);
    calls.unary("/highwater.v1.TopicService/List", door, list);
    calls.unary("/highwater.v1.TopicService/Delete", door, delete);
    calls.unary("/highwater.v1.TopicService/Trim", door, trim);
    calls.unary("/highwater.v1.TopicService/Restore", door, restore);
    calls.unary("/highwater.v1.TopicService/ListOptions", door, list_options);
    calls.unary("/highwater.v1.TopicService/Plan", door, plan);
}

async fn create(
    door: ListenerContext,
    request: Request<v1::TopicServiceCreateRequest>,
) -> Result<Response<v1::TopicServiceCreateResponse>, Status> {
    let name = &request.get_ref().name;
    door.allow(&caller_of(&request)?, Right::Admin, Resource::Topic(name))?;
    let created = door.create_topic(request.into_inner()).await;
    door.answer(created.map(|topic| v1::TopicServiceCreateResponse { topic: Some(topic) }))
}

async fn update(
    door: ListenerContext,
    request: Request<v1::TopicServiceUpdateRequest>,
) -> Result<Response<v1::TopicServiceUpdateResponse>, Status> {
    let name = &request.get_ref().name;
    let caller = caller_of(&request)?;
    door.allow(&caller, Right::Admin, Resource::Topic(name))?;
    let updated = door.update_topic(&caller, request.into_inner()).await;
    door.answer(updated.map(|topic| v1::TopicServiceUpdateResponse { topic: Some(topic) }))
}

async fn get(
    door: ListenerContext,
    request: Request<v1::TopicServiceGetRequest>,
) -> Result<Response<v1::TopicServiceGetResponse>, Status> {
    let name = &request.get_ref().name;
    door.allow(&caller_of(&request)?, Right::See, Resource::Topic(name))?;
    let topic = match door.topic(name, "", false).await {
        Ok(topic) => Ok(door.describe_topic(&topic, DescribeFor::Ends).await),
        Err(error) => Err(error),
    };
    door.answer(topic.map(|topic| v1::TopicServiceGetResponse { topic: Some(topic) }))
}

async fn list(
    door: ListenerContext,
    request: Request<v1::TopicServiceListRequest>,
) -> Result<Response<v1::TopicServiceListResponse>, Status> {
    let caller = caller_of(&request)?;
    let with_internal = request.get_ref().include_internal;
    // "No topics" would be a wrong answer from a node that does not know yet.
    let view = door.node.shared_member_view().map_err(|error| door.status(&error.into()))?;
    let topics = view
        .topics
        .values()
        .filter(|topic| with_internal || !is_internal(&topic.name))
        .filter(|topic| door.may_see(&caller, Resource::Topic(&topic.name)))
        .map(|topic| summary(topic))
        .collect();
    Ok(Response::new(v1::TopicServiceListResponse { topics }))
}

async fn delete(
    door: ListenerContext,
    request: Request<v1::TopicServiceDeleteRequest>,
) -> Result<Response<v1::TopicServiceDeleteResponse>, Status> {
    let name = &request.get_ref().name;
    door.allow(&caller_of(&request)?, Right::Admin, Resource::Topic(name))?;
    let deleted = door.delete_topic(request.into_inner().name).await;
    door.answer(deleted.map(|id| v1::TopicServiceDeleteResponse { id }))
}

async fn trim(
    door: ListenerContext,
    request: Request<v1::TopicServiceTrimRequest>,
) -> Result<Response<v1::TopicServiceTrimResponse>, Status> {
    let name = &request.get_ref().name;
    door.allow(&caller_of(&request)?, Right::Admin, Resource::Topic(name))?;
    let request = request.into_inner();
    door.answer(door.retry_until_leader(|| door.trim_at_leader(&request)).await)
}

async fn restore(
    door: ListenerContext,
    request: Request<v1::TopicServiceRestoreRequest>,
) -> Result<Response<v1::TopicServiceRestoreResponse>, Status> {
    let name = &request.get_ref().name;
    door.allow(&caller_of(&request)?, Right::Admin, Resource::Topic(name))?;
    let Connection { in_flight, .. } = connection_of(&request)?;
    let request = request.into_inner();
    let restore = || door.restore_at_leader(&in_flight, &request);
    door.answer(door.retry_until_leader(restore).await)
}

async fn plan(
    door: ListenerContext,
    request: Request<v1::TopicServicePlanRequest>,
) -> Result<Response<v1::TopicServicePlanResponse>, Status> {
    let name = match &request.get_ref().change {
        Some(Change::Create(create)) => &create.name,
        Some(Change::Update(update)) => &update.name,
        None => "",
    };
    door.allow(&caller_of(&request)?, Right::Admin, Resource::Topic(name))?;
    let change = request.into_inner().change.ok_or_else(|| BrokerError::InvalidArgument {
        field: "change".to_owned(),
        why: "say what is to change".to_owned(),
    });
    let planned = match change {
        Ok(change) => door.plan_topic(change).await,
        Err(error) => Err(CallError::from(error)),
    };
    let (topic, deletion) = planned.map_err(|error| door.status(&error))?;
    let mut response = Response::new(v1::TopicServicePlanResponse { topic: Some(topic) });
    let deletion = deletion.to_string().parse().expect("names and digits are valid metadata");
    response.metadata_mut().insert(DELETION_KEY, deletion);
    Ok(response)
}

async fn list_options(
    _: ListenerContext,
    _: Request<v1::TopicServiceListOptionsRequest>,
) -> Result<Response<v1::TopicServiceListOptionsResponse>, Status> {
    let options = topic_config::TOPIC_KEYS
        .iter()
        .map(|key| v1::TopicOption {
            key: key.name.to_owned(),
            default_value: key.default_value.to_owned(),
            bounds: key.bounds.to_owned(),
            description: key.description.to_owned(),
        })
        .collect();
    Ok(Response::new(v1::TopicServiceListOptionsResponse { options }))
}
