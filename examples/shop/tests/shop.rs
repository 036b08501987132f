//! Runs the shop's saga in one process against a real broker, with crashes and redeliveries.

use std::time::Duration;

use anyhow::Result;
use highwater_client::worker::{DEAD_LETTER_REASON, Worker};
use highwater_shop::events::{OrderCancelled, OrderPlaced, PaymentChanged, PaymentState};
use highwater_shop::orders::Orders;
use highwater_shop::verify::{Report, Stores};
use highwater_shop::{inventory, notifications, payments, run};
use highwater_testing::{Broker, soon, until};
use tempfile::TempDir;

const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// A payment timeout that outlasts any test.
const NO_DEADLINE: Duration = Duration::from_secs(3_600);
/// The order whose charge becomes a dead letter.
const BANK_OUTAGE: u32 = 13;

fn placed(number: u32) -> OrderPlaced {
    OrderPlaced {
        order_id: format!("o-{number}"),
        item: format!("item-{}", number % 2),
        quantity: 30,
        amount_cents: 1_000 + u64::from(number),
    }
}

struct Shop {
    broker: Broker,
    orders: Orders,
    stores: Stores,
    _dir: TempDir,
}

impl Shop {
    async fn open(payment_timeout: Duration) -> Result<Self> {
        let broker = Broker::start().await;
        let client = broker.client().await;
        run::ensure_topics(&client).await?;
        let dir = tempfile::tempdir()?;
        let stores = Stores::open(dir.path())?;
        let orders = Orders::new(&client, stores.orders.clone(), payment_timeout);
        Ok(Self { broker, orders, stores, _dir: dir })
    }

    async fn start(&self) -> Result<Vec<Worker>> {
        let client = self.broker.client().await;
        let Stores { payments, inventory, notifications, .. } = &self.stores;
        Ok(vec![
            self.orders.start(&client).await?,
            payments::start(&client, payments.clone()).await?,
            inventory::start(&client, inventory.clone()).await?,
            notifications::start(&client, notifications.clone()).await?,
        ])
    }

    /// Returns the dead letters, as an operator would. Returns how many there were.
    async fn redrive(&self) -> u64 {
        let admin = self.broker.client().await.admin();
        admin.redrive_queue(payments::QUEUE, 0, false).await.map_or(0, |it| it.reopened)
    }

    async fn until_complete(&self, orders: usize) {
        until("the services agreeing", async || {
            self.redrive().await;
            self.stores.is_complete(orders).is_ok_and(|is_complete| is_complete)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_order_is_paid_and_reserved_or_neither_despite_failures() -> Result<()> {
    const ORDERS: u32 = 60;
    let shop = Shop::open(NO_DEADLINE).await?;
    let outbox = shop.orders.clone().publish_outbox();
    let scenario = async {
        let workers = shop.start().await?;
        for number in 0..ORDERS {
            shop.orders.place(placed(number)).await?;
            // A customer retries the order.
            shop.orders.place(placed(number)).await?;
            if number == ORDERS / 2 {
                // Simulate a crash: running handlers do not finish, and nothing is committed.
                drop(workers.into_iter().collect::<Vec<_>>());
                break;
            }
        }
        shop.broker.faults().cut();
        let workers = shop.start().await?;
        for number in ORDERS / 2 + 1..ORDERS {
            shop.orders.place(placed(number)).await?;
        }
        shop.broker.restart().await;
        until("every order being decided", async || {
            shop.redrive().await;
            shop.orders.summary().is_ok_and(|summary| {
                summary.open == 0 && summary.confirmed + summary.cancelled == 60
            })
        })
        .await;
        // Publish every event again. The inboxes must filter out the duplicates.
        for topic in highwater_shop::TOPICS {
            shop.broker.publish_again(topic).await;
        }
        shop.until_complete(ORDERS as usize).await;
        for worker in workers {
            soon("ending", worker.shutdown(DRAIN_TIMEOUT)).await?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        done = scenario => done?,
        () = outbox => {}
    }
    let report = shop.stores.verify(ORDERS as usize)?;
    assert_eq!(report.problems, Vec::<String>::new());
    // 6 of the 60 amounts end in 7, and each item has stock for 23 reservations.
    assert!(report.confirmed > 0 && report.cancelled >= 60 - 46, "{report:?}");
    assert_eq!(report.confirmed + report.cancelled, 60);
    assert!(report.refunded > 0, "charges for out-of-stock orders must be refunded");
    Ok(())
}

#[tokio::test]
async fn declined_payment_is_published() -> Result<()> {
    let shop = Shop::open(NO_DEADLINE).await?;
    let client = shop.broker.client().await;
    let _worker = payments::start(&client, shop.stores.payments.clone()).await?;
    client.producer("orders").build().publish(&placed(7)).await?.await?;
    let changed: PaymentChanged = shop.broker.expect_published().await;
    assert_eq!(changed, PaymentChanged { order_id: "o-7".into(), to: PaymentState::Declined });
    Ok(())
}

/// Places the order whose charge fails, and runs `scenario` once that is a dead letter.
async fn with_dead_letter(shop: &Shop, scenario: impl Future<Output = ()>) -> Result<Report> {
    let _workers = shop.start().await?;
    shop.orders.place(placed(BANK_OUTAGE)).await?;
    let scenario = async {
        shop.broker.expect_queue(payments::QUEUE, |counts| counts.dead_lettered == 1).await;
        scenario.await;
    };
    tokio::select! {
        () = scenario => {}
        () = shop.orders.clone().publish_outbox() => {}
    }
    let letters = shop.broker.dead_letters(payments::QUEUE).await;
    assert_eq!(letters[0].header_str(DEAD_LETTER_REASON), Some("the bank did not respond"));
    shop.stores.verify(1)
}

#[tokio::test(flavor = "multi_thread")]
async fn redriven_charge_confirms_its_order() -> Result<()> {
    let shop = Shop::open(NO_DEADLINE).await?;
    let report = with_dead_letter(&shop, shop.until_complete(1)).await?;
    assert_eq!(report, Report { confirmed: 1, ..Report::default() });
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unpaid_order_is_cancelled_and_its_redriven_charge_declined() -> Result<()> {
    let shop = Shop::open(Duration::from_secs(1)).await?;
    let scenario = async {
        let cancelled: OrderCancelled = shop.broker.expect_published().await;
        assert_eq!(cancelled.why, "not paid in time");
        // The dead letter and the cancellation.
        shop.broker.expect_queue(payments::QUEUE, |counts| counts.acknowledged == 2).await;
        until("the redrive", async || shop.redrive().await == 1).await;
        let changed: PaymentChanged = shop.broker.expect_published().await;
        assert_eq!(changed.to, PaymentState::Declined);
        shop.until_complete(1).await;
    };
    let report = with_dead_letter(&shop, scenario).await?;
    assert_eq!((report.cancelled, report.refunded), (1, 0));
    Ok(())
}

#[test]
fn verification_detects_a_double_charge() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let stores = Stores::open(dir.path())?;
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let charge = stores.payments.change(|store| {
        store.put(payments::CHARGES, "0", &"o-1")?;
        store.put(payments::CHARGES, "1", &"o-1")
    });
    runtime.block_on(charge)?;
    assert_eq!(stores.verify(0)?.problems, ["o-1: charged twice"]);
    assert_eq!(stores.verify(1)?.problems.len(), 2, "the missing order must also be reported");
    Ok(())
}
