//! Stores the configuration of share groups, and applies it to their queues in the same command.

use std::sync::Arc;

use highwater_proto::internal::{MetadataOutcome, SetGroupConfig};

use super::Metadata;
use super::checks::invalid;
use crate::cluster::group_config::GroupConfig;
use crate::error::{Argument, BrokerError};
use crate::shared_map::SharedMap;

/// Maximum number of names with a configuration.
const GROUP_CONFIGS_MAX: usize = if cfg!(test) { 2 } else { 10_000 };

impl Metadata {
    pub(super) fn set_group_config(&mut self, change: &SetGroupConfig) -> MetadataOutcome {
        let current = self.group_configs.get(&change.group);
        let is_full = current.is_none() && self.group_configs.len() >= GROUP_CONFIGS_MAX;
        let changed = match current.cloned().unwrap_or_default().changed(change) {
            Ok(changed) => changed,
            Err(BrokerError::InvalidArgument { field, why }) => return invalid(&field, &why),
            Err(error) => return invalid(Argument::TopicConfig.name(), &error.to_string()),
        };
        if changed.0.is_empty() {
            self.group_configs.remove(&change.group);
        } else if is_full {
            let why = format!(
                "at most {GROUP_CONFIGS_MAX} groups can be configured; delete the keys of unused ones"
            );
            return invalid(Argument::TopicConfig.name(), &why);
        } else {
            self.group_configs.insert(change.group.clone(), changed.clone());
        }
        MetadataOutcome::default()
    }
}

pub(super) fn to_image(configs: &SharedMap<String, GroupConfig>) -> Vec<SetGroupConfig> {
    let image = |(group, config): &(String, GroupConfig)| SetGroupConfig {
        group: group.clone(),
        set: (*config.0).clone(),
        unset: Vec::new(),
    };
    configs.iter().map(image).collect()
}

pub(super) fn from_image(image: Vec<SetGroupConfig>) -> SharedMap<String, GroupConfig> {
    image.into_iter().map(|it| (it.group, GroupConfig(Arc::new(it.set)))).collect()
}
