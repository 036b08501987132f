//! Reports what is moving, what is planned, and what the cluster cannot fix by itself.
//!
//! Any node can make the report, because it plans with the same inputs as the controller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1::{self, MoveReason};

use super::caution::{Pause, Wait, WideOutage};
use super::moves::{Balancer, Plan, Stuck};
use super::throttle::kafka::lowest_kafka_rate;
use super::{ClusterState, arriving};
use crate::cluster::metadata::balance::{BALANCE_LEVEL, DEPARTURE_MS, is_automatic};
use crate::cluster::{NodeId, PartitionView};
use crate::time::rounded;

/// The moves in progress that a report lists. The rest are only counted.
const MOVES_LISTED_MAX: usize = 100;
/// The topics that an obstacle names.
const TOPICS_NAMED_MAX: usize = 5;

/// How `cluster health` shows an obstacle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// A problem that only an operator can resolve.
    Problem,
    /// A notice, which leaves the cluster healthy.
    Notice,
    /// Not at all: health reports its cause, or it needs no attention.
    Detail,
}

/// Something that the cluster waits for, or cannot fix.
#[derive(Clone, Debug)]
pub struct Obstacle {
    pub urgency: Urgency,
    text: String,
    /// The affected topics, which the reader may not be allowed to see.
    topics: Vec<String>,
}

impl Obstacle {
    fn new(urgency: Urgency, text: String) -> Self {
        Self { urgency, text, topics: Vec::new() }
    }

    /// Puts it into words, with each topic's name mapped through `name`.
    pub fn describe(&self, name: impl Fn(&str) -> String) -> String {
        if self.topics.is_empty() {
            return self.text.clone();
        }
        let mut names: Vec<String> =
            self.topics.iter().take(TOPICS_NAMED_MAX).map(|it| name(it)).collect();
        if self.topics.len() > names.len() {
            names.push(format!("and {} more", self.topics.len() - names.len()));
        }
        format!("{} (topics: {})", self.text, names.join(", "))
    }
}

/// The state of balancing, with the names of all topics.
#[derive(Clone, Debug)]
pub struct BalanceReport {
    /// Its `obstacles` are empty.
    pub response: v1::GetBalanceResponse,
    pub obstacles: Vec<Obstacle>,
}

/// The conditions whose change makes a report wrong, rather than only old.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Premises {
    is_on: bool,
    pause: Option<Pause>,
    lost: BTreeSet<NodeId>,
    destinations: Vec<NodeId>,
}

pub(crate) struct CachedReport {
    pub(super) report: Arc<BalanceReport>,
    pub(super) premises: Premises,
    /// The monotonic time until which it is reused.
    pub(super) until: Duration,
}

pub(crate) type ReportCache = tokio::sync::Mutex<Option<CachedReport>>;

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Sums up moves.
#[derive(Default)]
struct Tally {
    by_reason: BTreeMap<MoveReason, v1::MoveTotal>,
    /// The bytes that each node has yet to receive, and to send.
    receiving: BTreeMap<NodeId, u64>,
    sending: BTreeMap<NodeId, u64>,
}

impl Tally {
    fn total(&mut self, reason: MoveReason) -> &mut v1::MoveTotal {
        let total = self.by_reason.entry(reason).or_default();
        total.set_reason(reason);
        total
    }

    fn copy(&mut self, reason: MoveReason, from: Option<NodeId>, to: NodeId, bytes: u64) {
        self.total(reason).bytes_left += bytes;
        *self.receiving.entry(to).or_default() += bytes;
        *self.sending.entry(from.unwrap_or_default()).or_default() += bytes;
    }
}

impl ClusterState {
    pub(super) fn premises(&self) -> Premises {
        let destinations = self.nodes.iter().filter(|node| node.is_destination());
        Premises {
            is_on: self.metadata.balance.is_on,
            pause: self.pause(),
            lost: self.lost(),
            destinations: destinations.map(|node| node.id).collect(),
        }
    }

    pub(crate) fn report(&self) -> BalanceReport {
        // An upgrade pauses only the start of moves, so the plan still shows what follows it.
        let is_whole = matches!(self.pause(), None | Some(Pause::Upgrade));
        let plan = self.plan(&self.lost(), is_whole.then_some(Balancer::Controller));
        let (mut response, mut tally) = (v1::GetBalanceResponse::default(), Tally::default());
        for partition in self.moving() {
            let reason = self.metadata.balance.cause(partition.group).reason();
            let from = partition.replica_nodes().find(|node| self.is_up(*node));
            tally.total(reason).moving += 1;
            for node in arriving(partition) {
                tally.copy(reason, from, node, self.loads.bytes_left(partition.group, node));
            }
            if response.moves.len() < MOVES_LISTED_MAX {
                response.moves.extend(self.progress(partition, reason));
            }
        }
        for planned in plan.moves.iter().filter(|it| !it.is_redirect) {
            let (reason, from) = (
                planned.cause.reason(),
                planned.from.iter().copied().find(|node| self.is_up(*node)),
            );
            tally.total(reason).planned += 1;
            planned.added.iter().for_each(|node| tally.copy(reason, from, *node, planned.bytes));
        }
        let time_ms = |(node, bytes): (&NodeId, &u64)| {
            let rate = self.node(*node).and_then(|it| it.move_bytes_per_s);
            bytes.saturating_mul(1_000).checked_div(rate.unwrap_or(self.policy.move_bytes_per_s))
        };
        let longest_ms = tally.receiving.iter().chain(&tally.sending).filter_map(time_ms).max();
        response.is_on = self.metadata.balance.is_on;
        response.bytes_left = tally.receiving.values().sum();
        response.time_left_ms = longest_ms.or((self.policy.move_bytes_per_s > 0).then_some(0));
        response.totals = tally.by_reason.into_values().collect();

        let mut obstacles = self.repair_obstacles(&plan);
        obstacles.extend(self.mode_obstacle(&plan));
        obstacles.extend(self.throttle_obstacle());
        if is_whole && response.totals.is_empty() {
            obstacles.extend(self.departure_obstacle());
        }
        obstacles.extend(self.rack_name_obstacles());
        obstacles.extend(self.rack_obstacles(&plan));
        obstacles.extend(self.disk_obstacles(&plan));
        BalanceReport { response, obstacles }
    }

    fn progress(&self, partition: &PartitionView, reason: MoveReason) -> Option<v1::MoveProgress> {
        let (topic, number, _) = self.metadata.topics.locate(partition.group)?;
        let mut progress = v1::MoveProgress::default();
        progress.planned = Some(v1::PlannedMove {
            topic: topic.name.clone(),
            partition: number,
            from_node_ids: partition.replica_nodes().collect(),
            to_node_ids: partition.target_nodes().collect(),
        });
        progress.set_reason(reason);
        progress.bytes_left =
            arriving(partition).map(|node| self.loads.bytes_left(partition.group, node)).sum();
        progress.waits_for = match self.wait_of(partition) {
            Some(Wait::Majority) => "a majority of its replicas is down".to_owned(),
            Some(Wait::NodeDown(node)) => format!("node {node} is down"),
            Some(Wait::Disk(node)) => format!("the disk of node {node} is full or has stalled"),
            None => String::new(),
        };
        Some(progress)
    }

    fn repair_obstacles(&self, plan: &Plan) -> Vec<Obstacle> {
        let is_on = self.metadata.balance.is_on;
        let stuck = plan.stuck.iter().map(|(&(node, stuck), count)| {
            let is_lost = is_on && self.overdue().any(|it| it == node);
            let why = match stuck {
                Stuck::NoRoom if is_lost => {
                    "no other live node has the open files for them, and the space to stay below 80 % of its disk; \
                     start that node, add another, or free space"
                }
                Stuck::NoRoom => "no other live node has the disk space and the open files for them; add a node, or free space",
                Stuck::NoMajority => {
                    "a majority of their partitions' replicas is down; start those nodes, or see 'broker-cli cluster recover'"
                }
            };
            let urgency = if is_lost { Urgency::Problem } else { Urgency::Detail };
            Obstacle::new(urgency, format!("{count} replicas of node {node} cannot be rebuilt elsewhere: {why}"))
        });
        let outage = self.wide_outage().filter(|_| is_on && self.overdue().next().is_some()).map(|outage| {
            let what = match outage {
                WideOutage::Rack(rack) => format!("all of rack '{}' is down", rack.escape_debug()),
                WideOutage::Nodes { down, all } => format!("{down} of {all} nodes are down"),
            };
            let text = format!(
                "{what}, so no replicas are rebuilt automatically: start the nodes, or run 'broker-cli cluster \
                 remove-node' for each that is gone for good"
            );
            Obstacle::new(Urgency::Problem, text)
        });
        outage.into_iter().chain(stuck).collect()
    }

    /// Explains why the planned moves do not start.
    fn mode_obstacle(&self, plan: &Plan) -> Option<Obstacle> {
        if !self.metadata.balance.is_on {
            let automatic = || plan.moves.iter().filter(|it| is_automatic(it.cause));
            let replicas: usize = automatic().map(|it| it.added.len()).sum();
            let leaders = automatic().filter(|it| it.from.first() != it.to.first()).count();
            let first = if self.metadata.feature_level < BALANCE_LEVEL {
                "after the upgrade is finalized, "
            } else {
                ""
            };
            let absent = match self.pause() {
                Some(Pause::NodeDown(node)) => Some(format!("node {node} is down")),
                Some(Pause::Maintenance(node)) => Some(format!("node {node} is drained")),
                Some(Pause::Unmeasured(node)) => Some(format!("node {node} does not respond")),
                Some(Pause::Upgrade) | None => None,
            };
            let effect = match &absent {
                Some(why) => format!(
                    "would replace nodes that stay down; the plan is incomplete, because {why}"
                ),
                None if replicas + leaders == 0 => "would replace nodes that stay down".to_owned(),
                None => format!(
                    "would move {} and {}, and replace nodes that stay down",
                    count(replicas, "replica"),
                    count(leaders, "leader")
                ),
            };
            let text = format!(
                "automatic balancing is off: {first}'broker-cli cluster balance on' {effect}"
            );
            // Up to three nodes usually all hold every partition, so none could be replaced.
            return match replicas + leaders > 0 || self.nodes.len() > 3 {
                true => Some(Obstacle::new(Urgency::Notice, text)),
                false => absent.map(|_| Obstacle::new(Urgency::Detail, text)),
            };
        }
        let (urgency, why) = match self.pause()? {
            Pause::Upgrade => (Urgency::Detail, "the upgrade is finalized".to_owned()),
            Pause::Unmeasured(node) => {
                (Urgency::Detail, format!("node {node} reports the sizes of its replicas"))
            }
            Pause::Maintenance(node) => {
                let until_ms = self.metadata.balance.maintenance_until_ms(node, self.now_ms)?;
                let left = rounded(until_ms.abs_diff(self.now_ms));
                (
                    Urgency::Notice,
                    format!(
                        "the maintenance of node {node} ends in {left}, or with 'broker-cli cluster drain {node} --undo'"
                    ),
                )
            }
            Pause::NodeDown(node) => {
                let remaining =
                    self.policy.replace_after.saturating_sub(self.node(node)?.down_for?);
                let mut why = format!("node {node} returns or is replaced");
                if !remaining.is_zero() && self.wide_outage().is_none() {
                    why += &format!(
                        ", which begins in {}",
                        rounded(u64::try_from(remaining.as_millis()).ok()?)
                    );
                }
                (Urgency::Detail, why)
            }
        };
        Some(Obstacle::new(urgency, format!("balancing waits until {why}")))
    }

    /// A throttle that Kafka's tool has set stays until an operator removes it.
    fn throttle_obstacle(&self) -> Option<Obstacle> {
        let copying = self.moving().filter(|it| arriving(it).next().is_some());
        let rates: Vec<u64> =
            copying.filter_map(|it| lowest_kafka_rate(&self.metadata, it)).collect();
        let text = format!(
            "Kafka's replication throttle limits {}, to as little as {} bytes a second: if it was \
             forgotten, delete the topics' settings {{leader,follower}}.replication.throttled.replicas",
            count(rates.len(), "move"),
            rates.iter().min()?
        );
        Some(Obstacle::new(Urgency::Notice, text))
    }

    /// Tells a balanced cluster from one whose replicas may not return yet.
    fn departure_obstacle(&self) -> Option<Obstacle> {
        self.metadata.balance.departures(self.now_ms).next()?;
        let later = Self { now_ms: self.now_ms + DEPARTURE_MS, ..self.clone() };
        let moves = later.plan(&BTreeSet::new(), Some(Balancer::Controller)).moves.len();
        let text = format!(
            "balancing holds back {}, because replicas would return to nodes that they left within \
             the last hour; 'broker-cli cluster rebalance --execute' does not wait",
            count(moves, "move")
        );
        (moves > 0).then(|| Obstacle::new(Urgency::Detail, text))
    }

    /// A missing or mistyped `node.rack` counts as one more rack, so it hides that two replicas
    /// would fail together.
    fn rack_name_obstacles(&self) -> Vec<Obstacle> {
        let (unnamed, named): (Vec<_>, Vec<_>) = self.active().partition(|it| it.rack.is_empty());
        let mut texts = Vec::new();
        if !unnamed.is_empty() && !named.is_empty() {
            let nodes: Vec<String> = unnamed.iter().map(|node| node.id.to_string()).collect();
            texts.push(format!(
                "node {} has no rack, although other nodes do, and counts as a rack of its own: set node.rack",
                nodes.join(", ")
            ));
        }
        let mut spellings: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for node in named {
            let letters = node.rack.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
            spellings.entry(letters).or_default().insert(format!("'{}'", node.rack.escape_debug()));
        }
        texts.extend(spellings.into_values().filter(|it| it.len() > 1).map(|names| {
            let names = Vec::from_iter(names).join(" and ");
            format!("{names} count as different racks: if they are one, correct node.rack")
        }));
        texts.into_iter().map(|text| Obstacle::new(Urgency::Notice, text)).collect()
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

    fn rack_obstacles(&self, plan: &Plan) -> Vec<Obstacle> {
        let racks: BTreeSet<&String> =
            self.active().map(|node| &node.rack).filter(|it| !it.is_empty()).collect();
        if racks.len() < 3 {
            return Vec::new();
        }
        let planned: BTreeSet<_> = plan
            .moves
            .iter()
            .filter(|it| !self.has_rack_majority(&it.to))
            .map(|it| it.group)
            .collect();
        let mut by_remedy: BTreeMap<&str, (usize, Vec<String>)> = BTreeMap::new();
        for topic in self.metadata.topics.values() {
            for partition in &topic.partitions {
                let current: Vec<NodeId> = partition.replica_nodes().collect();
                if !self.has_rack_majority(&current) {
                    continue;
                }
                let remedy = if !partition.target.is_empty() {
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
                let (count, topics) = by_remedy.entry(remedy).or_default();
                *count += 1;
                if topics.last() != Some(&topic.name) {
                    topics.push(topic.name.clone());
                }
            }
        }
        let partitions = by_remedy.into_iter().map(|(remedy, (count, topics))| {
            let text = format!("{count} partitions have most of their replicas in one rack, and stop if it fails: {remedy}");
            Obstacle { urgency: Urgency::Notice, text, topics }
        });
        let voters: Vec<NodeId> = self.metadata.metadata_voters().collect();
        let has_old_voters =
            self.metadata.feature_level < BALANCE_LEVEL && self.has_rack_majority(&voters);
        let text = "one rack has most of the metadata group's voters, and the cluster stops if it fails: the votes move once \
                    the upgrade is finalized";
        has_old_voters
            .then(|| Obstacle::new(Urgency::Notice, text.to_owned()))
            .into_iter()
            .chain(partitions)
            .collect()
    }

    fn disk_obstacles(&self, plan: &Plan) -> impl Iterator<Item = Obstacle> {
        let is_relieved = |node: &NodeId| {
            plan.moves.iter().any(|it| it.from.contains(node) && !it.to.contains(node))
        };
        self.layout().short_of_space().into_iter().filter(move |node| !is_relieved(node)).map(|node| {
            let text = format!("node {node} has used more than 80 % of its disk, and no replica can move off it");
            Obstacle::new(Urgency::Detail, text)
        })
    }
}
