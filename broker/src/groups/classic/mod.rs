//! Groups whose members share partitions out among themselves, as Kafka's classic protocol has it: one of them, the leader, is told what all
//! others want and says who gets what. What they say to one another is not looked at.
//!
//! Owns: the rules. Time comes in as an argument, and answers go out as data, each with the caller's own mark `W` for who waits for it. Never:
//! clocks, randomness, I/O. Nothing of it is stored: to a coordinator that does not know them members come back by themselves, and until they
//! have, nobody may commit. That costs a rebalance, never an event.

pub(crate) mod consumer;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use litemap::LiteMap;

/// How a member asks to be taken in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JoinRequest {
    /// As it was given before; empty for a newcomer.
    pub(crate) member_id: String,
    /// What it is called if it is called anything when it is new, by the door: never used twice.
    pub(crate) new_id: String,
    /// Its static id, if it has one: who comes with it again is the same member.
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    /// How long it counts as alive without a heartbeat.
    pub(crate) session_timeout: Duration,
    /// How long others wait for it in a rebalance.
    pub(crate) rebalance_timeout: Duration,
    pub(crate) protocol_type: String,
    /// Ways to share out that it knows, best first, each with what it says to them.
    pub(crate) protocols: Vec<(String, Bytes)>,
    /// A newcomer is to be given an id first, and to come again with it: else one whose answer was lost stays as a ghost.
    pub(crate) needs_id_first: bool,
    /// It can be told that it leads without having to share out again.
    pub(crate) may_skip_assignment: bool,
}

/// What a member is told when a rebalance has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Joined {
    pub(crate) generation: i32,
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) leader_id: String,
    pub(crate) member_id: String,
    /// For the leader: every member with its static id and what it said to the protocol.
    pub(crate) members: Vec<(String, Option<String>, Bytes)>,
    pub(crate) skips_assignment: bool,
}

/// What a member was given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Synced {
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) assignment: Bytes,
}

/// An answer that somebody waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Joined(Joined),
    Synced(Synced),
    Refused(Refusal),
}

/// Why something was not done, in the protocol's words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Come again with this id.
    NeedsId(String),
    UnknownMember,
    IllegalGeneration,
    RebalanceInProgress,
    InconsistentProtocol,
    /// Another process has come with its static id.
    FencedInstance,
    GroupFull,
}

/// Who says something: its id, and its static id if it names one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Speaker<'a> {
    pub(crate) member_id: &'a str,
    pub(crate) instance_id: Option<&'a str>,
}

/// Where a group stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Empty,
    /// Members come together.
    Preparing,
    /// The leader shares out.
    Completing,
    Stable,
}

/// A member.
#[derive(Debug)]
pub(super) struct Member<W> {
    request: JoinRequest,
    assignment: Bytes,
    session_ends: Duration,
    /// Whether it has asked for its part of this generation.
    has_synced: bool,
    joining: Option<W>,
    syncing: Option<W>,
}

impl<W> Member<W> {
    /// What it says to a protocol.
    fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.request.protocols.iter().find(|(name, _)| name == protocol);
        found.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Classic<W> {
    phase: Phase,
    generation: i32,
    protocol_type: String,
    protocol: String,
    leader_id: String,
    members: LiteMap<String, Member<W>>,
    /// Ids that were given out and not come back with yet, and until when they may.
    awaited: HashMap<String, Duration>,
    /// When the phase ends for those who have not done their part.
    phase_ends: Duration,
    /// Until when the first rebalance may be put off for more members.
    gathers_until: Option<Duration>,
    replies: Vec<(W, Reply)>,
}

impl<W> Default for Classic<W> {
    fn default() -> Self {
        Self {
            phase: Phase::Empty,
            generation: 0,
            protocol_type: String::new(),
            protocol: String::new(),
            leader_id: String::new(),
            members: LiteMap::new(),
            awaited: HashMap::new(),
            phase_ends: Duration::ZERO,
            gathers_until: None,
            replies: Vec::new(),
        }
    }
}

/// What a group is described with.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClassicDescription {
    pub(crate) phase: Phase,
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) members: Vec<ClassicMember>,
}

/// A member, described.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClassicMember {
    pub(crate) member_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) metadata: Bytes,
    pub(crate) assignment: Bytes,
}

impl<W> Classic<W> {
    /// Whether nobody is in it, or about to be.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty() && self.awaited.is_empty()
    }

    /// Whether a member reads this topic, or may: what it wants cannot always be read.
    pub(crate) fn may_read(&self, topic: &str) -> bool {
        self.members.values().any(|member| {
            let named = consumer::topics_named(&member.metadata(&self.protocol));
            named.is_none_or(|topics| topics.iter().any(|it| it == topic))
        })
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    /// What is to be answered since the last call.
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

    /// Somebody wants in, or back in. `gather` is how long the first members of an empty group are waited for. False if there is no room for
    /// one more.
    pub(crate) fn join(
        &mut self,
        now: Duration,
        request: JoinRequest,
        gather: Duration,
        members_max: usize,
        waiting: W,
    ) -> bool {
        match self.admit(now, &request, members_max) {
            Err(refusal) => {
                let has_room = refusal != Refusal::GroupFull;
                self.replies.push((waiting, Reply::Refused(refusal)));
                return has_room;
            }
            Ok(Admission::Replaces(old)) => self.replace(now, &old, request, waiting),
            Ok(Admission::Comes(id)) => self.add(now, id, request, gather, waiting),
            Ok(Admission::Returns(id)) => self.rejoin(now, &id, request, waiting),
        }
        true
    }

    fn admit(
        &mut self,
        now: Duration,
        request: &JoinRequest,
        members_max: usize,
    ) -> Result<Admission, Refusal> {
        let is_complete = !request.protocol_type.is_empty() && !request.protocols.is_empty();
        let known = request.instance_id.as_ref().and_then(|it| self.holder_of(it));
        // Whoever takes a member's place need not agree with it.
        let leaves_out = known.as_deref().unwrap_or(&request.member_id);
        if !is_complete || !self.has_common_protocol(request, leaves_out) {
            return Err(Refusal::InconsistentProtocol);
        }
        let id = &request.member_id;
        match (&request.instance_id, known) {
            (Some(_), Some(holder)) if id.is_empty() => return Ok(Admission::Replaces(holder)),
            (Some(_), Some(holder)) if holder != *id => return Err(Refusal::FencedInstance),
            _ => {}
        }
        if self.members.contains_key(id) {
            return Ok(Admission::Returns(id.clone()));
        }
        if !id.is_empty() && self.awaited.remove(id).is_none() {
            return Err(Refusal::UnknownMember);
        }
        if self.members.len() + self.awaited.len() >= members_max {
            return Err(Refusal::GroupFull);
        }
        if !id.is_empty() {
            return Ok(Admission::Comes(id.clone()));
        }
        if request.needs_id_first && request.instance_id.is_none() {
            self.awaited.insert(request.new_id.clone(), now + request.session_timeout);
            return Err(Refusal::NeedsId(request.new_id.clone()));
        }
        Ok(Admission::Comes(request.new_id.clone()))
    }

    /// The member with this static id.
    fn holder_of(&self, instance_id: &str) -> Option<String> {
        let holds = |member: &Member<W>| member.request.instance_id.as_deref() == Some(instance_id);
        self.members.iter().find(|(_, member)| holds(member)).map(|(id, _)| id.clone())
    }

    /// Whether all members but one, and this one, know a way to share out that all of them know.
    fn has_common_protocol(&self, request: &JoinRequest, leaves_out: &str) -> bool {
        let others = || self.members.iter().filter(|(id, _)| *id != leaves_out);
        let knows = |member: &Member<W>, name: &str| {
            member.request.protocols.iter().any(|(known, _)| known == name)
        };
        let is_common = |name: &str| others().all(|(_, member)| knows(member, name));
        others().next().is_none()
            || (self.protocol_type == request.protocol_type
                && request.protocols.iter().any(|(name, _)| is_common(name)))
    }

    fn add(
        &mut self,
        now: Duration,
        id: String,
        request: JoinRequest,
        gather: Duration,
        waiting: W,
    ) {
        let was_empty = self.members.is_empty();
        let patience = request.rebalance_timeout;
        self.protocol_type.clone_from(&request.protocol_type);
        let member = Member {
            session_ends: now + request.session_timeout,
            request,
            assignment: Bytes::new(),
            has_synced: false,
            joining: Some(waiting),
            syncing: None,
        };
        self.members.insert(id, member);
        if was_empty && self.phase == Phase::Empty {
            self.phase = Phase::Preparing;
            self.phase_ends = now + gather;
            self.gathers_until = Some(now + patience.max(gather));
        } else if let Some(latest) = self.gathers_until {
            // Services that start together are to cause one rebalance, not one each.
            self.phase_ends = (now + gather).min(latest);
        } else {
            self.rebalance(now);
        }
        self.complete(now);
    }

    /// A process comes with the static id of a member: it is that member, under another id.
    fn replace(&mut self, now: Duration, old: &str, request: JoinRequest, waiting: W) {
        let Some(mut member) = self.members.remove(old) else { return };
        for waiting in member.joining.take().into_iter().chain(member.syncing.take()) {
            self.replies.push((waiting, Reply::Refused(Refusal::FencedInstance)));
        }
        let id = request.new_id.clone();
        let before = member.metadata(&self.protocol);
        let may_skip = request.may_skip_assignment;
        member.session_ends = now + request.session_timeout;
        member.request = request;
        // What it says beside its topics, as which partitions it had, is always another thing after a restart.
        let topics = |metadata: &Bytes| match self.protocol_type == consumer::CONSUMER {
            true => consumer::topics_named(metadata).map(|it| it.into_iter().collect()),
            false => None::<BTreeSet<String>>,
        };
        let wants_the_same = topics(&before) == topics(&member.metadata(&self.protocol));
        self.members.insert(id.clone(), member);
        let is_same =
            self.phase == Phase::Stable && wants_the_same && self.voted() == self.protocol;
        let did_lead = self.leader_id == old;
        if did_lead {
            self.leader_id.clone_from(&id);
        }
        if !is_same {
            if let Some(member) = self.members.get_mut(&id) {
                member.joining = Some(waiting);
            }
            self.rebalance(now);
            return self.complete(now);
        }
        // It gets what it had, and nobody else notices. A client that cannot be told that it leads without sharing out is not told so.
        let mut joined = self.joined(&id);
        joined.skips_assignment = did_lead && may_skip;
        if did_lead && !may_skip {
            old.clone_into(&mut joined.leader_id);
            joined.members.clear();
        }
        self.replies.push((waiting, Reply::Joined(joined)));
    }

    fn rejoin(&mut self, now: Duration, id: &str, request: JoinRequest, waiting: W) {
        let Some(member) = self.members.get_mut(id) else { return };
        member.session_ends = now + request.session_timeout;
        let is_same = member.request.protocols == request.protocols;
        let leads_stable = self.phase == Phase::Stable && self.leader_id == id;
        member.request = request;
        if is_same && !leads_stable && matches!(self.phase, Phase::Completing | Phase::Stable) {
            // Its answer was lost.
            let joined = self.joined(id);
            return self.replies.push((waiting, Reply::Joined(joined)));
        }
        if let Some(before) = member.joining.replace(waiting) {
            self.replies.push((before, Reply::Refused(Refusal::RebalanceInProgress)));
        }
        self.rebalance(now);
        self.complete(now);
    }

    /// Calls all members together again, unless that is under way.
    fn rebalance(&mut self, now: Duration) {
        if self.phase == Phase::Preparing {
            return;
        }
        for (_, member) in &mut self.members {
            if let Some(waiting) = member.syncing.take() {
                self.replies.push((waiting, Reply::Refused(Refusal::RebalanceInProgress)));
            }
        }
        let patience = self.members.values().map(|member| member.request.rebalance_timeout).max();
        self.phase = Phase::Preparing;
        self.phase_ends = now + patience.unwrap_or_default();
        self.gathers_until = None;
    }

    /// Ends the gathering if there is nobody left to wait for.
    fn complete(&mut self, now: Duration) {
        let all_are_here = self.members.values().all(|member| member.joining.is_some());
        if self.phase == Phase::Preparing
            && self.gathers_until.is_none()
            && self.awaited.is_empty()
            && all_are_here
        {
            self.begin_generation(now);
        }
    }

    fn begin_generation(&mut self, now: Duration) {
        // What is called a generation grows with every one, also one without members: nobody comes back into an old one.
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.gathers_until = None;
        let here = |member: &Member<W>| member.joining.is_some();
        self.members.retain(|_, member| here(member) || member.request.instance_id.is_some());
        if !self.members.get(&self.leader_id).is_some_and(here) {
            let next = self.members.iter().find(|(_, member)| here(member));
            self.leader_id = next.map(|(id, _)| id.clone()).unwrap_or_default();
        }
        if self.leader_id.is_empty() {
            // Only members with static ids are left, and none of them is here.
            self.phase = if self.members.is_empty() { Phase::Empty } else { Phase::Preparing };
            let patience =
                self.members.values().map(|member| member.request.rebalance_timeout).max();
            self.phase_ends = now + patience.unwrap_or_default();
            return;
        }
        self.phase = Phase::Completing;
        self.protocol = self.voted();
        let mut patience = Duration::ZERO;
        for (_, member) in &mut self.members {
            member.assignment = Bytes::new();
            member.has_synced = false;
            member.session_ends = now + member.request.session_timeout;
            patience = patience.max(member.request.rebalance_timeout);
        }
        self.phase_ends = now + patience;
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in ids {
            let joined = self.joined(&id);
            let waiting = self.members.get_mut(&id).and_then(|member| member.joining.take());
            self.replies.extend(waiting.map(|waiting| (waiting, Reply::Joined(joined))));
        }
    }

    /// The way to share out that all know and most like best.
    fn voted(&self) -> String {
        let knows = |member: &Member<W>, name: &str| {
            member.request.protocols.iter().any(|(known, _)| known == name)
        };
        let is_common = |name: &str| self.members.values().all(|member| knows(member, name));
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

    fn joined(&self, id: &str) -> Joined {
        let member = |(id, member): (&String, &Member<W>)| {
            (id.clone(), member.request.instance_id.clone(), member.metadata(&self.protocol))
        };
        let is_leader = self.leader_id == id;
        Joined {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader_id: self.leader_id.clone(),
            member_id: id.to_owned(),
            members: if is_leader { self.members.iter().map(member).collect() } else { Vec::new() },
            skips_assignment: false,
        }
    }

    /// Whether this member is one, in this generation. `None`: it does not say in which.
    fn check(&self, speaker: Speaker<'_>, generation: Option<i32>) -> Result<(), Refusal> {
        if let Some(instance) = speaker.instance_id {
            match self.holder_of(instance) {
                None => return Err(Refusal::UnknownMember),
                Some(holder) if holder != speaker.member_id => return Err(Refusal::FencedInstance),
                Some(_) => {}
            }
        }
        if !self.members.contains_key(speaker.member_id) {
            return Err(Refusal::UnknownMember);
        }
        match generation {
            Some(generation) if generation != self.generation => Err(Refusal::IllegalGeneration),
            _ => Ok(()),
        }
    }

    /// A member asks what it was given. The leader says so of everybody.
    pub(crate) fn sync(
        &mut self,
        now: Duration,
        speaker: Speaker<'_>,
        generation: i32,
        protocol: Option<(&str, &str)>,
        assignments: Vec<(String, Bytes)>,
        waiting: W,
    ) {
        let is_other = |(kind, name): (&str, &str)| {
            (!kind.is_empty() && kind != self.protocol_type)
                || (!name.is_empty() && name != self.protocol)
        };
        let refusal = match self.check(speaker, Some(generation)) {
            Err(refusal) => Some(refusal),
            Ok(()) if protocol.is_some_and(is_other) => Some(Refusal::InconsistentProtocol),
            Ok(()) if self.phase == Phase::Preparing => Some(Refusal::RebalanceInProgress),
            Ok(()) => None,
        };
        let id = speaker.member_id;
        let (true, Some(member)) = (refusal.is_none(), self.members.get_mut(id)) else {
            let refusal = refusal.unwrap_or(Refusal::UnknownMember);
            return self.replies.push((waiting, Reply::Refused(refusal)));
        };
        member.session_ends = now + member.request.session_timeout;
        member.has_synced = true;
        if let Some(before) = member.syncing.replace(waiting) {
            self.replies.push((before, Reply::Refused(Refusal::RebalanceInProgress)));
        }
        if self.phase == Phase::Completing && self.leader_id == id {
            for (id, assignment) in assignments {
                if let Some(member) = self.members.get_mut(&id) {
                    member.assignment = assignment;
                }
            }
            self.phase = Phase::Stable;
        }
        if self.phase == Phase::Stable {
            self.answer_syncs(now);
        }
    }

    fn answer_syncs(&mut self, now: Duration) {
        for (_, member) in &mut self.members {
            let Some(waiting) = member.syncing.take() else { continue };
            member.session_ends = now + member.request.session_timeout;
            let synced = Synced {
                protocol_type: self.protocol_type.clone(),
                protocol: self.protocol.clone(),
                assignment: member.assignment.clone(),
            };
            self.replies.push((waiting, Reply::Synced(synced)));
        }
    }

    /// A heartbeat. That a rebalance goes on is said at each, until the member has joined again.
    pub(crate) fn heartbeat(
        &mut self,
        now: Duration,
        speaker: Speaker<'_>,
        generation: i32,
    ) -> Result<(), Refusal> {
        self.check(speaker, Some(generation))?;
        if let Some(member) = self.members.get_mut(speaker.member_id) {
            member.session_ends = now + member.request.session_timeout;
        }
        match self.phase {
            Phase::Preparing => Err(Refusal::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// A member goes. One with a static id may be sent away by that alone.
    pub(crate) fn leave(&mut self, now: Duration, speaker: Speaker<'_>) -> Result<(), Refusal> {
        if self.awaited.remove(speaker.member_id).is_some() {
            self.complete(now);
            return Ok(());
        }
        let holder = speaker.instance_id.and_then(|instance| self.holder_of(instance));
        let id = match holder {
            Some(holder) if speaker.member_id.is_empty() => holder,
            _ => {
                self.check(speaker, None)?;
                speaker.member_id.to_owned()
            }
        };
        self.remove(now, &id);
        Ok(())
    }

    fn remove(&mut self, now: Duration, id: &str) {
        let Some(member) = self.members.remove(id) else { return };
        for waiting in member.joining.into_iter().chain(member.syncing) {
            self.replies.push((waiting, Reply::Refused(Refusal::UnknownMember)));
        }
        if self.members.is_empty() && self.gathers_until.is_none() {
            self.begin_generation(now);
            return;
        }
        self.rebalance(now);
        self.complete(now);
    }

    /// Whether progress may be stored by whoever says this.
    pub(crate) fn may_commit(
        &mut self,
        now: Duration,
        speaker: Speaker<'_>,
        generation: i32,
    ) -> Result<(), Refusal> {
        if generation < 0 && speaker.member_id.is_empty() {
            // A tool, or a consumer that chose its partitions by itself.
            return if self.members.is_empty() { Ok(()) } else { Err(Refusal::UnknownMember) };
        }
        self.check(speaker, Some(generation))?;
        if let Some(member) = self.members.get_mut(speaker.member_id) {
            member.session_ends = now + member.request.session_timeout;
        }
        match self.phase {
            Phase::Completing => Err(Refusal::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// What time brings: members that were silent for too long, and the end of waits.
    pub(crate) fn tick(&mut self, now: Duration) {
        let awaited = self.awaited.len();
        self.awaited.retain(|_, until| now < *until);
        // Who waits for an answer of ours is alive.
        let is_silent = |member: &Member<W>| {
            now >= member.session_ends && member.joining.is_none() && member.syncing.is_none()
        };
        let silent = self.members.iter().filter(|(_, member)| is_silent(member));
        for id in silent.map(|(id, _)| id.clone()).collect::<Vec<String>>() {
            self.remove(now, &id);
        }
        if awaited != self.awaited.len() {
            self.complete(now);
        }
        if now < self.phase_ends {
            return;
        }
        match self.phase {
            Phase::Preparing => self.begin_generation(now),
            Phase::Completing => {
                // The leader shares nothing out, or somebody does not ask: without them.
                let late = self.members.iter().filter(|(_, member)| !member.has_synced);
                for id in late.map(|(id, _)| id.clone()).collect::<Vec<String>>() {
                    self.remove(now, &id);
                }
            }
            Phase::Empty | Phase::Stable => {}
        }
    }

    /// When time brings something next.
    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        let sessions = self
            .members
            .values()
            .filter(|member| member.joining.is_none() && member.syncing.is_none())
            .map(|member| member.session_ends);
        let phase = matches!(self.phase, Phase::Preparing | Phase::Completing);
        let all = sessions.chain(self.awaited.values().copied());
        all.chain(phase.then_some(self.phase_ends)).min()
    }
}

/// What somebody is who may join.
enum Admission {
    /// A newcomer, with its id.
    Comes(String),
    /// A member that joins again.
    Returns(String),
    /// A process in the place of the member with this id.
    Replaces(String),
}
