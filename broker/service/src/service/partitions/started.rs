//! Describes a topic whose partitions have just been created.

use std::time::Duration;

use highwater_wire::v1;

use super::PartitionService;
use super::describe::DescribeFor;
use crate::access::Principal;
use crate::cluster::TopicView;

/// How long new replicas may take to respond to their leader before they are reported as behind.
const START_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl PartitionService {
    /// Describes a topic once its replicas on live nodes have started. A majority elects the
    /// leader, so the other replicas may not have responded to it yet.
    pub(in crate::service) async fn describe_started(
        &self,
        principal: &Principal,
        topic: &TopicView,
    ) -> v1::Topic {
        let is_starting = |partition: &v1::Partition| {
            partition.state() == v1::PartitionState::UnderReplicated
                && partition.replicas.iter().all(|node| self.node.is_alive(*node))
        };
        // `Health` counts no follower until the leader's first tick after a commit.
        let describe = || self.describe_permitted(principal, topic, DescribeFor::EndOffsets);
        let mut described = describe().await;
        let started = async {
            while described.partitions.iter().any(is_starting) {
                tokio::time::sleep(POLL_INTERVAL).await;
                described = describe().await;
            }
        };
        // After the timeout, the last description is accurate.
        let _ = tokio::time::timeout(START_TIMEOUT, started).await;
        described
    }
}
