//! `topic trim`: deletes the oldest events of some or all of a topic's partitions.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::inspection::Change;
use highwater_client::{Admin, FetchOptions, Isolation, Start, reason};

use super::CONCURRENT_REQUESTS;
use crate::args::Trim;
use crate::commands::offsets::Bounds;
use crate::commands::topic::check_partitions;
use crate::commands::{Session, losses};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{self, Format, list};
use crate::position::Timestamp;
use crate::views::TrimView;

pub(super) async fn run(session: &Session, trim: Trim) -> Result<(), Failure> {
    let (name, to) = (&trim.name, trim.to.start()?);
    if let Start::Timestamp(time_ms) = to
        && time_ms > env::wall_ms()
    {
        let time = Timestamp(time_ms);
        return Err(Failure::usage(format!(
            "{time} is in the future: that would delete every event"
        ))
        .hint("to delete all current events, use '--to end'"));
    }
    let loss = format!("deletes events from topic '{name}'");
    if !trim.dry_run {
        session.check_can_confirm(&loss)?;
    }
    let admin = session.connect().await?.admin();
    let partitions = select_partitions(session, &admin, &trim, to).await?;
    Bounds::reject_time(session, &admin, name, &partitions, trim.to).await?;
    let mut targets: BTreeMap<u32, Start> = partitions.iter().map(|it| (*it, to)).collect();
    match resolve(session, &admin, name, &partitions, to).await {
        resolved if trim.dry_run => {
            Bounds::check(session, &admin, name, &partitions, to).await?.check_contains(to)?;
            let change = Change::TrimTopic { topic: name.clone(), before_offsets: resolved? };
            return losses::dry_run(session, change).await;
        }
        Ok(before_offsets) => {
            if !session.yes {
                // Events that arrive during the prompt are not part of what the user confirms.
                targets.extend(before_offsets.iter().map(|(at, to)| (*at, Start::Offset(*to))));
            }
            let change = Change::TrimTopic { topic: name.clone(), before_offsets };
            losses::confirm_loss(session, change).await?;
        }
        Err(failure) if failure.exit_code() == Exit::NotFound as u8 => return Err(failure),
        // Trimming must remain possible during an outage, and without permission to read.
        Err(failure) => {
            output::notice(&format!("note: what this destroys is unknown: {}", failure.message()));
            session.confirm(&loss)?;
        }
    }
    let (trimmed, outcome) = trim_each(session, &admin, name, targets).await;
    let line = |it: &TrimView| {
        format!("partition {} begins at offset {}\n", it.partition, it.log_start_offset)
    };
    let format = session.format();
    match &trimmed[..] {
        // A script could take a partial list for the whole result.
        _ if outcome.is_err() && format != Format::Table => {}
        [only] if trim.partitions.len() == 1 => output::show(format, only, line)?,
        _ => output::show(format, &trimmed, |all| all.iter().map(line).collect())?,
    }
    outcome
}

/// Returns the partitions to trim, and rejects a mistake before any of them has lost events.
async fn select_partitions(
    session: &Session,
    admin: &Admin,
    Trim { name, partitions, .. }: &Trim,
    to: Start,
) -> Result<Vec<u32>, Failure> {
    if partitions.len() == 1 {
        return Ok(partitions.clone());
    }
    let topic = session.with_timeout(&format!("trimming '{name}'"), admin.get_topic(name)).await?;
    let all: Vec<u32> = topic.partitions.iter().map(|it| it.partition).collect();
    check_partitions(all.len(), partitions).map_err(|it| it.context(name))?;
    let selected = if partitions.is_empty() { all } else { partitions.clone() };
    if selected.len() > 1 && matches!(to, Start::Offset(_)) {
        return Err(Failure::usage("an offset belongs to one partition")
            .hint("select it with -p, or trim to a time or to 'end'"));
    }
    Ok(selected)
}

/// Returns the first offset that each partition keeps.
async fn resolve(
    session: &Session,
    admin: &Admin,
    name: &str,
    partitions: &[u32],
    to: Start,
) -> Result<BTreeMap<u32, i64>, Failure> {
    let lookups = partitions.iter().map(|&partition| async move {
        if let Start::Offset(offset) = to {
            return Ok((partition, offset));
        }
        let options = FetchOptions { start: to, records_max: 1, ..FetchOptions::default() };
        let fetched = admin.fetch_with_isolation(name, partition, options, Isolation::Uncommitted);
        let context = format!("looking up partition {partition} of '{name}'");
        let fetched = session.with_timeout(&context, fetched).await?;
        let offset = match (to, fetched.events.first()) {
            (Start::Earliest, _) => fetched.log_start_offset,
            (_, Some(event)) => event.offset,
            (_, None) => fetched.high_watermark,
        };
        Ok((partition, offset))
    });
    stream::iter(lookups).buffered(CONCURRENT_REQUESTS).try_collect().await
}

/// Returns the partitions that were trimmed, and a failure that names the others.
async fn trim_each(
    session: &Session,
    admin: &Admin,
    name: &str,
    targets: BTreeMap<u32, Start>,
) -> (Vec<TrimView>, Result<(), Failure>) {
    let requests = targets.into_iter().map(|(partition, to)| async move {
        let context = format!("trimming '{name}'");
        (partition, session.with_timeout(&context, admin.trim(name, partition, to)).await)
    });
    let mut results = stream::iter(requests).buffered(CONCURRENT_REQUESTS);
    let (mut trimmed, mut failed, mut outcome) = (Vec::new(), Vec::new(), Ok(()));
    while let Some((partition, result)) = results.next().await {
        match result {
            Ok(log_start_offset) => {
                trimmed.push(TrimView { topic: name.to_owned(), partition, log_start_offset });
            }
            Err(failure) => {
                failed.push(partition);
                let hint = "'topic describe' shows the partition's start and end offsets";
                outcome = outcome.and(Err(failure.hint_if(reason::OFFSET_OUT_OF_RANGE, hint)));
            }
        }
    }
    if !trimmed.is_empty() {
        let hint = format!("all partitions were trimmed except {}", list(&failed));
        outcome = outcome.map_err(|failure| failure.and_hint(hint));
    }
    (trimmed, outcome)
}
