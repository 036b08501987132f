//! MirrorService of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::{ListenerContext, deadline};

type MirrorResult = Result<Response<v1::MirrorResponse>, Status>;

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.MirrorService/Create", context, create);
    calls.unary("/highwater.v1.MirrorService/Alter", context, alter);
    calls.unary("/highwater.v1.MirrorService/List", context, list);
    calls.unary("/highwater.v1.MirrorService/Describe", context, describe);
    calls.unary("/highwater.v1.MirrorService/Promote", context, promote);
    calls.unary("/highwater.v1.MirrorService/Failover", context, failover);
    calls.unary("/highwater.v1.MirrorService/Delete", context, delete);
    calls.unary("/highwater.v1.MirrorService/ListReadOnlyTopics", context, list_read_only_topics);
    calls.unary("/highwater.v1.MirrorVerificationService/Verify", context, verify);
}

fn response(mirror: v1::Mirror) -> v1::MirrorResponse {
    v1::MirrorResponse { mirror: Some(mirror) }
}

async fn create(
    context: ListenerContext,
    request: Request<v1::CreateMirrorRequest>,
) -> MirrorResult {
    let caller = caller_of(&request)?;
    let v1::CreateMirrorRequest { name, patterns } = request.into_inner();
    context.respond(context.service.mirrors().create(&caller, &name, patterns).await.map(response))
}

async fn alter(context: ListenerContext, request: Request<v1::AlterMirrorRequest>) -> MirrorResult {
    let caller = caller_of(&request)?;
    let v1::AlterMirrorRequest { name, patterns } = request.into_inner();
    context.respond(context.service.mirrors().alter(&caller, &name, patterns).await.map(response))
}

async fn list(
    context: ListenerContext,
    request: Request<v1::ListMirrorsRequest>,
) -> Result<Response<v1::ListMirrorsResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.mirrors().list(&caller).await)
}

async fn describe(
    context: ListenerContext,
    request: Request<v1::DescribeMirrorRequest>,
) -> MirrorResult {
    let (caller, name) = (caller_of(&request)?, request.into_inner().name);
    context.respond(context.service.mirrors().describe(&caller, &name).await.map(response))
}

async fn promote(
    context: ListenerContext,
    request: Request<v1::PromoteMirrorRequest>,
) -> MirrorResult {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let v1::PromoteMirrorRequest { name, patterns } = request.into_inner();
    let stopped = context.service.mirrors().promote(&caller, &name, patterns, timeout).await;
    context.respond(stopped.map(response))
}

async fn failover(
    context: ListenerContext,
    request: Request<v1::FailoverMirrorRequest>,
) -> MirrorResult {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let v1::FailoverMirrorRequest { name, patterns } = request.into_inner();
    let stopped = context.service.mirrors().failover(&caller, &name, patterns, timeout).await;
    context.respond(stopped.map(response))
}

async fn verify(
    context: ListenerContext,
    request: Request<v1::VerifyMirrorRequest>,
) -> Result<Response<v1::MirrorVerification>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let v1::VerifyMirrorRequest { name, patterns, use_latest, .. } = request.into_inner();
    let verified = context.service.mirrors().verify(&caller, &name, patterns, use_latest, timeout);
    context.respond(verified.await)
}

async fn delete(
    context: ListenerContext,
    request: Request<v1::DeleteMirrorRequest>,
) -> Result<Response<v1::DeleteMirrorResponse>, Status> {
    let (caller, name) = (caller_of(&request)?, request.into_inner().name);
    let deleted = context.service.mirrors().delete(&caller, &name).await;
    context.respond(deleted.map(|()| v1::DeleteMirrorResponse {}))
}

async fn list_read_only_topics(
    context: ListenerContext,
    request: Request<v1::ListReadOnlyTopicsRequest>,
) -> Result<Response<v1::ListReadOnlyTopicsResponse>, Status> {
    let mirrors = context.service.mirrors().read_only_topics(&caller_of(&request)?);
    Ok(Response::new(v1::ListReadOnlyTopicsResponse { mirrors }))
}
