//! Cluster-wide statistics for the console: rates, lag, disk use and connected clients (ADR 41).
//!
//! Each node measures its rates ([`sampler`], [`meter`]) and reports them ([`report`]). The node
//! that serves a page merges all reports ([`snapshot`]), reuses the result for a while ([`cached`]),
//! and filters and indexes it once for each user ([`visible`]). For charts, each node also keeps
//! an hour of its measurements ([`series`]), which a page adds up ([`history`]).

pub(in crate::service) mod cached;
mod history;
mod meter;
mod report;
mod sampler;
mod series;
mod snapshot;
mod visible;

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt;
pub use highwater_wire::internal::Measure;
use parking_lot::Mutex;

use self::cached::Cached;
pub use self::history::{History, Subject};
use self::meter::Meter;
pub use self::meter::{HISTORY_INTERVAL, SAMPLE_INTERVAL};
use self::series::{Sample, SeriesStore};
use self::snapshot::Snapshot;
pub use self::snapshot::{
    ClientStatistics, GroupStatistics, NodeStatistics, QueueStatistics, Throughput, TopicStatistics,
};
pub use self::visible::{Statistics, TopicOrder};
use super::MonitoringService;
use super::health::Examination;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{Cutoff, Health};
use crate::error::BrokerError;
use crate::net::{ClientIdentity, ClientListing, ConnectedClients};
use crate::service::partitions::backlog::PartitionOffset;
use crate::service::producers::{RecentProducers, listed_names};
use crate::service::shared::Shared;

/// What a node keeps for the console's statistics.
#[derive(Default)]
pub(super) struct Monitor {
    meter: Mutex<Meter>,
    series: Mutex<SeriesStore>,
    /// The latest lag of the groups that this node coordinates.
    lags: Mutex<Sample>,
    producers: Arc<RecentProducers>,
    clients: Arc<ConnectedClients>,
    snapshot: Arc<Cached<Snapshot>>,
    health: Arc<Cached<Examination>>,
    /// The timestamps of the events that groups will consume next.
    timestamps: Mutex<HashMap<PartitionOffset, i64>>,
}

impl Monitor {
    pub(super) fn new(shared: &Shared) -> Self {
        Self {
            snapshot: Arc::new(Cached::new(shared.statistics_cache.clone())),
            producers: Arc::clone(&shared.producers),
            ..Self::default()
        }
    }
}

impl MonitoringService {
    /// Returns recent statistics of the topics, groups, nodes and clients that `principal` may see.
    pub async fn statistics(self: &Arc<Self>, principal: &Principal) -> Arc<Statistics> {
        let service = Arc::clone(self);
        let take = move || async move { service.take_snapshot().await }.boxed();
        let snapshot = self.monitor.snapshot.get(&self.clock, &self.tasks, take).await;
        self.visible_statistics(principal, &snapshot)
    }

    /// Like [`Self::health`], but a large cluster's result may be some seconds old.
    pub async fn recent_health(
        self: &Arc<Self>,
        principal: &Principal,
    ) -> Result<Health, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        Ok(self.report_health(principal, &*self.recent_examination().await))
    }

    /// Updates the metric of the cluster's findings, in the background so that no scrape waits for
    /// a dead node. Only the metadata leader surveys the cluster for it, unless there is none.
    pub(super) fn refresh_health_metrics(self: &Arc<Self>) {
        let leader = self.node.metadata_leader();
        if leader != self.node.id() && leader != 0 && self.node.is_alive(leader) {
            return self.metrics.set_health_findings(&[]);
        }
        let service = Arc::clone(self);
        let refresh = async move {
            let findings = service.recent_examination().await.anonymous_findings();
            service.metrics.set_health_findings(&findings);
        };
        self.tasks.spawn(refresh.boxed());
    }

    async fn recent_examination(self: &Arc<Self>) -> Arc<Examination> {
        let cached = &self.monitor.health;
        if cached.latest().is_some_and(|findings| findings.live_nodes != self.cluster.live_nodes())
        {
            cached.invalidate(&*self.clock);
        }
        let service = Arc::clone(self);
        let examine = move || {
            async move {
                let partitions = service.node.shared_view().topics.partition_count();
                (service.examine_until_sure(Cutoff::default()).await, partitions)
            }
            .boxed()
        };
        cached.get(&self.clock, &self.tasks, examine).await
    }

    /// Lists a connection among the connected clients, as the sender of its first request.
    pub fn list_connection(
        &self,
        listing: &ClientListing,
        caller: &Principal,
        protocol: &'static str,
    ) {
        listing.enter(&self.monitor.clients, || {
            let (user, client_id) = listed_names(caller);
            let identity = ClientIdentity {
                user: user.to_owned(),
                client_id: client_id.to_owned(),
                host: caller.host().to_owned(),
                protocol,
            };
            (identity, self.clock.wall_ms())
        });
    }
}
