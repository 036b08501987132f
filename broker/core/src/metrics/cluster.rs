//! Metrics of the cluster as one node sees it: links, disks, moves and missing leaders.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{Metrics, PartitionLabels, count_gauge};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct NodeLabels {
    node: u64,
}

/// The values at scrape time.
#[derive(Debug, Default)]
pub struct ClusterFigures {
    /// The nodes whose disks have stalled.
    pub stalled_nodes: Vec<u64>,
    /// The nodes that another node reaches, and this one does not.
    pub links_broken: usize,
    /// The nodes that this one reaches only through another.
    pub links_relayed: usize,
    pub is_balancing: bool,
    pub partitions_moving: usize,
    /// Those of them that cannot continue.
    pub moves_waiting: usize,
    /// `None` on a node that is cut off, to which most partitions look leaderless.
    pub leaderless: Option<Leaderless>,
}

/// The partitions of the whole cluster that have no live leader.
#[derive(Debug, Default)]
pub struct Leaderless {
    count: usize,
    /// The topic and number of the first ones.
    named: Vec<(String, u32)>,
}

impl Leaderless {
    const NAMED_MAX: usize = 50;
}

impl<'a> FromIterator<(&'a str, u32)> for Leaderless {
    fn from_iter<I: IntoIterator<Item = (&'a str, u32)>>(partitions: I) -> Self {
        let mut partitions = partitions.into_iter().fuse();
        let first = partitions.by_ref().take(Self::NAMED_MAX);
        let named: Vec<_> = first.map(|(topic, number)| (topic.to_owned(), number)).collect();
        Self { count: named.len() + partitions.count(), named }
    }
}

impl ClusterFigures {
    pub(super) fn register(&self, registry: &mut Registry) {
        let stalled = Family::<NodeLabels, Gauge>::default();
        for &node in &self.stalled_nodes {
            stalled.get_or_create(&NodeLabels { node }).set(1);
        }
        registry.register(
            "disk_stalled",
            "1 for each node on which a sync has not returned for 10 s. Absent otherwise",
            stalled,
        );
        for (name, help, count) in [
            (
                "links_broken",
                "Nodes that another node reaches, and this one does not",
                self.links_broken,
            ),
            (
                "links_relayed",
                "Nodes that this one reaches only through another",
                self.links_relayed,
            ),
            ("balancing", "1 while `cluster balance` is on", usize::from(self.is_balancing)),
            (
                "partitions_moving",
                "Partitions that are moving, for any reason",
                self.partitions_moving,
            ),
            (
                "moves_waiting",
                "Moves that cannot continue, because a node is down or cannot store them, or that \
                 have stalled",
                self.moves_waiting,
            ),
        ] {
            registry.register(name, help, count_gauge(count));
        }
        let Some(Leaderless { count, named }) = &self.leaderless else { return };
        registry.register(
            "partitions_leaderless",
            "Partitions without a live leader. Absent on a node that does not reach most nodes",
            count_gauge(*count),
        );
        let leaderless = Family::<PartitionLabels, Gauge>::default();
        for (topic, partition) in named {
            leaderless.get_or_create(&PartitionLabels::of(topic, *partition)).set(1);
        }
        registry.register(
            "partition_leaderless",
            "1 for each of the first 50 partitions without a live leader",
            leaderless,
        );
    }
}

impl Metrics {
    /// `None` removes the series, for a node that does not know the cluster yet.
    pub fn set_cluster_figures(&self, figures: Option<ClusterFigures>) {
        *self.cluster.lock() = figures;
    }
}
