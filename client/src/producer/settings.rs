//! A producer's settings. `ProducerBuilder` documents them and sets the defaults.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::partition::ProducerIdentity;
use crate::record::{Acks, Compression};

/// A producer's settings.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) topic: String,
    pub(crate) linger: Duration,
    pub(crate) batch_bytes_max: usize,
    pub(crate) unacked_bytes_max: usize,
    pub(crate) compression: Compression,
    pub(crate) acks: Acks,
    pub(crate) idempotent: bool,
    pub(crate) request_timeout: Duration,
    pub(crate) delivery_timeout: Duration,
    pub(crate) partition: Option<u32>,
    pub(crate) source: String,
    pub(crate) topic_wait: Duration,
    pub(crate) retries_disk_full: bool,
    /// Whether the producer sends atomic and conditional batches.
    pub(crate) is_conditional: bool,
    /// Set if the producer publishes in transactions.
    pub(crate) transaction: Option<Arc<TransactionBinding>>,
}

/// The transaction in which a producer currently publishes.
#[derive(Debug)]
pub(crate) struct TransactionBinding {
    pub(super) name: String,
    pub(super) identity: Mutex<ProducerIdentity>,
}

impl TransactionBinding {
    pub(super) fn identity(&self) -> ProducerIdentity {
        *self.identity.lock()
    }
}
