//! A feature's requests and responses in flight, which may be lost, duplicated or very late.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Cluster;

/// Messages lost per thousand while faults are injected. The next two use the same unit.
const LOSE: u32 = 10;
const DUPLICATE: u32 = 40;
const DELAY: u32 = 15;
/// The latency of a message in milliseconds.
const LATENCY_MS: std::ops::Range<u64> = 1..20;
/// The latency of a late message or a duplicate. It exceeds a client's request timeout, so that a
/// request can arrive after its retry, and after the requests that follow.
const LATE_MS: std::ops::Range<u64> = 20..3_000;

/// A sender or receiver of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Address {
    /// A client, by its index. Network partitions separate only nodes.
    Client(usize),
    Node(u64),
}

/// A message with its sender and receiver.
#[derive(Clone, Debug)]
pub struct Delivery<M> {
    pub from: Address,
    pub to: Address,
    pub message: M,
}

/// The messages in flight.
#[derive(Debug)]
pub struct Rpcs<M> {
    /// Keyed by arrival time and then sequence number, so that the order is total.
    in_flight: BTreeMap<(Duration, u64), Delivery<M>>,
    sent: u64,
}

impl<M> Default for Rpcs<M> {
    fn default() -> Self {
        Self { in_flight: BTreeMap::new(), sent: 0 }
    }
}

impl<M: Clone> Rpcs<M> {
    pub fn send(&mut self, cluster: &mut Cluster<'_>, from: Address, to: Address, message: M) {
        if let (Address::Node(from), Address::Node(to)) = (from, to)
            && !cluster.0.network.is_open(from, to)
        {
            return;
        }
        if cluster.fault_chance(LOSE) {
            return cluster.count("feature messages lost");
        }
        let delivery = Delivery { from, to, message };
        if cluster.fault_chance(DUPLICATE) {
            cluster.count("feature messages duplicated");
            self.deliver_at(cluster.after(LATE_MS), delivery.clone());
        }
        let is_late = cluster.fault_chance(DELAY);
        if is_late {
            cluster.count("feature messages delayed");
        }
        self.deliver_at(cluster.after(if is_late { LATE_MS } else { LATENCY_MS }), delivery);
    }

    fn deliver_at(&mut self, time: Duration, delivery: Delivery<M>) {
        self.sent += 1;
        self.in_flight.insert((time, self.sent), delivery);
    }

    /// Takes the next message that has arrived. A message to a node that is down is lost, and one
    /// to a paused node waits.
    pub fn receive(&mut self, cluster: &mut Cluster<'_>) -> Option<Delivery<M>> {
        loop {
            let next = self.in_flight.first_entry().filter(|it| it.key().0 <= cluster.now())?;
            let delivery = next.remove();
            match delivery.to {
                Address::Node(node) if cluster.process(node).is_none() => {}
                Address::Node(node) if !cluster.is_running(node) => {
                    self.deliver_at(cluster.after(50..100), delivery);
                }
                _ => return Some(delivery),
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }
}
