//! Transaction timeouts follow the monotonic clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use highwater_broker::env::{Clock, SystemClock};
use highwater_broker::{Broker, BrokerOptions};

use super::*;

const DAY_MS: i64 = 86_400_000;

#[derive(Debug)]
struct JumpingClock {
    system: SystemClock,
    jump_ms: AtomicI64,
}

impl Clock for JumpingClock {
    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }

    fn wall_ms(&self) -> i64 {
        self.system.wall_ms() + self.jump_ms.load(Ordering::Relaxed)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wall_clock_jump_neither_shortens_nor_extends_a_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = quick_config(&dir);
    configure(&mut config);
    let clock = Arc::new(JumpingClock { system: SystemClock::new(), jump_ms: AtomicI64::new(0) });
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
        clock.jump_ms.store(jump_ms, Ordering::Relaxed);
        stalled.wait_for("CompleteAbort").await;
    }
    patient.end(COMMIT).await;
    assert_eq!(client.committed(0).await, ["committed"]);
}
