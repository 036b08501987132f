//! What the client knows of the cluster: addresses and partition leaders.
//!
//! A node may be behind: it has just started, or is cut off. What such a node says is old, and never takes away what others have told.
//!
//! Owns: the cache and its refreshing, one at a time for all who ask. Never: talks to a partition's leader.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_proto::v1;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Code;

use crate::config::{ClientConfig, SOCKET};
use crate::connections::{Connections, cluster_service};
use crate::env::Env;
use crate::error::{Refusal, reason};

/// The longest one node may take to answer before the next is asked.
pub(crate) const ATTEMPT_MAX: Duration = Duration::from_secs(2);
/// After so long without an answer the next node is asked too: one that is stopped or cut off must not hold up who it was that
/// took over from it.
const HEDGE: Duration = Duration::from_millis(200);
/// How long a topic that no node knows may still be on its way to them, right after its creation.
const UNKNOWN_TOPIC_GRACE: Duration = Duration::from_millis(500);
/// How long nodes may say, without a majority of them and without contradiction, that a topic is another one by now, before that is believed.
const ANOTHER_TOPIC_PATIENCE: Duration = Duration::from_secs(2);
/// A topic that was told so lately is given to new producers and consumers without asking again.
const FRESH: Duration = Duration::from_secs(1);
/// How long a new producer or consumer waits to hear whether a topic that is known is still the same.
const RENEWAL_MAX: Duration = Duration::from_millis(500);
/// How long a node that did not answer is asked last.
const PENALTY: Duration = Duration::from_secs(5);

/// A partition's leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) node_id: u64,
    pub(crate) epoch: u64,
    pub(crate) address: Arc<str>,
}

/// A topic as of one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicView {
    /// Counts answers; a higher one is newer.
    pub(crate) generation: u64,
    pub(crate) id: String,
    pub(crate) record_bytes_max: usize,
    /// By partition number.
    pub(crate) leaders: Vec<Option<Leader>>,
}

impl TopicView {
    /// Number of partitions.
    pub(crate) fn partitions(&self) -> u32 {
        u32::try_from(self.leaders.len()).unwrap_or(u32::MAX)
    }
}

/// Which address comes first, see [`Metadata::candidates`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Steady,
    Turns,
}

/// The cache.
#[derive(Debug)]
pub(crate) struct Metadata {
    env: Env,
    state: Mutex<State>,
    /// Held while a question is under way, so that many who miss the same thing ask once.
    asking: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    bootstrap: Vec<Arc<str>>,
    nodes: BTreeMap<u64, Arc<str>>,
    topics: HashMap<String, Known>,
    generation: u64,
    /// Where the next question about a topic goes first.
    turn: usize,
    /// Where administrative calls go first: drawn once, so that clients spread over nodes.
    steady: usize,
    failed: HashMap<Arc<str>, Instant>,
}

/// What is known of a topic's name.
#[derive(Debug)]
struct Known {
    view: Arc<TopicView>,
    told_at: Instant,
    /// Ids of topics that had the name before; they never come back.
    former: HashSet<String>,
    /// Another id that was told, and since when nobody has contradicted.
    doubt: Option<(String, Instant)>,
}

impl Metadata {
    pub(crate) fn new(config: &ClientConfig, env: Env) -> Self {
        let bootstrap: Vec<Arc<str>> =
            config.bootstrap.iter().map(|address| Arc::from(address.as_str())).collect();
        let turn = env.below(u32::MAX) as usize;
        let state = State {
            bootstrap,
            nodes: BTreeMap::new(),
            topics: HashMap::new(),
            generation: 0,
            turn,
            steady: turn,
            failed: HashMap::new(),
        };
        Self { env, state: Mutex::new(state), asking: tokio::sync::Mutex::default() }
    }

    /// The topic as last seen.
    pub(crate) fn cached(&self, topic: &str) -> Option<Arc<TopicView>> {
        self.state.lock().topics.get(topic).map(|known| known.view.clone())
    }

    /// Where a node is, as last seen.
    pub(crate) fn address_of(&self, node_id: u64) -> Option<Arc<str>> {
        self.state.lock().nodes.get(&node_id).cloned()
    }

    /// Every address there is, the one whose turn it is first and those that failed lately last.
    ///
    /// With `Order::Turns` another one is first each time: a node that is cut off from the others knows old leaders only, and
    /// must not be the only one asked. With `Order::Steady` the same is first each time, so that what one call has changed the
    /// next call sees.
    pub(crate) fn candidates(&self, order: Order) -> Vec<Arc<str>> {
        let now = self.env.now();
        let mut state = self.state.lock();
        let mut addresses: Vec<Arc<str>> = state.nodes.values().cloned().collect();
        // A bootstrap address may be an alias of a node; it is still worth asking when nothing else answers.
        for address in &state.bootstrap {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        let turn = match order {
            Order::Steady => state.steady,
            Order::Turns => {
                state.turn = state.turn.wrapping_add(1);
                state.turn
            }
        };
        let known = state.nodes.len().max(1).min(addresses.len());
        addresses[..known].rotate_left(turn % known.max(1));
        // The admin socket's own node is the one that the operator chose, and needs no forwarding.
        if order == Order::Steady && state.bootstrap.iter().any(|it| it.starts_with(SOCKET)) {
            addresses.sort_by_key(|address| !state.bootstrap.contains(address));
        }
        state.failed.retain(|_, at| now.duration_since(*at) < PENALTY);
        addresses.sort_by_key(|address| state.failed.contains_key(address));
        addresses
    }

    /// Notes how a node did, for the order of [`Metadata::candidates`].
    pub(crate) fn note(&self, address: &Arc<str>, answered: bool) {
        let now = self.env.now();
        let mut state = self.state.lock();
        if answered {
            state.failed.remove(address);
        } else {
            state.failed.insert(address.clone(), now);
        }
    }

    /// The topic, asked for if it is not in the cache; tries until `deadline`.
    pub(crate) async fn lookup(
        &self,
        connections: &Connections,
        config: &ClientConfig,
        topic: &str,
        deadline: Instant,
    ) -> Result<Arc<TopicView>, Refusal> {
        if let Some(view) = self.cached(topic) {
            return Ok(self.renewed(connections, topic, view).await);
        }
        let started = self.env.now();
        let mut failures = 0;
        loop {
            let refusal = match self.refresh(connections, topic, 0).await {
                Ok(view) => return Ok(view),
                Err(refusal) => refusal,
            };
            failures += 1;
            let now = self.env.now();
            let unknown = refusal.reason() == reason::UNKNOWN_TOPIC;
            let over = if unknown { started + UNKNOWN_TOPIC_GRACE } else { deadline };
            if now >= over.min(deadline) || !(unknown || refusal.is_retriable()) {
                return Err(refusal);
            }
            let next = now + config.retry.backoff(failures, &self.env);
            tokio::time::sleep_until(next.min(deadline)).await;
        }
    }

    /// A topic that is known, asked for again if that was a while ago: it may have been deleted and created again. If nobody answers soon, what
    /// is known will do.
    async fn renewed(
        &self,
        connections: &Connections,
        topic: &str,
        view: Arc<TopicView>,
    ) -> Arc<TopicView> {
        let told_at = self.state.lock().topics.get(topic).map(|known| known.told_at);
        if told_at.is_some_and(|at| self.env.now().duration_since(at) < FRESH) {
            return view;
        }
        let asked = self.refresh(connections, topic, view.generation);
        match tokio::time::timeout(RENEWAL_MAX, asked).await {
            Ok(Ok(view)) => view,
            Ok(Err(_)) | Err(_) => view,
        }
    }

    /// The topic as it is now: asks node after node, unless somebody else's question was answered since generation `seen`.
    ///
    /// Fails with UNKNOWN_TOPIC if it is sure that it does not exist, else with the last obstacle.
    pub(crate) async fn refresh(
        &self,
        connections: &Connections,
        topic: &str,
        seen: u64,
    ) -> Result<Arc<TopicView>, Refusal> {
        let _one_at_a_time = self.asking.lock().await;
        if let Some(view) = self.cached(topic).filter(|view| view.generation > seen) {
            return Ok(view);
        }
        let mut poll = Poll::default();
        let candidates = self.candidates(Order::Turns);
        let mut next = candidates.iter();
        let mut asked = FuturesUnordered::new();
        loop {
            let address = next.next();
            asked.extend(address.map(|address| self.ask(connections, address, topic)));
            let answer = match tokio::time::timeout(HEDGE, asked.next()).await {
                Ok(Some((address, answer))) => (address, answer),
                Ok(None) => break,
                Err(_late) => {
                    if let Some(address) = address {
                        self.note(address, false);
                    }
                    continue;
                }
            };
            match answer {
                (address, Ok(answer)) => {
                    self.take_nodes(answer.nodes);
                    let said = answer.topics.into_iter().find(|said| said.name == topic);
                    let mut state = self.state.lock();
                    if let Some(view) = state.hear(&mut poll, topic, address, said, self.env.now())
                    {
                        return Ok(view);
                    }
                }
                (_, Err(refusal)) => poll.obstacle = Some(refusal),
            }
        }
        self.state.lock().conclude(poll, topic, self.env.now())
    }

    /// Asks one node who is in the cluster.
    pub(crate) async fn probe(
        &self,
        connections: &Connections,
        address: &Arc<str>,
    ) -> Result<(), Refusal> {
        let answer = async {
            let mut service = cluster_service(connections.channel(address)?);
            let client = Some(connections.client_info());
            let mut request = tonic::Request::new(v1::GetClusterRequest { client });
            request.set_timeout(ATTEMPT_MAX);
            within(ATTEMPT_MAX, service.get_cluster(request)).await
        };
        let answer = answer.await;
        self.note(address, answer.is_ok());
        self.take_nodes(answer?.nodes);
        Ok(())
    }

    /// Asks one node about a topic.
    async fn ask<'a>(
        &self,
        connections: &Connections,
        address: &'a Arc<str>,
        topic: &str,
    ) -> (&'a Arc<str>, Result<v1::GetMetadataResponse, Refusal>) {
        let answer = async {
            let mut service = cluster_service(connections.channel(address)?);
            let client = Some(connections.client_info());
            let topics = vec![topic.to_owned()];
            let mut request = tonic::Request::new(v1::GetMetadataRequest { client, topics });
            request.set_timeout(ATTEMPT_MAX);
            within(ATTEMPT_MAX, service.get_metadata(request)).await
        };
        let answer = answer.await;
        self.note(address, answer.is_ok());
        (address, answer)
    }

    fn take_nodes(&self, nodes: Vec<v1::Node>) {
        if !nodes.is_empty() {
            let known = nodes.into_iter().filter(|node| !node.address.is_empty());
            let known = known.map(|node| (node.id, Arc::from(node.address))).collect();
            self.state.lock().nodes = known;
        }
    }
}

/// What the nodes say that were asked one after the other.
#[derive(Debug, Default)]
struct Poll {
    says_unknown: bool,
    /// Nodes that say so.
    unknown: usize,
    /// Nodes by the id of the other topic of which they tell.
    others: HashMap<String, usize>,
    another: Option<v1::TopicMetadata>,
    obstacle: Option<Refusal>,
}

/// Some node tells of another topic of the name, and it is not clear yet which is the newer.
fn behind(topic: &str) -> Refusal {
    let text = format!("nodes do not agree on which topic '{topic}' is; one of them is behind");
    Refusal::local(reason::NOT_READY, Code::Unavailable, text)
}

impl State {
    /// Takes in what one node says of a topic; answers with it if that settles the matter.
    fn hear(
        &mut self,
        poll: &mut Poll,
        topic: &str,
        address: &Arc<str>,
        said: Option<v1::TopicMetadata>,
        now: Instant,
    ) -> Option<Arc<TopicView>> {
        // Under another name a node might be counted twice.
        let vote = usize::from(self.nodes.values().any(|node| node == address));
        let Some(said) = said else {
            poll.says_unknown = true;
            poll.unknown += vote;
            return None;
        };
        match self.topics.get(topic) {
            Some(known) if known.former.contains(&said.id) => {
                poll.obstacle = Some(behind(topic));
                None
            }
            Some(known) if known.view.id != said.id => {
                let votes = poll.others.entry(said.id.clone()).or_default();
                *votes += vote;
                if *votes * 2 > self.nodes.len() {
                    return Some(self.replace(said, now));
                }
                poll.another = Some(said);
                None
            }
            _ => Some(self.update(said, now)),
        }
    }

    /// What follows when every node was asked and none settled it.
    fn conclude(
        &mut self,
        poll: Poll,
        topic: &str,
        now: Instant,
    ) -> Result<Arc<TopicView>, Refusal> {
        if let Some(other) = poll.another {
            let since = match self.topics.get_mut(topic) {
                Some(Known { doubt: Some((id, since)), .. }) if *id == other.id => *since,
                Some(known) => known.doubt.insert((other.id.clone(), now)).1,
                None => now,
            };
            return match now.duration_since(since) >= ANOTHER_TOPIC_PATIENCE {
                true => Ok(self.replace(other, now)),
                false => Err(behind(topic)),
            };
        }
        let text = format!(
            "topic '{topic}' does not exist; create it with 'broker-cli topic create {topic}'"
        );
        let unknown = Refusal::local(reason::UNKNOWN_TOPIC, Code::NotFound, text);
        let unknown = poll.says_unknown.then_some(unknown);
        // A name that has never been heard of is mistyped, as a rule. A topic that was there is only gone if most say so.
        let is_believed = !self.topics.contains_key(topic) || poll.unknown * 2 > self.nodes.len();
        let refusal =
            if is_believed { unknown.or(poll.obstacle) } else { poll.obstacle.or(unknown) };
        Err(refusal.unwrap_or_else(|| Refusal::connection("no address to ask")))
    }

    /// Takes in a topic that is known, or new.
    fn update(&mut self, said: v1::TopicMetadata, now: Instant) -> Arc<TopicView> {
        self.generation += 1;
        let name = said.name.clone();
        let before = self.topics.remove(&name);
        let known = before.as_ref().map(|before| &*before.view);
        let view = Arc::new(view_of(said, known, &self.nodes, self.generation));
        let former = before.map(|before| before.former).unwrap_or_default();
        let known = Known { view: view.clone(), told_at: now, former, doubt: None };
        self.topics.insert(name, known);
        view
    }

    /// Takes in another topic in the place of the one that had the name.
    fn replace(&mut self, said: v1::TopicMetadata, now: Instant) -> Arc<TopicView> {
        let name = said.name.clone();
        let before = self.topics.remove(&name);
        let view = self.update(said, now);
        if let (Some(known), Some(before)) = (self.topics.get_mut(&name), before) {
            known.former = before.former;
            known.former.insert(before.view.id.clone());
        }
        view
    }
}

/// A unary call's answer, if it comes in time.
pub(crate) async fn within<T>(
    patience: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, Refusal> {
    match tokio::time::timeout(patience, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Refusal::from_status(&status)),
        Err(_late) => Err(Refusal::connection(format!("no answer within {patience:?}"))),
    }
}

/// A topic as a node describes it, except that a leader known from a higher epoch stays, and partitions that it does not know: the node is
/// behind.
fn view_of(
    topic: v1::TopicMetadata,
    before: Option<&TopicView>,
    nodes: &BTreeMap<u64, Arc<str>>,
    generation: u64,
) -> TopicView {
    let mut leaders = before.map(|before| before.leaders.clone()).unwrap_or_default();
    let count = topic.partitions.len();
    leaders.resize(leaders.len().max(count), None);
    for partition in topic.partitions {
        // Numbers are dense; anything else is a confused broker, whose word is ignored.
        let Some(slot) = leaders.get_mut(partition.partition as usize) else { continue };
        let known = before.and_then(|before| before.leaders.get(partition.partition as usize));
        let known = known.cloned().flatten();
        *slot = match known {
            Some(known) if known.epoch > partition.leader_epoch => Some(known),
            _ => nodes.get(&partition.leader).map(|address| Leader {
                node_id: partition.leader,
                epoch: partition.leader_epoch,
                address: address.clone(),
            }),
        };
    }
    let record_bytes_max = match topic.record_bytes_max {
        0 => highwater_proto::batch::RECORD_BYTES_MAX,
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
    fn a_node_that_is_behind_does_not_bring_an_old_leader_back() {
        let nodes = BTreeMap::from([(1, Arc::from("h1:1")), (2, Arc::from("h2:1"))]);
        let new = view_of(topic(&[(2, 7), (1, 7)]), None, &nodes, 1);
        let mixed = view_of(topic(&[(1, 6), (2, 8)]), Some(&new), &nodes, 2);
        let ids: Vec<_> = mixed.leaders.iter().flatten().map(|leader| leader.node_id).collect();
        assert_eq!(ids, [2, 2]);
    }

    /// Three nodes, and the topic as the first of them told of it.
    fn three(now: Instant) -> State {
        let nodes = (1..=3).map(|node| (node, Arc::from(format!("h{node}:1")))).collect();
        let mut state = State { nodes, ..State::default() };
        let (first, _) = asked(&mut state, &[(1, Some(topic(&[(1, 1), (2, 1)])))], now);
        assert_eq!(first.unwrap().id, "a");
        state
    }

    fn another(id: &str) -> Option<v1::TopicMetadata> {
        Some(v1::TopicMetadata { id: id.into(), ..topic(&[(1, 1)]) })
    }

    /// What comes of it when nodes are asked one after the other, and how many were.
    fn asked(
        state: &mut State,
        answers: &[(u64, Option<v1::TopicMetadata>)],
        now: Instant,
    ) -> (Result<Arc<TopicView>, Refusal>, usize) {
        let mut poll = Poll::default();
        for ((node, said), count) in answers.iter().zip(1..) {
            let address = Arc::from(format!("h{node}:1"));
            if let Some(view) = state.hear(&mut poll, "t", &address, said.clone(), now) {
                return (Ok(view), count);
            }
        }
        (state.conclude(poll, "t", now), answers.len())
    }

    fn now() -> Instant {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        crate::env::Env::new(runtime.handle().clone(), Some(1)).now()
    }

    #[test]
    fn partitions_that_a_node_does_not_know_yet_stay() {
        let now = now();
        let mut state = three(now);
        let (fewer, _) = asked(&mut state, &[(2, Some(topic(&[(3, 9)])))], now);
        let leaders: Vec<u64> =
            fewer.unwrap().leaders.iter().flatten().map(|leader| leader.node_id).collect();
        assert_eq!(leaders, [3, 2]);
    }

    #[test]
    fn a_node_that_tells_of_another_topic_is_not_believed_alone() {
        let now = now();
        let mut state = three(now);
        // Somebody knows better.
        let answers = [(2, another("old")), (1, Some(topic(&[(1, 1), (2, 1)])))];
        assert_eq!(asked(&mut state, &answers, now).0.unwrap().id, "a");
        // Nobody else answers: it may be old for a while.
        let alone = [(2, another("b"))];
        let refusal = asked(&mut state, &alone, now).0.unwrap_err();
        assert!(refusal.is_retriable(), "{refusal}");
        let later = now + ANOTHER_TOPIC_PATIENCE;
        assert_eq!(asked(&mut state, &alone, later).0.unwrap().id, "b");
        // What it has replaced never comes back.
        let back = [(1, another("a")), (2, another("a")), (3, another("a"))];
        assert!(
            asked(&mut state, &back, later + ANOTHER_TOPIC_PATIENCE).0.unwrap_err().is_retriable()
        );
    }

    #[test]
    fn what_most_nodes_say_counts_at_once() {
        let now = now();
        let mut state = three(now);
        let answers = [(2, another("b")), (3, another("b")), (1, another("a"))];
        let (view, count) = asked(&mut state, &answers, now);
        assert_eq!((&*view.unwrap().id, count), ("b", 2));
        let one = asked(&mut state, &[(1, None)], now).0.unwrap_err();
        assert_eq!(one.reason(), reason::UNKNOWN_TOPIC, "nobody else was asked");
        let mut poll = Poll { obstacle: Some(Refusal::connection("away")), ..Poll::default() };
        assert!(state.hear(&mut poll, "t", &Arc::from("h1:1"), None, now).is_none());
        assert!(state.conclude(poll, "t", now).unwrap_err().is_retriable(), "the others are away");
        let mut poll = Poll { obstacle: Some(Refusal::connection("away")), ..Poll::default() };
        for node in ["h1:1", "h2:1"] {
            assert!(state.hear(&mut poll, "t", &Arc::from(node), None, now).is_none());
        }
        let gone = state.conclude(poll, "t", now).unwrap_err();
        assert_eq!(gone.reason(), reason::UNKNOWN_TOPIC);
    }

    #[test]
    fn a_leader_without_an_address_or_beyond_the_count_is_none() {
        let nodes = BTreeMap::from([(1, Arc::from("h1:1"))]);
        let mut odd = topic(&[(1, 1), (9, 1), (0, 1)]);
        odd.partitions[0].partition = 4_000_000_000;
        let view = view_of(odd, None, &nodes, 1);
        assert_eq!(view.leaders, [None, None, None]);
    }
}
