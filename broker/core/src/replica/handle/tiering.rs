//! The methods of a partition's handle that move its records to the remote store.

use tokio::sync::oneshot;

use super::{PartitionHandle, unexpected};
use crate::error::BrokerError;
use crate::replica::cleanup::retention::RetentionInputs;
use crate::replica::core::{CoreResponse, ProposalBody, RemoteChange};
use crate::replica::runtime::input::{Input, MaySync, Queue};
use crate::replica::state::remote_pointer::RemotePointer;

impl PartitionHandle {
    /// Returns the committed pointer. It is at least as new as any view that was read before.
    pub fn remote_pointer(&self) -> Option<RemotePointer> {
        *self.shared.remote_pointer.lock()
    }

    /// Returns the first offset that is read from the local log.
    pub fn local_start_offset(&self) -> u64 {
        self.shared.view.borrow().local_start_offset
    }

    /// Replaces the pointer, and returns `true` once that is applied locally. Returns `false` if the
    /// predecessor is not the current pointer.
    pub async fn commit_remote(&self, change: RemoteChange) -> Result<bool, BrokerError> {
        self.check_is_leader()?;
        match self.propose(ProposalBody::Remote(Box::new(change)), MaySync::No).await {
            Ok(Ok(CoreResponse::RemoteChanged(is_applied))) => Ok(is_applied),
            other => Err(unexpected(other)),
        }
    }

    /// Returns what retention must know besides the manifest.
    pub async fn retention_inputs(&self) -> Result<RetentionInputs, BrokerError> {
        self.check_is_leader()?;
        let (sender, response) = oneshot::channel();
        self.inbox.push(Input::RetentionInputs { group: self.shared.group, response: sender });
        response.await.map_err(|_| BrokerError::NotLeader { leader: None })
    }
}
