//! Describes a dead node in one line: since when, what still works, and what to do.

use std::time::Duration;

use highwater_wire::internal::NodeImage;
use highwater_wire::timestamp::rfc3339;
use highwater_wire::v1;

use super::reports::{AddressProbes, Silence, WrongDirectory};
use crate::cluster::NodeId;
use crate::findings::{Finding, Kind, Step, list_topics};

/// What the rest of the cluster can do.
#[derive(Clone, Copy, Debug, Default)]
pub struct Availability {
    pub partitions: usize,
    pub leaderless_partitions: usize,
    pub is_metadata_leaderless: bool,
    /// Whether a running node serves no clients, because it is not ready.
    pub has_unready_nodes: bool,
}

/// A dead node, and the partitions with a replica on it.
#[derive(Debug)]
pub(super) struct Outage {
    pub(super) node: NodeImage,
    wrong_directory: Option<WrongDirectory>,
    /// Whether it is running, but cannot load the metadata.
    lacks_metadata: bool,
    partitions: usize,
    leaderless_partitions: usize,
    /// The topics of the leaderless partitions.
    topics: Vec<String>,
}

/// A dead node, as it is reported to one user.
#[derive(Debug)]
pub struct DeadNode {
    pub id: NodeId,
    pub address: String,
    /// When its last message arrived, or else when the reporting node started.
    pub since_ms: i64,
    /// Whether it was dead already when the reporting node started.
    pub may_be_longer: bool,
    pub silent_for: Duration,
    /// What still works.
    pub impact: String,
    /// What to do. Its cause is empty, because the other fields hold that.
    pub response: Finding,
}

impl Outage {
    pub(super) fn new(node: NodeImage, probes: &AddressProbes) -> Self {
        let wrong = probes.wrong_directories.iter().find(|(id, _)| *id == node.id);
        Self {
            wrong_directory: wrong.map(|(_, it)| *it),
            lacks_metadata: probes.without_metadata.contains(&node.id),
            node,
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
            response: self.response(cluster),
        }
    }

    fn impact(&self, cluster: Availability, name: impl Fn(&str) -> String) -> String {
        let Availability { partitions, leaderless_partitions, is_metadata_leaderless, .. } =
            cluster;
        if is_metadata_leaderless && cluster.has_unready_nodes && leaderless_partitions < partitions
        {
            return "A node that has restarted serves no clients until the metadata has a leader, \
                    and topics and users cannot be changed."
                .to_owned();
        }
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
            let (count, topics) = (self.leaderless_partitions, list_topics(&self.topics, name));
            text += &format!(", but not on {count} of this node's ({topics})");
        }
        if is_metadata_leaderless {
            text += ", and topics and users cannot be changed";
        }
        text + "."
    }

    fn response(&self, cluster: Availability) -> Finding {
        let NodeImage { id, awaits_directory, is_draining, .. } = self.node;
        let (add_node, remove_node) =
            (format!("cluster add-node {id}"), format!("cluster remove-node {id}"));
        let (start, start_empty) = (Step::Start(id), Step::StartEmpty(id));
        let recover =
            (self.leaderless_partitions > 0).then_some(Step::Run("cluster recover --all"));
        let then_recover = recover.map_or("", |_| ", then 'broker-cli cluster recover --all'");
        let finding = Kind::NodeDown
            .of_node(id, "")
            .needs_operator(self.wrong_directory.is_some() && !awaits_directory && !is_draining);
        // A node that does not respond may be running behind a broken network.
        let reconnect = self.wrong_directory.is_none().then_some(Step::RepairNetwork(id));
        let restart = |finding: Finding| finding.remedy([start]).remedy(reconnect);
        match self.wrong_directory {
            Some(WrongDirectory::Empty) if awaits_directory && !cluster.is_metadata_leaderless => {
                finding.advise("It is about to rejoin.")
            }
            _ if awaits_directory && !cluster.is_metadata_leaderless => finding
                .advise("Start it with an empty data directory and the cluster's seeds.")
                .remedy([start_empty]),
            None if self.lacks_metadata && cluster.is_metadata_leaderless => finding
                .advise("It is running without the metadata; start all other nodes, and then run 'broker-cli cluster recover --all'.")
                .remedy([Step::Run("cluster recover --all")]),
            None if self.lacks_metadata => finding.advise(
                "It is running without the metadata; 'broker-cli cluster health' with it as --server shows why.",
            ).remedy([Step::RepairDisk(id)]),
            wrong if cluster.is_metadata_leaderless => restart(finding)
                .advise(format!(
                    "Restart it{}; if most nodes are lost for good, run 'broker-cli cluster recover --metadata'.",
                    if wrong.is_some() { " with its old data directory" } else { "" }
                ))
                .remedy([Step::Run("cluster recover --metadata")]),
            _ if is_draining && recover.is_some() => restart(finding)
                .advise("To finish its removal, restart it or run 'broker-cli cluster recover --all'.")
                .remedy(recover),
            _ if is_draining => {
                restart(finding).advise("Restart it, or wait until its removal has finished.")
            }
            Some(WrongDirectory::Empty) => restart(finding)
                .advise(format!(
                    "It is running with an empty data directory; if the old one is lost for good, run \
                     'broker-cli {add_node}'{then_recover}."
                ))
                .remedy([Step::Run(&add_node)].into_iter().chain(recover)),
            Some(WrongDirectory::OtherCluster) => restart(finding)
                .advise(format!(
                    "It is running with another cluster's data directory; if its own is lost for good, start it with an \
                     empty one and this cluster's seeds, and run 'broker-cli {add_node}'{then_recover}."
                ))
                .remedy([start_empty, Step::Run(&add_node)].into_iter().chain(recover)),
            None => restart(finding)
                .advise(format!(
                    "Restart it, or check its load and network; if it is lost for good, add a node and run 'broker-cli {remove_node}'{then_recover}."
                ))
                .remedy([Step::AddNode(id), Step::Run(&remove_node)].into_iter().chain(recover)),
        }
    }
}

impl DeadNode {
    pub(super) fn to_finding(&self) -> v1::HealthFinding {
        let Self { id, address, impact, .. } = self;
        let at_least = if self.may_be_longer { "at least " } else { "" };
        let since = rfc3339(self.since_ms);
        let (length, unit) = match self.silent_for.as_secs() {
            seconds @ ..120 => (seconds, "s"),
            seconds @ 120..7_200 => (seconds / 60, "min"),
            seconds => (seconds / 3_600, "h"),
        };
        let mut finding = self.response.message.clone();
        finding.cause = format!(
            "node {id} ({address}) is unreachable since {at_least}{since} ({length} {unit}). {impact}"
        );
        finding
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
        let node = NodeImage { id: 3, internal_address: "node3:7421".into(), ..Default::default() };
        let mut outage = Outage::new(node, &AddressProbes::default());
        let line = |outage: &Outage, leaderless_partitions| {
            let cluster =
                Availability { partitions: 4, leaderless_partitions, ..Default::default() };
            let silence = Silence { duration: Duration::from_secs(180), is_since_start: false };
            outage.report(cluster, silence, 240_500, str::to_uppercase).to_finding().text()
        };
        outage.count("bills", &partition(1, &[1, 2], &[1, 2]), false);
        outage.count("orders", &partition(1, &[1, 2, 3], &[1, 2]), false);
        assert_eq!(
            line(&outage, 0),
            "node 3 (node3:7421) is unreachable since 1970-01-01T00:01:00Z (3 min). Publishing and \
             consuming still work on all partitions, 1 of them with fewer replicas. Restart it, or \
             check its load and network; if it is lost for good, add a node and run \
             'broker-cli cluster remove-node 3'."
        );
        outage.count("clicks", &partition(0, &[3], &[]), true);
        outage.count("clicks", &partition(0, &[3], &[]), true);
        let impact = "still work on 2 of 4 partitions, but not on 2 of this node's (CLICKS).";
        assert!(line(&outage, 2).contains(impact), "{}", line(&outage, 2));
    }
}
