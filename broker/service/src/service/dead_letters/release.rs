//! Lets retention and compaction remove the dead letters that are no longer waiting.
//!
//! A replica of a dead-letter topic holds all its letters until this task has found the first
//! waiting one. If a leader or a coordinator does not respond, the letters stay.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use highwater_wire::internal::ProcessLetters;
use highwater_wire::internal::call_queue_request::Request as Call;
use highwater_wire::v1::{self, DeadLetterAction};

use super::DeadLetterService;
use crate::cluster::{QueueView, TopicView};
use crate::service::queues::select_partitions;
use crate::service::{CallError, wire_offset};

impl DeadLetterService {
    /// Checks this node's replicas of dead-letter topics once in every `interval`, until dropped.
    pub async fn release_closed_letters(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let view = self.node.shared_view();
            self.scans.lock().retain(|raft_group, _| view.topics.locate(*raft_group).is_some());
            for (raft_group, replica) in Vec::from_iter(self.node.replicas()) {
                let Some(overdue) = replica.overdue_letters(self.clock.wall_ms()) else { continue };
                let offsets = wire_offset(overdue.start)..wire_offset(overdue.end);
                match self.first_waiting(raft_group, offsets).await {
                    Ok(first) => replica.release_letters(first.cast_unsigned()),
                    Err(error) => {
                        tracing::debug!(raft_group, %error, "cannot find waiting dead letters")
                    }
                }
            }
        }
    }

    /// Returns an offset in `offsets`, or their end, below which none of them is a waiting letter.
    async fn first_waiting(
        &self,
        raft_group: u64,
        offsets: std::ops::Range<i64>,
    ) -> Result<i64, CallError> {
        // A queue that this node does not know yet may have written letters.
        self.node.confirm_metadata().await?;
        let view = self.node.shared_view();
        let Some((topic, partition, _)) = view.topics.locate(raft_group) else {
            return Ok(offsets.start);
        };
        let queues = view.letter_queues(&topic.name);
        let (start_offset, mut end_offset) = (offsets.start, offsets.end);
        if topic.has_group_letters() || queues.is_empty() {
            let closed = self.closed_for_groups(topic, &[(partition, offsets)]).await?;
            end_offset = end_offset.min(closed.next_waiting(partition, start_offset));
        }
        for queue in &queues {
            if start_offset < end_offset {
                let range = v1::DeadLetterRange { partition, start_offset, end_offset };
                end_offset = self.first_waiting_of(queue, topic, range).await?;
            }
        }
        Ok(end_offset)
    }

    /// Like [`Self::first_waiting`], for the letters of one queue.
    async fn first_waiting_of(
        &self,
        queue: &QueueView,
        topic: &TopicView,
        range: v1::DeadLetterRange,
    ) -> Result<i64, CallError> {
        let request = super::Request {
            action: DeadLetterAction::List.into(),
            ranges: vec![range],
            count_max: 1,
            ..Default::default()
        };
        let call = Call::Letters(ProcessLetters {
            request: Some(request),
            topic_id: topic.id.clone(),
            from_offset: 0,
        });
        let partitions = select_partitions(&*self.queue_service.queue_topic(queue)?, None)?;
        let responses = self.queue_service.call_partitions(queue, partitions, &call);
        let earliest = responses.try_fold(range.end_offset, |first, response| {
            let part = response.letters.unwrap_or_default();
            let letter = part.outcome.and_then(|it| Some(it.letters.first()?.offset));
            // A leader that has stopped early has examined only what precedes `next_offset`.
            let bound = letter.or(part.next_offset.map(wire_offset));
            std::future::ready(Ok(bound.map_or(first, |bound| first.min(bound))))
        });
        Ok(earliest.await?.max(range.start_offset))
    }
}
