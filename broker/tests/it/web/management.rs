//! Trimming topics, and managing groups, transactions, users and quotas through the HTTP API.

use super::*;
use crate::transaction_access::producer::Producer;

const PAGE: &str = "/v1/topics/orders/page";

#[tokio::test(flavor = "multi_thread")]
async fn topic_is_trimmed_and_group_is_reset_and_deleted() {
    const GROUP: &str = "/v1/groups/billing";
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 2).await;
    site.broker.clients().publish("orders", 1, &["a", "b", "c"]).await;
    for path in [PAGE, &format!("{EVENTS}?max=5")] {
        let page = site.send_request("GET", path, "accept: */*\r\n", "").await.json();
        assert_eq!(page["events"][2]["value"], "c");
    }

    let reset = async |query: &str, to: &str, partitions: Value| {
        let body = json!({"topic": "orders", "to": to, "partitions": partitions});
        site.send_json("POST", &format!("{GROUP}/reset{query}"), &body).await
    };
    assert_eq!(reset("", "1", json!([1])).await.json()["executed"], true);
    assert_eq!(reset("?dry_run=true", "end", Value::Null).await.json()["offsets"][1]["to"], 3);
    assert_eq!(reset("?dry_run", "end", Value::Null).await.code, 400);
    assert_eq!(reset("", "end", json!([])).await.code, 400);
    assert_eq!(site.page_of(&format!("{PAGE}?group=billing")).await["events"][0]["value"], "b");
    assert_eq!(site.send_request("DELETE", GROUP, "", "").await.code, 204);
    assert_eq!(site.send_request("GET", GROUP, "", "").await.code, 404);

    let unconfirmed =
        site.send_json("POST", "/v1/topics/orders/trim", &json!({"before": "end"})).await;
    assert_eq!(unconfirmed.reason(), (409, "WOULD_DELETE_RECORDS".into()));
    let trim = async |body| {
        site.send_json("POST", "/v1/topics/orders/trim?delete_records=true", &body).await
    };
    assert_eq!(trim(json!({"before": "@2999-01-01"})).await.code, 400);
    assert_eq!(trim(json!({"before": "2"})).await.code, 400);
    assert_eq!(trim(json!({"before": "2", "partition": 1})).await.code, 200);
    assert_eq!(site.page_of(PAGE).await["events"][0]["value"], "c");
    let starts =
        json!([{"partition": 0, "log_start_offset": 0}, {"partition": 1, "log_start_offset": 3}]);
    assert_eq!(trim(json!({"before": "end"})).await.json()["partitions"], starts);
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_learn_of_an_open_transaction_and_continue_after_its_abort() {
    let site = WebBroker::start_with(|config| config.transactions.partitions = 2).await;
    site.broker.clients().create_topic("orders", 1).await;
    Producer::new(&site.broker, "idle", None).begin().await.unwrap();
    Producer::new(&site.broker, "slow", None).open("orders").await;
    site.broker.clients().publish("orders", 0, &["later"]).await;
    let page = site.page_of(PAGE).await;
    assert_eq!((&page["events"], &page["caught_up"]), (&json!([]), &json!(false)));
    assert_eq!(page["held_by"][0]["transaction"], "slow");
    let mut stream = site.follow(&format!("{EVENTS}?from=start"), "").await;
    stream.next().await;
    let held = stream.next().await;
    assert!(held.event == "held" && held.data.contains("slow"), "{held:?}");

    assert_eq!(site.page_of("/v1/transactions?max=1").await["next"], "idle");
    for query in ["from=idle", "open=true"] {
        let listed = site.page_of(&format!("/v1/transactions?{query}")).await;
        assert_eq!(listed["transactions"][0]["name"], "slow");
    }
    let open = site.page_of("/v1/transactions/slow").await;
    assert_eq!(open["partitions"], json!([{"topic": "orders", "partition": 0}]));
    for (started_at_ms, is_aborted) in [(&json!(1), false), (&open["started_at_ms"], true)] {
        let path = format!("/v1/transactions/slow/abort?started_at_ms={started_at_ms}");
        assert_eq!(site.send_request("POST", &path, "", "").await.json()["aborted"], is_aborted);
    }
    assert_eq!(stream.event().await.1, "later");
    let page = site.page_of(PAGE).await;
    assert_eq!((&page["held_by"], &page["caught_up"]), (&Value::Null, &json!(true)));
}

#[tokio::test(flavor = "multi_thread")]
async fn user_gets_and_loses_permissions_a_key_and_a_quota() {
    const USER: &str = "/v1/users/billing";
    let site = WebBroker::start().await;
    let (rights, keys) = (&*format!("{USER}/rights"), &*format!("{USER}/keys"));
    for (method, path, body, code) in [
        ("POST", "/v1/users", json!({"name": "billing", "rights": ["publish topic"]}), 400),
        ("POST", "/v1/users", json!({"name": "billing", "rights": ["see cluster"]}), 204),
        ("POST", rights, json!({"action": "grant", "right": "publish topic orders"}), 204),
        ("POST", rights, json!({"action": "revoke", "right": "see cluster"}), 204),
        ("PATCH", USER, json!({"password": ""}), 400),
        ("PATCH", USER, json!({"password": "long enough"}), 204),
        ("POST", keys, json!({"expires": "0s"}), 400),
        ("POST", keys, json!({"expires": "90d"}), 201),
        ("POST", "/v1/quotas", json!({"user": "billing", "connections": 0}), 400),
        ("POST", "/v1/quotas", json!({"user": "billing", "connections": 5}), 204),
    ] {
        let response = site.send_json(method, path, &body).await;
        assert_eq!(response.code, code, "{path} {body}: {response:?}");
    }
    let user = site.page_of(USER).await;
    assert_eq!(
        (&user["rights"], &user["has_password"]),
        (&json!(["publish topic orders"]), &json!(true))
    );
    assert_eq!(site.page_of("/v1/quotas").await["quotas"][0]["connections"], 5);

    site.send_json("POST", "/v1/quotas", &json!({"user": "billing"})).await;
    assert_eq!(site.page_of("/v1/quotas").await["quotas"], json!([]));
    let key = format!("{keys}/{}", user["keys"][0]["id"].as_str().unwrap());
    assert_eq!(site.send_request("DELETE", &key, "", "").await.code, 204);
    assert_eq!(site.page_of("/v1/users").await["users"][0]["keys"], json!([]));
    assert_eq!(site.send_request("DELETE", USER, "", "").await.code, 204);
    assert_eq!(site.send_request("GET", USER, "", "").await.reason(), (404, "UNKNOWN_USER".into()));
}
