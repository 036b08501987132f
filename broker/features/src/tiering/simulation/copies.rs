//! Starts copies of the simulated cluster on the same store, and checks TS5 and TS6.
//!
//! Every process runs a real keeper. The original also runs the real uploaders. A copy that gets to
//! be the owner uploads under generations of its own, which the original has to remove once it takes
//! the store back. The operator copies running and stopped clusters, recovers their metadata, hands
//! the store over in both directions, and deletes the claims.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_remote::format::{Claim, Kind, Name};
use highwater_remote::{Fault, MemoryStore, Operation};
use highwater_wire::epochs::RECOVERY_STEP;
use parking_lot::Mutex;
use rand::RngExt;

use super::leader::{Leader, TIMING};
use super::metadata::{CHECK_INTERVAL, Conditions, MetadataClient, MetadataLog, keeper};
use super::oracle::Oracle;
use super::{Bug, DIRECTORY};
use crate::replica::simulation::{Cluster, Phase, poll_now};
use crate::tiering::TieringError;
use crate::tiering::ownership::keeper::{ClaimHost, Intent, Keeper, Standing};
use crate::tiering::ownership::{LISTING_AGE_MAX, Tenure};

/// The number of the cluster whose partition is simulated.
const ORIGINAL: u64 = 0;
const COPIES_MAX: usize = 2;

type RunningStep = BoxFuture<'static, (Keeper, Result<Standing, TieringError>)>;

/// One node's process in the original or in a copy.
struct Process {
    /// Its number in [`Cluster::process`].
    id: u64,
    metadata: Arc<MetadataClient>,
    /// `None` during a step.
    keeper: Option<Keeper>,
    step: Option<RunningStep>,
    intent: Intent,
    standing: Option<Standing>,
    step_started_at: Duration,
    resume_at: Duration,
    /// The cluster that had written the greatest claim at this process's last listing.
    listed_owner: Option<u64>,
    /// Until when its last step allows changes.
    is_owner_until: Option<Duration>,
}

/// The original or a copy.
#[derive(Default)]
struct Site {
    log: Arc<Mutex<MetadataLog>>,
    processes: BTreeMap<u64, Process>,
}

#[derive(Default)]
pub(super) struct Copies {
    store: MemoryStore,
    bug: Option<Bug>,
    sites: BTreeMap<u64, Site>,
    last_site: u64,
    /// An earlier state of the original.
    snapshot: MetadataLog,
    /// The writer of each claim in the store.
    claims: BTreeMap<Claim, u64>,
    /// Whether anything has happened that may require a take-over.
    is_disturbed: bool,
    /// The last time at which the original's claim was the greatest.
    original_owned_at: Duration,
    /// What copies have uploaded since the original's last take-over, and before it.
    foreign_keys: Vec<String>,
    disowned_keys: Vec<String>,
    /// The node and the leader epoch that wrote each key.
    writers: BTreeMap<String, (u64, u64)>,
    /// The committed manifest, and its key together with those of its objects.
    listed: (Name, Vec<String>),
    /// When keys stopped being listed.
    unlisted_at: BTreeMap<String, Duration>,
    has_clock_jumped: bool,
}

impl Copies {
    pub(super) fn new(store: MemoryStore, bug: Option<Bug>) -> Self {
        Self { store, bug, sites: [(ORIGINAL, Site::default())].into(), ..Self::default() }
    }

    pub(super) fn step(&mut self, cluster: &mut Cluster<'_>, oracle: &Oracle) {
        self.has_clock_jumped |= !cluster.are_clocks_right();
        if self.listed.0 != oracle.manifest_name() {
            let listed = (oracle.manifest_name(), oracle.listed_keys());
            let (_, previous) = std::mem::replace(&mut self.listed, listed);
            self.unlisted_at.extend(previous.into_iter().map(|key| (key, cluster.now())));
        }
        self.follow_original(cluster);
        self.operate(cluster);
        let mut sites = std::mem::take(&mut self.sites);
        for (number, site) in &mut sites {
            for (node, process) in &mut site.processes {
                let is_running = *number != ORIGINAL || cluster.is_running(*node);
                if is_running && process.resume_at <= cluster.now() {
                    self.run(cluster, *number, *node, process);
                }
            }
        }
        self.sites = sites;
    }

    fn owner(&self) -> Option<u64> {
        self.claims.last_key_value().map(|(_, site)| *site)
    }

    /// Starts and drops the original's keepers with its processes.
    fn follow_original(&mut self, cluster: &mut Cluster<'_>) {
        let mut site = self.sites.remove(&ORIGINAL).unwrap();
        let nodes = cluster.nodes();
        site.processes
            .retain(|node, it| nodes.contains(node) && cluster.process(*node) == Some(it.id));
        for node in nodes {
            if let Some(id) = cluster.process(node).filter(|_| !site.processes.contains_key(&node))
            {
                let process = self.start_process(cluster, &site.log, node, id);
                site.processes.insert(node, process);
            }
        }
        self.sites.insert(ORIGINAL, site);
    }

    fn start_process(
        &self,
        cluster: &mut Cluster<'_>,
        log: &Arc<Mutex<MetadataLog>>,
        node: u64,
        id: u64,
    ) -> Process {
        let is_buggy = self.bug == Some(Bug::InheritedClaimIsTrusted);
        let start_index = if is_buggy { 0 } else { log.lock().index };
        Process {
            id,
            metadata: Arc::new(MetadataClient::new(log)),
            keeper: Some(keeper(&self.store, node, start_index, cluster.random().random())),
            step: None,
            intent: Intent::Keep,
            standing: None,
            step_started_at: Duration::ZERO,
            resume_at: Duration::ZERO,
            listed_owner: None,
            is_owner_until: None,
        }
    }

    fn operate(&mut self, cluster: &mut Cluster<'_>) {
        let original = Arc::clone(&self.sites[&ORIGINAL].log);
        if cluster.fault_chance(2) {
            self.snapshot = original.lock().clone();
        }
        if !cluster.fault_chance(3) {
            return;
        }
        match cluster.random().random_range(0..10) {
            0..=3 => self.start_copy(cluster, original.lock().clone()),
            4 | 5 => self.start_copy(cluster, self.snapshot.clone()),
            6 => original.lock().recover(),
            7 => {
                cluster.count("deletions of the claims");
                let keys = self.store.keys().into_iter().filter(|key| !key.starts_with(DIRECTORY));
                keys.for_each(|key| self.store.remove(&key));
                self.claims.clear();
                self.is_disturbed = true;
            }
            _ => {
                let copy = self.sites.range_mut(ORIGINAL + 1..).next_back();
                if let Some(process) = copy.and_then(|(_, it)| it.processes.values_mut().next()) {
                    process.intent = Intent::TakeOver;
                }
            }
        }
    }

    fn start_copy(&mut self, cluster: &mut Cluster<'_>, mut log: MetadataLog) {
        cluster.count("copies started");
        self.is_disturbed = true;
        if self.sites.len() > COPIES_MAX {
            self.sites.remove(&(self.last_site + 1 - COPIES_MAX as u64));
        }
        // A copy of one node needs a recovery, which also lets it claim with stale metadata.
        let nodes = cluster.random().random_range(1..=2);
        if nodes == 1 {
            log.recover();
        }
        let log = Arc::new(Mutex::new(log));
        let processes = (1..=nodes).map(|node| (node, self.start_process(cluster, &log, node, 0)));
        let processes = processes.collect();
        self.last_site += 1;
        self.sites.insert(self.last_site, Site { log, processes });
    }

    /// Lets a keeper run until it has made one request to the store.
    fn run(&mut self, cluster: &mut Cluster<'_>, site: u64, node: u64, process: &mut Process) {
        *process.metadata.conditions.lock() = Conditions {
            now: cluster.now(),
            wall_ms: cluster.wall_ms(cluster.nodes()[0]),
            is_unavailable: cluster.fault_chance(30),
            loses_responses: cluster.fault_chance(30),
        };
        if !cluster.fault_chance(500) {
            process.metadata.catch_up();
        }
        if let Some(mut keeper) = process.keeper.take() {
            let (metadata, intent) = (Arc::clone(&process.metadata), process.intent);
            process.step_started_at = cluster.now();
            process.step = Some(Box::pin(async move {
                let result = keeper.step(&*metadata, intent).await;
                (keeper, result)
            }));
        }
        let faults = [Fault::Unavailable, Fault::UnknownOutcome];
        let fault = cluster.fault_chance(50).then(|| faults[cluster.random().random_range(0..2)]);
        let request = super::serve_one_request(&self.store, fault);
        let finished = process.step.as_mut().and_then(poll_now);
        if self.owner() == Some(ORIGINAL) {
            self.original_owned_at = cluster.now();
        }
        if let Some((operation, key)) = request.lock().take() {
            self.observe_request(site, process, operation, &key, fault);
        }
        let Some((keeper, result)) = finished else {
            if cluster.fault_chance(30) {
                process.resume_at = cluster.after(100..4_000);
            }
            return;
        };
        (process.keeper, process.step) = (Some(keeper), None);
        process.resume_at = cluster.now() + CHECK_INTERVAL;
        if let Ok(standing) = result {
            if process.standing.replace(standing) != Some(standing) {
                cluster.log(format_args!("node {node} of cluster {site}: {standing:?}"));
            }
            self.conclude(cluster, site, process, standing);
        }
    }

    fn observe_request(
        &mut self,
        site: u64,
        process: &mut Process,
        operation: Operation,
        key: &str,
        fault: Option<Fault>,
    ) {
        match (operation, Claim::parse(key)) {
            _ if fault == Some(Fault::Unavailable) => {}
            (Operation::List, _) => process.listed_owner = self.owner(),
            (Operation::Put, Some(claim)) => _ = self.claims.insert(claim, site),
            (Operation::Delete, Some(claim)) => _ = self.claims.remove(&claim),
            _ => {}
        }
    }

    fn conclude(
        &mut self,
        cluster: &mut Cluster<'_>,
        site: u64,
        process: &mut Process,
        standing: Standing,
    ) {
        let is_owner = standing == Standing::Owner;
        process.is_owner_until = is_owner.then(|| process.step_started_at + LISTING_AGE_MAX);
        match standing {
            Standing::Owner => {
                let owner = process.listed_owner;
                assert!(owner == Some(site), "TS5 is violated: {site} acts for {owner:?}");
                process.intent = Intent::Keep;
                if site != ORIGINAL && cluster.fault_chance(200) {
                    self.upload_as_copy(cluster);
                }
            }
            Standing::Claimed => {
                cluster.count("claims written");
                process.resume_at = cluster.now();
            }
            Standing::Waiting => {}
            Standing::Lost | Standing::Missing if site == ORIGINAL => {
                assert!(self.is_disturbed, "a cluster without a copy is {standing:?}");
                if cluster.phase() != Phase::Faulty || cluster.fault_chance(50) {
                    cluster.count("take-overs by the original");
                    process.intent = Intent::TakeOver;
                }
            }
            Standing::Lost | Standing::Missing => cluster.count("checks that stopped a copy"),
        }
    }

    fn upload_as_copy(&mut self, cluster: &mut Cluster<'_>) {
        cluster.count("uploads by copies");
        let epochs = [0, 1, RECOVERY_STEP][cluster.random().random_range(0..3)];
        let generation = self.listed.0.generation + (epochs << 32);
        for (later, kind) in [(1, Kind::Object), (2, Kind::Manifest)] {
            let name = Name { generation: generation + later, random: cluster.random().random() };
            self.store.insert(&name.key(DIRECTORY, kind), Bytes::new());
            self.foreign_keys.push(name.key(DIRECTORY, kind));
        }
    }

    /// Gives an uploader the result of its node's last check.
    pub(super) fn inform(&mut self, cluster: &Cluster<'_>, leader: &Leader) {
        let process = self.sites[&ORIGINAL].processes.get(&leader.node);
        let is_owner = process.is_some_and(|it| it.is_owner_until >= Some(cluster.now()));
        let tenure = process.map(|it| Tenure::new(&it.metadata.ownership())).unwrap_or_default();
        if leader.set_ownership(is_owner || self.bug == Some(Bug::UploaderIgnoresOwner), tenure)
            && !leader.is_deposed()
        {
            self.disowned_keys.append(&mut self.foreign_keys);
        }
    }

    /// Checks a request of one of the original's uploaders, even one that failed.
    pub(super) fn check_request(
        &mut self,
        now: Duration,
        leader: &Leader,
        step_started_at: Duration,
        operation: Operation,
        key: &str,
    ) {
        if !matches!(operation, Operation::Put | Operation::Delete) {
            return;
        }
        assert!(
            step_started_at <= self.original_owned_at + LISTING_AGE_MAX,
            "TS5 is violated: {operation:?} {key}, but the owner is {:?}",
            self.owner()
        );
        let writer = (leader.node, leader.leader_epoch);
        if operation == Operation::Put {
            self.writers.insert(key.to_owned(), writer);
        } else if self.writers.get(key) != Some(&writer) && !self.has_clock_jumped {
            // Each of the two times may be observed one slice late.
            let delay = Duration::from_millis(TIMING.delete_after_ms - 50);
            let is_early = self.unlisted_at.get(key).is_some_and(|at| now < *at + delay);
            assert!(!is_early, "TS6 is violated: the inherited {key} is deleted too early");
        }
    }

    /// Returns an upload of a former owner that the original has yet to delete, if there is one.
    pub(super) fn leaked_key(&self) -> Option<&String> {
        self.disowned_keys.iter().find(|key| self.store.object(key).is_some())
    }
}
