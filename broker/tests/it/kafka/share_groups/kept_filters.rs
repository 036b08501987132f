//! Messages that a change of the filter has kept (ADR 99).

use highwater_client::Client;
use highwater_client::queue::WaitingMessages;
use highwater_proto::batch::{BatchBuilder, Compression};
use highwater_proto::v1::position::At;

use super::*;
use crate::kafka::transactions::configure;
use crate::kafka::transactions::producer::{
    ABORT, COMMIT, Producer, Protocol, produce_request, produced,
};
use crate::queues::client::map;

async fn publish(clients: &Clients, keys: &[&'static str]) {
    let records = keys.iter().map(|key| v1::Record { key: Some((*key).into()), ..record("job") });
    let request = v1::ProduceRequest {
        topic: TOPIC.into(),
        records: records.collect(),
        ..Default::default()
    };
    clients.producer().produce(request).await.unwrap();
}

/// Opens a transaction with one record. It has a key, which compaction needs.
async fn begin(client: &KafkaClient, key: &str) -> Producer {
    let producer = Producer::init(client, key, Protocol::Tv2).await;
    let mut batch = BatchBuilder::new(Compression::None);
    batch.set_producer(producer.id.0, producer.epoch, 0);
    batch.set_transactional(true);
    batch.push(1_000, Some(key.as_bytes()), Some(b"job"), &[]).unwrap();
    let request = produce_request(0, batch.build().unwrap())
        .with_transactional_id(Some(TransactionalId(text(key))));
    assert_eq!(produced(&client.call(Protocol::Tv2.produce_version(), &request).await).0, OK);
    producer
}

#[tokio::test(flavor = "multi_thread")]
async fn share_consumer_gets_kept_jobs_after_a_transaction_and_a_compaction() {
    let broker = TestBroker::start_with(|config| {
        configure(config);
        config.topics.retention_check_ms = 50;
    })
    .await;
    let clients = broker.clients();
    let client = KafkaClient::new(vec![broker.broker.kafka_addr().unwrap()]);
    let admin = Client::connect(&broker.broker.client_addr().to_string()).await.unwrap().admin();
    clients.create_topic(TOPIC, 1).await;
    assert_eq!(client.configure_group(&PATIENT).await, OK);
    create_native_queue(&clients, &[("retention", "topic"), ("lock", "2h")]).await;

    publish(&clients, &["superseded", "kept"]).await;
    let (mut aborted, mut committed) = (begin(&client, "a").await, begin(&client, "c").await);
    publish(&clients, &["superseded"]).await;
    // Both transactions are open during the change. Their markers get offsets 5 and 6.
    let filter = map(&[("filter", "key=new")]);
    admin.update_queue_with(GROUP, filter, [], WaitingMessages::Keep).await.unwrap();
    aborted.end(ABORT).await;
    committed.end(COMMIT).await;
    publish(&clients, &["unmatched", "new"]).await;

    let compact =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    admin.update_topic(TOPIC, map(&compact), []).await.unwrap();
    until("the compaction", || async {
        let page = clients.fetch(TOPIC, 0, At::Offset(0)).await;
        page.is_ok_and(|page| page.records.first().is_some_and(|first| first.offset == 1))
    })
    .await;
    let fixture = Fixture { topic_id: topic_id(&clients).await, broker, client };
    let mut taken = fixture.join("a").await.take(4).await;
    taken.sort_unstable();
    assert_eq!(taken, [(1, 1), (3, 1), (4, 1), (8, 1)]);
}
