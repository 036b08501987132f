//! Runs whole recoveries on simulated replicas: faults under load, the loss of some nodes, the plan,
//! and its execution. Each batch has one event, which its size identifies.

use highwater_wire::v1::Acks;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::tests::parse_facts;
use super::{Decision, Plans, decide};
use crate::replica::TestGroup;
use crate::replica::simulation::env_or;

/// The ID of the recovered replica.
const RECOVERED: u64 = 9;

/// Returns the offsets and sizes of the acknowledged batches.
fn publish_under_faults(
    group: &mut TestGroup,
    nodes: u64,
    random: &mut SmallRng,
) -> Vec<(usize, usize)> {
    let mut sent = Vec::new();
    for bytes in 100..180 {
        let node = random.random_range(1..=nodes);
        match random.random_range(0..10) {
            0 => group.crash(node),
            1 | 2 => _ = group.cut.remove(&node) || group.cut.insert(node),
            3 | 4 => group.ticks(random.random_range(1..25)),
            // A deposed leader accepts batches too.
            _ => {
                let leader = group.leader().filter(|_| random.random_bool(0.6)).unwrap_or(node);
                let token = group.publish_bytes(leader, Acks::QuorumFsync, bytes);
                sent.push((token, group.log_of(leader).2.last().copied()));
            }
        }
    }
    let acknowledged = |(token, size): (u64, Option<usize>)| {
        Some((group.describe(token).strip_prefix("at ")?.parse().ok()?, size?))
    };
    sent.into_iter().filter_map(acknowledged).collect()
}

/// Returns whether acknowledged events were lost.
fn simulate(seed: u64) -> bool {
    let mut random = SmallRng::seed_from_u64(seed);
    let nodes = if random.random() { 3 } else { 5 };
    let mut group = TestGroup::with_size(nodes, 0);
    let acknowledged = publish_under_faults(&mut group, nodes, &mut random);
    let count = random.random_range(1..=3);
    let survivors = (1..=nodes).sample(&mut random, count);
    let describe = |node| match group.log_of(node) {
        (epoch, index, sizes) if survivors.contains(&node) => {
            format!("{node}: end {}, epoch {epoch}, index {index}", sizes.len())
        }
        _ => format!("{node}: unreachable"),
    };
    let lines = Vec::from_iter((1..=nodes).map(describe));
    let decision = decide(&parse_facts(&Vec::from_iter(lines.iter().map(String::as_str))));
    let Decision::Plans(Plans { need, by_node, chosen: Ok(chosen) }) = decision else {
        panic!("seed {seed}: no plan for {lines:?}")
    };
    let lacks = |group: &TestGroup, replica| {
        let sizes = group.log_of(replica).2;
        acknowledged.iter().filter(|(offset, size)| sizes.get(*offset) != Some(size)).count()
    };
    if need.is_err() {
        group.cut = (1..=nodes).filter(|node| !survivors.contains(node)).collect();
        group.ticks(100);
        group.run(|group| group.leader().is_some());
        assert_eq!(
            lacks(&group, group.leader().unwrap()),
            0,
            "seed {seed}: rejected for {lines:?}"
        );
        return false;
    }
    let unavoidable = survivors.iter().map(|node| lacks(&group, *node)).min();
    let plan = &by_node[&chosen];
    group.cut.clear();
    group.recover(chosen, RECOVERED);
    let lost = lacks(&group, RECOVERED);
    assert_eq!(Some(lost), unavoidable, "seed {seed}: a better copy than {chosen} in {lines:?}");
    assert_eq!(group.log_of(RECOVERED).2.len() as u64, plan.end_offset, "seed {seed}");
    assert!(lost == 0 || !plan.warnings.is_empty(), "seed {seed}: an unreported loss");
    lost > 0
}

#[test]
fn recovery_keeps_what_any_survivor_has_and_reports_the_rest() {
    let first = env_or("HIGHWATER_SIMULATION_FIRST", 1);
    let seeds = first..first + env_or("HIGHWATER_SIMULATION_SEEDS", 100).max(100);
    assert!(seeds.filter(|seed| simulate(*seed)).count() > 0, "no run has lost anything");
}
