//! Finds the moves whose new replicas have stopped growing. The leader of each move watches it.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::cluster::GroupId;
use crate::replica::TransferProgress;

/// A move has stalled once nothing has been copied for this long.
pub(crate) const STALLED_AFTER: Duration = Duration::from_secs(30);

/// Anything whose change shows that a move advances.
pub(super) type Mark = (u64, Vec<(u64, Option<u64>)>);

/// Times are monotonic.
#[derive(Debug)]
struct Watch {
    mark: Mark,
    advanced_at: Duration,
    /// How far a transfer of compacted segments has come under this mark.
    copied_to: TransferProgress,
    error: Option<String>,
}

/// The moves that this node is executing.
#[derive(Debug, Default)]
pub(crate) struct MoveWatches(Mutex<BTreeMap<GroupId, Watch>>);

impl MoveWatches {
    /// Records a move's state, and returns whether it has stalled.
    pub(super) fn observe(&self, group: GroupId, mark: Mark, now: Duration) -> bool {
        let mut watches = self.0.lock();
        if watches.get(&group).is_none_or(|it| it.mark != mark) {
            let copied_to = TransferProgress::default();
            watches.insert(group, Watch { mark, advanced_at: now, copied_to, error: None });
        }
        now >= watches[&group].advanced_at + STALLED_AFTER
    }

    /// Records a transfer of compacted segments, which the Raft log does not show.
    pub(crate) fn record_copy(&self, group: GroupId, copied_to: TransferProgress, now: Duration) {
        if let Some(watch) =
            self.0.lock().get_mut(&group).filter(|watch| copied_to > watch.copied_to)
        {
            (watch.copied_to, watch.advanced_at) = (copied_to, now);
        }
    }

    /// Records that a move waits for its throttle. That postpones a stall, but does not end one.
    pub(super) fn record_wait(&self, group: GroupId, now: Duration) {
        if let Some(watch) =
            self.0.lock().get_mut(&group).filter(|it| now < it.advanced_at + STALLED_AFTER)
        {
            watch.advanced_at = now;
        }
    }

    pub(super) fn record_error(&self, group: GroupId, error: String) {
        self.0.lock().entry(group).and_modify(|it| it.error = Some(error));
    }

    pub(super) fn forget(&self, group: GroupId) {
        self.0.lock().remove(&group);
    }

    /// Forgets the moves that are not among the sorted `groups`.
    pub(super) fn keep(&self, groups: &[GroupId]) {
        self.0.lock().retain(|group, _| groups.binary_search(group).is_ok());
    }

    /// Returns the stalled moves, each with the number of its target, and its last error or an empty text.
    pub(crate) fn stalled(&self, now: Duration) -> Vec<(GroupId, u64, String)> {
        let watches = self.0.lock();
        let stalled = watches.iter().filter(|(_, it)| now >= it.advanced_at + STALLED_AFTER);
        stalled
            .map(|(group, it)| (*group, it.mark.0, it.error.clone().unwrap_or_default()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn move_has_stalled_while_nothing_is_copied() {
        let (watches, at) = (MoveWatches::default(), Duration::from_secs);
        let mark = |index| (1, vec![(4, Some(index))]);
        assert!(!watches.observe(7, mark(5), at(0)) && !watches.observe(7, mark(6), at(29)));
        let copied_to = TransferProgress { setbacks: 0, position: 100.0 };
        watches.record_copy(7, copied_to, at(40));
        watches.record_copy(7, copied_to, at(60));
        watches.record_error(7, "refused".into());
        assert!(!watches.observe(7, mark(6), at(69)) && watches.observe(7, mark(6), at(70)));
        watches.record_wait(7, at(70));
        assert_eq!(watches.stalled(at(70)), [(7, 1, "refused".to_owned())]);
        assert!(!watches.observe(7, mark(7), at(71)));
        watches.record_wait(7, at(100));
        assert!(!watches.observe(7, mark(7), at(129)));
        watches.keep(&[]);
        assert_eq!(watches.stalled(at(999)), []);
    }
}
