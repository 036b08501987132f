//! The local and the remote part of a tiered topic.

use highwater_remote::{Fault, MemoryStore};
use serde_json::json;

use super::{WebBroker, text};
use crate::harness::*;
use crate::tiered;

#[tokio::test(flavor = "multi_thread")]
async fn partitions_show_what_is_remote_and_whether_uploads_work() {
    let store = MemoryStore::new();
    let site = WebBroker::start_with(tiered::with_store(&store)).await;
    let topic = json!({"name": "orders", "partitions": 1, "config": tiered::remote_only()});
    assert_eq!(site.send_json("POST", "/v1/topics", &topic).await.code, 201);
    let page = async || text(&site.page("/topics/orders/partitions").await);
    until("the uploader", || async { page().await.contains("Remote size 0 B") }).await;

    site.broker.clients().publish("orders", 0, &["a", "b"]).await;
    until("the upload", || async { page().await.contains("Partition 0 ok 2 2") }).await;
    assert!(!page().await.contains("Remote size 0 B"));

    store.set_fault(Some(Fault::Unavailable));
    site.broker.clients().publish("orders", 0, &["c"]).await;
    let is_failing = |page: String| page.contains("0 retrying") || page.contains("0 stalled");
    until("the failure", || async { is_failing(page().await) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn background_scrub_reports_a_lost_object_everywhere() {
    let store = MemoryStore::new();
    let site = WebBroker::start_with(tiered::with_store(&store)).await;
    let topic = json!({"name": "orders", "partitions": 1, "config": tiered::remote_only()});
    assert_eq!(site.send_json("POST", "/v1/topics", &topic).await.code, 201);
    site.broker.clients().publish("orders", 0, &["a", "b"]).await;
    let page = async |path: &str| text(&site.page(path).await);
    let partitions = async || page("/topics/orders/partitions").await;
    until("the upload", || async { partitions().await.contains("Partition 0 ok 2 2") }).await;

    store.keys().iter().filter(|key| key.ends_with(".events")).for_each(|key| store.remove(key));
    until("the headline", || async { page("/").await.contains("but events are at risk") }).await;
    assert!(partitions().await.contains("Partition 0: offsets 0 to 1 ("));
    let attention = site.page_of("/v1/attention").await;
    assert_eq!(attention["events_at_risk"], "the object store has lost events");
    assert_eq!(attention["findings"][0]["kind"], "objects_damaged");
    until("the metric", || async {
        let (_, metrics) = http_get(site.broker.broker.http_addr(), "/metrics").await;
        metrics.contains("highwater_remote_damaged_objects 1")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_form_turns_tiering_on_and_asks_before_deleting_remote_events() {
    let store = MemoryStore::new();
    let site = WebBroker::start_with(tiered::with_store(&store)).await;
    site.broker.clients().create_topic("orders", 1).await;
    site.broker.clients().publish("orders", 0, &["a", "b"]).await;
    let path = "/topics/orders/settings";
    assert!(site.page(path).await.contains(r#"name="remote.storage.enable""#));
    site.submit(path, "remote.storage.enable=true&local.retention.bytes=0B").await;
    let page = async || text(&site.page("/topics/orders/partitions").await);
    until("the upload", || async { page().await.contains("Partition 0 ok 2 2") }).await;
    let list = site.page("/topics").await;
    assert!(list.contains(" remote)") && !list.contains("(0 B remote)"), "{list}");

    let off = "remote.storage.enable=&remote.log.delete.on.disable=true";
    let question = site.send_request("POST", path, "", off).await;
    assert!(question.body.contains("Save and delete records"), "{question:?}");
}
