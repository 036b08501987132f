//! Starts a node and its background tasks. `start` never waits for other nodes.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt;
use highwater_storage::{DirLock, DiskReserve, StorageError};
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{
    ConfirmFoundingRequest, Founding, FoundingMember, ListenerAddress, MetadataCommand,
    MetadataOutcome, NodeStarted, PeerBatch, PromiseFoundingRequest, ProposeMetadataRequest,
    ProposeMetadataResponse,
};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::local_replicas::LocalReplicas;
use super::membership::Membership;
use super::membership::bootstrap::{self, BootstrapOutcome, Bootstrapper};
use super::membership::identity::{FOREIGN_IDENTITY_REMEDY, IdentityError, open_identity};
use super::membership::joined::JoinRecord;
use super::membership::migration;
use super::membership::rollback_timer::RollbackTimer;
use super::membership::run_keeper::RunKeeper;
use super::membership::runs::RunHistory;
use super::metadata::{Metadata, MetadataMachine, STALE_DIRECTORY_REASON, too_old_message};
use super::node::DefaultReplicas;
use super::node::{Inner, Node};
use super::options::{NodeConfig, NodeDeps, StartError};
use super::peer::PeerStreams;
use super::peers::Peers;
use super::peers::addresses::AddressBook;
use super::peers::in_sync::Announcements;
use super::peers::leadership::Leadership;
use super::placement::throttle::Shaper;
use super::proposals::commands;
use super::readiness::Readiness;
use super::recovery::claims::RecoveryClaims;
use super::recovery::fences::Fences;
use super::saved_message::SavedMessage;
use super::segment_transfers::SegmentTransfers;
use super::view::authorization_marker;
use super::view::confirmation_state::Confirmation;
use super::view::metadata_client::MetadataClient;
use super::view::shared_view::SharedView;
use super::{METADATA_GROUP, NodeId};
use crate::env::random_seed;
use crate::error::BrokerError;
use crate::replica::engine::workers_for;
use crate::replica::{
    Engine, EngineConfig, NewReplica, PartitionSettings, PeerSender, ReplicaError, SegmentTransfer,
};

/// The smallest runtime that can spare a thread for inline syncs.
const INLINE_SYNC_THREADS_MIN: usize = 3;
/// Interval between bootstrap rounds, and between registration attempts.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which this node re-announces the groups it leads, in case a message was lost.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of concurrent `NodeStarted` requests.
const CONCURRENT_REQUESTS_MAX: usize = 16;

struct PeerStreamSender {
    streams: Arc<dyn PeerStreams>,
    shaper: Arc<Shaper>,
}

impl PeerSender for PeerStreamSender {
    fn send(&self, node: u64, mut batch: PeerBatch) -> bool {
        self.shaper.hold_back(node, &mut batch);
        self.streams.send(node, batch)
    }
}

/// Whether an entry of the data directory can hold events or credentials.
fn holds_user_data(name: &str) -> bool {
    [
        "groups",
        "set-aside",
        "remote-cache",
        "appends-a.journal",
        "appends-b.journal",
        "unreplayed-appends",
    ]
    .contains(&name)
}

impl Node {
    /// Opens the data directory and its replicas, starts the workers, and bootstraps, joins or
    /// rejoins the cluster in the background. The node can serve immediately: requests that need
    /// the cluster fail with `NotReady` until then.
    pub fn start(config: NodeConfig, deps: NodeDeps) -> Result<Node, StartError> {
        let NodeConfig { confirmation, finalize_after_ms, .. } = config;
        let cluster_clock = Arc::clone(&deps.cluster_clock);
        let data_dir = config.data_dir.clone();
        let failed =
            |source: StorageError| StartError::Storage { data_dir: data_dir.clone(), source };
        deps.disk.create_dir_all(&config.data_dir).map_err(|source| {
            failed(StorageError::Io { operation: "create", path: config.data_dir.clone(), source })
        })?;
        if let Err(error) = highwater_platform::private::close_directory(&data_dir, holds_user_data)
        {
            tracing::warn!(%error, "cannot close the data directory to other users");
        }
        let lock = DirLock::acquire(&config.data_dir).map_err(|error| match error {
            StorageError::Locked { .. } => StartError::Config {
                key: "node.data_dir",
                why: format!("{error}; give each broker a directory of its own"),
            },
            error => failed(error),
        })?;
        let reserve =
            DiskReserve::open(Arc::clone(&deps.disk), &config.data_dir, config.reserve_bytes);
        let reserve = Arc::new(reserve.map_err(failed)?);
        let identity = match open_identity(&config, &deps) {
            Err(IdentityError::Storage(error)) if error.is_disk_full() && reserve.release() => {
                open_identity(&config, &deps)
            }
            outcome => outcome,
        };
        let mut identity = identity.map_err(|error| error.into_start_error(&failed))?;
        let id = identity.node_id;
        let own = FoundingMember {
            node_id: id,
            incarnation: identity.incarnation.clone(),
            internal_address: config.internal_advertise.clone(),
            listeners: listeners(&config),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            rack: config.rack.clone(),
            feature_level: deps.feature_level,
        };
        let joined = JoinRecord::open(Arc::clone(&deps.disk), &config.data_dir).map_err(failed)?;
        let promises = config.data_dir.join(bootstrap::FILE_NAME);
        let promises = SavedMessage::open(Arc::clone(&deps.disk), promises, bootstrap::MAGIC);
        let bootstrapper = Bootstrapper {
            calls: Arc::clone(&deps.calls),
            promises: promises.map_err(failed)?,
            seeds: config.seeds.clone(),
            peers: config.peers.iter().filter(|it| !config.seeds.contains(it)).cloned().collect(),
            own,
            auth_is_on: config.auth_is_on,
            resolved: Mutex::default(),
        };
        let is_member = !identity.cluster_id.is_empty();
        let had_authorization =
            authorization_marker::exists(&*deps.disk, &data_dir).map_err(failed)?;
        let fences = Fences::open(Arc::clone(&deps.disk), &data_dir, is_member).map_err(failed)?;
        let rollback_timer =
            RollbackTimer::open(&config, &deps, identity.boot_counter, finalize_after_ms)
                .map_err(failed)?;
        let leadership = Arc::new(Leadership::new(id));
        let fault = watch::Sender::new(None);
        let (pulls, transfers) = mpsc::unbounded_channel();
        let shaper = Arc::<Shaper>::default();
        let sender =
            PeerStreamSender { streams: Arc::clone(&deps.streams), shaper: Arc::clone(&shaper) };
        let mut engine =
            engine_config(id, &config, &deps, &reserve, &leadership, &fault, (sender, pulls));
        engine.workers = config.workers.unwrap_or(engine.workers);
        deps.streams.set_streams_per_peer(engine.workers);
        let engine = Engine::start_with(engine, Arc::clone(&cluster_clock)).map_err(failed)?;
        let (stored, counter) = (engine.stored_runs(), identity.boot_counter);
        let runs = RunHistory::begin(&identity.incarnation, stored, counter, random_seed());
        identity.boot_counter = runs.boot_counter();
        let directory = (Arc::clone(&deps.disk), config.data_dir.clone(), lock);
        let inner = Inner {
            membership: Membership::new(directory, identity, bootstrapper, joined),
            runs,
            metadata: MetadataClient::default(),
            confirmation: Confirmation::new(confirmation, had_authorization),
            replicas: LocalReplicas::new(engine, Arc::clone(&deps.clock)),
            peers: Peers::new(Arc::clone(&deps.clock)),
            statuses: Default::default(),
            balance_policy: config.balance,
            surveys: Default::default(),
            moves: Default::default(),
            balance_report: Default::default(),
            leadership,
            announcements: Announcements::default(),
            shaper,
            addresses: AddressBook::default(),
            foreign_clusters: Mutex::default(),
            claim: Default::default(),
            needs_authorization: config.needs_authorization.clone(),
            recovery_claims: RecoveryClaims::default(),
            copy_readings: Default::default(),
            fences,
            replicas_behind: Mutex::default(),
            readiness: Readiness::default(),
            stopping: watch::Sender::new(false),
            fault,
            misconfigured: AtomicBool::new(false),
            cancel: CancellationToken::new(),
            cluster_clock,
            rollback_timer,
            default_replicas: DefaultReplicas {
                internal: config.internal_replication_factor,
                topics: config.default_replication_factor,
            },
            config,
            deps,
        };
        let node = Node { inner: Arc::new(inner), authorization: None };
        // Topic settings may have changed while the node was down.
        node.engine().set_retention_deadline(Duration::ZERO);
        if is_member {
            node.seed_address_book();
            node.open_metadata_or_repair().map_err(failed)?;
            node.open_all().map_err(failed)?;
        } else if node.inner.config.seeds.is_empty() {
            node.bootstrap_single_node().map_err(failed)?;
        }
        node.measure_capacity();
        node.start_tasks(transfers, is_member);
        Ok(node)
    }

    fn start_tasks(&self, pulls: mpsc::UnboundedReceiver<SegmentTransfer>, is_restart: bool) {
        let tasks = &self.inner.deps.tasks;
        tasks.spawn(self.clone().view_loop());
        tasks.spawn(self.clone().settings_loop(self.engine().settings_requests()));
        tasks.spawn(self.clone().reconcile_loop());
        tasks.spawn(self.clone().ping_loop());
        tasks.spawn(self.clone().join_loop(is_restart));
        tasks.spawn(self.clone().confirmation_loop());
        tasks.spawn(self.clone().authorization_marker_loop());
        let node = self.clone();
        tasks.spawn(async move { node.fencing().fence_loop().await });
        tasks.spawn(self.clone().search_loop());
        tasks.spawn(self.clone().foreign_cluster_loop());
        tasks.spawn(super::peers::claims::run(self.clone()));
        let node = self.clone();
        tasks.spawn(async move { node.repairs().repair_loop().await });
        let node = self.clone();
        tasks.spawn(async move { SegmentTransfers { node: &node }.pull_loop(pulls).await });
        let node = self.clone();
        tasks.spawn(async move { node.placement().move_loop().await });
        let node = self.clone();
        tasks.spawn(async move { node.placement().throttle_loop().await });
        let node = self.clone();
        tasks.spawn(async move { node.members().membership_controller_loop().await });
        let node = self.clone();
        tasks.spawn(async move { node.members().finalization_loop().await });
        tasks.spawn(self.clone().lease_loop());
        tasks.spawn(self.clone().producer_id_loop());
        tasks.spawn(self.clone().tombstone_expiry_loop());
        let node = self.clone();
        tasks.spawn(async move { node.placement().leader_balance_loop().await });
        let node = self.clone();
        tasks.spawn(async move { node.placement().abdication_loop().await });
        tasks.spawn(self.clone().status_loop());
    }

    /// Fills the address book with the nodes known at bootstrap or join. These are the only
    /// addresses available until the metadata is loaded.
    fn seed_address_book(&self) {
        let cluster_id = self.inner.membership.cluster_id();
        let founding = self.inner.membership.bootstrapper.promises.get();
        if let Some(founding) = founding.filter(|founding| founding.cluster_id == cluster_id) {
            let initial_nodes =
                Metadata::bootstrapped(&founding).nodes.into_iter().map(|(_, node)| node);
            self.inner.addresses.merge_reports(initial_nodes.collect(), 0);
        }
        let (nodes, index) = self.inner.membership.joined.nodes();
        self.inner.addresses.merge_reports(nodes, index);
    }

    /// Bootstraps a single-node cluster, for a node without seeds.
    fn bootstrap_single_node(&self) -> Result<(), StorageError> {
        let own = self.inner.membership.bootstrapper.own.clone();
        let founding = Founding {
            cluster_id: uuid::Uuid::new_v4().to_string(),
            members: vec![own],
            seeds: Vec::new(),
            feature_level: self.inner.deps.feature_level,
            auth_is_on: self.inner.config.auth_is_on,
        };
        self.become_member(&founding)
    }

    /// Makes this node a bootstrap member. Persists the promise, the identity and the metadata
    /// replica in that order, so that it can resume after a crash at any point.
    fn become_member(&self, founding: &Founding) -> Result<(), StorageError> {
        let Some(own) = self.inner.membership.bootstrapper.own_member_in(founding) else {
            let path = self.inner.config.data_dir.join(bootstrap::FILE_NAME);
            let id = self.id();
            let detail =
                format!("node {id} has promised to bootstrap the cluster under a different id");
            return Err(StorageError::Corrupt { path, index: 0, detail });
        };
        self.inner.membership.bootstrapper.promises.save(founding.clone())?;
        if !self.members().set_member(&founding.cluster_id, own.node_id)? {
            return Ok(());
        }
        self.inner.statuses.has_founded.store(true, Ordering::Relaxed);
        tracing::info!(cluster = founding.cluster_id, node = self.id(), "bootstrapped the cluster");
        self.engine().set_feature_level(founding.feature_level);
        self.open_metadata().map_err(|error| self.metadata_open_error(error))
    }

    /// Opens the metadata replica. A corrupt or missing one is left for a repair or `cluster recover`.
    fn open_metadata_or_repair(&self) -> Result<(), StorageError> {
        let opened = match self.repairs().is_replaced(METADATA_GROUP) {
            // The node stopped before the replacement was installed.
            true => Err(superseded_metadata_error(&self.inner.config.data_dir)),
            false => self.open_metadata(),
        };
        let error = match opened.map_err(|error| self.metadata_open_error(error)) {
            Err(StorageError::NotFound { dir: path }) => {
                StorageError::Corrupt { path, index: 0, detail: "its segments are missing".into() }
            }
            Err(error) if error.is_corrupt() => error,
            outcome => return outcome,
        };
        self.inner.replicas.mark_failed(METADATA_GROUP, &error.into());
        Ok(())
    }

    pub(super) fn metadata_open_error(&self, error: ReplicaError) -> StorageError {
        match error {
            ReplicaError::Storage(error) => error,
            error => StorageError::Corrupt {
                path: self.inner.config.data_dir.clone(),
                index: 0,
                detail: error.to_string(),
            },
        }
    }

    /// Opens the metadata replica, or creates it if the node is a member but has none yet.
    pub(super) fn open_metadata(&self) -> Result<(), ReplicaError> {
        let machine = || Box::new(MetadataMachine::new(self.inner.metadata.applied.clone()));
        let settings = PartitionSettings::default();
        let open = || self.engine().open(METADATA_GROUP, settings, Some(machine()));
        let opened = match open() {
            Err(ReplicaError::Storage(error)) if error.is_disk_full() => open(),
            outcome => outcome,
        };
        if opened?.is_none() {
            self.create_metadata(machine())?;
        }
        self.refresh_view();
        Ok(())
    }

    fn create_metadata(&self, machine: Box<MetadataMachine>) -> Result<(), ReplicaError> {
        let corrupt = |detail: &str| StorageError::Corrupt {
            path: self.inner.config.data_dir.join(bootstrap::FILE_NAME),
            index: 0,
            detail: detail.to_owned(),
        };
        if let Some(mut new) = self.inner.membership.joined.metadata_replica() {
            // The replica's first snapshot may predate this list of nodes.
            let (nodes, index) = self.inner.membership.joined.nodes();
            self.inner.addresses.merge_reports(nodes, index);
            let known = self.metadata();
            if known.applied_index > 0 {
                // This replaces a live replica, whose state stays valid until the snapshot arrives.
                new.image = known.to_image().encode_to_vec().into();
            }
            return self.engine().create(new, Some(machine)).map(drop);
        }
        let Some(founding) = self.inner.membership.bootstrapper.promises.get() else {
            return Err(corrupt("the node is a member, but its bootstrap record is missing").into());
        };
        let (voters, learners) = Metadata::initial_metadata_members(&founding);
        let mut members = voters.iter().chain(&learners);
        let Some((replica, _)) = members.find(|(_, node)| **node == self.id()) else {
            return Err(corrupt("the node is not among the initial members").into());
        };
        let new = NewReplica {
            group: METADATA_GROUP,
            replica: *replica,
            topic_id: String::new(),
            partition: 0,
            preferred: voters.first_key_value().is_some_and(|(first, _)| first == replica),
            is_founding: true,
            voters: voters.clone(),
            learners: learners.clone(),
            image: Metadata::bootstrapped(&founding).to_image().encode_to_vec().into(),
            settings: PartitionSettings::default(),
        };
        self.engine().create(new, Some(machine)).map(drop)
    }

    /// Bootstraps or joins until this node is a member, then registers its start.
    async fn join_loop(self, is_restart: bool) {
        let work = async {
            let mut keeper = RunKeeper::new(&self);
            if is_restart {
                self.fencing().query_all_nodes().await;
                keeper.resolve().await;
                // Admits Raft traffic.
                self.inner.fences.set_checked();
            }
            while !self.inner.membership.is_member() {
                self.bootstrap_round().await;
                tokio::time::sleep(BOOTSTRAP_INTERVAL).await;
            }
            let take_part = async {
                self.register().await;
                futures::join!(
                    self.wait_for_replicas(is_restart),
                    self.members().watch_membership()
                );
            };
            futures::join!(take_part, keeper.run());
        };
        tokio::select! {
            () = work => {}
            () = self.inner.cancel.cancelled() => {}
        }
    }

    async fn bootstrap_round(&self) {
        let new_cluster_id = uuid::Uuid::new_v4().to_string();
        match self.inner.membership.bootstrapper.round(new_cluster_id).await {
            BootstrapOutcome::Waiting(why) => self.inner.membership.set_waiting_reason(why),
            BootstrapOutcome::Exists { members, cluster_id } => {
                if let Err(why) = self.members().join(&members, &cluster_id).await {
                    self.inner.membership.set_waiting_reason(why);
                }
            }
            BootstrapOutcome::Bootstrapped(founding) => {
                match self.become_member_async(founding.clone()).await {
                    Ok(()) => {
                        self.inner.membership.bootstrapper.confirm(&founding.cluster_id).await
                    }
                    Err(error) => self.fail(format!("the cluster cannot be bootstrapped: {error}")),
                }
            }
        }
    }

    async fn become_member_async(&self, founding: Founding) -> Result<(), BrokerError> {
        let node = self.clone();
        let done = self.inner.deps.tasks.run_blocking(move || node.become_member(&founding));
        match done.await {
            Ok(outcome) => outcome.map_err(|error| BrokerError::Internal(error.to_string())),
            Err(error) => Err(BrokerError::Internal(error.to_string())),
        }
    }

    /// Handles `NodeService.PromiseFounding`. The promise is durable on return.
    pub async fn promise_founding(
        &self,
        request: PromiseFoundingRequest,
    ) -> Result<(), BrokerError> {
        let founding = request.founding.unwrap_or_default();
        let member_of = self.inner.membership.cluster_id();
        if !member_of.is_empty() {
            return Err(BrokerError::InvalidArgument {
                field: "founding".into(),
                why: format!("this node belongs to cluster {member_of}"),
            });
        }
        let node = self.clone();
        let done = self
            .inner
            .deps
            .tasks
            .run_blocking(move || node.inner.membership.bootstrapper.promise(founding));
        done.await.map_err(|error| BrokerError::Internal(error.to_string()))?
    }

    /// Handles `NodeService.ConfirmFounding`.
    pub async fn confirm_founding(
        &self,
        request: ConfirmFoundingRequest,
    ) -> Result<(), BrokerError> {
        match self.inner.membership.bootstrapper.promises.get() {
            Some(promise) if promise.cluster_id == request.cluster_id => {
                self.become_member_async(promise).await
            }
            _ => Err(BrokerError::InvalidArgument {
                field: "cluster_id".into(),
                why: format!("this node has not promised to join cluster {}", request.cluster_id),
            }),
        }
    }

    /// Registers this start and the node's addresses with the metadata group.
    pub(super) async fn register(&self) {
        loop {
            let (runs, boot_counter) = (&self.inner.runs, self.inner.runs.boot_counter());
            let command = self.node_started_command();
            let outcome = tokio::select! {
                outcome = self.propose_command(command.clone()) => outcome,
                // The proposal could only time out, because a replaced node receives no metadata.
                error = self.members().until_replaced() => Err(error),
            };
            match outcome {
                // The directory was found to be an old copy meanwhile.
                Ok(_) if !runs.is_current(boot_counter) => {
                    tokio::time::sleep(BOOTSTRAP_INTERVAL).await;
                }
                Ok(_) => {
                    runs.set_replaced(boot_counter);
                    migration::migrate(self).await;
                    self.inner.membership.set_registered(true);
                    // Missing replicas may be created from now on.
                    self.inner.replicas.revisit([METADATA_GROUP]);
                    // `drop_non_members` also wakes the view's watchers, which may now treat the
                    // view as authoritative.
                    let metadata = self.metadata();
                    self.inner.addresses.drop_non_members(&metadata);
                    return;
                }
                Err(error) => {
                    tracing::debug!(%error, "not registered yet");
                    // First, because the leader may have joined while this node was down.
                    let peers = self.search(0).await;
                    if let Some(outcome) = self.fetch_leader_rejection(&command).await {
                        return self.fail_rejected(&outcome);
                    }
                    // If this node had been replaced, the command has made it a member again.
                    if let Err(why) = self.recovery().adopt_assigned_metadata_replica().await {
                        tracing::warn!(%why, "cannot switch to a new metadata replica yet; retrying");
                    }
                    if runs.is_current(boot_counter)
                        && matches!(error, BrokerError::InvalidArgument { .. })
                    {
                        let mut why = format!("the cluster rejected this node: {error}");
                        // The directory contradicts its own metadata.
                        if self.other_nodes().is_empty() {
                            why += &format!("; {FOREIGN_IDENTITY_REMEDY}");
                        }
                        return self.fail_data_dir_mismatch(&why);
                    }
                    if let Some(why) = self.foreign_directory_error(&peers) {
                        return self.fail_data_dir_mismatch(&why);
                    }
                    tokio::time::sleep(BOOTSTRAP_INTERVAL).await;
                }
            }
        }
    }

    /// Builds the `NodeStarted` command for this start.
    pub(super) fn node_started_command(&self) -> MetadataCommand {
        // The counter first: a restored run's command must never lack the flag.
        let boot_counter = self.inner.runs.boot_counter();
        commands::command(Command::NodeStarted(NodeStarted {
            node_id: self.id(),
            incarnation: self.inner.membership.identity().incarnation,
            boot_counter,
            is_restored: self.inner.runs.is_restored(),
            internal_address: self.inner.config.internal_advertise.clone(),
            listeners: listeners(&self.inner.config),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            rack: self.inner.config.rack.clone(),
            feature_level: self.inner.deps.feature_level,
        }))
    }

    /// Sends `command` to every other node, and returns the leader's rejection, if any. The leader
    /// is unknown here while other nodes reject this node's streams. An old copy is left to the
    /// [`RunKeeper`], which learns the same from every peer.
    pub(super) async fn fetch_leader_rejection(
        &self,
        command: &MetadataCommand,
    ) -> Option<MetadataOutcome> {
        let requests = self.other_nodes().into_values().map(|address| async move {
            let request = ProposeMetadataRequest { command: Some(command.clone()) };
            match self.inner.deps.calls.propose_metadata(&address, request).await {
                Ok(ProposeMetadataResponse { outcome }) => {
                    outcome.filter(|it| !["", STALE_DIRECTORY_REASON].contains(&it.reason.as_str()))
                }
                Err(_) => None,
            }
        });
        // Send concurrently, because requests to dead nodes are slow to time out.
        let responses = futures::stream::iter(requests).buffer_unordered(CONCURRENT_REQUESTS_MAX);
        std::pin::pin!(responses.filter_map(std::future::ready)).next().await
    }

    /// Fails the node because the metadata group rejected this start.
    pub(super) fn fail_rejected(&self, outcome: &MetadataOutcome) {
        self.fail_data_dir_mismatch(&format!(
            "the cluster rejected this node: {}",
            outcome.message
        ));
    }

    /// Fails the node because its data directory does not match the cluster.
    pub(super) fn fail_data_dir_mismatch(&self, why: &str) {
        self.inner.misconfigured.store(true, Ordering::Release);
        self.fail(format!("node.data_dir: {why}"));
    }

    /// Keeps the view and the peer list up to date, and announces elections won by this node.
    async fn view_loop(self) {
        let mut metadata = self.inner.metadata.applied.subscribe();
        loop {
            metadata.mark_unchanged();
            self.update_clock_quorum();
            self.refresh_view();
            self.check_own_level();
            self.announce_elections();
            tokio::select! {
                changed = metadata.changed() => if changed.is_err() { return },
                () = self.inner.leadership.changed.notified() => {}
                () = self.inner.addresses.changed.notified() => {}
                () = self.inner.cancel.cancelled() => return,
            }
        }
    }

    /// Passes the cluster's feature level to the engine. Fails the node if this version does not
    /// support that level, because the node would misapply metadata commands.
    fn check_own_level(&self) {
        let (own, cluster) = (self.inner.deps.feature_level, self.shared_view().feature_level);
        self.engine().set_feature_level(cluster);
        if cluster > own {
            let version = env!("CARGO_PKG_VERSION");
            self.inner.misconfigured.store(true, Ordering::Release);
            self.fail(too_old_message(self.id(), version, own, cluster));
        }
    }

    /// Rebuilds and publishes the view.
    pub(super) fn refresh_view(&self) {
        let mut peers_changed = false;
        self.inner.metadata.view.send_modify(|view| {
            // Read under the view's lock, so that concurrent refreshes never publish older state.
            let metadata = self.metadata();
            let leaders = self.inner.leadership.leaders();
            let new = view.next(&self.with_addresses(metadata), leaders);
            let addresses = |view: &SharedView| -> Vec<(NodeId, String)> {
                view.nodes.values().map(|n| (n.id, n.internal_address.clone())).collect()
            };
            peers_changed = addresses(view) != addresses(&new);
            *view = Arc::new(new);
        });
        if peers_changed {
            let view = self.shared_view();
            let peers = view.nodes.values().filter(|node| node.id != self.id());
            let peers = peers.map(|node| (node.id, node.internal_address.clone())).collect();
            self.inner.deps.streams.set_peers(peers);
        }
    }

    /// Returns the metadata with its nodes updated from the address book.
    fn with_addresses(&self, metadata: Arc<Metadata>) -> Arc<Metadata> {
        if metadata.cluster_id.is_empty() {
            return metadata;
        }
        match self.inner.addresses.nodes(&metadata) {
            nodes if nodes == metadata.nodes => metadata,
            nodes => Arc::new(Metadata { nodes, ..Metadata::clone(&metadata) }),
        }
    }

    pub(super) fn broadcast(&self, batch: &PeerBatch) {
        for node in self.shared_view().nodes.keys().filter(|node| **node != self.id()) {
            self.inner.deps.streams.send(*node, batch.clone());
        }
    }

    /// Sends node-level heartbeats to every peer, on behalf of quiesced Raft groups, which send
    /// none. Also drives the announcements of leaderships.
    async fn ping_loop(self) {
        let config = &self.inner.config;
        let interval = Duration::from_millis(config.tick_ms) * config.heartbeat_ticks;
        // Tolerate a busy worker thread, but not one that stalls for half an election timeout.
        let stalled_pings_max = config.election_ticks / config.heartbeat_ticks / 2;
        let mut workers: Vec<_> = self.engine().ticks().into_iter().map(|it| (it, 0)).collect();
        let mut since_announcement = Duration::ZERO;
        loop {
            tokio::select! {
                () = tokio::time::sleep(interval) => {}
                () = self.inner.cancel.cancelled() => return,
            }
            self.update_clock_quorum();
            // Report liveness only while the worker threads make progress.
            for ((ticks, stalled_pings), now) in workers.iter_mut().zip(self.engine().ticks()) {
                *stalled_pings = if *ticks == now { *stalled_pings + 1 } else { 0 };
                *ticks = now;
            }
            let is_alive = workers.iter().all(|(_, stalled)| *stalled <= stalled_pings_max);
            let run = self.inner.runs.report();
            let beat = if is_alive { run.boot_counter } else { 0 };
            self.broadcast(&PeerBatch { beat, run: Some(Box::new(run)), ..PeerBatch::default() });
            since_announcement += interval;
            if since_announcement >= ANNOUNCE_INTERVAL {
                since_announcement = Duration::ZERO;
                self.announce_all();
            } else {
                self.announce_changes();
            }
        }
    }

    fn fail(&self, why: String) {
        tracing::error!(%why, "the node cannot continue");
        self.inner.fault.send_if_modified(|fault| match fault {
            Some(_) => false,
            None => {
                *fault = Some(why);
                true
            }
        });
    }
}

fn superseded_metadata_error(data_dir: &Path) -> ReplicaError {
    let detail = "this replica of the metadata group has been superseded by a newer one".to_owned();
    let path = data_dir.join("groups").join(METADATA_GROUP.to_string());
    StorageError::Corrupt { path, index: 0, detail }.into()
}

fn listeners(config: &NodeConfig) -> Vec<ListenerAddress> {
    let listener = |(name, address): (&String, &String)| ListenerAddress {
        name: name.clone(),
        address: address.clone(),
    };
    config.listeners.iter().map(listener).collect()
}

fn engine_config(
    node: NodeId,
    config: &NodeConfig,
    deps: &NodeDeps,
    reserve: &Arc<DiskReserve>,
    leadership: &Arc<Leadership>,
    fault: &watch::Sender<Option<String>>,
    (sender, pulls): (PeerStreamSender, mpsc::UnboundedSender<SegmentTransfer>),
) -> EngineConfig {
    let leadership = Arc::clone(leadership);
    let fault = fault.clone();
    // This honours CPU affinity and cgroup quotas. An embedded broker's runtime may be smaller.
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    EngineConfig {
        dir: config.data_dir.clone(),
        node,
        tick: Duration::from_millis(config.tick_ms),
        heartbeat_ticks: config.heartbeat_ticks,
        election_ticks: config.election_ticks,
        retention_check: Duration::from_millis(config.retention_check_ms),
        scrub_bytes_per_s: config.scrub_bytes_per_s,
        spare_bytes: config.spare_bytes,
        compaction_map_bytes: config.compaction_map_bytes,
        pulls,
        workers: workers_for(cores.min(deps.tasks.threads())),
        may_wait: deps.tasks.threads() >= INLINE_SYNC_THREADS_MIN,
        seed: deps.seed,
        disk: Arc::clone(&deps.disk),
        reserve: Arc::clone(reserve),
        clock: Arc::clone(&deps.clock),
        metrics: Arc::clone(&deps.metrics),
        outbox: Arc::new(sender),
        fatal: Arc::new(move |why| {
            tracing::error!(%why, "fatal fault");
            fault.send_if_modified(|fault| {
                fault.is_none() && {
                    *fault = Some(why);
                    true
                }
            });
        }),
        leader_changed: Arc::new(move |group, node, term| leadership.learn(group, node, term)),
    }
}
