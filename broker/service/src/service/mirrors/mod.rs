//! Administers mirrors from any node. Their controllers run on the metadata leader.

mod driver;
mod inspection;
mod inventory;
mod routing;
mod schemas;
mod switch;
mod target;
mod verification;
mod visible;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use highwater_wire::typed::excerpt;
use highwater_wire::v1;
use parking_lot::Mutex;

use self::driver::Driver;
use self::schemas::SchemaImporter;
use super::authorizer::Authorizer;
use super::error::invalid;
use super::shared::Shared;
use super::{CallError, QueueService};
use crate::access::{Principal, Resource, Right};
use crate::cluster::peer::PeerCalls;
use crate::cluster::{MirrorView, Node, TopicPatterns};
use crate::config::Config;
use crate::env::{Clock, Tasks};
use crate::error::{BrokerError, MirrorErrorKind};
use crate::groups::Groups;
use crate::metrics::Metrics;
use crate::mirrors::copy::Copier;
use crate::mirrors::source::Sources;
use crate::mirrors::target::{LocalMirror, concurrently};
use crate::queues::Queues;
use crate::schedules::Schedules;

/// How long a new mirror's source may take to respond. The CLI waits for 5 s by default.
const SOURCE_CHECK_MAX: Duration = Duration::from_secs(4);
/// How long `create` may take before it stops waiting for the topics.
const DISCOVERY_WAIT_MAX: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long a description waits for other nodes. A health check waits for 2 s.
const DESCRIBE_WAIT_MAX: Duration = Duration::from_millis(1_500);

pub struct MirrorService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    config: Arc<Config>,
    groups: Groups,
    queues: Queues,
    schedules: Arc<Schedules>,
    authorizer: Arc<Authorizer>,
    queue_service: Arc<QueueService>,
    sources: Arc<dyn Sources>,
    copier: Arc<Copier>,
    importer: SchemaImporter,
    /// By mirror ID. Empty unless this node leads the metadata group.
    drivers: Mutex<BTreeMap<u64, Arc<Driver>>>,
}

impl MirrorService {
    pub(super) fn new(shared: &Shared, queue_service: &Arc<QueueService>) -> Arc<Self> {
        let Shared { node, clock, tasks, mirror_sources, .. } = shared;
        Arc::new(Self {
            node: node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(clock),
            tasks: tasks.clone(),
            metrics: Arc::clone(&shared.metrics),
            config: Arc::clone(&shared.config),
            groups: shared.groups.clone(),
            queues: shared.queues.clone(),
            schedules: Arc::clone(&shared.schedules),
            authorizer: Arc::clone(&shared.authorizer),
            queue_service: Arc::clone(queue_service),
            sources: Arc::clone(mirror_sources),
            copier: Copier::start(
                node.clone(),
                Arc::clone(mirror_sources),
                Arc::clone(clock),
                tasks,
            ),
            importer: SchemaImporter::new(shared),
            drivers: Mutex::default(),
        })
    }

    /// Creates a mirror, and binds it to the cluster that its source's addresses lead to now.
    pub async fn create(
        &self,
        principal: &Principal,
        name: &str,
        patterns: Vec<String>,
    ) -> Result<v1::Mirror, CallError> {
        let respond_at = self.clock.monotonic() + DISCOVERY_WAIT_MAX;
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let (patterns, cluster_id, copies_schemas) = self.validate_new(name, patterns).await?;
        node.create_mirror(name, &patterns, &cluster_id, copies_schemas).await?;
        self.audit(principal, name, "created", Some(&patterns));
        let mirror = self.find(name)?.mirror;
        _ = tokio::time::timeout(self.until(respond_at), self.await_discovery(&mirror)).await;
        let gathered = self.gather(self.current(&mirror), None, None).await;
        Ok(crate::mirrors::describe_new(&gathered.evidence()))
    }

    /// Validates a new mirror. Returns its patterns, the cluster ID of its source, and whether it
    /// copies schemas.
    pub(super) async fn validate_new(
        &self,
        name: &str,
        patterns: Vec<String>,
    ) -> Result<(TopicPatterns, String, bool), BrokerError> {
        let patterns = TopicPatterns::new(patterns)?;
        let Some(source) = self.config.mirrors.sources.get(name) else {
            let name = excerpt(name);
            let why = format!(
                "no source is named '{name}'; set mirrors.sources.{name}.servers on every node"
            );
            return Err(invalid("mirror", why));
        };
        let cluster_id = self.identify_source(name).await.map_err(|why| invalid("source", why))?;
        Ok((patterns, cluster_id, source.schemas_url.is_some()))
    }

    /// Waits for a new mirror's topics, so that the caller can declare their queues next.
    async fn await_discovery(&self, mirror: &MirrorView) -> Result<(), BrokerError> {
        while self.controller_status(mirror).await.unwrap_or_default() == Default::default() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        self.node.confirm_metadata().await
    }

    fn until(&self, deadline: Duration) -> Duration {
        deadline.saturating_sub(self.clock.monotonic())
    }

    /// Returns the source's cluster ID.
    async fn identify_source(&self, name: &str) -> Result<String, String> {
        let source = self.sources.open(name, None).map_err(|error| error.message)?;
        let Ok(metadata) = tokio::time::timeout(SOURCE_CHECK_MAX, source.metadata(Some(&[]))).await
        else {
            return Err(format!(
                "'{name}' did not respond within {SOURCE_CHECK_MAX:?}; check mirrors.sources.{name}"
            ));
        };
        let metadata = metadata.map_err(|error| format!("'{name}' cannot be read: {error}"))?;
        if metadata.cluster_id.is_empty() {
            return Err(format!("'{name}' has no cluster ID yet"));
        }
        if metadata.cluster_id == self.node.shared_view().cluster_id {
            return Err(format!("'{name}' is this cluster; create the mirror in the other one"));
        }
        Ok(metadata.cluster_id)
    }

    pub async fn alter(
        &self,
        principal: &Principal,
        name: &str,
        patterns: Vec<String>,
    ) -> Result<v1::Mirror, CallError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let patterns = TopicPatterns::new(patterns)?;
        let local = self.find_latest(name).await?;
        node.alter_mirror(&local.mirror, &patterns).await?;
        self.audit(principal, name, "altered", Some(&patterns));
        Ok(self.describe_unchecked(self.find(name)?).await)
    }

    pub async fn delete(&self, principal: &Principal, name: &str) -> Result<(), CallError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let local = self.find_latest(name).await?;
        node.delete_mirror(&local.mirror).await?;
        self.audit(principal, name, "deleted", None);
        Ok(())
    }

    pub async fn describe(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<v1::Mirror, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let local = match self.find(name) {
            Ok(local) => local,
            Err(_) => self.find_latest(name).await?,
        };
        let mut mirror = self.describe_unchecked(local).await;
        self.hide_in_mirror(principal, &mut mirror);
        Ok(mirror)
    }

    pub async fn list(&self, principal: &Principal) -> Result<v1::ListMirrorsResponse, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let view = self.node.shared_member_view()?;
        let mut calls = Vec::new();
        for mirror in view.mirrors.values() {
            calls.push(self.describe_unchecked(LocalMirror::new(&view, mirror)).boxed());
        }
        let mut mirrors = concurrently(calls).await;
        mirrors.iter_mut().for_each(|mirror| self.hide_in_mirror(principal, mirror));
        mirrors.iter_mut().flat_map(|it| &mut it.topics).for_each(|it| it.partitions.clear());
        let unused = self.config.mirrors.sources.keys().filter(|it| view.mirrors.get(it).is_none());
        Ok(v1::ListMirrorsResponse { mirrors, unused_sources: unused.cloned().collect() })
    }

    /// Returns the mirror of each read-only topic that `principal` may see.
    pub fn read_only_topics(&self, principal: &Principal) -> BTreeMap<String, String> {
        let view = self.node.shared_view();
        let names = view.mirrors.topics().map(|topic| &topic.name);
        names.filter_map(|name| Some((name.clone(), self.mirror_of(principal, name)?))).collect()
    }

    /// Returns the mirror that makes a topic read-only, if `principal` may see the topic.
    pub fn mirror_of(&self, principal: &Principal, topic: &str) -> Option<String> {
        let view = self.node.shared_view();
        let mirrored = view.mirrors.topic(topic).filter(|_| view.mirrors.is_read_only(topic))?;
        self.authorizer.may_see(principal, Resource::Topic(topic)).then(|| mirrored.mirror.clone())
    }

    async fn describe_unchecked(&self, local: LocalMirror) -> v1::Mirror {
        crate::mirrors::describe(&self.gather(local, None, None).await.evidence())
    }

    fn find(&self, name: &str) -> Result<LocalMirror, BrokerError> {
        let view = self.node.shared_member_view()?;
        let mirror = view.mirrors.get(name).ok_or_else(|| MirrorErrorKind::unknown(name))?;
        Ok(LocalMirror::new(&view, mirror))
    }

    /// Returns a mirror with every change that was acknowledged before this call.
    async fn find_latest(&self, name: &str) -> Result<LocalMirror, BrokerError> {
        self.node.confirm_metadata().await?;
        self.find(name)
    }

    /// Returns a mirror's current state. A deleted one is stopped, and has no topics.
    fn current(&self, mirror: &MirrorView) -> LocalMirror {
        let view = self.node.shared_view();
        if let Some(found) = view.mirrors.get(&mirror.name).filter(|it| it.id == mirror.id) {
            return LocalMirror::new(&view, found);
        }
        let deleted = MirrorView { is_discovering: false, copies_schemas: false, ..mirror.clone() };
        LocalMirror { mirror: Arc::new(deleted), topics: BTreeMap::new() }
    }

    fn audit(&self, principal: &Principal, name: &str, verb: &str, topics: Option<&TopicPatterns>) {
        let change = match topics {
            Some(patterns) => format!("{verb} for topics {}", patterns.as_slice().join(", ")),
            None => verb.to_owned(),
        };
        tracing::info!(mirror = name, change, "changed a mirror");
        self.authorizer.audit_change(principal, format!("mirror '{name}'"), change);
    }
}
