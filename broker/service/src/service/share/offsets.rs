//! Describes, moves and deletes a share group's start offsets, which are its queues' ack floors.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use highwater_wire::v1::{self, position};

use super::{SharePartitionError, ShareService};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{Node, QueueView, SharedView, TopicView};
use crate::error::BrokerError;
use crate::groups::check_group_name;
use crate::service::groups::admin::delete_if_present;
use crate::service::share_queues::{find_queue, own_queue, own_queue_name};
use crate::service::{CallError, partition_number};

/// The number of partitions that are moved concurrently.
const SEEK_CONCURRENCY: usize = 16;

/// A group's progress in one partition.
#[derive(Clone, Copy, Debug)]
pub struct ShareOffset {
    /// Every record below this offset is finished.
    pub start_offset: i64,
    pub leader_epoch: u64,
    /// The number of unfinished records.
    pub lag: u64,
}

/// The result for each requested partition of a topic.
#[derive(Debug)]
pub struct ShareTopicOffsets<T> {
    pub topic: String,
    pub partitions: Vec<(i32, Result<T, SharePartitionError>)>,
}

impl<T> ShareTopicOffsets<T> {
    fn failed(
        topic: String,
        indexes: impl IntoIterator<Item = i32>,
        error: &SharePartitionError,
    ) -> Self {
        let partitions = indexes.into_iter().map(|index| (index, Err(error.clone())));
        Self { topic, partitions: partitions.collect() }
    }
}

impl ShareService {
    /// Returns a group's progress in some partitions, or in all topics that `principal` may see.
    /// Where the group has none, the result is `None`. Requires `see` on the group and the topics.
    pub async fn describe_offsets(
        &self,
        principal: &Principal,
        group: &str,
        topics: Option<Vec<(String, Vec<i32>)>>,
    ) -> Result<Vec<ShareTopicOffsets<Option<ShareOffset>>>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Group(group))?;
        check_group_name(group)?;
        let view = self.node.shared_member_view()?;
        let topics = topics.unwrap_or_else(|| {
            let mut topics = topics_of(&view, group);
            topics.retain(|topic, _| self.authorizer.may_see(principal, Resource::Topic(topic)));
            topics.into_iter().collect()
        });
        let mut results = Vec::with_capacity(topics.len());
        for (topic, indexes) in topics {
            let queue = view.topics.get(&topic).and_then(|it| find_queue(&view, group, it));
            let check_queue = |queue: &Arc<QueueView>| {
                self.authorizer.check_queue_not_denied(principal, Operation::DESCRIBE, &queue.name)
            };
            let allowed = self.authorizer.authorize(principal, Right::See, Resource::Topic(&topic));
            if let Err(error) = allowed.and_then(|()| queue.iter().try_for_each(check_queue)) {
                results.push(ShareTopicOffsets::failed(topic, indexes, &error.into()));
                continue;
            }
            let described = match &queue {
                Some(queue) => self.queue_service.describe_unchecked(queue).await.partitions,
                None => Vec::new(),
            };
            let partitions = indexes.into_iter().map(|index| {
                let found = described.get(partition_number(index) as usize);
                (index, found.map(|it| share_offset(&view, &topic, it)).transpose())
            });
            let partitions = partitions.collect();
            results.push(ShareTopicOffsets { topic, partitions });
        }
        Ok(results)
    }

    /// Moves an empty group that this node coordinates, and creates it if necessary. As in Kafka,
    /// that requires `consume` on the group and the topics. Moving a queue that the group does not
    /// own affects other workers, so it also requires `admin` on that queue.
    pub async fn alter_offsets(
        &self,
        principal: &Principal,
        group: &str,
        topics: Vec<(String, Vec<(i32, i64)>)>,
    ) -> Result<Vec<ShareTopicOffsets<()>>, BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(group))?;
        self.node.shared_member_view()?;
        let may_create = true;
        self.groups.check_share_group_is_empty(group, may_create).await?;
        let mut results = Vec::with_capacity(topics.len());
        for (topic, offsets) in topics {
            let result = match self.queue_to_move(principal, group, &topic).await {
                Ok(queue) => {
                    let queue = &queue;
                    let moved = stream::iter(offsets).map(|(index, offset)| async move {
                        let moved = self.move_start(queue, partition_number(index), offset).await;
                        (index, moved.map_err(Into::into))
                    });
                    let partitions = moved.buffered(SEEK_CONCURRENCY).collect().await;
                    ShareTopicOffsets { topic, partitions }
                }
                Err(error) => {
                    let indexes = offsets.into_iter().map(|(index, _)| index);
                    ShareTopicOffsets::failed(topic, indexes, &error.into())
                }
            };
            results.push(result);
        }
        Ok(results)
    }

    async fn queue_to_move(
        &self,
        principal: &Principal,
        group: &str,
        topic: &str,
    ) -> Result<Arc<QueueView>, CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(topic))?;
        let topic = self.node.topic(topic, "")?;
        self.authorizer.check_share_queue(principal, Operation::ALTER, group, &topic)?;
        self.node.check_writable(&topic.name)?;
        let queue = self.ensure_share_queue(group, &topic).await?;
        if queue.share_group().is_none() {
            self.authorizer
                .authorize_admin(principal, Operation::ALTER, Resource::Queue(&queue.name))
                .await?;
        } else {
            // `consume` on the group is what allows this move.
            self.authorizer.check_queue_not_denied(principal, Operation::READ, &queue.name)?;
        }
        Ok(queue)
    }

    /// An offset that retention has deleted moves the queue to the start of the log.
    async fn move_start(
        &self,
        queue: &Arc<QueueView>,
        partition: u32,
        offset: i64,
    ) -> Result<(), CallError> {
        let seek = |at| {
            self.queue_service.seek_unchecked(queue, Some(partition), v1::Position { at: Some(at) })
        };
        let target = v1::Position { at: Some(position::At::Offset(offset)) };
        let skipped = self.queue_service.count_skipped(queue, Some(partition), target).await;
        match seek(position::At::Offset(offset)).await {
            Err(error) if offset >= 0 && error.log_start_above(offset).is_some() => {
                seek(position::At::Start(position::Start {})).await.map(drop)
            }
            moved => moved.map(|_| {
                skipped.log_loss(&queue.name, "a reset of a share group skips unfinished events");
            }),
        }
    }

    /// Deletes the queues that an empty group has created for these topics. Requires DELETE on the
    /// group, and `consume` on the topics.
    pub async fn delete_offsets(
        &self,
        principal: &Principal,
        group: &str,
        topics: &[String],
    ) -> Result<Vec<Result<(), SharePartitionError>>, BrokerError> {
        let node = self
            .authorizer
            .authorize_admin(principal, Operation::DELETE, Resource::Group(group))
            .await?;
        let may_create = false;
        self.groups.check_share_group_is_empty(group, may_create).await?;
        // A queue may just have been created through another node.
        node.confirm_metadata().await?;
        let mut results = Vec::with_capacity(topics.len());
        for topic in topics {
            let found = self
                .authorizer
                .authorize(principal, Right::Consume, Resource::Topic(topic))
                .and_then(|()| node.topic(topic, ""))
                .and_then(|topic| {
                    let queue = own_queue_name(group, &topic);
                    self.authorizer
                        .check_queue_not_denied(principal, Operation::DELETE, &queue)
                        .map(|()| topic)
                });
            results.push(match found {
                Ok(topic) => delete_own_queue(&node, group, &topic).await,
                Err(error) => Err(error.into()),
            });
        }
        Ok(results)
    }
}

async fn delete_own_queue(
    node: &Node,
    group: &str,
    topic: &TopicView,
) -> Result<(), SharePartitionError> {
    let view = node.shared_view();
    if let Some(queue) = own_queue(&view, group, topic) {
        return Ok(delete_if_present(node, &queue).await?);
    }
    let queue = find_queue(&view, group, topic).ok_or(SharePartitionError::NoQueue)?;
    let why = "does not belong to the group; delete it with 'broker-cli queue delete'".to_owned();
    Err(BrokerError::InvalidArgument { field: format!("queue '{}'", queue.name), why }.into())
}

/// Returns the topics in which a group has a queue, with all their partitions.
fn topics_of(view: &SharedView, group: &str) -> BTreeMap<String, Vec<i32>> {
    let queues = view.queues.values().filter(|it| it.share_group().unwrap_or(&it.name) == group);
    let topics = queues.filter_map(|queue| view.topic_of(queue));
    topics.map(|it| (it.name.clone(), (0..).take(it.partitions.len()).collect())).collect()
}

fn share_offset(
    view: &SharedView,
    topic: &str,
    described: &v1::QueuePartition,
) -> Result<ShareOffset, SharePartitionError> {
    let placement = view.placement(topic, described.partition);
    let leader = placement.and_then(|placement| view.leaders.get(&placement.group));
    let has_responded = described.state() != v1::QueuePartitionState::LeaderMissing;
    let (Some((_, leader_epoch)), true) = (leader, has_responded) else {
        return Err(BrokerError::NotLeader { leader: None }.into());
    };
    let counts = described.counts.unwrap_or_default();
    let lag =
        counts.ready + counts.in_flight + counts.delayed + counts.dead_lettering + counts.stuck;
    // A reopened message lies below the floor, and a mirror that copied the floor would skip it.
    let start_offset = match lag {
        0 => described.ack_floor,
        _ => described.ack_floor.min(described.first_unfinished_offset),
    };
    Ok(ShareOffset { start_offset, leader_epoch: *leader_epoch, lag })
}
