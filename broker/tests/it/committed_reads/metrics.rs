//! The count behind the dead-letter alert.

use highwater_client::{Client, NewTopic, Record};

use crate::harness::*;

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_count_excludes_markers_and_aborted_records() {
    const TOPIC: &str = "billing.dead-letter";
    let TestBroker { broker, .. } = &TestBroker::start().await;
    let client = Client::connect(&broker.client_addr().to_string()).await.unwrap();
    let admin = client.admin();
    admin.create_topic(NewTopic::new(TOPIC)).await.unwrap();
    for commits in [true, false, true, true] {
        let transaction = client.transaction("billing").begin().await.unwrap();
        transaction.send(TOPIC, Record::new("letter")).await.unwrap().await.unwrap();
        if commits {
            transaction.commit().await.unwrap();
        } else {
            transaction.abort().await.unwrap();
        }
    }
    until("the last marker", async || {
        admin.get_topic(TOPIC).await.is_ok_and(|it| it.partitions[0].high_watermark == 8)
    })
    .await;
    let line = format!("highwater_partition_dead_letters{{topic=\"{TOPIC}\",partition=\"0\"}} 3\n");
    until(&line, async || http_get(broker.http_addr(), "/metrics").await.1.contains(&line)).await;
}
