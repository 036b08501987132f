//! Unary calls to other nodes, with one channel per address and a deadline per call. Retries are
//! left to the caller, which knows whether they are safe.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_transport::any_message::{AnyMessage, RawCodec};
use highwater_wire::{internal, v1};
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use prost::Message;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::dial::Dialer;
use super::failures::{peer_error, was_not_sent};
use super::peer_streams::GrpcPeerStreams;
use super::routes::Route;
use super::{node_methods, sender};
use crate::cluster::forwarding::{STALLED_AFTER, stalled};
use crate::cluster::peer::{PeerCalls, PeerError};
use crate::error::BrokerError;
use crate::metrics::Metrics;
use crate::rpc::INTERNAL_MESSAGE_BYTES_MAX;
use crate::rpc::status::status as status_of;
use crate::service::produce_timeout;

/// The timeout of a call, in addition to any wait that the request specifies.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The additional time allowed for a step of a recovery, which may read or rewrite a whole replica.
const RECOVERY_MAX: Duration = Duration::from_secs(80);

/// The additional time allowed for a new leader to load a partition's queues.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The additional time allowed for a coordinator's commits to finish before it pauses.
const PAUSE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The additional time allowed for a test of the object store.
const REMOTE_CHECK_MAX: Duration = Duration::from_secs(10);

/// The limit on cached channels. A node takes up to two, and its address may change.
const CHANNELS_MAX: usize = 1_024;

/// [`PeerCalls`] over gRPC.
pub(crate) struct GrpcPeerCalls {
    dialer: Dialer,
    /// Provides this node's identity and the peers' addresses.
    streams: Arc<GrpcPeerStreams>,
    metrics: Arc<Metrics>,
    channels: Mutex<HashMap<(String, ExpectedPeer), (Route, Channel)>>,
}

/// The node whose certificate the peer must present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ExpectedPeer {
    /// The node that the cluster metadata lists at the address, if any.
    Known,
    /// Any node, for calls that discover which one is there.
    Any,
}

impl GrpcPeerCalls {
    /// Creates the client. Its calls use separate connections from the Raft streams.
    pub(crate) fn new(
        dialer: Dialer,
        streams: Arc<GrpcPeerStreams>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self { dialer, streams, metrics, channels: Mutex::default() }
    }

    fn channel(&self, address: &str, expected: ExpectedPeer) -> Result<Channel, PeerError> {
        let mut channels = self.channels.lock();
        let key = (address.to_owned(), expected);
        if let Some((route, channel)) = channels.get(&key)
            && !route.is_replaced()
        {
            return Ok(channel.clone());
        }
        if channels.len() >= CHANNELS_MAX {
            channels.clear();
        }
        let streams = Arc::clone(&self.streams);
        let nodes_at = Box::new(move |address: &str| match expected {
            ExpectedPeer::Known => streams.nodes_at(address),
            ExpectedPeer::Any => Vec::new(),
        });
        let channel = self.dialer.channel(address, nodes_at).map_err(|error| {
            PeerError::Unreachable { address: address.to_owned(), why: error.to_string() }
        })?;
        channels.insert(key, (self.dialer.routes().to(address), channel.clone()));
        Ok(channel)
    }

    async fn call<Resp: Message + Default>(
        &self,
        address: &str,
        method: &'static str,
        request: impl Message + 'static,
    ) -> Result<Resp, PeerError> {
        self.call_with_wait(address, method, request, Duration::ZERO).await
    }

    /// Makes a call whose timeout is extended by `wait`.
    async fn call_with_wait<Resp: Message + Default>(
        &self,
        address: &str,
        method: &'static str,
        request: impl Message + 'static,
        wait: Duration,
    ) -> Result<Resp, PeerError> {
        let channel = self.channel(address, ExpectedPeer::Known)?;
        let response = self.exchange(channel, method, AnyMessage::new(request), wait).await;
        decode(address, response)
    }

    /// Calls a method that older nodes lack, so that the caller can fall back to another.
    async fn call_if_known<Resp: Message + Default>(
        &self,
        address: &str,
        method: &'static str,
        request: impl Message + 'static,
        wait: Duration,
    ) -> Result<Resp, PeerError> {
        let channel = self.channel(address, ExpectedPeer::Known)?;
        match self.exchange(channel, method, AnyMessage::new(request), wait).await {
            Err(status) if status.code() == tonic::Code::Unimplemented => {
                Err(PeerError::unimplemented(address))
            }
            response => decode(address, response),
        }
    }

    /// Calls a leader. One that accepts no connection counts as no leader, so that the request
    /// waits for its successor.
    async fn call_leader<Resp: Message + Default>(
        &self,
        address: &str,
        method: &'static str,
        request: impl Message + 'static,
        wait: Duration,
    ) -> Result<Resp, PeerError> {
        let unsent = BrokerError::NotLeader { leader: None };
        self.call_or_unsent(address, method, request, wait, unsent).await
    }

    /// Makes a call that fails with `unsent` if no connection could be opened, so that the caller
    /// can tell this from a lost response.
    async fn call_or_unsent<Resp: Message + Default>(
        &self,
        address: &str,
        method: &'static str,
        request: impl Message + 'static,
        wait: Duration,
        unsent: BrokerError,
    ) -> Result<Resp, PeerError> {
        let channel = self.channel(address, ExpectedPeer::Known)?;
        let response = self.exchange(channel, method, AnyMessage::new(request), wait).await;
        let response = response.map_err(|status| match was_not_sent(&status) {
            true => status_of(&unsent, &|_| None),
            false => status,
        });
        decode(address, response)
    }

    /// Awaits a call that should not take long, and tells health for as long as it does.
    async fn watch<T>(&self, address: &str, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        loop {
            if let Ok(outcome) = tokio::time::timeout(STALLED_AFTER, &mut call).await {
                return outcome;
            }
            for node in self.streams.nodes_at(address) {
                self.metrics.findings().record_failure(stalled(node));
            }
        }
    }

    /// Makes one call with a deadline, which is also sent to the peer.
    async fn exchange(
        &self,
        channel: Channel,
        method: &'static str,
        message: AnyMessage,
        wait: Duration,
    ) -> Result<Bytes, Status> {
        let deadline = CALL_TIMEOUT.saturating_add(wait);
        let mut request = Request::new(message);
        request.set_timeout(deadline);
        if let Some((cluster_id, node)) = self.streams.own_identity() {
            sender::insert_identity(request.metadata_mut(), &cluster_id, node);
        }
        let mut grpc = Grpc::new(channel)
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
        let call = async {
            let ready = grpc.ready().await;
            ready.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
            grpc.unary(request, PathAndQuery::from_static(method), RawCodec).await
        };
        match tokio::time::timeout(deadline, call).await {
            Ok(response) => Ok(response?.into_inner()),
            Err(_) => Err(Status::deadline_exceeded(format!("no response within {deadline:?}"))),
        }
    }
}

fn decode<Resp: Message + Default>(
    address: &str,
    response: Result<Bytes, Status>,
) -> Result<Resp, PeerError> {
    let decoded = |bytes| Resp::decode(bytes).map_err(|error| Status::internal(error.to_string()));
    response.and_then(decoded).map_err(|status| peer_error(address, &status))
}

#[async_trait]
impl PeerCalls for GrpcPeerCalls {
    async fn get_founding_state(
        &self,
        address: &str,
        request: internal::GetFoundingStateRequest,
    ) -> Result<internal::GetFoundingStateResponse, PeerError> {
        let channel = self.channel(address, ExpectedPeer::Any)?;
        let (message, wait) = (AnyMessage::new(request), Duration::ZERO);
        let response =
            self.exchange(channel, node_methods::GET_FOUNDING_STATE, message, wait).await;
        // A node that bootstraps or joins has no Raft streams yet that would report a mismatch.
        if let Err(status) = &response
            && let Some(peer) = self.dialer.diagnose(address, status).await
            && let Some(why) = self.dialer.stage().mismatch("this node", peer, "that node")
        {
            return Err(PeerError::Unreachable { address: address.to_owned(), why });
        }
        decode(address, response)
    }

    async fn promise_founding(
        &self,
        address: &str,
        request: internal::PromiseFoundingRequest,
    ) -> Result<(), PeerError> {
        let response = self.call(address, node_methods::PROMISE_FOUNDING, request).await;
        response.map(|_: internal::PromiseFoundingResponse| ())
    }

    async fn confirm_founding(
        &self,
        address: &str,
        request: internal::ConfirmFoundingRequest,
    ) -> Result<(), PeerError> {
        let response = self.call(address, node_methods::CONFIRM_FOUNDING, request).await;
        response.map(|_: internal::ConfirmFoundingResponse| ())
    }

    async fn join_cluster(
        &self,
        address: &str,
        request: internal::JoinClusterRequest,
    ) -> Result<internal::JoinClusterResponse, PeerError> {
        self.call(address, node_methods::JOIN_CLUSTER, request).await
    }

    async fn propose_metadata(
        &self,
        address: &str,
        request: internal::ProposeMetadataRequest,
    ) -> Result<internal::ProposeMetadataResponse, PeerError> {
        self.call_leader(address, node_methods::PROPOSE_METADATA, request, Duration::ZERO).await
    }

    async fn fetch_entries(
        &self,
        address: &str,
        request: internal::FetchEntriesRequest,
    ) -> Result<internal::FetchEntriesResponse, PeerError> {
        self.call(address, node_methods::FETCH_ENTRIES, request).await
    }

    async fn read_compacted(
        &self,
        address: &str,
        request: internal::ReadCompactedRequest,
    ) -> Result<internal::ReadCompactedResponse, PeerError> {
        self.call(address, node_methods::READ_COMPACTED, request).await
    }

    async fn get_partitions(
        &self,
        address: &str,
        request: internal::GetPartitionsRequest,
    ) -> Result<internal::GetPartitionsResponse, PeerError> {
        self.call(address, node_methods::GET_PARTITIONS, request).await
    }

    async fn get_copies(
        &self,
        address: &str,
        request: internal::GetCopiesRequest,
    ) -> Result<internal::GetCopiesResponse, PeerError> {
        self.call_with_wait(address, node_methods::GET_COPIES, request, RECOVERY_MAX).await
    }

    async fn inspect_set_aside(
        &self,
        address: &str,
        request: internal::InspectSetAsideRequest,
    ) -> Result<internal::InspectSetAsideResponse, PeerError> {
        self.call_with_wait(address, node_methods::INSPECT_SET_ASIDE, request, RECOVERY_MAX).await
    }

    async fn recover_group(
        &self,
        address: &str,
        request: internal::RecoverGroupRequest,
    ) -> Result<internal::RecoverGroupResponse, PeerError> {
        self.call_with_wait(address, node_methods::RECOVER_GROUP, request, RECOVERY_MAX).await
    }

    async fn get_members(
        &self,
        address: &str,
        request: internal::GetMembersRequest,
    ) -> Result<internal::GetMembersResponse, PeerError> {
        self.call(address, node_methods::GET_MEMBERS, request).await
    }

    async fn transfer_group(
        &self,
        address: &str,
        request: internal::TransferGroupRequest,
    ) -> Result<internal::TransferGroupResponse, PeerError> {
        self.call(address, node_methods::TRANSFER_GROUP, request).await
    }

    async fn forward_produce(
        &self,
        address: &str,
        request: v1::ProduceRequest,
    ) -> Result<v1::ProduceResponse, PeerError> {
        let wait = produce_timeout(request.timeout_ms);
        self.call_leader(address, node_methods::FORWARD_PRODUCE, request, wait).await
    }

    async fn forward_conditional_produce(
        &self,
        address: &str,
        request: v1::ConditionalProduceRequest,
    ) -> Result<v1::ProduceResponse, PeerError> {
        let wait = produce_timeout(request.request.as_ref().map_or(0, |it| it.timeout_ms));
        self.call_leader(address, node_methods::FORWARD_CONDITIONAL_PRODUCE, request, wait).await
    }

    async fn forward_batches(
        &self,
        address: &str,
        request: internal::ForwardBatchesRequest,
    ) -> Result<internal::ForwardBatchesResponse, PeerError> {
        let wait = produce_timeout(request.requests.first().map_or(0, |it| it.timeout_ms));
        let deadline = CALL_TIMEOUT.saturating_add(wait);
        let Some(response) = self.streams.try_publish(address, &request, deadline) else {
            let call = self.call_leader(address, node_methods::FORWARD_BATCHES, request, wait);
            return self.watch(address, call).await;
        };
        let why = match tokio::time::timeout(deadline, response).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(_)) => "the link has ended".to_owned(),
            Err(_) => format!("no response within {deadline:?}"),
        };
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }

    async fn forward_claim_fence(
        &self,
        address: &str,
        request: v1::ClaimFenceRequest,
    ) -> Result<v1::ClaimFenceResponse, PeerError> {
        let wait = produce_timeout(0);
        self.call_leader(address, node_methods::FORWARD_CLAIM_FENCE, request, wait).await
    }

    async fn forward_commit_offsets(
        &self,
        address: &str,
        request: v1::CommitOffsetsRequest,
    ) -> Result<v1::CommitOffsetsResponse, PeerError> {
        self.call_leader(address, node_methods::FORWARD_COMMIT_OFFSETS, request, Duration::ZERO)
            .await
    }

    async fn forward_transaction_offsets(
        &self,
        address: &str,
        request: internal::ForwardTransactionOffsetsRequest,
    ) -> Result<internal::ForwardTransactionOffsetsResponse, PeerError> {
        self.call(address, node_methods::FORWARD_TRANSACTION_OFFSETS, request).await
    }

    async fn forward_fetch_offsets(
        &self,
        address: &str,
        request: v1::FetchOffsetsRequest,
    ) -> Result<v1::FetchOffsetsResponse, PeerError> {
        self.call(address, node_methods::FORWARD_FETCH_OFFSETS, request).await
    }

    async fn forward_ask(
        &self,
        address: &str,
        request: internal::ForwardAskRequest,
    ) -> Result<v1::AskResponse, PeerError> {
        let ask_request = request.question.as_ref();
        let wait = ask_request.map_or(0, |ask_request| u64::from(ask_request.timeout_ms));
        let service =
            ask_request.map(|ask_request| ask_request.service.clone()).unwrap_or_default();
        let (wait, unsent) = (Duration::from_millis(wait), BrokerError::NoResponders { service });
        self.call_or_unsent(address, node_methods::FORWARD_ASK, request, wait, unsent).await
    }

    async fn forward_fetch(
        &self,
        address: &str,
        request: v1::FetchRequest,
    ) -> Result<v1::FetchResponse, PeerError> {
        let wait = Duration::from_millis(u64::from(request.wait_ms_max));
        self.call_leader(address, node_methods::FORWARD_FETCH, request, wait).await
    }

    async fn forward_uncommitted_fetch(
        &self,
        address: &str,
        request: v1::FetchRequest,
    ) -> Result<v1::FetchResponse, PeerError> {
        let wait = Duration::from_millis(u64::from(request.wait_ms_max));
        self.call_leader(address, node_methods::FORWARD_UNCOMMITTED_FETCH, request, wait).await
    }

    async fn forward_filtered_fetch(
        &self,
        address: &str,
        request: internal::ForwardFilteredFetchRequest,
    ) -> Result<v1::FetchResponse, PeerError> {
        let wait =
            Duration::from_millis(request.fetch.as_ref().map_or(0, |it| it.wait_ms_max.into()));
        self.call_leader(address, node_methods::FORWARD_FILTERED_FETCH, request, wait).await
    }

    async fn forward_call(
        &self,
        address: &str,
        request: internal::ForwardedRequest,
    ) -> Result<internal::ForwardedResponse, PeerError> {
        let wait = match request.call {
            Some(internal::forwarded_request::Call::PauseCommits(_)) => PAUSE_WAIT_MAX,
            _ => Duration::ZERO,
        };
        self.call_leader(address, node_methods::FORWARD_CALL, request, wait).await
    }

    async fn resolve_partitions(
        &self,
        address: &str,
        request: internal::ResolvePartitionsRequest,
    ) -> Result<internal::ResolvePartitionsResponse, PeerError> {
        self.call_if_known(address, node_methods::RESOLVE_PARTITIONS, request, Duration::ZERO).await
    }

    async fn read_partitions(
        &self,
        address: &str,
        request: internal::ReadPartitionsRequest,
    ) -> Result<internal::ReadPartitionsResponse, PeerError> {
        let wait = Duration::from_millis(request.wait_ms_max.into());
        self.call_if_known(address, node_methods::READ_PARTITIONS, request, wait).await
    }

    async fn call_mirror(
        &self,
        address: &str,
        request: internal::CallMirrorRequest,
    ) -> Result<internal::CallMirrorResponse, PeerError> {
        let wait = Duration::from_millis(request.wait_ms.into());
        self.call_leader(address, node_methods::CALL_MIRROR, request, wait).await
    }

    async fn call_remote(
        &self,
        address: &str,
        request: internal::CallRemoteRequest,
    ) -> Result<internal::CallRemoteResponse, PeerError> {
        let wait = match request.check {
            true => REMOTE_CHECK_MAX,
            false => Duration::from_millis(request.wait_ms.into()),
        };
        self.call_with_wait(address, node_methods::CALL_REMOTE, request, wait).await
    }

    async fn call_queue(
        &self,
        address: &str,
        request: internal::CallQueueRequest,
    ) -> Result<internal::CallQueueResponse, PeerError> {
        self.call_leader(address, node_methods::CALL_QUEUE, request, QUEUE_WAIT_MAX).await
    }

    async fn measure_backlogs(
        &self,
        address: &str,
        request: internal::MeasureBacklogsRequest,
    ) -> Result<v1::BacklogServiceMeasureResponse, PeerError> {
        self.call(address, node_methods::MEASURE_BACKLOGS, request).await
    }

    async fn list_pending_offsets(
        &self,
        address: &str,
        request: v1::ListPendingOffsetsRequest,
    ) -> Result<v1::ListPendingOffsetsResponse, PeerError> {
        self.call(address, node_methods::LIST_PENDING_OFFSETS, request).await
    }

    async fn forward_find_epoch(
        &self,
        address: &str,
        request: v1::FindEpochRequest,
    ) -> Result<v1::FindEpochResponse, PeerError> {
        self.call_leader(address, node_methods::FORWARD_FIND_EPOCH, request, Duration::ZERO).await
    }

    async fn forward_trim(
        &self,
        address: &str,
        request: v1::TopicServiceTrimRequest,
    ) -> Result<v1::TopicServiceTrimResponse, PeerError> {
        self.call_leader(address, node_methods::FORWARD_TRIM, request, Duration::ZERO).await
    }

    async fn forward_restore(
        &self,
        address: &str,
        request: v1::TopicServiceRestoreRequest,
    ) -> Result<v1::TopicServiceRestoreResponse, PeerError> {
        let wait = Duration::from_millis(u64::from(crate::service::TIMEOUT_MS_DEFAULT));
        self.call_leader(address, node_methods::FORWARD_RESTORE, request, wait).await
    }

    async fn forward_renew(
        &self,
        address: &str,
        request: v1::RegistryServiceRenewRequest,
    ) -> Result<v1::RegistryServiceRenewResponse, PeerError> {
        self.call(address, node_methods::FORWARD_RENEW, request).await
    }

    async fn describe_quorum(
        &self,
        address: &str,
        request: internal::DescribeQuorumRequest,
    ) -> Result<internal::DescribeQuorumResponse, PeerError> {
        self.call(address, node_methods::DESCRIBE_QUORUM, request).await
    }

    async fn list_groups(
        &self,
        address: &str,
        request: v1::GroupServiceListRequest,
    ) -> Result<v1::GroupServiceListResponse, PeerError> {
        self.call(address, node_methods::LIST_GROUPS, request).await
    }

    async fn describe_groups(
        &self,
        address: &str,
        request: internal::DescribeGroupsRequest,
    ) -> Result<internal::DescribeGroupsResponse, PeerError> {
        self.call(address, node_methods::DESCRIBE_GROUPS, request).await
    }

    async fn preview_retention(
        &self,
        address: &str,
        request: internal::PreviewRetentionRequest,
    ) -> Result<internal::PreviewRetentionResponse, PeerError> {
        self.call(address, node_methods::PREVIEW_RETENTION, request).await
    }

    async fn get_statistics(
        &self,
        address: &str,
        request: internal::GetStatisticsRequest,
    ) -> Result<internal::GetStatisticsResponse, PeerError> {
        self.call(address, node_methods::GET_STATISTICS, request).await
    }

    async fn call_transaction_coordinator(
        &self,
        address: &str,
        request: internal::CallTransactionCoordinatorRequest,
    ) -> Result<internal::CallTransactionCoordinatorResponse, PeerError> {
        self.call(address, node_methods::CALL_TRANSACTION_COORDINATOR, request).await
    }

    async fn call_schedule_coordinator(
        &self,
        address: &str,
        request: internal::CallScheduleCoordinatorRequest,
    ) -> Result<internal::CallScheduleCoordinatorResponse, PeerError> {
        self.call(address, node_methods::CALL_SCHEDULE_COORDINATOR, request).await
    }

    async fn call_schema_registry(
        &self,
        address: &str,
        request: internal::CallSchemaRegistryRequest,
    ) -> Result<internal::CallSchemaRegistryResponse, PeerError> {
        self.call(address, node_methods::CALL_SCHEMA_REGISTRY, request).await
    }

    async fn append_relayed(
        &self,
        address: &str,
        request: internal::AppendRelayedRequest,
    ) -> Result<internal::AppendRelayedResponse, PeerError> {
        self.call(address, node_methods::APPEND_RELAYED, request).await
    }

    async fn write_markers(
        &self,
        address: &str,
        request: internal::WriteMarkersRequest,
    ) -> Result<internal::WriteMarkersResponse, PeerError> {
        self.call(address, node_methods::WRITE_MARKERS, request).await
    }

    async fn forward_delete_group(
        &self,
        address: &str,
        request: v1::GroupServiceDeleteRequest,
    ) -> Result<v1::GroupServiceDeleteResponse, PeerError> {
        self.call_leader(address, node_methods::FORWARD_DELETE_GROUP, request, Duration::ZERO).await
    }

    async fn forward_reset_offsets(
        &self,
        address: &str,
        request: v1::ResetOffsetsRequest,
    ) -> Result<v1::ResetOffsetsResponse, PeerError> {
        self.call_leader(address, node_methods::FORWARD_RESET_OFFSETS, request, Duration::ZERO)
            .await
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;
    use crate::env::Tasks;

    #[tokio::test]
    async fn write_that_cannot_connect_has_had_no_effect() {
        // Bound, so that no other test takes the port, but not listening.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        let dialer = Dialer::new(None, tasks.clone());
        let streams = Arc::new(GrpcPeerStreams::new(tasks, dialer.clone()));
        let calls = GrpcPeerCalls::new(dialer, streams, Arc::new(Metrics::new()));

        for error in [
            calls.propose_metadata(&address, Default::default()).await.unwrap_err(),
            calls.forward_produce(&address, Default::default()).await.unwrap_err(),
            calls.forward_commit_offsets(&address, Default::default()).await.unwrap_err(),
            calls.call_queue(&address, Default::default()).await.unwrap_err(),
        ] {
            assert!(
                matches!(&error, PeerError::Refused { reason, .. } if reason == "NOT_LEADER"),
                "{error}"
            );
        }
    }
}
