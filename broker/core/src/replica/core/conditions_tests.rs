//! Tests the order of a conditional batch's checks, when their errors are returned, and that fences
//! and idempotency keys survive restarts, truncations and snapshots.

use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::{Acks, FenceClaim};
use raft::eraftpb::MessageType;

use super::test_group::{Group, batch_proposal};
use super::{Conditions, CoreResponse, Expectations, ProposalBody};
use crate::error::ConditionError;
use crate::replica::{stamp_fingerprint, stamp_idempotency_key};

/// A batch of producer 7, unless it has a key.
#[derive(Clone, Copy, Default)]
struct Batch {
    sequence: i32,
    extra_records: u32,
    key: Option<&'static str>,
    offset: Option<u64>,
    fence_epoch: Option<u64>,
}

impl Batch {
    fn at(offset: u64) -> Self {
        Self { offset: Some(offset), ..Self::default() }
    }

    fn keyed(key: &'static str) -> Self {
        Self { key: Some(key), ..Self::default() }
    }

    fn body(self) -> ProposalBody {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(7, 0, self.sequence);
        (0..=self.extra_records).for_each(|_| builder.push(1, None, Some(b"v"), &[]).unwrap());
        let batch = builder.build().unwrap();
        let (batch, header) = match self.key {
            Some(key) => stamp_idempotency_key(&batch, key).unwrap(),
            None => (batch.clone(), BatchHeader::read(&batch).unwrap()),
        };
        let fence = self.fence_epoch.map(|epoch| FenceClaim { name: "writer".to_owned(), epoch });
        let expected = Box::new(Expectations { offset: self.offset, fence });
        ProposalBody::Conditional { batch, header, conditions: Conditions::default(), expected }
    }
}

fn claim() -> ProposalBody {
    ProposalBody::ClaimFence("writer".to_owned())
}

fn claim_epoch(group: &mut Group, replica: u64) -> u64 {
    let token = group.submit(replica, vec![claim()])[0];
    match &group.responses[&token] {
        Ok(CoreResponse::FenceClaimed(claimed)) => claimed.epoch,
        other => panic!("{other:?}"),
    }
}

#[test]
fn checks_run_in_order_against_the_proposals_drafted_before() {
    let mut group = Group::new();
    let fence_epoch = Some(claim_epoch(&mut group, 1));
    let first = Batch { fence_epoch, ..Batch::at(0) };
    let (bodies, expected): (Vec<_>, Vec<_>) = [
        (first.body(), "at 0"),
        (Batch { sequence: 1, ..first }.body(), "ends at 1"),
        (Batch { sequence: 2, ..Batch::at(1) }.body(), "OUT_OF_ORDER_SEQUENCE"),
        (claim(), "claimed at 1"),
        (first.body(), "again 0"),
        (Batch { sequence: 2, ..first }.body(), "OUT_OF_ORDER_SEQUENCE"),
        (Batch { sequence: 1, ..first }.body(), "WRITER_FENCED"),
        (Batch { sequence: 1, ..Batch::at(1) }.body(), "at 1"),
        (Batch { offset: Some(9), ..Batch::keyed("k") }.body(), "ends at 2"),
        (Batch::keyed("k").body(), "at 2"),
        (Batch { offset: Some(9), fence_epoch, ..Batch::keyed("k") }.body(), "again 2"),
        (Batch { extra_records: 1, ..Batch::keyed("k") }.body(), "ID_REUSED"),
    ]
    .into_iter()
    .unzip();
    assert_eq!(group.outcomes(1, bodies), expected);
    assert_eq!(group.core(1).describe_producers().len(), 1, "a key is not a producer");
}

#[test]
fn error_waits_until_the_entries_before_it_commit() {
    let mut group = Group::new();
    // Heartbeats still confirm the leadership.
    group.lose = Some(MessageType::MsgAppend);
    let bodies = vec![batch_proposal(Acks::QuorumFsync, 1), Batch::at(0).body()];
    let token = group.submit(1, bodies)[1];
    group.ticks(5);
    assert_eq!(group.describe(token), "pending");
    group.lose = None;
    group.run(|group| group.responses.contains_key(&token));
    assert_eq!(group.describe(token), "ends at 1");
}

#[test]
fn leader_without_a_majority_reports_no_state_and_its_entries_are_forgotten() {
    let mut group = Group::new();
    let fence_epoch = Some(claim_epoch(&mut group, 1));
    group.cut.insert(1);
    let before_entries = group.submit(1, vec![Batch::at(5).body()])[0];
    let fenced = Batch { fence_epoch, ..Batch::default() };
    let tokens = group.submit(1, vec![claim(), Batch::keyed("k").body(), fenced.body()]);
    group.run(|group| group.leader().is_some() && group.responses.contains_key(&before_entries));
    assert_eq!(group.describe(before_entries), "NOT_LEADER");
    assert_eq!(group.describe(tokens[2]), "NOT_LEADER");

    group.cut.clear();
    group.run(|group| group.core(1).derived == group.core(2).derived);
    let leader = group.leader().unwrap();
    let bodies = vec![fenced.body(), Batch::keyed("k").body()];
    assert_eq!(group.outcomes(leader, bodies), ["at 0", "at 1"]);
}

#[test]
fn fences_and_keys_outlive_their_entries_in_checkpoints_and_snapshots() {
    let mut group = Group::new();
    group.set_feature_level(u32::MAX);
    group.cut.insert(3);
    let (old, new) = (claim_epoch(&mut group, 1), claim_epoch(&mut group, 1));
    assert_eq!(group.outcomes(1, vec![Batch::keyed("k").body()]), ["at 0"]);
    (0..30).for_each(|_| _ = group.publish(1, Acks::QuorumFsync));
    group.propose(1, ProposalBody::AdvanceLogStart(31));
    group.cut.clear();
    group.run(|group| group.core(3).view().high_watermark == 31);
    assert!(group.sent.contains(&MessageType::MsgSnapshot));
    (1..=3).for_each(|replica| group.crash(replica));
    group.run(|group| group.leader().is_some());
    let leader = group.leader().unwrap();
    assert!((2..=3).all(|replica| group.core(replica).derived == group.core(1).derived));
    let fenced = |epoch| Batch { fence_epoch: Some(epoch), ..Batch::at(31) }.body();
    let bodies = vec![Batch::keyed("k").body(), fenced(old), fenced(new)];
    assert_eq!(group.outcomes(leader, bodies), ["again 0", "WRITER_FENCED", "at 31"]);
}

#[test]
fn restarted_follower_knows_the_fingerprint_of_a_key() {
    let (mut group, mut body) = (Group::new(), Batch::default().body());
    let ProposalBody::Conditional { batch, header, .. } = &mut body else { unreachable!() };
    let [same, other] = [7, 8].map(|it| stamp_fingerprint(batch, "k", it).unwrap());
    (*batch, *header) = same.clone();
    assert_eq!(group.outcomes(1, vec![body]), ["at 0"]);
    group.crash(2);
    let known = &group.core(2).derived.keyed_batches;
    assert!(known.check(&same.1).unwrap().is_some());
    assert_eq!(known.check(&other.1), Err(ConditionError::ContentsDiffer));
}
