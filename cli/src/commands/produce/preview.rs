//! `produce --dry-run`: reads all of the input, and shows its first events.

use bytes::Bytes;
use futures::StreamExt;
use highwater_client::{Record, SendError, TopicDescription};

use super::records::{InputPosition, Records};
use crate::commands::Session;
use crate::commands::topic::check_partitions;
use crate::failure::Failure;
use crate::output::{self, count, notice, table};
use crate::views::InputRecordView;

const SHOWN_EVENTS_MAX: usize = 5;

/// The limits that the producer would check. Only the broker knows the others.
#[derive(Clone, Copy)]
pub(super) struct TopicLimits {
    partitions: usize,
    default_partition: Option<u32>,
    record_bytes_max: usize,
}

impl TopicLimits {
    pub(super) fn new(topic: &TopicDescription, default_partition: Option<u32>) -> Self {
        let bytes_max = topic.config.get("max.message.bytes").and_then(|text| text.parse().ok());
        let (partitions, record_bytes_max) =
            (topic.partitions.len(), bytes_max.unwrap_or(usize::MAX));
        Self { partitions, default_partition, record_bytes_max }
    }

    pub(super) fn check(self, position: InputPosition, record: &Record) -> Result<(), Failure> {
        let Self { partitions, default_partition, record_bytes_max: bytes_max } = self;
        let (partition, bytes) = (record.partition.or(default_partition), record.payload_bytes());
        let checked = check_partitions(partitions, partition.as_slice()).and_then(|()| {
            if bytes > bytes_max {
                Err(SendError::TooLarge { bytes, bytes_max }.into())
            } else {
                Ok(())
            }
        });
        checked.map_err(|failure| failure.context(&position.to_string()))
    }
}

pub(super) async fn run(
    session: &Session,
    topic: &str,
    mut records: Records<'_>,
) -> Result<(), Failure> {
    let (mut shown, mut events) = (Vec::new(), 0_u64);
    while let Some((position, record)) = records.next().await {
        let record = record?;
        events += 1;
        if shown.len() < SHOWN_EVENTS_MAX {
            shown.push((position.line, record));
        }
    }
    let views = Vec::from_iter(shown.iter().map(|(line, it)| InputRecordView::new(*line, it)));
    output::show(session.format(), &views, |_| {
        table(&["line", "key", "value"], shown.iter().map(|(line, record)| row(*line, record)))
    })?;
    notice(&format!("checked {} for {topic}; nothing was published", count(events, "event")));
    Ok(())
}

fn row(line: u64, record: &Record) -> [String; 3] {
    let text = |bytes: Option<&Bytes>| output::or_dash(bytes.map(|it| String::from_utf8_lossy(it)));
    [line.to_string(), text(record.key.as_ref()), text(record.value.as_ref())]
}
