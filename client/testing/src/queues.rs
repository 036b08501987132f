//! Creating queues, waiting for their state, and delivering their messages again.

use highwater_client::queue::{NewQueue, QueueCounts};
use highwater_client::{Event, Start};

use crate::cluster::Cluster;
use crate::env::{POLL_INTERVAL, WAIT_TIMEOUT, soon, until};

impl Cluster {
    /// Creates a queue of `topic` with the default settings.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use futures::StreamExt;
    ///
    /// let broker = highwater_testing::Broker::start().await;
    /// broker.create_topic("orders", 1).await;
    /// broker.create_queue("charges", "orders").await;
    ///
    /// let client = broker.client().await;
    /// client.producer("orders").build().send("order placed").await?.await?;
    /// let mut messages = client.queue("charges").subscribe().await?;
    /// messages.next().await.ok_or("ended")??.reject("no card").await?;
    ///
    /// broker.expect_queue_finished("charges").await;
    /// assert_eq!(broker.dead_letters("charges").await.len(), 1);
    /// # Ok(()) }
    /// ```
    pub async fn create_queue(&self, name: &str, topic: &str) {
        self.create_queue_with(NewQueue::new(name, topic)).await;
    }

    /// Creates a queue with custom settings. A short `backoff` keeps tests of failures fast.
    pub async fn create_queue_with(&self, queue: NewQueue) {
        let admin = self.client().await.admin();
        // The client can then repeat the call after a leader change.
        let creating = admin.create_queue(queue.if_not_exists());
        if let Err(error) = soon("creating a queue", creating).await {
            panic!("cannot create the queue: {error}");
        }
    }

    /// Waits until the counts of a queue's messages satisfy `condition`, and returns them.
    ///
    /// # Panics
    ///
    /// If they do not within a minute. The message shows the state of each partition.
    pub async fn expect_queue(
        &self,
        name: &str,
        condition: impl Fn(&QueueCounts) -> bool,
    ) -> QueueCounts {
        let admin = self.client().await.admin();
        let mut last = None;
        let polling = async {
            loop {
                let described = last.insert(admin.describe_queue(name).await);
                if let Err(error) = &described
                    && !error.is_retriable()
                {
                    panic!("cannot describe the queue '{name}': {error}");
                }
                let counts = described.as_ref().ok().and_then(|it| it.counts());
                if let Some(counts) = counts.filter(&condition) {
                    return counts;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        match tokio::time::timeout(WAIT_TIMEOUT, polling).await {
            Ok(counts) => counts,
            Err(_elapsed) => panic!("queue '{name}' did not reach the expected state: {last:#?}"),
        }
    }

    /// Waits until every message of a queue is acknowledged, dead-lettered or expired.
    pub async fn expect_queue_finished(&self, name: &str) -> QueueCounts {
        self.expect_queue(name, |counts| counts.unfinished() == 0).await
    }

    /// Returns the current records of a queue's dead-letter topic.
    ///
    /// # Panics
    ///
    /// If the queue keeps or drops its failed messages.
    pub async fn dead_letters(&self, name: &str) -> Vec<Event> {
        let admin = self.client().await.admin();
        let queue = soon("looking up the queue", admin.get_queue(name)).await;
        let queue = queue.unwrap_or_else(|error| panic!("queue '{name}': {error}"));
        let topic = queue.dead_letter_topic();
        self.records(topic.unwrap_or_else(|| panic!("queue '{name}' has no dead letters"))).await
    }

    /// Delivers every message of a queue again, as if all acknowledgements had been lost. Workers
    /// lose the locks that they hold.
    pub async fn deliver_again(&self, name: &str) {
        let admin = self.client().await.admin();
        until(format_args!("moving queue '{name}'"), async || {
            match admin.seek_queue(name, None, Start::Earliest).await {
                Ok(_) => true,
                // The test may have killed a leader.
                Err(error) if error.is_retriable() => false,
                Err(error) => panic!("cannot move the queue '{name}': {error}"),
            }
        })
        .await;
    }
}
