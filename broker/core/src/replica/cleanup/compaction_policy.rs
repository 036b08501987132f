//! When compaction starts, and how the compactor makes sure that a topic is still compacted.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{mpsc, oneshot};

use crate::replica::options::PartitionSettings;
use crate::replica::runtime::background::StopSignal;

/// Interval at which a waiting compactor checks whether the node is stopping.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The conditions that start a pass over a compacted partition. Any one is enough.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct CompactionTriggers {
    /// The share of the partition's bytes that is not compacted yet.
    pub(crate) dirty_ratio_min: f64,
    /// The age of the oldest record that is not compacted yet, in milliseconds of append time.
    pub(crate) lag_ms_max: Option<i64>,
    /// What a pass must free, if sweeps measure that to start one.
    pub(crate) gain_min: Option<GainMin>,
    /// Whether to start a pass that only drops the records below the log start offset.
    pub(crate) erases: bool,
}

/// The gain from which a sweep compacts a partition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum GainMin {
    /// Enough space to be worth the copy.
    Worthwhile,
    /// Any record, because the superseded ones are users' events.
    AnyRecord,
}

impl Default for CompactionTriggers {
    fn default() -> Self {
        Self { dirty_ratio_min: 0.5, lag_ms_max: None, gain_min: None, erases: false }
    }
}

/// A request for a partition's settings, including every change that was acknowledged before the
/// request. Dropping `response` means that the settings are unknown.
#[derive(Debug)]
pub(crate) struct SettingsRequest {
    pub(crate) group: u64,
    pub(crate) response: oneshot::Sender<ConfirmedSettings>,
}

/// The response to a [`SettingsRequest`].
#[derive(Debug)]
pub(crate) struct ConfirmedSettings {
    pub(crate) settings: PartitionSettings,
    /// The IDs of the queues whose unfinished messages must not be compacted.
    pub(crate) holding_queues: Vec<u64>,
}

/// The compactor's connection to the cluster's metadata.
///
/// A replica can receive records while its node's metadata lags behind. Without this check, it
/// could compact records that were published after compaction was turned off.
#[derive(Clone, Debug, Default)]
pub(crate) struct SettingsSource(Arc<OnceLock<mpsc::Sender<SettingsRequest>>>);

impl SettingsSource {
    /// Returns the compactor's requests. Only the first call's receiver gets any.
    pub(crate) fn connect(&self) -> mpsc::Receiver<SettingsRequest> {
        let (sender, requests) = mpsc::channel(1);
        self.0.get_or_init(|| sender);
        requests
    }

    /// Blocks until it is known whether `settings` are current, and returns the holding queues if
    /// they are. They always are in an engine that runs without a cluster.
    pub(crate) fn confirm(
        &self,
        group: u64,
        settings: &PartitionSettings,
        stopping: &StopSignal,
    ) -> Option<Vec<u64>> {
        let Some(requests) = self.0.get() else { return Some(Vec::new()) };
        let (response, current) = oneshot::channel();
        requests.try_send(SettingsRequest { group, response }).ok()?;
        let current = receive(current, stopping)?;
        (current.settings == *settings).then_some(current.holding_queues)
    }
}

/// Blocks until the response arrives. Returns `None` if its sender is dropped or the node stops.
pub(crate) fn receive<T>(mut response: oneshot::Receiver<T>, stopping: &StopSignal) -> Option<T> {
    while !stopping.wait(POLL_INTERVAL) {
        match response.try_recv() {
            Err(TryRecvError::Empty) => {}
            outcome => return outcome.ok(),
        }
    }
    None
}
