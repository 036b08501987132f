//! The replication rates of nodes, which are part of the metadata state machine.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::SetReplicationRates;

use crate::cluster::NodeId;

/// Kafka's names of the rates, in bytes per second. The last one limits moves between the log
/// directories of a node. It always holds, because a node has one directory.
pub const RATE_KEYS: [&str; 3] = [
    Side::Leader.rate_key(),
    Side::Follower.rate_key(),
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// The sending or the receiving side of replication.
#[derive(Clone, Copy, Debug)]
pub(super) enum Side {
    Leader,
    Follower,
}

impl Side {
    /// The node setting with the rate.
    pub(super) const fn rate_key(self) -> &'static str {
        match self {
            Self::Leader => "leader.replication.throttled.rate",
            Self::Follower => "follower.replication.throttled.rate",
        }
    }

    /// The topic setting that lists the throttled replicas.
    pub(super) const fn replicas_key(self) -> &'static str {
        match self {
            Self::Leader => "leader.replication.throttled.replicas",
            Self::Follower => "follower.replication.throttled.replicas",
        }
    }
}

/// Rates by node and key. No node has an empty map. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct ReplicationRates(Arc<BTreeMap<NodeId, BTreeMap<String, u64>>>);

impl ReplicationRates {
    /// The node id under which the defaults of all nodes are stored.
    pub const DEFAULTS: NodeId = 0;

    /// Returns a rate that is set for exactly this node.
    pub fn get(&self, node: NodeId, key: &str) -> Option<u64> {
        self.0.get(&node)?.get(key).copied()
    }

    /// Returns a node's own rate, or else the default.
    pub(super) fn effective(&self, node: NodeId, key: &str) -> Option<u64> {
        self.get(node, key).or_else(|| self.get(Self::DEFAULTS, key))
    }

    pub(crate) fn apply(&mut self, change: &SetReplicationRates) {
        let all = Arc::make_mut(&mut self.0);
        let rates = all.entry(change.node_id).or_default();
        rates.retain(|key, _| !change.unset.contains(key));
        rates.extend(change.set.clone());
        all.retain(|_, rates| !rates.is_empty());
    }

    pub(crate) fn remove_node(&mut self, node: NodeId) {
        Arc::make_mut(&mut self.0).remove(&node);
    }

    /// Returns the snapshot form: the commands that rebuild the rates.
    pub(crate) fn to_image(&self) -> Vec<SetReplicationRates> {
        let command = |(node, rates): (&NodeId, &BTreeMap<String, u64>)| SetReplicationRates {
            node_id: *node,
            set: rates.clone(),
            unset: Vec::new(),
        };
        self.0.iter().map(command).collect()
    }

    pub(crate) fn from_image(image: Vec<SetReplicationRates>) -> Self {
        Self(Arc::new(image.into_iter().map(|it| (it.node_id, it.set)).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_of_a_node_overrides_the_default_until_it_is_unset() {
        let key = Side::Leader.rate_key();
        let set = |node_id, rate| SetReplicationRates {
            node_id,
            set: [(key.to_owned(), rate)].into(),
            unset: Vec::new(),
        };
        let mut rates = ReplicationRates::default();
        rates.apply(&set(ReplicationRates::DEFAULTS, 10));
        rates.apply(&set(2, 20));
        let mut rates = ReplicationRates::from_image(rates.to_image());
        assert_eq!((rates.effective(1, key), rates.effective(2, key)), (Some(10), Some(20)));
        for node_id in [2, ReplicationRates::DEFAULTS] {
            assert!(rates.effective(2, key).is_some());
            rates.apply(&SetReplicationRates { node_id, set: [].into(), unset: vec![key.into()] });
        }
        assert!(rates.0.is_empty());
    }
}
