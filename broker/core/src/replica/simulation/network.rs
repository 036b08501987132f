//! The simulated network, with delays, loss, duplication and partitions.

use std::collections::BTreeMap;

use highwater_wire::internal::{AppendedAck, Quiesce, RaftMessage};
use rand::RngExt;
use rand::rngs::SmallRng;

use super::plan::{Counters, Faults};
use crate::replica::runtime::sync_pacer::SyncUrgency;

/// A message in flight.
#[derive(Clone, Debug)]
pub(super) enum Packet {
    Raft {
        group: u64,
        message: Box<RaftMessage>,
        from_node: u64,
        wants_appended: bool,
        urgency: SyncUrgency,
    },
    Appended {
        ack: AppendedAck,
        from_node: u64,
    },
    Quiesce {
        incoming: Quiesce,
        from_node: u64,
    },
    /// The sender's wall-clock time.
    Clock {
        from_node: u64,
        report: crate::time::TimeReport,
    },
    /// A node heartbeat.
    Heartbeat {
        from_node: u64,
        boots: u64,
    },
}

/// A network partition.
#[derive(Clone, Debug)]
struct Cut {
    /// The (from, to) links that are down.
    links: Vec<(u64, u64)>,
    until: u64,
}

#[derive(Debug, Default)]
pub(super) struct Network {
    /// Keyed by arrival time and then sequence number, so that the order is total.
    in_flight: BTreeMap<(u64, u64), (u64, Packet)>,
    packets: u64,
    cuts: Vec<Cut>,
}

impl Network {
    /// Sends a packet. Returns false if the link is down.
    pub(super) fn send(
        &mut self,
        (from, to): (u64, u64),
        packet: Packet,
        now: u64,
        faults: &Faults,
        random: &mut SmallRng,
        counters: &mut Counters,
    ) -> bool {
        if !self.is_open(from, to) {
            return false;
        }
        let chance =
            |random: &mut SmallRng, per_thousand: u32| random.random_range(0..1000) < per_thousand;
        if chance(random, faults.lose) {
            counters.count("messages lost");
            return true;
        }
        let is_duplicated = chance(random, faults.duplicate);
        if is_duplicated {
            counters.count("messages duplicated");
        }
        for copy in 0..=u64::from(is_duplicated) {
            let is_late = chance(random, faults.delay);
            if is_late {
                counters.count("messages delayed");
            }
            let delay = match is_late || copy > 0 {
                true => random.random_range(2..60),
                false => random.random_range(1..3),
            };
            self.packets += 1;
            self.in_flight.insert((now + delay, self.packets), (to, packet.clone()));
        }
        true
    }

    /// Takes the next packet that is due by `now`, with its destination node.
    pub(super) fn take_due(&mut self, now: u64) -> Option<(u64, Packet)> {
        let entry = self.in_flight.first_entry()?;
        (entry.key().0 <= now).then(|| entry.remove())
    }

    pub(super) fn is_open(&self, from: u64, to: u64) -> bool {
        !self.cuts.iter().any(|cut| cut.links.contains(&(from, to)))
    }

    /// Returns whether no link is down.
    pub(super) fn is_whole(&self) -> bool {
        self.cuts.is_empty()
    }

    /// Removes the partitions that have expired.
    pub(super) fn heal_expired(&mut self, now: u64) {
        self.cuts.retain(|cut| cut.until > now);
    }

    pub(super) fn heal_all(&mut self) {
        self.cuts.clear();
    }

    /// Cuts a random set of links around `node` until slice `until`. Returns the kind of
    /// partition and its links.
    pub(super) fn cut(
        &mut self,
        node: u64,
        mut others: Vec<u64>,
        until: u64,
        random: &mut SmallRng,
    ) -> (&'static str, Vec<(u64, u64)>) {
        // Fisher-Yates.
        for at in (1..others.len()).rev() {
            others.swap(at, random.random_range(0..=at));
        }
        let both = |a: u64, b: u64| [(a, b), (b, a)];
        let (kind, links): (_, Vec<(u64, u64)>) = match random.random_range(0..6) {
            0 | 1 => (
                "network partitions: isolated node",
                others.iter().flat_map(|b| both(node, *b)).collect(),
            ),
            2 => ("network partitions: one-way", others.iter().map(|b| (node, *b)).collect()),
            3 => ("network partitions: one-way", others.iter().map(|b| (*b, node)).collect()),
            // `node` reaches both sides, which cannot reach each other.
            4 if others.len() >= 2 => {
                let (left, right) = others.split_at(others.len() / 2);
                let links = left.iter().flat_map(|a| right.iter().flat_map(|b| both(*a, *b)));
                ("network partitions: bridged", links.collect())
            }
            _ => {
                others.insert(0, node);
                let (left, right) = others.split_at(others.len() / 2);
                let links = left.iter().flat_map(|a| right.iter().flat_map(|b| both(*a, *b)));
                ("network partitions: split in half", links.collect())
            }
        };
        self.cuts.push(Cut { links: links.clone(), until });
        (kind, links)
    }
}
