//! Transaction timeouts follow the monotonic clock.

use std::sync::Arc;

use highwater_broker::{Broker, BrokerOptions};

use super::*;
use crate::clock::SettableClock;

const DAY_MS: i64 = 86_400_000;

#[tokio::test(flavor = "multi_thread")]
async fn wall_clock_jump_neither_shortens_nor_extends_a_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = quick_config(&dir);
    configure(&mut config);
    let clock = Arc::new(SettableClock::default());
    let options = BrokerOptions { clock: clock.clone(), ..BrokerOptions::default() };
    let broker = Broker::start_with(config, options).await.unwrap();
    soon("readiness", broker.wait_ready()).await;
    Clients::connect(broker.client_addr()).create_topic(TOPIC, 1).await;
    let client = KafkaClient::new(vec![broker.kafka_addr().unwrap()]);
    let mut patient = Producer::init(&client, "patient", Protocol::Tv2).await;
    patient.write(0, "committed").await;
    for jump_ms in [DAY_MS, -DAY_MS] {
        let stalled =
            Producer::about_to_time_out(&client, "stalled", Protocol::Tv2, "stalled").await;
        clock.set_error_ms(jump_ms);
        stalled.wait_for("CompleteAbort").await;
    }
    patient.end(COMMIT).await;
    assert_eq!(client.committed(0).await, ["committed"]);
}
