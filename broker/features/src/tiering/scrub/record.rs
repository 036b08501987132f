//! The result of a partition's last scrub. It lasts as long as the leadership.

use std::ops::Range;
use std::time::Duration;

use highwater_remote::format::{Kind, Name};
use highwater_wire::v1;

use super::inspection::{Cause, Checksums, Damage};
use crate::tiering::directory::Directory;

/// The most damaged ranges, and the most corrupt offsets, that are kept for a partition.
const RANGES_MAX: usize = 16;

/// Times are monotonic, and are those at which a scrub began.
#[derive(Default)]
pub(in crate::tiering) struct ScrubRecord {
    completed: Option<Completed>,
    /// A failure after the last completed scrub.
    failure: Option<(Duration, String)>,
}

struct Completed {
    at: Duration,
    checksums: Checksums,
    /// By offset.
    ranges: Vec<v1::RemoteDamage>,
    /// The damaged objects after those in `ranges`.
    unlisted_objects: u64,
    damaged_manifest: Option<Name>,
}

impl ScrubRecord {
    pub(super) fn attempted_at(&self) -> Option<Duration> {
        let failed_at = self.failure.as_ref().map(|(at, _)| *at);
        failed_at.max(self.completed.as_ref().map(|completed| completed.at))
    }

    pub(in crate::tiering) fn is_damaged(&self) -> bool {
        self.completed.as_ref().is_some_and(|completed| !completed.ranges.is_empty())
    }

    pub(super) fn is_due(&self, now: Duration, interval: Duration, retry: Duration) -> bool {
        let wait = if self.is_damaged() || self.failure.is_some() { retry } else { interval };
        self.attempted_at().is_none_or(|at| now.saturating_sub(at) >= wait)
    }

    pub(super) fn checksums(&self) -> Option<Checksums> {
        self.completed.as_ref().map(|completed| completed.checksums.clone())
    }

    /// Records a failure. Known damage stays.
    pub(super) fn fail(&mut self, at: Duration, error: String) {
        if self.attempted_at() <= Some(at) {
            self.failure = Some((at, error));
        }
    }

    /// Records a result, unless a scrub that began later has finished first. Returns whether the
    /// partition has just become damaged.
    pub(super) fn complete(
        &mut self,
        at: Duration,
        directory: &Directory,
        damage: Damage,
        mut checksums: Checksums,
    ) -> bool {
        if self.completed.as_ref().is_some_and(|completed| completed.at > at) {
            return false;
        }
        checksums.corrupt = checksums.corrupt.into_iter().take(RANGES_MAX).collect();
        let mut completed = Completed {
            at,
            checksums,
            ranges: Vec::new(),
            unlisted_objects: 0,
            damaged_manifest: None,
        };
        match damage {
            Damage::Manifest { name, offsets, cause } => {
                completed.add(directory, (name, Kind::Manifest), offsets, cause);
                completed.damaged_manifest = Some(name);
            }
            Damage::Objects(objects) => {
                for (object, cause) in objects {
                    let offsets = object.base_offset..object.end_offset;
                    completed.add(directory, (object.name, Kind::Object), offsets, cause);
                }
            }
        }
        let was_damaged = self.is_damaged();
        self.completed = Some(completed);
        self.failure.take_if(|(failed_at, _)| *failed_at <= at);
        self.is_damaged() && !was_damaged
    }

    /// Describes the damage that still matters, given the committed manifest and its retained
    /// `offsets`. So a trim takes effect before the next scrub.
    pub(super) fn describe(
        &self,
        manifest: Name,
        offsets: Range<u64>,
        now: Duration,
    ) -> v1::PartitionScrub {
        let mut described = v1::PartitionScrub::default();
        if offsets.is_empty() {
            described.age_ms = Some(0);
            return described;
        }
        described.error = self.failure.as_ref().map(|(_, error)| error.clone()).unwrap_or_default();
        let Some(completed) = &self.completed else { return described };
        let age = now.saturating_sub(completed.at);
        described.age_ms = Some(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        if completed.damaged_manifest.is_some_and(|name| name != manifest) {
            return described;
        }
        let start = offsets.start.cast_signed();
        for mut range in completed.ranges.iter().filter(|range| range.end_offset > start).cloned() {
            range.start_offset = range.start_offset.max(start);
            described.damaged_objects += range.objects;
            described.damage.push(range);
        }
        if !described.damage.is_empty() {
            described.damaged_objects += completed.unlisted_objects;
        } else if completed.unlisted_objects > 0 {
            described.age_ms = None;
        }
        described
    }
}

impl Completed {
    fn add(
        &mut self,
        directory: &Directory,
        (name, kind): (Name, Kind),
        offsets: Range<u64>,
        cause: Cause,
    ) {
        let (start, end) = (offsets.start.cast_signed(), offsets.end.cast_signed());
        let last = self.ranges.last_mut();
        debug_assert!(last.as_ref().is_none_or(|last| last.end_offset <= start));
        if let Some(last) = last.filter(|it| it.end_offset == start && it.cause == cause.name()) {
            last.end_offset = end;
            last.objects += 1;
        } else if self.ranges.len() == RANGES_MAX {
            self.unlisted_objects += 1;
        } else {
            let range = v1::RemoteDamage {
                start_offset: start,
                end_offset: end,
                objects: 1,
                cause: cause.name().to_owned(),
                key: directory.key(name, kind),
                is_manifest: kind == Kind::Manifest,
            };
            self.ranges.push(range);
        }
    }
}
