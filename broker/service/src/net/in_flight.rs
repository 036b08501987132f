//! Limits the produce bytes that await acknowledgement, per connection and per node.
//!
//! A connection that waits for a permit is not read, so flow control pushes back on the producer.
//! These limits never reject a batch.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::metrics::{GaugeGuard, Metrics};

/// A semaphore that counts bytes.
#[derive(Debug)]
pub struct ByteBudget {
    semaphore: Arc<Semaphore>,
    bytes_max: u32,
}

impl ByteBudget {
    /// Creates a budget, capped at 4 GiB.
    pub fn new(bytes_max: u64) -> Self {
        let bytes_max = u32::try_from(bytes_max).unwrap_or(u32::MAX);
        let permits = usize::try_from(bytes_max).unwrap_or(Semaphore::MAX_PERMITS);
        Self { semaphore: Arc::new(Semaphore::new(permits.min(Semaphore::MAX_PERMITS))), bytes_max }
    }

    /// Whether nothing is left, which is always the case while a caller waits.
    pub(super) fn is_exhausted(&self) -> bool {
        self.semaphore.available_permits() == 0
    }

    /// Waits for `bytes` in FIFO order, so that small batches cannot starve large ones.
    pub async fn acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        // A request above the whole budget would wait forever.
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.bytes_max);
        // This fails only if the semaphore is closed, which never happens.
        Arc::clone(&self.semaphore).acquire_many_owned(bytes).await.ok()
    }

    #[cfg(test)]
    fn available(&self) -> usize {
        self.semaphore.available_permits()
    }
}

/// The in-flight limits that apply to one connection.
#[derive(Debug)]
pub struct InFlight {
    connection: ByteBudget,
    node: Arc<ByteBudget>,
    metrics: Arc<Metrics>,
}

/// Counts bytes as in flight until it is dropped.
#[derive(Debug)]
pub struct InFlightPermit {
    /// Of the connection and of the node.
    permits: [Option<OwnedSemaphorePermit>; 2],
    gauge: Option<GaugeGuard>,
}

impl InFlightPermit {
    /// Releases all but `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize, metrics: &Metrics) {
        for permit in self.permits.iter_mut().flatten() {
            drop(permit.split(permit.num_permits().saturating_sub(bytes)));
        }
        // Subtract first, so that the gauge never exceeds the limit.
        drop(self.gauge.take());
        self.gauge = (bytes > 0).then(|| metrics.produce_in_flight(bytes as u64));
    }
}

impl InFlight {
    /// Creates the limits of a new connection.
    pub(crate) fn new(
        connection_bytes_max: u64,
        node: Arc<ByteBudget>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self { connection: ByteBudget::new(connection_bytes_max), node, metrics }
    }

    /// The connection's limit.
    pub fn connection_bytes_max(&self) -> u32 {
        self.connection.bytes_max
    }

    /// Waits until `bytes` fit into both limits.
    pub async fn acquire(&self, bytes: usize) -> InFlightPermit {
        // Connection first, so that a connection at its own limit holds none of the node's budget.
        let connection = self.connection.acquire(bytes).await;
        let node = self.node.acquire(bytes).await;
        let gauge = self.metrics.produce_in_flight(bytes as u64);
        InFlightPermit { permits: [connection, node], gauge: Some(gauge) }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn in_flight(connection: u64, node: &Arc<ByteBudget>) -> InFlight {
        InFlight::new(connection, Arc::clone(node), Arc::new(Metrics::new()))
    }

    #[test]
    fn connection_at_its_limit_holds_no_further_node_budget() {
        let node = Arc::new(ByteBudget::new(100));
        let connection = in_flight(10, &node);
        let first = connection.acquire(8).now_or_never().unwrap();
        let mut second = Box::pin(connection.acquire(3));
        assert!(second.as_mut().now_or_never().is_none());
        assert_eq!(node.available(), 92, "a waiting batch holds none of the node's budget");
        drop(first);
        let second = second.now_or_never().unwrap();
        assert_eq!(node.available(), 97);
        drop(second);
        assert_eq!(node.available(), 100);
    }

    #[test]
    fn connections_share_the_node_limit() {
        let node = Arc::new(ByteBudget::new(10));
        let (one, two) = (in_flight(10, &node), in_flight(10, &node));
        let first = one.acquire(6).now_or_never().unwrap();
        let mut second = Box::pin(two.acquire(6));
        assert!(second.as_mut().now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
    }

    #[test]
    fn shrinking_releases_what_each_limit_holds_beyond_the_remaining_bytes() {
        let node = Arc::new(ByteBudget::new(100));
        let limits = in_flight(10, &node);
        let mut permit = limits.acquire(50).now_or_never().unwrap();
        for (bytes, available) in [(20, (0, 80)), (4, (6, 96)), (0, (10, 100))] {
            permit.shrink_to(bytes, &limits.metrics);
            assert_eq!((limits.connection.available(), node.available()), available);
        }
    }

    #[test]
    fn oversized_batch_takes_the_whole_budget() {
        let node = Arc::new(ByteBudget::new(10));
        let connection = in_flight(5, &node);
        let all = connection.acquire(50).now_or_never().unwrap();
        assert!(connection.acquire(1).now_or_never().is_none());
        drop(all);
        assert!(connection.acquire(1).now_or_never().is_some());
    }
}
