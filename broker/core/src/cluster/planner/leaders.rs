//! Chooses preferred leaders among the replicas, which copies no data.
//!
//! Busy partitions even out the traffic, and quiet ones the number of leaders. Keeping the two
//! apart means that a change in traffic moves few leaders.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::ops::Range;

use super::fitness::{Purpose, Unfit};
use super::layout::{Layout, Node, Partition};

/// A partition with less traffic is quiet.
const BUSY_EVENTS_PER_S: u64 = 10;
/// Traffic fluctuates, so a difference below the mean of a node divided by this is ignored.
const TRAFFIC_TOLERANCE: u64 = 10;

impl Partition {
    fn is_busy(&self) -> bool {
        self.events_per_s >= BUSY_EVENTS_PER_S
    }
}

impl Layout {
    pub(super) fn balance_leaders(&mut self) {
        let (mut busy, mut quiet) = (Vec::new(), Vec::new());
        for topic in 0..self.topics.len() {
            let partitions = self.topics[topic].partitions.clone();
            let movable = self.movable(partitions.clone());
            if self.topics[topic].is_internal {
                self.even_counts(&movable, &mut self.leader_counts(partitions));
                continue;
            }
            for partition in movable {
                let is_busy = self.partitions[partition].is_busy();
                if is_busy { &mut busy } else { &mut quiet }.push(partition);
            }
        }
        self.even_traffic(busy);
        let mut counts: Vec<usize> = self.nodes.iter().map(|node| node.leaders).collect();
        self.even_counts_within_topics(&quiet, &mut counts);
        self.even_counts(&quiet, &mut counts);
    }

    /// Spreads the leaders of the last topic, of which only the `new` partitions may change.
    pub(crate) fn choose_leaders(&mut self, new: Range<usize>) {
        let Some(topic) = self.topics.last() else { return };
        let (mut counts, new) = (self.leader_counts(topic.partitions.clone()), self.movable(new));
        for partition in &new {
            counts[self.partitions[*partition].nodes[0]] -= 1;
            self.nodes[self.partitions[*partition].nodes[0]].leaders -= 1;
        }
        for &partition in &new {
            let Partition { nodes, is_tiered, .. } = &mut self.partitions[partition];
            let load = |node: usize| {
                let unfit = self.nodes[node].facts.unfit_to_lead(*is_tiered);
                (unfit, counts[node], self.nodes[node].leaders)
            };
            let best = (0..nodes.len()).min_by_key(|position| load(nodes[*position]));
            nodes.swap(0, best.unwrap_or_default());
            counts[nodes[0]] += 1;
            self.nodes[nodes[0]].leaders += 1;
        }
        self.even_counts(&new, &mut counts);
    }

    fn movable(&self, partitions: Range<usize>) -> Vec<usize> {
        let is_movable = |it: &Partition| !it.is_fixed && !it.nodes.is_empty();
        partitions.filter(|it| is_movable(&self.partitions[*it])).collect()
    }

    fn leader_counts(&self, partitions: Range<usize>) -> Vec<usize> {
        let mut counts = vec![0; self.nodes.len()];
        let leaders = self.partitions[partitions].iter().filter_map(|it| it.nodes.first());
        leaders.for_each(|leader| counts[*leader] += 1);
        counts
    }

    fn may_lead(&self, node: usize, is_tiered: bool) -> bool {
        let Node { is_fit, facts, .. } = &self.nodes[node];
        let is_tolerated = |unfit| unfit == Unfit::Starting && self.purpose == Purpose::Request;
        *is_fit || facts.unfit_to_lead(is_tiered).is_none_or(is_tolerated)
    }

    /// Returns a partition's leader and the followers that could take over. A node that is down
    /// keeps its partitions, because it usually returns.
    fn successors(&self, partition: usize) -> (usize, impl Iterator<Item = usize>) {
        let Partition { nodes, is_tiered, .. } = &self.partitions[partition];
        let is_up = self.nodes[nodes[0]].facts.is_up();
        let able = nodes[1..].iter().filter(move |it| is_up && self.may_lead(**it, *is_tiered));
        (nodes[0], able.copied())
    }

    /// Each change lowers the sum of the squares of the nodes' traffic. That of quiet partitions does
    /// not count, or evening out their number would upset it again.
    fn even_traffic(&mut self, mut busy: Vec<usize>) {
        let mut traffic = vec![0; self.nodes.len()];
        for partition in self.partitions.iter().filter(|it| it.is_busy() && !it.nodes.is_empty()) {
            traffic[partition.nodes[0]] += partition.events_per_s;
        }
        let leading =
            (0..self.nodes.len()).filter(|node| self.may_lead(*node, false)).count().max(1);
        let tolerance = traffic.iter().sum::<u64>() / leading as u64 / TRAFFIC_TOLERANCE;
        busy.sort_by_key(|partition| Reverse(self.partitions[*partition].events_per_s));
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for &partition in &busy {
                let events = self.partitions[partition].events_per_s;
                let (from, successors) = self.successors(partition);
                let best = successors.min_by_key(|node| traffic[*node]);
                if let Some(to) =
                    best.filter(|to| traffic[from] > traffic[*to] + events + tolerance)
                {
                    self.lead(partition, to);
                    traffic[from] -= events;
                    traffic[to] += events;
                    has_changed = true;
                }
            }
        }
    }

    /// Makes the changes that also spread a topic. Otherwise a node with few leaders would take all
    /// of them from the first topics.
    fn even_counts_within_topics(&mut self, partitions: &[usize], counts: &mut [usize]) {
        let topic_of = |partition: &usize| self.partitions[*partition].topic;
        let topics: Vec<&[usize]> =
            partitions.chunk_by(|a, b| topic_of(a) == topic_of(b)).collect();
        for partitions in topics.into_iter().filter(|it| it.len() > 1) {
            let topic = &self.topics[self.partitions[partitions[0]].topic];
            let mut in_topic = self.leader_counts(topic.partitions.clone());
            for &partition in partitions {
                let (from, successors) = self.successors(partition);
                let is_better = |to: &usize| {
                    counts[from] > counts[*to] + 1 && in_topic[from] > in_topic[*to] + 1
                };
                if let Some(to) = successors.filter(is_better).min_by_key(|to| in_topic[*to]) {
                    self.hand_over(partition, to, counts);
                    in_topic[from] -= 1;
                    in_topic[to] += 1;
                }
            }
        }
    }

    /// Changes leaders until `counts` differ by at most one, as far as the replicas allow.
    fn even_counts(&mut self, partitions: &[usize], counts: &mut [usize]) {
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for &partition in partitions {
                let (from, successors) = self.successors(partition);
                let best = successors.min_by_key(|node| counts[*node]);
                if let Some(to) = best.filter(|to| counts[from] > counts[*to] + 1) {
                    self.hand_over(partition, to, counts);
                    has_changed = true;
                }
            }
        }
        // What remains needs a chain of changes, because no partition connects the two nodes.
        let mut led = vec![Vec::new(); self.nodes.len()];
        partitions.iter().for_each(|it| led[self.partitions[*it].nodes[0]].push(*it));
        let mut is_settled = vec![false; self.nodes.len()];
        while let Some(start) =
            (0..led.len()).filter(|it| !is_settled[*it]).max_by_key(|it| counts[*it])
        {
            for (from, position, to) in self.find_chain(start, &led, counts, &mut is_settled) {
                let partition = led[from].swap_remove(position);
                self.hand_over(partition, to, counts);
                led[to].push(partition);
            }
        }
    }

    fn hand_over(&mut self, partition: usize, to: usize, counts: &mut [usize]) {
        counts[self.partitions[partition].nodes[0]] -= 1;
        counts[to] += 1;
        self.lead(partition, to);
    }

    /// Finds the shortest chain from `start` to a node that leads at least two partitions fewer.
    /// Each link is a node, a position in its list of `led`, and a successor. If there is no chain,
    /// none of the nodes that it reaches has one either, and it marks them as settled.
    fn find_chain(
        &self,
        start: usize,
        led: &[Vec<usize>],
        counts: &[usize],
        is_settled: &mut [bool],
    ) -> Vec<(usize, usize, usize)> {
        let mut reached_by = vec![None; led.len()];
        let mut frontier = VecDeque::from([start]);
        while let Some(from) = frontier.pop_front() {
            for (position, partition) in led[from].iter().enumerate() {
                for to in self.successors(*partition).1 {
                    if to == start || is_settled[to] || reached_by[to].is_some() {
                        continue;
                    }
                    reached_by[to] = Some((from, position, to));
                    if counts[start] > counts[to] + 1 {
                        return std::iter::successors(reached_by[to], |link| reached_by[link.0])
                            .collect();
                    }
                    frontier.push_back(to);
                }
            }
        }
        is_settled[start] = true;
        reached_by.into_iter().flatten().for_each(|(.., node)| is_settled[node] = true);
        Vec::new()
    }
}
