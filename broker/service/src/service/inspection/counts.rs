//! Counts a consumer's backlog for a finding.

use crate::findings::Count;
use crate::service::Lag;
use crate::service::queues::risks::MessageCount;

/// Counts a group's lag, and the offsets that open transactions hold back.
pub(super) fn count_unconsumed(lag: Lag, held_back: u64) -> Count {
    let known = u64::try_from(lag.known).unwrap_or(0).saturating_add(held_back);
    Count { known, is_partial: lag.unknown_partitions > 0, is_estimate: held_back > 0 }
}

impl From<MessageCount> for Count {
    fn from(count: MessageCount) -> Self {
        Self::new(count.known, count.is_partial)
    }
}
