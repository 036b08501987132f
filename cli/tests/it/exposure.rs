//! What a node gives away by default, and the short way to a secured cluster.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Output;

use highwater_broker::Broker;
use highwater_broker::config::{Config, Flags};
use highwater_testing::{free_address, soon, until};

use crate::nodes::Nodes;
use crate::{cli, stderr, stdout};

/// Runs the CLI. In `line`, a `+` stands for a space within an argument.
fn run(dir: &Path, line: &str) -> Output {
    let arguments = Vec::from_iter(line.split(' ').map(|it| it.replace('+', " ")));
    cli(dir, &Vec::from_iter(arguments.iter().map(String::as_str)))
}

fn run_ok(dir: &Path, line: &str) -> String {
    let output = run(dir, line);
    assert!(output.status.success(), "{line}: {output:?}");
    stdout(&output)
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

#[tokio::test(flavor = "multi_thread")]
async fn exposed_node_is_ready_only_while_authorization_is_on() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = Config::in_process(dir.path().join("data"));
    (config.listen.client, config.listen.advertise) =
        ("0.0.0.0:0".into(), Some("node-1:7420".into()));
    let broker = Broker::start(config).await.unwrap();
    let admin = format!("-y --server unix:{}", dir.path().join("data/admin.sock").display());
    until("the reason", || async {
        stdout(&run(dir.path(), &format!("{admin} cluster health"))).contains("auth.anonymous")
    })
    .await;
    assert!(!broker.node().ready_state().ready);
    run_ok(dir.path(), &format!("{admin} user add ada --may admin+cluster"));
    run_ok(dir.path(), &format!("{admin} auth on"));
    soon("readiness", broker.wait_ready()).await;
    for state in ["open", "observe"] {
        let rejected = run(dir.path(), &format!("{admin} auth {state}"));
        assert!(stderr(&rejected).contains("node 1 would refuse its clients"), "{rejected:?}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn secured_node_admits_no_node_without_a_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = Config::in_process(dir.path().join("first"));
    config.auth.is_initially_on = true;
    let first = Broker::start(config).await.unwrap();
    first.wait_ready().await;
    let mut config = Config::in_process(dir.path().join("second"));
    config.node.seeds = vec![first.internal_addr().to_string()];
    let second = Broker::start(config).await.unwrap();
    until("the reason", || async {
        second
            .node()
            .ready_state()
            .checks
            .iter()
            .any(|it| it.contains("only nodes with a certificate"))
    })
    .await;
    assert_eq!(first.node().shared_view().nodes.len(), 1);
    second.stop().await;
    first.stop().await;
}

#[test]
fn data_directory_and_backup_are_closed_to_other_users() {
    let nodes = Nodes::start_with(1, |_| {});
    let (data, backup) = (&nodes.data_dirs[0], nodes.dir.path().join("backup"));
    nodes.kill(&[0]);
    std::fs::create_dir(&backup).unwrap();
    for path in [data, &backup] {
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
    }
    nodes.restart(&[0], || ());
    nodes.run_ok("topic create orders");
    nodes.run_ok(&format!("backup create {}", backup.display()));
    assert_eq!([mode(data), mode(&backup)], [0o700; 2]);
}

#[test]
fn key_is_not_sent_to_another_machine_in_plaintext() {
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("key");
    std::fs::write(&key, "test-key").unwrap();
    let refused = run(
        dir.path(),
        &format!("--server node-1.invalid --api-key-file {} topic list", key.display()),
    );
    assert!(stderr(&refused).contains("HIGHWATER_PLAIN_SECRETS=accepted"), "{refused:?}");
}

#[test]
fn permission_that_can_match_nothing_is_rejected() {
    let nodes = Nodes::start_with(1, |_| {});
    for line in [
        "user may shop consume topic orders,payroll",
        "user may shop consume topic or*ers",
        "user may shop consume queue a,b",
        "acl add --principal shop --deny read --topic orders* --host 10.0.0.1",
        "acl add --principal shop --deny read --topic orders --host 10.0.0.0/8",
        "acl add --principal Group:contractors --deny read --topic orders",
        "acl add --principal shop --deny read --topic orders --host 0.0.0.0",
        "acl add --principal team-* --deny read --topic orders",
        "acl add --principal bob,eve --deny read --topic orders",
        "acl add --principal User:User:bob --deny read --topic orders",
        "acl add --principal shop --deny write --queue charges",
        "acl add --principal shop --deny cluster-action --topic orders",
        "acl add --principal shop --deny read --group hr.*",
        "acl add --principal shop --deny read --group * --prefixed",
    ] {
        assert!(!nodes.run(line).status.success(), "{line}");
    }
    assert_eq!(nodes.run_ok("acl list -o json").trim(), "[]");
}

#[test]
fn topics_do_not_share_schedule_ids() {
    let nodes = Nodes::start_with(1, |config| config.schedules.partitions = 1);
    for (topic, interval) in [("bookings", "1h"), ("fleet", "2h")] {
        nodes.run_ok(&format!("topic create {topic}"));
        nodes.produce(&format!("produce {topic} --delay 1d --id x9"), &format!("for {topic}\n"));
        nodes.produce(&format!("produce {topic} --every {interval} --id report"), "report\n");
    }
    nodes.kill(&[0]);
    nodes.restart(&[0], || ());
    let listed = nodes.run_ok("schedule list");
    assert!(listed.contains("every 1h") && listed.contains("every 2h"), "{listed}");
    assert!(stderr(&nodes.run("schedule cancel x9")).contains("both have a schedule 'x9'"));
    assert!(nodes.run_ok("schedule describe x9 --topic fleet").contains("for fleet"));
    nodes.run_ok("schedule cancel x9 --topic bookings");
    assert!(nodes.run_ok("schedule describe x9").contains("for fleet"));
    nodes.run_ok("schedule cancel x9");
}

#[tokio::test(flavor = "multi_thread")]
async fn init_writes_a_secured_cluster_that_can_grow() {
    let dir = tempfile::tempdir().unwrap();
    let (root, files) = (dir.path(), dir.path().join("cluster"));
    run_ok(root, &format!("cluster init --dir {} a b c", files.display()));
    run_ok(root, &format!("cluster init --dir {} d a", files.display()));
    assert_eq!([mode(&files.join("ca.key")), mode(&files.join("a/node.key"))], [0o600; 2]);
    let internal = ["a", "b", "c", "d"].map(|host| (host, free_address()));
    let mut brokers = Vec::new();
    for (host, own) in &internal {
        // All nodes run on this machine, so only their paths and addresses change.
        let file = files.join(host).join("broker.toml");
        let mut text = std::fs::read_to_string(&file)
            .unwrap()
            .replace("/etc/highwater", files.join(host).to_str().unwrap());
        for (other, address) in &internal {
            text = text.replace(&format!("\"{other}:7421"), &format!("\"{address}"));
        }
        std::fs::write(&file, text).unwrap();
        let client = free_address();
        let set = [
            format!("node.data_dir={}", root.join(host).display()),
            format!("listen.internal={own}"),
            format!("listen.client={client}"),
            format!("listen.advertise={client}"),
            "listen.http=127.0.0.1:0".into(),
            "kafka.listen=off".into(),
            "web.listen=off".into(),
            "schemas.listen=off".into(),
        ];
        let flags = Flags { config: Some(file), set: set.into(), ..Flags::default() };
        brokers.push(Broker::start(Config::load(&flags, []).unwrap()).await.unwrap());
    }
    for broker in &brokers {
        soon("readiness", broker.wait_ready()).await;
    }
    let admin = format!("--server unix:{}", root.join("d/admin.sock").display());
    run_ok(root, &format!("{admin} user add ada --may admin+cluster"));
    std::fs::write(root.join("key"), run_ok(root, &format!("{admin} user key add ada"))).unwrap();
    let anonymous = format!(
        "--server https://{} --ca-file {}/ca.pem --timeout 60s",
        brokers[3].client_addr(),
        files.display()
    );
    assert!(stderr(&run(root, &format!("{anonymous} topic list"))).contains("NOT_AUTHENTICATED"));
    let health = format!("{anonymous} --api-key-file {}/key cluster health --wait", root.display());
    assert!(run_ok(root, &health).starts_with("healthy"));
    for broker in brokers {
        broker.stop().await;
    }
}
