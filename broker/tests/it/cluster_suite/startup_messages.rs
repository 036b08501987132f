//! What a starting node logs and reports, and how the log shows text that it did not choose.

use highwater_testing::free_address;

use super::nodes::Nodes;
use super::processes::Process;
use crate::harness::*;

/// Runs a node until it has logged that it is ready, and returns its log.
async fn startup_log(flags: &[String]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut process = Process::prepare(dir.path().join("data"), &free_address(), flags);
    // An invalid filter, so that `log.level` applies even if the tests run with `RUST_LOG`.
    process.variables.push(("RUST_LOG", "broker=invalid".into()));
    process.run();
    until("the ready line", || async { process.log_output().contains("ready: node") }).await;
    process.log_output()
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_shows_bound_and_advertised_addresses() {
    let (kafka, registry) = (free_address(), free_address());
    let flags = [
        "--advertise=grpc.example:1".to_owned(),
        format!("--kafka-listen={kafka}"),
        "--set=kafka.advertise=kafka.example:2".to_owned(),
        format!("--web-listen={}", free_address()),
        "--set=web.advertise=web.example:3".to_owned(),
        format!("--schema-listen={registry}"),
    ];
    let log = startup_log(&flags).await;
    for expected in [
        "advertising grpc.example:1 to clients, kafka.example:2 to Kafka clients, web.example:3 to",
        &format!(
            "(advertised as grpc.example:1), Kafka on {kafka} (advertised as kafka.example:2)"
        ),
        &format!("schema registry on {registry}"),
        "health and metrics on 127.",
        "console on http://web.example:3",
    ] {
        assert!(log.contains(expected), "{expected}: {log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_directives_accept_released_module_paths() {
    // `replica` logs the first message, and `broker` the second.
    for (level, expected) in [
        ("broker=info,highwater_broker=info", [true, true]),
        ("broker=info,highwater_broker::replica=info", [true, false]),
        ("broker=info,highwater_broker::replica::engine=debug", [true, false]),
        ("broker=info,highwater_broker::replica::worker=debug", [true, false]),
        ("info,highwater_broker::replica=off", [false, true]),
        ("info,highwater_broker::replica::worker=off,highwater_broker::broker=off", [true, false]),
    ] {
        let flags = [
            format!("--set=log.level={level}"),
            "--kafka-listen=off".to_owned(),
            "--web-listen=off".to_owned(),
            "--schema-listen=off".to_owned(),
        ];
        let log = startup_log(&flags).await;
        let logged = ["opening the logs", "advertising"].map(|message| log.contains(message));
        assert_eq!(logged, expected, "{level}: {log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn control_characters_are_escaped_in_both_log_formats() {
    for format in ["pretty", "json"] {
        let flags = [
            format!("--set=log.format={format}"),
            "--kafka-listen=off".to_owned(),
            "--web-listen=off".to_owned(),
            "--advertise=a\u{1b}c\nb\u{9b}\u{202e}:1".to_owned(),
        ];
        let log = startup_log(&flags).await;
        assert!(log.contains(r"c\nb") && log.contains(r"\u202e:1"), "{log:?}");
        assert!(!log.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{log:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_node_reports_that_a_reachable_seed_has_no_majority() {
    let mut nodes = Nodes::start(|_| {}).await;
    nodes.stop(1).await;
    nodes.stop(2).await;
    let empty = nodes.prepare_extra_node();
    nodes.run(empty).await;
    nodes.wait_until_blocked_by(empty, &[&nodes.seeds()[0], "a majority of the nodes"]).await;
    nodes.run_all().await;
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn text_log_has_module_paths_only_when_it_is_verbose() {
    for (format, level, has_paths) in
        [("pretty", "info", false), ("pretty", "debug", true), ("json", "info", true)]
    {
        let flags = [
            format!("--set=log.format={format}"),
            format!("--set=log.level={level}"),
            "--kafka-listen=off".to_owned(),
            "--web-listen=off".to_owned(),
            "--schema-listen=off".to_owned(),
        ];
        let log = startup_log(&flags).await;
        assert_eq!(log.contains("highwater_broker_core::"), has_paths, "{log}");
    }
}
