//! The payment service: charges for orders and refunds those that are cancelled.

use anyhow::Result;
use highwater_client::worker::{Context, EventId, Worker, WorkerError};
use highwater_client::{Client, Producer};
use redb::TableDefinition;

use crate::events::{OrderCancelled, OrderPlaced, PaymentChanged, PaymentState};
use crate::run::publish_decision;
use crate::store::{Rows, Store};

/// Payment states, by order ID.
pub const PAYMENTS: Rows = TableDefinition::new("payments");
/// Every charge made, in order, like a card statement.
pub const CHARGES: Rows = TableDefinition::new("charges");

/// State shared by the handlers.
pub struct Payments {
    store: Store,
    events: Producer,
}

/// Starts the service.
pub async fn start(client: &Client, store: Store) -> Result<Worker, WorkerError> {
    let state = Payments { store, events: client.producer("payments").build() };
    client.worker("payments", state).topic("orders").on(charge).on(refund).start().await
}

async fn charge(order: OrderPlaced, context: Context<Payments>) -> Result<()> {
    let (event, order_id) = (EventId::of(&context.event), order.order_id.clone());
    let decide = context.state.store.change(move |store| {
        if store.add_to_inbox(event.as_ref())? {
            let to =
                if is_declined(&order) { PaymentState::Declined } else { PaymentState::Charged };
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

/// Simulates a bank that declines some charges.
fn is_declined(order: &OrderPlaced) -> bool {
    order.amount_cents % 10 == 7
}

async fn refund(cancelled: OrderCancelled, context: Context<Payments>) -> Result<()> {
    let order_id = cancelled.order_id.clone();
    let decide = context.state.store.change(move |store| {
        let paid = store.get::<PaymentState>(PAYMENTS, &cancelled.order_id)?;
        if paid == Some(PaymentState::Charged) {
            store.put(PAYMENTS, &cancelled.order_id, &PaymentState::Refunded)?;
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
