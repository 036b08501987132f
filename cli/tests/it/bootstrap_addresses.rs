//! Clients that reach the brokers through mapped ports or a load balancer, at addresses that no
//! broker advertises.

use std::process::Output;
use std::time::Duration;

use futures::future::join_all;
use highwater_client::{Client, GroupOffset, NewTopic};
use highwater_testing::direct::{Nodes, publish_to_each_partition};
use highwater_testing::proxy::Proxy;
use highwater_testing::{free_address, soon, until};
use rcgen::SanType;
use tokio::net::TcpListener;

use crate::certs::TestCa;
use crate::{stderr, stdout};

/// Starts nodes that all advertise one unreachable address, as containers of one image do.
async fn start_unreachable(count: usize) -> (Nodes, String) {
    let dead = free_address();
    (Nodes::start(count, |_, config| config.listen.advertise = Some(dead.clone())).await, dead)
}

/// Maps a port to each node. Returns the proxies and their addresses as a list of servers.
async fn map_ports(nodes: &Nodes) -> (Vec<Proxy>, String) {
    let starting = nodes.addresses().into_iter().map(|address| Proxy::to(vec![address]));
    let ports = join_all(starting).await;
    let servers: Vec<String> = ports.iter().map(|port| port.address.to_string()).collect();
    (ports, servers.join(","))
}

fn cli(nodes: &Nodes, servers: &str, timeout: &str, arguments: &[&str]) -> Output {
    let arguments = [&["--server", servers, "--timeout", timeout], arguments].concat();
    tokio::task::block_in_place(|| {
        crate::cluster::produce(nodes.data_dir(0), &arguments, b"hello\n")
    })
}

fn run_ok(nodes: &Nodes, servers: &str, arguments: &[&str]) -> String {
    let output = cli(nodes, servers, "60s", arguments);
    assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
    stdout(&output)
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_works_through_a_mapped_port() {
    let (nodes, _) = start_unreachable(1).await;
    let (_ports, servers) = map_ports(&nodes).await;
    run_ok(&nodes, &servers, &["topic", "create", "orders"]);
    run_ok(&nodes, &servers, &["produce", "orders"]);
    assert_eq!(run_ok(&nodes, &servers, &["consume", "orders"]), "hello\n");
    let in_group = ["consume", "orders", "--group", "billing", "-n", "1"];
    assert_eq!(run_ok(&nodes, &servers, &in_group), "hello\n");
    assert!(run_ok(&nodes, &servers, &["group", "list"]).contains("billing"));
    run_ok(&nodes, &servers, &["cluster", "health", "--wait"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn call_that_times_out_reports_its_whole_timeout() {
    let (nodes, _) = start_unreachable(1).await;
    let (ports, servers) = map_ports(&nodes).await;
    let unresponsive = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // A call can also end with the error of a closed connection.
    until("the timeout in the error", || async {
        ports[0].reset(nodes.addresses());
        let client =
            Client::builder().servers(servers.as_str()).request_timeout(Duration::from_millis(750));
        let admin = client.connect().await.unwrap().admin();
        ports[0].reset(vec![unresponsive.local_addr().unwrap()]);
        admin.rebalance(true).await.unwrap_err().to_string().contains("no response within 750ms")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_mapped_port_is_used_for_its_node_even_if_it_opens_late() {
    let (nodes, _) = start_unreachable(3).await;
    let (ports, servers) = map_ports(&nodes).await;
    run_ok(&nodes, &servers, &["cluster", "health", "--wait"]);
    ports[2].reset(Vec::new());
    let client = Client::connect(&servers).await.unwrap();
    nodes.create_topic("orders").await;
    ports[2].reset(vec![nodes.addresses()[2]]);
    publish_to_each_partition(&client, "orders").await;
    let admin = client.admin();
    let members = admin.cluster_info().await.unwrap().nodes;
    let used: Vec<String> = members.iter().map(|node| admin.address_of(node)).collect();
    assert_eq!(used.join(","), servers);
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_work_through_one_node_and_note_that_once() {
    let (nodes, dead) = start_unreachable(3).await;
    let first = nodes.addresses()[0].to_string();
    run_ok(&nodes, &first, &["topic", "create", "orders", "-p", "3", "-r", "1"]);
    for partition in ["0", "1", "2"] {
        run_ok(&nodes, &first, &["produce", "orders", "-p", partition]);
    }
    let all = "hello\n".repeat(3);
    let consumed = cli(&nodes, &first, "60s", &["consume", "orders"]);
    assert_eq!(stdout(&consumed), all);
    let notes = stderr(&consumed);
    assert_eq!(notes.matches("note: cannot connect directly").count(), 1, "{notes}");
    assert!(notes.contains(&dead) && notes.contains(&first), "{notes}");
    let local = cli(&nodes, &first, "60s", &["topic", "list"]);
    assert_eq!(stderr(&local), "", "this command needs no other node");

    let in_group = ["consume", "orders", "-g", "billing", "-o", "start", "-n", "3"];
    assert_eq!(run_ok(&nodes, &first, &in_group), all);
    assert!(run_ok(&nodes, &first, &["group", "list"]).contains("billing"));
    run_ok(&nodes, &first, &["queue", "create", "jobs", "--topic", "orders"]);
    assert_eq!(run_ok(&nodes, &first, &["consume", "--queue", "jobs", "-n", "3"]), all);
    run_ok(&nodes, &first, &["cluster", "health", "--wait"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_is_down_is_reported_as_unreachable_and_not_as_forwarded() {
    let nodes = Nodes::start(3, |_, _| {}).await;
    let first = nodes.addresses()[0].to_string();
    let client = Client::connect(&first).await.unwrap();
    nodes.create_topic("orders").await;
    let partitions = client.admin().get_topic("orders").await.unwrap().partitions;
    let last = nodes.broker(2).node().id();
    let lost = partitions.iter().find(|partition| partition.replicas == [last]).unwrap();
    soon("stopping", nodes.broker(2).stop()).await;
    let output =
        cli(&nodes, &first, "3s", &["produce", "orders", "-p", &lost.partition.to_string()]);
    let message = stderr(&output);
    assert_eq!(output.status.code(), Some(5), "{message}");
    assert!(!message.contains("note:"), "{message}");
    let members = client.admin().cluster_info().await.unwrap().nodes;
    let down = members.iter().find(|node| node.id == last).unwrap();
    let error = client.admin().ping_node(down).await.unwrap_err();
    assert!(error.is_retriable(), "{error}");
    assert_eq!(client.admin().address_of(down), down.address);
}

#[tokio::test(flavor = "multi_thread")]
async fn load_balancer_is_not_mistaken_for_one_node() {
    let nodes = Nodes::start(3, |_, _| {}).await;
    let addresses = nodes.addresses();
    let direct = Client::connect(&addresses[0].to_string()).await.unwrap();
    nodes.create_topic("orders").await;
    for number in 0..12 {
        let offsets = [GroupOffset { topic: "orders".into(), partition: 0, offset: 0 }];
        direct.admin().commit_group_offsets(&format!("group-{number}"), &offsets).await.unwrap();
    }
    let balancer = Proxy::to(addresses.clone()).await;
    let connect = async || Client::connect(&balancer.address.to_string()).await.unwrap();
    for _ in 0..3 {
        // Publishing opens a second connection, which reaches another node.
        publish_to_each_partition(&connect().await, "orders").await;
        // So does reconnecting.
        let admin = connect().await.admin();
        balancer.reset(addresses.clone());
        assert_eq!(admin.list_groups().await.unwrap().len(), 12);
    }
    let client = connect().await;
    balancer.reset(Vec::new());
    publish_to_each_partition(&client, "orders").await;
    assert_eq!(direct.admin().get_complete_topic("orders").await.unwrap().records(), Some(12));
}

#[tokio::test(flavor = "multi_thread")]
async fn other_cluster_at_the_advertised_address_is_never_used() {
    let other = Nodes::start(1, |_, _| {}).await;
    let taken = other.addresses()[0].to_string();
    let nodes = Nodes::start(1, |_, config| config.listen.advertise = Some(taken.clone())).await;
    let (ports, servers) = map_ports(&nodes).await;
    let client = Client::builder().servers(servers).request_timeout(Duration::from_secs(1));
    let admin = client.connect().await.unwrap().admin();
    ports[0].reset(Vec::new());
    for _ in 0..2 {
        admin.create_topic(NewTopic::new("orders")).await.unwrap_err();
    }
    assert!(other.broker(0).node().shared_view().topics.values().next().is_none());
    ports[0].reset(nodes.addresses());
    until("the client reconnecting", || async { admin.cluster_info().await.is_ok() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_must_match_the_address_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let ca = TestCa::new(dir.path(), "ca");
    // The node advertises 127.0.0.1, which this certificate does not cover.
    let issued =
        ca.issue(dir.path(), "broker", &[SanType::DnsName("localhost".try_into().unwrap())]);
    let nodes = Nodes::start(1, |_, config| {
        config.tls.cert_file = Some(issued.certificate.clone());
        config.tls.key_file = Some(issued.key.clone());
    })
    .await;
    let (ports, by_ip) = map_ports(&nodes).await;
    let by_name = format!("localhost:{}", ports[0].address.port());
    let builder = |servers: &str| Client::builder().servers(servers).tls_ca_file(&ca.file);
    let client = builder(&by_name).connect().await.unwrap();
    nodes.create_topic("orders").await;
    publish_to_each_partition(&client, "orders").await;

    let brief = Duration::from_secs(1);
    builder(&by_ip).connect_timeout(brief).connect().await.unwrap_err();
    let client = builder(&by_name).request_timeout(brief).connect().await.unwrap();
    ports[0].reset(Vec::new());
    client.admin().cluster_info().await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn addresses_of_two_clusters_are_rejected() {
    let (one, other) = tokio::join!(Nodes::start(1, |_, _| {}), Nodes::start(1, |_, _| {}));
    let servers = format!("{},{}", one.addresses()[0], other.addresses()[0]);
    // An address that is slow to respond is not compared.
    until("the rejection", || async {
        let output = cli(&one, &servers, "60s", &["topic", "list"]);
        output.status.code() == Some(2) && stderr(&output).contains("lead to different clusters")
    })
    .await;
}
