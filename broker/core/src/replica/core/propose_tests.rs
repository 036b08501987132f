//! Tests of the limits on proposals: uncommitted bytes with `Acks::Leader`, and feature levels.

use highwater_wire::batch::{BatchHeader, restamp_producer};
use highwater_wire::internal::QueuesEntry;
use highwater_wire::v1::Acks;
use prost::Message as _;

use super::test_group::Group;
use super::{CoreResponse, EARLY_ACK_BYTES_MAX, ProposalBody};
use crate::replica::{RELAY_EPOCH, RelayOwner};

const BATCH_BYTES: usize = 1 << 20;

impl Group {
    fn is_acknowledged(&self, token: u64) -> bool {
        match self.responses.get(&token) {
            None => false,
            Some(Ok(CoreResponse::Appended(_))) => true,
            other => panic!("unexpected response to a batch: {other:?}"),
        }
    }
}

#[test]
fn leader_acks_wait_for_the_commit_once_too_much_is_uncommitted() {
    let mut group = Group::new();
    group.cut.extend([2, 3]);
    let ahead = EARLY_ACK_BYTES_MAX / BATCH_BYTES as u64;
    let publish = |_| group.publish_bytes(1, Acks::Leader, BATCH_BYTES);
    let tokens: Vec<u64> = (0..2 * ahead).map(publish).collect();
    let acked_early = tokens.iter().filter(|token| group.is_acknowledged(**token)).count() as u64;
    assert!(
        (ahead..=ahead + 1).contains(&acked_early),
        "{acked_early} batches of 1 MiB were acknowledged early"
    );
    group.cut.clear();
    group.run(|group| tokens.iter().all(|token| group.is_acknowledged(*token)));
    assert_eq!(group.leader(), Some(1));
    let next = group.publish_bytes(1, Acks::Leader, BATCH_BYTES);
    assert!(group.is_acknowledged(next));
}

#[test]
fn changes_to_queues_need_their_leader_epoch() {
    let mut group = Group::new();
    let term = group.core(1).view().term;
    for (leader_epoch, expected) in [(term - 1, Err("NOT_LEADER")), (term, Ok(()))] {
        let entry =
            QueuesEntry { metadata_index: 1, ..QueuesEntry::default() }.encode_to_vec().into();
        let token = group.propose(1, ProposalBody::Queues { entry, leader_epoch });
        group.run(|group| group.responses.contains_key(&token));
        assert_eq!(
            group.responses[&token].as_ref().map(drop).map_err(|it| it.reason().as_str()),
            expected
        );
    }
    assert_eq!(group.core(1).queue_states().metadata_index, 1);
}

#[test]
fn every_replica_retires_relays_once_the_cluster_supports_it() {
    let mut group = Group::new();
    let [kept, deleted] = [1, 2].map(RelayOwner::of_queue);
    for owner in [kept, deleted] {
        let mut body = super::test_group::batch_proposal(Acks::QuorumFsync, 1);
        let ProposalBody::Batch { batch, header, .. } = &mut body else { unreachable!() };
        *batch = restamp_producer(batch, owner.producer_id(5), RELAY_EPOCH, 0).unwrap();
        *header = BatchHeader::read(batch).unwrap();
        group.propose(1, body);
    }
    assert_eq!(group.core(2).relay_owners(), [kept, deleted]);
    let token = group.propose(1, ProposalBody::RetireRelays(vec![deleted]));
    assert!(group.responses[&token].is_ok());
    group.crash(3);
    (1..=3).for_each(|replica| assert_eq!(group.core(replica).relay_owners(), [kept]));
}
