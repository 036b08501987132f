//! Runs the scenarios of `scenarios.txt`, which describes their format.

use std::fmt::Write;

use highwater_wire::internal::{GetCopiesResponse, SalvageSurvey};
use highwater_wire::v1::LostOffsets;

use super::*;
use crate::cluster::recovery::copies::Holding;
use crate::cluster::recovery::uploads::plan::SurvivingCopy;

fn parse_holding(node_id: NodeId, text: &str) -> Holding {
    let mut copy = ReplicaCopy { node_id, leader_epoch: 1, ..ReplicaCopy::default() };
    let mut history = CopyHistory::default();
    for property in text.split(", ") {
        let (name, value) = property.split_once(' ').unwrap_or((property, ""));
        match name {
            "reading" => return Holding::Reading,
            "unidentified" => return Holding::Unidentified,
            "unreachable" => return Holding::Unreachable,
            "absent" => return Holding::Copies(Box::default()),
            "end" => {
                (copy.end_offset, copy.last_index) =
                    (value.parse().unwrap(), value.parse().unwrap())
            }
            "index" => copy.last_index = value.parse().unwrap(),
            "epoch" => copy.leader_epoch = value.parse().unwrap(),
            "set-aside" => copy.is_set_aside = true,
            "unreadable" => (copy.damage, copy.leader_epoch) = ("unreadable".to_owned(), 0),
            "conflict" => (history.conflict_offset, copy.is_set_aside) = (value.parse().ok(), true),
            "damaged" => {
                let (start, end) = value.split_once("..").unwrap();
                let gap = LostOffsets { start: start.parse().unwrap(), end: end.parse().unwrap() };
                history.salvage = Some(SalvageSurvey { damaged: vec![gap], ..Default::default() });
                copy.damage = "damaged".to_owned();
            }
            _ => panic!("unknown property '{property}'"),
        }
    }
    Holding::Copies(Box::new(GetCopiesResponse {
        copies: vec![copy],
        history: Some(history),
        ..Default::default()
    }))
}

pub(super) fn parse_facts(lines: &[&str]) -> Facts {
    let (mut facts, mut holdings, mut serving) = (Facts::default(), Vec::new(), None);
    for line in lines {
        match line.split_once(": ").unwrap_or((line, "")) {
            ("metadata", _) => facts.is_metadata = true,
            ("leader", node) => {
                (facts.leadership, serving) = (Leadership::Serving, node.parse().ok())
            }
            (node, text) => {
                let node = node.parse().unwrap();
                holdings.push((node, parse_holding(node, text)));
            }
        }
    }
    facts.voters.nodes = holdings.iter().map(|(node, _)| *node).collect();
    facts.found = FoundCopies::new(holdings, &facts.voters.nodes.iter().copied().collect());
    facts.awaited.clone_from(&facts.found.replicas.silent_node_ids);
    facts.conflict = Conflict::among(&facts.found).map(|conflict| Conflict { serving, ..conflict });
    for (copy, history) in facts.found.candidates() {
        let (leader_epoch, end_offset) = (copy.leader_epoch, copy.end_offset.unsigned_abs());
        let plan = RecoveryPlan::from_copy(&SurvivingCopy { leader_epoch, end_offset, history });
        facts
            .comparisons
            .insert(copy.node_id, Comparison { plan, stored_to: 0, given_up_from: None });
    }
    facts
}

fn render(decision: Decision) -> String {
    let Plans { need, by_node, chosen } = match decision {
        Decision::Wait(nodes) => return format!("wait for {}\n", format_list(&nodes)),
        Decision::Plans(plans) => plans,
    };
    let node = match (need, chosen) {
        (Err(why), _) => return format!("rejected: {why}\n"),
        (Ok(_), Err(why)) => return format!("no choice: {why}\n"),
        (Ok(_), Ok(node)) => node,
    };
    let plan = &by_node[&node];
    let mut text = format!("from {node}, to offset {}\n", plan.end_offset);
    for line in plan.warnings.iter().chain(&plan.caveat).chain(&plan.obstacle) {
        writeln!(text, "{line}").unwrap();
    }
    text.extend(plan.alternative.map(|other| format!("or from {other}\n")));
    text
}

#[test]
fn scenarios_have_their_decisions() {
    let scenarios = Vec::from_iter(include_str!("scenarios.txt").trim_end().split("\n\n").skip(1));
    assert!(!scenarios.is_empty());
    for scenario in scenarios {
        let (given, expected) = scenario.split_once("\n---\n").unwrap();
        let lines = Vec::from_iter(given.lines().filter(|line| !line.starts_with('#')));
        assert_eq!(render(decide(&parse_facts(&lines))).trim_end(), expected, "{given}");
    }
}

/// Tries every combination of these copies on three nodes.
#[test]
fn plan_waits_for_readers_and_admits_every_possible_loss() {
    const COPIES: [&str; 8] = [
        "reading",
        "unreachable",
        "absent",
        "unreadable",
        "end 0",
        "end 5",
        "end 9",
        "end 9, damaged 2..3",
    ];
    for number in 0..COPIES.len().pow(3) {
        let copies = [0, 1, 2].map(|node| COPIES[number / COPIES.len().pow(node) % COPIES.len()]);
        let lines = Vec::from_iter((1..).zip(copies).map(|(node, copy)| format!("{node}: {copy}")));
        let decision = decide(&parse_facts(&Vec::from_iter(lines.iter().map(String::as_str))));
        assert_eq!(matches!(decision, Decision::Wait(_)), copies.contains(&"reading"), "{lines:?}");
        let Decision::Plans(Plans { need: Ok(_), by_node, chosen: Ok(node) }) = decision else {
            continue;
        };
        let plan = &by_node[&node];
        assert!(by_node.values().all(|other| other.end_offset <= plan.end_offset), "{lines:?}");
        // Two nodes without a known log are a majority, which may have committed anything.
        let unknown =
            copies.iter().filter(|copy| !["end 5", "end 9"].iter().any(|it| copy.starts_with(it)));
        let admits_loss = plan.warnings.iter().any(|it| it.starts_with("loses any events from"));
        assert_eq!(admits_loss, unknown.count() >= 2, "{lines:?}");
    }
}
