//! Ranked locks, which prevent deadlocks through a global lock order.
//!
//! Debug builds panic on any violation, even without contention. The storage crate's locks come
//! after all of these.

use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// The lock order. A thread may only acquire a rank later than all that it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// A node's out-of-service replicas.
    OutOfService,
    /// The replicas that an engine has open.
    Replicas,
    /// A worker and its Raft cores. A thread that submits work may run the worker itself.
    Worker,
    /// The hard states of all replicas.
    Journal,
    /// The work queued for the next sync.
    PendingSync,
    /// A briefly held lock, under which no other ranked lock is acquired.
    Leaf,
}

thread_local! {
    static HELD: RefCell<Vec<Rank>> = const { RefCell::new(Vec::new()) };
}

/// A lock with its rank in the lock order.
#[derive(Debug)]
pub struct RankedLock<L> {
    rank: Rank,
    lock: L,
}

impl<L> RankedLock<L> {
    pub const fn new(rank: Rank, lock: L) -> Self {
        Self { rank, lock }
    }
}

impl<T> RankedLock<Mutex<T>> {
    pub fn lock(&self) -> RankedGuard<MutexGuard<'_, T>> {
        self.rank.check();
        RankedGuard::new(self.rank, self.lock.lock())
    }

    /// Acquires the lock if it is free. This cannot deadlock, so the order is not checked.
    pub fn try_lock(&self) -> Option<RankedGuard<MutexGuard<'_, T>>> {
        self.lock.try_lock().map(|guard| RankedGuard::new(self.rank, guard))
    }
}

impl<T> RankedLock<RwLock<T>> {
    pub fn read(&self) -> RankedGuard<RwLockReadGuard<'_, T>> {
        self.rank.check();
        RankedGuard::new(self.rank, self.lock.read())
    }

    pub fn write(&self) -> RankedGuard<RwLockWriteGuard<'_, T>> {
        self.rank.check();
        RankedGuard::new(self.rank, self.lock.write())
    }
}

impl Rank {
    /// Panics if this thread holds a lock of the same or a later rank.
    fn check(self) {
        if cfg!(debug_assertions) {
            let last = HELD.with_borrow(|held| held.iter().max().copied());
            assert!(
                last < Some(self),
                "locks out of order: {self:?} requested while holding {last:?}"
            );
        }
    }
}

/// The guard of a ranked lock.
#[derive(Debug)]
pub struct RankedGuard<G> {
    // Dropped first, so the rank stays recorded for as long as the lock is held.
    guard: G,
    _rank: HeldRank,
}

impl<G> RankedGuard<G> {
    fn new(rank: Rank, guard: G) -> Self {
        if cfg!(debug_assertions) {
            HELD.with_borrow_mut(|held| held.push(rank));
        }
        Self { guard, _rank: HeldRank(rank) }
    }
}

impl<T> RankedGuard<MutexGuard<'_, T>> {
    /// Releases the lock until `condition` is notified.
    pub fn wait(&mut self, condition: &Condvar) {
        condition.wait(&mut self.guard);
    }

    /// Like [`Self::wait`], with a timeout.
    pub fn wait_for(&mut self, condition: &Condvar, timeout: Duration) {
        condition.wait_for(&mut self.guard, timeout);
    }

    /// Waits on `condition` while `should_wait` holds, for at most `timeout`.
    pub(crate) fn wait_while_for(
        &mut self,
        condition: &Condvar,
        should_wait: impl FnMut(&mut T) -> bool,
        timeout: Duration,
    ) {
        condition.wait_while_for(&mut self.guard, should_wait, timeout);
    }
}

impl<G: Deref> Deref for RankedGuard<G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for RankedGuard<G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

/// Removes a rank from this thread's held ranks when dropped.
#[derive(Debug)]
struct HeldRank(Rank);

impl Drop for HeldRank {
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            // At thread exit, a guard may outlive the thread-local.
            let _ = HELD.try_with(|held| {
                let mut held = held.borrow_mut();
                if let Some(position) = held.iter().rposition(|rank| *rank == self.0) {
                    held.swap_remove(position);
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_acquired_in_rank_order_can_be_released_in_any_order() {
        let replicas = RankedLock::new(Rank::Replicas, RwLock::new(1));
        let worker = RankedLock::new(Rank::Worker, Mutex::new(2));
        let leaf = RankedLock::new(Rank::Leaf, Mutex::new(3));
        for _ in 0..2 {
            let outer = replicas.read();
            let inner = worker.lock();
            assert_eq!(*outer + *inner + *leaf.lock(), 6);
            drop(outer);
            drop(inner);
        }
        *replicas.write() += 1;
        assert_eq!(*replicas.read(), 2);
    }

    #[test]
    #[should_panic(expected = "locks out of order: Replicas requested while holding Some(Worker)")]
    fn acquiring_an_earlier_rank_panics() {
        let replicas = RankedLock::new(Rank::Replicas, RwLock::new(()));
        let worker = RankedLock::new(Rank::Worker, Mutex::new(()));
        let _held = worker.try_lock().expect("the lock is free");
        drop(replicas.read());
    }

    #[test]
    #[should_panic(expected = "locks out of order")]
    fn holding_two_leaf_locks_panics() {
        let (one, two) = (
            RankedLock::new(Rank::Leaf, Mutex::new(())),
            RankedLock::new(Rank::Leaf, Mutex::new(())),
        );
        let _held = one.lock();
        drop(two.lock());
    }
}
