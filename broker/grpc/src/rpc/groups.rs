//! GroupService and ShareGroupService of one listener. The Join stream is in `membership`.

use highwater_wire::coverage::{COVERAGE_KEY, SCOPE_KEY};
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

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.stream("/highwater.v1.GroupService/Join", context, join).admit(Admission::Session);
    calls.public(context, list);
    calls.simple(context, async |call, request: v1::GroupServiceDescribeRequest| {
        call.service.groups().describe(&call.caller, request, call.timeout).await
    });
    calls.simple(context, async |call, request: v1::GroupServiceDeleteRequest| {
        call.service.groups().delete_anywhere(&call.caller, &request.group).await?;
        Ok(v1::GroupServiceDeleteResponse {})
    });
    calls.simple(context, async |call, request: v1::CommitOffsetsRequest| {
        call.service.offsets().commit(&call.caller, request, call.timeout).await
    });
    calls.simple(context, async |call, request: v1::FetchOffsetsRequest| {
        call.service.offsets().fetch(&call.caller, &request.group, call.timeout).await
    });
    calls.public(context, reset_offsets);
    calls.public(context, list_share_groups);
    calls.simple(context, async |call, request: v1::ShareGroupServiceListConfigsRequest| {
        call.service.configs().list_group_configs(&call.caller, &request.after)
    });
    calls.simple(context, async |call, request: v1::ShareGroupServiceUpdateConfigRequest| {
        call.service.configs().update_group_config(&call.caller, request).await
    });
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

/// Lists the groups of the cluster, or of this node if the request's metadata asks for that.
async fn list_in_scope<T: Sync>(
    context: &ListenerContext,
    request: &Request<T>,
    kind: GroupKind,
) -> Result<Response<Vec<v1::GroupListing>>, Status> {
    let caller = caller_of(request)?;
    match request.metadata().get(SCOPE_KEY).map(|scope| scope.as_bytes()) {
        Some(b"node") => list_with_coverage(context, &caller, kind).await,
        None | Some(b"cluster") => {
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
