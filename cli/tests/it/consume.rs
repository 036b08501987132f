//! The filter and the table of `consume`.

use crate::cluster::Cluster;
use crate::stderr;

fn with_orders() -> Cluster {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders", "-c", "retention.ms=-1"]);
    let lines = r#"{"key": "a", "value": "{\"total\":5}", "timestamp_ms": 1}
        {"key": "customer-7", "value": "{\"total\":120}", "timestamp_ms": 2}
        {"key": "注文", "value": "Refund", "headers": [{"key": "h", "value": "v"}], "timestamp_ms": 3}
        {"value": null, "timestamp_ms": 4}"#;
    let output = cluster.produce(&["produce", "orders", "--input", "json"], lines.as_bytes());
    assert!(output.status.success(), "{}", stderr(&output));
    cluster
}

#[test]
fn filter_selects_events_and_only_matches_count() {
    let cluster = with_orders();
    let consume = ["consume", "orders", "-f", "%o", "--filter"];
    for (options, offsets) in [
        (&["json.total>=100 OR refund"][..], "12"),
        (&["header.h=v"], "2"),
        (&["key!=a", "-n", "2"], "12"),
        (&["key!=a", "-n", "1", "--follow"], "1"),
        (&["key!=a", "-n", "1", "-g", "audit"], "1"),
        (&["", "-n", "1", "-g", "audit"], "2"),
    ] {
        assert_eq!(cluster.run_ok(&[&consume, options].concat()), offsets, "{options:?}");
    }
    for (arguments, code, message) in [
        (&["orders", "--filter", "json.total>500"][..], 0, "no match in 4 events"),
        (&["orders", "--filter", "total>5"], 2, "json.total>5"),
        (&["--queue", "jobs", "--filter", "a"], 2, "cannot be used with"),
    ] {
        let output = cluster.cli(&[&["consume"], arguments].concat());
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(stderr(&output).contains(message), "{output:?}");
    }
}

#[test]
fn table_aligns_values_after_keys_of_any_width() {
    insta::assert_snapshot!(with_orders().run_ok(&["consume", "orders", "-o", "table"]), @r#"
    PARTITION  OFFSET        TIMESTAMP                 KEY         VALUE
    0          0             1970-01-01T00:00:00.001Z  a           {"total":5}
    0          1             1970-01-01T00:00:00.002Z  customer-7  {"total":120}
    0          2             1970-01-01T00:00:00.003Z  注文        Refund
    0          3             1970-01-01T00:00:00.004Z  -           -
    "#);
}

fn run(cluster: &Cluster, options: &str) -> String {
    cluster.run_ok(&Vec::from_iter(["consume"].into_iter().chain(options.split(' '))))
}

#[test]
fn range_includes_its_start_and_excludes_its_end() {
    let cluster = with_orders();
    for (options, offsets) in [
        ("--offset 1 --until 3", "12"),
        ("--offset -3 --until -1", "12"),
        ("-o 2 --until 2", ""),
        ("--until 99", "0123"),
        ("--until 1970-01-01T00:00:00.003Z", "01"),
        ("--until now", "0123"),
    ] {
        assert_eq!(run(&cluster, &format!("orders -f %o {options}")), offsets, "{options}");
    }
    let seconds = cluster.cli(&["consume", "orders", "--until", "1798756030"]);
    assert!(crate::stderr(&seconds).contains("@SECONDS"), "{seconds:?}");
    for options in [["--offset=3", "--until=1"], ["--offset=1", "-o1"], ["--until=1", "--follow"]] {
        let output = cluster.cli(&[&["consume", "orders"][..], &options[..]].concat());
        assert_eq!(output.status.code(), Some(2), "{output:?}");
    }
}

#[test]
fn several_topics_are_read_in_turn_or_together() {
    let cluster = with_orders();
    cluster.run_ok(&["topic", "create", "refunds"]);
    cluster.publish("refunds", "a\nb\n");
    assert_eq!(run(&cluster, "refunds,orders refunds -f %o"), "010123");
    assert_eq!(run(&cluster, "refunds orders -f %o -n 3"), "010");
    assert!(run(&cluster, "refunds orders -o table").starts_with("TOPIC    PARTITION"));
    let read = |options: &str| run(&cluster, &format!("refunds orders -f %t%o\\n {options}"));
    for printed in [read("--follow -n 6"), read("-g audit -n 3") + &read("-g audit -n 3")] {
        let mut events: Vec<&str> = printed.lines().collect();
        events.sort_unstable();
        assert_eq!(events, ["orders0", "orders1", "orders2", "orders3", "refunds0", "refunds1"]);
    }
    let missing = cluster.cli(&["consume", "orders", "missing"]);
    assert_eq!((missing.status.code(), missing.stdout.len()), (Some(3), 0));
}

#[test]
fn template_that_names_a_format_selects_it() {
    let cluster = with_orders();
    assert_eq!(run(&cluster, "orders -f json"), run(&cluster, "orders -o json"));
    assert!(stderr(&cluster.cli(&["consume", "orders", "-f", "csv"])).contains("takes a template"));
}

#[test]
fn wildcard_that_matches_nothing_suggests_a_filter_that_does() {
    let cluster = with_orders();
    for (filter, suggested) in
        [("key=cust*", "key~cust"), ("json.total=^12.*", "json.total~12"), ("cust%", "cust")]
    {
        let output = cluster.cli(&["consume", "orders", "--filter", filter]);
        assert!(stderr(&output).contains(&format!("Write {suggested} to")), "{output:?}");
        assert_eq!(run(&cluster, &format!("orders -f %o --filter {suggested}")), "1");
    }
}

#[test]
fn partitions_are_merged_by_timestamp_and_keep_their_offset_order() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "grown", "--partitions=3"]);
    for partition in ["2", "0"] {
        let times = (1..=200).chain([7]).enumerate();
        let lines: Vec<_> = times
            .map(|(key, ms)| format!(r#"{{"key": {key}, "value": 0, "timestamp_ms": {ms}}}"#))
            .collect();
        let produce = ["produce", "grown", "--input", "json", "-p", partition];
        let output = cluster.produce(&produce, lines.join("\n").as_bytes());
        assert!(output.status.success(), "{}", stderr(&output));
    }
    let pairs: Vec<_> = (0..199).map(|offset| format!("0:{offset} 2:{offset} ")).collect();
    let all = cluster.run_ok(&["consume", "grown", "-f", "%p:%o "]);
    assert_eq!(all, pairs.concat() + "0:199 0:200 2:199 2:200 ");
    assert_eq!(cluster.run_ok(&["consume", "grown", "-f", "%p", "-n", "3"]), "020");
    assert_eq!(cluster.run_ok(&["consume", "grown", "-f", "%p", "--until", "2"]), "0202");
    assert_eq!(cluster.run_ok(&["consume", "grown", "-f", "%p:%o ", "--rack", "a"]), all);
}
