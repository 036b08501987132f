//! The node: what `rpc` asks and tells.
//!
//! Owns: the facade over metadata, routing and the replicas on this node. Never: gRPC. The other files of this folder
//! add to [`Node`]: `lifecycle` starts and stops it, `commands` changes metadata, `events` hears from peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use highwater_proto::internal;
use highwater_storage::{DiskReserve, DiskSpace, Identity};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::addresses::AddressBook;
use super::confirmation_state::Confirmation;
use super::fences::Fences;
use super::full_disk::FullDisk;
use super::leadership::Leadership;
use super::local_replicas::LocalReplicas;
use super::membership::Membership;
use super::metadata::Metadata;
use super::metadata_client::MetadataClient;
use super::options::{NodeConfig, NodeDeps};
use super::peers::Peers;
use super::shared_view::SharedView;
use super::view::{ReadyState, TopicView};
use super::{GroupId, METADATA_GROUP, NodeId};
use crate::error::BrokerError;
use crate::replica::{Engine, PartitionHandle};

/// State of a node, shared by its tasks and its clones.
pub(super) struct Inner {
    pub(super) config: NodeConfig,
    pub(super) deps: NodeDeps,
    pub(super) membership: Membership,
    pub(super) metadata: MetadataClient,
    pub(super) confirmation: Confirmation,
    pub(super) replicas: LocalReplicas,
    pub(super) peers: Peers,
    pub(super) leadership: Arc<Leadership>,
    /// Where the other nodes are.
    pub(super) addresses: AddressBook,
    /// Other clusters, by the addresses where nodes of this one were.
    pub(super) strangers: Mutex<BTreeMap<String, String>>,
    pub(super) fences: Fences,
    /// Written by `startup_sync`.
    pub(super) replicas_behind: Mutex<Option<usize>>,
    pub(super) reserve: Arc<DiskReserve>,
    pub(super) full_disk: FullDisk,
    pub(super) stopping: watch::Sender<bool>,
    pub(super) fault: watch::Sender<Option<String>>,
    /// The fault is one of the configuration, not of the machine.
    pub(super) misconfigured: AtomicBool,
    /// Ends the background tasks.
    pub(super) cancel: CancellationToken,
}

/// This node. Cheap to clone.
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
    /// Its id; 0 where neither configuration, data directory nor seed list says one.
    pub fn id(&self) -> NodeId {
        self.inner.membership.id()
    }

    /// The metadata as applied here.
    pub(super) fn metadata(&self) -> Arc<Metadata> {
        self.inner.metadata.applied.borrow().clone()
    }

    /// The replicas in service here.
    pub(super) fn engine(&self) -> &Engine {
        &self.inner.replicas.engine
    }

    /// The cluster's feature level; what this node understands while it knows of none.
    pub fn feature_level(&self) -> u32 {
        match self.shared_view().feature_level {
            0 => self.inner.deps.feature_level,
            level => level,
        }
    }

    /// The cluster as this node knows it.
    pub(crate) fn shared_view(&self) -> Arc<SharedView> {
        self.inner.metadata.view.borrow().clone()
    }

    /// The same, for answers about the cluster: once the node belongs to one, and knows what there was when it started. Until then
    /// `NotReady` with what it waits for; the view may be as old as the node's last stop.
    pub(crate) fn shared_member_view(&self) -> Result<Arc<SharedView>, BrokerError> {
        let view = self.shared_view();
        if view.cluster_id.is_empty() {
            return Err(BrokerError::NotReady { why: self.inner.membership.waiting() });
        }
        match self.is_caught_up() {
            true => Ok(view),
            false => Err(self.behind()),
        }
    }

    /// Whether this node has applied all metadata there was when it started, and every recovery of
    /// the metadata that it knows of.
    pub fn is_caught_up(&self) -> bool {
        self.inner.membership.is_registered() && !self.has_abandoned_metadata()
    }

    fn behind(&self) -> BrokerError {
        let mut why = "the node is still catching up with the cluster's metadata".to_owned();
        let unheard = self.inner.membership.unheard();
        if !unheard.is_empty() {
            why = format!("{why}; {unheard}");
        }
        BrokerError::NotReady { why }
    }

    /// An answer that clients take for final, if this node can know it: it has caught up and is not cut off with what it knew then.
    fn surely(&self, error: BrokerError) -> BrokerError {
        match (self.is_caught_up(), self.metadata_leader()) {
            (false, _) => self.behind(),
            (true, 0) => BrokerError::NotReady {
                why: format!(
                    "{error}, as far as this node knows; the metadata group has no leader that could say more"
                ),
            },
            (true, _) => error,
        }
    }

    /// What to say of a topic that is not in the view: a node that is still catching up after its start, or cut off, does not know that it
    /// does not exist.
    pub fn unknown_topic(&self, topic: &str) -> BrokerError {
        self.surely(BrokerError::UnknownTopic { topic: topic.to_owned() })
    }

    /// Changes whenever [`Node::shared_view`] does.
    pub(crate) fn watch_shared_view(&self) -> watch::Receiver<Arc<SharedView>> {
        self.inner.metadata.view.subscribe()
    }

    /// Becomes true when the node is asked to stop: streams say goodbye and end.
    pub fn watch_stopping(&self) -> watch::Receiver<bool> {
        self.inner.stopping.subscribe()
    }

    /// Whether the node serves, check by check.
    pub fn ready_state(&self) -> ReadyState {
        let mut checks = Vec::new();
        let mut ready = true;
        let mut check = |ok: bool, what: &str, detail: String| {
            ready &= ok;
            checks.push(format!("{} {what}: {detail}", if ok { "ok" } else { "waiting" }));
        };
        if self.is_stopping() {
            check(false, "process", "the node is stopping".into());
        }
        let cluster_id = self.inner.membership.cluster_id();
        if cluster_id.is_empty() {
            check(false, "cluster", self.inner.membership.waiting());
            return ReadyState { ready, checks };
        }
        check(true, "cluster", format!("member of {cluster_id} as node {}", self.id()));
        match self.metadata_leader() {
            0 => check(false, "metadata", "no leader; a majority of the nodes must be up".into()),
            leader => check(true, "metadata", format!("led by node {leader}")),
        }
        let registered = self.is_caught_up();
        let mut detail = if registered { "caught up" } else { "not caught up yet" }.to_owned();
        let unheard = self.inner.membership.unheard();
        if !registered && !unheard.is_empty() {
            detail = format!("{detail}; {unheard}");
        }
        check(registered, "registration", detail);
        if let Some(why) = self.unconfirmed() {
            check(false, "permissions", why);
        }
        if self.has_abandoned_metadata() {
            check(false, "recovery", "the metadata here predates 'cluster recover'".into());
        }
        let (in_service, assigned) =
            self.inner.replicas.in_place(&self.metadata(), self.id(), &self.inner.fences);
        check(in_service == assigned, "replicas", format!("{in_service} of {assigned} in service"));
        match self.replicas_behind() {
            None => check(false, "sync", "not begun".into()),
            Some(0) => check(true, "sync", "the replicas have caught up since the start".into()),
            Some(behind) => check(false, "sync", format!("replicas still catching up: {behind}")),
        }
        for (group, out) in &self.inner.replicas.all_out() {
            let why = &out.quarantine.why;
            let repair = match out.repair.as_str() {
                "" => "not begun",
                how_it_goes => how_it_goes,
            };
            let detail = format!("group {group} is out of service here: {why}; repair: {repair}");
            check(true, "quarantine", detail);
        }
        ReadyState { ready, checks }
    }

    /// The topic of this name. `topic_id` is what the caller knows it by, or empty. A node that is still catching up knows by the id alone
    /// that it means the same topic: the name may belong to another by now, or the topic have more partitions.
    pub fn topic(&self, topic: &str, topic_id: &str) -> Result<Arc<TopicView>, BrokerError> {
        let view = self.shared_view();
        let known = view.topics.get(topic).filter(|known| known.id == topic_id);
        let fences = &self.inner.fences;
        // A recovery may have abandoned the topic, or this node's replicas of it.
        if let Some(known) = known
            && fences.is_checked()
            && !fences.is_abandoned(view.metadata_index)
        {
            return Ok(Arc::clone(known));
        }
        let found = self.shared_member_view()?.topics.get(topic).cloned();
        found.ok_or_else(|| self.unknown_topic(topic))
    }

    /// The replica on this node that leads the partition. Errors: unknown topic or partition, id mismatch (an empty
    /// `topic_id` matches any), `NotLeader` with a hint.
    pub fn route(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
    ) -> Result<(Arc<TopicView>, PartitionHandle), BrokerError> {
        self.find(topic, topic_id, partition, PartitionHandle::is_leader)
    }

    /// The replica of the partition on this node, leading or not. Errors are those of [`Node::route`].
    pub fn route_to_replica(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
    ) -> Result<(Arc<TopicView>, PartitionHandle), BrokerError> {
        self.find(topic, topic_id, partition, |_| true)
    }

    fn find(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
        will_do: impl Fn(&PartitionHandle) -> bool,
    ) -> Result<(Arc<TopicView>, PartitionHandle), BrokerError> {
        let found = self.topic(topic, topic_id)?;
        if !topic_id.is_empty() && topic_id != found.id {
            return Err(self.surely(BrokerError::TopicIdMismatch {
                topic: topic.to_owned(),
                expected: topic_id.to_owned(),
                found: found.id.clone(),
            }));
        }
        let slot = usize::try_from(partition).ok().and_then(|slot| found.partitions.get(slot));
        let Some(slot) = slot else {
            return Err(self.surely(BrokerError::UnknownPartition {
                topic: topic.to_owned(),
                partition,
                partitions: u32::try_from(found.partitions.len()).unwrap_or(u32::MAX),
            }));
        };
        let is_current =
            |it: &PartitionHandle| !self.inner.fences.is_fenced(slot.group, it.replica_id());
        match self.engine().get(slot.group).filter(is_current) {
            Some(replica) if will_do(&replica) => Ok((found, replica)),
            _ => Err(BrokerError::NotLeader { leader: self.leader_of(slot.group) }),
        }
    }

    /// The other node that leads a group, as far as this one knows.
    pub fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        self.shared_view()
            .leaders
            .get(&group)
            .map(|(leader, _)| *leader)
            .filter(|id| *id != self.id())
    }

    /// The replica of a group on this node, leading or not.
    pub fn replica(&self, group: GroupId) -> Option<PartitionHandle> {
        self.engine().get(group)
    }

    /// All replicas of partitions on this node.
    pub fn replicas(&self) -> Vec<(GroupId, PartitionHandle)> {
        let mut all = self.engine().all();
        all.retain(|(group, _)| *group != METADATA_GROUP);
        all
    }

    /// The room there is for data, if that is known, and whether that is so little that publishing is refused.
    pub(crate) fn disk(&self) -> (Option<DiskSpace>, bool) {
        let Inner { deps, config, .. } = &*self.inner;
        (deps.disk.space(&config.data_dir).ok().flatten(), self.engine().lacks_room())
    }

    /// Whether a message of a node has come within the election timeout. True for this node.
    pub fn is_alive(&self, node: NodeId) -> bool {
        if node == self.id() {
            return true;
        }
        let config = &self.inner.config;
        let patience = Duration::from_millis(config.tick_ms) * config.election_ticks * 2;
        self.inner.peers.is_heard_within(node, patience)
    }

    /// Leader of the metadata group; 0 if none is known.
    pub fn metadata_leader(&self) -> NodeId {
        self.engine().get(METADATA_GROUP).map_or(0, |replica| replica.status().leader_node)
    }

    /// Answers NodeService.GetFoundingState.
    pub fn founding_state(
        &self,
        request: &internal::GetFoundingStateRequest,
    ) -> internal::GetFoundingStateResponse {
        let founder = &self.inner.membership.founder;
        let Identity { cluster_id, boot_counter, .. } = self.inner.membership.identity();
        if !cluster_id.is_empty() && request.cluster_id == cluster_id {
            self.meet(request.member.as_ref(), request.boot_counter);
        }
        let metadata = self.metadata();
        let nodes = self.inner.addresses.nodes(&metadata).into_iter().map(|(_, node)| node);
        internal::GetFoundingStateResponse {
            cluster_id,
            seeds: founder.seeds.clone(),
            member: Some(self.own_member()),
            promised_cluster_id: founder.promises.held().map(|f| f.cluster_id).unwrap_or_default(),
            feature_level: self.inner.deps.feature_level,
            nodes: nodes.collect(),
            metadata_index: metadata.applied_index,
            boot_counter,
            founders: founder.founders(),
            clean_index: self.inner.replicas.clean_index(),
            fences: self.inner.fences.all(),
        }
    }

    /// What this node is, or would be, in its cluster.
    pub(super) fn own_member(&self) -> internal::FoundingMember {
        internal::FoundingMember { node_id: self.id(), ..self.inner.membership.founder.own.clone() }
    }

    /// Whether the fault that [`Node::fatal_fault`] told of is mended in the configuration: the process exits with 2.
    pub fn is_misconfigured(&self) -> bool {
        self.inner.misconfigured.load(std::sync::atomic::Ordering::Acquire)
    }

    /// Completes with the reason when the node hit a fault it must not survive (a failed sync): the process exits with 1.
    pub async fn fatal_fault(&self) -> String {
        let mut fault = self.inner.fault.subscribe();
        match fault.wait_for(Option::is_some).await {
            Ok(why) => why.clone().unwrap_or_default(),
            Err(_) => "the node was dropped".to_owned(),
        }
    }
}
