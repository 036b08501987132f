//! The messages of the KIP-848 group protocol: a heartbeat carries a member's subscription and
//! partitions, and returns its assignment. The rules are in [`groups`](crate::groups).

use std::collections::BTreeSet;
use std::time::Duration;

use litemap::LiteMap;
use uuid::Uuid;

use super::topic_key::partition_number;
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::groups::{Assignor, HeartbeatRequest, TopicPartition};
use crate::service::HeartbeatError;

/// A ConsumerGroupHeartbeat response.
#[derive(Default)]
struct HeartbeatResponse {
    code: i16,
    message: Option<String>,
    member_id: String,
    epoch: i32,
    interval_ms: i32,
    assignment: Option<BTreeSet<TopicPartition>>,
}

impl HeartbeatResponse {
    fn error(code: i16, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()), ..Self::default() }
    }
}

impl Kafka {
    pub(super) async fn consumer_group_heartbeat(
        &self,
        version: i16,
        client_id: &str,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let (group, member_id, epoch) = (body.string()?, body.string()?, body.i32()?);
        let static_id = body.nullable_string()?;
        let rack = body.nullable_string()?;
        // -1 means unchanged.
        let rebalance_timeout = u64::try_from(body.i32()?).ok().map(Duration::from_millis);
        let topics = body.nullable_list(Reader::string)?;
        let pattern = if version >= 1 { body.nullable_string()? } else { None };
        let assignor = body.nullable_string()?;
        let owned = body.nullable_list(|body| {
            let topic = (body.uuid()?, body.list(Reader::i32)?);
            body.tags().map(|()| topic)
        })?;
        let topic_partition = |id: Uuid, index: i32| (id.to_string(), partition_number(index));
        let owned = owned.map(|owned| {
            let partitions = owned.into_iter().flat_map(|(id, partitions)| {
                partitions.into_iter().map(move |index| topic_partition(id, index))
            });
            partitions.collect()
        });
        let member_id = match member_id.is_empty() {
            // In older versions, the broker generates the member id.
            true => Uuid::new_v4().to_string(),
            false => member_id,
        };
        let request = HeartbeatRequest {
            group,
            member_id,
            epoch,
            static_id,
            client_id: client_id.to_owned(),
            client_host: self.caller.host().to_owned(),
            rack,
            rebalance_timeout,
            topics: topics.map(BTreeSet::from_iter),
            pattern,
            assignor: assignor.as_deref().and_then(Assignor::from_name),
            owned,
        };
        let response = match (assignor, request.assignor) {
            (Some(name), None) => HeartbeatResponse::error(
                errors::UNSUPPORTED_ASSIGNOR,
                format!("the assignor {name:?} is not supported: use uniform or range"),
            ),
            _ => self.run_heartbeat(request).await,
        };
        write(&response, out);
        Ok(())
    }

    async fn run_heartbeat(&self, request: HeartbeatRequest) -> HeartbeatResponse {
        let member_id = request.member_id.clone();
        match self.service.groups().consumer_heartbeat(&self.caller, request).await {
            Ok(heartbeat) => HeartbeatResponse {
                member_id,
                epoch: heartbeat.epoch,
                interval_ms: i32::try_from(heartbeat.interval.as_millis()).unwrap_or(i32::MAX),
                assignment: heartbeat.assignment,
                ..HeartbeatResponse::default()
            },
            Err(HeartbeatError::HiddenTopic) => HeartbeatResponse {
                code: errors::TOPIC_AUTHORIZATION_FAILED,
                ..HeartbeatResponse::default()
            },
            Err(HeartbeatError::Member(error)) => match errors::code_for_member(&error) {
                code @ errors::GROUP_AUTHORIZATION_FAILED => {
                    HeartbeatResponse { code, ..HeartbeatResponse::default() }
                }
                code => HeartbeatResponse {
                    member_id,
                    ..HeartbeatResponse::error(code, error.to_string())
                },
            },
        }
    }
}

fn write(response: &HeartbeatResponse, out: &mut Writer) {
    out.i32(0);
    out.i16(response.code);
    out.nullable_string(response.message.as_deref());
    out.nullable_string(Some(&response.member_id).filter(|id| !id.is_empty()).map(|id| &**id));
    out.i32(response.epoch);
    out.i32(response.interval_ms);
    let Some(assignment) = &response.assignment else { return out.i8(-1) };
    out.i8(1);
    let mut topics: LiteMap<&str, Vec<i32>> = LiteMap::new();
    for (id, partition) in assignment {
        topics.entry(id).or_default().push(i32::try_from(*partition).unwrap_or(i32::MAX));
    }
    out.list(topics, |out, (id, partitions)| {
        out.uuid(Uuid::parse_str(id).unwrap_or_default());
        out.list(partitions, |out, partition| out.i32(partition));
        out.tags();
    });
    out.tags();
}
