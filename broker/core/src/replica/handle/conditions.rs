//! The methods of a partition's handle for conditional publishing.

use bytes::Bytes;
use highwater_wire::batch::BatchHeader;

use super::{AppendTicket, PartitionHandle, unexpected};
use crate::error::BrokerError;
use crate::replica::core::{ClaimedFence, Conditions, CoreResponse, Expectations, ProposalBody};
use crate::replica::runtime::input::MaySync;

impl PartitionHandle {
    /// Appends a batch with `quorum-fsync` if the log is as `expected`, and unless its producer's
    /// sequence or its idempotency key shows it to be a duplicate.
    pub fn append_if(
        &self,
        batch: Bytes,
        header: &BatchHeader,
        conditions: Conditions,
        expected: Expectations,
        may_sync: MaySync,
    ) -> Result<AppendTicket, BrokerError> {
        let (header, expected) = (*header, Box::new(expected));
        self.submit_append(
            ProposalBody::Conditional { batch, header, conditions, expected },
            may_sync,
        )
    }

    /// Claims a fence, whose name must be valid. Returns once the claim is committed.
    pub async fn claim_fence(&self, name: String) -> Result<ClaimedFence, BrokerError> {
        self.check_is_leader()?;
        match self.propose(ProposalBody::ClaimFence(name), MaySync::Yes).await {
            Ok(Ok(CoreResponse::FenceClaimed(claimed))) => Ok(claimed),
            other => Err(unexpected(other)),
        }
    }
}
