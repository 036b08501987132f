//! The counts of all queues, for the console's statistics. The caller applies permissions.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::DescribedQueue;
use highwater_wire::v1;

use super::{Detail, selection, summarize};
use crate::cluster::{QueueId, QueueView};
use crate::service::queues::QueueService;

impl QueueService {
    /// Returns the counts in the whole cluster, in the order of `queues`.
    pub(in crate::service) async fn count_everywhere(
        &self,
        queues: &[Arc<QueueView>],
    ) -> Vec<v1::QueueSummary> {
        self.describe_queues(queues, Detail::Counts).await.iter().map(summarize).collect()
    }

    /// Returns the counts in the partitions that this node leads.
    pub(in crate::service) async fn count_here(
        &self,
        queues: &[Arc<QueueView>],
    ) -> BTreeMap<QueueId, DescribedQueue> {
        self.describe_here(selection(queues, Detail::Counts)).await
    }
}
