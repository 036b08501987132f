//! `?expected_offset=` and the `Idempotency-Key` header.

use super::*;

const BATCH: &str = "/v1/topics/orders/batch";
const JSON: &str = "content-type: application/json\r\n";

async fn site_with(partitions: u32) -> WebBroker {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", partitions).await;
    site
}

async fn count_events(site: &WebBroker) -> usize {
    site.page_of(EVENTS).await["events"].as_array().unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn expected_offset_applies_to_one_partition() {
    let site = site_with(2).await;
    let post = async |path: &str, query: &str, body: &str| {
        site.send_request("POST", &format!("{path}?{query}"), JSON, body).await
    };
    let created = post(EVENTS, "partition=1&expected_offset=0", "1").await;
    assert_eq!((created.code, created.json()), (201, json!({ "partition": 1, "offset": 0 })));
    let conflict = post(EVENTS, "partition=1&expected_offset=0", "1").await;
    assert_eq!(conflict.reason(), (409, "WRONG_OFFSET".to_owned()));
    assert_eq!(conflict.json()["next_offset"], "1");
    let together = r#"[{"value": 2}, {"value": 3, "partition": 1}]"#;
    assert_eq!(post(BATCH, "expected_offset=1", together).await.json()[1]["offset"], 2);

    let apart = r#"[{"value": 1, "partition": 0}, {"value": 1, "partition": 1}]"#;
    let rejected = post(BATCH, "expected_offset=0", apart).await;
    assert_eq!(rejected.reason(), (400, "SEVERAL_PARTITIONS".to_owned()));
    assert_eq!(post(EVENTS, "expected_offset=0", "1").await.json()["field"], "partition");
    assert_eq!(post(BATCH, "partition=0&expected_offset=0", "[]").await.code, 400);
    for value in ["", "-1", "x", "9223372036854775808"] {
        let rejected = post(EVENTS, &format!("partition=0&expected_offset={value}"), "1").await;
        assert_eq!((rejected.code, &rejected.json()["field"]), (400, &json!("expected_offset")));
    }
    assert_eq!(count_events(&site).await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_idempotency_key_gets_the_original_response() {
    let site = site_with(3).await;
    let post = async |path: &str, key: &str, body: &str| {
        site.send_request("POST", path, &format!("{JSON}idempotency-key: {key}\r\n"), body).await
    };
    let spread = r#"[{"value": 1, "partition": 0}, {"value": 2, "partition": 1}, {"value": 3}]"#;
    for (path, key, body) in [(EVENTS, "one", "1"), (BATCH, "many", spread)] {
        let original = post(path, key, body).await;
        assert_eq!((original.code, original.header("idempotent-replayed")), (201, None));
        for key in [key, key, &format!("\"{key}\"")] {
            let repeated = post(path, key, body).await;
            assert_eq!((repeated.code, repeated.json()), (201, original.json()));
            assert_eq!(repeated.header("idempotent-replayed"), Some("true"));
        }
    }
    let producer = site.rust_client().await.producer("orders").build();
    assert!(producer.idempotency_key("one").first_wins().send("1").await.unwrap().duplicate);
    let reused = post(BATCH, "one", r#"[{"value": 1}, {"value": 2}]"#).await;
    assert_eq!(reused.reason(), (422, "ID_REUSED".to_owned()));
    for key in ["", "\"\"", &"k".repeat(256), "a\r\nidempotency-key: b"] {
        assert_eq!(post(EVENTS, key, "1").await.reason(), (400, "INVALID_ARGUMENT".to_owned()));
    }
    assert_eq!(count_events(&site).await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_with_other_contents_is_rejected_and_writes_nothing() {
    let site = WebBroker::start_with(|config| config.schedules.partitions = 1).await;
    site.broker.clients().create_topic("orders", 3).await;
    let event = "ce-specversion: 1.0\r\nce-id: e1\r\nce-source: /shop\r\nce-type: placed\r\n";
    let traced = "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01\r\n";
    let pair =
        r#"[{"value": "x", "partition": 0, "timestamp_ms": 55}, {"value": "y", "partition": 1}]"#;
    let changes = [
        ("\"x\"", "\"z\""),
        ("k1", "k2"),
        ("e1", "e2"),
        ("placed", "paid"),
        ("1h", "2h"),
        ("55", "56"),
        (": 1}", ": 2}"),
    ];
    let requests = [
        [EVENTS, "partition=0&key=k1&expected_offset=0", event, "\"x\""],
        [EVENTS, "delay=1h&key=k1", event, "\"x\""],
        [BATCH, "", "", pair],
        [BATCH, "delay=1h", "", pair],
    ];
    for (key, request) in requests.into_iter().enumerate() {
        let post = async |[path, query, head, body]: &[String; 4], trace: &str| {
            let head = format!("{JSON}{head}{trace}idempotency-key: {key}\r\n");
            site.send_request("POST", &format!("{path}?{query}"), &head, body).await
        };
        let original = post(&request.map(str::to_owned), "").await;
        assert!(matches!(original.code, 201 | 202), "{original:?}");
        let variants = changes.map(|(from, to)| request.map(|part| part.replace(from, to)));
        for changed in variants.iter().filter(|changed| **changed != request) {
            assert_eq!(
                post(changed, "").await.reason(),
                (422, "ID_REUSED".to_owned()),
                "{changed:?}"
            );
        }
        let retry = post(&request.map(str::to_owned), traced).await;
        assert_eq!((retry.code, retry.json()), (original.code, original.json()));
    }
    assert_eq!(count_events(&site).await, 3);
    assert_eq!(site.page_of("/v1/schedules").await["schedules"].as_array().unwrap().len(), 3);
}
