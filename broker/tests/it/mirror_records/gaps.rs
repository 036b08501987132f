//! How readers get past the offsets of a copy that have no records.

use highwater_proto::batch::BatchView;
use highwater_proto::v1::queue_service_client::QueueServiceClient;

use super::*;
use crate::kafka::KafkaConnection;
use crate::kafka::fetching::{at, base_offsets};

/// Returns a standby with `a`, `b` and `c`, and then no records up to offset 1,000.
async fn ending_in_gaps() -> (ScriptedKafka, Standby) {
    let (kafka, standby) = mirrored().await;
    kafka.with(|log| [1, 996].map(|offsets| log.publish_gap(offsets)));
    standby.wait_for(None, |it| it.copied_offsets == 1_000).await;
    (kafka, standby)
}

#[tokio::test]
async fn kafka_fetch_never_ends_in_an_empty_batch() {
    let (_kafka, standby) = ending_in_gaps().await;
    let mut connection = KafkaConnection::connect_to(&standby.broker).await;
    assert_eq!(
        base_offsets(&connection.fetch_with(1, 1 << 20, vec![at(0, 2)]).await[0]),
        [2, 3, 999]
    );
    for (from, last_offset) in [(3, 3), (4, 999), (999, 999)] {
        let found = connection.fetch_with(1, 1, vec![at(0, from)]).await.remove(0);
        let marker = BatchView::parse(found.records.unwrap()).unwrap();
        let offsets: Vec<i64> = marker.records().unwrap().map(|it| it.unwrap().offset).collect();
        assert!(marker.header().is_control() && !marker.header().is_idempotent());
        assert_eq!(offsets, [last_offset]);
    }
}

#[tokio::test]
async fn queue_of_a_stopped_copy_does_not_count_gaps_as_ready() {
    let (_kafka, standby) = ending_in_gaps().await;
    let request = v1::FailoverMirrorRequest { name: MIRROR.into(), patterns: Vec::new() };
    standby.mirrors().failover(request).await.unwrap();
    let mut queues = QueueServiceClient::new(standby.clients.channel());
    let (name, topic) = ("jobs".to_owned(), TOPIC.to_owned());
    queues
        .create(v1::QueueServiceCreateRequest { name, topic, ..Default::default() })
        .await
        .unwrap();
    until("three ready messages", || async {
        let request = v1::QueueServiceListRequest { with_counts: true, ..Default::default() };
        let listed = queues.clone().list(request).await;
        listed.is_ok_and(|it| it.get_ref().queues[0].counts.is_some_and(|it| it.ready == 3))
    })
    .await;
}

#[tokio::test]
async fn copy_that_ends_in_gaps_resumes_and_can_be_mirrored() {
    let (kafka, standby) = ending_in_gaps().await;
    let address = standby.broker.broker.kafka_addr().unwrap();
    let second = Standby::start([(MIRROR, source_at(address, |_| {}))]).await;
    second.create(MIRROR, TOPIC).await.unwrap();
    second.wait_for(None, |it| (it.copied_offsets, it.lag) == (1_000, Some(0))).await;
    kafka.with(|log| {
        log.restarts += 1;
        log.publish(&["d"]);
    });
    second.wait_for(None, |it| it.copied_offsets == 1_001).await;
    let records = second.clients.fetch(TOPIC, 0, start()).await.unwrap().records;
    assert_eq!(values(&records), ["a", "b", "c", "d"]);
    assert_eq!(records[3].offset, 1_000);
}
