//! Changes of a queue's filter in the console, over HTTP and over gRPC.

use highwater_proto::deletion::WARNING_KEY;
use highwater_proto::v1;
use serde_json::json;

use super::text;
use crate::queues::client::*;
use crate::web::WebBroker;

/// Starts a broker whose queue has two waiting messages without a key.
async fn start() -> (WebBroker, Queue) {
    let site = WebBroker::start().await;
    let (clients, queue) = (site.broker.clients(), Queue::new(&site.broker.clients()));
    clients.create_topic(TOPIC, 1).await;
    clients.publish(TOPIC, 0, &["a", "b"]).await;
    queue.create(&[]).await.unwrap();
    (site, queue)
}

#[tokio::test(flavor = "multi_thread")]
async fn console_counts_unmatched_messages_and_offers_to_keep_them() {
    const SETTINGS: &str = "/queues/charges/settings";
    let (site, queue) = start().await;
    let id = queue.get().await.unwrap().queue.unwrap().id;
    let form = |filter: &str| format!("queue_id={id}&filter=key%3D{filter}");
    let question = text(&site.send_request("POST", SETTINGS, "", &form("x")).await.body);
    for part in ["does not match 2 waiting events", "Save and keep them", "Save and discard them"] {
        assert!(question.contains(part), "{part} is not in {question}");
    }
    assert_eq!(queue.get().await.unwrap().queue.unwrap().settings["filter"], "");
    site.submit(SETTINGS, &format!("{}&confirmed=keep&shown=:", form("x"))).await;
    queue.until_counts(|counts| counts.ready == 2).await;
    site.submit(SETTINGS, &format!("{}&confirmed=discard&shown=:", form("y"))).await;
    queue.until_counts(|counts| counts.ready == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_filter_discards_waiting_messages_only_with_consent() {
    const CHARGES: &str = "/v1/queues/charges";
    const WARNING: &str =
        "queue 'charges' passes over 2 waiting events that the new filter does not match";
    let (site, queue) = start().await;
    let patch = |filter: &str| json!({ "settings": { "filter": filter } });
    let bare = site.send_json("PATCH", &format!("{CHARGES}?keep_waiting"), &patch("key=x")).await;
    assert_eq!(bare.code, 400);
    let kept =
        site.send_json("PATCH", &format!("{CHARGES}?keep_waiting=true"), &patch("key=x")).await;
    assert_eq!((kept.code, kept.json().get("warnings")), (200, None));
    let unchanged = site.send_json("PATCH", CHARGES, &patch("key=x")).await;
    assert_eq!(unchanged.json().get("warnings"), None);
    let set = map(&[("filter", "key=z")]);
    let request =
        v1::QueueServiceUpdateRequest { name: "charges".into(), set, ..Default::default() };
    assert!(queue.grpc().update(request).await.unwrap().metadata().get(WARNING_KEY).is_none());
    let discard = format!("{CHARGES}?keep_waiting=false");
    let unconfirmed = site.send_json("PATCH", &discard, &patch("key=y")).await;
    assert_eq!(unconfirmed.reason(), (409, "WOULD_DELETE_RECORDS".into()));
    queue.until_counts(|counts| counts.ready == 2).await;

    let discarded =
        site.send_json("PATCH", &format!("{discard}&delete_records=true"), &patch("key=y")).await;
    assert_eq!(discarded.json()["warnings"], json!([WARNING]));
    queue.until_counts(|counts| counts.ready == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_asks_again_if_its_count_has_doubled() {
    const PURGE: &str = "/queues/charges/purge";
    let (site, queue) = start().await;
    let id = queue.get().await.unwrap().queue.unwrap().id;
    let form = |shown: u32| format!("queue_id={id}&offsets=0%3A2&shown=%3A{shown}");
    assert_eq!(site.submit(PURGE, &form(1)).await, PURGE);
    assert_eq!(site.submit(PURGE, &form(2)).await, "/queues/charges?done=purged");
}
