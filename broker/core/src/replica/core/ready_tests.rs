//! Tests of which `Ready`s request a sync, and which messages wait for it.

use highwater_wire::v1::Acks;
use raft::eraftpb::{Message, MessageType};

use super::test_group::{Group, batch_proposal};
use super::{Effects, Proposal};

#[test]
fn response_without_new_entries_waits_for_the_earlier_sync_and_requests_no_other() {
    let mut group = Group::new();
    group.publish(1, Acks::QuorumFsync);
    let mut proposed = Effects::default();
    let proposal = Proposal { token: 99, body: batch_proposal(Acks::QuorumFsync, 10) };
    group.members.get_mut(&1).unwrap().core.propose(vec![proposal], 1, &mut proposed);
    let mut messages = proposed.messages.into_iter().map(|outbound| outbound.message);
    let append: Message = messages.find(|message| message.to == 2).unwrap();
    let last_index = append.entries.last().unwrap().index;

    let follower = &mut group.members.get_mut(&2).unwrap().core;
    let mut first = Effects::default();
    follower.step(append.clone(), false, &mut first).unwrap();
    let persist = first.persist.expect("new entries need a sync");
    let mut repeated = Effects::default();
    follower.step(append, false, &mut repeated).unwrap();
    assert!(repeated.persist.is_none());
    assert!(first.messages.is_empty() && repeated.messages.is_empty());

    let mut synced = Effects::default();
    persist.point.sync().unwrap();
    follower.persisted(persist.number, &persist.point, &mut synced);
    let responses = synced.messages.iter().map(|it| (it.message.get_msg_type(), it.message.index));
    assert_eq!(Vec::from_iter(responses), [(MessageType::MsgAppendResponse, last_index); 2]);
}

#[test]
fn leadership_transfer_waits_until_pending_proposals_have_committed() {
    let mut group = Group::with_size(5, 0);
    group.publish(1, Acks::QuorumFsync);
    group.cut = [3, 4, 5].into();
    let pending = group.publish(1, Acks::QuorumFsync);
    group.call(1, |core, effects| assert_eq!(core.transfer_leadership(Some(2), effects), Some(2)));
    assert!(!group.sent.contains(&MessageType::MsgTimeoutNow), "only the target has the entry");
    group.cut.clear();
    group.run(|group| group.leader() == Some(2));
    assert!(group.responses[&pending].is_ok(), "{:?}", group.responses[&pending]);
}
