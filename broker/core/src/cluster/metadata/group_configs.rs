//! Stores the configuration of share groups, and applies it to their queues in the same command.

use std::sync::Arc;

use highwater_wire::internal::{MetadataOutcome, SetGroupConfig};

use super::{Metadata, outcome};
use crate::access::dead_letters::update_users;
use crate::cluster::settings::group_config::GroupConfig;
use crate::cluster::view::queues::{QueueView, users_to_image};
use crate::error::{Argument, BrokerError};
use crate::shared_map::SharedMap;

/// Maximum number of names with a configuration.
const GROUP_CONFIGS_MAX: usize = if cfg!(test) { 2 } else { 10_000 };

impl Metadata {
    pub(super) fn set_group_config(&mut self, change: &SetGroupConfig) -> MetadataOutcome {
        outcome(self.change_group_config(change))
    }

    /// Changes nothing unless the group and all its queues accept the change.
    fn change_group_config(&mut self, change: &SetGroupConfig) -> Result<(), BrokerError> {
        let group = change.group.as_str();
        let current = self.group_configs.get(group);
        let changed = current.cloned().unwrap_or_default().changed(change)?;
        let is_new = current.is_none() && !changed.values.is_empty();
        if is_new && self.group_configs.len() >= GROUP_CONFIGS_MAX {
            let why = format!(
                "at most {GROUP_CONFIGS_MAX} groups can be configured; delete the keys of unused ones"
            );
            return Err(Argument::TopicConfig.error(why));
        }
        let settings =
            changed.queue_settings_for(change.set.keys().chain(&change.unset), self.feature_level);
        let updated = self.queues.of_share_group(group).map(|queue| {
            let rejected =
                |error| Argument::TopicConfig.error(format!("queue '{}': {error}", queue.name));
            queue.updated(&settings, &[]).map_err(rejected)
        });
        for mut queue in updated.collect::<Result<Vec<_>, _>>()? {
            update_users(&mut queue.dead_letter_users, change.dead_letter_users.as_ref());
            self.store_queue(queue);
        }
        match changed.values.is_empty() {
            true => drop(self.group_configs.remove(group)),
            false => self.group_configs.insert(group.to_owned(), changed),
        }
        Ok(())
    }

    /// Applies the keys that are set for a share group to its new queue.
    pub(super) fn with_group_config(&self, queue: QueueView) -> Result<QueueView, BrokerError> {
        let Some(config) = queue.share_group().and_then(|group| self.group_configs.get(group))
        else {
            return Ok(queue);
        };
        let mut queue = queue
            .updated(&config.queue_settings_for(config.values.keys(), self.feature_level), &[])?;
        if config.dead_letter_topic().is_some() {
            queue.dead_letter_users.clone_from(&config.dead_letter_users);
        }
        Ok(queue)
    }
}

pub(super) fn to_image(configs: &SharedMap<String, GroupConfig>) -> Vec<SetGroupConfig> {
    let image = |(group, config): &(String, GroupConfig)| SetGroupConfig {
        group: group.clone(),
        set: (*config.values).clone(),
        unset: Vec::new(),
        dead_letter_users: users_to_image(&config.dead_letter_users),
    };
    configs.iter().map(image).collect()
}

pub(super) fn from_image(image: Vec<SetGroupConfig>) -> SharedMap<String, GroupConfig> {
    let config = |stored: SetGroupConfig| {
        let dead_letter_users = Arc::new(stored.dead_letter_users.unwrap_or_default());
        (stored.group, GroupConfig { values: Arc::new(stored.set), dead_letter_users })
    };
    image.into_iter().map(config).collect()
}

#[cfg(test)]
mod tests {
    use highwater_wire::feature_level;
    use highwater_wire::internal::metadata_command::Command;
    use highwater_wire::internal::{DeadLetterUsers, QueueImage, StoredPrincipal};

    use super::super::MetadataMachine;
    use super::super::tests::{apply, create, machine};
    use super::*;
    use crate::cluster::settings::group_config::DEAD_LETTER_TOPIC;
    use crate::cluster::settings::queue_settings::{OnFailure, QueueRetention};
    use crate::replica::StateMachine;

    const LIMIT: &str = "share.delivery.count.limit";

    fn set(group: &str, key: &str, value: &str) -> Command {
        let set = [(key.into(), value.into())].into();
        Command::SetGroupConfig(SetGroupConfig { group: group.into(), set, ..Default::default() })
    }

    fn unset(group: &str) -> Command {
        let (group, unset) = (group.into(), vec![LIMIT.into()]);
        Command::SetGroupConfig(SetGroupConfig { group, unset, ..Default::default() })
    }

    fn queue(name: &str) -> Command {
        let (name, topic, topic_id) = (name.into(), "t".into(), "t-id".into());
        let settings = GroupConfig::default_queue_settings(feature_level::SAFE_QUEUES - 1);
        Command::CreateQueue(QueueImage { name, topic, topic_id, settings, ..Default::default() })
    }

    #[test]
    fn configuration_reaches_the_groups_own_queues_whichever_comes_first() {
        let mut machine = machine();
        let limits = |machine: &MetadataMachine| {
            ["g:t", "g", "h:t"]
                .map(|it| machine.state.queues.get(it).unwrap().settings.max_deliveries)
        };
        let commands = [
            create("t", "t-id", &[1]),
            set("g", LIMIT, "7"),
            queue("g:t"),
            queue("g"),
            queue("h:t"),
        ];
        for (index, command) in (6..).zip(commands) {
            assert_eq!(apply(&mut machine, index, command).reason, "");
        }
        assert_eq!(limits(&machine), [7, 5, 5]);
        apply(&mut machine, 11, set("h", LIMIT, "2"));
        apply(&mut machine, 12, unset("g"));
        assert_eq!(limits(&machine), [5, 5, 2]);

        let before = machine.state.group_configs.get("h").cloned();
        assert_eq!(apply(&mut machine, 13, set("h", DEAD_LETTER_TOPIC, "t")).field, "config");
        machine.restore(13, &machine.image()).unwrap();
        assert_eq!(machine.state.group_configs.get("h").cloned(), before);
    }

    #[test]
    fn existing_queues_adopt_the_safe_defaults_unless_their_group_names_the_key() {
        let mut machine = machine();
        let uncommitted = set("h", "share.isolation.level", "read_uncommitted");
        for (index, command) in
            (6..).zip([create("t", "t-id", &[1]), queue("g:t"), uncommitted, queue("h:t")])
        {
            assert_eq!(apply(&mut machine, index, command).reason, "");
        }
        let settings = |machine: &MetadataMachine, name| {
            let settings = &machine.state.queues.get(name).unwrap().settings;
            (settings.retention, settings.on_failure, settings.is_uncommitted)
        };
        assert_eq!(settings(&machine, "g:t"), (QueueRetention::Topic, OnFailure::Drop, true));
        machine.state.feature_level = feature_level::SAFE_QUEUES;
        machine.state.adopt_safe_queue_defaults();
        machine.restore(9, &machine.image()).unwrap();
        assert_eq!(
            settings(&machine, "g:t"),
            (QueueRetention::Hold, OnFailure::DropRejected, false)
        );
        assert_eq!(
            settings(&machine, "h:t"),
            (QueueRetention::Hold, OnFailure::DropRejected, true)
        );
    }

    #[test]
    fn owner_of_the_dead_letters_reaches_every_queue_through_a_snapshot() {
        let owner = Some(StoredPrincipal { user: "ada".into(), ..Default::default() });
        let users = DeadLetterUsers { owner, editor: None };
        let choose = |group: &str| {
            Command::SetGroupConfig(SetGroupConfig {
                group: group.into(),
                set: [(DEAD_LETTER_TOPIC.into(), "failed".into())].into(),
                unset: Vec::new(),
                dead_letter_users: Some(users.clone()),
            })
        };
        let mut machine = machine();
        let commands =
            [create("t", "t-id", &[1]), queue("g:t"), choose("g"), choose("h"), queue("h:t")];
        for (index, command) in (6..).zip(commands) {
            assert_eq!(apply(&mut machine, index, command).reason, "");
            machine.restore(index, &machine.image()).unwrap();
        }
        for name in ["g:t", "h:t"] {
            assert_eq!(machine.state.queues.get(name).unwrap().dead_letter_users, users, "{name}");
        }
    }

    #[test]
    fn only_names_with_keys_count_towards_the_limit() {
        let mut machine = machine();
        let steps = [
            (set("a", LIMIT, "1"), true),
            (set("b", LIMIT, "1"), true),
            (set("c", LIMIT, "1"), false),
            (set("b", LIMIT, "2"), true),
            (unset("c"), true),
            (unset("a"), true),
            (set("c", LIMIT, "1"), true),
        ];
        for (index, (command, is_accepted)) in (6..).zip(steps) {
            assert_eq!(
                apply(&mut machine, index, command).reason.is_empty(),
                is_accepted,
                "{index}"
            );
        }
    }
}
