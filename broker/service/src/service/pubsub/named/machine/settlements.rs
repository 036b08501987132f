//! Sends settlements and renewals to the leader of each partition, until one of them decides.
//!
//! Each settlement of the client is reported exactly once: as settled after its commit, or as lost.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use highwater_wire::internal::SubscriberState;
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1::{self, QueueReceipt, SettleAction};

use crate::cluster::NodeId;
use crate::service::pubsub::named::receipts::Action;

/// The delay before a settlement that had no leader, or a retriable error, is sent again.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A settlement that no leader has confirmed within this time is reported as lost.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The most receipts in one request. With the longest reasons, it has about 1 MiB.
const REQUEST_RECEIPTS_MAX: usize = 1_000;
/// While a leader owes this many responses, it gets no more settlements, or no more renewals.
const PENDING_SETTLES_MAX: usize = 256;
const PENDING_RENEWALS_MAX: usize = 16;
/// The client's requests are not read while this many settlements await a leader or their report.
const UNREPORTED_MAX: usize = 2 * RECEIPTS_MAX;
/// Up to this many acknowledgements wait this long after the previous ones. Each request costs the
/// leader a sync, which delays the partition's publishers.
const DEFERRED_ACKS_MAX: usize = 64;
const DEFERRAL_MAX: Duration = Duration::from_millis(25);
/// For how long a client that has not waited for one confirmation is assumed to wait for none.
const PIPELINING_MEMORY: Duration = Duration::from_secs(1);

/// A settlement that no leader has decided yet.
#[derive(Debug)]
struct Pending {
    receipt: QueueReceipt,
    action: Action,
    /// The receipt to report, unless the subscription releases the event by itself.
    text: Option<String>,
    deadline: Duration,
}

/// The requests that one leader has not answered, by ID, and the partitions that it leads.
#[derive(Debug, Default)]
struct Leader {
    partitions: BTreeSet<u32>,
    settles: HashMap<u64, Vec<Pending>>,
    renewals: HashMap<u64, Vec<QueueReceipt>>,
}

/// A leader's response to the renewal of one lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Renewal {
    Confirmed,
    /// The leader is changing.
    Unconfirmed,
    Lost,
}

/// The receipts that have not been sent to the client yet.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pub(super) settled: VecDeque<String>,
    pub(super) lost: VecDeque<String>,
}

impl Reports {
    pub(super) fn count(&self) -> usize {
        self.settled.len() + self.lost.len()
    }
}

/// The settlements and renewals of one subscription.
#[derive(Debug, Default)]
pub(super) struct Settlements {
    leaders: BTreeMap<NodeId, Leader>,
    /// A deposed leader may not know it yet, so the latest claim to a partition wins.
    routes: BTreeMap<u32, NodeId>,
    unsent: Vec<Pending>,
    /// Those that are sent again at `retry_at`.
    failed: Vec<Pending>,
    retry_at: Duration,
    /// The number of settlements in `unsent`, `failed` and the leaders' requests.
    pending: usize,
    /// Until when `unsent` may wait if it has only acknowledgements.
    deferred_until: Duration,
    pipelines_until: Duration,
    last_id: u64,
    requests: Vec<(NodeId, v1::WorkSettle, SubscriberState)>,
    pub(super) reports: Reports,
}

impl Settlements {
    pub(super) fn is_empty(&self) -> bool {
        self.pending == 0
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.pending + self.reports.count() < UNREPORTED_MAX
    }

    pub(super) fn has_route(&self, partition: u32) -> bool {
        self.routes.contains_key(&partition)
    }

    pub(super) fn routed_partitions(&self) -> usize {
        self.routes.len()
    }

    pub(super) fn has_partitions(&self, node: NodeId) -> bool {
        self.leaders.get(&node).is_some_and(|leader| !leader.partitions.is_empty())
    }

    /// Records the partitions that `node` leads.
    pub(super) fn on_assignment(&mut self, node: NodeId, partitions: BTreeSet<u32>) {
        let leader = self.leaders.entry(node).or_default();
        self.routes.extend(partitions.difference(&leader.partitions).map(|it| (*it, node)));
        let before = std::mem::replace(&mut leader.partitions, partitions);
        self.reroute(&before);
    }

    pub(super) fn on_link_ended(&mut self, node: NodeId) {
        let Some(leader) = self.leaders.remove(&node) else { return };
        self.failed.extend(leader.settles.into_values().flatten());
        self.reroute(&leader.partitions);
    }

    /// Replaces the routes of `partitions` whose claims have ended, and takes back the settlements
    /// that wait at a former leader, which may be frozen.
    fn reroute(&mut self, partitions: &BTreeSet<u32>) {
        for partition in partitions {
            let claims = |leader: &Leader| leader.partitions.contains(partition);
            if self.routes.get(partition).and_then(|it| self.leaders.get(it)).is_some_and(claims) {
                continue;
            }
            match self.leaders.iter().find(|(_, leader)| claims(leader)) {
                Some((node, _)) => self.routes.insert(*partition, *node),
                None => self.routes.remove(partition),
            };
        }
        for (node, leader) in &mut self.leaders {
            for sent in leader.settles.values_mut() {
                let has_moved = |pending: &mut Pending| {
                    self.routes.get(&pending.receipt.partition).is_some_and(|route| route != node)
                };
                self.failed.extend(sent.extract_if(.., has_moved));
            }
        }
        self.retry_at = Duration::ZERO;
    }

    /// Records that a request of the client has settlements. Call it before adding them.
    pub(super) fn on_client_request(&mut self, now: Duration) {
        if self.pending > 0 {
            self.pipelines_until = now + PIPELINING_MEMORY;
        }
    }

    pub(super) fn add(
        &mut self,
        now: Duration,
        receipt: QueueReceipt,
        action: Action,
        text: Option<String>,
    ) {
        if action.kind != SettleAction::Acknowledge {
            self.deferred_until = Duration::ZERO;
        }
        self.unsent.push(Pending { receipt, action, text, deadline: now + SETTLE_TIMEOUT });
        self.pending += 1;
    }

    /// Queues the requests for the settlements that are due. `may_defer` states that no delivery
    /// depends on an acknowledgement.
    pub(super) fn send(&mut self, now: Duration, may_defer: bool) {
        let mut due = Vec::new();
        if now >= self.retry_at {
            due.append(&mut self.failed);
        }
        let is_deferred =
            may_defer && now < self.deferral_end() && self.unsent.len() < DEFERRED_ACKS_MAX;
        if !is_deferred && !self.unsent.is_empty() {
            due.append(&mut self.unsent);
            self.deferred_until = now + DEFERRAL_MAX;
        }
        let mut by_node: BTreeMap<(NodeId, SubscriberState), Vec<Pending>> = BTreeMap::new();
        for pending in due {
            let has_room = |node: &&NodeId| self.leaders[*node].settles.len() < PENDING_SETTLES_MAX;
            match self.routes.get(&pending.receipt.partition).filter(has_room).copied() {
                _ if now >= pending.deadline => self.finish(pending, false),
                Some(node) => {
                    by_node.entry((node, pending.action.subscriber)).or_default().push(pending)
                }
                None => self.retry(now, pending),
            }
        }
        for ((node, subscriber), mut rest) in by_node {
            while !rest.is_empty() {
                let later = rest.split_off(rest.len().min(REQUEST_RECEIPTS_MAX));
                let sent = std::mem::replace(&mut rest, later);
                let runs = sent.chunk_by(|one, other| one.action == other.action);
                let settlements = runs.map(|run| {
                    to_wire(run[0].action.clone(), run.iter().map(|it| it.receipt).collect())
                });
                let id = self.request(node, settlements.collect(), subscriber);
                self.leaders.entry(node).or_default().settles.insert(id, sent);
            }
        }
    }

    /// A client that waits for each confirmation must not be slowed down.
    fn deferral_end(&self) -> Duration {
        self.deferred_until.min(self.pipelines_until)
    }

    /// Queues the requests that renew these locks, where their partitions have a leader. They are
    /// separate from settlements, so their responses wait for no commit.
    pub(super) fn renew(&mut self, receipts: impl Iterator<Item = QueueReceipt>) {
        let mut by_node: BTreeMap<NodeId, Vec<QueueReceipt>> = BTreeMap::new();
        for receipt in receipts {
            if let Some(node) = self.routes.get(&receipt.partition) {
                by_node.entry(*node).or_default().push(receipt);
            }
        }
        by_node.retain(|node, _| self.leaders[node].renewals.len() < PENDING_RENEWALS_MAX);
        for (node, receipts) in by_node {
            for sent in receipts.chunks(RECEIPTS_MAX) {
                let extend = to_wire(Action::new(SettleAction::Extend, 0), sent.to_vec());
                let id = self.request(node, vec![extend], SubscriberState::Unspecified);
                self.leaders.entry(node).or_default().renewals.insert(id, sent.to_vec());
            }
        }
    }

    fn request(
        &mut self,
        node: NodeId,
        settlements: Vec<v1::Settlement>,
        subscriber: SubscriberState,
    ) -> u64 {
        self.last_id += 1;
        self.requests.push((node, v1::WorkSettle { id: self.last_id, settlements }, subscriber));
        self.last_id
    }

    pub(super) fn take_requests(
        &mut self,
    ) -> impl Iterator<Item = (NodeId, v1::WorkSettle, SubscriberState)> {
        self.requests.drain(..)
    }

    /// Applies a leader's response. Returns the results if its request had renewals.
    pub(super) fn on_settled(
        &mut self,
        now: Duration,
        node: NodeId,
        settled: v1::WorkSettled,
    ) -> Vec<(QueueReceipt, Renewal)> {
        let Some(leader) = self.leaders.get_mut(&node) else { return Vec::new() };
        // For each receipt, whether each of its failures is retriable.
        let mut failures: HashMap<QueueReceipt, Vec<bool>> = HashMap::new();
        for v1::SettlementFailure { receipts, error } in settled.failures {
            let is_retriable = error.is_some_and(|error| error.retriable);
            for receipt in receipts {
                failures.entry(receipt).or_default().push(is_retriable);
            }
        }
        let mut take_failure = |receipt: &QueueReceipt| failures.get_mut(receipt)?.pop();
        let renewed = leader.renewals.remove(&settled.id).unwrap_or_default();
        let sent = leader.settles.remove(&settled.id).unwrap_or_default();
        // If only some settlements of one receipt have failed, they are the last ones.
        let results: Vec<_> = sent.iter().rev().map(|it| take_failure(&it.receipt)).collect();
        for (pending, result) in sent.into_iter().zip(results.into_iter().rev()) {
            match result {
                None => self.finish(pending, true),
                Some(true) => self.retry(now, pending),
                Some(false) => self.finish(pending, false),
            }
        }
        let result = |receipt| match take_failure(&receipt) {
            None => (receipt, Renewal::Confirmed),
            Some(true) => (receipt, Renewal::Unconfirmed),
            Some(false) => (receipt, Renewal::Lost),
        };
        renewed.into_iter().map(result).collect()
    }

    fn retry(&mut self, now: Duration, pending: Pending) {
        if self.failed.is_empty() {
            self.retry_at = now + RETRY_DELAY;
        }
        self.failed.push(pending);
    }

    fn finish(&mut self, pending: Pending, is_durable: bool) {
        self.pending -= 1;
        let reports = if is_durable { &mut self.reports.settled } else { &mut self.reports.lost };
        reports.extend(pending.text);
    }

    /// Reports every pending settlement as lost.
    pub(super) fn give_up(&mut self) {
        let mut all = std::mem::take(&mut self.unsent);
        all.append(&mut self.failed);
        for leader in self.leaders.values_mut() {
            all.extend(leader.settles.drain().flat_map(|(_, sent)| sent));
        }
        all.into_iter().for_each(|pending| self.finish(pending, false));
        debug_assert!(self.is_empty(), "{} settlements were not found", self.pending);
    }

    /// Returns the times at which [`Self::send`] has more to send.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Duration> {
        let deferred = (!self.unsent.is_empty()).then_some(self.deferral_end());
        deferred.into_iter().chain((!self.failed.is_empty()).then_some(self.retry_at))
    }

    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        let sent = self.leaders.values().flat_map(|leader| leader.settles.values()).flatten();
        assert_eq!(self.pending, self.unsent.len() + self.failed.len() + sent.count());
        for (partition, node) in &self.routes {
            assert!(self.leaders[node].partitions.contains(partition), "a route without a claim");
        }
        let mut claimed = self.leaders.values().flat_map(|leader| &leader.partitions);
        assert!(claimed.all(|partition| self.has_route(*partition)), "a claim without a route");
    }
}

fn to_wire(action: Action, receipts: Vec<QueueReceipt>) -> v1::Settlement {
    let Action { kind, reason, delay_ms, .. } = action;
    v1::Settlement { action: kind.into(), receipts, reason, delay_ms }
}
