//! Collects the facts for the planner, and converts its decision for the client.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_wire::v1::{self, UploadsChoice};

use super::conflicts::Conflict;
use super::copies::FoundCopies;
use super::planner::{Comparison, Facts, Leadership, Plans};
use super::uploads::Uploads;
use super::uploads::plan::SurvivingCopy;
use super::voters::Voters;
use super::{LostGroup, Recovery, leaders, salvage};
use crate::cluster::placement::arriving;

pub(super) async fn collect(
    recovery: Recovery<'_>,
    lost: &LostGroup,
    choice: UploadsChoice,
) -> (Facts, Uploads) {
    let node = recovery.node;
    let (found, mut uploads) =
        futures::join!(FoundCopies::find(node, lost), recovery.find_uploads(lost.group));
    if !found.reading.is_empty() {
        return (Facts { found, ..Facts::default() }, uploads);
    }
    let conflict = Conflict::find(node, lost, &found).await;
    let voters = Voters::of(node, lost, &found);
    let unverified = match needed_from_store(&found, uploads.end_offset()) {
        Some(offsets) => uploads.verify(offsets).await,
        None => None,
    };
    let mut comparisons = BTreeMap::new();
    for (copy, history) in found.candidates() {
        let (leader_epoch, end_offset) = (copy.leader_epoch, copy.end_offset.unsigned_abs());
        let stored_to = uploads.intact_to(history.local_start_offset);
        let surviving = SurvivingCopy { leader_epoch, end_offset, history };
        let plan = recovery.plan_recovery(lost.group, &uploads, &surviving, choice).await;
        let given_up_from = node.metadata().log_history.truncated_since(lost.group, leader_epoch);
        comparisons.insert(copy.node_id, Comparison { plan, stored_to, given_up_from });
    }
    // Asked last, because an election may end while the store is read.
    let leadership = match conflict {
        None => leaders::find_leadership(node, lost, &found).await,
        Some(_) => Leadership::None,
    };
    let metadata = node.metadata();
    let active = metadata.active_nodes().map(|active| active.id);
    let targets = lost.partition.iter().flat_map(arriving);
    let facts = Facts {
        is_metadata: lost.partition.is_none(),
        store: uploads.state(),
        dead_targets: targets.filter(|id| !node.is_alive(*id)).collect(),
        awaited: active.filter(|id| found.replicas.silent_node_ids.contains(id)).collect(),
        found,
        voters,
        leadership,
        conflict,
        comparisons,
        unverified,
    };
    (facts, uploads)
}

/// Returns the offsets whose objects would replace local records, or continue them.
fn needed_from_store(found: &FoundCopies, stored_to: u64) -> Option<Range<u64>> {
    let needed = found.candidates().into_iter().map(|(copy, history)| {
        let is_behind = copy.end_offset.unsigned_abs() < stored_to;
        let wanted = history.salvage.as_ref().map(|it| salvage::wanted_from_store(it, stored_to));
        let replaces_all = is_behind || history.store_conflict_offset.is_some();
        history.local_start_offset..if replaces_all { stored_to } else { wanted.unwrap_or(0) }
    });
    needed
        .filter(|offsets| !offsets.is_empty())
        .reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))
}

pub(super) fn describe(
    facts: Facts,
    uploads: &Uploads,
    plans: Plans,
) -> v1::RecoveryServiceRecoverResponse {
    let mut response = v1::RecoveryServiceRecoverResponse::default();
    uploads.describe(&mut response);
    response.replicas = Some(facts.found.replicas);
    response.rejection = plans.need.err().unwrap_or_default();
    match plans.chosen {
        Ok(node) => response.chosen_node_id = node,
        Err(why) => response.obstacle = why.to_owned(),
    }
    for (node, plan) in plans.by_node {
        let mut described = v1::RecoveryPlan {
            node_id: node,
            end_offset: plan.end_offset.cast_signed(),
            continues_uploads: plan.continuation.is_some(),
            warnings: plan.warnings,
            obstacle: plan.obstacle.unwrap_or_default(),
            caveat: plan.caveat.unwrap_or_default(),
            more_complete_node_ids: plan.more_complete,
            alternative_node_id: plan.alternative.unwrap_or(0),
            ..Default::default()
        };
        if let Some(salvage) = plan.salvage {
            described.is_salvage = true;
            (described.lost, described.withheld) = (salvage.lost, salvage.withheld);
        }
        if let Some(conflict) = &facts.conflict {
            described.conflict_offset = conflict.first_offset().map(u64::cast_signed);
            described.is_serving = conflict.serving == Some(node);
        }
        response.plans.push(described);
    }
    response
}
