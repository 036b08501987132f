//! Saves the pending schedules of a run's topics.

use std::collections::{BTreeMap, HashSet};

use highwater_client::{Admin, Schedule, ScheduleFilter, ScheduleState, StoredBatch, TopicListing};

use super::Session;
use crate::backup::manifest::{DataFile, topic_directory};
use crate::backup::staging::{Staging, Writer};
use crate::commands::schedule::PAGE_SCHEDULES;
use crate::failure::Failure;

/// With more topics than this, each file is closed after every write.
const OPEN_FILES_MAX: usize = 128;
/// The size from which a topic's file is uploaded, because all topics' files are in memory at once.
const BUFFERED_BYTES_MAX: usize = 1 << 20;

/// Writes the pending schedules of `topics` to new files, and returns those by topic name.
pub(super) async fn save(
    session: &Session,
    admin: &Admin,
    staging: &Staging,
    topics: &[TopicListing],
) -> Result<BTreeMap<String, Vec<DataFile>>, Failure> {
    let topics: BTreeMap<&str, &TopicListing> = topics.iter().map(|it| (&*it.name, it)).collect();
    // Each topic's writer, and the number of schedules that it has written.
    let mut writers: BTreeMap<&str, (Writer<'_>, i64)> = BTreeMap::new();
    let first_page = ScheduleFilter::default().with_records().page_size(PAGE_SCHEDULES);
    // Pages are in the order of time. A schedule that is replaced meanwhile can appear on two of
    // them, or move to one that was already read, where only a second pass finds it.
    let (mut next, mut second_pass) = (Some(first_page.clone()), Some(first_page));
    let mut saved = HashSet::<Box<str>>::new();
    while let Some(filter) = next {
        let page = admin.list_schedules(filter);
        let page = session.with_timeout("listing schedules", page).await?;
        let mut by_topic: BTreeMap<&str, Vec<Schedule>> = BTreeMap::new();
        for schedule in page.schedules.into_iter().filter(|it| it.state() != ScheduleState::Failed)
        {
            if let Some((name, _)) = topics.get_key_value(schedule.topic())
                && saved.insert(schedule.id().into())
            {
                by_topic.entry(name).or_default().push(schedule);
            }
        }
        for (name, schedules) in by_topic {
            let has_many = writers.len() >= OPEN_FILES_MAX;
            let (writer, count) = writers.entry(name).or_insert_with(|| {
                (staging.writer(&topic_directory(name, &topics[name].id), "schedules", false), 0)
            });
            let batch = StoredBatch::from_schedules(*count, &schedules).map_err(Failure::error)?;
            *count = batch.next_offset();
            writer.write(&batch).await?;
            if has_many || writer.buffered_bytes() >= BUFFERED_BYTES_MAX {
                writer.finish_file().await?;
            }
        }
        next = page.next.or_else(|| second_pass.take());
    }
    let mut files = BTreeMap::new();
    for (name, (writer, _)) in writers {
        files.insert(name.to_owned(), writer.finish().await?);
    }
    Ok(files)
}
