//! The order service: accepts orders over HTTP and coordinates the saga for each.
//!
//! It publishes through an outbox, and learns about payments and stock only from events.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use highwater_client::event::{Attributes, Event};
use highwater_client::worker::{Context, EventId, Worker, WorkerError};
use highwater_client::{Client, NewSchedule, Producer, Record};
use redb::TableDefinition;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::events::{
    OrderCancelled, OrderConfirmed, OrderPlaced, PaymentChanged, PaymentDue, PaymentState,
    StockChanged, StockState,
};
use crate::store::{Rows, Store, Transaction};

/// Orders, by order ID.
pub const ORDERS: Rows = TableDefinition::new("orders");
/// Events waiting to be published, by sequence number.
const OUTBOX: Rows = TableDefinition::new("outbox");
/// The next sequence number of the outbox.
const NUMBERS: Rows = TableDefinition::new("numbers");

/// The most events that the outbox publishes at once.
const BATCH_MAX: usize = 1_000;
/// The delay before retrying after the outbox fails to publish.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The status of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// The payment or stock result is pending.
    Open,
    /// The payment and the reservation both succeeded.
    Confirmed,
    /// The payment or the reservation failed, or the payment did not arrive in time.
    Cancelled,
}

/// A row of [`ORDERS`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    /// The event that describes the order.
    pub placed: OrderPlaced,
    /// The first result from the payment service.
    pub paid: Option<PaymentState>,
    /// The first result from the inventory service.
    pub stocked: Option<StockState>,
    /// Whether the order was unpaid at its deadline.
    #[serde(default)]
    pub is_overdue: bool,
    /// The status derived from the above.
    pub status: Status,
}

/// Order counts by status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Orders whose payment or stock result is pending.
    pub open: usize,
    /// Orders that are paid and reserved.
    pub confirmed: usize,
    /// Cancelled orders.
    pub cancelled: usize,
}

/// An event in the outbox.
#[derive(Serialize, Deserialize)]
enum OutboxEvent {
    Placed(OrderPlaced),
    Confirmed(OrderConfirmed),
    Cancelled(OrderCancelled),
    /// Scheduled instead of published.
    Due(PaymentDue),
}

/// The order service: state shared by its HTTP routes and event handlers.
#[derive(Clone)]
pub struct Orders {
    store: Store,
    events: Producer,
    deadlines: Producer,
    /// How long an order may stay unpaid.
    payment_timeout: Duration,
    /// Notified when an event is added to the outbox.
    waiting: Arc<Notify>,
}

impl Orders {
    /// Creates the service with the given store. It cancels orders that are unpaid for
    /// `payment_timeout`.
    pub fn new(client: &Client, store: Store, payment_timeout: Duration) -> Self {
        let events = client.producer("orders").build();
        // In the topic of the payments, a deadline stays behind a payment that was made in time.
        let deadlines = client.producer("payments").build();
        Self { store, events, deadlines, payment_timeout, waiting: Arc::new(Notify::new()) }
    }

    /// Starts consuming payment and stock events.
    pub async fn start(&self, client: &Client) -> Result<Worker, WorkerError> {
        let builder = client.worker("orders", self.clone()).topic("payments").topic("stock");
        let builder = builder.on(payment_changed).on(payment_due).on(stock_changed);
        builder.start().await
    }

    /// Places an order. Placing the same order again has no effect.
    pub async fn place(&self, placed: OrderPlaced) -> Result<()> {
        let place = self.store.change(move |store| {
            if store.get::<Order>(ORDERS, &placed.order_id)?.is_some() {
                return Ok(());
            }
            let (order_id, status) = (placed.order_id.clone(), Status::Open);
            enqueue(store, &OutboxEvent::Placed(placed.clone()))?;
            enqueue(store, &OutboxEvent::Due(PaymentDue { order_id: order_id.clone() }))?;
            let order = Order { placed, paid: None, stocked: None, is_overdue: false, status };
            store.put(ORDERS, &order_id, &order)
        });
        place.await?;
        self.waiting.notify_one();
        Ok(())
    }

    /// Counts the orders by status.
    pub fn summary(&self) -> Result<Summary> {
        let mut summary = Summary::default();
        for (_, order) in self.store.rows::<Order>(ORDERS)? {
            match order.status {
                Status::Open => summary.open += 1,
                Status::Confirmed => summary.confirmed += 1,
                Status::Cancelled => summary.cancelled += 1,
            }
        }
        Ok(summary)
    }

    /// Publishes the events in the outbox, in order. Never returns.
    pub async fn publish_outbox(self) {
        loop {
            match self.publish_pending().await {
                Ok(()) => self.waiting.notified().await,
                Err(error) => {
                    tracing::warn!("cannot publish the outbox, will retry: {error:#}");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    async fn publish_pending(&self) -> Result<()> {
        let (mut published, mut tickets, mut deadlines) = (Vec::new(), Vec::new(), Vec::new());
        for (number, waiting) in self.store.rows::<OutboxEvent>(OUTBOX)?.into_iter().take(BATCH_MAX)
        {
            published.push(number);
            let record = match &waiting {
                OutboxEvent::Placed(event) => record(event, &event.order_id)?,
                OutboxEvent::Confirmed(event) => record(event, &event.order_id)?,
                OutboxEvent::Cancelled(event) => record(event, &event.order_id)?,
                OutboxEvent::Due(event) => {
                    let due =
                        NewSchedule::new(self.payment_timeout, record(event, &event.order_id)?);
                    deadlines.push(due.id(format!("payment-due-{}", event.order_id)));
                    continue;
                }
            };
            tickets.push(self.events.send(record).await?);
        }
        self.deadlines.schedule_all(deadlines).await?;
        for ticket in tickets {
            ticket.await?;
        }
        if published.len() == BATCH_MAX {
            self.waiting.notify_one();
        }
        // After a crash at this point, the events are published again with the same IDs.
        let remove = self.store.change(move |store| {
            published.iter().try_for_each(|number| store.remove(OUTBOX, number))
        });
        remove.await
    }

    /// Returns the HTTP API for customers.
    pub fn routes(self) -> Router {
        Router::new()
            .route("/orders", post(place))
            .route("/orders/{order_id}", get(get_order))
            .route("/summary", get(summary))
            .with_state(self)
    }
}

/// Builds the record for an event. An order has at most one event of each type, so the order ID and
/// the type form the event ID.
fn record<E: Event>(event: &E, order_id: &str) -> Result<Record> {
    let id = format!("{order_id}-{}", E::NAME);
    Ok(Record::of(event, &Attributes::new(id, "/shop/orders"))?)
}

fn enqueue(store: &Transaction, waiting: &OutboxEvent) -> Result<()> {
    let number: u64 = store.get(NUMBERS, "outbox")?.unwrap_or(0);
    store.put(NUMBERS, "outbox", &(number + 1))?;
    store.put(OUTBOX, &format!("{number:016}"), waiting)
}

async fn payment_changed(event: PaymentChanged, context: Context<Orders>) -> Result<()> {
    let update = move |order: &mut Order| {
        // Keep the first result: a later refund only follows from this service's cancellation.
        order.paid.get_or_insert(event.to);
    };
    record_result(event.order_id, &context, update).await
}

async fn payment_due(event: PaymentDue, context: Context<Orders>) -> Result<()> {
    record_result(event.order_id, &context, |order| order.is_overdue = order.paid.is_none()).await
}

async fn stock_changed(event: StockChanged, context: Context<Orders>) -> Result<()> {
    let update = move |order: &mut Order| {
        order.stocked.get_or_insert(event.to);
    };
    record_result(event.order_id, &context, update).await
}

/// Records a payment result, a stock result or the deadline, and confirms or cancels the order if
/// its outcome is now known.
async fn record_result(
    order_id: String,
    context: &Context<Orders>,
    update: impl FnOnce(&mut Order) + Send + 'static,
) -> Result<()> {
    let event = EventId::of(&context.event);
    let decide = context.state.store.change(move |store| {
        if !store.add_to_inbox(event.as_ref())? {
            return Ok(());
        }
        let order = store.get::<Order>(ORDERS, &order_id)?;
        let mut order = order.with_context(|| format!("no order {order_id}"))?;
        update(&mut order);
        if order.status == Status::Open {
            let cancel = |why: &str| {
                let why = why.to_owned();
                OutboxEvent::Cancelled(OrderCancelled { order_id: order_id.clone(), why })
            };
            let decided = match (order.paid, order.stocked) {
                _ if order.is_overdue => Some(cancel("not paid in time")),
                (Some(PaymentState::Declined), _) => Some(cancel("payment declined")),
                (_, Some(StockState::Rejected)) => Some(cancel("out of stock")),
                (Some(_), Some(_)) => {
                    Some(OutboxEvent::Confirmed(OrderConfirmed { order_id: order_id.clone() }))
                }
                _ => None,
            };
            if let Some(decided) = decided {
                order.status = match decided {
                    OutboxEvent::Confirmed(_) => Status::Confirmed,
                    _ => Status::Cancelled,
                };
                enqueue(store, &decided)?;
            }
        }
        store.put(ORDERS, &order_id, &order)
    });
    decide.await?;
    context.state.waiting.notify_one();
    Ok(())
}

async fn place(
    State(orders): State<Orders>,
    Json(placed): Json<OrderPlaced>,
) -> Result<StatusCode, (StatusCode, String)> {
    orders.place(placed).await.map_err(internal_error)?;
    Ok(StatusCode::ACCEPTED)
}

async fn get_order(
    State(orders): State<Orders>,
    Path(order_id): Path<String>,
) -> Result<Json<Order>, (StatusCode, String)> {
    let order = orders.store.row::<Order>(ORDERS, &order_id).map_err(internal_error)?;
    order.map(Json).ok_or_else(|| (StatusCode::NOT_FOUND, format!("no order {order_id}")))
}

async fn summary(State(orders): State<Orders>) -> Result<Json<Summary>, (StatusCode, String)> {
    orders.summary().map(Json).map_err(internal_error)
}

fn internal_error(error: anyhow::Error) -> (StatusCode, String) {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}"))
}
