//! DryRunService of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::ListenerContext;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.public(context, check);
}

async fn check(
    context: ListenerContext,
    request: Request<v1::DryRunRequest>,
) -> Result<Response<v1::DryRunResponse>, Status> {
    let (caller, request) = (caller_of(&request)?, request.into_inner());
    let checked = context.service.dry_run().check_changes(&caller, request).await;
    context.respond(checked.map(|(mut response, rejection)| {
        response.rejection = rejection.map(|error| context.call_detail(&error));
        response
    }))
}
