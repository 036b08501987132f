//! The [`Admin`] calls for consumer groups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures::stream::{StreamExt, TryStreamExt};
use highwater_wire::isolation::Isolation;
use highwater_wire::v1;
use tokio::time::{Instant, timeout_at};

use super::pending::GroupHold;
use super::types::{self, GroupDescription, GroupOffset, GroupPartition, PartitionFlow};
use crate::admin::Admin;
use crate::backlog::Backlog;
use crate::error::{AdminError, reason};
use crate::types::{FetchOptions, Start};
use crate::unary::{CallOptions, RetryMode};

/// The most partitions whose time lag is fetched concurrently.
const CONCURRENT_FETCHES_MAX: usize = 16;

/// Values by topic and partition.
pub(super) type ByPartition<T> = BTreeMap<(String, u32), T>;

impl Admin {
    /// Describes a consumer group: members, partitions, lag, and for each partition that is not
    /// being read, the reason.
    ///
    /// The lag of a partition is unknown if its leader does not respond, or if the group has no
    /// committed offset in it: see [`GroupPartition::known_lag`] and
    /// [`GroupDescription::total_lag`].
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, AdminError> {
        Ok(self.describe_group_and_holds(group, false).await?.0)
    }

    /// Like [`Admin::describe_group`], and also returns the open transactions that the group has to
    /// wait for, by topic and partition. Pending offsets take precedence over records.
    pub async fn describe_group_with_transactions(
        &self,
        group: &str,
    ) -> Result<(GroupDescription, BTreeMap<(String, u32), GroupHold>), AdminError> {
        self.describe_group_and_holds(group, true).await
    }

    async fn describe_group_and_holds(
        &self,
        group: &str,
        wants_names: bool,
    ) -> Result<(GroupDescription, ByPartition<GroupHold>), AdminError> {
        let request = v1::GroupServiceDescribeRequest { group: group.to_owned() };
        let described = self.call(RetryMode::Always, request).await?;
        let state = described.state().into();
        let topics: BTreeSet<String> =
            described.partitions.iter().map(|partition| partition.topic.clone()).collect();
        let mut offset_ranges: ByPartition<Range<i64>> = BTreeMap::new();
        for topic in topics {
            let found = match self.get_topic(&topic).await {
                Ok(found) => found,
                // The topic was deleted after the group was described.
                Err(error) if error.reason() == reason::UNKNOWN_TOPIC => continue,
                Err(error) => return Err(error),
            };
            for partition in found.partitions {
                offset_ranges.extend(
                    partition
                        .offsets()
                        .map(|offsets| ((topic.clone(), partition.partition), offsets)),
                );
            }
        }
        let backlogs = self.unread(&described.partitions, &offset_ranges, wants_names).await?;
        let has_members = !described.members.is_empty();
        let may_wait = has_members && described.partitions.iter().any(|it| it.member_id.is_empty());
        let pending = match wants_names || may_wait {
            true => self.pending_offsets(group).await?,
            false => BTreeMap::new(),
        };
        let disconnected: BTreeSet<&str> = described
            .members
            .iter()
            .filter(|member| !member.is_connected)
            .map(|member| member.member_id.as_str())
            .collect();
        let now_ms = self.client.shared.env.wall_ms();
        let partitions: Vec<GroupPartition> = described
            .partitions
            .iter()
            .map(|partition| {
                let key = (partition.topic.clone(), partition.partition);
                let (offsets, backlog) = (offset_ranges.get(&key).cloned(), backlogs.get(&key));
                let mut partition =
                    types::partition(partition.clone(), offsets, backlog, |member| {
                        disconnected.contains(member)
                    });
                if partition.flow == PartitionFlow::NotAssigned
                    && has_members
                    && pending.contains_key(&key)
                {
                    partition.flow = PartitionFlow::HeldBack;
                }
                let held_by =
                    backlog.filter(|it| it.records == 0).and_then(|it| it.held_by.as_ref());
                partition.lag_ms = held_by.map(|it| now_ms.saturating_sub(it.started_at_ms).max(0));
                partition
            })
            .collect();
        let deadline = self.client.shared.env.now() + self.client.shared.config.request_timeout / 2;
        let partitions = futures::stream::iter(partitions)
            .map(|partition| self.with_time_lag(partition, deadline))
            .buffered(CONCURRENT_FETCHES_MAX)
            .try_collect()
            .await?;
        let group = GroupDescription {
            group: described.group,
            state,
            epoch: described.epoch,
            coordinator: described.coordinator_node_id,
            members: described.members.into_iter().map(Into::into).collect(),
            partitions,
        };
        let mut holds: ByPartition<GroupHold> = backlogs
            .into_iter()
            .filter_map(|(key, it)| Some((key, GroupHold::Records(it.held_by?))))
            .collect();
        holds.extend(pending.into_iter().map(|(key, it)| (key, GroupHold::Offsets(it))));
        Ok((group, holds))
    }

    /// Measures the partitions in which a group is below the high watermark.
    async fn unread(
        &self,
        partitions: &[v1::GroupPartition],
        offset_ranges: &ByPartition<Range<i64>>,
        wants_names: bool,
    ) -> Result<ByPartition<Backlog>, AdminError> {
        let mut by_topic: BTreeMap<String, Vec<(u32, Range<i64>)>> = BTreeMap::new();
        for it in partitions {
            let Some(offsets) = offset_ranges.get(&(it.topic.clone(), it.partition)) else {
                continue;
            };
            let unread = it.committed_offset.unwrap_or(0).max(offsets.start)..offsets.end;
            if !unread.is_empty() {
                by_topic.entry(it.topic.clone()).or_default().push((it.partition, unread));
            }
        }
        let mut backlogs = BTreeMap::new();
        for (topic, ranges) in by_topic {
            let measured =
                match self.measure(&topic, &ranges, Isolation::Committed, wants_names).await {
                    Err(error) if error.reason() == reason::UNKNOWN_TOPIC => continue,
                    measured => measured?,
                };
            for ((partition, unread), backlog) in ranges.into_iter().zip(measured) {
                let Some(mut backlog) = backlog else { continue };
                // A group that is already past the transaction reads uncommitted records.
                backlog.held_by.take_if(|it| it.stable_offset < unread.start);
                backlogs.insert((topic.clone(), partition), backlog);
            }
        }
        Ok(backlogs)
    }

    /// Fills in `lag_ms` from the timestamp of the first unconsumed record, if that is read by
    /// `deadline`.
    async fn with_time_lag(
        &self,
        mut partition: GroupPartition,
        deadline: Instant,
    ) -> Result<GroupPartition, AdminError> {
        let has_leader = partition.flow != PartitionFlow::LeaderMissing;
        if let Some(from) = partition.committed_offset.filter(|_| partition.lag > 0 && has_leader) {
            let start = Start::Offset(from.max(partition.log_start_offset));
            let options =
                FetchOptions { start, records_max: 1, bytes_max: 1, ..Default::default() };
            // A deleted record or a remote store that is down just leaves the age unknown.
            let final_reason = Some(reason::REMOTE_UNAVAILABLE);
            let call = CallOptions { final_reason, ..CallOptions::default() };
            let fetched = self.fetch_with(&partition.topic, partition.partition, options, call);
            let fetched = timeout_at(deadline, fetched).await.ok().and_then(Result::ok);
            if let Some(event) = fetched.and_then(|it| it.events.into_iter().next()) {
                let now_ms = self.client.shared.env.wall_ms();
                partition.set_time_lag(now_ms.saturating_sub(event.timestamp_ms).max(0), now_ms);
            }
        }
        Ok(partition)
    }

    /// Returns a consumer group's committed offsets; empty if it has none.
    pub async fn group_offsets(&self, group: &str) -> Result<Vec<GroupOffset>, AdminError> {
        let request = v1::FetchOffsetsRequest { group: group.to_owned() };
        let response = self.call(RetryMode::Always, request).await?;
        Ok(response.offsets.into_iter().map(Into::into).collect())
    }

    /// Atomically commits offsets for a consumer group. The group must have no members.
    ///
    /// Offsets only move forward: a partition whose committed offset is higher keeps it. Use
    /// [`Admin::reset_group_offsets`] to rewind.
    pub async fn commit_group_offsets(
        &self,
        group: &str,
        offsets: &[GroupOffset],
    ) -> Result<(), AdminError> {
        let offsets = offsets.iter().map(|offset| v1::CommittedOffset {
            topic: offset.topic.clone(),
            partition: offset.partition,
            offset: offset.offset,
            ..Default::default()
        });
        let request =
            v1::CommitOffsetsRequest { group: group.to_owned(), offsets: offsets.collect() };
        // Committing the same offsets again is idempotent.
        self.call(RetryMode::Always, request).await.map(drop)
    }

    /// Resets the committed offsets of a consumer group without members, and returns the new
    /// offsets.
    ///
    /// An empty `partitions` selects every partition of the topic. With `dry_run`, nothing is
    /// changed.
    pub async fn reset_group_offsets(
        &self,
        group: &str,
        topic: &str,
        partitions: &[u32],
        to: Start,
        dry_run: bool,
    ) -> Result<Vec<GroupOffset>, AdminError> {
        let request = v1::ResetOffsetsRequest {
            group: group.to_owned(),
            topic: topic.to_owned(),
            to: Some(to.into()),
            dry_run,
            partitions: partitions.to_vec(),
        };
        // A retry with an offset or a timestamp is idempotent. One with `Latest` is not, because
        // the end of the log may have moved.
        let retry_mode = match to {
            Start::Latest if !dry_run => RetryMode::IfNotApplied,
            _ => RetryMode::Always,
        };
        let response = self.call(retry_mode, request).await?;
        Ok(response.offsets.into_iter().map(Into::into).collect())
    }

    /// Deletes a consumer group without members, including its committed offsets.
    pub async fn delete_group(&self, group: &str) -> Result<(), AdminError> {
        let request = v1::GroupServiceDeleteRequest { group: group.to_owned() };
        self.call(RetryMode::IfNotApplied, request).await.map(drop)
    }
}
