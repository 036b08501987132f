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

use super::commands::{Assigned, Heartbeat, MemberOffset, NotStored, ToMember};
use super::coordinator::{Groups, MemberLine};
use super::engine::{Gone, JoinSpec, Owned, Place};
use super::offsets::NewOffset;
use crate::error::BrokerError;

/// Special member epochs: join, leave, and leave temporarily as a static member.
const COMES: i32 = 0;
const GOES: i32 = -1;
const PAUSES: i32 = -2;
/// Timeout for a new member's first assignment, and for a commit.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Number of heartbeats per session timeout.
const CALLS_PER_SESSION: u32 = 5;
/// Maximum heartbeat interval, which bounds how late a member learns of a new assignment.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// A member's heartbeat. A `None` field is unchanged since its previous one.
#[derive(Debug)]
pub(crate) struct Poll {
    pub(crate) group: String,
    pub(crate) member_id: String,
    /// The last member epoch that it received, or one of the three special epochs.
    pub(crate) epoch: i32,
    pub(crate) static_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) topics: Option<BTreeSet<String>>,
    /// The partitions that it owns, by topic id.
    pub(crate) has: Option<BTreeSet<Place>>,
}

/// The response to a heartbeat.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Told {
    pub(crate) epoch: i32,
    /// The heartbeat interval.
    pub(crate) pause: Duration,
    /// The member's assignment, by topic id; `None` if unchanged.
    pub(crate) has: Option<BTreeSet<Place>>,
}

/// Why a heartbeat or commit failed.
#[derive(Debug)]
pub(crate) enum Unpolled {
    /// The member is unknown, and must rejoin.
    Unknown,
    /// Another process has its static id.
    Replaced,
    /// The member's epoch is stale, so it must rejoin.
    Fenced,
    Refused(BrokerError),
}

impl From<BrokerError> for Unpolled {
    fn from(error: BrokerError) -> Self {
        Self::Refused(error)
    }
}

/// A group name and member id.
type Name = (String, String);

/// The sessions of the KIP-848 members that this node coordinates.
#[derive(Debug, Default)]
pub(super) struct Polled(Mutex<HashMap<Name, Arc<tokio::sync::Mutex<Session>>>>);

/// The state of one KIP-848 member.
#[derive(Debug)]
struct Session {
    group: String,
    spec: JoinSpec,
    /// The full subscription. The engine sees only the topics that exist.
    topics: BTreeSet<String>,
    /// The connection to the coordinator; `None` until one of the topics exists.
    line: Option<(MemberLine, mpsc::Receiver<ToMember>)>,
    owned: Vec<Assigned>,
    group_epoch: u64,
    /// The last member epoch sent. The previous one stays valid, because the response may have been
    /// lost.
    epoch: i32,
    epoch_before: i32,
    told: BTreeSet<Place>,
    commits: u64,
}

/// Returns a partition's topic id and number.
fn place(assigned: &Assigned) -> Place {
    (assigned.topic_id.clone(), assigned.owned.partition)
}

impl Session {
    /// Whether the coordinator has closed the connection.
    fn is_over(&self) -> bool {
        self.line.as_ref().is_some_and(|(_, told)| told.is_closed())
    }

    /// Joins or rejoins if the set of existing subscribed topics has changed.
    async fn follow_topics(&mut self, groups: &Groups) -> Result<(), Unpolled> {
        let exist = groups.existing(&self.topics)?;
        if exist.is_empty() || (self.line.is_some() && exist == self.spec.topics) {
            return Ok(());
        }
        self.spec.topics = exist;
        let returns = self.line.is_some();
        self.line = Some(groups.join(&self.group, self.spec.clone(), returns).await?);
        // Every join is followed by an assignment.
        self.hear_until(|message| matches!(message, ToMember::Assignment { .. })).await.map(drop)
    }

    /// Processes the coordinator's pending messages.
    fn hear(&mut self) -> Result<(), Unpolled> {
        while let Some((_, told)) = &mut self.line {
            match told.try_recv() {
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
    async fn hear_until(
        &mut self,
        is_it: impl Fn(&ToMember) -> bool,
    ) -> Result<Option<ToMember>, Unpolled> {
        let hear = async {
            while let Some((_, told)) = &mut self.line {
                let none = || BrokerError::NotCoordinator { leader: None };
                let message = told.recv().await.ok_or_else(none)?;
                self.take(&message)?;
                if is_it(&message) {
                    return Ok(Some(message));
                }
            }
            Ok(None)
        };
        let late = |_| {
            Err(BrokerError::Timeout { what: "a response from the group coordinator".to_owned() }
                .into())
        };
        tokio::time::timeout(ANSWER_MAX, hear).await.unwrap_or_else(late)
    }

    fn take(&mut self, message: &ToMember) -> Result<(), Unpolled> {
        match message {
            ToMember::Assignment { epoch, partitions } => {
                self.owned.clone_from(partitions);
                self.group_epoch = *epoch;
            }
            ToMember::Gone(Gone::Replaced) => return Err(Unpolled::Replaced),
            ToMember::Gone(_) => return Err(Unpolled::Unknown),
            ToMember::Committed { .. } | ToMember::Heartbeat { .. } => {}
        }
        Ok(())
    }

    /// Releases revoked partitions that the member no longer owns or was never sent.
    async fn release(&mut self, has: Option<&BTreeSet<Place>>) {
        let Some((line, _)) = &self.line else { return };
        let is_given_up = |it: &Assigned| {
            let place = place(it);
            let is_left = has.is_some_and(|has| !has.contains(&place));
            it.is_wanted_back && (is_left || !self.told.contains(&place))
        };
        let (given_up, kept): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.owned).into_iter().partition(is_given_up);
        self.owned = kept;
        if !given_up.is_empty() {
            line.release(given_up.into_iter().map(|it| it.owned).collect()).await;
        }
    }

    /// Builds the response. The member advances to the group's epoch once it has released all
    /// revoked partitions.
    fn answer(&mut self, is_anew: bool, mut is_visible: impl FnMut(&str) -> bool) -> Told {
        let epoch = i32::try_from(self.group_epoch).unwrap_or(i32::MAX).max(1);
        let is_settled = !self.owned.iter().any(|it| it.is_wanted_back);
        if is_settled || self.epoch == COMES {
            (self.epoch_before, self.epoch) = (self.epoch, epoch);
        }
        let kept = self.owned.iter().filter(|it| !it.is_wanted_back);
        let has = kept.filter(|it| is_visible(&it.owned.topic)).map(place).collect();
        let is_news = is_anew || self.told != has;
        self.told.clone_from(&has);
        let pause = (self.spec.session_timeout / CALLS_PER_SESSION).min(PAUSE_MAX);
        Told { epoch: self.epoch, pause, has: is_news.then_some(has) }
    }

    /// Commits the offsets of owned partitions, and returns the others.
    async fn commit(
        &mut self,
        offsets: Vec<NewOffset>,
    ) -> Result<Vec<(Place, NotStored)>, Unpolled> {
        self.hear()?;
        let mut not_stored = Vec::new();
        let mut own = Vec::new();
        for new in offsets {
            let is_it =
                |it: &&Assigned| it.owned.topic == new.topic && it.owned.partition == new.partition;
            match self.owned.iter().find(is_it) {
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
        let Some((line, _)) = self.line.as_ref().filter(|_| !own.is_empty()) else {
            return Ok(not_stored);
        };
        self.commits += 1;
        let number = self.commits;
        line.commit(number, own).await;
        let is_it = |message: &ToMember| matches!(message, ToMember::Committed { request_id, .. } if *request_id == number);
        if let Some(ToMember::Committed { outcome, .. }) = self.hear_until(is_it).await? {
            let fenced = |it: Owned| ((it.topic, it.partition), NotStored::NotOwned);
            not_stored.extend(outcome?.into_iter().map(fenced));
        }
        Ok(not_stored)
    }
}

impl Polled {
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
        said: Poll,
        is_visible: impl FnMut(&str) -> bool,
    ) -> Result<Told, Unpolled> {
        let name = (said.group.clone(), said.member_id.clone());
        if [GOES, PAUSES].contains(&said.epoch) {
            let Some(session) = self.polled().remove(&name) else { return Err(Unpolled::Unknown) };
            if let Some((line, _)) = &session.lock().await.line {
                match said.epoch {
                    GOES => line.leave().await,
                    _ => line.disconnected().await,
                }
            }
            return Ok(Told { epoch: said.epoch, pause: PAUSE_MAX, has: None });
        }
        let session = match said.epoch {
            COMES => {
                let session = self.new_session(&said);
                self.polled().put(name.clone(), session)
            }
            _ => self.polled().find(&name).ok_or(Unpolled::Unknown)?,
        };
        let mut session = session.lock().await;
        let outcome = self.hear_member(&mut session, said, is_visible).await;
        if outcome.is_err() {
            self.polled().remove(&name);
        }
        outcome
    }

    fn new_session(&self, said: &Poll) -> Session {
        let options = self.options();
        Session {
            group: said.group.clone(),
            spec: JoinSpec {
                member_id: said.member_id.clone(),
                static_id: said.static_id.clone().unwrap_or_default(),
                client_id: said.client_id.clone(),
                topics: BTreeSet::new(),
                session_timeout: options.session_timeout(0),
                // A Kafka client that makes no progress leaves the group on its own.
                progress_timeout: options.progress_timeout(0),
            },
            topics: BTreeSet::new(),
            line: None,
            owned: Vec::new(),
            group_epoch: 0,
            epoch: COMES,
            epoch_before: COMES,
            told: BTreeSet::new(),
            commits: 0,
        }
    }

    async fn hear_member(
        &self,
        session: &mut Session,
        said: Poll,
        is_visible: impl FnMut(&str) -> bool,
    ) -> Result<Told, Unpolled> {
        if said.epoch != session.epoch && said.epoch != session.epoch_before {
            return Err(Unpolled::Fenced);
        }
        let is_anew = said.topics.is_some();
        if let Some(topics) = said.topics {
            session.topics = topics;
        }
        session.hear()?;
        session.follow_topics(self).await?;
        if let Some((line, _)) = &session.line {
            let (sequence, has_progressed) = (0, true);
            let (extend, reports) = (Duration::ZERO, Vec::new());
            line.heartbeat(Heartbeat { sequence, has_progressed, extend, reports }).await;
        }
        session.release(said.has.as_ref()).await;
        Ok(session.answer(is_anew, is_visible))
    }

    /// Commits offsets for a KIP-848 member. Returns `None` if there is no such member.
    pub(crate) async fn commit_polled(
        &self,
        group: &str,
        member_id: &str,
        offsets: &[NewOffset],
    ) -> Option<Result<Vec<(Place, NotStored)>, Unpolled>> {
        let session = self.polled().find(&(group.to_owned(), member_id.to_owned()))?;
        let stored = session.lock().await.commit(offsets.to_vec()).await;
        Some(stored)
    }
}
