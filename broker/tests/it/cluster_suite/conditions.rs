//! Conditional publishing on three nodes: leader changes, restarts, forwarding and upgrades.

use std::cell::{Cell, RefCell};

use futures::future::join_all;
use highwater_client::{Client, Producer, SendError, reason};
use highwater_proto::v1;
use highwater_proto::v1::conditional_producer_service_client::ConditionalProducerServiceClient;
use highwater_testing::Cluster;
use tonic::Status;

use super::nodes::*;
use crate::harness::*;

const TOPIC: &str = "orders";

/// Returns a producer that outlasts any failover.
fn patient_producer(client: &Client) -> Producer {
    client.producer(TOPIC).delivery_timeout(std::time::Duration::from_secs(120)).build()
}

#[tokio::test(flavor = "multi_thread")]
async fn competing_writers_get_their_expected_offsets_through_failovers() {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1).await;
    let client = cluster.client().await;
    let (acknowledged, rejected) = (RefCell::new(Vec::new()), RefCell::new(Vec::new()));
    let is_done = Cell::new(false);
    let write = async |writer: u32| {
        let (producer, mut next) = (patient_producer(&client), 0);
        for attempt in (0..).take_while(|_| !is_done.get()) {
            let values = [next, next + 1].map(|offset| format!("{offset} {writer}-{attempt}"));
            match producer.expected_offset(next).send_together(values.clone()).await {
                Ok(acks) => {
                    assert_eq!(acks[0].offset, next);
                    acknowledged.borrow_mut().extend(values);
                    next += 2;
                }
                // Not even a lost response may make a written batch look like a conflict.
                Err(SendError::WrongOffset { next_offset, .. }) => {
                    rejected.borrow_mut().extend(values);
                    next = next_offset;
                }
                Err(error) => panic!("{error}"),
            }
        }
    };
    let progress = async || {
        let goal = acknowledged.borrow().len() + 10;
        until("more batches", || std::future::ready(acknowledged.borrow().len() >= goal)).await;
    };
    let disturb = async {
        progress().await;
        let leader = cluster.move_leader(TOPIC, 0).await;
        progress().await;
        cluster.faults_of(leader).cut();
        progress().await;
        cluster.kill(leader).await;
        progress().await;
        cluster.start_node(leader).await;
        progress().await;
        is_done.set(true);
    };
    tokio::join!(join_all((0..3).map(write)), disturb);
    let mut stored = Vec::new();
    for event in cluster.records(TOPIC).await {
        let value = event.value_str().unwrap().to_owned();
        assert!(value.starts_with(&format!("{} ", event.offset)), "{event:?}");
        stored.push(value);
    }
    stored.sort();
    acknowledged.borrow_mut().sort();
    assert_eq!(stored, acknowledged.into_inner());
    assert!(!rejected.into_inner().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn fences_and_keys_survive_a_new_leader_and_a_full_restart() {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1).await;
    let client = cluster.client().await;
    let old = patient_producer(&client);
    old.fence("writer").idempotency_key("order-1").send("first").await.unwrap();
    patient_producer(&client).claim_fence("writer", 0).await.unwrap();
    let check = async || {
        let error = old.fence("writer").send("zombie").await.unwrap_err();
        assert_eq!(error.reason(), reason::WRITER_FENCED, "{error}");
        let ack = patient_producer(&client).idempotency_key("order-1").send("first").await.unwrap();
        assert_eq!((ack.offset, ack.duplicate), (0, true));
    };
    cluster.move_leader(TOPIC, 0).await;
    check().await;
    join_all((0..3).map(|index| cluster.kill(index))).await;
    join_all((0..3).map(|index| cluster.start_node(index))).await;
    check().await;
    assert_eq!(old.expected_offset(1).send("second").await.unwrap().offset, 1);
}

fn request(conditions: v1::PublishConditions) -> v1::ConditionalProduceRequest {
    let request = v1::ProduceRequest {
        topic: TOPIC.into(),
        records: vec![record("x")],
        ..Default::default()
    };
    let (request, conditions) = (Some(request), Some(conditions));
    v1::ConditionalProduceRequest { request, conditions, topic_id: String::new() }
}

fn claim_request() -> v1::ClaimFenceRequest {
    v1::ClaimFenceRequest { topic: TOPIC.into(), name: "writer".into(), ..Default::default() }
}

/// Repeats a call that is safe to repeat until no failover disturbs it.
async fn settled<T>(
    call: impl AsyncFn() -> Result<tonic::Response<T>, Status>,
) -> Result<T, Status> {
    soon("a final response", async {
        loop {
            match call().await {
                Err(status)
                    if is_failover(&reason(&status)) || reason(&status) == "OUTCOME_UNKNOWN" =>
                {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                outcome => return outcome.map(tonic::Response::into_inner),
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_serves_conditions() {
    let nodes = Nodes::start(stable_leaders).await;
    create_in_small_segments(&nodes, 3).await;

    for (index, offset) in (0..3).zip(0..) {
        let service = ConditionalProducerServiceClient::new(nodes.clients(index).channel());
        let produce = async |request: v1::ConditionalProduceRequest| {
            settled(async || service.clone().produce(request.clone()).await).await
        };
        let claim =
            settled(async || service.clone().claim_fence(claim_request()).await).await.unwrap();
        assert_eq!(claim.next_offset, offset);
        let fence = |epoch| Some(v1::FenceClaim { name: "writer".into(), epoch });
        let valid = v1::PublishConditions {
            fingerprint: 7,
            expected_offset: Some(offset),
            fence: fence(claim.epoch),
            idempotency_key: Some(format!("key {index}")),
        };
        let changed = |change: &dyn Fn(&mut v1::PublishConditions)| {
            let mut conditions = valid.clone();
            change(&mut conditions);
            request(conditions)
        };
        let status = produce(changed(&|it| it.expected_offset = Some(9))).await.unwrap_err();
        assert_eq!(error_metadata(&status, "next_offset"), Some(offset.to_string()), "{status}");
        let status = produce(changed(&|it| it.fence = fence(claim.epoch - 1))).await.unwrap_err();
        assert_eq!(error_metadata(&status, "newest"), Some(claim.epoch.to_string()), "{status}");
        let mut weak = request(valid.clone());
        weak.request.as_mut().unwrap().acks = v1::Acks::Quorum.into();
        let other_topic =
            v1::ConditionalProduceRequest { topic_id: "other".into(), ..request(valid.clone()) };
        for (invalid, expected) in [
            (changed(&|it| it.fence = fence(u64::MAX)), "UNKNOWN_FENCE"),
            (changed(&|it| it.expected_offset = Some(-1)), "INVALID_ARGUMENT"),
            (changed(&|it| it.idempotency_key = Some(String::new())), "INVALID_ARGUMENT"),
            (weak, "INVALID_ARGUMENT"),
            (other_topic, "TOPIC_ID_MISMATCH"),
        ] {
            assert_eq!(reason(&produce(invalid).await.unwrap_err()), expected);
        }
        assert_eq!(produce(request(valid.clone())).await.unwrap().acks[0].base_offset, offset);
        assert!(produce(request(valid)).await.unwrap().acks[0].duplicate);
    }
}
