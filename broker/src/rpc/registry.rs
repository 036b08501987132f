//! RegistryService of one listener. The rules and permissions are in [`crate::service`].

use futures::StreamExt;
use highwater_proto::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::{Answers, Calls};
use super::listener_context::{ListenerContext, deadline};
use super::methods::Admission;

pub(super) fn add_to(calls: &mut Calls, door: &ListenerContext) {
    calls.unary("/highwater.v1.RegistryService/Register", door, register);
    calls.unary("/highwater.v1.RegistryService/Renew", door, renew).admit(Admission::Session);
    calls.unary("/highwater.v1.RegistryService/Deregister", door, deregister);
    calls.unary("/highwater.v1.RegistryService/List", door, list);
    calls.listing("/highwater.v1.RegistryService/Watch", door, watch);
}

async fn register(
    door: ListenerContext,
    request: Request<v1::RegistryServiceRegisterRequest>,
) -> Result<Response<v1::RegistryServiceRegisterResponse>, Status> {
    let caller = caller_of(&request)?;
    let instance = request.into_inner().instance.unwrap_or_default();
    let registered = door.register_instance(&caller, instance).await;
    door.answer(
        registered.map(|instance| v1::RegistryServiceRegisterResponse { instance: Some(instance) }),
    )
}

async fn renew(
    door: ListenerContext,
    request: Request<v1::RegistryServiceRenewRequest>,
) -> Result<Response<v1::RegistryServiceRenewResponse>, Status> {
    door.answer(door.renew_instance(&caller_of(&request)?, request.get_ref()).await)
}

async fn deregister(
    door: ListenerContext,
    request: Request<v1::RegistryServiceDeregisterRequest>,
) -> Result<Response<v1::RegistryServiceDeregisterResponse>, Status> {
    let caller = caller_of(&request)?;
    let v1::RegistryServiceDeregisterRequest { service, id } = request.into_inner();
    let gone = door.deregister_instance(&caller, service, id).await;
    let gone = gone.map(|()| v1::RegistryServiceDeregisterResponse {});
    door.answer(gone)
}

async fn list(
    door: ListenerContext,
    request: Request<v1::RegistryServiceListRequest>,
) -> Result<Response<v1::RegistryServiceListResponse>, Status> {
    let listed = door.list_instances(&caller_of(&request)?, &request.get_ref().service);
    door.answer(listed)
}

async fn watch(
    door: ListenerContext,
    request: Request<v1::RegistryServiceWatchRequest>,
) -> Result<Response<Answers<v1::RegistryServiceWatchResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let service = request.into_inner().service;
    let changes =
        door.watch_instances(&caller, service).map_err(|error| door.status(&error.into()))?;
    let guard = door.metrics.stream_opened("registry");
    let ended = door.clone().watch_ended(caller, time_left);
    let changes = changes.map(move |message| {
        let _open = &guard;
        Ok(message)
    });
    Ok(Response::new(Box::pin(changes.take_until(Box::pin(ended)))))
}
