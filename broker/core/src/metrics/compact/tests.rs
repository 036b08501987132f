//! Tests the bound on the series of compact metrics, and what their sums contain.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_wire::v1;

use super::*;
use crate::metrics::{
    ClusterFigures, GroupLag, PartitionFigures, QueueFigures, ReplicaFigures, ScrapeFigures,
    TransactionFigures, UNKNOWN_COMMIT,
};

const NODES: u64 = 200;

fn compact(series_max: u32) -> Metrics {
    Metrics::for_broker(series_max, true, UNKNOWN_COMMIT)
}

fn leader(topic: &str, partition: u32) -> ReplicaFigures {
    ReplicaFigures {
        topic: topic.to_owned(),
        partition,
        is_leader: true,
        leader_epoch: 1,
        high_watermark: 10,
        size_bytes: 100,
        replicas: Some((3, 3)),
        ..ReplicaFigures::default()
    }
}

/// Numbers names from the oldest to the newest.
fn by_age<S: AsRef<str>>(names: &[S]) -> impl Iterator<Item = (u64, &str)> {
    (1..).zip(names.iter().map(AsRef::as_ref))
}

fn samples(metrics: &Metrics, figures: &ScrapeFigures) -> Vec<String> {
    let page = metrics.render(figures);
    page.lines().filter(|line| !line.starts_with('#')).map(ToOwned::to_owned).collect()
}

#[track_caller]
fn assert_has(samples: &[String], expected: &[&str]) {
    for sample in expected {
        assert!(samples.contains(&format!("highwater_{sample}")), "{sample} in {samples:#?}");
    }
}

/// Returns the samples of a node on which everything that can have a series has one.
fn all_samples(topics: usize, partitions: u32) -> Vec<String> {
    let metrics = compact(COMPACT_SERIES_MAX);
    let suffix = |number: usize| if number.is_multiple_of(2) { DEAD_LETTER_SUFFIX } else { "" };
    let names: Vec<String> = (0..topics).map(|it| format!("t{it}{}", suffix(it))).collect();
    metrics.choose_own_series(by_age(&names), by_age(&names));
    let mut figures = ScrapeFigures::default();
    for name in &names {
        metrics.topic(name).produced(1);
        figures.replicas.extend((0..partitions).map(|partition| leader(name, partition)));
        let (group, topic) = (name.clone(), name.clone());
        figures.group_lags.push(GroupLag { group, topic, records: 1, seconds: Some(1.0) });
    }
    for (replica, node) in figures.replicas.iter_mut().zip((1..NODES).cycle()) {
        replica.follower_lag_entries = vec![(node, 1)];
    }
    let letters = figures.replicas.iter().filter(|it| it.topic.ends_with(DEAD_LETTER_SUFFIX));
    let dead_letters = letters.map(|it| (it.topic.clone(), it.partition, 1)).collect();
    metrics.set_partition_figures(PartitionFigures { missing_replicas: 0, dead_letters });
    let pairs = || names.iter().map(|name| ((name.clone(), name.clone()), 1));
    metrics.set_partitions_without_offset(pairs());
    metrics.set_held_back_records(pairs());
    metrics.set_transaction_figures(TransactionFigures {
        open: names.iter().map(|name| (name.clone(), Duration::ZERO)).collect(),
        unstable_offsets: names.iter().map(|name| (name.clone(), 1)).collect(),
    });
    let states: Vec<_> =
        (0..64).filter_map(|it| v1::QueuePartitionState::try_from(it).ok()).collect();
    let queue = |queue| QueueFigures { queue, states: states.clone(), ..Default::default() };
    metrics.set_queue_figures(names.iter().cloned().map(queue).collect());
    metrics.set_cluster_figures(Some(ClusterFigures {
        stalled_nodes: (1..=NODES).collect(),
        leaderless: Some(figures.replicas.iter().map(|it| (&*it.topic, it.partition)).collect()),
        ..ClusterFigures::default()
    }));
    let words: Vec<&'static str> = (0..300).map(|it| &*format!("w{it}").leak()).collect();
    for &method in &words {
        words[..17].iter().for_each(|&code| metrics.request_done(method, code, Some(0.1)));
    }
    words[..100].iter().for_each(|&reason| metrics.produce_failed(reason));
    samples(&metrics, &figures)
}

#[test]
fn node_has_at_most_5_000_series_with_30_000_partitions() {
    for (topics, partitions) in [(1, 30_000), (10_000, 3)] {
        let series = all_samples(topics, partitions).len();
        assert!(series <= 5_000, "{series} series with {topics} topics");
    }
}

/// Returns a series' name, and the names of the labels that Prometheus stores from the broker.
fn shape(series: &str) -> (&str, BTreeSet<&str>) {
    let name = series.split(['{', ' ']).next().unwrap();
    let labels = series.split(['{', ',', '}']).filter_map(|label| label.split_once('='));
    let stored =
        labels.filter(|(key, value)| *value != "\"\"" && !["job", "instance"].contains(key));
    (name, stored.map(|(key, _)| key).collect())
}

#[test]
fn alerts_and_dashboards_are_tested_with_series_that_compact_metrics_have() {
    let samples = all_samples(2, 1);
    let served: BTreeSet<_> = samples.iter().map(|sample| shape(sample)).collect();
    let tests = include_str!("../../../../../deploy/prometheus/compact_test.yml");
    let inputs = tests.lines().filter(|line| !line.ends_with("# not compact"));
    let inputs: Vec<_> =
        inputs.filter_map(|it| it.split_once("series: '")?.1.split('\'').next()).collect();
    assert!(!inputs.is_empty());
    for series in inputs {
        assert!(served.contains(&shape(series)), "{series} is not served");
    }
}

#[test]
fn partitions_are_combined_by_topic_and_the_newest_topics_are_summed() {
    let metrics = compact(2);
    let topics =
        ["old", "new", "newer", "__audit", "a.dead-letter", "b.dead-letter", "c.dead-letter"];
    metrics.choose_own_series(by_age(&topics), std::iter::empty());
    let mut replicas = topics.map(|topic| leader(topic, 0)).to_vec();
    let lagging = vec![(2, 7), (3, 5)];
    replicas.extend([
        ReplicaFigures {
            replicas: Some((1, 1)),
            follower_lag_entries: lagging,
            ..leader("old", 1)
        },
        ReplicaFigures { replicas: Some((3, 2)), leader_epoch: 4, ..leader("old", 2) },
        ReplicaFigures {
            is_leader: false,
            is_quarantined: true,
            replicas: None,
            ..leader("old", 3)
        },
        ReplicaFigures { follower_lag_entries: vec![(2, 6)], ..leader("new", 1) },
    ]);
    let dead_letters = [0, 1].map(|partition| ("c.dead-letter".to_owned(), partition, 4)).into();
    metrics.set_partition_figures(PartitionFigures { missing_replicas: 0, dead_letters });
    assert_has(
        &samples(&metrics, &ScrapeFigures { replicas, ..Default::default() }),
        &[
            r#"partition_leader{topic="old",partition=""} 3"#,
            r#"partition_leader{topic="__audit",partition=""} 1"#,
            r#"partition_leader{topic="other",partition=""} 3"#,
            r#"partition_leader_epoch{topic="old",partition=""} 3"#,
            r#"partition_high_watermark{topic="old",partition=""} 30"#,
            r#"partition_log_bytes{topic="old",partition=""} 300"#,
            r#"partition_quarantined{topic="old",partition=""} 1"#,
            r#"partition_replicas{topic="old",partition=""} 3"#,
            r#"partition_in_sync_replicas{topic="old",partition=""} 2"#,
            r#"partition_dead_letters{topic="other.dead-letter",partition=""} 8"#,
            r#"follower_lag_entries{topic="",partition="",node="2"} 7"#,
            "partitions_under_replicated 1",
            "partitions_without_spare 1",
            "series_summed 1",
        ],
    );
}

#[test]
fn queue_is_named_by_its_age_even_if_an_older_one_is_led_elsewhere() {
    let metrics = compact(1);
    metrics.choose_own_series(std::iter::empty(), by_age(&["old", "new"]));
    metrics.set_queue_figures(vec![QueueFigures { queue: "new".into(), ..Default::default() }]);
    let samples = samples(&metrics, &ScrapeFigures::default());
    assert_has(&samples, &[r#"queue_filtered_events{queue="other"} 0"#]);
}

#[test]
fn group_that_is_far_behind_is_named_before_one_with_a_larger_lag() {
    let lags = [("busy", 900, 2.0), ("stuck", 1, 600.0), ("a.dead-letter.returned", 5, 9_000.0)];
    let group_lags = lags.map(|(group, records, seconds)| GroupLag {
        group: group.to_owned(),
        topic: "t".to_owned(),
        records,
        seconds: Some(seconds),
    });
    let figures = ScrapeFigures { group_lags: group_lags.into(), ..Default::default() };
    assert_has(
        &samples(&compact(1), &figures),
        &[
            r#"group_lag_seconds{group="stuck",topic="t"} 600.0"#,
            r#"group_lag_seconds{group="other",topic="other"} 2.0"#,
        ],
    );
}

#[test]
fn requests_beyond_the_limit_are_still_counted() {
    let metrics = compact(1);
    (0..250).for_each(|it| metrics.request_done(format!("m{it}").leak(), "OK", Some(0.1)));
    metrics.request_done("m0", "OK", None);
    assert_has(
        &samples(&metrics, &ScrapeFigures::default()),
        &[
            r#"requests_total{method="m0",code="OK"} 2"#,
            r#"requests_total{method="other",code="OK"} 50"#,
            r#"request_seconds_count{method="other"} 210"#,
        ],
    );
}
