//! Replays the committed entries, and checks them and the replicas against two invariants.
//!
//! - M2: the mirror writes only before its stop, and clients only after it.
//! - TS1: every record from the log start on is local or covered by the committed pointer.

use std::collections::BTreeMap;

use highwater_storage::StoredEntry;
use highwater_wire::internal::AdvanceLogStart;
use prost::Message as _;

use super::MIRROR_TIMESTAMP;
use crate::replica::core::Core;
use crate::replica::state::remote_pointer::decode_remote;
use crate::replica::{EntryKind, MirrorStatus, RemotePointer};

#[derive(Default)]
pub(super) struct Oracle {
    /// By the index of the entry that set it.
    statuses: BTreeMap<u64, MirrorStatus>,
    /// By the index of the entry that set it.
    pointers: BTreeMap<u64, Option<RemotePointer>>,
    log_start: u64,
    client_batches: u64,
}

impl Oracle {
    pub(super) fn is_claimed(&self) -> bool {
        !self.statuses.is_empty()
    }

    /// Returns the numbers of committed client batches and pointers.
    pub(super) fn counts(&self) -> (u64, usize) {
        (self.client_batches, self.pointers.len())
    }

    /// Checks and applies the next committed entry. Returns the counter to increment.
    pub(super) fn commit(&mut self, entry: &StoredEntry) -> Option<&'static str> {
        let (index, offset) = (entry.meta.index, entry.base_offset);
        let stopped_at = self.statuses.values().next_back().and_then(|it| it.stopped_at);
        match EntryKind::from_number(entry.meta.kind)? {
            EntryKind::Batch if entry.meta.max_timestamp_ms == MIRROR_TIMESTAMP => {
                assert_eq!(stopped_at, None, "M2 is violated: the mirror wrote offset {offset}");
                Some("mirrored batches")
            }
            EntryKind::Batch => {
                assert!(stopped_at.is_some(), "M2 is violated: a client wrote offset {offset}");
                self.client_batches += 1;
                Some("batches after the stop")
            }
            EntryKind::Mirror => {
                let status = MirrorStatus::decode(&entry.payload).expect("the entry is valid");
                let expected = stopped_at.or(status.stopped_at.and(Some(offset)));
                assert_eq!(status.stopped_at, expected, "entry {index} moves the stop");
                self.statuses.insert(index, status);
                None
            }
            EntryKind::AdvanceLogStart => {
                let advance = AdvanceLogStart::decode(&*entry.payload).expect("the entry is valid");
                self.log_start = self.log_start.max(advance.log_start_offset.min(offset));
                None
            }
            EntryKind::Remote => {
                let change = decode_remote(&entry.payload).expect("the entry is valid");
                let current = self.pointers.keys().next_back().copied().unwrap_or(0);
                if change.predecessor_index != current {
                    return Some("pointers ignored");
                }
                let pointer = change.pointer.map(RemotePointer::from_proto);
                assert!(pointer.is_none_or(|it| it.end_offset <= offset), "{index}: {pointer:?}");
                self.pointers.insert(index, pointer);
                Some(if pointer.is_some() { "pointers committed" } else { "pointers cleared" })
            }
            _ => None,
        }
    }

    /// Checks that the records which a replica lacks are deleted or remote, and that it knows.
    pub(super) fn check_records(&self, core: &Core) {
        let (replica, view) = (core.replica(), core.view());
        let stored_from = core.reader().segments()[0].base_offset;
        assert!(
            stored_from <= view.local_start_offset,
            "TS1 is violated: the log of replica {replica} starts at {stored_from}, with {view:?}"
        );
        let (log_start, pointer) = (self.log_start, self.pointers.values().next_back());
        let covers =
            |it: RemotePointer| it.start_offset <= log_start && stored_from <= it.end_offset;
        assert!(
            stored_from <= log_start || pointer.copied().flatten().is_some_and(covers),
            "TS1 is violated: replica {replica} lacks {log_start} to {stored_from}, with {pointer:?}"
        );
    }

    /// Checks that a replica's state is that of the committed entries, whether it was applied,
    /// replayed or installed.
    pub(super) fn check_state(&self, core: &Core) {
        let (replica, committed) = (core.replica(), core.committed());
        assert!(core.view().log_start_offset <= self.log_start, "the log start of {replica}");
        if committed == core.reader().last_index() {
            let expected = self.statuses.range(..=committed).next_back().map(|(_, it)| *it);
            assert_eq!(core.mirror_position().status, expected, "replica {replica}");
        }
        // A snapshot may bring a later pointer.
        let (applied, found) = (core.applied(), core.remote_pointer());
        let expected = self.pointers.range(..=applied).next_back().and_then(|(_, it)| *it);
        assert!(
            found == expected || self.pointers.range(applied..).any(|(_, it)| *it == found),
            "replica {replica} has {found:?} after entry {applied}, not {expected:?}"
        );
    }
}
