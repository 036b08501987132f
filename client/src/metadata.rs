//! The client's cache of node addresses and partition leaders.
//!
//! Concurrent refreshes are coalesced. A node that has just started or is cut off has stale
//! metadata, which never overwrites newer metadata from other nodes.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use highwater_wire::v1;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Code;

use crate::config::{ClientConfig, SOCKET_PREFIX};
use crate::connections::{Connections, Routes, cluster_service};
use crate::env::Env;
use crate::error::{Refusal, reason};

/// The timeout of one request to one node.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay after which the request is also sent to the next node, so that a dead leader does not
/// delay the discovery of its successor.
const HEDGE_DELAY: Duration = Duration::from_millis(200);
/// How long a new client waits for its remaining bootstrap addresses to identify their nodes.
const IDENTIFY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a newly created topic may take to reach the nodes.
const UNKNOWN_TOPIC_GRACE: Duration = Duration::from_millis(500);
/// How long to wait before accepting a new topic id that only a minority of the nodes reports, and
/// that no node contradicts.
const NEW_TOPIC_ID_GRACE: Duration = Duration::from_secs(2);
/// The age up to which a cached topic is used without a refresh.
const FRESH_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a new producer or consumer waits for the refresh of a cached topic.
const CACHED_REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// How long an unresponsive node stays at the end of the list of candidates.
const FAILED_NODE_PENALTY: Duration = Duration::from_secs(5);

/// A partition's leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) node_id: u64,
    pub(crate) epoch: u64,
    pub(crate) address: Arc<str>,
}

/// A snapshot of a topic's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicView {
    /// Increases with every cache update.
    pub(crate) generation: u64,
    pub(crate) id: String,
    pub(crate) record_bytes_max: usize,
    /// By partition number.
    pub(crate) leaders: Vec<Option<Leader>>,
}

impl TopicView {
    /// Returns the number of partitions.
    pub(crate) fn partitions(&self) -> u32 {
        u32::try_from(self.leaders.len()).unwrap_or(u32::MAX)
    }
}

/// The order in which [`Metadata::candidates`] returns addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeOrder {
    Sticky,
    RoundRobin,
}

/// The metadata cache.
#[derive(Debug)]
pub(crate) struct Metadata {
    env: Env,
    routes: Arc<Routes>,
    state: Mutex<State>,
    /// Held during a refresh, so that concurrent callers share one request.
    refresh_lock: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    bootstrap: Vec<Arc<str>>,
    /// The address that each node advertises.
    advertised: BTreeMap<u64, String>,
    /// The address that [`Routes`] last chose for each node.
    nodes: BTreeMap<u64, Arc<str>>,
    topics: HashMap<String, CachedTopic>,
    generation: u64,
    /// The index of the first node in round-robin order.
    rotation: usize,
    /// The index of the first node in sticky order. It is random, to spread clients over the nodes.
    sticky: usize,
    /// When each unresponsive address last failed.
    failed: HashMap<Arc<str>, Instant>,
}

/// The cache entry for a topic name.
#[derive(Debug)]
struct CachedTopic {
    view: Arc<TopicView>,
    updated_at: Instant,
    /// The ids of deleted topics that had this name. Ids are never reused.
    deleted_ids: HashSet<String>,
    /// A new topic id that is not accepted yet, and when it was first reported. Cleared when a node
    /// reports the cached id.
    unconfirmed_id: Option<(String, Instant)>,
}

impl Metadata {
    pub(crate) fn new(config: &ClientConfig, env: Env, routes: Arc<Routes>) -> Self {
        let bootstrap: Vec<Arc<str>> =
            config.bootstrap.iter().map(|address| Arc::from(address.as_str())).collect();
        let rotation = env.random_below(u32::MAX) as usize;
        let state = State { bootstrap, rotation, sticky: rotation, ..State::default() };
        Self { env, routes, state: Mutex::new(state), refresh_lock: tokio::sync::Mutex::default() }
    }

    /// Returns a topic's cached metadata.
    pub(crate) fn cached(&self, topic: &str) -> Option<Arc<TopicView>> {
        self.state.lock().topics.get(topic).map(|entry| entry.view.clone())
    }

    /// Returns the address to use for a node that a broker has redirected to. If `hinted` is empty,
    /// the node's advertised address is taken from the cache.
    pub(crate) fn address_of(&self, node_id: u64, hinted: &str) -> Option<Arc<str>> {
        let state = self.state.lock();
        let advertised =
            if hinted.is_empty() { state.advertised.get(&node_id)?.as_str() } else { hinted };
        Some(self.routes.address(node_id, advertised))
    }

    /// Returns all known addresses in the order to try them, with recently failed ones last.
    ///
    /// `RoundRobin` starts at a different node each time, so that the client does not keep querying
    /// an isolated node with stale leaders. `Sticky` always starts at the same node, so that a call
    /// sees the previous call's changes.
    pub(crate) fn candidates(&self, order: NodeOrder) -> Vec<Arc<str>> {
        let now = self.env.now();
        let mut state = self.state.lock();
        state.choose_addresses(&self.routes);
        let mut addresses: Vec<Arc<str>> = state.nodes.values().cloned().collect();
        // A bootstrap address may be an alias of a node, but is still useful as a last resort.
        for address in &state.bootstrap {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        let rotation = match order {
            NodeOrder::Sticky => state.sticky,
            NodeOrder::RoundRobin => {
                state.rotation = state.rotation.wrapping_add(1);
                state.rotation
            }
        };
        let node_count = state.nodes.len().max(1).min(addresses.len());
        addresses[..node_count].rotate_left(rotation % node_count.max(1));
        // Try the node that owns the admin socket first: the operator chose it, and calls to it
        // need no forwarding.
        if order == NodeOrder::Sticky
            && state.bootstrap.iter().any(|address| address.starts_with(SOCKET_PREFIX))
        {
            addresses.sort_by_key(|address| !state.bootstrap.contains(address));
        }
        state.failed.retain(|_, at| now.duration_since(*at) < FAILED_NODE_PENALTY);
        addresses.sort_by_key(|address| state.failed.contains_key(address));
        addresses
    }

    /// Returns the bootstrap addresses that may lead to a node which advertises another address,
    /// except those that have just failed.
    fn unidentified_aliases(&self) -> Vec<Arc<str>> {
        let mut addresses = self.routes.unidentified();
        let state = self.state.lock();
        addresses.retain(|address| {
            !state.failed.contains_key(address)
                && !state.advertised.values().any(|advertised| **advertised == **address)
        });
        addresses
    }

    /// Finds the nodes at the bootstrap addresses that the client did not need to connect.
    pub(crate) async fn identify_aliases(&self, connections: &Connections) {
        let addresses = self.unidentified_aliases();
        let probes = join_all(addresses.iter().map(|address| self.probe(connections, address)));
        // A refresh tries the remaining ones again when they are needed.
        _ = tokio::time::timeout(IDENTIFY_TIMEOUT, probes).await;
    }

    /// Starts with a node that a bootstrap address leads to, if the others may need forwarding. A
    /// short-lived client then often needs no other.
    pub(crate) fn prefer_aliases(&self) {
        let preferred = self.routes.nodes_to_prefer();
        let mut state = self.state.lock();
        let Some(node) = preferred.get(state.rotation % preferred.len().max(1)) else { return };
        if let Some(index) = state.advertised.keys().position(|id| id == node) {
            state.sticky = index;
            // The rotation advances before each use.
            state.rotation = index + state.advertised.len() - 1;
        }
    }

    /// Returns the addresses to query in a refresh. An unreachable node may respond at a bootstrap
    /// address that was down so far, so those come first.
    fn refresh_candidates(&self) -> Vec<Arc<str>> {
        let mut candidates = self.candidates(NodeOrder::RoundRobin);
        let is_failing = self.state.lock().nodes.values().any(|it| self.routes.is_failing(it));
        if is_failing {
            let aliases = self.unidentified_aliases();
            candidates.sort_by_key(|address| !aliases.contains(address));
        }
        candidates
    }

    /// Records whether a node responded, which affects the order of [`Metadata::candidates`].
    pub(crate) fn record_reachability(&self, address: &Arc<str>, responded: bool) {
        let now = self.env.now();
        let mut state = self.state.lock();
        if responded {
            state.failed.remove(address);
        } else {
            state.failed.insert(address.clone(), now);
        }
    }

    /// Returns a topic's metadata, fetching it if it is not cached. Retries until `deadline`.
    pub(crate) async fn lookup(
        &self,
        connections: &Connections,
        config: &ClientConfig,
        topic: &str,
        deadline: Instant,
    ) -> Result<Arc<TopicView>, Refusal> {
        if let Some(view) = self.cached(topic) {
            return Ok(self.refresh_if_stale(connections, topic, view).await);
        }
        self.refresh_until(connections, config, topic, 0, deadline).await
    }

    /// Retries [`Self::refresh`] until `deadline`, without falling back to the cache.
    pub(crate) async fn refresh_until(
        &self,
        connections: &Connections,
        config: &ClientConfig,
        topic: &str,
        seen: u64,
        deadline: Instant,
    ) -> Result<Arc<TopicView>, Refusal> {
        let started = self.env.now();
        let mut failures = 0;
        loop {
            let refusal = match self.refresh(connections, topic, seen).await {
                Ok(view) => return Ok(view),
                Err(refusal) => refusal,
            };
            failures += 1;
            let now = self.env.now();
            let unknown = refusal.reason() == reason::UNKNOWN_TOPIC;
            let give_up_at = if unknown { started + UNKNOWN_TOPIC_GRACE } else { deadline };
            if now >= give_up_at.min(deadline) || !(unknown || refusal.is_retriable()) {
                return Err(refusal);
            }
            let next = now + config.retry.backoff(failures, &self.env);
            tokio::time::sleep_until(next.min(deadline)).await;
        }
    }

    /// Refreshes a cached topic unless it is fresh, since it may have been re-created. Falls back
    /// to the cached view if the refresh fails or is slow.
    async fn refresh_if_stale(
        &self,
        connections: &Connections,
        topic: &str,
        view: Arc<TopicView>,
    ) -> Arc<TopicView> {
        let updated_at = self.state.lock().topics.get(topic).map(|entry| entry.updated_at);
        if updated_at.is_some_and(|at| self.env.now().duration_since(at) < FRESH_AGE_MAX) {
            return view;
        }
        let query = self.refresh(connections, topic, view.generation);
        match tokio::time::timeout(CACHED_REFRESH_TIMEOUT, query).await {
            Ok(Ok(view)) => view,
            Ok(Err(_)) | Err(_) => view,
        }
    }

    /// Fetches a topic's metadata from one node after another, unless the cache is already newer
    /// than generation `seen`.
    ///
    /// Fails with `UNKNOWN_TOPIC` if the topic does not exist, and otherwise with the last error.
    pub(crate) async fn refresh(
        &self,
        connections: &Connections,
        topic: &str,
        seen: u64,
    ) -> Result<Arc<TopicView>, Refusal> {
        let _one_at_a_time = self.refresh_lock.lock().await;
        if let Some(view) = self.cached(topic).filter(|view| view.generation > seen) {
            return Ok(view);
        }
        let mut tally = Tally::default();
        let candidates = self.refresh_candidates();
        let mut next = candidates.iter();
        let mut requests = FuturesUnordered::new();
        loop {
            let address = next.next();
            requests.extend(address.map(|address| self.fetch_topic(connections, address, topic)));
            let response = match tokio::time::timeout(HEDGE_DELAY, requests.next()).await {
                Ok(Some((address, response))) => (address, response),
                Ok(None) => break,
                Err(_elapsed) => {
                    if let Some(address) = address {
                        self.record_reachability(address, false);
                    }
                    continue;
                }
            };
            match response {
                (address, Ok(response)) => {
                    self.update_nodes(response.nodes);
                    let reported =
                        response.topics.into_iter().find(|reported| reported.name == topic);
                    let mut state = self.state.lock();
                    if let Some(view) =
                        state.apply_response(&mut tally, topic, address, reported, self.env.now())
                    {
                        return Ok(view);
                    }
                }
                (_, Err(refusal)) => tally.last_error = Some(refusal),
            }
        }
        self.state.lock().finish_refresh(tally, topic, self.env.now())
    }

    /// Fetches the list of nodes from one address.
    pub(crate) async fn probe(
        &self,
        connections: &Connections,
        address: &Arc<str>,
    ) -> Result<(), Refusal> {
        let response = async {
            let deadline = self.env.now() + ATTEMPT_TIMEOUT;
            let mut service = cluster_service(connections.channel(address, deadline).await?);
            let client = Some(connections.client_info());
            let mut request = tonic::Request::new(v1::GetClusterRequest { client });
            request.set_timeout(ATTEMPT_TIMEOUT);
            with_timeout(ATTEMPT_TIMEOUT, service.get_cluster(request)).await
        };
        let response = response.await;
        self.record_reachability(address, response.is_ok());
        self.update_nodes(response?.nodes);
        Ok(())
    }

    /// Fetches a topic's metadata from one node.
    async fn fetch_topic<'a>(
        &self,
        connections: &Connections,
        address: &'a Arc<str>,
        topic: &str,
    ) -> (&'a Arc<str>, Result<v1::GetMetadataResponse, Refusal>) {
        let response = async {
            let deadline = self.env.now() + ATTEMPT_TIMEOUT;
            let mut service = cluster_service(connections.channel(address, deadline).await?);
            let client = Some(connections.client_info());
            let topics = vec![topic.to_owned()];
            let mut request = tonic::Request::new(v1::GetMetadataRequest { client, topics });
            request.set_timeout(ATTEMPT_TIMEOUT);
            with_timeout(ATTEMPT_TIMEOUT, service.get_metadata(request)).await
        };
        let response = response.await;
        self.record_reachability(address, response.is_ok());
        (address, response)
    }

    fn update_nodes(&self, mut nodes: Vec<v1::Node>) {
        if !nodes.is_empty() {
            nodes.retain(|node| !node.address.is_empty());
            nodes.sort_by_key(|node| node.id);
            self.routes.set_nodes(&nodes);
            let mut state = self.state.lock();
            let alive: Vec<usize> = (0..nodes.len()).filter(|index| nodes[*index].alive).collect();
            // A dead node's address may lead to a broker that has lost its data.
            if state.advertised.is_empty() && !alive.is_empty() {
                state.sticky = alive[state.sticky % alive.len()];
            }
            state.advertised = nodes.into_iter().map(|node| (node.id, node.address)).collect();
            state.choose_addresses(&self.routes);
        }
    }
}

/// The responses collected during one refresh.
#[derive(Debug, Default)]
struct Tally {
    /// Whether any response lacked the topic, even one from an alias, which does not vote.
    any_response_lacks_topic: bool,
    /// The number of nodes that do not know the topic.
    unknown_topic_votes: usize,
    /// For each id that differs from the cached one, the number of nodes that report it.
    votes_by_id: HashMap<String, usize>,
    /// The last response whose topic id differs from the cached one.
    conflicting: Option<v1::TopicMetadata>,
    last_error: Option<Refusal>,
}

/// Builds the error for nodes that disagree on a topic's id.
fn topic_id_conflict(topic: &str) -> Refusal {
    let text =
        format!("nodes disagree on the id of topic '{topic}'; one of them has stale metadata");
    Refusal::local(reason::NOT_READY, Code::Unavailable, text)
}

impl State {
    fn choose_addresses(&mut self, routes: &Routes) {
        let advertised = self.advertised.iter();
        self.nodes = advertised.map(|(id, address)| (*id, routes.address(*id, address))).collect();
    }

    /// Applies one node's response. Returns the topic if that completes the refresh.
    fn apply_response(
        &mut self,
        tally: &mut Tally,
        topic: &str,
        address: &Arc<str>,
        reported: Option<v1::TopicMetadata>,
        now: Instant,
    ) -> Option<Arc<TopicView>> {
        // Only the address chosen for a node votes, because an alias could count it twice.
        let vote = usize::from(self.nodes.values().any(|node| node == address));
        let Some(reported) = reported else {
            tally.any_response_lacks_topic = true;
            tally.unknown_topic_votes += vote;
            return None;
        };
        match self.topics.get(topic) {
            Some(entry) if entry.deleted_ids.contains(&reported.id) => {
                tally.last_error = Some(topic_id_conflict(topic));
                None
            }
            Some(entry) if entry.view.id != reported.id => {
                let votes = tally.votes_by_id.entry(reported.id.clone()).or_default();
                *votes += vote;
                if *votes * 2 > self.nodes.len() {
                    return Some(self.replace(reported, now));
                }
                tally.conflicting = Some(reported);
                None
            }
            _ => Some(self.update(reported, now)),
        }
    }

    /// Decides the outcome of a refresh that no single response completed.
    fn finish_refresh(
        &mut self,
        tally: Tally,
        topic: &str,
        now: Instant,
    ) -> Result<Arc<TopicView>, Refusal> {
        if let Some(other) = tally.conflicting {
            let since = match self.topics.get_mut(topic) {
                Some(CachedTopic { unconfirmed_id: Some((id, since)), .. }) if *id == other.id => {
                    *since
                }
                Some(entry) => entry.unconfirmed_id.insert((other.id.clone(), now)).1,
                None => now,
            };
            return match now.duration_since(since) >= NEW_TOPIC_ID_GRACE {
                true => Ok(self.replace(other, now)),
                false => Err(topic_id_conflict(topic)),
            };
        }
        let create = crate::shell::command("broker-cli topic create", topic, "");
        let text = format!("topic '{topic}' does not exist; create it with '{create}'");
        let mut unknown = Refusal::local(reason::UNKNOWN_TOPIC, Code::NotFound, text);
        unknown.metadata.insert("topic".to_owned(), topic.to_owned());
        let unknown = tally.any_response_lacks_topic.then_some(unknown);
        // An uncached topic is reported as unknown if any node lacks it, since the name is usually
        // a typo. A cached topic counts as deleted only if a majority of the nodes agrees.
        let is_confirmed =
            !self.topics.contains_key(topic) || tally.unknown_topic_votes * 2 > self.nodes.len();
        let refusal =
            if is_confirmed { unknown.or(tally.last_error) } else { tally.last_error.or(unknown) };
        Err(refusal.unwrap_or_else(|| Refusal::connection("no broker address is known")))
    }

    /// Inserts or updates a topic.
    fn update(&mut self, reported: v1::TopicMetadata, now: Instant) -> Arc<TopicView> {
        self.generation += 1;
        let name = reported.name.clone();
        let before = self.topics.remove(&name);
        let previous_view = before.as_ref().map(|before| &*before.view);
        let view = Arc::new(merge_view(reported, previous_view, &self.nodes, self.generation));
        let deleted_ids = before.map(|before| before.deleted_ids).unwrap_or_default();
        let entry =
            CachedTopic { view: view.clone(), updated_at: now, deleted_ids, unconfirmed_id: None };
        self.topics.insert(name, entry);
        view
    }

    /// Replaces a deleted topic with the new one of the same name.
    fn replace(&mut self, reported: v1::TopicMetadata, now: Instant) -> Arc<TopicView> {
        let name = reported.name.clone();
        let before = self.topics.remove(&name);
        let view = self.update(reported, now);
        if let (Some(entry), Some(before)) = (self.topics.get_mut(&name), before) {
            entry.deleted_ids = before.deleted_ids;
            entry.deleted_ids.insert(before.view.id.clone());
        }
        view
    }
}

/// Awaits a unary call with a timeout.
pub(crate) async fn with_timeout<T>(
    timeout: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, Refusal> {
    match tokio::time::timeout(timeout, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Refusal::from_status(&status)),
        Err(_elapsed) => {
            // The timeout is often the remainder of a longer one.
            let seconds = timeout.as_secs_f64();
            Err(Refusal::connection(format!("no response within {seconds:.1}s")))
        }
    }
}

/// Merges a node's metadata into the previous view. The node may be stale, so the result keeps
/// leaders from later epochs, and partitions that the node omits.
fn merge_view(
    topic: v1::TopicMetadata,
    before: Option<&TopicView>,
    nodes: &BTreeMap<u64, Arc<str>>,
    generation: u64,
) -> TopicView {
    let mut leaders = before.map(|before| before.leaders.clone()).unwrap_or_default();
    let count = topic.partitions.len();
    leaders.resize(leaders.len().max(count), None);
    for partition in topic.partitions {
        // Partitions are numbered from 0 without gaps. Ignore one that is out of range.
        let Some(slot) = leaders.get_mut(partition.partition as usize) else { continue };
        let previous_leader =
            before.and_then(|before| before.leaders.get(partition.partition as usize));
        let previous_leader = previous_leader.cloned().flatten();
        *slot = match previous_leader {
            Some(leader) if leader.epoch > partition.leader_epoch => Some(leader),
            _ => nodes.get(&partition.leader).map(|address| Leader {
                node_id: partition.leader,
                epoch: partition.leader_epoch,
                address: address.clone(),
            }),
        };
    }
    let record_bytes_max = match topic.record_bytes_max {
        0 => highwater_wire::batch::RECORD_BYTES_MAX,
        bytes => bytes as usize,
    };
    TopicView { generation, id: topic.id, record_bytes_max, leaders }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(leaders: &[(u64, u64)]) -> v1::TopicMetadata {
        let partitions = leaders.iter().zip(0..).map(|(&(leader, leader_epoch), partition)| {
            v1::PartitionMetadata { partition, leader, leader_epoch }
        });
        v1::TopicMetadata {
            name: "t".into(),
            id: "a".into(),
            partitions: partitions.collect(),
            record_bytes_max: 9,
        }
    }

    #[test]
    fn stale_node_does_not_restore_an_old_leader() {
        let nodes = BTreeMap::from([(1, Arc::from("h1:1")), (2, Arc::from("h2:1"))]);
        let new = merge_view(topic(&[(2, 7), (1, 7)]), None, &nodes, 1);
        let mixed = merge_view(topic(&[(1, 6), (2, 8)]), Some(&new), &nodes, 2);
        let ids: Vec<_> = mixed.leaders.iter().flatten().map(|leader| leader.node_id).collect();
        assert_eq!(ids, [2, 2]);
    }

    /// Returns a cache with three nodes and the topic as the first node reported it.
    fn three_nodes(now: Instant) -> State {
        let nodes = (1..=3).map(|node| (node, Arc::from(format!("h{node}:1")))).collect();
        let mut state = State { nodes, ..State::default() };
        let (first, _) = query(&mut state, &[(1, Some(topic(&[(1, 1), (2, 1)])))], now);
        assert_eq!(first.unwrap().id, "a");
        state
    }

    fn topic_with_id(id: &str) -> Option<v1::TopicMetadata> {
        Some(v1::TopicMetadata { id: id.into(), ..topic(&[(1, 1)]) })
    }

    /// Runs a refresh with these responses. Returns its result and the number of responses used.
    fn query(
        state: &mut State,
        responses: &[(u64, Option<v1::TopicMetadata>)],
        now: Instant,
    ) -> (Result<Arc<TopicView>, Refusal>, usize) {
        let mut tally = Tally::default();
        for ((node, reported), count) in responses.iter().zip(1..) {
            let address = Arc::from(format!("h{node}:1"));
            if let Some(view) =
                state.apply_response(&mut tally, "t", &address, reported.clone(), now)
            {
                return (Ok(view), count);
            }
        }
        (state.finish_refresh(tally, "t", now), responses.len())
    }

    fn now() -> Instant {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        crate::env::Env::new(runtime.handle().clone(), Some(1)).now()
    }

    #[test]
    fn partitions_unknown_to_a_stale_node_are_kept() {
        let now = now();
        let mut state = three_nodes(now);
        let (fewer, _) = query(&mut state, &[(2, Some(topic(&[(3, 9)])))], now);
        let leaders: Vec<u64> =
            fewer.unwrap().leaders.iter().flatten().map(|leader| leader.node_id).collect();
        assert_eq!(leaders, [3, 2]);
    }

    #[test]
    fn new_topic_id_from_one_node_is_not_accepted_immediately() {
        let now = now();
        let mut state = three_nodes(now);
        // Another node contradicts it.
        let responses = [(2, topic_with_id("old")), (1, Some(topic(&[(1, 1), (2, 1)])))];
        assert_eq!(query(&mut state, &responses, now).0.unwrap().id, "a");
        // No other node responds, so the new id is accepted only after a delay.
        let alone = [(2, topic_with_id("b"))];
        let refusal = query(&mut state, &alone, now).0.unwrap_err();
        assert!(refusal.is_retriable(), "{refusal}");
        let later = now + NEW_TOPIC_ID_GRACE;
        assert_eq!(query(&mut state, &alone, later).0.unwrap().id, "b");
        // The replaced id is never accepted again.
        let back = [(1, topic_with_id("a")), (2, topic_with_id("a")), (3, topic_with_id("a"))];
        assert!(query(&mut state, &back, later + NEW_TOPIC_ID_GRACE).0.unwrap_err().is_retriable());
    }

    #[test]
    fn majority_response_is_accepted_immediately() {
        let now = now();
        let mut state = three_nodes(now);
        let responses = [(2, topic_with_id("b")), (3, topic_with_id("b")), (1, topic_with_id("a"))];
        let (view, count) = query(&mut state, &responses, now);
        assert_eq!((&*view.unwrap().id, count), ("b", 2));
        let one = query(&mut state, &[(1, None)], now).0.unwrap_err();
        assert_eq!(
            one.reason(),
            reason::UNKNOWN_TOPIC,
            "one response decides if no other node returned an error"
        );
        let mut tally = Tally { last_error: Some(Refusal::connection("away")), ..Tally::default() };
        assert!(state.apply_response(&mut tally, "t", &Arc::from("h1:1"), None, now).is_none());
        assert!(
            state.finish_refresh(tally, "t", now).unwrap_err().is_retriable(),
            "the others are unreachable"
        );
        let mut tally = Tally { last_error: Some(Refusal::connection("away")), ..Tally::default() };
        for node in ["h1:1", "h2:1"] {
            assert!(state.apply_response(&mut tally, "t", &Arc::from(node), None, now).is_none());
        }
        let gone = state.finish_refresh(tally, "t", now).unwrap_err();
        assert_eq!(gone.reason(), reason::UNKNOWN_TOPIC);
    }

    #[test]
    fn unknown_leaders_and_out_of_range_partitions_are_ignored() {
        let nodes = BTreeMap::from([(1, Arc::from("h1:1"))]);
        let mut odd = topic(&[(1, 1), (9, 1), (0, 1)]);
        odd.partitions[0].partition = 4_000_000_000;
        let view = merge_view(odd, None, &nodes, 1);
        assert_eq!(view.leaders, [None, None, None]);
    }
}
