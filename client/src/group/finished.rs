//! The events that a worker has finished beyond its committed offset (ADR 69).
//!
//! A slow or postponed event holds the committed offset back while later events finish. The worker
//! lists those in the offset's metadata, and the partition's next owner skips them. A list that is
//! missing, cut short or doubtful only repeats events.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use futures::StreamExt;
use highwater_wire::isolation::Isolation;
use highwater_wire::v1;
use prost::Message;
use tokio::time::{sleep_until, timeout_at};

use crate::admin::Admin;
use crate::record::Event;
use crate::types::{FetchOptions, Start};

/// Distinguishes the list from the metadata of other clients, and from later formats.
const PREFIX: &str = "highwater-finished-1:";
/// The most bytes of run lengths with which the metadata stays within the brokers' 4 KiB.
const RUN_BYTES_MAX: usize = 3_000;
/// How long new partitions wait for the list of their finished events.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);
/// The most anchors that are fetched concurrently.
const CONCURRENT_FETCHES_MAX: usize = 16;

/// Identifies an event by its content. While the log has it, the offsets up to it have not been
/// reused, as they can be after `cluster recover` or a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Anchor {
    pub(super) offset: i64,
    pub(super) checksum: u32,
}

impl Anchor {
    pub(super) fn of(event: &Event) -> Self {
        let timestamp = crc32c::crc32c(&event.timestamp_ms.to_be_bytes());
        let parts = event.key.iter().chain(&event.value);
        let checksum = parts.fold(timestamp, |sum, part| crc32c::crc32c_append(sum, part));
        Self { offset: event.offset, checksum }
    }
}

/// The finished events of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FinishedOffsets {
    /// Ascending, disjoint, and not beyond the anchor.
    pub(super) ranges: Vec<Range<i64>>,
    pub(super) anchor: Anchor,
}

/// The stored form of [`FinishedOffsets`].
#[derive(Message)]
struct Stored {
    #[prost(int64, tag = "1")]
    committed: i64,
    #[prost(int64, tag = "2")]
    anchor_offset: i64,
    #[prost(fixed32, tag = "3")]
    anchor_checksum: u32,
    /// The lengths of the unfinished and finished ranges in turn, from the committed offset on.
    #[prost(uint64, repeated, tag = "4")]
    runs: Vec<u64>,
}

impl FinishedOffsets {
    /// Returns the metadata for the offset `committed`, with as many ranges as fit.
    pub(super) fn encode(&self, committed: i64) -> String {
        let (mut runs, mut bytes, mut end) = (Vec::new(), 0, committed);
        for range in &self.ranges {
            let pair = [range.start.abs_diff(end), range.end.abs_diff(range.start)];
            bytes += pair.map(prost::encoding::encoded_len_varint).iter().sum::<usize>();
            if bytes > RUN_BYTES_MAX {
                break;
            }
            runs.extend(pair);
            end = range.end;
        }
        let Anchor { offset: anchor_offset, checksum: anchor_checksum } = self.anchor;
        let stored = Stored { committed, anchor_offset, anchor_checksum, runs };
        format!("{PREFIX}{}", STANDARD_NO_PAD.encode(stored.encode_to_vec()))
    }

    /// Returns `None` unless `metadata` is a list that was written with the offset `committed`, or
    /// with an earlier one that retention has overtaken.
    fn decode(metadata: &str, committed: i64) -> Option<Self> {
        let bytes = STANDARD_NO_PAD.decode(metadata.strip_prefix(PREFIX)?).ok()?;
        let stored = Stored::decode(&*bytes).ok().filter(|stored| stored.committed <= committed)?;
        let (mut ranges, mut end) = (Vec::new(), stored.committed);
        for [unfinished, finished] in stored.runs.as_chunks().0 {
            let start = end.checked_add_unsigned(*unfinished)?;
            end = start.checked_add_unsigned(*finished)?;
            ranges.push(start..end);
        }
        let anchor = Anchor { offset: stored.anchor_offset, checksum: stored.anchor_checksum };
        (end <= anchor.offset.checked_add(1)?).then_some(Self { ranges, anchor })
    }
}

/// The lists of several partitions, by topic and partition.
pub(super) type FinishedByPartition = BTreeMap<(String, u32), FinishedOffsets>;

/// Fetches the lists that the previous owners of `partitions` committed.
pub(super) async fn load(
    admin: &Admin,
    group: &str,
    partitions: &[v1::AssignedPartition],
) -> FinishedByPartition {
    let deadline = admin.client.shared.env.now() + LOAD_TIMEOUT;
    let Ok(Ok(committed)) = timeout_at(deadline, admin.committed_offsets(group)).await else {
        tracing::warn!(group, "cannot load which events are finished; some may repeat");
        return FinishedByPartition::new();
    };
    let mut listed = FinishedByPartition::new();
    for stored in committed {
        listed.extend(
            FinishedOffsets::decode(&stored.metadata, stored.offset)
                .map(|finished| ((stored.topic, stored.partition), finished)),
        );
    }
    let mut checks = Vec::new();
    for assigned in partitions {
        let key = (assigned.topic.clone(), assigned.partition);
        let Some(finished) = listed.remove(&key) else { continue };
        checks.push(async move {
            has_anchor(admin, &key.0, key.1, finished.anchor).await.then_some((key, finished))
        });
    }
    let checked = futures::stream::iter(checks).buffer_unordered(CONCURRENT_FETCHES_MAX);
    checked.take_until(sleep_until(deadline)).filter_map(std::future::ready).collect().await
}

async fn has_anchor(admin: &Admin, topic: &str, partition: u32, anchor: Anchor) -> bool {
    let start = Start::Offset(anchor.offset);
    let options = FetchOptions { start, records_max: 1, bytes_max: 1, ..Default::default() };
    let fetched = admin.fetch_with_isolation(topic, partition, options, Isolation::Uncommitted);
    fetched.await.is_ok_and(|fetched| fetched.events.first().map(Anchor::of) == Some(anchor))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finished(ranges: Vec<Range<i64>>, anchor: i64) -> FinishedOffsets {
        FinishedOffsets { ranges, anchor: Anchor { offset: anchor, checksum: 7 } }
    }

    #[test]
    fn list_is_valid_only_from_its_offset_and_up_to_its_anchor() {
        let list = finished(vec![11..14, 20..900], 899);
        assert_eq!(FinishedOffsets::decode(&list.encode(10), 10), Some(list.clone()));
        assert_eq!(FinishedOffsets::decode(&list.encode(10), 500), Some(list.clone()));
        assert_eq!(FinishedOffsets::decode(&list.encode(10), 0), None);
        assert_eq!(FinishedOffsets::decode(&finished(list.ranges, 898).encode(10), 10), None);
        for foreign in ["", "host-1", "highwater-finished-1:?", "highwater-finished-1:////"] {
            assert_eq!(FinishedOffsets::decode(foreign, 10), None);
        }
    }

    #[test]
    fn long_list_keeps_its_first_ranges() {
        let base = i64::MAX / 2;
        let ranges: Vec<_> = (0..5_000).map(|n| base + 2 * n + 1..base + 2 * n + 2).collect();
        let metadata = finished(ranges.clone(), i64::MAX - 1).encode(base);
        assert!(metadata.len() <= 4_096);
        assert_eq!(FinishedOffsets::decode(&metadata, base).unwrap().ranges, ranges[..1_500]);
    }
}
