//! What a mirror reads from a source's queue, and changes in the queue of a read-only copy.

use highwater_wire::internal::{QueueLetters, QueueLosses, RedrivenLetters};

use super::dead_letters::target_in;
use super::machine::Queue;
use super::partition::QueuePartition;
use crate::cluster::GroupId;
use crate::error::BrokerError;
use crate::replica::OffsetSet;

impl QueuePartition {
    /// Reports which dead letters are waiting. The caller adds the names of the group and the topic.
    pub async fn report_letters(&self) -> Result<QueueLetters, BrokerError> {
        let (node, partition) = (&self.leader.deps().node, self.leader.partition);
        let name = self.call(|queue| queue.definition().settings.dead_letter_topic.clone()).await?;
        // A mirror may copy the floor that follows the first letter before it asks again, so it must
        // already know where that letter will be.
        let target =
            node.shared_view().topics.get(&name).and_then(|it| target_in(it, partition, None));
        let unused = target.map(|(_, group)| {
            let end = node.replica(group).map_or(0, |replica| replica.high_watermark());
            RedrivenLetters { group, offsets: OffsetSet::from(0..end).encode(), closed_count: None }
        });
        let read = |queue: &mut Queue| {
            (queue.committed_letters(), queue.outcomes().waiting_letters, queue.losses_of_copy())
        };
        let (committed, waiting, losses) = self.call(read).await?;
        let mut report = QueueLetters {
            partition,
            is_known: true,
            waiting,
            losses: Some(losses),
            ..Default::default()
        };
        let view = node.shared_view();
        if let Some(letters) = committed.or(unused)
            && let Some((topic, index, _)) = view.topics.locate(letters.group)
        {
            report.letter_topic.clone_from(&topic.name);
            (report.letter_partition, report.closed) = (index, letters.offsets);
        }
        Ok(report)
    }

    /// Moves the queue to its source's floor. Unlike a seek, that leaves its dead letters waiting.
    pub async fn follow_floor(&self, offset: u64) -> Result<(), BrokerError> {
        self.commit(|queue| queue.seek(offset)).await?
    }

    /// Sets the number of lost messages that a worker must be told of.
    pub async fn set_unreported(&self, count: u64) -> Result<(), BrokerError> {
        self.commit(|queue| queue.set_unreported(count)).await
    }

    /// Replaces the queue's own losses with its source's.
    pub async fn follow_losses(&self, source: Option<QueueLosses>) -> Result<(), BrokerError> {
        if self.call(|queue| queue.follow_losses(source)).await? {
            self.commit(|_| ()).await?;
        }
        Ok(())
    }

    /// Makes the queue's letters in the partition `group` wait, except at the `closed` offsets.
    pub async fn follow_letters(
        &self,
        group: GroupId,
        closed: Vec<u64>,
    ) -> Result<(), BrokerError> {
        // A redrive dismisses the letter of a message from before the queue's start.
        if let Some((log_start, floor)) = self.call(|queue| queue.late_start()).await? {
            self.follow_floor(log_start).await?;
            self.follow_floor(floor).await?;
        }
        // The number of waiting letters is derived from their topic after the switch.
        let letters = RedrivenLetters { group, offsets: closed, closed_count: None };
        if !self.call(|queue| queue.has_letters(&letters)).await? {
            self.commit(|queue| queue.set_redriven(letters)).await?;
        }
        Ok(())
    }
}
