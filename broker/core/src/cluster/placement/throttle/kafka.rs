//! Looks up which of Kafka's throttles apply to a replica.

use super::rates::Side;
use crate::cluster::metadata::Metadata;
use crate::cluster::placement::arriving;
use crate::cluster::{GroupId, NodeId, PartitionView};

/// Returns the lowest of Kafka's rates that apply to a partition's move.
pub(crate) fn lowest_kafka_rate(metadata: &Metadata, partition: &PartitionView) -> Option<u64> {
    let senders = partition.replica_nodes().map(|node| (Side::Leader, node));
    let ends = senders.chain(arriving(partition).map(|node| (Side::Follower, node)));
    ends.filter_map(|(side, node)| kafka_rate(metadata, side, partition.group, node)).min()
}

pub(super) fn kafka_rate(
    metadata: &Metadata,
    side: Side,
    group: GroupId,
    node: NodeId,
) -> Option<u64> {
    let (topic, number, _) = metadata.topics.locate(group)?;
    let rate = metadata.replication_rates.effective(node, side.rate_key())?;
    is_listed(topic.config.get(side.replicas_key())?, number, node).then_some(rate)
}

/// Whether a list of `PARTITION:NODE` pairs, or `*`, includes a replica.
fn is_listed(list: &str, partition: u32, node: NodeId) -> bool {
    let parse = |item: &str| {
        let (partition, node) = item.split_once(':')?;
        Some((partition.parse().ok()?, node.parse().ok()?))
    };
    list.split(',').map(str::trim).any(|item| item == "*" || parse(item) == Some((partition, node)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_names_replicas_by_partition_and_node() {
        assert!(is_listed("*", 4, 2) && is_listed("0:1, 4:2", 4, 2));
        for list in ["", "2:4", "4:21", "14:2", "4"] {
            assert!(!is_listed(list, 4, 2), "{list}");
        }
    }
}
