//! Queues on three nodes: forwarding, leadership transfers and a node that stops.
//!
//! Leaders may change at any time, so every step is repeated until it succeeds.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_proto::v1::{self, SettleAction};
use serde_json::json;
use tonic::Status;

use super::nodes::Nodes;
use crate::harness::*;
use crate::queues::client::*;
use crate::web::send_request;

/// Repeats a call while it fails with a retriable error.
async fn retried<T>(call: impl AsyncFn() -> Result<T, Status>) -> T {
    soon("a successful call", async {
        loop {
            match call().await {
                Ok(response) => return response,
                Err(status)
                    if error_metadata(&status, "retriable").is_some_and(|it| it == "true") => {}
                Err(status) => panic!("{status}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

/// Starts three nodes with a queue of one message in each partition. Returns each node's client.
async fn start_three(partitions: u32) -> (Nodes, Vec<Queue>) {
    let nodes = Nodes::start(|config| config.web.listen = Some("127.0.0.1:0".into())).await;
    let clients = nodes.clients(0);
    clients.create_topic(TOPIC, partitions).await;
    let queues: Vec<Queue> = (0..3).map(|index| Queue::new(&nodes.clients(index))).collect();
    // A delivery whose response is lost must come back within the test.
    let request =
        v1::QueueServiceCreateRequest { if_not_exists: true, ..creation(&[("lock", "5s")]) };
    retried(async || queues[1].grpc().create(request.clone()).await).await;
    for partition in 0..partitions {
        clients.publish(TOPIC, partition, &[&partition.to_string()]).await;
    }
    (nodes, queues)
}

/// Receives through one node and settles through another, until the counts are as `expected`.
/// Returns the values that were delivered.
async fn work_until(
    (receiver, settler): (&Queue, &Queue),
    action: SettleAction,
    expected: impl Fn(v1::QueueCounts) -> bool,
) -> BTreeSet<String> {
    soon("the expected counts", async {
        let (mut seen, mut held) = (BTreeSet::new(), Vec::new());
        loop {
            let summary = retried(async || receiver.list().await).await.pop();
            if summary.is_some_and(|it| it.partitions_missing == 0 && expected(it.counts.unwrap()))
            {
                return seen;
            }
            held.extend(retried(async || receiver.receive(10, 100).await).await);
            seen.extend(held.iter().flat_map(|it| values(it.record.as_slice())));
            let failures = retried(async || settler.try_settle(action, &held).await).await;
            if failures.iter().all(|reason| reason == "STALE_RECEIPT") {
                held.clear();
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_serves_every_unary_call() {
    let (nodes, queues) = start_three(3).await;
    let all = BTreeSet::from(["0", "1", "2"].map(String::from));
    let rejected =
        work_until((&queues[0], &queues[2]), SettleAction::Reject, |it| it.dead_lettered == 3);
    assert_eq!(rejected.await, all);
    while retried(async || queues[1].redrive().await).await.has_more {}
    queues[2].until_counts(|counts| counts.ready == 3).await;
    until("the reopened messages being listed", || async {
        queues[0].list_stuck(None, 0).await.is_ok_and(|page| page.messages.len() == 3)
    })
    .await;
    let done =
        work_until((&queues[2], &queues[1]), SettleAction::Acknowledge, |it| it.acknowledged == 3);
    assert_eq!(done.await, all);
    assert_eq!(retried(async || queues[0].seek(start()).await).await.len(), 3);
    queues[1].until_counts(|counts| counts.ready == 3).await;

    // HTTP receipts are valid on every node too.
    let post = async |index: usize, action: &str, body: String| {
        let (address, path) =
            (nodes.broker(index).web_addr().unwrap(), format!("/v1/queues/charges/{action}"));
        send_request(address, "POST", &path, "host: localhost\r\n", &body).await.json()
    };
    let receipts = &std::sync::Mutex::new(Vec::new());
    until("every message being acknowledged over HTTP", || async {
        let received = post(0, "receive?max=10&wait=100ms", String::new()).await;
        let new = received["messages"].as_array().into_iter().flatten();
        receipts.lock().unwrap().extend(new.map(|message| message["receipt"].clone()));
        let body = json!({ "acknowledge": *receipts.lock().unwrap() }).to_string();
        post(1, "acknowledge", body).await;
        queues[2].list().await.is_ok_and(|listed| listed[0].counts.unwrap().acknowledged == 3)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_follow_a_leadership_transfer() {
    let (nodes, queues) = start_three(1).await;
    let mut workers = Vec::new();
    for queue in &queues {
        workers.push(retried(async || queue.work(1).await).await);
    }
    for (index, worker) in workers.iter_mut().enumerate().take(2) {
        let to_node_id = nodes.broker(index).node().id();
        let transfer =
            v1::TransferLeadershipRequest { topic: TOPIC.into(), partition: 0, to_node_id };
        // Each leader in turn delivers the message, and takes it back.
        soon("a delivery by the new leader", async {
            loop {
                let _ = nodes.clients(2).cluster().transfer_leadership(transfer.clone()).await;
                worker.pull(1, 200).await;
                let messages = worker.delivery().await;
                if !messages.is_empty() {
                    retried(async || queues[2].try_settle(SettleAction::Release, &messages).await)
                        .await;
                    if worker.partitions == [0] {
                        break;
                    }
                }
            }
        })
        .await;
    }
    let is_revoked = |it| matches!(it, WorkResponse::Assignment(it) if it.partitions.is_empty());
    workers[0].expect(|message| is_revoked(message).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledgements_and_definitions_survive_the_loss_of_a_node() {
    let (mut nodes, queues) = start_three(3).await;
    work_until((&queues[0], &queues[0]), SettleAction::Acknowledge, |it| it.acknowledged == 3)
        .await;
    let mut worker = retried(async || queues[2].work(1).await).await;
    nodes.stop(2).await;
    worker.end().await.unwrap_err();
    // A lost response may duplicate an event, so the test counts distinct values.
    for partition in 0..3 {
        let (topic, records) = (TOPIC.to_owned(), vec![record(&format!("later-{partition}"))]);
        let request =
            v1::ProduceRequest { topic, partition: Some(partition), records, ..Default::default() };
        retried(async || nodes.clients(0).producer().produce(request.clone()).await).await;
    }
    let is_done = |it: v1::QueueCounts| it.acknowledged >= 6 && it.ready + it.in_flight == 0;
    let later = work_until((&queues[1], &queues[0]), SettleAction::Acknowledge, is_done).await;
    assert!(later.iter().eq(["later-0", "later-1", "later-2"]), "{later:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_hands_off_the_locks() {
    let (nodes, queues) = start_three(1).await;
    // An election loses a lock that nobody reports, so the test repeats until none interferes.
    soon("a lock that survives a transfer", async {
        let mut granted_by = 0;
        for broker in nodes.running().cycle() {
            let messages = retried(async || queues[0].receive(1, 200).await).await;
            let partition = retried(async || queues[0].get().await).await.partitions.remove(0);
            let is_locked = partition.counts.is_some_and(|counts| counts.in_flight == 1);
            if !messages.is_empty() || granted_by == 0 {
                granted_by = partition.leader_node_id;
            } else if is_locked && partition.leader_node_id != granted_by {
                break;
            }
            if is_locked {
                let (topic, to_node_id) = (TOPIC.into(), broker.node().id());
                let transfer = v1::TransferLeadershipRequest { topic, partition: 0, to_node_id };
                let _ = nodes.clients(0).cluster().transfer_leadership(transfer).await;
            }
        }
    })
    .await;
}
