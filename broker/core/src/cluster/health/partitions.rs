//! The findings about partitions and topics.

use std::collections::BTreeMap;

use highwater_wire::{shell, v1};

use super::node_faults::{NodeFaults, is_reported};
use super::reports::NodeReports;
use super::{Health, PartitionNames, Survey};
use crate::cluster::membership::majority::lost_replica_nodes;
use crate::cluster::placement::replication::FAULT_TOLERANT_REPLICAS;
use crate::cluster::planner::Unfit;
use crate::cluster::{NodeId, PartitionView};
use crate::findings::{self, Finding, Kind, Step};
use crate::internal_topics::is_internal;

/// The most topics that the notice about fragile ones names.
const FRAGILE_NAMED_MAX: usize = 100;

impl Survey {
    /// Counts the partitions with a problem, and keeps those that the nodes' faults do not explain.
    pub(super) fn examine_partitions(
        &mut self,
        nodes: &NodeReports,
        partitions: Vec<(String, v1::Partition)>,
        suspects: Option<&PartitionNames<'_>>,
    ) {
        let slow = Vec::from_iter(nodes.unresponsive.iter().copied().chain(nodes.starved()));
        let faults = NodeFaults {
            dead: &nodes.dead,
            unresponsive: &slow,
            stalled: &nodes.stalled,
            is_severed: &|a, b| nodes.is_severed(a, b),
        };
        self.availability.partitions = partitions.len();
        self.examine_leaders(&partitions);
        for (topic, partition) in partitions {
            let is_sound = partition.state() == v1::PartitionState::Healthy
                || faults.hide(&partition)
                || suspects.is_some_and(|it| !it.contains(&(&*topic, partition.partition)));
            if is_sound && !faults.affect(&partition) && partition.quarantined.is_empty() {
                continue;
            }
            let has_recovered = is_reported(&partition)
                && self
                    .placement(&topic, &partition)
                    .is_some_and(PartitionView::is_being_recovered);
            let is_leaderless = faults.is_leaderless(&partition) && !has_recovered;
            self.availability.leaderless_partitions += usize::from(is_leaderless);
            self.under_replicated += u32::from(!is_leaderless);
            self.outages.iter_mut().for_each(|it| it.count(&topic, &partition, is_leaderless));
            let is_lost = is_leaderless && self.lost_majority(&topic, &partition).is_some();
            if is_lost || !faults.explain(&partition) {
                self.partitions.push((topic, partition));
            }
        }
    }

    /// Finds the nodes that lead partitions, although some clients cannot use them there.
    fn examine_leaders(&mut self, partitions: &[(String, v1::Partition)]) {
        let state = &self.viewpoint.state;
        let mut led: BTreeMap<(NodeId, Unfit), usize> = BTreeMap::new();
        for (topic, partition) in partitions {
            let Some(leader) = state.node(partition.leader).filter(|it| it.is_up()) else {
                continue;
            };
            let unfit =
                leader.unfit(leader.lacks_store && state.metadata.tiering.was_tiered(topic));
            for why in unfit.filter(|it| matches!(it, Unfit::NoListener | Unfit::NoStore)) {
                *led.entry((leader.id, why)).or_default() += 1;
            }
        }
        self.findings.extend(led.into_iter().map(|((node, why), count)| {
            let (effect, advice) = match why {
                Unfit::NoStore => {
                    ("their uploaded events cannot be read", "correct its remote.url")
                }
                _ => ("Kafka clients cannot use them", "give it the other nodes' Kafka listeners"),
            };
            let cause = format!(
                "node {node} leads {}, but {}, so {effect}",
                findings::count(count, "partition"),
                why.describe()
            );
            let finding = Kind::LeaderUnfit.of_node(node, cause).advise(advice);
            finding.remedy([Step::Reconfigure(node)]).message
        }));
    }

    pub(super) fn placement(
        &self,
        topic: &str,
        partition: &v1::Partition,
    ) -> Option<&PartitionView> {
        let topic = self.viewpoint.state.metadata.topics.get(topic)?;
        topic.partitions.get(usize::try_from(partition.partition).ok()?)
    }

    /// Returns how many replicas have lost their data, if a partition can therefore no longer elect
    /// a leader.
    fn lost_majority(&self, topic: &str, partition: &v1::Partition) -> Option<usize> {
        let placement = self.placement(topic, partition)?;
        let lost = lost_replica_nodes(&self.viewpoint.state.metadata, placement).len();
        let replicas = placement.replicas.len();
        (replicas - lost <= replicas / 2).then_some(lost)
    }

    pub(super) fn report_partitions(&self, name: impl Fn(&str) -> String, health: &mut Health) {
        for (topic, partition) in &self.partitions {
            let (shown, number) = (name(topic), partition.partition);
            let subject = format!("{shown}/{number}");
            let finding = self.describe_partition(topic, partition, &subject);
            health.push(finding.named("topic", &shown));
            for replica in &partition.quarantined {
                health.push(quarantine(&subject, replica).named("topic", &shown));
            }
        }
        let growing = self.report_missing_replicas(&name, health);
        self.report_fragile_topics(&growing, &name, health);
    }

    fn describe_partition(&self, topic: &str, partition: &v1::Partition, subject: &str) -> Finding {
        let v1::Partition { replicas, in_sync, quarantined, leader, .. } = partition;
        let is_quarantined = |node: NodeId| quarantined.iter().any(|replica| replica.node == node);
        let is_dead = |node: NodeId| self.outages.iter().any(|it| it.node.id == node);
        let count = replicas.len();
        if is_reported(partition) {
            let why = |&node: &NodeId| match node {
                _ if is_dead(node) => Some(format!("; node {node} is unreachable")),
                _ if is_quarantined(node) => {
                    Some(format!("; the replica on node {node} is quarantined"))
                }
                _ if in_sync.contains(&node) => None,
                _ => Some(format!("; the replica on node {node} is catching up")),
            };
            let parts: Vec<String> = replicas.iter().filter_map(why).collect();
            let (in_sync, parts) = (count - parts.len(), parts.concat());
            let cause = format!("{subject} has {in_sync} of {count} replicas in sync{parts}");
            Kind::PartitionUnderReplicated.of_cluster(cause)
        } else if let Some(lost) = self.lost_majority(topic, partition) {
            let cause = format!(
                "{subject} has permanently lost {lost} of {count} replicas, and with them its majority"
            );
            let advice = "'broker-cli cluster recover --all' recovers from the best surviving copy";
            let finding = Kind::PartitionLost.of_cluster(cause).advise(advice).needs_operator(true);
            finding.remedy([Step::Run("cluster recover --all")])
        } else if partition.state() == v1::PartitionState::Unspecified && !is_quarantined(*leader) {
            let cause = format!("{subject} is led by node {leader}, which did not respond");
            Kind::PartitionLeaderless.of_cluster(cause)
        } else {
            let usable = replicas.iter().filter(|it| !is_dead(**it) && !is_quarantined(**it));
            let (usable, majority) = (usable.count(), count / 2 + 1);
            let (metadata, placement) =
                (&self.viewpoint.state.metadata, self.placement(topic, partition));
            if usable >= majority && placement.is_some_and(|it| metadata.may_lack_move(it)) {
                let cause = format!(
                    "{subject} has no leader, and the recovered metadata may lack its last move"
                );
                let advice =
                    "if that lasts, start all nodes, or run 'broker-cli cluster recover --all'";
                let finding = Kind::PartitionLeaderless.of_cluster(cause).advise(advice);
                return finding.remedy([Step::Run("cluster recover --all")]);
            }
            Kind::PartitionLeaderless.of_cluster(format!(
                "{subject} has no leader: {usable} of {count} replicas alive, and a majority of {majority} is needed"
            ))
        }
    }

    /// Reports missing replicas as a change in progress, or as a problem if they lack a node.
    /// Returns their topics, sorted.
    fn report_missing_replicas(
        &self,
        name: impl Fn(&str) -> String,
        health: &mut Health,
    ) -> Vec<String> {
        let state = &self.viewpoint.state;
        let nodes = state.active().count();
        let shortfalls = state.metadata.topic_shortfalls(state.default_replicas);
        for missing in &shortfalls {
            let (topic, desired) = (name(&missing.topic), missing.desired);
            if desired <= nodes {
                let cause = format!("{topic} is growing to {desired} replicas");
                health.push(Kind::TopicGrowing.of_topic(&topic, cause));
                continue;
            }
            health.report.under_replicated_partitions +=
                u32::try_from(missing.partitions).unwrap_or(u32::MAX);
            let cause = format!(
                "{topic} had {desired} replicas before its recovery, and too few nodes are left"
            );
            let alter = alter_command(&topic, nodes);
            let finding = Kind::ReplicasMissing
                .of_topic(&topic, cause)
                .advise(format!("add nodes, or run 'broker-cli {alter}'"))
                .remedy([Step::AddNode(0)]);
            let is_visible = topic == missing.topic;
            health.push(if is_visible { finding.remedy([Step::Run(&alter)]) } else { finding });
        }
        shortfalls.into_iter().map(|it| it.topic).collect()
    }

    /// Reports the topics with a partition that stops when one node does. That may be deliberate,
    /// so it is not a problem, and on a single node it goes without saying.
    fn report_fragile_topics(
        &self,
        growing: &[String],
        name: impl Fn(&str) -> String,
        health: &mut Health,
    ) {
        let nodes = self.viewpoint.state.nodes.len();
        for (replicas, topics) in &self.fragile_topics {
            let topics: Vec<_> =
                topics.iter().filter(|it| growing.binary_search(it).is_err()).collect();
            let mut names: Vec<String> =
                topics.iter().take(FRAGILE_NAMED_MAX).map(|topic| name(topic)).collect();
            if names.is_empty() {
                continue;
            } else if topics.len() > names.len() {
                names.push(format!("and {} more", topics.len() - names.len()));
            }
            let why = if *replicas == 1 { "one replica" } else { "two replicas, and need both" };
            let first = if nodes < FAULT_TOLERANT_REPLICAS { "add a node, then " } else { "" };
            let follows = &self.viewpoint.state.metadata.follows_default_replicas;
            let grows = |topic: &String| {
                nodes < FAULT_TOLERANT_REPLICAS
                    && (is_internal(topic) || follows.get(topic) == Some(&true))
            };
            let advice = match topics.iter().all(|it| grows(it)) {
                true => "add a node".to_owned(),
                false => format!(
                    "{first}run 'broker-cli topic alter TOPIC --replication-factor {FAULT_TOLERANT_REPLICAS}', or \
                     confirm the current number with the same command"
                ),
            };
            let finding = Kind::TopicsFragile.of_cluster(format!(
                "these topics cannot lose a node, because they have {why}: {}; {advice}",
                names.join(", ")
            ));
            let named = topics.iter().take(FRAGILE_NAMED_MAX);
            let alterable = named.filter(|it| !is_internal(it) && !grows(it) && name(it) == ***it);
            let alters =
                Vec::from_iter(alterable.map(|it| alter_command(it, FAULT_TOLERANT_REPLICAS)));
            let additions = (nodes..FAULT_TOLERANT_REPLICAS).map(|_| Step::AddNode(0));
            health.push(finding.remedy(additions.chain(alters.iter().map(|it| Step::Run(it)))));
        }
    }

    /// Finds those topics once, because a cached survey is reported many times.
    pub(super) fn find_fragile_topics(&mut self) {
        let state = &self.viewpoint.state;
        for topic in state.metadata.topics.values().filter(|_| state.nodes.len() > 1) {
            let fewest = topic.partitions.iter().map(|it| it.target_nodes().count()).min();
            let is_confirmed =
                state.metadata.follows_default_replicas.get(&topic.name) == Some(&false);
            if let Some(fewest) =
                fewest.filter(|count| *count < FAULT_TOLERANT_REPLICAS && !is_confirmed)
            {
                self.fragile_topics.entry(fewest).or_default().push(topic.name.clone());
            }
        }
    }
}

fn alter_command(topic: &str, replicas: usize) -> String {
    shell::command("topic alter", topic, &format!(" --replication-factor {replicas}"))
}

pub(super) fn quarantine(subject: &str, replica: &v1::QuarantinedReplica) -> Finding {
    let v1::QuarantinedReplica { node, why, repair } = replica;
    let status = if repair.is_empty() { "not started" } else { repair };
    let cause = format!("{subject} is quarantined on node {node}: {why}; repair: {status}");
    let finding = Kind::ReplicaQuarantined.of_node(*node, cause);
    // A repair's status is text on the wire. If the repair cannot succeed, it ends with a command.
    let command =
        repair.rsplit_once("'broker-cli cluster ").and_then(|(_, it)| it.split_once('\''));
    match command {
        Some((command, _)) => finding.remedy([Step::Run(&format!("cluster {command}"))]),
        None => finding,
    }
}
