//! Faults in conditional publishing: conflicts with other writers, and fences that are taken over.

use highwater_broker::FaultPoint;

use crate::cluster::Cluster;
use crate::env::soon;
use crate::injected_errors::Injection;

impl Cluster {
    /// Fails the next `times` batches for `topic` with WRONG_OFFSET and this `next_offset`, as if
    /// another writer had been faster. Nothing is written. It replaces any other error that is
    /// injected into publishing to the topic.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use highwater_client::SendError;
    ///
    /// let broker = highwater_testing::Broker::start().await;
    /// broker.create_topic("accounts", 1).await;
    /// broker.inject_conflicts(1, "accounts", 7);
    ///
    /// let producer = broker.client().await.producer("accounts").build();
    /// let conflict = producer.expected_offset(0).send("opened").await;
    /// assert!(matches!(conflict, Err(SendError::WrongOffset { next_offset: 7, .. })));
    /// # Ok(()) }
    /// ```
    pub fn inject_conflicts(&self, times: u32, topic: &str, next_offset: u64) {
        let error = Injection::WrongOffset { next_offset };
        self.injected_errors.inject(FaultPoint::Publish, topic, error, Some(times));
    }

    /// Claims a writer fence in every partition of `topic`, as another instance of a service would.
    /// Its holders' batches fail with WRITER_FENCED from then on.
    pub async fn take_over_fence(&self, topic: &str, name: &str) {
        let client = self.client().await;
        let found = soon("looking up the topic", client.admin().get_topic(topic)).await;
        let found = found.unwrap_or_else(|error| panic!("cannot look up '{topic}': {error}"));
        let producer = client.producer(topic).build();
        for (partition, _) in (0..).zip(&found.partitions) {
            let claimed = soon("claiming the fence", producer.claim_fence(name, partition)).await;
            claimed.unwrap_or_else(|error| panic!("cannot claim fence '{name}': {error}"));
        }
    }
}
