//! ListOffsets and InitProducerId.

use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::error::BrokerError;
use crate::join::join_all;
use crate::service::{FoundOffset, OffsetQuery};

/// One partition of a ListOffsets request.
struct PartitionRequest {
    index: i32,
    /// The leader epoch that the client knows; -1 if none.
    known_epoch: i32,
    time: i64,
}

/// One partition of the response: index, error code, timestamp, offset, leader epoch.
type PartitionResponse = (i32, i16, i64, i64, i32);

impl Kafka {
    pub(super) async fn list_offsets(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let _replica = body.i32()?;
        if version >= 2 {
            // `isolation_level` is ignored: only committed records are ever visible.
            body.i8()?;
        }
        let topics = body.list(|body| {
            let topic = body.string()?;
            let partitions = body.list(|body| {
                let index = body.i32()?;
                let known_epoch = if version >= 4 { body.i32()? } else { -1 };
                let time = body.i64()?;
                body.tags().map(|()| PartitionRequest { index, known_epoch, time })
            })?;
            body.tags().map(|()| (topic, partitions))
        })?;
        let rows = topics.into_iter().map(|(topic, partitions)| async move {
            let rows = partitions.into_iter().map(|it| self.offset(version, &topic, it));
            let rows = join_all(rows).await;
            (topic, rows)
        });
        let rows = join_all(rows).await;
        if version >= 2 {
            out.i32(0);
        }
        out.list(rows, |out, (topic, rows)| {
            out.string(&topic);
            out.list(rows, |out, (index, code, time, offset, epoch)| {
                out.i32(index);
                out.i16(code);
                out.i64(time);
                out.i64(offset);
                if version >= 4 {
                    out.i32(epoch);
                }
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    async fn offset(
        &self,
        version: i16,
        topic: &str,
        request: PartitionRequest,
    ) -> PartitionResponse {
        let PartitionRequest { index, known_epoch, time } = request;
        let query = match time {
            0.. => OffsetQuery::Time(time),
            -1 => OffsetQuery::End,
            -2 => OffsetQuery::Start,
            -3 if version >= 7 => OffsetQuery::Newest,
            // EARLIEST_LOCAL: without tiered storage, the whole log is local.
            -4 if version >= 8 => OffsetQuery::Start,
            -5 if version >= 9 => return (index, errors::NONE, -1, -1, -1),
            _ => return (index, errors::UNSUPPORTED_VERSION, -1, -1, -1),
        };
        let partition = u32::try_from(index).unwrap_or(u32::MAX);
        match self.service.find_offset(&self.caller, topic, partition, query, known_epoch).await {
            Ok(Some(FoundOffset { offset, timestamp_ms, leader_epoch })) => {
                let offset = i64::try_from(offset).unwrap_or(i64::MAX);
                let epoch = i32::try_from(leader_epoch).unwrap_or(-1);
                (index, errors::NONE, timestamp_ms.unwrap_or(-1), offset, epoch)
            }
            Ok(None) => (index, errors::NONE, -1, -1, -1),
            Err(error) => (index, errors::code_for(&error), -1, -1, -1),
        }
    }

    pub(super) async fn init_producer_id(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let is_transactional = body.nullable_string()?.is_some();
        let _timeout = body.i32()?;
        // From version 3, a client may send its previous id. It always gets a new one, and restarts
        // its sequences.
        let _ = version;
        let (code, id, epoch) = match is_transactional {
            true => (errors::INVALID_REQUEST, -1, -1),
            false => match self.service.allocate_kafka_producer_id(&self.caller).await {
                Ok(id) => (errors::NONE, id, 0),
                Err(BrokerError::NotAllowed { .. } | BrokerError::NotAuthenticated { .. }) => {
                    (errors::CLUSTER_AUTHORIZATION_FAILED, -1, -1)
                }
                Err(error) => (errors::code_for_group(&error), -1, -1),
            },
        };
        out.i32(0);
        out.i16(code);
        out.i64(id);
        out.i16(epoch);
        Ok(())
    }
}
