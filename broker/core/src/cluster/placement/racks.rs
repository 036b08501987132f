//! Finds what keeps the cluster from surviving the loss of a rack.

use std::collections::{BTreeMap, BTreeSet};

use super::ClusterState;
use super::moves::Plan;
use crate::cluster::NodeId;
use crate::findings::{Finding, Kind, format_list};

/// Returns one spelling for the rack names that people mistake for each other.
fn lookalike(rack: &str) -> String {
    let letters = rack.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase);
    let confused = letters.map(|letter| match letter {
        'l' | 'i' => '1',
        'o' => '0',
        other => other,
    });
    confused.collect()
}

impl ClusterState {
    /// A missing or mistyped `node.rack` counts as one more rack, so it hides that two replicas
    /// would fail together.
    pub(crate) fn rack_name_obstacles(&self) -> Vec<Finding> {
        let (unnamed, named): (Vec<_>, Vec<_>) = self.active().partition(|it| it.rack.is_empty());
        let mut findings = Vec::new();
        if !unnamed.is_empty() && !named.is_empty() {
            let nodes = format_list(&Vec::from_iter(unnamed.iter().map(|node| node.id)));
            let cause = format!(
                "node {nodes} has no rack, although other nodes do, and counts as a rack of its own"
            );
            findings.push(Kind::RackNames.of_cluster(cause).advise("set node.rack"));
        }
        let mut spellings: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for node in named {
            let quoted = format!("'{}'", node.rack.escape_debug());
            spellings.entry(lookalike(&node.rack)).or_default().insert(quoted);
        }
        findings.extend(spellings.into_values().filter(|it| it.len() > 1).map(|names| {
            let cause = format!("{} count as different racks", Vec::from_iter(names).join(" and "));
            Kind::RackNames.of_cluster(cause).advise("if they are one, correct node.rack")
        }));
        findings
    }

    /// Whether one rack has a majority of three or more nodes.
    fn has_rack_majority(&self, nodes: &[NodeId]) -> bool {
        let rack =
            |node: &NodeId| self.node(*node).map(|it| &it.rack).filter(|rack| !rack.is_empty());
        let in_rack_of = |node| {
            nodes.iter().filter(|other| rack(node).is_some() && rack(other) == rack(node)).count()
        };
        nodes.len() >= 3 && nodes.iter().any(|node| in_rack_of(node) > nodes.len() / 2)
    }

    pub(super) fn rack_obstacles(&self, plan: &Plan) -> Vec<Finding> {
        let racks: BTreeSet<&String> =
            self.active().map(|node| &node.rack).filter(|it| !it.is_empty()).collect();
        if racks.len() < 3 {
            return Vec::new();
        }
        let separating = plan.moves.iter().filter(|it| !self.has_rack_majority(&it.to));
        let planned: BTreeSet<_> = separating.map(|it| it.group).collect();
        let mut by_advice: BTreeMap<&str, (usize, Vec<String>)> = BTreeMap::new();
        for topic in self.metadata.topics.values() {
            for partition in &topic.partitions {
                let current: Vec<NodeId> = partition.replica_nodes().collect();
                if !self.has_rack_majority(&current) {
                    continue;
                }
                let advice = if !partition.target.is_empty() {
                    "they are moving"
                } else if self.metadata.balance.is_pinned(partition.group) {
                    "a user has placed them, so move them with 'broker-cli cluster move'"
                } else if !self.metadata.balance.is_on {
                    "run 'broker-cli cluster balance on', or 'cluster rebalance --execute'"
                } else if planned.contains(&partition.group) || self.pause().is_some() {
                    "balancing will move them"
                } else {
                    "the other racks need more disk space or open files"
                };
                let (count, topics) = by_advice.entry(advice).or_default();
                *count += 1;
                if topics.last() != Some(&topic.name) {
                    topics.push(topic.name.clone());
                }
            }
        }
        let partitions = by_advice.into_iter().map(|(advice, (count, topics))| {
            let cause = match count {
                1 => "1 partition has most of its replicas in one rack, and stops if it fails".into(),
                _ => format!(
                    "{count} partitions have most of their replicas in one rack, and stop if it fails"
                ),
            };
            Kind::RackMajority.of_cluster(cause).advise(advice).in_topics(topics)
        });
        partitions.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::lookalike;

    #[test]
    fn mistyped_racks_look_alike() {
        assert_eq!(lookalike("eu-la"), lookalike("EU_1a"));
        assert_ne!(lookalike("eu-1a"), lookalike("eu-1b"));
    }
}
