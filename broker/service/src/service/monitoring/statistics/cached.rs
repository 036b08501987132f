//! Reuses a value that is computed from the whole cluster, for a time that grows with the cluster.
//!
//! Computing it therefore takes a bounded share of the processor however many pages are requested,
//! and nothing while none is.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::env::{Clock, Tasks};
use crate::service::invalidation::Invalidation;

/// A value that covers at most this many items is computed for every request.
const ALWAYS_CURRENT_ITEMS_MAX: usize = 100;
/// How long each further item keeps a value fresh. An item takes a few microseconds to compute.
const FRESH_PER_ITEM: Duration = Duration::from_millis(1);
/// The longest time for which a value is fresh.
const FRESH_MAX: Duration = Duration::from_secs(10);

/// Computes a value, and returns it with the number of items, such as partitions, that it covers.
type Computation<T> = BoxFuture<'static, (T, usize)>;

/// The latest value. Once it is no longer fresh, it is served for as long again while its successor
/// is computed in the background.
pub(in crate::service) struct Cached<T> {
    latest: Mutex<Option<Entry<T>>>,
    invalidation: Invalidation,
    /// Held during a computation, so that concurrent requests share one.
    computing: Arc<tokio::sync::Mutex<()>>,
}

struct Entry<T> {
    value: Arc<T>,
    started_at: Duration,
    fresh_for: Duration,
}

impl<T: Send + Sync + 'static> Default for Cached<T> {
    fn default() -> Self {
        Self::new(Invalidation::default())
    }
}

impl<T: Send + Sync + 'static> Cached<T> {
    pub(in crate::service) fn new(invalidation: Invalidation) -> Self {
        Self { latest: Mutex::default(), invalidation, computing: Arc::default() }
    }

    /// Returns a recent value, and waits for `compute` only if there is none.
    pub(in crate::service) async fn get(
        self: &Arc<Self>,
        clock: &Arc<dyn Clock>,
        tasks: &Tasks,
        compute: impl FnOnce() -> Computation<T>,
    ) -> Arc<T> {
        let requested_at = clock.monotonic();
        if let Some((value, is_fresh)) = self.usable_at(requested_at) {
            if !is_fresh && let Ok(computing) = Arc::clone(&self.computing).try_lock_owned() {
                let (cached, clock, computation) = (Arc::clone(self), Arc::clone(clock), compute());
                tasks.spawn(async move {
                    cached.store(&*clock, computation).await;
                    drop(computing);
                });
            }
            return value;
        }
        let _computing = self.computing.lock().await;
        match self.usable_at(requested_at) {
            Some((value, _)) => value,
            None => self.store(&**clock, compute()).await,
        }
    }

    /// Returns the latest value, however old.
    pub(super) fn latest(&self) -> Option<Arc<T>> {
        self.latest.lock().as_ref().map(|entry| Arc::clone(&entry.value))
    }

    /// Stops serving the latest value, and the one that is being computed.
    pub(super) fn invalidate(&self, clock: &dyn Clock) {
        self.invalidation.invalidate(clock);
    }

    /// Returns the value for a request at `time`, and whether it is fresh.
    fn usable_at(&self, time: Duration) -> Option<(Arc<T>, bool)> {
        let latest = self.latest.lock();
        let entry = latest.as_ref().filter(|entry| self.invalidation.is_valid(entry.started_at))?;
        let is_usable = time < entry.started_at + 2 * entry.fresh_for;
        is_usable.then(|| (Arc::clone(&entry.value), time < entry.started_at + entry.fresh_for))
    }

    async fn store(&self, clock: &dyn Clock, computation: Computation<T>) -> Arc<T> {
        let started_at = clock.monotonic();
        let (value, items) = computation.await;
        let items = u32::try_from(items.saturating_sub(ALWAYS_CURRENT_ITEMS_MAX));
        let fresh_for = items.map_or(FRESH_MAX, |items| (FRESH_PER_ITEM * items).min(FRESH_MAX));
        let value = Arc::new(value);
        let entry = Entry { value: Arc::clone(&value), started_at, fresh_for };
        // Free the previous value, which may be large, after the lock.
        let _previous = self.latest.lock().replace(entry);
        value
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::env::ManualClock;

    #[tokio::test]
    async fn large_value_is_reused_then_replaced_in_the_background_and_finally_expires() {
        let (manual, cached) = (Arc::<ManualClock>::default(), Arc::<Cached<u64>>::default());
        let clock: Arc<dyn Clock> = manual.clone();
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        // Each value is the second in which it was computed.
        let get = async |second: u64, items: usize| {
            *manual.0.lock() = Duration::from_secs(second);
            let value = cached.get(&clock, &tasks, || std::future::ready((second, items)).boxed());
            let value = *value.await;
            drop(cached.computing.lock().await);
            value
        };
        assert_eq!([get(1, 100).await, get(2, 100).await], [1, 2], "a small one is never reused");
        assert_eq!([get(3, 50_000).await, get(12, 50_000).await], [3, 3]);
        assert_eq!([get(14, 50_000).await, get(15, 50_000).await], [3, 14]);
        cached.invalidate(&*clock);
        assert_eq!([get(16, 50_000).await, get(36, 50_000).await], [16, 36]);
    }
}
