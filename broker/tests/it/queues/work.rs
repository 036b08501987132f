//! The Work stream: pulls, announcements, and what happens to locks when it ends.

use highwater_proto::v1::{QueuePartitionState, SettleAction};
use tokio::io::{copy, copy_bidirectional, sink};
use tokio::net::{TcpListener, TcpStream};

use super::client::*;
use super::start;
use crate::harness::*;

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_announced_and_each_pull_gets_one_response() {
    let (_broker, clients, queue) = start(1, &[]).await;
    let (mut one, mut two) = (queue.work(1).await.unwrap(), queue.work(2).await.unwrap());
    assert_eq!(one.partitions, [0]);
    // The second pull cancels the first.
    one.pull(5, 60_000).await;
    one.pull(0, 60_000).await;
    assert_eq!((one.delivery().await, one.delivery().await), (Vec::new(), Vec::new()));

    clients.publish(TOPIC, 0, &["a", "b", "c"]).await;
    for (worker, count, expected) in
        [(&mut one, 2, &["a 1", "b 1"][..]), (&mut two, 5, &["c 1"][..])]
    {
        worker.expect(|it| matches!(it, WorkResponse::Ready(_)).then_some(())).await;
        assert_eq!(delivered(&worker.take(count).await), expected);
    }
    let _idle = queue.work(3).await.unwrap();
    let described = queue.get().await.unwrap();
    let workers: Vec<_> =
        described.workers.iter().map(|it| (it.name.as_str(), it.in_flight)).collect();
    assert_eq!(workers, [("worker-1", 2), ("worker-2", 1), ("worker-3", 0)]);
    assert_eq!(described.partitions[0].state(), QueuePartitionState::AllInFlight);

    two.pull(1, 60_000).await;
    clients.publish(TOPIC, 0, &["d"]).await;
    assert_eq!(delivered(&two.delivery().await), ["d 1"]);
    queue.delete().await.unwrap();
    assert_eq!(reason(&two.end().await.unwrap_err()), "UNKNOWN_QUEUE");
}

#[tokio::test(flavor = "multi_thread")]
async fn clean_shutdown_counts_no_failure_but_a_cancelled_stream_does() {
    let (_broker, clients, queue) = start(1, &[]).await;
    clients.publish(TOPIC, 0, &["done", "held"]).await;
    let mut leaving = queue.work(1).await.unwrap();
    let messages = leaving.take(2).await;
    leaving.send_settle(SettleAction::Acknowledge, &messages[..1]).await;
    leaving.close().await;
    assert!(leaving.settled().await.is_empty());
    leaving.end().await.unwrap();

    let mut failing = queue.work(2).await.unwrap();
    assert_eq!(delivered(&failing.take(2).await), ["held 1"]);
    drop(failing);
    assert_eq!(delivered(&queue.work(3).await.unwrap().take(2).await), ["held 2"]);
}

/// Takes a message through a proxy, and returns the proxy's sockets to the worker and the broker.
async fn take_and_pause(broker: &TestBroker, worker_id: u64) -> (Worker, TcpStream, TcpStream) {
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let queue = Queue::new(&Clients::connect(proxy.local_addr().unwrap()));
    let mut upstream = TcpStream::connect(broker.broker.client_addr()).await.unwrap();
    let mut downstream = None;
    let relay = async {
        copy_bidirectional(downstream.insert(proxy.accept().await.unwrap().0), &mut upstream).await
    };
    let take = async {
        let mut worker = queue.work(worker_id).await.unwrap();
        worker.take(1).await;
        worker
    };
    let worker = tokio::select! {
        ended = relay => panic!("the connection ended: {ended:?}"),
        worker = take => worker,
    };
    (worker, downstream.unwrap(), upstream)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn paused_worker_keeps_its_lock_but_one_that_disconnects_does_not() {
    let (broker, clients, queue) = start(1, &[("lock", "10m")]).await;
    clients.publish(TOPIC, 0, &["paused", "crashed"]).await;
    let (_worker, _downstream, mut upstream) = take_and_pause(&broker, 1).await;
    soon("the keepalive timeout", copy(&mut upstream, &mut sink())).await.unwrap();
    drop(take_and_pause(&broker, 2).await);
    // The first message would have returned before the second.
    assert_eq!(delivered(&queue.work(3).await.unwrap().take(2).await), ["crashed 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_resumes_when_its_lone_message_is_settled_elsewhere() {
    let (_broker, clients, queue) = start(1, &[]).await;
    clients.publish(TOPIC, 0, &["poison"]).await;
    for lost in 1..=2 {
        queue.work(lost).await.unwrap().take(1).await;
    }
    let mut worker = queue.work(3).await.unwrap();
    let alone = worker.take(1).await;
    assert_eq!(delivered(&alone), ["poison 3"]);
    worker.pull(1, 60_000).await;
    assert!(queue.settle(SettleAction::Acknowledge, &alone).await.is_empty());
    clients.publish(TOPIC, 0, &["next"]).await;
    assert_eq!(delivered(&worker.delivery().await), ["next 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pulls_take_turns_among_partitions() {
    const BACKLOG: usize = 5_000;
    let (_broker, clients, queue) = start(2, &[]).await;
    for partition in 0..2 {
        clients.publish(TOPIC, partition, &["x"; BACKLOG]).await;
    }
    let (mut worker, mut taken) = (queue.work(1).await.unwrap(), [0; 2]);
    while taken.contains(&0) {
        let messages = worker.take(1).await;
        taken[messages[0].receipt.unwrap().partition as usize] += 1;
        assert!(worker.settle(SettleAction::Extend, &messages).await.is_empty());
    }
    assert!(!taken.contains(&BACKLOG), "one partition was emptied first");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_end_the_stream() {
    let (_broker, _, queue) = start(1, &[]).await;
    assert_invalid(queue.work(0).await, "worker_id");
    let mut worker = queue.work(1).await.unwrap();
    worker.pull(1, 60_001).await;
    assert_invalid(worker.end().await, "wait_ms_max");
    queue.delete().await.unwrap();
    assert_eq!(reason(&queue.work(1).await.unwrap_err()), "UNKNOWN_QUEUE");
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_without_a_stream_is_listed_while_it_waits() {
    let (_broker, _, queue) = super::start(1, &[]).await;
    let workers = async || queue.get().await.unwrap().workers.len();
    tokio::select! {
        received = queue.receive(1, 60_000) => panic!("the request ended: {received:?}"),
        () = until("the worker", || async { workers().await == 1 }) => {}
    }
    until("its departure", || async { workers().await == 0 }).await;
}
