//! TransactionService of one listener. The rules and permissions are in [`crate::service`].

use highwater_proto::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::ListenerContext;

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
    context.respond(context.begin_transaction(&caller_of(&request)?, request.into_inner()).await)
}

async fn commit(
    context: ListenerContext,
    request: Request<v1::TransactionServiceCommitRequest>,
) -> Result<Response<v1::TransactionServiceCommitResponse>, Status> {
    context.respond(context.commit_transaction(&caller_of(&request)?, request.into_inner()).await)
}

async fn abort(
    context: ListenerContext,
    request: Request<v1::TransactionServiceAbortRequest>,
) -> Result<Response<v1::TransactionServiceAbortResponse>, Status> {
    context.respond(context.abort_transaction(&caller_of(&request)?, request.into_inner()).await)
}

async fn describe(
    context: ListenerContext,
    request: Request<v1::TransactionServiceDescribeRequest>,
) -> Result<Response<v1::TransactionServiceDescribeResponse>, Status> {
    let caller = caller_of(&request)?;
    let described = context.describe_transaction(&caller, &request.get_ref().name).await;
    context.respond(
        described.map(|it| v1::TransactionServiceDescribeResponse { transaction: Some(it) }),
    )
}

async fn list(
    context: ListenerContext,
    request: Request<v1::TransactionServiceListRequest>,
) -> Result<Response<v1::TransactionServiceListResponse>, Status> {
    context.respond(context.list_transactions(&caller_of(&request)?, request.into_inner()).await)
}
