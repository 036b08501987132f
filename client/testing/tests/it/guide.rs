//! Runs the Rust samples of docs/guides.
//!
//! `scripts/clients/samples` checks that this file contains the lines of each sample. Setup and assertions
//! may stand between them, and rustfmt is off where it would change them.

use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;

use futures::StreamExt;
use highwater_client::ask::ServiceError;
use highwater_client::event::Event;
use highwater_client::queue::NewQueue;
use highwater_client::worker::{Context, MemoryInbox, Worker};
use highwater_client::{Client, Delivery, NewInstance, Producer, SendError, TransactionError};
use highwater_testing::{Broker, soon};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tower::timeout::TimeoutLayer;

type TestResult = Result<(), Box<dyn Error>>;

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.placed", version = 2, key = "order_id")]
struct OrderPlaced {
    order_id: String,
    amount_cents: u64,
}

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.cancelled", key = "order_id")]
struct OrderCancelled {
    order_id: String,
}

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.billed", key = "order_id")]
struct OrderBilled {
    order_id: String,
}

#[rustfmt::skip]
async fn place_order(client: &Client) -> Result<(), SendError> {
    let placed = OrderPlaced { order_id: "o-1".into(), amount_cents: 1250 };
    let orders = client.producer("orders").source("/shop/orders").build();
    let ticket = orders.publish(&placed).await?;     // queued; waits here under backpressure
    ticket.await?;                                   // durable on a majority
    Ok(())
}

/// Starts a broker whose topic `orders` holds one order.
async fn broker_with_order() -> (Broker, Client) {
    let broker = Broker::start().await;
    broker.create_topic("orders", 1).await;
    let client = broker.client().await;
    place_order(&client).await.expect("the order is published");
    (broker, client)
}

type StoreError = mpsc::error::SendError<u64>;

/// Reports each charged amount to the test.
struct Shop(mpsc::Sender<u64>);

impl Shop {
    async fn charge(&self, event: &OrderPlaced) -> Result<(), StoreError> {
        self.0.send(event.amount_cents).await
    }
}

async fn refund(_: OrderCancelled, _: Context<Shop>) -> Result<(), Infallible> {
    Ok(())
}

async fn charge(event: OrderPlaced, context: Context<Shop>) -> Result<(), StoreError> {
    context.state.charge(&event).await
}

#[rustfmt::skip]
#[tokio::test]
async fn worker_handles_a_published_event() -> TestResult {
    let (_broker, client) = broker_with_order().await;
    let (sender, mut charges) = mpsc::channel(1);
    let shop = Shop(sender);
    let shutdown_signal = move || async move {
        assert_eq!(soon("the charge", charges.recv()).await, Some(1250));
    };
    let worker = client
        .worker("payments", shop)                    // the consumer group, and the handlers' state
        .topic("orders")
        .on(charge)                                  // selected by the type of its first argument
        .on(refund)
        .concurrency(32)
        .inbox(MemoryInbox::new(100_000))
        .layer(TimeoutLayer::new(Duration::from_secs(5)))
        .start()
        .await?;
    worker.run_until(shutdown_signal(), Duration::from_secs(20)).await?;
    Ok(())
}

async fn handle(event: &Delivery) {
    assert!(event.is::<OrderPlaced>());
}

#[rustfmt::skip]
#[tokio::test]
async fn group_member_reads_without_a_worker() -> TestResult {
    let (_broker, client) = broker_with_order().await;
    place_order(&client).await?;
    let mut handled = 0;
    let mut events = client.consumer("orders").group("billing").subscribe().await?;
    while let Some(event) = events.next().await {
        handle(&event?).await;                   // done at the next call of next() or commit()
        handled += 1;
        if handled == 2 {
            break;
        }
    }
    events.close().await;                        // commits, and leaves
    assert_eq!(handled, 2);
    Ok(())
}

#[rustfmt::skip]
#[tokio::test]
async fn worker_handles_the_messages_of_a_queue() -> TestResult {
    let (broker, client) = broker_with_order().await;
    let (sender, mut charges) = mpsc::channel(1);
    let shop = Shop(sender);
    let queue = NewQueue::new("charges", "orders").setting("order", "key").if_not_exists();
    client.admin().create_queue(queue).await?;
    let worker = client.worker("payments", shop).queue("charges").on(charge);
    let worker = worker.start().await?;
    assert_eq!(soon("the charge", charges.recv()).await, Some(1250));
    broker.expect_queue_finished("charges").await;
    Ok(worker.shutdown(Duration::ZERO).await?)
}

#[rustfmt::skip]
#[tokio::test]
async fn queue_is_consumed_without_a_worker() -> TestResult {
    let (broker, client) = broker_with_order().await;
    broker.create_queue("charges", "orders").await;
    let send_receipt = async |event: &highwater_client::Event| event.decode::<OrderPlaced>();
    let mut messages = client.queue("charges").in_flight_max(1).until_empty().subscribe().await?;
    while let Some(message) = messages.next().await {
        let message = message?;
        match send_receipt(&message).await {
            Ok(_) => message.ack().await?,
            Err(error) => message.retry(error.to_string()).await?,
        }
    }
    messages.close().await?;                     // releases the unsettled messages
    broker.expect_queue_finished("charges").await;
    Ok(())
}

/// Starts a broker with one order, and the topics that bill it.
async fn broker_for_billing() -> (Broker, Client) {
    let (broker, client) = broker_with_order().await;
    broker.create_topic("bills", 1).await;
    broker.create_topic("ledger", 1).await;
    (broker, client)
}

#[rustfmt::skip]
#[tokio::test]
async fn transaction_publishes_to_two_topics() -> TestResult {
    let (broker, client) = broker_for_billing().await;
    let billed = OrderBilled { order_id: "o-1".into() };
    let transaction = client.transaction("billing-1").begin().await?;
    transaction.publish("bills", &billed).await?;            // a typed event
    transaction.send("ledger", ("o-1", "1250")).await?;      // a record
    transaction.commit().await?;                             // readers now find both
    assert_eq!((broker.records("bills").await.len(), broker.records("ledger").await.len()), (1, 1));
    Ok(())
}

#[rustfmt::skip]
#[tokio::test]
async fn exactly_once_worker_runs_an_ordinary_handler() -> TestResult {
    let (broker, client) = broker_for_billing().await;
    let bills = client.producer("bills").build();
    let worker = client.worker("billing", bills).topic("orders").on(bill).exactly_once();
    let worker = worker.start().await?;
    assert_eq!(broker.expect_published::<OrderBilled>().await.order_id, "o-1");
    worker.shutdown(Duration::from_secs(5)).await?;
    Ok(())
}

#[rustfmt::skip]
#[tokio::test]
async fn offsets_commit_with_a_transaction() -> TestResult {
    let (broker, client) = broker_for_billing().await;
    broker.fail_commits(1, highwater_testing::CommitFault::Abort);
    let billing = client.transaction("billing-1").build();
    let mut orders = client.consumer("orders").group("billing").subscribe_transactional().await?;
    while let Some(events) = orders.next_batch(100).await {
        let events = events?;
        let outcome: Result<(), TransactionError> = async {
            let transaction = billing.begin().await?;
            for event in &events {
                transaction.send("ledger", entry_for(event)).await?;
            }
            transaction.send_offsets(&events);
            transaction.commit().await
        }.await;
        match outcome {
            Err(error) if error.is_retriable() => continue,  // the dropped events are read again
            outcome => outcome?,
        }
        if !broker.records("ledger").await.is_empty() {
            break;
        }
    }
    assert_eq!(broker.records("ledger").await.len(), 1);
    Ok(())
}

fn entry_for(event: &Delivery) -> String {
    format!("order at offset {}", event.offset)
}

#[rustfmt::skip]
#[tokio::test]
async fn registered_instance_is_discovered() -> TestResult {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let instance = NewInstance::at("10.0.0.7:9000").attribute("version", "4");
    let registration = client.registry().announce("pricing", instance).await?;

    let mut pricing = client.registry().watch("pricing").await?;    // updated in the background
    soon("the instance", pricing.wait_for_any()).await;
    let instance = pricing.pick();                                  // round-robin
    assert_eq!(instance.expect("an instance is registered").service, "pricing");
    registration.close().await?;
    pricing.changed().await;                                        // waits for the next change
    Ok(())
}

type Item = String;
type Price = u64;

async fn price_of(item: &str) -> Result<Price, ServiceError> {
    if item == "tea" { Ok(250) } else { Err("unknown item".into()) }
}

#[tokio::test]
async fn service_responds_to_a_request() -> TestResult {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let item = Item::from("tea");

    // The service: every process that runs this serves requests.
    let handler = |item: Item| async move { price_of(&item).await };
    let answering = client.service("pricing").answer(handler).await?;

    // The caller:
    let price: Price = client.service("pricing").ask(&item).await?;
    assert_eq!(price, 250);
    answering.close().await?;
    Ok(())
}

async fn bill(order: OrderPlaced, context: Context<Producer>) -> Result<(), SendError> {
    let billed = OrderBilled { order_id: order.order_id };
    context.state.publish(&billed).await?.await?;
    Ok(())
}

async fn start_billing(client: &Client) -> Worker {
    let bills = client.producer("bills").build();
    let worker = client.worker("billing", bills).topic("orders").on(bill);
    worker.start().await.expect("billing starts")
}

#[tokio::test]
async fn service_is_tested_against_an_in_process_broker() -> TestResult {
    let broker = Broker::start().await;
    broker.create_topic("orders", 3).await;
    broker.create_topic("bills", 3).await;
    let client = broker.client().await;
    let worker = start_billing(&client).await;
    place_order(&client).await?;
    // Searches every topic, and returns each event once.
    let billed: OrderBilled = broker.expect_published().await;
    assert_eq!(billed.order_id, "o-1");
    worker.shutdown(Duration::from_secs(5)).await?;
    Ok(())
}
