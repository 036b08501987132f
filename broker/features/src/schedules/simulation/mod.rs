//! Simulates schedules: the real state machine and relay, between real partitions under faults.
//!
//! [`client`] creates, replaces and cancels schedules. [`node`] and [`coordinator`] stand in for
//! the async code between the real parts. [`oracle`] checks invariants S1 to S4. Compaction is not
//! simulated.

mod client;
mod coordinator;
mod node;
mod oracle;
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::batch::BatchView;
use highwater_wire::internal::call_schedule_coordinator_request::Request;
use highwater_wire::schedule::TIME_HEADER;
use highwater_wire::timestamp;
use rand::RngExt;
use rand::rngs::SmallRng;

use self::client::Client;
use self::node::Node;
use self::oracle::{Invariant, Oracle};
use super::machine::Limits;
use crate::cluster::{PartitionView, SharedView, TopicView};
use crate::coordinator::simulation::Actors;
use crate::relay::Outcome;
use crate::replica::PartitionSettings;
use crate::replica::simulation::{Address, Cluster, Feature, Phase, Rpcs};

const TOPIC: &str = "reminders";
const CLIENTS: usize = 3;
/// The interval of every recurring schedule.
const INTERVAL_MS: i64 = 2_000;
/// How long a client retries a request. Later copies of it are dropped.
const RETRY_MAX: Duration = Duration::from_secs(8);
/// The furthest that a wall clock is from the right time. The simulator's jumps are scaled down to
/// this, because a clock that is an hour behind would publish nothing during the run.
const SKEW_MS_MAX: i64 = 2_000;
/// Finished schedules outlive the retries of their requests, as they do in production.
const LIMITS: Limits = Limits {
    schedules_max: 10_000,
    recurring_max: 10_000,
    failed_retention_ms: 0,
    finished_retention_ms: 13_000,
};
/// The time without messages after which no node still works on a request.
const QUIET: Duration = Duration::from_millis(500);

/// A known bug, injected to show that the oracle detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// A new coordinator sends the stored intents under another producer ID.
    ProducerIdChanges,
    /// A coordinator sends a batch as soon as its intent is stored.
    SentEarly,
    /// A new coordinator does not load cancellations.
    CancellationsNotRestored,
    /// A new coordinator does not load tombstones.
    TombstonesNotRestored,
    /// A new coordinator does not load the progress of recurring schedules.
    ProgressNotRestored,
}

#[derive(Clone, Debug)]
enum Message {
    /// A client's request to the leader of `source`. A retry has the same ID.
    Call {
        id: u64,
        source: u64,
        request: Box<Request>,
        expires_at: Duration,
    },
    /// The result of a call, with the reason of its error.
    Response {
        id: u64,
        result: Result<(), &'static str>,
    },
    /// One attempt to relay a batch.
    Append {
        id: u64,
        target: u64,
        batch: Bytes,
    },
    Appended {
        id: u64,
        outcome: Outcome,
    },
}

/// What clients and nodes share.
#[derive(Default)]
struct Context {
    /// The Raft groups of `__scheduled` and of the topic.
    sources: Vec<u64>,
    targets: Vec<u64>,
    view: Arc<SharedView>,
    /// The right wall time at the start of the run.
    epoch_ms: Option<i64>,
    bug: Option<Bug>,
    oracle: Oracle,
    rpcs: Rpcs<Message>,
    /// The last ID given to a request or a relay.
    last_id: u32,
}

impl Context {
    fn next_id<T: From<u32>>(&mut self) -> T {
        self.last_id += 1;
        self.last_id.into()
    }

    /// Returns a node's wall time.
    fn wall_ms(&mut self, cluster: &Cluster<'_>, node: u64) -> i64 {
        let elapsed_ms = i64::try_from(cluster.now().as_millis()).expect("the run is short");
        let right_ms =
            *self.epoch_ms.get_or_insert(cluster.wall_ms(node) - elapsed_ms) + elapsed_ms;
        right_ms + ((cluster.wall_ms(node) - right_ms) / 1_000).clamp(-SKEW_MS_MAX, SKEW_MS_MAX)
    }

    /// Sends a message to a node that probably leads `group`.
    fn send_to_leader(
        &mut self,
        cluster: &mut Cluster<'_>,
        from: Address,
        group: u64,
        message: Message,
    ) {
        if let Some(node) = cluster.route(group) {
            self.rpcs.send(cluster, from, Address::Node(node), message);
        }
    }
}

/// Returns a cluster view with one topic, whose ID is its name.
pub(super) fn view_with_topic(name: &str, groups: &[u64], config: &[(&str, &str)]) -> SharedView {
    let partition = |group: &u64| PartitionView { group: *group, ..PartitionView::default() };
    let topic = TopicView {
        name: name.to_owned(),
        id: name.to_owned(),
        partitions: groups.iter().map(partition).collect(),
        config: config.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
    };
    let mut view = SharedView::default();
    (view.topics, view.metadata_index) = ([topic].into_iter().collect(), 1);
    view
}

/// Returns the value of each record of a relayed batch, and its time if it is an occurrence.
pub(super) fn occurrences(batch: Bytes) -> Vec<(Option<Bytes>, Option<i64>)> {
    let records = BatchView::parse(batch).unwrap().records().unwrap().map(|record| {
        let record = record.unwrap();
        let time = record.headers.into_iter().find(|it| it.0 == TIME_HEADER).and_then(|it| it.1);
        (record.value, time.map(|it| timestamp::parse(str::from_utf8(&it).unwrap(), 0).unwrap()))
    });
    records.collect()
}

/// The simulated feature.
#[derive(Default)]
struct Simulation {
    context: Context,
    actors: Actors<Client, Node>,
}

impl Simulation {
    /// Creates a simulation with a bug, whose oracle reports only violations of `invariant`.
    fn with_bug(bug: Bug, invariant: Invariant) -> Self {
        let oracle = Oracle::reporting_only(invariant);
        let context = Context { bug: Some(bug), oracle, ..Context::default() };
        Self { context, ..Self::default() }
    }

    fn follow_commits(&mut self, cluster: &mut Cluster<'_>) {
        let Context { oracle, sources, targets, .. } = &mut self.context;
        oracle.follow_commits(cluster, sources, targets);
    }
}

impl Feature for Simulation {
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    ) {
        // Small segments cause frequent checkpoints, and retention causes snapshots.
        let source = PartitionSettings { segment_bytes: 8 << 10, ..PartitionSettings::default() };
        let target =
            PartitionSettings { segment_bytes: 4 << 10, retention_ms: Some(5_000), ..source };
        let context = &mut self.context;
        context.sources = (0..random.random_range(1..=2)).map(|_| add_partition(source)).collect();
        context.targets = (0..2).map(|_| add_partition(target)).collect();
        context.view = Arc::new(view_with_topic(TOPIC, &context.targets, &[]));
        self.actors.clients = (0..CLIENTS).map(Client::new).collect();
    }

    fn step(&mut self, cluster: &mut Cluster<'_>) {
        self.follow_commits(cluster);
        self.actors.follow_processes(cluster, Node::new);
        self.actors.step(cluster, &mut self.context, |context| &mut context.rpcs);
    }

    fn check_node(&mut self, cluster: &mut Cluster<'_>, _node: u64) {
        self.follow_commits(cluster);
    }

    fn unfinished(&self, cluster: &Cluster<'_>) -> Option<String> {
        if let Some(client) = self.actors.clients.iter().find(|it| !it.is_finished(cluster.phase()))
        {
            return Some(format!("a client is not served: {client:?}"));
        }
        let is_busy = self.context.oracle.has_pending()
            || !self.context.rpcs.is_empty()
            || self.actors.quiet_for(cluster) < QUIET;
        (cluster.phase() == Phase::Draining && is_busy).then(|| "schedules are pending".to_owned())
    }

    fn check_final_state(&mut self, cluster: &mut Cluster<'_>) {
        self.follow_commits(cluster);
        self.context.oracle.check_final_state();
    }
}
