//! A subscriber that opens one stream after another, and misbehaves while the faults last.

use std::collections::VecDeque;
use std::time::Duration;

use highwater_broker::env::{Clock, SystemClock};
use highwater_proto::pubsub::v1::{Delivery, Outcome};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::{MissedTickBehavior, interval, sleep};
use tonic::{Code, Status};

use super::Scenario;
use super::ledger::{Job, Kind};
use crate::pubsub::{Stub, Subscriber, open};

pub(super) const RECONNECT_DELAY: Duration = Duration::from_millis(200);
const HANDLER_TIME: Duration = Duration::from_millis(150);
const ACK_DEADLINE_MS: u32 = 4_000;

/// How a stream behaves until its time is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behavior {
    /// Then postpones what it holds, and closes the stream.
    Leaves,
    Crashes,
    /// Settles nothing, and then crashes.
    Freezes,
    /// Forgets to settle some jobs, and then crashes.
    Forgets,
}

/// The unsettled deliveries of a subscriber, which outlast a stream that its node has ended.
type Held = VecDeque<(Job, Delivery)>;

fn attempts(held: &Held) -> Vec<(Job, u32)> {
    held.iter().map(|(job, delivery)| (*job, delivery.attempt)).collect()
}

pub(super) async fn connect(address: &str) -> Option<Stub> {
    Stub::connect(format!("http://{address}")).await.ok()
}

/// Runs the subscriber in one slot of a scenario. Only that in slot 0 stays after the faults.
pub(super) async fn run(scenario: &Scenario, slot: u64) {
    let mut random = SmallRng::seed_from_u64(scenario.seed << 8 | slot);
    let mut held = Held::new();
    while slot == 0 || *scenario.has_faults.borrow() {
        let mut open = open(&scenario.name, &scenario.name, "");
        open.ordered = scenario.is_ordered;
        open.in_flight_max = *[2, 5, 20].choose(&mut random).unwrap();
        open.ack_deadline_ms = *[0, ACK_DEADLINE_MS].choose(&mut random).unwrap();
        let address = scenario.addresses.choose(&mut random).unwrap();
        if let Some(mut stub) = connect(address).await
            && let Ok(stream) = Subscriber::open(&mut stub, open).await
            && let Err(status) = serve(scenario, stream, &mut held, &mut random).await
        {
            let is_transient = matches!(status.code(), Code::Unavailable | Code::Unknown);
            assert!(is_transient, "seed {}: {status}", scenario.seed);
            if status.message().contains("is stopping") && scenario.addresses.len() > 1 {
                scenario.ledger.interrupted(&attempts(&held));
                // Long enough for a node that releases these events to deliver them again.
                sleep(10 * RECONNECT_DELAY).await;
            }
        }
        sleep(RECONNECT_DELAY * random.random_range(1..=12)).await;
    }
}

/// Handles the jobs of one stream, one at a time. Fails if the node ends the stream.
async fn serve(
    scenario: &Scenario,
    mut stream: Subscriber,
    held: &mut Held,
    random: &mut SmallRng,
) -> Result<(), Status> {
    use Behavior::{Crashes, Forgets, Freezes, Leaves};
    let ledger = &scenario.ledger;
    let behavior = *[Leaves, Crashes, Crashes, Freezes, Forgets].choose(random).unwrap();
    let lifetime_ms = if behavior == Freezes { 3_000..7_000 } else { 100..3_000 };
    let lifetime = Duration::from_millis(random.random_range(lifetime_ms));
    let age = SystemClock::new();
    let is_faulty = *scenario.has_faults.borrow();
    let mut forgotten = Vec::new();
    postpone_all(scenario, &stream, held);
    let mut handler = interval(HANDLER_TIME);
    handler.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !is_faulty || age.monotonic() < lifetime {
        tokio::select! {
            biased;
            response = stream.next() => {
                let response = response?.expect("only the client ends a stream with OK");
                held.retain(|(_, delivery)| !response.lost.contains(&delivery.receipt));
                for delivery in response.deliveries {
                    held.push_back((record(scenario, &delivery), delivery));
                }
                continue;
            }
            _ = handler.tick() => {}
        }
        if is_faulty && behavior == Freezes {
            continue;
        }
        let is_running = |job: &Job| job.kind == Kind::Longest && !ledger.has_one_job_left();
        for (_, delivery) in held.iter().filter(|(job, _)| is_running(job)) {
            stream.settle(std::slice::from_ref(delivery), Outcome::Extend);
        }
        let is_due = |(job, delivery): &(Job, Delivery)| {
            !is_running(job) && !forgotten.contains(&delivery.receipt)
        };
        let Some(index) = held.iter().position(is_due) else { continue };
        if held[index].0.kind == Kind::Poison {
            crash(scenario, held);
            return Ok(());
        }
        if is_faulty && behavior == Forgets && random.random_ratio(1, 3) {
            forgotten.push(held[index].1.receipt.clone());
            continue;
        }
        let (job, delivery) = held.remove(index).unwrap();
        ledger.handled(job);
        stream.settle(&[delivery], Outcome::Acknowledge);
    }
    if behavior != Leaves {
        crash(scenario, held);
        return Ok(());
    }
    postpone_all(scenario, &stream, held);
    stream.close_sending();
    while let Some(response) = stream.next().await? {
        response.deliveries.iter().for_each(|delivery| _ = record(scenario, delivery));
    }
    Ok(())
}

fn record(scenario: &Scenario, delivery: &Delivery) -> Job {
    let value = delivery.event.as_ref().and_then(|event| event.value.as_ref()).unwrap();
    scenario.ledger.delivered(str::from_utf8(value).unwrap().parse().unwrap(), delivery.attempt)
}

fn postpone_all(scenario: &Scenario, stream: &Subscriber, held: &mut Held) {
    scenario.ledger.released(&attempts(held));
    let deliveries: Vec<Delivery> = held.drain(..).map(|(_, delivery)| delivery).collect();
    stream.settle(&deliveries, Outcome::Postpone);
}

fn crash(scenario: &Scenario, held: &mut Held) {
    scenario.ledger.crashed(&attempts(held));
    held.clear();
}
