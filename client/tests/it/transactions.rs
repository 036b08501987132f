//! Tests transactions against a real broker: atomicity, errors, cancellation and consumer offsets.

use std::time::Duration;

use futures::{FutureExt, StreamExt};
use highwater_client::{
    AbortCause, Client, Delivery, Record, Transaction, TransactionError, TransactionState,
    TransactionalEvents, TransactionalProducer, reason,
};
use highwater_testing::{Broker, CommitFault, FaultPoint, InjectedError, soon, until};

/// Needs escaping in a request header.
const NAME: &str = "größe 100%";
/// Longer than any test, so that only the client can end a transaction.
const TIMEOUT: Duration = Duration::from_secs(600);

struct Fixture {
    broker: Broker,
    client: Client,
    producer: TransactionalProducer,
}

impl Fixture {
    async fn start() -> Self {
        let broker = Broker::start().await;
        broker.create_topic("debits", 1).await;
        broker.create_topic("credits", 2).await;
        let client = broker.client().await;
        let producer = client.transaction(NAME).timeout(TIMEOUT).build();
        Self { broker, client, producer }
    }

    /// Begins a transaction, and waits until both topics have stored `value` in it.
    async fn open(&self, value: &'static str) -> Transaction {
        let transaction = soon("beginning", self.producer.begin()).await.unwrap();
        for topic in ["debits", "credits"] {
            let pending = transaction.send(topic, ("key", value)).await.unwrap();
            soon("the acknowledgement", pending.into_future()).await.unwrap();
        }
        transaction
    }

    async fn commit(&self, value: &'static str) {
        soon("committing", self.open(value).await.commit()).await.unwrap();
    }

    async fn values(&self, topic: &str) -> Vec<String> {
        let records = self.broker.records(topic).await;
        records.iter().map(|event| event.value_str().unwrap().to_owned()).collect()
    }

    async fn assert_committed(&self, values: &[&str]) {
        assert_eq!(self.values("debits").await, values);
        assert_eq!(self.values("credits").await, values);
    }

    async fn wait_for_state(&self, state: TransactionState) {
        until(format_args!("the state {state}"), async || {
            self.client.admin().describe_transaction(NAME).await.is_ok_and(|it| it.state == state)
        })
        .await;
    }

    /// Publishes three events to `orders`, and reads them as a transactional member.
    async fn consume(&self) -> (TransactionalEvents, Vec<Delivery>) {
        self.broker.create_topic("orders", 1).await;
        let orders = self.client.producer("orders").build();
        for value in ["a", "b", "c"] {
            drop(orders.send(value).await.unwrap());
        }
        soon("flushing", orders.flush()).await.unwrap();
        let member = self.client.consumer("orders").group("billing");
        let member = member.commit_interval(Duration::ZERO).subscribe_transactional();
        let mut stream = soon("joining", member).await.unwrap();
        let events = read(&mut stream, 3).await;
        (stream, events)
    }

    async fn commit_offsets(&self, events: &[Delivery]) -> Result<(), TransactionError> {
        let transaction = self.open("output").await;
        transaction.send_offsets(events);
        soon("committing", transaction.commit()).await
    }

    async fn group_offset(&self) -> Option<i64> {
        let offsets = self.client.admin().group_offsets("billing").await.unwrap();
        offsets.first().map(|committed| committed.offset)
    }
}

async fn read(stream: &mut TransactionalEvents, count: usize) -> Vec<Delivery> {
    let mut events = Vec::new();
    while events.len() < count {
        let batch = soon("the events", stream.next_batch(count - events.len())).await;
        events.extend(batch.unwrap().unwrap());
    }
    events
}

fn assert_aborted(error: &TransactionError, reason: &str, is_retriable: bool) {
    assert!(matches!(error, TransactionError::Aborted(_)), "{error}");
    assert_eq!((error.reason(), error.is_retriable()), (reason, is_retriable), "{error}");
    assert!(!error.may_have_been_written());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_committed_transactions_become_visible() {
    let fixture = Fixture::start().await;
    let first = fixture.open("first").await;
    fixture.assert_committed(&[]).await;
    first.commit().await.unwrap();
    fixture.assert_committed(&["first"]).await;
    fixture.open("aborted").await.abort().await.unwrap();
    fixture.producer.begin().await.unwrap().commit().await.unwrap();
    // The commit waits for events whose acknowledgements were not awaited.
    let last = fixture.producer.begin().await.unwrap();
    last.send("debits", "last").await.unwrap();
    last.send("credits", ("key", "last")).await.unwrap();
    last.commit().await.unwrap();
    fixture.assert_committed(&["first", "last"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_transaction_is_aborted_before_its_timeout() {
    let fixture = Fixture::start().await;
    drop(fixture.open("dropped").await);
    fixture.wait_for_state(TransactionState::CompleteAbort).await;
    fixture.commit("kept").await;
    fixture.assert_committed(&["kept"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_commit_completes_in_the_background() {
    let fixture = Fixture::start().await;
    let transaction = fixture.open("kept").await;
    fixture.broker.faults().stall();
    assert!(transaction.commit().now_or_never().is_none());
    fixture.broker.faults().clear();
    fixture.wait_for_state(TransactionState::CompleteCommit).await;
    fixture.assert_committed(&["kept"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_or_cancelled_publish_prevents_the_commit() {
    let fixture = Fixture::start().await;
    let transaction = fixture.open("rejected by the client").await;
    transaction.send("debits", Record::new("x").with_partition(7)).await.unwrap_err();
    transaction.send("debits", "after the failure").await.unwrap_err();
    assert_aborted(&transaction.commit().await.unwrap_err(), reason::UNKNOWN_PARTITION, false);

    let transaction = fixture.open("rejected by the broker").await;
    fixture.broker.inject_errors(1, FaultPoint::Publish, "credits", InjectedError::TooLarge);
    transaction.send("credits", ("key", "x")).await.unwrap();
    let error = transaction.commit().await.unwrap_err();
    assert_aborted(&error, reason::TOO_LARGE, false);
    let TransactionError::Aborted(cause) = error else { unreachable!() };
    assert!(matches!(&*cause, AbortCause::Publish { topic, .. } if topic == "credits"));

    let transaction = fixture.open("cancelled").await;
    assert!(transaction.send("not looked up yet", "x").now_or_never().is_none());
    assert_aborted(&transaction.commit().await.unwrap_err(), reason::TRANSACTION_ABORTED, true);

    fixture.broker.inject_errors(2, FaultPoint::Publish, "credits", InjectedError::OutcomeUnknown);
    fixture.commit("retried").await;
    fixture.assert_committed(&["retried"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_continues_after_an_abort_but_not_after_fencing() {
    let fixture = Fixture::start().await;
    let transaction = fixture.open("aborted by an operator").await;
    assert_eq!(fixture.broker.abort_transactions("").await, 1);
    assert_aborted(&transaction.commit().await.unwrap_err(), reason::TRANSACTION_ABORTED, true);

    let transaction = fixture.open("aborted before its next event").await;
    fixture.broker.abort_transactions("").await;
    transaction.send("debits", "late").await.unwrap();
    let error = transaction.commit().await.unwrap_err();
    assert!(matches!(error, TransactionError::Aborted(_)) && error.is_retriable(), "{error}");

    for (fault, reason, is_retriable) in [
        (CommitFault::Abort, reason::TRANSACTION_ABORTED, true),
        (CommitFault::Reject(InjectedError::Internal), reason::INTERNAL, false),
    ] {
        fixture.broker.fail_commits(1, fault);
        let error = fixture.open("aborted by a fault").await.commit().await.unwrap_err();
        assert_aborted(&error, reason, is_retriable);
    }
    fixture.commit("kept").await;

    let transaction = fixture.open("fenced").await;
    assert_eq!(fixture.broker.fence_transactions(NAME).await, 1);
    let errors =
        [transaction.commit().await.unwrap_err(), fixture.producer.begin().await.unwrap_err()];
    for error in errors {
        assert!(
            matches!(error, TransactionError::Fenced { may_have_committed: false, .. }),
            "{error}"
        );
    }
    fixture.assert_committed(&["kept"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timeout_is_limited_and_aborts_the_transaction() {
    let fixture = Fixture::start().await;
    let with_timeout = |timeout| fixture.client.transaction(NAME).timeout(timeout).begin();
    let error = with_timeout(Duration::MAX).await.unwrap_err();
    assert_eq!(
        (error.reason(), error.is_retriable()),
        (reason::INVALID_TRANSACTION_TIMEOUT, false)
    );
    let transaction = with_timeout(Duration::from_millis(50)).await.unwrap();
    transaction.send("debits", "late").await.unwrap();
    fixture.wait_for_state(TransactionState::CompleteAbort).await;
    let error = transaction.commit().await.unwrap_err();
    assert!(matches!(error, TransactionError::Aborted(_)) && error.is_retriable(), "{error}");
    fixture.assert_committed(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_with_an_unknown_outcome_is_resolved_by_repeating_it() {
    let mut fixture = Fixture::start().await;
    fixture.broker.fail_commits(2, CommitFault::LoseResponse);
    fixture.commit("retried").await;

    // A backoff longer than the request timeout limits each call to one round of attempts.
    let retry = highwater_client::RetryPolicy { backoff_first: TIMEOUT, backoff_max: TIMEOUT };
    let client = Client::builder().servers(fixture.broker.servers()).retry_policy(retry);
    fixture.producer = client.connect().await.unwrap().transaction(NAME).timeout(TIMEOUT).build();
    let transaction = fixture.open("unknown").await;
    fixture.broker.fail_commits(u32::MAX, CommitFault::LoseResponse);
    let error = transaction.commit().await.unwrap_err();
    assert!(error.may_have_been_written() && !error.is_retriable(), "{error}");
    let TransactionError::OutcomeUnknown { transaction, .. } = error else { panic!("{error}") };
    fixture.broker.clear_errors();
    until("the outcome", async || transaction.commit().await.is_ok()).await;
    fixture.assert_committed(&["retried", "unknown"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_commit_only_with_the_transaction_and_aborted_events_are_read_again() {
    let fixture = Fixture::start().await;
    let (mut stream, events) = fixture.consume().await;
    fixture.commit_offsets(&events[..1]).await.unwrap();
    assert_eq!(fixture.group_offset().await, Some(1));

    fixture.broker.inject_errors(1, FaultPoint::Commit, "orders", InjectedError::TooLarge);
    assert_aborted(
        &fixture.commit_offsets(&events[1..]).await.unwrap_err(),
        reason::TOO_LARGE,
        false,
    );
    drop(events);
    let mut events = read(&mut stream, 2).await;
    assert_eq!(events.iter().map(|event| event.offset).collect::<Vec<_>>(), [1, 2]);

    events.remove(0).ack();
    fixture.commit_offsets(&events).await.unwrap();
    soon("leaving", stream.close()).await;
    assert_eq!(fixture.group_offset().await, Some(3));
    fixture.assert_committed(&["output", "output"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_that_would_lose_or_repeat_an_event_abort_the_transaction() {
    let fixture = Fixture::start().await;
    let (_stream, mut events) = fixture.consume().await;
    let rejected = async |events: &[Delivery], reason, is_retriable| {
        assert_aborted(&fixture.commit_offsets(events).await.unwrap_err(), reason, is_retriable);
    };
    rejected(&events[1..], reason::INVALID_ARGUMENT, false).await;
    fixture.commit_offsets(&events[..1]).await.unwrap();
    rejected(&events[..2], reason::INVALID_ARGUMENT, false).await;
    // Dropping the second event rewinds the partition, which invalidates the third.
    drop(events.remove(1));
    rejected(&events[1..], reason::TRANSACTION_ABORTED, true).await;
    rejected(&events[1..], reason::INVALID_ARGUMENT, false).await;

    let mut plain = fixture.client.consumer("orders").group("other").subscribe().await.unwrap();
    let event = soon("an event", plain.next()).await.unwrap().unwrap();
    rejected(&[event], reason::INVALID_ARGUMENT, false).await;
    assert_eq!(fixture.group_offset().await, Some(1));
    fixture.assert_committed(&["output"]).await;
}
