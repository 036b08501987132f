//! Changing topics and quotas through the console's forms, checked through gRPC.

use std::collections::BTreeMap;

use super::*;
use crate::transaction_access::producer::Producer;

/// Encodes the hidden fields of a page's form, as a browser would submit them.
pub(super) fn hidden_fields(page: &str) -> String {
    let fields = page.split(r#"<input type="hidden" name=""#).skip(1).map(|input| {
        let mut quoted = input.split('"');
        (quoted.next().unwrap(), quoted.nth(1).unwrap().replace("&amp;", "&"))
    });
    form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}

impl WebBroker {
    async fn with_orders(partitions: u32) -> Self {
        let site = Self::start().await;
        site.broker.clients().create_topic("orders", partitions).await;
        site
    }

    async fn orders(&self) -> v1::Topic {
        let request = v1::TopicServiceGetRequest { name: "orders".into() };
        self.broker.clients().topics().get(request).await.unwrap().into_inner().topic.unwrap()
    }

    /// Submits a form that must be answered with a question, and returns that page.
    pub(super) async fn question(&self, path: &str, form: &str) -> String {
        let response = self.send_request("POST", path, "", form).await;
        assert_eq!(response.code, 200, "{form}: {response:?}");
        response.body
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_form_changes_only_what_was_edited() {
    let site = WebBroker::with_orders(1).await;
    let (path, defaults) = ("/topics/orders/settings", site.orders().await.config);
    let changed = async || -> BTreeMap<String, String> {
        let mut config = site.orders().await.config;
        config.retain(|key, value| defaults[key] != *value);
        config
    };
    let opened = hidden_fields(&site.page(path).await);
    site.submit(path, "segment.bytes=0.5+GiB&max.compaction.lag.ms=unlimited").await;
    site.submit(path, &format!("{opened}&segment.bytes=&retention.ms=2+weeks")).await;
    let expected = [("retention.ms", "1209600000"), ("segment.bytes", "536870912")];
    assert_eq!(changed().await, expected.map(|(key, value)| (key.into(), value.into())).into());
    let page = site.page(path).await;
    assert!(page.contains(r#"value="14d""#) && page.contains(r#"value="512MiB""#), "{page}");
    site.submit(path, &format!("{}&segment.bytes=&retention.ms=14d", hidden_fields(&page))).await;
    assert_eq!(changed().await.into_keys().collect::<Vec<_>>(), ["retention.ms"]);

    let question = site.question(path, "cleanup.policy=compact").await;
    assert!(question.contains("all but the last record of each key"), "{question}");
    assert!(!changed().await.contains_key("cleanup.policy"));
    site.submit(path, &hidden_fields(&question)).await;
    assert_eq!(changed().await["cleanup.policy"], "compact");
}

#[tokio::test(flavor = "multi_thread")]
async fn mistake_is_shown_beside_its_field_and_the_input_is_kept() {
    let site = WebBroker::with_orders(2).await;
    let before = site.orders().await;
    for (path, others, field, typed) in [
        ("/topics", "", "name", "two words"),
        ("/topics", "", "name", "orders"),
        ("/topics", "name=new", "partitions", "many"),
        ("/topics", "name=new", "replication_factor", "3"),
        ("/topics", "name=new", "retention", "30"),
        ("/topics/orders/settings", "segment.ms=1h", "retention.ms", "30"),
        ("/topics/orders/settings", "", "segment.bytes", "1KiB"),
        ("/topics/orders/settings", "", "min.cleanable.dirty.ratio", "2"),
        ("/topics/orders/partitions", "confirmed=true&shown=:", "partitions", "1"),
        ("/topics/orders/replication", "", "replication_factor", "3"),
        ("/topics/orders/trim", "", "before", "soon"),
        ("/topics/orders/trim", "partition=0", "before", "7"),
        ("/topics/orders/trim", "before=end", "partition", "2"),
        ("/quotas", "user=ada", "publish_bytes_per_s", "10"),
        ("/quotas", "user=ada", "requests_per_s", "0"),
        ("/quotas", "client_id=etl", "connections", "5"),
        ("/users", "word=see&kind=topic", "user", "a b"),
    ] {
        let form = format!("{others}&{field}={}", typed.replace(' ', "+"));
        let response = site.send_request("POST", path, "", &form).await;
        assert!([400, 409].contains(&response.code), "{path} {form}: {response:?}");
        let marked: Vec<_> =
            response.body.split('<').filter(|tag| tag.contains("aria-invalid")).collect();
        let expected = format!(r#"name="{field}" value="{typed}""#);
        assert!(marked.len() == 1 && marked[0].contains(&expected), "{path} {form}: {response:?}");
        assert!(response.body.contains(&format!(r#"id="note-{field}"><strong"#)), "{response:?}");
    }
    assert_eq!(site.orders().await.config, before.config);
    assert_eq!(site.orders().await.partitions.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_added_after_a_warning() {
    let site = WebBroker::with_orders(1).await;
    let question = site.question("/topics/orders/partitions", "partitions=3").await;
    assert!(question.contains("cannot be removed") && site.orders().await.partitions.len() == 1);
    site.submit("/topics/orders/partitions", &hidden_fields(&question)).await;
    assert_eq!(site.orders().await.partitions.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn trim_to_a_time_passes_an_open_transaction() {
    let (site, path) = (WebBroker::with_orders(1).await, "/topics/orders/trim");
    Producer::new(&site.broker, "slow", None).open("orders").await;
    site.broker.clients().publish("orders", 0, &["later"]).await;
    site.submit(path, &hidden_fields(&site.question(path, "before=2100-01-01").await)).await;
    let partition = site.orders().await.partitions.remove(0);
    assert_eq!(partition.log_start_offset, partition.high_watermark);
}

#[tokio::test(flavor = "multi_thread")]
async fn trim_deletes_exactly_the_events_that_it_showed() {
    let site = WebBroker::with_orders(2).await;
    let (clients, path) = (site.broker.clients(), "/topics/orders/trim");
    let starts = async || -> Vec<i64> {
        site.orders().await.partitions.iter().map(|it| it.log_start_offset).collect()
    };
    let client = site.rust_client().await;
    for hour in [10, 11, 12] {
        let timestamp_ms = 4_102_444_800_000 + hour * 3_600_000;
        publish(
            &client,
            "orders",
            Record::new("x").with_partition(0).with_timestamp_ms(timestamp_ms),
        )
        .await;
    }
    let question = site.question(path, "before=2100-01-01+12:30&zone=120").await;
    assert!(text(&question).contains("This deletes 1 event"), "{question}");
    site.submit(path, &hidden_fields(&question)).await;
    assert_eq!(starts().await, [1, 0]);

    clients.publish("orders", 1, &["a"]).await;
    let offset = v1::CommittedOffset { topic: "orders".into(), offset: 2, ..Default::default() };
    let commit = v1::CommitOffsetsRequest { group: "billing".into(), offsets: vec![offset] };
    until("the commit", || async { clients.groups().commit_offsets(commit.clone()).await.is_ok() })
        .await;
    until("the group being named", || async {
        text(&site.question(path, "before=end").await).contains("billing has not consumed")
    })
    .await;
    let question = site.question(path, "before=end").await;
    assert!(text(&question).contains("This deletes 3 events"), "{question}");
    assert_eq!(starts().await, [1, 0]);
    clients.publish("orders", 1, &["published while the user decides"]).await;
    site.submit(path, &hidden_fields(&question)).await;
    assert_eq!(starts().await, [3, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_needs_a_confirmation_for_this_very_topic() {
    let site = WebBroker::with_orders(1).await;
    let (clients, path) = (site.broker.clients(), "/topics/orders/delete");
    let while_empty = hidden_fields(&site.page(path).await);
    clients.publish("orders", 0, &["a", "b"]).await;
    assert_eq!(site.submit(path, "").await, path);
    assert_eq!(site.submit(path, &while_empty).await, path, "it asks again");
    let settings = "/topics/orders/settings";
    let shorter = hidden_fields(&site.question(settings, "retention.ms=30s").await);
    let question = site.page(path).await;
    assert!(text(&question).contains("all its events: 2"), "{question}");
    assert_eq!(site.submit(path, &hidden_fields(&question)).await, "/topics");
    let successor = clients.create_topic("orders", 1).await;
    assert_eq!(site.send_request("POST", path, "", &hidden_fields(&question)).await.code, 409);
    assert_eq!(site.send_request("POST", settings, "", &shorter).await.code, 409);
    let orders = site.orders().await;
    assert_eq!((orders.id, orders.config), (successor.id, successor.config));
}

#[tokio::test(flavor = "multi_thread")]
async fn reset_skips_only_the_events_that_it_showed() {
    let site = WebBroker::with_orders(2).await;
    let (clients, path) = (site.broker.clients(), "/groups/billing/reset");
    clients.publish("orders", 0, &["a", "b"]).await;
    until("the group", || async {
        site.send_request("POST", path, "", "topic=orders&to=start").await.code == 303
    })
    .await;
    let question = site.page(&format!("{path}?topic=orders&to=end")).await;
    clients.publish("orders", 1, &["published while the user decides"]).await;
    site.submit(path, &hidden_fields(&question)).await;
    let committed = site.rust_client().await.admin().group_offsets("billing").await.unwrap();
    assert_eq!(committed.iter().map(|it| it.offset).collect::<Vec<_>>(), [2, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn quotas_are_set_edited_and_removed() {
    let site = WebBroker::start().await;
    let admin = site.rust_client().await.admin();
    site.submit("/quotas", "user=etl&publish_bytes_per_s=1.5+MiB%2Fs&requests_per_s=20").await;
    let quota = admin.quotas().await.unwrap().remove(0);
    assert_eq!((quota.publish_bytes_per_s, quota.requests_per_s), (Some(3 << 19), Some(20)));
    assert!(text(&site.page("/quotas").await).contains("etl any 1536KiB 20"));
    let edit = site.page("/quotas/edit?user=etl&client_id=").await;
    assert!(edit.contains(r#"value="1536KiB""#));
    // Neither a new quota of this user nor a stale form removes a limit that it did not show.
    let submit = async |page: &str, limits: [&str; 3]| {
        let ([publish, requests, connections], hidden) = (limits, hidden_fields(page));
        let limits = format!(
            "publish_bytes_per_s={publish}&requests_per_s={requests}&connections={connections}"
        );
        site.submit(
            "/quotas",
            &format!("{hidden}&user=etl&client_id=&consume_bytes_per_s=&{limits}"),
        )
        .await;
        let quota = admin.quotas().await.unwrap().pop()?;
        Some([quota.publish_bytes_per_s, quota.requests_per_s, quota.connections])
    };
    let new = site.page("/quotas/edit").await;
    assert_eq!(submit(&new, ["", "", "5"]).await, Some([Some(3 << 19), Some(20), Some(5)]));
    assert_eq!(submit(&edit, ["", "20", ""]).await, Some([None, Some(20), Some(5)]));
    assert_eq!(submit(&site.page("/quotas/edit?user=etl").await, [""; 3]).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn links_and_redirects_get_the_prefix_of_a_proxy() {
    let site = WebBroker::with_orders(1).await;
    site.broker.clients().publish("orders", 0, &["a"]).await;
    let prefix = "x-forwarded-prefix: /hw\r\n";
    let tabs = ["", "/0/0", "/groups", "/partitions", "/settings", "/delete"]
        .map(|it| format!("/topics/orders{it}"));
    for path in PAGES
        .into_iter()
        .chain(["/quotas", "/users", "/nothing"])
        .chain(tabs.iter().map(String::as_str))
    {
        let page = site.send_request("GET", path, prefix, "").await.body;
        let urls: Vec<_> = page.split(r#"="/"#).skip(1).collect();
        assert!(
            !urls.is_empty() && urls.iter().all(|url| url.starts_with("hw/")),
            "{path}: {page}"
        );
    }
    let created = site.send_request("POST", "/topics", prefix, "name=payments").await;
    assert_eq!(created.header("location"), Some("/hw/topics/payments"));
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_to_a_topic_name_its_queues_and_schedules() {
    let site = WebBroker::start_with(|config| config.schedules.partitions = 1).await;
    let clients = site.broker.clients();
    clients.create_topic("orders", 1).await;
    let queue = crate::queues::client::Queue::new(&clients);
    queue.create(&[("order", "key")]).await.unwrap();
    clients.publish("orders", 0, &["a", "b", "c"]).await;
    queue.settle(v1::SettleAction::Acknowledge, &queue.take(1).await).await;
    site.send_request("POST", "/v1/topics/orders/events?delay=1h", "", "later").await;
    let grow = serde_json::json!({ "partitions": 2 });
    for (page, warning) in [
        (site.question("/topics/orders/trim", "before=2").await, "loses 1 unfinished event."),
        (site.page("/topics/orders/delete").await, "loses 2 unfinished events"),
        (site.page("/topics/orders/delete").await, "1 pending schedule will fail"),
        (site.question("/topics/orders/partitions", "partitions=2").await, "out of order"),
        (site.send_json("PATCH", "/v1/topics/orders", &grow).await.body, "out of order"),
    ] {
        assert!(page.contains(warning), "{warning} is not in {page}");
    }
}
