//! `consume --group`: prints events as one member for each topic, and commits after printing.

use std::future::pending;
use std::io::{self, BufWriter, Write};
use std::pin::pin;

use futures::future::join_all;
use futures::{StreamExt, stream};
use highwater_client::ConsumeError;
use highwater_client::{Admin, Client, Start};

use super::blocked::Watcher;
use super::group_end::{self, Ends};
use super::range::Source;
use super::search::{self, Search};
use super::{Style, deletion, isolation, write_event};
use crate::args::Consume;
use crate::commands::Session;
use crate::commands::offsets::{Bounds, report_move};
use crate::failure::Failure;
use crate::output::{notice, quiet_on_broken_pipe};
use crate::position::Position;

/// Runs until it is interrupted, has printed `-n` events, or the group has reached `--until`.
pub(super) async fn run(
    session: &Session,
    client: &Client,
    consume: &Consume,
    group: &str,
    position: Position,
    style: &mut Style,
    watcher: &Watcher<'_>,
) -> Result<(), Failure> {
    let (admin, filter) = (client.admin(), search::broker_filter(consume));
    let (start, mut members, mut ends) = (position.start()?, Vec::new(), Vec::new());
    for topic in &consume.topics {
        check_start(session, &admin, topic, group, start).await?;
        let builder = client.consumer(topic).stall_timeout(session.timeout).group(group);
        let mut builder = builder.isolation(isolation(consume)).filter(&filter).start(start);
        if consume.until.is_some() {
            let source = Source { admin: &admin, topic, isolation: isolation(consume) };
            let of_topic = Ends::look_up(session, source, position).await?;
            builder = builder.topic_id(&of_topic.topic_id);
            ends.push(of_topic);
        }
        let subscribing =
            builder.rack(&consume.rack).on_deleted_events(deletion::warn_of_skip).subscribe();
        members.push(session.with_timeout("joining the group", subscribing).await?);
    }
    let mut at_end = pin!(async {
        if consume.until.is_some() {
            return group_end::wait_for(session, &admin, group, ends).await;
        }
        join_all(consume.topics.iter().map(|it| deletion::warn_of_each(session, &admin, it))).await;
        pending().await
    });
    let mut events = stream::select_all(&mut members);
    let mut out = BufWriter::with_capacity(1 << 16, io::stdout());
    style.start_streaming(&mut out)?;
    let mut search = Search::new(client, consume);
    let mut remaining = consume.number;
    let mut outcome = Ok(());
    while remaining != Some(0) && outcome.is_ok() {
        // Polling for the next record marks the previous one as processed, so flush it first.
        quiet_on_broken_pipe(out.flush())?;
        let event = tokio::select! {
            event = events.next() => event,
            reached = &mut at_end => {
                outcome = reached;
                if outcome.is_ok() {
                    watcher.warn_now(session).await;
                }
                break;
            }
            _ = tokio::signal::ctrl_c() => break,
        };
        match event {
            Some(Ok(event)) => {
                let Some(decoded) = search.select(&event).await else { continue };
                outcome = quiet_on_broken_pipe(write_event(&event, &decoded, style, &mut out));
                remaining = remaining.map(|remaining| remaining - 1);
            }
            Some(Err(error @ ConsumeError::MissedTombstones { .. })) => {
                notice(&format!("warning: {error}"));
                super::note_missed_events();
            }
            Some(Err(error)) if error.is_retriable() && consume.until.is_none() => {
                notice(&error.to_string())
            }
            Some(Err(error)) => outcome = Err(error.into()),
            None => break,
        }
    }
    drop(events);
    let flushed = quiet_on_broken_pipe(out.flush());
    // Closing commits the offsets, so do not close if printing a record failed.
    if outcome.is_ok() && flushed.is_ok() {
        for member in members {
            member.close().await;
        }
    }
    outcome.and(flushed)
}

/// Reports the partitions that the group reads from their start, because they end before `start`.
async fn check_start(
    session: &Session,
    admin: &Admin,
    topic: &str,
    group: &str,
    start: Start,
) -> Result<(), Failure> {
    let Start::Offset(offset) = start else { return Ok(()) };
    let too_short = Bounds::check(session, admin, topic, &[], start).await?.ending_before(offset);
    if too_short.is_empty() {
        return Ok(());
    }
    let committed = admin.committed_offsets(group);
    let committed = session.with_timeout("reading the committed offsets", committed).await?;
    for (partition, log_start) in too_short {
        if !committed.iter().any(|it| it.topic == topic && it.partition == partition) {
            report_move(partition, offset, "start", log_start);
        }
    }
    Ok(())
}
