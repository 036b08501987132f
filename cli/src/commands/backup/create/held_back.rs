//! Finds the partitions with an open transaction that a run has left out.

use std::fmt;

use futures::stream::{self, StreamExt};
use highwater_client::Admin;
use serde::Serialize;

use super::cut::{ByPartition, Extent};
use crate::commands::backup::CONCURRENT_REQUESTS;
use crate::views::BlockingView;

/// A partition whose open transaction is left for the next run.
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

/// The result is only advice, so errors are ignored.
pub(super) async fn find(admin: &Admin, extents: &ByPartition<Extent>) -> Vec<HeldBack> {
    let ends = extents.iter().filter_map(|((topic, partition), extent)| {
        let cut = extent.transactions.as_ref()?;
        let stable = cut.stable_offset();
        (stable < cut.high_watermark()).then_some((topic, *partition, stable))
    });
    let ends: Vec<_> = ends.collect();
    let find_in_topic = async |ends: &[(&String, u32, i64)]| {
        let topic = ends[0].0;
        let ranges: Vec<_> =
            ends.iter().map(|&(_, partition, end)| (partition, end..end)).collect();
        let backlogs = admin.backlogs_with_names(topic, &ranges).await.unwrap_or_default();
        let held = ranges.into_iter().zip(backlogs).filter_map(|((partition, range), backlog)| {
            // Only a transaction that has outlasted the run is worth reporting.
            let held_by = backlog?.held_by.filter(|it| it.stable_offset <= range.end)?.into();
            Some(HeldBack { topic: topic.clone(), partition, held_by })
        });
        held.collect::<Vec<_>>()
    };
    let by_topic = ends.chunk_by(|a, b| a.0 == b.0);
    stream::iter(by_topic).map(find_in_topic).buffered(CONCURRENT_REQUESTS).concat().await
}
