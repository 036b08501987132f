//! Managing topics and listing groups through the HTTP API.

use super::*;
use crate::access::SecuredBroker;

const TOPICS: &str = "/v1/topics";
const ORDERS: &str = "/v1/topics/orders";
/// Changes that need an administrator's permission and a listener that is not read-only.
const CHANGES: [(&str, &str, &str); 16] = [
    ("POST", "/v1/topics/orders/trim", r#"{"before": "end"}"#),
    ("POST", "/v1/groups/billing/reset", r#"{"topic": "orders", "to": "end"}"#),
    ("DELETE", "/v1/groups/billing", ""),
    ("POST", "/v1/transactions/billing/abort", ""),
    ("POST", "/v1/mirrors", r#"{"name": "old", "patterns": ["a"]}"#),
    ("PATCH", "/v1/mirrors/old", r#"{"patterns": ["a"]}"#),
    ("POST", "/v1/mirrors/old/promote", "{}"),
    ("POST", "/v1/mirrors/old/failover", "{}"),
    ("DELETE", "/v1/mirrors/old", ""),
    ("POST", "/v1/users", r#"{"name": "other"}"#),
    ("PATCH", "/v1/users/reader", r#"{"password": "long enough"}"#),
    ("DELETE", "/v1/users/reader", ""),
    ("POST", "/v1/users/reader/rights", r#"{"action": "grant", "right": "admin cluster"}"#),
    ("POST", "/v1/users/reader/keys", "{}"),
    ("DELETE", "/v1/users/reader/keys/1", ""),
    ("POST", "/v1/quotas", r#"{"user": "reader"}"#),
];

fn names(items: &Value, key: &str) -> Vec<String> {
    items.as_array().unwrap().iter().map(|it| it[key].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_is_created_changed_and_deleted() {
    let site = WebBroker::start().await;
    let topic = json!({"name": "orders", "partitions": 2, "config": {"retention.ms": "30d"}});
    let mistyped = json!({"name": "orders", "config": {"retention.days": null}});
    assert_eq!(site.send_json("POST", TOPICS, &mistyped).await.code, 400);
    let proxied = "x-forwarded-prefix: /highwater\r\n";
    let created = site.send_request("POST", TOPICS, proxied, &topic.to_string()).await;
    assert_eq!(
        (created.code, created.header("location")),
        (201, Some("/highwater/v1/topics/orders"))
    );
    assert_eq!(created.json()["config"]["retention.ms"], "2592000000");
    assert_eq!(site.send_json("POST", TOPICS, &topic).await.reason(), (409, "TOPIC_EXISTS".into()));

    let change = json!({"partitions": 3, "replication_factor": 1, "config": {"retention.ms": -1}});
    let changed = site.send_json("PATCH", ORDERS, &change).await.json();
    assert_eq!(changed["partitions"].as_array().unwrap().len(), 3);
    assert_eq!(changed["config"]["retention.ms"], "-1");
    for invalid in [
        json!({"partitions": 1}),
        json!({"partitions": 0}),
        json!({"partitions": 4, "replication_factor": 2}),
        json!({"partitions": 4, "config": {"retention.days": 1}}),
        json!({"config": {"retention.ms": []}}),
        json!({"name": "other"}),
        json!([4, null, {}]),
    ] {
        assert_eq!(site.send_json("PATCH", ORDERS, &invalid).await.code, 400, "{invalid}");
    }
    assert_eq!(site.page_of(ORDERS).await["partitions"].as_array().unwrap().len(), 3);
    let reset = json!({"config": {"retention.ms": null}});
    site.send_json("PATCH", &format!("{ORDERS}?delete_records=true"), &reset).await;
    assert_eq!(site.page_of(TOPICS).await["topics"][0]["config"], json!({}));

    assert_eq!(site.send_request("DELETE", ORDERS, "", "").await.code, 204);
    for method in ["GET", "PATCH", "DELETE"] {
        let response = site.send_json(method, ORDERS, &json!({})).await;
        assert_eq!(response.reason(), (404, "UNKNOWN_TOPIC".into()), "{method}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn change_that_deletes_records_needs_confirmation() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    site.send_request("POST", EVENTS, "", "x").await;
    let before = site.page_of(ORDERS).await["config"].clone();
    for config in [json!({"retention.ms": "1s"}), json!({"cleanup.policy": "compact"})] {
        let response = site.send_json("PATCH", ORDERS, &json!({ "config": config })).await;
        assert_eq!(response.reason(), (409, "WOULD_DELETE_RECORDS".into()), "{config}");
    }
    assert_eq!(site.page_of(ORDERS).await["config"], before);
    let change = json!({"config": {"retention.ms": "1s"}});
    let confirmed =
        site.send_json("PATCH", &format!("{ORDERS}?delete_records=true"), &change).await;
    assert_eq!(confirmed.json()["config"]["retention.ms"], "1000");
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_listed_in_pages() {
    let site = WebBroker::start().await;
    for name in ["b.3", "a", "b.1", "c", "b.2"] {
        site.broker.clients().create_topic(name, 1).await;
    }
    let first = site.page_of(&format!("{TOPICS}?prefix=b.&max=2")).await;
    assert_eq!(names(&first["topics"], "name"), ["b.1", "b.2"]);
    let next = first["next"].as_str().unwrap();
    let second = site.page_of(&format!("{TOPICS}?prefix=b.&max=2&from={next}")).await;
    assert_eq!(names(&second["topics"], "name"), ["b.3"]);
    assert!(second["next"].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_listed_with_their_lag_or_null() {
    let site = WebBroker::start().await;
    let clients = site.broker.clients();
    clients.create_topic("orders", 1).await;
    clients.publish("orders", 0, &["a", "b", "c"]).await;
    let next = &site.page_of(&format!("{EVENTS}?max=1")).await["next"];
    let commit = json!({"group": "billing", "next": next});
    assert_eq!(site.send_json("POST", &format!("{ORDERS}/progress"), &commit).await.code, 204);
    let mut uncommitted = clients.join("shipping", "member", "orders").await;
    uncommitted.assignment().await;

    until("the list has both groups and their lag", || async {
        let response = site.send_request("GET", "/v1/groups", "", "").await;
        let list = response.json();
        let lags = |at: usize| json!([list["groups"][at]["group"], list["groups"][at]["lag"]]);
        list["complete"] == true
            && lags(0) == json!(["billing", 2])
            && lags(1) == json!(["shipping", null])
    })
    .await;
    let group = site.page_of("/v1/groups/billing").await;
    assert_eq!(group["partitions"][0]["committed_offset"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn exposed_listener_changes_topics_only_if_that_is_allowed() {
    for allow_changes in [false, true] {
        let site = WebBroker::start_with(|config| {
            config.web.listen = Some("0.0.0.0:0".into());
            config.auth.accepts_anonymous = true;
            config.web.advertise = Some("localhost:7424".into());
            config.web_options.allow_changes = allow_changes;
        })
        .await;
        site.broker.clients().create_topic("orders", 1).await;
        assert_eq!(site.send_request("POST", EVENTS, "", "x").await.code, 201);
        for (method, path, body) in [
            ("POST", TOPICS, json!({"name": "other"})),
            ("PATCH", ORDERS, json!({"partitions": 2})),
            ("DELETE", ORDERS, json!({})),
        ] {
            let response = site.send_json(method, path, &body).await;
            if allow_changes {
                assert!(response.code < 300, "{response:?}");
            } else {
                assert_eq!(response.reason(), (403, "READ_ONLY".into()));
                assert!(response.body.contains("web.allow_changes"), "{response:?}");
            }
        }
        for (method, path, body) in CHANGES.into_iter().filter(|_| !allow_changes) {
            let response = site.send_request(method, path, "", body).await;
            assert_eq!(response.reason(), (403, "READ_ONLY".into()), "{method} {path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_authenticates_and_changes_need_a_permission() {
    let secured = SecuredBroker::start().await;
    for topic in ["orders", "salaries"] {
        secured.local.admin().create_topic(highwater_client::NewTopic::new(topic)).await.unwrap();
    }
    secured.user("reader", &["consume topic orders"]).await;
    let key = secured.local.admin().create_key("reader", None).await.unwrap().key;
    let address = secured.broker.broker.web_addr().unwrap();
    let anonymous = "host: localhost\r\n";
    let document = send_request(address, "GET", "/v1/openapi.json", anonymous, "").await.json();
    for (path, operations) in document["paths"].as_object().unwrap() {
        let path = path.replace(['{', '}'], "");
        for (method, operation) in operations.as_object().unwrap() {
            if operation["responses"]["401"].is_object() {
                let response =
                    send_request(address, &method.to_uppercase(), &path, anonymous, "").await;
                assert_eq!(response.code, 401, "{method} {path}");
            }
        }
    }

    let reader = format!("{anonymous}authorization: Bearer {key}\r\n");
    let listed = send_request(address, "GET", TOPICS, &reader, "").await.json();
    assert_eq!(names(&listed["topics"], "name"), ["orders"]);
    for (method, path, body) in [
        ("GET", "/v1/topics/salaries", ""),
        ("GET", "/v1/groups/billing", ""),
        ("POST", TOPICS, r#"{"name": "other"}"#),
        ("POST", BATCH, "[]"),
        ("PATCH", ORDERS, "{}"),
        ("PATCH", ORDERS, r#"{"replication_factor": 1}"#),
        ("DELETE", ORDERS, ""),
        ("GET", "/v1/users", ""),
        ("GET", "/v1/nodes", ""),
        ("GET", "/v1/services", ""),
    ]
    .into_iter()
    .chain(CHANGES)
    {
        let response = send_request(address, method, path, &reader, body).await;
        assert_eq!(response.reason(), (403, "NOT_ALLOWED".into()), "{method} {path}");
    }
}
