//! Which dead letters are waiting, when a redrive ends, and how long letters are kept.

use highwater_client::dead_letters::Letters;
use highwater_client::{Admin, Client};
use highwater_proto::v1::{self, SettleAction, position::At};

use super::client::*;
use crate::harness::*;

struct Fixture {
    broker: TestBroker,
    admin: Admin,
    queue: Queue,
}

fn all() -> Letters {
    Letters::of_queue(QUEUE)
}

impl Fixture {
    /// Starts a queue that has dead-lettered `count` jobs.
    async fn start(count: usize) -> Self {
        let broker = TestBroker::start_with(|config| config.topics.retention_check_ms = 50).await;
        let client = Client::connect(&broker.broker.client_addr().to_string()).await.unwrap();
        let (clients, queue) = (broker.clients(), Queue::new(&broker.clients()));
        clients.create_topic(TOPIC, 1).await;
        queue.create(&[]).await.unwrap();
        clients.publish(TOPIC, 0, &vec!["job"; count]).await;
        let fixture = Self { broker, admin: client.admin(), queue };
        fixture.settle(SettleAction::Reject, count).await;
        fixture
    }

    async fn settle(&self, action: SettleAction, count: usize) {
        assert!(self.queue.settle(action, &self.queue.take(count).await).await.is_empty());
        self.queue.until_counts(|it| it.dead_lettering == 0).await;
    }

    /// Returns the jobs of the waiting letters.
    async fn waiting(&self) -> Vec<i64> {
        let (mut jobs, mut next) = (Vec::new(), Some(all()));
        while let Some(letters) = next {
            let step = self.admin.dead_letters(letters).await.unwrap();
            jobs.extend(step.letters.into_iter().map(|it| it.original.unwrap().2));
            next = step.next;
        }
        jobs
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_that_decides_a_job_closes_its_letter() {
    let it = Fixture::start(8).await;
    let job = |offset| v1::QueueSelection { offsets: vec![offset], ..Default::default() };
    it.queue.seek(At::Offset(7)).await.unwrap();
    assert_eq!(it.queue.retry(job(1)).await.unwrap(), 1);
    assert_eq!(it.queue.skip(job(2)).await.unwrap(), 1);
    assert_eq!(it.admin.dismiss(all().range(0, 2..4)).await.unwrap().dismissed, 1);
    assert_eq!(it.admin.redrive(all().range(0, 5..7).limit(1)).await.unwrap().reopened, 1);
    it.settle(SettleAction::Acknowledge, 3).await;
    assert_eq!(it.waiting().await, [0, 4, 6]);
    let (first, second) = tokio::join!(it.admin.redrive(all()), it.admin.redrive(all()));
    assert_eq!(first.unwrap().reopened + second.unwrap().reopened, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn loop_on_has_more_ends_although_the_jobs_fail_again() {
    let it = Fixture::start(3).await;
    for has_more in [true, true, false] {
        let step = it.admin.redrive_queue(QUEUE, 1, false).await.unwrap();
        assert_eq!((step.reopened, step.has_more), (1, has_more));
        it.settle(SettleAction::Reject, 1).await;
    }
    assert_eq!(it.waiting().await, [0, 1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn letters_of_an_earlier_queue_return_only_on_request() {
    let it = Fixture::start(2).await;
    it.queue.delete().await.unwrap();
    it.queue.create(&[]).await.unwrap();
    it.settle(SettleAction::Acknowledge, 1).await;
    assert_eq!(it.queue.redrive().await.unwrap(), Default::default());
    it.settle(SettleAction::Reject, 1).await;
    assert_eq!(it.waiting().await, [1]);
    assert_eq!(it.admin.redrive(all().range(0, 0..1).again(true)).await.unwrap().reopened, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_letters_are_reported_once() {
    let it = Fixture::start(4).await;
    it.admin.dismiss(all().limit(1)).await.unwrap();
    let (name, to) = (DEAD_LETTERS.to_owned(), position(At::Offset(3)));
    let trim = v1::TopicServiceTrimRequest { name, partition: 0, to };
    it.broker.clients().topics().trim(trim).await.unwrap();
    let step = it.admin.redrive(all()).await.unwrap();
    assert_eq!((step.reopened, step.expired), (1, 2));
    it.settle(SettleAction::Reject, 1).await;
    it.admin.delete_topic(DEAD_LETTERS).await.unwrap();
    for lost in [1, 0] {
        assert_eq!(it.queue.redrive().await.unwrap().lost, lost);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn late_acknowledgement_closes_the_letter() {
    let it = Fixture::start(1).await;
    it.queue.update(&[("lock", "100ms"), ("max_deliveries", "1")], &[]).await.unwrap();
    it.broker.clients().publish(TOPIC, 0, &["slow"]).await;
    let slow = it.queue.take(1).await;
    it.queue.until_counts(|counts| counts.dead_lettered == 2).await;
    assert!(it.queue.settle(SettleAction::Acknowledge, &slow).await.is_empty());
    assert_eq!(it.waiting().await, [0]);
}

/// Publishes the first letter again as 0.6.0 wrote it, which did not say who gave up.
async fn add_old_letter(it: &Fixture) {
    let clients = it.broker.clients();
    let page = clients.fetch(DEAD_LETTERS, 0, At::Offset(0)).await.unwrap();
    let v1::FetchedRecord { value, mut headers, .. } = page.records[0].clone();
    headers.retain(|header| header.key != "dead-letter-writer");
    let records = vec![v1::Record { value, headers, ..Default::default() }];
    let request = v1::ProduceRequest { topic: DEAD_LETTERS.into(), records, ..Default::default() };
    clients.producer().produce(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn redrive_of_a_group_reaches_no_queue_and_other_groups_only_with_consent() {
    let it = Fixture::start(1).await;
    let clients = it.broker.clients();
    for group in [QUEUE, "audit"] {
        let offsets =
            vec![v1::CommittedOffset { topic: TOPIC.into(), offset: 1, ..Default::default() }];
        let commit = v1::CommitOffsetsRequest { group: group.into(), offsets };
        clients.groups().commit_offsets(commit).await.unwrap();
    }
    add_old_letter(&it).await;
    let letter = || Letters::of_group(QUEUE).range(0, 1..2);
    let step = it.admin.redrive(letter()).await.unwrap();
    assert_eq!((step.republished, step.rejected), (0, 1), "{step:?}");
    let step = it.admin.redrive(letter().republish(true)).await.unwrap();
    assert_eq!(step.republished, 1);
    clients.publish(TOPIC, 0, &["next"]).await;
    assert_eq!(it.queue.take(1).await[0].record.as_ref().unwrap().offset, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn letter_of_a_queue_cannot_be_dismissed_as_a_groups() {
    let it = Fixture::start(1).await;
    let step = it.admin.dismiss(Letters::of_group(QUEUE)).await.unwrap();
    assert_eq!((step.dismissed, step.rejected), (0, 1));

    // A group of the same name has read that event, so an old letter may be its own.
    add_old_letter(&it).await;
    let offsets =
        vec![v1::CommittedOffset { topic: TOPIC.into(), offset: 1, ..Default::default() }];
    let commit = v1::CommitOffsetsRequest { group: QUEUE.into(), offsets };
    it.broker.clients().groups().commit_offsets(commit).await.unwrap();
    let letters = it.admin.dead_letters(Letters::of_group(QUEUE)).await.unwrap().letters;
    assert_eq!(Vec::from_iter(letters.iter().map(|letter| letter.offset)), [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_keeps_the_letter_of_a_compacted_job() {
    let it = Fixture::start(1).await;
    let clients = it.broker.clients();
    let records = vec![v1::Record { key: Some("k".into()), ..record("job") }; 2];
    let request = v1::ProduceRequest { topic: TOPIC.into(), records, ..Default::default() };
    clients.producer().produce(request).await.unwrap();
    it.settle(SettleAction::Reject, 2).await;
    let compact =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    it.admin.update_topic(TOPIC, map(&compact), []).await.unwrap();
    until("the compaction", || async {
        let page = clients.fetch(TOPIC, 0, At::Offset(1)).await;
        page.is_ok_and(|page| page.records.first().is_some_and(|first| first.offset == 2))
    })
    .await;
    it.queue.retry(v1::QueueSelection { offsets: vec![1, 2], ..Default::default() }).await.unwrap();
    assert_eq!(it.waiting().await, [0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn full_partition_does_not_hold_back_the_next() {
    let it = Fixture::start(2).await;
    let clients = it.broker.clients();
    let grow =
        v1::TopicServiceUpdateRequest { name: TOPIC.into(), partitions: 2, ..Default::default() };
    clients.topics().update(grow).await.unwrap();
    clients.publish(TOPIC, 1, &["job"]).await;
    it.settle(SettleAction::Reject, 1).await;
    it.queue.update(&[("unacked_max", "1")], &[]).await.unwrap();
    it.admin.redrive(all().limit(1)).await.unwrap();
    let mut step = it.admin.redrive(all()).await.unwrap();
    while step.reopened == 0 {
        step = it.admin.redrive(step.next.unwrap()).await.unwrap();
    }
    assert_eq!(it.waiting().await, [1]);
}
