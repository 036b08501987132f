//! GroupService of one listener: calls about groups. A member's stream is in `membership`.
//!
//! Owns: between messages and the coordinators' words. Never: what a group is.

use highwater_proto::coverage::COVERAGE_KEY;
use highwater_proto::v1;
use tonic::{Request, Response, Status, Streaming};

use super::calls::{Answers, Calls};
use super::listener_context::{ListenerContext, deadline};
use super::{caller_of, membership};
use crate::access::{Resource, Right};
use crate::service::FaultPoint;

pub(super) fn add_to(calls: &mut Calls, door: &ListenerContext) {
    calls.stream("/highwater.v1.GroupService/Join", door, join);
    calls.unary("/highwater.v1.GroupService/List", door, list);
    calls.unary("/highwater.v1.GroupService/Describe", door, describe);
    calls.unary("/highwater.v1.GroupService/Delete", door, delete);
    calls.unary("/highwater.v1.GroupService/CommitOffsets", door, commit_offsets);
    calls.unary("/highwater.v1.GroupService/FetchOffsets", door, fetch_offsets);
    calls.unary("/highwater.v1.GroupService/ResetOffsets", door, reset_offsets);
}

async fn join(
    door: ListenerContext,
    request: Request<Streaming<v1::JoinRequest>>,
) -> Result<Response<Answers<v1::JoinResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let told = membership::serve(door, caller, request.into_inner(), time_left);
    Ok(Response::new(told))
}

async fn list(
    door: ListenerContext,
    request: Request<v1::GroupServiceListRequest>,
) -> Result<Response<v1::GroupServiceListResponse>, Status> {
    let caller = caller_of(&request)?;
    let listed = door.groups_here_with_coverage().await;
    let (mut listed, coverage) = listed.map_err(|error| door.status(&error.into()))?;
    let is_shown = |group: &str| door.may_see(&caller, Resource::Group(group));
    listed.groups.retain(|group| is_shown(group));
    listed.listings.retain(|listing| is_shown(&listing.group));
    let mut response = Response::new(listed);
    let coverage = coverage.to_string().parse().expect("digits are a valid metadata value");
    response.metadata_mut().insert(COVERAGE_KEY, coverage);
    Ok(response)
}

async fn describe(
    door: ListenerContext,
    request: Request<v1::GroupServiceDescribeRequest>,
) -> Result<Response<v1::GroupServiceDescribeResponse>, Status> {
    let group = &request.get_ref().group;
    door.allow(&caller_of(&request)?, Right::See, Resource::Group(group))?;
    let described = door.describe_group_here(request.into_inner().group).await;
    door.answer(described)
}

async fn delete(
    door: ListenerContext,
    request: Request<v1::GroupServiceDeleteRequest>,
) -> Result<Response<v1::GroupServiceDeleteResponse>, Status> {
    let group = &request.get_ref().group;
    door.allow(&caller_of(&request)?, Right::Admin, Resource::Group(group))?;
    let deleted = door.groups.delete(&request.into_inner().group).await;
    let done = |()| v1::GroupServiceDeleteResponse {};
    door.answer(deleted.map(done))
}

async fn commit_offsets(
    door: ListenerContext,
    request: Request<v1::CommitOffsetsRequest>,
) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
    let caller = caller_of(&request)?;
    let v1::CommitOffsetsRequest { group, offsets } = request.into_inner();
    door.allow(&caller, Right::Consume, Resource::Group(&group))?;
    for offset in &offsets {
        door.allow(&caller, Right::Consume, Resource::Topic(&offset.topic))?;
    }
    let refused = offsets.iter().try_for_each(|it| door.check(FaultPoint::Commit, &it.topic));
    refused.map_err(|error| door.status(&error.into()))?;
    let stored = door.commit_offsets_here(v1::CommitOffsetsRequest { group, offsets }).await;
    door.answer(stored)
}

async fn fetch_offsets(
    door: ListenerContext,
    request: Request<v1::FetchOffsetsRequest>,
) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
    let group = &request.get_ref().group;
    door.allow(&caller_of(&request)?, Right::See, Resource::Group(group))?;
    door.answer(door.fetch_offsets_here(group).await)
}

async fn reset_offsets(
    door: ListenerContext,
    request: Request<v1::ResetOffsetsRequest>,
) -> Result<Response<v1::ResetOffsetsResponse>, Status> {
    let group = &request.get_ref().group;
    door.allow(&caller_of(&request)?, Right::Admin, Resource::Group(group))?;
    door.answer(door.reset_offsets_here(request.into_inner()).await)
}
