//! Managing a mirror through the console and the HTTP API.

use serde_json::json;

use super::{WebBroker, text};
use crate::harness::*;

/// Starts a source with the topics `shop.bills` and `shop.orders`, and a broker that knows it as
/// `old`.
async fn start() -> (TestBroker, WebBroker) {
    let source =
        TestBroker::start_with(|config| config.kafka.listen = Some("127.0.0.1:0".into())).await;
    for topic in ["shop.bills", "shop.orders"] {
        source.clients().create_topic(topic, 1).await;
        source.clients().publish(topic, 0, &["a"]).await;
    }
    let servers = vec![source.broker.kafka_addr().unwrap().to_string()];
    let site = WebBroker::start_with(|config| {
        config.mirrors.sync_interval_ms = 100;
        config.mirrors.sources.entry("old".to_owned()).or_default().servers = servers;
    });
    (source, site.await)
}

async fn wait_for(site: &WebBroker, path: &str, part: &str) {
    until(format!("'{part}' on {path}"), || async { text(&site.page(path).await).contains(part) })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn console_offers_no_writes_until_a_topic_is_switched_over() {
    let (_source, site) = start().await;
    let rejected = site.send_request("POST", "/mirrors", "", "name=old&topics=%3Cb%3E").await;
    assert!(rejected.code == 400 && !rejected.body.contains("<b>"), "{rejected:?}");
    let path = site.submit("/mirrors", "name=old&topics=shop.orders").await;
    site.submit("/mirrors/old/alter", "confirmed=true&topics=shop.orders+shop.bills").await;
    wait_for(&site, &path, "Topics 2 Copied 100% Lag 0").await;
    assert!(text(&site.page("/topics").await).contains("shop.orders read-only"));
    let offered = async |topic: &str| {
        let partitions = site.page(&format!("/topics/{topic}/partitions")).await;
        let pages = partitions + &site.page(&format!("/topics/{topic}/settings")).await;
        ["/publish", "Add partitions", "/trim", "Save settings"].map(|it| pages.contains(it))
    };

    assert_eq!(site.submit("/mirrors/old/failover", "").await, "/mirrors/old/failover");
    site.submit("/mirrors/old/promote", "confirmed=true&topics=shop.bills").await;
    assert_eq!(
        (offered("shop.bills").await, offered("shop.orders").await),
        ([true; 4], [false; 4])
    );

    site.submit("/mirrors/old/failover", "confirmed=true&topics=").await;
    assert!(site.page(&path).await.contains("Copying has stopped"));
    wait_for(&site, &path, "shop.orders' was failed over").await;
    let list = site.submit("/mirrors/old/delete", "confirmed=true").await;
    assert!(site.page(&list).await.contains("No mirrors"));
}

#[tokio::test(flavor = "multi_thread")]
async fn http_api_manages_a_mirror() {
    const MIRROR: &str = "/v1/mirrors/old";
    let (_source, site) = start().await;
    let spec = json!({"name": "old", "patterns": ["shop.orders"]});
    let created = site.send_json("POST", "/v1/mirrors", &spec).await;
    assert_eq!((created.code, created.header("location")), (201, Some(MIRROR)), "{created:?}");
    let changed = site.send_json("PATCH", MIRROR, &json!({"patterns": ["shop.*"]})).await;
    assert_eq!(changed.json()["patterns"], json!(["shop.*"]));
    wait_for(&site, "/mirrors/old", "Topics 2 Copied 100%").await;
    assert_eq!(site.page_of("/v1/topics/shop.orders").await["mirror"], "old");
    for (method, path, body, code, reason) in [
        ("POST", "/v1/topics/shop.orders/events", json!(1), 409, "READ_ONLY_TOPIC"),
        ("DELETE", MIRROR, json!({}), 409, "MIRROR_ACTIVE"),
        ("POST", "/v1/mirrors/old/failover", json!({"patterns": []}), 400, "INVALID_ARGUMENT"),
        ("POST", "/v1/mirrors/other/failover", json!({}), 404, "UNKNOWN_MIRROR"),
    ] {
        assert_eq!(site.send_json(method, path, &body).await.reason(), (code, reason.to_owned()));
    }

    until("a verification that allows the promotion", || async {
        let verified = site.page_of("/v1/mirrors/old/verification?patterns=shop.orders").await;
        verified["can_promote"] == true && verified["result"] == "complete"
    })
    .await;
    let promoted =
        site.send_json("POST", "/v1/mirrors/old/promote?timeout=30s", &json!({})).await.json();
    assert_eq!(promoted["state"], "stopped", "{promoted}");
    assert_eq!(promoted["topics"][0]["partitions"][0]["end_offset"], 1);
    assert_eq!(promoted["verification"]["can_promote"], true, "{promoted}");
    assert_eq!(site.send_request("DELETE", MIRROR, "", "").await.code, 204);
}
