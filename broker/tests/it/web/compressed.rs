//! Reading highly compressed batches as structured records, which the broker must decompress.

use highwater_proto::batch::{BatchBuilder, Compression};

use super::*;

const RESERVED: &str = "highwater_fetch_reserved_bytes";
const DECOMPRESSED: &str = "highwater_fetch_decompressed_bytes_total";

impl WebBroker {
    /// Publishes one compressed batch. Record `n` has the timestamp `n`.
    async fn publish_compressed(&self, topic: &str, partition: u32, records: i64, value: &[u8]) {
        let mut builder = BatchBuilder::new(Compression::Zstd);
        for timestamp_ms in 0..records {
            builder.push(timestamp_ms, None, Some(value), &[]).unwrap();
        }
        let (topic, batch) = (topic.to_owned(), builder.build().unwrap());
        let request =
            v1::ProduceRequest { topic, partition: Some(partition), batch, ..Default::default() };
        self.broker.clients().producer().produce(request).await.unwrap();
    }

    async fn metric(&self, name: &str) -> usize {
        let (_, page) = http_get(self.broker.broker.http_addr(), "/metrics").await;
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap().parse().unwrap()
    }
}

fn subscription_to(topic: &str) -> v1::SubscribeInit {
    v1::SubscribeInit {
        partitions: vec![v1::SubscribePartition { topic: topic.into(), ..Default::default() }],
        credit: Some(v1::Credit { bytes: u64::MAX, records: u64::MAX }),
        format: v1::FetchFormat::Records.into(),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_batch_is_decompressed_once_for_all_kinds_of_readers() {
    const RECORDS: i64 = 3_500;
    let site = WebBroker::start().await;
    let clients = site.broker.clients();
    clients.create_topic("orders", 2).await;
    for partition in 0..2 {
        site.publish_compressed("orders", partition, RECORDS, &[b'x'; 1_000]).await;
    }
    let expect_next = |next: &mut [i64; 2], event: &Value| {
        let next = &mut next[usize::try_from(event["partition"].as_u64().unwrap()).unwrap()];
        assert_eq!(event["offset"], *next);
        assert_eq!(event["value"].as_str().unwrap().len(), 1_000);
        *next += 1;
    };

    let mut stream = site.follow(&format!("{EVENTS}?from=start"), "").await;
    let mut next = [0; 2];
    while next != [RECORDS; 2] {
        let data = stream.next().await.data;
        if !data.is_empty() {
            expect_next(&mut next, &serde_json::from_str(&data).unwrap());
        }
    }
    let once = site.metric(DECOMPRESSED).await;
    assert!((7_000_000..7_200_000).contains(&once), "{once}");

    let (mut from, mut next) = ("start".to_owned(), [0; 2]);
    while next != [RECORDS; 2] {
        let page = site.page_of(&format!("{EVENTS}?from={from}&max=1000")).await;
        assert_ne!(page["events"], json!([]));
        page["events"].as_array().unwrap().iter().for_each(|event| expect_next(&mut next, event));
        from = page["next"].as_str().unwrap().to_owned();
    }

    let mut subscription = clients.subscribe(subscription_to("orders")).await;
    subscription.assigned().await;
    let mut offsets = Vec::new();
    while offsets.last() != Some(&(RECORDS - 1)) {
        offsets.extend(subscription.batch().await.records.iter().map(|record| record.offset));
    }
    assert!(offsets.into_iter().eq(0..RECORDS));

    let by_time = clients.fetch("orders", 1, v1::position::At::TimestampMs(3_210)).await.unwrap();
    assert_eq!(by_time.records[0].offset, 3_210);
    let console = site.send_request("GET", "/topics/orders?search=xx", "", "").await;
    assert!(console.body.contains("/topics/orders/1/3499"), "{}", console.code);

    assert_eq!(site.metric(DECOMPRESSED).await, once);
    until("all memory being returned", || async { site.metric(RESERVED).await == 0 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_readers_of_large_records_stay_within_their_topics_share() {
    /// A quarter of the budget for decoded records.
    const SHARE_BYTES: usize = 64 << 20;
    let site = WebBroker::start().await;
    let clients = site.broker.clients();
    let large = vec![b'x'; 1_000_000];
    for topic in ["stalled", "orders"] {
        clients.create_topic(topic, 2).await;
        site.publish_compressed(topic, 1, 100, b"small").await;
    }
    for _ in 0..4 {
        site.publish_compressed("stalled", 0, 4, &large).await;
    }
    site.publish_compressed("orders", 0, 2, &large).await;

    let mut stalled = Vec::new();
    for _ in 0..40 {
        // Use a separate connection. The first messages fill its flow-control window.
        let clients = site.broker.clients();
        stalled.push((clients.subscribe(subscription_to("stalled")).await, clients));
    }
    let is_exhausted = || async { site.metric(RESERVED).await > SHARE_BYTES - (2 << 20) };
    until("the topic's share being exhausted", is_exhausted).await;

    let small = site.page_of("/v1/topics/stalled/events?partition=1").await;
    assert_eq!(small["events"].as_array().unwrap().len(), 100);
    let other = site.page_of(&format!("{EVENTS}?partition=0")).await;
    assert_eq!(other["events"][1]["value"].as_str().unwrap().len(), large.len());
    site.publish_compressed("stalled", 1, 3, &large).await;
    until("only the share being held", || async { site.metric(RESERVED).await <= SHARE_BYTES })
        .await;

    drop(stalled);
    let mut stream = site.follow("/v1/topics/stalled/events?partition=0&from=15", "").await;
    assert_eq!(stream.event().await.1.len(), large.len());
    until("all memory being returned", || async { site.metric(RESERVED).await == 0 }).await;
}
