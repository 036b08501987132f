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
    calls.simple(context, async |call, request: v1::TopicServiceCreateRequest| {
        let topic = call.service.topics().create(&call.caller, request).await?;
        Ok(v1::TopicServiceCreateResponse { topic: Some(topic) })
    });
    calls.public(context, update);
    calls.simple(context, async |call, request: v1::TopicServiceGetRequest| {
        let topic = call.service.partitions().get_topic(&call.caller, &request.name).await?;
        Ok(v1::TopicServiceGetResponse { topic: Some(topic) })
    });
    calls.simple(context, async |call, request: v1::TopicServiceListRequest| {
        let topics = call.service.topics().list(&call.caller, request.include_internal)?;
        Ok(v1::TopicServiceListResponse { topics })
    });
    calls.simple(context, async |call, request: v1::TopicServiceDeleteRequest| {
        let id = call.service.topics().delete(&call.caller, &request.name).await?;
        Ok(v1::TopicServiceDeleteResponse { id })
    });
    calls.simple(context, async |call, request: v1::TopicServiceTrimRequest| {
        call.service.topics().trim(&call.caller, &request).await
    });
    calls.public(context, restore).accept_batches();
    calls.simple(context, async |_, _: v1::TopicServiceListOptionsRequest| {
        Ok(v1::TopicServiceListOptionsResponse { options: topic_config::options() })
    });
    calls.public(context, plan);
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
