//! Simulates the schema registry: the real checks and leader, on a real partition under faults.
//!
//! [`client`] registers, deletes and resolves schemas through random nodes. [`node`] and [`leader`]
//! stand in for the async code between the real parts. [`oracle`] checks invariants R1 to R3.
//! Compaction is covered by `model_tests.rs`.

mod client;
mod leader;
mod node;
mod oracle;
mod tests;

use std::time::Duration;

use highwater_wire::internal::CallSchemaRegistryResponse;
use highwater_wire::internal::call_schema_registry_request::Request;
use highwater_wire::v1::{self, CompatibilityLevel};
use rand::RngExt;
use rand::rngs::SmallRng;

use self::client::Client;
use self::node::Node;
use self::oracle::{Invariant, Oracle};
use crate::coordinator::simulation::Actors;
use crate::replica::PartitionSettings;
use crate::replica::simulation::{Cluster, Feature, Phase, Rpcs};

const CLIENTS: usize = 8;
/// How long a client waits for a response, and a node works on a request.
const TIMEOUT: Duration = Duration::from_millis(700);
/// The time without messages after which no node still works on a request.
const QUIET: Duration = Duration::from_secs(2);

/// A known bug, injected to show that the oracle detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// Copies do not apply the record with the highest ID when they load it from the log.
    HighestIdNotRestored,
    /// The leader stores a schema although the subject has changed since the check.
    PreconditionIgnored,
    /// A node answers "not found" from its copy, without catching up.
    NoCatchUp,
}

/// What a client asks a node to do.
#[derive(Clone, Debug)]
enum Operation {
    Register(v1::SchemaServiceRegisterRequest),
    Delete(v1::SchemaServiceDeleteRequest),
    Resolve(i32),
}

/// The result of an operation: a version unless it was a deletion, or the reason of an error.
type Outcome = Result<Option<v1::SchemaVersion>, &'static str>;

#[derive(Clone, Debug)]
enum Message {
    Operation {
        id: u64,
        operation: Operation,
    },
    Outcome {
        id: u64,
        outcome: Outcome,
    },
    /// A node's request to the leader.
    Call {
        id: u64,
        request: Request,
    },
    Response {
        id: u64,
        result: Result<Box<CallSchemaRegistryResponse>, &'static str>,
    },
}

/// What clients and nodes share.
#[derive(Default)]
struct Context {
    /// The Raft group of `__schemas`.
    group: u64,
    bug: Option<Bug>,
    oracle: Oracle,
    rpcs: Rpcs<Message>,
    last_id: u64,
}

impl Context {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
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
}

impl Feature for Simulation {
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    ) {
        // Small segments cause frequent checkpoints.
        let settings = PartitionSettings { segment_bytes: 8 << 10, ..PartitionSettings::default() };
        self.context.group = add_partition(settings);
        let levels = [CompatibilityLevel::Backward, CompatibilityLevel::FullTransitive];
        self.context.oracle.level = levels[random.random_range(0..levels.len())];
        self.actors.clients = (0..CLIENTS).map(Client::new).collect();
    }

    fn step(&mut self, cluster: &mut Cluster<'_>) {
        let context = &mut self.context;
        context.oracle.follow_commits(cluster, context.group);
        self.actors.follow_processes(cluster, |id| Node::new(id, context.oracle.level));
        self.actors.step(cluster, context, |context| &mut context.rpcs);
    }

    fn check_node(&mut self, cluster: &mut Cluster<'_>, _node: u64) {
        self.context.oracle.follow_commits(cluster, self.context.group);
    }

    fn unfinished(&self, cluster: &Cluster<'_>) -> Option<String> {
        if let Some(client) = self.actors.clients.iter().find(|it| !it.is_served_after_healing) {
            return Some(format!("a client is not served: {client:?}"));
        }
        let is_busy = !self.context.rpcs.is_empty() || self.actors.quiet_for(cluster) < QUIET;
        (cluster.phase() == Phase::Draining && is_busy).then(|| "requests are pending".to_owned())
    }

    fn check_final_state(&mut self, cluster: &mut Cluster<'_>) {
        self.context.oracle.follow_commits(cluster, self.context.group);
    }
}
