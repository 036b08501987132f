//! `produce --dry-run`: reads all of the input, and shows its first events.

use bytes::Bytes;
use futures::StreamExt;
use highwater_client::Record;

use super::records::Records;
use crate::commands::Session;
use crate::failure::Failure;
use crate::output::{self, count, notice, table};
use crate::views::InputRecordView;

const SHOWN_EVENTS_MAX: usize = 5;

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
    notice(&format!("would publish {} to {topic}", count(events, "event")));
    Ok(())
}

fn row(line: u64, record: &Record) -> [String; 3] {
    let text = |bytes: Option<&Bytes>| output::or_dash(bytes.map(|it| String::from_utf8_lossy(it)));
    [line.to_string(), text(record.key.as_ref()), text(record.value.as_ref())]
}
