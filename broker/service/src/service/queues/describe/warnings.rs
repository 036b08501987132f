//! What queues contribute to the reports of `inspection`.

use highwater_wire::v1;
use std::sync::Arc;

use super::Detail;
use crate::cluster::QueueView;
use crate::service::queues::QueueService;

impl QueueService {
    /// Returns the state and the counts of each queue's partitions, and which messages are finished,
    /// without checking permissions.
    pub(in crate::service) async fn describe_progress(
        &self,
        queues: &[Arc<QueueView>],
    ) -> Vec<v1::QueueServiceGetResponse> {
        self.describe_queues(queues, Detail::Progress).await
    }
}
