//! Counts each user's connections for the connection quota.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// A connection's slot in its user's quota. Dropping it frees the slot.
#[derive(Debug, Default)]
pub(crate) struct Seat(Mutex<Option<Taken>>);

#[derive(Debug)]
struct Taken {
    by: String,
    all: Arc<Seats>,
}

/// The number of connections of each user that has a limit.
pub(crate) type Seats = Mutex<HashMap<String, u64>>;

impl Drop for Taken {
    fn drop(&mut self) {
        let mut all = self.all.lock();
        if let Some(count) = all.get_mut(&self.by) {
            *count -= 1;
            if *count == 0 {
                all.remove(&self.by);
            }
        }
    }
}

impl Seat {
    /// Takes one of the `limit` slots of the user `by`, unless it holds one already. Returns false
    /// if none is free.
    pub(crate) fn take(&self, by: &str, all: &Arc<Seats>, limit: u64) -> bool {
        let mut taken = self.0.lock();
        if taken.as_ref().is_some_and(|taken| taken.by == by) {
            return true;
        }
        *taken = None;
        let mut counts = all.lock();
        let count = counts.get(by).copied().unwrap_or_default();
        if count >= limit {
            return false;
        }
        counts.insert(by.to_owned(), count + 1);
        *taken = Some(Taken { by: by.to_owned(), all: Arc::clone(all) });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_too_many_gets_no_place_until_another_has_ended() {
        let all = Arc::default();
        let seats: Vec<Seat> = (0..3).map(|_| Seat::default()).collect();
        assert!(seats[0].take("shop", &all, 2) && seats[1].take("shop", &all, 2));
        assert!(seats[0].take("shop", &all, 2), "it already holds a slot");
        assert!(!seats[2].take("shop", &all, 2));
        assert!(seats[2].take("other", &all, 2));
        assert!(seats[0].take("other", &all, 2), "another user on the same connection");
        assert!(seats[2].take("shop", &all, 2));
        drop(seats);
        assert!(all.lock().is_empty());
    }
}
