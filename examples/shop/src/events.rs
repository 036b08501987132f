//! The events that the services exchange: their names, versions and fields.
//!
//! A field may be added if it has a default. Any other change needs a new version.

use highwater_client::event::Event;
use serde::{Deserialize, Serialize};

/// A customer placed an order. Topic `orders`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Event)]
#[event(name = "order.placed", key = "order_id")]
pub struct OrderPlaced {
    /// The ID of the order.
    pub order_id: String,
    /// The item ordered.
    pub item: String,
    /// The number of units.
    pub quantity: u32,
    /// The total price.
    pub amount_cents: u64,
}

/// The order is paid and its stock reserved. Topic `orders`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Event)]
#[event(name = "order.confirmed", key = "order_id")]
pub struct OrderConfirmed {
    /// The ID of the order.
    pub order_id: String,
}

/// The order was cancelled, so each service undoes its part. Topic `orders`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Event)]
#[event(name = "order.cancelled", key = "order_id")]
pub struct OrderCancelled {
    /// The ID of the order.
    pub order_id: String,
    /// The reason for the cancellation.
    pub why: String,
}

/// The state of a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PaymentState {
    /// The customer was charged.
    Charged,
    /// The customer's bank declined the charge, or the order was cancelled before it.
    Declined,
    /// The charge was refunded.
    Refunded,
}

/// The state of an order's payment has changed. Topic `payments`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Event)]
#[event(name = "payment.changed", key = "order_id")]
pub struct PaymentChanged {
    /// The ID of the order.
    pub order_id: String,
    /// The new state.
    pub to: PaymentState,
}

/// The time for paying an order has run out. The order service schedules it. Topic `payments`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Event)]
#[event(name = "payment.due", key = "order_id")]
pub struct PaymentDue {
    /// The ID of the order.
    pub order_id: String,
}

/// The state of an order's stock reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StockState {
    /// The stock is reserved.
    Reserved,
    /// There is not enough stock.
    Rejected,
    /// The reserved stock was released.
    Released,
}

/// The state of an order's stock has changed. Topic `stock`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Event)]
#[event(name = "stock.changed", key = "order_id")]
pub struct StockChanged {
    /// The ID of the order.
    pub order_id: String,
    /// The new state.
    pub to: StockState,
}
