//! The methods of a partition's handle that retire the relays of deleted queues.

use tokio::sync::oneshot;

use super::PartitionHandle;
use crate::error::BrokerError;
use crate::replica::core::ProposalBody;
use crate::replica::runtime::input::{Input, MaySync, Queue};
use crate::replica::state::queue_relays::RelayOwner;

impl PartitionHandle {
    /// Returns the owners of the relays that the partition remembers.
    pub async fn relay_owners(&self) -> Result<Vec<RelayOwner>, BrokerError> {
        self.check_is_leader()?;
        let (sender, response) = oneshot::channel();
        self.inbox.push(Input::RelayOwners { group: self.shared.group, response: sender });
        response.await.map_err(|_| BrokerError::NotLeader { leader: None })
    }

    /// Forgets these owners' relays, whose batches the caller must reject from now on.
    pub async fn retire_relays(&self, owners: Vec<RelayOwner>) -> Result<(), BrokerError> {
        self.submit_append(ProposalBody::RetireRelays(owners), MaySync::No)?.await.map(drop)
    }
}
