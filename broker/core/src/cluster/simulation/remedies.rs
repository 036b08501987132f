//! Plays an operator who knows nothing but the remedies that health names.

use highwater_wire::internal::DrainNode;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::v1::{self, FindingSeverity, RemedyAction};
use rand::seq::IteratorRandom;

use super::faults::join_large;
use super::world::{GIB, World};
use crate::cluster::NodeId;
use crate::cluster::membership::controller::check_enough_nodes_remain;

/// Applies one remedy of each problem. Returns false if there is none.
pub(super) fn apply(world: &mut World, health: &v1::HealthReport) -> bool {
    let mut has_acted = false;
    if world.members().all(|node| !world.machines[node].is_running) {
        // Nothing responds, so there is no report.
        world.machines.ids().for_each(|node| start(world, node));
        return true;
    }
    for problem in health.with_severity(FindingSeverity::Problem) {
        // The model has no recoveries.
        let is_possible = |step: &v1::RemedyStep| match step.action() {
            RemedyAction::StartNode => !world.machines[step.node_id].is_running,
            _ => step.arguments.iter().all(|it| it != "recover"),
        };
        let remedies = problem.remedies.iter().filter(|it| it.steps.iter().all(is_possible));
        let remedies = Vec::from_iter(remedies).into_iter();
        let Some(remedy) = remedies.choose(&mut world.random) else { continue };
        world.record("remedies applied", format!("{}: {remedy:?}", problem.kind));
        remedy.steps.iter().for_each(|step| take(world, step));
        has_acted = true;
    }
    has_acted
}

fn take(world: &mut World, step: &v1::RemedyStep) {
    let node = step.node_id;
    match step.action() {
        RemedyAction::StartNode => start(world, node),
        RemedyAction::RepairNetwork => {
            world.machines.broken_links.retain(|link| link.from != node && link.to != node);
        }
        RemedyAction::RepairDisk => {
            let machine = &mut world.machines[node];
            (machine.stalled_until, machine.foreign_until, machine.defect_until) = (0, 0, 0);
            machine.capacity_bytes += 10 * GIB;
        }
        RemedyAction::Reconfigure => world.machines[node].defect_until = 0,
        RemedyAction::AddNode => {
            join_large(world, (node != 0).then(|| world.machines[node].rack).flatten());
        }
        _ => run(world, &step.arguments),
    }
}

fn run(world: &mut World, arguments: &[String]) {
    let words = Vec::from_iter(arguments.iter().map(String::as_str));
    let ["cluster", "remove-node", node] = words[..] else { panic!("not modelled: {words:?}") };
    let (node_id, leader) = (node.parse().unwrap(), world.leader.expect("C9: no leader"));
    let result = check_enough_nodes_remain(&world.survey(leader), node_id);
    assert!(result.is_ok(), "C9: health names a command that fails: {result:?}");
    world.commit(Command::DrainNode(DrainNode { node_id }));
}

/// Starts a node, and keeps it running.
fn start(world: &mut World, node: NodeId) {
    let machine = &mut world.machines[node];
    (machine.downtime.end, machine.defect_until) = (machine.downtime.end.min(world.now), 0);
}
