//! The settings of tiered storage, which have Kafka's names (KIP-405, KIP-950).
//!
//! The rules apply only to topics that are or were tiered: earlier versions stored the other keys
//! with any values.

use std::collections::BTreeMap;

use super::{CLEANUP_POLICY, TopicConfig, invalid};
use crate::error::BrokerError;
use crate::internal_topics::is_internal;

pub(super) const ENABLE: &str = "remote.storage.enable";
pub(super) const COPY_DISABLE: &str = "remote.log.copy.disable";
pub(super) const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
pub(super) const LOCAL_BYTES: &str = "local.retention.bytes";
pub(super) const LOCAL_MS: &str = "local.retention.ms";
pub(super) const KEYS: [&str; 5] = [ENABLE, COPY_DISABLE, DELETE_ON_DISABLE, LOCAL_BYTES, LOCAL_MS];

/// A topic's parsed settings for tiered storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TieringConfig {
    pub is_enabled: bool,
    /// Whether uploads are paused. Uploaded records stay readable.
    pub is_copy_disabled: bool,
    /// Whether records that are only in the store are deleted while tiering is off.
    pub deletes_on_disable: bool,
    /// Age at which uploaded records leave the disk; `None` means never.
    pub local_retention_ms: Option<u64>,
    /// Size of a partition above which uploaded records leave the disk; `None` means no limit.
    pub local_retention_bytes: Option<u64>,
}

impl TieringConfig {
    pub fn read(config: &BTreeMap<String, String>) -> Self {
        let topic = TopicConfig::read(config);
        let local = |name: &str, total: Option<u64>| match config
            .get(name)
            .and_then(|value| value.parse::<i64>().ok())
        {
            None | Some(-2) => total.filter(|_| topic.delete),
            Some(limit) => u64::try_from(limit).ok(),
        };
        Self {
            is_enabled: is_true(config, ENABLE),
            is_copy_disabled: is_true(config, COPY_DISABLE),
            deletes_on_disable: is_true(config, DELETE_ON_DISABLE)
                && !super::is_cleanup_paused(config),
            local_retention_ms: local(LOCAL_MS, topic.retention_ms),
            local_retention_bytes: local(LOCAL_BYTES, topic.retention_bytes),
        }
    }
}

/// What a topic's earlier settings may have done to its log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TopicHistory {
    pub(crate) was_tiered: bool,
    pub(crate) was_compacted: bool,
}

fn is_true(config: &BTreeMap<String, String>, name: &str) -> bool {
    config.get(name).is_some_and(|value| value == "true")
}

/// Checks the whole configuration that a user requests for a topic. `has_store` is whether a store
/// is available to it.
pub fn check_tiering(
    topic: &str,
    config: &BTreeMap<String, String>,
    has_store: bool,
) -> Result<(), BrokerError> {
    if !is_true(config, ENABLE) {
        return Ok(());
    }
    if is_internal(topic) {
        return Err(invalid(ENABLE, "an internal topic cannot use tiered storage".into()));
    }
    if !has_store {
        let why = "tiered storage needs a store: set remote.url in every node's configuration";
        return Err(invalid(ENABLE, why.into()));
    }
    let (local, total) = (TieringConfig::read(config), TopicConfig::read(config));
    for (name, local_limit, total_name, total_limit) in [
        (LOCAL_MS, local.local_retention_ms, "retention.ms", total.retention_ms),
        (LOCAL_BYTES, local.local_retention_bytes, "retention.bytes", total.retention_bytes),
    ] {
        if let Some(limit) = total_limit.filter(|_| total.delete)
            && local_limit.is_none_or(|local_limit| local_limit > limit)
        {
            return Err(invalid(name, format!("must not exceed {total_name}, which is {limit}")));
        }
    }
    check_tiering_change(TopicHistory::default(), config, config)
}

/// Rejects a change that would compact a tiered log, tier a compacted one, or delete remote records
/// without consent.
pub(crate) fn check_tiering_change(
    history: TopicHistory,
    current: &BTreeMap<String, String>,
    changed: &BTreeMap<String, String>,
) -> Result<(), BrokerError> {
    let compacts = |config: &BTreeMap<String, String>| TopicConfig::read(config).compact;
    if history.was_tiered && compacts(changed) {
        let why = "a topic that uses or has used tiered storage cannot be compacted";
        return Err(invalid(CLEANUP_POLICY, why.into()));
    }
    let is_enabled = is_true(changed, ENABLE);
    if is_enabled && (history.was_compacted || compacts(current) || compacts(changed)) {
        let why = "a topic that is or was compacted cannot use tiered storage";
        return Err(invalid(ENABLE, why.into()));
    }
    if is_true(current, ENABLE) && !is_enabled && !is_true(changed, DELETE_ON_DISABLE) {
        let why = format!(
            "turning it off deletes the events that are only in the store; also set \
             {DELETE_ON_DISABLE}=true, or keep them and stop uploading with {COPY_DISABLE}=true"
        );
        return Err(invalid(ENABLE, why));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tiered(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let pairs = [(ENABLE, "true")].into_iter().chain(pairs.iter().copied());
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn local_retention_defaults_to_the_total() {
        for (value, expected) in [("-2", Some(9)), ("-1", None), ("0", Some(0))] {
            let config = tiered(&[("retention.ms", "9"), (LOCAL_MS, value)]);
            assert_eq!(TieringConfig::read(&config).local_retention_ms, expected);
        }
        assert_eq!(TieringConfig::read(&tiered(&[(CLEANUP_POLICY, "")])).local_retention_ms, None);
    }

    #[test]
    fn rules_apply_only_to_tiered_topics() {
        for (topic, mut config, has_store, why) in [
            ("t", tiered(&[]), false, "remote.url"),
            ("__audit", tiered(&[]), true, "internal"),
            ("t", tiered(&[(CLEANUP_POLICY, "compact,delete")]), true, "compacted"),
            ("t", tiered(&[(LOCAL_MS, "-1")]), true, "exceed retention.ms"),
            ("t", tiered(&[(LOCAL_BYTES, "2"), ("retention.bytes", "1")]), true, "which is 1"),
        ] {
            let error = check_tiering(topic, &config, has_store).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
            config.insert(ENABLE.to_owned(), "false".to_owned());
            check_tiering(topic, &config, has_store).unwrap();
        }
    }
}
