//! Digests of a log's entries as they were appended, by which replicas prove that they agree
//! (ADR 130).
//!
//! Each term has its own digest, which starts at its leader's first entry. So replicas need no
//! common starting point, and compaction and retention change nothing.

use highwater_storage::EntryMeta;
use highwater_wire::internal::TermDigest;

use crate::replica::envelope::EntryKind;

/// How many terms are remembered.
const TERMS_MAX: usize = 32;
/// The base offset and leader epoch that a replica writes over the start of a marker.
const STAMP_BYTES: usize = 16;

/// The latest terms of a log whose first entries this replica has seen.
///
/// Invariant: they follow each other without a gap, and the last one ends where the log does.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Digests {
    terms: Vec<TermDigest>,
    /// The term of the log's last entry, which `terms` lacks if it began before an older release's
    /// checkpoint.
    last_term: u64,
}

/// Folds `word` into `digest`. For any word this is a bijection, so a difference never cancels out.
/// It detects accidents, not forgeries.
#[inline]
fn fold(digest: u64, word: u64) -> u64 {
    (digest.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Returns the checksum of an entry that is not a batch. A batch carries its own.
pub(crate) fn payload_checksum(meta: &EntryMeta, payload: &[u8]) -> u32 {
    let stamp = if meta.kind == EntryKind::Marker as u8 { STAMP_BYTES } else { 0 };
    crc32c::crc32c(payload.get(stamp..).unwrap_or_default())
}

impl Digests {
    pub(crate) fn restore(terms: &[TermDigest], last_term: u64) -> Self {
        Self { terms: terms.to_vec(), last_term: terms.last().map_or(last_term, |last| last.term) }
    }

    /// Returns the terms, oldest first.
    pub(crate) fn terms(&self) -> &[TermDigest] {
        &self.terms
    }

    /// Adds the log's next entry, whose payload has `checksum`.
    #[inline]
    pub(crate) fn record(&mut self, meta: &EntryMeta, base_offset: u64, checksum: u32) {
        if meta.term != self.last_term {
            self.begin_term(meta, base_offset);
            return;
        }
        let Some(term) = self.terms.last_mut() else { return };
        // Each replica supplies the time of the entries that raft creates.
        let has_time =
            meta.kind != EntryKind::NewLeader as u8 && meta.kind != EntryKind::Members as u8;
        let time = if has_time { meta.append_time_ms.cast_unsigned() } else { 0 };
        let contents = u64::from(checksum) << 32 | u64::from(meta.offset_span);
        term.digest = fold(fold(term.digest, time << 8 | u64::from(meta.kind)), contents);
        term.last_index = meta.index;
        if term.last_index == term.first_index + 1 {
            term.opening = term.digest;
        }
    }

    #[cold]
    fn begin_term(&mut self, meta: &EntryMeta, first_offset: u64) {
        if self.terms.len() >= TERMS_MAX {
            self.terms.remove(0);
        }
        self.last_term = meta.term;
        // Most partitions have seen few terms, and a node has thousands.
        self.terms.reserve_exact(1);
        self.terms.push(TermDigest {
            term: meta.term,
            first_index: meta.index,
            last_index: meta.index,
            first_offset,
            opening: 0,
            digest: fold(1, first_offset),
        });
    }

    /// Returns the first index at which this log may differ from the one with the terms `theirs`, if
    /// no correct run of Raft can explain the difference. This log is committed up to `committed`,
    /// and `term_at` looks up the entries that precede the digests.
    ///
    /// `theirs` may be outdated, so nothing is concluded about the entries after its end.
    pub(crate) fn first_difference(
        &self,
        theirs: &[TermDigest],
        committed: u64,
        term_at: impl Fn(u64) -> Option<u64>,
    ) -> Option<u64> {
        let has_other_term = |index: u64, term: u64| {
            let own = self.containing(index).map(|own| own.term).or_else(|| term_at(index));
            index <= committed && own.is_some_and(|own| own != term)
        };
        theirs.iter().find_map(|their| {
            let own = self.terms.iter().find(|own| own.term == their.term);
            let last_committed = their.last_index.min(committed).max(their.first_index);
            // A term has one leader, so its entries are the same even before they are committed.
            if let Some(index) = own.and_then(|own| difference_within_term(own, their)) {
                Some(index)
            } else if has_other_term(their.first_index, their.term) {
                Some(their.first_index)
            } else if has_other_term(last_committed, their.term) {
                Some(own.map_or(their.first_index, |own| own.last_index).saturating_add(1))
            } else {
                None
            }
        })
    }

    /// Returns how far a comparison with `theirs` has covered the leader's current term, which is
    /// the last of them. This log ends at `last_index`.
    pub(crate) fn compared_index(&self, theirs: &[TermDigest], last_index: u64) -> u64 {
        let Some(their) = theirs.last().filter(|their| their.term == self.last_term) else {
            return 0;
        };
        if self.terms.is_empty() || last_index == their.last_index {
            // Without a digest, all of this term that the replica has came from its leader.
            last_index.min(their.last_index)
        } else {
            last_index.min(their.last_index).min(their.first_index.saturating_add(1))
        }
    }

    /// Returns the term that has the entry at `index`.
    pub(crate) fn containing(&self, index: u64) -> Option<&TermDigest> {
        self.terms.iter().find(|term| (term.first_index..=term.last_index).contains(&index))
    }

    /// Panics unless these can be the digests of a log that ends at `last_index`.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn check_invariants(&self, last_index: u64) {
        assert!(self.terms.len() <= TERMS_MAX);
        assert!(
            self.terms.is_sorted_by(|a, b| a.term < b.term && a.last_index + 1 == b.first_index)
        );
        let end = self.terms.last().map(|last| (last.term, last.last_index));
        assert!(end.is_none_or(|end| end == (self.last_term, last_index)), "{self:?}");
    }
}

fn difference_within_term(own: &TermDigest, their: &TermDigest) -> Option<u64> {
    let has_opening = |term: &TermDigest| term.last_index > term.first_index;
    if (own.first_index, own.first_offset) != (their.first_index, their.first_offset) {
        Some(own.first_index.min(their.first_index))
    } else if has_opening(own) && has_opening(their) && own.opening != their.opening {
        Some(own.first_index + 1)
    } else if own.last_index == their.last_index && own.digest != their.digest {
        // Any entry after the opening may be the first.
        Some(own.last_index.min(own.first_index + 2))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a log that starts at index 1 from words like `7:abc`: a term, and one letter for each
    /// of its batches.
    fn log(terms: &str) -> (Digests, u64) {
        let (mut digests, mut index, mut offset) = (Digests::default(), 0, 0);
        for word in terms.split(' ') {
            let (term, batches) = word.split_once(':').unwrap();
            for checksum in [0].into_iter().chain(batches.bytes()) {
                index += 1;
                let kind = if checksum == 0 { EntryKind::NewLeader } else { EntryKind::Batch };
                let meta = EntryMeta {
                    index,
                    term: term.parse().unwrap(),
                    kind: kind as u8,
                    offset_span: u32::from(checksum != 0),
                    append_time_ms: 1,
                    max_timestamp_ms: 1,
                };
                digests.record(&meta, offset, checksum.into());
                offset += u64::from(meta.offset_span);
            }
        }
        digests.check_invariants(index);
        (digests, index)
    }

    fn difference(own: &str, uncommitted: u64, leader: &str) -> Option<u64> {
        let (own, last_index) = log(own);
        own.first_difference(log(leader).0.terms(), last_index - uncommitted, |_| None)
    }

    #[test]
    fn lag_stale_requests_and_uncommitted_tails_are_not_conflicts() {
        assert_eq!(difference("1:ab", 0, "1:abc 2:d"), None);
        assert_eq!(difference("1:ab 2:cde", 0, "1:ab 2:c"), None);
        assert_eq!(difference("1:abc", 1, "1:ab 2:x"), None);
        assert_eq!(difference("1:a 2:bc", 3, "1:a 3:x"), None);
    }

    #[test]
    fn a_committed_entry_that_the_leader_lacks_is_a_conflict() {
        assert_eq!(difference("1:abc", 0, "1:ab 2:"), Some(4));
        assert_eq!(difference("1:a 2:bc", 0, "1:a 3:"), Some(3));
        assert_eq!(difference("1:a 2:b", 0, "1:axy 3:"), Some(3));
    }

    #[test]
    fn two_leaders_of_one_term_conflict_even_without_a_commit() {
        assert_eq!(difference("1:a 2:bc", 3, "1:a 2:xyz 3:"), Some(4));
        assert_eq!(difference("1:a 2:", 1, "1:ax 2:"), Some(3));
        assert_eq!(difference("1:abcd", 4, "1:abxd"), Some(3));
    }

    #[test]
    fn a_term_that_began_before_the_digests_is_compared_by_the_log() {
        let own = Digests::restore(&[], 1);
        assert_eq!(own.first_difference(log("1:a 2:").0.terms(), 3, |_| Some(1)), Some(3));
        assert_eq!(own.first_difference(log("1:a 2:").0.terms(), 2, |_| Some(1)), None);
    }

    #[test]
    fn only_equal_lengths_compare_a_whole_term() {
        let compared = |own: &str, leader: &str| {
            let (own, last_index) = log(own);
            own.compared_index(log(leader).0.terms(), last_index)
        };
        assert_eq!(compared("1:a", "1:a 2:bcd"), 0);
        assert_eq!(compared("1:a 2:", "1:a 2:bcd"), 3);
        assert_eq!(compared("1:a 2:bc", "1:a 2:bcd"), 4);
        assert_eq!(compared("1:a 2:bcd", "1:a 2:bcd"), 6);
    }
}
