//! Describes the metadata group from any node, by calling its leader.

use highwater_wire::internal::{DescribeQuorumRequest, DescribeQuorumResponse};

use super::ClusterService;
use crate::access::{Principal, Resource, Right};
use crate::service::CallError;
use crate::service::error::from_peer;

impl ClusterService {
    /// The leader, the commit index and the position of every replica of the metadata group. Fails
    /// if no leader can confirm its leadership.
    pub async fn describe_quorum(
        &self,
        principal: &Principal,
    ) -> Result<DescribeQuorumResponse, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        self.node
            .retry_at_leader(|| async {
                let leader = self.node.members().quorum_reporter()?;
                if leader == self.node.id() {
                    return Ok(self.node.members().describe_led_quorum().await?);
                }
                let address = self.node.internal_address_of(leader)?;
                self.calls
                    .describe_quorum(&address, DescribeQuorumRequest {})
                    .await
                    .map_err(from_peer)
            })
            .await
    }
}
