//! Tests of membership changes: replicas join, leave and lead while others crash.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use highwater_storage::{Disk, SimDisk};
use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::Acks;
use raft::eraftpb::Message;

use super::test_group::{GROUP, Group, config};
use super::{Conditions, Core, CoreResponse, Effects, NewCore, ProposalBody};
use crate::error::BrokerError;
use crate::replica::members::Step;

impl Group {
    /// Lets the current leader take one step towards `target`. Returns true once it is reached.
    fn step_towards(&mut self, target: &BTreeMap<u64, u64>) -> bool {
        self.run(|group| group.leader().is_some());
        let leader = self.leader().unwrap();
        self.publish(leader, Acks::QuorumFsync);
        let followers = self.core(leader).followers();
        match self.core(leader).members().step_towards(target, &BTreeMap::new(), leader, &followers)
        {
            Step::Done => return true,
            Step::Wait(_) => self.tick(),
            Step::Change(change) => {
                self.propose(leader, ProposalBody::Members(change));
            }
            Step::Transfer(to) => {
                self.call(leader, |core, effects| {
                    core.transfer_leadership(Some(to), effects);
                });
            }
        }
        false
    }

    fn change_to(&mut self, ids: &[u64]) {
        let target = target(ids);
        for _ in 0..500 {
            if self.step_towards(&target) {
                return;
            }
        }
        panic!("target not reached: {:?}", self.states());
    }

    /// Asserts that these replicas hold all acknowledged records and agree on the membership.
    fn check(&mut self, ids: &[u64]) {
        self.ticks(60);
        let leader = self.leader().expect("a leader exists");
        let now = *self.core(leader).members().voters.iter().next_back().unwrap();
        assert!(ids.contains(&now));
        let end = self.core(leader).view().high_watermark;
        assert!(end >= self.acknowledged && self.acknowledged > 0);
        for id in ids {
            let core = self.core(*id);
            assert_eq!(core.view().high_watermark, end, "replica {id}");
            assert_eq!(core.members().voters, ids.iter().copied().collect(), "replica {id}");
            assert!(core.members().outgoing.is_empty() && core.members().learners.is_empty());
            let nodes: Vec<u64> = core.nodes().keys().copied().collect();
            assert_eq!(nodes, ids, "replica {id}");
            let records = core.reader().read_offsets(0, end, u64::MAX).unwrap();
            assert_eq!(records.iter().map(|r| u64::from(r.meta.offset_span)).sum::<u64>(), end);
        }
    }
}

fn target(ids: &[u64]) -> BTreeMap<u64, u64> {
    ids.iter().map(|id| (*id, *id)).collect()
}

#[test]
fn batch_for_another_leader_epoch_is_rejected() {
    let mut group = Group::new();
    group.run(|group| group.leader().is_some());
    let leader = group.leader().unwrap();
    let term = group.core(leader).view().term;
    for (leader_epoch, is_accepted) in [(term, true), (term - 1, false), (term + 1, false)] {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(1, None, Some(b"v"), &[]).unwrap();
        let batch = builder.build().unwrap();
        let header = BatchHeader::read(&batch).unwrap();
        let conditions = Conditions { leader_epoch: Some(leader_epoch), ..Conditions::default() };
        let acks = Acks::Leader;
        let token = group.propose(leader, ProposalBody::Batch { batch, header, acks, conditions });
        let is_rejected =
            matches!(group.responses.get(&token), Some(Err(BrokerError::NotLeader { .. })));
        assert_eq!(is_rejected, !is_accepted, "{leader_epoch:?} in {term}");
    }
}

#[test]
fn replica_joins_as_a_learner_and_replaces_a_voter() {
    let mut group = Group::new();
    for _ in 0..20 {
        group.publish(1, Acks::QuorumFsync);
    }
    group.join(4);
    group.change_to(&[1, 2, 4]);
    group.check(&[1, 2, 4]);
}

#[test]
fn all_replicas_including_the_leader_are_replaced_in_one_change() {
    let mut group = Group::new();
    for replica in 4..=6 {
        group.join(replica);
    }
    group.change_to(&[4, 5, 6]);
    for old in 1..=3 {
        group.members.remove(&old);
    }
    group.check(&[4, 5, 6]);
    assert!(group.leader().unwrap() > 3);
}

/// Regression test from the simulator: a voter without a known node left its group permanently
/// leaderless.
#[test]
fn change_planned_for_another_membership_is_rejected() {
    let mut group = Group::new();
    group.join(4);
    let with_learner = target(&[1, 2, 4]);
    let leader = loop {
        assert!(!group.step_towards(&with_learner), "the change must still be in progress");
        let leader = group.leader().unwrap();
        if group.core(leader).members().learners.contains(&4) {
            break leader;
        }
    };
    // Wait until the learner has caught up, so that the next step promotes it.
    let planned = loop {
        group.tick();
        let core = group.core(leader);
        let followers = core.followers();
        if let Step::Change(change) =
            core.members().step_towards(&with_learner, &BTreeMap::new(), leader, &followers)
        {
            break change;
        }
    };
    while !group.step_towards(&target(&[1, 2, 3])) {}
    let leader = group.leader().unwrap();
    assert!(group.core(leader).members().learners.is_empty());
    let token = group.propose(leader, ProposalBody::Members(planned));
    group.ticks(5);
    let rejected = group.responses.get(&token);
    assert!(matches!(rejected, Some(Err(BrokerError::NotReady { .. }))), "{rejected:?}");
}

/// Every replica loses power after every step, and the next leader continues the change.
#[test]
fn change_completes_despite_power_loss_after_every_step() {
    let mut group = Group::new();
    group.join(4);
    group.join(5);
    let target = target(&[1, 4, 5]);
    let mut steps = 0;
    while !group.step_towards(&target) {
        steps += 1;
        assert!(steps < 200, "{:?}", group.states());
        for replica in 1..=5 {
            group.crash(replica);
        }
        // A new leader needs some time to confirm which followers have caught up.
        group.run(|group| group.leader().is_some());
        group.ticks(25);
    }
    for old in [2, 3] {
        group.members.remove(&old);
    }
    for replica in [1, 4, 5] {
        group.crash(replica);
    }
    group.check(&[1, 4, 5]);
}

#[test]
fn another_leader_leaves_the_joint_configuration() {
    let mut group = Group::new();
    group.join(4);
    let target = target(&[1, 2, 4]);
    while group.core(1).members().outgoing.is_empty() {
        assert!(!group.step_towards(&target));
    }
    group.cut.insert(1);
    group.run(|group| group.leader().is_some());
    group.change_to(&[1, 2, 4]);
    group.cut.clear();
    group.members.remove(&3);
    group.check(&[1, 2, 4]);
}

#[test]
fn removed_replica_is_ignored_and_cannot_raise_the_term() {
    let mut group = Group::new();
    group.cut.insert(3);
    group.join(4);
    group.change_to(&[1, 2, 4]);
    let term = group.core(1).view().term;
    group.cut.clear();
    // Replica 3 never learned of its removal, so it keeps requesting votes.
    for _ in 0..5 {
        group.call(3, |core, _| core.campaign());
        group.ticks(30);
    }
    group.crash(3);
    group.ticks(100);
    assert_eq!(group.core(1).view().term, term);
    assert_eq!(group.leader(), Some(1));
    let rejected = Message { from: 3, to: 1, term: term + 9, ..Message::default() };
    let outcome =
        group.members.get_mut(&1).unwrap().core.step(rejected, false, &mut Effects::default());
    assert_eq!(outcome.unwrap_err(), "replica 3 is not a member");
    group.members.remove(&3);
    group.check(&[1, 2, 4]);
}

#[test]
fn lagging_member_follows_a_leader_that_it_does_not_know() {
    let mut group = Group::new();
    group.cut.insert(2);
    group.join(4);
    group.change_to(&[1, 2, 4]);
    let leader = group.leader().unwrap();
    if leader != 4 {
        group.call(leader, |core, effects| {
            core.transfer_leadership(Some(4), effects);
        });
        group.run(|group| group.leader() == Some(4));
    }
    // Replica 2 can only learn of the change from replica 4, which it does not know and which needs
    // its vote.
    group.cut = [1, 3].into();
    group.run(|group| group.leader() == Some(4) && group.core(2).view().leader == 4);
    group.cut.clear();
    group.members.remove(&3);
    group.check(&[1, 2, 4]);
}

#[test]
fn quorum_acks_need_both_halves_of_a_joint_configuration() {
    let mut group = Group::new();
    for replica in [4, 5] {
        group.join(replica);
    }
    let target = target(&[1, 4, 5]);
    while group.core(1).members().outgoing.is_empty() {
        assert!(!group.step_towards(&target));
    }
    group.cut = [4, 5].into();
    let half = group.publish(1, Acks::Quorum);
    assert!(!group.responses.contains_key(&half), "the new half has not appended it");
    group.cut = [5].into();
    group.ticks(10);
    assert!(matches!(group.responses.get(&half), Some(Ok(_))));
}

#[test]
fn new_replica_catches_up_after_the_log_was_trimmed() {
    let mut group = Group::new();
    for _ in 0..30 {
        group.publish(1, Acks::QuorumFsync);
    }
    let token = group.propose(1, ProposalBody::AdvanceLogStart(20));
    assert!(matches!(group.responses[&token], Ok(CoreResponse::LogStart(20))));
    group.members.get_mut(&1).unwrap().core.drop_prefix();
    group.join(4);
    group.change_to(&[1, 2, 4]);
    group.crash(4);
    group.ticks(30);
    let core = group.core(4);
    assert_eq!(core.view().log_start_offset, 20);
    assert_eq!(core.members().voters, [1, 2, 4].into());
    assert_eq!(core.view().high_watermark, group.core(1).view().high_watermark);
}

#[test]
fn invalid_changes_are_rejected_without_effect() {
    let mut group = Group::new();
    let before = group.core(1).members();
    let leave = group.propose(1, ProposalBody::Members(Default::default()));
    assert!(matches!(group.responses[&leave], Err(BrokerError::InvalidArgument { .. })));
    // Raft rejects the removal of all voters only when the entry is applied.
    let gone = highwater_wire::internal::MembersChange {
        transition: 2,
        changes: (1..=3)
            .map(|replica_id| highwater_wire::internal::MemberChange { change_type: 1, replica_id })
            .collect(),
        nodes: BTreeMap::new(),
    };
    let gone = group.propose(1, ProposalBody::Members(gone));
    assert!(matches!(group.responses[&gone], Err(BrokerError::InvalidArgument { .. })));
    assert_eq!(group.core(1).members(), before);
    group.join(4);
    group.change_to(&[1, 2, 4]);
    group.check(&[1, 2, 4]);
}

#[test]
fn sole_voter_sends_nothing_until_its_term_is_durable() {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new("/data/groups")).unwrap();
    let new = NewCore {
        group: GROUP,
        replica: 1,
        topic_id: "topic".into(),
        partition: 0,
        voters: [(1, 1)].into(),
        learners: [(2, 2)].into(),
        snapshot: Bytes::new(),
        preferred: true,
    };
    let mut core = Core::create(config(&disk, 1, 0), new).unwrap();
    let mut effects = Effects::default();
    core.start(&mut effects);
    while !core.view().is_leader {
        core.tick(&BTreeSet::new(), &mut effects);
    }
    (0..10).for_each(|_| core.tick(&BTreeSet::new(), &mut effects));
    let sent = effects.messages.iter().map(|out| (out.message.to, out.message.term));
    assert_eq!(sent.collect::<Vec<_>>(), [], "a power loss could still erase its own vote");
    let persist = effects.persist.take().unwrap();
    persist.point.sync().unwrap();
    core.persisted(persist.number, &persist.point, &mut effects);
    let term = core.view().term;
    assert!(effects.messages.iter().any(|out| (out.message.to, out.message.term) == (2, term)));
}

#[test]
fn leader_reports_a_failure_when_it_steps_down_for_lack_of_responses() {
    let mut group = Group::new();
    group.run(|group| group.leader().is_some());
    let leader = group.leader().unwrap();
    group.cut.insert(leader);
    let (live, mut failures) = ([1, 2, 3].into(), Vec::new());
    for _ in 0..200 {
        group.call(leader, |core, effects| {
            core.tick(&live, effects);
            failures.extend(effects.failure.take().map(|finding| finding.kind.name()));
        });
    }
    assert!(!group.core(leader).is_leader());
    assert_eq!(failures, ["leadership_unstable"]);
}
