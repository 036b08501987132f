//! A model of this cluster's metadata and group coordinators. Requests to them may be lost, and may
//! take effect long after their sender has given up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::future::{Either, select};
use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::internal::{
    MirrorPartitionCall, MirrorPartitionReport, MirroredLetters, MirroredOffsets, QueueFilters,
};
use highwater_wire::v1::MirrorProblem;
use rand::RngExt;

use super::source::{INPUT, LOCAL_GROUP};
use super::{Bug, Handle, World};
use crate::cluster::{
    GroupId, MirrorState, MirrorStop, MirrorView, MirroredTopic, PartitionView, TopicPatterns,
    TopicView,
};
use crate::groups::CommittedOffset;
use crate::groups::mirrored::tests::committed;
use crate::groups::mirrored::{Merge, merge};
use crate::mirrors::source::SourceTopicId;
use crate::mirrors::target::{
    LocalMirror, LocalTopic, MetadataChange, Reports, Target, TargetError, TargetResult,
    concurrently,
};
use crate::replica::PartitionHandle;

const ROUNDS_PER_BLOCK: u64 = 8;
const PARTITION_TIMEOUT_MS: i64 = 500;

pub(super) struct TargetModel {
    pub(super) local: LocalMirror,
    pub(super) unused_raft_groups: Vec<GroupId>,
    /// The leaders that requests reach in this slice.
    pub(super) leaders: BTreeMap<GroupId, (PartitionHandle, MirrorPartitionReport)>,
    /// The requests for comparisons that reach the leaders in the next slice.
    pub(super) tickets: BTreeMap<GroupId, u64>,
    /// Each group's offset in the first partition of [`INPUT`].
    pub(super) offsets: BTreeMap<String, CommittedOffset>,
    delayed: Vec<MirroredOffsets>,
    last_block: u64,
}

fn error(is_transient: bool, message: &str) -> TargetError {
    TargetError { is_transient, message: message.to_owned() }
}

impl TargetModel {
    pub(super) fn new() -> Self {
        let patterns = TopicPatterns::new(vec!["*".into()]).expect("the pattern is valid");
        let mirror =
            Arc::new(MirrorView { patterns, is_discovering: true, ..MirrorView::default() });
        let (topics, unused_raft_groups, leaders, tickets, offsets, delayed) = Default::default();
        let local = LocalMirror { mirror, topics };
        Self { local, unused_raft_groups, leaders, tickets, offsets, delayed, last_block: 0 }
    }

    /// Returns the source's partition that a Raft group copies.
    pub(super) fn origin(&self, raft_group: GroupId) -> Option<(SourceTopicId, usize)> {
        self.local.topics.values().find_map(|topic| {
            let index = topic.partitions().position(|(_, it)| it == raft_group)?;
            Some((topic.mirrored.source_id, index))
        })
    }

    pub(super) fn advance(&mut self, name: &str, state: MirrorState) {
        let topic = self.local.topics.get_mut(name).expect("the topic exists");
        let mirrored = Arc::make_mut(&mut topic.mirrored);
        mirrored.state = mirrored.state.max(state);
    }

    fn grow(&mut self, name: &str, partitions: u32) -> TargetResult<()> {
        let topic = self.local.topics.get_mut(name).expect("the topic exists");
        if topic.mirrored.state != MirrorState::Mirroring {
            return Err(error(false, "the topic is no longer being copied"));
        }
        while topic.view.partitions.len() < partitions as usize {
            let group = self.unused_raft_groups.pop().expect("each partition is created once");
            let partition = PartitionView { group, ..PartitionView::default() };
            Arc::make_mut(&mut topic.view).partitions.push(partition);
        }
        Ok(())
    }
}

impl World {
    fn change(&mut self, change: MetadataChange) -> TargetResult<()> {
        let local = &mut self.target.local;
        match change {
            MetadataChange::CreateTopic { name, source_id, partitions, settings } => {
                if local.topics.contains_key(&name) || !local.mirror.is_discovering {
                    return Err(error(false, "the topic exists, or is not wanted"));
                }
                let view = TopicView {
                    name: name.clone(),
                    id: name.clone(),
                    partitions: Vec::new(),
                    config: settings,
                };
                let mirrored = Arc::new(MirroredTopic {
                    name: name.clone(),
                    topic_id: name.clone(),
                    mirror: String::new(),
                    source_id,
                    state: MirrorState::Mirroring,
                    failure: String::new(),
                });
                let topic = LocalTopic {
                    mirrored,
                    view: Arc::new(view),
                    queues: BTreeSet::new(),
                    letter_topics: BTreeMap::new(),
                    was_tiered: false,
                    recoveries: 0,
                };
                local.topics.insert(name.clone(), topic);
                self.target.grow(&name, partitions)?;
            }
            MetadataChange::GrowTopic { topic, partitions } => {
                self.target.grow(&topic.name, partitions)?
            }
            MetadataChange::ConfigureTopic { .. } => {
                panic!("the source's settings have not changed")
            }
            MetadataChange::FailTopic { topic, why } => {
                if local.topics[&topic.name].mirrored.state == MirrorState::Mirroring {
                    self.check_failure(&topic, &why);
                    self.target.advance(&topic.name, MirrorState::Failed);
                    let failed = self.target.local.topics.get_mut(&topic.name);
                    Arc::make_mut(&mut failed.expect("the topic exists").mirrored).failure = why;
                    self.events.push("topics failed");
                }
            }
            MetadataChange::SaveSurvey(survey) => {
                Arc::make_mut(&mut local.mirror).survey = Some(Arc::new(survey));
            }
            MetadataChange::SaveRecoveryPoint(point_ms) => {
                Arc::make_mut(&mut local.mirror).recovery_point_ms = Some(point_ms);
            }
        }
        Ok(())
    }

    /// Returns whether the command took effect.
    pub(super) fn stop(&mut self, stop: &MirrorStop) -> bool {
        let mut selected = self.target.local.topics.clone();
        selected.retain(|name, topic| {
            topic.mirrored.state < MirrorState::Stopping
                && (stop.is_whole || stop.topic_ids.contains(name))
        });
        let is_compared = |(name, topic): (&String, &LocalTopic)| {
            topic.mirrored.state == MirrorState::Mirroring && stop.topic_ids.contains(name)
        };
        if !self.target.local.mirror.is_discovering
            || !(stop.is_failover || selected.iter().all(is_compared))
        {
            return false;
        }
        selected.keys().for_each(|name| self.target.advance(name, MirrorState::Stopping));
        let mirror = Arc::make_mut(&mut self.target.local.mirror);
        mirror.is_discovering = !stop.is_whole;
        if stop.is_whole || !selected.is_empty() {
            mirror.record_stop(stop);
        }
        self.events.push(if stop.is_failover { "failovers" } else { "promotions" });
        true
    }

    fn store_offsets(&mut self, request: MirroredOffsets) -> TargetResult<u64> {
        if self.target.local.topics[INPUT].mirrored.state != MirrorState::Mirroring {
            return Err(error(true, "the topic is not being mirrored"));
        }
        let MirroredOffsets { group, round, is_final, offsets } = request;
        let [offset] = &offsets[..] else { panic!("a group has one offset: {offsets:?}") };
        let metadata = offset.metadata.clone();
        let new = CommittedOffset { metadata, ..committed(offset.offset, Some(round)) };
        let decision = merge(self.target.offsets.get(&group), &new, false, is_final);
        if decision == Merge::Store {
            self.check_offset(&group, offset);
            self.target.offsets.insert(group, new);
            self.events.push("offsets stored");
        }
        Ok(u64::from(decision == Merge::KeepLocal))
    }

    /// Delivers delayed requests, and commits as a local client.
    pub(super) fn run_coordinators(&mut self) {
        if self.random.random_ratio(1, 100)
            && let Some(request) = self.target.delayed.pop()
        {
            _ = self.store_offsets(request);
            self.events.push("offsets delayed");
        }
        if self.random.random_ratio(1, 500) {
            let round = self.target.offsets.get(LOCAL_GROUP).map_or(Some(0), |it| it.mirror_round);
            let round = round.filter(|_| self.bug == Some(Bug::LocalCommitUnmarked));
            self.target.offsets.insert(LOCAL_GROUP.into(), committed(0, round));
            self.oracle.has_local_commit = true;
        }
    }
}

impl Handle {
    pub(super) async fn request<T>(
        &self,
        serve: impl FnOnce(&mut World) -> TargetResult<T>,
    ) -> TargetResult<T> {
        let response = self.transmit().await.then(|| serve(&mut self.lock()));
        let has_returned = self.transmit().await;
        response.filter(|_| has_returned).unwrap_or_else(|| Err(error(true, "no response")))
    }

    async fn call_partition(
        &self,
        call: MirrorPartitionCall,
    ) -> Option<(GroupId, MirrorPartitionReport)> {
        self.transmit().await.then_some(())?;
        let (leader, report) = self.lock().target.leaders.get(&call.raft_group)?.clone();
        match call.change {
            Some(Change::TrimTo(offset)) => {
                self.lock().check_trim(call.raft_group, offset);
                leader.trim_mirrored(offset).await.ok()?;
            }
            Some(Change::Compare(ticket)) => {
                self.lock().target.tickets.insert(call.raft_group, ticket);
            }
            Some(Change::Stop(_)) => _ = leader.stop_mirror().await.ok()?,
            Some(Change::Floor(_) | Change::Inspect(_)) | None => {}
        }
        self.transmit().await.then_some((call.raft_group, report))
    }
}

impl Target for Handle {
    fn local(&self) -> LocalMirror {
        self.lock().target.local.clone()
    }

    fn change(&self, change: MetadataChange) -> BoxFuture<'_, TargetResult<()>> {
        Box::pin(async move { self.request(|world| world.change(change)).await })
    }

    fn reserve_rounds(&self) -> BoxFuture<'_, TargetResult<Range<u64>>> {
        Box::pin(async move {
            let reserved = self.request(|world| {
                world.target.last_block += 1;
                Ok(world.target.last_block * ROUNDS_PER_BLOCK)
            });
            reserved.await.map(|first| first..first + ROUNDS_PER_BLOCK)
        })
    }

    fn call_partitions(&self, calls: Vec<MirrorPartitionCall>) -> BoxFuture<'_, Reports> {
        Box::pin(async move {
            let mut pending = Vec::new();
            for call in calls {
                let timeout = self.sleep(PARTITION_TIMEOUT_MS).boxed();
                let first = select(self.call_partition(call).boxed(), timeout);
                pending.push(
                    first.map(|it| if let Either::Left((it, _)) = it { it } else { None }).boxed(),
                );
            }
            concurrently(pending).await.into_iter().flatten().collect()
        })
    }

    fn store_offsets(&self, offsets: MirroredOffsets) -> BoxFuture<'_, TargetResult<u64>> {
        Box::pin(async move {
            let stored = self.request(|world| {
                if !world.fault_chance(100) {
                    return world.store_offsets(offsets);
                }
                world.target.delayed.push(offsets);
                Err(error(true, "no response"))
            });
            stored.await
        })
    }

    fn store_floors<'a>(
        &'a self,
        _group: &'a str,
        topic: &'a TopicView,
        floors: &'a BTreeMap<u32, u64>,
    ) -> BoxFuture<'a, TargetResult<()>> {
        Box::pin(async move {
            self.lock().check_within_copy(topic.partitions[0].group, floors[&0]);
            Ok(())
        })
    }

    fn store_filters<'a>(
        &'a self,
        _topic: &'a TopicView,
        _filters: &'a QueueFilters,
    ) -> BoxFuture<'a, TargetResult<()>> {
        Box::pin(async move { unreachable!("this source has no filters") })
    }

    fn store_letters(&self, _letters: Vec<MirroredLetters>) -> BoxFuture<'_, TargetResult<()>> {
        Box::pin(async move { unreachable!("this source has no dead letters") })
    }

    fn import_schemas(&self) -> BoxFuture<'_, Vec<MirrorProblem>> {
        Box::pin(async move { unreachable!("this mirror copies no schemas") })
    }
}
