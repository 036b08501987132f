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

use super::commands::{AssignedPartition, Heartbeat, MemberOffset, NotStored, ToMember};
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
    Refused(BrokerError),
}

impl From<BrokerError> for MemberError {
    fn from(error: BrokerError) -> Self {
        Self::Refused(error)
    }
}

/// A group name and member id.
type Name = (String, String);

/// The sessions of the KIP-848 members that this node coordinates.
#[derive(Debug, Default)]
pub(super) struct HeartbeatSessions(Mutex<HashMap<Name, Arc<tokio::sync::Mutex<Session>>>>);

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
    epoch_before: i32,
    last_sent: BTreeSet<TopicPartition>,
    commits: u64,
}

/// Returns a partition's topic id and number.
fn partition_key(assigned: &AssignedPartition) -> TopicPartition {
    (assigned.topic_id.clone(), assigned.owned.partition)
}

impl Session {
    /// Whether the coordinator has closed the connection.
    fn is_over(&self) -> bool {
        self.connection.as_ref().is_some_and(|(_, messages)| messages.is_closed())
    }

    /// Joins or rejoins if the set of existing subscribed topics has changed.
    async fn follow_topics(&mut self, groups: &Groups) -> Result<(), MemberError> {
        let exist = groups.existing(&self.topics)?;
        if exist.is_empty() || (self.connection.is_some() && exist == self.spec.topics) {
            return Ok(());
        }
        self.spec.topics = exist;
        let returns = self.connection.is_some();
        self.connection = Some(groups.join(&self.group, self.spec.clone(), returns).await?);
        // Every join is followed by an assignment.
        self.receive_until(|message| matches!(message, ToMember::Assignment { .. })).await.map(drop)
    }

    /// Processes the coordinator's pending messages.
    fn receive_pending(&mut self) -> Result<(), MemberError> {
        while let Some((_, messages)) = &mut self.connection {
            match messages.try_recv() {
                Ok(message) => self.take(&message)?,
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
        let receive_pending = async {
            while let Some((_, messages)) = &mut self.connection {
                let none = || BrokerError::NotCoordinator { leader: None };
                let message = messages.recv().await.ok_or_else(none)?;
                self.take(&message)?;
                if is_match(&message) {
                    return Ok(Some(message));
                }
            }
            Ok(None)
        };
        let late = |_| {
            Err(BrokerError::Timeout { what: "a response from the group coordinator".to_owned() }
                .into())
        };
        tokio::time::timeout(RESPONSE_TIMEOUT, receive_pending).await.unwrap_or_else(late)
    }

    fn take(&mut self, message: &ToMember) -> Result<(), MemberError> {
        match message {
            ToMember::Assignment { epoch, partitions } => {
                self.owned.clone_from(partitions);
                self.group_epoch = *epoch;
            }
            ToMember::Gone(RemovalReason::Replaced) => return Err(MemberError::Replaced),
            ToMember::Gone(_) => return Err(MemberError::Unknown),
            ToMember::Committed { .. } | ToMember::Heartbeat { .. } => {}
        }
        Ok(())
    }

    /// Releases revoked partitions that the member no longer owns or was never sent.
    async fn release(&mut self, has: Option<&BTreeSet<TopicPartition>>) {
        let Some((connection, _)) = &self.connection else { return };
        let is_released = |it: &AssignedPartition| {
            let key = partition_key(it);
            let is_dropped = has.is_some_and(|has| !has.contains(&key));
            it.is_wanted_back && (is_dropped || !self.last_sent.contains(&key))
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
        let is_settled = !self.owned.iter().any(|it| it.is_wanted_back);
        if is_settled || self.epoch == JOIN_EPOCH {
            (self.epoch_before, self.epoch) = (self.epoch, epoch);
        }
        let kept = self.owned.iter().filter(|it| !it.is_wanted_back);
        let has = kept.filter(|it| is_visible(&it.owned.topic)).map(partition_key).collect();
        let must_send = is_full_request || self.last_sent != has;
        self.last_sent.clone_from(&has);
        let pause =
            (self.spec.session_timeout / HEARTBEATS_PER_SESSION).min(HEARTBEAT_INTERVAL_MAX);
        HeartbeatResponse {
            epoch: self.epoch,
            interval: pause,
            assignment: must_send.then_some(has),
        }
    }

    /// Commits the offsets of owned partitions, and returns the others.
    async fn commit(
        &mut self,
        offsets: Vec<NewOffset>,
    ) -> Result<Vec<(TopicPartition, NotStored)>, MemberError> {
        self.receive_pending()?;
        let mut not_stored = Vec::new();
        let mut own = Vec::new();
        for new in offsets {
            let is_match = |it: &&AssignedPartition| {
                it.owned.topic == new.topic && it.owned.partition == new.partition
            };
            match self.owned.iter().find(is_match) {
                Some(it) => own.push(MemberOffset {
                    owned: it.owned.clone(),
                    offset: new.offset,
                    metadata: new.metadata,
                    leader_epoch: new.leader_epoch,
                    may_rewind: true,
                }),
                None => not_stored.push(((new.topic, new.partition), NotStored::NotOwned)),
            }
        }
        let Some((connection, _)) = self.connection.as_ref().filter(|_| !own.is_empty()) else {
            return Ok(not_stored);
        };
        self.commits += 1;
        let number = self.commits;
        connection.commit(number, own).await;
        let is_match = |message: &ToMember| matches!(message, ToMember::Committed { request_id, .. } if *request_id == number);
        if let Some(ToMember::Committed { outcome, .. }) = self.receive_until(is_match).await? {
            let fenced = |it: OwnedPartition| ((it.topic, it.partition), NotStored::NotOwned);
            not_stored.extend(outcome?.into_iter().map(fenced));
        }
        Ok(not_stored)
    }
}

impl HeartbeatSessions {
    fn find(&self, name: &Name) -> Option<Arc<tokio::sync::Mutex<Session>>> {
        self.0.lock().get(name).cloned()
    }

    fn put(&self, name: Name, session: Session) -> Arc<tokio::sync::Mutex<Session>> {
        let session = Arc::new(tokio::sync::Mutex::new(session));
        let mut all = self.0.lock();
        // Drop the sessions of members that disappeared without leaving.
        all.retain(|_, it| it.try_lock().map_or(true, |it| !it.is_over()));
        all.insert(name, Arc::clone(&session));
        session
    }

    fn remove(&self, name: &Name) -> Option<Arc<tokio::sync::Mutex<Session>>> {
        self.0.lock().remove(name)
    }
}

impl Groups {
    /// Handles a heartbeat, and returns the member's assignment in the topics that `is_visible`
    /// accepts.
    pub(crate) async fn poll(
        &self,
        request: HeartbeatRequest,
        is_visible: impl FnMut(&str) -> bool,
    ) -> Result<HeartbeatResponse, MemberError> {
        let name = (request.group.clone(), request.member_id.clone());
        if [LEAVE_EPOCH, STATIC_LEAVE_EPOCH].contains(&request.epoch) {
            let Some(session) = self.polled().remove(&name) else {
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
                self.polled().put(name.clone(), session)
            }
            _ => self.polled().find(&name).ok_or(MemberError::Unknown)?,
        };
        let mut session = session.lock().await;
        let outcome = self.handle_heartbeat(&mut session, request, is_visible).await;
        if outcome.is_err() {
            self.polled().remove(&name);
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
            epoch_before: JOIN_EPOCH,
            last_sent: BTreeSet::new(),
            commits: 0,
        }
    }

    async fn handle_heartbeat(
        &self,
        session: &mut Session,
        request: HeartbeatRequest,
        is_visible: impl FnMut(&str) -> bool,
    ) -> Result<HeartbeatResponse, MemberError> {
        if request.epoch != session.epoch && request.epoch != session.epoch_before {
            return Err(MemberError::Fenced);
        }
        let is_full_request = request.topics.is_some();
        if let Some(topics) = request.topics {
            session.topics = topics;
        }
        session.receive_pending()?;
        session.follow_topics(self).await?;
        if let Some((connection, _)) = &session.connection {
            let (sequence, has_progressed) = (0, true);
            let (extend, reports) = (Duration::ZERO, Vec::new());
            connection.heartbeat(Heartbeat { sequence, has_progressed, extend, reports }).await;
        }
        session.release(request.owned.as_ref()).await;
        Ok(session.build_response(is_full_request, is_visible))
    }

    /// Commits offsets for a KIP-848 member. Returns `None` if there is no such member.
    pub(crate) async fn commit_polled(
        &self,
        group: &str,
        member_id: &str,
        offsets: &[NewOffset],
    ) -> Option<Result<Vec<(TopicPartition, NotStored)>, MemberError>> {
        let session = self.polled().find(&(group.to_owned(), member_id.to_owned()))?;
        let stored = session.lock().await.commit(offsets.to_vec()).await;
        Some(stored)
    }
}
