//! The survey of the nodes and partitions, which yields the cluster's findings (ADR 132).
//!
//! `reports` asks the nodes. [`Survey`] judges their responses without clock or I/O, so the
//! simulator checks the same verdicts that users see. A dead node, a broken link or a stalled disk
//! is one finding, however many partitions it affects.

mod cutoff;
mod lost_moves;
mod minority;
mod node_faults;
mod outages;
pub(super) mod own;
mod partitions;
pub(super) mod reports;
pub(super) mod stops;

use std::collections::{BTreeMap, HashSet};

use highwater_wire::v1;

pub use self::cutoff::Cutoff;
use self::lost_moves::LostMove;
pub use self::minority::Minority;
use self::outages::Outage;
pub use self::outages::{Availability, DeadNode};
use self::reports::{AddressProbes, NodeReports, Silence};
use super::NodeId;
use super::membership::majority::{MemberReports, MetadataVoters};
use super::node::Node;
use super::placement::ClusterState;
use crate::findings::{Finding, Kind, Severity, Step, format_list};

/// The most problems that are listed, apart from dead nodes. The rest are only counted.
const PROBLEMS_LISTED_MAX: usize = 100;
/// The most replaced nodes that a notice names.
const REPLACED_NAMED_MAX: usize = 10;

/// Partitions, each as its topic's name and its number.
pub type PartitionNames<'a> = HashSet<(&'a str, u32)>;

/// What the nodes have responded.
pub struct Observations {
    /// The error says why the metadata leader has not responded.
    pub metadata_group: Result<MetadataVoters, String>,
    pub quarantined_metadata: Vec<v1::QuarantinedReplica>,
    pub nodes: NodeReports,
    pub probes: AddressProbes,
    pub minority: Option<Minority>,
    /// All partitions, grouped by topic.
    pub partitions: Vec<(String, v1::Partition)>,
    /// Of the partitions whose last move a recovery of the metadata may have lost.
    pub members: MemberReports,
}

/// What the surveying node knows by itself.
pub(crate) struct Viewpoint {
    pub(crate) own: NodeId,
    pub(crate) metadata_leader: NodeId,
    pub(crate) state: ClusterState,
    /// Of the dead nodes.
    pub(crate) silences: BTreeMap<NodeId, Silence>,
    /// Describes a pending change of the metadata group's members.
    pub(crate) members_change: Option<String>,
}

/// The result of a survey, before permissions are applied to the names in it.
pub struct Survey {
    viewpoint: Viewpoint,
    minority: Option<Minority>,
    outages: Vec<Outage>,
    /// Of nodes, of links and of the metadata group.
    findings: Vec<v1::HealthFinding>,
    /// The partitions with a problem that no other explains, each with its topic's name.
    partitions: Vec<(String, v1::Partition)>,
    lost_moves: Vec<LostMove>,
    availability: Availability,
    under_replicated: u32,
    /// The topics that cannot lose a node, by their fewest replicas.
    fragile_topics: BTreeMap<usize, Vec<String>>,
    /// Whether the metadata group and every running node have responded.
    pub is_complete: bool,
    /// What repairs and balancing wait for. The caller adds them, because they take a plan.
    pub obstacles: Vec<Finding>,
}

/// A survey as one user sees it.
#[derive(Debug, Default)]
pub struct Health {
    /// The same as the findings of the kind `NodeDown`, in parts.
    pub dead_nodes: Vec<DeadNode>,
    /// Whether the surveying node reaches no majority, and cannot tell how the cluster is.
    pub is_in_minority: bool,
    pub availability: Availability,
    report: v1::HealthReport,
}

impl Health {
    pub fn push(&mut self, finding: Finding) {
        self.report.findings.push(finding.message);
    }

    pub fn extend(&mut self, findings: impl IntoIterator<Item = v1::HealthFinding>) {
        self.report.findings.extend(findings);
    }

    pub fn findings(&self, severity: Severity) -> impl Iterator<Item = &v1::HealthFinding> {
        self.report.with_severity(severity)
    }

    pub fn is_healthy(&self) -> bool {
        self.dead_nodes.is_empty() && self.findings(Severity::Problem).next().is_none()
    }

    pub fn to_report(&self) -> v1::HealthReport {
        let mut report = self.report.clone();
        report.findings.splice(..0, self.dead_nodes.iter().map(|node| node.to_finding()));
        report.is_healthy = self.is_healthy();
        report
    }

    /// Replaces the problems beyond [`PROBLEMS_LISTED_MAX`] by their number.
    fn limit_problems(&mut self) {
        let mut problems = 0;
        let omitted = self.report.findings.extract_if(.., |finding| {
            let is_problem = finding.severity() == Severity::Problem;
            problems += usize::from(is_problem);
            is_problem && problems > PROBLEMS_LISTED_MAX
        });
        let omitted: Vec<v1::HealthFinding> = omitted.collect();
        if !omitted.is_empty() {
            let more =
                Kind::MoreProblems.of_cluster(format!("and {} more problems", omitted.len()));
            self.push(more.needs_operator(omitted.iter().any(|it| it.needs_operator)));
        }
    }
}

impl Node {
    /// Judges the responses. With `suspects`, another partition has a problem only if a node's
    /// fault affects it.
    pub fn judge(&self, observed: Observations, suspects: Option<&PartitionNames<'_>>) -> Survey {
        let state = self.cluster_state();
        let viewpoint = Viewpoint {
            own: self.id(),
            metadata_leader: self.metadata_leader(),
            silences: observed.nodes.dead.iter().map(|it| (*it, self.silence_of(*it))).collect(),
            members_change: self.members().describe_metadata_member_change(&state.metadata),
            state,
        };
        Survey::new(viewpoint, observed, suspects)
    }
}

impl Survey {
    pub(crate) fn new(
        viewpoint: Viewpoint,
        observed: Observations,
        suspects: Option<&PartitionNames<'_>>,
    ) -> Self {
        let Observations { metadata_group, mut nodes, probes, minority, mut partitions, .. } =
            observed;
        for &node in &observed.members.unresponsive {
            if !nodes.has_failed(node) {
                nodes.unresponsive.push(node);
            }
        }
        let mut survey = Self {
            viewpoint,
            minority,
            outages: Vec::new(),
            findings: Vec::new(),
            partitions: Vec::new(),
            lost_moves: Vec::new(),
            availability: Availability::default(),
            under_replicated: 0,
            fragile_topics: BTreeMap::new(),
            is_complete: metadata_group.is_ok()
                && minority.is_none()
                && nodes.unresponsive.is_empty(),
            obstacles: Vec::new(),
        };
        if minority != Some(Minority::CutOff) {
            let members = &survey.viewpoint.state.metadata.nodes;
            for node in nodes.dead.iter().filter_map(|node| members.get(node)) {
                survey.outages.push(Outage::new(node.clone(), &probes));
            }
            survey.find_lost_moves(&mut partitions, &observed.members);
            survey.examine_partitions(&nodes, partitions, suspects);
        }
        if let Some(minority) = minority {
            survey.findings = vec![minority.describe(survey.viewpoint.own, &nodes.dead).message];
            return survey;
        }
        survey.find_fragile_topics();
        let is_unready = |(_, it): &(NodeId, v1::HealthFinding)| Kind::NodeNotReady.matches(it);
        survey.availability.has_unready_nodes = nodes.findings.iter().any(is_unready);
        let mut found = nodes.network_findings();
        let awaited =
            survey.viewpoint.state.metadata.nodes.values().filter(|it| it.awaits_directory);
        for node in awaited.map(|it| it.id).filter(|node| !nodes.dead.contains(node)) {
            let finding =
                Kind::NodeNotJoined.of_node(node, format!("node {node} has not joined yet"));
            let finding = finding.advise("start it with an empty data directory");
            found.push(finding.remedy([Step::StartEmpty(node)]));
        }
        found.extend(survey.examine_metadata_group(metadata_group, &nodes));
        let quarantined = observed.quarantined_metadata.iter();
        found.extend(quarantined.map(|it| partitions::quarantine("the metadata group", it)));
        survey.findings.splice(..0, found.into_iter().map(|it| it.message));
        survey.findings.extend(nodes.named_findings());
        survey
    }

    fn examine_metadata_group(
        &mut self,
        voters: Result<MetadataVoters, String>,
        nodes: &NodeReports,
    ) -> Option<Finding> {
        let Viewpoint { metadata_leader: leader, state, .. } = &self.viewpoint;
        match voters {
            Ok(voters) => {
                let has_failed =
                    |node: &NodeId| nodes.has_failed(*node) || nodes.is_severed(*leader, *node);
                let failed = Vec::from_iter(state.nodes.iter().map(|it| it.id).filter(has_failed));
                voters.shortfall(&failed).map(|it| Kind::MetadataBehind.of_cluster(it))
            }
            // The leader may be well. The broken link to it is a finding of its own.
            Err(_) if nodes.unresponsive.contains(leader) => None,
            Err(why) => {
                self.availability.is_metadata_leaderless = true;
                let cause = format!(
                    "node {} reaches no leader of the metadata group ({why}), so it cannot change topics",
                    self.viewpoint.own
                );
                // Otherwise the findings of the dead nodes say so.
                nodes.dead.is_empty().then(|| Kind::MetadataLeaderless.of_cluster(cause))
            }
        }
    }

    /// Whether a node, a link or the metadata group has a problem.
    pub fn has_node_problems(&self) -> bool {
        !self.outages.is_empty()
            || self.findings.iter().any(|it| it.severity() == Severity::Problem)
    }

    /// Returns the partitions with a problem of their own.
    pub fn suspects(&self) -> PartitionNames<'_> {
        let moved = self.lost_moves.iter().map(|it| (&*it.topic, it.partition));
        self.partitions.iter().map(|(topic, it)| (&**topic, it.partition)).chain(moved).collect()
    }

    /// Returns the findings for a user to whom each topic has its `name`.
    pub fn report(&self, name: impl Fn(&str) -> String) -> Health {
        let Viewpoint { state, silences, members_change, .. } = &self.viewpoint;
        let mut health = Health { availability: self.availability, ..Health::default() };
        let report = &mut health.report;
        report.findings.clone_from(&self.findings);
        report.dead_node_ids = self.outages.iter().map(|it| it.node.id).collect();
        report.under_replicated_partitions = self.under_replicated;
        report.leaderless_partitions =
            u32::try_from(self.availability.leaderless_partitions).unwrap_or(u32::MAX);
        if self.minority.is_some() {
            health.is_in_minority = true;
            return health;
        }
        let dead_nodes = self.outages.iter().map(|outage| {
            outage.report(self.availability, silences[&outage.node.id], state.now_ms, &name)
        });
        health.dead_nodes = dead_nodes.collect();
        let shown = self.obstacles.iter().filter(|it| it.kind != Kind::BalancingWaits);
        health.report.findings.extend(shown.map(|it| it.reported(&name)));
        self.report_lost_moves(&name, &mut health);
        self.report_partitions(&name, &mut health);
        health.limit_problems();
        for finding in state.changes(members_change.clone(), &name) {
            health.push(finding);
        }
        health.report.findings.extend(self.replaced_notice().map(|it| it.message));
        health
    }

    fn replaced_notice(&self) -> Option<Finding> {
        let replaced = &self.viewpoint.state.metadata.replaced_nodes;
        let named: Vec<NodeId> =
            replaced.keys().rev().take(REPLACED_NAMED_MAX).rev().copied().collect();
        let more = match replaced.len() - named.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let (subject, verb) = if replaced.len() == 1 { ("node", "was") } else { ("nodes", "were") };
        let cause =
            format!("{subject} {}{more} stayed down and {verb} replaced", format_list(&named));
        let advice =
            "a replaced node may return, unless you run 'broker-cli cluster remove-node ID'";
        let removals = Vec::from_iter(named.iter().map(|id| format!("cluster remove-node {id}")));
        let notice = Kind::NodeReplaced.of_cluster(cause).advise(advice);
        (!named.is_empty()).then(|| notice.remedy(removals.iter().map(|it| Step::Run(it))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_problems_are_counted_and_still_need_an_operator() {
        let mut health = Health::default();
        for number in 0..=PROBLEMS_LISTED_MAX {
            health.push(Kind::PartitionLeaderless.of_cluster(format!("orders/{number}")));
        }
        health.push(Kind::PartitionLost.of_cluster("lost").needs_operator(true));
        health.limit_problems();
        let [last] = &health.report.findings[PROBLEMS_LISTED_MAX..] else { panic!("{health:?}") };
        assert_eq!((last.cause.as_str(), last.needs_operator), ("and 2 more problems", true));
    }
}
