//! Finds the nodes that advertise the same address to Kafka clients.
//!
//! A Kafka client sends each request to the node that leads the partition or coordinates the group,
//! and knows that node only by its address. The other protocols forward requests.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::access::Resource;
use crate::cluster::{NodeId, NodeView};
use crate::config::{DEFAULT_LISTENER, KAFKA_PREFIX, split_address};
use crate::findings::{Count, Finding, Kind};

/// The nodes that advertise one address.
#[derive(Default)]
struct Advertisers {
    nodes: BTreeSet<NodeId>,
    /// The configuration keys that hold the address.
    keys: BTreeSet<String>,
}

/// Returns a finding for each Kafka address that several nodes advertise, on any listeners.
pub(super) fn shared_kafka_addresses<'a>(
    nodes: impl Iterator<Item = &'a NodeView>,
) -> Vec<Finding> {
    let mut by_address: BTreeMap<String, Advertisers> = BTreeMap::new();
    for node in nodes {
        for (listener, address) in &node.listeners {
            let Some(listener) = listener.strip_prefix(KAFKA_PREFIX) else { continue };
            let advertisers = by_address.entry(normalize(address)).or_default();
            advertisers.nodes.insert(node.id);
            advertisers.keys.insert(match listener {
                DEFAULT_LISTENER => "kafka.advertise".to_owned(),
                name => format!("kafka.listeners.{name}.advertise"),
            });
        }
    }
    let shared = by_address.iter().filter(|(_, advertisers)| advertisers.nodes.len() > 1);
    shared.map(|(address, advertisers)| finding(address, advertisers)).collect()
}

fn finding(address: &str, Advertisers { nodes, keys }: &Advertisers) -> Finding {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let text = format!(
        "nodes {} share the Kafka address {address}, but Kafka clients must reach each node \
         separately: give each its own host or port in {}, or turn that listener off",
        ids.join(", "),
        keys.join(" and ")
    );
    Finding::new(Kind::SharedKafkaAddress, Resource::Cluster, text)
        .named("address", address)
        .count(Count::new(nodes.len() as u64, false))
}

/// Returns one spelling for all that mean the same host and port, without resolving names.
fn normalize(address: &str) -> String {
    let Ok((host, port)) = split_address(address) else { return address.to_owned() };
    match host.parse::<IpAddr>().map(|ip| ip.to_canonical()) {
        Ok(ip) => std::net::SocketAddr::new(ip, port).to_string(),
        Err(_) => format!("{}:{port}", host.trim_end_matches('.').to_ascii_lowercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the texts of the findings for nodes with these listeners, numbered from 1.
    fn texts(nodes: &[&[(&str, &str)]]) -> Vec<String> {
        let node = |(id, listeners): (NodeId, &&[(&str, &str)])| NodeView {
            id,
            internal_address: String::new(),
            listeners: listeners.iter().map(|&(name, it)| (name.into(), it.into())).collect(),
            version: String::new(),
            rack: String::new(),
            is_draining: false,
        };
        let nodes: Vec<NodeView> = (1..).zip(nodes).map(node).collect();
        shared_kafka_addresses(nodes.iter()).into_iter().map(|it| it.message.text()).collect()
    }

    #[test]
    fn spellings_of_one_address_are_shared_across_listeners() {
        for (first, second, shown) in [
            ("Kafka.Example.:9092", "kafka.example:09092", "kafka.example:9092"),
            ("[2001:DB8:0::1]:9092", "[2001:db8::1]:9092", "[2001:db8::1]:9092"),
        ] {
            let found = texts(&[
                &[("kafka:default", first)],
                &[("kafka:default", "b:9092")],
                &[("kafka:default", "c:9092"), ("kafka:outside", second)],
            ]);
            let [text] = &found[..] else { panic!("{found:?}") };
            assert!(text.starts_with(&format!("nodes 1, 3 share the Kafka address {shown},")));
            assert!(text.contains("kafka.advertise and kafka.listeners.outside.advertise"));
        }
    }

    #[test]
    fn other_protocols_other_ports_and_a_nodes_own_listeners_may_share() {
        let found = texts(&[
            &[("default", "a:7420"), ("kafka:default", "a:9092"), ("kafka:other", "a:9092")],
            &[("default", "a:7420"), ("kafka:default", "a:9093")],
        ]);
        assert_eq!(found, Vec::<String>::new());
    }
}
