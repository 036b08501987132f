//! Runs the tutorial's program, and checks that docs/tutorial/rust-services.md contains each piece
//! verbatim. `scripts/clients/tutorial` runs the page's shell commands.
#![expect(dead_code, reason = "the tests do not call the tutorial's `main`")]

// piece: events
use highwater_client::event::Event;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Event)]
#[event(name = "order.placed", key = "order_id")]
struct OrderPlaced {
    order_id: String,
    amount_cents: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Event)]
#[event(name = "payment.succeeded", key = "order_id")]
struct PaymentSucceeded {
    order_id: String,
}
// end

// piece: orders
use highwater_client::{Client, Producer, SendError};

struct Orders {
    events: Producer,
}

impl Orders {
    fn new(client: &Client) -> Self {
        Self { events: client.producer("orders").source("/shop/orders").build() }
    }

    /// Places an order. When this returns, the event is durable.
    async fn place(&self, order_id: &str, amount_cents: u64) -> Result<(), SendError> {
        let placed = OrderPlaced { order_id: order_id.to_owned(), amount_cents };
        self.events.publish(&placed).await?.await?;
        Ok(())
    }
}
// end

// piece: payments
use highwater_client::worker::{Context, MemoryInbox, Outcome, Worker, WorkerError};

struct Payments {
    events: Producer,
}

async fn start_payments(client: &Client) -> Result<Worker, WorkerError> {
    let state = Payments { events: client.producer("payments").source("/shop/payments").build() };
    let worker = client.worker("payments", state).topic("orders").on(charge);
    worker.inbox(MemoryInbox::new(100_000)).start().await
}

async fn charge(order: OrderPlaced, context: Context<Payments>) -> Result<Outcome, SendError> {
    if order.amount_cents == 0 {
        return Ok(Outcome::DeadLetter("the amount is zero".into()));
    }
    // Charge the card here.
    let event = PaymentSucceeded { order_id: order.order_id };
    context.state.events.publish(&event).await?.await?;
    Ok(Outcome::Done)
}
// end

// piece: processes
use std::error::Error;
use std::time::Duration;

use highwater_client::{AdminError, NewTopic, reason};
use tokio::signal::unix::{SignalKind, signal};

async fn create_topics(client: &Client) -> Result<(), AdminError> {
    for topic in ["orders", "payments"] {
        match client.admin().create_topic(NewTopic::new(topic).partitions(3)).await {
            Err(error) if error.reason() != reason::TOPIC_EXISTS => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Completes on Ctrl-C, or on the SIGTERM that Docker, Kubernetes and systemd send.
async fn stopped() {
    let mut terminate = signal(SignalKind::terminate()).expect("the SIGTERM handler installs");
    tokio::select! {
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
}

/// `shop payments` charges for orders until it is stopped; `shop order ID CENTS` places one.
async fn run(client: &Client, arguments: &[String]) -> Result<(), Box<dyn Error>> {
    create_topics(client).await?;
    match arguments {
        [command] if command == "payments" => {
            let worker = start_payments(client).await?;
            worker.run_until(stopped(), Duration::from_secs(20)).await?;
        }
        [command, order_id, amount_cents] if command == "order" => {
            Orders::new(client).place(order_id, amount_cents.parse()?).await?;
        }
        _ => return Err("usage: shop payments | shop order ID CENTS".into()),
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Connects to HIGHWATER_SERVERS, such as h1:7420,h2:7420, or by default to this machine.
    let client = Client::from_env().await?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    run(&client, &arguments).await
}
// end

#[tokio::test]
async fn an_order_that_is_taken_by_one_process_is_paid_by_another() {
    let broker = highwater_testing::Broker::start().await;
    let client = broker.client().await;
    let arguments = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    run(&client, &arguments("order o-1 1250")).await.unwrap();
    // With a handler registered, SIGTERM no longer terminates the test process.
    let _handler = signal(SignalKind::terminate()).unwrap();
    let terminate = async {
        let paid: PaymentSucceeded = broker.expect_published().await;
        assert_eq!(paid.order_id, "o-1");
        // Send SIGTERM, as Docker would, and repeat until the service has registered its handler.
        let kill = format!("kill -TERM {}", std::process::id());
        loop {
            let status = std::process::Command::new("sh").args(["-c", &kill]).status();
            assert!(status.unwrap().success());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let payments = arguments("payments");
    tokio::select! {
        result = run(&client, &payments) => result.unwrap(),
        () = terminate => {}
    }
    assert!(run(&client, &arguments("nonsense")).await.is_err());
}

#[test]
fn the_tutorial_shows_this_code() {
    let (this, tutorial) =
        (include_str!("tutorial.rs"), include_str!("../../../../docs/tutorial/rust-services.md"));
    let pieces = this.split("\n// piece: ").skip(1).map(|piece| {
        let code = piece.split_once('\n').and_then(|(_, rest)| rest.split("// end\n").next());
        code.expect("a piece ends")
    });
    let page_blocks =
        tutorial.split("```rust\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let (pieces, page_blocks) = (pieces.collect::<Vec<_>>(), page_blocks.collect::<Vec<_>>());
    assert_eq!(pieces.len(), 5);
    assert_eq!(pieces, page_blocks, "all of the page's code, in its order");
}

// piece: tests
#[cfg(test)]
mod tests {
    use highwater_testing::{Broker, until};

    use super::*;

    type Test = Result<(), Box<dyn Error>>;

    #[tokio::test]
    async fn placing_an_order_publishes_an_event() -> Test {
        let broker = Broker::start().await;
        let client = broker.client().await;
        create_topics(&client).await?;
        Orders::new(&client).place("o-1", 1250).await?;
        let placed: OrderPlaced = broker.expect_published().await;
        assert_eq!(placed, OrderPlaced { order_id: "o-1".into(), amount_cents: 1250 });
        Ok(())
    }

    #[tokio::test]
    async fn duplicate_order_is_paid_once() -> Test {
        let broker = Broker::start().await;
        let client = broker.client().await;
        create_topics(&client).await?;
        Orders::new(&client).place("o-1", 1250).await?;
        broker.publish_again("orders").await;
        let worker = start_payments(&client).await?;
        let handled = async || worker.stats().done + worker.stats().duplicates == 2;
        until("both are handled", handled).await;
        assert_eq!(broker.published::<PaymentSucceeded>().await.len(), 1);
        Ok(())
    }

    #[tokio::test]
    async fn invalid_order_is_dead_lettered() -> Test {
        let broker = Broker::start().await;
        let client = broker.client().await;
        create_topics(&client).await?;
        let worker = start_payments(&client).await?;
        Orders::new(&client).place("o-1", 0).await?;
        until("it is dead-lettered", async || worker.stats().dead_lettered == 1).await;
        worker.shutdown(Duration::from_secs(5)).await?;
        Ok(())
    }
}
// end
