//! The size limits of records and batches, by topic, protocol and feature level. See ADR 35.

use highwater_wire::batch::{
    BATCH_BYTES_MAX, BatchLimits, LARGE_RECORD_BYTES_MAX, RECORD_BYTES_MAX,
};

use crate::cluster::topic_config::TopicConfig;
use crate::error::BrokerError;

/// Kafka's default for `max.message.bytes`: 1 MiB plus a batch's offset and length fields.
const KAFKA_DEFAULT_BYTES_MAX: usize = RECORD_BYTES_MAX + 12;

/// Returns a topic's limits for native clients: `max.message.bytes` applies to each record, before
/// compression.
pub(super) fn batch_limits(config: &TopicConfig) -> BatchLimits {
    let record_bytes_max = config.record_bytes_max as usize;
    BatchLimits { keys_required: config.compact, ..BatchLimits::for_records(record_bytes_max) }
}

/// Returns a topic's limits for Kafka clients: `max.message.bytes` applies to the whole batch,
/// after compression.
pub(super) fn kafka_batch_limits(config: &TopicConfig) -> BatchLimits {
    let limits = batch_limits(config);
    let batch_bytes_max = match limits.record_bytes_max {
        // Our default stands for Kafka's, and released versions stored Kafka's as ours.
        RECORD_BYTES_MAX => KAFKA_DEFAULT_BYTES_MAX,
        bytes => bytes,
    };
    BatchLimits { batch_bytes_max, record_bytes_max: LARGE_RECORD_BYTES_MAX, ..limits }
}

/// Rejects an oversized batch.
pub(super) fn check_batch_bytes(bytes: usize, limits: &BatchLimits) -> Result<(), BrokerError> {
    let bytes_max = limits.batch_bytes_max;
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(BrokerError::TooLarge {
        what: "batch",
        bytes: bytes as u64,
        bytes_max: bytes_max as u64,
        setting: if bytes_max == BATCH_BYTES_MAX { "fixed" } else { "max.message.bytes" },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(record_bytes_max: u32) -> TopicConfig {
        TopicConfig { record_bytes_max, ..TopicConfig::read(&Default::default()) }
    }

    #[test]
    fn native_limit_applies_to_records() {
        assert_eq!(batch_limits(&TopicConfig::read(&Default::default())), BatchLimits::default());
        let small = batch_limits(&topic(100));
        assert_eq!((small.record_bytes_max, small.batch_bytes_max), (100, BATCH_BYTES_MAX));
        assert_eq!(batch_limits(&topic(20 << 20)), BatchLimits::CEILING);
    }

    #[test]
    fn kafka_limit_applies_to_batches() {
        for (setting, batch_bytes_max) in
            [(100, 100), (1 << 20, 1_048_588), (1_048_588, 1_048_588), (10 << 20, 10 << 20)]
        {
            let limits = kafka_batch_limits(&topic(setting));
            assert_eq!(limits.batch_bytes_max, batch_bytes_max);
            assert_eq!(limits.record_bytes_max, LARGE_RECORD_BYTES_MAX);
        }
    }
}
