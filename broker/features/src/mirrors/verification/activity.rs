//! Estimates from a topic's last writes how long a producer that is still running may pause.

use highwater_wire::internal::MirrorInspection;
use highwater_wire::quantity::format_duration;
use highwater_wire::v1::MirrorFinding;

use super::Evidence;
use crate::mirrors::findings::{Kind, TOPIC};
use crate::mirrors::target::{
    LocalTopic, Reports, WRITE_PAUSE_MS_MAX, WRITE_SAMPLES_MAX, WRITE_SPACING_MS,
};

/// A series of writes at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rhythm {
    last_ms: i64,
    /// The median time between the last writes.
    pause_ms: i64,
}

impl Rhythm {
    /// Returns `None` for fewer than three separate writes, which need not be from a running program.
    fn of(mut times_ms: Vec<i64>, now_ms: i64) -> Option<Self> {
        times_ms.retain(|time_ms| (0..=now_ms).contains(time_ms));
        times_ms.sort_unstable_by(|a, b| b.cmp(a));
        times_ms.dedup_by(|earlier, later| *later - *earlier < WRITE_SPACING_MS);
        times_ms.truncate(WRITE_SAMPLES_MAX);
        let pauses = times_ms.windows(2).map(|pair| pair[0] - pair[1]);
        let mut pauses: Vec<i64> = pauses.take_while(|ms| *ms <= WRITE_PAUSE_MS_MAX).collect();
        pauses.sort_unstable();
        (pauses.len() >= 2)
            .then(|| Self { last_ms: times_ms[0], pause_ms: pauses[(pauses.len() - 1) / 2] })
    }

    /// Returns the time from which silence shows that the producer has stopped.
    fn quiet_at_ms(self) -> i64 {
        self.last_ms + 2 * self.pause_ms
    }
}

/// Producers may set any timestamp, and a first copy appends everything at once, so both count.
fn rhythm(topic: &LocalTopic, reports: &Reports, now_ms: i64) -> Option<Rhythm> {
    let series = |times: fn(&MirrorInspection) -> &[i64]| {
        let inspections =
            topic.partitions().filter_map(|(_, group)| reports.get(&group)?.inspection.as_ref());
        Rhythm::of(inspections.flat_map(times).copied().collect(), now_ms)
    };
    let both = [series(|it| &it.timestamps_ms), series(|it| &it.append_times_ms)];
    both.into_iter().flatten().max_by_key(|rhythm| rhythm.quiet_at_ms())
}

/// Returns until when a running producer of `topic` may be silent, if its writes are regular.
pub(in crate::mirrors) fn quiet_at_ms(
    topic: &LocalTopic,
    reports: &Reports,
    now_ms: i64,
) -> Option<i64> {
    rhythm(topic, reports, now_ms).map(Rhythm::quiet_at_ms)
}

pub(super) fn finding(evidence: &Evidence<'_>, topic: &LocalTopic) -> Option<MirrorFinding> {
    let Evidence { reports, now_ms, .. } = *evidence;
    let rhythm = rhythm(topic, reports, now_ms).filter(|it| now_ms < it.quiet_at_ms())?;
    let seconds = |ms: i64| format_duration((ms / 1_000).max(1).unsigned_abs() * 1_000, 2);
    let predicate = format!(
        "received events about every {} until {} before the check, so a producer may still use \
         the source",
        seconds(rhythm.pause_ms),
        seconds(now_ms - rhythm.last_ms)
    );
    Some(Kind::RecentWrites.about(TOPIC, &topic.view.name, predicate))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_writes_have_a_rhythm() {
        let quiet_at =
            |times_ms: &[i64]| Rhythm::of(times_ms.to_vec(), 1_000_000).map(Rhythm::quiet_at_ms);
        assert_eq!(quiet_at(&[980_000, 990_000, 985_000, 989_900]), Some(1_000_000));
        assert_eq!(quiet_at(&[990_000, 990_100, 990_200, 990_300]), None, "one burst");
        assert_eq!(quiet_at(&[1, 985_000, 990_000]), None, "the first write is unrelated");
        assert_eq!(quiet_at(&[i64::MIN, -1, 990_000, i64::MAX]), None, "invalid timestamps");
    }
}
