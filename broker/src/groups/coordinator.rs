//! Routes requests to a group's coordinator, or returns a hint to the node that runs it.
//!
//! Creates the offsets topic on demand, and starts a coordinator (`shard`) for each of its
//! partitions that this node leads.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_proto::partitioner::partition_for_key;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::classic::{JoinRequest, Refusal, Reply};
use super::commands::{
    Answer, ClassicCall, Command, Described, Heartbeat, Listed, MemberName, MemberOffset,
    NotStored, Observed, Ticket, ToMember,
};
use super::engine::{JoinSpec, Owned, Place};
use super::offsets::{NewOffset, Progress};
use super::options::{
    CLIENT_ID_BYTES_MAX, COMMIT_OFFSETS_MAX, GroupOptions, MEMBER_ID_BYTES_MAX, MEMBER_TOPICS_MAX,
    NAME_BYTES_MAX, OFFSETS_TOPIC,
};
use super::polled::Polled;
use super::shard::{Shard, Surroundings};
use crate::cluster::{Node, NodeId};
use crate::env::{Clock, Tasks};
use crate::error::{Argument, BrokerError};
use crate::maps::IntoMap;
use crate::metrics::Metrics;
use crate::sorting::sort_by_key;

/// Capacity of a coordinator's command queue. Senders wait when it is full.
const COMMANDS_MAX: usize = 1_024;
/// Capacity of a member's outbox. The member is disconnected when it overflows.
const OUTBOX_MAX: usize = 256;

/// Maximum size of a classic member's protocol metadata. Stream processors with large topologies
/// send hundreds of KiB.
const CLASSIC_METADATA_BYTES_MAX: usize = 2 << 20;

/// `segment.bytes` of the offsets topic.
const SEGMENT_BYTES: &str = "8388608";

/// A handle to a running coordinator.
struct Running {
    leader_epoch: u64,
    commands: mpsc::Sender<Command>,
}

struct Inner {
    surroundings: Surroundings,
    tasks: Tasks,
    shards: Mutex<HashMap<u32, Running>>,
    sessions: AtomicU64,
    polled: Polled,
}

/// The consumer groups of this node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Groups {
    inner: Arc<Inner>,
}

/// A member's connection to its coordinator.
#[derive(Clone, Debug)]
pub(crate) struct MemberLine {
    ticket: Ticket,
    commands: mpsc::Sender<Command>,
}

impl Groups {
    pub(crate) fn new(
        node: Node,
        clock: Arc<dyn Clock>,
        tasks: Tasks,
        metrics: Arc<Metrics>,
        options: GroupOptions,
    ) -> Self {
        let surroundings = Surroundings { node, clock, metrics, options, refused: Arc::default() };
        let (shards, sessions) = (Mutex::default(), AtomicU64::new(0));
        let polled = Polled::default();
        Self { inner: Arc::new(Inner { surroundings, tasks, shards, sessions, polled }) }
    }

    /// Returns one line for each group that recently rejected a join on this node because of a
    /// limit.
    pub(crate) fn problems(&self) -> Vec<String> {
        let Surroundings { refused, clock, .. } = &self.inner.surroundings;
        refused.problems(clock.monotonic())
    }

    /// Returns the sessions of KIP-848 members.
    pub(super) fn polled(&self) -> &Polled {
        &self.inner.polled
    }

    /// Returns the subset of `topics` that exists.
    pub(super) fn existing(
        &self,
        topics: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, BrokerError> {
        let view = self.inner.surroundings.node.shared_member_view()?;
        Ok(topics.iter().filter(|it| view.topics.contains_key(it)).cloned().collect())
    }

    /// Returns the group configuration.
    pub(crate) fn options(&self) -> &GroupOptions {
        &self.inner.surroundings.options
    }

    /// Joins a member to a group; `returns` is set if it was a member before. The receiver yields
    /// the coordinator's messages, and closes when this node stops coordinating the group.
    pub(crate) async fn join(
        &self,
        group: &str,
        mut spec: JoinSpec,
        returns: bool,
    ) -> Result<(MemberLine, mpsc::Receiver<ToMember>), BrokerError> {
        check_name(Argument::Group.name(), group)?;
        if !spec.static_id.is_empty() {
            check_name("static_id", &spec.static_id)?;
        }
        if spec.member_id.is_empty() || spec.member_id.len() > MEMBER_ID_BYTES_MAX {
            let why = format!("1 to {MEMBER_ID_BYTES_MAX} bytes, drawn by the member");
            return Err(BrokerError::InvalidArgument { field: "member_id".into(), why });
        }
        if spec.topics.is_empty() || spec.topics.len() > MEMBER_TOPICS_MAX {
            let why = format!("{} given; 1 to {MEMBER_TOPICS_MAX} are allowed", spec.topics.len());
            return Err(BrokerError::InvalidArgument { field: "topics".into(), why });
        }
        let view = self.inner.surroundings.node.shared_member_view()?;
        if let Some(topic) = spec.topics.iter().find(|topic| !view.topics.contains_key(topic)) {
            return Err(self.inner.surroundings.node.unknown_topic(topic));
        }
        spec.client_id.truncate(spec.client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX));
        let commands = self.coordinator(group).await?;
        let ticket = Ticket {
            group: group.to_owned(),
            member_id: spec.member_id.clone(),
            session: self.inner.sessions.fetch_add(1, Ordering::Relaxed),
        };
        let (outbox, inbox) = mpsc::channel(OUTBOX_MAX);
        let line = MemberLine { ticket: ticket.clone(), commands: commands.clone() };
        ask(&commands, |answer| Command::Join { ticket, spec, returns, outbox, answer }).await?;
        Ok((line, inbox))
    }

    /// Commits offsets for a group without members.
    pub(crate) async fn commit(
        &self,
        group: &str,
        offsets: Vec<NewOffset>,
    ) -> Result<(), BrokerError> {
        check_name(Argument::Group.name(), group)?;
        check_count(offsets.len())?;
        let commands = self.coordinator(group).await?;
        let group = group.to_owned();
        ask(&commands, |answer| Command::CommitUnowned { group, offsets, answer }).await
    }

    /// Resets the committed offsets of a group without members. `dry_run` only validates the
    /// request.
    pub(crate) async fn reset(
        &self,
        group: &str,
        offsets: Vec<NewOffset>,
        dry_run: bool,
    ) -> Result<(), BrokerError> {
        check_name(Argument::Group.name(), group)?;
        check_count(offsets.len())?;
        let commands = self.coordinator(group).await?;
        let group = group.to_owned();
        ask(&commands, |answer| Command::Reset { group, offsets, dry_run, answer }).await
    }

    /// Returns a group's committed offsets.
    pub(crate) async fn fetch(&self, group: &str) -> Result<Vec<(Place, Progress)>, BrokerError> {
        let commands = self.coordinator(group).await?;
        let group = group.to_owned();
        ask(&commands, |answer| Command::Fetch { group, answer }).await
    }

    /// Describes a group with its members and partitions.
    pub(crate) async fn describe(&self, group: &str) -> Result<Described, BrokerError> {
        let commands = self.coordinator(group).await?;
        let group = group.to_owned();
        ask(&commands, |answer| Command::Describe { group, answer }).await
    }

    /// Deletes a group without members.
    pub(crate) async fn delete(&self, group: &str) -> Result<(), BrokerError> {
        let commands = self.coordinator(group).await?;
        let group = group.to_owned();
        ask(&commands, |answer| Command::Delete { group, answer }).await
    }

    /// Lists the groups that this node coordinates, sorted by name.
    pub(crate) async fn list(&self) -> Result<Vec<Listed>, BrokerError> {
        let mut listed = Vec::new();
        for commands in self.shards_here()? {
            listed.extend(ask(&commands, |answer| Command::List { answer }).await?);
        }
        sort_by_key(&mut listed, |it| it.group.clone());
        Ok(listed)
    }

    /// Returns the committed offsets of the groups that this node coordinates. For metrics only: a
    /// deposed coordinator may still respond.
    pub(crate) async fn observe(&self) -> Result<Vec<Observed>, BrokerError> {
        let mut observed = Vec::new();
        for commands in self.shards_here()? {
            observed.extend(ask(&commands, |answer| Command::Observe { answer }).await?);
        }
        Ok(observed)
    }

    /// Returns the command queues of all coordinators on this node.
    fn shards_here(&self) -> Result<Vec<mpsc::Sender<Command>>, BrokerError> {
        let view = self.inner.surroundings.node.shared_member_view()?;
        let partitions = view.topics.get(OFFSETS_TOPIC).map_or(0, |topic| topic.partitions.len());
        let all = (0..u32::try_from(partitions).unwrap_or(u32::MAX)).map(|it| self.shard(it));
        let is_elsewhere =
            |found: &Result<_, _>| matches!(found, Err(BrokerError::NotCoordinator { .. }));
        all.filter(|found| !is_elsewhere(found)).collect()
    }

    /// Deletes committed offsets. Returns the partitions that were skipped because members
    /// subscribe to their topics.
    pub(crate) async fn forget(
        &self,
        group: &str,
        places: Vec<Place>,
    ) -> Result<Vec<Place>, BrokerError> {
        let commands = self.coordinator(group).await?;
        let group = group.to_owned();
        ask(&commands, |answer| Command::Forget { group, places, answer }).await
    }

    /// Returns the node that coordinates a group.
    pub(crate) async fn find(&self, group: &str) -> Result<NodeId, BrokerError> {
        check_name(Argument::Group.name(), group)?;
        match self.coordinator(group).await {
            Ok(_) => Ok(self.inner.surroundings.node.id()),
            Err(BrokerError::NotCoordinator { leader: Some(leader) }) => Ok(leader),
            Err(error) => Err(error),
        }
    }

    /// Handles `JoinGroup` for a classic member. Returns when the join phase ends.
    pub(crate) async fn join_classic(
        &self,
        group: &str,
        request: JoinRequest,
    ) -> Result<Reply, BrokerError> {
        check_name(Argument::Group.name(), group)?;
        let bytes: usize = request.protocols.iter().map(|(_, metadata)| metadata.len()).sum();
        if bytes > CLASSIC_METADATA_BYTES_MAX {
            return Err(BrokerError::TooLarge {
                what: "metadata of a group's member",
                bytes: bytes as u64,
                bytes_max: CLASSIC_METADATA_BYTES_MAX as u64,
                setting: "fixed",
            });
        }
        self.ask_classic(group, |answer| ClassicCall::Join { request, answer }).await
    }

    /// Handles `SyncGroup` for a classic member. The leader's request carries every member's
    /// assignment.
    pub(crate) async fn sync_classic(
        &self,
        group: &str,
        member: MemberName,
        generation: i32,
        protocol: Option<(String, String)>,
        assignments: Vec<(String, bytes::Bytes)>,
    ) -> Result<Reply, BrokerError> {
        let call = |answer| ClassicCall::Sync { member, generation, protocol, assignments, answer };
        self.ask_classic(group, call).await
    }

    /// Handles `Heartbeat` for a classic member.
    pub(crate) async fn heartbeat_classic(
        &self,
        group: &str,
        member: MemberName,
        generation: i32,
    ) -> Result<Result<(), Refusal>, BrokerError> {
        let call = |answer| ClassicCall::Heartbeat { member, generation, answer };
        self.ask_classic(group, call).await
    }

    /// Handles `LeaveGroup`, with one outcome per member.
    pub(crate) async fn leave_classic(
        &self,
        group: &str,
        members: Vec<MemberName>,
    ) -> Result<Vec<Result<(), Refusal>>, BrokerError> {
        self.ask_classic(group, |answer| ClassicCall::Leave { members, answer }).await
    }

    /// Commits offsets for a classic member, or for a non-member while the group is empty. Returns
    /// the offsets that were not stored.
    pub(crate) async fn commit_classic(
        &self,
        group: &str,
        member: MemberName,
        generation: i32,
        offsets: Vec<NewOffset>,
    ) -> Result<Result<Vec<(Place, NotStored)>, Refusal>, BrokerError> {
        check_name(Argument::Group.name(), group)?;
        check_count(offsets.len())?;
        let call = |answer| ClassicCall::Commit { member, generation, offsets, answer };
        self.ask_classic(group, call).await
    }

    async fn ask_classic<T>(
        &self,
        group: &str,
        call: impl FnOnce(Answer<T>) -> ClassicCall,
    ) -> Result<T, BrokerError> {
        let commands = self.coordinator(group).await?;
        let group = group.to_owned();
        ask(&commands, |answer| Command::Classic { group, call: call(answer) }).await
    }

    /// Returns the command queue of a group's coordinator. The first request for any group creates
    /// the offsets topic.
    async fn coordinator(&self, group: &str) -> Result<mpsc::Sender<Command>, BrokerError> {
        let node = &self.inner.surroundings.node;
        let view = node.shared_member_view()?;
        if !node.is_caught_up() {
            // Topics that this node has not seen yet would appear deleted.
            return Err(node.unknown_topic(OFFSETS_TOPIC));
        }
        let partitions = match view.topics.get(OFFSETS_TOPIC) {
            Some(topic) => topic.partitions.len(),
            None => self.create_topic().await?,
        };
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX).max(1);
        self.shard(partition_for_key(group.as_bytes(), partitions))
    }

    /// Creates the offsets topic, and returns its number of partitions.
    async fn create_topic(&self) -> Result<usize, BrokerError> {
        let Surroundings { node, options, .. } = &self.inner.surroundings;
        let nodes = u32::try_from(node.shared_view().nodes.len()).unwrap_or(u32::MAX);
        let replicas = options.offsets_replication_factor.min(nodes);
        // Small segments bound the uncompacted tail that a new coordinator must read.
        let config = [("cleanup.policy", "compact"), ("segment.bytes", SEGMENT_BYTES)]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into_map();
        let partitions = options.offsets_partitions;
        match node.create_topic(OFFSETS_TOPIC, partitions, replicas, config).await {
            Ok(topic) => Ok(topic.partitions.len()),
            // A concurrent request created it.
            Err(BrokerError::TopicExists { .. }) => {
                let topic = node.shared_view().topics.get(OFFSETS_TOPIC).cloned();
                topic.map(|topic| topic.partitions.len()).ok_or_else(|| BrokerError::NotReady {
                    why: "the topic of the consumer groups is being created".into(),
                })
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the command queue of one partition's coordinator, starting one if none runs in the
    /// current leader epoch.
    fn shard(&self, partition: u32) -> Result<mpsc::Sender<Command>, BrokerError> {
        let Inner { surroundings, tasks, shards, .. } = &*self.inner;
        let (_, handle) = match surroundings.node.route(OFFSETS_TOPIC, "", partition) {
            Err(BrokerError::NotLeader { leader }) => {
                return Err(BrokerError::NotCoordinator { leader });
            }
            routed => routed?,
        };
        if surroundings.node.is_stopping() {
            return Err(BrokerError::NotCoordinator { leader: None });
        }
        let leader_epoch = handle.leader_epoch();
        let mut shards = shards.lock();
        if let Some(running) = shards.get(&partition)
            && running.leader_epoch == leader_epoch
            && !running.commands.is_closed()
        {
            return Ok(running.commands.clone());
        }
        let (commands, received) = mpsc::channel(COMMANDS_MAX);
        let shard = Shard::new(surroundings.clone(), handle, leader_epoch);
        tasks.spawn(shard.run(received));
        shards.insert(partition, Running { leader_epoch, commands: commands.clone() });
        Ok(commands)
    }
}

impl MemberLine {
    /// Sends a heartbeat.
    pub(crate) async fn heartbeat(&self, heartbeat: Heartbeat) {
        self.say(Command::Heartbeat(self.ticket.clone(), heartbeat)).await;
    }

    /// Releases partitions that the member has stopped reading.
    pub(crate) async fn release(&self, partitions: Vec<Owned>) {
        self.say(Command::Release(self.ticket.clone(), partitions)).await;
    }

    /// Commits offsets. The outcome arrives as a `ToMember::Committed` message.
    pub(crate) async fn commit(&self, request_id: u64, offsets: Vec<MemberOffset>) {
        let ticket = self.ticket.clone();
        self.say(Command::Commit { ticket, request_id, offsets }).await;
    }

    /// Reports log start offsets that have overtaken the group's committed offsets.
    pub(crate) async fn pass(&self, starts: Vec<(Owned, i64)>) {
        self.say(Command::Pass(self.ticket.clone(), starts)).await;
    }

    /// Leaves the group.
    pub(crate) async fn leave(&self) {
        self.say(Command::Leave(self.ticket.clone())).await;
    }

    /// Reports that the member's stream has closed.
    pub(crate) async fn disconnected(&self) {
        self.say(Command::Disconnected(self.ticket.clone())).await;
    }

    async fn say(&self, command: Command) {
        // If the coordinator has stopped, the member sees its receiver close.
        let _ = self.commands.send(command).await;
    }
}

/// Sends a command and waits for the response. Fails with `NotCoordinator` if the coordinator stops
/// first.
async fn ask<T>(
    commands: &mpsc::Sender<Command>,
    command: impl FnOnce(Answer<T>) -> Command,
) -> Result<T, BrokerError> {
    let (answer, answered) = oneshot::channel();
    let none = || BrokerError::NotCoordinator { leader: None };
    commands.send(command(answer)).await.map_err(|_| none())?;
    answered.await.map_err(|_| none())?
}

/// Validates a group name or static id: short, and without control characters.
fn check_name(field: &str, name: &str) -> Result<(), BrokerError> {
    let why = if name.is_empty() {
        "a name is needed".to_owned()
    } else if name.len() > NAME_BYTES_MAX {
        format!("{} bytes are more than the {NAME_BYTES_MAX} allowed", name.len())
    } else if name.chars().any(char::is_control) {
        "control characters are not allowed".to_owned()
    } else {
        return Ok(());
    };
    Err(BrokerError::InvalidArgument { field: field.to_owned(), why })
}

/// Checks the number of offsets in one request.
pub(crate) fn check_count(count: usize) -> Result<(), BrokerError> {
    if count <= COMMIT_OFFSETS_MAX {
        return Ok(());
    }
    let why = format!("{count} given; at most {COMMIT_OFFSETS_MAX} are allowed");
    Err(BrokerError::InvalidArgument { field: "offsets".to_owned(), why })
}
