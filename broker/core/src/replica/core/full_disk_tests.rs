//! Tests that a full disk does not quarantine a replica, and that service resumes automatically.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{Disk, DiskReserve, LogOptions, SimDisk};
use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::Acks;
use raft::eraftpb::Message;

use super::transaction_model::marker_proposal;
use super::transactions_tests::{abort, batch};
use super::{Conditions, Core, CoreConfig, CoreResponse, Effects, NewCore, Proposal, ProposalBody};
use crate::error::BrokerError;

const DIR: &str = "/data/groups/7";
const SEGMENT_BYTES: u64 = 64 << 10;
const RESERVE_BYTES: u64 = 1 << 20;

struct Member {
    core: Core,
    disk: SimDisk,
    reserve: Arc<DiskReserve>,
}

/// The replicas of one group, numbered from 1. Messages arrive immediately unless a replica is cut
/// off.
struct Group {
    members: BTreeMap<u64, Member>,
    cut: BTreeSet<u64>,
    responses: HashMap<u64, Result<CoreResponse, BrokerError>>,
    tokens: u64,
}

impl Group {
    fn new(replicas: u64, reserve_bytes: u64) -> Self {
        let mut group = Self {
            members: BTreeMap::new(),
            cut: BTreeSet::new(),
            responses: HashMap::new(),
            tokens: 0,
        };
        for replica in 1..=replicas {
            let disk = SimDisk::new(replica);
            disk.create_dir_all(Path::new("/data/groups")).unwrap();
            let (config, reserve) = config(&disk, replica, reserve_bytes);
            let new = NewCore {
                group: 7,
                replica,
                topic_id: "topic".into(),
                partition: 0,
                voters: (1..=replicas).map(|id| (id, id)).collect(),
                learners: BTreeMap::new(),
                snapshot: Bytes::new(),
                preferred: replica == 1,
            };
            let core = Core::create(config, new).unwrap();
            group.members.insert(replica, Member { core, disk, reserve });
        }
        for replica in 1..=replicas {
            group.call(replica, Core::start);
        }
        group.wait_for_leader(1);
        group
    }

    /// Calls a core and synchronously executes all resulting effects.
    fn call(&mut self, replica: u64, call: impl FnOnce(&mut Core, &mut Effects)) {
        let mut effects = Effects::default();
        call(&mut self.members.get_mut(&replica).unwrap().core, &mut effects);
        let mut messages = self.execute_effects(replica, effects);
        while let Some((from, message)) = messages.pop_front() {
            let to = message.to;
            if self.cut.contains(&from) || self.cut.contains(&to) {
                continue;
            }
            let mut effects = Effects::default();
            let _ = self.members.get_mut(&to).unwrap().core.step(message, false, &mut effects);
            messages.extend(self.execute_effects(to, effects));
        }
    }

    /// Executes `effects` and returns the messages to send, each with its sender.
    fn execute_effects(&mut self, replica: u64, mut effects: Effects) -> VecDeque<(u64, Message)> {
        let core = &mut self.members.get_mut(&replica).unwrap().core;
        while let Some(persist) = effects.persist.take() {
            persist.point.sync().unwrap();
            core.persisted(persist.number, &persist.point, &mut effects);
        }
        core.complete_discard(&mut effects);
        for checkpoint in effects.checkpoints {
            let _ = core.files().store_checkpoint(&checkpoint);
        }
        self.responses.extend(effects.responses);
        effects.messages.into_iter().map(|outbound| (replica, outbound.message)).collect()
    }

    fn ticks(&mut self, count: usize) {
        for _ in 0..count {
            for replica in self.members.keys().copied().collect::<Vec<_>>() {
                self.call(replica, |core, effects| core.tick(&BTreeSet::new(), effects));
            }
        }
    }

    fn wait_for_leader(&mut self, replica: u64) {
        for _ in 0..2_000 {
            if self.core(replica).view().is_established_leader {
                return;
            }
            self.ticks(1);
        }
        panic!("replica {replica} does not lead");
    }

    fn core(&self, replica: u64) -> &Core {
        &self.members[&replica].core
    }

    /// Proposes `count` batches in one call and returns their tokens.
    fn publish(&mut self, replica: u64, count: u64, bytes: usize) -> Vec<u64> {
        let proposals: Vec<Proposal> = (0..count)
            .map(|_| {
                self.tokens += 1;
                let mut builder = BatchBuilder::new(Compression::None);
                builder.push(1, None, Some(&vec![7; bytes]), &[]).unwrap();
                let batch = builder.build().unwrap();
                let header = BatchHeader::read(&batch).unwrap();
                let body = ProposalBody::Batch {
                    batch,
                    header,
                    acks: Acks::QuorumFsync,
                    conditions: Conditions::default(),
                };
                Proposal { token: self.tokens, body }
            })
            .collect();
        let tokens = proposals.iter().map(|proposal| proposal.token).collect();
        self.call(replica, |core, effects| core.propose(proposals, 1, effects));
        tokens
    }

    fn outcome(&self, token: u64) -> &'static str {
        match self.responses.get(&token) {
            Some(Ok(_)) => "ok",
            Some(Err(BrokerError::DiskFull)) => "full",
            Some(Err(_)) => "error",
            None => "waiting",
        }
    }

    /// Limits the disk to its current usage plus `more` bytes.
    fn fill_disk(&mut self, replica: u64, more: u64) {
        let disk = &self.members[&replica].disk;
        disk.set_capacity(Some(disk.used_bytes() + more));
    }

    fn free_disk(&mut self, replica: u64) {
        self.members[&replica].disk.set_capacity(None);
        self.members[&replica].reserve.refill().unwrap();
    }

    fn wait_for_any_leader(&mut self) {
        for _ in 0..2_000 {
            if self.members.values().any(|member| member.core.view().is_established_leader) {
                return;
            }
            self.ticks(1);
        }
        panic!("no leader was elected");
    }

    fn restart(&mut self, replica: u64) {
        let member = self.members.remove(&replica).unwrap();
        let saved = member.core.hard_state();
        let disk = member.disk.clone();
        drop(member);
        let (config, reserve) = config(&disk, replica, RESERVE_BYTES);
        let core = Core::open(config, Some(saved)).unwrap().unwrap();
        self.members.insert(replica, Member { core, disk, reserve });
        self.call(replica, Core::start);
    }

    fn assert_in_service(&self) {
        for (replica, member) in &self.members {
            assert_eq!(member.core.quarantined(), None, "replica {replica}");
        }
    }
}

fn config(disk: &SimDisk, seed: u64, reserve_bytes: u64) -> (CoreConfig, Arc<DiskReserve>) {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let reserve = DiskReserve::open(Arc::clone(&disk), Path::new("/data"), reserve_bytes);
    let reserve = Arc::new(reserve.unwrap());
    let config = CoreConfig {
        synced_tree: None,
        disk,
        dir: PathBuf::from(DIR),
        log: LogOptions {
            segment_bytes: SEGMENT_BYTES,
            allocate_step_bytes: 8 << 10,
            ..LogOptions::default()
        },
        reserve: Arc::clone(&reserve),
        heartbeat_ticks: 2,
        election_ticks: 10,
        sleep_after_ticks: 0,
        seed,
        machine: None,
        logger: slog::Logger::root(slog::Discard, slog::o!()),
    };
    (config, reserve)
}

#[test]
fn proposals_beyond_the_free_space_are_rejected() {
    let mut group = Group::new(1, RESERVE_BYTES);
    group.fill_disk(1, 2 * SEGMENT_BYTES);
    let tokens = group.publish(1, 20, 20 << 10);
    let outcomes: Vec<&str> = tokens.iter().map(|token| group.outcome(*token)).collect();
    let accepted = outcomes.iter().take_while(|outcome| **outcome == "ok").count();
    assert!((2..19).contains(&accepted), "{outcomes:?}");
    assert!(outcomes[accepted..].iter().all(|outcome| *outcome == "full"), "{outcomes:?}");
    group.assert_in_service();
    assert_eq!(group.core(1).view().high_watermark, accepted as u64);
    group.free_disk(1);
    let tokens = group.publish(1, 3, 100);
    assert!(tokens.iter().all(|token| group.outcome(*token) == "ok"));
}

#[test]
fn full_disk_rejects_batches_but_accepts_a_new_log_start() {
    let mut group = Group::new(1, RESERVE_BYTES);
    group.publish(1, 8, 20 << 10);
    group.fill_disk(1, 0);
    let rejected = loop {
        let token = group.publish(1, 1, 20 << 10)[0];
        if group.outcome(token) == "full" {
            break token;
        }
    };
    assert_eq!(group.outcome(rejected), "full");
    let trim = Proposal { token: 1_000, body: ProposalBody::AdvanceLogStart(6) };
    group.call(1, |core, effects| core.propose(vec![trim], 1, effects));
    assert_eq!(group.outcome(1_000), "ok");
    assert_eq!(group.core(1).view().log_start_offset, 6);
    group.assert_in_service();
}

/// The entry that frees space follows batches that the leader has already accepted, so full
/// followers must accept those too.
#[test]
fn new_log_start_reaches_followers_with_full_disks() {
    let mut group = Group::new(3, RESERVE_BYTES);
    group.publish(1, 8, 20 << 10);
    group.fill_disk(2, 0);
    group.fill_disk(3, 0);
    let mut published = 8;
    while group.members[&2].reserve.is_intact() || group.members[&3].reserve.is_intact() {
        let token = group.publish(1, 1, 20 << 10)[0];
        assert_eq!(group.outcome(token), "ok", "after {published}");
        published += 1;
        assert!(published < 30);
    }
    let trim = Proposal { token: 1_000, body: ProposalBody::AdvanceLogStart(7) };
    group.call(1, |core, effects| core.propose(vec![trim], 1, effects));
    assert_eq!(group.outcome(1_000), "ok");
    // Followers eventually stop accepting batches, because half of the reserve is kept for control
    // entries.
    let mut waiting = None;
    for _ in 0..60 {
        let token = group.publish(1, 1, 20 << 10)[0];
        if group.outcome(token) == "waiting" {
            waiting = Some(token);
            break;
        }
    }
    let waiting = waiting.expect("followers stop accepting batches");
    group.assert_in_service();
    group.free_disk(2);
    group.ticks(20);
    assert_eq!(group.outcome(waiting), "ok");
    group.assert_in_service();
}

#[test]
fn a_restarted_replica_is_elected_on_a_full_disk() {
    let mut group = Group::new(3, RESERVE_BYTES);
    group.publish(1, 3, 20 << 10);
    for replica in 1..=3 {
        group.fill_disk(replica, 0);
        group.restart(replica);
    }
    group.wait_for_any_leader();
    group.assert_in_service();
}

/// Gives replica 1 uncommitted entries as an isolated leader, then reconnects it to a newer leader
/// with its disk full.
fn diverge(reserve_bytes: u64) -> Group {
    let mut group = Group::new(3, reserve_bytes);
    group.publish(1, 2, 20 << 10);
    group.cut = [1].into();
    let lost = group.publish(1, 4, 20 << 10);
    group.call(2, |core, _| core.campaign());
    group.wait_for_leader(2);
    group.publish(2, 1, 1 << 10);
    group.fill_disk(1, 0);
    group.cut.clear();
    group.ticks(60);
    assert!(lost.iter().all(|token| group.outcome(*token) == "error"));
    group
}

#[test]
fn diverged_replica_truncates_on_a_full_disk_and_catches_up_later() {
    let mut group = diverge(RESERVE_BYTES);
    group.assert_in_service();
    group.free_disk(1);
    group.ticks(60);
    group.assert_in_service();
    assert_eq!(group.core(1).view().high_watermark, group.core(2).view().high_watermark);
    assert_eq!(group.core(1).view().high_watermark, 3);
}

/// Shows that the previous test can fail: without a reserve, the replica is quarantined.
#[test]
fn diverged_replica_without_a_reserve_is_quarantined() {
    let group = diverge(0);
    assert!(group.core(1).quarantined().is_some());
}

/// Makes the leader send a snapshot to replica 3, whose disk has `free_bytes` left.
fn send_snapshot(reserve_bytes: u64, free_bytes: u64) -> Group {
    let mut group = Group::new(3, reserve_bytes);
    group.publish(1, 2, 20 << 10);
    group.cut = [3].into();
    group.publish(1, 12, 20 << 10);
    let trim = Proposal { token: 1_000, body: ProposalBody::AdvanceLogStart(12) };
    group.call(1, |core, effects| core.propose(vec![trim], 1, effects));
    assert_eq!(group.outcome(1_000), "ok");
    group.fill_disk(3, free_bytes);
    group.cut.clear();
    group.ticks(60);
    group
}

#[test]
fn replica_that_runs_out_of_space_in_a_snapshot_catches_up_when_reopened() {
    let mut failures = 0;
    for free_bytes in (0..16).map(|exponent| 1 << exponent) {
        let mut group = send_snapshot(0, free_bytes);
        if let Some(quarantine) = &group.core(3).quarantined {
            assert!(quarantine.is_damage, "no repair would reopen it: {quarantine:?}");
            failures += 1;
        }
        group.free_disk(3);
        group.restart(3);
        group.ticks(60);
        group.assert_in_service();
        assert_eq!(group.core(3).view().high_watermark, 14, "{free_bytes} bytes were free");
    }
    assert!(failures > 0);
}

#[test]
fn a_snapshot_is_installed_on_a_full_disk() {
    let mut group = send_snapshot(RESERVE_BYTES, 0);
    group.assert_in_service();
    group.free_disk(3);
    group.ticks(60);
    assert_eq!(group.core(3).view().high_watermark, 14);
    assert_eq!(group.core(3).view().log_start_offset, 12);
    group.assert_in_service();
}

#[test]
fn marker_ends_a_transaction_on_full_disks() {
    let mut group = Group::new(3, RESERVE_BYTES);
    let propose = |group: &mut Group, token, body| {
        group.call(1, |core, effects| {
            core.propose(vec![Proposal { token, body }], 1, effects);
        });
        group.outcome(token)
    };
    assert_eq!(propose(&mut group, 1_001, batch(7, 0, 0, 1)), "ok");
    (1..=3).for_each(|replica| group.fill_disk(replica, 0));
    let rejected = group.publish(1, 1, 30_000)[0];
    assert_eq!(group.outcome(rejected), "full");
    assert_eq!(propose(&mut group, 1_002, batch(7, 0, 1, 1)), "full");
    assert_eq!(propose(&mut group, 1_003, marker_proposal(abort(7, 0, 1), None)), "ok");
    assert_eq!(group.core(1).view().stable_offset, 2);
    group.assert_in_service();
}
