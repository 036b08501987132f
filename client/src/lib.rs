//! The Rust client for Highwater: publish events, consume them and administer the cluster.
//!
//! # Publish
//!
//! ```no_run
//! use highwater_client::{Client, Record};
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect("highwater://127.0.0.1:7420").await?;
//! let producer = client.producer("orders").build();
//!
//! // Queued. This waits if the cluster cannot keep up.
//! let ticket = producer.send(Record::new("order placed").with_key("customer-7")).await?;
//! // Durable: a majority of the replicas has it on disk.
//! let ack = ticket.await?;
//! println!("partition {}, offset {}", ack.partition, ack.offset);
//! # Ok(()) }
//! ```
//!
//! # Consume
//!
//! ```no_run
//! use futures::StreamExt;
//! use highwater_client::{Client, Start};
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::from_env().await?;
//! let mut events = client.consumer("orders").start(Start::Earliest).subscribe().await?;
//! while let Some(event) = events.next().await {
//!     let event = event?;
//!     println!("{:?} at {}", event.value_str(), event.offset);
//! }
//! # Ok(()) }
//! ```
//!
//! [`event`] adds typed events, [`worker`] runs handlers for them, [`queue`] delivers single events
//! to competing workers, and [`ask`] provides request and response between services.
//! [`Client::transaction`] publishes to several partitions and commits consumer offsets atomically.
//! [`ConditionalSend`] publishes only if a condition holds. [`schema`] covers the schema registry.
//!
//! # A complete example
//!
//! ```
//! use futures::StreamExt;
//! use highwater_client::{Client, NewTopic};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let config = highwater_broker::config::Config::in_process(dir.path());
//! # let broker = highwater_broker::Broker::start(config).await?;
//! # broker.wait_ready().await;
//! # let servers = broker.client_addr().to_string();
//! let client = Client::builder().servers(servers).client_id("billing").connect().await?;
//! client.admin().create_topic(NewTopic::new("orders").partitions(3)).await?;
//!
//! let producer = client.producer("orders").build();
//! for number in 0..10 {
//!     // Tickets may be dropped: `flush` reports any failure.
//!     drop(producer.send((format!("customer-{number}"), "order placed")).await?);
//! }
//! producer.flush().await?;
//!
//! let mut events = client.consumer("orders").subscribe().await?;
//! for _ in 0..10 {
//!     let event = events.next().await.ok_or("ended")??;
//!     assert_eq!(event.value_str(), Some("order placed"));
//! }
//! # broker.stop().await;
//! # Ok(()) }
//! ```
//!
//! # Guarantees
//!
//! - An event that was acknowledged with [`Acks::QuorumFsync`] is never lost. With an idempotent
//!   producer (the default), it is in the log once, however often the client retried.
//! - A producer's events are appended to each partition in the order in which `send` accepted them.
//! - A subscription delivers each event of a partition once and in order, across reconnects, broker
//!   restarts and leader changes.
//! - Every wait has a deadline. Every error reports whether a retry may succeed
//!   ([`SendError::is_retriable`]) and whether the event may have been written anyway
//!   ([`SendError::may_have_been_written`]).

mod access;
mod acl;
mod admin;
mod alarm;
pub mod ask;
mod audit;
mod backlog;
mod backup;
pub mod balance;
mod breaker;
mod client;
mod config;
mod connections;
mod consumer;
mod credentials;
pub mod dead_letters;
#[doc(hidden)]
pub mod dry_run;
mod env;
mod epochs;
mod error;
pub mod event;
mod group;
pub mod health;
pub mod inspection;
mod lost_events;
mod metadata;
pub mod mirror;
mod opening;
mod operate;
mod producer;
pub mod queue;
mod record;
#[doc(hidden)]
pub mod recovery;
mod refresher;
mod registry;
pub mod remote;
mod schedule;
pub mod schema;
mod spans;
mod stored;
mod stream_end;
mod tasks;
mod topic;
mod transaction;
mod transaction_admin;
mod types;
mod unary;
pub mod worker;

pub use access::{ApiKey, Auth, Explanation, NewApiKey, Quota, Right, User};
pub use acl::{Acl, AclCheck, AclDecision, AclOperation, AclResourceType};
pub use admin::Admin;
pub use backlog::{Backlog, BlockingTransaction};
pub use backup::{BackupVisibility, PartitionCut, RestoreSize};
pub use breaker::{BreakerPolicy, BreakerState};
pub use client::Client;
pub use config::{ClientBuilder, DEFAULT_PORT, RetryPolicy, SERVERS_VARIABLE};
pub use connections::{ConnectionState, RoutingNotice};
pub use consumer::{ConsumerBuilder, EventBatch, Events};
pub use epochs::EpochEnd;
pub use error::{
    AdminError, ConnectError, ConsumeError, LeaderHint, Refusal, RequestError, SendError, reason,
};
pub use group::{
    Delivery, GroupConsumerBuilder, GroupDescription, GroupEvents, GroupHold, GroupList,
    GroupListing, GroupMember, GroupOffset, GroupPartition, GroupState, PartitionFlow,
    PendingOffset, TransactionalEvents,
};
/// Shared with `broker-cli`, which does not depend on `highwater-wire`.
#[doc(hidden)]
pub use highwater_wire::batch::{LARGE_BATCH_BYTES_MAX, LARGE_RECORD_BYTES_MAX};
pub use highwater_wire::deletion::Deletion;
pub use highwater_wire::isolation::Isolation;
#[doc(hidden)]
pub use highwater_wire::plaintext;
/// Shared with `broker-cli`, which does not depend on `highwater-wire`.
#[doc(hidden)]
pub use highwater_wire::{
    bounded, duration, escape, event_json, feature_level, pem, position, quantity, shell,
    timestamp, topic_patterns, typed, v1, views,
};
pub use lost_events::LostEvents;
pub use operate::{FeatureLevelChange, HealthCheck, HealthProblem};
pub use producer::{
    ConditionalSend, FenceClaim, PendingSchedule, Producer, ProducerBuilder, Ticket, Tickets,
};
pub use record::{Ack, Acks, Compression, Event, Header, Record};
pub use registry::{Instance, Instances, NewInstance, Registration, Registry};
pub use schedule::{
    NewSchedule, PublishTime, Recurrence, Schedule, ScheduleFilter, SchedulePage, ScheduleState,
};
pub use stored::{CommittedOffset, FetchedBatches, StoredBatch};
/// The gRPC status code of a [`Refusal`].
pub use tonic::Code;
pub use transaction::{
    AbortCause, PendingAck, Transaction, TransactionBuilder, TransactionError,
    TransactionalProducer, UnresolvedCommit,
};
pub use transaction_admin::{
    TransactionDescription, TransactionFilter, TransactionPage, TransactionPartition,
    TransactionState,
};
pub use types::{
    BrokerDescription, ClusterHealth, ClusterInfo, ClusterMetadata, FetchOptions, Fetched,
    NewTopic, NodeDescription, NodeState, PartitionDescription, PartitionRouting, PartitionState,
    PlannedMove, QuarantinedReplica, RebalancePlan, Start, TopicDescription, TopicListing,
    TopicOption, TopicPlan, TopicRouting,
};
#[doc(hidden)]
pub use unary::RetryMode;
