//! Schedules in restores.

use serde_json::json;

use super::{assert_exit, backup_path, topic_names};
use crate::cluster::Cluster;

fn schedule(cluster: &Cluster, topic: &str, id: &str, value: &str) {
    let arguments = ["produce", topic, "--delay", "1h", "--id", id];
    assert_exit(&cluster.produce(&arguments, value.as_bytes()), 0, "");
}

/// Starts a broker whose topic "later" has the schedules "large" and "small".
fn start() -> Cluster {
    let cluster = Cluster::start_with(|config| config.schedules.partitions = 1);
    cluster.run_ok(&["topic", "create", "later"]);
    schedule(&cluster, "later", "large", &"x".repeat(5_000));
    schedule(&cluster, "later", "small", "x");
    cluster
}

#[test]
fn schedules_are_restored_although_their_topic_now_rejects_them() {
    let cluster = start();
    let path = &backup_path(&cluster);
    let stricter = ["-c", "max.message.bytes=1000", "-c", "cleanup.policy=compact"];
    cluster.run_ok(&[&["topic", "alter", "later", "--yes"], &stricter[..]].concat());
    cluster.run_ok(&["backup", "create", path]);

    let target = Cluster::start();
    target.run_ok(&["backup", "restore", path]);
    assert_eq!(target.run_ok(&["export"]), cluster.run_ok(&["export"]));
    for id in ["large", "small"] {
        target.run_ok(&["schedule", "cancel", id]);
    }
}

#[test]
fn restore_keeps_another_topics_schedule_with_the_same_id() {
    let (cluster, target) = (start(), Cluster::start());
    let path = &backup_path(&cluster);
    cluster.run_ok(&["backup", "create", path]);
    target.run_ok(&["topic", "create", "other"]);
    schedule(&target, "other", "small", "x");
    target.run_ok(&["backup", "restore", path]);
    for topic in ["other", "later"] {
        target.run_ok(&["schedule", "cancel", "small", "--topic", topic]);
    }
}

#[test]
fn only_schedules_adds_the_missing_ones_to_existing_topics() {
    let cluster = start();
    let path = &backup_path(&cluster);
    cluster.run_ok(&["backup", "create", path]);
    for id in ["large", "small"] {
        cluster.run_ok(&["schedule", "cancel", id]);
    }
    let arguments = ["backup", "restore", path, "--only-schedules"];
    let restore = |more: &[&str]| cluster.cli(&[&arguments, more].concat());
    assert_exit(&restore(&["--as", "absent"]), 3, "'absent' does not exist");
    assert_exit(&restore(&["--dry-run"]), 0, "would restore 2 schedules");
    cluster.run_ok(&["topic", "alter", "later", "-c", "max.message.bytes=1000"]);
    assert_exit(&restore(&[]), 1, "rejects schedule 'large'");
    cluster.run_ok(&["topic", "alter", "later", "--unset", "max.message.bytes"]);
    let counts = json!({"restored": 1, "existing": 1, "overdue": 0, "rejected": 0});
    assert_eq!(cluster.json(&[&arguments[..], &["-o", "json"]].concat())["schedules"], counts);
}

#[test]
fn recurring_schedules_survive_a_backup_and_an_export() {
    let cluster = start();
    let path = &backup_path(&cluster);
    let apply = |cluster: &Cluster, text: &str, option: &str| {
        let file = format!("{path}.yaml");
        std::fs::write(&file, text).unwrap();
        cluster.cli(&["apply", &file, option, "--yes"])
    };
    let arguments =
        ["produce", "later", "--id=report", "--cron=0 9 29 2 *", "--time-zone=Asia/Tokyo"];
    assert_exit(&cluster.produce(&arguments, b"1\n2\n"), 2, "exactly one line");
    assert_exit(&cluster.produce(&arguments, b"\xff"), 0, "-02-29");
    let sweep =
        "schedules: {sweep: {topic: later, every: 90m, catch-up: 0s, headers: {a: [x, ~]}}}";
    assert_exit(&apply(&cluster, sweep, "--prune"), 0, "");
    let exported = cluster.run_ok(&["export"]);
    assert!(exported.contains("cron: 0 9 29 2 *") && exported.contains("every: 1h 30m"));
    assert_exit(&apply(&cluster, &exported, "--plan"), 0, "");

    cluster.run_ok(&["backup", "create", path]);
    let [restored, applied] =
        [(); 2].map(|()| Cluster::start_with(|config| config.schedules.partitions = 1));
    restored.run_ok(&["backup", "restore", path]);
    assert_exit(&apply(&applied, &exported.replace("Tokyo", "Kyoto"), "--prune"), 2, "IANA");
    assert!(topic_names(&applied).is_empty());
    assert_exit(&apply(&applied, &exported, "--prune"), 0, "");
    for copy in [restored, applied] {
        assert_eq!(copy.run_ok(&["export"]), exported);
    }

    assert_exit(
        &apply(&cluster, &format!("{sweep}\nprune: {{schedules: ['*']}}"), "--prune"),
        0,
        "",
    );
    let listed = cluster.run_ok(&["schedule", "list"]);
    assert_eq!(["small", "sweep", "report"].map(|id| listed.contains(id)), [true, true, false]);
}

#[test]
fn topics_may_use_the_same_id_in_files() {
    let cluster = start();
    let file = format!("{}.yaml", backup_path(&cluster));
    let apply = |cluster: &Cluster, text: &str| {
        std::fs::write(&file, text).unwrap();
        cluster.cli(&["apply", &file])
    };
    let team = |topic: &str| {
        format!("topics: {{{topic}: {{}}}}\nschedules: {{nightly: {{topic: {topic}, every: 1d}}}}")
    };
    assert_exit(&apply(&cluster, &team("billing")), 0, "");
    assert_exit(&apply(&cluster, &team("mail")), 2, "its topic is 'billing'");
    let second = team("mail").replace("every", "id: nightly, every");
    assert_exit(&apply(&cluster, &second), 2, "name it 'mail/nightly'");
    let second = second.replace("{nightly:", "{mail/nightly:");
    assert_exit(&apply(&cluster, &second), 0, "'billing' has a schedule 'nightly' too");
    let moved = second.replace("topic: mail", "topic: billing");
    assert_exit(&apply(&cluster, &moved), 2, "first cancel it");
    assert_exit(&apply(&cluster, &team("billing")), 0, "");
    let twice = "schedules: {a: {topic: mail, every: 1d}, mail/b: {topic: mail, id: a, every: 2d}}";
    assert_exit(&apply(&cluster, twice), 2, "the same topic and ID");

    let exported = cluster.run_ok(&["export"]);
    assert_eq!(exported.matches("id: nightly").count(), 2, "{exported}");
    let copy = Cluster::start_with(|config| config.schedules.partitions = 1);
    assert_exit(&apply(&copy, &exported), 0, "");
    assert_eq!(copy.run_ok(&["export"]), exported);
}
