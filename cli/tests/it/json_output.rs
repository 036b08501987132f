//! Every command prints JSON with a trailing `-o json`.
//!
//! A scenario has one command on each line, optionally followed by `=>` and its exact output.

use std::path::Path;

use highwater_client::Client;
use highwater_client::ask::Payload;
use highwater_remote::MemoryStore;
use highwater_testing::until;
use serde_json::Value;

use crate::cluster::{Cluster, produce};
use crate::mirrors::{self, words};
use crate::{cli, stderr, stdout, tiered};

const DATA: &str = r#"
    topic create orders
    topic list
    topic describe orders
    topic alter orders -c retention.ms=30d
    topic options
    produce orders
    consume orders -g billing -n 1
    group list
    group describe billing
    group lag billing
    group reset-offsets billing --to start --wait
    topic create billing.dead-letter
    group dead-letters billing
    group redrive billing
    group dismiss billing
    group delete billing --wait => {"group": "billing", "deleted": true}
    queue create jobs --topic orders
    queue list
    queue describe jobs
    queue alter jobs --lock 1m
    queue seek jobs --to start
    queue messages jobs
    queue stuck jobs
    queue retry jobs --all
    queue skip jobs --all
    queue purge jobs
    queue dead-letters jobs
    queue redrive jobs
    queue dismiss jobs
    queue delete jobs => {"name": "jobs", "deleted": true}
    backup create DIR/backup
    backup list DIR/backup
    backup verify DIR/backup
    backup restore DIR/backup --topics orders --as copy
    backup prune DIR/backup --keep-last 1
    produce orders --delay 1h --id later
    schedule list
    schedule describe later
    schedule cancel later
    topic trim orders --to end
    produce orders --transaction import
    transaction list
    transaction describe import
    transaction abort import
    schema register orders-value - --type avro
    schema check orders-value - --type avro
    schema list
    schema get orders-value
    schema compatibility
    schema mode
    export
    schema delete orders-value
    apply DIR/topics.yaml
    topic delete copy => {"name": "copy", "deleted": true}
    service list
    service describe pricing
    service ask pricing tea
    service watch pricing -n 1
    remote check
    remote status
    remote take-over --dry-run
    cluster info
    cluster members
    cluster health --wait
    cluster balance
    cluster rebalance
    cluster drain 1 --undo
    cluster finalize
    cluster lost-events
    cluster recover --all --dry-run"#;

const ACCESS: &str = r#"
    user add ada => {"name": "ada", "has_password": false, "rights": []}
    user password ada --new-password-file DIR/password => {"name": "ada", "password_changed": true}
    user may ada admin cluster => {"name": "ada", "granted": "admin cluster"}
    user key add ada
    user key list ada
    user key revoke ada KEY => {"name": "ada", "id": "KEY", "deleted": true}
    user list
    user describe ada
    auth observe => {"state": "observe"}
    auth on => {"state": "on"}
    auth status
    auth explain ada see topic orders
    auth missing
    auth open => {"state": "open"}
    acl add --principal ada --deny read --topic orders
    acl list
    acl remove --principal ada --deny read --topic orders
    quota set ada connections=9 => {"user": "ada", "client_id": null, "limits": {"connections": 9}}
    quota list
    quota unset ada => {"user": "ada", "client_id": null, "deleted": true}
    quota client set web requests_per_s=5
    quota client list
    quota client unset web => {"user": null, "client_id": "web", "deleted": true}
    user may-not ada admin cluster => {"name": "ada", "revoked": "admin cluster"}
    user remove ada => {"name": "ada", "deleted": true}
    profile create dev localhost:1 => {"name": "dev", "servers": "localhost:1", "current": true, "in_use": true}
    profile use dev
    profile list
    profile delete dev => {"name": "dev", "deleted": true}
    cluster init --dir DIR/nodes node-1 node-2 node-3
    completion bash
    version"#;

const MIRRORING: &str = "
    schema import REGISTRY
    mirror create old --topics shop.*
    mirror alter old --topics shop.orders
    mirror list
    mirror describe old";

const SWITCHING: &str = r#"
    mirror verify old
    mirror promote old
    mirror failover old
    mirror delete old => {"name": "old", "deleted": true}"#;

const NODES: &str = r#"
    cluster add-node 4 => {"node": 4, "removal_cancelled": false, "may_rejoin": true}
    cluster remove-node 4 --wait => {"node": 4, "state": "removed"}
    topic create orders
    cluster move orders -p 0 --to 1,2,3 => {"topic": "orders", "partition": 0, "to": [1, 2, 3]}
    cluster health --wait
    cluster transfer-leader orders -p 0 --to 1
    cluster replace-replica orders -p 0 --node 3 => {"topic": "orders", "partition": 0, "node": 3}"#;

/// These connect to an S3 server themselves, so only their options are checked.
const NEED_S3: &str = "
    remote list
    remote rebuild-manifest
    topic restore";

fn run(dir: &Path, server: &str, scenario: &str) {
    for line in scenario.trim().lines().map(str::trim) {
        let (command, expected) = line.split_once(" => ").unwrap_or((line, ""));
        let command = command.replace("DIR", dir.to_str().unwrap());
        let command = format!("--server {server} --timeout 60s --yes {command} -o json");
        // The input is valid as an event and as a schema.
        let output = produce(dir, &words(&command), b"\"string\"\n");
        assert!(output.status.success(), "{line}: {}", stderr(&output));
        let printed: Value = serde_json::from_slice(&output.stdout).expect(line);
        assert!(printed.is_object() || printed.is_array(), "{line}: {printed}");
        if !expected.is_empty() {
            assert_eq!(printed, serde_json::from_str::<Value>(expected).unwrap(), "{line}");
        }
    }
}

#[test]
fn every_command_accepts_the_option_and_is_in_a_scenario() {
    let dir = tempfile::tempdir().unwrap();
    let scenarios = [DATA, ACCESS, MIRRORING, SWITCHING, NODES, NEED_S3].concat();
    let mut pending = vec![String::new()];
    while let Some(path) = pending.pop() {
        let output = cli(dir.path(), &words(&format!("{path}-o json -h")));
        assert!(output.status.success(), "{path}: {}", stderr(&output));
        let help = stdout(&output);
        let heading = if path.is_empty() { "Events:\n" } else { "Commands:\n" };
        let Some((_, list)) = help.split_once(heading) else {
            let runs_it = |line: &str| format!("{} ", line.trim()).starts_with(&path);
            assert!(!path.is_empty() && scenarios.lines().any(runs_it), "no scenario has: {path}");
            continue;
        };
        // A wrapped description is indented further, and so has an empty name.
        let lines = list.lines().take_while(|line| !line.to_lowercase().ends_with("options:"));
        let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        pending.extend(
            names.filter(|name| !["", "help"].contains(name)).map(|name| format!("{path}{name} ")),
        );
    }
}

#[test]
fn commands_for_data_print_json() {
    let store = MemoryStore::new();
    let cluster = Cluster::start_with(tiered::with_store(&store));
    let _pricing = cluster.runtime.block_on(async {
        let client = Client::connect(&cluster.server).await.unwrap();
        client
            .service("pricing")
            .answer_raw(|request: Payload| async { Ok(request) })
            .await
            .unwrap()
    });
    let dir = cluster.dir.path();
    std::fs::write(dir.join("topics.yaml"), "topics: {mail: {}}\n").unwrap();
    run(dir, &cluster.server, DATA);
    let probes = cluster.broker.http_addr();
    run(dir, &cluster.server, &format!(r#"cluster health --readyz {probes} => {{"ready": true}}"#));
    std::fs::write(dir.join("all.json"), cluster.run_ok(&["export", "-o", "json"])).unwrap();
    run(dir, &cluster.server, "apply --plan DIR/all.json => []");
}

#[test]
fn commands_for_access_print_json() {
    let cluster = Cluster::start();
    let dir = cluster.dir.path();
    let socket = format!("unix:{}", dir.join("data/admin.sock").display());
    std::fs::write(dir.join("password"), "a long test password").unwrap();
    let (before, after) = ACCESS.split_at(ACCESS.find("user key revoke").unwrap());
    run(dir, &socket, before);
    let keys = cluster.json(&words("user key list ada -o json"));
    run(dir, &socket, &after.replace("KEY", keys[0]["id"].as_str().unwrap()));
}

#[test]
fn commands_for_mirrors_print_json() {
    let (source, target) = mirrors::start();
    let registry = format!("http://{}", source.broker.schema_registry_addr().unwrap());
    run(target.dir.path(), &target.server, &MIRRORING.replace("REGISTRY", &registry));
    mirrors::wait_until_caught_up(&target);
    run(target.dir.path(), &target.server, SWITCHING);
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_for_nodes_print_json() {
    let cluster = highwater_testing::Cluster::start(4).await;
    let servers = cluster.servers();
    let first = servers.split(',').next().unwrap();
    cluster.kill(3).await;
    let admin = Client::connect(first).await.unwrap().admin();
    until("a live metadata leader", || async {
        admin.cluster_info().await.is_ok_and(|info| matches!(info.metadata_leader, Some(1..=3)))
    })
    .await;
    let dir = tempfile::tempdir().unwrap();
    tokio::task::block_in_place(|| run(dir.path(), first, NODES));
}

#[test]
fn option_before_completion_leaves_the_script_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let script = |line| stdout(&cli(dir.path(), &words(line)));
    assert_eq!(script("-o json completion bash"), script("completion bash"));
}
