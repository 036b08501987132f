//! Routes requests to a group's coordinator, or returns a hint to the node that runs it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::classic::{ClassicError, JoinRequest, Reply};
use super::commands::{
    ClassicCall, Command, DescribedGroup, DescribedPartition, FetchedOffsets, GroupSummary,
    Heartbeat, KafkaCommitResult, MemberName, MemberOffset, MemberSession, ResponseSender,
    ToMember,
};
use super::consumer_protocol::{HeartbeatRequest, HeartbeatResponse, MemberError, TopicFilter};
use super::dead_letters::dead_letter_topic_of;
use super::engine::{JoinSpec, OwnedPartition, TopicPartition};
use super::offsets::NewOffset;
use super::options::{
    CLIENT_ID_BYTES_MAX, COMMIT_OFFSETS_MAX, GroupOptions, MEMBER_ID_BYTES_MAX, MEMBER_TOPICS_MAX,
    NAME_BYTES_MAX, OFFSETS_TOPIC,
};
use super::shard::{CoordinatorDeps, Shard};
use super::transactions::AbortRequest;
use crate::cluster::{Node, NodeId};
use crate::coordinator::{Coordinators, InternalTopic, call};
use crate::env::{Clock, Tasks};
use crate::error::{Argument, BrokerError};
use crate::metrics::Metrics;

/// Capacity of a member's outbox. The member is disconnected when it overflows.
const OUTBOX_MAX: usize = 256;
/// Capacity of the queue of abort requests. One that does not fit is sent again later.
const ABORT_REQUESTS_MAX: usize = 1_024;

/// Maximum size of a classic member's protocol metadata. Stream processors with large topologies
/// send hundreds of KiB.
const CLASSIC_METADATA_BYTES_MAX: usize = 2 << 20;

struct Inner {
    deps: CoordinatorDeps,
    clock: Arc<dyn Clock>,
    coordinators: Arc<Coordinators<Shard>>,
    abort_requests: Mutex<Option<mpsc::Receiver<AbortRequest>>>,
    next_stream_id: AtomicU64,
}

/// The consumer groups of this node. Cheap to clone.
#[derive(Clone)]
pub struct Groups {
    inner: Arc<Inner>,
}

/// A member's connection to its coordinator.
#[derive(Clone, Debug)]
pub struct MemberConnection {
    session: MemberSession,
    commands: mpsc::Sender<Command>,
}

impl Groups {
    pub fn new(
        node: Node,
        clock: Arc<dyn Clock>,
        tasks: Tasks,
        metrics: Arc<Metrics>,
        options: GroupOptions,
    ) -> Self {
        let topic = InternalTopic {
            name: OFFSETS_TOPIC,
            partitions: options.offsets_partitions,
            replication_factor: options.offsets_replication_factor,
        };
        let (aborts, abort_requests) = mpsc::channel(ABORT_REQUESTS_MAX);
        let deps = CoordinatorDeps {
            node: node.clone(),
            metrics,
            options,
            rejected_joins: Arc::default(),
            aborts,
        };
        let shard_deps = deps.clone();
        let coordinators =
            Coordinators::start(topic, node, Arc::clone(&clock), tasks, move |startup| {
                Shard::new(shard_deps.clone(), startup.handle)
            });
        let abort_requests = Mutex::new(Some(abort_requests));
        let next_stream_id = AtomicU64::new(0);
        Self {
            inner: Arc::new(Inner { deps, clock, coordinators, abort_requests, next_stream_id }),
        }
    }

    pub(super) fn coordinators(&self) -> &Coordinators<Shard> {
        &self.inner.coordinators
    }

    pub(super) fn node(&self) -> &Node {
        &self.inner.deps.node
    }

    /// Returns the abort requests of this node's coordinators, to the first caller only.
    pub(crate) fn take_abort_requests(&self) -> Option<mpsc::Receiver<AbortRequest>> {
        self.inner.abort_requests.lock().take()
    }

    /// Returns one line for each group that recently rejected a join on this node because of a
    /// limit.
    pub fn problems(&self) -> Vec<String> {
        self.inner.deps.rejected_joins.problems(self.inner.clock.monotonic())
    }

    /// Returns the group configuration.
    pub fn options(&self) -> &GroupOptions {
        &self.inner.deps.options
    }

    /// Joins a member to a group; `is_rejoin` is set for a former member. The receiver yields
    /// the coordinator's messages, and closes when this node stops coordinating the group.
    pub async fn join(
        &self,
        group: &str,
        mut spec: JoinSpec,
        is_rejoin: bool,
    ) -> Result<(MemberConnection, mpsc::Receiver<ToMember>), BrokerError> {
        check_group_name(group)?;
        check_member(&spec.member_id, &spec.static_id)?;
        if spec.topics.is_empty() || spec.topics.len() > MEMBER_TOPICS_MAX {
            let why = format!("{} given; 1 to {MEMBER_TOPICS_MAX} are allowed", spec.topics.len());
            return Err(BrokerError::InvalidArgument { field: "topics".into(), why });
        }
        let view = self.inner.deps.node.shared_member_view()?;
        if let Some(topic) = spec.topics.iter().find(|topic| !view.topics.contains_key(topic)) {
            return Err(self.inner.deps.node.unknown_topic(topic));
        }
        truncate_client_id(&mut spec.client_id);
        let commands = self.coordinators().queue_for(group).await?;
        let session = MemberSession {
            group: group.to_owned(),
            member_id: spec.member_id.clone(),
            stream_id: self.inner.next_stream_id.fetch_add(1, Ordering::Relaxed),
        };
        let (outbox, inbox) = mpsc::channel(OUTBOX_MAX);
        let connection = MemberConnection { session: session.clone(), commands: commands.clone() };
        call(&commands, |reply_to| Command::Join { session, spec, is_rejoin, outbox, reply_to })
            .await?;
        Ok((connection, inbox))
    }

    /// Commits offsets for a group without members.
    pub async fn commit(&self, group: &str, offsets: Vec<NewOffset>) -> Result<(), BrokerError> {
        check_group_name(group)?;
        check_partition_count(offsets.len())?;
        let commands = self.coordinators().queue_for(group).await?;
        let group = group.to_owned();
        call(&commands, |reply_to| Command::CommitAsNonMember { group, offsets, reply_to }).await
    }

    /// Resets the committed offsets of a group without members. `dry_run` only validates the
    /// request.
    pub async fn reset(
        &self,
        group: &str,
        offsets: Vec<NewOffset>,
        dry_run: bool,
    ) -> Result<(), BrokerError> {
        check_group_name(group)?;
        check_partition_count(offsets.len())?;
        let commands = self.coordinators().queue_for(group).await?;
        let group = group.to_owned();
        call(&commands, |reply_to| Command::Reset { group, offsets, dry_run, reply_to }).await
    }

    /// Returns a group's committed offsets.
    pub async fn fetch(&self, group: &str) -> Result<FetchedOffsets, BrokerError> {
        let commands = self.coordinators().queue_for(group).await?;
        let group = group.to_owned();
        call(&commands, |reply_to| Command::Fetch { group, reply_to }).await
    }

    /// Describes a group with its members and partitions.
    pub async fn describe(&self, group: &str) -> Result<DescribedGroup, BrokerError> {
        let commands = self.coordinators().queue_for(group).await?;
        let describe = |reply_to| Command::Describe { group: group.to_owned(), reply_to };
        let mut described = call(&commands, describe).await?;
        self.add_unread_partitions(group, &mut described);
        Ok(described)
    }

    /// Adds the remaining partitions of a group's topics. Without members, a group stores only
    /// those in which it has committed, and would appear to have no lag in the others.
    pub(super) fn add_unread_partitions(&self, name: &str, group: &mut DescribedGroup) {
        if dead_letter_topic_of(name).is_some() {
            return;
        }
        let view = self.inner.deps.node.shared_view();
        let mut unread = Vec::new();
        for known in group.partitions.chunk_by(|a, b| a.topic_partition.0 == b.topic_partition.0) {
            let Some(topic) = view.topics.get(&known[0].topic_partition.0) else { continue };
            for (number, _) in (0..).zip(&topic.partitions) {
                if known.binary_search_by_key(&number, |it| it.topic_partition.1).is_err() {
                    unread.push(DescribedPartition::unassigned((topic.name.clone(), number)));
                }
            }
        }
        group.partitions.append(&mut unread);
        group.partitions.sort_by(|a, b| a.topic_partition.cmp(&b.topic_partition));
    }

    /// Deletes a group without members.
    pub async fn delete(&self, group: &str) -> Result<(), BrokerError> {
        let commands = self.coordinators().queue_for(group).await?;
        let group = group.to_owned();
        call(&commands, |reply_to| Command::Delete { group, reply_to }).await
    }

    /// Lists the groups of every type that this node coordinates, sorted by name.
    pub async fn list(&self) -> Result<Vec<GroupSummary>, BrokerError> {
        let mut listed = Vec::new();
        for commands in self.coordinators().local_queues()? {
            listed.extend(call(&commands, |reply_to| Command::List { reply_to }).await?);
        }
        listed.sort_by(|a, b| a.group.cmp(&b.group));
        Ok(listed)
    }

    /// Deletes committed offsets. Returns the partitions that were skipped because members
    /// subscribe to their topics.
    pub async fn delete_offsets(
        &self,
        group: &str,
        topic_partitions: Vec<TopicPartition>,
    ) -> Result<Vec<TopicPartition>, BrokerError> {
        let commands = self.coordinators().queue_for(group).await?;
        let group = group.to_owned();
        call(&commands, |reply_to| Command::DeleteOffsets { group, topic_partitions, reply_to })
            .await
    }

    /// Returns the node that coordinates a group.
    pub async fn find(&self, group: &str) -> Result<NodeId, BrokerError> {
        check_group_name(group)?;
        self.coordinators().find(group).await
    }

    /// Handles `JoinGroup` for a classic member. Returns when the join phase ends.
    pub async fn join_classic(
        &self,
        group: &str,
        request: JoinRequest,
    ) -> Result<Reply, BrokerError> {
        check_group_name(group)?;
        let bytes: usize = request.protocols.iter().map(|(_, metadata)| metadata.len()).sum();
        if bytes > CLASSIC_METADATA_BYTES_MAX {
            return Err(BrokerError::TooLarge {
                what: "group member metadata",
                bytes: bytes as u64,
                bytes_max: CLASSIC_METADATA_BYTES_MAX as u64,
                setting: "fixed",
            });
        }
        self.call_classic(group, |reply_to| ClassicCall::Join { request, reply_to }).await
    }

    /// Handles `SyncGroup` for a classic member. The leader's request carries every member's
    /// assignment.
    pub async fn sync_classic(
        &self,
        group: &str,
        member: MemberName,
        generation: i32,
        protocol: Option<(String, String)>,
        assignments: Vec<(String, bytes::Bytes)>,
    ) -> Result<Reply, BrokerError> {
        let request =
            |reply_to| ClassicCall::Sync { member, generation, protocol, assignments, reply_to };
        self.call_classic(group, request).await
    }

    /// Handles `Heartbeat` for a classic member.
    pub async fn heartbeat_classic(
        &self,
        group: &str,
        member: MemberName,
        generation: i32,
    ) -> Result<Result<(), ClassicError>, BrokerError> {
        let request = |reply_to| ClassicCall::Heartbeat { member, generation, reply_to };
        self.call_classic(group, request).await
    }

    /// Handles `LeaveGroup`, with one outcome per member.
    pub async fn leave_classic(
        &self,
        group: &str,
        members: Vec<MemberName>,
    ) -> Result<Vec<Result<(), ClassicError>>, BrokerError> {
        self.call_classic(group, |reply_to| ClassicCall::Leave { members, reply_to }).await
    }

    /// Handles a KIP-848 heartbeat. The member's pattern and assignment cover only the topics that
    /// `is_visible` accepts.
    pub async fn consumer_heartbeat(
        &self,
        mut request: HeartbeatRequest,
        is_visible: TopicFilter,
    ) -> Result<HeartbeatResponse, MemberError> {
        check_group_name(&request.group)?;
        check_member(&request.member_id, request.static_id.as_deref().unwrap_or_default())?;
        truncate_client_id(&mut request.client_id);
        let commands = self.coordinators().queue_for(&request.group).await?;
        let request = Box::new(request);
        let command = |reply_to| Command::ConsumerHeartbeat { request, is_visible, reply_to };
        call(&commands, command).await?
    }

    /// Commits offsets for a member of either Kafka protocol, or for a non-member while the group
    /// is empty.
    pub async fn commit_for_kafka(
        &self,
        group: &str,
        member: MemberName,
        generation: i32,
        offsets: Vec<NewOffset>,
    ) -> Result<KafkaCommitResult, BrokerError> {
        check_group_name(group)?;
        check_partition_count(offsets.len())?;
        let commands = self.coordinators().queue_for(group).await?;
        let group = group.to_owned();
        let command =
            |reply_to| Command::KafkaCommit { group, member, generation, offsets, reply_to };
        call(&commands, command).await
    }

    async fn call_classic<T>(
        &self,
        group: &str,
        request: impl FnOnce(ResponseSender<T>) -> ClassicCall,
    ) -> Result<T, BrokerError> {
        let commands = self.coordinators().queue_for(group).await?;
        let group = group.to_owned();
        call(&commands, |reply_to| Command::Classic { group, call: request(reply_to) }).await
    }
}

impl MemberConnection {
    /// Sends a heartbeat.
    pub async fn heartbeat(&self, heartbeat: Heartbeat) {
        self.send_command(Command::Heartbeat(self.session.clone(), heartbeat)).await;
    }

    /// Releases partitions that the member has stopped reading.
    pub async fn release(&self, partitions: Vec<OwnedPartition>) {
        self.send_command(Command::Release(self.session.clone(), partitions)).await;
    }

    /// Commits offsets. The outcome arrives as a `ToMember::Committed` message.
    pub async fn commit(&self, request_id: u64, offsets: Vec<MemberOffset>) {
        let session = self.session.clone();
        self.send_command(Command::Commit { session, request_id, offsets }).await;
    }

    /// Reports log start offsets that have overtaken the group's committed offsets.
    pub async fn skip_deleted(&self, starts: Vec<(OwnedPartition, i64)>) {
        self.send_command(Command::SkipDeleted(self.session.clone(), starts)).await;
    }

    /// Leaves the group.
    pub async fn leave(&self) {
        self.send_command(Command::Leave(self.session.clone())).await;
    }

    /// Reports that the member's stream has closed.
    pub async fn disconnected(&self) {
        self.send_command(Command::Disconnected(self.session.clone())).await;
    }

    async fn send_command(&self, command: Command) {
        // If the coordinator has stopped, the member sees its receiver close.
        let _ = self.commands.send(command).await;
    }
}

/// Validates the ids that a member chose itself.
fn check_member(member_id: &str, static_id: &str) -> Result<(), BrokerError> {
    if !static_id.is_empty() {
        check_name("static_id", static_id)?;
    }
    check_member_id(member_id)
}

pub fn check_member_id(member_id: &str) -> Result<(), BrokerError> {
    if member_id.is_empty() || member_id.len() > MEMBER_ID_BYTES_MAX {
        let why = format!("must be 1 to {MEMBER_ID_BYTES_MAX} bytes, generated by the member");
        return Err(BrokerError::InvalidArgument { field: "member_id".into(), why });
    }
    Ok(())
}

pub(super) fn truncate_client_id(client_id: &mut String) {
    client_id.truncate(client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX));
}

pub fn check_group_name(name: &str) -> Result<(), BrokerError> {
    name_problem(name).map_or(Ok(()), |why| Err(Argument::Group.error(why)))
}

/// Validates a static id or a rack by the rules of a group's name.
pub(super) fn check_name(field: &str, name: &str) -> Result<(), BrokerError> {
    let Some(why) = name_problem(name) else { return Ok(()) };
    Err(BrokerError::InvalidArgument { field: field.to_owned(), why })
}

/// Returns why a name is invalid: it must be short, and without control characters.
fn name_problem(name: &str) -> Option<String> {
    if name.is_empty() {
        Some("must not be empty".to_owned())
    } else if name.len() > NAME_BYTES_MAX {
        Some(format!("{} bytes exceeds the limit of {NAME_BYTES_MAX}", name.len()))
    } else if name.chars().any(char::is_control) {
        Some("control characters are not allowed".to_owned())
    } else {
        None
    }
}

/// Checks the number of offsets in one request.
pub fn check_partition_count(count: usize) -> Result<(), BrokerError> {
    if count <= COMMIT_OFFSETS_MAX {
        return Ok(());
    }
    let why = format!("{count} given; at most {COMMIT_OFFSETS_MAX} are allowed");
    Err(BrokerError::InvalidArgument { field: "offsets".to_owned(), why })
}
