//! Handing a partition's leadership over. Owns: finding who has it. Never: who is fit to take it; the replica knows.

use highwater_proto::{internal, v1};

use super::Service;
use super::error::{CallError, from_peer};
use crate::cluster::NodeId;
use crate::error::BrokerError;

impl Service {
    /// Hands a leadership over, wherever it is.
    pub(crate) async fn transfer(
        &self,
        request: &v1::TransferLeadershipRequest,
    ) -> Result<NodeId, CallError> {
        let topic = self.topic(&request.topic, "", false).await?;
        let place = usize::try_from(request.partition).ok();
        let Some(place) = place.and_then(|number| topic.partitions.get(number)) else {
            return Err(BrokerError::UnknownPartition {
                topic: request.topic.clone(),
                partition: request.partition,
                partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            }
            .into());
        };
        let to_node_id = request.to_node_id;
        if to_node_id != 0 && !place.replicas.iter().any(|&(_, node)| node == to_node_id) {
            let nodes: Vec<String> =
                place.replicas.iter().map(|(_, node)| node.to_string()).collect();
            return Err(BrokerError::InvalidArgument {
                field: "to_node_id".to_owned(),
                why: format!("node {to_node_id} has no replica; nodes {} have", nodes.join(", ")),
            }
            .into());
        }
        let leader = self.node.shared_view().leaders.get(&place.group).map(|&(leader, _)| leader);
        match leader {
            None => Err(BrokerError::NotLeader { leader: None }.into()),
            Some(leader) if leader == self.node.id() => {
                Ok(self.transfer_here(place.group, to_node_id).await?)
            }
            Some(leader) => {
                let address = self.internal_address_of(leader)?;
                let transfer = internal::TransferGroupRequest { group_id: place.group, to_node_id };
                let answer = self.calls.transfer_group(&address, transfer).await;
                Ok(answer.map_err(from_peer)?.to_node_id)
            }
        }
    }

    /// Hands over a group that this node leads.
    pub(crate) async fn transfer_here(
        &self,
        group: u64,
        to: NodeId,
    ) -> Result<NodeId, BrokerError> {
        let handle = self.node.replica(group).ok_or(BrokerError::NotLeader { leader: None })?;
        handle.transfer_leadership(to).await
    }
}
