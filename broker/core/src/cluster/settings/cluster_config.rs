//! The cluster-wide settings that Kafka's tools change at run time: the rules for share groups'
//! dead-letter topics (KIP-1191), and client metrics subscriptions (KIP-714).

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::SetClusterConfig;

use crate::cluster::topic_config::changed;
use crate::error::{Argument, BrokerError};

/// The name under which the brokers' settings are stored. No subscription has it.
pub const BROKERS: &str = "";
/// The broker setting that creates a missing dead-letter topic.
pub const CREATE_DEAD_LETTER_TOPICS: &str = "errors.deadletterqueue.auto.create.topics.enable";
/// The broker setting with the required start of a dead-letter topic's name.
pub const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
/// All settings of [`BROKERS`].
pub const BROKER_KEYS: [&str; 2] = [CREATE_DEAD_LETTER_TOPICS, DEAD_LETTER_PREFIX];

const SUBSCRIPTIONS_MAX: usize = 100;

/// The keys that are set, by subscription. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterConfig(Arc<BTreeMap<String, BTreeMap<String, String>>>);

impl ClusterConfig {
    /// Returns a key of a subscription or of [`BROKERS`], if it is set.
    pub fn get(&self, name: &str, key: &str) -> Option<&str> {
        self.0.get(name)?.get(key).map(String::as_str)
    }

    /// Returns the names of the subscriptions. One exists while it has a key.
    pub fn subscriptions(&self) -> impl Iterator<Item = &String> {
        self.0.keys().filter(|name| *name != BROKERS)
    }

    /// Whether a share group's missing dead-letter topic is created.
    pub fn creates_dead_letter_topics(&self) -> bool {
        self.get(BROKERS, CREATE_DEAD_LETTER_TOPICS) == Some("true")
    }

    /// Returns the required start of the name of a share group's dead-letter topic.
    pub fn dead_letter_prefix(&self) -> &str {
        self.get(BROKERS, DEAD_LETTER_PREFIX).unwrap_or_default()
    }

    /// Applies a change whose values are valid, unless there would be too many subscriptions.
    pub fn apply(&mut self, change: &SetClusterConfig) -> Result<(), BrokerError> {
        let SetClusterConfig { subscription: name, set, unset } = change;
        let current = self.0.get(name);
        let is_new = current.is_none() && name != BROKERS && !set.is_empty();
        if is_new && self.subscriptions().count() >= SUBSCRIPTIONS_MAX {
            return Err(Argument::TopicConfig.error(format!(
                "at most {SUBSCRIPTIONS_MAX} client metrics subscriptions can exist"
            )));
        }
        let values = changed(current.unwrap_or(&BTreeMap::new()), set, unset);
        let all = Arc::make_mut(&mut self.0);
        match values.is_empty() {
            true => all.remove(name),
            false => all.insert(name.clone(), values),
        };
        Ok(())
    }

    pub(crate) fn to_image(&self) -> Vec<SetClusterConfig> {
        let image = |(subscription, set)| SetClusterConfig { subscription, set, unset: Vec::new() };
        BTreeMap::clone(&self.0).into_iter().map(image).collect()
    }

    pub(crate) fn from_image(image: Vec<SetClusterConfig>) -> Self {
        Self(Arc::new(image.into_iter().map(|it| (it.subscription, it.set)).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_are_limited_and_survive_a_snapshot() {
        let set = |name: &str| SetClusterConfig {
            subscription: name.into(),
            set: [("key".into(), "value".into())].into(),
            unset: vec!["key".into()],
        };
        let mut config = ClusterConfig::default();
        (0..SUBSCRIPTIONS_MAX).for_each(|it| config.apply(&set(&it.to_string())).unwrap());
        config.apply(&set("new")).unwrap_err();
        let delete = SetClusterConfig { set: [].into(), ..set("1") };
        for change in [set(BROKERS), set("0"), delete, set("new")] {
            config.apply(&change).unwrap();
        }
        assert_eq!(ClusterConfig::from_image(config.to_image()), config);
    }
}
