//! Budgets for decoded records that have not been written to a client yet.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::cores;
use super::fair_limit::{FairLimit, Permit};
use crate::error::BrokerError;
use crate::metrics::{GaugeGuard, Metrics};

/// The bytes that a read may hold without a reservation. Records up to this size never wait for
/// memory, so stalled clients cannot block them.
pub const UNRESERVED_BYTES_MAX: usize = 128 << 10;

/// How long a read waits for memory before it fails with `OVERLOADED`.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// A node's limits on reads that decode records.
///
/// To avoid deadlocks, a caller that holds memory of one budget may wait only for a budget listed
/// after it.
#[derive(Debug)]
pub struct ReadLimits {
    /// Records collected for pages.
    pub pages: MemoryBudget,
    /// Records received from another node. Separate from `records`, because a reader holds this
    /// memory while the other node waits for its own: two nodes could otherwise block each other.
    pub forwarded: MemoryBudget,
    /// Records that were decompressed, and large ones that are copied into a response.
    pub records: MemoryBudget,
    /// Large keys and values that were decoded with their schemas, until a page or a response holds
    /// them.
    pub schema_json: MemoryBudget,
    /// Large records rendered as JSON.
    pub json: MemoryBudget,
    /// Blocking threads that decode records.
    pub threads: FairLimit,
}

impl ReadLimits {
    pub fn new(metrics: &Arc<Metrics>) -> Self {
        Self {
            pages: MemoryBudget::new("memory for pages", 128 << 20, metrics),
            forwarded: MemoryBudget::new("memory for forwarded events", 128 << 20, metrics),
            records: MemoryBudget::new("memory for decoded events", 256 << 20, metrics),
            schema_json: MemoryBudget::new("memory for schema decoding", 128 << 20, metrics),
            json: MemoryBudget::new("memory for events as JSON", 128 << 20, metrics),
            threads: FairLimit::new(16 * cores(), 2 * cores()),
        }
    }
}

/// Memory shared by all readers of a node. The readers of one topic can hold a quarter of it.
#[derive(Debug)]
pub struct MemoryBudget {
    name: &'static str,
    limit: FairLimit,
    metrics: Arc<Metrics>,
}

/// Memory taken from a [`MemoryBudget`], returned on drop. The default is empty.
#[derive(Debug, Default)]
pub struct Reservation {
    permits: Vec<(Permit, GaugeGuard)>,
    bytes: usize,
}

impl MemoryBudget {
    pub fn new(name: &'static str, bytes_max: u32, metrics: &Arc<Metrics>) -> Self {
        Self { name, limit: FairLimit::new(bytes_max, bytes_max / 4), metrics: Arc::clone(metrics) }
    }

    /// Whether the caller may hold `bytes` in total. Grows `reservation` if memory is plentiful.
    pub fn try_grow(&self, topic: &str, reservation: &mut Reservation, bytes: usize) -> bool {
        if bytes <= reservation.bytes_max() {
            return true;
        }
        // Geometric growth keeps the limit's lock off the path of each record.
        let more = (bytes - reservation.bytes_max()).max(reservation.bytes_max() / 2);
        let Some(permit) = self.limit.try_acquire_spare(topic, units(more)) else { return false };
        reservation.permits.push((permit, self.metrics.reader_memory_reserved(more)));
        reservation.bytes += more;
        true
    }

    /// Waits for `bytes`. The caller must not hold memory of this budget.
    pub async fn reserve(&self, topic: &str, bytes: usize) -> Result<Reservation, BrokerError> {
        let granted = tokio::time::timeout(WAIT_MAX, self.limit.acquire(topic, units(bytes))).await;
        let permit = granted.map_err(|_| BrokerError::Overloaded {
            what: self.name,
            limit: format!("{} MiB per topic", self.limit.topic_max() >> 20),
        })?;
        let permits = vec![(permit, self.metrics.reader_memory_reserved(bytes))];
        Ok(Reservation { permits, bytes })
    }
}

fn units(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

impl Reservation {
    /// Returns how many bytes the holder may keep in memory, including the unreserved allowance.
    pub fn bytes_max(&self) -> usize {
        UNRESERVED_BYTES_MAX + self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.permits.is_empty()
    }

    /// Wraps `bytes` so that they hold the reservation until their last reference is dropped.
    pub fn attach(self: Arc<Self>, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes { bytes, _reservation: self })
    }
}

struct ReservedBytes {
    bytes: Bytes,
    _reservation: Arc<Reservation>,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn an_exhausted_budget_delays_only_large_records_of_the_same_topic() {
        let budget = MemoryBudget::new("test memory", 4 << 20, &Arc::default());
        let held = Arc::new(budget.reserve("stalled", 1 << 20).await.unwrap());
        let unsent = held.attach(Bytes::from_static(b"response")).slice(1..);

        let mut small = Reservation::default();
        assert!(budget.try_grow("stalled", &mut small, UNRESERVED_BYTES_MAX));
        assert!(!budget.try_grow("stalled", &mut small, UNRESERVED_BYTES_MAX + 1));
        assert!(budget.reserve("stalled", 1).now_or_never().is_none());
        budget.reserve("other", 1 << 20).await.unwrap();

        drop(unsent);
        budget.reserve("stalled", 1 << 20).await.unwrap();
    }
}
