//! Divides a subscription's byte budget among its streams.
//!
//! Flow control is credit-based: a broker may send only as many bytes as the driver has granted.
//! The byte budget (`credit_bytes`) is split evenly among the streams. Outstanding credit plus
//! buffered bytes stays within the budget, with two exceptions:
//!
//! - Each broker's last message may exceed its credit.
//! - A stream keeps the larger share that it was granted when there were fewer streams until it has
//!   used it up. At worst, this doubles the budget.

use highwater_wire::v1;
use highwater_wire::v1::subscribe_request::Message as Request;

use super::Driver;

impl Driver {
    /// Returns one stream's share of the byte budget.
    pub(super) fn credit_share(&self, streams: usize) -> u64 {
        (self.settings.credit_bytes as u64 / streams.max(1) as u64).max(1)
    }

    /// Returns the part of the budget that is neither buffered nor granted, given each stream's
    /// share.
    pub(super) fn free_credit(&self, share: u64) -> u64 {
        let buffered = self.budget.rearm_and_get_buffered((share / 4).max(1));
        // Credit granted when there were fewer streams is counted only up to the current share, so
        // that an idle stream cannot starve the others.
        let granted: u64 = self
            .streams
            .values()
            .map(|broker| u64::try_from(broker.credit).unwrap_or(0).min(share))
            .sum();
        (self.settings.credit_bytes as u64).saturating_sub(buffered).saturating_sub(granted)
    }

    /// Tops up the credit of streams that are running low.
    pub(super) fn grant_credit(&mut self) {
        let share = self.credit_share(self.streams.len());
        let mut free = self.free_credit(share);
        for broker in self.streams.values_mut() {
            let bytes = share.saturating_sub(u64::try_from(broker.credit).unwrap_or(0)).min(free);
            if bytes == 0 || (broker.credit > 0 && bytes < share / 4) {
                continue;
            }
            free -= bytes;
            // The broker's counter is negative too. Those bytes were charged when they arrived, so
            // repaying them takes nothing from the budget, which may be smaller than one batch.
            let bytes = bytes + broker.overdraft();
            broker.credit = broker.credit.saturating_add(i64::try_from(bytes).unwrap_or(i64::MAX));
            broker.stream.send(Request::Credit(v1::Credit { bytes, records: 0 }));
        }
    }
}
