//! The notification service: notifies each customer once of the outcome of an order.

use anyhow::Result;
use highwater_client::Client;
use highwater_client::worker::{Context, EventId, Worker, WorkerError};
use redb::TableDefinition;

use crate::events::{OrderCancelled, OrderConfirmed, OrderPlaced};
use crate::store::{Rows, Store};

/// The order ID of every notification sent, by sequence number.
pub const SENT: Rows = TableDefinition::new("sent");

/// Starts the service.
pub async fn start(client: &Client, store: Store) -> Result<Worker, WorkerError> {
    let worker = client.worker("notifications", store).topic("orders").on(confirmed).on(cancelled);
    worker.ignore::<OrderPlaced>().start().await
}

async fn confirmed(event: OrderConfirmed, context: Context<Store>) -> Result<()> {
    send(event.order_id, &context).await
}

async fn cancelled(event: OrderCancelled, context: Context<Store>) -> Result<()> {
    send(event.order_id, &context).await
}

/// Simulates sending a notification by recording it. A real service would pass the event ID to its
/// mail provider as an idempotency key.
async fn send(order_id: String, context: &Context<Store>) -> Result<()> {
    let event = EventId::of(&context.event);
    let send = context.state.change(move |store| {
        if store.add_to_inbox(event.as_ref())? {
            store.put(SENT, &format!("{:08}", store.count(SENT)?), &order_id)?;
        }
        Ok(())
    });
    send.await
}
