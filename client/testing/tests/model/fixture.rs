//! Creates, fills and inspects a run's topics and queues.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::future::try_join_all;
use highwater_client::event::Attributes;
use highwater_client::queue::{MessageSelection, NewQueue, QueueCounts};
use highwater_client::{Client, Event, FetchOptions, Isolation, NewTopic, Record, Start};

use crate::Result;
use crate::handler::{Attempted, Requested, RequestedV2};
use crate::scenario::{BACKLOG_TIMESTAMP_MS, Behaviour, JobId, Order, Scenario, Source};
use crate::watchdog::{Check, until};

pub(crate) struct Fixture<'a> {
    pub(crate) client: Client,
    pub(crate) scenario: &'a Scenario,
}

impl Fixture<'_> {
    /// Creates the topics, publishes the backlog, and then creates the queues.
    pub(crate) async fn create(&self) -> Result {
        let (admin, scenario) = (self.client.admin(), self.scenario);
        let inputs = scenario.inputs().zip(scenario.topics.iter().copied());
        let topics = inputs.chain([(scenario.output_topic(), 1)]);
        let create = |(name, count)| admin.create_topic(NewTopic::new(name).partitions(count));
        try_join_all(topics.map(create)).await?;
        self.publish(scenario.backlog.clone()).await?;
        let options = scenario.options;
        let order = match options.source {
            Source::Group => return Ok(()),
            Source::Queues(Order::None) => "none",
            Source::Queues(Order::Key) => "key",
            Source::Queues(Order::Partition) => "partition",
        };
        for name in scenario.inputs() {
            let mut queue = NewQueue::new(&name, &name)
                .start(options.start)
                .setting("order", order)
                // Locks outlast the watchdog, so an expiry cannot hide a forgotten message.
                .setting("lock", "10m")
                .setting("dead_letter_topic", scenario.dead_letter_topic());
            if options.has_queue_retries {
                queue = queue
                    .setting("max_deliveries", options.failures_max.to_string())
                    .setting("backoff", format!("{}ms", options.backoff.as_millis()))
                    .setting("backoff_max", format!("{}ms", 2 * options.backoff.as_millis()));
            }
            admin.create_queue(queue).await?;
        }
        Ok(())
    }

    /// Publishes jobs, and waits until they are durable.
    pub(crate) async fn publish(&self, jobs: Range<JobId>) -> Result {
        let mut producers = BTreeMap::new();
        let mut tickets = Vec::new();
        for id in jobs.clone() {
            let topic = self.scenario.jobs[id].topic;
            let build = || self.client.producer(self.scenario.input(topic)).build();
            let producer = producers.entry(topic).or_insert_with(build);
            tickets.push(producer.send(self.record(id)?).await?);
        }
        for (job, ticket) in self.scenario.jobs[jobs].iter().zip(tickets) {
            let offset = ticket.await?.offset;
            if offset != job.offset {
                return Err(format!("{job:?} was written at offset {offset}").into());
            }
        }
        Ok(())
    }

    fn record(&self, id: JobId) -> Result<Record> {
        let job = self.scenario.jobs[id];
        let attributes = Attributes::new(id.to_string(), "/model");
        let mut record = match job.behaviour {
            Behaviour::Unhandled => Record::of(&RequestedV2 { job: id }, &attributes)?,
            _ => Record::of(&Requested { job: id }, &attributes)?,
        };
        record.key = job.key.map(|key| key.to_string().into());
        record.timestamp_ms = self.scenario.backlog.contains(&id).then_some(BACKLOG_TIMESTAMP_MS);
        Ok(record.with_partition(job.partition))
    }

    /// Waits until the counts of every queue satisfy `condition`.
    pub(crate) async fn expect_queues(&self, condition: impl Fn(&QueueCounts) -> bool) -> Result {
        for name in self.scenario.inputs() {
            until(async || {
                Ok(match self.client.admin().describe_queue(&name).await?.counts() {
                    Some(counts) if condition(&counts) => Check::Ready(()),
                    counts => Check::Pending(format!("queue {name} has {counts:?}")),
                })
            })
            .await?;
        }
        Ok(())
    }

    /// Ends the delay of a queue's postponed message.
    pub(crate) async fn make_ready(&self, id: JobId) -> Result {
        let job = self.scenario.jobs[id];
        let queue = self.scenario.input(job.topic);
        let message = MessageSelection::offsets([job.offset]).partition(job.partition);
        self.client.admin().retry_messages(&queue, message).await?;
        Ok(())
    }

    pub(crate) async fn output(&self) -> Result<Vec<Attempted>> {
        let events = self.read(&self.scenario.output_topic()).await?;
        events.iter().map(|event| Ok(event.decode()?)).collect()
    }

    pub(crate) async fn dead_letters(&self) -> Result<Vec<JobId>> {
        let events = self.read(&self.scenario.dead_letter_topic()).await?;
        let id =
            |event: &Event| Ok(event.header_str("ce_id").ok_or("ce_id is missing")?.parse()?);
        events.iter().map(id).collect()
    }

    /// Reads a topic's only partition to its end, waiting for open transactions.
    async fn read(&self, topic: &str) -> Result<Vec<Event>> {
        // A committed read reports the start of the first open transaction as the end.
        let admin = self.client.admin();
        let latest = FetchOptions { start: Start::Latest, ..FetchOptions::default() };
        let end = admin.fetch_with_isolation(topic, 0, latest, Isolation::Uncommitted).await?;
        let (mut events, mut start) = (Vec::new(), Start::Earliest);
        until(async || {
            let options = FetchOptions { start, ..FetchOptions::default() };
            let fetched = admin.fetch(topic, 0, options).await?;
            events.extend(fetched.events);
            start = Start::Offset(fetched.next_offset);
            Ok(match fetched.next_offset < end.high_watermark {
                true => Check::Pending(format!("a transaction stays open in {topic}")),
                false => Check::Ready(()),
            })
        })
        .await?;
        Ok(events)
    }
}
