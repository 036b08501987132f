//! Input encodings and error reports of `produce`, and topic settings and limits.

use crate::cluster::Cluster;
use crate::{nobody, stderr, stdout};

/// Returns a topic's keys and values, in order.
fn held(cluster: &Cluster, topic: &str) -> Vec<String> {
    let text = cluster.done(&["consume", topic, "-f", "%k=%v\\n"]);
    text.lines().map(str::to_owned).collect()
}

#[test]
fn everything_before_a_bad_line_is_written_and_counted() {
    let cluster = Cluster::start();
    let good: Vec<String> = (1..=25_000).map(|n| format!("customer-{n}:order\n")).collect();
    let topic = "orders";
    cluster.done(&["topic", "create", topic]);
    let lines = format!("{}no separator\nlate:order\n", good.concat());
    let output = cluster.produce(&["produce", topic, "--key-separator", ":"], lines.as_bytes());
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("published 25000 records"), "{said}");
    assert!(said.contains("line 25001 does not contain the key separator ':'"), "{said}");
    assert!(said.contains("tail -n +25001"), "{said}");
    assert_eq!(held(&cluster, topic).len(), 25_000);
}

#[test]
fn a_line_that_is_too_long_takes_none_of_its_neighbours_with_it() {
    let cluster = Cluster::start();
    cluster.done(&["topic", "create", "orders", "-c", "max.message.bytes=2000"]);
    let before: Vec<String> = (1..=15_000).map(|n| format!("{n}\n")).collect();
    let lines = format!("{}{}\nlate\n", before.concat(), "x".repeat(3_000));
    let output = cluster.produce(&["produce", "orders"], lines.as_bytes());
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("published 15000 records") && said.contains("line 15001: "), "{said}");
    assert_eq!(held(&cluster, "orders").len(), 15_000);
}

#[test]
fn a_file_is_the_same_records_however_it_was_saved() {
    let cluster = Cluster::start();
    let text = "customer-7:{\"order\": 1}\r\ncustomer-7:{\"order\": 2}\r\n";
    let marked = format!("\u{feff}{text}");
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let files = [text.as_bytes(), marked.as_bytes(), &utf16, format!("{text}\r\n\n").as_bytes()]
        .map(<[u8]>::to_vec);
    for (number, file) in files.iter().enumerate() {
        let topic = format!("t{number}");
        cluster.done(&["topic", "create", &topic, "-p", "8"]);
        let output = cluster.produce(&["produce", &topic, "--key-separator", ":"], file);
        assert!(output.status.success(), "{}", stderr(&output));
        let expected = ["customer-7={\"order\": 1}", "customer-7={\"order\": 2}"];
        assert_eq!(held(&cluster, &topic), expected, "file {number}");
    }
}

#[test]
fn text_of_another_code_page_does_not_go_unnoticed() {
    let cluster = Cluster::start();
    cluster.done(&["topic", "create", "names"]);
    let output = cluster.produce(&["produce", "names"], b"M\xfcller\nMeier\n");
    assert!(output.status.success(), "{}", stderr(&output));
    assert!(stderr(&output).contains("1 line not in UTF-8"), "{}", stderr(&output));
}

#[test]
fn a_topic_can_be_copied_and_keys_deleted_from_the_shell() {
    let cluster = Cluster::start();
    for topic in ["from", "to"] {
        cluster.done(&["topic", "create", topic, "-c", "cleanup.policy=compact"]);
    }
    let lines = r#"{"key": "a", "value": "two\nlines", "headers": [{"key": "h", "value": null}], "timestamp_ms": 1769860800000}
        {"key": {"base64": "/w=="}, "value": ""}

        {"key": "a", "value": null}
    "#;
    let output = cluster.produce(&["produce", "from", "--input", "json"], lines.as_bytes());
    assert!(output.status.success(), "{}", stderr(&output));
    let printed = cluster.done(&["consume", "from", "-o", "json"]);
    assert!(printed.lines().count() == 3 && printed.contains(r#""value":null"#), "{printed}");
    let copied = cluster.produce(&["produce", "to", "--input", "json"], printed.as_bytes());
    assert!(copied.status.success(), "{}", stderr(&copied));
    let copy = cluster.done(&["consume", "to", "-o", "json"]);
    assert_eq!(copy.replace(r#""topic":"to""#, r#""topic":"from""#), printed);
    let help = stdout(&cluster.cli(&["produce", "--help"]));
    assert!(help.contains("tombstone"), "{help}");
}

#[test]
fn an_advertised_address_that_cannot_be_reached_is_named_with_its_setting() {
    let dead = nobody();
    let cluster = Cluster::start_with(|config| config.listen.advertise = Some(dead.clone()));
    let arguments = ["--server", &cluster.server, "--timeout", "5s"];
    crate::cli(cluster.folder.path(), &[&arguments[..], &["topic", "create", "orders"]].concat());
    let produce = [&arguments[..], &["produce", "orders"]].concat();
    let output = crate::cluster::produce(cluster.folder.path(), &produce, b"hello\n");
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(5), "{said}");
    assert!(said.contains("published 0 records"), "{said}");
    assert!(said.contains(&dead) && said.contains("listen.advertise"), "{said}");
}

#[test]
fn a_topic_beyond_a_limit_is_refused_at_once_with_the_limits_name() {
    let cluster = Cluster::start_with(|config| config.limits.partitions = 50);
    // If the CLI retried until the timeout, this test would hang.
    let patient = ["--server", &cluster.server, "--timeout", "1h"];
    let create = |partitions| {
        let create = ["topic", "create", "wide", "-p", partitions];
        crate::cli(cluster.folder.path(), &[&patient[..], &create].concat())
    };
    let output = create("1000000");
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains("limits.partitions"), "{}", stderr(&output));
    assert!(stderr(&output).contains("raise the limit"), "{}", stderr(&output));
    assert!(create("5").status.success());
}

#[test]
fn settings_copied_from_kafka_are_taken_and_what_differs_is_said() {
    let cluster = Cluster::start();
    let settings =
        ["max.message.bytes=1048588", "cleanup.policy=[delete]", "min.insync.replicas=2"];
    let mut create = vec!["topic", "create", "orders"];
    create.extend(settings.iter().flat_map(|setting| ["-c", setting]));
    let output = cluster.cli(&create);
    let said = stderr(&output);
    assert!(output.status.success(), "{said}");
    assert!(said.contains("max.message.bytes was set to its maximum, 1048576"), "{said}");
    let output = cluster.cli(&["topic", "alter", "orders", "-c", "retention.ms=2d"]);
    assert!(stdout(&output).contains("172800000 (2d)"), "{}", stdout(&output));
}
