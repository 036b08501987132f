//! Finds what repairs and balancing wait for, and what the cluster cannot fix by itself.

use std::collections::{BTreeMap, BTreeSet};

use super::caution::{Pause, Wait, WideOutage};
use super::moves::{Balancer, Plan, Stuck};
use super::throttle::kafka::lowest_kafka_rate;
use super::{ClusterState, arriving};
use crate::cluster::NodeId;
use crate::cluster::metadata::balance::{DEPARTURE_MS, is_automatic};
use crate::cluster::planner::{NodeFacts, Purpose, Unfit};
use crate::findings::{Finding, Kind, Step, count, format_list};
use crate::time::rounded;

impl ClusterState {
    /// Returns the obstacles to a `plan`. `is_at_rest` means that nothing moves or is planned.
    pub(super) fn obstacles(&self, plan: &Plan, is_at_rest: bool) -> Vec<Finding> {
        let mut obstacles = Vec::from_iter(self.outage_obstacle());
        let stuck = plan.stuck.iter();
        obstacles
            .extend(stuck.map(|(&(node, why), count)| self.repair_obstacle(node, why, *count)));
        obstacles.extend(self.move_obstacles());
        obstacles.extend(self.nodes.iter().filter_map(|node| self.fitness_obstacle(node)));
        obstacles.extend(self.mode_obstacle(plan));
        obstacles.extend(self.throttle_obstacle());
        obstacles.extend(is_at_rest.then(|| self.departure_obstacle()).flatten());
        obstacles.extend(self.rack_name_obstacles());
        obstacles.extend(self.rack_obstacles(plan));
        obstacles.extend(self.disk_obstacles(plan));
        obstacles
    }

    /// The lines of the dead nodes have the remedies.
    fn outage_obstacle(&self) -> Option<Finding> {
        self.overdue().find(|it| !self.is_up(*it)).filter(|_| self.metadata.balance.is_on)?;
        let what = match self.wide_outage()? {
            WideOutage::Rack(rack) => format!("all of rack '{}' is down", rack.escape_debug()),
            WideOutage::Nodes { down, all } => format!("{down} of {all} nodes are down"),
        };
        let cause = format!("{what}, so no replicas are rebuilt automatically");
        let advice = "start the nodes, or run 'broker-cli cluster remove-node' for each that is \
                      gone for good";
        Some(Kind::WideOutage.of_cluster(cause).advise(advice).needs_operator(true))
    }

    /// Explains why `number` replicas cannot leave a node, or cannot be added if there is no `node`.
    fn repair_obstacle(&self, node: Option<NodeId>, stuck: Stuck, number: usize) -> Finding {
        let is_lost = self.metadata.balance.is_on && self.overdue().any(|it| Some(it) == node);
        let what = match node {
            Some(node) => {
                format!("{} of node {node} cannot be rebuilt elsewhere", count(number, "replica"))
            }
            None => {
                format!("the missing replicas of {} cannot be added", count(number, "partition"))
            }
        };
        let purpose = if is_lost { Purpose::Replacement } else { Purpose::Request };
        let others = self.active().filter(|it| it.is_up() && Some(it.id) != node);
        let unfit = others.filter_map(|it| Some((it.id, it.unfit_for(purpose, true)?)));
        let unfit: Vec<(NodeId, Unfit)> = unfit.collect();
        let (why, advice) = match stuck {
            Stuck::NoRoom if is_lost => (
                "every other live node already holds their partitions, or lacks the open files for \
                 them, or the space to stay below 80 % of its disk",
                "start that node, add another, or free space",
            ),
            Stuck::NoRoom if !unfit.is_empty() => ("no other live node can take them", ""),
            Stuck::NoRoom => (
                "no other live node has the disk space and the open files for them",
                "let another node join, or free space",
            ),
            Stuck::NoMajority => (
                "a majority of their partitions' replicas is down",
                "start those nodes, or see 'broker-cli cluster recover'",
            ),
            Stuck::Unmeasured => ("their sizes, or a node's free space, are not known yet", ""),
        };
        let mut cause = format!("{what}: {why}");
        if stuck == Stuck::NoRoom {
            cause.extend(unfit.iter().map(|(id, why)| format!("; node {id} {}", why.describe())));
        }
        let may_become_fit = |(id, why): &(NodeId, Unfit)| match why {
            Unfit::Starting => true,
            Unfit::Crashing => !self.node(*id).is_some_and(|it| self.is_overdue(it)),
            _ => false,
        };
        // Otherwise the return of a node, or the end of its probation, may resolve it.
        let is_lasting = (is_lost || self.active().all(NodeFacts::is_up))
            && !(is_lost && node.is_some_and(|it| self.is_up(it)))
            && stuck != Stuck::Unmeasured
            && !unfit.iter().any(may_become_fit);
        if !is_lasting {
            return Kind::BalancingWaits.of_cluster(cause).advise(advice);
        }
        let finding = Kind::RepairBlocked.of_cluster(cause).advise(advice).needs_operator(true);
        match stuck {
            Stuck::NoRoom => finding.remedy([Step::AddNode(node.unwrap_or(0))]),
            Stuck::NoMajority | Stuck::Unmeasured => finding,
        }
    }

    /// Reports the moves that have stalled. Any other wait has a cause that health reports.
    fn move_obstacles(&self) -> impl Iterator<Item = Finding> {
        let mut by_wait: BTreeMap<String, (usize, BTreeSet<String>)> = BTreeMap::new();
        for partition in self.moving() {
            if let Some(wait @ Wait::Stalled(_)) = self.wait_of(partition) {
                let to = format_list(&Vec::from_iter(arriving(partition)));
                let to = if to.is_empty() { to } else { format!(" to node {to}") };
                let (count, topics) = by_wait.entry(format!("{to} stalled: {wait}")).or_default();
                *count += 1;
                topics.extend(
                    self.metadata.topics.locate(partition.group).map(|it| it.0.name.clone()),
                );
            }
        }
        by_wait.into_iter().map(|(wait, (moves, topics))| {
            let advice = "check the logs of the partitions' nodes, or choose other nodes with \
                          'broker-cli cluster move'";
            let cause = format!("{}{wait}", count(moves, "move"));
            Kind::MoveStalled.of_cluster(cause).advise(advice).in_topics(Vec::from_iter(topics))
        })
    }

    /// Explains why a running node receives no replicas.
    fn fitness_obstacle(&self, node: &NodeFacts) -> Option<Finding> {
        let (id, has_tiers) = (node.id, self.metadata.tiering.topics().next().is_some());
        let unfit = match node.is_crashing() {
            // Also between its runs.
            true => Unfit::Crashing,
            false => node.unfit_for(Purpose::Balance, has_tiers)?,
        };
        let cause = format!("node {id} {}, so balancing gives it no replicas", unfit.describe());
        let notice = |advice| Kind::NodeUnfit.of_node(id, &cause).advise(advice);
        Some(match unfit {
            Unfit::Down | Unfit::Leaving | Unfit::Drained => return None,
            Unfit::Crashing => notice("see its log"),
            Unfit::NoListener => notice("give it the Kafka listeners of the other nodes")
                .remedy([Step::Reconfigure(id)]),
            Unfit::UnknownSpace => notice("'broker-cli cluster rebalance' uses it"),
            // The node reports the cause itself, or it ends in a moment.
            Unfit::Starting | Unfit::NoStore | Unfit::CannotCreate | Unfit::Disk => {
                Kind::BalancingWaits.of_node(id, cause)
            }
        })
    }

    /// Explains why the planned moves do not start.
    fn mode_obstacle(&self, plan: &Plan) -> Option<Finding> {
        if !self.metadata.balance.is_on {
            return self.describe_balancing_off(plan);
        }
        let why = match self.pause()? {
            Pause::Upgrade => "the upgrade is finalized".to_owned(),
            Pause::Unmeasured(node) => format!("node {node} reports the sizes of its replicas"),
            Pause::Maintenance(node) => {
                let until_ms = self.metadata.balance.maintenance_until_ms(node, self.now_ms)?;
                let left = rounded(until_ms.abs_diff(self.now_ms));
                let undo = format!("cluster drain {node} --undo");
                let cause = format!(
                    "balancing waits until the maintenance of node {node} ends in {left}, or with \
                     'broker-cli {undo}'"
                );
                return Some(Kind::NodeDrained.of_node(node, cause).remedy([Step::Run(&undo)]));
            }
            Pause::NodeDown(node) => {
                let remaining =
                    self.policy.replace_after.saturating_sub(self.node(node)?.down_for?);
                let mut why = format!("node {node} returns or is replaced");
                if !remaining.is_zero() && self.wide_outage().is_none() {
                    let remaining = rounded(u64::try_from(remaining.as_millis()).ok()?);
                    why += &format!(", which begins in {remaining}");
                }
                why
            }
        };
        Some(Kind::BalancingWaits.of_cluster(format!("balancing waits until {why}")))
    }

    fn describe_balancing_off(&self, plan: &Plan) -> Option<Finding> {
        let automatic = || plan.moves.iter().filter(|it| is_automatic(it.cause));
        let replicas: usize = automatic().map(|it| it.added.len()).sum();
        let leaders = automatic().filter(|it| it.from.first() != it.to.first()).count();
        let absent = match self.pause() {
            Some(Pause::NodeDown(node)) => Some(format!("node {node} is down")),
            Some(Pause::Maintenance(node)) => Some(format!("node {node} is drained")),
            Some(Pause::Unmeasured(node)) => Some(format!("node {node} does not respond")),
            Some(Pause::Upgrade) | None => None,
        };
        let effect = match &absent {
            Some(why) => {
                format!("would replace nodes that stay down; the plan is incomplete, because {why}")
            }
            None if replicas + leaders == 0 => "would replace nodes that stay down".to_owned(),
            None => format!(
                "would move {} and {}, and replace nodes that stay down",
                count(replicas, "replica"),
                count(leaders, "leader")
            ),
        };
        // Up to three nodes usually all hold every partition, so none could be replaced.
        let kind = match replicas + leaders > 0 || self.nodes.len() > 3 {
            true => Kind::BalancingOff,
            false => absent.map(|_| Kind::BalancingWaits)?,
        };
        let finding = kind
            .of_cluster("automatic balancing is off")
            .advise(format!("'broker-cli cluster balance on' {effect}"));
        Some(finding.remedy([Step::Run("cluster balance on")]))
    }

    /// A throttle that Kafka's tool has set stays until an operator removes it.
    fn throttle_obstacle(&self) -> Option<Finding> {
        let copying = self.moving().filter(|it| arriving(it).next().is_some());
        let rates: Vec<u64> =
            copying.filter_map(|it| lowest_kafka_rate(&self.metadata, it)).collect();
        let cause = format!(
            "Kafka's replication throttle limits {}, to as little as {} bytes a second",
            count(rates.len(), "move"),
            rates.iter().min()?
        );
        let advice = "if it was forgotten, delete the topics' settings \
                      {leader,follower}.replication.throttled.replicas";
        Some(Kind::MovesThrottled.of_cluster(cause).advise(advice))
    }

    /// Tells a balanced cluster from one whose replicas may not return yet.
    fn departure_obstacle(&self) -> Option<Finding> {
        self.metadata.balance.departures(self.now_ms).next()?;
        let later = Self { now_ms: self.now_ms + DEPARTURE_MS, ..self.clone() };
        let moves = later.plan(&BTreeSet::new(), Some(Balancer::Controller)).moves.len();
        let cause = format!(
            "balancing holds back {}, because replicas would return to nodes that they left within \
             the last hour; 'broker-cli cluster rebalance --execute' does not wait",
            count(moves, "move")
        );
        (moves > 0).then(|| Kind::BalancingWaits.of_cluster(cause))
    }

    fn disk_obstacles(&self, plan: &Plan) -> impl Iterator<Item = Finding> {
        let is_relieved = |node: &NodeId| {
            plan.moves.iter().any(|it| it.from.contains(node) && !it.to.contains(node))
        };
        let short = self.layout().short_of_space().into_iter();
        short.filter(move |node| !is_relieved(node)).map(|node| {
            let cause = format!(
                "node {node} has used more than 80 % of its disk, and no replica can move off it"
            );
            let finding =
                Kind::DiskFilling.of_node(node, cause).advise("free space, or add a node");
            finding.remedy([Step::RepairDisk(node)]).remedy([Step::AddNode(node)])
        })
    }
}
