//! Makes every decision of a recovery, from facts that were collected before (ADR 136).
//!
//! Nothing here reads a clock, a disk or the network, so a timeout cannot become a fact: a copy that
//! is still being read is one of the facts, and then there is no plan.

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_wire::internal::CopyHistory;
use highwater_wire::v1::ReplicaCopy;

use super::conflicts::Conflict;
use super::copies::FoundCopies;
use super::salvage;
use super::uploads::plan::RecoveryPlan;
use super::voters::Voters;
use crate::cluster::NodeId;
use crate::findings::format_list;

/// All that is known about a Raft group.
#[derive(Default)]
pub(super) struct Facts {
    pub(super) is_metadata: bool,
    pub(super) found: FoundCopies,
    pub(super) voters: Voters,
    pub(super) leadership: Leadership,
    pub(super) conflict: Option<Conflict>,
    /// For each of [`FoundCopies::candidates`].
    pub(super) comparisons: BTreeMap<NodeId, Comparison>,
    pub(super) store: Store,
    /// The offsets of the objects for whose verification there was no time.
    pub(super) unverified: Option<Range<u64>>,
    /// The dead nodes to which the partition is moving.
    pub(super) dead_targets: Vec<NodeId>,
    /// The unreachable holders that the operator has not given up.
    pub(super) awaited: Vec<NodeId>,
}

/// What the running nodes report about the group's leader.
#[derive(Default)]
pub(super) enum Leadership {
    /// No leader has a majority.
    #[default]
    None,
    /// This running node has not responded, and may lead.
    Unknown(NodeId),
    /// A leader has a majority.
    Serving,
    /// The leader's voters are on these nodes, and the metadata lacks that move.
    Misassigned(Vec<NodeId>),
}

/// Whether the object store has events of the partition.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Store {
    #[default]
    Empty,
    HasEvents,
    Unreadable,
}

/// How a copy relates to the object store and to earlier recoveries.
pub(super) struct Comparison {
    /// The plan if nothing but the store mattered.
    pub(super) plan: RecoveryPlan,
    /// The store has intact copies of the local records below this offset.
    pub(super) stored_to: u64,
    /// The lowest offset to which a recovery has truncated the partition since the copy was written.
    pub(super) given_up_from: Option<u64>,
}

/// Why a group needs a recovery.
pub(super) enum Need {
    /// It has lost its majority, or is in conflict.
    Lost,
    /// It has moved to these nodes, which a recovery of the metadata has forgotten. Neither a move nor
    /// a repair can change its members then.
    Misassigned(Vec<NodeId>),
}

/// The result of [`decide`].
pub(super) enum Decision {
    /// These nodes are still reading, and any of them may have the best copy.
    Wait(Vec<NodeId>),
    Plans(Plans),
}

/// What a recovery from each node would do.
pub(super) struct Plans {
    /// The error says why no data needs to be given up.
    pub(super) need: Result<Need, String>,
    pub(super) by_node: BTreeMap<NodeId, RecoveryPlan>,
    /// The node to recover from if the operator names none, or why there is no such node.
    pub(super) chosen: Result<NodeId, &'static str>,
}

pub(super) fn decide(facts: &Facts) -> Decision {
    if !facts.found.reading.is_empty() {
        return Decision::Wait(facts.found.reading.clone());
    }
    let candidates = facts.found.candidates();
    let need = facts.need();
    let complete_from = facts.voters.complete_from(&candidates);
    let mut by_node = BTreeMap::new();
    for (copy, history) in &candidates {
        // A conflict has its own description of what each side loses.
        let may_lack_tail =
            facts.conflict.is_none() && complete_from.is_none_or(|end| rank(copy) < end);
        let mut plan = facts.plan(copy, history, may_lack_tail);
        if let Ok(Need::Misassigned(_)) = need {
            let warning = "may lose what is published while it runs, so stop the producers first";
            plan.warnings.push(warning.to_owned());
        }
        if facts.conflict.is_none() {
            let better = candidates.iter().filter(|(other, _)| rank(other) > rank(copy));
            plan.more_complete = better.map(|(other, _)| other.node_id).collect();
            plan.more_complete.sort_unstable();
        }
        // Committed offsets are rewound to there.
        debug_assert!(plan.unchanged_to <= plan.end_offset, "{plan:?}");
        by_node.insert(copy.node_id, plan);
    }
    let nodes = Vec::from_iter(candidates.iter().map(|(copy, _)| copy.node_id));
    if let Some(conflict) = &facts.conflict {
        for node in &nodes {
            let is_alternative = |other: &NodeId| {
                conflict.are_opposed(*node, *other) && by_node[other].obstacle.is_none()
            };
            let alternative = nodes.iter().copied().find(is_alternative);
            by_node.entry(*node).and_modify(|plan| plan.alternative = alternative);
        }
    }
    let chosen = facts.choose(&nodes, &by_node);
    assert!(
        !chosen.is_ok_and(|node| !by_node[&node].more_complete.is_empty()),
        "a recovery would pass over a more complete copy"
    );
    Decision::Plans(Plans { need, by_node, chosen })
}

/// Orders copies by how complete they are.
fn rank(copy: &ReplicaCopy) -> (u64, u64) {
    (copy.leader_epoch, copy.last_index)
}

impl Facts {
    /// Fails while the group has a leader or could elect one.
    fn need(&self) -> Result<Need, String> {
        if !self.found.without_metadata.is_empty() {
            return Err(format!(
                "node {} has a copy, but not the cluster's metadata; 'cluster health' with that node as --server shows why. To give its copy up, stop it",
                format_list(&self.found.without_metadata)
            ));
        }
        if self.conflict.is_some() {
            return Ok(Need::Lost);
        }
        match (&self.leadership, &self.voters.moved_to) {
            (Leadership::Unknown(node), _) => Err(format!(
                "node {node} may lead the group, but does not respond; try again, or restart it"
            )),
            (Leadership::Serving, _) => {
                Err("the group has a leader and a majority of its replicas, and needs no recovery"
                    .to_owned())
            }
            (Leadership::Misassigned(nodes), _) | (Leadership::None, Some(nodes)) => {
                Ok(Need::Misassigned(nodes.clone()))
            }
            (Leadership::None, None) => self.check_majority_is_lost().map(|()| Need::Lost),
        }
    }

    fn check_majority_is_lost(&self) -> Result<(), String> {
        let can_vote = |copy: &&ReplicaCopy| {
            self.voters.includes(copy) && copy.damage.is_empty() && !copy.is_set_aside
        };
        let voting = self.found.replicas.copies.iter().filter(can_vote);
        let mut voting = Vec::from_iter(voting.map(|copy| copy.node_id));
        voting.sort_unstable();
        if voting.len() <= self.voters.nodes.len() / 2 {
            return Ok(());
        }
        Err(format!(
            "the group has a majority of its replicas (on node {}) and will elect a leader; 'cluster health' shows what it is waiting for",
            format_list(&voting)
        ))
    }

    /// Returns what a recovery from `copy` keeps and gives up.
    fn plan(&self, copy: &ReplicaCopy, history: &CopyHistory, may_lack_tail: bool) -> RecoveryPlan {
        let Comparison { plan, stored_to, given_up_from } = &self.comparisons[&copy.node_id];
        let (mut plan, end_offset) = (plan.clone(), copy.end_offset.unsigned_abs());
        let mut survey = history.salvage.clone();
        survey.iter_mut().for_each(|survey| survey.lacks_tail |= may_lack_tail);
        match &mut survey {
            Some(survey) if self.is_metadata => {
                // The metadata loses only its end, which a shorter copy lacks too.
                let copies = &self.found.replicas.copies;
                let shorter =
                    copies.iter().filter(|it| it.damage.is_empty() && rank(it) <= rank(copy));
                let shorter = Vec::from_iter(shorter.map(|it| it.node_id));
                survey.unread_node_ids.retain(|node| !shorter.contains(node));
                salvage::amend_metadata(&mut plan, survey);
            }
            Some(survey) => {
                // An abandoned history does not have this copy's records.
                let stored_to = if plan.warnings.is_empty() { *stored_to } else { 0 };
                salvage::amend_partition(&mut plan, survey, stored_to);
            }
            None if may_lack_tail && !self.is_metadata => plan.warn_of_lost_tail(),
            None => {}
        }
        if let Some(offset) =
            given_up_from.filter(|offset| *offset < end_offset && plan.continuation.is_none())
        {
            plan.unchanged_to = plan.unchanged_to.min(offset);
            plan.warnings.push(format!(
                "brings back the events from offset {offset} on that an earlier recovery gave up"
            ));
        }
        let remote_to = plan.salvage.as_ref().map_or(0, |salvage| salvage.remote_to);
        let relies_on =
            |offsets: &&Range<u64>| plan.continuation.is_some() || offsets.start < remote_to;
        if let Some(offsets) = self.unverified.as_ref().filter(relies_on) {
            let (first, last) = (offsets.start, offsets.end - 1);
            plan.warnings
                .push(format!("has not verified the objects of offsets {first} to {last}"));
        }
        for dead in &self.dead_targets {
            plan.warnings.push(format!("ends the move to node {dead}, which is down"));
        }
        // A move or a removal creates an empty replica, which must not replace a node that is only down.
        let is_empty = copy.last_index == 0 || (survey.is_some() && end_offset == 0);
        if is_empty && !self.is_metadata && !self.awaited.is_empty() {
            plan.obstacle = Some(format!(
                "the replica is empty, and a node that may have the events does not respond; start \
                 it, or give it up with 'cluster add-node' or 'remove-node' for node {}",
                format_list(&self.awaited)
            ));
        }
        match &self.conflict {
            Some(conflict) => {
                conflict.amend(&mut plan, copy.node_id, self.is_metadata, &self.found)
            }
            None if survey.is_none() => {
                plan.caveat = self.caveat(copy);
                if self.is_metadata && plan.caveat.is_some() {
                    let losses = salvage::METADATA_LOSSES;
                    plan.warnings
                        .push(format!("may lose the latest changes to the metadata: {losses}"));
                }
            }
            None => {}
        }
        plan
    }

    /// Returns why a readable copy may lack acknowledged data, apart from unreachable nodes.
    fn caveat(&self, copy: &ReplicaCopy) -> Option<String> {
        let (copies, node) = (&self.found.replicas.copies, copy.node_id);
        // Beside a replica that is intact, a damaged copy is an older one.
        let has_intact = |node| {
            copies.iter().any(|it| {
                it.node_id == node && it.damage.is_empty() && it.last_index > 0 && !it.is_set_aside
            })
        };
        let why = if copy.is_set_aside {
            format!("the copy on node {node} is incomplete or was replaced")
        } else if copy.last_index == 0 && self.store != Store::HasEvents {
            format!("the copy on node {node} is empty")
        } else {
            let damaged =
                copies.iter().find(|it| !it.damage.is_empty() && !has_intact(it.node_id))?;
            format!("a copy on node {} cannot be read", damaged.node_id)
        };
        Some(format!("acknowledged data may be lost, because {why}"))
    }

    /// Chooses among `nodes`, which have the best copy first.
    fn choose(
        &self,
        nodes: &[NodeId],
        plans: &BTreeMap<NodeId, RecoveryPlan>,
    ) -> Result<NodeId, &'static str> {
        let serving = self.conflict.as_ref().and_then(|conflict| conflict.serving);
        let replicas = &self.found.replicas;
        let is_lost =
            replicas.copies.iter().any(|copy| copy.is_set_aside || !copy.damage.is_empty());
        if self.is_metadata
            && serving.is_none()
            && !(is_lost && replicas.silent_node_ids.is_empty())
        {
            return Err("only the operator knows whether a node with a better copy will return");
        }
        let chosen = match self.conflict.as_ref().and_then(Conflict::first_offset) {
            None => nodes.first(),
            // Neither side has all events. One that was only elected later has nothing to keep.
            Some(offset) => nodes
                .iter()
                .min_by_key(|node| (serving != Some(**node), plans[*node].end_offset <= offset)),
        };
        chosen.copied().ok_or(match self.store {
            Store::Empty => "no readable copy; to restart it empty, first run 'cluster add-node' or 'remove-node' for its node",
            Store::HasEvents | Store::Unreadable => "no readable replica; to continue from the object store, first run 'cluster add-node' or 'remove-node' for its node",
        })
    }
}
