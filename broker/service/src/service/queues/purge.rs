//! Purges a queue, or counts what a purge would finish.

use futures::{FutureExt, StreamExt};
use highwater_wire::internal::PurgeMessages;
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::v1;

use super::routing::CONCURRENT_CALLS_MAX;
use super::{QueueService, parse_offset, select_partitions};
use crate::access::Principal;
use crate::access::rights::Operation;
use crate::service::CallError;

impl QueueService {
    pub async fn purge(
        &self,
        principal: &Principal,
        request: v1::PurgeQueueRequest,
    ) -> Result<v1::PurgeQueueResponse, CallError> {
        let v1::PurgeQueueRequest { queue: name, queue_id, end_offsets, validate_only } = request;
        self.queue_to_operate(principal, &name).await?;
        let queue = &self.find_queue(&name, queue_id).await?;
        let topic = self.queue_topic(queue)?;
        let mut ends = Vec::new();
        for (partition, offset) in end_offsets {
            select_partitions(&topic, Some(partition))?;
            ends.push((partition, parse_offset("end_offsets", offset)?));
        }
        if ends.is_empty() {
            ends.extend(select_partitions(&topic, None)?.into_iter().map(|it| (it, u64::MAX)));
        }
        let call = move |(partition, end_offset): (u32, u64)| {
            let request = Request::Purge(PurgeMessages { end_offset, validate_only });
            async move { (partition, self.call_partition(queue, partition, &request).await) }
                .boxed()
        };
        let mut calls =
            futures::stream::iter(ends).map(call).buffered(CONCURRENT_CALLS_MAX).boxed();
        let mut purged = v1::PurgeQueueResponse { queue_id: queue.id, ..Default::default() };
        // The audit record must also count the partitions that follow a failed one.
        let mut failure = None;
        while let Some((partition, response)) = calls.next().await {
            match response {
                Ok(response) => {
                    purged.count += response.changed;
                    purged.end_offsets.insert(partition, response.purged_to);
                }
                Err(error) if validate_only => return Err(error),
                Err(error) => failure = Some(error),
            }
        }
        if !validate_only {
            let rest = failure.as_ref().map(|it| format!(", and failed: {it}")).unwrap_or_default();
            let change = format!("purged {} events{rest}", purged.count);
            self.audit_queue(principal, Operation::ALTER, &name, change);
        }
        failure.map_or(Ok(purged), Err)
    }
}
