//! NodeService, on the internal listener only: converts calls from other nodes to calls of
//! [`crate::cluster::Node`].
//!
//! A forwarded call is never forwarded again, so two nodes that each consider the other the leader
//! cannot loop.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_wire::isolation::Isolation;
use highwater_wire::{internal, v1};
use tonic::{Request, Response, Status};

use super::copy_guard::CopyGuard;
use super::sender::{Sender, check_node};
use super::{node_methods, probe};
use crate::cluster::{Node, SetAsideCopies, was_removed};
use crate::error::BrokerError;
use crate::net::InFlight;
use crate::rpc::calls::Calls;
use crate::rpc::listener_context::ListenerContext;
use crate::rpc::status;
use crate::service::{DescribeFor, run_blocking, with_deferred_inputs};

/// NodeService of the internal listener.
pub(in crate::rpc) struct NodeService {
    pub(in crate::rpc) context: ListenerContext,
    /// Limits the publishes in flight that other nodes forward.
    pub(in crate::rpc) in_flight: Arc<InFlight>,
    pub(in crate::rpc) copy_guard: Arc<CopyGuard>,
}

impl NodeService {
    fn node(&self) -> &Node {
        &self.context.service.internals_for_node().node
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

impl NodeService {
    pub(in crate::rpc) fn register_methods(self, calls: &mut Calls) {
        super::forwarded_calls::register_methods(calls, &self.context);
        let service = Arc::new(self);
        calls.unary(node_methods::GET_FOUNDING_STATE, &service, Self::get_founding_state);
        calls.unary(node_methods::PROMISE_FOUNDING, &service, Self::promise_founding);
        calls.unary(node_methods::CONFIRM_FOUNDING, &service, Self::confirm_founding);
        calls.unary(node_methods::JOIN_CLUSTER, &service, Self::join_cluster);
        calls.unary(node_methods::PROPOSE_METADATA, &service, Self::propose_metadata);
        calls.unary(node_methods::FETCH_ENTRIES, &service, Self::fetch_entries);
        calls.unary(node_methods::GET_PARTITIONS, &service, Self::get_partitions);
        calls.unary(node_methods::FORWARD_PRODUCE, &service, Self::forward_produce);
        calls.unary(node_methods::FORWARD_CONDITIONAL_PRODUCE, &service, Self::forward_produce_if);
        calls.unary(node_methods::FORWARD_BATCHES, &service, Self::forward_batches);
        calls.unary(node_methods::FORWARD_CLAIM_FENCE, &service, Self::forward_claim_fence);
        calls.unary(node_methods::FORWARD_FETCH, &service, Self::forward_fetch);
        calls.unary(
            node_methods::FORWARD_UNCOMMITTED_FETCH,
            &service,
            Self::forward_uncommitted_fetch,
        );
        calls.unary(node_methods::FORWARD_FILTERED_FETCH, &service, Self::forward_filtered_fetch);
        calls.unary(node_methods::RESOLVE_PARTITIONS, &service, Self::resolve_partitions);
        calls.unary(node_methods::READ_PARTITIONS, &service, Self::read_partitions);
        calls.unary(node_methods::CALL_MIRROR, &service, Self::call_mirror);
        calls.unary(node_methods::CALL_REMOTE, &service, Self::call_remote);
        calls.unary(node_methods::CALL_QUEUE, &service, Self::call_queue);
        calls.unary(node_methods::MEASURE_BACKLOGS, &service, Self::measure_backlogs);
        calls.unary(node_methods::LIST_PENDING_OFFSETS, &service, Self::list_pending_offsets);
        calls.unary(node_methods::FORWARD_FIND_EPOCH, &service, Self::forward_find_epoch);
        calls.unary(node_methods::FORWARD_TRIM, &service, Self::forward_trim);
        calls.unary(node_methods::FORWARD_RESTORE, &service, Self::forward_restore);
        calls.unary(node_methods::FORWARD_RENEW, &service, Self::forward_renew);
        calls.unary(node_methods::READ_COMPACTED, &service, Self::read_compacted);
        calls.unary(node_methods::TRANSFER_GROUP, &service, Self::transfer_group);
        calls.unary(node_methods::GET_COPIES, &service, Self::get_copies);
        calls.unary(node_methods::INSPECT_SET_ASIDE, &service, Self::inspect_set_aside);
        calls.unary(node_methods::RECOVER_GROUP, &service, Self::recover_group);
        calls.unary(node_methods::GET_MEMBERS, &service, Self::get_members);
        calls.unary(node_methods::DESCRIBE_QUORUM, &service, Self::describe_quorum);
        calls.unary(node_methods::LIST_GROUPS, &service, Self::list_groups);
        calls.unary(node_methods::DESCRIBE_GROUPS, &service, Self::describe_groups);
        calls.unary(node_methods::PREVIEW_RETENTION, &service, Self::preview_retention);
        calls.unary(node_methods::GET_STATISTICS, &service, Self::get_statistics);
        calls.unary(node_methods::CALL_TRANSACTION_COORDINATOR, &service, Self::call_coordinator);
        calls.unary(node_methods::WRITE_MARKERS, &service, Self::write_markers);
        calls.unary(node_methods::CALL_SCHEDULE_COORDINATOR, &service, Self::call_schedules);
        calls.unary(node_methods::CALL_SCHEMA_REGISTRY, &service, Self::call_schemas);
        calls.unary(node_methods::APPEND_RELAYED, &service, Self::append_relayed);
        calls.unary(node_methods::FORWARD_DELETE_GROUP, &service, Self::forward_delete_group);
        calls.unary(node_methods::FORWARD_RESET_OFFSETS, &service, Self::forward_reset_offsets);
        calls.unary(node_methods::FORWARD_COMMIT_OFFSETS, &service, Self::forward_commit_offsets);
        calls.unary(
            node_methods::FORWARD_TRANSACTION_OFFSETS,
            &service,
            Self::forward_transaction_offsets,
        );
        calls.unary(node_methods::FORWARD_FETCH_OFFSETS, &service, Self::forward_fetch_offsets);
        calls.unary(node_methods::FORWARD_ASK, &service, Self::forward_ask);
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
        let stage = self.context.service.config.tls_stage();
        let view = self.node().shared_view();
        probe::insert_report(response.metadata_mut(), stage, &view, self.copy_guard.instance);
        Ok(response)
    }

    async fn promise_founding(
        self: Arc<Self>,
        request: Request<internal::PromiseFoundingRequest>,
    ) -> Result<Response<internal::PromiseFoundingResponse>, Status> {
        self.check(&request)?;
        let promised = self.node().promise_founding(request.into_inner()).await;
        respond(promised.map(|()| internal::PromiseFoundingResponse {}))
    }

    async fn confirm_founding(
        self: Arc<Self>,
        request: Request<internal::ConfirmFoundingRequest>,
    ) -> Result<Response<internal::ConfirmFoundingResponse>, Status> {
        self.check(&request)?;
        let confirmed = self.node().confirm_founding(request.into_inner()).await;
        respond(confirmed.map(|()| internal::ConfirmFoundingResponse {}))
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
        respond(self.node().join_cluster(join).await)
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

    async fn fetch_entries(
        self: Arc<Self>,
        request: Request<internal::FetchEntriesRequest>,
    ) -> Result<Response<internal::FetchEntriesResponse>, Status> {
        self.check(&request)?;
        let node = self.node().clone();
        let fetch = move || node.fetch_entries(request.get_ref());
        respond(run_blocking(&self.context.service.tasks, "reading entries", fetch).await)
    }

    async fn read_compacted(
        self: Arc<Self>,
        request: Request<internal::ReadCompactedRequest>,
    ) -> Result<Response<internal::ReadCompactedResponse>, Status> {
        self.check(&request)?;
        let node = self.node().clone();
        let read = move || node.read_compacted(request.get_ref());
        respond(run_blocking(&self.context.service.tasks, "reading compacted segments", read).await)
    }

    async fn get_partitions(
        self: Arc<Self>,
        request: Request<internal::GetPartitionsRequest>,
    ) -> Result<Response<internal::GetPartitionsResponse>, Status> {
        self.check(&request)?;
        let internal::GetPartitionsRequest { group_ids, wants_ends } = request.into_inner();
        let wanted: HashSet<u64> = group_ids.into_iter().collect();
        let what = if wants_ends { DescribeFor::EndOffsets } else { DescribeFor::Health };
        let partitions = self.context.service.partitions();
        let led = partitions.led_partitions_here(wanted.iter().copied(), what).await.into_iter();
        let groups = led.map(|(group_id, partition)| {
            let partition = Some(partition);
            internal::GroupState { group_id, partition }
        });
        let groups = groups.collect();
        let quarantined = self.node().quarantined_replicas().into_iter();
        let quarantined = quarantined
            .filter(|(group, _)| wanted.contains(group))
            .map(|(group_id, replica)| internal::QuarantinedGroup {
                group_id,
                replica: Some(replica),
            })
            .collect();
        Ok(Response::new(internal::GetPartitionsResponse { groups, quarantined }))
    }

    async fn get_copies(
        self: Arc<Self>,
        request: Request<internal::GetCopiesRequest>,
    ) -> Result<Response<internal::GetCopiesResponse>, Status> {
        self.check(&request)?;
        Ok(Response::new(self.node().get_copies(request.get_ref().group_id).await))
    }

    async fn inspect_set_aside(
        self: Arc<Self>,
        request: Request<internal::InspectSetAsideRequest>,
    ) -> Result<Response<internal::InspectSetAsideResponse>, Status> {
        self.check(&request)?;
        respond(SetAsideCopies(self.node()).inspect(request.into_inner()).await)
    }

    async fn recover_group(
        self: Arc<Self>,
        request: Request<internal::RecoverGroupRequest>,
    ) -> Result<Response<internal::RecoverGroupResponse>, Status> {
        self.check(&request)?;
        let recovered = self.node().recover_here(request.get_ref()).await;
        respond(recovered.map(|()| internal::RecoverGroupResponse {}))
    }

    async fn get_members(
        self: Arc<Self>,
        request: Request<internal::GetMembersRequest>,
    ) -> Result<Response<internal::GetMembersResponse>, Status> {
        self.check(&request)?;
        Ok(Response::new(self.node().led_group_members(request.get_ref()).await))
    }

    async fn forward_produce(
        self: Arc<Self>,
        request: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        self.check(&request)?;
        respond(
            self.context
                .service
                .produce()
                .produce_for_node(&self.in_flight, request.into_inner())
                .await,
        )
    }

    async fn forward_produce_if(
        self: Arc<Self>,
        request: Request<v1::ConditionalProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        self.check(&request)?;
        respond(
            self.context
                .service
                .produce()
                .produce_if_for_node(&self.in_flight, request.into_inner())
                .await,
        )
    }

    async fn forward_batches(
        self: Arc<Self>,
        request: Request<internal::ForwardBatchesRequest>,
    ) -> Result<Response<internal::ForwardBatchesResponse>, Status> {
        self.check(&request)?;
        let produce = self.context.service.produce();
        let results = produce.produce_bundle_for_node(&self.in_flight, request.into_inner());
        Ok(Response::new(batch_results(with_deferred_inputs(results).await)))
    }

    async fn forward_claim_fence(
        self: Arc<Self>,
        request: Request<v1::ClaimFenceRequest>,
    ) -> Result<Response<v1::ClaimFenceResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.produce().claim_fence_here(request.get_ref()).await)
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
        let (response, memory) = respond(
            self.context
                .service
                .consume()
                .fetch_for_node(request.get_ref(), isolation, filter)
                .await,
        )?
        .into_inner();
        Ok(crate::rpc::response_memory::response(response, memory))
    }

    async fn resolve_partitions(
        self: Arc<Self>,
        request: Request<internal::ResolvePartitionsRequest>,
    ) -> Result<Response<internal::ResolvePartitionsResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.consume().resolve_partitions_here(request.get_ref()).await)
    }

    async fn read_partitions(
        self: Arc<Self>,
        request: Request<internal::ReadPartitionsRequest>,
    ) -> Result<Response<internal::ReadPartitionsResponse>, Status> {
        self.check(&request)?;
        let read = self.context.service.consume().read_partitions_here(request.get_ref()).await;
        let (response, memory) = respond(read)?.into_inner();
        Ok(crate::rpc::response_memory::response(response, memory))
    }

    async fn call_mirror(
        self: Arc<Self>,
        request: Request<internal::CallMirrorRequest>,
    ) -> Result<Response<internal::CallMirrorResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.mirrors().call_here(request.into_inner()).await)
    }

    async fn call_remote(
        self: Arc<Self>,
        request: Request<internal::CallRemoteRequest>,
    ) -> Result<Response<internal::CallRemoteResponse>, Status> {
        self.check(&request)?;
        Ok(Response::new(self.context.service.remote().call_here(request.into_inner()).await))
    }

    async fn call_queue(
        self: Arc<Self>,
        request: Request<internal::CallQueueRequest>,
    ) -> Result<Response<internal::CallQueueResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.queues().call_queue_here(request.into_inner()).await)
    }

    async fn measure_backlogs(
        self: Arc<Self>,
        request: Request<internal::MeasureBacklogsRequest>,
    ) -> Result<Response<v1::BacklogServiceMeasureResponse>, Status> {
        self.check(&request)?;
        let backlogs = self.context.service.partitions().measure_here(request.into_inner()).await;
        respond(backlogs.map(|backlogs| v1::BacklogServiceMeasureResponse { backlogs }))
    }

    async fn list_pending_offsets(
        self: Arc<Self>,
        request: Request<v1::ListPendingOffsetsRequest>,
    ) -> Result<Response<v1::ListPendingOffsetsResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.groups().pending_offsets_here(request.into_inner()).await)
    }

    async fn forward_commit_offsets(
        self: Arc<Self>,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.offsets().commit_offsets_here(request.into_inner()).await)
    }

    async fn forward_transaction_offsets(
        self: Arc<Self>,
        request: Request<internal::ForwardTransactionOffsetsRequest>,
    ) -> Result<Response<internal::ForwardTransactionOffsetsResponse>, Status> {
        self.check(&request)?;
        respond(
            self.context
                .service
                .transactions()
                .commit_transaction_offsets_here(request.into_inner())
                .await,
        )
    }

    async fn forward_fetch_offsets(
        self: Arc<Self>,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.offsets().fetch_offsets_here(&request.get_ref().group).await)
    }

    async fn forward_ask(
        self: Arc<Self>,
        request: Request<internal::ForwardAskRequest>,
    ) -> Result<Response<v1::AskResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.requests().ask_here(request.into_inner()).await)
    }

    async fn forward_find_epoch(
        self: Arc<Self>,
        request: Request<v1::FindEpochRequest>,
    ) -> Result<Response<v1::FindEpochResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.partitions().find_epoch_here(request.get_ref()).await)
    }

    async fn forward_trim(
        self: Arc<Self>,
        request: Request<v1::TopicServiceTrimRequest>,
    ) -> Result<Response<v1::TopicServiceTrimResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.topics().trim_here(request.get_ref()).await)
    }

    async fn forward_restore(
        self: Arc<Self>,
        request: Request<v1::TopicServiceRestoreRequest>,
    ) -> Result<Response<v1::TopicServiceRestoreResponse>, Status> {
        self.check(&request)?;
        respond(
            self.context.service.produce().restore_here(&self.in_flight, request.get_ref()).await,
        )
    }

    async fn forward_renew(
        self: Arc<Self>,
        request: Request<v1::RegistryServiceRenewRequest>,
    ) -> Result<Response<v1::RegistryServiceRenewResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.requests().renew_here(request.get_ref()))
    }

    async fn transfer_group(
        self: Arc<Self>,
        request: Request<internal::TransferGroupRequest>,
    ) -> Result<Response<internal::TransferGroupResponse>, Status> {
        self.check(&request)?;
        let internal::TransferGroupRequest { group_id, to_node_id } = request.into_inner();
        let chosen = self.context.service.cluster().transfer_here(group_id, to_node_id).await;
        respond(chosen.map(|to_node_id| internal::TransferGroupResponse { to_node_id }))
    }

    async fn describe_quorum(
        self: Arc<Self>,
        request: Request<internal::DescribeQuorumRequest>,
    ) -> Result<Response<internal::DescribeQuorumResponse>, Status> {
        self.check(&request)?;
        respond(self.node().describe_led_quorum().await)
    }

    async fn list_groups(
        self: Arc<Self>,
        request: Request<v1::GroupServiceListRequest>,
    ) -> Result<Response<v1::GroupServiceListResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.groups().groups_here().await)
    }

    async fn describe_groups(
        self: Arc<Self>,
        request: Request<internal::DescribeGroupsRequest>,
    ) -> Result<Response<internal::DescribeGroupsResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.groups().describe_groups_here(request.get_ref()).await)
    }

    async fn preview_retention(
        self: Arc<Self>,
        request: Request<internal::PreviewRetentionRequest>,
    ) -> Result<Response<internal::PreviewRetentionResponse>, Status> {
        self.check(&request)?;
        Ok(Response::new(
            self.context.service.topics().preview_retention_here(request.get_ref()).await,
        ))
    }

    async fn get_statistics(
        self: Arc<Self>,
        request: Request<internal::GetStatisticsRequest>,
    ) -> Result<Response<internal::GetStatisticsResponse>, Status> {
        self.check(&request)?;
        let monitoring = self.context.service.monitoring();
        Ok(Response::new(monitoring.statistics_here(request.into_inner()).await))
    }

    async fn call_coordinator(
        self: Arc<Self>,
        request: Request<internal::CallTransactionCoordinatorRequest>,
    ) -> Result<Response<internal::CallTransactionCoordinatorResponse>, Status> {
        self.check(&request)?;
        let transactions = &self.context.service.internals_for_node().transactions;
        respond(transactions.serve_for_node(request.into_inner()).await)
    }

    async fn write_markers(
        self: Arc<Self>,
        request: Request<internal::WriteMarkersRequest>,
    ) -> Result<Response<internal::WriteMarkersResponse>, Status> {
        self.check(&request)?;
        let transactions = &self.context.service.internals_for_node().transactions;
        respond(transactions.write_markers_for_node(request.into_inner()).await)
    }

    async fn call_schedules(
        self: Arc<Self>,
        request: Request<internal::CallScheduleCoordinatorRequest>,
    ) -> Result<Response<internal::CallScheduleCoordinatorResponse>, Status> {
        self.check(&request)?;
        respond(
            self.context.service.internals_for_node().schedules.serve(request.into_inner()).await,
        )
    }

    async fn call_schemas(
        self: Arc<Self>,
        request: Request<internal::CallSchemaRegistryRequest>,
    ) -> Result<Response<internal::CallSchemaRegistryResponse>, Status> {
        self.check(&request)?;
        respond(self.context.service.internals_for_node().schemas.serve(request.into_inner()).await)
    }

    async fn append_relayed(
        self: Arc<Self>,
        request: Request<internal::AppendRelayedRequest>,
    ) -> Result<Response<internal::AppendRelayedResponse>, Status> {
        self.check(&request)?;
        let sender = self.context.service.internals_for_node().schedules.relay_sender();
        respond(sender.append_here(request.into_inner()).await)
    }

    async fn forward_delete_group(
        self: Arc<Self>,
        request: Request<v1::GroupServiceDeleteRequest>,
    ) -> Result<Response<v1::GroupServiceDeleteResponse>, Status> {
        self.check(&request)?;
        let deleted =
            self.context.service.groups().delete_group_here(&request.get_ref().group).await;
        respond(deleted.map(|()| v1::GroupServiceDeleteResponse {}))
    }

    async fn forward_reset_offsets(
        self: Arc<Self>,
        request: Request<v1::ResetOffsetsRequest>,
    ) -> Result<Response<v1::ResetOffsetsResponse>, Status> {
        self.check(&request)?;
        let reset = self.context.service.offsets().reset_offsets_here(request.into_inner()).await;
        reset.map(Response::new).map_err(|error| status::call_status(&error, &|_| None))
    }
}
