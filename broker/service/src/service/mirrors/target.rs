//! Gives a mirror's controller access to this cluster.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use highwater_wire::internal::call_mirror_request::Request;
use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::internal::{
    MirrorPartitionCall, MirroredFloor, MirroredLetters, MirroredOffsets, QueueFilters,
};
use highwater_wire::v1::{self, position};

use super::MirrorService;
use super::routing::call_for;
use crate::cluster::forwarding::{REQUEST_TIMEOUT, within};
use crate::cluster::{GroupConfig, MirrorView, TopicView};
use crate::mirrors::target::{
    LocalMirror, MetadataChange, Reports, Target, TargetError, TargetResult,
};
use crate::service::share_queues::{find_queue, own_queue_name};
use crate::service::{CallError, wire_offset};

pub(super) struct ClusterTarget {
    pub(super) service: Arc<MirrorService>,
    pub(super) mirror: Arc<MirrorView>,
}

fn target_error(error: impl Into<CallError>) -> TargetError {
    let error = error.into();
    TargetError { is_transient: error.is_transient(), message: error.to_string() }
}

impl Target for ClusterTarget {
    fn local(&self) -> LocalMirror {
        self.service.current(&self.mirror)
    }

    fn change(&self, change: MetadataChange) -> BoxFuture<'_, TargetResult<()>> {
        Box::pin(async move {
            let (node, mirror) = (&self.service.node, &*self.mirror);
            let changed = match change {
                MetadataChange::CreateTopic { name, source_id, partitions, settings } => {
                    node.create_mirrored_topic(mirror, &name, source_id, partitions, settings).await
                }
                MetadataChange::GrowTopic { topic, partitions } => {
                    node.grow_mirrored_topic(mirror, &topic, partitions).await
                }
                MetadataChange::ConfigureTopic { topic, set, unset } => {
                    node.configure_mirrored_topic(mirror, &topic, set, unset).await
                }
                MetadataChange::FailTopic { topic, why } => {
                    tracing::warn!(
                        mirror = mirror.name,
                        topic = topic.name,
                        why,
                        "a mirrored topic has failed; its copy is kept"
                    );
                    node.fail_mirrored_topic(&topic, &why).await
                }
                MetadataChange::SaveRecoveryPoint(ms) => node.save_recovery_point(mirror, ms).await,
                MetadataChange::SaveSurvey(survey) => node.save_mirror_survey(mirror, survey).await,
            };
            changed.map_err(target_error)
        })
    }

    fn reserve_rounds(&self) -> BoxFuture<'_, TargetResult<Range<u64>>> {
        Box::pin(async move {
            self.service.node.reserve_mirror_rounds(&self.mirror).await.map_err(target_error)
        })
    }

    fn call_partitions(&self, calls: Vec<MirrorPartitionCall>) -> BoxFuture<'_, Reports> {
        Box::pin(async move { self.service.call_partitions(calls, REQUEST_TIMEOUT).await })
    }

    fn store_offsets(&self, offsets: MirroredOffsets) -> BoxFuture<'_, TargetResult<u64>> {
        Box::pin(async move {
            let coordinator =
                self.service.groups.find(&offsets.group).await.map_err(target_error)?;
            let stored = self.service.call_node(coordinator, call_for(Request::Offsets(offsets)));
            Ok(within(REQUEST_TIMEOUT, stored).await.map_err(target_error)?.kept_offsets)
        })
    }

    fn store_floors<'a>(
        &'a self,
        group: &'a str,
        topic: &'a TopicView,
        floors: &'a BTreeMap<u32, u64>,
    ) -> BoxFuture<'a, TargetResult<()>> {
        Box::pin(async move {
            let MirrorService { node, queue_service, .. } = &*self.service;
            let Some(queue) = find_queue(&node.shared_view(), group, topic) else {
                let request = v1::QueueServiceCreateRequest {
                    name: own_queue_name(group, topic),
                    topic: topic.name.clone(),
                    settings: GroupConfig::default_queue_settings(node.feature_level()),
                    // Where the source has no floor, repeating messages is safer than skipping them.
                    start: Some(v1::Position { at: Some(position::At::Start(position::Start {})) }),
                    start_offsets: floors.iter().map(|(at, it)| (*at, wire_offset(*it))).collect(),
                    if_not_exists: true,
                    ..Default::default()
                };
                return queue_service
                    .create_unchecked(node, request)
                    .await
                    .map(drop)
                    .map_err(target_error);
            };
            let described = queue_service.describe_unchecked(&queue).await.partitions;
            let mut calls = Vec::new();
            for (&index, &offset) in floors {
                let is_there = described.get(index as usize).is_some_and(|it| {
                    it.state() != v1::QueuePartitionState::LeaderMissing
                        && it.ack_floor == wire_offset(offset)
                });
                if !is_there {
                    let change = Some(Change::Floor(MirroredFloor { queue_id: queue.id, offset }));
                    let raft_group = topic.partitions[index as usize].group;
                    calls.push(MirrorPartitionCall { raft_group, change });
                }
            }
            let count = calls.len();
            if self.call_partitions(calls).await.len() < count {
                let message =
                    format!("a leader did not confirm the position of queue '{}'", queue.name);
                return Err(TargetError { is_transient: true, message });
            }
            Ok(())
        })
    }

    fn store_filters<'a>(
        &'a self,
        topic: &'a TopicView,
        filters: &'a QueueFilters,
    ) -> BoxFuture<'a, TargetResult<()>> {
        Box::pin(
            async move { self.service.store_filters(topic, filters).await.map_err(target_error) },
        )
    }

    fn store_letters(&self, letters: Vec<MirroredLetters>) -> BoxFuture<'_, TargetResult<()>> {
        Box::pin(async move { self.service.store_letters(letters).await.map_err(target_error) })
    }

    fn import_schemas(&self) -> BoxFuture<'_, Vec<v1::MirrorProblem>> {
        Box::pin(async move { self.service.importer.import(&self.local().mirror).await })
    }
}
