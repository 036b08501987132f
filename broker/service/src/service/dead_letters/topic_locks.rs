//! One lock for each topic, so that a slow or throttled request blocks no other topic.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use tokio::sync::{Mutex, OwnedMutexGuard};

#[derive(Default)]
pub(super) struct TopicLocks(parking_lot::Mutex<HashMap<String, Weak<Mutex<()>>>>);

impl TopicLocks {
    pub(super) async fn lock(&self, topic: &str) -> OwnedMutexGuard<()> {
        self.mutex_for(topic).lock_owned().await
    }

    fn mutex_for(&self, topic: &str) -> Arc<Mutex<()>> {
        let mut locks = self.0.lock();
        locks.retain(|_, lock| lock.strong_count() > 0);
        locks.get(topic).and_then(Weak::upgrade).unwrap_or_else(|| {
            let lock = Arc::default();
            locks.insert(topic.to_owned(), Arc::downgrade(&lock));
            lock
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn lock_blocks_only_the_same_topic() {
        let locks = TopicLocks::default();
        let held = locks.lock("a").now_or_never().unwrap();
        assert!(locks.lock("a").now_or_never().is_none());
        assert!(locks.lock("b").now_or_never().is_some());
        drop(held);
        assert!(locks.lock("a").now_or_never().is_some());
    }
}
