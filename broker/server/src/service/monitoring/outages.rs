//! Describes a dead node in one line: since when, what still works, and what to do.

use std::fmt;
use std::time::Duration;

use highwater_wire::v1;
use prost_types::Timestamp;

use crate::cluster::{NodeId, NodeView, Silence, WrongDirectory};

/// The most unavailable topics that a line names. The rest are only counted.
const TOPICS_NAMED_MAX: usize = 5;

/// What the rest of the cluster can do.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Availability {
    pub(super) partitions: usize,
    pub(super) leaderless_partitions: usize,
    pub(super) is_metadata_leaderless: bool,
}

/// A dead node, and the partitions with a replica on it.
#[derive(Debug)]
pub(super) struct Outage {
    pub(super) node: NodeView,
    /// Whether the node may rejoin with an empty data directory.
    is_awaited: bool,
    wrong_directory: Option<WrongDirectory>,
    partitions: usize,
    leaderless_partitions: usize,
    /// The topics of the leaderless partitions.
    topics: Vec<String>,
}

/// A dead node, as it is reported to one user.
#[derive(Debug)]
pub(crate) struct DeadNode {
    pub(crate) id: NodeId,
    pub(crate) address: String,
    /// When its last message arrived, or else when the reporting node started.
    pub(crate) since_ms: i64,
    /// Whether it was dead already when the reporting node started.
    pub(crate) may_be_longer: bool,
    pub(crate) silent_for: Duration,
    /// What still works.
    pub(crate) impact: String,
    /// What to do.
    pub(crate) remedy: String,
    /// Whether waiting cannot bring it back.
    pub(super) needs_operator: bool,
}

impl Outage {
    pub(super) fn new(
        node: NodeView,
        is_awaited: bool,
        wrong_directory: Option<WrongDirectory>,
    ) -> Self {
        Self {
            node,
            is_awaited,
            wrong_directory,
            partitions: 0,
            leaderless_partitions: 0,
            topics: Vec::new(),
        }
    }

    /// Counts a partition if it has a replica on the node. Partitions must be grouped by topic.
    pub(super) fn count(&mut self, topic: &str, partition: &v1::Partition, is_leaderless: bool) {
        if !partition.replicas.contains(&self.node.id) {
            return;
        }
        self.partitions += 1;
        self.leaderless_partitions += usize::from(is_leaderless);
        if is_leaderless && self.topics.last().is_none_or(|last| last != topic) {
            self.topics.push(topic.to_owned());
        }
    }

    /// `name` returns a topic's name as the user may see it.
    pub(super) fn report(
        &self,
        cluster: Availability,
        silence: Silence,
        now_ms: i64,
        name: impl Fn(&str) -> String,
    ) -> DeadNode {
        let silent_ms = i64::try_from(silence.duration.as_millis()).unwrap_or(i64::MAX);
        DeadNode {
            id: self.node.id,
            address: self.node.internal_address.clone(),
            since_ms: now_ms.saturating_sub(silent_ms) / 1_000 * 1_000,
            may_be_longer: silence.is_since_start,
            silent_for: silence.duration,
            impact: self.impact(cluster, name),
            remedy: self.remedy(cluster),
            needs_operator: self.wrong_directory.is_some()
                && !self.is_awaited
                && !self.node.is_draining,
        }
    }

    fn impact(&self, cluster: Availability, name: impl Fn(&str) -> String) -> String {
        let Availability { partitions, leaderless_partitions, is_metadata_leaderless } = cluster;
        let mut text = match (leaderless_partitions, partitions - leaderless_partitions) {
            (0, _) if self.partitions == 0 => "It holds no partitions".to_owned(),
            (0, _) => format!(
                "Publishing and consuming still work on all partitions, {} of them with fewer replicas",
                self.partitions
            ),
            (_, 0) => "No partition is available".to_owned(),
            (_, working) => format!(
                "Publishing and consuming still work on {working} of {partitions} partitions"
            ),
        };
        if self.leaderless_partitions > 0 && leaderless_partitions < partitions {
            let mut topics: Vec<String> =
                self.topics.iter().take(TOPICS_NAMED_MAX).map(|it| name(it)).collect();
            if self.topics.len() > topics.len() {
                topics.push(format!("and {} more", self.topics.len() - topics.len()));
            }
            let (count, topics) = (self.leaderless_partitions, topics.join(", "));
            text += &format!(", but not on {count} of this node's ({topics})");
        }
        if is_metadata_leaderless {
            text += ", and topics and users cannot be changed";
        }
        text + "."
    }

    fn remedy(&self, cluster: Availability) -> String {
        let id = self.node.id;
        let add_node = format!("'broker-cli cluster add-node {id}'");
        let then_recover = match self.leaderless_partitions {
            0 => "",
            _ => ", then 'broker-cli cluster recover --all'",
        };
        match self.wrong_directory {
            Some(WrongDirectory::Empty) if self.is_awaited => "It is about to rejoin.".to_owned(),
            _ if self.is_awaited => {
                "Start it with an empty data directory and the cluster's seeds.".to_owned()
            }
            wrong if cluster.is_metadata_leaderless => format!(
                "Start it again{}; if most nodes are lost for good, run 'broker-cli cluster recover --metadata'.",
                if wrong.is_some() { " with its old data directory" } else { "" }
            ),
            _ if self.node.is_draining && self.leaderless_partitions > 0 => {
                "To finish its removal, start it again or run 'broker-cli cluster recover --all'."
                    .to_owned()
            }
            _ if self.node.is_draining => {
                "Start it again, or wait until its removal has finished.".to_owned()
            }
            Some(WrongDirectory::Empty) => format!(
                "It is running with an empty data directory; if the old one is lost for good, run {add_node}{then_recover}."
            ),
            Some(WrongDirectory::OtherCluster) => format!(
                "It is running with another cluster's data directory; if its own is lost for good, start it with an \
                 empty one and this cluster's seeds, and run {add_node}{then_recover}."
            ),
            None => format!(
                "Start it again; if it is lost for good, add a node and run 'broker-cli cluster remove-node {id}'{then_recover}."
            ),
        }
    }
}

impl fmt::Display for DeadNode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, address, impact, remedy, .. } = self;
        let at_least = if self.may_be_longer { "at least " } else { "" };
        let since = Timestamp { seconds: self.since_ms / 1_000, nanos: 0 };
        let (length, unit) = match self.silent_for.as_secs() {
            seconds @ ..120 => (seconds, "s"),
            seconds @ 120..7_200 => (seconds / 60, "min"),
            seconds => (seconds / 3_600, "h"),
        };
        write!(
            formatter,
            "node {id} ({address}) is unreachable since {at_least}{since} ({length} {unit}). {impact} {remedy}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(leader: NodeId, replicas: &[NodeId], in_sync: &[NodeId]) -> v1::Partition {
        let (replicas, in_sync) = (replicas.to_vec(), in_sync.to_vec());
        let state = v1::PartitionState::UnderReplicated.into();
        v1::Partition { leader, replicas, in_sync, state, ..Default::default() }
    }

    #[test]
    fn line_states_since_when_what_works_and_what_to_do() {
        let node = NodeView {
            id: 3,
            internal_address: "node3:7421".into(),
            listeners: Default::default(),
            version: String::new(),
            rack: String::new(),
            is_draining: false,
        };
        let mut outage = Outage::new(node, false, None);
        let line = |outage: &Outage, leaderless_partitions| {
            let cluster =
                Availability { partitions: 4, leaderless_partitions, ..Default::default() };
            let silence = Silence { duration: Duration::from_secs(180), is_since_start: false };
            outage.report(cluster, silence, 240_500, str::to_uppercase).to_string()
        };
        outage.count("bills", &partition(1, &[1, 2], &[1, 2]), false);
        outage.count("orders", &partition(1, &[1, 2, 3], &[1, 2]), false);
        assert_eq!(
            line(&outage, 0),
            "node 3 (node3:7421) is unreachable since 1970-01-01T00:01:00Z (3 min). Publishing and \
             consuming still work on all partitions, 1 of them with fewer replicas. Start it again; \
             if it is lost for good, add a node and run 'broker-cli cluster remove-node 3'."
        );
        outage.count("clicks", &partition(0, &[3], &[]), true);
        outage.count("clicks", &partition(0, &[3], &[]), true);
        let impact = "still work on 2 of 4 partitions, but not on 2 of this node's (CLICKS).";
        assert!(line(&outage, 2).contains(impact), "{}", line(&outage, 2));
    }
}
