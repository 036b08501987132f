//! What needs attention and what a change would destroy, through gRPC, HTTP and the console.

use highwater_client::inspection::Change;
use highwater_client::queue::NewQueue;
use highwater_client::{NewTopic, reason};
use highwater_proto::v1::{self, SettleAction};
use serde_json::{Value, json};

use super::WebBroker;
use crate::access::SecuredBroker;
use crate::harness::*;
use crate::queues::client::Queue;
use crate::transaction_access::producer::Producer;

/// Returns each finding as `KIND NAME COUNT`.
fn summary(findings: &Value) -> Vec<String> {
    let line =
        |it: &Value| format!("{} {} {}", it["kind"], it["name"], it["count"]).replace('"', "");
    findings.as_array().unwrap().iter().map(line).collect()
}

async fn until_attention(site: &WebBroker, expected: &[&str]) {
    until(&format!("{expected:?}"), || async {
        summary(&site.page_of("/v1/attention").await["findings"]) == expected
    })
    .await;
}

async fn losses(site: &WebBroker, path: &str) -> Vec<String> {
    summary(&site.page_of(path).await["losses"])
}

/// Starts a broker whose topic `orders` has 4 + 2 events and a schedule. The queue `charges` has
/// rejected the first event, and the group `billing` has consumed three, all in partition 0.
async fn start() -> WebBroker {
    let site = WebBroker::start_with(|config| {
        (config.schedules.partitions, config.transactions.partitions) = (1, 1);
    })
    .await;
    let (clients, queue) = (site.broker.clients(), Queue::new(&site.broker.clients()));
    clients.create_topic("orders", 2).await;
    queue.create(&[]).await.unwrap();
    clients.publish("orders", 0, &["a", "b", "c", "d"]).await;
    queue.settle(SettleAction::Reject, &queue.take(1).await).await;
    queue.until_counts(|counts| counts.dead_lettered == 1).await;
    clients.publish("orders", 1, &["e", "f"]).await;
    let offset = v1::CommittedOffset { topic: "orders".into(), offset: 3, ..Default::default() };
    let commit = v1::CommitOffsetsRequest { group: "billing".into(), offsets: vec![offset] };
    until("the commit", || async { clients.groups().commit_offsets(commit.clone()).await.is_ok() })
        .await;
    site.send_request("POST", "/v1/topics/orders/events?delay=1h", "", "later").await;
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_counts_what_each_feature_loses() {
    const ORDERS: &str = "/v1/topics/orders/losses";
    let site = start().await;
    until("a complete preview", || async { site.page_of(ORDERS).await["complete"] == true }).await;
    let (jobs, events) = ("unfinished_messages charges 5", "unconsumed_events billing 3");
    let letters = "waiting_dead_letters charges 1";
    for (path, expected) in [
        (ORDERS, &[jobs, events, letters, "pending_schedules orders 1"][..]),
        ("/v1/topics/orders/losses?retention_ms=1s", &[events]),
        ("/v1/topics/orders/losses?retention_ms=1d", &[]),
        ("/v1/topics/orders/losses?before=0:3", &["unfinished_messages charges 2"]),
        ("/v1/topics/charges.dead-letter/losses", &[letters]),
        ("/v1/queues/charges/losses", &[jobs, letters]),
    ] {
        assert_eq!(losses(&site, path).await, expected, "{path}");
    }
    let trim = site.page_of("/v1/topics/orders/losses?before=0:3").await;
    assert!(trim["notes"].to_string().contains("can only be republished"), "{trim}");
    let group = site.page_of("/v1/groups/billing/losses").await;
    assert_eq!(group["losses"][0]["kind"], "committed_offsets");
    let admin = site.rust_client().await.admin();
    let native = admin.preview_loss(Change::DeleteTopic("orders".into())).await.unwrap();
    assert_eq!(native.events, Some(6));
    assert_eq!(json!(native), site.page_of(ORDERS).await);
    let lower = json!({ "config": { "retention.ms": "1s" } });
    let refused = site.send_json("PATCH", "/v1/topics/orders", &lower).await;
    assert!(refused.body.contains("has not consumed 3"), "{refused:?}");
    for query in ["before=2:0", "before=0:-1", "before=0:1,0:2", "before=", "retention_ms=soon"] {
        let response = site.send_request("GET", &format!("{ORDERS}?{query}"), "", "").await;
        assert_eq!(response.code, 400, "{query}");
    }

    // A transaction's event counts while it is open, and its marker never does.
    let mut producer = Producer::new(&site.broker, "fees", None).open("orders").await;
    assert!(losses(&site, ORDERS).await.contains(&"open_transactions orders null".to_owned()));
    assert_eq!(site.page_of(ORDERS).await["events"], 7);
    producer.commit(&[]).await.unwrap();
    until("the marker", || async { losses(&site, ORDERS).await.len() == 4 }).await;
    assert_eq!(losses(&site, ORDERS).await[0], "unfinished_messages charges 6");
    until("the same count for the queue", || async {
        losses(&site, "/v1/queues/charges/losses").await[0] == "unfinished_messages charges 6"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_do_not_wait_for_a_worker() {
    let site = WebBroker::start_with(|config| config.transactions.partitions = 1).await;
    site.broker.clients().create_topic("orders", 1).await;
    let queue = Queue::new(&site.broker.clients());
    queue.create(&[]).await.unwrap();
    let mut producer = Producer::new(&site.broker, "fees", None).open("orders").await;
    producer.commit(&[]).await.unwrap();
    queue.until_counts(|counts| counts.ready == 1).await;
    until_attention(&site, &["queue_without_workers charges 1"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn attention_follows_queues_schedules_and_schemas() {
    let site = start().await;
    let admin = site.rust_client().await.admin();
    admin.delete_group("billing").await.unwrap();
    for partition in 0..2 {
        admin.trim("orders", partition, highwater_client::Start::Latest).await.unwrap();
    }
    until_attention(&site, &["queue_dead_letters charges 1", "messages_expired charges 5"]).await;
    admin.delete_topic("orders").await.unwrap();
    until("an upper bound", || async {
        site.page_of("/v1/attention").await.to_string().contains("up to 1 waiting dead letter")
    })
    .await;
    admin.delete_topic("charges.dead-letter").await.unwrap();
    let strict = json!({ "name": "fares", "config": { "schema.validation": "id" } });
    site.send_json("POST", "/v1/topics", &strict).await;
    let expected = [
        "schema_missing fares null",
        "queue_without_topic charges null",
        "schedules_failed orders 1",
    ];
    until_attention(&site, &expected).await;
    assert_eq!(json!(admin.attention().await.unwrap()), site.page_of("/v1/attention").await);
    for path in ["/", "/attention"] {
        let page = site.send_request("GET", path, "", "").await.body;
        assert!(
            page.contains(r#"href="/queues/charges">charges</a> has lost its topic"#),
            "{page}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_include_only_what_the_caller_may_see() {
    let secured = SecuredBroker::start().await;
    let root = secured.local.admin();
    for topic in ["orders", "salaries"] {
        root.create_topic(NewTopic::new(topic)).await.unwrap();
    }
    for queue in ["mine", "secret"] {
        root.create_queue(NewQueue::new(queue, "orders")).await.unwrap();
    }
    secured.user("bob", &["see topic orders", "see queue mine"]).await;
    let bob = secured.with_key("bob").await.0.admin();
    for hidden in [
        Change::DeleteTopic("salaries".into()),
        Change::DeleteQueue("secret".into()),
        Change::DeleteGroup("billing".into()),
    ] {
        assert_eq!(bob.preview_loss(hidden).await.unwrap_err().reason(), reason::NOT_ALLOWED);
    }
    let preview = json!(bob.preview_loss(Change::DeleteTopic("orders".into())).await.unwrap());
    assert_eq!(preview["losses"][0]["name"], "mine");
    assert!(!preview.to_string().contains("secret"), "{preview}");
    assert_eq!(preview["notes"], json!(["groups and queues that you may not see are not listed"]));

    root.delete_topic("orders").await.unwrap();
    let seen = async || summary(&json!(bob.attention().await.unwrap().findings));
    until("the finding", || async { seen().await == ["queue_without_topic mine null"] }).await;
    root.withdraw("bob", &"see queue mine".parse().unwrap()).await.unwrap();
    assert!(seen().await.iter().all(|it| !it.contains("mine")));
}
