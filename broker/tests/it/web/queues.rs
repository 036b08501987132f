//! Queues in the HTTP API: definitions, receiving, and settling by receipt.

use serde_json::{Value, json};

use super::WebBroker;
use crate::harness::until;

const QUEUES: &str = "/v1/queues";
const CHARGES: &str = "/v1/queues/charges";
const ACKNOWLEDGE: &str = "/v1/queues/charges/acknowledge";

async fn start_site() -> WebBroker {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    let settings = json!({ "lock": "1h", "max_deliveries": 3, "on_failure": "keep" });
    let new = json!({ "name": "charges", "topic": "orders", "settings": settings });
    let created = site.send_json("POST", QUEUES, &new).await;
    assert_eq!((created.code, created.header("location")), (201, Some(CHARGES)), "{created:?}");
    site
}

async fn receive(site: &WebBroker, query: &str) -> Vec<Value> {
    let response = site.send_request("POST", &format!("{CHARGES}/receive?{query}"), "", "").await;
    assert_eq!(response.code, 200, "{response:?}");
    response.json()["messages"].as_array().unwrap().clone()
}

/// Returns each outcome as its action, followed by its reason if it failed.
async fn settle(site: &WebBroker, body: &Value) -> Vec<String> {
    let response = site.send_json("POST", ACKNOWLEDGE, body).await;
    assert_eq!(response.code, 200, "{response:?}");
    let describe = |outcome: &Value| {
        assert_eq!(outcome["ok"], outcome["reason"].is_null(), "{outcome}");
        let parts = ["action", "reason"].map(|field| outcome[field].as_str().unwrap_or_default());
        parts.join(" ").trim().to_owned()
    };
    response.json()["outcomes"].as_array().unwrap().iter().map(describe).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_receipt_gets_its_own_outcome() {
    let site = start_site().await;
    assert!(receive(&site, "").await.is_empty());
    site.broker.clients().publish("orders", 0, &[r#"{"n":1}"#, "b", "c", "d"]).await;
    let first = receive(&site, "wait=60s&format=json&worker=w1").await;
    assert_eq!((first.len(), &first[0]["value"]), (1, &json!({ "n": 1 })));
    assert_eq!((&first[0]["offset"], &first[0]["delivery_count"]), (&json!(0), &json!(1)));
    let rest = receive(&site, "wait=60s&max=10&worker=w2").await;
    let [a, b, c, d] = [&first[0], &rest[0], &rest[1], &rest[2]].map(|it| &it["receipt"]);
    let body = json!({
        "acknowledge": [a, "nonsense", a, "9-0-0-0"],
        "retry": [{ "receipt": b, "delay": "1h", "reason": "later" }],
        "reject": [c],
        "extend": [d],
    });
    let expected = [
        "acknowledge",
        "acknowledge INVALID_ARGUMENT",
        "acknowledge",
        "acknowledge UNKNOWN_PARTITION",
        "retry",
        "reject",
        "extend",
    ];
    assert_eq!(settle(&site, &body).await, expected);
    let again = json!({ "acknowledge": [a], "extend": [b] });
    assert_eq!(settle(&site, &again).await, ["acknowledge", "extend STALE_RECEIPT"]);

    let described = site.page_of(CHARGES).await;
    for state in ["acknowledged", "delayed", "stuck", "in_flight"] {
        assert_eq!(described["partitions"][0][state], 1, "{state}: {described}");
    }
    assert_eq!(described["workers"], json!([{ "name": "w2", "in_flight": 1 }]));
    let schemas = &site.page_of("/v1/openapi.json").await["components"]["schemas"];
    for (schema, found) in [
        ("QueueDefinition", &described),
        ("QueuePartition", &described["partitions"][0]),
        ("Message", &rest[0]),
        ("Event", &rest[0]),
    ] {
        for name in schemas[schema]["required"].as_array().unwrap() {
            assert!(found.get(name.as_str().unwrap()).is_some(), "{schema} has no {name}: {found}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_delay_or_reason_fails_only_its_own_receipt() {
    let site = start_site().await;
    site.broker.clients().publish("orders", 0, &["a", "b", "c", "d", "e"]).await;
    let messages = receive(&site, "wait=60s&max=5").await;
    let [a, b, c, d, e] = std::array::from_fn(|index| &messages[index]["receipt"]);
    let body = json!({
        "acknowledge": [a, { "receipt": b, "reason": "done" }],
        "retry": [{ "receipt": c, "delay": "30" }, { "receipt": d, "delay": "13h" }],
        "extend": [{ "receipt": e, "delay": "1s" }],
    });
    let expected = [
        "acknowledge",
        "acknowledge INVALID_ARGUMENT",
        "retry INVALID_ARGUMENT",
        "retry INVALID_ARGUMENT",
        "extend INVALID_ARGUMENT",
    ];
    assert_eq!(settle(&site, &body).await, expected);
    let partition = &site.page_of(CHARGES).await["partitions"][0];
    assert_eq!([&partition["acknowledged"], &partition["in_flight"]], [1, 4], "{partition}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_request_gets_the_next_message() {
    let site = start_site().await;
    let clients = site.broker.clients();
    let (messages, _) =
        tokio::join!(receive(&site, "wait=60s"), clients.publish("orders", 0, &["late"]));
    assert_eq!(messages[0]["value"], "late");
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_are_problems_and_definitions_can_be_changed() {
    let site = start_site().await;
    let receipt = "0-0-0-0";
    for (path, body) in [
        ("receive?max=0", json!({})),
        ("receive?wait=61s", json!({})),
        ("acknowledge", json!({ "ack": [] })),
        ("acknowledge", json!({ "acknowledge": [7] })),
        ("acknowledge", json!({ "acknowledge": [receipt], "retry": [receipt] })),
    ] {
        let response = site.send_json("POST", &format!("{CHARGES}/{path}"), &body).await;
        assert_eq!(response.reason(), (400, "INVALID_ARGUMENT".into()), "{path} {body}");
    }
    let taken =
        site.send_json("POST", QUEUES, &json!({ "name": "charges", "topic": "orders" })).await;
    assert_eq!(taken.reason(), (409, "QUEUE_EXISTS".into()));
    let patch = json!({ "settings": { "lock": null, "paused": true } });
    assert_eq!(site.send_json("PATCH", CHARGES, &patch).await.code, 200);
    let settings = &site.page_of(QUEUES).await["queues"][0]["settings"];
    assert_eq!(
        ["lock", "paused", "max_deliveries"].map(|key| &settings[key]),
        ["30s", "true", "3"]
    );
    assert_eq!(site.send_request("DELETE", CHARGES, "", "").await.code, 204);
    let gone = site.send_json("POST", ACKNOWLEDGE, &json!({})).await;
    assert_eq!(gone.reason(), (404, "UNKNOWN_QUEUE".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_outcome_has_its_own_count() {
    let site = start_site().await;
    site.send_json("PATCH", CHARGES, &json!({ "settings": { "on_failure": null } })).await;
    site.broker.clients().publish("orders", 0, &["a", "b", "c", "d", "e", "f"]).await;
    let held = receive(&site, "wait=60s&max=4").await;
    let [a, b, c] = [0, 1, 2].map(|index| &held[index]["receipt"]);
    settle(&site, &json!({ "acknowledge": [a], "reject": [b, c] })).await;
    let totals = async || {
        let totals = site.page_of(CHARGES).await["totals"].take();
        ["acknowledged", "dead_lettered", "waiting_dead_letters", "purged", "finished"]
            .map(|key| totals[key].clone())
    };
    until("the letters", async || totals().await == [1, 2, 2, 0, 3]).await;

    let page = site.page_of(&format!("{CHARGES}/messages?max=1")).await;
    let first = &page["messages"][0];
    assert_eq!([&first["value"], &first["state"], &page["next"]], ["d", "in_flight", "0:4"]);
    let purge = async |query: &str, body: &str| {
        site.send_request("POST", &format!("{CHARGES}/purge?delete_records=true&{query}"), "", body)
            .await
    };
    for (query, body) in [("dry_run", ""), ("before=", ""), ("", r#"{"dry_run":true}"#)] {
        assert_eq!(purge(query, body).await.code, 400, "{query}{body}");
    }
    assert_eq!(purge("dry_run=true", "").await.json(), json!({ "count": 2, "before": "0:6" }));
    assert_eq!(purge("", "").await.json()["count"], 2);

    for (filter, reopened) in [("value=z", 0), ("value=c", 1)] {
        let redrive = json!({ "action": "redrive", "filter": filter });
        let outcome = site.send_json("POST", &format!("{CHARGES}/dead-letters"), &redrive).await;
        assert_eq!(outcome.json()["reopened"], reopened);
    }
    let again = receive(&site, "wait=60s").await.remove(0);
    assert_eq!(again["value"], "c");
    settle(&site, &json!({ "acknowledge": [again["receipt"]] })).await;
    assert_eq!(totals().await, [2, 2, 1, 2, 5]);
    site.send_request("DELETE", "/v1/topics/charges.dead-letter", "", "").await;
    until("the letter's expiry", async || totals().await == [2, 2, 0, 2, 5]).await;
    let retried =
        site.send_json("POST", &format!("{CHARGES}/retry"), &json!({ "offsets": [4] })).await;
    assert_eq!(retried.json()["count"], 1);
}
