//! Names the transactions whose offsets are pending in a consumer group (ADR 44).

use std::time::Duration;

use highwater_wire::internal::forwarded_request::Call;
use highwater_wire::v1;

use super::GroupService;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::groups::DescribedGroup;
use crate::service::forwarding::Forwarding;
use crate::service::partitions::backlog::RESPONSE_TIMEOUT;
use crate::service::{CallError, ConsumptionState, GroupReport};

impl GroupService {
    /// Lists the pending offsets of a group. Requires `see` on the group.
    pub async fn list_pending_offsets(
        &self,
        principal: &Principal,
        request: v1::ListPendingOffsetsRequest,
        timeout: Option<Duration>,
    ) -> Result<Vec<v1::PendingOffset>, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Group(&request.group))?;
        let local = || self.pending_offsets_at_coordinator(&request.group);
        let call = Call::ListPendingOffsets(request.clone());
        let forwarding = Forwarding::repeatable(&self.node, timeout);
        let listed = forwarding.call(call, local).await?;
        Ok(self.visible_pending_offsets(principal, listed.offsets))
    }

    /// Lists the pending offsets of a group. Fails unless this node coordinates it.
    pub async fn pending_offsets_at_coordinator(
        &self,
        group: &str,
    ) -> Result<v1::ListPendingOffsetsResponse, BrokerError> {
        let offsets = pending_offsets(self.groups.describe(group).await?).collect();
        Ok(v1::ListPendingOffsetsResponse { offsets })
    }

    /// Lists them for another node, which filters them. An idle coordinator stays asleep.
    pub async fn pending_offsets_here(
        &self,
        request: v1::ListPendingOffsetsRequest,
    ) -> Result<v1::ListPendingOffsetsResponse, BrokerError> {
        let observed = self.groups.observe(move |group| group == request.group).await?;
        let offsets = observed.into_iter().flat_map(|(_, group)| pending_offsets(group)).collect();
        Ok(v1::ListPendingOffsetsResponse { offsets })
    }

    /// Adds the pending offsets to a report, unless the group's coordinator does not respond.
    pub(super) async fn add_pending_offsets(
        &self,
        principal: &Principal,
        report: &mut GroupReport,
    ) {
        let request = v1::ListPendingOffsetsRequest { group: report.group.clone() };
        let coordinator = report.coordinator;
        let listing = async {
            if coordinator == self.node.id() {
                return self.pending_offsets_here(request).await.ok();
            }
            let address = self.node.internal_address_of(coordinator).ok()?;
            self.calls.list_pending_offsets(&address, request).await.ok()
        };
        let Ok(Some(listed)) = tokio::time::timeout(RESPONSE_TIMEOUT, listing).await else {
            return;
        };
        for pending in self.visible_pending_offsets(principal, listed.offsets) {
            let key = (&pending.topic, pending.partition);
            let found =
                report.partitions.binary_search_by(|it| (&it.topic, it.partition).cmp(&key));
            let Ok(index) = found else { continue };
            let partition = &mut report.partitions[index];
            if partition.flow == ConsumptionState::NotAssigned && !report.members.is_empty() {
                partition.flow = ConsumptionState::HeldBack;
            }
            partition.pending = Some(pending);
        }
    }

    /// Removes the topics and the transaction names that `principal` may not see.
    fn visible_pending_offsets(
        &self,
        principal: &Principal,
        mut offsets: Vec<v1::PendingOffset>,
    ) -> Vec<v1::PendingOffset> {
        let mut is_topic_visible = self.authorizer.topic_filter(principal);
        offsets.retain(|it| is_topic_visible(&it.topic));
        for it in &mut offsets {
            if !self.authorizer.may_see(principal, Resource::Transaction(&it.transaction)) {
                it.transaction.clear();
            }
        }
        offsets
    }
}

fn pending_offsets(group: DescribedGroup) -> impl Iterator<Item = v1::PendingOffset> {
    group.partitions.into_iter().filter_map(|described| {
        let ((topic, partition), pending) = (described.topic_partition, described.pending?);
        Some(v1::PendingOffset {
            topic,
            partition,
            transaction: pending.transaction.name.to_string(),
            producer_id: pending.transaction.producer.id,
            sent_at_ms: pending.sent_at_ms,
        })
    })
}
