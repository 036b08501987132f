//! The table of unary calls between nodes, from which the trait, its gRPC client and the method
//! paths are generated.

/// Passes the table to the macro `$generate`.
///
/// A row has a call's signature, its gRPC method, the client's function that sends it, and optionally
/// how long the request lets the other node wait. The last two are resolved in the client.
#[macro_export]
macro_rules! with_peer_calls {
    ($generate:ident) => {
        $generate! {
            get_founding_state(internal::GetFoundingStateRequest)
                -> internal::GetFoundingStateResponse
                = "NodeService/GetFoundingState", call_any_peer;
            promise_founding(internal::PromiseFoundingRequest) -> ()
                = "NodeService/PromiseFounding", call;
            confirm_founding(internal::ConfirmFoundingRequest) -> ()
                = "NodeService/ConfirmFounding", call;
            join_cluster(internal::JoinClusterRequest) -> internal::JoinClusterResponse
                = "NodeService/JoinCluster", call;
            propose_metadata(internal::ProposeMetadataRequest) -> internal::ProposeMetadataResponse
                = "NodeService/ProposeMetadata", call_leader;
            fetch_entries(internal::FetchEntriesRequest) -> internal::FetchEntriesResponse
                = "NodeService/FetchEntries", call;
            read_compacted(internal::ReadCompactedRequest) -> internal::ReadCompactedResponse
                = "NodeService/ReadCompacted", call;
            get_partitions(internal::GetPartitionsRequest) -> internal::GetPartitionsResponse
                = "NodeService/GetPartitions", call;
            get_copies(internal::GetCopiesRequest) -> internal::GetCopiesResponse
                = "NodeService/GetCopies", call, |_| RECOVERY_MAX;
            recover_group(internal::RecoverGroupRequest) -> internal::RecoverGroupResponse
                = "NodeService/RecoverGroup", call, |_| RECOVERY_MAX;
            get_members(internal::GetMembersRequest) -> internal::GetMembersResponse
                = "NodeService/GetMembers", call;
            transfer_group(internal::TransferGroupRequest) -> internal::TransferGroupResponse
                = "NodeService/TransferGroup", call;
            forward_commit_offsets(v1::CommitOffsetsRequest) -> v1::CommitOffsetsResponse
                = "NodeService/ForwardCommitOffsets", call_leader;
            forward_fetch_offsets(v1::FetchOffsetsRequest) -> v1::FetchOffsetsResponse
                = "NodeService/ForwardFetchOffsets", call;
            forward_ask(internal::ForwardAskRequest) -> v1::AskResponse
                = "NodeService/ForwardAsk", call_responder,
                |request| millis(request.question.as_ref().map_or(0, |it| it.timeout_ms));
            forward_fetch(v1::FetchRequest) -> v1::FetchResponse
                = "NodeService/ForwardFetch", call_leader, |request| millis(request.wait_ms_max);
            forward_trim(v1::TopicServiceTrimRequest) -> v1::TopicServiceTrimResponse
                = "NodeService/ForwardTrim", call_leader;
            forward_restore(v1::TopicServiceRestoreRequest) -> v1::TopicServiceRestoreResponse
                = "NodeService/ForwardRestore", call_leader, |_| millis(TIMEOUT_MS_DEFAULT);
            forward_renew(v1::RegistryServiceRenewRequest) -> v1::RegistryServiceRenewResponse
                = "NodeService/ForwardRenew", call;
            list_groups(v1::GroupServiceListRequest) -> v1::GroupServiceListResponse
                = "NodeService/ListGroups", call;
            describe_groups(internal::DescribeGroupsRequest) -> internal::DescribeGroupsResponse
                = "NodeService/DescribeGroups", call;
            forward_reset_offsets(v1::ResetOffsetsRequest) -> v1::ResetOffsetsResponse
                = "NodeService/ForwardResetOffsets", call_leader;
            inspect_set_aside(internal::InspectSetAsideRequest) -> internal::InspectSetAsideResponse
                = "NodeService/InspectSetAside", call, |_| RECOVERY_MAX;
            get_recovery_claim(internal::GetRecoveryClaimRequest)
                -> internal::GetRecoveryClaimResponse
                = "NodeService/GetRecoveryClaim", call;
            describe_quorum(internal::DescribeQuorumRequest) -> internal::DescribeQuorumResponse
                = "NodeService/DescribeQuorum", call;
            forward_transaction_offsets(internal::ForwardTransactionOffsetsRequest)
                -> internal::ForwardTransactionOffsetsResponse
                = "NodeService/ForwardTransactionOffsets", call;
            forward_uncommitted_fetch(v1::FetchRequest) -> v1::FetchResponse
                = "NodeService/ForwardUncommittedFetch", call_leader,
                |request| millis(request.wait_ms_max);
            forward_filtered_fetch(internal::ForwardFilteredFetchRequest) -> v1::FetchResponse
                = "FilterService/ForwardFetch", call_leader,
                |request| millis(request.fetch.as_ref().map_or(0, |it| it.wait_ms_max));
            resolve_partitions(internal::ResolvePartitionsRequest)
                -> internal::ResolvePartitionsResponse
                = "CursorNodeService/ResolvePartitions", call;
            read_partitions(internal::ReadPartitionsRequest) -> internal::ReadPartitionsResponse
                = "CursorNodeService/ReadPartitions", call,
                |request| millis(request.wait_ms_max);
            call_mirror(internal::CallMirrorRequest) -> internal::CallMirrorResponse
                = "MirrorNodeService/Call", call_leader, |request| millis(request.wait_ms);
            call_remote(internal::CallRemoteRequest) -> internal::CallRemoteResponse
                = "RemoteNodeService/Call", call,
                |request| if request.check { REMOTE_CHECK_MAX } else { millis(request.wait_ms) };
            forward_call(internal::ForwardedRequest) -> internal::ForwardedResponse
                = "ForwardingService/Call", call_leader, forwarded_call_wait;
            call_queue(internal::CallQueueRequest) -> internal::CallQueueResponse
                = "NodeService/CallQueue", call_leader, |_| QUEUE_WAIT_MAX;
            measure_backlogs(internal::MeasureBacklogsRequest) -> v1::BacklogServiceMeasureResponse
                = "NodeService/MeasureBacklogs", call;
            list_pending_offsets(v1::ListPendingOffsetsRequest) -> v1::ListPendingOffsetsResponse
                = "NodeService/ListPendingOffsets", call;
            forward_find_epoch(v1::FindEpochRequest) -> v1::FindEpochResponse
                = "NodeService/ForwardFindEpoch", call_leader;
            forward_batches(internal::ForwardBatchesRequest) -> internal::ForwardBatchesResponse
                = "ProduceNodeService/ForwardBatches", call_on_link,
                |request| produce_timeout(request.requests.first().map_or(0, |it| it.timeout_ms));
            forward_claim_fence(v1::ClaimFenceRequest) -> v1::ClaimFenceResponse
                = "NodeService/ForwardClaimFence", call_leader, |_| produce_timeout(0);
            preview_retention(internal::PreviewRetentionRequest)
                -> internal::PreviewRetentionResponse
                = "NodeService/PreviewRetention", call;
            get_statistics(internal::GetStatisticsRequest) -> internal::GetStatisticsResponse
                = "NodeService/GetStatistics", call;
            call_transaction_coordinator(internal::CallTransactionCoordinatorRequest)
                -> internal::CallTransactionCoordinatorResponse
                = "NodeService/CallTransactionCoordinator", call;
            write_markers(internal::WriteMarkersRequest) -> internal::WriteMarkersResponse
                = "NodeService/WriteMarkers", call;
            call_schedule_coordinator(internal::CallScheduleCoordinatorRequest)
                -> internal::CallScheduleCoordinatorResponse
                = "NodeService/CallScheduleCoordinator", call;
            call_schema_registry(internal::CallSchemaRegistryRequest)
                -> internal::CallSchemaRegistryResponse
                = "NodeService/CallSchemaRegistry", call;
            append_relayed(internal::AppendRelayedRequest) -> internal::AppendRelayedResponse
                = "NodeService/AppendRelayed", call;
            forward_delete_group(v1::GroupServiceDeleteRequest) -> v1::GroupServiceDeleteResponse
                = "NodeService/ForwardDeleteGroup", call_leader;
        }
    };
}
