//! The schema registry. docs/adr/0055-the-schema-registry.md explains the design.
//!
//! The state is the compacted topic `__schemas`. Every node keeps a copy in memory ([`registry`],
//! [`follower`]), and parses and checks the schemas of its own requests ([`local`]). The topic's
//! leader orders the writes and assigns the IDs ([`machine`], [`shard`]). [`Schemas`] is the handle
//! that `service/` uses; it does not authorize.

mod candidate;
mod compatibility;
mod deletion;
mod digest;
mod errors;
mod follower;
mod ids;
mod leader;
mod local;
mod machine;
#[cfg(test)]
mod matching_tests;
mod mirroring;
#[cfg(test)]
mod model_tests;
mod parser;
mod queries;
mod reads;
mod record_subjects;
mod records;
mod registration;
mod registry;
mod search;
mod settings;
mod shard;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod writes;

use std::sync::Arc;

use highwater_wire::v1::CompatibilityLevel;
use tokio::sync::Semaphore;

pub use self::candidate::ImportSource;
use self::follower::CatchUpRounds;
use self::local::LocalCopy;
use self::record_subjects::RecordSubjects;
use self::shard::Shard;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::coordinator::{Coordinators, InternalTopic};
use crate::env::{Clock, Tasks};
use crate::error::BrokerError;
use crate::metrics::Metrics;

/// The internal topic that stores the registry.
pub const SCHEMAS_TOPIC: &str = "__schemas";
/// The number of schemas that a node parses at a time, which bounds the memory for parsing.
const PARSERS_MAX: usize = 4;
/// The number of locks over which contended subjects are spread.
const CONTENDED_STRIPES: u32 = 64;

#[derive(Clone, Copy, Debug)]
pub struct SchemaOptions {
    /// The level of subjects for which none is set.
    pub compatibility: CompatibilityLevel,
    pub replication_factor: u32,
}

/// The schema registry, as this node reaches it.
pub struct Schemas {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    local: Arc<LocalCopy>,
    coordinators: Arc<Coordinators<Shard>>,
    rounds: CatchUpRounds,
    record_subjects: RecordSubjects,
    parsers: Arc<Semaphore>,
    /// Serializes a subject's registrations that have lost a race, so that they do not race again
    /// on this node.
    contended: [tokio::sync::Mutex<()>; CONTENDED_STRIPES as usize],
}

impl Schemas {
    pub fn start(
        node: Node,
        calls: Arc<dyn PeerCalls>,
        clock: Arc<dyn Clock>,
        tasks: Tasks,
        metrics: Arc<Metrics>,
        SchemaOptions { compatibility, replication_factor }: SchemaOptions,
    ) -> Arc<Self> {
        let local = Arc::new(LocalCopy::new(compatibility));
        let (shard_local, shard_node) = (Arc::clone(&local), node.clone());
        let new_shard = move |_| {
            let log = follower::log_identity(&shard_node.shared_view()).unwrap_or_default();
            Shard::new(Arc::clone(&shard_local), log)
        };
        let topic = InternalTopic { name: SCHEMAS_TOPIC, partitions: 1, replication_factor };
        let coordinators =
            Coordinators::start(topic, node.clone(), clock, tasks.clone(), new_shard);
        let schemas = Arc::new(Self {
            node,
            calls,
            tasks,
            metrics,
            local,
            coordinators,
            rounds: CatchUpRounds::default(),
            record_subjects: RecordSubjects::default(),
            parsers: Arc::new(Semaphore::new(PARSERS_MAX)),
            contended: std::array::from_fn(|_| tokio::sync::Mutex::default()),
        });
        schemas.tasks.spawn(follower::follow(schemas.node.clone(), Arc::downgrade(&schemas)));
        schemas
    }

    /// Fails until this node has caught up with the metadata.
    pub fn check_ready(&self) -> Result<(), BrokerError> {
        self.node.shared_member_view().map(drop)
    }

    /// Runs work that parses schemas, off the runtime's threads.
    async fn parse<T: Send + 'static>(
        &self,
        work: impl FnOnce(&LocalCopy) -> Result<T, BrokerError> + Send + 'static,
    ) -> Result<T, BrokerError> {
        let permit = Arc::clone(&self.parsers).acquire_owned().await;
        let local = Arc::clone(&self.local);
        let result = self.tasks.run_blocking(move || {
            let _permit = permit;
            work(&local)
        });
        let failed =
            |error| Err(BrokerError::Internal(format!("parsing a schema failed: {error}")));
        result.await.unwrap_or_else(failed)
    }
}
