//! Highwater's broker as a library: replicates logs with Raft and serves them.
//!
//! A [`Broker`] uses no globals, so several can run in one process.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use highwater_broker::{Broker, config::Config};
//!
//! let broker = Broker::start(Config::in_process("/tmp/highwater")).await?;
//! broker.wait_ready().await;
//! println!("clients connect to {}", broker.client_addr());
//! broker.stop().await;
//! # Ok(())
//! # }
//! ```

// This file is the supported API. The crates behind it make more public, for each other only, so
// the core's modules are re-exported item by item.

pub use highwater_broker_core::cluster::StartError;
/// The former name of [`FaultPoint`]. A re-export, because variants cannot be imported through an
/// alias.
pub use highwater_broker_server::FaultPoint as Call;
pub use highwater_broker_server::{
    AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, Broker, BrokerOptions, FaultHook,
    FaultPoint, certificate_warnings, config, service_manager,
};

/// The former name of [`FaultHook`].
#[deprecated(note = "it is called FaultHook")]
pub type Screen = FaultHook;

/// A node's part in the cluster: bootstrap, the metadata group, leader tracking, and creating and
/// removing local replicas.
pub mod cluster {
    #[expect(deprecated, reason = "former names stay available")]
    pub use highwater_broker_core::cluster::{
        ClusterView, FEATURE_LEVEL, GroupId, Lease, METADATA_GROUP, Node, NodeConfig, NodeDeps,
        NodeId, NodeView, PartitionView, PlannedMove, ReadyState, Registry, ReplicaId, Service,
        ServiceInstances, StartError, TopicView,
    };

    /// Transport-independent traits for traffic between nodes.
    pub mod peer {
        pub use highwater_broker_core::cluster::peer::{
            PeerCalls, PeerError, PeerEvents, PeerStreams,
        };
    }

    /// Topic configuration: every key with its default, bounds and description.
    pub mod topic_config {
        pub use highwater_broker_core::cluster::released::{check, check_change, check_names};
        pub use highwater_broker_core::cluster::topic_config::{
            TOPIC_KEYS, TopicConfig, TopicKey, complete,
        };
    }
}

/// The broker's only access to clocks, randomness, threads and tasks, so that the simulator can
/// replace them and several brokers can share a process.
pub mod env {
    pub use highwater_broker_core::env::{
        Clock, SystemClock, Tasks, memory_bytes, random_seed, spawn_thread,
    };
}

/// Request errors, their reason codes and their retry semantics.
pub mod error {
    pub use highwater_broker_core::error::{
        BrokerError, ConditionError, MirrorErrorKind, QueueErrorKind, SchemaErrorKind,
        TransactionErrorKind,
    };
}

/// The Prometheus metrics of one broker. Each `Broker` has its own registry, and passes in
/// per-partition values at scrape time.
pub mod metrics {
    pub use highwater_broker_core::metrics::{
        GaugeGuard, GroupGauges, GroupLag, Metrics, PLAIN_TYPE, ReplicaFigures, SERIES_MAX,
        ScrapeFigures, TopicTraffic, plain,
    };
}

/// The process's limits on open files and memory mappings.
pub mod open_files {
    pub use highwater_broker_core::open_files::raise_limit;
}

/// Partition replicas: the consensus core, the workers that drive many cores, and the handles
/// through which the rest of the broker appends and reads.
pub mod replica {
    #[expect(deprecated, reason = "former names stay available")]
    pub use highwater_broker_core::replica::{
        AppendTicket, Appended, Engine, EngineConfig, Members, NewReplica, Outbox, PartitionHandle,
        PartitionSettings, PartitionStatus, PeerSender, Pull, Quarantine, ReplicaError,
        SegmentTransfer, Source, StateMachine, Step, Stored,
    };

    /// Opens, creates and removes a node's replicas, and runs the threads that drive them.
    pub mod engine {
        #[expect(deprecated, reason = "former names stay available")]
        pub use highwater_broker_core::replica::engine::{
            Engine, EngineConfig, NewReplica, Outbox, PartitionSettings, PeerSender, Pull,
            ReplicaError, SegmentTransfer,
        };
    }

    /// The handle that appends to a replica and reads its committed records.
    pub mod handle {
        pub use highwater_broker_core::replica::handle::{
            AppendTicket, PartitionHandle, PartitionStatus, Source,
        };
    }

    #[cfg(feature = "instructions")]
    #[doc(hidden)]
    pub use highwater_broker_core::replica::measured;

    /// A Raft group's membership, and the steps from one membership to another.
    pub mod members {
        pub use highwater_broker_core::replica::members::{Follower, Members, Step};
    }
}
