//! Lets concurrent threads share one slow operation, such as a sync.

use std::io;
use std::sync::{Arc, OnceLock};

use parking_lot::{Condvar, Mutex, MutexGuard};

/// Runs one operation at a time, on the items of all threads that waited for it to start.
#[derive(Debug)]
pub(super) struct GroupCommit<T, R> {
    next: Mutex<Group<T, R>>,
    finished: Condvar,
}

#[derive(Debug)]
struct Group<T, R> {
    items: Vec<T>,
    outcome: Arc<OnceLock<io::Result<R>>>,
    /// Whether the previous group is still running.
    is_blocked: bool,
}

impl<T, R> Default for GroupCommit<T, R> {
    fn default() -> Self {
        let next = Group { items: Vec::new(), outcome: Arc::default(), is_blocked: false };
        Self { next: Mutex::new(next), finished: Condvar::new() }
    }
}

impl<T, R: Copy> GroupCommit<T, R> {
    /// Returns the outcome of a `commit`, on this thread or another, that starts after this call
    /// and includes `item`.
    pub(super) fn run(
        &self,
        item: T,
        commit: impl FnOnce(Vec<T>) -> io::Result<R>,
    ) -> io::Result<R> {
        let mut next = self.next.lock();
        next.items.push(item);
        let shared = Arc::clone(&next.outcome);
        self.finished.wait_while(&mut next, |next| next.is_blocked && shared.get().is_none());
        if let Some(outcome) = shared.get() {
            return copy(outcome);
        }
        let items = std::mem::take(&mut next.items);
        (next.outcome, next.is_blocked) = (Arc::default(), true);
        let outcome = MutexGuard::unlocked(&mut next, || commit(items));
        shared.get_or_init(|| copy(&outcome));
        next.is_blocked = false;
        self.finished.notify_all();
        outcome
    }
}

fn copy<R: Copy>(outcome: &io::Result<R>) -> io::Result<R> {
    outcome.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_that_wait_share_the_next_commit_and_its_failure() {
        let group = &GroupCommit::<u8, ()>::default();
        let fail = |items: Vec<u8>| Err(io::Error::other(format!("{} items", items.len())));
        std::thread::scope(|scope| {
            let mut waiting = Vec::new();
            let first = group.run(0, |items| {
                assert_eq!(items, [0]);
                waiting.extend((1..=3).map(|item| scope.spawn(move || group.run(item, fail))));
                while group.next.lock().items.len() < 3 {
                    std::thread::yield_now();
                }
                Ok(())
            });
            first.unwrap();
            for thread in waiting {
                assert_eq!(thread.join().unwrap().unwrap_err().to_string(), "3 items");
            }
        });
    }
}
