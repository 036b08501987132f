//! Logs why a Kafka connection was closed.
//!
//! The protocol has no response for an unsupported or malformed request, and clients only report a
//! lost connection. This log line is how an operator finds the client.

use std::io;

use super::apis;
use super::request::ApiVersion;
use crate::log_throttle::LogThrottle;

/// Longer client IDs are truncated.
const CLIENT_ID_BYTES_MAX: usize = 128;

/// The names of Kafka's APIs in the order of their keys, including those that are not supported.
const API_NAMES: &str = "\
    Produce Fetch ListOffsets Metadata LeaderAndIsr StopReplica UpdateMetadata ControlledShutdown \
    OffsetCommit OffsetFetch FindCoordinator JoinGroup Heartbeat LeaveGroup SyncGroup \
    DescribeGroups ListGroups SaslHandshake ApiVersions CreateTopics DeleteTopics DeleteRecords \
    InitProducerId OffsetForLeaderEpoch AddPartitionsToTxn AddOffsetsToTxn EndTxn WriteTxnMarkers \
    TxnOffsetCommit DescribeAcls CreateAcls DeleteAcls DescribeConfigs AlterConfigs \
    AlterReplicaLogDirs DescribeLogDirs SaslAuthenticate CreatePartitions CreateDelegationToken \
    RenewDelegationToken ExpireDelegationToken DescribeDelegationToken DeleteGroups ElectLeaders \
    IncrementalAlterConfigs AlterPartitionReassignments ListPartitionReassignments OffsetDelete \
    DescribeClientQuotas AlterClientQuotas DescribeUserScramCredentials AlterUserScramCredentials \
    Vote BeginQuorumEpoch EndQuorumEpoch DescribeQuorum AlterPartition UpdateFeatures Envelope \
    FetchSnapshot DescribeCluster DescribeProducers BrokerRegistration BrokerHeartbeat \
    UnregisterBroker DescribeTransactions ListTransactions AllocateProducerIds \
    ConsumerGroupHeartbeat ConsumerGroupDescribe ControllerRegistration GetTelemetrySubscriptions \
    PushTelemetry AssignReplicasToDirs ListConfigResources DescribeTopicPartitions \
    ShareGroupHeartbeat ShareGroupDescribe ShareFetch ShareAcknowledge AddRaftVoter \
    RemoveRaftVoter UpdateRaftVoter InitializeShareGroupState ReadShareGroupState \
    WriteShareGroupState DeleteShareGroupState ReadShareGroupStateSummary StreamsGroupHeartbeat \
    StreamsGroupDescribe DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets \
    StreamsGroupTopologyDescriptionUpdate UnregisterController";

/// A connection that the broker closed because of what the client sent.
pub(super) struct Rejection<'a> {
    pub(super) host: &'a str,
    /// The client ID of the connection's latest request; empty if there was none.
    pub(super) client_id: &'a str,
    /// The rejected request; `None` if its header could not be read.
    pub(super) request: Option<ApiVersion>,
    pub(super) error: &'a io::Error,
}

impl Rejection<'_> {
    /// Logs each distinct rejection once a minute, because clients reconnect and retry.
    pub(super) fn log(self, throttle: &LogThrottle) {
        let Self { host, client_id, request, error } = self;
        let client_id = &client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
        let key = format!("{host} {request:?} {error} {client_id}");
        let Some(times) = throttle.count(&key) else { return };
        // `client_id` is recorded as a string field, which is quoted and escaped.
        let Some(ApiVersion { key, version }) = request else {
            tracing::info!(host, client_id, times, %error, "a Kafka client's connection was closed");
            return;
        };
        let supported_versions = match apis::find(key) {
            Some(api) => format!("{}-{}", api.version_min, api.version_max),
            None => "none".to_owned(),
        };
        tracing::warn!(
            host,
            client_id,
            api = api_name(key).unwrap_or("unknown"),
            api_key = key,
            version,
            supported_versions,
            times,
            %error,
            "a Kafka request was rejected and its connection closed"
        );
    }
}

fn api_name(key: i16) -> Option<&'static str> {
    API_NAMES.split(' ').nth(usize::try_from(key).ok()?)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey;

    use super::*;

    #[test]
    fn api_names_match_an_independent_codec() {
        for key in ApiKey::iter() {
            assert_eq!(api_name(key as i16), Some(format!("{key:?}").as_str()));
        }
        assert_eq!((api_name(-1), api_name(i16::MAX)), (None, None));
    }
}
