//! Derives the options of consumer groups from the configuration.

use std::time::Duration;

use super::Config;
use crate::groups::GroupOptions;

/// The default of `groups.session_timeout_ms`.
pub(super) const SESSION_TIMEOUT_MS: u32 = 10_000;
/// Kafka's session timeout, which KIP-848 members get unless `groups.session_timeout_ms` is set.
const KAFKA_SESSION_TIMEOUT_MS: u32 = 45_000;

impl Config {
    /// Returns the settings of consumer group coordinators.
    pub(crate) fn to_group_options(&self) -> GroupOptions {
        let size = |number: u32| usize::try_from(number).unwrap_or(usize::MAX);
        let groups = &self.groups;
        let is_session_timeout_set = self.origins.contains_key("groups.session_timeout_ms")
            || groups.session_timeout_ms != SESSION_TIMEOUT_MS;
        let consumer_session_timeout_ms = if is_session_timeout_set {
            groups.session_timeout_ms
        } else {
            KAFKA_SESSION_TIMEOUT_MS
        };
        GroupOptions {
            consumer_session_timeout: Duration::from_millis(consumer_session_timeout_ms.into()),
            offsets_partitions: groups.offsets_partitions,
            offsets_replication_factor: groups.offsets_replication_factor,
            initial_delay: Duration::from_millis(self.kafka.first_rebalance_ms),
            offsets_retention: groups
                .offsets_retention_ms
                .map_or(Duration::MAX, Duration::from_millis),
            session_timeout: Duration::from_millis(groups.session_timeout_ms.into()),
            progress_timeout: Duration::from_millis(groups.progress_timeout_ms.into()),
            groups_max: size(groups.groups),
            members_max: size(groups.members),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_consumers_get_45_seconds_unless_the_session_timeout_is_set() {
        let mut config = Config::default();
        let options = config.to_group_options();
        assert_eq!(options.session_timeout, Duration::from_secs(10));
        assert_eq!(options.consumer_session_timeout, Duration::from_secs(45));
        config.groups.session_timeout_ms = 6_000;
        assert_eq!(config.to_group_options().consumer_session_timeout, Duration::from_secs(6));
    }
}
