//! Transport-independent traits for traffic between nodes, which `rpc` implements and tests
//! replace.

use async_trait::async_trait;
use highwater_wire::{internal, v1};

use super::NodeId;
use crate::error::BrokerError;

/// Who a node is, and what it knows of its cluster's members, fences and deletions.
pub(crate) type PeerState = internal::GetFoundingStateResponse;

/// A call to another node that failed.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The node is unreachable or did not respond in time.
    #[error("{address} cannot be reached: {why}")]
    Unreachable {
        /// The node's address.
        address: String,
        /// The transport's error.
        why: String,
    },
    /// The node returned an error; `reason` is as in [`BrokerError::reason`].
    #[error("{address} refused: {message} ({reason})")]
    Refused {
        /// The node's address.
        address: String,
        /// The machine-readable reason code.
        reason: String,
        /// The human-readable message.
        message: String,
        /// Details that accompany the reason.
        metadata: std::collections::BTreeMap<String, String>,
    },
}

impl PeerError {
    /// Returns the error for a method that the node lacks.
    #[doc(hidden)]
    pub fn unimplemented(address: &str) -> Self {
        Self::Refused {
            address: address.to_owned(),
            reason: "UNIMPLEMENTED".to_owned(),
            message: "the node runs an older version".to_owned(),
            metadata: std::collections::BTreeMap::new(),
        }
    }
}

/// Unary calls to another node's internal address. Every call has a deadline of its own (a few
/// seconds).
#[async_trait]
pub trait PeerCalls: Send + Sync + 'static {
    /// NodeService.GetFoundingState.
    async fn get_founding_state(
        &self,
        address: &str,
        request: internal::GetFoundingStateRequest,
    ) -> Result<internal::GetFoundingStateResponse, PeerError>;
    /// NodeService.PromiseFounding.
    async fn promise_founding(
        &self,
        address: &str,
        request: internal::PromiseFoundingRequest,
    ) -> Result<(), PeerError>;
    /// NodeService.ConfirmFounding.
    async fn confirm_founding(
        &self,
        address: &str,
        request: internal::ConfirmFoundingRequest,
    ) -> Result<(), PeerError>;
    /// NodeService.JoinCluster.
    async fn join_cluster(
        &self,
        address: &str,
        request: internal::JoinClusterRequest,
    ) -> Result<internal::JoinClusterResponse, PeerError>;
    /// NodeService.ProposeMetadata.
    async fn propose_metadata(
        &self,
        address: &str,
        request: internal::ProposeMetadataRequest,
    ) -> Result<internal::ProposeMetadataResponse, PeerError>;
    /// NodeService.FetchEntries.
    async fn fetch_entries(
        &self,
        address: &str,
        request: internal::FetchEntriesRequest,
    ) -> Result<internal::FetchEntriesResponse, PeerError>;
    /// NodeService.ReadCompacted.
    async fn read_compacted(
        &self,
        address: &str,
        request: internal::ReadCompactedRequest,
    ) -> Result<internal::ReadCompactedResponse, PeerError>;
    /// NodeService.GetPartitions.
    async fn get_partitions(
        &self,
        address: &str,
        request: internal::GetPartitionsRequest,
    ) -> Result<internal::GetPartitionsResponse, PeerError>;
    /// NodeService.GetCopies.
    async fn get_copies(
        &self,
        address: &str,
        request: internal::GetCopiesRequest,
    ) -> Result<internal::GetCopiesResponse, PeerError>;
    /// NodeService.InspectSetAside. By default it fails, as it does on an older node.
    async fn inspect_set_aside(
        &self,
        address: &str,
        _request: internal::InspectSetAsideRequest,
    ) -> Result<internal::InspectSetAsideResponse, PeerError> {
        let why = "InspectSetAside is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.RecoverGroup.
    async fn recover_group(
        &self,
        address: &str,
        request: internal::RecoverGroupRequest,
    ) -> Result<internal::RecoverGroupResponse, PeerError>;
    /// NodeService.GetMembers.
    async fn get_members(
        &self,
        address: &str,
        request: internal::GetMembersRequest,
    ) -> Result<internal::GetMembersResponse, PeerError>;
    /// NodeService.DescribeQuorum. By default it fails, as it does on an older node.
    async fn describe_quorum(
        &self,
        address: &str,
        _request: internal::DescribeQuorumRequest,
    ) -> Result<internal::DescribeQuorumResponse, PeerError> {
        let why = "DescribeQuorum is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.TransferGroup.
    async fn transfer_group(
        &self,
        address: &str,
        request: internal::TransferGroupRequest,
    ) -> Result<internal::TransferGroupResponse, PeerError>;
    /// NodeService.ForwardProduce.
    async fn forward_produce(
        &self,
        address: &str,
        request: v1::ProduceRequest,
    ) -> Result<v1::ProduceResponse, PeerError>;
    /// NodeService.ForwardCommitOffsets.
    async fn forward_commit_offsets(
        &self,
        address: &str,
        request: v1::CommitOffsetsRequest,
    ) -> Result<v1::CommitOffsetsResponse, PeerError>;
    /// NodeService.ForwardTransactionOffsets. By default it fails, as it does on an older node.
    async fn forward_transaction_offsets(
        &self,
        address: &str,
        _request: internal::ForwardTransactionOffsetsRequest,
    ) -> Result<internal::ForwardTransactionOffsetsResponse, PeerError> {
        let why = "ForwardTransactionOffsets is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.ForwardFetchOffsets.
    async fn forward_fetch_offsets(
        &self,
        address: &str,
        request: v1::FetchOffsetsRequest,
    ) -> Result<v1::FetchOffsetsResponse, PeerError>;
    /// NodeService.ForwardAsk. The deadline is the requester's timeout plus the usual call timeout.
    async fn forward_ask(
        &self,
        address: &str,
        request: internal::ForwardAskRequest,
    ) -> Result<v1::AskResponse, PeerError>;
    /// NodeService.ForwardFetch. The deadline is the request's wait time plus the usual call
    /// timeout.
    async fn forward_fetch(
        &self,
        address: &str,
        request: v1::FetchRequest,
    ) -> Result<v1::FetchResponse, PeerError>;
    /// NodeService.ForwardUncommittedFetch. By default it fails, as it does on an older node.
    async fn forward_uncommitted_fetch(
        &self,
        address: &str,
        _request: v1::FetchRequest,
    ) -> Result<v1::FetchResponse, PeerError> {
        let why = "ForwardUncommittedFetch is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// FilterService.ForwardFetch. By default it fails, as it does on an older node.
    async fn forward_filtered_fetch(
        &self,
        address: &str,
        _request: internal::ForwardFilteredFetchRequest,
    ) -> Result<v1::FetchResponse, PeerError> {
        let why = "FilterService is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// CursorNodeService.ResolvePartitions. An older node refuses it with `UNIMPLEMENTED`, and so
    /// does the default implementation.
    async fn resolve_partitions(
        &self,
        address: &str,
        _request: internal::ResolvePartitionsRequest,
    ) -> Result<internal::ResolvePartitionsResponse, PeerError> {
        Err(PeerError::unimplemented(address))
    }
    /// CursorNodeService.ReadPartitions. An older node refuses it with `UNIMPLEMENTED`, and so
    /// does the default implementation.
    async fn read_partitions(
        &self,
        address: &str,
        _request: internal::ReadPartitionsRequest,
    ) -> Result<internal::ReadPartitionsResponse, PeerError> {
        Err(PeerError::unimplemented(address))
    }
    /// MirrorNodeService.Call. By default it fails, as it does on an older node.
    async fn call_mirror(
        &self,
        address: &str,
        _request: internal::CallMirrorRequest,
    ) -> Result<internal::CallMirrorResponse, PeerError> {
        let why = "MirrorNodeService is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// RemoteNodeService.Call. By default it fails, as it does on an older node.
    async fn call_remote(
        &self,
        address: &str,
        _request: internal::CallRemoteRequest,
    ) -> Result<internal::CallRemoteResponse, PeerError> {
        let why = "RemoteNodeService is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// ForwardingService.Call. By default it fails, as it does on an older node.
    async fn forward_call(
        &self,
        address: &str,
        _request: internal::ForwardedRequest,
    ) -> Result<internal::ForwardedResponse, PeerError> {
        let why = "ForwardingService is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.CallQueue. By default it fails, as it does on an older node.
    async fn call_queue(
        &self,
        address: &str,
        _request: internal::CallQueueRequest,
    ) -> Result<internal::CallQueueResponse, PeerError> {
        let why = "CallQueue is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.MeasureBacklogs. By default it fails, as it does on an older node.
    async fn measure_backlogs(
        &self,
        address: &str,
        _request: internal::MeasureBacklogsRequest,
    ) -> Result<v1::BacklogServiceMeasureResponse, PeerError> {
        let why = "MeasureBacklogs is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.ListPendingOffsets. By default it fails, as it does on an older node.
    async fn list_pending_offsets(
        &self,
        address: &str,
        _request: v1::ListPendingOffsetsRequest,
    ) -> Result<v1::ListPendingOffsetsResponse, PeerError> {
        let why = "ListPendingOffsets is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.ForwardFindEpoch. The default implementation, for transports that predate this
    /// call, fails.
    async fn forward_find_epoch(
        &self,
        address: &str,
        _request: v1::FindEpochRequest,
    ) -> Result<v1::FindEpochResponse, PeerError> {
        let why = "this transport cannot forward FindEpoch".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.ForwardConditionalProduce. By default it fails, as it does on an older node.
    async fn forward_conditional_produce(
        &self,
        address: &str,
        _request: v1::ConditionalProduceRequest,
    ) -> Result<v1::ProduceResponse, PeerError> {
        let why = "ForwardConditionalProduce is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// ProduceNodeService.ForwardBatches. By default it fails, as it does on an older node.
    async fn forward_batches(
        &self,
        address: &str,
        _request: internal::ForwardBatchesRequest,
    ) -> Result<internal::ForwardBatchesResponse, PeerError> {
        let why = "ForwardBatches is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.ForwardClaimFence. By default it fails, as it does on an older node.
    async fn forward_claim_fence(
        &self,
        address: &str,
        _request: v1::ClaimFenceRequest,
    ) -> Result<v1::ClaimFenceResponse, PeerError> {
        let why = "ForwardClaimFence is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.ForwardTrim.
    async fn forward_trim(
        &self,
        address: &str,
        request: v1::TopicServiceTrimRequest,
    ) -> Result<v1::TopicServiceTrimResponse, PeerError>;
    /// NodeService.ForwardRestore. Waits until the records are durable.
    async fn forward_restore(
        &self,
        address: &str,
        request: v1::TopicServiceRestoreRequest,
    ) -> Result<v1::TopicServiceRestoreResponse, PeerError>;
    /// NodeService.ForwardRenew.
    async fn forward_renew(
        &self,
        address: &str,
        request: v1::RegistryServiceRenewRequest,
    ) -> Result<v1::RegistryServiceRenewResponse, PeerError>;
    /// NodeService.ListGroups.
    async fn list_groups(
        &self,
        address: &str,
        request: v1::GroupServiceListRequest,
    ) -> Result<v1::GroupServiceListResponse, PeerError>;
    /// NodeService.DescribeGroups.
    async fn describe_groups(
        &self,
        address: &str,
        request: internal::DescribeGroupsRequest,
    ) -> Result<internal::DescribeGroupsResponse, PeerError>;
    /// NodeService.PreviewRetention. By default it fails, as it does on an older node.
    async fn preview_retention(
        &self,
        address: &str,
        _request: internal::PreviewRetentionRequest,
    ) -> Result<internal::PreviewRetentionResponse, PeerError> {
        let why = "PreviewRetention is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.GetStatistics. By default it fails, as it does on an older node.
    async fn get_statistics(
        &self,
        address: &str,
        _request: internal::GetStatisticsRequest,
    ) -> Result<internal::GetStatisticsResponse, PeerError> {
        let why = "GetStatistics is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.CallTransactionCoordinator. By default it fails, as it does on an older node.
    async fn call_transaction_coordinator(
        &self,
        address: &str,
        _request: internal::CallTransactionCoordinatorRequest,
    ) -> Result<internal::CallTransactionCoordinatorResponse, PeerError> {
        let why = "CallTransactionCoordinator is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.WriteMarkers. By default it fails, as it does on an older node.
    async fn write_markers(
        &self,
        address: &str,
        _request: internal::WriteMarkersRequest,
    ) -> Result<internal::WriteMarkersResponse, PeerError> {
        let why = "WriteMarkers is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.CallScheduleCoordinator. By default it fails, as it does on an older node.
    async fn call_schedule_coordinator(
        &self,
        address: &str,
        _request: internal::CallScheduleCoordinatorRequest,
    ) -> Result<internal::CallScheduleCoordinatorResponse, PeerError> {
        let why = "CallScheduleCoordinator is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.CallSchemaRegistry. By default it fails, as it does on an older node.
    async fn call_schema_registry(
        &self,
        address: &str,
        _request: internal::CallSchemaRegistryRequest,
    ) -> Result<internal::CallSchemaRegistryResponse, PeerError> {
        let why = "CallSchemaRegistry is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.AppendRelayed. By default it fails, as it does on an older node.
    async fn append_relayed(
        &self,
        address: &str,
        _request: internal::AppendRelayedRequest,
    ) -> Result<internal::AppendRelayedResponse, PeerError> {
        let why = "AppendRelayed is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.ForwardDeleteGroup. By default it fails, as it does on an older node.
    async fn forward_delete_group(
        &self,
        address: &str,
        _request: v1::GroupServiceDeleteRequest,
    ) -> Result<v1::GroupServiceDeleteResponse, PeerError> {
        let why = "ForwardDeleteGroup is not implemented".to_owned();
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }
    /// NodeService.ForwardResetOffsets.
    async fn forward_reset_offsets(
        &self,
        address: &str,
        request: v1::ResetOffsetsRequest,
    ) -> Result<v1::ResetOffsetsResponse, PeerError>;
}

/// Returns which of `streams` streams to a peer carries a Raft group's messages.
#[doc(hidden)]
pub fn stream_of(group: u64, streams: usize) -> usize {
    crate::replica::engine::worker_of(group, streams)
}

/// Raft traffic to other nodes, over streams with bounded queues.
pub trait PeerStreams: Send + Sync + 'static {
    /// Queues a batch for a node without blocking. If the queue is full or the stream is broken,
    /// drops the batch and returns false; the caller then reports the node as unreachable to its
    /// Raft groups.
    fn send(&self, to: NodeId, batch: internal::PeerBatch) -> bool;
    /// Requests `count` streams to each peer, so that workers need not share one. A Raft group uses
    /// only its worker's stream, which keeps its messages in order. Called before `set_peers`.
    fn set_streams_per_peer(&self, _count: usize) {}
    /// Sets the peers to keep streams to, by id and internal address. Called whenever they change.
    fn set_peers(&self, peers: Vec<(NodeId, String)>);
    /// Returns the peers that this node reaches only through another node, sorted by id.
    fn relayed_peers(&self) -> Vec<NodeId> {
        Vec::new()
    }
    /// Returns the peers whose responses usually take longer than `round_trip_max`, sorted by id.
    fn slow_peers(&self, _round_trip_max: std::time::Duration) -> Vec<NodeId> {
        Vec::new()
    }
    /// Closes all streams.
    fn close(&self);
}

/// Callbacks from the transport to the node.
pub trait PeerEvents: Send + Sync + 'static {
    /// Validates a peer's handshake and returns this node's. An error rejects the stream.
    fn hello(&self, from: &internal::PeerHello) -> Result<internal::PeerHello, BrokerError>;
    /// Builds this node's handshake for a peer.
    fn own_hello(&self, to: NodeId) -> internal::PeerHello;
    /// Validates a peer's response to this node's handshake, as `hello` does. On error the stream
    /// is closed and retried later.
    fn hello_answered(&self, response: &internal::PeerHello) -> Result<(), BrokerError>;
    /// Delivers a batch from a peer that has completed the handshake. Blocks only that stream's
    /// task while inboxes are full.
    fn deliver(&self, from: NodeId, batch: internal::PeerBatch);
    /// Reports that the stream to a peer broke or could not be opened.
    fn unreachable(&self, node: NodeId);
    /// Reports that the peer disconnected: an established stream closed, which usually means that
    /// the peer's process exited.
    fn broke(&self, node: NodeId);
}
