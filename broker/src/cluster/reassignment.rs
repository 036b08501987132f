//! Moves partitions: takes the groups that this node leads from the members they have to those the metadata says.
//!
//! Owns: when the next step is taken, and how many partitions are on their way at once. Never: remembers anything: the target is
//! metadata, the members are the group's, and whoever leads next goes on from there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_proto::internal::metadata_command::Command;
use highwater_proto::internal::{FinishReassignment, ReassignPartition};
use tokio::sync::Semaphore;

use super::commands::command;
use super::majority::list;
use super::node::Node;
use super::{GroupId, NodeId, ReplicaId};
use crate::error::BrokerError;
use crate::maps::IntoMap;
use crate::replica::{PartitionHandle, Step};

/// How long the answer to what a group can do without may be no before it counts.
const DOUBT_MAX: Duration = Duration::from_secs(3);
/// Pause between two looks for partitions to move, and between two steps of one.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

impl Node {
    /// Runs until the node stops.
    pub(super) async fn move_loop(self) {
        // The data of each goes over the network and to a disk.
        let slots = Semaphore::new(usize::try_from(self.inner.config.moves_max).unwrap_or(1));
        let mut under_way = BTreeSet::new();
        let mut moves = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(LOOK_PAUSE) => {
                    for group in self.reassigned_here() {
                        if under_way.insert(group) {
                            moves.push(self.move_while_leading(group, &slots));
                        }
                    }
                }
                Some(group) = moves.next() => {
                    under_way.remove(&group);
                }
            }
        }
    }

    /// Groups with a target that this node leads.
    fn reassigned_here(&self) -> Vec<GroupId> {
        let metadata = self.metadata();
        let leads = |group: &GroupId| self.engine().get(*group).is_some_and(|r| r.is_leader());
        metadata.topics.moving().filter(leads).collect()
    }

    async fn move_while_leading(&self, group: GroupId, slots: &Semaphore) -> GroupId {
        let Ok(_slot) = slots.acquire().await else { return group };
        loop {
            match self.move_one_step(group).await {
                Ok(true) => tokio::time::sleep(LOOK_PAUSE).await,
                Ok(false) => return group,
                Err(error) => {
                    tracing::debug!(group, %error, "a step of a move failed; trying again");
                    tokio::time::sleep(LOOK_PAUSE).await;
                }
            }
        }
    }

    /// Takes one step; false when there is nothing (left) to do here, or nothing can be done before a node is back: others may move
    /// meanwhile.
    async fn move_one_step(&self, group: GroupId) -> Result<bool, BrokerError> {
        if self.has_abandoned_metadata() {
            return Ok(false);
        }
        let metadata = self.metadata();
        let Some(partition) = metadata.topics.partition(group).filter(|p| !p.target.is_empty())
        else {
            return Ok(false);
        };
        let Some(replica) = self.engine().get(group).filter(|r| r.is_leader()) else {
            return Ok(false);
        };
        let target: BTreeMap<u64, u64> = partition.target.iter().copied().into_map();
        let step = replica.step_towards(&target, &BTreeMap::new());
        let members = replica.members();
        let is_up = |id| members.nodes.get(&id).is_some_and(|on| self.is_alive(*on));
        match next(step, is_up) {
            Next::LookAgain => {}
            Next::GiveWay => return Ok(false),
            Next::Take(step) => self.carry_out(group, &replica, step).await?,
            Next::Finish => {
                // One that was deposed and does not know it yet may see a target as reached that was given up and chosen again, and
                // replicas would be deleted that are members. Only a commit proves that it leads.
                replica.confirm_leadership().await?;
                if replica.step_towards(&target, &BTreeMap::new()) != Step::Done {
                    return Ok(true);
                }
                let finish =
                    FinishReassignment { group_id: group, reassignments: partition.reassignments };
                self.propose_metadata(command(Command::FinishReassignment(finish))).await?;
                tracing::info!(group, "a partition has the replicas it was to get");
                if let Some((_, preferred)) = partition.target.first() {
                    // The balancing of leaders tries again if this comes to nothing.
                    let _ = replica.transfer_leadership(*preferred).await;
                }
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Takes a step of a group that this node leads.
    pub(super) async fn carry_out(
        &self,
        group: GroupId,
        replica: &PartitionHandle,
        step: Step,
    ) -> Result<(), BrokerError> {
        match step {
            Step::Change(change) => {
                tracing::info!(group, ?change, "changing the members of a group");
                replica.change_members(change).await?;
            }
            Step::Transfer(to) => replica.transfer_to(to).await,
            Step::Wait(_) | Step::Done => {}
        }
        Ok(())
    }

    /// Gives a partition other nodes, the first of them its preferred leader; none means those it has. Replicas on
    /// `replace` have lost their data and make room for new ones. Answers once that is decided; carrying it out takes longer.
    pub async fn reassign_partition(
        &self,
        topic: &str,
        partition: u32,
        nodes: Vec<NodeId>,
        replace: Vec<NodeId>,
    ) -> Result<(), BrokerError> {
        let view = self.shared_member_view()?;
        let Some(found) = view.topics.get(topic) else {
            return Err(self.unknown_topic(topic));
        };
        let place = usize::try_from(partition).ok().and_then(|at| found.partitions.get(at));
        let Some(place) = place else {
            return Err(BrokerError::UnknownPartition {
                topic: topic.to_owned(),
                partition,
                partitions: u32::try_from(found.partitions.len()).unwrap_or(u32::MAX),
            });
        };
        let current = if place.target.is_empty() { &place.replicas } else { &place.target };
        let holders: Vec<NodeId> = current.iter().map(|(_, node)| *node).collect();
        let nodes = if nodes.is_empty() { holders.clone() } else { nodes };
        if let Some(node) = replace.iter().find(|node| !nodes.contains(node)) {
            let holders: Vec<String> = holders.iter().map(ToString::to_string).collect();
            return Err(BrokerError::InvalidArgument {
                field: "replace_node_ids".into(),
                why: format!("node {node} has no replica; nodes {} have", holders.join(", ")),
            });
        }
        self.check_destination(&holders, &nodes, &replace)?;
        if !replace.is_empty()
            && let Err(why) = self.check_without_for_a_while(place.group, &replace).await
        {
            return Err(BrokerError::InvalidArgument {
                field: "replace_node_ids".into(),
                why: format!(
                    "{topic}/{partition} cannot do without what it has on node {}: {why}. Nothing was changed; 'cluster health --wait' \
                     ends when the other replicas have caught up",
                    list(&replace)
                ),
            });
        }
        let reassign = ReassignPartition {
            group_id: place.group,
            node_ids: nodes,
            replace_node_ids: replace,
            reassignments: place.reassignments,
        };
        self.propose_metadata(command(Command::ReassignPartition(reassign))).await.map(drop)
    }

    /// Between two leaders, and for a moment after a group has come into being, nobody knows who has everything: that passes.
    async fn check_without_for_a_while(
        &self,
        group: GroupId,
        replace: &[NodeId],
    ) -> Result<(), String> {
        let clock = &self.inner.deps.clock;
        let until = clock.monotonic() + DOUBT_MAX;
        loop {
            let checked = self.check_without(group, replace).await;
            if checked.is_ok() || clock.monotonic() >= until {
                return checked;
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    }

    /// Refuses nodes on which a partition could not come to life.
    fn check_destination(
        &self,
        holders: &[NodeId],
        nodes: &[NodeId],
        replace: &[NodeId],
    ) -> Result<(), BrokerError> {
        let view = self.shared_view();
        let refuse =
            |why: String| Err(BrokerError::InvalidArgument { field: "node_ids".into(), why });
        let is_dead = |node: &NodeId| view.nodes.contains_key(node) && !self.is_alive(*node);
        let is_new = |node: &&NodeId| !holders.contains(node) || replace.contains(node);
        let dead: Vec<NodeId> = nodes.iter().filter(is_new).copied().filter(is_dead).collect();
        if !dead.is_empty() {
            return refuse(format!(
                "node {} is unreachable, and a new replica there would never be ready; start it first, or name another node",
                list(&dead)
            ));
        }
        let alive = nodes.iter().filter(|node| !is_dead(node)).count();
        if alive <= nodes.len() / 2 {
            let dead: Vec<NodeId> = nodes.iter().copied().filter(is_dead).collect();
            return refuse(format!(
                "node {} is unreachable: {alive} of {} replicas would be alive, which is no majority, and nothing could be published; \
                 name other nodes",
                list(&dead),
                nodes.len()
            ));
        }
        Ok(())
    }

    /// Has a partition go to other nodes; false if it was moved or deleted since it was looked at.
    pub(super) async fn send_to(
        &self,
        group_id: GroupId,
        reassignments: u64,
        node_ids: Vec<NodeId>,
    ) -> Result<bool, BrokerError> {
        let replace_node_ids = Vec::new();
        let reassign = ReassignPartition { group_id, node_ids, replace_node_ids, reassignments };
        match self.propose_metadata(command(Command::ReassignPartition(reassign))).await {
            Ok(_) => Ok(true),
            Err(BrokerError::InvalidArgument { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// What is next for a partition on its way.
#[derive(Debug, PartialEq)]
enum Next {
    /// One more step.
    Take(Step),
    /// Its new replicas are catching up.
    LookAgain,
    /// A node must come back first: others may move meanwhile.
    GiveWay,
    /// It has the members that it was to get.
    Finish,
}

fn next(step: Step, is_up: impl Fn(ReplicaId) -> bool) -> Next {
    match step {
        Step::Wait(behind) if behind.iter().all(|id| is_up(*id)) => Next::LookAgain,
        Step::Wait(_) => Next::GiveWay,
        Step::Done => Next::Finish,
        step @ (Step::Change(_) | Step::Transfer(_)) => Next::Take(step),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_that_waits_for_a_dead_node_gives_way_to_others() {
        let is_up = |id| id != 3;
        assert_eq!(next(Step::Wait(vec![1, 2]), is_up), Next::LookAgain);
        assert_eq!(next(Step::Wait(vec![2, 3]), is_up), Next::GiveWay);
        assert_eq!(next(Step::Transfer(2), is_up), Next::Take(Step::Transfer(2)));
        assert_eq!(next(Step::Done, is_up), Next::Finish);
    }
}
