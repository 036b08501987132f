//! The part of a snapshot that one user may see, with the totals and orders that pages need.
//!
//! It is prepared once for each user and snapshot, so a page reads only the rows that it shows.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::sampler::unfinished;
use super::snapshot::Snapshot;
use super::{
    ClientStatistics, GroupStatistics, NodeStatistics, QueueStatistics, Throughput, TopicStatistics,
};
use crate::access::{Access, Principal, Resource};
use crate::cluster::{NodeId, TopicView};
use crate::groups::dead_letter_topic_of;
use crate::service::monitoring::MonitoringService;
use crate::service::{Backlog, Progress, Rate, Total, is_internal};

/// The most users whose statistics are kept with a snapshot.
const AUDIENCES_MAX: usize = 32;

/// The statistics that were prepared from a snapshot, oldest first.
pub(super) type Audiences = Mutex<VecDeque<Audience>>;

/// One user's statistics, which are valid until users or permissions change.
pub(super) struct Audience {
    principal: Principal,
    access: Arc<Access>,
    statistics: Arc<Statistics>,
}

/// An order of topics, largest first.
#[derive(Clone, Copy, Debug)]
pub enum TopicOrder {
    Events,
    Size,
    /// By publish rate, and then by size.
    Busiest,
}

/// Sums over the visible topics, without internal ones.
#[derive(Debug, Default)]
pub struct Totals {
    pub topics: usize,
    pub partitions: usize,
    pub size_bytes: Total<u64>,
    pub published: Rate,
    pub consumed: Rate,
}

/// The statistics that one user may see.
#[derive(Debug)]
pub struct Statistics {
    pub totals: Totals,
    /// Sorted by name.
    pub groups: Vec<GroupStatistics>,
    /// Sorted by name.
    pub queues: Vec<QueueStatistics>,
    pub(crate) dead_letter_topics: Vec<Arc<TopicView>>,
    /// Why groups may be missing.
    pub missing_groups: Option<String>,
    /// The nodes that responded; `None` without permission to see the cluster.
    pub nodes: Option<Vec<NodeStatistics>>,
    /// The nodes that did not respond, or run a version without statistics.
    pub silent_nodes: Vec<NodeId>,
    /// All clients with permission to see the cluster, and otherwise the user's own.
    pub clients: Vec<ClientStatistics>,
    /// Whether a node has more clients than it lists.
    pub has_unlisted_clients: bool,
    /// `None` if it includes topics or groups that the user may not see.
    pub throughput: Option<Throughput>,
    /// Sorted by name.
    topics: Vec<TopicStatistics>,
    /// Indexes of `topics`, for each [`TopicOrder`].
    topic_orders: [OnceLock<Vec<usize>>; 3],
    /// Indexes of `groups`: the stuck ones, and then by descending lag.
    groups_by_lag: Vec<usize>,
    /// For each topic, the indexes of its groups in `groups`, with their backlog in it.
    readers: HashMap<String, Vec<(usize, Backlog)>>,
    /// For each topic, the indexes of its queues in `queues`.
    queues_by_topic: HashMap<String, Vec<usize>>,
    queues_by_depth: OnceLock<Vec<usize>>,
}

impl Statistics {
    pub fn queue(&self, name: &str) -> Option<&QueueStatistics> {
        let at = self.queues.binary_search_by(|it| it.queue.name.as_str().cmp(name)).ok()?;
        Some(&self.queues[at])
    }

    /// The queues that read a topic, by name.
    pub fn queues_of(&self, topic: &str) -> impl Iterator<Item = &QueueStatistics> {
        self.queues_by_topic.get(topic).into_iter().flatten().map(|at| &self.queues[*at])
    }

    /// All queues, those with the most unfinished messages first.
    pub fn queues_by_depth(&self) -> impl Iterator<Item = &QueueStatistics> {
        let indexes = self.queues_by_depth.get_or_init(|| {
            let mut indexes: Vec<usize> = (0..self.queues.len()).collect();
            indexes.sort_by_key(|at| {
                Reverse(self.queues[*at].summary.counts.as_ref().map(unfinished))
            });
            indexes
        });
        indexes.iter().map(|at| &self.queues[*at])
    }

    pub fn topic(&self, name: &str) -> Option<&TopicStatistics> {
        let at = self.topics.binary_search_by(|it| it.topic.name.as_str().cmp(name)).ok()?;
        Some(&self.topics[at])
    }

    pub fn topics_by(&self, order: TopicOrder) -> impl Iterator<Item = &TopicStatistics> {
        let indexes = self.topic_orders[order as usize].get_or_init(|| {
            let mut indexes: Vec<usize> = (0..self.topics.len()).collect();
            indexes.sort_by(|a, b| {
                let (a, b) = (&self.topics[*a], &self.topics[*b]);
                let by_size = b.size_bytes.known.cmp(&a.size_bytes.known);
                match order {
                    TopicOrder::Events => b.events.known.cmp(&a.events.known),
                    TopicOrder::Size => by_size,
                    TopicOrder::Busiest => {
                        b.published.known.total_cmp(&a.published.known).then(by_size)
                    }
                }
            });
            indexes
        });
        indexes.iter().map(|at| &self.topics[*at])
    }

    pub fn group(&self, name: &str) -> Option<&GroupStatistics> {
        let at = self.groups.binary_search_by(|it| it.name.as_str().cmp(name)).ok()?;
        Some(&self.groups[at])
    }

    /// All groups: the stuck ones, and then by descending lag. Those that only record which dead
    /// letters were returned come last.
    pub fn groups_by_lag(&self) -> impl Iterator<Item = &GroupStatistics> {
        self.groups_by_lag.iter().map(|at| &self.groups[*at])
    }

    /// The groups that read a topic, by name, each with its backlog in that topic.
    pub fn readers(&self, topic: &str) -> impl Iterator<Item = (&GroupStatistics, Backlog)> {
        let readers = self.readers.get(topic).into_iter().flatten();
        readers.map(|(at, backlog)| (&self.groups[*at], *backlog))
    }
}

impl MonitoringService {
    /// Returns what `principal` may see of a snapshot.
    pub(super) fn visible_statistics(
        &self,
        principal: &Principal,
        snapshot: &Snapshot,
    ) -> Arc<Statistics> {
        let access = self.authorizer.access();
        let is_known =
            |it: &&Audience| it.principal == *principal && Arc::ptr_eq(&it.access, &access);
        if let Some(known) = snapshot.audiences.lock().iter().find(is_known) {
            return Arc::clone(&known.statistics);
        }
        let statistics = Arc::new(self.filter_snapshot(principal, snapshot));
        let mut audiences = snapshot.audiences.lock();
        if audiences.len() == AUDIENCES_MAX {
            audiences.pop_front();
        }
        let principal = principal.clone();
        audiences.push_back(Audience { principal, access, statistics: Arc::clone(&statistics) });
        statistics
    }

    fn filter_snapshot(&self, principal: &Principal, snapshot: &Snapshot) -> Statistics {
        let mut is_visible = self.authorizer.topic_filter(principal);
        let groups =
            snapshot.groups.iter().filter(|it| self.authorizer.may_list_group(principal, &it.name));
        let mut groups: Vec<GroupStatistics> = groups.cloned().collect();
        let mut readers: HashMap<String, Vec<(usize, Backlog)>> = HashMap::new();
        for (at, group) in groups.iter_mut().enumerate() {
            group.has_hidden_topics =
                group.topics.extract_if(.., |(topic, _)| !is_visible(topic)).count() > 0;
            for (topic, backlog) in &group.topics {
                readers.entry(topic.clone()).or_default().push((at, *backlog));
            }
        }
        let mut groups_by_lag: Vec<usize> = (0..groups.len()).collect();
        groups_by_lag.sort_by_cached_key(|at| {
            let group = &groups[*at];
            let is_stuck = matches!(group.progress(), Progress::Stuck { .. });
            let Backlog { mut lag, held_back, .. } = group.backlog();
            lag.known = lag.known.saturating_add_unsigned(held_back);
            (group.tracks_dead_letters(), !is_stuck, Reverse(lag.known), lag.complete().is_some())
        });

        let may_see = |it: &&QueueStatistics| {
            self.authorizer.may_see(principal, Resource::Queue(&it.queue.name))
        };
        let queues: Vec<QueueStatistics> =
            snapshot.queues.iter().filter(may_see).cloned().collect();
        let mut queues_by_topic: HashMap<String, Vec<usize>> = HashMap::new();
        for (at, it) in queues.iter().enumerate() {
            if it.summary.queue.as_ref().is_some_and(|queue| !queue.is_topic_deleted) {
                queues_by_topic.entry(it.queue.topic.clone()).or_default().push(at);
            }
        }

        let may_see = |it: &&TopicStatistics| {
            self.authorizer.may_see(principal, Resource::Topic(&it.topic.name))
        };
        let mut topics: Vec<TopicStatistics> =
            snapshot.topics.iter().filter(may_see).cloned().collect();
        let mut totals = Totals::default();
        for it in &mut topics {
            it.consumed.unknown_partitions = usize::from(snapshot.missing_groups.is_some());
            for (_, backlog) in readers.get(&it.topic.name).into_iter().flatten() {
                it.consumed += backlog.consumed;
            }
            for at in queues_by_topic.get(&it.topic.name).into_iter().flatten() {
                it.consumed += queues[*at].consumed;
            }
            if !is_internal(&it.topic.name) {
                totals.topics += 1;
                totals.partitions += it.topic.partitions.len();
                totals.size_bytes += it.size_bytes;
                totals.published += it.published;
                totals.consumed += it.consumed;
            }
        }

        let all_topics = snapshot.topics.iter().filter(|it| !is_internal(&it.topic.name)).count();
        let sees_all = totals.topics == all_topics
            && groups.len() == snapshot.groups.len()
            && queues.len() == snapshot.queues.len();
        let sees_cluster = self.authorizer.may_see(principal, Resource::Cluster);
        let clients = snapshot.clients.iter();
        let clients = clients.filter(|it| sees_cluster || it.user == principal.name());
        let dead_letters = topics.iter().filter(|it| it.topic.has_group_letters());
        Statistics {
            totals,
            groups,
            dead_letter_topics: dead_letters.map(|it| Arc::clone(&it.topic)).collect(),
            missing_groups: snapshot.missing_groups.clone(),
            nodes: sees_cluster.then(|| snapshot.nodes.clone()),
            silent_nodes: snapshot.silent_nodes.clone(),
            clients: clients.cloned().collect(),
            has_unlisted_clients: snapshot.has_unlisted_clients,
            // The history may also include topics that have been deleted.
            throughput: (sees_all && sees_cluster).then(|| snapshot.throughput.clone()),
            topics,
            topic_orders: Default::default(),
            groups_by_lag,
            readers,
            queues,
            queues_by_topic,
            queues_by_depth: OnceLock::new(),
        }
    }
}

impl GroupStatistics {
    /// Whether the group only records which events of a dead-letter topic were returned.
    pub fn tracks_dead_letters(&self) -> bool {
        dead_letter_topic_of(&self.name).is_some()
    }
}
