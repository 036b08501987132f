//! Calls for backup tools: record batches as the brokers store them, and committed offsets with
//! their metadata.

use std::sync::Arc;

use bytes::Bytes;
use highwater_transport::any_message::AnyMessage;
use highwater_wire::batch::{
    BatchBuilder, BatchLimits, BatchView, Compression, HEADER_BYTES, is_loss, without_transaction,
};
use highwater_wire::isolation::Isolation;
use highwater_wire::v1;
use tonic::Code;

use crate::admin::Admin;
use crate::config::Backoff;
use crate::error::{AdminError, Refusal, reason};
use crate::record::Event;
use crate::types::{Start, TopicListing};
use crate::unary::{CallOptions, RetryMode, Unary, decode, send};

/// The byte offset at which a batch's length field ends. The field counts only the bytes after it.
const LENGTH_ENDS_AT: usize = 12;

/// A record batch in its stored form, with a verified checksum.
#[derive(Clone, Debug)]
pub struct StoredBatch(BatchView);

/// The result of [`Admin::fetch_batches`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FetchedBatches {
    /// The batches, in order. The first may start before the requested offset.
    pub batches: Vec<StoredBatch>,
    /// The offset at which the next fetch should start.
    pub next_offset: i64,
    /// The first retained offset.
    pub log_start_offset: i64,
    /// The first offset that cannot be read yet. After a fetch from [`Start::Latest`], it is past
    /// everything that was acknowledged before the fetch began.
    pub high_watermark: i64,
    /// The epoch of the leader that responded.
    pub leader_epoch: u64,
}

/// A consumer group's committed offset in one partition, with its metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedOffset {
    /// The topic's name.
    pub topic: String,
    /// The topic's id. In a commit, an empty id matches any topic of that name.
    pub topic_id: String,
    /// The partition.
    pub partition: u32,
    /// The next offset to read.
    pub offset: i64,
    /// Text that the consumer stored with the offset; at most 4 KiB.
    pub metadata: String,
}

impl StoredBatch {
    /// Returns the total length of the batch that starts with `head`, or `None` if `head` is too
    /// short or has an invalid length field.
    pub fn length(head: &[u8]) -> Option<usize> {
        let length = head.get(8..LENGTH_ENDS_AT)?.try_into().ok().map(i32::from_be_bytes)?;
        usize::try_from(length)
            .ok()
            .map(|length| length + LENGTH_ENDS_AT)
            .filter(|length| *length >= HEADER_BYTES)
    }

    /// Parses exactly one batch. The error is a human-readable message.
    pub fn parse(bytes: Bytes) -> Result<Self, String> {
        BatchView::parse(bytes).map(Self).map_err(|error| error.to_string())
    }

    /// Returns the stored bytes.
    pub fn bytes(&self) -> &Bytes {
        self.0.bytes()
    }

    /// Returns the number of records. After compaction, it may be less than the number of offsets.
    pub fn record_count(&self) -> u64 {
        u64::try_from(self.0.header().record_count).unwrap_or_default()
    }

    /// Whether the batch has no records, and stands for events that were lost to damage.
    pub fn is_loss(&self) -> bool {
        is_loss(self.bytes())
    }

    /// Returns the batch's base offset.
    pub fn first_offset(&self) -> i64 {
        self.0.header().base_offset
    }

    /// Returns the offset after the batch.
    pub fn next_offset(&self) -> i64 {
        self.0.header().last_offset() + 1
    }

    /// Returns the leader epoch in which the batch was appended.
    pub fn leader_epoch(&self) -> i32 {
        self.0.header().leader_epoch
    }

    /// Returns a copy whose leader epoch is -1. The error is a human-readable message.
    pub fn without_leader_epoch(&self) -> Result<Self, String> {
        // The epoch follows the length, and the checksum does not cover it.
        let (epoch, mut bytes) = ((-1_i32).to_be_bytes(), self.bytes().to_vec());
        bytes[LENGTH_ENDS_AT..][..epoch.len()].copy_from_slice(&epoch);
        Self::parse(bytes.into())
    }

    /// Returns the producer's ID if the batch was written in a transaction.
    pub fn transactional_producer(&self) -> Option<i64> {
        self.0.header().is_transactional().then_some(self.0.header().producer_id)
    }

    /// Returns the CRC-32C, which covers everything except the base offset, length and leader
    /// epoch.
    pub fn crc(&self) -> u32 {
        self.0.header().crc
    }

    /// Returns the latest record timestamp, in milliseconds since the Unix epoch.
    pub fn max_timestamp_ms(&self) -> i64 {
        self.0.header().max_timestamp_ms
    }

    /// Whether both batches encode the same records at the same offsets. Ignores the producer, its
    /// transaction and the leader epoch, which [`Admin::restore_batches`] replaces.
    pub fn has_same_records(&self, other: &Self) -> bool {
        self.0.has_same_records(&other.0)
    }

    /// Like [`Self::has_same_records`], but ignores the records before `offset`. Once they are trimmed,
    /// a broker erases them from the batch.
    pub fn has_same_records_from(&self, other: &Self, offset: i64) -> bool {
        let topic = Arc::from("");
        let retained = |batch: &Self| {
            let mut events = batch.events(&topic, 0).ok()?;
            events.retain(|event| event.offset >= offset);
            Some(events)
        };
        let is_cut = self.first_offset() < offset && self.next_offset() == other.next_offset();
        self.has_same_records(other)
            || (is_cut && retained(self).is_some_and(|it| Some(it) == retained(other)))
    }

    /// Builds a batch of records without keys, from their timestamps in milliseconds and their
    /// values. The error is a human-readable message.
    pub fn from_values(
        first_offset: i64,
        values: impl IntoIterator<Item = (i64, Vec<u8>)>,
    ) -> Result<Self, String> {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_topic_limits(BatchLimits::CEILING);
        for (timestamp_ms, value) in values {
            let pushed = builder.push(timestamp_ms, None, Some(&value), &[]);
            pushed.map_err(|error| error.to_string())?;
        }
        let batch = builder.build().map_err(|error| error.to_string())?;
        // The base offset is a batch's first field, and its checksum does not cover it.
        let base_offset = first_offset.to_be_bytes();
        Self::parse([&base_offset, &batch[base_offset.len()..]].concat().into())
    }

    /// Decodes the batch's events. The error is a human-readable message.
    pub fn events(&self, topic: &Arc<str>, partition: u32) -> Result<Vec<Event>, String> {
        let records = self.0.records().map_err(|error| error.to_string())?;
        let event = |record| Event::stored(topic, partition, record);
        records.map(|record| record.map(event).map_err(|error| error.to_string())).collect()
    }
}

impl Admin {
    /// Reads about `bytes_max` bytes of a partition's stored batches, through any node.
    pub async fn fetch_batches(
        &self,
        topic: &str,
        partition: u32,
        from: i64,
        bytes_max: u32,
    ) -> Result<FetchedBatches, AdminError> {
        self.fetch_batches_by_id(topic, "", partition, Start::Offset(from), bytes_max).await
    }

    /// Reads committed batches from the partition's leader, and fails with
    /// [`reason::TOPIC_ID_MISMATCH`] if the topic was re-created. An empty id matches any topic.
    pub async fn fetch_batches_by_id(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
        from: Start,
        bytes_max: u32,
    ) -> Result<FetchedBatches, AdminError> {
        self.fetch_batches_with_isolation(
            topic,
            topic_id,
            partition,
            from,
            bytes_max,
            Isolation::Committed,
        )
        .await
    }

    /// Like [`Admin::fetch_batches_by_id`], and can also read open and aborted transactions.
    pub async fn fetch_batches_with_isolation(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
        from: Start,
        bytes_max: u32,
        isolation: Isolation,
    ) -> Result<FetchedBatches, AdminError> {
        let request = v1::FetchRequest {
            topic: topic.to_owned(),
            topic_id: topic_id.to_owned(),
            partition,
            position: Some(from.into()),
            bytes_max,
            format: v1::FetchFormat::Batches.into(),
            ..v1::FetchRequest::default()
        };
        let options = CallOptions { isolation, ..CallOptions::default() };
        let response = self.call_with(options, request).await?.into_inner();
        self.report_lost_events(topic, partition, &response.batches);
        let batches: Result<_, String> =
            response.batches.into_iter().map(StoredBatch::parse).collect();
        let batches = batches.map_err(|why| AdminError::Malformed {
            what: format!("a batch of partition {partition} of '{topic}': {why}"),
        })?;
        Ok(FetchedBatches {
            batches,
            next_offset: response.next_offset,
            log_start_offset: response.log_start_offset,
            high_watermark: response.high_watermark,
            leader_epoch: response.leader_epoch,
        })
    }

    /// Lists topics on the metadata leader. [`Admin::list_topics`] queries any node, and one that
    /// is lagging or cut off omits the newest topics and partitions.
    pub async fn list_topics_at_leader(&self) -> Result<Vec<TopicListing>, AdminError> {
        let list = v1::TopicServiceListRequest::default();
        Ok(self.read_at_metadata_leader(list).await?.topics.into_iter().map(Into::into).collect())
    }

    /// Sends a read-only call to the metadata leader, retrying up to the request timeout.
    pub(crate) async fn read_at_metadata_leader<R: Unary>(
        &self,
        request: R,
    ) -> Result<R::Response, AdminError> {
        let shared = &self.client.shared;
        let deadline = shared.env.now() + shared.config.request_timeout;
        let mut backoff = Backoff::default();
        let mut last_error = None;
        loop {
            let cluster = match self.cluster_info().await {
                Err(AdminError::Refused(refusal)) => {
                    return Err(AdminError::Refused(refusal.explained_by(last_error)));
                }
                cluster => cluster?,
            };
            let leader = cluster.nodes.iter().find(|node| Some(node.id) == cluster.metadata_leader);
            let refusal = match leader {
                Some(leader) => {
                    // Use half the timeout, to leave time to try the next leader if this one hangs.
                    let timeout = shared.config.request_timeout / 2;
                    let request = || tonic::Request::new(AnyMessage::new(request.clone()));
                    let attempt = |channel| send(channel, R::PATH, request(), timeout);
                    match shared.connections.call_node(leader, timeout, attempt).await {
                        Ok(response) => return Ok(decode(response)?.into_inner()),
                        Err(refusal) => refusal,
                    }
                }
                None => {
                    let message = "the metadata group has no leader";
                    Refusal::local(reason::NOT_READY, Code::Unavailable, message)
                }
            };
            let refusal = refusal.explained_by(last_error);
            let next = backoff.record_failure(&shared.config.retry, &shared.env);
            if !refusal.is_retriable() || next >= deadline {
                return Err(AdminError::Refused(refusal));
            }
            last_error = Some(refusal);
            tokio::time::sleep_until(next).await;
        }
    }

    /// Returns a group's committed offsets with their metadata; empty if it has none.
    pub async fn committed_offsets(&self, group: &str) -> Result<Vec<CommittedOffset>, AdminError> {
        let request = v1::FetchOffsetsRequest { group: group.to_owned() };
        let response = self.call(RetryMode::Always, request).await?;
        let convert = |committed: v1::CommittedOffset| CommittedOffset {
            topic: committed.topic,
            topic_id: committed.topic_id,
            partition: committed.partition,
            offset: committed.offset,
            metadata: committed.metadata,
        };
        Ok(response.offsets.into_iter().map(convert).collect())
    }

    /// Commits offsets with their metadata for a group without members. A committed offset that is
    /// already higher is left unchanged.
    pub async fn restore_committed_offsets(
        &self,
        group: &str,
        offsets: &[CommittedOffset],
    ) -> Result<(), AdminError> {
        let offsets = offsets.iter().cloned().map(|committed| v1::CommittedOffset {
            topic: committed.topic,
            topic_id: committed.topic_id,
            partition: committed.partition,
            offset: committed.offset,
            metadata: committed.metadata,
            committed_at_ms: 0,
        });
        let request =
            v1::CommitOffsetsRequest { group: group.to_owned(), offsets: offsets.collect() };
        self.call(RetryMode::Always, request).await.map(drop)
    }

    /// Appends batches at their original offsets. The partition's log end offset must be `from`,
    /// and is `to` afterwards. Offsets that no batch covers remain gaps.
    ///
    /// The write is atomic, but its outcome may be unknown ([`AdminError::may_have_been_written`]).
    /// It requires the admin permission on the topic. One call accepts about 23 MiB.
    pub async fn restore_batches(
        &self,
        topic: &str,
        partition: u32,
        from: i64,
        batches: &[StoredBatch],
        to: i64,
    ) -> Result<(), AdminError> {
        // Brokers without transactions reject the transactional bit instead of clearing it.
        let plain = |batch: &StoredBatch| {
            without_transaction(batch.bytes().clone()).unwrap_or_else(|_| batch.bytes().clone())
        };
        let request = v1::TopicServiceRestoreRequest {
            name: topic.to_owned(),
            partition,
            from,
            batches: batches.iter().map(plain).collect(),
            to,
        };
        self.call(RetryMode::IfNotApplied, request).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::batch::Compacted;

    use super::*;

    #[test]
    fn batch_with_erased_records_is_the_same_only_after_them() {
        let batch = |last: &str| {
            StoredBatch::from_values(10, ["a", "b", last].map(|value| (0, value.into()))).unwrap()
        };
        let Ok(Compacted::Rebuilt(bytes)) = batch("c").0.compact(|it| it.offset >= 11, None) else {
            panic!("no record was erased");
        };
        let erased = StoredBatch::parse(bytes).unwrap();
        let is_same = |offset| batch("c").has_same_records_from(&erased, offset);
        assert_eq!([10, 11, 12].map(is_same), [false, true, true]);
        assert!(!batch("other").has_same_records_from(&erased, 11));
    }
}
