//! The messages of the KIP-848 group protocol: a heartbeat carries a member's subscription and
//! partitions, and returns its assignment. The rules are in [`groups`](crate::groups).

use std::collections::BTreeSet;

use litemap::LiteMap;
use uuid::Uuid;

use super::wire::{Malformed, Reader, Writer};
use super::{Kafka, errors};
use crate::groups::{HeartbeatRequest, TopicPartition};
use crate::service::{ASSIGNORS, ConsumerHeartbeat, HeartbeatError};

/// A ConsumerGroupHeartbeat response.
#[derive(Default)]
struct HeartbeatResponse {
    code: i16,
    why: Option<String>,
    member_id: String,
    epoch: i32,
    pause_ms: i32,
    has: Option<BTreeSet<TopicPartition>>,
}

impl HeartbeatResponse {
    fn refused(code: i16, why: impl Into<String>) -> Self {
        Self { code, why: Some(why.into()), ..Self::default() }
    }
}

impl Kafka {
    pub(super) async fn poll_group(
        &self,
        version: i16,
        client_id: &str,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let (group, member_id, epoch) = (body.string()?, body.string()?, body.i32()?);
        let static_id = body.nullable_string()?;
        // The rack and the rebalance timeout are ignored: revocation is bounded by the session
        // timeout.
        body.nullable_string()?;
        body.i32()?;
        let topics = body.nullable_list(Reader::string)?;
        let pattern = if version >= 1 { body.nullable_string()? } else { None };
        let assignor = body.nullable_string()?;
        let has = body.nullable_list(|body| {
            let topic = (body.uuid()?, body.list(Reader::i32)?);
            body.tags().map(|()| topic)
        })?;
        let place =
            |id: Uuid, index: i32| (id.to_string(), u32::try_from(index).unwrap_or(u32::MAX));
        let has = has.map(|has| {
            let places = has.into_iter().flat_map(|(id, partitions)| {
                partitions.into_iter().map(move |index| place(id, index))
            });
            places.collect()
        });
        let member_id = match member_id.is_empty() {
            // In older versions, the broker generates the member id.
            true => Uuid::new_v4().to_string(),
            false => member_id,
        };
        let (client_id, topics) = (client_id.to_owned(), topics.map(BTreeSet::from_iter));
        let member =
            HeartbeatRequest { group, member_id, epoch, static_id, client_id, topics, owned: has };
        write(&self.polled(ConsumerHeartbeat { member, pattern, assignor }).await, out);
        Ok(())
    }

    async fn polled(&self, heartbeat: ConsumerHeartbeat) -> HeartbeatResponse {
        let member_id = heartbeat.member.member_id.clone();
        match self.service.consumer_heartbeat(&self.caller, heartbeat).await {
            Ok(told) => HeartbeatResponse {
                member_id,
                epoch: told.epoch,
                pause_ms: i32::try_from(told.interval.as_millis()).unwrap_or(i32::MAX),
                has: told.assignment,
                ..HeartbeatResponse::default()
            },
            Err(HeartbeatError::HiddenTopic) => HeartbeatResponse {
                code: errors::TOPIC_AUTHORIZATION_FAILED,
                ..HeartbeatResponse::default()
            },
            Err(HeartbeatError::UnsupportedPattern) => {
                let why = "broker-side patterns are not supported: use subscribe(java.util.regex.Pattern), or list the topics";
                HeartbeatResponse::refused(errors::INVALID_REGULAR_EXPRESSION, why)
            }
            Err(HeartbeatError::UnsupportedAssignor) => {
                let why =
                    format!("unknown assignor; the supported ones are {}", ASSIGNORS.join(" and "));
                HeartbeatResponse::refused(errors::UNSUPPORTED_ASSIGNOR, why)
            }
            Err(HeartbeatError::Member(why)) => match errors::of_unpolled(&why) {
                code @ errors::GROUP_AUTHORIZATION_FAILED => {
                    HeartbeatResponse { code, ..HeartbeatResponse::default() }
                }
                code => HeartbeatResponse { code, member_id, ..HeartbeatResponse::default() },
            },
        }
    }
}

fn write(answer: &HeartbeatResponse, out: &mut Writer) {
    out.i32(0);
    out.i16(answer.code);
    out.nullable_string(answer.why.as_deref());
    out.nullable_string(Some(&answer.member_id).filter(|id| !id.is_empty()).map(|id| &**id));
    out.i32(answer.epoch);
    out.i32(answer.pause_ms);
    let Some(has) = &answer.has else { return out.i8(-1) };
    out.i8(1);
    let mut topics: LiteMap<&str, Vec<i32>> = LiteMap::new();
    for (id, partition) in has {
        topics.entry(id).or_default().push(i32::try_from(*partition).unwrap_or(i32::MAX));
    }
    out.list(topics, |out, (id, partitions)| {
        out.uuid(Uuid::parse_str(id).unwrap_or_default());
        out.list(partitions, |out, partition| out.i32(partition));
        out.tags();
    });
    out.tags();
}
