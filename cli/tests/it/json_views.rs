//! The CLI's `-o json` and the HTTP API have the same values for the keys that both of them have.

use bytes::Bytes;
use highwater_testing::until;
use highwater_transport::http1::{Client, ClientBuilder};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::queues::{consume, wait_for_dead_letters};

/// These depend on the time of the request, so only their types are compared.
const CLOCK_KEYS: [&str; 5] =
    ["lag_ms", "recovery_point_ms", "recovery_point_age_ms", "until_ms", "delayed_until_ms"];
/// With fewer common keys, two objects would agree without describing the same thing.
const COMMON_KEYS_MIN: usize = 2;

/// Returns where two views differ. `path` names their position in the document.
fn differences(path: &str, web: &Value, cli: &Value) -> Vec<String> {
    let is_time = CLOCK_KEYS.iter().any(|key| path.rsplit('/').next() == Some(*key));
    match (web, cli) {
        _ if web == cli => Vec::new(),
        (Value::Number(_), Value::Number(_)) if is_time => Vec::new(),
        (Value::Array(web), Value::Array(cli)) if web.len() == cli.len() => {
            web.iter().zip(cli).flat_map(|(web, cli)| differences(path, web, cli)).collect()
        }
        (Value::Object(web), Value::Object(cli)) => {
            let common: Vec<_> = web.keys().filter(|key| cli.contains_key(*key)).collect();
            if common.len() < COMMON_KEYS_MIN {
                return vec![format!("{path} has only {common:?} in common")];
            }
            let compare =
                |key: &String| differences(&format!("{path}/{key}"), &web[key], &cli[key]);
            common.into_iter().flat_map(compare).collect()
        }
        _ => vec![format!("{path} is {web} over HTTP, and {cli} in the CLI")],
    }
}

async fn get(cluster: &Cluster, path: &str) -> Value {
    let address = cluster.broker.web_addr().unwrap();
    let request = http::Request::get(format!("http://{address}/v1/{path}"))
        .header("accept", "application/json");
    let response = Client::new(None, ClientBuilder::no_proxy)
        .send(request.body(Bytes::new()).unwrap(), 1 << 20)
        .await
        .unwrap();
    assert!(response.status().is_success(), "{path}: {}", response.status());
    serde_json::from_slice(response.body()).unwrap()
}

/// Compares a command's output with the part at `pointer` of the response from `/v1/PATH`.
pub(crate) fn assert_agree(cluster: &Cluster, path: &str, pointer: &str, command: &str) {
    let arguments: Vec<&str> = command.split(' ').chain(["-o", "json"]).collect();
    // A state can change between the two requests.
    cluster.runtime.block_on(until(path, || async {
        let (web, cli) = (get(cluster, path).await, cluster.json(&arguments));
        assert_ne!(cli, json!([]), "{command}");
        let found = differences(path, web.pointer(pointer).unwrap(), &cli);
        found.iter().for_each(|difference| eprintln!("{difference}"));
        found.is_empty()
    }));
}

#[test]
fn cli_and_http_api_agree_on_their_common_keys() {
    let cluster = Cluster::start_with(|config| config.web.listen = Some("127.0.0.1:0".into()));
    cluster.run_ok(&["topic", "create", "orders"]);
    let produce = ["produce", "orders", "--key-separator", ":", "--header", "h=v"];
    assert!(cluster.produce(&produce, b"a:one\nb:{\"n\":2}\nc:\xff\n").status.success());
    assert!(cluster.produce(&["produce", "orders", "--delay", "1h"], b"later\n").status.success());
    cluster.run_ok(&["consume", "orders", "--group", "billing", "-n", "1"]);
    cluster.run_ok(&["queue", "create", "jobs", "--topic", "orders"]);
    consume(&cluster, "jobs", &["-n", "1", "--reject"]);
    consume(&cluster, "jobs", &["-n", "1", "--retry-after", "1h"]);
    wait_for_dead_letters(&cluster, 1);

    for (path, pointer, command) in [
        ("topics", "/topics", "topic list"),
        ("topics/orders", "", "topic describe orders"),
        ("topics/orders/events?from=0", "/events/0", "consume orders -n 1"),
        ("topics/orders/events?from=2", "/events/0", "consume orders -n 1 -o 2"),
        ("groups", "/groups", "group list"),
        ("groups/billing", "", "group describe billing"),
        ("queues", "/queues", "queue list"),
        ("queues/jobs", "", "queue describe jobs"),
        ("queues/jobs/stuck", "/messages", "queue stuck jobs"),
        ("queues/jobs/dead-letters", "/letters", "queue dead-letters jobs"),
        ("schedules", "/schedules", "schedule list"),
    ] {
        assert_agree(&cluster, path, pointer, command);
    }
}

#[test]
fn changed_values_types_and_lengths_are_differences() {
    let web = json!({"ids": [1], "lag_ms": 5, "next": null});
    for (cli, count) in [
        (json!({"ids": [1], "lag_ms": 6, "epoch": 2}), 0),
        (json!({"ids": [2], "lag_ms": null}), 2),
        (json!({"ids": [], "lag_ms": 5}), 1),
        (json!({"name": "a"}), 1),
    ] {
        assert_eq!(differences("", &web, &cli).len(), count, "{cli}");
    }
}
