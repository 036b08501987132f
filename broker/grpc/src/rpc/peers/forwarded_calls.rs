//! ForwardingService, on the internal listener only: serves clients' requests about groups and
//! backups, which the sending node has authorized.

use highwater_wire::internal::forwarded_request::Call;
use highwater_wire::internal::{ForwardedRequest, ForwardedResponse};
use highwater_wire::v1;
use prost::Message;
use tonic::{Request, Response, Status};

use super::node_methods;
use super::sender::Sender;
use crate::error::BrokerError;
use crate::rpc::calls::Calls;
use crate::rpc::listener_context::ListenerContext;
use crate::rpc::status;
use crate::service::{GroupKind, Service};

pub(super) fn register_methods(calls: &mut Calls, context: &ListenerContext) {
    calls.unary(node_methods::forward_call().path, context, call);
}

async fn call(
    context: ListenerContext,
    request: Request<ForwardedRequest>,
) -> Result<Response<ForwardedResponse>, Status> {
    let view = context.service.internals_for_node().node.shared_view();
    Sender::from_request(&request).check_member(&view)?;
    let call = request.into_inner().call;
    let call = call.ok_or_else(|| Status::unimplemented("this node does not know the request"))?;
    match serve(&context.service, call).await {
        Ok(message) => Ok(Response::new(ForwardedResponse { message: message.into() })),
        Err(error) => Err(status::status(&error, &|_| None)),
    }
}

/// Returns the encoded response.
async fn serve(service: &Service, call: Call) -> Result<Vec<u8>, BrokerError> {
    let (groups, transactions) = (service.groups(), &service.internals_for_node().transactions);
    Ok(match call {
        Call::AdvanceOffsets(request) => {
            service.offsets().advance_offsets_here(request).await?.encode_to_vec()
        }
        Call::DescribeGroup(request) => {
            groups.describe_group_here(request.group).await?.encode_to_vec()
        }
        Call::ListPendingOffsets(request) => {
            groups.pending_offsets_at_coordinator(&request.group).await?.encode_to_vec()
        }
        Call::ListShareGroups(_) => {
            let listings = groups.listings_here(GroupKind::Share).await?;
            v1::ShareGroupServiceListResponse { listings }.encode_to_vec()
        }
        Call::PauseCommits(request) => transactions.pause_commits(request).await?.encode_to_vec(),
        Call::ResumeCommits(request) => transactions.resume_commits(request).await?.encode_to_vec(),
        Call::GetPartitionCut(request) => {
            service.backup().partition_cut_here(&request).await?.encode_to_vec()
        }
    })
}
