//! RegistryService of one listener. The rules and permissions are in [`crate::service`].

use futures::StreamExt;
use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, deadline};
use super::methods::Admission;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.simple(context, async |call, request: v1::RegistryServiceRegisterRequest| {
        let instance = request.instance.unwrap_or_default();
        let instance = call.service.requests().register_instance(&call.caller, instance).await?;
        Ok(v1::RegistryServiceRegisterResponse { instance: Some(instance) })
    });
    calls
        .simple(context, async |call, request: v1::RegistryServiceRenewRequest| {
            call.service.requests().renew_instance(&call.caller, &request).await
        })
        .admit(Admission::Session);
    calls.simple(context, async |call, request: v1::RegistryServiceDeregisterRequest| {
        call.service
            .requests()
            .deregister_instance(&call.caller, request.service, request.id)
            .await?;
        Ok(v1::RegistryServiceDeregisterResponse {})
    });
    calls.simple(context, async |call, request: v1::RegistryServiceListRequest| {
        Ok(call.service.requests().list_instances(&call.caller, &request.service)?)
    });
    calls.server_stream("/highwater.v1.RegistryService/Watch", context, watch);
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
