//! `consume` without a group: reads topics in turn up to their ends, or follows all of them.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Stdout, Write};
use std::task::Poll;

use futures::{FutureExt, Stream, StreamExt, stream};
use highwater_client::{Client, ConsumeError, Event, Events, reason};

use super::blocked::{self, Blocked};
use super::merge::Merge;
use super::range::{ReadRange, Source};
use super::search::{self, Search};
use super::{Style, isolation, write_event};
use crate::args::Consume;
use crate::backup::manifest::is_compacted;
use crate::commands::{Session, diagnosis};
use crate::failure::{Exit, Failure};
use crate::output::{notice, quiet_on_broken_pipe};
use crate::position::Position;

/// The hint for an offset outside a partition's range.
const OUT_OF_RANGE_HINT: &str = "choose an offset within the range, select one partition with -p, or use '-o start' or '-o end'";

/// A number from which an offset may be meant as seconds since 1970.
const UNIX_TIME_MIN: i64 = 1_000_000_000;

pub(super) async fn run(
    session: &Session,
    client: &Client,
    consume: &Consume,
    position: Position,
    style: &mut Style,
) -> Result<(), Failure> {
    let reader = TopicReader { session, client, consume, position };
    match reader.run(style).await {
        // Only connection failures need a diagnosis of the cluster.
        Err(failure) if failure.has_reason(reason::CONNECTION) => {
            Err(diagnosis::diagnose(client, failure).await)
        }
        outcome => outcome
            .map_err(|failure| failure.hint_if(reason::OFFSET_OUT_OF_RANGE, OUT_OF_RANGE_HINT)),
    }
}

#[derive(Clone, Copy)]
struct TopicReader<'a> {
    session: &'a Session,
    client: &'a Client,
    consume: &'a Consume,
    position: Position,
}

/// What to read of one topic.
struct Plan<'a> {
    topic: &'a str,
    topic_id: String,
    is_compacted: bool,
    range: ReadRange,
    /// The partitions whose range an open transaction cuts short.
    blocked: Blocked,
}

impl<'a> TopicReader<'a> {
    async fn run(self, style: &mut Style) -> Result<(), Failure> {
        let Self { client, consume, position, .. } = self;
        // All topics first, so that a wrong name fails the command before it prints anything.
        let mut plans = Vec::new();
        for topic in &consume.topics {
            plans.push(self.plan(topic).await?);
        }
        let mut remaining = consume.number;
        let has_records = plans.iter().any(|plan| !plan.range.ends.is_empty());
        if remaining != Some(0) && (has_records || consume.follow) {
            let out = BufWriter::with_capacity(1 << 16, io::stdout());
            let search = Search::new(client, consume);
            let mut printer = Printer { out, style, search, remaining, follows: consume.follow };
            let printed = self.print(&plans, &mut printer).await;
            printed.and(printer.style.finish(&mut printer.out))?;
            printer.search.explain_empty_result();
            remaining = printer.remaining;
        }
        plans.retain(|plan| !plan.blocked.is_empty());
        if !plans.is_empty() && remaining != Some(0) && position != Position::End {
            for plan in &plans {
                blocked::warn(&client.admin(), consume, plan.topic, &plan.blocked).await;
            }
            notice("hint: --follow waits for open transactions, and --uncommitted reads past them");
        }
        Ok(())
    }

    async fn plan(self, name: &'a str) -> Result<Plan<'a>, Failure> {
        let Self { session, client, consume, position } = self;
        let admin = client.admin();
        let topic = session.with_timeout("looking up the topic", admin.get_topic(name)).await?;
        let all: Vec<u32> = topic.partitions.iter().map(|partition| partition.partition).collect();
        if let Some(missing) = consume.partitions.iter().find(|number| !all.contains(number)) {
            let message = format!("'{name}' has no partition {missing}: it has {}", all.len());
            return Err(Failure::new(Exit::NotFound, message));
        }
        let partitions = if consume.partitions.is_empty() { &all } else { &consume.partitions };
        let source = Source { admin: &admin, topic: name, isolation: isolation(consume) };
        let until = (!consume.follow).then_some(consume.until.unwrap_or(Position::End));
        let range = match source.resolve_range(session, partitions, position, until).await {
            Err(failure) if consume.topics.len() > 1 => {
                return Err(failure.context(&format!("topic '{name}'")));
            }
            range => range?,
        };
        if let Some(Position::Offset(offset @ UNIX_TIME_MIN..)) = until
            && range.ends.values().all(|end| *end < offset)
        {
            notice(&format!(
                "warning: --until {offset} is an offset beyond the end of '{name}'; write a time as @SECONDS"
            ));
        }
        // The high watermarks were read before the ends, so only a transaction makes an end lower.
        let blocked = topic.partitions.iter().filter_map(|partition| {
            let end = *range.readable_ends.get(&partition.partition)?;
            (end < partition.offsets()?.end).then_some((partition.partition, end))
        });
        let blocked = blocked.collect();
        let is_compacted = is_compacted(&topic.config);
        Ok(Plan { topic: name, topic_id: topic.id, is_compacted, range, blocked })
    }

    async fn print(self, plans: &[Plan<'_>], printer: &mut Printer<'_>) -> Result<(), Failure> {
        if self.consume.follow {
            let mut subscriptions = Vec::new();
            for plan in plans {
                subscriptions.push(self.subscribe(plan).await?);
            }
            printer.style.start_streaming(&mut printer.out)?;
            return printer.print(stream::select_all(subscriptions)).await;
        }
        for plan in plans {
            if printer.remaining == Some(0) {
                break;
            }
            // Only a subscription can read from a rack's replicas.
            if plan.is_compacted && plan.range.ends.len() > 1 && self.consume.rack.is_empty() {
                self.print_merged(plan, printer).await?;
            } else if !plan.range.ends.is_empty() {
                let events = self.subscribe(plan).await?;
                printer.print(Ends(plan.range.ends.clone()).limit(events)).await?;
            }
        }
        Ok(())
    }

    async fn print_merged(self, plan: &Plan<'_>, printer: &mut Printer<'_>) -> Result<(), Failure> {
        let Self { session, client, consume, .. } = self;
        let admin = client.admin();
        let topic = plan.topic;
        let source = Source { admin: &admin, topic, isolation: isolation(consume) };
        let mut merge = Merge::new(&plan.range);
        while !merge.is_finished() && printer.remaining != Some(0) {
            quiet_on_broken_pipe(printer.out.flush())?;
            merge.refill(session, &source).await?;
            printer.print(stream::iter(std::iter::from_fn(|| merge.pop().map(Ok)))).await?;
        }
        // Unlike a subscription, a fetch does not check the topic's ID.
        let current = session.with_timeout("looking up the topic", admin.get_topic(topic)).await?;
        if current.id != plan.topic_id {
            let message = format!("topic '{topic}' was deleted and re-created during the read");
            return Err(Failure::new(Exit::NotFound, message));
        }
        Ok(())
    }

    async fn subscribe(self, plan: &Plan<'_>) -> Result<Events, Failure> {
        let Self { session, client, consume, position } = self;
        let mut builder = client.consumer(plan.topic).stall_timeout(session.timeout);
        builder = builder.rack(&consume.rack).isolation(isolation(consume));
        // A search that ends needs every event, to report how many it has examined.
        if consume.follow {
            builder = builder.filter(search::broker_filter(client, consume).await);
        }
        builder = match position {
            Position::BeforeEnd(_) => (plan.range.starts.iter())
                .fold(builder, |all, (partition, start)| all.start_at(*partition, *start)),
            position => builder.start(position.start()?),
        };
        if !consume.partitions.is_empty() {
            builder = builder.partitions(consume.partitions.clone());
        }
        session.with_timeout("subscribing", builder.subscribe()).await
    }
}

/// The end offsets of a topic's unfinished partitions.
struct Ends(BTreeMap<u32, i64>);

impl Ends {
    /// Ends the stream once every partition is at its end, which may follow a gap, not a record.
    fn limit(
        mut self,
        mut events: Events,
    ) -> impl Stream<Item = Result<Event, ConsumeError>> + Unpin {
        stream::poll_fn(move |context| {
            while !self.0.is_empty() {
                match events.poll_next_unpin(context) {
                    Poll::Ready(Some(Ok(event))) if !self.admit(&event) => {}
                    Poll::Ready(item) => return Poll::Ready(item),
                    Poll::Pending => {
                        self.0.retain(|partition, end| events.position(*partition) < Some(*end));
                        if !self.0.is_empty() {
                            return Poll::Pending;
                        }
                    }
                }
            }
            Poll::Ready(None)
        })
    }

    /// Returns whether a record is before its partition's end, and removes an end that is reached.
    fn admit(&mut self, event: &Event) -> bool {
        let Some(&end) = self.0.get(&event.partition) else { return false };
        if event.offset + 1 >= end {
            self.0.remove(&event.partition);
        }
        event.offset < end
    }
}

struct Printer<'a> {
    out: BufWriter<Stdout>,
    style: &'a mut Style,
    search: Search,
    /// The number of records left to print, with `-n`.
    remaining: Option<u64>,
    follows: bool,
}

impl Printer<'_> {
    async fn print(
        &mut self,
        mut events: impl Stream<Item = Result<Event, ConsumeError>> + Unpin,
    ) -> Result<(), Failure> {
        while self.remaining != Some(0) {
            // Flush the output before blocking for more records.
            let event = match events.next().now_or_never() {
                Some(event) => event,
                None => {
                    quiet_on_broken_pipe(self.out.flush())?;
                    events.next().await
                }
            };
            match event {
                Some(Ok(event)) => {
                    let Some(decoded) = self.search.select(&event).await else { continue };
                    self.remaining = self.remaining.map(|remaining| remaining - 1);
                    quiet_on_broken_pipe(write_event(&event, &decoded, self.style, &mut self.out))?;
                }
                // With `--follow`, wait for the cluster to recover. Otherwise the error is final,
                // because the client has already retried until the timeout.
                Some(Err(error)) if self.follows && error.is_retriable() => {
                    notice(&error.to_string())
                }
                Some(Err(error)) => return Err(error.into()),
                None => break,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(partition: u32, offset: i64) -> Event {
        Event {
            topic: "t".into(),
            partition,
            offset,
            timestamp_ms: 0,
            key: None,
            value: Some("v".into()),
            headers: vec![],
        }
    }

    #[test]
    fn reading_stops_when_every_partition_reaches_its_initial_end() {
        let mut ends = Ends([(0, 2), (1, 1)].into());
        assert!(ends.admit(&event(0, 0)) && ends.admit(&event(1, 0)) && !ends.0.is_empty());
        assert!(!ends.admit(&event(1, 1)), "written after reading began");
        assert!(ends.admit(&event(0, 1)) && ends.0.is_empty());
    }

    #[test]
    fn reading_stops_when_a_gap_skips_the_end_offset() {
        let mut ends = Ends([(0, 2)].into());
        assert!(!ends.admit(&event(0, 5)) && ends.0.is_empty());
    }
}
