//! Simulated members of the three protocols. They behave as real clients do, and share nothing with
//! the coordinator but its requests and responses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{mpsc, oneshot};

use super::model::{Coordinator, GROUP, SESSION, TOPICS};
use crate::error::BrokerError;
use crate::groups::classic::{
    ClassicError, JoinRequest, JoinResponse, MemberIdentity, Reply, consumer,
};
use crate::groups::commands::{MemberSession, ToMember};
use crate::groups::consumer_protocol::{HeartbeatRequest, HeartbeatResponse, MemberError};
use crate::groups::engine::{Assignor, JoinSpec, OwnedPartition, TopicPartition};

type Response<T> = oneshot::Receiver<Result<T, BrokerError>>;
pub(super) type Partitions = BTreeSet<TopicPartition>;

/// What all clients have in common.
#[derive(Debug, Default)]
pub(super) struct Client {
    pub(super) id: String,
    pub(super) topics: BTreeSet<String>,
    /// The partitions that it is reading.
    pub(super) reads: Partitions,
    /// The generation or member epoch that it commits with.
    pub(super) generation: i32,
    /// How often it was told to give up a partition or to rejoin.
    pub(super) disruptions: usize,
}

impl Client {
    fn read(&mut self, partitions: Partitions) {
        self.disruptions += usize::from(!self.reads.is_subset(&partitions));
        self.reads = partitions;
    }

    pub(super) fn identity(&self) -> MemberIdentity<'_> {
        MemberIdentity { member_id: &self.id, instance_id: None }
    }
}

/// A client's protocol state.
#[derive(Debug)]
pub(super) enum Protocol {
    Native(Native),
    Consumer(Consumer),
    Classic(Classic),
}

impl Protocol {
    /// Processes a response if there is one, and otherwise sends the next request.
    pub(super) fn step(&mut self, client: &mut Client, coordinator: &mut Coordinator) {
        match self {
            Self::Native(it) => it.step(client, coordinator),
            Self::Consumer(it) => it.step(client, coordinator),
            Self::Classic(it) => it.step(client, coordinator),
        }
    }

    pub(super) fn leave(&self, client: &Client, coordinator: &mut Coordinator) {
        let now = coordinator.now;
        match self {
            Self::Native(_) => coordinator.state.group.leave(&client.id),
            Self::Consumer(_) => {
                let member_id = client.id.clone();
                coordinator.heartbeat(HeartbeatRequest {
                    member_id,
                    epoch: -1,
                    ..Default::default()
                });
            }
            Self::Classic(_) => _ = coordinator.state.leave_classic(now, client.identity()),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Native {
    inbox: Option<mpsc::Receiver<ToMember>>,
    /// The partitions that it has released, which an assignment in flight may still list.
    released: Vec<OwnedPartition>,
}

impl Native {
    fn step(&mut self, client: &mut Client, coordinator: &mut Coordinator) {
        let now = coordinator.now;
        match self.inbox.as_mut().map(mpsc::Receiver::try_recv) {
            Some(Ok(ToMember::Assignment { partitions, .. })) => {
                let (revoked, kept): (Vec<_>, Vec<_>) = partitions
                    .into_iter()
                    .partition(|it| it.is_revoking || self.released.contains(&it.owned));
                client.read(
                    kept.into_iter().map(|it| (it.owned.topic, it.owned.partition)).collect(),
                );
                let revoked: Vec<_> = revoked.into_iter().map(|it| it.owned).collect();
                coordinator.state.group.release(&client.id, &revoked);
                self.released.extend(revoked);
            }
            Some(Ok(message)) => panic!("{message:?}"),
            Some(Err(mpsc::error::TryRecvError::Empty)) => {}
            None | Some(Err(mpsc::error::TryRecvError::Disconnected)) => {
                let (outbox, inbox) = mpsc::channel(10_000);
                let member_id = client.id.clone();
                let session = MemberSession {
                    group: GROUP.into(),
                    member_id: member_id.clone(),
                    stream_id: 0,
                };
                let spec = JoinSpec {
                    member_id,
                    topics: client.topics.clone(),
                    session_timeout: SESSION,
                    progress_timeout: SESSION,
                    ..JoinSpec::default()
                };
                let joined = coordinator.run(|state, context, _, output| {
                    state.join(context, spec, usize::MAX, (&session, outbox), output)
                });
                joined.unwrap();
                self.inbox = Some(inbox);
            }
        }
        coordinator.state.group.renew_deadlines(now, &client.id, true, Duration::ZERO);
    }
}

#[derive(Debug, Default)]
pub(super) struct Consumer {
    pub(super) assignor: Option<Assignor>,
    pub(super) uses_pattern: bool,
    response: Option<Response<Result<HeartbeatResponse, MemberError>>>,
    /// An assignment that it has received but not applied yet.
    target: Option<Partitions>,
    sent_topics: Option<BTreeSet<String>>,
    must_report: bool,
}

impl Consumer {
    fn step(&mut self, client: &mut Client, coordinator: &mut Coordinator) {
        match self.response.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return,
            Some(Err(TryRecvError::Closed)) => (self.sent_topics, self.must_report) = (None, true),
            Some(Ok(response)) => {
                let response = response.unwrap().unwrap();
                client.generation = response.epoch;
                self.target = response.assignment;
            }
            None => match self.target.take() {
                // In this model a topic's id is its name.
                Some(target) => {
                    self.must_report |= target != client.reads;
                    client.read(target);
                }
                None => return self.send(client, coordinator),
            },
        }
        self.response = None;
    }

    fn send(&mut self, client: &Client, coordinator: &mut Coordinator) {
        let is_changed =
            self.sent_topics.replace(client.topics.clone()).as_ref() != Some(&client.topics);
        let topics = is_changed.then(|| client.topics.clone());
        let pattern = topics.iter().flatten().cloned().collect::<Vec<_>>().join("|");
        self.response = Some(coordinator.heartbeat(HeartbeatRequest {
            member_id: client.id.clone(),
            epoch: client.generation,
            pattern: (is_changed && self.uses_pattern).then_some(pattern),
            topics: topics.filter(|_| !self.uses_pattern),
            assignor: self.assignor,
            owned: std::mem::take(&mut self.must_report).then(|| client.reads.clone()),
            ..HeartbeatRequest::default()
        }));
    }
}

#[derive(Debug, Default)]
pub(super) struct Classic {
    /// Whether it keeps its partitions while it rejoins (KIP-429).
    pub(super) is_cooperative: bool,
    response: Option<Response<Reply>>,
    /// The subscription of its last completed join; `None` if it must rejoin.
    joined_with: Option<BTreeSet<String>>,
    sent_topics: BTreeSet<String>,
}

impl Classic {
    /// Whether it has an assignment and no request in flight.
    pub(super) fn is_stable(&self) -> bool {
        self.joined_with.is_some()
    }

    fn step(&mut self, client: &mut Client, coordinator: &mut Coordinator) {
        let now = coordinator.now;
        let Some(response) = &mut self.response else {
            if self.joined_with.as_ref() != Some(&client.topics) {
                return self.join(client, coordinator);
            }
            match coordinator.state.classic.heartbeat(now, client.identity(), client.generation) {
                Ok(()) => {}
                Err(ClassicError::RebalanceInProgress) => self.joined_with = None,
                Err(error) => panic!("{error:?}"),
            }
            return;
        };
        match response.try_recv() {
            Err(TryRecvError::Empty) => return,
            Ok(Ok(Reply::Joined(joined))) => {
                client.generation = joined.generation;
                let (reply_to, response) = oneshot::channel();
                let protocol = Some((consumer::CONSUMER, joined.protocol.as_str()));
                let (sender, assignments) = (client.identity(), assign(&joined));
                let classic = &mut coordinator.state.classic;
                classic.sync(now, sender, joined.generation, protocol, assignments, reply_to);
                return self.response = Some(response);
            }
            Ok(Ok(Reply::Synced(synced))) => {
                let assigned =
                    Partitions::from_iter(consumer::assigned_partitions(&synced.assignment));
                // A cooperative member rejoins to report what it has given up.
                self.joined_with =
                    client.reads.is_subset(&assigned).then(|| self.sent_topics.clone());
                client.read(assigned);
            }
            // A member that the old coordinator had not stored yet joins as a new one.
            Ok(Ok(Reply::Error(ClassicError::UnknownMember))) => assert!(client.reads.is_empty()),
            Err(TryRecvError::Closed)
            | Ok(Ok(Reply::Error(
                ClassicError::RebalanceInProgress | ClassicError::IllegalGeneration,
            ))) => {}
            Ok(other) => panic!("{other:?}"),
        }
        self.response = None;
    }

    fn join(&mut self, client: &mut Client, coordinator: &mut Coordinator) {
        client.disruptions += 1;
        if !self.is_cooperative {
            client.reads.clear();
        }
        self.joined_with = None;
        self.sent_topics.clone_from(&client.topics);
        // An assignment without its version and user data has the format of the owned partitions.
        let owned = consumer::encode_assignment(client.reads.iter());
        let subscription = consumer::encode_subscription(client.topics.iter());
        let metadata = [&subscription[..], &owned[2..owned.len() - 4]].concat();
        let is_known = coordinator.state.classic.contains(&client.id);
        let request = JoinRequest {
            member_id: if is_known { client.id.clone() } else { String::new() },
            generated_id: client.id.clone(),
            session_timeout: SESSION,
            rebalance_timeout: SESSION,
            protocol_type: consumer::CONSUMER.into(),
            protocols: vec![("roundrobin".into(), metadata.into())],
            ..JoinRequest::default()
        };
        let (reply_to, response) = oneshot::channel();
        let joined = coordinator.run(|state, context, options, output| {
            state.join_classic(context, request, options, reply_to, output)
        });
        joined.unwrap();
        self.response = Some(response);
    }
}

/// Assigns round-robin as the group leader, and withholds partitions that another member owns.
fn assign(joined: &JoinResponse) -> Vec<(String, Bytes)> {
    let mut assigned: BTreeMap<&String, Partitions> = BTreeMap::new();
    for (topic, partitions) in TOPICS {
        let subscribers = joined.members.iter().filter(|(.., metadata)| {
            consumer::subscribed_topics(metadata).iter().any(|it| it == topic)
        });
        for (number, (id, ..)) in (0..partitions).zip(subscribers.cycle()) {
            let partition = (topic.to_owned(), number);
            let is_taken = joined.members.iter().any(|(other, _, metadata)| {
                other != id && consumer::owned_partitions(metadata).contains(&partition)
            });
            if !is_taken {
                assigned.entry(id).or_default().insert(partition);
            }
        }
    }
    let encode =
        |(id, it): (&String, Partitions)| (id.clone(), consumer::encode_assignment(it.iter()));
    assigned.into_iter().map(encode).collect()
}
