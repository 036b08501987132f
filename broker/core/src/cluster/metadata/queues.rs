//! The commands that create, change and delete queues.

use highwater_wire::internal::{DeleteQueue, MetadataOutcome, QueueImage, UpdateQueue};

use super::{Metadata, outcome, unknown_topic};
use crate::access::dead_letters::update_users;
use crate::cluster::settings::queue_settings::committed_settings;
use crate::cluster::view::queues::QueueCatalog;
use crate::cluster::view::queues::{QueueId, QueueView};
use crate::error::{BrokerError, QueueErrorKind};

impl Metadata {
    pub(super) fn create_queue(&mut self, index: u64, create: &QueueImage) -> MetadataOutcome {
        let Some(topic) = self.topics.get(&create.topic).filter(|it| it.id == create.topic_id)
        else {
            return unknown_topic(&create.topic);
        };
        let image = QueueImage {
            id: self.id_floor + index,
            initial_partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            ..create.clone()
        };
        outcome(self.add_queue(image))
    }

    fn add_queue(&mut self, image: QueueImage) -> Result<(), BrokerError> {
        if let Some(existing) = self.queues.get(&image.name) {
            return Err(QueueErrorKind::exists(&existing.name, &existing.topic));
        }
        self.queues.check_room(&image.topic_id)?;
        self.store_queue(self.with_group_config(QueueView::new(image, self.feature_level)?)?);
        Ok(())
    }

    pub(super) fn update_queue(&mut self, update: &UpdateQueue) -> MetadataOutcome {
        let queue = self.queue(&update.name, update.id);
        let set = committed_settings(&update.set);
        let kept = update.kept.as_ref();
        let updated = queue.and_then(|queue| queue.updated_keeping(&set, &update.unset, kept));
        outcome(updated.map(|mut queue| {
            update_users(&mut queue.dead_letter_users, update.dead_letter_users.as_ref());
            self.store_queue(queue);
        }))
    }

    pub(super) fn delete_queue(&mut self, delete: &DeleteQueue) -> MetadataOutcome {
        let found = self.queue(&delete.name, delete.id).map(drop);
        outcome(found.map(|()| self.remove_queue(&delete.name)))
    }

    /// Removes the share groups' queues of a deleted topic, so that the groups start again on a new
    /// topic of that name, as in Kafka. Other queues remain, and report the deletion.
    pub(super) fn delete_share_queues(&mut self, topic_id: &str) {
        let mut queues = self.queues.of_topic(topic_id).to_vec();
        queues.retain(|queue| queue.share_group().is_some());
        queues.iter().for_each(|queue| self.remove_queue(&queue.name));
    }

    /// Adds a queue, or replaces the one with its name.
    pub(super) fn store_queue(&mut self, queue: QueueView) {
        self.remove_queue(&queue.name);
        self.touch_letter_topic(&queue);
        self.queues.insert(queue);
    }

    fn remove_queue(&mut self, name: &str) {
        let Some(queue) = self.queues.get(name).cloned() else { return };
        self.touch_letter_topic(&queue);
        self.queues.remove(name);
    }

    /// Marks the queue's dead-letter topic as changed, because its replicas' settings depend on
    /// whether it has writers.
    fn touch_letter_topic(&mut self, queue: &QueueView) {
        if let Some(target) = queue.settings.dead_letter_target() {
            self.topics.config_mut(target);
        }
    }

    /// Gives the existing queues the defaults of `feature_level::SAFE_QUEUES`.
    pub(super) fn adopt_safe_queue_defaults(&mut self) {
        self.queues = QueueCatalog::from_image(self.queues.to_image(), self.feature_level);
        for queue in Vec::from_iter(self.queues.values().cloned()) {
            let Some(group) = queue.share_group() else { continue };
            let config = self.group_configs.get(group).cloned().unwrap_or_default();
            if let Ok(updated) = queue.updated(&config.safer_settings(&queue.settings), &[]) {
                self.store_queue(updated);
            }
        }
    }

    fn queue(&self, name: &str, id: QueueId) -> Result<&QueueView, BrokerError> {
        let queue = self.queues.get(name).filter(|queue| queue.id == id);
        queue.map(AsRef::as_ref).ok_or_else(|| QueueErrorKind::unknown(name))
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::metadata_command::Command;
    use highwater_wire::internal::{AddPartitions, DeleteTopic, PartitionPlacement};
    use highwater_wire::v1::{Position, position};

    use super::super::tests::{apply, create, machine};
    use super::*;
    use crate::cluster::view::queues::QueueStart;
    use crate::replica::StateMachine;

    fn queue(name: &str, topic: &str) -> QueueImage {
        let settings = [("on_failure".into(), "drop".into())].into();
        let (name, topic, topic_id) = (name.into(), topic.into(), format!("{topic}-id"));
        QueueImage { name, topic, topic_id, settings, ..Default::default() }
    }

    fn update(id: QueueId, key: &str, value: &str) -> Command {
        let set = [(key.into(), value.into())].into();
        Command::UpdateQueue(UpdateQueue { name: "q".into(), id, set, ..Default::default() })
    }

    #[test]
    fn commands_for_an_earlier_queue_do_not_affect_a_later_one() {
        let mut machine = machine();
        let new = Command::CreateQueue(queue("q", "t"));
        let delete = Command::DeleteQueue(DeleteQueue { name: "q".into(), id: 8 });
        let steps = [
            (new.clone(), "UNKNOWN_TOPIC"),
            (create("t", "t-id", &[1]), ""),
            (new.clone(), ""),
            (new.clone(), "QUEUE_EXISTS"),
            (delete.clone(), ""),
            (new, ""),
            (delete, "UNKNOWN_QUEUE"),
            (update(8, "lock", "1s"), "UNKNOWN_QUEUE"),
            (update(11, "order", "key"), "INVALID_ARGUMENT"),
            (update(11, "lock", "5M"), ""),
            (update(11, "lock", "120s"), ""),
            (update(11, "lock_max", "1m"), "INVALID_ARGUMENT"),
        ];
        for (index, (command, reason)) in (6..).zip(steps) {
            assert_eq!(apply(&mut machine, index, command).reason, reason, "{index}");
        }
        let before = machine.state.queues.get("q").unwrap().clone();
        assert_eq!(before.overrides["lock"], "2m");
        machine.restore(20, &machine.image()).unwrap();
        assert_eq!(machine.state.queues.of_topic("t-id"), [before]);
    }

    #[test]
    fn queue_starts_at_offset_zero_in_added_partitions() {
        let mut machine = machine();
        apply(&mut machine, 6, create("t", "t-id", &[1]));
        let start = Some(Position { at: Some(position::At::End(position::End {})) });
        apply(&mut machine, 7, Command::CreateQueue(QueueImage { start, ..queue("q", "t") }));
        let placements = vec![PartitionPlacement { nodes: vec![1], is_pinned: false }];
        let add = AddPartitions { name: "t".into(), id: "t-id".into(), partitions: 1, placements };
        apply(&mut machine, 8, Command::AddPartitions(add));
        let queue = machine.state.queues.get("q").unwrap();
        assert_eq!(
            [0, 1].map(|it| queue.start_in(it)),
            [QueueStart::Latest, QueueStart::Offset(0)]
        );
    }

    #[test]
    fn deleting_a_topic_removes_only_the_queues_of_share_groups() {
        let mut machine = machine();
        apply(&mut machine, 6, create("t", "t-id", &[1]));
        apply(&mut machine, 7, Command::CreateQueue(queue("q", "t")));
        apply(&mut machine, 8, Command::CreateQueue(queue("g:t", "t")));
        let delete = DeleteTopic { name: "t".into(), id: "t-id".into() };
        apply(&mut machine, 9, Command::DeleteTopic(delete));
        assert!(machine.state.queues.values().map(|queue| &queue.name).eq(["q"]));
    }

    #[test]
    fn queues_are_limited_per_topic_and_in_all() {
        let mut machine = machine();
        let mut indexes = 6..;
        for (topic, room, limit) in
            [("a", 100, "TOO_MANY_TOPIC_QUEUES"), ("b", 50, "TOO_MANY_QUEUES")]
        {
            let mut run = |command| apply(&mut machine, indexes.next().unwrap(), command).reason;
            run(create(topic, &format!("{topic}-id"), &[1]));
            for number in 0..=room {
                let reason = run(Command::CreateQueue(queue(&format!("{topic}{number}"), topic)));
                assert_eq!(reason, if number < room { "" } else { limit });
            }
        }
    }
}
