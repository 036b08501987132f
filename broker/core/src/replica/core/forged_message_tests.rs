//! Fuzzes a core with forged peer messages. They may quarantine the replica, but must never cause a
//! panic.

use bytes::Bytes;
use highwater_wire::internal::{
    RaftConfState, RaftEntry, RaftMessage, RaftSnapshot, RaftSnapshotMetadata,
};
use highwater_wire::v1::Acks;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, RngExt, SeedableRng};

use super::test_group::{Group, Member};
use super::*;
use crate::replica::convert;

/// Number of groups to create. Each costs a few elections.
const GROUPS: u64 = 400;
const MESSAGES: usize = 60;

/// Generates messages with terms and indexes near the replica's own, to hit boundary cases.
struct MessageFuzzer {
    random: SmallRng,
}

impl MessageFuzzer {
    fn near(&mut self, numbers: &[u64]) -> u64 {
        let number = *numbers.choose(&mut self.random).unwrap();
        match self.random.random_range(0..40) {
            0 => 0,
            1 => number.wrapping_sub(1),
            2 => number.wrapping_add(1),
            3 => u64::MAX,
            4 => u64::MAX - 1,
            5 => i64::MAX as u64,
            _ => number,
        }
    }

    fn bytes(&mut self) -> Bytes {
        let mut bytes = vec![0; self.random.random_range(0..80)];
        self.random.fill_bytes(&mut bytes);
        Bytes::from(bytes)
    }

    fn members(&mut self) -> RaftConfState {
        let mut ids = || -> Vec<u64> {
            let count = self.random.random_range(0..4);
            (0..count).map(|_| self.random.random_range(0..6)).collect()
        };
        RaftConfState {
            voters: ids(),
            learners: ids(),
            voters_outgoing: ids(),
            learners_next: ids(),
            auto_leave: self.random.random(),
        }
    }

    fn message(&mut self, core: &Core) -> RaftMessage {
        let raft = &core.raw.raft;
        let log = &raft.raft_log;
        let terms = [raft.term, 1];
        let indexes = [log.last_index(), log.committed, log.first_index(), log.applied];
        let term = self.near(&terms);
        let log_term = self.near(&terms);
        let index = self.near(&indexes);
        let entry = |fuzzer: &mut Self, at: u64| RaftEntry {
            entry_type: fuzzer.random.random_range(0..4),
            term: if fuzzer.random.random() { term } else { fuzzer.near(&terms) },
            index: if fuzzer.random.random_ratio(7, 8) { at } else { fuzzer.near(&indexes) },
            data: if fuzzer.random.random() { Bytes::new() } else { fuzzer.bytes() },
            context: fuzzer.bytes(),
        };
        // Most messages match their type, because mismatched ones are rejected before any other
        // check.
        let msg_type = *convert::PEER_MESSAGE_TYPES.choose(&mut self.random).unwrap() as i32;
        let is = |kind: MessageType| msg_type == kind as i32;
        let is_odd = self.random.random_ratio(1, 20);
        let entries_max = if is(MessageType::MsgAppend) || is_odd { 4_u64 } else { 1 };
        let entries = (1..=self.random.random_range(0..entries_max))
            .map(|n| entry(self, index.wrapping_add(n)))
            .collect();
        let snapshot = (is(MessageType::MsgSnapshot) != is_odd).then(|| RaftSnapshot {
            metadata: self.random.random_ratio(7, 8).then(|| RaftSnapshotMetadata {
                conf_state: Some(self.members()),
                index: self.near(&indexes),
                term: self.near(&terms),
            }),
            data: self.bytes(),
        });
        RaftMessage {
            msg_type: if self.random.random_ratio(1, 20) {
                self.random.random_range(-1..20)
            } else {
                msg_type
            },
            to: core.replica,
            from: self.random.random_range(1..4),
            term,
            log_term,
            index,
            entries,
            commit: self.near(&indexes),
            commit_term: self.near(&terms),
            snapshot,
            request_snapshot: self.near(&indexes),
            reject: self.random.random(),
            reject_hint: self.near(&indexes),
            context: self.bytes(),
            priority: self.random.random(),
        }
    }
}

/// Executes the replica's local effects, without sending messages.
fn execute_effects(member: &mut Member, mut effects: Effects) {
    while let Some(persist) = effects.persist.take() {
        persist.point.sync().unwrap();
        member.core.persisted(persist.number, &persist.point, &mut effects);
    }
}

#[test]
fn forged_messages_never_cause_a_panic() {
    let (mut rejected, mut accepted, mut quarantined) = (0, 0, 0);
    for seed in 0..GROUPS {
        let mut fuzzer = MessageFuzzer { random: SmallRng::seed_from_u64(seed) };
        let mut group = Group::new();
        for _ in 0..3 {
            group.publish(1, Acks::QuorumFsync);
        }
        let victim = group.members.get_mut(&(1 + seed % 3)).unwrap();
        for _ in 0..MESSAGES {
            let mut effects = Effects::default();
            let message = fuzzer.message(&victim.core);
            let Ok(message) = convert::from_wire(message) else {
                rejected += 1;
                continue;
            };
            let _ = victim.core.check_sender_node(message.from, message.from);
            match victim.core.step(message, fuzzer.random.random(), &mut effects) {
                Ok(()) => accepted += 1,
                Err(_) => rejected += 1,
            }
            execute_effects(victim, effects);
            let mut effects = Effects::default();
            victim.core.tick(&[1, 2, 3].into(), &mut effects);
            execute_effects(victim, effects);
            if victim.core.quarantined().is_some() {
                // A quarantined replica ignores further messages.
                quarantined += 1;
                break;
            }
        }
    }
    // The test is only meaningful if every outcome is common.
    let seen = format!("{rejected} rejected, {accepted} accepted, {quarantined} quarantined");
    println!("{seen}");
    assert!(rejected > 1_000 && accepted > 1_000 && quarantined > 5, "{seen}");
}
