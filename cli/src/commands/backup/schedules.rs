//! Saves and restores the pending schedules of a run's topics.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_client::{
    Admin, Client, NewSchedule, Schedule, ScheduleFilter, ScheduleState, StoredBatch, TopicListing,
};

use super::Session;
use crate::backup::data::PartitionBatches;
use crate::backup::manifest::{DataFile, topic_directory};
use crate::backup::staging::{Staging, Writer};
use crate::commands::schedule::PAGE_SCHEDULES;
use crate::failure::Failure;

/// The feature level from which a cluster has schedules.
pub(super) const SCHEDULES_LEVEL: u32 = 6;
/// With more topics than this, each file is closed after every write.
const OPEN_FILES_MAX: usize = 128;
/// The maximum size of a schedule's ID.
const ID_BYTES_MAX: usize = 256;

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
    let mut next = Some(ScheduleFilter::default().with_records().page_size(PAGE_SCHEDULES));
    while let Some(filter) = next {
        let page = admin.list_schedules(filter);
        let page = session.with_timeout("nothing was saved: listing schedules", page).await?;
        let mut by_topic: BTreeMap<&str, Vec<Schedule>> = BTreeMap::new();
        for schedule in page.schedules.into_iter().filter(|it| it.state() != ScheduleState::Failed)
        {
            if let Some((name, _)) = topics.get_key_value(schedule.topic()) {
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
            if has_many {
                writer.finish_file().await?;
            }
        }
        next = page.next;
    }
    let mut files = BTreeMap::new();
    for (name, (writer, _)) in writers {
        files.insert(name.to_owned(), writer.finish().await?);
    }
    Ok(files)
}

/// Creates the schedules that were saved for the topic `source` in the topic `name`.
pub(super) async fn restore(
    session: &Session,
    client: &Client,
    backup_dir: &Path,
    files: &[DataFile],
    (source, name): (&str, &str),
) -> Result<(), Failure> {
    let producer = client.producer(name).delivery_timeout(session.timeout).build();
    let context = format!("restoring the schedules of '{name}'");
    let mut batches = PartitionBatches::new(backup_dir, files, 0);
    while let Some(batch) = batches.next_batch()? {
        let mut schedules = batch.to_schedules().map_err(Failure::error)?;
        if name != source {
            for NewSchedule { id, .. } in &mut schedules {
                *id = id.as_deref().map(|id| renamed(id, name));
            }
        }
        // A batch is at most one page of a list, which fits into one request.
        session.with_timeout(&context, producer.schedule_all(schedules)).await?;
    }
    Ok(())
}

/// Returns a schedule's ID in a topic that is restored under another name, while the original
/// schedule may still exist.
fn renamed(id: &str, topic: &str) -> String {
    let renamed = format!("{id}~{topic}");
    if renamed.len() <= ID_BYTES_MAX {
        return renamed;
    }
    let suffix = format!("~{:08x}", crc32fast::hash(renamed.as_bytes()));
    format!("{}{suffix}", &renamed[..renamed.floor_char_boundary(ID_BYTES_MAX - suffix.len())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renamed_ids_stay_distinct_and_within_the_limit() {
        assert_eq!(renamed("order-7", "copy"), "order-7~copy");
        let [a, b] = ["a", "b"].map(|last| renamed(&("é".repeat(127) + last), "copy"));
        assert!(a != b && a.len() <= ID_BYTES_MAX);
    }
}
