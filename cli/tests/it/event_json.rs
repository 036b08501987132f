//! Whatever writes events as JSON, both `produce --input json` and HTTP's `/batch` read them back.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::{Deserializer, Value, json};

use crate::backup::assert_exit;
use crate::cluster::Cluster;
use crate::queues::wait_for_dead_letters;
use crate::schemas::register;
use crate::stderr;

const ALL_FIELDS: &[&str] = &["key", "value", "headers", "timestamp_ms"];

fn start() -> Cluster {
    let cluster = Cluster::start_with(|config| config.web.listen = Some("127.0.0.1:0".into()));
    for topic in ["orders", "copy"] {
        run(&cluster, &format!("topic create {topic} -p 1 -c retention.ms=-1"));
    }
    cluster
}

fn run(cluster: &Cluster, command: &str) -> String {
    cluster.run_ok(&Vec::from_iter(command.split(' ')))
}

fn produce(cluster: &Cluster, options: &str, input: &str) -> std::process::Output {
    let arguments = Vec::from_iter(["produce"].into_iter().chain(options.split(' ')));
    cluster.produce(&arguments, input.as_bytes())
}

/// Returns the lines of the response. HTTP/1.0 sends its body without chunks.
fn response(cluster: &Cluster, route: &str, body: &str) -> impl Iterator<Item = String> + use<> {
    let mut socket = TcpStream::connect(cluster.broker.web_addr().unwrap()).unwrap();
    let head = "host: localhost\r\ncontent-type: application/json\r\ncontent-length";
    let request = format!("{route} HTTP/1.0\r\n{head}: {}\r\n\r\n{body}", body.len());
    socket.write_all(request.as_bytes()).unwrap();
    BufReader::new(socket).lines().map(Result::unwrap)
}

/// Returns the lines of the response's body.
fn request(cluster: &Cluster, route: &str, body: &str) -> impl Iterator<Item = String> + use<> {
    let lines = response(cluster, route, body);
    lines.skip_while(|line| !line.is_empty()).skip(1).map(|line| line + "\n")
}

pub(crate) fn http(cluster: &Cluster, route: &str, body: &str) -> String {
    request(cluster, route, body).collect()
}

fn documents(text: &str) -> Vec<Value> {
    Deserializer::from_str(text).into_iter().map(Result::unwrap).collect()
}

/// Publishes each file through both readers, and compares `fields` of the copies with `orders`.
fn assert_copied(cluster: &Cluster, files: &[String], fields: &[&str]) {
    let stored = |options: &str| -> Vec<Value> {
        let events = documents(&run(cluster, &format!("consume {options} -o json")));
        events
            .iter()
            .map(|event| fields.iter().map(|name| event[*name].clone()).collect())
            .collect()
    };
    let expected = [stored("orders"), stored("orders")].concat();
    let mut offset = stored("copy").len();
    for file in files {
        assert_exit(&produce(cluster, "copy --input json", file), 0, "");
        let response = http(cluster, "POST /v1/topics/copy/batch", file);
        assert_eq!(stored(&format!("copy --offset {offset}")), expected, "{file}\n{response}");
        offset += expected.len();
    }
}

#[test]
fn every_writer_is_read_back_by_every_reader() {
    let cluster = &start();
    let binary = json!({"base64": "/wA="});
    let headers = json!([{"key": "h", "value": binary}, {"key": "h", "value": null}]);
    let events = json!([
        {"key": "a", "value": "two\r\n\"lines\" \u{1f30a}\u{1b}", "headers": headers},
        {"key": binary, "value": binary, "timestamp_ms": 5},
        {"key": "a", "value": null},
        {"key": "", "value": ""},
        {"value": "null"},
        {"value": r#"{"base64": "YQ=="}"#},
        {"value": r#"{"z": 1.10, "a": 12345678901234567890123}"#},
    ]);
    assert_exit(&produce(cluster, "orders --input json", &events.to_string()), 0, "published 7");
    for queue in ["jobs", "web"] {
        run(cluster, &format!("queue create {queue} --topic orders"));
    }
    let printed = run(cluster, "consume orders -o json");
    let mut stream = String::new();
    let mut lines = request(cluster, "GET /v1/topics/orders/events?from=start", "");
    while stream.matches("data:").count() < 7 {
        stream += &lines.next().unwrap();
    }
    let mut received = String::new();
    while received.matches("\"receipt\"").count() < 7 {
        let delivery = http(cluster, "POST /v1/queues/web/receive?max=7&wait=20s", "");
        assert!(delivery.contains("\"receipt\""), "{delivery}");
        received += &delivery;
    }
    let files = [
        format!("\u{feff}{:#}", Value::from(documents(&printed))).replace('\n', "\r\n"),
        documents(&printed).iter().map(|event| format!("{event:#}")).collect::<Vec<_>>().join("\n"),
        printed,
        stream,
        received,
        run(cluster, "consume --queue jobs -n 7 --follow --reject -o json"),
        http(cluster, "GET /v1/topics/orders/page?from=start", ""),
        http(cluster, "GET /v1/topics/orders/page?from=start&format=json", ""),
        http(cluster, "GET /topics/orders/download", ""),
    ];
    assert_copied(cluster, &files, ALL_FIELDS);

    let lists = [
        run(cluster, "queue messages web -o json"),
        http(cluster, "GET /v1/queues/web/messages", ""),
    ];
    assert_copied(cluster, &lists, &["key", "value", "timestamp_ms"]);
    assert_exit(&produce(cluster, "copy --input json", &lists[0]), 0, "omit headers");
    wait_for_dead_letters(cluster, 7);
    let letters = [
        run(cluster, "queue dead-letters jobs -o json"),
        http(cluster, "GET /v1/queues/jobs/dead-letters", ""),
    ];
    assert_copied(cluster, &letters, &["key", "value"]);
}

#[test]
fn decoded_events_are_encoded_with_the_schemas_that_they_name() {
    let cluster = &start();
    let messages = r#"syntax = "proto3"; message A { int32 n = 1; } message B { int32 n = 2; }"#;
    register(cluster, "messages", messages, &["--type", "protobuf"]);
    register(cluster, "text", r#"["null", "string"]"#, &["--type", "avro"]);
    for (options, input) in [
        ("orders --value-schema messages", r#"{"n": 1}"#),
        ("orders --value-schema messages --value-message B", r#"{"n": 1}"#),
        ("orders", "plain"),
        ("orders --value-schema text --key-schema text -k a", "\"tea\"\nnull"),
    ] {
        assert_exit(&produce(cluster, options, input), 0, "");
    }
    let files = [
        run(cluster, "consume orders --decode -o json"),
        http(cluster, "GET /topics/orders/download", ""),
    ];
    assert_copied(cluster, &files, ALL_FIELDS);

    let unknown = r#"[{"value": 1}, {"value": 1, "value_schema_id": 99}]"#;
    assert_exit(&produce(cluster, "copy --input json", unknown), 3, "add --value-schema");
    assert_eq!(documents(&http(cluster, "POST /v1/topics/copy/batch", unknown))[0]["index"], 1);
}

#[test]
fn truncated_entry_of_a_list_is_not_published() {
    let cluster = &start();
    let events = json!([{"value": "v".repeat(2_000)}, {"key": "k".repeat(300), "value": ""}]);
    assert_exit(&produce(cluster, "orders --input json", &events.to_string()), 0, "");
    run(cluster, "queue create jobs --topic orders");
    let list = cluster.json(&["queue", "messages", "jobs", "-o", "json"]);
    for entry in [list[0].to_string(), list[1].to_string()] {
        assert_exit(&produce(cluster, "copy --input json", &entry), 2, "truncated");
        assert!(http(cluster, "POST /v1/topics/copy/batch", &entry).contains("truncated"));
    }
    assert_eq!(run(cluster, "consume copy"), "");
}

#[test]
fn both_readers_give_the_same_warnings() {
    let cluster = &start();
    let input = r#"{"value": 1, "value": 2} {"value": 3, "timestamp_ms": 1798761600}"#;
    let printed = stderr(&produce(cluster, "copy --input json", input));
    let printed: Vec<_> = printed.lines().filter_map(|it| it.strip_prefix("warning: ")).collect();
    let lines: Vec<_> = response(cluster, "POST /v1/topics/copy/batch", input).collect();
    let returned = lines.iter().filter_map(|line| line.strip_prefix("highwater-warning: "));
    assert_eq!(printed.len(), 2, "{printed:?}");
    assert_eq!(Vec::from_iter(returned), printed);
    assert_eq!(run(cluster, "consume copy"), "2\n3\n2\n3\n");
}

#[test]
fn event_without_a_key_stops_an_import_into_a_compacted_topic_at_its_line() {
    let cluster = &start();
    run(cluster, "topic create prices -p 3 -c cleanup.policy=compact");
    let mut lines: Vec<_> =
        (1..=60).map(|key| json!({"key": key, "value": 0}).to_string()).collect();
    lines[29] = json!({"value": 0}).to_string();
    let output = produce(cluster, "prices --input json", &lines.join("\n"));
    assert_exit(&output, 1, "line 30 has no key");
    assert_exit(&output, 1, "tail -n +30");
    assert_eq!(run(cluster, "consume prices").lines().count(), 29);
}

#[test]
fn rejected_event_is_named_by_its_line_in_every_mode() {
    let cluster = &start();
    run(cluster, "topic alter copy -c message.timestamp.before.max.ms=1h");
    let mut lines = vec![r#"{"value": 1}"#; 40];
    lines[29] = r#"{"value": 2, "timestamp_ms": 5}"#;
    for mode in ["-p 0", "-p 0 --transaction t", "-p 0 --idempotency-key k", "--delay 1h"] {
        let output = produce(cluster, &format!("copy --input json {mode}"), &lines.join("\n"));
        assert_exit(&output, 1, "line 30: ");
    }
}

#[test]
fn rejected_schedule_is_reported_as_an_event() {
    let cluster = &start();
    run(cluster, "topic alter copy -c schema.validation=id");
    let why = "rejected by the broker: the event has no schema ID";
    assert_exit(&produce(cluster, "copy --delay 1h", "x\n"), 1, &format!("line 1: {why}"));
    assert_exit(&produce(cluster, "copy --every 1h --id a", "x\n"), 1, why);
}

#[test]
fn hint_resumes_at_the_start_of_the_invalid_event() {
    let cluster = &start();
    let indented = "{\n\"value\": 1\n}\n{\n\"vaule\": 2\n}\n";
    let output = produce(cluster, "copy --input json", indented);
    assert_exit(&output, 2, "line 5 has the unknown field 'vaule'");
    assert_exit(&output, 2, "tail -n +4");
    let array = r#"[{"value": 3}, {"value": 4}, {}, {"value": 5}]"#;
    assert_exit(&produce(cluster, "copy --input json", array), 2, "resume after 2 events");
    assert_eq!(run(cluster, "consume copy"), "1\n3\n4\n");
}

#[test]
fn csv_download_has_the_chosen_columns_and_can_be_published() {
    let cluster = &start();
    let events = r#"{"key": "a", "value": {"n": -5, "key": "=1", "tags": ["é", "b"]}}"#;
    assert_exit(&produce(cluster, "orders --input json", events), 0, "");
    let file = http(cluster, "GET /topics/orders/download?format=csv&columns=n,key,tags.*,x", "");
    assert!(file.starts_with("\u{feff}partition,offset,time,key,\"n\","), "{file}");
    assert_exit(&produce(cluster, "copy --input csv", &file), 0, "");
    let row = run(cluster, "consume copy");
    let cells = r#""key":"a","n":"-5","json.key":"'=1","tags.*":"é, b","x":"","headers":""}"#;
    assert!(row.contains(cells), "{row}");
}
