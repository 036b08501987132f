//! Reports the cluster's health, and whether it is safe to continue a maintenance operation.
//!
//! Problems are human-readable, and are flagged if they need an operator. A dead node, a broken
//! link or a stalled disk is one problem, however many partitions it affects.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1;

use super::MonitoringService;
use super::isolation::Isolation;
use super::node_faults::NodeFaults;
use super::outages::{Availability, DeadNode, Outage};
use crate::access::{Principal, Resource, Right};
use crate::cluster::{
    FAULT_TOLERANT_REPLICAS, NodeId, NodeReports, Obstacle, SharedView, TopicView, Urgency,
};
use crate::config::{is_loopback, split_address};
use crate::error::BrokerError;
use crate::service::count;

/// Problems are reported only if a second check after this delay also finds a problem. The second
/// check filters out replicas that are one heartbeat behind.
const RECHECK_DELAY: Duration = Duration::from_millis(300);
/// How long a check waits for the report on racks and balance.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of problems that are listed, apart from dead nodes. The rest are only counted.
const PROBLEMS_LISTED_MAX: usize = 100;
/// Maximum number of topics that a notice names. The rest are only counted.
const TOPICS_NAMED_MAX: usize = 100;

/// How much of the cluster works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    Healthy,
    /// There are problems, but every partition and the metadata group have a leader.
    Degraded,
    /// Some partitions or the metadata group have no leader.
    PartlyDown,
    /// No partition has a leader.
    Down,
    /// The responding node reaches no majority, and cannot tell.
    Isolated,
}

/// Partitions, each as its topic's name and its number.
type PartitionNames<'a> = HashSet<(&'a str, u32)>;

/// What a health check found, before permissions are applied to the names in it.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The nodes that were considered alive when the check began.
    pub(super) live_nodes: Vec<NodeId>,
    isolation: Option<Isolation>,
    outages: Vec<Outage>,
    /// The problems of nodes, of links and of the metadata group.
    problems: Vec<String>,
    /// The partitions with a problem that no other explains, each with its topic's name.
    partitions: Vec<(String, v1::Partition)>,
    availability: Availability,
    under_replicated: u32,
    /// The topics that cannot lose a node, by their fewest replicas.
    fragile_topics: BTreeMap<usize, Vec<Arc<TopicView>>>,
    /// The transactions that have held readers back for long.
    transactions: Vec<v1::TransactionDescription>,
    /// Whether the metadata group and every running node responded.
    can_survey: bool,
    obstacles: Vec<Obstacle>,
    /// Why `obstacles` is unknown.
    balance_failure: Option<String>,
}

/// The result of a health check.
#[derive(Debug, Default)]
pub(crate) struct Health {
    pub(crate) dead_nodes: Vec<DeadNode>,
    /// Present instead of `dead_nodes` if the responding node is isolated: the nodes that may be dead.
    out_of_reach: Option<Vec<NodeId>>,
    /// The problems that the dead nodes do not explain.
    pub(crate) problems: Vec<v1::HealthProblem>,
    pub(crate) in_progress: Vec<String>,
    /// Information for the operator that does not affect health.
    notices: Vec<String>,
    /// Notices about lasting states. `GetHealth` omits them: it lists notices as changes in
    /// progress, and programs wait for that list to become empty.
    advice: Vec<String>,
    /// Notices about visible transactions. Only `CheckHealth` lists them, because they are also
    /// among the things that need attention.
    transactions: Vec<String>,
    availability: Availability,
    under_replicated: u32,
}

impl Health {
    pub(crate) fn severity(&self) -> Severity {
        let Availability { partitions, leaderless_partitions, is_metadata_leaderless } =
            self.availability;
        if self.is_healthy() {
            Severity::Healthy
        } else if self.out_of_reach.is_some() {
            Severity::Isolated
        } else if leaderless_partitions == 0 && !is_metadata_leaderless {
            Severity::Degraded
        } else if leaderless_partitions < partitions {
            Severity::PartlyDown
        } else {
            Severity::Down
        }
    }

    /// Information for the operator that does not affect health.
    pub(crate) fn notices(&self) -> impl Iterator<Item = &String> {
        self.notices.iter().chain(&self.advice)
    }

    fn is_healthy(&self) -> bool {
        self.dead_nodes.is_empty() && self.problems.is_empty()
    }

    fn all_problems(&self) -> impl Iterator<Item = v1::HealthProblem> {
        let dead_nodes = self.dead_nodes.iter().map(|node| v1::HealthProblem {
            text: node.to_string(),
            needs_operator: node.needs_operator,
        });
        dead_nodes.chain(self.problems.iter().cloned())
    }

    pub(super) fn problem(&mut self, text: impl Into<String>) {
        self.problems.push(v1::HealthProblem { text: text.into(), needs_operator: false });
    }

    /// Adds a problem that only an operator can resolve.
    fn operator_problem(&mut self, text: impl Into<String>) {
        self.problems.push(v1::HealthProblem { text: text.into(), needs_operator: true });
    }

    /// Replaces the problems beyond [`PROBLEMS_LISTED_MAX`] by their number.
    fn limit_problems(&mut self) {
        if self.problems.len() > PROBLEMS_LISTED_MAX {
            let omitted = self.problems.split_off(PROBLEMS_LISTED_MAX);
            self.problems.push(v1::HealthProblem {
                text: format!("and {} more problems", omitted.len()),
                needs_operator: omitted.iter().any(|problem| problem.needs_operator),
            });
        }
    }
}

impl From<Health> for v1::GetHealthResponse {
    fn from(health: Health) -> Self {
        let problems = health.all_problems().map(|problem| problem.text).collect();
        let dead_nodes = health.dead_nodes.iter().map(|node| node.id);
        Self {
            healthy: health.is_healthy(),
            problems,
            leaderless_partitions: count(health.availability.leaderless_partitions),
            under_replicated_partitions: health.under_replicated,
            dead_nodes: dead_nodes.chain(health.out_of_reach.into_iter().flatten()).collect(),
            in_progress: health.in_progress.into_iter().chain(health.notices).collect(),
        }
    }
}

impl From<Health> for v1::CheckHealthResponse {
    fn from(health: Health) -> Self {
        let problems = health.all_problems().collect();
        let notices = health.notices().chain(&health.transactions).cloned().collect();
        let is_safe = health.is_healthy() && health.in_progress.is_empty();
        Self { is_safe, problems, in_progress: health.in_progress, notices }
    }
}

const PAUSED_NOTICE: &str =
    "the responding node publishes no schedules until it restarts without schedules.paused";
const OPEN_NOTICE: &str = "any client that can reach this cluster has full access: run 'broker-cli auth on' to require credentials (docs/security.md)";

/// Whether authorization is off although other machines can reach the nodes.
fn is_open(view: &SharedView) -> bool {
    let is_local =
        |address: &String| split_address(address).is_ok_and(|(host, _)| is_loopback(host));
    let mut addresses = view.nodes.values().flat_map(|node| node.listeners.values());
    view.access.state() == v1::AuthState::Open && !addresses.all(is_local)
}

impl MonitoringService {
    /// The health of the whole cluster. Topics that `principal` may not see count like all others,
    /// but are not named.
    pub(crate) async fn health(&self, principal: &Principal) -> Result<Health, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let findings = self.examine_twice().await;
        Ok(self.report_health(principal, &findings))
    }

    /// Examines the cluster, and once more if there is a problem.
    pub(super) async fn examine_twice(&self) -> Findings {
        let first = self.examine(None).await;
        let mut found = if !first.outages.is_empty() || !first.problems.is_empty() {
            tokio::time::sleep(RECHECK_DELAY).await;
            self.examine(None).await
        } else if !first.partitions.is_empty() {
            // While the cluster balances itself, some partition is always changing its leader or
            // its members. Only one that is unhealthy both times has a problem.
            tokio::time::sleep(self.node.leader_settling_time().max(RECHECK_DELAY)).await;
            let suspects = first.partitions.iter().map(|(topic, it)| (&**topic, it.partition));
            self.examine(Some(&suspects.collect())).await
        } else {
            first
        };
        if found.can_survey {
            match self.balance_obstacles().await {
                Ok(obstacles) => found.obstacles = obstacles,
                Err(why) => found.balance_failure = Some(why),
            }
        }
        found
    }

    async fn balance_obstacles(&self) -> Result<Vec<Obstacle>, String> {
        // A slow report finishes in its own task, and the node keeps it for the next check.
        let node = self.node.clone();
        let report = self.tasks.spawn(async move { node.balance_report().await });
        match tokio::time::timeout(BALANCE_TIMEOUT, report).await {
            Ok(Ok(Ok(report))) => Ok(report.obstacles.clone()),
            Ok(Ok(Err(error))) => Err(error.to_string()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_elapsed) => Err("the report is not ready yet".to_owned()),
        }
    }

    /// With `suspects`, other partitions have a problem only if a node's fault affects them.
    async fn examine(&self, suspects: Option<&PartitionNames<'_>>) -> Findings {
        let mut found = Findings { live_nodes: self.cluster.live_nodes(), ..Findings::default() };
        if self.node.shared_view().cluster_id.is_empty() {
            found.problems.push("the responding node has not joined a cluster yet".to_owned());
            found.problems.extend(self.node.ready_state().checks);
            found.availability.is_metadata_leaderless = true;
            return found;
        }
        let metadata_group = self.node.check_metadata_group().await;
        let view = self.node.shared_view();
        let (nodes, probes, quarantined, partitions, transactions) = futures::join!(
            self.node.node_reports(),
            self.node.probe_silent_addresses(),
            self.partitions.quarantined_metadata_replicas(),
            self.partitions.all_partitions(),
            self.transaction_service.long_open_transactions()
        );
        // A majority of the voters suffices, even if most members are gone.
        if metadata_group.is_err() && !nodes.has_majority() {
            found.isolation = Isolation::examine(&view, &nodes.dead, &probes).await;
        }
        let awaited = self.node.awaited_nodes();
        if found.isolation != Some(Isolation::CutOff) {
            for node in nodes.dead.iter().filter_map(|node| view.nodes.get(node)) {
                let wrong = probes.wrong_directories.iter().find(|(id, _)| *id == node.id);
                let is_awaited = awaited.contains(&node.id);
                found.outages.push(Outage::new(node.clone(), is_awaited, wrong.map(|(_, it)| *it)));
            }
            self.examine_partitions(&view, &nodes, partitions, suspects, &mut found);
        }
        if let Some(isolation) = found.isolation {
            found.problems.push(isolation.describe(self.node.id(), &nodes.dead));
            return found;
        }
        found.can_survey = metadata_group.is_ok() && nodes.unresponsive.is_empty();
        let problems = &mut found.problems;
        problems.extend(nodes.network_problems());
        for node in awaited.iter().filter(|node| !nodes.dead.contains(node)) {
            problems.push(format!(
                "node {node} has not joined yet: start it with an empty data directory"
            ));
        }
        let leader = self.node.metadata_leader();
        match metadata_group {
            Ok(voters) => {
                let has_failed =
                    |node: &NodeId| nodes.has_failed(*node) || nodes.is_severed(leader, *node);
                let failed: Vec<NodeId> = view.nodes.keys().copied().filter(has_failed).collect();
                problems.extend(voters.shortfall(&failed));
            }
            // The other nodes reach it, and the line of its link or node reports that this one cannot.
            Err(_) if nodes.unresponsive.contains(&leader) => {}
            Err(why) => {
                found.availability.is_metadata_leaderless = true;
                // Otherwise the lines of the dead nodes report it.
                if nodes.dead.is_empty() {
                    problems.push(format!(
                        "the metadata group has no responding leader ({why}): topics cannot be changed"
                    ));
                }
            }
        }
        problems.extend(quarantined.iter().map(|it| quarantine_line("the metadata group", it)));
        let groups = self.groups.problems().into_iter().map(|why| (self.node.id(), why));
        let node_problems = nodes.problems.into_iter().chain(groups);
        problems.extend(node_problems.map(|(node, why)| format!("node {node}: {why}")));
        let growing = self.node.topics_missing_replicas();
        let is_growing = |name: &String| growing.binary_search_by(|it| it.topic.cmp(name)).is_ok();
        found.fragile_topics = fragile_topics(&view, is_growing);
        found.transactions = transactions;
        found
    }

    /// Counts the partitions with a problem, and keeps those that the nodes' faults do not explain.
    fn examine_partitions(
        &self,
        view: &SharedView,
        nodes: &NodeReports,
        partitions: Vec<(String, v1::Partition)>,
        suspects: Option<&PartitionNames<'_>>,
        found: &mut Findings,
    ) {
        let faults = NodeFaults {
            dead: &nodes.dead,
            unresponsive: &nodes.unresponsive,
            stalled: &nodes.stalled,
            is_severed: &|a, b| nodes.is_severed(a, b),
        };
        found.availability.partitions = partitions.len();
        for (topic, partition) in partitions {
            let is_sound = partition.state() == v1::PartitionState::Healthy
                || faults.hide(&partition)
                || suspects.is_some_and(|it| !it.contains(&(&*topic, partition.partition)));
            if is_sound && !faults.affect(&partition) && partition.quarantined.is_empty() {
                continue;
            }
            let is_leaderless = faults.is_leaderless(&partition);
            found.availability.leaderless_partitions += usize::from(is_leaderless);
            found.under_replicated += u32::from(!is_leaderless);
            found.outages.iter_mut().for_each(|it| it.count(&topic, &partition, is_leaderless));
            let is_lost =
                is_leaderless && self.lost_majority(view, &topic, partition.partition).is_some();
            if is_lost || !faults.explain(&partition) {
                found.partitions.push((topic, partition));
            }
        }
    }

    /// Puts findings into words, with the names of the topics that `principal` may see.
    pub(super) fn report_health(&self, principal: &Principal, found: &Findings) -> Health {
        let (view, now_ms) = (self.node.shared_view(), self.clock.wall_ms());
        let name = |topic: &str| self.authorizer.reported_name(principal, topic);
        let dead_nodes = found.outages.iter().map(|outage| {
            outage.report(found.availability, self.node.silence_of(outage.node.id), now_ms, name)
        });
        let mut health = Health {
            dead_nodes: dead_nodes.collect(),
            availability: found.availability,
            under_replicated: found.under_replicated,
            ..Health::default()
        };
        found.problems.iter().for_each(|problem| health.problem(problem));
        if view.cluster_id.is_empty() {
            return health;
        }
        for (node, why) in self.cluster.tls_mismatches() {
            if let Some(dead) = health.dead_nodes.iter_mut().find(|dead| dead.id == node) {
                dead.remedy = "It is running: correct the internal_tls.mode mismatch.".to_owned();
            }
            health.operator_problem(why);
        }
        if found.isolation.is_some() {
            health.out_of_reach = Some(health.dead_nodes.drain(..).map(|node| node.id).collect());
            return health;
        }
        report_balance(found, name, &mut health);
        for (topic, partition) in &found.partitions {
            self.report_partition(&view, topic, &name(topic), partition, &mut health);
        }
        // In this order, replicas that are assigned between the two steps are not missed.
        self.report_missing_replicas(&view, name, &mut health);
        health.in_progress.extend(self.node.in_progress_with_names(name));
        health.limit_problems();
        health.notices = self.node.other_clusters();
        for (replicas, topics) in &found.fragile_topics {
            health.advice.push(fragile_topic_notice(&view, *replicas, topics, name));
        }
        health.advice.extend(self.config.schedules.paused.then(|| PAUSED_NOTICE.to_owned()));
        for transaction in &found.transactions {
            let notice = self.transaction_service.long_open_notice(principal, transaction);
            match self.authorizer.may_see(principal, Resource::Transaction(&transaction.name)) {
                true => health.transactions.push(notice),
                false => health.advice.push(notice),
            }
        }
        health.advice.extend(self.queue_service.queue_notices(principal));
        health.advice.extend(self.node.rollback_notice());
        health.advice.extend(self.cluster.weak_tls_notice());
        health.advice.extend(self.authorizer.unmatched_warnings(view.access.acls.principals()));
        health.advice.extend(self.queue_service.unowned_dead_letters(principal));
        health.advice.extend(self.topics.short_lived_dead_letters(principal));
        health.advice.extend(is_open(&view).then(|| OPEN_NOTICE.to_owned()));
        health
    }

    /// Reports missing replicas as a change in progress, or as a problem if they lack a node.
    fn report_missing_replicas(
        &self,
        view: &SharedView,
        name: impl Fn(&str) -> String,
        health: &mut Health,
    ) {
        let nodes = view.nodes.values().filter(|node| !node.is_draining).count();
        for missing in self.node.topics_missing_replicas() {
            let (topic, desired) = (name(&missing.topic), missing.desired);
            if desired <= nodes {
                health.in_progress.push(format!("{topic} is growing to {desired} replicas"));
                continue;
            }
            health.under_replicated += count(missing.partitions);
            health.problem(format!(
                "{topic} had {desired} replicas before its recovery, and too few nodes are left: add \
                 nodes, or run 'broker-cli topic alter {topic} --replication-factor {nodes}'"
            ));
        }
    }

    fn report_partition(
        &self,
        view: &SharedView,
        topic: &str,
        reported_topic: &str,
        partition: &v1::Partition,
        health: &mut Health,
    ) {
        let number = partition.partition;
        let name = format!("{reported_topic}/{number}");
        match (partition.state(), self.lost_majority(view, topic, number)) {
            (v1::PartitionState::Leaderless | v1::PartitionState::Unspecified, Some(lost)) => {
                health.operator_problem(format!(
                    "{name} has permanently lost {lost} of {} replicas, and with them its majority: \
                     'broker-cli cluster recover --all' recovers from the best surviving copy",
                    partition.replicas.len()
                ));
            }
            (v1::PartitionState::Leaderless, None) => {
                health.problem(format!("{name} {}", self.why_leaderless(partition)));
            }
            (v1::PartitionState::Unspecified, None) => {
                let leader = partition.leader;
                health.problem(format!("{name} is led by node {leader}, which did not respond"));
            }
            _ => {
                let why = why_under_replicated(partition, &health.dead_nodes);
                health.problem(format!("{name} {why}"));
            }
        }
        for replica in &partition.quarantined {
            health.problem(quarantine_line(&name, replica));
        }
    }

    /// Returns how many replicas have lost their data, if a partition can therefore no longer elect
    /// a leader.
    fn lost_majority(&self, view: &SharedView, topic: &str, partition: u32) -> Option<usize> {
        let placement = view.placement(topic, partition)?;
        let (lost, replicas) =
            (self.node.nodes_with_lost_replicas(placement).len(), placement.replicas.len());
        (replicas - lost <= replicas / 2).then_some(lost)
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
}

fn report_balance(found: &Findings, name: impl Fn(&str) -> String, health: &mut Health) {
    for obstacle in &found.obstacles {
        match obstacle.urgency {
            Urgency::Problem => health.operator_problem(obstacle.describe(&name)),
            Urgency::Notice => health.advice.push(obstacle.describe(&name)),
            Urgency::Detail => {}
        }
    }
    if let Some(why) = &found.balance_failure {
        health.advice.push(format!("racks and balance could not be checked: {why}"));
    }
}

/// Explains why each out-of-sync replica is out of sync.
fn why_under_replicated(partition: &v1::Partition, dead: &[DeadNode]) -> String {
    let (replicas, quarantined) = (&partition.replicas, &partition.quarantined);
    let why = |node: &NodeId| {
        if dead.iter().any(|dead| dead.id == *node) {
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

/// Finds the topics with a partition that stops when one node does. That may be deliberate, so it
/// is not a problem, and on a single node it goes without saying.
fn fragile_topics(
    view: &SharedView,
    is_growing: impl Fn(&String) -> bool,
) -> BTreeMap<usize, Vec<Arc<TopicView>>> {
    let mut by_replicas: BTreeMap<usize, Vec<Arc<TopicView>>> = BTreeMap::new();
    for topic in view.topics.values().filter(|it| view.nodes.len() > 1 && !is_growing(&it.name)) {
        let fewest = topic.partitions.iter().map(|it| it.target_nodes().count()).min();
        if let Some(fewest) = fewest.filter(|count| *count < FAULT_TOLERANT_REPLICAS) {
            by_replicas.entry(fewest).or_default().push(Arc::clone(topic));
        }
    }
    by_replicas
}

fn fragile_topic_notice(
    view: &SharedView,
    replicas: usize,
    topics: &[Arc<TopicView>],
    name: impl Fn(&str) -> String,
) -> String {
    let mut names: Vec<String> =
        topics.iter().take(TOPICS_NAMED_MAX).map(|topic| name(&topic.name)).collect();
    if topics.len() > names.len() {
        names.push(format!("and {} more", topics.len() - names.len()));
    }
    let cause = if replicas == 1 { "one replica" } else { "two replicas, and need both" };
    let first = if view.nodes.len() < FAULT_TOLERANT_REPLICAS { "add a node, then " } else { "" };
    format!(
        "these topics cannot lose a node, because they have {cause}: {}; {first}run \
         'broker-cli topic alter TOPIC --replication-factor {FAULT_TOLERANT_REPLICAS}'",
        names.join(", ")
    )
}

fn quarantine_line(name: &str, replica: &v1::QuarantinedReplica) -> String {
    let v1::QuarantinedReplica { node, why, repair } = replica;
    let repair = if repair.is_empty() { "not started" } else { repair };
    format!("{name} is quarantined on node {node}: {why}; repair: {repair}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_problems_are_counted_and_still_need_an_operator() {
        let mut health = Health::default();
        (0..=PROBLEMS_LISTED_MAX).for_each(|number| health.problem(format!("orders/{number}")));
        health.operator_problem("lost");
        health.limit_problems();
        let last = v1::HealthProblem { text: "and 2 more problems".into(), needs_operator: true };
        assert_eq!(health.problems[PROBLEMS_LISTED_MAX..], [last]);
    }
}
