//! Validates a partition's position when `cluster recover` may have truncated the log before it.
//!
//! The driver looks up where the position's leader epoch ends, and does not read the partition
//! while that lookup is in flight. [`highwater_wire::epochs`] defines when a lookup is needed.

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use highwater_wire::epochs::last_before_recovery;

use super::Driver;
use crate::consumer::queue::Item;
use crate::epochs::EpochEnd;
use crate::error::{AdminError, ConsumeError, Refusal};
use crate::types::Start;

/// The lookups in flight.
#[derive(Default)]
pub(super) struct Validations {
    pub(super) in_flight: FuturesUnordered<BoxFuture<'static, ValidationResult>>,
    last_id: u64,
}

/// The reason for validating a position.
pub(super) enum Trigger {
    /// A batch arrived with this leader epoch, which is far enough ahead to suggest a recovery.
    Epoch(u64),
    /// The log ends before the position.
    BeyondEnd(Refusal),
}

/// A finished lookup.
pub(super) struct ValidationResult {
    id: u64,
    partition: u32,
    position: i64,
    leader_epoch: u64,
    trigger: Trigger,
    epoch_end: Result<EpochEnd, AdminError>,
}

impl Driver {
    /// Stops reading a partition and looks up whether its position is still in the log.
    pub(super) fn validate(&mut self, partition: u32, trigger: Trigger) {
        let Some(cursor) = self.cursors.get_mut(&partition) else { return };
        let (Start::Offset(position), Some(leader_epoch)) = (cursor.next, cursor.leader_epoch)
        else {
            if let Trigger::BeyondEnd(refusal) = trigger {
                self.end_partition(partition, refusal);
            }
            return;
        };
        if let Some(broker) = cursor.stream.and_then(|stream| self.streams.get(&stream)) {
            broker.stop(&self.settings.topic, partition);
        }
        cursor.detach(self.client.shared.env.now(), None);
        self.validations.last_id += 1;
        let id = self.validations.last_id;
        cursor.validation = Some(id);
        let (admin, topic) = (self.client.admin(), self.settings.topic.clone());
        let lookup = async move {
            let epoch_end =
                admin.epoch_end(&topic, partition, last_before_recovery(leader_epoch)).await;
            ValidationResult { id, partition, position, leader_epoch, trigger, epoch_end }
        };
        self.validations.in_flight.push(lookup.boxed());
    }

    pub(super) fn on_validated(&mut self, validated: ValidationResult) {
        let ValidationResult { id, partition, position, leader_epoch, trigger, epoch_end } =
            validated;
        let shared = &self.client.shared;
        // If the ids differ, a seek has made the lookup obsolete.
        let cursor = self.cursors.get_mut(&partition);
        let Some(cursor) = cursor.filter(|cursor| cursor.validation == Some(id)) else { return };
        cursor.validation = None;
        if let Ok(end) = &epoch_end
            && let Some(truncated_to) = end.truncates(position, leader_epoch)
        {
            cursor.next = Start::Offset(truncated_to);
            cursor.leader_epoch = Some(end.current_leader_epoch);
            let topic = self.settings.topic.clone();
            let error = ConsumeError::Truncated { topic, partition, position, truncated_to };
            let generation = cursor.generation;
            _ = self.items.send(Item::Error { partition, generation, is_final: false, error });
            return;
        }
        match (trigger, epoch_end) {
            (Trigger::BeyondEnd(refusal), _) => self.end_partition(partition, refusal),
            (Trigger::Epoch(batch_epoch), Ok(end)) if end.current_leader_epoch >= batch_epoch => {
                cursor.leader_epoch = Some(batch_epoch);
            }
            // The lookup failed, or a deposed leader served it. When reading resumes, the same
            // batch triggers another lookup.
            (Trigger::Epoch(_), epoch_end) => {
                if let Err(AdminError::Refused(refusal)) = epoch_end {
                    cursor.last_error = Some(refusal);
                }
                cursor.retry_at =
                    Some(cursor.backoff.record_failure(&shared.config.retry, &shared.env));
            }
        }
    }
}
