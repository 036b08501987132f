//! Lets copies of a log fill each other's holes: what a damaged log can supply, and a walk that
//! takes from others what it lacks.
//!
//! As in a repair, an entry is accepted only if Raft guarantees that it is the lost one. Unlike a
//! repair, a walk continues after the entries that no copy has.

use std::ops::ControlFlow;

use super::{DamagedLog, Hole, Piece, Visit, precedes};
use crate::error::StorageError;
use crate::log::repair::{Gap, Origin};
use crate::log::types::{LogStart, StoredEntry};

/// What a copy has of a [`Gap`].
#[derive(Clone, Debug)]
pub enum Supply {
    /// Entries from the gap's start on, with the evidence that they belong there. There are none if
    /// the log ends before the gap.
    Entries(Vec<StoredEntry>, Origin),
    /// It has none of the gap's entries before this index.
    NoneBefore(u64),
}

/// Asks another copy for entries. Returns `None` if it does not respond.
pub type Source<'a> = &'a dyn Fn(Gap) -> Option<Supply>;

impl DamagedLog {
    /// Reads the intact entries at the start of `gap`, up to `bytes_max` or at least one. It does
    /// not know a commit index.
    pub fn supply(&self, gap: Gap, bytes_max: u64) -> Result<Supply, StorageError> {
        let (mut entries, mut bytes, mut next_intact) = (Vec::new(), 0, gap.end_index);
        self.walk_around(gap.first_index, &mut |piece| {
            let wanted = gap.first_index + entries.len() as u64;
            match piece {
                _ if piece.end().first_index <= wanted => {}
                Piece::Hole(_) if entries.is_empty() => {}
                Piece::Entry(entry) if entry.meta.index == wanted && wanted < gap.end_index => {
                    bytes += entry.payload.len() as u64;
                    if bytes > bytes_max && !entries.is_empty() {
                        return Ok(ControlFlow::Break(()));
                    }
                    entries.push(entry);
                }
                Piece::Entry(StoredEntry { meta, .. }) => {
                    next_intact = next_intact.min(meta.index);
                    return Ok(ControlFlow::Break(()));
                }
                Piece::Hole(_) => return Ok(ControlFlow::Break(())),
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if entries.is_empty() {
            return Ok(Supply::NoneBefore(next_intact));
        }
        let mut origin = Origin { last_term: None, end_term: None, committed: 0 };
        self.walk_around(gap.end_index.saturating_sub(1), &mut |piece| {
            let term = known_position(&piece).map(|(_, term)| term);
            match piece.end().first_index.checked_sub(gap.end_index) {
                None => {}
                Some(0) => origin.last_term = term,
                Some(past) => {
                    origin.end_term = term.filter(|_| past == 1);
                    return Ok(ControlFlow::Break(()));
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(Supply::Entries(entries, origin))
    }

    /// Visits the log from the start of the segment that should have the entry at `index`.
    fn walk_around(&self, index: u64, visit: Visit<'_>) -> Result<(), StorageError> {
        let first = self.segments.partition_point(|it| it.first_index <= index).saturating_sub(1);
        let segments = &self.segments[first..];
        match segments.first().and_then(|segment| segment.contents) {
            Some((_, start)) => self.walk_segments(segments, start, visit),
            None => Ok(()),
        }
    }

    /// Like [`Self::walk`], with the entries that `sources` have in place of holes. It continues to
    /// `known_end`, if the log ends before that.
    pub fn walk_filled(
        &self,
        from: LogStart,
        known_end: Option<LogStart>,
        sources: &[Source<'_>],
        visit: Visit<'_>,
    ) -> Result<(), StorageError> {
        let sources = sources.iter().copied().map(Some).collect();
        let mut walk = FilledWalk { at: from, sources, visit, has_ended: false };
        // The end of the pieces so far. A hole waits for the next entry whose term is known.
        let mut end = from;
        self.walk(from, &mut |piece| {
            let hole_end = std::mem::replace(&mut end, piece.end());
            if let Some(anchor) = known_position(&piece) {
                walk.fill(hole_end, None, anchor)?;
                match piece {
                    Piece::Hole(Hole { kind, .. }) => walk.fill(end, kind, anchor)?,
                    entry => walk.visit(entry)?,
                }
            }
            Ok(if walk.has_ended { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        let end = known_end.filter(|known| Hole::between(end, *known).is_some()).unwrap_or(end);
        walk.fill(end, None, (end.first_index.saturating_sub(1), end.prev_term))
    }
}

/// Returns the index and term of a piece, unless it has lost the frame header that states them.
fn known_position(piece: &Piece) -> Option<(u64, u64)> {
    let LogStart { first_index, prev_term, .. } = piece.end();
    (!matches!(piece, Piece::Hole(Hole { kind: None, .. }))).then(|| (first_index - 1, prev_term))
}

struct FilledWalk<'a, 'b> {
    /// The position after the last visited piece.
    at: LogStart,
    /// One that has failed to respond is not asked again.
    sources: Vec<Option<Source<'a>>>,
    visit: Visit<'b>,
    has_ended: bool,
}

impl FilledWalk<'_, '_> {
    fn visit(&mut self, piece: Piece) -> Result<(), StorageError> {
        self.at = piece.end();
        self.has_ended = self.has_ended || (self.visit)(piece)?.is_break();
        Ok(())
    }

    /// Visits the missing entries up to `end`. `anchor` is the index and term of the last of them,
    /// or of the entry after them.
    fn fill(
        &mut self,
        end: LogStart,
        kind: Option<u8>,
        (anchor_index, anchor_term): (u64, u64),
    ) -> Result<(), StorageError> {
        let limit = LogStart { prev_term: anchor_term, ..end };
        let mut gap = Gap { first_index: self.at.first_index, end_index: anchor_index + 1 };
        while gap.first_index < end.first_index && !self.has_ended {
            gap.first_index = self.fetch(gap, limit)?;
        }
        let end = LogStart { prev_term: end.prev_term.max(self.at.prev_term), ..end };
        match Hole::between(self.at, end) {
            Some(hole) => self.visit(Piece::Hole(Hole { kind, ..hole })),
            None => Ok(()),
        }
    }

    /// Visits what the first source has of `gap`, whose last entry has the term of `limit`. Returns
    /// the index to ask for next.
    fn fetch(&mut self, gap: Gap, limit: LogStart) -> Result<u64, StorageError> {
        let mut next = limit.first_index;
        for at in 0..self.sources.len() {
            match self.sources[at].and_then(|source| source(gap)) {
                None => self.sources[at] = None,
                Some(Supply::NoneBefore(index)) => next = next.min(index.max(gap.first_index + 1)),
                Some(Supply::Entries(entries, origin)) => {
                    for entry in entries {
                        // A log with an entry of some term equals that term's leader's up to there.
                        let is_lost_entry = entry.meta.index <= origin.committed
                            || entry.meta.term == limit.prev_term
                            || origin.last_term == Some(limit.prev_term);
                        if !is_lost_entry || !self.accept(entry, limit)? {
                            break;
                        }
                    }
                    if self.at.first_index > gap.first_index {
                        return Ok(self.at.first_index);
                    }
                }
            }
        }
        Ok(next)
    }

    /// Visits an entry, and the hole before it, unless it does not fit before `limit`.
    fn accept(&mut self, entry: StoredEntry, limit: LogStart) -> Result<bool, StorageError> {
        let before =
            LogStart { first_index: entry.meta.index, next_offset: entry.base_offset, ..self.at };
        let entry = Piece::Entry(entry);
        let after = entry.end();
        let fits = precedes(self.at, before) && precedes(before, after) && precedes(after, limit);
        if fits {
            let hole = Hole::between(self.at, before).map(Piece::Hole);
            hole.into_iter().chain([entry]).try_for_each(|piece| self.visit(piece))?;
        }
        Ok(fits)
    }
}
