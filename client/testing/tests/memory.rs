//! Tests that a client stays within its configured memory while the broker or the application
//! stalls.
//!
//! This is a separate binary because it counts every allocation, including those of the idle
//! in-process broker.

use std::time::Duration;

use futures::StreamExt;
use highwater_client::{Producer, Start, Ticket};
use highwater_testing::{Broker, soon};
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATED: PeakAlloc = PeakAlloc;

const TOPIC: &str = "orders";
const RECORD_BYTES: usize = 1 << 10;
const MIB: usize = 1 << 20;
/// The limit on a producer's unacknowledged bytes and on a consumer's buffered bytes.
const BOUND: usize = 4 * MIB;
/// The allowance for everything else: tickets, message framing and network buffers.
const OVERHEAD: usize = 4 * MIB;
/// How long a stall lasts. Without a bound, memory would grow by hundreds of MiB in this time.
const STALL: Duration = Duration::from_secs(3);

fn mib(bytes: usize) -> f64 {
    bytes as f64 / MIB as f64
}

/// Publishes without awaiting acknowledgements until `send` blocks.
async fn send_until_blocked(producer: &Producer, record: &[u8]) -> Vec<Ticket> {
    let mut tickets = Vec::new();
    while let Ok(sent) = tokio::time::timeout(STALL, producer.send(record.to_vec())).await {
        tickets.push(sent.expect("send must block rather than fail"));
        assert!(tickets.len() * RECORD_BYTES <= 64 * BOUND, "send never blocked");
    }
    tickets
}

// A single test, so that no other test allocates concurrently.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_is_bounded_while_the_broker_or_the_application_stalls() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    let record = vec![7; RECORD_BYTES];

    // The broker stalls, so `send` blocks.
    let producer = client.producer(TOPIC).unacked_bytes_max(BOUND).build();
    soon("publishing", async { producer.send(record.clone()).await?.await }).await.unwrap();
    let before = ALLOCATED.current_usage();
    broker.faults().stall();
    ALLOCATED.reset_peak_usage();
    let tickets = soon("backpressure", send_until_blocked(&producer, &record)).await;
    assert!(tickets.len() * RECORD_BYTES <= BOUND, "{} records", tickets.len());
    let first = ALLOCATED.peak_usage() - before;
    assert!(first <= BOUND + OVERHEAD, "{:.1} MiB for {:.1}", mib(first), mib(BOUND));
    // Retries reuse the same buffers.
    ALLOCATED.reset_peak_usage();
    tokio::time::sleep(STALL).await;
    let peak = ALLOCATED.peak_usage() - before;
    assert!(peak <= BOUND + OVERHEAD, "{:.1} MiB for {:.1}, later", mib(peak), mib(BOUND));
    println!("producer: {:.1} MiB, later {:.1}, for {:.1}", mib(first), mib(peak), mib(BOUND));
    broker.faults().clear();
    for ticket in tickets {
        soon("a delayed acknowledgement", ticket).await.unwrap();
    }

    // The application stops polling its consumer.
    let producer = client.producer(TOPIC).build();
    let waiting = 16 * BOUND / RECORD_BYTES;
    let mut last = None;
    for _ in 0..waiting {
        last = Some(producer.send(record.clone()).await.unwrap());
    }
    let end = soon("publishing", last.unwrap()).await.unwrap().offset;
    drop(producer);
    let before = ALLOCATED.current_usage();
    ALLOCATED.reset_peak_usage();
    let consumer = client.consumer(TOPIC).start(Start::Earliest).credit_bytes(BOUND);
    let mut events = consumer.subscribe().await.unwrap();
    soon("reading", events.next()).await.unwrap().unwrap();
    tokio::time::sleep(STALL).await;
    let peak = ALLOCATED.peak_usage().saturating_sub(before);
    assert!(peak <= BOUND + OVERHEAD, "{:.1} MiB for {:.1}", mib(peak), mib(BOUND));
    println!("consumer: {:.1} MiB for {:.1}", mib(peak), mib(BOUND));
    let to_the_end = async { while events.next().await.unwrap().unwrap().offset != end {} };
    soon("reading to the end", to_the_end).await;
}
