//! Reports the cluster's health, and whether it is safe to continue a maintenance operation.
//!
//! Problems are human-readable, and are flagged if they need an operator.

use std::collections::BTreeMap;

use highwater_proto::v1;

use super::Service;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{FAULT_TOLERANT_REPLICAS, NodeId, SharedView};
use crate::config::{is_loopback, split_address};
use crate::error::BrokerError;

/// Problems are reported only if a second check after this delay also finds a problem. The second
/// check filters out replicas that are one heartbeat behind.
const RECHECK_DELAY: std::time::Duration = std::time::Duration::from_millis(300);

/// Maximum number of topics that a notice names. The rest are only counted.
const TOPICS_NAMED_MAX: usize = 100;

/// The result of a health check.
#[derive(Debug, Default)]
pub(crate) struct Health {
    problems: Vec<v1::HealthProblem>,
    in_progress: Vec<String>,
    /// Information for the operator that does not affect health.
    notices: Vec<String>,
    /// Notices about lasting states. `GetHealth` omits them: it lists notices as changes in
    /// progress, and programs wait for that list to become empty.
    advice: Vec<String>,
    leaderless: u32,
    under_replicated: u32,
    dead_nodes: Vec<NodeId>,
}

impl Health {
    pub(crate) fn take_advice(&mut self) -> Vec<String> {
        std::mem::take(&mut self.advice)
    }

    fn problem(&mut self, text: impl Into<String>) {
        self.problems.push(v1::HealthProblem { text: text.into(), needs_operator: false });
    }

    /// Adds a problem that only an operator can resolve.
    fn operator_problem(&mut self, text: impl Into<String>) {
        self.problems.push(v1::HealthProblem { text: text.into(), needs_operator: true });
    }
}

impl From<Health> for v1::GetHealthResponse {
    fn from(health: Health) -> Self {
        Self {
            healthy: health.problems.is_empty(),
            problems: health.problems.into_iter().map(|problem| problem.text).collect(),
            leaderless_partitions: health.leaderless,
            under_replicated_partitions: health.under_replicated,
            dead_nodes: health.dead_nodes,
            in_progress: health.in_progress.into_iter().chain(health.notices).collect(),
        }
    }
}

impl From<Health> for v1::CheckHealthResponse {
    fn from(health: Health) -> Self {
        Self {
            is_safe: health.problems.is_empty() && health.in_progress.is_empty(),
            problems: health.problems,
            in_progress: health.in_progress,
            notices: health.notices.into_iter().chain(health.advice).collect(),
        }
    }
}

const OPEN_NOTICE: &str = "any client that can reach this cluster has full access: run 'broker-cli auth on' to require credentials (docs/security.md)";

/// Whether authorization is off although other machines can reach the nodes.
fn is_open(view: &SharedView) -> bool {
    let is_local =
        |address: &String| split_address(address).is_ok_and(|(host, _)| is_loopback(host));
    let mut addresses = view.nodes.values().flat_map(|node| node.listeners.values());
    view.access.state() == v1::AuthState::Open && !addresses.all(is_local)
}

impl Service {
    /// The health of the whole cluster. Topics that `principal` may not see count like all others,
    /// but are not named.
    pub(crate) async fn health(&self, principal: &Principal) -> Result<Health, BrokerError> {
        self.authorize(principal, Right::See, Resource::Cluster)?;
        let first = self.check_health(principal).await;
        if first.problems.is_empty() {
            return Ok(first);
        }
        tokio::time::sleep(RECHECK_DELAY).await;
        Ok(self.check_health(principal).await)
    }

    async fn check_health(&self, principal: &Principal) -> Health {
        let mut health = Health::default();
        if self.node.shared_view().cluster_id.is_empty() {
            health.problem("the responding node has not joined a cluster yet");
            self.node.ready_state().checks.into_iter().for_each(|check| health.problem(check));
            return health;
        }
        let metadata_group = self.node.catch_up_with_metadata().await;
        let view = self.node.shared_view();
        let mut replicas = Health::default();
        let (nodes, ()) = futures::join!(
            self.node.node_reports(),
            self.check_replicas(principal, &view, &mut replicas)
        );
        for node in nodes.unreachable.iter().filter_map(|node| view.nodes.get(node)) {
            health.dead_nodes.push(node.id);
            health.problem(format!("node {} ({}) is unreachable", node.id, node.internal_address));
        }
        for node in self.node.awaited_nodes() {
            health.problem(format!(
                "node {node} has not joined yet: start it with an empty data directory"
            ));
        }
        match metadata_group {
            Ok(None) => {}
            Ok(Some(shortfall)) => health.problem(shortfall),
            Err(why) => health.problem(format!(
                "the metadata group has no responding leader ({why}): topics cannot be changed"
            )),
        }
        health.notices = self.node.other_clusters();
        health.advice = self.fragile_topic_notices(principal, &view);
        health.advice.extend(is_open(&view).then(|| OPEN_NOTICE.to_owned()));
        health.problems.append(&mut replicas.problems);
        health.leaderless = replicas.leaderless;
        health.under_replicated = replicas.under_replicated;
        let groups = self.groups.problems().into_iter().map(|why| (self.node.id(), why));
        let node_problems = nodes.problems.into_iter().chain(groups);
        node_problems.for_each(|(node, why)| health.problem(format!("node {node}: {why}")));
        health.in_progress =
            self.node.in_progress_with_names(|topic| self.reported_name(principal, topic));
        health
    }

    /// Names the topics with a partition that stops when one node does. That may be deliberate, so
    /// it is not a problem, and on a single node it goes without saying.
    fn fragile_topic_notices(&self, principal: &Principal, view: &SharedView) -> Vec<String> {
        if view.nodes.len() == 1 {
            return Vec::new();
        }
        let mut by_replicas: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
        for topic in view.topics.values() {
            let fewest = topic.partitions.iter().map(|it| it.target_nodes().count()).min();
            if let Some(fewest) = fewest.filter(|count| *count < FAULT_TOLERANT_REPLICAS) {
                by_replicas.entry(fewest).or_default().push(&topic.name);
            }
        }
        let first =
            if view.nodes.len() < FAULT_TOLERANT_REPLICAS { "add a node, then " } else { "" };
        let notice = |(replicas, topics): (usize, Vec<&str>)| {
            let named = topics.iter().take(TOPICS_NAMED_MAX);
            let mut names: Vec<String> =
                named.map(|it| self.reported_name(principal, it)).collect();
            if topics.len() > names.len() {
                names.push(format!("and {} more", topics.len() - names.len()));
            }
            let cause = if replicas == 1 { "one replica" } else { "two replicas, and need both" };
            format!(
                "these topics cannot lose a node, because they have {cause}: {}; {first}run \
                 'broker-cli topic alter TOPIC --replication-factor {FAULT_TOLERANT_REPLICAS}'",
                names.join(", ")
            )
        };
        by_replicas.into_iter().map(notice).collect()
    }

    /// Adds the problems of partitions, and the quarantined replicas of the metadata group.
    async fn check_replicas(&self, principal: &Principal, view: &SharedView, health: &mut Health) {
        let (quarantined, partitions) =
            futures::join!(self.quarantined_metadata_replicas(), self.all_partitions());
        for replica in quarantined {
            health.problem(quarantine_line("the metadata group", &replica));
        }
        for (topic, partition) in partitions {
            if partition.state() == v1::PartitionState::Healthy {
                continue;
            }
            let reported_topic = self.reported_name(principal, &topic);
            let name = format!("{reported_topic}/{}", partition.partition);
            match partition.state() {
                v1::PartitionState::Healthy => {}
                v1::PartitionState::Leaderless => {
                    health.leaderless += 1;
                    match self.lost_majority(view, &topic, &reported_topic, partition.partition) {
                        Some(lost) => health.operator_problem(format!("{name} {lost}")),
                        None => {
                            health.problem(format!("{name} {}", self.why_leaderless(&partition)));
                        }
                    }
                }
                v1::PartitionState::UnderReplicated | v1::PartitionState::Quarantined => {
                    health.under_replicated += 1;
                    health.problem(format!("{name} {}", self.why_under_replicated(&partition)));
                }
                v1::PartitionState::Unspecified => {
                    health.under_replicated += 1;
                    let leader = partition.leader;
                    health
                        .problem(format!("{name} is led by node {leader}, which did not respond"));
                }
            }
            for replica in &partition.quarantined {
                health.problem(quarantine_line(&name, replica));
            }
        }
    }

    /// Checks whether a node can be stopped: the cluster keeps serving, and nothing depends on that
    /// node alone.
    pub(crate) async fn health_without(
        &self,
        principal: &Principal,
        node: NodeId,
    ) -> Result<Health, BrokerError> {
        self.authorize(principal, Right::See, Resource::Cluster)?;
        let view = self.node.shared_member_view()?;
        if !view.nodes.contains_key(&node) {
            let known: Vec<String> = view.nodes.keys().map(ToString::to_string).collect();
            return Err(BrokerError::InvalidArgument {
                field: "without_node_id".into(),
                why: format!("there is no node {node}; the cluster has nodes {}", known.join(", ")),
            });
        }
        let mut health = Health::default();
        if let Err(why) = self.node.catch_up_with_metadata().await {
            health.problem(format!("the metadata group has no responding leader ({why})"));
            return Ok(health);
        }
        for why in self
            .node
            .shutdown_blockers_with_names(node, |topic| self.reported_name(principal, topic))
            .await
        {
            health.problem(why);
        }
        Ok(health)
    }

    /// Describes the problem if a partition can no longer elect a leader, because too many replicas
    /// have lost their data.
    fn lost_majority(
        &self,
        view: &SharedView,
        topic: &str,
        reported_topic: &str,
        partition: u32,
    ) -> Option<String> {
        let at = usize::try_from(partition).ok()?;
        let placement = view.topics.get(topic)?.partitions.get(at)?;
        let lost = self.node.nodes_with_lost_replicas(placement);
        (placement.replicas.len() - lost.len() <= placement.replicas.len() / 2).then(|| {
            format!(
                "has permanently lost {} of {} replicas, and with them its majority: 'broker-cli cluster recover {reported_topic} -p {partition}' \
                 lists the surviving replicas and recovers from one",
                lost.len(),
                placement.replicas.len()
            )
        })
    }

    /// Explains why a partition has no leader.
    fn why_leaderless(&self, partition: &v1::Partition) -> String {
        let (replicas, quarantined) = (&partition.replicas, &partition.quarantined);
        let is_quarantined = |node: NodeId| quarantined.iter().any(|replica| replica.node == node);
        let is_usable = |node: &&NodeId| self.node.is_alive(**node) && !is_quarantined(**node);
        format!(
            "has no leader: {} of {} replicas alive, and a majority of {} is needed",
            replicas.iter().filter(is_usable).count(),
            replicas.len(),
            replicas.len() / 2 + 1
        )
    }

    /// Explains why each out-of-sync replica is out of sync.
    fn why_under_replicated(&self, partition: &v1::Partition) -> String {
        let (replicas, quarantined) = (&partition.replicas, &partition.quarantined);
        let why = |node: &NodeId| {
            if !self.node.is_alive(*node) {
                Some(format!("node {node} is unreachable"))
            } else if quarantined.iter().any(|replica| replica.node == *node) {
                Some(format!("the replica on node {node} is quarantined"))
            } else if !partition.in_sync.contains(node) {
                Some(format!("the replica on node {node} is catching up"))
            } else {
                None
            }
        };
        let mut parts: Vec<String> = replicas.iter().filter_map(why).collect();
        let in_sync = replicas.len() - parts.len();
        parts.insert(0, format!("has {in_sync} of {} replicas in sync", replicas.len()));
        parts.join("; ")
    }
}

fn quarantine_line(name: &str, replica: &v1::QuarantinedReplica) -> String {
    let v1::QuarantinedReplica { node, why, repair } = replica;
    let repair = if repair.is_empty() { "not started" } else { repair };
    format!("{name} is quarantined on node {node}: {why}; repair: {repair}")
}
