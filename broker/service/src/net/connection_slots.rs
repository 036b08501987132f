//! Counts each user's connections for the connection quota.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// A connection's slot in its user's quota. Dropping it frees the slot.
#[derive(Debug, Default)]
pub struct ConnectionSlot(Mutex<Option<SlotGuard>>);

#[derive(Debug)]
struct SlotGuard {
    user: String,
    shared_counts: Arc<ConnectionCounts>,
}

/// The number of connections of each user that has a limit.
pub type ConnectionCounts = Mutex<HashMap<String, u64>>;

impl Drop for SlotGuard {
    fn drop(&mut self) {
        let mut counts = self.shared_counts.lock();
        if let Some(count) = counts.get_mut(&self.user) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.user);
            }
        }
    }
}

impl ConnectionSlot {
    /// Takes one of `user`'s `limit` slots, unless this connection already holds one. Returns false
    /// if none is free.
    pub fn take(&self, user: &str, shared_counts: &Arc<ConnectionCounts>, limit: u64) -> bool {
        let mut taken = self.0.lock();
        if taken.as_ref().is_some_and(|taken| taken.user == user) {
            return true;
        }
        *taken = None;
        let mut counts = shared_counts.lock();
        let count = counts.get(user).copied().unwrap_or_default();
        if count >= limit {
            return false;
        }
        counts.insert(user.to_owned(), count + 1);
        *taken =
            Some(SlotGuard { user: user.to_owned(), shared_counts: Arc::clone(shared_counts) });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_over_the_limit_gets_no_slot_until_one_is_freed() {
        let counts = Arc::default();
        let slots: Vec<ConnectionSlot> = (0..3).map(|_| ConnectionSlot::default()).collect();
        assert!(slots[0].take("shop", &counts, 2) && slots[1].take("shop", &counts, 2));
        assert!(slots[0].take("shop", &counts, 2), "it already holds a slot");
        assert!(!slots[2].take("shop", &counts, 2));
        assert!(slots[2].take("other", &counts, 2));
        assert!(slots[0].take("other", &counts, 2), "another user on the same connection");
        assert!(slots[2].take("shop", &counts, 2));
        drop(slots);
        assert!(counts.lock().is_empty());
    }
}
