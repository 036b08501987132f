//! ListOffsets.

use futures::future::join_all;

use super::fetch::read_isolation;
use super::topic_key::{partition_number, read_topic_name};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::service::{FoundOffset, Isolation, OffsetQuery, wire_offset};

/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// One partition of a ListOffsets request.
#[derive(Clone, Copy)]
struct PartitionRequest {
    index: i32,
    /// The leader epoch that the client knows; -1 if none.
    known_epoch: i32,
    timestamp: i64,
    /// The number of offsets to return. Only version 0 can ask for several.
    offsets_max: i32,
    isolation: Isolation,
}

/// One partition of the response: the offsets that were found, or an error code.
struct PartitionResponse {
    index: i32,
    found: Result<Vec<FoundOffset>, i16>,
}

impl PartitionResponse {
    fn write(self, version: i16, out: &mut Writer) {
        out.i32(self.index);
        out.i16(self.found.as_ref().err().copied().unwrap_or(errors::NONE));
        let found = self.found.unwrap_or_default();
        if version == 0 {
            return out.list(found, |out, found| out.i64(wire_offset(found.offset)));
        }
        let found = found.first();
        out.i64(found.and_then(|it| it.timestamp_ms).unwrap_or(-1));
        out.i64(found.map_or(-1, |it| wire_offset(it.offset)));
        if version >= 4 {
            out.i32(found.and_then(|it| i32::try_from(it.leader_epoch).ok()).unwrap_or(-1));
        }
        out.tags();
    }
}

impl Kafka {
    pub(super) async fn list_offsets(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let _replica_id = body.i32()?;
        let isolation = if version >= 2 { read_isolation(body)? } else { Isolation::Uncommitted };
        let topics = body.list(|body| {
            let topic = read_topic_name(body)?;
            let partitions = body.list(|body| {
                let index = body.i32()?;
                let known_epoch = if version >= 4 { body.i32()? } else { -1 };
                let timestamp = body.i64()?;
                let offsets_max = if version == 0 { body.i32()? } else { 1 };
                body.tags().map(|()| PartitionRequest {
                    index,
                    known_epoch,
                    timestamp,
                    offsets_max,
                    isolation,
                })
            })?;
            body.tags().map(|()| (topic, partitions))
        })?;
        let rows = topics.into_iter().map(|(topic, partitions)| async move {
            let rows = partitions.into_iter().map(|it| self.offsets(version, &topic, it));
            let rows = join_all(rows).await;
            (topic, rows)
        });
        let rows = join_all(rows).await;
        if version >= 2 {
            let throttle_time_ms = 0;
            out.i32(throttle_time_ms);
        }
        out.list(rows, |out, (topic, rows)| {
            out.string(&topic);
            out.list(rows, |out, row| row.write(version, out));
            out.tags();
        });
        Ok(())
    }

    async fn offsets(
        &self,
        version: i16,
        topic: &str,
        request: PartitionRequest,
    ) -> PartitionResponse {
        let found = match version {
            0 => self.offsets_v0(topic, request).await,
            _ => self.offset(version, topic, request).await.map(Vec::from_iter),
        };
        PartitionResponse { index: request.index, found }
    }

    /// Returns the offsets, in descending order, from which a consumer misses no record since the
    /// requested time. Kafka returned the starts of segments. This returns the exact offset and, if
    /// the client requests more than one, the log start offset.
    async fn offsets_v0(
        &self,
        topic: &str,
        request: PartitionRequest,
    ) -> Result<Vec<FoundOffset>, i16> {
        let at = |timestamp| self.offset(0, topic, PartitionRequest { timestamp, ..request });
        let mut offsets = Vec::from_iter(at(request.timestamp).await?);
        if offsets.is_empty() {
            offsets.extend(at(LATEST).await?);
        }
        if request.offsets_max > 1 {
            offsets.extend(at(EARLIEST).await?);
            offsets.dedup_by(|start, first| start.offset >= first.offset);
        }
        offsets.truncate(usize::try_from(request.offsets_max).unwrap_or(0));
        Ok(offsets)
    }

    async fn offset(
        &self,
        version: i16,
        topic: &str,
        request: PartitionRequest,
    ) -> Result<Option<FoundOffset>, i16> {
        let query = match request.timestamp {
            0.. => OffsetQuery::Time(request.timestamp),
            LATEST => OffsetQuery::End,
            EARLIEST => OffsetQuery::Start,
            MAX_TIMESTAMP if version >= 7 => OffsetQuery::Newest,
            EARLIEST_LOCAL if version >= 8 => OffsetQuery::LocalStart,
            LATEST_TIERED if version >= 9 => OffsetQuery::LastUploaded,
            _ => return Err(errors::UNSUPPORTED_VERSION),
        };
        let partition = partition_number(request.index);
        let PartitionRequest { isolation, known_epoch, .. } = request;
        let found = self.service.partitions().find_offset(
            &self.caller,
            topic,
            partition,
            query,
            isolation,
            known_epoch,
        );
        found.await.map_err(|error| errors::code_for(&error))
    }
}
