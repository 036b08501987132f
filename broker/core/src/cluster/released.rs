//! The released functions whose errors have a kind inside the broker (ADR 97).
//!
//! Programs match on `InvalidArgument` and `Overloaded`, so these return those variants. The broker
//! itself must not call them, because the kind decides the Kafka error code.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::{MetadataCommand, MetadataOutcome};

use super::{Node, TopicView, topic_config};
use crate::error::{Argument, BrokerError};

fn without_kind(error: BrokerError) -> BrokerError {
    match error {
        BrokerError::Argument { field, why, .. } => BrokerError::InvalidArgument { field, why },
        BrokerError::Capacity { kind, limit } => {
            BrokerError::Overloaded { what: kind.description(), limit }
        }
        error => error,
    }
}

impl Node {
    /// Proposes a command through the metadata leader, and waits until this node has applied it. A
    /// rejection by the state machine becomes the matching [`BrokerError`].
    pub async fn propose_metadata(
        &self,
        command: MetadataCommand,
    ) -> Result<MetadataOutcome, BrokerError> {
        self.propose_command(command).await.map_err(without_kind)
    }

    /// Proposes a command without forwarding it, for `NodeService.ProposeMetadata`. Fails with
    /// `NotLeader` unless this node is the metadata leader. The outcome may be a rejection by the
    /// state machine.
    pub async fn propose_metadata_here(
        &self,
        command: MetadataCommand,
    ) -> Result<MetadataOutcome, BrokerError> {
        let mut outcome = self.propose_command_here(command).await?;
        if Argument::from_code(&outcome.reason).is_some() {
            outcome.reason = "INVALID_ARGUMENT".to_owned();
        }
        Ok(outcome)
    }

    /// Creates a topic and waits until its partitions have leaders. A `replication_factor` of 0
    /// selects the default. The caller must have validated `config`.
    pub async fn create_topic(
        &self,
        name: &str,
        partitions: u32,
        replication_factor: u32,
        config: BTreeMap<String, String>,
    ) -> Result<Arc<TopicView>, BrokerError> {
        self.create_assigned_topic(name, partitions, replication_factor, Vec::new(), config)
            .await
            .map_err(without_kind)
    }

    /// Grows a topic to `partitions` partitions and waits until they have leaders. Existing records
    /// stay in place, but keys map to different partitions afterwards.
    pub async fn add_partitions(
        &self,
        name: &str,
        partitions: u32,
    ) -> Result<Arc<TopicView>, BrokerError> {
        self.add_assigned_partitions(name, partitions, Vec::new()).await.map_err(without_kind)
    }
}

/// Checks keys and values before they are proposed.
pub fn check(config: &BTreeMap<String, String>) -> Result<(), BrokerError> {
    topic_config::check(config).map_err(without_kind)
}

/// Rejects a change after which a topic's settings would contradict each other.
pub fn check_change(
    current: &BTreeMap<String, String>,
    set: &BTreeMap<String, String>,
    unset: &[String],
) -> Result<(), BrokerError> {
    topic_config::check_change(current, set, unset).map_err(without_kind)
}

/// Validates the names of keys to reset to their defaults.
pub fn check_names(names: &[String]) -> Result<(), BrokerError> {
    topic_config::check_names(names).map_err(without_kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::CapacityLimit;

    #[test]
    fn released_variant_has_the_same_reason_and_message() {
        for error in [
            Argument::TopicName.error_for("a b", "has a space"),
            CapacityLimit::Topics.exceeded("5".to_owned()),
        ] {
            let observe =
                |error: &BrokerError| (error.reason(), error.to_string(), error.is_retriable());
            let expected = observe(&error);
            assert_eq!(observe(&without_kind(error)), expected);
        }
    }

    #[test]
    fn config_checks_return_the_released_variant() {
        let one = |key: &str, value: &str| BTreeMap::from([(key.to_owned(), value.to_owned())]);
        for result in [
            check(&one("retention.ms", "soon")),
            check_names(&["nonsense".to_owned()]),
            check_change(
                &one("min.compaction.lag.ms", "10"),
                &one("max.compaction.lag.ms", "9"),
                &[],
            ),
        ] {
            assert!(matches!(result, Err(BrokerError::InvalidArgument { .. })), "{result:?}");
        }
    }
}
