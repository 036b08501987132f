//! Finds out whether a node can be reached directly, only through another node, or not at all.
//!
//! Calls are forwarded only after a forwarded probe has succeeded and a later direct one has not. A
//! node that is down fails both, so its calls keep going to its own address and fail there.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_transport::any_message::AnyMessage;
use highwater_wire::responder::RESPONDER_HEADER;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Connections;
use super::guarded::Probe;
use super::routes::{Preparation, parse_forwarded};
use crate::error::{Refusal, reason};
use crate::tasks::Task;
use crate::unary::send;

/// The method of an anonymous probe. It needs no credentials and costs no quota.
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
/// The method of an authenticated probe.
const GET_CLUSTER: &str = "/highwater.v1.ClusterService/GetCluster";

/// How long the first probe of an address may take before a search starts.
const HEAD_START: Duration = Duration::from_millis(150);
/// How long a direct probe may take once a forwarded one has succeeded.
const DIRECT_GRACE: Duration = Duration::from_millis(850);
/// Replaces [`DIRECT_GRACE`] once any node needs forwarding, so that the client waits only once.
const SHORT_GRACE: Duration = Duration::from_millis(100);
/// How long a direct route that has worked must keep failing, so that a restart changes no route.
const OUTAGE_MIN: Duration = Duration::from_secs(1);
/// The shortest interval between two searches for one node.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between direct probes of a node whose calls are forwarded.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The most entries that one search tries.
const ENTRIES_MAX: usize = 3;

/// Closes when a search has chosen a route. It then holds the error of forwarding, if that failed.
type Outcome = watch::Receiver<Option<String>>;

/// A search for a route to one node. After it has chosen forwarding, its task keeps probing the
/// direct route.
#[derive(Debug)]
pub(super) struct Search {
    task: JoinHandle<()>,
    started_at: Instant,
    outcome: Outcome,
}

impl Connections {
    /// Waits until `address` may be used, or returns the one to use instead.
    pub(super) async fn prepare(
        &self,
        address: &Arc<str>,
        deadline: Instant,
    ) -> Result<Option<Arc<str>>, Refusal> {
        match self.routes.preparation(address) {
            Preparation::Nothing => Ok(None),
            Preparation::Search(node) => {
                self.search(node);
                Ok(None)
            }
            Preparation::AwaitSearch(node) => {
                _ = timeout_at(deadline, wait_until_closed(&mut self.search(node))).await;
                Ok(self.routes.replacement(node, address))
            }
            Preparation::MoveTo(replacement) => Ok(Some(replacement)),
            Preparation::Verify(node) => {
                // Boxed, so that the futures of all other calls stay small.
                let verified = Box::pin(timeout_at(deadline, self.verify(address, node))).await;
                verified.unwrap_or_else(|_elapsed| {
                    let text = format!("cannot reach node {node} at {address}: no response");
                    Err(Refusal::connection(text).into_not_written())
                })
            }
        }
    }

    /// Like [`Self::prepare`], for callers that track a stream by its address. They get a retriable
    /// error instead of a replacement, and look the node up again.
    pub(super) async fn prepare_exactly(
        &self,
        address: &Arc<str>,
        timeout: Duration,
    ) -> Result<(), Refusal> {
        let deadline = self.env.now() + timeout;
        let Some(replacement) = self.prepare(address, deadline).await? else { return Ok(()) };
        let text = format!("cannot connect to {address}; continuing with {replacement}");
        Err(Refusal::connection(text).into_not_written())
    }

    /// Probes an advertised address, and searches for another route if that fails or is slow.
    async fn verify(&self, address: &Arc<str>, node: u64) -> Result<Option<Arc<str>>, Refusal> {
        let mut direct = pin!(self.probe_direct(address, node));
        let early = timeout(HEAD_START, &mut direct).await.ok();
        if early == Some(Ok(())) {
            return Ok(None);
        }
        let mut outcome = self.search(node);
        let probed = match early {
            Some(probed) => probed,
            None => tokio::select! {
                probed = &mut direct => probed,
                () = wait_until_closed(&mut outcome) => match self.routes.replacement(node, address) {
                    Some(replacement) => return Ok(Some(replacement)),
                    None => direct.await,
                },
            },
        };
        let Err(cause) = probed else { return Ok(None) };
        wait_until_closed(&mut outcome).await;
        if self.routes.is_direct(address, node) {
            return Ok(None);
        }
        if let Some(replacement) = self.routes.replacement(node, address) {
            return Ok(Some(replacement));
        }
        let forwarding = outcome.borrow().as_ref().map(|error| format!("; {error}"));
        let forwarding = forwarding.unwrap_or_default();
        let text = format!("cannot reach node {node} at {address}: {cause}{forwarding}");
        Err(Refusal::connection(text).into_not_written())
    }

    /// Starts a search, unless one is running or has just run.
    fn search(&self, node: u64) -> Outcome {
        let now = self.env.now();
        let mut searches = self.searches.lock();
        if let Some(search) = searches.get(&node)
            && (!search.task.is_finished() || now < search.started_at + SEARCH_INTERVAL)
        {
            return search.outcome.clone();
        }
        let (decided, outcome) = watch::channel(None);
        let task = self.env.spawn(Task::RouteSearch, run(self.this.clone(), node, decided));
        searches.insert(node, Search { task, started_at: now, outcome: outcome.clone() });
        outcome
    }

    /// Returns whether only forwarding reaches the node. Fails if forwarding does not.
    async fn needs_forwarding(&self, node: u64) -> Result<bool, Option<String>> {
        let addresses = self.routes.addresses_to_probe(node);
        let was_direct = addresses.iter().any(|address| self.routes.is_direct(address, node));
        self.probe_forwarded(node).await?;
        if was_direct {
            if self.has_direct_route(node, DIRECT_GRACE).await {
                return Ok(false);
            }
            sleep(OUTAGE_MIN).await;
            self.probe_forwarded(node).await?;
        }
        let grace = if self.routes.is_any_forwarded() { SHORT_GRACE } else { DIRECT_GRACE };
        Ok(!self.has_direct_route(node, grace).await)
    }

    async fn has_direct_route(&self, node: u64, limit: Duration) -> bool {
        let addresses = self.routes.addresses_to_probe(node);
        let mut probes = FuturesUnordered::new();
        for address in &addresses {
            probes.push(self.probe_direct(address, node));
        }
        let any_success = async {
            while let Some(probed) = probes.next().await {
                if probed.is_ok() {
                    return true;
                }
            }
            false
        };
        timeout(limit, any_success).await.unwrap_or(false)
    }

    /// Checks that `address` leads to the node. The error is human-readable.
    async fn probe_direct(&self, address: &Arc<str>, node: u64) -> Result<(), String> {
        let mut probed = self.probe(address, Probe::Anonymous).await;
        let needs_credentials = match &probed {
            // An older broker identifies itself only to an authenticated call.
            Ok(is_identified) => !is_identified,
            // A new cluster at a bootstrap address replaces the old one.
            Err(refusal) if refusal.reason() == reason::NOT_READY => {
                self.routes.is_bootstrap(address)
            }
            Err(refusal) => refusal.is_broker_response(),
        };
        if needs_credentials && !self.routes.is_direct(address, node) {
            probed = self.probe(address, Probe::Authenticated).await;
        }
        let has_responded = probed.as_ref().err().is_none_or(Refusal::is_broker_response);
        if has_responded && self.routes.is_direct(address, node) {
            return Ok(());
        }
        let Err(refusal) = probed else { return Err("another node is there".to_owned()) };
        self.routes.record_failure(address);
        Err(refusal.message)
    }

    /// Checks that an entry forwards calls to the node. Without an entry, the error is `None`.
    async fn probe_forwarded(&self, node: u64) -> Result<(), Option<String>> {
        let (mut tried, mut error) = (Vec::new(), None);
        while tried.len() < ENTRIES_MAX
            && let Some(address) = self.routes.forwarded(node).filter(|it| !tried.contains(it))
        {
            match self.probe(&address, Probe::Authenticated).await {
                Ok(_) => return Ok(()),
                Err(refusal) => error = error.or(Some(refusal.message)),
            }
            tried.push(address);
        }
        Err(error)
    }

    /// Makes one call, from which [`Routes`](super::Routes) learns. Returns whether the response
    /// identifies its node.
    async fn probe(&self, address: &Arc<str>, probe: Probe) -> Result<bool, Refusal> {
        let path = match probe {
            Probe::Anonymous => HEALTH_CHECK,
            Probe::Authenticated => GET_CLUSTER,
        };
        let channel = self.pooled_channel(address)?.into_probe(probe);
        let request = tonic::Request::new(AnyMessage::new(()));
        let response = send(channel, path, request, self.connect_timeout).await?;
        Ok(response.metadata().contains_key(RESPONDER_HEADER))
    }

    /// Closes the node's forwarded connections, each once its streams have ended.
    fn forget_forwarded(&self, node: u64) {
        let is_kept = |address: &str| parse_forwarded(address).is_none_or(|(to, _)| to != node);
        self.table.lock().pools.retain(|address, _| is_kept(address));
    }
}

/// The task of a [`Search`].
async fn run(connections: Weak<Connections>, node: u64, decided: watch::Sender<Option<String>>) {
    let Some(mut current) = connections.upgrade() else { return };
    match current.needs_forwarding(node).await {
        Ok(is_needed) => current.routes.set_forwarded(node, is_needed),
        Err(error) => _ = decided.send_replace(error),
    }
    drop(decided);
    while current.routes.is_forwarded(node) {
        drop(current);
        sleep(RECHECK_INTERVAL).await;
        let Some(upgraded) = connections.upgrade() else { return };
        current = upgraded;
        if current.has_direct_route(node, current.connect_timeout).await {
            current.routes.set_forwarded(node, false);
        }
    }
    current.forget_forwarded(node);
}

async fn wait_until_closed(outcome: &mut Outcome) {
    while outcome.changed().await.is_ok() {}
}
