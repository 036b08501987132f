//! Creates a cursor: resolves `start`, `end` or a time in every partition of a topic.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_wire::internal::{CursorPosition, ResolvePartitionsRequest};
use highwater_wire::v1;
use highwater_wire::v1::position::At;

use super::CursorService;
use super::cursor::{Cursor, LogPosition, partition_count};
use super::read::{
    ELECTION_WAIT_MAX, LEADER_BACKOFF, is_leader_unavailable, leader_of, unavailable,
};
use crate::access::{Principal, Resource, Right};
use crate::cluster::{NodeId, TopicView, fan_out};
use crate::service::Isolation;
use crate::service::error::{CallError, from_peer, invalid};

/// How long a partition is waited for if no election can help, or if the cursor can do without it.
const SHORT_WAIT: Duration = Duration::from_secs(1);

impl CursorService {
    /// Resolves `position` to a cursor over one partition, or over all.
    pub async fn open(
        &self,
        principal: &Principal,
        topic: &str,
        partition: Option<u32>,
        position: v1::Position,
    ) -> Result<Cursor, CallError> {
        self.open_with(principal, topic, partition, position, Isolation::Committed).await
    }

    /// Resolves `position` to a cursor, among the records that `isolation` shows.
    pub async fn open_with(
        &self,
        principal: &Principal,
        topic: &str,
        partition: Option<u32>,
        position: v1::Position,
        isolation: Isolation,
    ) -> Result<Cursor, CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(topic))?;
        let partitions_min = partition.map_or(0, |one| one.saturating_add(1));
        let found = self.find_topic(topic, "", partitions_min).await?;
        let count = partition_count(&found);
        let partitions = partition.map_or(0..count, |one| one..partitions_min);
        if partitions.len() > 1 && matches!(position.at, Some(At::Offset(_))) {
            let why =
                format!("an offset needs a partition, and the topic has {count}: specify one");
            return Err(invalid("partition", why).into());
        }
        let mut cursor = Cursor::new(topic, &found.id, partition.is_none());
        self.resolve_all(&found, &mut cursor, partitions.collect(), position, isolation).await?;
        cursor.issued_ms = self.issue_time(&found);
        Ok(cursor)
    }

    /// Adds the `unresolved` partitions to `cursor`, and waits for those that have no leader.
    async fn resolve_all(
        &self,
        topic: &TopicView,
        cursor: &mut Cursor,
        mut unresolved: BTreeSet<u32>,
        position: v1::Position,
        isolation: Isolation,
    ) -> Result<(), CallError> {
        let started_at = self.clock.monotonic();
        let (mut progress_at, mut backoff) = (started_at, LEADER_BACKOFF);
        loop {
            let view = self.node.shared_view();
            let routed: Vec<(NodeId, u32)> = (unresolved.iter())
                .filter_map(|partition| Some((leader_of(&view, topic, *partition)?, *partition)))
                .collect();
            let responses = fan_out(routed, |leader, partitions| async move {
                let resolved = self.resolve_at(topic, leader, partitions, position, isolation);
                Some(self.while_alive(leader, resolved).await)
            });
            let (before, mut cause) = (unresolved.len(), None);
            for response in responses.await {
                match response {
                    Ok(positions) => {
                        for CursorPosition { partition, offset, leader_epoch, .. } in positions {
                            if unresolved.remove(&partition) {
                                cursor.set(partition, LogPosition { offset, epoch: leader_epoch });
                            }
                        }
                    }
                    Err(error) if is_leader_unavailable(&error) => cause = Some(error),
                    Err(error) => return Err(error),
                }
            }
            if unresolved.is_empty() {
                return Ok(());
            }
            let now = self.clock.monotonic();
            if unresolved.len() < before {
                progress_at = now;
                continue;
            }
            let may_elect = unresolved.iter().any(|partition| self.has_majority(topic, *partition));
            let is_start = matches!(position.at, Some(At::Start(_))) && !cursor.next.is_empty();
            if is_start && (!may_elect || now >= started_at + SHORT_WAIT) {
                // Offset 0 precedes every record, and a read reports it if the log starts later.
                // No offset can stand in for an end or a time.
                cursor.next.extend(unresolved.iter().map(|partition| (*partition, 0)));
                return Ok(());
            }
            if now >= progress_at + if may_elect { ELECTION_WAIT_MAX } else { SHORT_WAIT } {
                let partitions: Vec<u32> = unresolved.into_iter().collect();
                return Err(unavailable(&topic.name, &partitions, cause));
            }
            tokio::time::sleep(backoff.next_delay()).await;
            self.known_topic(&topic.name, &topic.id, 0)?;
        }
    }

    /// Resolves `position` in some or all of the `partitions` that one node leads.
    pub(super) async fn resolve_at(
        &self,
        topic: &TopicView,
        leader: NodeId,
        partitions: Vec<u32>,
        position: v1::Position,
        isolation: Isolation,
    ) -> Result<Vec<CursorPosition>, CallError> {
        let request = ResolvePartitionsRequest {
            topic: topic.name.clone(),
            topic_id: topic.id.clone(),
            partitions,
            position: Some(position),
            is_uncommitted: isolation == Isolation::Uncommitted,
        };
        if leader == self.node.id() {
            return Ok(self.consume.resolve_partitions_here(&request).await?.positions);
        }
        let address = self.node.internal_address_of(leader)?;
        Ok(self.calls.resolve_partitions(&address, request).await.map_err(from_peer)?.positions)
    }

    /// Returns the offset of the first record at or after `position`, or else the end offset.
    pub(in crate::service) async fn offset_of(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
        position: v1::Position,
    ) -> Result<i64, CallError> {
        let fetched = self.consume.peek(first_record(topic, topic_id, partition, position)).await?;
        Ok(first_offset(&fetched))
    }
}

fn first_record(
    topic: &str,
    topic_id: &str,
    partition: u32,
    position: v1::Position,
) -> v1::FetchRequest {
    v1::FetchRequest {
        topic: topic.to_owned(),
        topic_id: topic_id.to_owned(),
        partition,
        position: Some(position),
        bytes_max: 1,
        records_max: 1,
        ..Default::default()
    }
}

/// Returns the offset of the first record, or else the end offset, after any trailing markers.
fn first_offset(fetched: &v1::FetchResponse) -> i64 {
    let end = fetched.next_offset.max(fetched.high_watermark);
    fetched.records.first().map_or(end, |record| record.offset)
}
