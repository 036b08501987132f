//! Publishing many events in one request, and compressed request bodies.

use std::io::Write;

use flate2::write::GzEncoder;

use super::*;

const NDJSON: &str = "content-type: application/x-ndjson\r\n";
const CLOUD_EVENTS: &str = "content-type: application/cloudevents-batch+json\r\n";

impl WebBroker {
    async fn post_gzip(&self, path: &str, head: &str, body: &[u8]) -> HttpResponse {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(body).unwrap();
        let head = format!("host: localhost\r\ncontent-encoding: gzip\r\n{head}");
        send_bytes(self.address, "POST", path, &head, &encoder.finish().unwrap()).await
    }
}

fn field_of_events(page: &Value, name: &str) -> Value {
    page["events"].as_array().unwrap().iter().map(|event| event[name].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_keeps_keys_headers_and_partitions() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 2).await;
    let events = json!([
        {"key": "a", "value": {"n": 1}, "headers": {"via": "web"}, "timestamp_ms": 5},
        {"value": "elsewhere", "partition": 0},
        {"key": {"base64": "/w=="}, "value": null},
    ]);
    let path = format!("{BATCH}?partition=1&key=default");
    let positions = json!([
        {"partition": 1, "offset": 0}, {"partition": 0, "offset": 0}, {"partition": 1, "offset": 1},
    ]);
    let response = site.send_json("POST", &path, &events).await;
    assert_eq!((response.code, response.json()), (201, positions));
    let bare = format!("{path}&envelope=false");
    assert_eq!(site.send_request("POST", &bare, NDJSON, "[1]\n\"a\"\n").await.code, 201);

    let page = site.page_of(&format!("{EVENTS}?partition=1")).await;
    let keys = json!(["a", {"base64": "/w=="}, "default", "default"]);
    assert_eq!(field_of_events(&page, "key"), keys);
    assert_eq!(field_of_events(&page, "value"), json!([r#"{"n":1}"#, null, "[1]", "\"a\""]));
    assert_eq!(page["events"][0]["headers"], json!([{"key": "via", "value": "web"}]));
    assert_eq!(page["events"][0]["timestamp_ms"], 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_were_read_can_be_published_unchanged() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    for value in [&b"null"[..], b"\"a\"", b"a", b"", b"\xff", br#"{"base64":"YQ=="}"#] {
        send_bytes(site.address, "POST", EVENTS, "host: localhost\r\n", value).await;
    }
    site.send_json("POST", BATCH, &json!([{"key": "k", "value": null, "headers": {"h": null}}]))
        .await;
    let original = site.page_of(EVENTS).await;
    assert_eq!(original["events"].as_array().unwrap().len(), 7);
    for format in ["text", "json"] {
        site.broker.clients().create_topic(format, 1).await;
        let events = &site.page_of(&format!("{EVENTS}?format={format}")).await["events"];
        let published = site.send_json("POST", &format!("/v1/topics/{format}/batch"), events).await;
        assert_eq!(published.code, 201, "{published:?}");
        let copy = site.page_of(&format!("/v1/topics/{format}/events")).await;
        for name in ["key", "value", "headers", "timestamp_ms"] {
            assert_eq!(field_of_events(&copy, name), field_of_events(&original, name), "{format}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_event_is_named_by_its_index_and_nothing_is_written() {
    let site = WebBroker::start().await;
    let config = json!({"cleanup.policy": "compact", "message.timestamp.after.max.ms": 1000});
    let topic = json!({"name": "orders", "partitions": 2, "config": config});
    assert_eq!(site.send_json("POST", "/v1/topics", &topic).await.code, 201);
    for (invalid, code, reason) in [
        (json!({"key": "k"}), 400, "INVALID_ARGUMENT"),
        (json!({"value": 1, "partition": 1}), 400, "INVALID_BATCH"),
        (json!({"key": "k", "value": 1, "timestamp_ms": 1_i64 << 50}), 400, "INVALID_BATCH"),
        (json!({"key": "k", "value": "x".repeat(1 << 20)}), 413, "INVALID_BATCH"),
        (json!({"key": "k", "value": 1, "partition": 2}), 404, "UNKNOWN_PARTITION"),
    ] {
        let valid = |partition| json!({"key": "k", "value": 0, "partition": partition});
        let response = site.send_json("POST", BATCH, &json!([valid(0), valid(1), invalid])).await;
        assert_eq!(response.reason(), (code, reason.to_owned()));
        assert_eq!(response.json()["index"], 2, "{response:?}");
    }
    let event = json!({"specversion": "1.0", "id": "1", "source": "s", "type": "t"});
    let events = json!([event, {"id": "2"}]).to_string();
    assert_eq!(site.send_request("POST", EVENTS, CLOUD_EVENTS, &events).await.json()["index"], 1);
    let long_key = format!("{BATCH}?envelope=false&key={}", "k".repeat(20_000));
    let inflated = site.send_request("POST", &long_key, NDJSON, &"0\n".repeat(1_000)).await;
    assert_eq!(inflated.reason(), (413, "TOO_LARGE".into()));
    let untyped = site.send_request("POST", BATCH, "", "[]").await;
    assert_eq!(untyped.reason(), (415, "UNSUPPORTED_MEDIA_TYPE".into()));
    assert_eq!(site.page_of(EVENTS).await["events"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_batch_is_valid_if_the_topic_exists() {
    let site = WebBroker::start().await;
    assert_eq!(site.send_request("POST", BATCH, NDJSON, "").await.code, 404);
    site.broker.clients().create_topic("orders", 1).await;
    for (path, head, body) in [(BATCH, NDJSON, ""), (EVENTS, CLOUD_EVENTS, "[]")] {
        let response = site.send_request("POST", path, head, body).await;
        assert_eq!((response.code, response.json()), (201, json!([])));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ndjson_at_the_events_path_is_still_one_event() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    site.send_request("POST", EVENTS, NDJSON, "1\n2\n").await;
    assert_eq!(field_of_events(&site.page_of(EVENTS).await, "value"), json!(["1\n2\n"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn gzip_body_is_decompressed_within_the_size_limit() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    let large = "x".repeat(200_000);
    assert_eq!(site.post_gzip(EVENTS, "", b"small").await.code, 201);
    let line = json!({ "value": large }).to_string();
    assert_eq!(site.post_gzip(BATCH, NDJSON, line.as_bytes()).await.code, 201);

    let bomb = site.post_gzip(EVENTS, "", &vec![0; (8 << 20) + 1]).await;
    assert_eq!(bomb.reason(), (413, "TOO_LARGE".into()));
    for (coding, code) in [("gzip", 400), ("br", 415)] {
        let head = format!("content-encoding: {coding}\r\n");
        for path in [EVENTS, "/v1/topics", "/v1/services/pricing/ask"] {
            assert_eq!(site.send_request("POST", path, &head, "plain").await.code, code, "{path}");
        }
    }
    assert_eq!(field_of_events(&site.page_of(EVENTS).await, "value"), json!(["small", large]));
}
