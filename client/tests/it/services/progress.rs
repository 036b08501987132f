//! Tests that a worker neither stalls, skips nor repeats events around those that have to wait.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::event::Event;
use highwater_client::worker::{
    BreakerPolicy, Context, DEAD_LETTER_REASON, Outcome, Unhandled, Worker, WorkerBuilder,
};
use highwater_client::{Client, RetryPolicy, Start, reason};
use highwater_testing::{Cluster, soon, until};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{TOPIC, one_broker};

const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Serialize, Deserialize, Event)]
#[event(name = "job", key = "id")]
struct Job {
    id: String,
}

#[derive(Serialize, Deserialize, Event)]
#[event(name = "job", version = 2)]
struct NewJob {}

#[derive(Serialize, Deserialize, Event)]
#[event(name = "remark")]
struct Remark {}

/// The jobs that have succeeded.
type Done = Mutex<Vec<String>>;

async fn handle(job: Job, context: Context<Done>) -> Outcome {
    match job.id.split('-').next() {
        Some("later") => Outcome::RetryAfter(HOUR),
        Some("bad") => Outcome::Retry("always".into()),
        _ => {
            context.state.lock().push(job.id);
            Outcome::Done
        }
    }
}

fn worker(client: &Client, done: &Arc<Done>) -> WorkerBuilder<Done> {
    let backoff = Duration::from_millis(1);
    let worker = client.worker("billing", Arc::clone(done)).on(handle);
    worker.retry(RetryPolicy { backoff_first: backoff, backoff_max: backoff })
}

async fn start(builder: WorkerBuilder<Done>) -> Worker {
    soon("starting a worker", builder.start()).await.unwrap()
}

async fn publish(client: &Client, topic: &str, prefix: &str, count: usize) {
    let producer = client.producer(topic).build();
    for number in 0..count {
        drop(producer.publish(&Job { id: format!("{prefix}-{number}") }).await.unwrap());
    }
    soon("publishing", producer.flush()).await.unwrap();
}

fn count(done: &Done, prefix: &str) -> usize {
    done.lock().iter().filter(|id| id.starts_with(prefix)).count()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn events_after_postponed_ones_run_once_through_a_rebalance_and_a_shutdown() {
    let (_broker, client) = one_broker(2).await;
    let done = Arc::default();
    let instance = || start(worker(&client, &done).topic(TOPIC).concurrency(1));
    publish(&client, TOPIC, "later", 8).await;
    publish(&client, TOPIC, "before", 10_100).await;
    let first = instance().await;
    until("the first jobs", async || first.stats().done == 10_100).await;
    let second = instance().await;
    until("a partition to move", async || second.stats().waiting > 0).await;
    soon("the shutdown", first.shutdown(HOUR)).await.unwrap();
    publish(&client, TOPIC, "after", 20).await;
    until("the last jobs", async || count(&done, "after") == 20).await;
    assert_eq!((count(&done, "before"), second.stats().waiting), (10_100, 8));
}

#[tokio::test(flavor = "multi_thread")]
async fn reset_offset_repeats_the_events_that_were_finished_beyond_it() {
    let (_broker, client) = one_broker(1).await;
    publish(&client, TOPIC, "later", 1).await;
    publish(&client, TOPIC, "good", 3).await;
    for _ in 0..2 {
        let worker = start(worker(&client, &Arc::default()).topic(TOPIC)).await;
        until("the jobs", async || worker.stats().done == 3).await;
        soon("the shutdown", worker.shutdown(HOUR)).await.unwrap();
        let admin = client.admin();
        admin.reset_group_offsets("billing", TOPIC, &[], Start::Earliest, false).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn finished_events_are_not_skipped_in_a_log_with_other_events() {
    let (broker, client) = one_broker(1).await;
    publish(&client, TOPIC, "later", 1).await;
    publish(&client, TOPIC, "old", 3).await;
    let first = start(worker(&client, &Arc::default()).topic(TOPIC)).await;
    until("the old jobs", async || first.stats().done == 3).await;
    soon("the shutdown", first.shutdown(HOUR)).await.unwrap();

    broker.create_topic("copy", 1).await;
    publish(&client, "copy", "new", 4).await;
    let mut offsets = client.admin().committed_offsets("billing").await.unwrap();
    assert!(!offsets[0].metadata.is_empty());
    (offsets[0].topic, offsets[0].topic_id) = ("copy".into(), String::new());
    client.admin().restore_committed_offsets("billing", &offsets).await.unwrap();
    let second = start(worker(&client, &Arc::default()).topic("copy")).await;
    until("the new jobs", async || second.stats().done == 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_always_fail_do_not_keep_the_breaker_open_for_the_others() {
    let (_broker, client) = one_broker(1).await;
    publish(&client, TOPIC, "bad", 30).await;
    publish(&client, TOPIC, "good", 30).await;
    let policy = BreakerPolicy { open_for: Duration::from_millis(10), ..Default::default() };
    let builder = worker(&client, &Arc::default()).topic(TOPIC).concurrency(2).breaker(policy);
    let worker = start(builder).await;
    until("the good jobs", async || worker.stats().done == 30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn latest_position_is_committed_when_a_member_has_joined() {
    let (_broker, client) = one_broker(3).await;
    publish(&client, TOPIC, "old", 10).await;
    let member = |group| client.consumer(TOPIC).group(group).start(Start::Latest);
    let _plain = member("plain").subscribe().await.unwrap();
    let _transactional = member("transactional").subscribe_transactional().await.unwrap();
    for group in ["plain", "transactional"] {
        let offsets = client.admin().group_offsets(group).await.unwrap();
        assert_eq!((offsets.len(), offsets.iter().map(|it| it.offset).sum()), (3, 10_i64));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_without_a_handler_follow_the_setting_in_groups_and_queues() {
    // The attempts that find no handler, the skipped events and the dead letters.
    let cases = [
        (Unhandled::Skip, (1, 2, 0)),
        (Unhandled::Retry, (6, 1, 1)),
        (Unhandled::DeadLetter, (1, 1, 1)),
    ];
    for ((action, expected), is_queue) in cases.into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let (broker, client) = one_broker(1).await;
        let producer = client.producer(TOPIC).build();
        producer.publish(&NewJob {}).await.unwrap().await.unwrap();
        producer.publish(&Remark {}).await.unwrap().await.unwrap();
        let mut builder = worker(&client, &Arc::default()).topic(TOPIC).failures_max(6);
        if is_queue {
            broker.create_queue("billing", TOPIC).await;
            builder = builder.queue("billing");
        }
        let worker = start(builder.ignore::<Remark>().unhandled(action)).await;
        until(format_args!("{action:?}"), async || {
            let stats = worker.stats();
            (stats.unhandled, stats.skipped, stats.dead_lettered) == expected
        })
        .await;
        if action != Unhandled::Skip {
            let letter = broker.expect_record("billing.dead-letter", |_| true).await;
            assert!(letter.header_str(DEAD_LETTER_REASON).unwrap().contains("\"job.v2\""));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_group_is_reported_with_its_limit() {
    let cluster = Cluster::builder().nodes(3).configure(|it| it.groups.members = 1).start().await;
    cluster.create_topic(TOPIC, 1).await;
    let client = cluster.client().await;
    let join = || client.consumer(TOPIC).group("billing").subscribe();
    let _member = join().await.unwrap();
    let error = join().await.unwrap_err();
    assert_eq!(error.reason(), reason::OVERLOADED);
    assert!(error.to_string().contains("groups.members"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_rejoins_without_a_deleted_topic_until_it_returns() {
    let (broker, client) = one_broker(1).await;
    broker.create_topic("other", 1).await;
    let worker = start(worker(&client, &Arc::default()).topic(TOPIC).topic("other")).await;
    client.admin().delete_topic("other").await.unwrap();
    broker.restart().await;
    publish(&client, TOPIC, "good", 1).await;
    let offsets = async || client.admin().group_offsets("billing").await.unwrap();
    until("the commit", async || offsets().await.iter().any(|it| it.offset == 1)).await;
    broker.create_topic("other", 1).await;
    publish(&broker.client().await, "other", "good", 1).await;
    until("the new topic", async || worker.stats().done == 2).await;
}
