//! An example shop with four Rust services: orders, payments, inventory and notifications.
//!
//! Each service has its own process and store, and they communicate only through [`events`].
//! [`verify`] checks that their stores agree.
//!
//! # The saga
//!
//! ```text
//! customer ─▶ orders ──order.placed──▶ payments ──payment.changed──▶ orders
//!                           └────────▶ inventory ──stock.changed───▶ orders
//! orders ──order.confirmed (both succeeded) / order.cancelled (one did not)──▶ notifications
//!                                           order.cancelled ──▶ payments: refund the charge
//!                                                           └─▶ inventory: release the stock
//! ```
//!
//! # A queue and a schedule
//!
//! The payment service takes its events from the queue `charges`, ordered by key, so a charge that
//! keeps failing holds back only its own order. After three deliveries it becomes a dead letter,
//! which `broker-cli queue redrive charges` returns.
//!
//! With each order, the order service schedules the event `payment.due`. If the order is still
//! unpaid when that arrives, it is cancelled, and a charge that is redriven later is declined.
//!
//! # Avoiding duplicate and lost work
//!
//! A service handles an event in one store transaction, which adds the event's ID to an inbox and
//! writes the new state. It then publishes its decision, and only then is the event acknowledged.
//! After a crash in between, the event is redelivered; the service finds it in the inbox and
//! publishes the same decision with the same ID.
//!
//! Orders arrive over HTTP and are not redelivered, so the order service uses an outbox. It stores
//! the order and its event in one transaction, and a task publishes the outbox, retrying until it
//! succeeds.
//!
//! # Services in other languages
//!
//! `shipping/` (TypeScript) takes `order.confirmed` from a filtered queue, and publishes
//! `parcel.shipped`. `invoices/` (Python) turns that into `invoice.issued`. They have no store, and
//! publish with an idempotency key that is derived from the order.
//!
//! # Running it
//!
//! Run `docker compose --profile shop up` in the repository root, or `scripts/faults/shop`, which also
//! injects failures.

pub mod events;
pub mod inventory;
pub mod notifications;
pub mod orders;
pub mod payments;
pub mod run;
pub mod store;
pub mod verify;

/// The topics. Every record is keyed by order ID.
pub const TOPICS: [&str; 3] = ["orders", "payments", "stock"];
