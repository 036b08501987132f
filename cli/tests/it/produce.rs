//! Input encodings and error reports of `produce`, and topic settings and limits.

use crate::cluster::Cluster;
use crate::{stderr, stdout};

/// Returns a topic's keys and values, in order.
fn contents(cluster: &Cluster, topic: &str) -> Vec<String> {
    let text = cluster.run_ok(&["consume", topic, "-f", "%k=%v\\n"]);
    text.lines().map(str::to_owned).collect()
}

#[test]
fn everything_before_a_bad_line_is_written_and_counted() {
    let cluster = Cluster::start();
    let good: Vec<String> = (1..=25_000).map(|n| format!("customer-{n}:order\n")).collect();
    let topic = "orders";
    cluster.run_ok(&["topic", "create", topic]);
    let lines = format!("{}no separator\nlate:order\n", good.concat());
    let output = cluster.produce(&["produce", topic, "--key-separator", ":"], lines.as_bytes());
    let message = stderr(&output);
    assert_eq!(output.status.code(), Some(2), "{message}");
    assert!(message.contains("published 25000 events"), "{message}");
    assert!(message.contains("line 25001 does not contain the key separator ':'"), "{message}");
    assert!(message.contains("tail -n +25001"), "{message}");
    assert_eq!(contents(&cluster, topic).len(), 25_000);
}

#[test]
fn oversized_line_does_not_fail_earlier_lines() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders", "-c", "max.message.bytes=2000"]);
    let before: Vec<String> = (1..=15_000).map(|n| format!("{n}\n")).collect();
    let lines = format!("{}{}\nlate\n", before.concat(), "x".repeat(3_000));
    let output = cluster.produce(&["produce", "orders"], lines.as_bytes());
    let message = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{message}");
    assert!(
        message.contains("published 15000 events") && message.contains("line 15001: "),
        "{message}"
    );
    assert_eq!(contents(&cluster, "orders").len(), 15_000);
}

#[test]
fn encodings_and_line_endings_produce_the_same_records() {
    let cluster = Cluster::start();
    let text = "customer-7:{\"order\": 1}\r\ncustomer-7:{\"order\": 2}\r\n";
    let with_bom = format!("\u{feff}{text}");
    let utf16: Vec<u8> = with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let files = [text.as_bytes(), with_bom.as_bytes(), &utf16, format!("{text}\r\n\n").as_bytes()]
        .map(<[u8]>::to_vec);
    for (number, file) in files.iter().enumerate() {
        let topic = format!("t{number}");
        cluster.run_ok(&["topic", "create", &topic, "-p", "8"]);
        let output = cluster.produce(&["produce", &topic, "--key-separator", ":"], file);
        assert!(output.status.success(), "{}", stderr(&output));
        let expected = ["customer-7={\"order\": 1}", "customer-7={\"order\": 2}"];
        assert_eq!(contents(&cluster, &topic), expected, "file {number}");
    }
}

#[test]
fn non_utf8_input_prints_a_warning() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "names"]);
    let output = cluster.produce(&["produce", "names"], b"M\xfcller\nMeier\n");
    assert!(output.status.success(), "{}", stderr(&output));
    assert!(stderr(&output).contains("1 line not in UTF-8"), "{}", stderr(&output));
    let utf16 = cluster.produce(&["produce", "names"], b"o\0n\0e\0");
    assert!(stderr(&utf16).contains("1 line not in UTF-8"), "{utf16:?}");
}

#[test]
fn a_topic_can_be_copied_and_keys_deleted_from_the_shell() {
    let cluster = Cluster::start();
    for topic in ["from", "to"] {
        cluster.run_ok(&["topic", "create", topic, "-c", "cleanup.policy=compact"]);
    }
    let lines = r#"{"key": "a", "value": "two\nlines", "headers": [{"key": "h", "value": null}], "timestamp_ms": 1769860800000}
        {"key": {"base64": "/w=="}, "value": ""}

        {"key": "a", "value": null}
    "#;
    let output = cluster.produce(&["produce", "from", "--input", "json"], lines.as_bytes());
    assert!(output.status.success(), "{}", stderr(&output));
    let printed = cluster.run_ok(&["consume", "from", "-o", "json"]);
    assert!(printed.lines().count() == 3 && printed.contains(r#""value":null"#), "{printed}");
    let copied = cluster.produce(&["produce", "to", "--input", "json"], printed.as_bytes());
    assert!(copied.status.success(), "{}", stderr(&copied));
    let copy = cluster.run_ok(&["consume", "to", "-o", "json"]);
    assert_eq!(copy.replace(r#""topic":"to""#, r#""topic":"from""#), printed);
    let help = stdout(&cluster.cli(&["produce", "--help"]));
    assert!(help.contains("tombstone"), "{help}");
}

#[test]
fn topic_beyond_a_limit_fails_immediately_and_reports_the_limit() {
    let cluster = Cluster::start_with(|config| config.limits.partitions = 50);
    // If the CLI retried until the timeout, this test would hang.
    let long_timeout = ["--server", &cluster.server, "--timeout", "1h"];
    let create = |partitions| {
        let create = ["topic", "create", "wide", "-p", partitions];
        crate::cli(cluster.dir.path(), &[&long_timeout[..], &create].concat())
    };
    let output = create("1000000");
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains("limits.partitions"), "{}", stderr(&output));
    assert!(stderr(&output).contains("raise the limit"), "{}", stderr(&output));
    assert!(create("5").status.success());
}

#[test]
fn kafka_settings_are_accepted_within_their_bounds() {
    let cluster = Cluster::start();
    let settings =
        ["max.message.bytes=1048588", "cleanup.policy=[delete]", "min.insync.replicas=2"];
    let mut create = vec!["topic", "create", "orders"];
    create.extend(settings.iter().flat_map(|setting| ["-c", setting]));
    let output = cluster.cli(&create);
    let message = stderr(&output);
    assert!(output.status.success(), "{message}");
    let config = &cluster.json(&["topic", "describe", "orders", "-o", "json"])["config"];
    assert_eq!(config["max.message.bytes"], "1048588");
    let too_high = cluster.cli(&["topic", "alter", "orders", "-c", "max.message.bytes=50MiB"]);
    let message = stderr(&too_high);
    assert!(!too_high.status.success(), "{message}");
    assert!(message.contains("max.message.bytes") && message.contains("20971520"), "{message}");
    let output = cluster.cli(&["topic", "alter", "orders", "-c", "retention.ms=2d"]);
    assert!(stdout(&output).contains("172800000 (2d)"), "{}", stdout(&output));
}

#[test]
fn copy_that_would_differ_from_its_source_causes_a_warning() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "copy"]);
    let warnings = |input: &str, events: [(&str, u32, i64); 2]| {
        let lines = events.map(|(key, partition, timestamp_ms)| {
            let event = serde_json::json!({
                "topic": "grown", "partition": partition, "offset": 0,
                "key": key, "value": "v", "timestamp_ms": timestamp_ms,
            });
            format!("{event}\n")
        });
        let output =
            cluster.produce(&["produce", "copy", "--input", input], lines.concat().as_bytes());
        assert!(output.status.success(), "{}", stderr(&output));
        stderr(&output).replace("published 2 events to copy\n", "")
    };
    assert!(warnings("json", [("a", 2, 9), ("a", 0, 1)]).contains("would keep the older value"));
    assert!(warnings("lines", [("a", 0, 1), ("b", 0, 2)]).contains("use --input json"));
    for second in [("a", 0, 10), ("a", 2, 1), ("b", 0, 1)] {
        assert_eq!(warnings("json", [("a", 2, 9), second]), "");
    }
}

#[test]
fn dry_run_rejects_what_the_producer_would() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders", "-c", "max.message.bytes=2000"]);
    let input = format!("small\n{}\n", "x".repeat(2_001));
    for (partition, expected) in [("0", "line 2: the event's 2001 bytes"), ("1", "no partition 1")]
    {
        let output =
            cluster.produce(&["produce", "orders", "--dry-run", "-p", partition], input.as_bytes());
        assert!(!output.status.success() && stderr(&output).contains(expected), "{output:?}");
    }
}

#[test]
fn whole_input_is_one_event_and_indented_json_suggests_it() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders"]);
    let document = "{\r\n  \"id\": 1\r\n}\r\n";
    let lines = cluster.produce(&["produce", "orders", "--dry-run"], document.as_bytes());
    assert!(stderr(&lines).contains("--input whole"), "{lines:?}");
    let whole =
        cluster.produce(&["produce", "orders", "--input", "whole", "-k", "a"], document.as_bytes());
    assert!(whole.status.success(), "{whole:?}");
    assert_eq!(cluster.run_ok(&["consume", "orders", "-f", "%k=%v"]), format!("a={document}"));
}
