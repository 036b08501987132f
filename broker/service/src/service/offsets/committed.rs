//! Reads, commits and resets a group's offsets for callers that are not members.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::stream::{StreamExt, TryStreamExt};
use highwater_wire::internal::forwarded_request::Call;
use highwater_wire::v1;

use super::OffsetService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::forwarding::RetryMode;
use crate::error::BrokerError;
use crate::groups::{CommittedOffset, NewOffset};
use crate::service::FaultPoint;
use crate::service::consume::fetch::start;
use crate::service::cursors::cursor::Cursor;
use crate::service::error::CallError;
use crate::service::forwarding::Forwarding;

/// The number of positions that a reset resolves concurrently.
const LOOKUP_CONCURRENCY: usize = 16;

impl OffsetService {
    /// Commits offsets of an empty group, all or none. Offsets only move forward. Requires
    /// `consume` on the group and on every topic.
    pub async fn commit(
        &self,
        principal: &Principal,
        request: v1::CommitOffsetsRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::CommitOffsetsResponse, CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(&request.group))?;
        let topics: BTreeSet<&str> = request.offsets.iter().map(|it| it.topic.as_str()).collect();
        for topic in topics {
            self.authorizer.authorize(principal, Right::Consume, Resource::Topic(topic))?;
            self.faults.check(FaultPoint::Commit, topic)?;
        }
        let local = || self.advance_offsets_here(request.clone());
        let call = Call::AdvanceOffsets(request.clone());
        Forwarding::repeatable(&self.node, timeout).call(call, local).await
    }

    /// Commits offsets of an empty group that this node coordinates, unless they are lower.
    pub async fn advance_offsets_here(
        &self,
        request: v1::CommitOffsetsRequest,
    ) -> Result<v1::CommitOffsetsResponse, BrokerError> {
        let offsets = request.offsets.into_iter().map(new_offset).collect();
        self.groups.commit(&request.group, offsets).await?;
        Ok(v1::CommitOffsetsResponse {})
    }

    /// Returns a group's offsets in the topics that `principal` may see. Requires `see` on the
    /// group.
    pub async fn fetch(
        &self,
        principal: &Principal,
        group: &str,
        timeout: Option<Duration>,
    ) -> Result<v1::FetchOffsetsResponse, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Group(group))?;
        let local = || self.fetch_offsets_here(group);
        let request = v1::FetchOffsetsRequest { group: group.to_owned() };
        let mut fetched = Forwarding::repeatable(&self.node, timeout)
            .run(local, |calls, to| calls.forward_fetch_offsets(to, request.clone()))
            .await?;
        let mut is_visible = self.authorizer.topic_filter(principal);
        fetched.offsets.retain(|it| is_visible(&it.topic));
        Ok(fetched)
    }

    /// Resets the offsets of an empty group. Requires `admin` on the group and `see` on the topic.
    pub async fn reset(
        &self,
        principal: &Principal,
        request: v1::ResetOffsetsRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::ResetOffsetsResponse, CallError> {
        self.authorize_reset(principal, &request).await?;
        self.reset_at_coordinator(&request, timeout).await
    }

    /// Like [`Self::reset`], but a dry run requires only `see` on the group and the topic, since
    /// that permission already reveals the same offsets.
    pub async fn reset_anywhere(
        &self,
        principal: &Principal,
        request: v1::ResetOffsetsRequest,
    ) -> Result<v1::ResetOffsetsResponse, CallError> {
        if request.dry_run {
            self.authorizer.authorize(principal, Right::See, Resource::Group(&request.group))?;
            self.authorizer.authorize(principal, Right::See, Resource::Topic(&request.topic))?;
        } else {
            self.authorize_reset(principal, &request).await?;
        }
        self.reset_at_coordinator(&request, None).await
    }

    async fn reset_at_coordinator(
        &self,
        request: &v1::ResetOffsetsRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::ResetOffsetsResponse, CallError> {
        let local = || self.reset_offsets_here(request.clone());
        let forwarding = match request.dry_run {
            true => Forwarding::repeatable(&self.node, timeout),
            // A repeated reset to the end would also skip the events that have arrived meanwhile.
            false => Forwarding::at_most_once(&self.node),
        };
        let reset = forwarding
            .run(local, |calls, to| calls.forward_reset_offsets(to, request.clone()))
            .await?;
        if !request.dry_run {
            self.statistics_cache.invalidate(&*self.clock);
        }
        Ok(reset)
    }

    /// Fails unless `principal` may publish to all of `topics`, for a caller that must know before
    /// it publishes to the first.
    pub fn check_may_publish<'a>(
        &self,
        principal: &Principal,
        mut topics: impl Iterator<Item = &'a String>,
    ) -> Result<(), BrokerError> {
        topics.try_for_each(|it| {
            self.authorizer.authorize(principal, Right::Publish, Resource::Topic(it))
        })
    }

    pub async fn authorize_reset(
        &self,
        principal: &Principal,
        request: &v1::ResetOffsetsRequest,
    ) -> Result<(), BrokerError> {
        self.authorizer
            .authorize_admin(principal, Operation::ALTER, Resource::Group(&request.group))
            .await?;
        self.authorizer.authorize(principal, Right::See, Resource::Topic(&request.topic))
    }

    /// Returns the offset to which a reset would move each partition.
    pub(in crate::service) async fn reset_positions(
        &self,
        request: &v1::ResetOffsetsRequest,
    ) -> Result<Vec<v1::CommittedOffset>, CallError> {
        let topic = self.partitions.topic(&request.topic, "", false).await?;
        let all = 0..u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        let partitions = match request.partitions.is_empty() {
            true => all.collect(),
            false => request.partitions.clone(),
        };
        futures::stream::iter(partitions)
            .map(|partition| self.reset_position(request, &topic.id, partition))
            .buffered(LOOKUP_CONCURRENCY)
            .try_collect()
            .await
    }

    async fn reset_position(
        &self,
        request: &v1::ResetOffsetsRequest,
        topic_id: &str,
        partition: u32,
    ) -> Result<v1::CommittedOffset, CallError> {
        let to = request.to.unwrap_or(start());
        let offset = self.cursors.offset_of(&request.topic, topic_id, partition, to).await?;
        Ok(v1::CommittedOffset {
            topic: request.topic.clone(),
            topic_id: topic_id.to_owned(),
            partition,
            offset,
            ..Default::default()
        })
    }

    /// Resets the offsets of a group that this node coordinates. A dry run only returns them.
    pub async fn reset_offsets_here(
        &self,
        request: v1::ResetOffsetsRequest,
    ) -> Result<v1::ResetOffsetsResponse, CallError> {
        let offsets = self.reset_positions(&request).await?;
        let new = offsets.iter().cloned().map(new_offset).collect();
        self.groups.reset(&request.group, new, request.dry_run).await?;
        Ok(v1::ResetOffsetsResponse { offsets })
    }

    /// Stores a cursor's offsets, even lower ones, for an empty group that this node coordinates.
    pub async fn commit_offsets_here(
        &self,
        request: v1::CommitOffsetsRequest,
    ) -> Result<v1::CommitOffsetsResponse, BrokerError> {
        let offsets = request.offsets.into_iter().map(new_offset).collect();
        let dry_run = false;
        self.groups.reset(&request.group, offsets, dry_run).await?;
        Ok(v1::CommitOffsetsResponse {})
    }

    /// Returns the committed offsets of a group that this node coordinates.
    pub async fn fetch_offsets_here(
        &self,
        group: &str,
    ) -> Result<v1::FetchOffsetsResponse, BrokerError> {
        let committed = self.groups.fetch(group).await?.committed;
        let offset = |((topic, partition), committed): (_, CommittedOffset)| v1::CommittedOffset {
            topic,
            partition,
            offset: committed.offset,
            metadata: committed.metadata,
            committed_at_ms: committed.committed_at_ms,
            topic_id: committed.topic_id,
        };
        Ok(v1::FetchOffsetsResponse { offsets: committed.into_iter().map(offset).collect() })
    }

    /// Returns a group's committed offsets, wherever its coordinator is.
    pub(in crate::service) async fn fetch_anywhere(
        &self,
        group: &str,
    ) -> Result<v1::FetchOffsetsResponse, CallError> {
        let request = v1::FetchOffsetsRequest { group: group.to_owned() };
        let local = || self.fetch_offsets_here(group);
        self.node
            .call_leader(RetryMode::ReadOnce, None, local, |calls, to| {
                calls.forward_fetch_offsets(to, request.clone())
            })
            .await
    }

    /// Commits a reader's cursor for a group, wherever the coordinator is. An earlier cursor moves
    /// the group back. Requires `consume` on the group and on the topic.
    pub async fn commit_cursor(
        &self,
        principal: &Principal,
        group: &str,
        cursor: &Cursor,
    ) -> Result<(), CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(group))?;
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&cursor.topic))?;
        self.cursors.check_cursor(cursor).await?;
        // The coordinator assumes that a new commit refers to the current log, so first rewind any
        // position that a recovery has truncated.
        let cursor = &self.cursors.rewind_truncated(cursor).await?;
        let offset = |(partition, offset): (&u32, &i64)| v1::CommittedOffset {
            topic: cursor.topic.clone(),
            topic_id: cursor.topic_id.clone(),
            partition: *partition,
            offset: *offset,
            ..Default::default()
        };
        let offsets = cursor.next.iter().map(offset).collect();
        let request = v1::CommitOffsetsRequest { group: group.to_owned(), offsets };
        self.commit_anywhere(request).await
    }

    /// Like [`Self::commit_offsets_here`], wherever the coordinator is.
    pub(in crate::service) async fn commit_anywhere(
        &self,
        request: v1::CommitOffsetsRequest,
    ) -> Result<(), CallError> {
        let mode = RetryMode::IdempotentWrite("the group coordinator");
        let local = || self.commit_offsets_here(request.clone());
        let committed = self.node.call_leader(mode, None, local, |calls, to| {
            calls.forward_commit_offsets(to, request.clone())
        });
        committed.await.map(drop)
    }

    /// Returns a cursor at a group's committed offsets. Partitions without one start at `position`.
    pub async fn cursor_of_group(
        &self,
        principal: &Principal,
        group: &str,
        topic: &str,
        partition: Option<u32>,
        position: v1::Position,
    ) -> Result<Cursor, CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(group))?;
        let mut cursor = self.cursors.open(principal, topic, partition, position).await?;
        let mut committed = self.fetch_anywhere(group).await?.offsets;
        // Offsets in an earlier topic of this name do not apply.
        committed.retain(|it| it.topic == topic && it.topic_id == cursor.topic_id);
        // A commit of a cursor over all partitions covers partitions 0 to n - 1. Any other
        // partitions were added after that commit, so start them at offset 0. Starting at the end
        // would skip events that the group has not read.
        let is_prefix = committed.iter().all(|it| (it.partition as usize) < committed.len());
        let is_end = matches!(position.at, Some(v1::position::At::End(_)));
        if cursor.covers_all_partitions && is_end && is_prefix && !committed.is_empty() {
            cursor.next.values_mut().for_each(|next| *next = 0);
        }
        // The group has not moved since its last commit.
        if let Some(last_ms) = committed.iter().map(|it| it.committed_at_ms).max() {
            cursor.issued_ms = cursor.issued_ms.map(|_| last_ms);
        }
        for committed in committed {
            if let Some(next) = cursor.next.get_mut(&committed.partition) {
                *next = committed.offset;
            }
        }
        Ok(cursor)
    }
}

fn new_offset(offset: v1::CommittedOffset) -> NewOffset {
    let v1::CommittedOffset { topic, topic_id, partition, offset, metadata, .. } = offset;
    NewOffset { topic, topic_id, partition, offset, metadata, leader_epoch: None }
}
