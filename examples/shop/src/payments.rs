//! The payment service: charges for orders and refunds those that are cancelled.

use anyhow::{Result, ensure};
use highwater_client::queue::NewQueue;
use highwater_client::worker::{Context, EventId, Worker};
use highwater_client::{Client, Producer};
use redb::TableDefinition;

use crate::events::{OrderCancelled, OrderConfirmed, OrderPlaced, PaymentChanged, PaymentState};
use crate::run::publish_decision;
use crate::store::{Rows, Store};

/// Payment states, by order ID.
pub const PAYMENTS: Rows = TableDefinition::new("payments");
/// Every charge made, in order, like a card statement.
pub const CHARGES: Rows = TableDefinition::new("charges");
/// The orders that were cancelled before they were charged.
const CANCELLED: Rows = TableDefinition::new("cancelled");
/// The number of calls to the simulated bank that have timed out, by order ID.
const BANK_TIMEOUTS: Rows = TableDefinition::new("bank-timeouts");

/// The queue of the topic `orders` that the service consumes.
pub const QUEUE: &str = "charges";
/// The number of deliveries after which an event becomes a dead letter.
const DELIVERIES_MAX: u32 = 3;

/// State shared by the handlers.
pub struct Payments {
    store: Store,
    events: Producer,
}

/// Creates the queue if necessary, and starts the service.
pub async fn start(client: &Client, store: Store) -> Result<Worker> {
    let queue = NewQueue::new(QUEUE, "orders")
        .setting("order", "key")
        .setting("max_deliveries", DELIVERIES_MAX.to_string())
        .setting("backoff", "200ms");
    client.admin().create_queue(queue.if_not_exists()).await?;
    let state = Payments { store, events: client.producer("payments").build() };
    let worker = client.worker("payments", state).queue(QUEUE).on(charge).on(refund);
    Ok(worker.ignore::<OrderConfirmed>().start().await?)
}

async fn charge(order: OrderPlaced, context: Context<Payments>) -> Result<()> {
    call_bank(&context.state.store, &order).await?;
    let (event, order_id) = (EventId::of(&context.event), order.order_id.clone());
    let decide = context.state.store.change(move |store| {
        if store.add_to_inbox(event.as_ref())? {
            // A dead letter no longer holds back its key, so the cancellation may have come first.
            let is_cancelled = store.get::<()>(CANCELLED, &order.order_id)?.is_some();
            let to = match is_cancelled || is_declined(&order) {
                true => PaymentState::Declined,
                false => PaymentState::Charged,
            };
            if to == PaymentState::Charged {
                let number = format!("{:08}", store.count(CHARGES)?);
                store.put(CHARGES, &number, &order.order_id)?;
            }
            store.put(PAYMENTS, &order.order_id, &to)?;
        }
        // On redelivery the charge may have been refunded since. The original decision is still the
        // one to publish.
        store.get::<PaymentState>(PAYMENTS, &order.order_id)
    });
    let to = match decide.await? {
        Some(PaymentState::Declined) => PaymentState::Declined,
        _ => PaymentState::Charged,
    };
    publish(&context.state, &order_id, to).await
}

/// Simulates a bank whose outage, for some orders, outlasts all deliveries of their event.
async fn call_bank(store: &Store, order: &OrderPlaced) -> Result<()> {
    if order.amount_cents % 100 != 13 {
        return Ok(());
    }
    let order_id = order.order_id.clone();
    let call = store.change(move |store| {
        let timeouts = store.get::<u32>(BANK_TIMEOUTS, &order_id)?.unwrap_or(0);
        store.put(BANK_TIMEOUTS, &order_id, &(timeouts + 1).min(DELIVERIES_MAX))?;
        Ok(timeouts == DELIVERIES_MAX)
    });
    ensure!(call.await?, "the bank did not respond");
    Ok(())
}

/// Simulates a bank that declines some charges.
fn is_declined(order: &OrderPlaced) -> bool {
    order.amount_cents % 10 == 7
}

async fn refund(cancelled: OrderCancelled, context: Context<Payments>) -> Result<()> {
    let order_id = cancelled.order_id.clone();
    let decide = context.state.store.change(move |store| {
        let paid = store.get::<PaymentState>(PAYMENTS, &cancelled.order_id)?;
        match paid {
            None => store.put(CANCELLED, &cancelled.order_id, &())?,
            Some(PaymentState::Charged) => {
                store.put(PAYMENTS, &cancelled.order_id, &PaymentState::Refunded)?;
            }
            Some(PaymentState::Declined | PaymentState::Refunded) => {}
        }
        Ok(matches!(paid, Some(PaymentState::Charged | PaymentState::Refunded)))
    });
    if decide.await? {
        publish(&context.state, &order_id, PaymentState::Refunded).await?;
    }
    Ok(())
}

async fn publish(service: &Payments, order_id: &str, to: PaymentState) -> Result<()> {
    let event = PaymentChanged { order_id: order_id.to_owned(), to };
    publish_decision(&service.events, "/shop/payments", format!("{order_id}-{to:?}"), &event).await
}
