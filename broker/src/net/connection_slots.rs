//! Counts each user's connections for the connection quota.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// A connection's slot in its user's quota. Dropping it frees the slot.
#[derive(Debug, Default)]
pub(crate) struct ConnectionSlot(Mutex<Option<Taken>>);

#[derive(Debug)]
struct Taken {
    user: String,
    all: Arc<ConnectionCounts>,
}

/// The number of connections of each user that has a limit.
pub(crate) type ConnectionCounts = Mutex<HashMap<String, u64>>;

impl Drop for Taken {
    fn drop(&mut self) {
        let mut all = self.all.lock();
        if let Some(count) = all.get_mut(&self.user) {
            *count -= 1;
            if *count == 0 {
                all.remove(&self.user);
            }
        }
    }
}

impl ConnectionSlot {
    /// Takes one of `user`'s `limit` slots, unless this connection already holds one. Returns false
    /// if none is free.
    pub(crate) fn take(&self, user: &str, all: &Arc<ConnectionCounts>, limit: u64) -> bool {
        let mut taken = self.0.lock();
        if taken.as_ref().is_some_and(|taken| taken.user == user) {
            return true;
        }
        *taken = None;
        let mut counts = all.lock();
        let count = counts.get(user).copied().unwrap_or_default();
        if count >= limit {
            return false;
        }
        counts.insert(user.to_owned(), count + 1);
        *taken = Some(Taken { user: user.to_owned(), all: Arc::clone(all) });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_over_the_limit_gets_no_slot_until_one_is_freed() {
        let all = Arc::default();
        let slots: Vec<ConnectionSlot> = (0..3).map(|_| ConnectionSlot::default()).collect();
        assert!(slots[0].take("shop", &all, 2) && slots[1].take("shop", &all, 2));
        assert!(slots[0].take("shop", &all, 2), "it already holds a slot");
        assert!(!slots[2].take("shop", &all, 2));
        assert!(slots[2].take("other", &all, 2));
        assert!(slots[0].take("other", &all, 2), "another user on the same connection");
        assert!(slots[2].take("shop", &all, 2));
        drop(slots);
        assert!(all.lock().is_empty());
    }
}
