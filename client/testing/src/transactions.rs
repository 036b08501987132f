//! Faults in transactions: commits that fail, and transactions that are aborted or fenced.

use highwater_broker::{AFTER_TRANSACTION_COMMIT, BEFORE_TRANSACTION_COMMIT, FaultPoint};
use highwater_client::{Admin, TransactionFilter, TransactionState};

use crate::cluster::Cluster;
use crate::env::soon;
use crate::injected_errors::{InjectedError, Injection};

/// How the commit of a transaction fails; see [`Cluster::fail_commits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommitFault {
    /// The coordinator aborts the transaction instead, as it does after a timeout.
    Abort,
    /// The transaction commits, but its producer receives OUTCOME_UNKNOWN. Each repetition of the
    /// request counts as another commit.
    LoseResponse,
    /// The request fails with this error, and the transaction stays open.
    Reject(InjectedError),
}

impl Cluster {
    /// Fails the next `times` requests that commit a transaction, in either protocol, or fewer if
    /// [`Cluster::clear_errors`] is called first.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use highwater_testing::{Broker, CommitFault};
    ///
    /// let broker = Broker::start().await;
    /// broker.create_topic("orders", 1).await;
    /// broker.fail_commits(1, CommitFault::Abort);
    ///
    /// let transaction = broker.client().await.transaction("shop-1").begin().await?;
    /// transaction.send("orders", "order placed").await?;
    /// assert!(transaction.commit().await.unwrap_err().is_retriable());
    /// assert!(broker.records("orders").await.is_empty());
    /// # Ok(()) }
    /// ```
    pub fn fail_commits(&self, times: u32, fault: CommitFault) {
        let (point, error) = match fault {
            CommitFault::Abort => (BEFORE_TRANSACTION_COMMIT, Injection::TransactionAborted),
            CommitFault::LoseResponse => {
                (AFTER_TRANSACTION_COMMIT, Injection::Error(InjectedError::OutcomeUnknown))
            }
            CommitFault::Reject(error) => (BEFORE_TRANSACTION_COMMIT, Injection::Error(error)),
        };
        self.injected_errors.inject(FaultPoint::Commit, point, error, Some(times));
    }

    /// Aborts the open transactions whose names begin with `prefix`, as their timeout would, and
    /// returns how many there were. Their producers can begin again.
    pub async fn abort_transactions(&self, prefix: &str) -> usize {
        let admin = self.client().await.admin();
        let open = TransactionFilter::default().prefix(prefix).states(&[TransactionState::Ongoing]);
        let mut aborted = 0;
        for name in names(&admin, open).await {
            let aborting = async {
                loop {
                    match admin.abort_transaction(&name).await {
                        Ok(was_open) => return was_open,
                        // The test may have killed the coordinator.
                        Err(error) if error.is_retriable() => {}
                        Err(error) => panic!("cannot abort the transaction '{name}': {error}"),
                    }
                }
            };
            aborted += usize::from(soon("aborting a transaction", aborting).await);
        }
        aborted
    }

    /// Takes over every transaction name that begins with `prefix`, as a second instance of a
    /// service would, and returns how many there were. This fences their producers, and aborts
    /// their open transactions.
    ///
    /// The names of an exactly-once worker begin with its group's name.
    pub async fn fence_transactions(&self, prefix: &str) -> usize {
        let client = self.client().await;
        let names = names(&client.admin(), TransactionFilter::default().prefix(prefix)).await;
        for name in &names {
            if let Err(error) = soon("fencing a producer", client.transaction(name).begin()).await {
                panic!("cannot take over the transaction '{name}': {error}");
            }
        }
        names.len()
    }
}

/// Returns the names of all transactions that pass the filter.
async fn names(admin: &Admin, filter: TransactionFilter) -> Vec<String> {
    let (mut names, mut next) = (Vec::new(), Some(filter));
    while let Some(filter) = next {
        let page = soon("listing the transactions", admin.list_transactions(filter)).await;
        let page = page.unwrap_or_else(|error| panic!("cannot list the transactions: {error}"));
        names.extend(page.transactions.into_iter().map(|transaction| transaction.name));
        next = page.next;
    }
    names
}
