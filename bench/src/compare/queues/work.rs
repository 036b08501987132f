//! The driver interface for work queues, and the load that runs on every driver: fill a queue, then
//! drain it.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures::StreamExt;
use futures::future::{BoxFuture, try_join_all};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::compare::peer::{Driver, Publisher, SEED, TIMEOUT, Values};
use crate::env::{Clock, spawn};
use crate::payload::{Payloads, stamp_of};

pub(super) const EVENT_BYTES: usize = 1024;
/// The workers that drain a queue, each with its own connection.
pub(super) const WORKERS: u16 = 4;
/// The messages that a worker may hold, or asks for at a time.
pub(super) const PREFETCH: u16 = 1_000;
/// A drain that takes longer has lost an event.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);
const UNFINISHED_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A worker that is connected, and starts to receive when this is awaited.
pub(super) type Subscription = BoxFuture<'static, anyhow::Result<Box<dyn Worker>>>;

/// A client for one broker's work queues. It publishes to a queue as to a stream of that name.
#[async_trait::async_trait]
pub(super) trait QueueDriver: Driver {
    async fn create_queue(&self, queue: &str) -> anyhow::Result<()>;
    async fn remove_queue(&self, queue: &str) -> anyhow::Result<()> {
        self.remove(queue).await
    }
    async fn worker(&self, queue: &str) -> anyhow::Result<Subscription>;
    /// Returns the broker's count of unacknowledged events, once every worker has finished.
    async fn unfinished(&self, queue: &str) -> anyhow::Result<u64>;
}

/// One consumer of a queue.
#[async_trait::async_trait]
pub(super) trait Worker: Send {
    /// Waits for messages and returns their values, or `None` at the end. Safe to cancel.
    async fn receive(&mut self) -> anyhow::Result<Option<Vec<Bytes>>>;
    /// Acknowledges the received messages, without waiting for a confirmation.
    async fn acknowledge(&mut self) -> anyhow::Result<()>;
    /// Waits until the acknowledgements are confirmed, as far as the protocol allows.
    async fn finish(self: Box<Self>) -> anyhow::Result<()>;
}

/// A broker's work queues. As a [`Driver`], it reads through one worker.
pub(super) struct Queues(pub(super) Box<dyn QueueDriver>);

impl Queues {
    /// Fills a new queue for `time` or up to `events_max`, and returns the events per second at
    /// which it drains.
    pub(super) async fn rate(
        &self,
        queue: &str,
        time: Duration,
        events_max: u32,
    ) -> anyhow::Result<f64> {
        let driver = &*self.0;
        driver.create_queue(queue).await.context("cannot create the queue")?;
        let events = Filler::new(driver, queue).await?.publish(events_max.into(), time).await?;
        let workers = try_join_all((0..WORKERS).map(|_| driver.worker(queue))).await?;
        let elapsed = drain(driver, queue, workers, 0..events, 0).await?;
        driver.remove_queue(queue).await.context("cannot remove the queue")?;
        Ok(events as f64 / elapsed.as_secs_f64())
    }
}

#[async_trait::async_trait]
impl Driver for Queues {
    async fn create(&self, queue: &str) -> anyhow::Result<()> {
        self.0.create_queue(queue).await
    }

    async fn remove(&self, queue: &str) -> anyhow::Result<()> {
        self.0.remove_queue(queue).await
    }

    async fn publisher(&self, queue: &str) -> anyhow::Result<Arc<dyn Publisher>> {
        self.0.publisher(queue).await
    }

    /// Acknowledges messages after the reader has seen them, as a handler does.
    async fn read(&self, queue: &str) -> anyhow::Result<Values> {
        let worker = self.0.worker(queue).await?.await?;
        Ok(futures::stream::try_unfold(worker, |mut worker| async move {
            worker.acknowledge().await?;
            Ok(worker.receive().await?.map(|values| (values, worker)))
        })
        .boxed())
    }
}

/// Publishes events to a queue, numbered from 0.
pub(super) struct Filler {
    publisher: Arc<dyn Publisher>,
    payloads: Payloads,
    /// The events per batch, and the unacknowledged batches.
    window: (usize, usize),
    published: u64,
}

impl Filler {
    pub(super) async fn new(driver: &dyn QueueDriver, queue: &str) -> anyhow::Result<Self> {
        Ok(Self {
            publisher: driver.publisher(queue).await?,
            payloads: Payloads::new(SEED, EVENT_BYTES),
            window: driver.window(EVENT_BYTES),
            published: 0,
        })
    }

    /// Publishes `count` events, or fewer if `time` is over first. Returns the number so far.
    pub(super) async fn publish(&mut self, count: u64, time: Duration) -> anyhow::Result<u64> {
        let (clock, end, (batch, window)) = (Clock::start(), self.published + count, self.window);
        let mut acks = VecDeque::new();
        loop {
            if self.published < end && clock.now() < time && acks.len() < window {
                let numbers = self.published..end.min(self.published + batch as u64);
                self.published = numbers.end;
                let values = numbers.map(|number| self.payloads.next_stamped(number)).collect();
                acks.push_back(self.publisher.submit(values).await?);
            } else if let Some(ack) = acks.pop_front() {
                timeout(TIMEOUT, ack).await.context("a publish was not acknowledged")??;
            } else {
                return Ok(self.published);
            }
        }
    }
}

/// Lets the workers receive and acknowledge the events with these `numbers`. Returns the time until
/// the acknowledgements are confirmed, and the broker counts only `rest` events as unfinished.
pub(super) async fn drain(
    driver: &dyn QueueDriver,
    queue: &str,
    workers: Vec<Subscription>,
    numbers: Range<u64>,
    rest: u64,
) -> anyhow::Result<Duration> {
    let arrivals = watch::Sender::new(Arrivals::new(numbers)?);
    let clock = Clock::start();
    let tasks = workers.into_iter().map(|worker| spawn(work(worker, arrivals.clone())));
    let finished = timeout(DRAIN_TIMEOUT, try_join_all(tasks.map(async |task| task.await?))).await;
    // After a timeout, the checks below say what is missing.
    finished.ok().transpose()?;
    let missing = arrivals.borrow().missing;
    ensure!(missing == 0, "{missing} events did not arrive");
    loop {
        ensure!(clock.now() < DRAIN_TIMEOUT, "the acknowledgements were not confirmed");
        if driver.unfinished(queue).await? == rest {
            return Ok(clock.now());
        }
        tokio::time::sleep(UNFINISHED_POLL_INTERVAL).await;
    }
}

/// Runs a worker until its messages end, or every event has arrived at one of the workers.
async fn work(worker: Subscription, arrivals: watch::Sender<Arrivals>) -> anyhow::Result<()> {
    let mut worker = worker.await?;
    let mut completion = arrivals.subscribe();
    loop {
        let values = tokio::select! {
            values = worker.receive() => values?,
            _ = completion.changed() => None,
        };
        let Some(values) = values else { return worker.finish().await };
        let mut outcome = Ok(());
        arrivals.send_if_modified(|arrivals| {
            outcome = values.iter().try_for_each(|value| arrivals.record(value));
            arrivals.missing == 0
        });
        outcome?;
        worker.acknowledge().await?;
    }
}

/// Checks that each of a range of events arrives once. Nothing fails during a measurement, so no
/// broker has a reason to repeat one.
struct Arrivals {
    first: u64,
    has_arrived: Vec<bool>,
    missing: usize,
}

impl Arrivals {
    fn new(numbers: Range<u64>) -> anyhow::Result<Self> {
        let count = usize::try_from(numbers.end - numbers.start)?;
        Ok(Self { first: numbers.start, has_arrived: vec![false; count], missing: count })
    }

    fn record(&mut self, value: &[u8]) -> anyhow::Result<()> {
        let number = stamp_of(value).filter(|_| value.len() == EVENT_BYTES);
        let number = number.with_context(|| format!("an event has {} bytes", value.len()))?;
        let index = number.checked_sub(self.first).and_then(|index| usize::try_from(index).ok());
        let slot = index.and_then(|index| self.has_arrived.get_mut(index));
        let slot = slot.with_context(|| format!("event {number} was not expected"))?;
        ensure!(!std::mem::replace(slot, true), "event {number} arrived twice");
        self.missing -= 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_arrival_of_an_expected_event_counts() {
        let mut payloads = Payloads::new(SEED, EVENT_BYTES);
        let mut arrivals = Arrivals::new(5..8).unwrap();
        let mut record = |number| {
            arrivals.record(&payloads.next_stamped(number)).map_err(|error| error.to_string())
        };
        assert_eq!((record(7), record(5)), (Ok(()), Ok(())));
        assert_eq!(record(7).unwrap_err(), "event 7 arrived twice");
        assert_eq!(record(4).unwrap_err(), "event 4 was not expected");
        assert_eq!(record(8).unwrap_err(), "event 8 was not expected");
        assert!(arrivals.record(&6_u64.to_le_bytes()).is_err(), "the event is truncated");
        assert_eq!(arrivals.missing, 1);
    }
}
