//! Delays the Raft messages to throttled replicas, as a slow network link would.
//!
//! Raft stops sending while its messages are unacknowledged, so few are ever held. Heartbeats are
//! dropped in the meantime, because each response to one would make Raft send another message.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_wire::internal::{GroupMessage, PeerBatch};
use parking_lot::Mutex;

use crate::cluster::{GroupId, NodeId, ReplicaId};

/// Maximum number of messages held for one replica. Further ones are dropped.
const HELD_MAX: usize = 32;
/// For how long an unused rate accumulates.
const BURST_MAX: Duration = Duration::from_millis(200);

/// A rate that several replicas share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    /// What this node sends.
    Sending,
    /// This node's share of what another node receives.
    Receiving(NodeId),
}

type FlowId = (GroupId, ReplicaId);

/// The throttled replicas with their limits, and each limit in bytes per second.
#[derive(Debug, Default)]
pub(super) struct ShapingPlan {
    pub(super) flows: BTreeMap<FlowId, Vec<Limit>>,
    pub(super) rates: BTreeMap<Limit, u64>,
    /// The size of the log of each flow whose growth does not count against its limits.
    pub(super) sizes: BTreeMap<FlowId, u64>,
}

/// Sits between the replica workers and the streams to other nodes.
#[derive(Debug, Default)]
pub(crate) struct Shaper {
    /// Whether any replica is throttled. Otherwise sending takes no lock.
    is_active: AtomicBool,
    state: Mutex<ShaperState>,
}

#[derive(Debug, Default)]
struct ShaperState {
    flows: BTreeMap<FlowId, Vec<Limit>>,
    sizes: BTreeMap<FlowId, u64>,
    /// Thousandths of bytes that may be sent. A message may overdraw a positive balance.
    balances: BTreeMap<Limit, i128>,
    refilled_at: Duration,
    /// The held messages of all replicas with their destinations, oldest first.
    held: VecDeque<(NodeId, GroupMessage)>,
    held_counts: BTreeMap<FlowId, usize>,
    /// The log index after which entries were last sent to each replica.
    sent_after: BTreeMap<FlowId, u64>,
}

fn flow_of(message: &GroupMessage) -> FlowId {
    (message.group_id, message.message.as_ref().map_or(0, |it| it.to))
}

fn index_of(message: &GroupMessage) -> u64 {
    message.message.as_ref().map_or(0, |it| it.index)
}

/// Returns the bytes of a message's entries; `None` if it carries neither entries nor a snapshot.
fn payload_bytes(message: &GroupMessage) -> Option<usize> {
    let message = message.message.as_ref()?;
    let has_payload = !message.entries.is_empty() || message.snapshot.is_some();
    has_payload.then(|| message.entries.iter().map(|entry| entry.data.len()).sum())
}

impl Shaper {
    /// Takes the messages that must wait out of a batch for `node`.
    pub(crate) fn hold_back(&self, node: NodeId, batch: &mut PeerBatch) {
        if self.is_active.load(Ordering::Acquire) {
            let mut state = self.state.lock();
            let messages = std::mem::take(&mut batch.messages).into_iter();
            batch.messages = messages.filter_map(|message| state.admit(node, message)).collect();
        }
    }

    /// Whether the next message to one of a group's replicas only waits for its throttle, and does not
    /// repeat the last one.
    pub(crate) fn holds_new_entries(&self, group: GroupId) -> bool {
        let state = self.state.lock();
        state.held_counts.range((group, 0)..=(group, ReplicaId::MAX)).any(|(flow, _)| {
            let next = state.held.iter().find(|(_, message)| flow_of(message) == *flow);
            next.map(|(_, message)| index_of(message)) != state.sent_after.get(flow).copied()
        })
    }

    /// Adopts `plan`, and sends the held messages that it allows at the monotonic time `now`.
    pub(super) fn release(
        &self,
        plan: ShapingPlan,
        now: Duration,
        mut send: impl FnMut(NodeId, GroupMessage),
    ) {
        let mut state = self.state.lock();
        state.sent_after.retain(|flow, _| plan.flows.contains_key(flow));
        state.flows = plan.flows;
        state.refill(&plan.rates, now);
        state.credit_growth(plan.sizes);
        state.held_counts.clear();
        // Sending under the lock keeps later messages from overtaking these.
        for (node, message) in std::mem::take(&mut state.held) {
            if let Some(message) = state.admit(node, message) {
                send(node, message);
            }
        }
        self.is_active.store(!state.flows.is_empty(), Ordering::Release);
    }
}

impl ShaperState {
    fn refill(&mut self, rates: &BTreeMap<Limit, u64>, now: Duration) {
        let millis = |time: Duration| time.as_millis().cast_signed();
        let elapsed = millis(now) - millis(std::mem::replace(&mut self.refilled_at, now));
        let refilled = rates.iter().map(|(limit, rate)| {
            let rate = i128::from(*rate);
            let balance = self.balances.get(limit).map_or(0, |balance| balance + rate * elapsed);
            (*limit, balance.min(rate * millis(BURST_MAX)))
        });
        self.balances = refilled.collect();
    }

    /// Lets each replica that is being held back also receive what its partition has gained.
    fn credit_growth(&mut self, sizes: BTreeMap<FlowId, u64>) {
        for flow in self.held_counts.keys() {
            let (Some(before), Some(now)) = (self.sizes.get(flow), sizes.get(flow)) else {
                continue;
            };
            let growth = i128::from(now.saturating_sub(*before)) * 1_000;
            for limit in self.flows.get(flow).into_iter().flatten() {
                self.balances.entry(*limit).and_modify(|it| *it += growth);
            }
        }
        self.sizes = sizes;
    }

    /// Copies the offset of a trim (`early_trims.rs`) from a heartbeat to the messages that wait before it.
    fn forward_trim(&mut self, heartbeat: &GroupMessage) {
        let trim =
            heartbeat.message.as_ref().filter(|it| !it.reject).map_or(0, |it| it.reject_hint);
        let held =
            self.held.iter_mut().filter(|(_, it)| trim > 0 && flow_of(it) == flow_of(heartbeat));
        held.filter_map(|(_, it)| it.message.as_mut()).for_each(|it| it.reject_hint = trim);
    }

    /// Returns the message if it may be sent now. Otherwise holds or drops it.
    fn admit(&mut self, node: NodeId, message: GroupMessage) -> Option<GroupMessage> {
        let flow = flow_of(&message);
        let Some(limits) = self.flows.get(&flow) else { return Some(message) };
        let held = self.held_counts.get(&flow).copied().unwrap_or(0);
        let Some(bytes) = payload_bytes(&message) else {
            self.forward_trim(&message);
            return (held == 0).then_some(message);
        };
        let has_balance = |limit| self.balances.get(limit).is_none_or(|balance| *balance > 0);
        if held == 0 && limits.iter().all(has_balance) {
            for limit in limits {
                self.balances.entry(*limit).and_modify(|it| *it -= bytes as i128 * 1_000);
            }
            self.sent_after.insert(flow, index_of(&message));
            return Some(message);
        }
        if held < HELD_MAX {
            self.held_counts.insert(flow, held + 1);
            self.held.push_back((node, message));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::{RaftEntry, RaftMessage};

    use super::*;

    const NODE: NodeId = 4;
    const THROTTLED: ReplicaId = 9;

    /// Offers an append of `bytes`, or a heartbeat if that is 0, and returns whether it passes.
    fn offer(shaper: &Shaper, to: ReplicaId, index: u64, bytes: usize) -> bool {
        let entry = RaftEntry { data: vec![0; bytes].into(), ..RaftEntry::default() };
        let entries = (bytes > 0).then_some(entry).into_iter().collect();
        let message = Some(RaftMessage { to, index, entries, ..RaftMessage::default() });
        let messages = vec![GroupMessage { group_id: 1, message, wants_appended: false }];
        let mut batch = PeerBatch { messages, ..PeerBatch::default() };
        shaper.hold_back(NODE, &mut batch);
        !batch.messages.is_empty()
    }

    #[test]
    fn repeated_entries_do_not_count_as_waiting_for_the_throttle() {
        // The leader's first probe is at the end of its log.
        for (index, is_new) in [(2, true), (0, true), (1, false)] {
            let (shaper, rates) = (Shaper::default(), [(Limit::Sending, 1_000)]);
            release(&shaper, &rates, 0);
            release(&shaper, &rates, 100);
            assert!(offer(&shaper, THROTTLED, 1, 1 << 20) && !shaper.holds_new_entries(1));
            assert!(!offer(&shaper, THROTTLED, index, 1 << 20));
            assert_eq!((shaper.holds_new_entries(1), shaper.holds_new_entries(2)), (is_new, false));
        }
    }

    /// Returns the indexes of the messages that are released under these rates.
    fn release(shaper: &Shaper, rates: &[(Limit, u64)], now_ms: u64) -> Vec<u64> {
        release_at_size(shaper, rates, now_ms, 0)
    }

    fn release_at_size(
        shaper: &Shaper,
        rates: &[(Limit, u64)],
        now_ms: u64,
        size_bytes: u64,
    ) -> Vec<u64> {
        let limits: Vec<Limit> = rates.iter().map(|(limit, _)| *limit).collect();
        let flows = (!limits.is_empty()).then_some(((1, THROTTLED), limits));
        let plan = ShapingPlan {
            flows: flows.into_iter().collect(),
            rates: rates.iter().copied().collect(),
            sizes: [((1, THROTTLED), size_bytes)].into(),
        };
        let mut sent = Vec::new();
        shaper.release(plan, Duration::from_millis(now_ms), |_, message| {
            sent.push(message.message.unwrap().index);
        });
        sent
    }

    #[test]
    fn messages_leave_in_order_at_the_lowest_rate() {
        let shaper = Shaper::default();
        let rates = [(Limit::Sending, 50_000), (Limit::Receiving(NODE), 1_000)];
        release(&shaper, &rates, 0);
        assert!((0..20).all(|index| !offer(&shaper, THROTTLED, index, 500)));
        let sent = (1..=50).flat_map(|tick| release(&shaper, &rates, tick * 100));
        assert!(sent.eq(0..10), "5,000 bytes in five seconds");
        assert!(release(&shaper, &[], 5_000).into_iter().eq(10..20), "the throttle was lifted");
        assert!(offer(&shaper, THROTTLED, 20, 500));
    }

    #[test]
    fn growth_of_the_partition_does_not_count_against_the_rate() {
        let (shaper, rates) = (Shaper::default(), [(Limit::Sending, 1_000)]);
        release_at_size(&shaper, &rates, 0, 0);
        release_at_size(&shaper, &rates, 0, 1_000_000);
        assert!((0..30).all(|index| !offer(&shaper, THROTTLED, index, 100)), "it was idle");
        let grown =
            |tick: u64| release_at_size(&shaper, &rates, tick * 100, 1_000_000 + tick * 200);
        assert!((1..=5).flat_map(grown).eq(0..15), "500 bytes of backlog, and 1,000 new ones");
    }

    #[test]
    fn other_replicas_are_not_delayed() {
        let shaper = Shaper::default();
        release(&shaper, &[(Limit::Sending, 0)], 0);
        assert!(!offer(&shaper, THROTTLED, 0, 500) && offer(&shaper, THROTTLED + 1, 0, 500));
    }

    #[test]
    fn held_messages_are_bounded_and_exclude_heartbeats() {
        let shaper = Shaper::default();
        release(&shaper, &[(Limit::Sending, 0)], 0);
        assert!(offer(&shaper, THROTTLED, 99, 0));
        for index in 0..100 {
            assert!(!offer(&shaper, THROTTLED, index, 1) && !offer(&shaper, THROTTLED, 99, 0));
        }
        assert!(release(&shaper, &[], 100).into_iter().eq(0..HELD_MAX as u64));
    }
}
