//! Output and exit codes of commands against an in-process broker.

use highwater_client::ask::{Payload, ServiceError};
use highwater_client::{Client, NewInstance};

use crate::cluster::Cluster;
use crate::{cli, stderr, stdout};

#[test]
fn topic_is_created_described_altered_and_deleted() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders", "-p", "2", "-c", "retention.ms=60000"]);
    let again = cluster.cli(&["topic", "create", "orders"]);
    assert_eq!(again.status.code(), Some(1), "{}", stderr(&again));
    for (options, warnings) in
        [(&[][..], 0), (&["-p2", "-cretention.ms=PT1M"], 0), (&["-p3", "-cretention.ms=1h"], 2)]
    {
        let output =
            cluster.cli(&[&["topic", "create", "orders", "--if-not-exists"], options].concat());
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            stdout(&output),
            "topic orders already exists with 2 partitions and 1 replica\n"
        );
        assert_eq!(stderr(&output).lines().count(), warnings, "{output:?}");
    }
    let illegal = cluster.cli(&["topic", "create", "a/b"]);
    assert_eq!(illegal.status.code(), Some(2), "{}", stderr(&illegal));
    let unknown_key = cluster.cli(&["topic", "create", "other", "-c", "retention=1"]);
    assert_eq!(unknown_key.status.code(), Some(2), "{}", stderr(&unknown_key));

    let listed = cluster.json(&["topic", "list", "-o", "json"]);
    assert_eq!(listed[0]["name"], "orders");
    assert_eq!(listed[0]["partitions"], 2);
    assert_eq!(listed[0]["config"]["retention.ms"], "60000");

    let described = cluster.json(&["topic", "describe", "orders", "-o", "json"]);
    let keys: Vec<&String> = described["partitions"][0].as_object().unwrap().keys().collect();
    assert_eq!(
        keys,
        [
            "epoch",
            "high_watermark",
            "in_sync",
            "leader",
            "local_start_offset",
            "log_start_offset",
            "partition",
            "remote_bytes",
            "replicas",
            "size_bytes",
            "stable_offset",
            "state"
        ]
    );
    assert_eq!(described["partitions"][1]["state"], "healthy");

    cluster.run_ok(&["topic", "alter", "orders", "-c", "retention.bytes=1000000"]);
    cluster.run_ok(&["topic", "alter", "orders", "--unset", "retention.ms"]);
    let config = &cluster.json(&["topic", "describe", "orders", "-o", "json"])["config"];
    assert_eq!(config["retention.bytes"], "1000000");
    assert_eq!(config["retention.ms"], "604800000");

    cluster.run_ok(&["topic", "alter", "orders", "-p", "3"]);
    let described = cluster.json(&["topic", "describe", "orders", "-o", "json"]);
    assert_eq!(described["partitions"][2]["state"], "healthy");
    let fewer = cluster.cli(&["topic", "alter", "orders", "--partitions", "1"]);
    assert_eq!(fewer.status.code(), Some(2), "{}", stderr(&fewer));
    assert!(stderr(&fewer).contains("cannot be reduced"), "{}", stderr(&fewer));

    cluster.run_ok(&["topic", "delete", "orders", "--yes"]);
    let described = cluster.cli(&["topic", "describe", "orders"]);
    assert_eq!(described.status.code(), Some(3), "{}", stderr(&described));
    assert!(stderr(&described).contains("hint: "), "{}", stderr(&described));
}

#[test]
fn produced_records_are_consumed_with_keys_headers_and_offsets() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders"]);
    let arguments =
        ["produce", "orders", "--key-separator", ":", "-H", "source=shop", "-o", "json"];
    let output = cluster.produce(&arguments, b"a:one\nb:two\nc:\xff\n");
    assert!(output.status.success(), "{}", stderr(&output));
    assert_eq!(stdout(&output).lines().count(), 3);
    assert!(stderr(&output).contains("published 3 events"), "{}", stderr(&output));

    assert!(cluster.json(&["topic", "list", "-o", "json"])[0]["size_bytes"].as_u64() > Some(0));

    let text = cluster.run_ok(&["consume", "orders", "-n", "2", "-f", "%t/%p@%o %k=%v %h\\n"]);
    assert_eq!(text, "orders/0@0 a=one source=shop\norders/0@1 b=two source=shop\n");
    let line = cluster.run_ok(&["consume", "orders", "-o", "2", "-o", "json"]);
    let record: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!(record["offset"], 2);
    assert_eq!(record["key"], "c");
    assert_eq!(record["value"]["base64"], "/w==");
    assert_eq!(record["headers"][0]["value"], "shop");
    assert_eq!(cluster.run_ok(&["consume", "orders", "-o", "end"]), "");

    cluster.run_ok(&["topic", "trim", "orders", "-p", "0", "--to", "2", "--yes"]);
    assert_eq!(cluster.run_ok(&["consume", "orders", "-f", "%o "]), "2 ");
    let before = cluster.cli(&["consume", "orders", "-o", "0"]);
    assert_eq!(before.status.code(), Some(1), "{}", stderr(&before));
    assert!(stderr(&before).contains("out of range"), "{}", stderr(&before));
}

#[test]
fn rejected_record_fails_produce_with_its_line_number() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "small", "-c", "max.message.bytes=100"]);
    let lines = [b"fits\n".as_slice(), &[b'x'; 200], b"\n"].concat();
    let output = cluster.produce(&["produce", "small"], &lines);
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains("line 2: "), "{}", stderr(&output));
    let missing = cluster.produce(&["produce", "nowhere"], b"event\n");
    assert_eq!(missing.status.code(), Some(3), "{}", stderr(&missing));
    let no_partition = cluster.cli(&["consume", "small", "-p", "9"]);
    assert_eq!(no_partition.status.code(), Some(3), "{}", stderr(&no_partition));
}

#[test]
fn health_exits_with_10_and_lists_problems_as_nodes_fail() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    runtime.block_on(async {
        let cluster = highwater_testing::Cluster::start(3).await;
        cluster.create_topic("orders", 1).await;
        let servers = cluster.servers();
        let health = || cli(dir.path(), &["--server", &servers, "cluster", "health"]);
        let wait_for_exit = async |code: i32, expected_text: &str| {
            highwater_testing::until(expected_text, || async {
                let output = health();
                output.status.code() == Some(code) && stdout(&output).contains(expected_text)
            })
            .await;
        };
        wait_for_exit(0, "healthy\n").await;
        cluster.kill(2).await;
        wait_for_exit(10, "unhealthy: degraded, but every partition has a leader\n- node 3 (")
            .await;
        cluster.kill(1).await;
        wait_for_exit(10, " down\n- node 2 (").await;
    });
}

#[test]
fn single_node_cluster_is_healthy_ready_and_has_one_member() {
    let cluster = Cluster::start();
    assert_eq!(cluster.run_ok(&["cluster", "health", "--wait"]), "healthy\n");
    let http = cluster.broker.http_addr().to_string();
    assert_eq!(cluster.run_ok(&["cluster", "health", "--readyz", &http]), "ready\n");
    let info = cluster.json(&["cluster", "info", "-o", "json"]);
    assert_eq!((&info["nodes"], &info["nodes_alive"]), (&1.into(), &1.into()));
    let members = cluster.json(&["cluster", "members", "-o", "json"]);
    assert_eq!(members[0]["address"], cluster.server);
    assert_eq!(members[0]["state"], "active");
}

#[test]
fn balanced_cluster_has_no_moves_and_its_last_node_cannot_be_removed() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders", "-p", "2"]);
    assert_eq!(cluster.run_ok(&["cluster", "rebalance"]), "already balanced, nothing to move\n");
    let plan = cluster.json(&["cluster", "rebalance", "--execute", "-o", "json"]);
    assert_eq!(plan["started"], 0);
    let unconfirmed = cluster.cli(&["cluster", "remove-node", "1"]);
    assert_eq!(unconfirmed.status.code(), Some(2), "{}", stderr(&unconfirmed));
    let last = cluster.cli(&["--yes", "cluster", "remove-node", "1"]);
    assert_eq!(last.status.code(), Some(2), "{}", stderr(&last));
    let unknown = cluster.cli(&["--yes", "cluster", "add-node", "7"]);
    assert!(stderr(&unknown).contains("joins automatically"), "{}", stderr(&unknown));
}

#[test]
fn group_resumes_shows_lag_and_can_be_reset_and_deleted() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders"]);
    cluster.publish("orders", "a\nb\nc\n");
    assert_eq!(cluster.run_ok(&["consume", "orders", "-g", "billing", "-n", "2"]), "a\nb\n");
    let lag = cluster.json(&["group", "lag", "billing", "-o", "json"]);
    assert_eq!((&lag["lag"], &lag["partitions"][0]["committed_offset"]), (&1.into(), &2.into()));
    assert!(lag["lag_ms"].as_i64().is_some_and(|ms| ms < 600_000), "{lag}");
    assert_eq!(cluster.run_ok(&["consume", "orders", "-g", "billing", "-n", "1"]), "c\n");
    let listed = cluster.json(&["group", "list", "-o", "json"]);
    assert_eq!((&listed[0]["group"], &listed[0]["state"]), (&"billing".into(), &"empty".into()));
    let table = cluster.run_ok(&["group", "describe", "billing"]);
    assert!(table.contains("not assigned"), "{table}");
    let reset = ["group", "reset-offsets", "billing", "--to", "1", "-o", "json"];
    let planned = cluster.json(&reset);
    assert_eq!((&planned["executed"], &planned["offsets"][0]["to"]), (&false.into(), &1.into()));
    assert_eq!(cluster.json(&["group", "lag", "billing", "-o", "json"])["lag"], 0);
    cluster.json(&[&reset[..], &["--execute"]].concat());
    assert_eq!(cluster.run_ok(&["consume", "orders", "-g", "billing", "-n", "2"]), "b\nc\n");
    cluster.run_ok(&["group", "delete", "billing", "--yes"]);
    let described = cluster.cli(&["group", "describe", "billing"]);
    assert_eq!(described.status.code(), Some(3), "{}", stderr(&described));
}

#[test]
fn services_are_listed_described_and_watched() {
    let cluster = Cluster::start();
    assert_eq!(cluster.json(&["service", "list", "-o", "json"]), serde_json::json!([]));
    let no_instances = cluster.cli(&["service", "describe", "pricing"]);
    assert_eq!(no_instances.status.code(), Some(3), "{}", stderr(&no_instances));
    let registration = cluster.runtime.block_on(async {
        let client = Client::connect(&cluster.server).await.expect("the client connects");
        let instance = NewInstance::at("10.0.0.7:9000").attribute("requests", "pricing.requests");
        client.registry().announce("pricing", instance).await.expect("the instance is registered")
    });
    let instance = serde_json::json!({
        "service": "pricing",
        "id": registration.id(),
        "address": "10.0.0.7:9000",
        "attributes": {"requests": "pricing.requests"},
        "lease_ms": 10_000,
    });
    assert_eq!(cluster.json(&["service", "list", "-o", "json"]), serde_json::json!([instance]));
    assert_eq!(cluster.json(&["service", "list", "other", "-o", "json"]), serde_json::json!([]));
    let described = cluster.json(&["service", "describe", "pricing", "-o", "json"]);
    assert_eq!(described, serde_json::json!({"service": "pricing", "instances": [instance]}));
    let table = cluster.run_ok(&["service", "list", "pricing"]);
    assert!(table.starts_with("SERVICE") && table.contains("10.0.0.7:9000"), "{table}");
    assert!(table.contains("requests=pricing.requests"), "{table}");
    let watched = cluster.json(&["service", "watch", "pricing", "-n", "1", "-o", "json"]);
    assert_eq!(watched, serde_json::json!({"change": "up", "instance": instance}));
    let illegal = cluster.cli(&["service", "list", "a/b"]);
    assert_eq!(illegal.status.code(), Some(2), "{}", stderr(&illegal));
    cluster.runtime.block_on(registration.close()).expect("the instance is deregistered");
    assert_eq!(cluster.json(&["service", "list", "-o", "json"]), serde_json::json!([]));
}

#[test]
fn service_ask_prints_responses_and_errors() {
    let cluster = Cluster::start();
    let no_instances = cluster.cli(&["service", "ask", "pricing", "tea"]);
    assert_eq!(no_instances.status.code(), Some(3), "{}", stderr(&no_instances));
    let _service = cluster.runtime.block_on(async {
        let client = Client::connect(&cluster.server).await.expect("the client connects");
        let handler = |request: Payload| async move {
            match &request.value[..] {
                b"tea" => Ok(Payload::from("250 cents")),
                _ => Err(ServiceError::new("UNKNOWN_ITEM", "no such item")),
            }
        };
        client.service("pricing").answer_raw(handler).await.expect("the instance is registered")
    });
    assert_eq!(cluster.run_ok(&["service", "ask", "pricing", "tea"]), "250 cents\n");
    assert_eq!(cluster.run_ok(&["service", "ask", "pricing", "tea", "--all"]), "250 cents\n");
    let json = cluster.json(&["service", "ask", "pricing", "tea", "-o", "json"]);
    assert_eq!(json, serde_json::json!({"value": "250 cents", "headers": []}));
    let failed = cluster.cli(&["service", "ask", "pricing", "gold"]);
    assert_eq!(failed.status.code(), Some(1));
    assert!(stderr(&failed).contains("UNKNOWN_ITEM: no such item"));
}

#[test]
fn empty_and_quoted_environment_variables_are_accepted() {
    let cluster = Cluster::start();
    let with = |variables: &[(&str, &str)]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_broker-cli"));
        command.env("XDG_CONFIG_HOME", cluster.dir.path()).env("HIGHWATER_CLI_CONFIG", "");
        command.envs(variables.iter().copied()).args(["--timeout", "30s", "cluster", "info"]);
        let output = command.output().expect("broker-cli starts");
        assert!(output.status.success(), "{variables:?}: {}", stderr(&output));
    };
    let servers = ("HIGHWATER_SERVERS", cluster.server.as_str());
    for name in
        ["HIGHWATER_PROFILE", "HIGHWATER_CA_FILE", "HIGHWATER_CERT_FILE", "HIGHWATER_KEY_FILE"]
    {
        with(&[servers, (name, "")]);
    }
    with(&[("HIGHWATER_SERVERS", &format!("\"{}\"\r", cluster.server))]);
}

#[test]
fn misspelled_servers_variable_prints_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_broker-cli"));
    command.env("HIGHWATER_CLI_CONFIG", dir.path().join("cli.toml"));
    command.env_remove("HIGHWATER_SERVERS").env("HIGHWATER_SERVER", "prod:7420");
    let output =
        command.args(["--server", &crate::unused_address(), "--timeout", "1ms", "cluster", "info"]);
    let message = stderr(&output.output().expect("broker-cli starts"));
    assert!(message.contains("did you mean HIGHWATER_SERVERS"), "{message}");
}

#[test]
fn cluster_can_be_secured_through_the_admin_socket() {
    let cluster = Cluster::start();
    let socket = format!("unix:{}", cluster.dir.path().join("data/admin.sock").display());
    let run_ok = |arguments: &[&str]| {
        let output = cli(cluster.dir.path(), &[&["--server", &socket], arguments].concat());
        assert!(output.status.success(), "{arguments:?}: {} {}", stdout(&output), stderr(&output));
        stdout(&output)
    };
    assert_eq!(run_ok(&["cluster", "health"]), "healthy\n");
    run_ok(&["user", "add", "ada", "--may", "admin cluster"]);
    run_ok(&["user", "add", "shop", "--may", "publish topic orders"]);
    run_ok(&["quota", "set", "shop", "connections=20", "publish_bytes_per_s=10MiB"]);
    let quotas = run_ok(&["quota", "list"]);
    assert!(quotas.contains("10.0 MiB") && quotas.contains("20"), "{quotas}");
    run_ok(&["auth", "on"]);
    let key = cluster.dir.path().join("key");
    std::fs::write(&key, run_ok(&["user", "key", "add", "shop"])).expect("the key is written");
    let unauthenticated = cluster.cli(&["topic", "list"]);
    assert_eq!(unauthenticated.status.code(), Some(4), "{}", stderr(&unauthenticated));
    let key_path = key.to_str().expect("a path in UTF-8");
    let rejected = cluster.cli(&["--api-key-file", key_path, "topic", "create", "orders"]);
    assert_eq!(rejected.status.code(), Some(4), "{}", stderr(&rejected));
    assert!(stderr(&rejected).contains("broker-cli user may shop admin topic orders"));
}
