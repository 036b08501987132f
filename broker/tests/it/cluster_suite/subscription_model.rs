//! A seeded model test of named subscriptions, on the real service with its real timers.
//!
//! Each seed is a subscription whose subscribers crash, freeze, forget to settle, reconnect and
//! scale, and whose events may include poison. Several seeds share a cluster, whose nodes stop and
//! are cut off. A seed fixes the plan, but not the interleaving.
//!
//! | rule | |
//! | --- | --- |
//! | S1 | no event waits for a busy worker to become idle, and every queue drains after the faults |
//! | S2 | an event that only shared a worker with poison is not given up |
//! | S3 | a node that is cut off ends its streams |
//! | S4 | a key's events arrive in order, and a node's clean stop loses no lock |
//! | S5 | exactly the queues that make no progress are reported, with the cause |
//!
//! `HIGHWATER_SUBSCRIPTION_SEEDS=0..1000` selects other seeds.

mod ledger;
mod status;
mod subscriber;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures::future::join_all;
use highwater_proto::pubsub::v1::Event;
use highwater_proto::v1;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::ledger::{Job, Kind, Ledger};
use super::nodes::{Nodes, stable_leaders};
use super::revocation::test_cluster::TestCluster;
use crate::pubsub::{Subscriber, event, open, request, stub};
use crate::queues::client::map;

const SEEDS_PER_CLUSTER: usize = 25;
const JOBS: u32 = 40;
const KEYS: u32 = 5;
const LOCK: Duration = Duration::from_secs(9);
/// The time between two faults of the nodes.
const FAULT_INTERVAL: Duration = Duration::from_secs(3);
/// A queue that has not drained this long after the last fault has stalled.
const DRAIN_MAX: Duration = Duration::from_secs(240);

/// One subscription, and what is known about it.
struct Scenario {
    seed: u64,
    name: String,
    addresses: Vec<String>,
    is_ordered: bool,
    max_deliveries: u32,
    ledger: Ledger,
    has_faults: watch::Receiver<bool>,
}

impl Scenario {
    async fn create(
        seed: u64,
        nodes: &Nodes,
        has_faults: watch::Receiver<bool>,
    ) -> (Self, Vec<Job>) {
        let mut random = SmallRng::seed_from_u64(seed);
        let (is_ordered, max_deliveries) = (random.random::<bool>(), random.random_range(3..=4));
        let mut jobs: Vec<Job> = (0..JOBS).map(|id| Job { id, kind: Kind::Quick }).collect();
        match random.random_range(0..4) {
            // It keeps its worker busy, and so must not block a key.
            0 if !is_ordered => jobs[0].kind = Kind::Longest,
            poisons => (0..poisons).for_each(|_| {
                jobs[random.random_range(0..JOBS) as usize].kind = Kind::Poison;
            }),
        }
        let name = format!("seed-{seed}");
        nodes.clients(0).create_topic(&name, random.random_range(1..=3)).await;
        let settings = map(&[
            ("order", if is_ordered { "key" } else { "none" }),
            ("lock", &format!("{}s", LOCK.as_secs())),
            ("max_deliveries", &max_deliveries.to_string()),
        ]);
        let (topic, queue) = (name.clone(), name.clone());
        let create =
            v1::QueueServiceCreateRequest { name: queue, topic, settings, ..Default::default() };
        QueueServiceClient::new(nodes.clients(0).channel()).create(create).await.unwrap();
        let addresses = nodes.running().map(|it| it.client_addr().to_string()).collect();
        let ledger = Ledger::new(seed, &jobs, is_ordered);
        (Self { seed, name, addresses, is_ordered, max_deliveries, ledger, has_faults }, jobs)
    }

    async fn run(&self, jobs: Vec<Job>) {
        let subscribers = join_all((0..=self.seed % 3).map(|slot| subscriber::run(self, slot)));
        let drained = async {
            self.publish(jobs).await;
            self.has_faults.clone().wait_for(|has_faults| !has_faults).await.unwrap();
            let Ok(letters) = timeout(DRAIN_MAX, self.wait_until_drained()).await else {
                panic!("seed {}: S1: the queue has stalled: {:?}", self.seed, self.ledger);
            };
            self.read_dead_letters(letters).await
        };
        tokio::select! {
            _ = subscribers => unreachable!("the first subscriber never leaves"),
            letters = drained => self.ledger.check_outcomes(self.max_deliveries, &letters),
        }
    }

    async fn publish(&self, jobs: Vec<Job>) {
        for (number, jobs) in jobs.chunks(8).enumerate() {
            let to_event = |job: &Job| event(Some(&job.key().to_string()), &job.id.to_string());
            let events = jobs.iter().map(to_event).collect();
            let request = request(&self.name, &number.to_string(), events);
            for address in self.addresses.iter().cycle() {
                if let Some(mut stub) = subscriber::connect(address).await
                    && let Ok(Ok(_)) = timeout(LOCK, stub.publish(request.clone())).await
                {
                    break;
                }
                sleep(subscriber::RECONNECT_DELAY).await;
            }
            sleep(FAULT_INTERVAL).await;
        }
    }

    /// Returns the number of dead letters.
    async fn wait_until_drained(&self) -> u64 {
        let address = format!("http://{}", self.addresses[0]);
        let mut queues = QueueServiceClient::connect(address).await.unwrap();
        let request = v1::QueueServiceGetRequest { name: self.name.clone(), ..Default::default() };
        loop {
            let partitions = queues.get(request.clone()).await.unwrap().into_inner().partitions;
            let counts = partitions.iter().filter_map(|partition| partition.counts);
            let finished: u64 = counts.clone().map(|counts| counts.acknowledged).sum();
            self.ledger.set_unfinished(u64::from(JOBS) - finished);
            if finished == u64::from(JOBS) {
                return counts.map(|counts| counts.dead_lettered).sum();
            }
            sleep(subscriber::RECONNECT_DELAY).await;
        }
    }

    /// Returns the number of deliveries of each dead letter, by its job's ID.
    async fn read_dead_letters(&self, count: u64) -> BTreeMap<u32, u32> {
        if count == 0 {
            return BTreeMap::new();
        }
        let open = open(&format!("{}.dead-letter", self.name), "", "start");
        let stream = Subscriber::open(&mut stub(&self.addresses[0]).await, open).await;
        let letters = stream.unwrap().receive(count.try_into().unwrap()).await;
        let number = |bytes: &[u8]| str::from_utf8(bytes).unwrap().parse().unwrap();
        let parse = |letter: Event| {
            let attempts = letter.headers.iter().find(|it| it.name == "dead-letter-attempts");
            (number(letter.value.as_ref().unwrap()), number(&attempts.unwrap().value))
        };
        letters.into_iter().map(|delivery| parse(delivery.event.unwrap())).collect()
    }
}

/// Creates the scenarios of `seeds`, and returns the future that runs them.
async fn prepare(
    seeds: &[u64],
    nodes: &Nodes,
    has_faults: &watch::Sender<bool>,
) -> impl Future<Output = ()> + use<> {
    let mut scenarios = Vec::new();
    for seed in seeds {
        scenarios.push(Scenario::create(*seed, nodes, has_faults.subscribe()).await);
    }
    async move {
        let run = |(scenario, jobs): (Scenario, _)| async move { scenario.run(jobs).await };
        join_all(scenarios.into_iter().map(run)).await;
    }
}

async fn restart(nodes: &mut Nodes, index: usize) {
    sleep(FAULT_INTERVAL).await;
    nodes.stop(index).await;
    nodes.run_until_ready(index).await;
    sleep(FAULT_INTERVAL).await;
}

/// Returns the selected seeds with this parity, divided among clusters.
fn seeds(parity: u64) -> Vec<Vec<u64>> {
    let parse = |text: String| -> Option<Range<u64>> {
        let (start, end) = text.split_once("..")?;
        Some(start.parse().ok()?..end.parse().ok()?)
    };
    let selected = std::env::var("HIGHWATER_SUBSCRIPTION_SEEDS").ok();
    let range = selected.map_or(0..12, |text| parse(text).expect("a range such as 0..1000"));
    let seeds: Vec<u64> = range.filter(|seed| seed % 2 == parity).collect();
    seeds.chunks(SEEDS_PER_CLUSTER).map(<[u64]>::to_vec).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriptions_on_one_node_drain_after_faults() {
    for seeds in seeds(0) {
        let mut nodes = Nodes::prepare(|config| {
            config.node.seeds.clear();
            status::enable_console(config);
        });
        nodes.run_until_ready(0).await;
        let has_faults = watch::Sender::new(true);
        let scenarios = prepare(&seeds, &nodes, &has_faults).await;
        let faults = async {
            restart(&mut nodes, 0).await;
            restart(&mut nodes, 0).await;
            has_faults.send_replace(false);
            status::check_stall_is_reported(&nodes).await;
        };
        tokio::join!(scenarios, faults);
        status::check_no_stall_is_reported(&nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriptions_on_three_nodes_drain_after_faults() {
    for seeds in seeds(1) {
        let mut cluster = TestCluster::start(|config| {
            stable_leaders(config);
            status::enable_console(config);
        })
        .await;
        cluster.nodes.clients(0).create_topic("idle", 3).await;
        let has_faults = watch::Sender::new(true);
        let scenarios = prepare(&seeds, &cluster.nodes, &has_faults).await;
        let mut random = SmallRng::seed_from_u64(seeds[0]);
        let faults = async {
            restart(&mut cluster.nodes, random.random_range(0..3)).await;
            status::cut_off(&cluster, random.random_range(0..3)).await;
            has_faults.send_replace(false);
            status::check_stall_is_reported(&cluster.nodes).await;
        };
        tokio::join!(scenarios, faults);
        status::check_no_stall_is_reported(&cluster.nodes).await;
    }
}
