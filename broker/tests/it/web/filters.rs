//! Reading with a filter, and in the JSON and CloudEvents formats.

use super::*;

impl WebBroker {
    /// Publishes the values `{"n":N}`.
    async fn publish_numbers(&self, query: &str, numbers: std::ops::Range<u32>) {
        let lines: String = numbers.map(|n| format!("{{\"n\":{n}}}\n")).collect();
        let path = format!("{BATCH}?envelope=false&{query}");
        let head = "content-type: application/x-ndjson\r\n";
        assert_eq!(self.send_request("POST", &path, head, &lines).await.code, 201);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_pages_return_each_match_once() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 2).await;
    site.publish_numbers("partition=0", 0..50).await;
    site.publish_numbers("partition=1", 50..100).await;
    let query = format!("{EVENTS}?format=json&max=7&filter=json.n%3E%3D40+json.n%3C60");
    let (mut from, mut found) = ("start".to_owned(), Vec::new());
    loop {
        let page = site.page_of(&format!("{query}&from={from}")).await;
        let events = page["events"].as_array().unwrap();
        found.extend(events.iter().map(|event| event["value"]["n"].as_u64().unwrap()));
        from = page["next"].as_str().unwrap().to_owned();
        if page["caught_up"] == true {
            break;
        }
    }
    found.sort_unstable();
    assert_eq!(found, (40..60).collect::<Vec<_>>());

    // Events that do not match do not end a long poll.
    let waiting = format!("{query}&from={from}&wait=60s");
    let (page, ()) = tokio::join!(site.page_of(&waiting), async {
        site.publish_numbers("", 0..5).await;
        site.publish_numbers("", 42..43).await;
    });
    assert_eq!(page["events"][0]["value"], json!({"n": 42}));

    let invalid = site.send_request("GET", &format!("{EVENTS}?filter=%22open"), "", "").await;
    assert_eq!((invalid.code, &invalid.json()["field"]), (400, &json!("filter")));
}

#[tokio::test(flavor = "multi_thread")]
async fn long_scan_ends_early_and_can_be_continued() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    for first in (0..110_000).step_by(10_000) {
        site.publish_numbers("", first..first + 10_000).await;
    }
    let query = format!("{EVENTS}?filter=109999");
    let mut page = site.page_of(&query).await;
    assert_eq!((&page["events"], &page["caught_up"]), (&json!([]), &json!(false)));
    while page["events"] == json!([]) {
        assert_eq!(page["caught_up"], false);
        page = site.page_of(&format!("{query}&from={}", page["next"].as_str().unwrap())).await;
    }
    assert_eq!(page["events"][0]["offset"], 109_999);
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_stream_reports_its_position_after_skipped_events() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    site.publish_numbers("", 0..10).await;
    let mut stream = site.follow(&format!("{EVENTS}?from=start&filter=json.n%3D3"), "").await;
    assert_eq!(stream.event().await.1, r#"{"n":3}"#);
    let position = stream.next().await;
    assert_eq!(position.data, "");
    site.publish_numbers("", 10..11).await;
    assert_eq!(site.follow(EVENTS, &position.id).await.event().await.1, r#"{"n":10}"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn embedded_json_keeps_its_digits_and_stays_on_one_line() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    site.send_request("POST", EVENTS, "", "{\r\n\"n\":12345678901234567890.10\n}\n").await;
    let mut stream = site.follow(&format!("{EVENTS}?from=start&format=json"), "").await;
    stream.next().await;
    let data = stream.next().await.data;
    let expected = r#""value":{  "n":12345678901234567890.10 },"value_format":"json""#;
    assert!(data.contains(expected), "{data}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cloud_events_read_back_as_they_were_published() {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 1).await;
    let events: Value = [
        json!({"datacontenttype": "application/json", "data": {"n": 1}, "partitionkey": "k"}),
        json!({"datacontenttype": "application/json", "data": null}),
        json!({"datacontenttype": "application/x-ndjson", "data": "1\n2\n"}),
        json!({"data_base64": "/wA=", "subject": "s", "time": "2026-01-31T12:00:00Z"}),
        json!({}),
    ]
    .into_iter()
    .map(|mut event| {
        for (name, value) in [("specversion", "1.0"), ("id", "1"), ("source", "s"), ("type", "t")] {
            event[name] = value.into();
        }
        event
    })
    .collect();
    let head = "content-type: application/cloudevents-batch+json\r\n";
    assert_eq!(site.send_request("POST", EVENTS, head, &events.to_string()).await.code, 201);
    assert_eq!(site.page_of(&format!("{EVENTS}?format=cloudevents")).await["events"], events);
}
