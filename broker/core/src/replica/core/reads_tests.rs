//! Tests that a leader that may have been deposed never reports the end of a partition.

use std::collections::HashMap;

use highwater_wire::v1::Acks;
use raft::eraftpb::MessageType;

use super::test_group::Group;
use super::{CoreResponse, Effects, ReplicaView};
use crate::error::BrokerError;

impl Group {
    /// Submits several ReadIndex requests together and returns their tokens.
    fn read_index(&mut self, replica: u64, count: u64) -> Vec<u64> {
        let tokens: Vec<u64> = (0..count).map(|_| self.next_token()).collect();
        let submitted = tokens.clone();
        self.call(replica, |core, effects| core.read_index(submitted, effects));
        tokens
    }

    fn end(&self, token: u64) -> Option<u64> {
        match self.responses.get(&token)? {
            Ok(CoreResponse::LeadershipConfirmed(ReplicaView { high_watermark, .. })) => {
                Some(*high_watermark)
            }
            other => panic!("unexpected response to a read: {other:?}"),
        }
    }

    fn is_rejected(&self, token: u64) -> bool {
        matches!(self.responses.get(&token), Some(Err(BrokerError::NotLeader { .. })))
    }

    fn heartbeats(&self) -> usize {
        self.sent.iter().filter(|sent| **sent == MessageType::MsgHeartbeat).count()
    }
}

#[test]
fn concurrent_reads_share_one_heartbeat_round() {
    let mut group = Group::new();
    group.publish(1, Acks::QuorumFsync);
    let before = group.heartbeats();
    let tokens = group.read_index(1, 100);
    assert!(tokens.iter().all(|token| group.end(*token) == Some(1)));
    assert_eq!(group.heartbeats() - before, 2, "one to each follower");
}

#[test]
fn reads_during_a_round_wait_for_the_next_one() {
    let mut group = Group::new();
    group.cut.extend([2, 3]);
    let first = group.read_index(1, 1)[0];
    let before = group.heartbeats();
    let later = group.read_index(1, 50);
    assert_eq!(group.heartbeats(), before, "no new round was started");
    assert_eq!(group.end(first), None);
    group.cut.clear();
    // The first round's heartbeats were lost. The regular heartbeats repeat the round.
    group.ticks(2);
    assert_eq!(group.end(first), Some(0));
    assert!(later.iter().all(|token| group.end(*token) == Some(0)));
    assert_eq!(group.leader(), Some(1));
}

#[test]
fn stale_leader_holds_reads_and_then_rejects_them() {
    let mut group = Group::new();
    group.publish(1, Acks::QuorumFsync);
    group.cut.insert(1);
    // The old leader does not tick in the meantime.
    for _ in 0..200 {
        for replica in [2, 3] {
            let live = [2, 3].into();
            group.call(replica, |core, effects| core.tick(&live, effects));
        }
    }
    let new = group.leader().expect("the other replicas elected a leader");
    let token = group.publish(new, Acks::QuorumFsync);
    assert!(matches!(group.responses[&token], Ok(CoreResponse::Appended(_))));
    assert!(group.core(1).view().is_established_leader, "it still considers itself the leader");
    let stale = group.read_index(1, 1)[0];
    let fresh = group.read_index(new, 1)[0];
    assert_eq!((group.end(stale), group.end(fresh)), (None, Some(2)));
    // The isolated leader steps down and fails the pending request.
    group.ticks(25);
    assert!(group.is_rejected(stale), "{:?}", group.responses[&stale]);
}

#[test]
fn new_leader_serves_reads_after_committing_in_its_term() {
    let mut group = Group::new();
    group.publish(1, Acks::QuorumFsync);
    group.cut.insert(1);
    // Drop appends, so that only votes and heartbeats reach the third replica.
    group.lose = Some(MessageType::MsgAppend);
    group.run(|group| [2, 3].iter().any(|id| group.core(*id).view().is_leader));
    let new = [2, 3].into_iter().find(|id| group.core(*id).view().is_leader).unwrap();
    assert!(!group.core(new).view().is_established_leader);
    let token = group.read_index(new, 1)[0];
    group.ticks(4);
    assert_eq!(group.end(token), None, "a new leader may not know the commit index");
    group.lose = None;
    group.ticks(4);
    assert_eq!(group.end(token), Some(1));
}

#[test]
fn sleeping_group_wakes_for_a_read_and_sleeps_again() {
    let mut group = Group::with_size(3, 4);
    group.publish(1, Acks::QuorumFsync);
    let sleeps = |group: &Group| (1..=3).all(|id| group.core(id).is_asleep());
    group.run(sleeps);
    let token = group.read_index(1, 1)[0];
    assert_eq!(group.end(token), Some(1));
    assert!(!sleeps(&group));
    group.run(sleeps);
    // A leader that is cut off while asleep does not respond from its stale state either.
    group.cut.insert(1);
    let stale = group.read_index(1, 1)[0];
    assert!(!group.core(1).is_asleep());
    assert_eq!(group.end(stale), None);
    group.ticks(25);
    assert!(group.is_rejected(stale));
}

#[test]
fn sole_voter_serves_reads_immediately_and_a_follower_rejects_them() {
    let mut alone = Group::with_size(1, 0);
    alone.publish(1, Acks::QuorumFsync);
    let token = alone.read_index(1, 1)[0];
    assert_eq!(alone.end(token), Some(1));
    assert_eq!(alone.heartbeats(), 0);

    let mut group = Group::new();
    let token = group.read_index(2, 1)[0];
    let rejected =
        matches!(group.responses[&token], Err(BrokerError::NotLeader { leader: Some(1) }));
    assert!(rejected, "{:?}", group.responses[&token]);
}

#[test]
fn reads_fail_on_a_removed_or_corrupt_replica() {
    let mut group = Group::new();
    group.cut.extend([2, 3]);
    let token = group.read_index(1, 1)[0];
    group.call(1, |core, effects| core.abandon(effects));
    assert!(group.is_rejected(token));

    let mut group = Group::new();
    group.cut.extend([2, 3]);
    let waiting = group.read_index(1, 1)[0];
    let mut effects = Effects::default();
    let core = &mut group.members.get_mut(&1).unwrap().core;
    core.quarantine_corrupt("a bit has flipped".into(), &mut effects);
    core.read_index(vec![7], &mut effects);
    let responses: HashMap<_, _> = effects.responses.into_iter().collect();
    for token in [waiting, 7] {
        assert!(matches!(responses[&token], Err(BrokerError::Quarantined { .. })), "{responses:?}");
    }
}
