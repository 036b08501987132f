//! The client library of a connection, as it names itself in ApiVersions (KIP-511).

use super::errors;
use super::wire::{ProtocolError, Reader};

/// librdkafka's `RD_KAFKA_OFFSET_STORED`, which tells it to fetch the committed offset.
const LIBRDKAFKA_OFFSET_STORED: i64 = -1_000;

/// A client library whose faults the broker works around.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ClientSoftware {
    /// librdkafka, or one of its bindings.
    Librdkafka,
    /// Kafka's own `kafka-clients`.
    Java,
    #[default]
    Other,
}

impl ClientSoftware {
    /// Reads the body of ApiVersions version 3 or later.
    pub(super) fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let (name, version) = (body.string()?, body.string()?);
        let is_librdkafka = name.starts_with("confluent-kafka")
            || name.contains("rdkafka")
            || version.contains("rdkafka");
        Ok(match name.as_str() {
            _ if is_librdkafka => Self::Librdkafka,
            "apache-kafka-java" => Self::Java,
            _ => Self::Other,
        })
    }

    /// Whether a producer takes a new epoch after an invalid batch, and renumbers the batches that
    /// it had pipelined after it.
    pub(super) fn restarts_sequence_after_failure(self) -> bool {
        self != Self::Other
    }

    /// Whether a share consumer that fetches again before its first acknowledgement does so by
    /// accident.
    ///
    /// Java's does if a `poll` begins while it handles a response. The first one is slow, because
    /// it loads classes. The further records would stay locked in its buffer during a long job.
    pub(super) fn prefetches_by_accident(self) -> bool {
        self == Self::Java
    }

    /// Whether a share consumer's poll may combine the responses of several nodes. librdkafka
    /// fetches from one node at a time.
    pub(super) fn merges_share_responses(self) -> bool {
        self != Self::Librdkafka
    }

    /// Whether a consumer may never repeat an OffsetFetch that fails with this retriable code.
    ///
    /// librdkafka then leaves the partitions assigned and unread. It does repeat the request, at the
    /// current coordinator, if they also have `UNSTABLE_OFFSET_COMMIT`.
    pub(super) fn abandons_offset_fetch(self, code: i16) -> bool {
        self == Self::Librdkafka
            && matches!(
                code,
                errors::NOT_COORDINATOR
                    | errors::COORDINATOR_NOT_AVAILABLE
                    | errors::COORDINATOR_LOAD_IN_PROGRESS
            )
    }

    /// Returns the offset to send with `UNSTABLE_OFFSET_COMMIT`.
    ///
    /// If that error arrives during a rebalance, librdkafka starts the partition at the offset beside
    /// it. Kafka's -1 then triggers `auto.offset.reset`, which repeats or skips events.
    pub(super) fn unstable_offset(self) -> i64 {
        match self {
            Self::Librdkafka => LIBRDKAFKA_OFFSET_STORED,
            Self::Java | Self::Other => -1,
        }
    }
}
