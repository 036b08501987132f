//! The rules of the product, whichever door a client comes in by: what is valid, where it goes, and what comes of it.
//!
//! Doors translate: they turn what a protocol says into these calls, and the outcome back. The vocabulary is that of `highwater.v1`, whose
//! messages are plain data: types of the same shape beside them would only be converted. Owns: checks, retries, and passing calls on to other
//! nodes. Never: a protocol's frames, statuses or sockets.

mod accounts;
mod acl_queries;
mod admin_socket;
mod append;
mod ask;
mod askers;
mod audit;
mod authenticate;
mod authorize;
mod authorize_admin;
mod cluster_admin;
mod configs;
mod coordinators;
mod credit;
mod cursor;
mod decode;
mod deeds;
mod deletion;
mod describe;
mod epochs;
pub(crate) mod error;
mod excerpt;
mod fault_hook;
mod fetch;
mod figures;
mod group_admin;
mod group_reports;
mod group_session;
mod group_visibility;
mod groups;
mod groups_everywhere;
mod health;
mod kafka_members;
mod kafka_offsets;
mod lag;
mod leadership;
mod nearest;
mod node_facts;
mod ordered;
mod passed;
mod passwords;
mod permissions;
mod poll;
mod positions;
mod produce;
mod provider;
mod quota_admin;
mod quotas;
mod reauthorize;
mod registry;
mod responders;
mod restore;
mod revocation;
mod scan;
pub(crate) mod subscription;
mod tail;
mod throttle;
mod token_bucket;
mod topic_creation;
mod topic_deletion;
mod topic_lookup;
mod topic_permissions;
mod topics;
mod users;
mod visible_cluster;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use highwater_proto::batch::BatchLimits;
use highwater_proto::v1;
use tokio::sync::watch;

pub(crate) use append::{Customs, Enqueued, TIMEOUT_MS_DEFAULT};
pub(crate) use ask::Announced;
pub(crate) use authenticate::READABLE;
pub(crate) use authorize::Allowed;
pub(crate) use configs::{ConfigChange, ConfigResource, ListChange};
pub(crate) use cursor::{Cursor, LogPosition, Piece};
pub(crate) use decode::memory_bytes;
pub(crate) use describe::{DescribeFor, offsets_of, replication_factor};
pub(crate) use error::{CallError, facts, may_pass};
pub use fault_hook::{FaultHook, FaultPoint};
pub(crate) use group_reports::{Flow, GroupReport, Lag, PartitionReport};
pub(crate) use group_session::GroupSession;
pub(crate) use groups_everywhere::Gathered;
pub(crate) use kafka_members::{ASSIGNORS, ConsumerHeartbeat, HeartbeatError, JoinError};
pub(crate) use kafka_offsets::{CommitError, CommitOutcome, PartitionError, VisibleOffsets};
pub(crate) use leadership::Election;
pub(crate) use ordered::Ordered;
use passwords::Passwords;
pub(crate) use permissions::check_rule;
pub(crate) use poll::{Place, PollBounds, Polled};
pub(crate) use positions::{Found, Sought};
pub(crate) use provider::Provider;
pub(crate) use quotas::in_words as quota_in_words;
pub(crate) use responders::Line;
pub(crate) use scan::{Page, PageBounds, Way};
pub(crate) use tail::Tail;
pub(crate) use throttle::{QueuePosition, Throttle};
pub(crate) use topic_creation::NewTopic;
pub(crate) use topic_lookup::TopicIdError;
pub(crate) use topic_permissions::KAFKA_CALL;
pub(crate) use topics::{TopicUpdate, UpdatePlan, summary};
pub(crate) use users::INVALID_CREDENTIAL;
pub(crate) use visible_cluster::VisibleCluster;

use self::accounts::Accounts;
use self::askers::Askers;
use self::deeds::Audit;
use self::responders::Responders;
use crate::budget::ReadLimits;
use crate::cluster::peer::PeerCalls;
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{Node, SharedView};
pub(crate) use crate::cluster::{NodeId, NodeView, PartitionView, TopicView, topic_config};
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::error::BrokerError;
use crate::groups::Groups;
pub(crate) use crate::groups::{holds_dead_letters, returns_of};
pub(crate) use crate::internal_topics::is_internal;
use crate::metrics::Metrics;
use crate::net::{KeyedLogThrottle, Seats};
pub(crate) use crate::replica::EpochEnd;
use crate::traces::Traces;

/// Most bytes of records in one answer before the batch that fills it: with one batch on top it stays below the largest message.
pub(crate) const FETCH_BYTES_MAX: u64 = 3 << 20;

/// How long a call that any node takes looks for a leader before it says that there is none.
pub(crate) const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Longest pause between two looks for a leader; a change of the view ends it early.
const LEADER_WAIT_STEP: Duration = Duration::from_millis(100);

/// What all doors of a broker stand on, and the rules that hold for each of them.
pub(crate) struct Service {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tasks: Tasks,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) config: Config,
    groups: Groups,
    pub(crate) read_limits: Arc<ReadLimits>,
    fault_hook: Option<FaultHook>,
    next_partition: AtomicU32,
    topic_names: topic_lookup::TopicNames,
    lags: tokio::sync::Mutex<lag::LagBook>,
    passwords: Passwords,
    audit: Audit,
    accounts: Accounts,
    seats: Arc<Seats>,
    /// Whose tokens are taken.
    provider: Option<Provider>,
    responders: Arc<Responders>,
    askers: Askers,
    /// Limits the log lines of `auth observe`.
    observed_denials: KeyedLogThrottle,
    pub(crate) traces: Arc<Traces>,
}

impl Service {
    pub(crate) fn new(
        node: Node,
        calls: Arc<dyn PeerCalls>,
        clock: Arc<dyn Clock>,
        tasks: Tasks,
        metrics: Arc<Metrics>,
        config: Config,
        traces: Arc<Traces>,
    ) -> Self {
        let next_partition = AtomicU32::new(0);
        let groups = Groups::new(
            node.clone(),
            Arc::clone(&clock),
            tasks.clone(),
            Arc::clone(&metrics),
            config.to_group_options(),
        );
        let passwords = Passwords::new(tasks.threads());
        Self {
            read_limits: Arc::new(ReadLimits::new(&metrics)),
            node,
            calls,
            clock,
            tasks,
            metrics,
            config,
            groups,
            fault_hook: None,
            next_partition,
            topic_names: topic_lookup::TopicNames::default(),
            lags: tokio::sync::Mutex::default(),
            passwords,
            audit: Audit::default(),
            accounts: Accounts::default(),
            seats: Arc::default(),
            provider: None,
            responders: Arc::default(),
            askers: Askers::default(),
            observed_denials: KeyedLogThrottle::default(),
            traces,
        }
    }

    /// The same, taking tokens of an identity provider.
    pub(crate) fn believing(self, provider: Option<Provider>) -> Self {
        Self { provider, ..self }
    }

    /// The same, refusing what a test wants to be refused.
    pub(crate) fn refusing(self, fault_hook: Option<FaultHook>) -> Self {
        Self { fault_hook, ..self }
    }

    /// Sends spans where the configuration says, until closing.
    pub(crate) async fn keep_traces(self: Arc<Self>, closing: watch::Receiver<bool>) {
        self.traces.keep(self.node.id(), closing).await;
    }

    /// The rack that this node stands in; empty if nobody says.
    pub(crate) fn own_rack(&self) -> &str {
        &self.config.node.rack
    }

    /// Where other nodes reach a node.
    pub(super) fn internal_address_of(&self, node: NodeId) -> Result<String, BrokerError> {
        let view = self.node.shared_view();
        view.nodes.get(&node).map(|node| node.internal_address.clone()).ok_or_else(|| {
            BrokerError::NotReady { why: format!("node {node} is not known here yet") }
        })
    }

    /// Refuses what is to be refused; outside of tests nothing is.
    pub(crate) fn check(&self, point: FaultPoint, topic: &str) -> Result<(), BrokerError> {
        self.fault_hook.as_ref().map_or(Ok(()), |hook| hook(point, topic))
    }

    /// Does what may wait for the disk, or takes long, on a thread that may: the runtime's serve everybody. `what` it is, for people.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        what: &str,
        work: impl FnOnce() -> Result<T, BrokerError> + Send + 'static,
    ) -> Result<T, BrokerError> {
        let failed = |error| Err(BrokerError::Internal(format!("{what} failed: {error}")));
        self.tasks.run_blocking(work).await.unwrap_or_else(failed)
    }

    /// The topic of this name; created if the cluster is configured so and `may_create` says that the caller writes. `id` is what the caller
    /// knows it by, or empty if it asks what there is.
    pub(super) async fn topic(
        &self,
        name: &str,
        id: &str,
        may_create: bool,
    ) -> Result<Arc<TopicView>, BrokerError> {
        let found = self.node.topic(name, id);
        let is_missing = matches!(found, Err(BrokerError::UnknownTopic { .. }));
        if !(is_missing && may_create && self.config.topics.auto_create) {
            return found;
        }
        self.create_with_defaults(&self.node, name).await
    }

    /// A partition for records without a key: each call another one.
    pub(super) fn next_partition(&self, partitions: usize) -> u32 {
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX).max(1);
        self.next_partition.fetch_add(1, Ordering::Relaxed) % partitions
    }

    /// Does something with a partition's leader, wherever that is, and looks again for a while when it is not there.
    /// `attempt` must have changed nothing when it fails with NOT_LEADER.
    pub(super) async fn retry_until_leader<T, F>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        let mut views = self.node.watch_shared_view();
        let give_up_at = self.clock.monotonic() + LEADER_WAIT_MAX;
        loop {
            views.mark_unchanged();
            let error = match attempt().await {
                Err(error) if error.is_not_leader() => error,
                done => return done,
            };
            if self.clock.monotonic() >= give_up_at {
                return Err(error);
            }
            wait_for_change(&mut views).await;
        }
    }
}

/// Waits for another view, but not long: leadership may move without one.
async fn wait_for_change(views: &mut watch::Receiver<Arc<SharedView>>) {
    // Three outcomes, one meaning: look again. A closed channel must not spin, hence the sleep behind it.
    if let Ok(Err(_)) = tokio::time::timeout(LEADER_WAIT_STEP, views.changed()).await {
        tokio::time::sleep(LEADER_WAIT_STEP).await;
    }
}

/// What a topic allows a batch to measure.
pub(crate) fn batch_limits(config: &TopicConfig) -> BatchLimits {
    let defaults = BatchLimits::default();
    let record_bytes_max = usize::try_from(config.record_bytes_max).unwrap_or(usize::MAX);
    BatchLimits {
        record_bytes_max: record_bytes_max.min(defaults.record_bytes_max),
        keys_required: config.compact,
        ..defaults
    }
}

/// The acknowledgement level a client asks for.
pub(crate) fn acks(number: i32) -> Result<v1::Acks, BrokerError> {
    match v1::Acks::try_from(number) {
        Ok(v1::Acks::Unspecified) => Ok(v1::Acks::QuorumFsync),
        Ok(acks) => Ok(acks),
        Err(_) => Err(BrokerError::InvalidArgument {
            field: "acks".to_owned(),
            why: format!("{number} is not a known level"),
        }),
    }
}

/// An offset as the wire has it. Offsets are below `i64::MAX` by construction.
pub(crate) fn wire_offset(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}

/// Refuses to change a topic of the broker's own.
pub(crate) fn reject_internal_topic(name: &str) -> Result<(), BrokerError> {
    if !is_internal(name) {
        return Ok(());
    }
    Err(BrokerError::InvalidArgument {
        field: "topic name".to_owned(),
        why: format!("topic '{name}' is internal and read-only"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unspecified_acks_mean_the_safest_level() {
        assert_eq!(acks(0).unwrap(), v1::Acks::QuorumFsync);
        assert_eq!(acks(3).unwrap(), v1::Acks::Leader);
        assert!(acks(9).is_err());
    }

    #[test]
    fn a_topic_can_only_lower_the_record_limit() {
        let config = TopicConfig::read(&[("max.message.bytes".into(), "100".into())].into());
        assert_eq!(batch_limits(&config).record_bytes_max, 100);
        assert_eq!(batch_limits(&TopicConfig::read(&Default::default())), BatchLimits::default());
    }
}
