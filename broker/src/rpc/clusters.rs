//! ClusterService. Owns: how the cluster looks from outside, and its problems in plain words. Never: decides who belongs to it.

use std::sync::Arc;

use futures::StreamExt;
use highwater_proto::v1;
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::{Answers, Calls};
use super::listener_context::{ListenerContext, deadline};
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::service::topic_config::TopicConfig;
use crate::service::{SharedView, TopicView};

pub(super) fn add_to(calls: &mut Calls, door: &ListenerContext) {
    calls.unary("/highwater.v1.ClusterService/GetCluster", door, get_cluster);
    calls.unary("/highwater.v1.ClusterService/GetHealth", door, get_health);
    calls.unary("/highwater.v1.ClusterService/GetMetadata", door, get_metadata);
    calls.listing("/highwater.v1.ClusterService/WatchMetadata", door, watch_metadata);
    calls.unary("/highwater.v1.ClusterService/TransferLeadership", door, transfer_leadership);
    calls.unary("/highwater.v1.ClusterService/ReassignPartition", door, reassign_partition);
    calls.unary("/highwater.v1.ClusterService/AddNode", door, add_node);
    calls.unary("/highwater.v1.ClusterService/RemoveNode", door, remove_node);
    calls.unary("/highwater.v1.ClusterService/Rebalance", door, rebalance);
    calls.unary("/highwater.v1.ClusterService/CheckHealth", door, check_health);
    calls.unary("/highwater.v1.ClusterService/Recover", door, recover);
}

async fn get_cluster(
    door: ListenerContext,
    _: Request<v1::GetClusterRequest>,
) -> Result<Response<v1::GetClusterResponse>, Status> {
    let view = door.node.shared_view();
    Ok(Response::new(v1::GetClusterResponse {
        broker: Some(door.broker_info()),
        metadata_leader: door.node.metadata_leader(),
        nodes: door.nodes(&view),
        topics: count(view.topics.len()),
        partitions: count(view.topics.partition_count()),
        removed_nodes: view.removed_nodes.clone(),
    }))
}

async fn get_health(
    door: ListenerContext,
    _: Request<v1::GetHealthRequest>,
) -> Result<Response<v1::GetHealthResponse>, Status> {
    Ok(Response::new(door.health().await.into()))
}

async fn check_health(
    door: ListenerContext,
    request: Request<v1::CheckHealthRequest>,
) -> Result<Response<v1::CheckHealthResponse>, Status> {
    let checked = match request.into_inner().without_node_id {
        0 => Ok(door.health().await),
        node => door.health_without(node).await,
    };
    door.answer(checked.map(Into::into))
}

async fn get_metadata(
    door: ListenerContext,
    request: Request<v1::GetMetadataRequest>,
) -> Result<Response<v1::GetMetadataResponse>, Status> {
    // Old partitions, or the id that a topic had, would end clients for good.
    let view = door.node.shared_member_view().map_err(|error| door.status(&error.into()))?;
    let caller = caller_of(&request)?;
    let topics = &request.get_ref().topics;
    for topic in topics {
        door.allow(&caller, Right::See, Resource::Topic(topic))?;
    }
    if let Some(missing) = topics.iter().find(|name| !view.topics.contains_key(name))
        && let error @ BrokerError::NotReady { .. } = door.node.unknown_topic(missing)
    {
        // Left out of the answer it would be taken for a topic that does not exist.
        return Err(door.status(&error.into()));
    }
    Ok(Response::new(door.metadata(&view, topics, &caller)))
}

async fn watch_metadata(
    door: ListenerContext,
    request: Request<v1::WatchMetadataRequest>,
) -> Result<Response<Answers<v1::WatchMetadataResponse>>, Status> {
    let time_left = deadline(request.metadata().as_ref());
    let caller = caller_of(&request)?;
    let topics = request.into_inner().topics;
    for topic in &topics {
        door.allow(&caller, Right::See, Resource::Topic(topic))?;
    }
    let guard = door.metrics.stream_opened("metadata");
    let ended = door.clone().watch_ended(caller.clone(), time_left);
    // Changes that come faster than the client reads are told as one.
    // Those of a node that is still catching up are old news.
    let node = door.node.clone();
    let known = WatchStream::new(door.node.watch_shared_view())
        .filter(move |_| std::future::ready(node.is_caught_up()));
    let changes = known.map(move |view| {
        let _open = &guard;
        Ok(v1::WatchMetadataResponse { metadata: Some(door.metadata(&view, &topics, &caller)) })
    });
    Ok(Response::new(Box::pin(changes.take_until(Box::pin(ended)))))
}

async fn transfer_leadership(
    door: ListenerContext,
    request: Request<v1::TransferLeadershipRequest>,
) -> Result<Response<v1::TransferLeadershipResponse>, Status> {
    let request = request.into_inner();
    let leader = door.retry_until_leader(|| door.transfer(&request)).await;
    door.answer(leader.map(|leader| v1::TransferLeadershipResponse { leader }))
}

async fn reassign_partition(
    door: ListenerContext,
    request: Request<v1::ReassignPartitionRequest>,
) -> Result<Response<v1::ReassignPartitionResponse>, Status> {
    let v1::ReassignPartitionRequest { topic, partition, node_ids, replace_node_ids } =
        request.into_inner();
    let node = &door.node;
    let decided = node.reassign_partition(&topic, partition, node_ids, replace_node_ids).await;
    door.answer(decided.map(|()| v1::ReassignPartitionResponse {}))
}

async fn add_node(
    door: ListenerContext,
    request: Request<v1::AddNodeRequest>,
) -> Result<Response<v1::AddNodeResponse>, Status> {
    let node_id = request.into_inner().node_id;
    let decided = door.node.add_node(node_id).await;
    door.answer(decided.map(|()| v1::AddNodeResponse { node_id }))
}

async fn remove_node(
    door: ListenerContext,
    request: Request<v1::RemoveNodeRequest>,
) -> Result<Response<v1::RemoveNodeResponse>, Status> {
    let decided = door.node.remove_node(request.into_inner().node_id).await;
    door.answer(decided.map(|()| v1::RemoveNodeResponse {}))
}

async fn recover(
    door: ListenerContext,
    request: Request<v1::RecoverRequest>,
) -> Result<Response<v1::RecoverResponse>, Status> {
    let v1::RecoverRequest { topic, partition, from_node_id } = request.into_inner();
    let found = door.node.recover(&topic, partition, from_node_id).await;
    door.answer(found)
}

async fn rebalance(
    door: ListenerContext,
    request: Request<v1::RebalanceRequest>,
) -> Result<Response<v1::RebalanceResponse>, Status> {
    let planned = door.node.rebalance(request.into_inner().execute).await;
    let (moves, started) = planned.map_err(|error| door.status(&error.into()))?;
    let moves = moves.into_iter().map(|planned| v1::PlannedMove {
        topic: planned.topic,
        partition: planned.partition,
        from_node_ids: planned.from,
        to_node_ids: planned.to,
    });
    Ok(Response::new(v1::RebalanceResponse { moves: moves.collect(), started: count(started) }))
}

impl ListenerContext {
    /// All nodes, by id, with the addresses of this listener.
    fn nodes(&self, view: &SharedView) -> Vec<v1::Node> {
        let nodes = view.nodes.values().map(|node| v1::Node {
            id: node.id,
            address: self.node_address(node),
            internal_address: node.internal_address.clone(),
            alive: self.node.is_alive(node.id),
            leaders: count(view.led_by(node.id)),
            replicas: count(view.topics.share_of(node.id).replicas),
            version: node.version.clone(),
            state: match node.is_draining {
                true => v1::NodeState::Draining.into(),
                false => v1::NodeState::Active.into(),
            },
            rack: node.rack.clone(),
        });
        nodes.collect()
    }

    /// What a client needs to route; all topics if it names none.
    fn metadata(
        &self,
        view: &SharedView,
        topics: &[String],
        caller: &Principal,
    ) -> v1::GetMetadataResponse {
        let wanted: Vec<&Arc<TopicView>> = if topics.is_empty() {
            let is_shown = |it: &&Arc<TopicView>| self.may_see(caller, Resource::Topic(&it.name));
            view.topics.values().filter(is_shown).collect()
        } else {
            topics.iter().filter_map(|name| view.topics.get(name)).collect()
        };
        v1::GetMetadataResponse {
            broker: Some(self.broker_info()),
            nodes: self.nodes(view),
            topics: wanted.into_iter().map(|topic| topic_metadata(view, topic)).collect(),
            version: view.version,
        }
    }
}

fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

fn topic_metadata(view: &SharedView, topic: &TopicView) -> v1::TopicMetadata {
    let partitions = topic.partitions.iter().zip(0_u32..).map(|(place, partition)| {
        let (leader, leader_epoch) = view.leaders.get(&place.group).copied().unwrap_or_default();
        v1::PartitionMetadata { partition, leader, leader_epoch }
    });
    v1::TopicMetadata {
        name: topic.name.clone(),
        id: topic.id.clone(),
        partitions: partitions.collect(),
        record_bytes_max: TopicConfig::read(&topic.config).record_bytes_max,
    }
}
