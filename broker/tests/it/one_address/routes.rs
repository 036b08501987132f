//! The client finds a route to every node, and changes it without losing or repeating events.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use highwater_client::queue::NewQueue;
use highwater_client::{Client, Start};
use highwater_testing::direct::{Nodes, publish_to_each_partition};
use highwater_testing::soon;

use super::proxies::{self, Mode};

/// Publishes to every node, and reads the events back in a group and from a queue.
async fn use_every_node(servers: &str, nodes: &Nodes, topic: &str) {
    let client = Client::connect(servers).await.unwrap();
    publish_to_each_partition(&client, topic).await;
    let member = client.consumer(topic).group(topic).start(Start::Earliest).subscribe();
    let mut events = member.await.unwrap();
    nodes.local().await.admin().create_queue(NewQueue::new(topic, topic)).await.unwrap();
    let worker = client.queue(topic).queue_wait(Duration::from_secs(60)).subscribe();
    let mut messages = worker.await.unwrap();
    for _ in 0..3 {
        soon("an event", events.next()).await.unwrap().unwrap();
        soon("a message", messages.next()).await.unwrap().unwrap().ack().await.unwrap();
    }
    let admin = client.admin();
    assert!(admin.list_groups().await.unwrap().iter().any(|group| group.group == topic));
    assert_eq!(admin.get_complete_topic(topic).await.unwrap().records(), Some(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_all_advertise_a_load_balancer_are_usable() {
    let balancer = proxies::start(Mode::Silent).await;
    let nodes =
        Nodes::start(3, |_, config| config.listen.advertise = Some(balancer.address.to_string()))
            .await;
    for topic in ["by-connection", "by-call"] {
        nodes.create_topic(topic).await;
    }
    balancer.reset(Mode::Connections(nodes.addresses()));
    use_every_node(&balancer.address.to_string(), &nodes, "by-connection").await;
    balancer.reset(Mode::Calls(nodes.addresses()));
    use_every_node(&balancer.address.to_string(), &nodes, "by-call").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn advertised_addresses_may_lead_to_another_node_or_cluster() {
    let other = Nodes::start(1, |_, _| {}).await;
    let to_first = proxies::start(Mode::Silent).await;
    let advertised =
        [None, Some(to_first.address.to_string()), Some(other.addresses()[0].to_string())];
    let nodes =
        Nodes::start(3, |index, config| config.listen.advertise.clone_from(&advertised[index]))
            .await;
    to_first.reset(Mode::Connections(vec![nodes.addresses()[0]]));
    nodes.create_topic("orders").await;
    use_every_node(&nodes.addresses()[0].to_string(), &nodes, "orders").await;
    let (_, metrics) = crate::harness::http_get(other.broker(0).http_addr(), "/metrics").await;
    let calls = metrics.lines().filter(|line| line.starts_with("highwater_requests_total{"));
    let calls: Vec<&str> = calls.filter(|line| !line.ends_with(" 0")).collect();
    assert!(!calls.is_empty() && calls.iter().all(|it| it.contains("Health/Check")), "{calls:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn events_keep_their_order_from_one_entry_to_the_next_and_back_to_a_direct_route() {
    static NOTES: AtomicUsize = AtomicUsize::new(0);
    let advertised = join_all((0..3).map(|_| proxies::start(Mode::Silent))).await;
    let nodes = Nodes::start(3, |index, config| {
        config.listen.advertise = Some(advertised[index].address.to_string());
    })
    .await;
    let partition = nodes.create_topic("orders").await[2];
    let tunnel_to = |index: usize| Mode::Connections(vec![nodes.addresses()[index]]);
    let tunnels = [proxies::start(tunnel_to(0)).await, proxies::start(tunnel_to(1)).await];
    let builder = Client::builder()
        .servers(format!("{},{}", tunnels[0].address, tunnels[1].address))
        .metadata_age_max(Duration::from_millis(200))
        .on_routing_notice(|_| _ = NOTES.fetch_add(1, Ordering::Relaxed));
    let client = builder.connect().await.unwrap();
    let admin = client.admin();
    let last = admin.cluster_info().await.unwrap().nodes.remove(2);
    assert_eq!(last.address, advertised[2].address.to_string());
    let producer = client.producer("orders").topic_wait(Duration::from_secs(60)).build();
    let mut events = client.consumer("orders").start(Start::Earliest).subscribe().await.unwrap();

    // Publishes until `address` has been in use for several rounds.
    let mut sent = 0_i64;
    let mut publish_through = async |address: &str| {
        let mut rounds_left = 10;
        while rounds_left > 0 {
            let mut tickets = Vec::new();
            for _ in 0..5 {
                tickets
                    .push(producer.send_to_partition(partition, sent.to_string()).await.unwrap());
                sent += 1;
            }
            for ticket in tickets {
                ticket.await.unwrap();
            }
            rounds_left -= u32::from(admin.address_of(&last) == address);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tunnels[1].reset(Mode::Connections(Vec::new()));
    soon("the first entry", publish_through(&tunnels[0].address.to_string())).await;
    tunnels[1].reset(tunnel_to(1));
    tunnels[0].reset(Mode::Connections(Vec::new()));
    soon("the second entry", publish_through(&tunnels[1].address.to_string())).await;
    advertised[2].reset(tunnel_to(2));
    soon("the direct route", publish_through(&last.address)).await;

    for expected in 0..sent {
        let event = loop {
            // The partitions of the first tunnel's node may report a stall.
            match soon("an event", events.next()).await.unwrap() {
                Ok(event) => break event,
                Err(error) => assert!(error.is_retriable(), "{error}"),
            }
        };
        assert_eq!((event.offset, event.value_str()), (expected, Some(&*expected.to_string())));
    }
    assert_eq!(NOTES.load(Ordering::Relaxed), 1);
}
