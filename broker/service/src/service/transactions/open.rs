//! Finds and names the transactions that hold readers back, for reports and health checks.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use highwater_wire::shell;
use highwater_wire::v1::{self, TransactionState};

use super::TransactionService;
use crate::access::{Principal, Resource};
use crate::error::BrokerError;
use crate::service::partitions::backlog::RESPONSE_TIMEOUT;
use crate::transactions::{PAGE_MAX, UNFINISHED_STATES};

/// A health check reports a transaction that has been open for the default timeout or longer.
pub(in crate::service) const LONG_OPEN_MS: u64 =
    highwater_wire::transaction::TIMEOUT_MS_DEFAULT as u64;
/// The most transactions that a health check reports.
const REPORTED_MAX: usize = 10;
/// How long a health check waits for the coordinators.
const HEALTH_WAIT_MAX: Duration = Duration::from_secs(1);

impl TransactionService {
    /// Returns the `count` oldest open transactions whose name begins with `prefix`, oldest first.
    pub async fn oldest(
        &self,
        principal: &Principal,
        prefix: &str,
        count: usize,
    ) -> Result<Vec<v1::TransactionDescription>, BrokerError> {
        let mut search = OldestSearch::new(prefix, count);
        while search.add(self.list(principal, search.request.clone(), None).await?) {}
        Ok(search.found)
    }

    /// Returns the transactions that a health check reports, without ACL filtering. Some or all are
    /// missing while a coordinator is unavailable, which the check reports as a problem anyway.
    pub(in crate::service) async fn long_open_transactions(
        &self,
    ) -> Vec<v1::TransactionDescription> {
        let mut search = OldestSearch::new("", REPORTED_MAX);
        search.request.open_ms_min = Some(LONG_OPEN_MS);
        let read_pages = async {
            while let Ok(page) = self.transactions.list(search.request.clone(), None).await
                && search.add(page)
            {}
        };
        let _ = tokio::time::timeout(HEALTH_WAIT_MAX, read_pages).await;
        search.found
    }

    /// Describes a long transaction, with its name if `principal` may see it.
    pub(in crate::service) fn long_open_notice(
        &self,
        principal: &Principal,
        transaction: &v1::TransactionDescription,
    ) -> String {
        notice(
            transaction,
            self.authorizer.may_see(principal, Resource::Transaction(&transaction.name)),
        )
    }

    /// Fills in the names of the transactions that `principal` may see.
    pub(in crate::service) async fn name_transactions(
        &self,
        principal: &Principal,
        blocking: Vec<&mut v1::BlockingTransaction>,
    ) {
        let producer_ids: BTreeSet<i64> = blocking.iter().map(|it| it.producer_id).collect();
        if producer_ids.is_empty() {
            return;
        }
        let request = v1::TransactionServiceListRequest {
            producer_ids: producer_ids.into_iter().take(PAGE_MAX as usize).collect(),
            states: UNFINISHED_STATES.map(i32::from).into(),
            ..Default::default()
        };
        let listing = self.list(principal, request, None);
        // The producer ID still identifies a transaction if a coordinator does not respond.
        let Ok(Ok(listed)) = tokio::time::timeout(RESPONSE_TIMEOUT, listing).await else { return };
        let names: HashMap<i64, String> = listed
            .transactions
            .into_iter()
            .filter_map(|it| Some((it.producer?.id, it.name)))
            .collect();
        for transaction in blocking {
            transaction.name = names.get(&transaction.producer_id).cloned().unwrap_or_default();
        }
    }
}

fn notice(transaction: &v1::TransactionDescription, is_visible: bool) -> String {
    let v1::TransactionDescription { name, partition_count, timeout_ms, .. } = transaction;
    let subject = match is_visible {
        true => Resource::Transaction(name).to_string(),
        false => "a hidden transaction".to_owned(),
    };
    let timeout_s = timeout_ms / 1_000;
    let outlook = match (transaction.state(), is_visible) {
        (TransactionState::Ongoing, true) => format!(
            "it times out at {timeout_s} s, or abort it now: {}",
            shell::command("broker-cli transaction abort", name, "")
        ),
        (TransactionState::Ongoing, false) => format!("it times out at {timeout_s} s"),
        _ => "it has ended, but a partition has not stored the outcome yet".to_owned(),
    };
    let open_s = transaction.open_ms.unwrap_or_default() / 1_000;
    format!(
        "{subject} has held back the readers of {partition_count} partition(s) for {open_s} s; \
         {outlook}"
    )
}

/// Selects the oldest open transactions from pages that are ordered by name.
struct OldestSearch {
    /// The request for the next page.
    request: v1::TransactionServiceListRequest,
    count: usize,
    found: Vec<v1::TransactionDescription>,
}

impl OldestSearch {
    fn new(prefix: &str, count: usize) -> Self {
        let (states, prefix) = (UNFINISHED_STATES.map(i32::from).into(), prefix.to_owned());
        let request = v1::TransactionServiceListRequest { states, prefix, ..Default::default() };
        Self { request, count, found: Vec::new() }
    }

    /// Takes in a page, and returns whether another follows.
    fn add(&mut self, page: v1::TransactionServiceListResponse) -> bool {
        let Some(last) = page.transactions.last() else { return false };
        self.request.after.clone_from(&last.name);
        self.found.extend(page.transactions);
        self.found.sort_by_key(|transaction| Reverse(transaction.open_ms));
        self.found.truncate(self.count);
        // Later pages need only the transactions that would displace one.
        if self.found.len() == self.count {
            self.request.open_ms_min = self.found.last().and_then(|youngest| youngest.open_ms);
        }
        page.has_more
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ongoing(name: String, open_ms: u64) -> v1::TransactionDescription {
        v1::TransactionDescription {
            name,
            state: TransactionState::Ongoing.into(),
            open_ms: Some(open_ms),
            timeout_ms: 900_000,
            partition_count: 2,
            ..Default::default()
        }
    }

    #[test]
    fn notice_quotes_a_visible_name_and_omits_a_hidden_one() {
        let mut transaction = ongoing("-a $(b)".to_owned(), 61_500);
        assert_eq!(
            notice(&transaction, true),
            "transaction '-a $(b)' has held back the readers of 2 partition(s) for 61 s; it times \
             out at 900 s, or abort it now: broker-cli transaction abort -- '-a $(b)'"
        );
        assert!(!notice(&transaction, false).contains("$(b)"));
        transaction.set_state(TransactionState::PrepareCommit);
        assert!(!notice(&transaction, true).contains("abort"));
    }

    proptest! {
        #[test]
        fn paged_search_agrees_with_sorting_everything(
            ages in prop::collection::vec(0..20_u64, 0..40),
            count in 1..8_usize,
            page_size in 1..8_usize,
        ) {
            let named = |(index, age): (usize, &u64)| ongoing(format!("{index:02}"), *age);
            let mut all: Vec<_> = ages.iter().enumerate().map(named).collect();
            let list = |request: &v1::TransactionServiceListRequest| {
                let mut transactions = all.clone();
                transactions.retain(|it| it.name > request.after && it.open_ms >= request.open_ms_min);
                let has_more = transactions.len() > page_size;
                transactions.truncate(page_size);
                v1::TransactionServiceListResponse { transactions, has_more }
            };
            let mut search = OldestSearch::new("", count);
            while search.add(list(&search.request)) {}
            all.sort_by_key(|it| Reverse(it.open_ms));
            all.truncate(count);
            prop_assert_eq!(search.found, all);
        }
    }
}
