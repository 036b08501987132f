//! [`Node`], the facade over metadata, routing and the local replicas.
//!
//! Other files in this directory extend it: `lifecycle` starts and stops it, `commands` changes
//! metadata, and `events` handles peer streams.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use highwater_storage::DiskSpace;
use highwater_wire::internal;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::local_replicas::LocalReplicas;
use super::membership::Membership;
use super::membership::rollback_timer::RollbackTimer;
use super::membership::runs::RunHistory;
use super::metadata::Metadata;
use super::options::{BalancePolicy, NodeConfig, NodeDeps};
use super::peers::Peers;
use super::peers::addresses::AddressBook;
use super::peers::claim::Claim;
use super::peers::in_sync::Announcements;
use super::peers::leadership::Leadership;
use super::peers::status_board::StatusBoard;
use super::placement::loads::Surveys;
use super::placement::report::ReportCache;
use super::placement::stalls::MoveWatches;
use super::placement::throttle::Shaper;
use super::readiness::Readiness;
use super::recovery::claims::RecoveryClaims;
use super::recovery::fences::Fences;
use super::recovery::readings::Readings;
use super::view::confirmation_state::Confirmation;
use super::view::metadata_client::MetadataClient;
use super::view::shared_view::SharedView;
use super::view::{ReadyState, TopicView};
use super::{GroupId, METADATA_GROUP, NodeId};
use crate::error::BrokerError;
use crate::replica::{Engine, PartitionHandle};
use crate::time::ClusterClock;

/// The configured replication factors of the topics that follow the size of the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DefaultReplicas {
    pub(crate) internal: u32,
    pub(crate) topics: u32,
}

/// State of a node, shared by its tasks and its clones.
pub(super) struct Inner {
    pub(super) config: NodeConfig,
    pub(super) deps: NodeDeps,
    pub(super) cluster_clock: Arc<ClusterClock>,
    pub(super) rollback_timer: RollbackTimer,
    pub(super) default_replicas: DefaultReplicas,
    pub(super) membership: Membership,
    pub(super) runs: RunHistory,
    pub(super) metadata: MetadataClient,
    pub(super) confirmation: Confirmation,
    pub(super) replicas: LocalReplicas,
    pub(super) peers: Peers,
    pub(super) statuses: StatusBoard,
    pub(super) balance_policy: BalancePolicy,
    pub(super) surveys: Surveys,
    pub(super) moves: MoveWatches,
    pub(super) balance_report: ReportCache,
    pub(super) leadership: Arc<Leadership>,
    pub(super) announcements: Announcements,
    pub(super) shaper: Arc<Shaper>,
    pub(super) addresses: AddressBook,
    /// Ids of foreign clusters found at former addresses of this cluster's nodes, by address.
    pub(super) foreign_clusters: Mutex<BTreeMap<String, String>>,
    pub(super) claim: Claim,
    /// See [`super::NodeConfig::needs_authorization`].
    pub(super) needs_authorization: Option<String>,
    pub(super) fences: Fences,
    pub(super) recovery_claims: RecoveryClaims,
    pub(super) copy_readings: Readings,
    /// Number of replicas still catching up after startup. Written by `startup_sync`.
    pub(super) replicas_behind: Mutex<Option<usize>>,
    pub(super) readiness: Readiness,
    pub(super) stopping: watch::Sender<bool>,
    pub(super) fault: watch::Sender<Option<String>>,
    /// Whether `fault` was caused by the configuration.
    pub(super) misconfigured: AtomicBool,
    /// Stops the background tasks.
    pub(super) cancel: CancellationToken,
}

/// A handle to the local node. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    pub(super) inner: Arc<Inner>,
    /// The user on whose behalf this handle proposes metadata commands.
    pub(super) authorization: Option<Arc<internal::Authorization>>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("id", &self.id()).finish_non_exhaustive()
    }
}

impl Node {
    /// Returns the other nodes with their addresses. Without metadata, these are the nodes known
    /// when this one became a member.
    pub(crate) fn other_nodes(&self) -> BTreeMap<NodeId, String> {
        let metadata = self.metadata();
        let mut nodes = self.inner.addresses.nodes(&metadata);
        nodes.remove(&self.id());
        nodes.into_iter().map(|(id, node)| (id, node.internal_address)).collect()
    }

    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        match self.inner.deps.tasks.run_blocking(work).await {
            Ok(done) => done,
            // The runtime cancels the task only at shutdown, when this future is no longer polled.
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    }

    /// Whether the metadata applied here predates a recovery of the metadata group.
    pub(crate) fn has_abandoned_metadata(&self) -> bool {
        self.inner.fences.version() > 0
            && self.inner.fences.is_abandoned(self.shared_view().metadata_index)
    }

    /// Returns the node's id; 0 until the configuration, data directory, seed list or cluster
    /// provides one.
    pub fn id(&self) -> NodeId {
        self.inner.membership.id()
    }

    /// Returns the locally applied metadata.
    pub(super) fn metadata(&self) -> Arc<Metadata> {
        self.inner.metadata.applied.borrow().clone()
    }

    /// Returns the engine that runs the local replicas.
    pub(super) fn engine(&self) -> &Engine {
        &self.inner.replicas.engine
    }

    /// Returns the decompressor that all replicas and listeners share.
    pub fn decompressor(&self) -> Arc<crate::budget::Decompressor> {
        self.engine().decompressor()
    }

    /// Returns the cluster time for a decision that cannot be undone. Fails if that has to wait.
    pub fn trusted_time_ms(&self) -> Result<i64, BrokerError> {
        self.inner.cluster_clock.trusted_ms().ok_or_else(|| BrokerError::NotReady {
            why: "the nodes' clocks have jumped or disagree: see 'broker-cli cluster health'"
                .into(),
        })
    }

    /// Lets as many clocks decide the cluster time as it takes nodes to change the metadata.
    pub(super) fn update_clock_quorum(&self) {
        let Some(replica) = self.engine().get(METADATA_GROUP) else { return };
        // Until it is elected, a node may be replaying the log of a time when it was alone.
        let clocks_min = if replica.is_leader() { 1 } else { 2 };
        let majority = replica.members().voters.len() / 2 + 1;
        self.inner.cluster_clock.set_quorum(majority.max(clocks_min));
    }

    /// Returns the cluster's feature level, or this node's own while it has no cluster.
    pub fn feature_level(&self) -> u32 {
        match self.inner.metadata.view.borrow().feature_level {
            0 => self.inner.deps.feature_level,
            level => level,
        }
    }

    /// Returns this node's view of the cluster.
    pub fn shared_view(&self) -> Arc<SharedView> {
        self.inner.metadata.view.borrow().clone()
    }

    /// Returns the view once this node is a member and has caught up with the metadata since it
    /// started. Until then the view may be stale, and this fails with `NotReady` and the reason.
    pub fn shared_member_view(&self) -> Result<Arc<SharedView>, BrokerError> {
        let view = self.shared_view();
        if view.cluster_id.is_empty() {
            return Err(BrokerError::NotReady { why: self.inner.membership.waiting_reason() });
        }
        match self.is_caught_up() {
            true => Ok(view),
            false => Err(self.catching_up_error()),
        }
    }

    /// Whether this node has applied all metadata committed before it started, and every metadata
    /// recovery that it knows of.
    pub fn is_caught_up(&self) -> bool {
        self.inner.membership.is_registered() && !self.has_abandoned_metadata()
    }

    fn catching_up_error(&self) -> BrokerError {
        let mut why = "the node is still catching up with the cluster's metadata".to_owned();
        let unreachable_reason = self.inner.membership.unreachable_reason();
        if !unreachable_reason.is_empty() {
            why = format!("{why}; {unreachable_reason}");
        }
        BrokerError::NotReady { why }
    }

    /// Returns the non-retriable `error` only if this node has caught up and knows a metadata
    /// leader. Otherwise its view may be stale, so it returns `NotReady`.
    fn if_authoritative(&self, error: BrokerError) -> BrokerError {
        match (self.is_caught_up(), self.metadata_leader()) {
            (false, _) => self.catching_up_error(),
            (true, 0) => BrokerError::NotReady {
                why: format!(
                    "{error}, as far as this node knows; the metadata group has no leader to confirm it"
                ),
            },
            (true, _) => error,
        }
    }

    /// Returns the error for a topic that is not in the view. It is `NotReady` while the node is
    /// catching up or has no metadata leader, since the topic may exist.
    pub fn unknown_topic(&self, topic: &str) -> BrokerError {
        self.if_authoritative(BrokerError::UnknownTopic { topic: topic.to_owned() })
    }

    /// Subscribes to changes of [`Node::shared_view`].
    pub fn watch_shared_view(&self) -> watch::Receiver<Arc<SharedView>> {
        self.inner.metadata.view.subscribe()
    }

    /// Subscribes to a flag that becomes true when shutdown starts, so that streams can close
    /// gracefully.
    pub fn watch_stopping(&self) -> watch::Receiver<bool> {
        self.inner.stopping.subscribe()
    }

    /// Completes once the node has transferred its leaderships, or given up, and stops its replicas.
    pub async fn stopped(&self) {
        self.inner.cancel.cancelled().await;
    }

    /// Runs the readiness checks.
    pub fn ready_state(&self) -> ReadyState {
        let mut checks = Vec::new();
        let mut ready = true;
        let mut check = |ok: bool, what: &str, detail: String| {
            ready &= ok;
            let state = if ok { "ok" } else { ReadyState::WAITING };
            checks.push(format!("{state} {what}: {detail}"));
        };
        if self.is_stop_announced() {
            check(false, "process", "the node is stopping".into());
        }
        let cluster_id = self.inner.membership.cluster_id();
        if cluster_id.is_empty() {
            check(false, "cluster", self.inner.membership.waiting_reason());
            return ReadyState { ready, checks };
        }
        check(true, "cluster", format!("member of {cluster_id} as node {}", self.id()));
        let leader = self.metadata_leader();
        let is_led = self.inner.readiness.is_led(leader, self.inner.deps.clock.monotonic());
        match leader {
            0 if is_led => check(true, "metadata", "electing a leader".into()),
            0 if !self
                .replica(METADATA_GROUP)
                .is_some_and(|it| it.replica_view().is_in_service) =>
            {
                check(false, "metadata", "this node has no usable replica of it".into());
            }
            0 => check(false, "metadata", "no leader; a majority of the nodes must be up".into()),
            leader if self.node_statuses().is_mute_to(leader) => {
                check(
                    false,
                    "metadata",
                    format!("its leader, node {leader}, receives nothing from here"),
                );
            }
            leader => check(true, "metadata", format!("led by node {leader}")),
        }
        let registered = self.is_caught_up();
        let mut detail = if registered { "caught up" } else { "not caught up yet" }.to_owned();
        let unreachable_reason = self.inner.membership.unreachable_reason();
        if !registered && !unreachable_reason.is_empty() {
            detail = format!("{detail}; {unreachable_reason}");
        }
        check(registered, "registration", detail);
        if let Some(why) = self.unconfirmed_reason() {
            check(false, "permissions", why);
        }
        if let Some(why) = self.exposure() {
            check(false, "exposure", why.to_owned());
        }
        if let Some(why) = self.inner.claim.reason() {
            check(false, "identity", why);
        }
        if self.has_abandoned_metadata() {
            check(false, "recovery", "this node's metadata predates 'cluster recover'".into());
        }
        let (in_service, assigned) =
            self.inner.replicas.count_assigned(&self.metadata(), self.id(), &self.inner.fences);
        check(in_service == assigned, "replicas", format!("{in_service} of {assigned} in service"));
        match self.replicas_behind() {
            None => check(false, "sync", "not started".into()),
            Some(0) => check(true, "sync", "the replicas have caught up after startup".into()),
            Some(behind) => check(false, "sync", format!("replicas still catching up: {behind}")),
        }
        for (group, out) in &self.inner.replicas.out_of_service() {
            let why = &out.quarantine.why;
            let repair = match out.repair.as_str() {
                "" => "not started",
                status => status,
            };
            let detail = format!("group {group} is out of service here: {why}; repair: {repair}");
            check(true, "quarantine", detail);
        }
        ReadyState { ready, checks }
    }

    /// Looks up a topic by name. `topic_id` is the id that the caller expects, or empty. While
    /// catching up, a node succeeds only if the id matches: the topic may since have been recreated
    /// or given more partitions.
    pub fn topic(&self, topic: &str, topic_id: &str) -> Result<Arc<TopicView>, BrokerError> {
        let view = self.shared_view();
        let known = view.topics.get(topic).filter(|known| known.id == topic_id);
        let fences = &self.inner.fences;
        // Trust an id match only if no recovery can have discarded the topic or its local replicas.
        if let Some(known) = known
            && fences.is_checked()
            && !fences.is_abandoned(view.metadata_index)
        {
            return Ok(Arc::clone(known));
        }
        let found = self.shared_member_view()?.topics.get(topic).cloned();
        found.ok_or_else(|| self.unknown_topic(topic))
    }

    /// Fails if only a mirror may change the topic, which the caller must have looked up.
    pub fn check_writable(&self, topic: &str) -> Result<(), BrokerError> {
        if self.inner.metadata.view.borrow().mirrors.is_empty() {
            return Ok(());
        }
        // A node that is replaying the metadata may not have reached the topic's promotion.
        let checked = self.shared_view().mirrors.check_writable(topic);
        checked.or_else(|_| self.shared_member_view()?.mirrors.check_writable(topic))
    }

    /// Like [`Self::check_writable`], but never rejects a topic that was promoted before the call.
    /// Publishers do not retry a rejection.
    pub async fn confirm_writable(&self, topic: &str) -> Result<(), BrokerError> {
        if self.check_writable(topic).is_ok() {
            return Ok(());
        }
        Box::pin(self.confirm_metadata()).await?;
        self.check_writable(topic)
    }

    /// Returns the local replica that leads the partition. Fails on an unknown topic or partition,
    /// on an id mismatch (an empty `topic_id` matches any), or with `NotLeader` and a hint.
    pub fn route(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
    ) -> Result<(Arc<TopicView>, PartitionHandle), BrokerError> {
        self.find_replica(topic, topic_id, partition, PartitionHandle::is_leader)
    }

    /// Returns the partition's local replica, leader or not. Fails like [`Node::route`].
    pub fn route_to_replica(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
    ) -> Result<(Arc<TopicView>, PartitionHandle), BrokerError> {
        self.find_replica(topic, topic_id, partition, |_| true)
    }

    fn find_replica(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
        accepts: impl Fn(&PartitionHandle) -> bool,
    ) -> Result<(Arc<TopicView>, PartitionHandle), BrokerError> {
        let found = self.topic(topic, topic_id)?;
        let replica = self.find_replica_in(&found, topic_id, partition, accepts)?;
        Ok((found, replica))
    }

    /// Like [`Node::route`], for a topic that [`Node::topic`] has just returned.
    pub fn route_partition(
        &self,
        topic: &TopicView,
        topic_id: &str,
        partition: u32,
    ) -> Result<PartitionHandle, BrokerError> {
        self.find_replica_in(topic, topic_id, partition, PartitionHandle::is_leader)
    }

    fn find_replica_in(
        &self,
        found: &TopicView,
        topic_id: &str,
        partition: u32,
        accepts: impl Fn(&PartitionHandle) -> bool,
    ) -> Result<PartitionHandle, BrokerError> {
        self.check_unclaimed()?;
        let topic = found.name.as_str();
        if !topic_id.is_empty() && topic_id != found.id {
            return Err(self.if_authoritative(BrokerError::TopicIdMismatch {
                topic: topic.to_owned(),
                expected: topic_id.to_owned(),
                found: found.id.clone(),
            }));
        }
        let partition_view =
            usize::try_from(partition).ok().and_then(|at| found.partitions.get(at));
        let Some(partition_view) = partition_view else {
            return Err(self.if_authoritative(BrokerError::UnknownPartition {
                topic: topic.to_owned(),
                partition,
                partitions: u32::try_from(found.partitions.len()).unwrap_or(u32::MAX),
            }));
        };
        let is_current = |replica: &PartitionHandle| {
            !self.inner.fences.is_fenced(partition_view.group, replica.replica_id())
        };
        match self.engine().get(partition_view.group).filter(is_current) {
            Some(replica) if accepts(&replica) => Ok(replica),
            _ => Err(BrokerError::NotLeader { leader: self.leader_of(partition_view.group) }),
        }
    }

    /// Returns a group's last known leader, unless it is this node.
    pub fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        self.shared_view()
            .leaders
            .get(&group)
            .map(|(leader, _)| *leader)
            .filter(|id| *id != self.id())
    }

    /// Returns a group's local replica, leader or not.
    pub fn replica(&self, group: GroupId) -> Option<PartitionHandle> {
        self.engine().get(group)
    }

    /// Returns all local partition replicas.
    pub fn replicas(&self) -> Vec<(GroupId, PartitionHandle)> {
        let mut all = self.engine().all();
        all.retain(|(group, _)| *group != METADATA_GROUP);
        all
    }

    /// Returns the disk space, if known, and whether it is so low that publishing is rejected.
    pub fn disk(&self) -> (Option<DiskSpace>, bool) {
        let Inner { deps, config, .. } = &*self.inner;
        (deps.disk.space(&config.data_dir).ok().flatten(), self.is_disk_full())
    }

    /// Whether the disk is so full that publishing is rejected.
    pub fn is_disk_full(&self) -> bool {
        self.engine().is_disk_full()
    }

    /// Whether a message from `node` arrived within twice the minimum election timeout. Always true
    /// for this node.
    pub fn is_alive(&self, node: NodeId) -> bool {
        if node == self.id() {
            return true;
        }
        let config = &self.inner.config;
        let timeout = config.election_timeout() * 2;
        self.inner.peers.was_seen_within(node, timeout)
    }

    /// Like [`Self::is_alive`], but also true if a message arrived within `silence_max`.
    pub fn was_alive_within(&self, node: NodeId, silence_max: Duration) -> bool {
        self.is_alive(node) || self.inner.peers.was_seen_within(node, silence_max)
    }

    /// Returns the metadata leader; 0 if none is known.
    pub fn metadata_leader(&self) -> NodeId {
        self.engine().get(METADATA_GROUP).map_or(0, |replica| replica.status().leader_node)
    }

    /// Handles `NodeService.GetFoundingState`: returns this node's bootstrap and membership state.
    /// The call keeps its released name, although peers also use it as their ping.
    pub fn founding_state(
        &self,
        request: &internal::GetFoundingStateRequest,
    ) -> internal::GetFoundingStateResponse {
        self.receive_claim(request);
        let bootstrapper = &self.inner.membership.bootstrapper;
        let cluster_id = self.inner.membership.cluster_id();
        if !cluster_id.is_empty() && request.cluster_id == cluster_id {
            self.record_member_address(request.member.as_ref(), request.boot_counter);
        }
        let (metadata, caller) = (self.metadata(), request.member.as_ref());
        let nodes = self.inner.addresses.nodes(&metadata).into_iter().map(|(_, node)| node);
        internal::GetFoundingStateResponse {
            cluster_id,
            seeds: bootstrapper.seeds.clone(),
            member: Some(self.own_member()),
            promised_cluster_id: bootstrapper
                .promises
                .get()
                .map(|f| f.cluster_id)
                .unwrap_or_default(),
            feature_level: self.inner.deps.feature_level,
            nodes: nodes.collect(),
            metadata_index: metadata.applied_index,
            boot_counter: self.inner.runs.boot_counter(),
            founders: bootstrapper.seed_incarnations(),
            clean_index: self.inner.replicas.clean_index(),
            fences: self.inner.fences.all(),
            caller_run: caller.and_then(|caller| self.inner.runs.report_of(&caller.incarnation)),
        }
    }

    /// Describes this node as a current or prospective member.
    pub(super) fn own_member(&self) -> internal::FoundingMember {
        internal::FoundingMember {
            node_id: self.id(),
            ..self.inner.membership.bootstrapper.own.clone()
        }
    }

    /// Whether the fault from [`Node::fatal_fault`] is a configuration error, for which the process
    /// exits with code 2.
    pub fn is_misconfigured(&self) -> bool {
        self.inner.misconfigured.load(std::sync::atomic::Ordering::Acquire)
    }

    /// Waits for a fatal fault, such as a failed fsync, and returns the reason. The process then
    /// exits with code 1.
    pub async fn fatal_fault(&self) -> String {
        let mut fault = self.inner.fault.subscribe();
        match fault.wait_for(Option::is_some).await {
            Ok(why) => why.clone().unwrap_or_default(),
            Err(_) => "the node was dropped".to_owned(),
        }
    }
}
