//! GroupService and ShareGroupService of one listener. The Join stream is in `membership`.

use highwater_wire::coverage::COVERAGE_KEY;
use highwater_wire::group::REPORTS_GAPS_KEY;
use highwater_wire::v1;
use highwater_wire::v1::loss_service_preview_request::Change;
use tonic::{Request, Response, Status, Streaming};

use super::calls::{Calls, ResponseStream};
use super::listener_context::{ListenerContext, deadline};
use super::methods::Admission;
use super::{caller_of, membership};
use crate::access::Principal;
use crate::error::BrokerError;
use crate::service::GroupKind;

/// The request metadata key that selects whose groups `List` returns.
const SCOPE_KEY: &str = "highwater-scope";

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.stream("/highwater.v1.GroupService/Join", context, join).admit(Admission::Session);
    calls.unary("/highwater.v1.GroupService/List", context, list);
    calls.unary("/highwater.v1.GroupService/Describe", context, describe);
    calls.unary("/highwater.v1.GroupService/Delete", context, delete);
    calls.unary("/highwater.v1.GroupService/CommitOffsets", context, commit_offsets);
    calls.unary("/highwater.v1.GroupService/FetchOffsets", context, fetch_offsets);
    calls.unary("/highwater.v1.GroupService/ResetOffsets", context, reset_offsets);
    calls.unary("/highwater.v1.ShareGroupService/List", context, list_share_groups);
    calls.unary("/highwater.v1.ShareGroupService/ListConfigs", context, list_configs);
    calls.unary("/highwater.v1.ShareGroupService/UpdateConfig", context, update_config);
}

async fn join(
    context: ListenerContext,
    request: Request<Streaming<v1::JoinRequest>>,
) -> Result<Response<ResponseStream<v1::JoinResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let reports_gaps = request.metadata().get(REPORTS_GAPS_KEY).is_some_and(|it| it == "true");
    let responses =
        membership::serve(context, caller, request.into_inner(), reports_gaps, time_left);
    Ok(Response::new(responses))
}

async fn list(
    context: ListenerContext,
    request: Request<v1::GroupServiceListRequest>,
) -> Result<Response<v1::GroupServiceListResponse>, Status> {
    let listed = list_in_scope(&context, &request, GroupKind::Consumer).await?;
    Ok(listed.map(|listings| {
        let groups = listings.iter().map(|it| it.group.clone()).collect();
        v1::GroupServiceListResponse { groups, listings }
    }))
}

async fn list_share_groups(
    context: ListenerContext,
    request: Request<v1::ShareGroupServiceListRequest>,
) -> Result<Response<v1::ShareGroupServiceListResponse>, Status> {
    let listed = list_in_scope(&context, &request, GroupKind::Share).await?;
    Ok(listed.map(|listings| v1::ShareGroupServiceListResponse { listings }))
}

async fn list_configs(
    context: ListenerContext,
    request: Request<v1::ShareGroupServiceListConfigsRequest>,
) -> Result<Response<v1::ShareGroupServiceListConfigsResponse>, Status> {
    let caller = caller_of(&request)?;
    context.respond(context.service.configs().list_group_configs(&caller, &request.get_ref().after))
}

async fn update_config(
    context: ListenerContext,
    request: Request<v1::ShareGroupServiceUpdateConfigRequest>,
) -> Result<Response<v1::ShareGroupServiceUpdateConfigResponse>, Status> {
    let caller = caller_of(&request)?;
    context
        .respond(context.service.configs().update_group_config(&caller, request.into_inner()).await)
}

/// Lists the groups of this node, or of the cluster if the request's metadata asks for that.
async fn list_in_scope<T: Sync>(
    context: &ListenerContext,
    request: &Request<T>,
    kind: GroupKind,
) -> Result<Response<Vec<v1::GroupListing>>, Status> {
    let caller = caller_of(request)?;
    match request.metadata().get(SCOPE_KEY).map(|scope| scope.as_bytes()) {
        None | Some(b"node") => list_with_coverage(context, &caller, kind).await,
        Some(b"cluster") => {
            context.respond(context.service.groups().list_completely(&caller, kind).await)
        }
        Some(_) => {
            let (field, why) = (SCOPE_KEY.into(), "must be node or cluster".into());
            Err(context.status(&BrokerError::InvalidArgument { field, why }.into()))
        }
    }
}

async fn list_with_coverage(
    context: &ListenerContext,
    caller: &Principal,
    kind: GroupKind,
) -> Result<Response<Vec<v1::GroupListing>>, Status> {
    let listed = context.service.groups().list_coordinated_groups(caller, kind).await;
    let (listed, coverage) = listed.map_err(|error| context.status(&error.into()))?;
    let mut response = Response::new(listed);
    let coverage = coverage.to_string().parse().expect("digits are a valid metadata value");
    response.metadata_mut().insert(COVERAGE_KEY, coverage);
    Ok(response)
}

async fn describe(
    context: ListenerContext,
    request: Request<v1::GroupServiceDescribeRequest>,
) -> Result<Response<v1::GroupServiceDescribeResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    context.respond(context.service.groups().describe(&caller, request.into_inner(), timeout).await)
}

async fn delete(
    context: ListenerContext,
    request: Request<v1::GroupServiceDeleteRequest>,
) -> Result<Response<v1::GroupServiceDeleteResponse>, Status> {
    let caller = caller_of(&request)?;
    let deleted = context.service.groups().delete_anywhere(&caller, &request.get_ref().group).await;
    context.respond(deleted.map(|()| v1::GroupServiceDeleteResponse {}))
}

async fn commit_offsets(
    context: ListenerContext,
    request: Request<v1::CommitOffsetsRequest>,
) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    context.respond(context.service.offsets().commit(&caller, request.into_inner(), timeout).await)
}

async fn fetch_offsets(
    context: ListenerContext,
    request: Request<v1::FetchOffsetsRequest>,
) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let group = &request.get_ref().group;
    context.respond(context.service.offsets().fetch(&caller, group, timeout).await)
}

async fn reset_offsets(
    context: ListenerContext,
    request: Request<v1::ResetOffsetsRequest>,
) -> Result<Response<v1::ResetOffsetsResponse>, Status> {
    let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
    let request = request.into_inner();
    let change = Change::ResetOffsets(request.clone());
    let reset = context.service.offsets().reset(&caller, request, timeout);
    context.respond_with_warnings(
        context.service.inspection().with_warnings(&caller, change, reset).await,
    )
}
