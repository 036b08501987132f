//! NodeService, on the internal listener only: converts calls from other nodes to calls of
//! [`crate::cluster::Node`].
//!
//! A forwarded call is never forwarded again, so two nodes that each consider the other the leader
//! cannot loop.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_wire::isolation::Isolation;
use highwater_wire::{internal, v1};
use prost::Message;
use tonic::{Request, Response, Status};

use super::copy_guard::CopyGuard;
use super::node_methods::Method;
use super::sender::{Sender, check_node};
use super::{node_methods, probe};
use crate::cluster::{Node, SegmentTransfers, SetAsideCopies, was_removed};
use crate::error::BrokerError;
use crate::net::InFlight;
use crate::rpc::calls::Calls;
use crate::rpc::listener_context::ListenerContext;
use crate::rpc::status;
use crate::service::{DescribeFor, Service, run_blocking, with_deferred_inputs};

/// NodeService of the internal listener.
pub(in crate::rpc) struct NodeService {
    pub(in crate::rpc) context: ListenerContext,
    /// Limits the publishes in flight that other nodes forward.
    pub(in crate::rpc) in_flight: Arc<InFlight>,
    pub(in crate::rpc) copy_guard: Arc<CopyGuard>,
}

impl NodeService {
    fn service(&self) -> &Service {
        &self.context.service
    }

    fn node(&self) -> &Node {
        &self.service().internals_for_node().node
    }

    /// Rejects senders from outside the cluster. Discovery and join calls skip this check.
    fn check<T>(&self, request: &Request<T>) -> Result<(), Status> {
        Sender::from_request(request).check_member(&self.node().shared_view())
    }
}

pub(super) fn batch_results(
    results: Vec<Result<v1::ProduceResponse, BrokerError>>,
) -> internal::ForwardBatchesResponse {
    let results = results.into_iter().map(|result| internal::ForwardedBatchResult {
        error: result.as_ref().err().map(|error| status::detail(error, &|_| None)),
        response: result.ok(),
    });
    internal::ForwardBatchesResponse { results: results.collect() }
}

/// Converts a result to a response. Errors carry no addresses, which nodes already know.
fn respond<T>(outcome: Result<T, BrokerError>) -> Result<Response<T>, Status> {
    outcome.map(Response::new).map_err(|error| status::status(&error, &|_| None))
}

fn required<T>(field: Option<T>, name: &str) -> Result<T, BrokerError> {
    field.ok_or_else(|| BrokerError::InvalidArgument {
        field: name.to_owned(),
        why: "is missing".to_owned(),
    })
}

/// Registers the methods that only check that their sender is a member, and delegate.
struct MemberMethods<'a> {
    calls: &'a mut Calls,
    service: &'a Arc<NodeService>,
}

impl MemberMethods<'_> {
    fn serve<Req, Resp, F>(
        &mut self,
        method: Method<Req, Resp>,
        handler: fn(Arc<NodeService>, Req) -> F,
    ) where
        Req: Message + Default + 'static,
        Resp: Message + 'static,
        F: Future<Output = Result<Resp, BrokerError>> + Send + 'static,
    {
        let state = (Arc::clone(self.service), handler);
        self.calls.unary(
            method.path,
            &state,
            |(service, handler), request: Request<Req>| async move {
                service.check(&request)?;
                respond(handler(service, request.into_inner()).await)
            },
        );
    }
}

impl NodeService {
    pub(in crate::rpc) fn register_methods(self, calls: &mut Calls) {
        super::forwarded_calls::register_methods(calls, &self.context);
        let service = &Arc::new(self);
        calls.unary(node_methods::get_founding_state().path, service, Self::get_founding_state);
        calls.unary(node_methods::join_cluster().path, service, Self::join_cluster);
        calls.unary(node_methods::propose_metadata().path, service, Self::propose_metadata);
        calls.unary(node_methods::forward_fetch().path, service, Self::forward_fetch);
        calls.unary(
            node_methods::forward_uncommitted_fetch().path,
            service,
            Self::forward_uncommitted_fetch,
        );
        calls.unary(
            node_methods::forward_filtered_fetch().path,
            service,
            Self::forward_filtered_fetch,
        );
        calls.unary(node_methods::read_partitions().path, service, Self::read_partitions);
        calls.unary(
            node_methods::forward_reset_offsets().path,
            service,
            Self::forward_reset_offsets,
        );
        let members = &mut MemberMethods { calls, service };
        Self::register_cluster_methods(members);
        Self::register_partition_methods(members);
        Self::register_group_methods(members);
        Self::register_feature_methods(members);
    }

    fn register_cluster_methods(members: &mut MemberMethods<'_>) {
        members.serve(node_methods::promise_founding(), |this, request| async move {
            this.node().promise_founding(request).await
        });
        members.serve(node_methods::confirm_founding(), |this, request| async move {
            this.node().confirm_founding(request).await
        });
        members.serve(node_methods::fetch_entries(), |this, request| async move {
            let node = this.node().clone();
            run_blocking(&this.service().tasks, "reading entries", move || {
                node.repairs().fetch_entries(&request)
            })
            .await
        });
        members.serve(node_methods::read_compacted(), |this, request| async move {
            let node = this.node().clone();
            let read = move || SegmentTransfers { node: &node }.read_compacted(&request);
            run_blocking(&this.service().tasks, "reading compacted segments", read).await
        });
        members.serve(node_methods::get_partitions(), Self::get_partitions);
        members.serve(node_methods::get_copies(), |this, request| async move {
            Ok(this.node().recovery().get_copies(request.group_id).await)
        });
        members.serve(node_methods::get_recovery_claim(), |this, request| async move {
            let is_claimed = this.node().recovery().has_claim(request.group_id);
            Ok(internal::GetRecoveryClaimResponse { is_claimed })
        });
        members.serve(node_methods::inspect_set_aside(), |this, request| async move {
            SetAsideCopies(this.node()).inspect(request).await
        });
        members.serve(node_methods::recover_group(), |this, request| async move {
            this.node()
                .recovery()
                .recover_here(&request)
                .await
                .map(|()| internal::RecoverGroupResponse {})
        });
        members.serve(node_methods::get_members(), |this, request| async move {
            Ok(this.node().members().led_group_members(&request).await)
        });
        members.serve(node_methods::describe_quorum(), |this, _| async move {
            this.node().members().describe_led_quorum().await
        });
        members.serve(node_methods::transfer_group(), |this, request| async move {
            let chosen =
                this.service().cluster().transfer_here(request.group_id, request.to_node_id).await;
            chosen.map(|to_node_id| internal::TransferGroupResponse { to_node_id })
        });
        members.serve(node_methods::get_statistics(), |this, request| async move {
            Ok(this.service().monitoring().statistics_here(request).await)
        });
    }

    fn register_partition_methods(members: &mut MemberMethods<'_>) {
        members.serve(node_methods::forward_batches(), |this, request| async move {
            let results =
                this.service().produce().produce_bundle_for_node(&this.in_flight, request);
            Ok(batch_results(with_deferred_inputs(results).await))
        });
        members.serve(node_methods::forward_claim_fence(), |this, request| async move {
            this.service().produce().claim_fence_here(&request).await
        });
        members.serve(node_methods::forward_restore(), |this, request| async move {
            this.service().produce().restore_here(&this.in_flight, &request).await
        });
        members.serve(node_methods::resolve_partitions(), |this, request| async move {
            this.service().consume().resolve_partitions_here(&request).await
        });
        members.serve(node_methods::measure_backlogs(), |this, request| async move {
            let backlogs = this.service().partitions().measure_here(request).await?;
            Ok(v1::BacklogServiceMeasureResponse { backlogs })
        });
        members.serve(node_methods::forward_find_epoch(), |this, request| async move {
            this.service().partitions().find_epoch_here(&request).await
        });
        members.serve(node_methods::forward_trim(), |this, request| async move {
            this.service().topics().trim_here(&request).await
        });
        members.serve(node_methods::preview_retention(), |this, request| async move {
            Ok(this.service().topics().preview_retention_here(&request).await)
        });
    }

    fn register_group_methods(members: &mut MemberMethods<'_>) {
        members.serve(node_methods::list_groups(), |this, _| async move {
            this.service().groups().groups_here().await
        });
        members.serve(node_methods::describe_groups(), |this, request| async move {
            this.service().groups().describe_groups_here(&request).await
        });
        members.serve(node_methods::list_pending_offsets(), |this, request| async move {
            this.service().groups().pending_offsets_here(request).await
        });
        members.serve(node_methods::forward_delete_group(), |this, request| async move {
            this.service().groups().delete_group_here(&request.group).await?;
            Ok(v1::GroupServiceDeleteResponse {})
        });
        members.serve(node_methods::forward_commit_offsets(), |this, request| async move {
            this.service().offsets().commit_offsets_here(request).await
        });
        members.serve(node_methods::forward_fetch_offsets(), |this, request| async move {
            this.service().offsets().fetch_offsets_here(&request.group).await
        });
        members.serve(node_methods::forward_transaction_offsets(), |this, request| async move {
            this.service().transactions().commit_transaction_offsets_here(request).await
        });
    }

    fn register_feature_methods(members: &mut MemberMethods<'_>) {
        members.serve(node_methods::call_mirror(), |this, request| async move {
            this.service().mirrors().call_here(request).await
        });
        members.serve(node_methods::call_remote(), |this, request| async move {
            Ok(this.service().remote().call_here(request).await)
        });
        members.serve(node_methods::call_queue(), |this, request| async move {
            this.service().queues().call_queue_here(request).await
        });
        members.serve(node_methods::forward_ask(), |this, request| async move {
            this.service().requests().ask_here(request).await
        });
        members.serve(node_methods::forward_renew(), |this, request| async move {
            this.service().requests().renew_here(&request)
        });
        members.serve(node_methods::call_transaction_coordinator(), |this, request| async move {
            this.service().internals_for_node().transactions.serve_for_node(request).await
        });
        members.serve(node_methods::write_markers(), |this, request| async move {
            this.service().internals_for_node().transactions.write_markers_for_node(request).await
        });
        members.serve(node_methods::call_schedule_coordinator(), |this, request| async move {
            this.service().internals_for_node().schedules.serve(request).await
        });
        members.serve(node_methods::append_relayed(), |this, request| async move {
            this.service().internals_for_node().schedules.relay_sender().append_here(request).await
        });
        members.serve(node_methods::call_schema_registry(), |this, request| async move {
            this.service().internals_for_node().schemas.serve(request).await
        });
    }

    async fn get_founding_state(
        self: Arc<Self>,
        request: Request<internal::GetFoundingStateRequest>,
    ) -> Result<Response<internal::GetFoundingStateResponse>, Status> {
        let certificate_node = Sender::from_request(&request).certificate_node;
        let mut request = request.into_inner();
        // Ignore the member if its claimed id differs from its certificate.
        request.member =
            request.member.filter(|it| check_node(certificate_node, it.node_id).is_ok());
        let mut response = Response::new(self.node().founding_state(&request));
        let (config, view) = (&self.service().config, self.node().shared_view());
        probe::insert_report(response.metadata_mut(), config, &view, self.copy_guard.instance);
        Ok(response)
    }

    async fn join_cluster(
        self: Arc<Self>,
        request: Request<internal::JoinClusterRequest>,
    ) -> Result<Response<internal::JoinClusterResponse>, Status> {
        let sender = Sender::from_request(&request);
        sender.check(&self.node().shared_view().cluster_id)?;
        let certificate_node = sender.certificate_node;
        let join = request.into_inner();
        let requested_id = join.node.as_ref().map_or(0, |node| node.node_id);
        if let Err(why) = check_node(certificate_node, requested_id) {
            let field = "node id".to_owned();
            return respond(Err(BrokerError::InvalidArgument { field, why }));
        }
        if certificate_node.is_none() {
            respond(self.service().cluster().check_plain_join(requested_id))?;
        }
        respond(self.node().members().join_cluster(join).await)
    }

    async fn propose_metadata(
        self: Arc<Self>,
        request: Request<internal::ProposeMetadataRequest>,
    ) -> Result<Response<internal::ProposeMetadataResponse>, Status> {
        let view = self.node().shared_view();
        let sender = Sender::from_request(&request);
        sender.check(&view.cluster_id)?;
        if let Some(removed) = sender.removed(&view) {
            // This is how a removed node learns of its removal and exits.
            let outcome = Some(was_removed(removed));
            return Ok(Response::new(internal::ProposeMetadataResponse { outcome }));
        }
        let outcome = match required(request.into_inner().command, "command") {
            Ok(command) => self.node().propose_command_here(command).await,
            Err(error) => Err(error),
        };
        respond(outcome.map(|outcome| internal::ProposeMetadataResponse { outcome: Some(outcome) }))
    }

    async fn get_partitions(
        self: Arc<Self>,
        request: internal::GetPartitionsRequest,
    ) -> Result<internal::GetPartitionsResponse, BrokerError> {
        let internal::GetPartitionsRequest { group_ids, wants_ends } = request;
        let wanted: HashSet<u64> = group_ids.into_iter().collect();
        let what = if wants_ends { DescribeFor::EndOffsets } else { DescribeFor::Health };
        let partitions = self.service().partitions();
        let led = partitions.led_partitions_here(wanted.iter().copied(), what).await.into_iter();
        let groups = led.map(|(group_id, partition)| {
            let partition = Some(partition);
            internal::GroupState { group_id, partition }
        });
        let groups = groups.collect();
        let quarantined = self.node().repairs().quarantined_replicas().into_iter();
        let quarantined = quarantined
            .filter(|(group, _)| wanted.contains(group))
            .map(|(group_id, replica)| internal::QuarantinedGroup {
                group_id,
                replica: Some(replica),
            })
            .collect();
        Ok(internal::GetPartitionsResponse { groups, quarantined })
    }

    async fn forward_fetch(
        self: Arc<Self>,
        request: Request<v1::FetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        self.fetch(request, Isolation::Committed, "").await
    }

    async fn forward_uncommitted_fetch(
        self: Arc<Self>,
        request: Request<v1::FetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        self.fetch(request, Isolation::Uncommitted, "").await
    }

    async fn forward_filtered_fetch(
        self: Arc<Self>,
        mut request: Request<internal::ForwardFilteredFetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        let filter = std::mem::take(&mut request.get_mut().filter);
        let isolation = if request.get_ref().is_uncommitted {
            Isolation::Uncommitted
        } else {
            Isolation::Committed
        };
        self.fetch(request.map(|it| it.fetch.unwrap_or_default()), isolation, &filter).await
    }

    async fn fetch(
        &self,
        request: Request<v1::FetchRequest>,
        isolation: Isolation,
        filter: &str,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        self.check(&request)?;
        let fetched =
            self.service().consume().fetch_for_node(request.get_ref(), isolation, filter).await;
        let (response, memory) = respond(fetched)?.into_inner();
        Ok(crate::rpc::response_memory::response(response, memory))
    }

    async fn read_partitions(
        self: Arc<Self>,
        request: Request<internal::ReadPartitionsRequest>,
    ) -> Result<Response<internal::ReadPartitionsResponse>, Status> {
        self.check(&request)?;
        let read = self.service().consume().read_partitions_here(request.get_ref()).await;
        let (response, memory) = respond(read)?.into_inner();
        Ok(crate::rpc::response_memory::response(response, memory))
    }

    async fn forward_reset_offsets(
        self: Arc<Self>,
        request: Request<v1::ResetOffsetsRequest>,
    ) -> Result<Response<v1::ResetOffsetsResponse>, Status> {
        self.check(&request)?;
        let reset = self.service().offsets().reset_offsets_here(request.into_inner()).await;
        reset.map(Response::new).map_err(|error| status::call_status(&error, &|_| None))
    }
}
