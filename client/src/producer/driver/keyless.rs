//! Chooses the partition for records without a key.

use std::time::Duration;

use tokio::time::Instant;

use super::Driver;

/// How long keyless records may wait in a partition's queue, beyond the linger time, before later
/// keyless records go to another partition.
const KEYLESS_WAIT_MAX: Duration = Duration::from_millis(25);

impl Driver {
    /// Rotates the partition for records without a key.
    ///
    /// Records that arrive one at a time go round-robin. While requests are in flight, they stick
    /// to one partition until it has received a full batch's worth of bytes. Otherwise the next,
    /// idle partition would send immediately and every record would form its own batch. Kafka's
    /// producer does the same (KIP-794).
    pub(super) fn spread_keyless(&mut self, number: u32, bytes: usize) {
        if !self.shared.is_keyless_partition(number) {
            return;
        }
        self.keyless_bytes += bytes;
        if self.requests.is_empty() || self.keyless_bytes >= self.shared.settings.batch_bytes_max {
            self.rotate_keyless(number);
        }
    }

    pub(super) fn rotate_keyless(&mut self, number: u32) {
        if self.shared.rotate_keyless(number) {
            self.keyless_bytes = 0;
        }
    }

    /// Redirects later keyless records if this partition's oldest batch, queued at `since`, is
    /// stuck. Returns when to check again.
    pub(super) fn reroute_stuck_keyless(
        &mut self,
        number: u32,
        since: Instant,
        now: Instant,
    ) -> Option<Instant> {
        if !self.shared.is_keyless_partition(number) {
            return None;
        }
        let until = since + self.shared.settings.linger + KEYLESS_WAIT_MAX;
        if now < until {
            return Some(until);
        }
        self.rotate_keyless(number);
        None
    }
}
