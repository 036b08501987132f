//! Counts what a worker holds, so that its tasks can wait for room or for each other.

use tokio::sync::watch;

/// What a worker holds, or one event's share of that.
#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    /// The events in progress.
    pub(super) events: usize,
    /// Their size.
    pub(super) bytes: usize,
    /// Those that wait neither for their key nor for a retry.
    pub(super) runnable: usize,
    /// Those that wait for the breaker and have not failed yet.
    pub(super) probes: usize,
}

/// The sum of all live [`Share`]s.
#[derive(Clone, Default)]
pub(super) struct LoadMeter(watch::Sender<Load>);

/// A part of the load, which is subtracted on drop.
pub(super) struct Share {
    meter: LoadMeter,
    load: Load,
}

impl LoadMeter {
    pub(super) fn get(&self) -> Load {
        *self.0.borrow()
    }

    pub(super) fn add(&self, load: Load) -> Share {
        self.0.send_if_modified(|total| {
            total.events += load.events;
            total.bytes += load.bytes;
            total.runnable += load.runnable;
            total.probes += load.probes;
            // Nothing waits for more load.
            false
        });
        Share { meter: self.clone(), load }
    }

    /// Waits until the load has fallen far enough for `condition`.
    pub(super) async fn wait_for(&self, condition: impl Fn(&Load) -> bool) {
        // The sender lives as long as `self`.
        _ = self.0.subscribe().wait_for(condition).await;
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.meter.0.send_modify(|total| {
            total.events -= self.load.events;
            total.bytes -= self.load.bytes;
            total.runnable -= self.load.runnable;
            total.probes -= self.load.probes;
        });
    }
}
