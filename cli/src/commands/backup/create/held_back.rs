//! Finds the partitions in which an open transaction stopped a backup before the high watermark.

use std::fmt;

use futures::stream::{self, StreamExt};
use highwater_client::Admin;
use serde::Serialize;

use super::source::{Bounds, Source};
use crate::commands::backup::CONCURRENT_REQUESTS;
use crate::views::BlockingView;

/// A partition whose later records are left for the next run.
#[derive(Serialize)]
pub(super) struct HeldBack {
    topic: String,
    partition: u32,
    held_by: BlockingView,
}

impl fmt::Display for HeldBack {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, held_by } = self;
        write!(formatter, "partition {partition} of '{topic}' {held_by}")
    }
}

/// `sources` is ordered by topic, and `bounds` has the same order. The result is only advice, so
/// errors are ignored.
pub(super) async fn find(
    admin: &Admin,
    sources: &[Source<'_>],
    bounds: &[Option<Bounds>],
) -> Vec<HeldBack> {
    let ends =
        sources.iter().zip(bounds).filter_map(|(source, bounds)| Some((source, (*bounds)?.end)));
    let ends: Vec<(&Source<'_>, i64)> = ends.collect();
    let find_in_topic = async |ends: &[(&Source<'_>, i64)]| {
        let topic = &ends[0].0.topic.name;
        let ranges: Vec<_> =
            ends.iter().map(|(source, end)| (source.partition, *end..*end)).collect();
        let backlogs = admin.backlogs_with_names(topic, &ranges).await.unwrap_or_default();
        let held = ranges.into_iter().zip(backlogs).filter_map(|((partition, range), backlog)| {
            // A transaction that began after the bounds were taken has hidden nothing.
            let held_by = backlog?.held_by.filter(|it| it.stable_offset <= range.end)?.into();
            Some(HeldBack { topic: topic.clone(), partition, held_by })
        });
        held.collect::<Vec<_>>()
    };
    let by_topic = ends.chunk_by(|(a, _), (b, _)| a.topic.id == b.topic.id);
    stream::iter(by_topic).map(find_in_topic).buffered(CONCURRENT_REQUESTS).concat().await
}
