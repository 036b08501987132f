//! The table of supported Kafka APIs, with their versions and size limits.
//!
//! A client uses the highest version that both sides support, so raising an upper bound promises
//! that version's behaviour. Lower bounds are below those of Kafka 4, because sarama, kafka-go and
//! others send fixed old versions without consulting this table.

/// One API.
#[derive(Debug)]
pub(super) struct Api {
    pub(super) key: i16,
    /// The metric label.
    pub(super) name: &'static str,
    /// The range of supported versions, inclusive.
    pub(super) version_min: i16,
    pub(super) version_max: i16,
    /// The first version with flexible encoding; greater than `version_max` if no supported version
    /// has it.
    pub(super) first_flexible_version: i16,
    /// The request size limit.
    pub(super) bytes_max: usize,
}

/// The size limit of requests without records.
pub(super) const DEFAULT_BYTES_MAX: usize = 1 << 20;
/// The size limit of requests with group metadata or assignments.
const GROUP_BYTES_MAX: usize = 4 << 20;
/// The size limit of Produce requests, which may hold a batch for each of many partitions.
const PRODUCE_BYTES_MAX: usize = 64 << 20;

const fn api(
    key: i16,
    name: &'static str,
    version_min: i16,
    version_max: i16,
    first_flexible_version: i16,
) -> Api {
    Api {
        key,
        name,
        version_min,
        version_max,
        first_flexible_version,
        bytes_max: DEFAULT_BYTES_MAX,
    }
}

pub(super) const PRODUCE: i16 = 0;
pub(super) const FETCH: i16 = 1;
pub(super) const API_VERSIONS: i16 = 18;

/// The supported APIs, sorted by key. Topic IDs replace names as of Produce 13, Fetch 13, Metadata
/// 10, OffsetCommit 10, OffsetFetch 10 and DeleteTopics 6, so these versions must be supported
/// together.
pub(super) const APIS: &[Api] = &[
    Api { bytes_max: PRODUCE_BYTES_MAX, ..api(PRODUCE, "Kafka/Produce", 0, 13, 9) },
    api(1, "Kafka/Fetch", 0, 16, 12),
    api(2, "Kafka/ListOffsets", 0, 10, 6),
    api(3, "Kafka/Metadata", 0, 13, 9),
    Api { bytes_max: GROUP_BYTES_MAX, ..api(8, "Kafka/OffsetCommit", 0, 10, 8) },
    api(9, "Kafka/OffsetFetch", 0, 10, 6),
    api(10, "Kafka/FindCoordinator", 0, 5, 3),
    Api { bytes_max: GROUP_BYTES_MAX, ..api(11, "Kafka/JoinGroup", 0, 9, 6) },
    api(12, "Kafka/Heartbeat", 0, 4, 4),
    api(13, "Kafka/LeaveGroup", 0, 5, 4),
    Api { bytes_max: GROUP_BYTES_MAX, ..api(14, "Kafka/SyncGroup", 0, 5, 4) },
    api(15, "Kafka/DescribeGroups", 0, 6, 5),
    api(16, "Kafka/ListGroups", 0, 5, 3),
    api(17, "Kafka/SaslHandshake", 0, 1, 2),
    api(API_VERSIONS, "Kafka/ApiVersions", 0, 4, 3),
    api(19, "Kafka/CreateTopics", 0, 7, 5),
    api(20, "Kafka/DeleteTopics", 0, 6, 4),
    api(21, "Kafka/DeleteRecords", 0, 2, 2),
    api(22, "Kafka/InitProducerId", 0, 5, 2),
    api(23, "Kafka/OffsetForLeaderEpoch", 2, 4, 4),
    api(24, "Kafka/AddPartitionsToTxn", 0, 3, 3),
    api(25, "Kafka/AddOffsetsToTxn", 0, 4, 3),
    api(26, "Kafka/EndTxn", 0, 5, 3),
    api(27, "Kafka/WriteTxnMarkers", 1, 1, 1),
    Api { bytes_max: GROUP_BYTES_MAX, ..api(28, "Kafka/TxnOffsetCommit", 0, 5, 3) },
    api(29, "Kafka/DescribeAcls", 0, 3, 2),
    api(30, "Kafka/CreateAcls", 0, 3, 2),
    api(31, "Kafka/DeleteAcls", 0, 3, 2),
    api(32, "Kafka/DescribeConfigs", 0, 4, 4),
    api(33, "Kafka/AlterConfigs", 0, 2, 2),
    api(35, "Kafka/DescribeLogDirs", 0, 4, 2),
    api(36, "Kafka/SaslAuthenticate", 0, 2, 2),
    api(37, "Kafka/CreatePartitions", 0, 3, 2),
    api(42, "Kafka/DeleteGroups", 0, 2, 2),
    api(43, "Kafka/ElectLeaders", 0, 2, 2),
    api(44, "Kafka/IncrementalAlterConfigs", 0, 1, 1),
    api(45, "Kafka/AlterPartitionReassignments", 0, 1, 0),
    api(46, "Kafka/ListPartitionReassignments", 0, 0, 0),
    api(47, "Kafka/OffsetDelete", 0, 0, 1),
    api(48, "Kafka/DescribeClientQuotas", 0, 1, 1),
    api(49, "Kafka/AlterClientQuotas", 0, 1, 1),
    api(50, "Kafka/DescribeUserScramCredentials", 0, 0, 0),
    api(51, "Kafka/AlterUserScramCredentials", 0, 0, 0),
    api(55, "Kafka/DescribeQuorum", 0, 2, 0),
    api(57, "Kafka/UpdateFeatures", 0, 2, 0),
    api(60, "Kafka/DescribeCluster", 0, 2, 0),
    api(61, "Kafka/DescribeProducers", 0, 0, 0),
    api(65, "Kafka/DescribeTransactions", 0, 0, 0),
    api(66, "Kafka/ListTransactions", 0, 2, 0),
    api(68, "Kafka/ConsumerGroupHeartbeat", 0, 1, 0),
    api(69, "Kafka/ConsumerGroupDescribe", 0, 1, 0),
    api(74, "Kafka/ListConfigResources", 0, 1, 0),
    api(75, "Kafka/DescribeTopicPartitions", 0, 0, 0),
    api(76, "Kafka/ShareGroupHeartbeat", 1, 1, 0),
    api(77, "Kafka/ShareGroupDescribe", 1, 1, 0),
    api(78, "Kafka/ShareFetch", 1, 2, 0),
    api(79, "Kafka/ShareAcknowledge", 1, 2, 0),
    api(90, "Kafka/DescribeShareGroupOffsets", 0, 1, 0),
    api(91, "Kafka/AlterShareGroupOffsets", 0, 0, 0),
    api(92, "Kafka/DeleteShareGroupOffsets", 0, 0, 0),
];

/// Returns the API with this key.
pub(super) fn find(key: i16) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key)
}

impl Api {
    pub(super) fn is_flexible(&self, version: i16) -> bool {
        version >= self.first_flexible_version
    }

    pub(super) fn supports(&self, version: i16) -> bool {
        (self.version_min..=self.version_max).contains(&version)
    }
}
