//! Proposes changes to the metadata of tiered storage.

use highwater_wire::internal::metadata_command::Command;

use super::commands::command;
use crate::cluster::node::Node;
use crate::cluster::view::remote_ownership::OwnershipChange;
use crate::error::BrokerError;

impl Node {
    /// Records the store that holds the cluster's objects. Fails if another one is in use.
    pub async fn record_remote_url(&self, url: &str) -> Result<(), BrokerError> {
        self.propose_command(command(Command::RecordRemoteUrl(url.to_owned()))).await.map(drop)
    }

    /// Changes what the cluster knows about the claims to its objects.
    pub async fn change_remote_ownership(
        &self,
        change: OwnershipChange,
    ) -> Result<(), BrokerError> {
        let change = Command::ChangeRemoteOwnership(change.to_proto());
        self.propose_command(command(change)).await.map(drop)
    }

    /// Records that a deleted topic has no objects left.
    pub async fn forget_remote_topic(&self, id: &str) -> Result<(), BrokerError> {
        self.propose_command(command(Command::ForgetRemoteTopic(id.to_owned()))).await.map(drop)
    }
}
