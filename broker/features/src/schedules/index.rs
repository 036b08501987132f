//! Finds a schedule's record by its ID or its time. The index follows from the log alone.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::internal::{ScheduleRecord, ScheduleTimer};
use highwater_wire::v1::ScheduleState;
use ring::digest::{SHA256, digest};

use super::sorted_set::{Packable, SortedSet};
use super::store::QUALIFIER;

/// A schedule's position in time order. Schedules with equal times are in the order of creation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Timer {
    /// When a pending schedule is due, or when any other ended.
    pub(super) time_ms: i64,
    /// The offset of its record.
    pub(super) offset: u64,
}

impl Timer {
    pub(super) const MIN: Self = Self { time_ms: i64::MIN, offset: 0 };
}

/// Keeps 48 bits of each field: times up to the year 6429, and 89 years of offsets at 100,000 a second.
impl Packable for Timer {
    type Packed = [u8; 12];

    fn pack(self) -> Self::Packed {
        let mut packed = [0; 12];
        packed[..6].copy_from_slice(&self.time_ms.to_be_bytes()[2..]);
        packed[6..].copy_from_slice(&self.offset.to_be_bytes()[2..]);
        packed
    }

    fn unpack(&[a, b, c, d, e, f, g, h, i, j, k, l]: &Self::Packed) -> Self {
        // The shift extends the sign.
        let time_ms = i64::from_be_bytes([a, b, c, d, e, f, 0, 0]) >> 16;
        Self { time_ms, offset: u64::from_be_bytes([0, 0, g, h, i, j, k, l]) }
    }
}

impl Packable for (u64, Timer) {
    type Packed = ([u8; 8], [u8; 12]);

    fn pack(self) -> Self::Packed {
        (self.0.to_ne_bytes(), self.1.pack())
    }

    fn unpack((hash, timer): &Self::Packed) -> Self {
        (u64::from_ne_bytes(*hash), Timer::unpack(timer))
    }
}

impl From<ScheduleTimer> for Timer {
    fn from(ScheduleTimer { time_ms, offset }: ScheduleTimer) -> Self {
        Self { time_ms, offset }
    }
}

impl From<Timer> for ScheduleTimer {
    fn from(Timer { time_ms, offset }: Timer) -> Self {
        Self { time_ms, offset }
    }
}

/// The current record of each schedule, in 32 bytes.
///
/// Invariant: each timer is in `by_id` and in exactly one other set of timers. IDs are known only
/// by a hash, so the leader rejects an ID whose hash another one has.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Index {
    by_id: SortedSet<(u64, Timer)>,
    pub(super) pending: SortedSet<Timer>,
    pub(super) failed: SortedSet<Timer>,
    /// Published and cancelled schedules, which are remembered so that a retry has no effect.
    pub(super) finished: SortedSet<Timer>,
    /// The hashes of the pending and failed schedules that recur. Signed, like positions in a list.
    pub(super) recurring: BTreeSet<i64>,
    /// The number of pending schedules of each topic that has any.
    pub(super) pending_by_topic: BTreeMap<String, u64>,
}

impl Index {
    /// Returns the timer of the schedule whose ID has the same hash as `id`.
    pub(super) fn get(&self, id: &[u8]) -> Option<Timer> {
        self.find(hash(id))
    }

    /// Returns the timers of the schedules that may have this ID, in any topic.
    pub(super) fn candidates(&self, id: &str) -> impl Iterator<Item = Timer> {
        let prefix = hash(id.as_bytes()) & ID_BITS;
        let following = self.by_id.iter_from((prefix, Timer::MIN));
        following.take_while(move |(hash, _)| hash & ID_BITS == prefix).map(|(_, timer)| timer)
    }

    /// Makes the record at `offset` the current one of `id`, and returns its timer.
    pub(super) fn insert(&mut self, id: &[u8], offset: u64, record: &ScheduleRecord) -> Timer {
        let hash = hash(id);
        let was_pending = self.remove_hash(hash);
        let state = record.schedule.as_ref().map(|it| it.state());
        // A pending schedule is only ever replaced by a record of the same topic.
        if let Some(schedule) = &record.schedule {
            self.count(&schedule.topic, was_pending, state == Some(ScheduleState::Scheduled));
        }
        if record.recurring.is_some() && state != Some(ScheduleState::Cancelled) {
            self.recurring.insert(hash.cast_signed());
        }
        let (timers, time_ms) = match record.schedule.as_ref().map(|it| (it.state(), it.at_ms)) {
            Some((ScheduleState::Scheduled, at_ms)) => (&mut self.pending, at_ms),
            Some((ScheduleState::Failed, _)) => (&mut self.failed, record.ended_at_ms),
            _ => (&mut self.finished, record.ended_at_ms),
        };
        let timer = Timer { time_ms, offset };
        timers.insert(timer);
        self.by_id.insert((hash, timer));
        timer
    }

    fn count(&mut self, topic: &str, was_pending: bool, is_pending: bool) {
        match (self.pending_by_topic.get_mut(topic), was_pending, is_pending) {
            (None, false, true) => _ = self.pending_by_topic.insert(topic.to_owned(), 1),
            (Some(count), false, true) => *count += 1,
            (Some(1), true, false) => _ = self.pending_by_topic.remove(topic),
            (Some(count), true, false) => *count -= 1,
            _ => {}
        }
    }

    pub(super) fn remove(&mut self, id: &[u8]) {
        self.remove_hash(hash(id));
    }

    /// Returns the positions and timers of recurring schedules, in an order that occurrences do not
    /// change.
    pub(super) fn recurring_from(&self, position: Timer) -> impl Iterator<Item = (Timer, Timer)> {
        self.recurring.range(position.time_ms..).filter_map(|hash| {
            Some((Timer { time_ms: *hash, offset: 0 }, self.find(hash.cast_unsigned())?))
        })
    }

    fn find(&self, hash: u64) -> Option<Timer> {
        let (found, timer) = self.by_id.iter_from((hash, Timer::MIN)).next()?;
        (found == hash).then_some(timer)
    }

    /// Returns whether the schedule was pending.
    fn remove_hash(&mut self, hash: u64) -> bool {
        let Some(timer) = self.find(hash) else { return false };
        self.by_id.remove((hash, timer));
        self.recurring.remove(&hash.cast_signed());
        let was_pending = self.pending.remove(timer);
        let was_present = was_pending || self.failed.remove(timer) || self.finished.remove(timer);
        debug_assert!(was_present);
        was_pending
    }

    /// Panics unless the sets agree with `by_id`.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        let sets = [&self.pending, &self.failed, &self.finished];
        assert_eq!(sets.map(SortedSet::len).iter().sum::<usize>(), self.by_id.len());
        for (_, timer) in self.by_id.iter_from((0, Timer::MIN)) {
            assert!(sets.iter().any(|timers| timers.contains(timer)), "{timer:?} is in no set");
        }
        assert_eq!(self.pending_by_topic.values().sum::<u64>(), self.pending.len() as u64);
        assert!(self.recurring.iter().all(|hash| self.find(hash.cast_unsigned()).is_some()));
    }
}

/// The bits of a hash that depend only on the ID, so that its schedules are neighbours.
const ID_BITS: u64 = u64::MAX << 32;

/// Returns a hash that is the same in every version, and for which no client can find a second ID.
fn hash(name: &[u8]) -> u64 {
    let of = |bytes| {
        digest(&SHA256, bytes).as_ref().first_chunk().map_or(0, |it| u64::from_be_bytes(*it))
    };
    match name.iter().position(|byte| *byte == QUALIFIER as u8) {
        Some(end) => of(&name[..end]) & ID_BITS | of(name) & !ID_BITS,
        None => of(name),
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::v1;

    use super::*;

    #[test]
    fn packing_keeps_times_and_offsets_of_48_bits() {
        for (time_ms, offset) in [(0, 0), (-1, 1), ((1 << 47) - 1, (1 << 48) - 1), (-(1 << 47), 7)]
        {
            let item = (u64::MAX - offset, Timer { time_ms, offset });
            assert_eq!(<(u64, Timer)>::unpack(&item.pack()), item);
        }
    }

    #[test]
    fn a_schedule_takes_less_than_40_bytes() {
        const SCHEDULES: u32 = 20_000;
        for time_of in [|n: u32| n, |n: u32| n.wrapping_mul(2_654_435_761)] {
            let mut index = Index::default();
            for n in 0..SCHEDULES {
                let (at_ms, state) = (time_of(n).into(), ScheduleState::Scheduled.into());
                let schedule = Some(v1::Schedule { at_ms, state, ..Default::default() });
                let record = ScheduleRecord { schedule, ..Default::default() };
                index.insert(&n.to_be_bytes(), n.into(), &record);
            }
            let bytes = index.by_id.allocated_bytes() + index.pending.allocated_bytes();
            assert!(bytes < 40 * SCHEDULES as usize, "{bytes}");
        }
    }
}
