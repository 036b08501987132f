//! OffsetForLeaderEpoch (KIP-320): a consumer validates its position after a leader change.

use futures::future::join_all;

use super::topic_key::{partition_number, read_topic_name};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::service::{EpochEnd, EpochQuery, wire_offset};

/// The only version that librdkafka sends. Other consumers send later ones.
const LIBRDKAFKA_VERSION: i16 = 2;
/// Partitions that are looked up concurrently. Each may wait for the remote store.
const LOOKUP_CONCURRENCY: usize = 64;

#[derive(Clone, Copy)]
struct PartitionRequest {
    index: i32,
    /// The leader epoch that the client knows; -1 if none.
    current_leader_epoch: i32,
    /// The epoch to look up.
    leader_epoch: i32,
}

struct PartitionResponse {
    error_code: i16,
    index: i32,
    leader_epoch: i32,
    end_offset: i64,
}

impl Kafka {
    pub(super) async fn offset_for_leader_epoch(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        if version >= 3 {
            let _replica_id = body.i32()?;
        }
        let topics = body.list(|body| {
            let topic = read_topic_name(body)?;
            let partitions = body.list(|body| {
                let (index, current_leader_epoch) = (body.i32()?, body.i32()?);
                let request =
                    PartitionRequest { index, current_leader_epoch, leader_epoch: body.i32()? };
                body.tags().map(|()| request)
            })?;
            body.tags().map(|()| (topic, partitions))
        })?;
        let mut lookups = Vec::new();
        for (topic, requests) in &topics {
            lookups.extend(requests.iter().map(|request| (topic.as_str(), *request)));
        }
        let mut found = Vec::with_capacity(lookups.len());
        for chunk in lookups.chunks(LOOKUP_CONCURRENCY) {
            let started: Vec<_> =
                chunk.iter().map(|(topic, it)| self.epoch_end(version, topic, *it)).collect();
            found.extend(join_all(started).await);
        }
        let mut found = found.into_iter();
        let responses: Vec<(_, Vec<_>)> = topics
            .into_iter()
            .map(|(topic, requests)| (topic, found.by_ref().take(requests.len()).collect()))
            .collect();
        let throttle_time_ms = 0;
        out.i32(throttle_time_ms);
        out.list(responses, |out, (topic, partitions)| {
            out.string(&topic);
            out.list(partitions, |out, response| {
                out.i16(response.error_code);
                out.i32(response.index);
                out.i32(response.leader_epoch);
                out.i64(response.end_offset);
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    async fn epoch_end(
        &self,
        version: i16,
        topic: &str,
        request: PartitionRequest,
    ) -> PartitionResponse {
        let PartitionRequest { index, current_leader_epoch, leader_epoch } = request;
        let undefined =
            |error_code| PartitionResponse { error_code, index, leader_epoch: -1, end_offset: -1 };
        let partition = partition_number(index);
        // librdkafka compares the response with its current position, which a fetch may have moved
        // into a later epoch since the request. The end of the earlier epoch then looks like a
        // truncation: the client seeks there, and drops the prefetched events before it. Only a
        // recovery truncates the log, so report the end of the last epoch before one.
        let query = match version {
            LIBRDKAFKA_VERSION => EpochQuery::UntilRecovery(leader_epoch),
            _ => EpochQuery::Exact(leader_epoch),
        };
        match self
            .service
            .partitions()
            .leader_epoch_end(&self.caller, topic, partition, query, current_leader_epoch)
            .await
        {
            Ok(Some(EpochEnd { leader_epoch, end_offset })) => PartitionResponse {
                leader_epoch: i32::try_from(leader_epoch).unwrap_or(-1),
                end_offset: wire_offset(end_offset),
                ..undefined(errors::NONE)
            },
            Ok(None) => undefined(errors::NONE),
            Err(error) => undefined(errors::code_for(&error)),
        }
    }
}
