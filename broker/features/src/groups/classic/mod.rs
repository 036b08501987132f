//! The state machine of Kafka's classic group protocol, in which the group leader, a client,
//! assigns partitions. Subscriptions and assignments are passed through.
//!
//! It uses no clock, randomness or I/O: time is an argument, and each response is returned with the
//! caller's waiter token `W`. [`stored`] lets a new coordinator continue the current generation, and
//! [`managed`] lets classic members share a group with members of other protocols.

pub mod consumer;
mod managed;
mod messages;
mod stored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use litemap::LiteMap;

pub(crate) use self::messages::MemberIdentity;
pub use self::messages::{
    ClassicDescription, ClassicError, ClassicMember, JoinRequest, JoinResponse, Phase, Reply,
    SyncResponse,
};

#[derive(Debug)]
pub(super) struct Member<W> {
    request: JoinRequest,
    assignment: Bytes,
    session_deadline: Duration,
    /// Whether it has sent `SyncGroup` in this generation.
    has_synced: bool,
    pending_join: Option<W>,
    pending_sync: Option<W>,
    /// In a managed group, the deadline for fetching a changed assignment.
    rejoin_deadline: Option<Duration>,
}

impl<W> Member<W> {
    fn new(now: Duration, request: JoinRequest) -> Self {
        Self {
            session_deadline: now + request.session_timeout,
            request,
            assignment: Bytes::new(),
            has_synced: false,
            pending_join: None,
            pending_sync: None,
            rejoin_deadline: None,
        }
    }

    /// Returns the name and metadata of the group's `selected` protocol, or of the member's first
    /// choice if it does not support that one.
    fn protocol(&self, selected: &str) -> (String, Bytes) {
        let protocols = &self.request.protocols;
        let found = protocols.iter().find(|(name, _)| name == selected).or(protocols.first());
        found.cloned().unwrap_or_default()
    }

    fn metadata(&self, selected: &str) -> Bytes {
        self.protocol(selected).1
    }

    /// Returns when the member expires; `None` while it has a pending request.
    fn deadline(&self) -> Option<Duration> {
        let is_waiting = self.pending_join.is_some() || self.pending_sync.is_some();
        (!is_waiting)
            .then(|| self.session_deadline.min(self.rejoin_deadline.unwrap_or(Duration::MAX)))
    }

    /// Fails the member's pending requests.
    fn fail_pending(&mut self, error: &ClassicError, replies: &mut Vec<(W, Reply)>) {
        let waiters = self.pending_join.take().into_iter().chain(self.pending_sync.take());
        replies.extend(waiters.map(|waiter| (waiter, Reply::Error(error.clone()))));
    }

    /// Responds to the member's pending `SyncGroup` request, if it has one.
    fn complete_sync(&mut self, now: Duration, selected: &str, replies: &mut Vec<(W, Reply)>) {
        let Some(waiter) = self.pending_sync.take() else { return };
        self.session_deadline = now + self.request.session_timeout;
        let synced = SyncResponse {
            protocol_type: self.request.protocol_type.clone(),
            protocol: self.protocol(selected).0,
            assignment: self.assignment.clone(),
        };
        replies.push((waiter, Reply::Synced(synced)));
    }
}

/// A classic group. `W` identifies a pending request.
#[derive(Debug)]
pub(crate) struct ClassicGroup<W> {
    phase: Phase,
    generation: i32,
    protocol_type: String,
    protocol: String,
    leader_id: String,
    members: LiteMap<String, Member<W>>,
    /// Ids issued to members that have not rejoined with them yet, and their deadlines.
    pending_ids: HashMap<String, Duration>,
    /// The deadline of the current phase.
    phase_deadline: Duration,
    /// The latest time to which the initial rebalance may be delayed for more members.
    initial_delay_limit: Option<Duration>,
    /// Whether the coordinator assigns the partitions; see [`managed`].
    is_managed: bool,
    /// Whether the stored form is out of date.
    must_store: bool,
    replies: Vec<(W, Reply)>,
}

impl<W> Default for ClassicGroup<W> {
    fn default() -> Self {
        Self {
            phase: Phase::Empty,
            generation: 0,
            protocol_type: String::new(),
            protocol: String::new(),
            leader_id: String::new(),
            members: LiteMap::new(),
            pending_ids: HashMap::new(),
            phase_deadline: Duration::ZERO,
            initial_delay_limit: None,
            is_managed: false,
            must_store: false,
            replies: Vec::new(),
        }
    }
}

impl<W> ClassicGroup<W> {
    /// Whether the group has no members, not even pending ones.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty() && self.pending_ids.is_empty()
    }

    /// Whether a member subscribes to `topic`, or has a subscription that cannot be decoded.
    pub(crate) fn may_be_subscribed_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| {
            let subscribed = consumer::decode_topics(&member.metadata(&self.protocol));
            subscribed.is_none_or(|topics| topics.iter().any(|it| it == topic))
        })
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the protocol type of the current or last members; empty if there never were any.
    pub(crate) fn protocol_type(&self) -> &str {
        &self.protocol_type
    }

    pub(crate) fn contains(&self, member_id: &str) -> bool {
        self.members.contains_key(member_id)
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    /// Takes the responses produced since the last call.
    pub(crate) fn take_replies(&mut self) -> Vec<(W, Reply)> {
        std::mem::take(&mut self.replies)
    }

    pub(crate) fn describe(&self) -> ClassicDescription {
        let member = |(id, member): (&String, &Member<W>)| ClassicMember {
            member_id: id.clone(),
            instance_id: member.request.instance_id.clone(),
            client_id: member.request.client_id.clone(),
            client_host: member.request.client_host.clone(),
            metadata: member.metadata(&self.protocol),
            assignment: member.assignment.clone(),
        };
        ClassicDescription {
            phase: self.phase,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            members: self.members.iter().map(member).collect(),
        }
    }

    /// Handles `JoinGroup`. `initial_delay` delays the first rebalance of an empty group. Returns
    /// false if the group is full.
    pub(crate) fn join(
        &mut self,
        now: Duration,
        request: JoinRequest,
        initial_delay: Duration,
        members_max: usize,
        waiter: W,
    ) -> bool {
        match self.admit(now, &request, members_max) {
            Err(error) => {
                let has_capacity = error != ClassicError::GroupFull;
                self.replies.push((waiter, Reply::Error(error)));
                return has_capacity;
            }
            Ok(admission) if self.is_managed => self.join_managed(now, admission, request, waiter),
            Ok(Admission::Replaces(old)) => self.replace(now, &old, request, waiter),
            Ok(Admission::New(id)) => self.add(now, id, request, initial_delay, waiter),
            Ok(Admission::Rejoin(id)) => self.rejoin(now, &id, request, waiter),
        }
        true
    }

    fn admit(
        &mut self,
        now: Duration,
        request: &JoinRequest,
        members_max: usize,
    ) -> Result<Admission, ClassicError> {
        let is_complete = !request.protocol_type.is_empty() && !request.protocols.is_empty();
        let known = request.instance_id.as_ref().and_then(|it| self.member_id_of_instance(it));
        // A replacement need not share a protocol with the member that it replaces.
        let excluded_id = known.as_deref().unwrap_or(&request.member_id);
        if !is_complete || !self.has_common_protocol(request, excluded_id) {
            return Err(ClassicError::InconsistentProtocol);
        }
        let id = &request.member_id;
        match (&request.instance_id, known) {
            (Some(_), Some(holder)) if id.is_empty() => return Ok(Admission::Replaces(holder)),
            (Some(_), Some(holder)) if holder != *id => return Err(ClassicError::FencedInstance),
            _ => {}
        }
        if self.members.contains_key(id) {
            return Ok(Admission::Rejoin(id.clone()));
        }
        if !id.is_empty() && self.pending_ids.remove(id).is_none() {
            return Err(ClassicError::UnknownMember);
        }
        if self.members.len() + self.pending_ids.len() >= members_max {
            return Err(ClassicError::GroupFull);
        }
        if !id.is_empty() {
            return Ok(Admission::New(id.clone()));
        }
        if request.requires_known_member_id && request.instance_id.is_none() {
            self.pending_ids.insert(request.generated_id.clone(), now + request.session_timeout);
            return Err(ClassicError::MemberIdRequired(request.generated_id.clone()));
        }
        Ok(Admission::New(request.generated_id.clone()))
    }

    /// Returns the id of the member with this static id.
    fn member_id_of_instance(&self, instance_id: &str) -> Option<String> {
        let holds = |member: &Member<W>| member.request.instance_id.as_deref() == Some(instance_id);
        self.members.iter().find(|(_, member)| holds(member)).map(|(id, _)| id.clone())
    }

    /// Whether `request` shares a protocol with all members other than `excluded_id`.
    fn has_common_protocol(&self, request: &JoinRequest, excluded_id: &str) -> bool {
        let others = || self.members.iter().filter(|(id, _)| *id != excluded_id);
        let supports = |member: &Member<W>, name: &str| {
            member.request.protocols.iter().any(|(known, _)| known == name)
        };
        let is_common = |name: &str| others().all(|(_, member)| supports(member, name));
        others().next().is_none()
            || (self.protocol_type == request.protocol_type
                && request.protocols.iter().any(|(name, _)| is_common(name)))
    }

    fn add(
        &mut self,
        now: Duration,
        id: String,
        request: JoinRequest,
        initial_delay: Duration,
        waiter: W,
    ) {
        let was_empty = self.members.is_empty();
        let timeout = request.rebalance_timeout;
        self.protocol_type.clone_from(&request.protocol_type);
        self.members.insert(id, Member { pending_join: Some(waiter), ..Member::new(now, request) });
        if was_empty && self.phase == Phase::Empty {
            self.phase = Phase::Preparing;
            self.phase_deadline = now + initial_delay;
            self.initial_delay_limit = Some(now + timeout.max(initial_delay));
        } else if let Some(latest) = self.initial_delay_limit {
            // Extend the initial delay, so that members that start together cause only one
            // rebalance.
            self.phase_deadline = (now + initial_delay).min(latest);
        } else {
            self.rebalance(now);
        }
        self.try_complete_join(now);
    }

    /// Replaces a static member with its new process, under a new member id.
    fn replace(&mut self, now: Duration, old: &str, request: JoinRequest, waiter: W) {
        let Some(mut member) = self.members.remove(old) else { return };
        member.fail_pending(&ClassicError::FencedInstance, &mut self.replies);
        self.must_store = true;
        let id = request.generated_id.clone();
        let previous = member.metadata(&self.protocol);
        let may_skip = request.may_skip_assignment;
        member.session_deadline = now + request.session_timeout;
        member.request = request;
        // Compare only topics: other metadata, such as owned partitions, always changes after a
        // restart.
        let topics = |metadata: &Bytes| match self.protocol_type == consumer::CONSUMER {
            true => consumer::decode_topics(metadata).map(|it| it.into_iter().collect()),
            false => None::<BTreeSet<String>>,
        };
        let has_same_topics = topics(&previous) == topics(&member.metadata(&self.protocol));
        self.members.insert(id.clone(), member);
        let is_unchanged = self.phase == Phase::Stable
            && has_same_topics
            && self.select_protocol() == self.protocol;
        let was_leader = self.leader_id == old;
        if was_leader {
            self.leader_id.clone_from(&id);
        }
        if !is_unchanged {
            if let Some(member) = self.members.get_mut(&id) {
                member.pending_join = Some(waiter);
            }
            self.rebalance(now);
            return self.try_complete_join(now);
        }
        // The member keeps its assignment, without a rebalance. A leader that cannot skip
        // assignment is sent the old leader id, so that it acts as a follower.
        let mut joined = self.join_response(&id);
        joined.skips_assignment = was_leader && may_skip;
        if was_leader && !may_skip {
            old.clone_into(&mut joined.leader_id);
            joined.members.clear();
        }
        self.replies.push((waiter, Reply::Joined(joined)));
    }

    fn rejoin(&mut self, now: Duration, id: &str, request: JoinRequest, waiter: W) {
        let Some(member) = self.members.get_mut(id) else { return };
        member.session_deadline = now + request.session_timeout;
        let is_unchanged = member.request.protocols == request.protocols;
        let is_stable_leader = self.phase == Phase::Stable && self.leader_id == id;
        member.request = request;
        if is_unchanged
            && !is_stable_leader
            && matches!(self.phase, Phase::Completing | Phase::Stable)
        {
            // A retry after a lost response.
            let joined = self.join_response(id);
            return self.replies.push((waiter, Reply::Joined(joined)));
        }
        if let Some(previous) = member.pending_join.replace(waiter) {
            self.replies.push((previous, Reply::Error(ClassicError::RebalanceInProgress)));
        }
        self.rebalance(now);
        self.try_complete_join(now);
    }

    /// Starts a rebalance, unless one is already being prepared.
    fn rebalance(&mut self, now: Duration) {
        if self.phase == Phase::Preparing {
            return;
        }
        for (_, member) in &mut self.members {
            if let Some(waiter) = member.pending_sync.take() {
                self.replies.push((waiter, Reply::Error(ClassicError::RebalanceInProgress)));
            }
        }
        let timeout = self.members.values().map(|member| member.request.rebalance_timeout).max();
        self.phase = Phase::Preparing;
        self.phase_deadline = now + timeout.unwrap_or_default();
        self.initial_delay_limit = None;
        self.must_store = true;
    }

    /// Ends the join phase if every member has joined.
    fn try_complete_join(&mut self, now: Duration) {
        let all_have_joined = self.members.values().all(|member| member.pending_join.is_some());
        if self.phase == Phase::Preparing
            && self.initial_delay_limit.is_none()
            && self.pending_ids.is_empty()
            && all_have_joined
        {
            self.begin_generation(now);
        }
    }

    fn begin_generation(&mut self, now: Duration) {
        // Increment even for an empty generation, so that no member can return to an old one.
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.must_store = true;
        self.initial_delay_limit = None;
        let has_joined = |member: &Member<W>| member.pending_join.is_some();
        self.members.retain(|_, member| has_joined(member) || member.request.instance_id.is_some());
        if !self.members.get(&self.leader_id).is_some_and(has_joined) {
            let next = self.members.iter().find(|(_, member)| has_joined(member));
            self.leader_id = next.map(|(id, _)| id.clone()).unwrap_or_default();
        }
        if self.leader_id.is_empty() {
            // Only static members are left, and none has rejoined.
            self.phase = if self.members.is_empty() { Phase::Empty } else { Phase::Preparing };
            let timeout =
                self.members.values().map(|member| member.request.rebalance_timeout).max();
            self.phase_deadline = now + timeout.unwrap_or_default();
            return;
        }
        self.phase = Phase::Completing;
        self.protocol = self.select_protocol();
        let mut timeout = Duration::ZERO;
        for (_, member) in &mut self.members {
            member.assignment = Bytes::new();
            member.has_synced = false;
            member.session_deadline = now + member.request.session_timeout;
            timeout = timeout.max(member.request.rebalance_timeout);
        }
        self.phase_deadline = now + timeout;
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in ids {
            let joined = self.join_response(&id);
            let waiter = self.members.get_mut(&id).and_then(|member| member.pending_join.take());
            self.replies.extend(waiter.map(|waiter| (waiter, Reply::Joined(joined))));
        }
    }

    /// Selects the protocol with the most votes among those that all members support.
    fn select_protocol(&self) -> String {
        let supports = |member: &Member<W>, name: &str| {
            member.request.protocols.iter().any(|(known, _)| known == name)
        };
        let is_common = |name: &str| self.members.values().all(|member| supports(member, name));
        let mut votes: LiteMap<&str, usize> = LiteMap::new();
        for member in self.members.values() {
            let mut names = member.request.protocols.iter().map(|(name, _)| name.as_str());
            if let Some(name) = names.find(|name| is_common(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let best = votes.into_iter().max_by_key(|(_, votes)| *votes);
        best.map(|(name, _)| name.to_owned()).unwrap_or_default()
    }

    /// Returns the name of the protocol that a member uses.
    fn protocol_of(&self, id: &str) -> String {
        self.members.get(id).map(|member| member.protocol(&self.protocol).0).unwrap_or_default()
    }

    fn join_response(&self, id: &str) -> JoinResponse {
        let member = |(id, member): (&String, &Member<W>)| {
            (id.clone(), member.request.instance_id.clone(), member.metadata(&self.protocol))
        };
        let is_leader = self.leader_id == id;
        JoinResponse {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol_of(id),
            leader_id: self.leader_id.clone(),
            member_id: id.to_owned(),
            members: if is_leader { self.members.iter().map(member).collect() } else { Vec::new() },
            skips_assignment: false,
        }
    }

    /// Checks the sender's membership and, if given, its generation.
    fn check_member(
        &self,
        sender: MemberIdentity<'_>,
        generation: Option<i32>,
    ) -> Result<(), ClassicError> {
        if let Some(instance) = sender.instance_id {
            match self.member_id_of_instance(instance) {
                None => return Err(ClassicError::UnknownMember),
                Some(holder) if holder != sender.member_id => {
                    return Err(ClassicError::FencedInstance);
                }
                Some(_) => {}
            }
        }
        if !self.members.contains_key(sender.member_id) {
            return Err(ClassicError::UnknownMember);
        }
        match generation {
            Some(generation) if generation != self.generation => {
                Err(ClassicError::IllegalGeneration)
            }
            _ => Ok(()),
        }
    }

    /// Handles `SyncGroup`. The leader's request carries every member's assignment.
    pub(crate) fn sync(
        &mut self,
        now: Duration,
        sender: MemberIdentity<'_>,
        generation: i32,
        protocol: Option<(&str, &str)>,
        assignments: Vec<(String, Bytes)>,
        waiter: W,
    ) {
        let is_mismatch = |(kind, name): (&str, &str)| {
            (!kind.is_empty() && kind != self.protocol_type)
                || (!name.is_empty() && name != self.protocol_of(sender.member_id))
        };
        let error = match self.check_member(sender, Some(generation)) {
            Err(error) => Some(error),
            Ok(()) if protocol.is_some_and(is_mismatch) => Some(ClassicError::InconsistentProtocol),
            Ok(()) if self.phase == Phase::Preparing => Some(ClassicError::RebalanceInProgress),
            Ok(()) => None,
        };
        let id = sender.member_id;
        let (true, Some(member)) = (error.is_none(), self.members.get_mut(id)) else {
            let error = error.unwrap_or(ClassicError::UnknownMember);
            return self.replies.push((waiter, Reply::Error(error)));
        };
        member.session_deadline = now + member.request.session_timeout;
        member.has_synced = true;
        if let Some(previous) = member.pending_sync.replace(waiter) {
            self.replies.push((previous, Reply::Error(ClassicError::RebalanceInProgress)));
        }
        if self.phase == Phase::Completing && self.leader_id == id {
            for (id, assignment) in assignments {
                if let Some(member) = self.members.get_mut(&id) {
                    member.assignment = assignment;
                }
            }
            self.phase = Phase::Stable;
            self.must_store = true;
        }
        if self.phase == Phase::Stable && !self.is_managed {
            for (_, member) in &mut self.members {
                member.complete_sync(now, &self.protocol, &mut self.replies);
            }
        }
    }

    /// Handles `Heartbeat`. Fails with `RebalanceInProgress` as long as the member must rejoin.
    pub(crate) fn heartbeat(
        &mut self,
        now: Duration,
        sender: MemberIdentity<'_>,
        generation: i32,
    ) -> Result<(), ClassicError> {
        self.check_member(sender, Some(generation))?;
        let member = self.members.get_mut(sender.member_id).ok_or(ClassicError::UnknownMember)?;
        member.session_deadline = now + member.request.session_timeout;
        let is_outdated = member.has_synced && member.rejoin_deadline.is_some();
        match self.phase == Phase::Preparing || is_outdated {
            true => Err(ClassicError::RebalanceInProgress),
            false => Ok(()),
        }
    }

    /// Handles `LeaveGroup`. A static member can be removed by its static id alone.
    pub(crate) fn leave(
        &mut self,
        now: Duration,
        sender: MemberIdentity<'_>,
    ) -> Result<(), ClassicError> {
        if self.pending_ids.remove(sender.member_id).is_some() {
            self.try_complete_join(now);
            return Ok(());
        }
        let holder = sender.instance_id.and_then(|instance| self.member_id_of_instance(instance));
        let id = match holder {
            Some(holder) if sender.member_id.is_empty() => holder,
            _ => {
                self.check_member(sender, None)?;
                sender.member_id.to_owned()
            }
        };
        self.remove(now, &id);
        Ok(())
    }

    fn remove(&mut self, now: Duration, id: &str) {
        let Some(mut member) = self.members.remove(id) else { return };
        member.fail_pending(&ClassicError::UnknownMember, &mut self.replies);
        // Otherwise the next coordinator would wait a session timeout for the member.
        self.must_store = true;
        if self.is_managed {
            return;
        }
        if self.members.is_empty() && self.initial_delay_limit.is_none() {
            self.begin_generation(now);
            return;
        }
        self.rebalance(now);
        self.try_complete_join(now);
    }

    /// Checks whether the sender may commit offsets.
    pub(crate) fn check_commit(
        &mut self,
        now: Duration,
        sender: MemberIdentity<'_>,
        generation: i32,
    ) -> Result<(), ClassicError> {
        if generation < 0 && sender.member_id.is_empty() {
            // The sender is an admin tool, or a consumer with manually assigned partitions.
            return if self.members.is_empty() { Ok(()) } else { Err(ClassicError::UnknownMember) };
        }
        self.check_member(sender, Some(generation))?;
        if let Some(member) = self.members.get_mut(sender.member_id) {
            member.session_deadline = now + member.request.session_timeout;
        }
        match self.phase {
            Phase::Completing => Err(ClassicError::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Expires sessions, pending member ids and the current phase.
    pub(crate) fn tick(&mut self, now: Duration) {
        let pending_before = self.pending_ids.len();
        self.pending_ids.retain(|_, until| now < *until);
        let is_expired =
            |member: &Member<W>| member.deadline().is_some_and(|deadline| now >= deadline);
        let expired = self.members.iter().filter(|(_, member)| is_expired(member));
        for id in expired.map(|(id, _)| id.clone()).collect::<Vec<String>>() {
            self.remove(now, &id);
        }
        if pending_before != self.pending_ids.len() {
            self.try_complete_join(now);
        }
        if now < self.phase_deadline {
            return;
        }
        match self.phase {
            Phase::Preparing => self.begin_generation(now),
            Phase::Completing => {
                // Remove the members that did not sync in time, including the leader.
                let late = self.members.iter().filter(|(_, member)| !member.has_synced);
                for id in late.map(|(id, _)| id.clone()).collect::<Vec<String>>() {
                    self.remove(now, &id);
                }
            }
            Phase::Empty | Phase::Stable => {}
        }
    }

    /// Returns the next time at which `tick` has work.
    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        let sessions = self.members.values().filter_map(Member::deadline);
        let phase = matches!(self.phase, Phase::Preparing | Phase::Completing);
        let all = sessions.chain(self.pending_ids.values().copied());
        all.chain(phase.then_some(self.phase_deadline)).min()
    }
}

/// How an accepted join request relates to the group.
enum Admission {
    /// A new member, with its id.
    New(String),
    /// An existing member that rejoins.
    Rejoin(String),
    /// A new process that replaces the static member with this id.
    Replaces(String),
}
