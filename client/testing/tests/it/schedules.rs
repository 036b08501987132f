//! The example of docs/guides/schedules.md, and the helpers for scheduled events.

use std::time::Duration;

use highwater_client::event::Event;
use highwater_client::reason;
use highwater_testing::Broker;
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize, Event)]
#[event(name = "order.unpaid")]
struct OrderUnpaid {
    order_id: u32,
}

#[tokio::test]
async fn only_the_reminder_of_an_unpaid_order_is_published()
-> Result<(), Box<dyn std::error::Error>> {
    let broker = Broker::start().await;
    broker.create_topic("reminders", 1).await;
    let producer = broker.client().await.producer("reminders").build();
    let reminder = OrderUnpaid { order_id: 7 };

    let in_15_minutes = Duration::from_secs(15 * 60);
    let schedule = producer.publish_at(in_15_minutes, &reminder).id("order-7").await?;

    // The order was paid.
    match schedule.cancel().await {
        Ok(()) => {}
        Err(error) if error.reason() == reason::TOO_LATE => {} // the handler must check the order
        Err(error) => return Err(error.into()),
    }

    producer.publish_at(in_15_minutes, &OrderUnpaid { order_id: 8 }).await?;
    assert_eq!(broker.schedules("reminders").await.len(), 1);
    broker.publish_schedules("reminders").await;
    assert_eq!(broker.published::<OrderUnpaid>().await, [OrderUnpaid { order_id: 8 }]);
    Ok(())
}
