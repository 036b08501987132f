//! What `mirror verify`, `promote` and `failover` report, carry over and keep.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::mirrors::{
    assert_exits, publish, start, wait_for, wait_for_finding, wait_until_caught_up, words,
};
use crate::stderr;

fn run(cluster: &Cluster, command: &str) -> String {
    cluster.run_ok(&words(command))
}

fn json_of(cluster: &Cluster, command: &str) -> Value {
    cluster.json(&words(&format!("{command} -o json")))
}

/// Returns the first finding of this kind in a verification.
#[track_caller]
fn finding<'a>(verification: &'a Value, kind: &str) -> &'a Value {
    let mut findings = verification["findings"].as_array().unwrap().iter();
    findings.find(|it| it["kind"] == kind).unwrap_or_else(|| panic!("no {kind} in {verification}"))
}

fn wait_for_problem(target: &Cluster, text: &str) {
    wait_for(target, "mirror describe old", |it| it["problems"].to_string().contains(text));
}

#[test]
fn waiting_dead_letters_survive_a_promotion_and_closed_ones_stay_closed() {
    let (source, target) = start();
    run(&source, "queue create work --topic shop.orders");
    run(&source, "consume --queue work --reject -n 3");
    let waiting = |cluster: &Cluster| {
        let listed = run(cluster, "queue dead-letters work");
        listed.lines().filter(|line| line.starts_with("0:")).count()
    };
    source
        .runtime
        .block_on(highwater_testing::until("the letters", || async { waiting(&source) == 3 }));
    run(&source, "queue skip work --offset 1 --yes");
    run(&target, "mirror create old --topics shop.*");
    wait_for(&target, "mirror describe old", |it| it["topics"][0]["copied_offsets"] == 3);
    run(&target, "queue create work --topic shop.orders --from end");
    wait_for_problem(&target, "has 2 waiting dead letters at the source");
    assert_exits(&target, "mirror verify old", 1);

    run(&target, "topic delete work.dead-letter --yes");
    run(&target, "mirror alter old --topics shop.* --topics work.*");
    let promoted = target.cli(&words("mirror promote old --topics shop.orders --timeout 1m"));
    assert!(stderr(&promoted).contains("switch that topic too"), "{promoted:?}");
    run(&target, "mirror promote old --timeout 1m");
    let again = target.cli(&words("mirror promote old --timeout 1m"));
    assert!(
        again.status.success() && stderr(&again).contains("already been promoted"),
        "{again:?}"
    );
    assert_eq!(waiting(&target), 2);
    run(&target, "queue redrive work");
    assert_eq!(run(&target, "consume --queue work -n 2"), "a\nc\n");
    assert_eq!(waiting(&target), 0);
}

#[test]
fn jobs_that_waited_through_a_change_of_the_filter_survive_a_promotion() {
    let (source, target) = start();
    let publish = |cluster: &Cluster, key: &str, value: &str| {
        let command = format!("produce shop.orders --key {key}");
        assert!(cluster.produce(&words(&command), value.as_bytes()).status.success());
    };
    run(&source, "queue create work --topic shop.orders --filter key=old");
    run(&target, "mirror create old --topics shop.*");
    wait_for_problem(&target, "exists only at the source");
    run(&target, "queue create work --topic shop.orders --filter key=stale");
    publish(&source, "old", "kept");
    run(&source, "queue alter work --filter key=new");
    for (key, value) in [("old", "filtered"), ("stale", "filtered"), ("new", "waiting")] {
        publish(&source, key, value);
    }
    run(&target, "mirror promote old --timeout 1m");
    publish(&target, "old", "filtered");
    publish(&target, "new", "later");
    assert_eq!(run(&target, "consume --queue work -n 3"), "kept\nwaiting\nlater\n");
}

#[test]
fn only_unacknowledged_reports_of_lost_jobs_survive_a_promotion() {
    let (source, target) = start();
    run(&target, "mirror create old --topics shop.*");
    wait_until_caught_up(&target);
    for cluster in [&source, &target] {
        for queue in ["told", "untold"] {
            run(cluster, &format!("queue create {queue} --topic shop.orders --on-failure keep"));
        }
    }
    run(&source, "topic trim shop.orders --to 2 --yes");
    assert_exits(&source, "consume --queue told", 1);
    run(&target, "mirror promote old --timeout 1m");
    assert_eq!(run(&target, "consume --queue told"), "");
    let untold = target.cli(&words("consume --queue untold"));
    assert!(stderr(&untold).contains("has lost 2 of its unfinished events"), "{untold:?}");
    assert_eq!(json_of(&target, "queue describe told")["partitions"][0]["expired"], 2);
}

#[test]
fn jobs_that_the_source_has_finished_and_deleted_are_not_lost_in_a_promotion() {
    let (source, target) = start();
    run(&target, "mirror create old --topics shop.*");
    wait_until_caught_up(&target);
    // The copy loses the jobs while the source has no queue to follow.
    run(&target, "queue create work --topic shop.orders --on-failure keep");
    run(&source, "topic trim shop.orders --to 2 --yes");
    wait_for(&target, "queue describe work", |it| it["partitions"][0]["expired"] == 2);
    run(&source, "queue create work --topic shop.orders --on-failure keep");
    run(&target, "mirror promote old --timeout 1m");
    assert_eq!(run(&target, "consume --queue work"), "c\n");
    assert_eq!(json_of(&target, "queue describe work")["partitions"][0]["expired"], 0);
}

#[test]
fn paused_cleanup_is_mirrored_and_resumes_with_its_source() {
    let (source, target) = start();
    run(&source, "topic alter shop.orders -c cleanup.paused=true");
    run(&target, "mirror create old --topics shop.*");
    wait_until_caught_up(&target);
    let is_paused = |topic: &Value| topic["config"]["cleanup.paused"] == "true";
    wait_for(&target, "topic describe shop.orders", is_paused);
    assert_eq!(json_of(&target, "cluster recover --resume-cleanup"), json!({"resumed": []}));
    run(&source, "cluster recover --resume-cleanup");
    wait_for(&target, "topic describe shop.orders", |topic| !is_paused(topic));
}

#[test]
fn promotion_waits_until_the_source_has_no_pending_schedule() {
    let (source, target) = start();
    // More than a page of another topic's schedules neither hides this one, nor counts.
    run(&source, "topic create other -p 1");
    let others = "earlier\n".repeat(1_100);
    assert!(source.produce(&words("produce other --delay 1d"), others.as_bytes()).status.success());
    let schedule = words("produce shop.orders --delay 100d --id reminder");
    assert!(source.produce(&schedule, b"later\n").status.success());
    run(&target, "mirror create old --topics shop.*");
    wait_for_problem(&target, "1 pending schedule");
    let refused = target.cli(&words("mirror promote old --yes"));
    assert!(
        !refused.status.success() && stderr(&refused).contains("pending schedule"),
        "{refused:?}"
    );
    run(&source, "schedule cancel reminder");
    wait_for(&target, "mirror describe old", |it| !it["problems"].to_string().contains("schedule"));
    run(&target, "mirror promote old --yes --timeout 1m");
}

#[test]
fn failover_names_what_was_never_copied_and_applies_no_stale_setting() {
    const FILE: &str = "topics: {shop.orders: {config: {retention.bytes: 1}}}\n\
                        schedules: {tick: {topic: shop.orders, every: 100d}}\n";
    let (source, target) = start();
    run(&target, "mirror create old --topics shop.*");
    wait_until_caught_up(&target);
    for cluster in [&target, &source] {
        run(cluster, "topic create shop.clash -p 1");
    }
    assert!(
        source.produce(&words("produce shop.orders --delay 100d"), b"later\n").status.success()
    );
    wait_for_problem(&target, "'shop.clash' is not copied");
    wait_for_problem(&target, "1 pending schedule");
    drop(source);
    wait_for_problem(&target, "the source cannot be read");
    let selected = target.cli(&words("mirror failover old --yes --topics shop.clash"));
    assert!(stderr(&selected).contains("'shop.clash' is not copied"), "{}", stderr(&selected));
    assert!(!selected.status.success());

    for _ in 0..2 {
        let verification =
            &json_of(&target, "mirror failover old --yes --timeout 1m")["verification"];
        assert_eq!(
            (&verification["result"], &verification["current"]),
            (&json!("incomplete"), &json!(false))
        );
        assert_eq!(finding(verification, "topic_not_copied")["name"], "shop.clash");
        assert_eq!(finding(verification, "pending_schedules")["count"], 1);
    }
    assert_exits(&target, "mirror promote old", 1);
    wait_for_finding(&target, "unmirrored_offsets");
    let applied = target.produce(&words("apply --only-schedules - -o json"), FILE.as_bytes());
    let steps: Vec<Value> = serde_json::from_slice(&applied.stdout).unwrap();
    assert_eq!(steps.iter().map(|step| &step["what"]).collect::<Vec<_>>(), ["schedule tick"]);
}

#[test]
fn promotion_suspends_retention_and_later_reports_a_forgotten_producer() {
    let (source, target) =
        crate::mirrors::start_with(|config| config.topics.retention_check_ms = 3_600_000);
    run(&source, "topic alter shop.orders -c retention.bytes=0 --yes");
    run(&target, "mirror create old --topics shop.*");
    let promoted = json_of(&target, "mirror promote old --timeout 1m");
    assert_eq!(finding(&promoted["verification"], "retention_suspended")["count"], 3);
    assert_eq!(json_of(&target, "topic describe shop.orders")["config"]["retention.bytes"], "-1");
    wait_for_finding(&target, "retention_suspended");

    assert!(publish(&source));
    let repeated = target.cli(&words("mirror promote old --timeout 1m"));
    assert!(
        !repeated.status.success() && stderr(&repeated).contains("3 offsets"),
        "{}",
        stderr(&repeated)
    );
    run(&source, "topic delete shop.orders --yes");
    run(&source, "topic create shop.orders -p 1");
    wait_for_problem(&target, "was created again at the source");
}

#[test]
fn standby_without_a_store_applies_the_rest_of_a_tiered_primarys_files() {
    const FILE: &str = "topics: {shop.orders: {config: {remote.storage.enable: true}}}\n\
                        queues: {charges: {topic: shop.orders}}\n";
    let (_source, target) = start();
    run(&target, "mirror create old --topics shop.*");
    wait_until_caught_up(&target);
    let applied = target.produce(&words("apply -"), FILE.as_bytes());
    assert!(
        applied.status.success() && stderr(&applied).contains("are not tiered"),
        "{}",
        stderr(&applied)
    );
    run(&target, "queue describe charges");
}
