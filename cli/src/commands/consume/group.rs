//! `consume --group`: prints events as one member for each topic, and commits after printing.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt, stream};
use highwater_client::{Admin, Client, TopicDescription, reason, shell};

use super::blocked::Watcher;
use super::range::Source;
use super::search::{self, Search};
use super::{Style, isolation, write_event};
use crate::args::Consume;
use crate::commands::Session;
use crate::commands::offsets::Bounds;
use crate::env;
use crate::failure::Failure;
use crate::output::{notice, quiet_on_broken_pipe};
use crate::position::Position;

/// How often `--until end` reads the group's committed offsets.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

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
    let (admin, filter) = (client.admin(), search::broker_filter(client, consume).await);
    let (mut members, mut ends) = (Vec::new(), Vec::new());
    for topic in &consume.topics {
        Bounds::reject_time(session, &admin, topic, &[], position).await?;
        let builder = client.consumer(topic).stall_timeout(session.timeout).group(group);
        let builder =
            builder.isolation(isolation(consume)).filter(&filter).start(position.start()?);
        if consume.until.is_some() {
            let source = Source { admin: &admin, topic, isolation: isolation(consume) };
            ends.push(Ends::look_up(session, source, position).await?);
        }
        let subscribing =
            builder.rack(&consume.rack).on_deleted_events(warn_of_deletion).subscribe();
        members.push(session.with_timeout("joining the group", subscribing).await?);
    }
    let mut at_end = pin!(wait_until_committed(session, &admin, group, ends));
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
            reached = &mut at_end, if consume.until.is_some() => {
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

fn warn_of_deletion(topic: &str, partition: u32, log_start: i64) {
    notice(&format!(
        "warning: the group skips to offset {log_start} in partition {partition} of '{topic}', \
         because earlier offsets were deleted before it read them"
    ));
}

/// Where a topic's unfinished partitions ended when the command started.
struct Ends<'a> {
    source: Source<'a>,
    topic_id: String,
    partitions: BTreeMap<u32, End>,
}

struct End {
    offset: i64,
    /// Whether a group without a committed offset would start before the end.
    is_after_start: bool,
}

impl<'a> Ends<'a> {
    async fn look_up(
        session: &Session,
        source: Source<'a>,
        start: Position,
    ) -> Result<Self, Failure> {
        let topic = get_topic(session, &source).await?;
        let partitions = Vec::from_iter(topic.partitions.iter().map(|it| it.partition));
        let range_from =
            |start| source.resolve_range(session, &partitions, start, Some(Position::End));
        let all = range_from(Position::Start).await?.ends;
        let after_start =
            if start == Position::Start { all.clone() } else { range_from(start).await?.ends };
        // Where no event is left, a group that is behind must still skip the deleted ones.
        let log_starts =
            topic.partitions.iter().filter_map(|it| Some((it.partition, it.offsets()?.start)));
        let partitions = log_starts.chain(all).map(|(partition, offset)| {
            (partition, End { offset, is_after_start: after_start.contains_key(&partition) })
        });
        Ok(Self { partitions: partitions.collect(), topic_id: topic.id, source })
    }

    fn remove_reached(&mut self, committed: &BTreeMap<(String, u32), i64>) {
        let topic = self.source.topic;
        self.partitions.retain(|partition, end| {
            match committed.get(&(topic.to_owned(), *partition)) {
                Some(offset) => *offset < end.offset,
                None => end.is_after_start,
            }
        });
    }

    /// Checks that the ends can still be reached. Removes the partitions whose events were deleted,
    /// where no member may ever commit.
    async fn revalidate(&mut self, session: &Session) -> Result<(), Failure> {
        let topic = self.source.topic;
        if get_topic(session, &self.source).await?.id != self.topic_id {
            let message = format!("topic '{topic}' was deleted and created again during the read");
            return Err(Failure::from_reason(reason::TOPIC_ID_MISMATCH, message));
        }
        let partitions = Vec::from_iter(self.partitions.keys().copied());
        let lookup =
            self.source.resolve_range(session, &partitions, Position::Start, Some(Position::End));
        let with_events = lookup.await?.ends;
        let emptied = self.partitions.extract_if(.., |it, _| !with_events.contains_key(it));
        for (partition, end) in emptied {
            warn_of_deletion(topic, partition, end.offset);
        }
        Ok(())
    }
}

async fn get_topic(session: &Session, source: &Source<'_>) -> Result<TopicDescription, Failure> {
    session.with_timeout("looking up the topic", source.admin.get_topic(source.topic)).await
}

/// Committed offsets also cover the partitions that other members read.
async fn wait_until_committed(
    session: &Session,
    admin: &Admin,
    group: &str,
    mut ends: Vec<Ends<'_>>,
) -> Result<(), Failure> {
    let (mut previous, mut waiting_since, mut has_warned) = (BTreeMap::new(), env::now(), false);
    let are_reached = |ends: &[Ends<'_>]| ends.iter().all(|topic| topic.partitions.is_empty());
    loop {
        let context = "reading the committed offsets";
        let offsets = session.with_timeout(context, admin.committed_offsets(group)).await;
        let has_offsets = offsets.is_ok();
        if let Some(offsets) = unless_outage(offsets)? {
            let committed = offsets.into_iter().map(|it| ((it.topic, it.partition), it.offset));
            let committed = BTreeMap::from_iter(committed);
            ends.iter_mut().for_each(|topic| topic.remove_reached(&committed));
            if committed != previous {
                (previous, waiting_since) = (committed, env::now());
            }
        }
        let is_stalled = env::now() >= waiting_since + session.timeout;
        if has_offsets && (is_stalled || are_reached(&ends)) {
            waiting_since = env::now();
            for topic in &mut ends {
                unless_outage(topic.revalidate(session).await)?;
            }
        }
        if are_reached(&ends) {
            return Ok(());
        }
        if is_stalled && !has_warned {
            has_warned = true;
            notice(&format!(
                "warning: the group makes no progress towards the end; '{}' shows why",
                shell::command("broker-cli group describe", group, "")
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The members report a lasting outage, and a blocked output also delays a request.
fn unless_outage<T>(outcome: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match outcome {
        Err(failure) if failure.suggests_outage() => Ok(None),
        outcome => outcome.map(Some),
    }
}
