//! Decides when a partition's pending records are uploaded.

use std::ops::Range;
use std::time::Duration;

use crate::tiering::policy::Mode;

/// The records before `end_offset` are to be uploaded from the monotonic time `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) at: Duration,
    pub(super) end_offset: u64,
}

/// The state of the records that are not uploaded yet.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Backlog {
    /// There are none, or the topic does not upload.
    Empty,
    /// Their upload was already due. It keeps its time, from which health measures the delay.
    Overdue(Due),
    /// Those before `end_offset` fill objects. The others can still wait.
    Full { end_offset: u64 },
    /// They fill no object, and the first one is waiting for more.
    Waiting(Due),
    /// They fill no object, and the first one has no deadline yet.
    New,
}

impl Backlog {
    /// Classifies the `pending` offsets. `previous` is the last decision, and `full_objects`
    /// estimates how many objects the records fill.
    pub(super) fn classify(
        mode: Mode,
        pending: &Range<u64>,
        previous: Option<Due>,
        now: Duration,
        full_objects: impl FnOnce() -> u64,
    ) -> Self {
        if mode != Mode::Upload || pending.is_empty() {
            return Self::Empty;
        }
        // A decision lapses once its records are uploaded or deleted.
        let previous = previous.filter(|due| due.end_offset > pending.start);
        if let Some(due) = previous
            && due.at <= now
        {
            return Self::Overdue(due);
        }
        match (full_objects(), previous) {
            (0, Some(due)) => Self::Waiting(due),
            (0, None) => Self::New,
            (objects, _) => {
                // Fewer records than an object holds on average may be left over.
                let left_over = (pending.end - pending.start - 1) / objects;
                Self::Full { end_offset: pending.end - left_over }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(10);

    fn due(at_s: u64, end_offset: u64) -> Due {
        Due { at: Duration::from_secs(at_s), end_offset }
    }

    /// Classifies the offsets from 100 to 130.
    fn classify(previous: Option<Due>, full_objects: u64) -> Backlog {
        Backlog::classify(Mode::Upload, &(100..130), previous, NOW, || full_objects)
    }

    #[test]
    fn nothing_is_due_without_records_or_uploads() {
        for (mode, pending) in [(Mode::Upload, 5..5), (Mode::Keep, 5..9), (Mode::Delete, 5..9)] {
            assert_eq!(
                Backlog::classify(mode, &pending, Some(due(0, 9)), NOW, || 1),
                Backlog::Empty
            );
        }
    }

    #[test]
    fn first_record_waits_until_its_deadline() {
        assert_eq!(classify(None, 0), Backlog::New);
        assert_eq!(classify(Some(due(11, 101)), 0), Backlog::Waiting(due(11, 101)));
        assert_eq!(classify(Some(due(10, 101)), 0), Backlog::Overdue(due(10, 101)));
    }

    #[test]
    fn full_objects_end_the_wait() {
        assert_eq!(classify(Some(due(11, 101)), 1), Backlog::Full { end_offset: 101 });
        assert_eq!(classify(None, 3), Backlog::Full { end_offset: 121 });
        assert_eq!(classify(None, 50), Backlog::Full { end_offset: 130 });
    }

    #[test]
    fn overdue_upload_keeps_its_time_until_its_records_are_gone() {
        assert_eq!(classify(Some(due(2, 101)), 3), Backlog::Overdue(due(2, 101)));
        assert_eq!(classify(Some(due(2, 100)), 0), Backlog::New);
    }
}
