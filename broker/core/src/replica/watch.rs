//! Lets a reader of many partitions find those that have changed, without visiting the others.
//!
//! The reader arms a [`Watch`] on a replica and then reads it. The next change that readers can see
//! adds the watch's key to the reader's [`ReadySet`], and disarms the watch. A reader that is slow or
//! gone therefore costs a worker one notification per partition, however many batches follow.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::core::ReplicaView;

/// The keys of one reader's watches that have fired.
#[derive(Debug, Default)]
pub struct ReadySet {
    keys: Mutex<Vec<usize>>,
    filled: Notify,
}

impl ReadySet {
    /// Removes and returns the keys. They may include those of watches that were dropped since.
    pub fn take(&self) -> Vec<usize> {
        // The buffer stays, so that workers do not allocate.
        self.keys.lock().split_off(0)
    }

    /// Waits until there is a key. Cancel safe.
    pub async fn wait(&self) {
        while self.keys.lock().is_empty() {
            self.filled.notified().await;
        }
    }
}

/// A reader's interest in one partition. It does not keep the replica's files open.
#[derive(Debug, Default)]
pub struct Watch(Option<Arc<Watcher>>);

#[derive(Debug)]
struct Watcher {
    ready: Arc<ReadySet>,
    key: usize,
    list: Arc<WatcherList>,
    /// Whether this watcher is in `list`.
    is_armed: AtomicBool,
}

type WatcherList = Mutex<Vec<Weak<Watcher>>>;

impl Watch {
    pub(super) fn arm(&mut self, Watchers(list): &Watchers, ready: &Arc<ReadySet>, key: usize) {
        self.0.take_if(|watcher| !Arc::ptr_eq(&watcher.list, list));
        let watcher = self.0.get_or_insert_with(|| {
            let (ready, list) = (Arc::clone(ready), Arc::clone(list));
            Arc::new(Watcher { ready, key, list, is_armed: AtomicBool::new(false) })
        });
        if watcher.is_armed.swap(true, Ordering::AcqRel) {
            return;
        }
        let mut list = list.lock();
        if list.len() == list.capacity() {
            // An idle replica never drains its list. Leaving half of it free amortizes this scan.
            list.retain(|watcher| watcher.strong_count() > 0);
            let live = list.len();
            list.reserve(live);
        }
        list.push(Arc::downgrade(watcher));
    }
}

/// The armed watches of one replica. Its lock precedes that of a [`ReadySet`], which is a leaf.
#[derive(Debug, Default)]
pub(crate) struct Watchers(Arc<WatcherList>);

impl Watchers {
    /// Fires the watches if readers can see the difference. An uncommitted append fires none.
    pub(crate) fn view_changed(&self, old: &ReplicaView, new: &ReplicaView, wakeups: &mut Wakeups) {
        let visible = |it: &ReplicaView| {
            let role = (it.is_leader, it.is_in_service, it.leader, it.term);
            (it.high_watermark, it.stable_offset, it.log_start_offset, role)
        };
        if visible(old) != visible(new) {
            self.fire(wakeups);
        }
    }

    /// Fires all watches.
    pub(crate) fn fire(&self, wakeups: &mut Wakeups) {
        for watcher in self.0.lock().drain(..).filter_map(|watcher| watcher.upgrade()) {
            watcher.is_armed.store(false, Ordering::Release);
            let mut keys = watcher.ready.keys.lock();
            if keys.is_empty() {
                wakeups.0.push(Arc::clone(&watcher.ready));
            }
            keys.push(watcher.key);
        }
    }
}

/// Wakes readers when it is dropped, so that each wakes once for the changes of many replicas.
#[derive(Debug, Default)]
pub(crate) struct Wakeups(Vec<Arc<ReadySet>>);

impl Drop for Wakeups {
    fn drop(&mut self) {
        for ready in &self.0 {
            ready.filled.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn reader_wakes_once_for_many_replicas_and_changes() {
        let ready = Arc::new(ReadySet::default());
        let mut replicas: [(Watchers, Watch); 3] = Default::default();
        for (key, (watchers, watch)) in replicas.iter_mut().enumerate() {
            watch.arm(watchers, &ready, key);
            watch.arm(watchers, &ready, key);
        }
        let mut wait = pin!(ready.wait());
        assert!(wait.as_mut().now_or_never().is_none());
        let mut wakeups = Wakeups::default();
        for key in [2, 0, 2] {
            replicas[key].0.fire(&mut wakeups);
        }
        assert_eq!(wakeups.0.len(), 1);
        drop(wakeups);
        assert!(wait.now_or_never().is_some());
        assert_eq!(ready.take(), [2, 0]);
    }

    #[test]
    fn only_changes_that_readers_see_fire_a_watch() {
        let (ready, watchers, mut watch) = (Arc::default(), Watchers::default(), Watch::default());
        let old = ReplicaView::default();
        for (new, fired) in [
            (ReplicaView { log_end_offset: 1, committed_index: 1, ..old }, 0),
            (ReplicaView { high_watermark: 1, ..old }, 1),
            (ReplicaView { stable_offset: 1, ..old }, 1),
            (ReplicaView { log_start_offset: 1, ..old }, 1),
            (ReplicaView { is_leader: true, ..old }, 1),
            (ReplicaView { term: 1, ..old }, 1),
        ] {
            watch.arm(&watchers, &ready, 0);
            watchers.view_changed(&old, &new, &mut Wakeups::default());
            assert_eq!(ready.take().len(), fired, "{new:?}");
        }
    }

    #[test]
    fn watch_moves_between_replicas_and_leaves_nothing_behind() {
        let (ready, mut watch) = (Arc::default(), Watch::default());
        let (old, new) = (Watchers::default(), Watchers::default());
        for _ in 0..100 {
            watch.arm(&old, &ready, 7);
            watch.arm(&new, &ready, 7);
        }
        assert!(old.0.lock().len() < 10);
        old.fire(&mut Wakeups::default());
        assert!(ready.take().is_empty());
        new.fire(&mut Wakeups::default());
        assert_eq!(ready.take(), [7]);
    }
}
