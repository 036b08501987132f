//! DryRunService of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::calls::Calls;
use super::listener_context::ListenerContext;
use super::{caller_of, status};
use crate::service::CallError;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.DryRunService/Check", context, check);
}

async fn check(
    context: ListenerContext,
    request: Request<v1::DryRunRequest>,
) -> Result<Response<v1::DryRunResponse>, Status> {
    let (caller, request) = (caller_of(&request)?, request.into_inner());
    let checked = context.service.dry_run().check_changes(&caller, request).await;
    context.respond(checked.map(|(mut response, rejection)| {
        response.rejection = rejection.map(|error| match error {
            CallError::Local(error) => status::detail(&error, &|node| context.address_of(node)),
            CallError::Remote { reason, message, metadata } => {
                status::remote_detail(reason, &message, metadata)
            }
        });
        response
    }))
}
