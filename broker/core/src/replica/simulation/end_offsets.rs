//! Simulated clients that request the main group's end offset, including from stale leaders. Each
//! response must cover everything acknowledged before the request.

use std::collections::BTreeMap;

use rand::RngExt;

use super::groups::MAIN_GROUP;
use super::machine::Machine;
use super::plan::GroupKind;
use super::{Phase, World};
use crate::error::BrokerError;
use crate::replica::core::{CoreResponse, ReplicaView};

/// The first token used for end offset requests.
const END_OFFSET_TOKEN_BASE: u64 = 1 << 61;

/// A pending end offset request.
#[derive(Debug)]
struct EndRequest {
    node: u64,
    /// The node's boot count when the request was sent.
    boots: u64,
    /// The acknowledged end offset when the request was sent.
    acknowledged: u64,
}

#[derive(Debug, Default)]
pub(super) struct EndRequests {
    pending: BTreeMap<u64, EndRequest>,
    sent: u64,
    next_at: u64,
}

impl EndRequests {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }
}

impl World {
    /// Sends end offset requests if they are due, usually to a replica that considers itself the
    /// leader.
    pub(super) fn request_end_offsets(&mut self) {
        let Self { end_offsets, machines, .. } = self;
        end_offsets.pending.retain(|_, request| {
            // A request is lost when its node's process exits.
            let machine = &machines[&request.node];
            machine.running.is_some() && machine.boots == request.boots
        });
        if self.end_offsets.next_at > self.now || self.phase == Phase::Draining {
            return;
        }
        self.end_offsets.next_at = self.now + self.random.random_range(5..80);
        if self.run_config.kind == GroupKind::Machine {
            return;
        }
        let to_any_node = self.random.random_range(0..10) == 0;
        let is_candidate = |machine: &&Machine| {
            machine.running.is_some() && (to_any_node || machine.is_leader(MAIN_GROUP))
        };
        let candidates: Vec<u64> =
            self.machines.values().filter(is_candidate).map(|m| m.node).collect();
        if candidates.is_empty() {
            return;
        }
        let node = candidates[self.random.random_range(0..candidates.len())];
        let acknowledged = self.groups[MAIN_GROUP].oracle.acknowledged_end();
        let boots = self.machines[&node].boots;
        // Often send several together.
        for _ in 0..self.random.random_range(1..4) {
            let token = END_OFFSET_TOKEN_BASE + self.end_offsets.sent;
            self.end_offsets.sent += 1;
            self.end_offsets.pending.insert(token, EndRequest { node, boots, acknowledged });
            let machine = self.machine(node);
            machine.read_requests.push((MAIN_GROUP, token));
            let is_asleep = machine.is_leader(MAIN_GROUP)
                && machine.core(MAIN_GROUP).is_some_and(|core| core.is_asleep());
            self.counters.count("end offset requests");
            if is_asleep {
                self.counters.count("end offset requests to sleeping leaders");
            }
        }
    }

    /// Checks a response with the oracle. Returns false if `token` is not an end offset request.
    pub(super) fn handle_end_response(
        &mut self,
        token: u64,
        response: &Result<CoreResponse, BrokerError>,
    ) -> bool {
        let Some(request) = self.end_offsets.pending.remove(&token) else { return false };
        let EndRequest { node, acknowledged, .. } = request;
        match response {
            Ok(CoreResponse::LeadershipConfirmed(ReplicaView { high_watermark, .. })) => {
                self.groups[MAIN_GROUP].oracle.check_end_offset(
                    node,
                    *high_watermark,
                    acknowledged,
                );
                self.log_event(format_args!(
                    "{node} ends at {high_watermark}, acked {acknowledged}"
                ));
                self.counters.count("end offset responses");
            }
            Ok(other) => panic!("unexpected response to a read: {other:?}"),
            Err(error) => {
                let reason = error.reason().as_str();
                self.log_event(format_args!("{node} rejects an end offset request: {reason}"));
                self.counters.count("end offset requests rejected");
            }
        }
        true
    }
}
