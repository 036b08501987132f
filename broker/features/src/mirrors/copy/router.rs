//! Divides one mirror's partitions among fetchers, by their leaders at the source.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::destination::Destination;
use super::fetcher::Fetcher;
use super::{BACKOFF, Copier, Destinations, assign, until_closed};
use crate::mirrors::source::{BrokerId, SourceCluster, SourceLeader, SourceMetadata};

/// The bounds on the interval between requests for the source's metadata. Highwater accepts a
/// fetch with an old leader epoch, so not every election causes an error.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(200);
const REFRESH_INTERVAL_MAX: Duration = Duration::from_secs(3);

/// What one mirror's tasks on a node share.
pub(super) struct Context {
    pub(super) copier: Arc<Copier>,
    pub(super) mirror: String,
    pub(super) source: Arc<dyn SourceCluster>,
    /// Notified after an error, since a leader may have moved.
    pub(super) stale_routes: Notify,
}

#[derive(Clone, PartialEq)]
pub(super) struct Route {
    pub(super) destination: Arc<Destination>,
    pub(super) source_leader_epoch: i32,
}

pub(super) async fn run(
    copier: Arc<Copier>,
    mirror: String,
    cluster_id: String,
    mut destinations: watch::Receiver<Destinations>,
) {
    let expected = (!cluster_id.is_empty()).then_some(cluster_id.as_str());
    let opened = copier.sources.open(&mirror, expected);
    match opened {
        Ok(source) => {
            let context = Arc::new(Context { copier, mirror, source, stale_routes: Notify::new() });
            let (metadata, fetchers) = (SourceMetadata::default(), BTreeMap::new());
            Router { context, destinations, metadata, fetchers }.run().await;
        }
        // The configuration cannot change while the node runs.
        Err(error) => {
            let problem = format!("node {}: {error}", copier.host.node_id());
            destinations.mark_changed();
            while destinations.changed().await.is_ok() {
                destinations
                    .borrow()
                    .iter()
                    .for_each(|destination| destination.report_problem(&problem));
            }
        }
    }
}

struct Router {
    context: Arc<Context>,
    destinations: watch::Receiver<Destinations>,
    /// The latest that could be read. Fetchers continue with it while requests for more fail.
    metadata: SourceMetadata,
    fetchers: BTreeMap<BrokerId, watch::Sender<Vec<Route>>>,
}

impl Router {
    async fn run(mut self) {
        let mut backoff = BACKOFF;
        loop {
            let destinations = self.destinations.borrow_and_update().clone();
            let names = topic_names(&destinations);
            let refreshed = self.context.source.metadata(Some(&names)).await;
            let problem = refreshed.map(|it| self.metadata = it).err().map(|error| error.message);
            let is_complete = self.route(destinations, problem.as_deref());
            let (wait_min, wait_max) = match (problem, is_complete) {
                (Some(_), _) => (backoff.next_delay(), Duration::ZERO),
                (None, false) => (REFRESH_INTERVAL_MIN, backoff.next_delay()),
                (None, true) => {
                    backoff.reset();
                    (REFRESH_INTERVAL_MIN, REFRESH_INTERVAL_MAX)
                }
            };
            tokio::time::sleep(wait_min).await;
            tokio::select! {
                biased;
                Ok(()) = self.destinations.changed() => {}
                () = self.context.stale_routes.notified() => {}
                () = tokio::time::sleep(wait_max) => {}
            }
        }
    }

    /// Returns whether every partition has a fetcher. `problem` is why the metadata is old.
    fn route(&mut self, destinations: Destinations, problem: Option<&str>) -> bool {
        let mut routes: BTreeMap<BrokerId, Vec<Route>> = BTreeMap::new();
        let mut is_complete = true;
        for destination in destinations {
            match leader_of(&self.metadata, &destination) {
                Ok(SourceLeader { broker, epoch }) => {
                    routes
                        .entry(broker)
                        .or_default()
                        .push(Route { destination, source_leader_epoch: epoch });
                }
                Err(why) => {
                    destination.report_problem(problem.unwrap_or(why));
                    is_complete = false;
                }
            }
        }
        assign(&mut self.fetchers, routes, |broker, routes| {
            let fetcher = Fetcher::new(Arc::clone(&self.context), *broker, routes.clone());
            self.context.copier.host.spawn(Box::pin(until_closed(routes, fetcher.run())));
        });
        is_complete
    }
}

fn topic_names(destinations: &[Arc<Destination>]) -> Vec<String> {
    let names: BTreeSet<&String> =
        destinations.iter().map(|destination| &destination.topic.name).collect();
    names.into_iter().cloned().collect()
}

/// One broker's metadata may be stale, so no error is final. Rounds decide that a topic is gone.
fn leader_of<'a>(
    metadata: &'a SourceMetadata,
    destination: &Destination,
) -> Result<SourceLeader, &'a str> {
    let topic =
        metadata.topics.get(&destination.topic.name).ok_or("the source has no such topic")?;
    let topic = topic.as_ref().map_err(|error| error.message.as_str())?;
    if topic.id != destination.topic.source_id {
        return Err("the source's topic was deleted and created again");
    }
    let leader = topic.leaders.get(destination.index as usize).copied().flatten();
    leader.ok_or("the partition has no leader at the source")
}
