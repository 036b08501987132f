//! What a mirror reads from its source cluster. The server implements it with Kafka's protocol, and
//! the simulator with a model.
//!
//! Every call has a timeout and returns bounded data. The caller retries. Names and other text come
//! from the source, and are untrusted.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::future::BoxFuture;
use highwater_wire::internal::SourceInventory;

/// The ID of one of the source's brokers.
pub type BrokerId = i32;
/// A topic's UUID at the source. It changes when the topic is re-created.
pub type SourceTopicId = [u8; 16];
/// A topic's name and a partition's index.
pub type TopicPartition = (String, u32);
pub type SourceResult<T> = Result<T, SourceError>;
pub type SourceCall<'a, T> = BoxFuture<'a, SourceResult<T>>;

/// Why a source did not serve a request, or one of its items.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SourceError {
    pub kind: SourceErrorKind,
    /// One short line for operators, without secrets or control characters.
    pub message: String,
}

impl SourceError {
    pub fn new(kind: SourceErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceErrorKind {
    /// This node has no such source in its configuration, or cannot use the source's files.
    NotConfigured,
    /// A connection failed or timed out.
    Unreachable,
    /// The TLS handshake failed, or the source rejected the credentials.
    Authentication,
    /// The user lacks a permission.
    Denied,
    /// A broker belongs to another cluster than the mirror's.
    OtherCluster,
    /// The source is too old.
    Unsupported,
    /// A response is malformed or exceeds a limit.
    InvalidResponse,
    /// A leader or coordinator has moved or is not ready, or the source reports another error.
    Unavailable,
    /// One broker does not know the topic or partition. Its metadata may be stale.
    UnknownTopic,
    /// The offset is outside the source's log.
    OffsetOutOfRange,
    /// The source cannot read the next batch, or the batch is too large to receive.
    UnreadableBatch,
}

/// The sources in this node's configuration.
pub trait Sources: Send + Sync + Debug {
    /// Returns a new client, which connects on first use and disconnects when dropped. With a
    /// `cluster_id`, it rejects every broker of another cluster.
    fn open(&self, name: &str, cluster_id: Option<&str>) -> SourceResult<Arc<dyn SourceCluster>>;
}

/// A client of one source. It finds leaders and coordinators itself, and never writes.
pub trait SourceCluster: Send + Sync + Debug {
    /// Describes the named topics, or all that the user may see.
    fn metadata<'a>(&'a self, topics: Option<&'a [String]>) -> SourceCall<'a, SourceMetadata>;

    /// Returns the effective settings of each topic, in the order of `topics`.
    fn topic_configs<'a>(
        &'a self,
        topics: &'a [String],
    ) -> SourceCall<'a, Vec<SourceResult<Vec<SourceSetting>>>>;

    /// Returns an offset of each partition, in the order of `partitions`. Kafka identifies these
    /// topics by name, so check their IDs afterwards.
    fn list_offsets<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
        bound: LogBound,
    ) -> SourceCall<'a, Vec<SourceResult<u64>>>;

    /// Lists the groups that the user may see, and whether each has members. Fails unless every
    /// broker responds.
    fn groups(&self) -> SourceCall<'_, BTreeMap<SourceGroup, bool>>;

    /// Lists the native queues of a Highwater source. Versions without mirrors list none.
    fn queues(&self) -> SourceCall<'_, Vec<String>>;

    /// Reads a part of a Highwater source's own state. Kafka has none, and Highwater reports it only
    /// from feature level 8 on.
    fn inventory(&self, _part: InventoryPart) -> SourceCall<'_, Option<SourceInventory>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Returns the committed offsets of each consumer group, in the order of `groups`. An offset of
    /// an unfinished transaction is ignored, or fails its group if `require_stable` is set.
    fn committed_offsets<'a>(
        &'a self,
        groups: &'a [String],
        require_stable: bool,
    ) -> SourceCall<'a, Vec<SourceResult<Vec<GroupOffset>>>>;

    /// Like [`Self::committed_offsets`] with `require_stable`, but only an unfinished transaction's
    /// offset in one of `topics` need fail its group.
    fn stable_offsets<'a>(
        &'a self,
        groups: &'a [String],
        _topics: &'a BTreeSet<String>,
    ) -> SourceCall<'a, Vec<SourceResult<Vec<GroupOffset>>>> {
        self.committed_offsets(groups, true)
    }

    /// Returns the start offsets of each share group, in the order of `groups`.
    fn share_offsets<'a>(
        &'a self,
        groups: &'a [String],
    ) -> SourceCall<'a, Vec<SourceResult<Vec<GroupOffset>>>>;

    /// Opens a dedicated connection to a broker of the latest [`Self::metadata`].
    fn connect(&self, broker: BrokerId) -> SourceCall<'_, Box<dyn FetchConnection>>;
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceMetadata {
    pub cluster_id: String,
    /// A topic that was requested by name is always present, if only as an error. A list of all
    /// topics omits those that the user may not see, so absence does not prove deletion.
    pub topics: BTreeMap<String, SourceResult<SourceTopic>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceTopic {
    pub id: SourceTopicId,
    pub is_internal: bool,
    /// The leader of each partition, by index.
    pub leaders: Vec<Option<SourceLeader>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceLeader {
    pub broker: BrokerId,
    /// The leader epoch; -1 if the source reports none.
    pub epoch: i32,
}

/// A topic setting that has a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSetting {
    pub name: String,
    pub value: String,
    /// Whether the value is the source's built-in default.
    pub is_default: bool,
    /// Whether the value is set on the topic itself, as opposed to its brokers.
    pub is_topic_override: bool,
}

/// What to read of a [`SourceInventory`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InventoryPart {
    /// The queues' filters and dead letters.
    Queues,
    Schedules,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogBound {
    Start,
    /// The first offset of the oldest open transaction, or else the high watermark.
    Stable,
    HighWatermark,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceGroup {
    pub name: String,
    pub is_share_group: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    pub topic: String,
    pub partition: u32,
    pub offset: u64,
    /// Empty for a share group.
    pub metadata: String,
}

/// A connection that reads records from one broker. Drop it after an error or a cancelled call.
pub trait FetchConnection: Send + Debug {
    /// Returns where each epoch ends (KIP-320), in the order of `queries`. `None` means that the
    /// leader does not know the epoch.
    fn epoch_ends<'a>(
        &'a mut self,
        queries: &'a [EpochQuery],
    ) -> SourceCall<'a, Vec<SourceResult<Option<SourceEpochEnd>>>>;

    /// Sends a `read_committed` fetch, and returns the size of its response in bytes. The caller can
    /// then reserve memory, so that a long poll holds none.
    fn start_fetch<'a>(&'a mut self, request: &'a FetchRequest) -> SourceCall<'a, usize>;

    /// Receives the response to `request`: a result for each of its partitions, in their order.
    /// It is empty if the source sent no information, as it may under a quota.
    fn finish_fetch<'a>(
        &'a mut self,
        request: &'a FetchRequest,
    ) -> SourceCall<'a, Vec<SourceResult<Fetched>>>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochQuery {
    pub partition: TopicPartition,
    pub current_leader_epoch: i32,
    pub epoch: i32,
}

/// The latest epoch that is at most the requested one, and the offset after its last record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceEpochEnd {
    pub epoch: i32,
    pub end_offset: u64,
}

#[derive(Clone, Debug)]
pub struct FetchRequest {
    pub partitions: Vec<FetchPosition>,
    pub wait: Duration,
    /// The first batch of a response may exceed this limit and the next one.
    pub bytes_max: usize,
    pub partition_bytes_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    pub topic: SourceTopicId,
    pub partition: u32,
    pub current_leader_epoch: i32,
    pub offset: u64,
}

/// One partition of a fetch response.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    pub log_start_offset: u64,
    pub stable_offset: u64,
    pub high_watermark: u64,
    /// The first offset and the producer ID of each aborted transaction among `records`.
    pub aborted: Vec<(u64, i64)>,
    /// Consecutive batches, not validated. The last one may be incomplete.
    pub records: BytesMut,
}
