//! Converts a classic group to and from its stored form.
//!
//! The group is stored whenever its phase or generation changes or a member is removed or replaced,
//! before any member learns of the change. Heartbeats and commits change nothing that is stored.

use std::time::Duration;

use highwater_wire::internal::{
    ClassicGroupValue, ClassicMemberValue, ClassicPhase, ClassicProtocol,
};

use super::super::records::millis;
use super::{ClassicGroup, JoinRequest, Member, Phase};

impl<W> ClassicGroup<W> {
    /// Returns the stored form if it has changed since the last call.
    pub(crate) fn take_changed_value(&mut self) -> Option<ClassicGroupValue> {
        if !std::mem::take(&mut self.must_store) {
            return None;
        }
        let member = |(id, member): (&String, &Member<W>)| {
            let request = &member.request;
            let protocols = request.protocols.iter().cloned();
            ClassicMemberValue {
                member_id: id.clone(),
                instance_id: request.instance_id.clone(),
                client_id: request.client_id.clone(),
                client_host: request.client_host.clone(),
                session_timeout_ms: millis(request.session_timeout),
                rebalance_timeout_ms: millis(request.rebalance_timeout),
                protocols: protocols
                    .map(|(name, metadata)| ClassicProtocol { name, metadata })
                    .collect(),
                assignment: member.assignment.clone(),
                has_synced: member.has_synced,
            }
        };
        let phase = match self.phase {
            Phase::Empty => ClassicPhase::Unspecified,
            Phase::Preparing => ClassicPhase::Preparing,
            Phase::Completing => ClassicPhase::Completing,
            Phase::Stable => ClassicPhase::Stable,
        };
        Some(ClassicGroupValue {
            phase: phase.into(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader_id: self.leader_id.clone(),
            is_managed: self.is_managed,
            members: self.members.iter().map(member).collect(),
        })
    }

    /// Restores a stored group. All timeouts start at `now`.
    pub(crate) fn restore(now: Duration, value: ClassicGroupValue) -> Self {
        let phase = match value.phase() {
            _ if value.members.is_empty() && !value.is_managed => Phase::Empty,
            ClassicPhase::Unspecified => Phase::Empty,
            ClassicPhase::Preparing => Phase::Preparing,
            ClassicPhase::Completing => Phase::Completing,
            ClassicPhase::Stable => Phase::Stable,
        };
        let timeout_ms = value.members.iter().map(|member| member.rebalance_timeout_ms).max();
        let member = |stored: ClassicMemberValue| {
            let request = JoinRequest {
                instance_id: stored.instance_id,
                client_id: stored.client_id,
                client_host: stored.client_host,
                session_timeout: Duration::from_millis(stored.session_timeout_ms.into()),
                rebalance_timeout: Duration::from_millis(stored.rebalance_timeout_ms.into()),
                protocol_type: value.protocol_type.clone(),
                protocols: stored.protocols.into_iter().map(|it| (it.name, it.metadata)).collect(),
                ..JoinRequest::default()
            };
            // Followers fetch their assignment after the leader's request has stored it.
            let has_synced = stored.has_synced || (phase == Phase::Stable && !value.is_managed);
            let assignment = stored.assignment;
            (stored.member_id, Member { assignment, has_synced, ..Member::new(now, request) })
        };
        Self {
            phase,
            generation: value.generation,
            members: value.members.into_iter().map(member).collect(),
            protocol_type: value.protocol_type,
            protocol: value.protocol,
            leader_id: value.leader_id,
            phase_deadline: now + Duration::from_millis(timeout_ms.unwrap_or(0).into()),
            is_managed: value.is_managed,
            ..Self::default()
        }
    }
}
