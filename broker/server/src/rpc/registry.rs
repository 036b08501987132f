//! RegistryService of one listener. The rules and permissions are in [`crate::service`].

use futures::StreamExt;
use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, deadline};
use super::methods::Admission;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.RegistryService/Register", context, register);
    calls.unary("/highwater.v1.RegistryService/Renew", context, renew).admit(Admission::Session);
    calls.unary("/highwater.v1.RegistryService/Deregister", context, deregister);
    calls.unary("/highwater.v1.RegistryService/List", context, list);
    calls.server_stream("/highwater.v1.RegistryService/Watch", context, watch);
}

async fn register(
    context: ListenerContext,
    request: Request<v1::RegistryServiceRegisterRequest>,
) -> Result<Response<v1::RegistryServiceRegisterResponse>, Status> {
    let caller = caller_of(&request)?;
    let instance = request.into_inner().instance.unwrap_or_default();
    let registered = context.service.requests().register_instance(&caller, instance).await;
    context.respond(
        registered.map(|instance| v1::RegistryServiceRegisterResponse { instance: Some(instance) }),
    )
}

async fn renew(
    context: ListenerContext,
    request: Request<v1::RegistryServiceRenewRequest>,
) -> Result<Response<v1::RegistryServiceRenewResponse>, Status> {
    context.respond(
        context.service.requests().renew_instance(&caller_of(&request)?, request.get_ref()).await,
    )
}

async fn deregister(
    context: ListenerContext,
    request: Request<v1::RegistryServiceDeregisterRequest>,
) -> Result<Response<v1::RegistryServiceDeregisterResponse>, Status> {
    let caller = caller_of(&request)?;
    let v1::RegistryServiceDeregisterRequest { service, id } = request.into_inner();
    let result = context.service.requests().deregister_instance(&caller, service, id).await;
    let result = result.map(|()| v1::RegistryServiceDeregisterResponse {});
    context.respond(result)
}

async fn list(
    context: ListenerContext,
    request: Request<v1::RegistryServiceListRequest>,
) -> Result<Response<v1::RegistryServiceListResponse>, Status> {
    let requests = context.service.requests();
    let listed = requests.list_instances(&caller_of(&request)?, &request.get_ref().service);
    context.respond(listed)
}

async fn watch(
    context: ListenerContext,
    request: Request<v1::RegistryServiceWatchRequest>,
) -> Result<Response<ResponseStream<v1::RegistryServiceWatchResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let service = request.into_inner().service;
    let requests = context.service.requests();
    let changes = requests
        .watch_instances(&caller, service)
        .map_err(|error| context.status(&error.into()))?;
    let guard = context.service.metrics.stream_opened("registry");
    let changes = changes.inspect(move |_| {
        let _open = &guard;
    });
    Ok(context.watch_response(caller, time_left, changes))
}
