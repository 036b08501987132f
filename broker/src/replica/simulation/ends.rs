//! Simulated clients that request the partition's end offset, including from stale leaders. Each
//! response must cover everything acknowledged before the request.

use std::collections::BTreeMap;

use rand::Rng;

use super::World;
use super::machine::Machine;
use super::plan::Kind;
use crate::error::BrokerError;
use crate::replica::core::{CoreResponse, ReplicaView};

/// The first token used for end offset requests.
const END_TOKENS: u64 = 1 << 61;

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
    open: BTreeMap<u64, EndRequest>,
    asked: u64,
    next_at: u64,
}

impl EndRequests {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}

impl World {
    /// Sends end offset requests if they are due, usually to a replica that considers itself the
    /// leader.
    pub(super) fn request_end_offsets(&mut self) {
        let Self { ends, machines, .. } = self;
        ends.open.retain(|_, request| {
            // A request is lost when its node's process exits.
            let machine = &machines[&request.node];
            machine.running.is_some() && machine.boots == request.boots
        });
        if self.ends.next_at > self.now || self.clients.quiet {
            return;
        }
        self.ends.next_at = self.now + self.random.random_range(5..80);
        if self.setting.kind == Kind::Machine {
            return;
        }
        let any_node = self.random.random_range(0..10) == 0;
        let takes = |machine: &&Machine| machine.running.is_some() && (any_node || machine.leads());
        let able: Vec<u64> = self.machines.values().filter(takes).map(|m| m.node).collect();
        if able.is_empty() {
            return;
        }
        let node = able[self.random.random_range(0..able.len())];
        let acknowledged = self.oracle.acknowledged_end();
        let boots = self.machines[&node].boots;
        // Often send several together.
        for _ in 0..self.random.random_range(1..4) {
            let token = END_TOKENS + self.ends.asked;
            self.ends.asked += 1;
            self.ends.open.insert(token, EndRequest { node, boots, acknowledged });
            let machine = self.machine(node);
            machine.read_requests.push(token);
            let sleeps = machine.leads()
                && machine.running.as_ref().is_some_and(|running| running.core().is_asleep());
            self.tally.count("end offset requests");
            if sleeps {
                self.tally.count("end offset requests to sleeping leaders");
            }
        }
    }

    /// Checks a response with the oracle. Returns false if `token` is not an end offset request.
    pub(super) fn handle_end_response(
        &mut self,
        token: u64,
        answer: &Result<CoreResponse, BrokerError>,
    ) -> bool {
        let Some(request) = self.ends.open.remove(&token) else { return false };
        let EndRequest { node, acknowledged, .. } = request;
        match answer {
            Ok(CoreResponse::LeadershipConfirmed(ReplicaView { high_watermark, .. })) => {
                self.oracle.check_end_offset(node, *high_watermark, acknowledged);
                self.note(format_args!("{node} ends at {high_watermark}, acked {acknowledged}"));
                self.tally.count("end offset responses");
            }
            Ok(other) => panic!("unexpected response to a read: {other:?}"),
            Err(error) => {
                let reason = error.reason();
                self.note(format_args!("{node} rejects an end offset request: {reason}"));
                self.tally.count("end offset requests rejected");
            }
        }
        true
    }
}
