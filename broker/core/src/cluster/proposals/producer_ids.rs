//! Allocates producer IDs from blocks that a node leases from the metadata group.
//!
//! A node leases ahead of need, so that new producers can use its partitions while the metadata has no
//! majority.

use std::ops::Range;
use std::time::Duration;

use highwater_wire::internal::LeaseProducerIds;
use highwater_wire::internal::metadata_command::Command;
use tokio::time::timeout;

use super::commands::command;
use crate::cluster::node::Node;
use crate::error::BrokerError;

const IDS_PER_LEASE: u32 = 1_000;
/// With fewer IDs left, a node leases a new block in the background.
const RESERVE: i64 = 500;
const RESERVE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Shorter than a client's connect timeout, so that the client learns why it got no ID.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(3);

impl Node {
    /// Allocates a producer id that is unique in the cluster.
    pub async fn allocate_producer_id(&self) -> Result<i64, BrokerError> {
        loop {
            if let Some(id) = self.with_unused_ids(Range::next) {
                return Ok(id);
            }
            let cause = match timeout(ALLOCATION_TIMEOUT, self.lease_ids_below(1)).await {
                Ok(Ok(())) => continue,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "the metadata group does not respond; a majority of the nodes must be up"
                    .to_owned(),
            };
            let why = format!("node {} cannot obtain an ID for a new producer: {cause}", self.id());
            return Err(BrokerError::NotReady { why });
        }
    }

    pub(crate) async fn producer_id_loop(self) {
        let keep_reserve = async {
            loop {
                if self.is_caught_up()
                    && let Err(error) = self.lease_ids_below(RESERVE).await
                {
                    tracing::debug!(%error, "cannot lease producer IDs; will retry");
                }
                _ = timeout(RESERVE_CHECK_INTERVAL, self.inner.membership.registered.notified())
                    .await;
            }
        };
        self.inner.cancel.run_until_cancelled(keep_reserve).await;
    }

    /// Leases a new block if fewer than `count` IDs are left.
    async fn lease_ids_below(&self, count: i64) -> Result<(), BrokerError> {
        let _leasing = self.inner.metadata.producer_id_lease.lock().await;
        if self.with_unused_ids(|unused| unused.end - unused.start) < count {
            let lease = LeaseProducerIds { node_id: self.id(), count: IDS_PER_LEASE };
            let outcome = self.propose_command(command(Command::LeaseProducerIds(lease))).await?;
            let first = outcome.first_producer_id;
            *self.inner.metadata.unused_producer_ids.lock() =
                first..first + i64::from(IDS_PER_LEASE);
        }
        Ok(())
    }

    fn with_unused_ids<T>(&self, action: impl FnOnce(&mut Range<i64>) -> T) -> T {
        let floor = self.metadata().log_history.highest_floor();
        let mut unused = self.inner.metadata.unused_producer_ids.lock();
        // A new producer with an ID from before a topic's deletion or recovery would be mistaken for
        // one whose state was lost.
        if unused.start < floor {
            *unused = 0..0;
        }
        action(&mut unused)
    }
}
