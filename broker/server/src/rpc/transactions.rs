//! TransactionService of one listener. The rules and permissions are in [`crate::service`].

use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::{ListenerContext, deadline};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.TransactionService/Begin", context, begin);
    calls.unary("/highwater.v1.TransactionService/Commit", context, commit);
    calls.unary("/highwater.v1.TransactionService/Abort", context, abort);
    calls.unary("/highwater.v1.TransactionService/Describe", context, describe);
    calls.unary("/highwater.v1.TransactionService/List", context, list);
}

async fn begin(
    context: ListenerContext,
    request: Request<v1::TransactionServiceBeginRequest>,
) -> Result<Response<v1::TransactionServiceBeginResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    context
        .respond(context.service.transactions().begin(&caller, request.into_inner(), timeout).await)
}

async fn commit(
    context: ListenerContext,
    request: Request<v1::TransactionServiceCommitRequest>,
) -> Result<Response<v1::TransactionServiceCommitResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    context.respond(
        context.service.transactions().commit(&caller, request.into_inner(), timeout).await,
    )
}

async fn abort(
    context: ListenerContext,
    request: Request<v1::TransactionServiceAbortRequest>,
) -> Result<Response<v1::TransactionServiceAbortResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    context
        .respond(context.service.transactions().abort(&caller, request.into_inner(), timeout).await)
}

async fn describe(
    context: ListenerContext,
    request: Request<v1::TransactionServiceDescribeRequest>,
) -> Result<Response<v1::TransactionServiceDescribeResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let described =
        context.service.transactions().describe(&caller, &request.get_ref().name, timeout).await;
    context.respond(
        described.map(|it| v1::TransactionServiceDescribeResponse { transaction: Some(it) }),
    )
}

async fn list(
    context: ListenerContext,
    request: Request<v1::TransactionServiceListRequest>,
) -> Result<Response<v1::TransactionServiceListResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    context
        .respond(context.service.transactions().list(&caller, request.into_inner(), timeout).await)
}
