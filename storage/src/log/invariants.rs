//! Checks a log's whole in-memory state, for model tests and simulations.

use std::sync::Arc;

use super::Log;
use super::scan::SparsePoint;
use super::state::State;

impl Log {
    /// Panics if the log's state is inconsistent. Reads no file, and takes time proportional to the
    /// number of segments.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        let state = self.shared.state.read();
        check_segments(&state);
        check_epochs(&state);
        assert!(self.durable_index < state.next_index, "a missing entry is marked durable");
        assert!(self.dir_version_synced <= self.dir_version);
        assert!(self.summarized < state.segments.len(), "the active segment is summarized");

        let mut newest_first = state.segments.iter().rev();
        let last = newest_first.next().expect("a log has a segment");
        assert!(Arc::ptr_eq(&last.segment, &self.active.segment), "the last segment is not active");
        assert_eq!(last.info.bytes, self.active.position);
        assert!(last.segment.header.sequence < self.next_sequence);
        for (unsynced, _) in self.sealed_unsynced.iter().rev() {
            let listed = newest_first.next();
            assert!(listed.is_some_and(|listed| Arc::ptr_eq(&listed.segment, unsynced)));
        }
        if let Some(synced) = newest_first.next() {
            assert!(synced.info.end_index - 1 <= self.durable_index, "a sync would miss a segment");
        }
        if let Some(index) = self.active.segment.points() {
            assert!(index.read().points.is_sorted_by(precedes), "the sparse index must ascend");
        }
    }
}

/// Checks that the segments cover the log without a gap or an overlap.
fn check_segments(state: &State) {
    let mut end = (state.start.first_index, state.start.next_offset);
    let mut sequence = None;
    let mut bytes = 0;
    for listed in &state.segments {
        let info = &listed.info;
        assert_eq!((info.first_index, info.base_offset), end, "segments must be contiguous");
        assert!(sequence < Some(listed.segment.header.sequence), "sequences must ascend");
        end = (info.end_index, info.end_offset);
        sequence = Some(listed.segment.header.sequence);
        bytes += info.bytes;
    }
    assert_eq!(end, (state.next_index, state.next_offset));
    assert_eq!(bytes, state.size_bytes);
}

/// Checks that the epochs assign a term to every entry.
fn check_epochs(state: &State) {
    let epochs = &state.epochs;
    assert!(epochs.is_sorted_by(|a, b| a.term < b.term && a.first_index < b.first_index));
    let first_index = epochs.first().map_or(state.next_index, |first| first.first_index);
    assert_eq!(first_index, state.start.first_index);
    assert!(epochs.last().is_none_or(|last| last.first_index < state.next_index));
    assert_eq!(state.term(state.next_index - 1), Some(state.last_term));
}

fn precedes(a: &SparsePoint, b: &SparsePoint) -> bool {
    a.position < b.position
        && a.index < b.index
        && a.base_offset <= b.base_offset
        && a.max_timestamp_before_ms <= b.max_timestamp_before_ms
}
