//! What a backlog costs Highwater, in speed and in memory.
//!
//! Two queues of one node get the same bursts: some events are published, and then as many are
//! received and acknowledged. One queue is empty between bursts, and the other keeps its backlog.

use std::time::Duration;

use anyhow::{Context, ensure};
use futures::future::try_join_all;

use super::rounds::{Rounds, table};
use super::work::{Filler, QueueDriver, WORKERS, drain};
use crate::compare::highwater::Highwater;
use crate::compare::{Server, observe};
use crate::env::Clock;
use crate::processes::Processes;

const BURST_EVENTS: u64 = 20_000;
/// How long the node gets to return the memory of finished requests.
const SETTLE: Duration = Duration::from_secs(10);
const MIB: f64 = (1 << 20) as f64;

/// A queue, and how far it is filled and drained.
struct Queue<'a> {
    driver: &'a Highwater,
    name: &'static str,
    filler: Filler,
    published: u64,
    acknowledged: u64,
}

impl<'a> Queue<'a> {
    async fn create(driver: &'a Highwater, name: &'static str) -> anyhow::Result<Self> {
        driver.create_queue(name).await.context("cannot create the queue")?;
        let filler = Filler::new(driver, name).await?;
        Ok(Self { driver, name, filler, published: 0, acknowledged: 0 })
    }

    async fn publish(&mut self, count: u64) -> anyhow::Result<()> {
        self.published = self.filler.publish(count, Duration::MAX).await?;
        Ok(())
    }

    /// Returns how long the oldest `count` events take. Each worker has an exact share, because
    /// prefetching further would be work that only the queue with the backlog does.
    async fn drain(&mut self, count: u64) -> anyhow::Result<Duration> {
        let worker_count = u64::from(WORKERS);
        let shares = (0..worker_count).map(|index| (count + index) / worker_count);
        let workers = shares.map(|share| self.driver.worker_with_limit(self.name, share));
        let workers = try_join_all(workers).await?;
        let numbers = self.acknowledged..self.acknowledged + count;
        self.acknowledged = numbers.end;
        drain(self.driver, self.name, workers, numbers, self.published - self.acknowledged).await
    }

    /// Runs bursts for `time`, and returns the events per second at which they drained.
    async fn rate(&mut self, time: Duration) -> anyhow::Result<f64> {
        let (clock, mut events, mut draining) = (Clock::start(), 0, Duration::ZERO);
        while clock.now() < time {
            self.publish(BURST_EVENTS).await?;
            draining += self.drain(BURST_EVENTS).await?;
            events += BURST_EVENTS;
        }
        Ok(events as f64 / draining.as_secs_f64())
    }
}

pub(super) async fn measure(
    servers: &[Server],
    rounds: &Rounds,
    backlog: u32,
) -> anyhow::Result<String> {
    let server = servers.iter().find(|server| server.setting == "highwater");
    let server = server.context("there is no server with the setting highwater")?;
    let driver = Highwater::connect(&server.addresses[0]).await?;
    let settled_mib = async || {
        tokio::time::sleep(SETTLE).await;
        let sample = Processes::from_pids(&server.pids).sample().pop();
        anyhow::Ok(sample.context("the node has exited")?.rss_anonymous_bytes as f64 / MIB)
    };
    let mut long = Queue::create(&driver, "long").await?;
    let mut short = Queue::create(&driver, "short").await?;

    // Both readings follow the same load, so that they differ only by the backlog.
    long.rate(rounds.turn).await?;
    let without_mib = settled_mib().await?;
    long.publish(backlog.into()).await?;
    long.rate(rounds.turn).await?;
    let with_mib = settled_mib().await?;

    let long_name = format!("a backlog of {backlog} events");
    let names = [long_name.as_str(), "no backlog"];
    let queues = [&mut long, &mut short];
    let measure = async |side: usize, _round| queues[side].rate(rounds.turn).await;
    let rates = rounds.take_turns(&names, measure).await;
    ensure!(!rounds.has_failed.get(), "the queues are in an unknown state");

    let (elapsed, usage) = observe(&server.pids, long.drain(backlog.into())).await;
    let whole_rate = f64::from(backlog) / elapsed?.as_secs_f64();
    let peak_mib = usage.peak_memory_bytes.context("the node has exited")? as f64 / MIB;
    for name in [long.name, short.name] {
        driver.remove_queue(name).await.context("cannot remove the queue")?;
    }
    Ok(format!(
        "Highwater, bursts of {BURST_EVENTS} events received and acknowledged; {rounds}\n\n{}\n\
         The whole backlog drained at {whole_rate:.0} events/s.\n\
         The node's anonymous memory: {without_mib:.1} MiB without the backlog, {with_mib:.1} MiB \
         with it, and at most {peak_mib:.1} MiB while it drained.\n",
        table("events/s", 0, &names, &rates, |rate| *rate),
    ))
}
