//! The leader epoch from which a topic starts, which is above those of earlier topics of its name.
//!
//! Kafka clients that identify topics by name ignore metadata with a lower epoch than they have
//! seen, and would never find the new leader. To readers a re-creation looks like a recovery that
//! truncated the log to offset 0 (ADR 28), so they also validate their positions.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::epochs::RECOVERY_STEP;
use highwater_wire::internal::EpochFloorsImage;

use crate::shared_map::SharedMap;

/// Maximum number of deleted names with their own floor. On overflow, the lowest is removed and
/// applied to all names.
const NAMES_MAX: usize = 1_024;
/// The highest floor, which leaves half of Kafka's 31-bit epochs for elections. A name reaches it
/// after a million re-creations, and then starts over.
const FLOOR_MAX: u64 = 1 << 30;

/// Part of the metadata state machine from feature level 6 on. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct EpochFloors {
    /// The initial epochs of existing topics, unless 0. One never changes, because all initial
    /// replicas of a partition must start with the same log, whenever they are created.
    existing: SharedMap<String, u64>,
    /// The floors for the next topics of deleted names.
    deleted: Arc<BTreeMap<String, u64>>,
    /// The floor for all names.
    global: u64,
}

impl EpochFloors {
    /// Returns the epoch that the first leaders of an existing topic exceed.
    pub(crate) fn initial_epoch(&self, topic: &str) -> u64 {
        self.existing.get(topic).copied().unwrap_or(0)
    }

    pub(crate) fn topic_created(&mut self, topic: &str) {
        let own = match self.deleted.contains_key(topic) {
            true => Arc::make_mut(&mut self.deleted).remove(topic),
            false => None,
        };
        let floor = own.unwrap_or(0).max(self.global);
        if floor > 0 {
            self.existing.insert(topic.to_owned(), floor);
        }
    }

    /// `last_epoch` is the topic's highest known epoch. The step also covers unknown elections.
    pub(crate) fn topic_deleted(&mut self, topic: &str, last_epoch: u64) {
        let initial = self.existing.remove(topic).unwrap_or(0);
        let floor = last_epoch.max(initial).saturating_add(RECOVERY_STEP);
        if floor > FLOOR_MAX {
            return;
        }
        let deleted = Arc::make_mut(&mut self.deleted);
        deleted.insert(topic.to_owned(), floor);
        if deleted.len() > NAMES_MAX {
            let lowest = deleted.values().copied().min().unwrap_or(floor);
            self.global = self.global.max(lowest);
            deleted.retain(|_, floor| *floor > lowest);
        }
    }

    /// Accounts for deletions without a record: before an upgrade, or lost in a metadata recovery.
    pub(crate) fn assume_unknown_deletions(&mut self) {
        self.global = (self.global + RECOVERY_STEP).min(FLOOR_MAX);
    }

    /// Returns the snapshot form; `None` while empty, so that snapshots match those of older nodes.
    pub(crate) fn to_image(&self) -> Option<EpochFloorsImage> {
        let image = EpochFloorsImage {
            existing: self.existing.iter().cloned().collect(),
            deleted: BTreeMap::clone(&self.deleted),
            global: self.global,
        };
        (image != EpochFloorsImage::default()).then_some(image)
    }

    pub(crate) fn from_image(image: EpochFloorsImage) -> Self {
        let EpochFloorsImage { existing, deleted, global } = image;
        Self { existing: existing.into_iter().collect(), deleted: Arc::new(deleted), global }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(floors: &mut EpochFloors, topic: &str) -> u64 {
        floors.topic_created(topic);
        floors.initial_epoch(topic)
    }

    #[test]
    fn each_topic_of_a_name_starts_above_the_one_before() {
        let mut floors = EpochFloors::default();
        assert_eq!(create(&mut floors, "orders"), 0);
        assert_eq!(floors.to_image(), None);
        floors.topic_deleted("orders", 9);
        let mut floors = EpochFloors::from_image(floors.to_image().unwrap());
        assert_eq!((create(&mut floors, "orders"), create(&mut floors, "bills")), (1_009, 0));
        let mut floors = EpochFloors::from_image(floors.to_image().unwrap());
        // The deleting node knows no epoch.
        floors.topic_deleted("orders", 0);
        assert_eq!(create(&mut floors, "orders"), 2_009);
    }

    #[test]
    fn floor_of_an_evicted_name_applies_to_new_topics_only() {
        let mut floors = EpochFloors::default();
        create(&mut floors, "old");
        for number in 0..=NAMES_MAX as u64 {
            floors.topic_deleted(&format!("t{number}"), 10 + number);
        }
        assert_eq!(floors.deleted.len(), NAMES_MAX);
        assert_eq!((create(&mut floors, "t0"), floors.initial_epoch("old")), (1_010, 0));
    }

    #[test]
    fn epochs_stay_within_the_range_of_kafka() {
        let mut floors = EpochFloors::default();
        floors.topic_deleted("orders", FLOOR_MAX);
        assert_eq!(create(&mut floors, "orders"), 0);
    }
}
