//! Checks that the stores of the four services agree about every order.
//!
//! A store can be open in only one process, so stop the services first.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;

use crate::events::{PaymentState, StockState};
use crate::inventory::{INITIAL_STOCK, RESERVATIONS, Reservation, STOCK};
use crate::notifications::SENT;
use crate::orders::{ORDERS, Order, Status};
use crate::payments::{CHARGES, PAYMENTS};
use crate::store::Store;

/// The result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Orders that are paid and reserved.
    pub confirmed: usize,
    /// Cancelled orders.
    pub cancelled: usize,
    /// Cancelled orders that were charged and refunded.
    pub refunded: usize,
    /// Cancelled orders whose stock was reserved and released.
    pub released: usize,
    /// The inconsistencies found.
    pub problems: Vec<String>,
}

/// The stores of the four services.
pub struct Stores {
    /// The order service's store.
    pub orders: Store,
    /// The payment service's store.
    pub payments: Store,
    /// The inventory service's store.
    pub inventory: Store,
    /// The notification service's store.
    pub notifications: Store,
}

impl Stores {
    /// Opens the stores in the directory `data`.
    pub fn open(data: &Path) -> Result<Self> {
        let open = |name: &str| Store::open(&data.join(format!("{name}.redb")));
        Ok(Self {
            orders: open("orders")?,
            payments: open("payments")?,
            inventory: open("inventory")?,
            notifications: open("notifications")?,
        })
    }

    /// Cross-checks the stores. `expected` is the number of orders placed.
    pub fn verify(&self, expected: usize) -> Result<Report> {
        let orders = self.orders.rows::<Order>(ORDERS)?;
        let payments: BTreeMap<_, _> =
            self.payments.rows::<PaymentState>(PAYMENTS)?.into_iter().collect();
        let reservations: BTreeMap<_, _> =
            self.inventory.rows::<Reservation>(RESERVATIONS)?.into_iter().collect();
        let mut report = Report::default();
        if orders.len() != expected {
            report
                .problems
                .push(format!("found {} orders, but {expected} were placed", orders.len()));
        }
        let mut taken: BTreeMap<&str, u32> = BTreeMap::new();
        for (order_id, order) in &orders {
            let paid = payments.get(order_id).copied();
            let reservation = reservations.get(order_id);
            let stocked = reservation.map(|reservation| reservation.state);
            if let Some(reservation) =
                reservation.filter(|reservation| reservation.state == StockState::Reserved)
            {
                *taken.entry(&reservation.item).or_default() += reservation.quantity;
            }
            let is_consistent = match order.status {
                Status::Open => false,
                Status::Confirmed => {
                    report.confirmed += 1;
                    paid == Some(PaymentState::Charged) && stocked == Some(StockState::Reserved)
                }
                Status::Cancelled => {
                    report.cancelled += 1;
                    report.refunded += usize::from(paid == Some(PaymentState::Refunded));
                    report.released += usize::from(stocked == Some(StockState::Released));
                    paid != Some(PaymentState::Charged) && stocked != Some(StockState::Reserved)
                }
            };
            if !is_consistent {
                let status = order.status;
                report
                    .problems
                    .push(format!("{order_id}: {status:?}, but {paid:?} and {stocked:?}"));
            }
        }
        for (item, free) in self.inventory.rows::<u32>(STOCK)? {
            let taken = taken.get(item.as_str()).copied().unwrap_or(0);
            if free + taken != INITIAL_STOCK {
                report.problems.push(format!(
                    "{item}: {free} available and {taken} reserved, but the total must be {INITIAL_STOCK}"
                ));
            }
        }
        report_duplicates(&self.payments.rows(CHARGES)?, "charged", &mut report.problems);
        let sent = self.notifications.rows(SENT)?;
        report_duplicates(&sent, "notified", &mut report.problems);
        if sent.len() != orders.len() {
            let (sent, orders) = (sent.len(), orders.len());
            report.problems.push(format!("{sent} notifications for {orders} orders"));
        }
        Ok(report)
    }

    /// Returns whether all `expected` orders are decided and the stores agree.
    pub fn is_complete(&self, expected: usize) -> Result<bool> {
        let orders = self.orders.rows::<Order>(ORDERS)?;
        let is_decided = |(_, order): &(String, Order)| order.status != Status::Open;
        let report = self.verify(expected)?;
        Ok(orders.len() == expected && orders.iter().all(is_decided) && report.problems.is_empty())
    }
}

fn report_duplicates(rows: &[(String, String)], what: &str, problems: &mut Vec<String>) {
    let mut seen = BTreeSet::new();
    for (_, order_id) in rows {
        if !seen.insert(order_id) {
            problems.push(format!("{order_id}: {what} twice"));
        }
    }
}
