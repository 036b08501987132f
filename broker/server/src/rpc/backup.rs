//! BackupService and BackupVisibilityService of one listener.

use highwater_wire::v1;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::{ListenerContext, deadline};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary("/highwater.v1.BackupService/PauseCommits", context, pause_commits);
    calls.unary("/highwater.v1.BackupService/ResumeCommits", context, resume_commits);
    calls.unary("/highwater.v1.BackupService/GetPartitionCut", context, partition_cut);
    calls.unary("/highwater.v1.BackupService/CheckCapacity", context, check_capacity);
    calls.unary("/highwater.v1.BackupVisibilityService/CheckVisibility", context, check_visibility);
}

async fn pause_commits(
    context: ListenerContext,
    request: Request<v1::PauseCommitsRequest>,
) -> Result<Response<v1::PauseCommitsResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let backup = context.service.backup();
    context.respond(backup.pause_commits(&caller, request.into_inner(), timeout).await)
}

async fn resume_commits(
    context: ListenerContext,
    request: Request<v1::ResumeCommitsRequest>,
) -> Result<Response<v1::ResumeCommitsResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let backup = context.service.backup();
    context.respond(backup.resume_commits(&caller, request.into_inner(), timeout).await)
}

async fn partition_cut(
    context: ListenerContext,
    request: Request<v1::GetPartitionCutRequest>,
) -> Result<Response<v1::GetPartitionCutResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let backup = context.service.backup();
    context.respond(backup.partition_cut(&caller, request.into_inner(), timeout).await)
}

async fn check_capacity(
    context: ListenerContext,
    request: Request<v1::CheckCapacityRequest>,
) -> Result<Response<v1::CheckCapacityResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.backup().check_capacity(&caller, request.into_inner()).await)
}

async fn check_visibility(
    context: ListenerContext,
    request: Request<v1::CheckVisibilityRequest>,
) -> Result<Response<v1::CheckVisibilityResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.backup().check_visibility(&caller, &request.get_ref().topics))
}
