//! `consume` without a group: reads topics in turn up to their ends, or follows all of them.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufWriter, Stdout, Write};
use std::task::Poll;

use futures::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use highwater_client::{Client, ConsumeError, ConsumerBuilder, Event, Events, reason};

use super::blocked::{self, Blocked};
use super::merge::merge_by_timestamp;
use super::range::{LOOKUPS_MAX, ReadRange, Source};
use super::search::{self, Search};
use super::{Style, isolation, write_event};
use crate::args::Consume;
use crate::commands::Session;
use crate::commands::offsets::Bounds;
use crate::commands::topic::check_partitions;
use crate::failure::Failure;
use crate::output::{notice, quiet_on_broken_pipe};
use crate::position::{Position, as_unix_time_ms};

/// The hint for an offset outside a partition's range.
const OUT_OF_RANGE_HINT: &str = "choose an offset within the range, select one partition with -p, or use '-o start' or '-o end'";

/// The hint for an offset that has left the range since it was checked.
const DELETED_HINT: &str = "events were deleted during the read, so the output is incomplete";

/// The most subscriptions for one topic, since each buffers at least one batch. Partitions that
/// share a subscription are not merged with each other.
const SUBSCRIPTIONS_MAX: usize = 1_000;
/// The bytes that all subscriptions of a topic read ahead.
const READ_AHEAD_BYTES: usize = 16 << 20;

pub(super) async fn run(
    session: &Session,
    client: &Client,
    consume: &Consume,
    position: Position,
    style: &mut Style,
) -> Result<(), Failure> {
    TopicReader { session, client, consume, position }.run(style).await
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
            let plan = self.plan(topic).await;
            plans.push(
                plan.map_err(|it| it.hint_if(reason::OFFSET_OUT_OF_RANGE, OUT_OF_RANGE_HINT))?,
            );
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
        check_partitions(all.len(), &consume.partitions).map_err(|it| it.context(name))?;
        let partitions = if consume.partitions.is_empty() { &all } else { &consume.partitions };
        Bounds::reject_time(session, &admin, name, partitions, position).await?;
        let source = Source { admin: &admin, topic: name, isolation: isolation(consume) };
        let until = (!consume.follow).then_some(consume.until.unwrap_or(Position::End));
        let range = source.resolve_range(session, partitions, position, until).await?;
        if let Some(Position::Offset(offset)) = until
            && as_unix_time_ms(offset).is_some()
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
        Ok(Plan { topic: name, range, blocked })
    }

    async fn print(self, plans: &[Plan<'_>], printer: &mut Printer<'_>) -> Result<(), Failure> {
        if self.consume.follow {
            let mut subscriptions = Vec::new();
            for plan in plans {
                subscriptions.push(self.follow(plan).await?);
            }
            printer.style.start_streaming(&mut printer.out)?;
            let printed = printer.print(stream::select_all(subscriptions)).await;
            return printed
                .map_err(|it| it.hint_if(reason::OFFSET_OUT_OF_RANGE, OUT_OF_RANGE_HINT));
        }
        for plan in plans {
            if printer.remaining == Some(0) {
                break;
            }
            let events = self.read_to_end(plan).await?;
            let printed = match self.consume.last {
                Some(count) => printer.print_last(events, count as usize).await,
                None => printer.print(events).await,
            };
            printed.map_err(|it| it.hint_if(reason::OFFSET_OUT_OF_RANGE, DELETED_HINT))?;
        }
        Ok(())
    }

    async fn follow(self, plan: &Plan<'_>) -> Result<Events, Failure> {
        let Self { session, consume, .. } = self;
        // Only here do the brokers filter: a search that ends reports how many events it examined.
        let filter = search::broker_filter(consume);
        let mut builder = self.consumer(plan, plan.range.starts.keys()).filter(filter);
        if !consume.partitions.is_empty() {
            builder = builder.partitions(consume.partitions.clone());
        }
        session.with_timeout("subscribing", builder.subscribe()).await
    }

    /// Subscribes to each partition separately, so that flow control pauses those that are ahead.
    async fn read_to_end(
        self,
        plan: &Plan<'_>,
    ) -> Result<impl Stream<Item = Result<Event, ConsumeError>> + Unpin, Failure> {
        let ends = Vec::from_iter(plan.range.ends.clone());
        if ends.len() > SUBSCRIPTIONS_MAX {
            notice(&format!(
                "warning: more than {SUBSCRIPTIONS_MAX} partitions of '{}' have events, so they are only partly merged by timestamp",
                plan.topic
            ));
        }
        let groups = ends.chunks(ends.len().div_ceil(SUBSCRIPTIONS_MAX).max(1));
        let credit_bytes = READ_AHEAD_BYTES / groups.len().max(1);
        let subscriptions = groups.map(|group| async move {
            let ends = BTreeMap::from_iter(group.iter().copied());
            let builder = self.consumer(plan, ends.keys()).partitions(ends.keys().copied());
            let subscription = builder.credit_bytes(credit_bytes).subscribe();
            let events = self.session.with_timeout("subscribing", subscription).await?;
            Ok::<_, Failure>(Ends(ends).limit(events))
        });
        let streams = stream::iter(subscriptions).buffered(LOOKUPS_MAX).try_collect().await?;
        Ok(merge_by_timestamp(streams))
    }

    /// Returns a consumer that starts `partitions` where the plan does.
    fn consumer<'p>(
        self,
        plan: &Plan<'_>,
        partitions: impl Iterator<Item = &'p u32>,
    ) -> ConsumerBuilder {
        let Self { session, client, consume, .. } = self;
        let mut builder = client.consumer(plan.topic).stall_timeout(session.timeout);
        for partition in partitions {
            builder = builder.start_at(*partition, plan.range.starts[partition]);
        }
        builder.rack(&consume.rack).isolation(isolation(consume))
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
    async fn print_last(
        &mut self,
        mut events: impl Stream<Item = Result<Event, ConsumeError>> + Unpin,
        count: usize,
    ) -> Result<(), Failure> {
        let mut last = VecDeque::new();
        while let Some(event) = events.try_next().await? {
            if last.len() == count {
                last.pop_front();
            }
            last.push_back(event);
        }
        self.print(stream::iter(last).map(Ok)).await
    }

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
