//! HTTP readers of a topic that gains partitions.

use super::*;

async fn site_with_one_partition() -> WebBroker {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn old_cursor_reads_added_partitions_from_their_start() {
    let site = site_with_one_partition().await;
    let whole = site.page_of(EVENTS).await["next"].as_str().unwrap().to_owned();
    let single = site.page_of(&format!("{EVENTS}?partition=0")).await;
    site.broker.clients().grow_topic("orders", 3).await;
    site.broker.clients().publish("orders", 2, &["new"]).await;

    let page = site.page_of(&format!("{EVENTS}?from={whole}")).await;
    assert_eq!(page["events"][0]["value"], "new");
    for next in [&page["next"], &single["next"]] {
        let page = site.page_of(&format!("{EVENTS}?from={}", next.as_str().unwrap())).await;
        assert_eq!(page["events"], json!([]));
    }
    assert_eq!(site.follow(EVENTS, &whole).await.event().await.1, "new");
    let console =
        site.send_request("GET", &format!("/topics/orders?view=oldest&next={whole}"), "", "").await;
    assert!(console.body.contains("/topics/orders/2/0"), "{console:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_readers_see_added_partitions() {
    let site = site_with_one_partition().await;
    let mut stream = site.follow(EVENTS, "").await;
    // Shorter than the interval at which an idle reader polls its partitions.
    let path = format!("{EVENTS}?from={}&wait=15s", stream.next().await.id);
    let (page, ()) = tokio::join!(site.page_of(&path), async {
        site.broker.clients().grow_topic("orders", 2).await;
        site.broker.clients().publish("orders", 1, &["new"]).await;
    });
    assert_eq!(page["events"][0]["value"], "new");
    assert_eq!(stream.event().await.1, "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn group_that_started_at_the_end_misses_nothing_in_added_partitions() {
    let site = site_with_one_partition().await;
    let clients = site.broker.clients();
    clients.publish("orders", 0, &["old"]).await;
    let path = format!("{EVENTS}?group=billing&from=end");
    let commit = json!({ "group": "billing", "next": site.page_of(&path).await["next"] });
    let stored =
        site.send_request("POST", "/v1/topics/orders/progress", "", &commit.to_string()).await;
    assert_eq!(stored.code, 204, "{stored:?}");
    site.broker.clients().grow_topic("orders", 2).await;
    clients.publish("orders", 1, &["new"]).await;
    let page = site.page_of(&path).await;
    assert_eq!(page["events"].as_array().unwrap().len(), 1, "{page}");
    assert_eq!(page["events"][0]["value"], "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_becomes_compact_when_its_topic_exceeds_256_partitions() {
    let site = site_with_one_partition().await;
    let next = site.page_of(EVENTS).await["next"].as_str().unwrap().to_owned();
    site.broker.clients().grow_topic("orders", 257).await;
    site.broker.clients().publish("orders", 256, &["new"]).await;
    assert_eq!(site.page_of(&format!("{EVENTS}?from={next}")).await["events"][0]["value"], "new");

    let page = site.page_of(EVENTS).await;
    assert_eq!(page["events"][0]["value"], "new");
    let compact = page["next"].as_str().unwrap();
    assert!(compact.len() < 257, "{compact}");
    site.broker.clients().publish("orders", 7, &["later"]).await;
    assert_eq!(site.follow(EVENTS, compact).await.event().await.1, "later");
}
