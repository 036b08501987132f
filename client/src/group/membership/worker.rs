//! What a worker needs from its member, beyond what an application's stream does.

use highwater_wire::v1;

use super::{DeliveryId, Membership};
use crate::group::finished::Anchor;
use crate::record::Event;
use crate::types::Start;

impl Membership {
    /// Returns whether commits list the events that are finished beyond the offset. In a
    /// transaction, an event is finished only together with all earlier ones.
    fn lists_finished(&self) -> bool {
        self.role.is_worker && !self.role.is_transactional
    }

    /// Returns whether the partition is new to this member, which must load the previous owner's
    /// finished events before it reads.
    pub(in crate::group) fn must_load_finished(&self, assigned: &v1::AssignedPartition) -> bool {
        let is_owned = || {
            let state = self.state.lock();
            state.owned.get(&assigned.partition).is_some_and(|it| it.epoch == assigned.epoch)
        };
        self.lists_finished()
            && assigned.committed_offset.is_some()
            && !assigned.is_wanted_back
            && !is_owned()
    }

    /// Lets commits list the finished events up to this one.
    pub(in crate::group) fn anchor_at(&self, delivery: DeliveryId, event: &Event) {
        if self.lists_finished() {
            let anchor = Anchor::of(event);
            self.state.lock().track(delivery, |tracker| tracker.anchor_at(anchor));
        }
    }

    /// Returns whether the delivery's partition is being revoked, or was lost or rewound. For a
    /// worker, this never becomes false again.
    pub(in crate::group) fn is_revoked(&self, delivery: DeliveryId) -> bool {
        let state = self.state.lock();
        let ownership = state.owned.get(&delivery.partition);
        ownership.is_none_or(|it| it.id != delivery.ownership_id || !it.is_open)
    }

    /// Completes when [`Self::is_revoked`] is true.
    pub(in crate::group) async fn revoked(&self, delivery: DeliveryId) {
        loop {
            let stopped = self.stopped_reading.notified();
            if self.is_revoked(delivery) {
                return;
            }
            stopped.await;
        }
    }

    /// Continues a partition that an error has ended, after its last delivered event.
    pub(in crate::group) fn resume(&self, partition: u32) {
        let mut state = self.state.lock();
        state.last_generation += 1;
        let generation = state.last_generation;
        let Some(ownership) = state.owned.get_mut(&partition).filter(|it| it.is_open) else {
            return;
        };
        ownership.generation = generation;
        let start = ownership.tracker.position().map_or(ownership.start, Start::Offset);
        self.stop_reading(partition);
        self.start_reading(partition, ownership.topic_id.clone(), start, generation);
    }
}
