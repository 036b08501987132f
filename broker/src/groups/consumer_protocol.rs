//! Adapts Kafka's consumer group protocol (KIP-848), whose members send heartbeat requests instead
//! of holding a stream.
//!
//! The engine treats them as ordinary members, so they can share a group with streaming ones. This
//! module tracks what each has sent and received. The engine assigns the partitions.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::commands::{AssignedPartition, Heartbeat, MemberOffset, OffsetRejection, ToMember};
use super::coordinator::{Groups, MemberConnection};
use super::engine::{JoinSpec, OwnedPartition, RemovalReason, TopicPartition};
use super::offsets::NewOffset;
use crate::error::BrokerError;

/// Special member epochs: join, leave, and leave temporarily as a static member.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const STATIC_LEAVE_EPOCH: i32 = -2;
/// Timeout for a new member's first assignment, and for a commit.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of heartbeats per session timeout.
const HEARTBEATS_PER_SESSION: u32 = 5;
/// Maximum heartbeat interval, which bounds how late a member learns of a new assignment.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(3);

/// A member's heartbeat. A `None` field is unchanged since its previous one.
#[derive(Debug)]
pub(crate) struct HeartbeatRequest {
    pub(crate) group: String,
    pub(crate) member_id: String,
    /// The last member epoch that it received, or one of the three special epochs.
    pub(crate) epoch: i32,
    pub(crate) static_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) topics: Option<BTreeSet<String>>,
    /// The partitions that it owns, by topic id.
    pub(crate) owned: Option<BTreeSet<TopicPartition>>,
}

/// The response to a heartbeat.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HeartbeatResponse {
    pub(crate) epoch: i32,
    /// The heartbeat interval.
    pub(crate) interval: Duration,
    /// The member's assignment, by topic id; `None` if unchanged.
    pub(crate) assignment: Option<BTreeSet<TopicPartition>>,
}

/// Why a heartbeat or commit failed.
#[derive(Debug)]
pub(crate) enum MemberError {
    /// The member is unknown, and must rejoin.
    Unknown,
    /// Another process has its static id.
    Replaced,
    /// The member's epoch is stale, so it must rejoin.
    Fenced,
    Broker(BrokerError),
}

impl From<BrokerError> for MemberError {
    fn from(error: BrokerError) -> Self {
        Self::Broker(error)
    }
}

/// A group name and member id.
type SessionKey = (String, String);

/// The sessions of the KIP-848 members that this node coordinates.
#[derive(Debug, Default)]
pub(super) struct HeartbeatSessions(Mutex<HashMap<SessionKey, Arc<tokio::sync::Mutex<Session>>>>);

/// The state of one KIP-848 member.
#[derive(Debug)]
struct Session {
    group: String,
    spec: JoinSpec,
    /// The full subscription. The engine sees only the topics that exist.
    topics: BTreeSet<String>,
    /// The connection to the coordinator; `None` until one of the topics exists.
    connection: Option<(MemberConnection, mpsc::Receiver<ToMember>)>,
    owned: Vec<AssignedPartition>,
    group_epoch: u64,
    /// The last member epoch sent. The previous one stays valid, because the response may have been
    /// lost.
    epoch: i32,
    previous_epoch: i32,
    last_sent: BTreeSet<TopicPartition>,
    last_request_id: u64,
}

/// Returns a partition's topic id and number.
fn partition_key(assigned: &AssignedPartition) -> TopicPartition {
    (assigned.topic_id.clone(), assigned.owned.partition)
}

impl Session {
    /// Whether the coordinator has closed the connection.
    fn is_closed(&self) -> bool {
        self.connection.as_ref().is_some_and(|(_, messages)| messages.is_closed())
    }

    /// Joins or rejoins if the set of existing subscribed topics has changed.
    async fn sync_subscription(&mut self, groups: &Groups) -> Result<(), MemberError> {
        let existing = groups.existing_topics(&self.topics)?;
        if existing.is_empty() || (self.connection.is_some() && existing == self.spec.topics) {
            return Ok(());
        }
        self.spec.topics = existing;
        let is_rejoin = self.connection.is_some();
        self.connection = Some(groups.join(&self.group, self.spec.clone(), is_rejoin).await?);
        // Every join is followed by an assignment.
        self.receive_until(|message| matches!(message, ToMember::Assignment { .. })).await.map(drop)
    }

    /// Processes the coordinator's pending messages.
    fn receive_pending(&mut self) -> Result<(), MemberError> {
        while let Some((_, messages)) = &mut self.connection {
            match messages.try_recv() {
                Ok(message) => self.apply_message(&message)?,
                Err(mpsc::error::TryRecvError::Empty) => break,
                Err(mpsc::error::TryRecvError::Disconnected) => {
                    return Err(BrokerError::NotCoordinator { leader: None }.into());
                }
            }
        }
        Ok(())
    }

    /// Processes the coordinator's messages until one matches, and returns it.
    async fn receive_until(
        &mut self,
        is_match: impl Fn(&ToMember) -> bool,
    ) -> Result<Option<ToMember>, MemberError> {
        let receive = async {
            while let Some((_, messages)) = &mut self.connection {
                let not_coordinator = || BrokerError::NotCoordinator { leader: None };
                let message = messages.recv().await.ok_or_else(not_coordinator)?;
                self.apply_message(&message)?;
                if is_match(&message) {
                    return Ok(Some(message));
                }
            }
            Ok(None)
        };
        let timed_out = |_| {
            Err(BrokerError::Timeout { what: "a response from the group coordinator".to_owned() }
                .into())
        };
        tokio::time::timeout(RESPONSE_TIMEOUT, receive).await.unwrap_or_else(timed_out)
    }

    fn apply_message(&mut self, message: &ToMember) -> Result<(), MemberError> {
        match message {
            ToMember::Assignment { epoch, partitions } => {
                self.owned.clone_from(partitions);
                self.group_epoch = *epoch;
            }
            ToMember::Removed(RemovalReason::Replaced) => return Err(MemberError::Replaced),
            ToMember::Removed(_) => return Err(MemberError::Unknown),
            ToMember::Committed { .. } | ToMember::Heartbeat { .. } => {}
        }
        Ok(())
    }

    /// Releases revoked partitions that the member no longer owns or was never sent.
    async fn release(&mut self, reported: Option<&BTreeSet<TopicPartition>>) {
        let Some((connection, _)) = &self.connection else { return };
        let is_released = |it: &AssignedPartition| {
            let key = partition_key(it);
            let is_dropped = reported.is_some_and(|reported| !reported.contains(&key));
            it.is_revoking && (is_dropped || !self.last_sent.contains(&key))
        };
        let (released, kept): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.owned).into_iter().partition(is_released);
        self.owned = kept;
        if !released.is_empty() {
            connection.release(released.into_iter().map(|it| it.owned).collect()).await;
        }
    }

    /// Builds the response. The member advances to the group's epoch once it has released all
    /// revoked partitions.
    fn build_response(
        &mut self,
        is_full_request: bool,
        mut is_visible: impl FnMut(&str) -> bool,
    ) -> HeartbeatResponse {
        let epoch = i32::try_from(self.group_epoch).unwrap_or(i32::MAX).max(1);
        let is_reconciled = !self.owned.iter().any(|it| it.is_revoking);
        if is_reconciled || self.epoch == JOIN_EPOCH {
            (self.previous_epoch, self.epoch) = (self.epoch, epoch);
        }
        let kept = self.owned.iter().filter(|it| !it.is_revoking);
        let assignment = kept.filter(|it| is_visible(&it.owned.topic)).map(partition_key).collect();
        let must_send = is_full_request || self.last_sent != assignment;
        self.last_sent.clone_from(&assignment);
        let interval =
            (self.spec.session_timeout / HEARTBEATS_PER_SESSION).min(HEARTBEAT_INTERVAL_MAX);
        HeartbeatResponse {
            epoch: self.epoch,
            interval,
            assignment: must_send.then_some(assignment),
        }
    }

    /// Commits the offsets of owned partitions, and returns the others.
    async fn commit(
        &mut self,
        offsets: Vec<NewOffset>,
    ) -> Result<Vec<(TopicPartition, OffsetRejection)>, MemberError> {
        self.receive_pending()?;
        let mut rejected = Vec::new();
        let mut owned_offsets = Vec::new();
        for new in offsets {
            let is_match = |it: &&AssignedPartition| {
                it.owned.topic == new.topic && it.owned.partition == new.partition
            };
            match self.owned.iter().find(is_match) {
                Some(it) => owned_offsets.push(MemberOffset {
                    owned: it.owned.clone(),
                    offset: new.offset,
                    metadata: new.metadata,
                    leader_epoch: new.leader_epoch,
                    may_rewind: true,
                }),
                None => rejected.push(((new.topic, new.partition), OffsetRejection::NotOwned)),
            }
        }
        let Some((connection, _)) = self.connection.as_ref().filter(|_| !owned_offsets.is_empty())
        else {
            return Ok(rejected);
        };
        self.last_request_id += 1;
        let commit_id = self.last_request_id;
        connection.commit(commit_id, owned_offsets).await;
        let is_match = |message: &ToMember| matches!(message, ToMember::Committed { request_id, .. } if *request_id == commit_id);
        if let Some(ToMember::Committed { outcome, .. }) = self.receive_until(is_match).await? {
            let fenced = |it: OwnedPartition| ((it.topic, it.partition), OffsetRejection::NotOwned);
            rejected.extend(outcome?.into_iter().map(fenced));
        }
        Ok(rejected)
    }
}

impl HeartbeatSessions {
    fn find(&self, key: &SessionKey) -> Option<Arc<tokio::sync::Mutex<Session>>> {
        self.0.lock().get(key).cloned()
    }

    fn insert_session(
        &self,
        key: SessionKey,
        session: Session,
    ) -> Arc<tokio::sync::Mutex<Session>> {
        let session = Arc::new(tokio::sync::Mutex::new(session));
        let mut all = self.0.lock();
        // Drop the sessions of members that disappeared without leaving.
        all.retain(|_, it| it.try_lock().map_or(true, |it| !it.is_closed()));
        all.insert(key, Arc::clone(&session));
        session
    }

    fn remove(&self, key: &SessionKey) -> Option<Arc<tokio::sync::Mutex<Session>>> {
        self.0.lock().remove(key)
    }
}

impl Groups {
    /// Handles a heartbeat, and returns the member's assignment in the topics that `is_visible`
    /// accepts.
    pub(crate) async fn consumer_heartbeat(
        &self,
        request: HeartbeatRequest,
        is_visible: impl FnMut(&str) -> bool,
    ) -> Result<HeartbeatResponse, MemberError> {
        let key = (request.group.clone(), request.member_id.clone());
        if [LEAVE_EPOCH, STATIC_LEAVE_EPOCH].contains(&request.epoch) {
            let Some(session) = self.heartbeat_sessions().remove(&key) else {
                return Err(MemberError::Unknown);
            };
            if let Some((connection, _)) = &session.lock().await.connection {
                match request.epoch {
                    LEAVE_EPOCH => connection.leave().await,
                    _ => connection.disconnected().await,
                }
            }
            return Ok(HeartbeatResponse {
                epoch: request.epoch,
                interval: HEARTBEAT_INTERVAL_MAX,
                assignment: None,
            });
        }
        let session = match request.epoch {
            JOIN_EPOCH => {
                let session = self.new_session(&request);
                self.heartbeat_sessions().insert_session(key.clone(), session)
            }
            _ => self.heartbeat_sessions().find(&key).ok_or(MemberError::Unknown)?,
        };
        let mut session = session.lock().await;
        let outcome = self.handle_heartbeat(&mut session, request, is_visible).await;
        if outcome.is_err() {
            self.heartbeat_sessions().remove(&key);
        }
        outcome
    }

    fn new_session(&self, request: &HeartbeatRequest) -> Session {
        let options = self.options();
        Session {
            group: request.group.clone(),
            spec: JoinSpec {
                member_id: request.member_id.clone(),
                static_id: request.static_id.clone().unwrap_or_default(),
                client_id: request.client_id.clone(),
                topics: BTreeSet::new(),
                session_timeout: options.session_timeout(0),
                // A Kafka client that makes no progress leaves the group on its own.
                progress_timeout: options.progress_timeout(0),
            },
            topics: BTreeSet::new(),
            connection: None,
            owned: Vec::new(),
            group_epoch: 0,
            epoch: JOIN_EPOCH,
            previous_epoch: JOIN_EPOCH,
            last_sent: BTreeSet::new(),
            last_request_id: 0,
        }
    }

    async fn handle_heartbeat(
        &self,
        session: &mut Session,
        request: HeartbeatRequest,
        is_visible: impl FnMut(&str) -> bool,
    ) -> Result<HeartbeatResponse, MemberError> {
        if request.epoch != session.epoch && request.epoch != session.previous_epoch {
            return Err(MemberError::Fenced);
        }
        let is_full_request = request.topics.is_some();
        if let Some(topics) = request.topics {
            session.topics = topics;
        }
        session.receive_pending()?;
        session.sync_subscription(self).await?;
        if let Some((connection, _)) = &session.connection {
            let (sequence, has_progressed) = (0, true);
            let (extend, reports) = (Duration::ZERO, Vec::new());
            connection.heartbeat(Heartbeat { sequence, has_progressed, extend, reports }).await;
        }
        session.release(request.owned.as_ref()).await;
        Ok(session.build_response(is_full_request, is_visible))
    }

    /// Commits offsets for a KIP-848 member. Returns `None` if there is no such member.
    pub(crate) async fn commit_consumer(
        &self,
        group: &str,
        member_id: &str,
        offsets: &[NewOffset],
    ) -> Option<Result<Vec<(TopicPartition, OffsetRejection)>, MemberError>> {
        let session = self.heartbeat_sessions().find(&(group.to_owned(), member_id.to_owned()))?;
        let stored = session.lock().await.commit(offsets.to_vec()).await;
        Some(stored)
    }
}
