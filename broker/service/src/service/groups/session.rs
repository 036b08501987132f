//! A member of a consumer group that is connected through a stream.
//!
//! A member that joins with another member's ID or static ID inherits that member's partitions
//! until it releases them. A session may therefore own partitions of topics that were not
//! authorized at the join.

use std::collections::BTreeSet;

use highwater_wire::v1;
use tokio::sync::{mpsc, watch};

use super::GroupService;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::groups::AssignedPartition;
use crate::groups::{
    Heartbeat, JoinSpec, MemberConnection, MemberOffset, MemberProtocol, OwnedPartition, ToMember,
};
use crate::net::wait_until_set;
use crate::service::CallError;
use crate::service::Cursor;
use crate::service::FaultPoint;

/// An authorized member's connection to its coordinator.
pub struct GroupSession<'a> {
    service: &'a GroupService,
    principal: &'a Principal,
    /// The member's join parameters. `principal` may consume all of its topics.
    spec: JoinSpec,
    /// Whether the member reports deleted events itself. It finds them only if its assignments
    /// have the committed offsets unchanged.
    reports_gaps: bool,
    /// The log starts that such a member has yet to skip to.
    gaps: Vec<(OwnedPartition, i64)>,
    connection: MemberConnection,
    inbox: mpsc::Receiver<ToMember>,
    stopping: watch::Receiver<bool>,
}

/// A coordinator's message that only [`GroupSession::open`] can read.
pub struct SealedMessage(ToMember);

impl GroupService {
    /// Joins a group. Requires `consume` on the group and on every topic.
    pub async fn join<'a>(
        &'a self,
        principal: &'a Principal,
        init: v1::JoinInit,
        reports_gaps: bool,
    ) -> Result<GroupSession<'a>, BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(&init.group))?;
        for topic in &init.topics {
            self.authorizer.authorize(principal, Right::Consume, Resource::Topic(topic))?;
        }
        let options = self.groups.options();
        let spec = JoinSpec {
            session_timeout: options.session_timeout(init.session_timeout_ms),
            progress_timeout: options.progress_timeout(init.progress_timeout_ms),
            member_id: init.member_id,
            static_id: init.static_id,
            client_id: init.client.map(|client| client.client_id).unwrap_or_default(),
            client_host: principal.host().to_owned(),
            topics: init.topics.into_iter().collect(),
            assignor: None,
            protocol: MemberProtocol::Native,
        };
        let (connection, inbox) = self.groups.join(&init.group, spec.clone(), init.returns).await?;
        let stopping = self.node.watch_stopping();
        Ok(GroupSession {
            service: self,
            principal,
            spec,
            reports_gaps,
            gaps: Vec::new(),
            connection,
            inbox,
            stopping,
        })
    }
}

impl GroupSession<'_> {
    /// Returns the member's join parameters, including the timeouts that the broker chose.
    pub fn spec(&self) -> &JoinSpec {
        &self.spec
    }

    /// Waits for the coordinator's next message. Unlike [`Self::open`], this is cancel safe.
    pub async fn receive(&mut self) -> Result<SealedMessage, BrokerError> {
        let message = tokio::select! {
            message = self.inbox.recv() => message,
            () = wait_until_set(&mut self.stopping) => None,
        };
        message.map(SealedMessage).ok_or(BrokerError::NotCoordinator { leader: None })
    }

    /// Prepares a message for the member: withholds inherited partitions of hidden topics, and
    /// advances offsets whose records retention has deleted.
    pub async fn open(
        &mut self,
        SealedMessage(mut message): SealedMessage,
    ) -> Result<ToMember, CallError> {
        let ToMember::Assignment { partitions, .. } = &mut message else { return Ok(message) };
        let mut is_visible = self.service.authorizer.topic_filter(self.principal);
        let mut is_hidden = |topic: &str| !self.spec.topics.contains(topic) && !is_visible(topic);
        let hidden = partitions.extract_if(.., |it| is_hidden(&it.owned.topic));
        let hidden: Vec<OwnedPartition> = hidden.map(|it| it.owned).collect();
        if !hidden.is_empty() {
            // The member cannot release partitions that it never receives, so release them here.
            // Their previous reader is already fenced.
            self.connection.release(hidden).await;
        }
        self.mark_missed_tombstones(partitions).await?;
        if self.reports_gaps {
            // The lookup omits partitions that are being revoked, whose last commit may still skip.
            self.gaps.retain(|gap| partitions.iter().any(|it| it.is_revoking && it.owned == gap.0));
            self.gaps.extend(
                self.service.partitions.skip_deleted_offsets(&mut partitions.clone()).await,
            );
        } else {
            self.record_skips(self.service.partitions.skip_deleted_offsets(partitions).await).await;
        }
        Ok(message)
    }

    /// Marks the partitions in which tombstones have expired since the group's last commit, and renews
    /// those commits, so that the group is told once. Fails if a leader cannot say: the member joins again.
    async fn mark_missed_tombstones(
        &self,
        assigned: &mut [AssignedPartition],
    ) -> Result<(), CallError> {
        let view = self.service.node.shared_view();
        let topics = BTreeSet::from_iter(assigned.iter().map(|it| it.owned.topic.clone()));
        for topic in topics.iter().filter_map(|name| view.topics.get(name)) {
            let is_read = |it: &AssignedPartition| it.topic_id == topic.id && !it.is_revoking;
            let mut cursor = Cursor::new(&topic.name, &topic.id, false);
            for it in assigned.iter().filter(|it| is_read(it)) {
                cursor.next.extend(it.committed.map(|offset| (it.owned.partition, offset)));
                cursor.issued_ms = cursor.issued_ms.max(it.committed.map(|_| it.committed_at_ms));
            }
            let missed = self.service.cursors.missed_tombstones(topic, &cursor).await?;
            let mut renewed = Vec::new();
            for it in assigned.iter_mut().filter(|it| is_read(it)) {
                if let Some(gap) = missed.iter().find(|gap| gap.partition == it.owned.partition) {
                    it.has_missed_tombstones = true;
                    renewed.push((it.owned.clone(), gap.from));
                }
            }
            self.record_skips(renewed).await;
        }
        Ok(())
    }

    /// Has the coordinator commit these log starts, and log and count the offsets before them.
    async fn record_skips(&self, starts: Vec<(OwnedPartition, i64)>) {
        if !starts.is_empty() {
            self.connection.skip_deleted(starts).await;
        }
    }

    /// Passes offsets to the coordinator, whose response arrives as a message. After an error
    /// nothing is stored and no response follows.
    pub async fn commit(
        &mut self,
        request_id: u64,
        offsets: Vec<MemberOffset>,
    ) -> Result<(), BrokerError> {
        let topics: BTreeSet<&str> = offsets.iter().map(|it| it.owned.topic.as_str()).collect();
        for topic in topics {
            if !self.spec.topics.contains(topic) {
                self.service.authorizer.authorize(
                    self.principal,
                    Right::Consume,
                    Resource::Topic(topic),
                )?;
            }
            self.service.faults.check(FaultPoint::Commit, topic)?;
        }
        let is_passed = |(owned, start): &mut (OwnedPartition, i64)| {
            offsets.iter().any(|it| it.owned == *owned && it.offset >= *start)
        };
        let passed = self.gaps.extract_if(.., is_passed).collect();
        self.record_skips(passed).await;
        self.connection.commit(request_id, offsets).await;
        Ok(())
    }

    pub async fn heartbeat(&self, heartbeat: Heartbeat) {
        self.connection.heartbeat(heartbeat).await;
    }

    /// Releases partitions that the member has stopped reading.
    pub async fn release(&self, partitions: Vec<OwnedPartition>) {
        self.connection.release(partitions).await;
    }

    pub async fn leave(&self) {
        self.connection.leave().await;
    }

    /// Ends the connection. The member stays in the group until its session times out.
    pub async fn disconnect(self) {
        self.connection.disconnected().await;
    }
}
