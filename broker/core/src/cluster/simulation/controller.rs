//! Stands in for the async part of the membership controller, around its real decisions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{MembersChange, MetadataVoterSet, ReassignPartitions, RetireNode};
use rand::RngExt;

use super::goals;
use super::oracle::{Oracle, Starter};
use super::world::World;
use crate::cluster::NodeId;
use crate::cluster::membership::controller::plan::{MemberAction, MoveQueue, member_action};
use crate::cluster::metadata::MetadataTarget;
use crate::cluster::placement::loads::Loads;
use crate::cluster::placement::moves::Move;
use crate::replica::Step;

/// What the metadata leader keeps in memory.
pub(super) struct Controller {
    node: Option<NodeId>,
    queue: MoveQueue,
    loads: Arc<Loads>,
    /// Whether an operator may turn balancing off while a command is in flight.
    pub(super) has_races: bool,
}

impl Controller {
    pub(super) fn new() -> Self {
        let queue = MoveQueue::new(Duration::ZERO);
        Self { node: None, queue, loads: Arc::default(), has_races: true }
    }

    pub(super) fn step(&mut self, world: &mut World, oracle: &mut Oracle) {
        if self.node != world.leader {
            *self = Self { node: world.leader, has_races: self.has_races, ..Self::new() };
        }
        let Some(leader) = world.leader else { return };
        self.change_members(world, leader);
        self.advance_moves(world, oracle, leader);
    }

    fn change_members(&self, world: &mut World, leader: NodeId) {
        let MetadataTarget { voters, learners } = world.metadata.metadata_target();
        let voters: BTreeSet<NodeId> = voters.into_values().collect();
        let followers =
            voters.iter().chain(learners.values()).chain(&world.voters).copied().collect();
        let is_caught_up = |node: &NodeId| world.is_up(*node) && world.machines[*node].can_write();
        let behind = voters.difference(&world.voters).filter(|node| !is_caught_up(node));
        let behind: Vec<_> =
            behind.map(|node| world.metadata.nodes[node].metadata_replica_id).collect();
        let can_switch =
            behind.is_empty() && world.machines.has_quorum(leader, voters.iter().copied());
        let step = if followers != world.followers || (voters != world.voters && can_switch) {
            Step::Change(MembersChange::default())
        } else if voters != world.voters {
            Step::Wait(behind)
        } else {
            Step::Done
        };
        match member_action(
            &world.cluster_state(leader, &self.loads, false),
            &world.followers,
            step,
        ) {
            Some(MemberAction::SetVoters(chosen)) => {
                world.record("voters chosen", format!("{chosen:?}"));
                let node_ids = chosen.into_iter().collect();
                world.commit(Command::SetVoters(MetadataVoterSet { node_ids }));
            }
            Some(MemberAction::ChangeMembers(_)) if followers != world.followers => {
                world.followers = followers;
            }
            Some(MemberAction::ChangeMembers(_)) => {
                world.record("voters changed", format!("{voters:?}"));
                world.voters = voters;
            }
            Some(MemberAction::Retire(node_id)) => {
                assert!(world.is_leaving(node_id), "C6: the controller removes node {node_id}");
                world.record("nodes retired", node_id);
                world.commit(Command::RetireNode(RetireNode { node_id }));
                world.machines.stable_steps = 0;
            }
            Some(MemberAction::MarkReplaced(node)) => {
                assert!(!world.is_up(node), "C8: node {node} is replaced while it runs");
                assert!(
                    !world.voters.contains(&node),
                    "C8: node {node} is replaced while it votes"
                );
                world.record("nodes replaced", node);
                world.commit(Command::MarkReplaced(node));
                world.machines.stable_steps = 0;
            }
            None => {}
        }
    }

    fn advance_moves(&mut self, world: &mut World, oracle: &mut Oracle, leader: NodeId) {
        let now = Duration::from_secs(world.now);
        let mut state = world.cluster_state(leader, &self.loads, false);
        let mut repairs = Vec::new();
        if let Some(occasion) = self.queue.occasion(&state, now) {
            state = world.survey(leader);
            self.loads = Arc::clone(&state.loads);
            let moves = occasion.plan(&state).moves;
            goals::check_plan(world, &state, &moves);
            repairs.extend(moves.iter().filter(|it| !it.cause.is_background).cloned());
            self.queue.replace(&state, occasion, moves, now);
        }
        let moves = self.queue.take_startable(&state);
        if !moves.is_empty()
            && world.metadata.balance.is_on
            && self.has_races
            && world.random.random_ratio(1, 40)
        {
            world.record("moves overtaken by 'balance off'", moves.len());
            world.commit(Command::SetBalancing(false));
            repairs.clear();
        }
        let started = start_moves(world, oracle, &moves, Starter::Controller);
        if !repairs.is_empty() {
            oracle.repairs_planned(world, started, &repairs);
        }
    }
}

/// Stands in for `Placement::start_moves`, and returns how many moves have started.
pub(super) fn start_moves(
    world: &mut World,
    oracle: &mut Oracle,
    moves: &[Move],
    starter: Starter,
) -> usize {
    if moves.is_empty() {
        return 0;
    }
    let (before, commands) = (Arc::clone(&world.metadata), moves.iter().map(Move::to_command));
    world.commit(Command::ReassignPartitions(ReassignPartitions { moves: commands.collect() }));
    oracle.moves_started(world, &before, starter)
}
