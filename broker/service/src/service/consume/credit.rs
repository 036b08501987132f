//! Flow control for a Subscribe stream: the credit that the consumer has granted.

use highwater_wire::v1;

/// The bytes and records that the broker may still send. One message may overdraw either, so that a
/// large batch can always be sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CreditBalance {
    bytes: i64,
    records: i64,
}

impl CreditBalance {
    /// Adds credit, saturating at `i64::MAX`.
    pub(super) fn add(&mut self, credit: &v1::Credit) {
        let clamp = |amount: u64| i64::try_from(amount).unwrap_or(i64::MAX);
        self.bytes = self.bytes.saturating_add(clamp(credit.bytes));
        self.records = self.records.saturating_add(clamp(credit.records));
    }

    /// Whether the broker may send.
    pub(super) fn allows(&self) -> bool {
        self.bytes > 0 && self.records > 0
    }

    /// Returns the remaining bytes, capped at `bytes_max`.
    pub(super) fn bytes_to_read(&self, bytes_max: u64) -> u64 {
        u64::try_from(self.bytes).unwrap_or(0).min(bytes_max)
    }

    /// Returns the remaining records.
    pub(super) fn records_to_read(&self) -> u64 {
        u64::try_from(self.records).unwrap_or(0)
    }

    /// Subtracts the cost of a message.
    pub(super) fn spend(&mut self, bytes: u64, records: u64) {
        let clamp = |amount: u64| i64::try_from(amount).unwrap_or(i64::MAX);
        self.bytes = self.bytes.saturating_sub(clamp(bytes));
        self.records = self.records.saturating_sub(clamp(records));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credits(bytes: u64, records: u64) -> CreditBalance {
        let mut credits = CreditBalance::default();
        credits.add(&v1::Credit { bytes, records });
        credits
    }

    #[test]
    fn both_counts_must_be_positive() {
        assert!(!credits(0, 1).allows());
        assert!(!credits(1, 0).allows());
        assert!(credits(1, 1).allows());
    }

    #[test]
    fn a_large_batch_overdraws_once_and_must_be_paid_back() {
        let mut credits = credits(10, 5);
        credits.spend(1_000, 1);
        assert!(!credits.allows());
        credits.add(&v1::Credit { bytes: 990, records: 0 });
        assert!(!credits.allows(), "a balance of zero allows nothing");
        credits.add(&v1::Credit { bytes: 1, records: 0 });
        assert!(credits.allows());
        assert_eq!(credits.bytes_to_read(100), 1);
    }

    #[test]
    fn huge_credit_saturates_instead_of_wrapping() {
        let mut credits = credits(u64::MAX, u64::MAX);
        credits.add(&v1::Credit { bytes: u64::MAX, records: u64::MAX });
        assert!(credits.allows());
        credits.spend(u64::MAX, u64::MAX);
        credits.spend(u64::MAX, u64::MAX);
        assert!(!credits.allows());
        assert_eq!(credits.bytes_to_read(7), 0);
    }
}
