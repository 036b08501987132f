//! The inventory service: reserves stock for orders and releases it when they are cancelled.

use anyhow::Result;
use highwater_client::worker::{Context, EventId, Worker, WorkerError};
use highwater_client::{Client, Producer};
use redb::TableDefinition;
use serde::{Deserialize, Serialize};

use crate::events::{OrderCancelled, OrderConfirmed, OrderPlaced, StockChanged, StockState};
use crate::run::publish_decision;
use crate::store::{Rows, Store};

/// Available units, by item.
pub const STOCK: Rows = TableDefinition::new("stock");
/// Reservations, by order ID.
pub const RESERVATIONS: Rows = TableDefinition::new("reservations");

/// A row of [`RESERVATIONS`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reservation {
    /// The item reserved.
    pub item: String,
    /// The number of units.
    pub quantity: u32,
    /// The state of the reservation.
    pub state: StockState,
}

/// State shared by the handlers.
pub struct Inventory {
    store: Store,
    events: Producer,
}

/// The initial stock of each item.
pub const INITIAL_STOCK: u32 = 700;

/// Starts the service.
pub async fn start(client: &Client, store: Store) -> Result<Worker, WorkerError> {
    let state = Inventory { store, events: client.producer("stock").build() };
    let worker = client.worker("inventory", state).topic("orders").on(reserve).on(release);
    worker.ignore::<OrderConfirmed>().start().await
}

async fn reserve(order: OrderPlaced, context: Context<Inventory>) -> Result<()> {
    let (event, order_id) = (EventId::of(&context.event), order.order_id.clone());
    let decide = context.state.store.change(move |store| {
        if store.add_to_inbox(event.as_ref())? {
            let free = store.get::<u32>(STOCK, &order.item)?.unwrap_or(INITIAL_STOCK);
            let state = match free.checked_sub(order.quantity) {
                Some(rest) => {
                    store.put(STOCK, &order.item, &rest)?;
                    StockState::Reserved
                }
                None => StockState::Rejected,
            };
            let (item, quantity) = (order.item.clone(), order.quantity);
            store.put(RESERVATIONS, &order.order_id, &Reservation { item, quantity, state })?;
        }
        store.get::<Reservation>(RESERVATIONS, &order.order_id)
    });
    // On redelivery the stock may have been released since. Publish the original decision.
    let to = match decide.await?.map(|reservation| reservation.state) {
        Some(StockState::Rejected) => StockState::Rejected,
        _ => StockState::Reserved,
    };
    publish(&context.state, &order_id, to).await
}

async fn release(cancelled: OrderCancelled, context: Context<Inventory>) -> Result<()> {
    let order_id = cancelled.order_id.clone();
    let decide = context.state.store.change(move |store| {
        let Some(mut reservation) = store.get::<Reservation>(RESERVATIONS, &cancelled.order_id)?
        else {
            return Ok(false);
        };
        if reservation.state == StockState::Reserved {
            let free = store.get::<u32>(STOCK, &reservation.item)?.unwrap_or(INITIAL_STOCK);
            store.put(STOCK, &reservation.item, &(free + reservation.quantity))?;
            reservation.state = StockState::Released;
            store.put(RESERVATIONS, &cancelled.order_id, &reservation)?;
        }
        Ok(reservation.state == StockState::Released)
    });
    if decide.await? {
        publish(&context.state, &order_id, StockState::Released).await?;
    }
    Ok(())
}

async fn publish(service: &Inventory, order_id: &str, to: StockState) -> Result<()> {
    let event = StockChanged { order_id: order_id.to_owned(), to };
    publish_decision(&service.events, "/shop/inventory", format!("{order_id}-{to:?}"), &event).await
}
