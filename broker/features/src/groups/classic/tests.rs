//! Tests of the classic protocol's state machine, without a clock or network.

use std::collections::BTreeMap;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const INITIAL_DELAY: Duration = Duration::from_secs(3);

/// A group whose pending requests are identified by numbers.
#[derive(Default)]
struct Harness {
    group: ClassicGroup<u32>,
    now: Duration,
    replies: BTreeMap<u32, Reply>,
}

impl Harness {
    fn request(id: &str, generated_id: &str) -> JoinRequest {
        JoinRequest {
            member_id: id.into(),
            generated_id: generated_id.into(),
            session_timeout: SECOND * 10,
            rebalance_timeout: SECOND * 60,
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), Bytes::from_static(b"orders"))],
            ..JoinRequest::default()
        }
    }

    fn join(&mut self, waiter: u32, request: JoinRequest) {
        self.group.join(self.now, request, INITIAL_DELAY, 100, waiter);
        self.collect_replies();
    }

    fn sync(
        &mut self,
        waiter: u32,
        id: &str,
        generation: i32,
        assignments: &[(&str, &'static [u8])],
    ) {
        let assignments =
            assignments.iter().map(|(id, it)| ((*id).to_owned(), Bytes::from_static(it)));
        let identity = MemberIdentity { member_id: id, instance_id: None };
        self.group.sync(self.now, identity, generation, None, assignments.collect(), waiter);
        self.collect_replies();
    }

    fn heartbeat(&mut self, id: &str, generation: i32) -> Result<(), ClassicError> {
        let identity = MemberIdentity { member_id: id, instance_id: None };
        self.group.heartbeat(self.now, identity, generation)
    }

    fn advance_time(&mut self, time: Duration) {
        self.now += time;
        self.group.tick(self.now);
        self.collect_replies();
    }

    fn collect_replies(&mut self) {
        self.replies.extend(self.group.take_replies());
    }

    fn joined(&mut self, waiter: u32) -> JoinResponse {
        match self.replies.remove(&waiter) {
            Some(Reply::Joined(joined)) => joined,
            other => panic!("{waiter}: {other:?}"),
        }
    }

    fn assignment(&mut self, waiter: u32) -> Bytes {
        match self.replies.remove(&waiter) {
            Some(Reply::Synced(synced)) => synced.assignment,
            other => panic!("{waiter}: {other:?}"),
        }
    }

    /// Two members in a stable group, 'a' leading.
    fn with_two_members() -> Self {
        let mut harness = Self::default();
        harness.join(1, Self::request("", "a"));
        harness.join(2, Self::request("", "b"));
        assert!(harness.replies.is_empty(), "the first members wait for others");
        harness.advance_time(INITIAL_DELAY);
        let (first, second) = (harness.joined(1), harness.joined(2));
        assert_eq!((first.generation, second.generation), (1, 1));
        assert_eq!((first.leader_id.as_str(), first.members.len()), ("a", 2));
        assert!(second.members.is_empty(), "only the leader needs to know the others");
        harness.sync(3, "b", 1, &[]);
        assert!(harness.replies.is_empty(), "the leader has not synced yet");
        harness.sync(4, "a", 1, &[("a", b"0"), ("b", b"1")]);
        assert_eq!((harness.assignment(3), harness.assignment(4)), ("1".into(), "0".into()));
        harness
    }
}

#[test]
fn generation_starts_when_all_join_and_new_member_triggers_rebalance() {
    let mut harness = Harness::with_two_members();
    assert_eq!(harness.heartbeat("a", 1), Ok(()));
    harness.join(5, Harness::request("", "c"));
    for _ in 0..2 {
        assert_eq!(
            harness.heartbeat("a", 1),
            Err(ClassicError::RebalanceInProgress),
            "the rebalance lasts until the member rejoins"
        );
    }
    harness.join(6, Harness::request("a", ""));
    assert!(harness.replies.is_empty(), "'b' is missing");
    harness.join(7, Harness::request("b", ""));
    assert_eq!(harness.joined(6).members.len(), 3);
    assert_eq!((harness.joined(5).generation, harness.joined(7).generation), (2, 2));
    assert_eq!(harness.heartbeat("b", 1), Err(ClassicError::IllegalGeneration));
}

#[test]
fn member_that_misses_rebalance_timeout_is_removed() {
    let mut harness = Harness::with_two_members();
    harness.join(5, Harness::request("a", ""));
    for _ in 0..11 {
        // 'b' sends heartbeats, but does not rejoin.
        harness.advance_time(SECOND * 5);
        assert_eq!(harness.heartbeat("b", 1), Err(ClassicError::RebalanceInProgress));
    }
    harness.advance_time(SECOND * 5);
    assert_eq!(harness.joined(5).members.len(), 1);
    assert_eq!(harness.heartbeat("b", 1), Err(ClassicError::UnknownMember));
}

#[test]
fn session_expires_unless_a_request_is_pending() {
    let mut harness = Harness::with_two_members();
    harness.join(5, Harness::request("a", ""));
    harness.advance_time(SECOND * 10);
    assert_eq!(harness.joined(5).members.len(), 1, "'b' expired; 'a' had a pending join");
}

#[test]
fn new_member_gets_member_id_required_if_supported() {
    let mut harness = Harness::with_two_members();
    let request = JoinRequest { requires_known_member_id: true, ..Harness::request("", "c") };
    harness.join(5, request.clone());
    assert_eq!(
        harness.replies.remove(&5),
        Some(Reply::Error(ClassicError::MemberIdRequired("c".into())))
    );
    assert_eq!(harness.heartbeat("a", 1), Ok(()), "the new member has not joined yet");
    harness.join(6, JoinRequest { member_id: "c".into(), ..request });
    assert_eq!(harness.heartbeat("a", 1), Err(ClassicError::RebalanceInProgress));
    harness.join(7, Harness::request("ghost", ""));
    assert_eq!(harness.replies.remove(&7), Some(Reply::Error(ClassicError::UnknownMember)));
}

#[test]
fn restarted_static_member_keeps_its_assignment_and_fences_its_predecessor() {
    let mut harness = Harness::default();
    let with = |request| JoinRequest { instance_id: Some("one".into()), ..request };
    harness.join(1, with(Harness::request("", "a")));
    harness.advance_time(INITIAL_DELAY);
    harness.joined(1);
    let identity = MemberIdentity { member_id: "a", instance_id: Some("one") };
    harness.group.sync(harness.now, identity, 1, None, vec![("a".into(), "all".into())], 2);
    harness.collect_replies();
    assert_eq!(harness.assignment(2), "all");
    harness.join(3, with(Harness::request("", "a2")));
    let joined = harness.joined(3);
    assert_eq!((joined.generation, joined.member_id.as_str()), (1, "a2"), "no rebalance");
    assert_ne!(joined.leader_id, "a2", "an old client would compute a new assignment");
    assert_eq!(
        harness.group.heartbeat(harness.now, identity, 1),
        Err(ClassicError::FencedInstance)
    );
    let identity = MemberIdentity { member_id: "a2", instance_id: Some("one") };
    harness.group.sync(harness.now, identity, 1, None, Vec::new(), 4);
    harness.collect_replies();
    assert_eq!(harness.assignment(4), "all");
}

#[test]
fn restarted_static_member_triggers_rebalance_only_if_its_topics_changed() {
    let subscribed_to = |topic: &str, user_data: &'static [u8]| {
        let topics = [topic.to_owned()];
        let metadata = [&consumer::encode_subscription(topics.iter())[..], user_data].concat();
        JoinRequest {
            instance_id: Some("one".into()),
            protocols: vec![("range".into(), metadata.into())],
            ..Harness::request("", topic)
        }
    };
    let mut harness = Harness::default();
    harness.join(1, subscribed_to("orders", b"two partitions in generation 7"));
    harness.advance_time(INITIAL_DELAY);
    let identity = MemberIdentity { member_id: "orders", instance_id: Some("one") };
    assert_eq!(harness.joined(1).generation, 1);
    harness.group.sync(harness.now, identity, 1, None, Vec::new(), 2);
    harness.collect_replies();
    // After its restart it reports no owned partitions.
    let again = JoinRequest { generated_id: "again".into(), ..subscribed_to("orders", b"") };
    harness.join(3, again);
    assert_eq!(harness.joined(3).generation, 1);
    harness.join(4, subscribed_to("payments", b""));
    assert_eq!(harness.joined(4).generation, 2);
}

#[test]
fn members_must_share_an_assignment_protocol() {
    let mut harness = Harness::with_two_members();
    let other = |kind: &str, name: &str| JoinRequest {
        protocol_type: kind.into(),
        protocols: vec![(name.into(), Bytes::new())],
        ..Harness::request("", "c")
    };
    for (waiter, request) in [(5, other("consumer", "sticky")), (6, other("connect", "range"))] {
        harness.join(waiter, request);
        let expected = Some(Reply::Error(ClassicError::InconsistentProtocol));
        assert_eq!(harness.replies.remove(&waiter), expected);
    }
}

#[test]
fn commit_needs_current_generation_or_empty_group() {
    let mut harness = Harness::with_two_members();
    let commit = |harness: &mut Harness, member_id, generation| {
        let identity = MemberIdentity { member_id, instance_id: None };
        harness.group.check_commit(harness.now, identity, generation)
    };
    assert_eq!(commit(&mut harness, "a", 1), Ok(()));
    assert_eq!(commit(&mut harness, "a", 0), Err(ClassicError::IllegalGeneration));
    assert_eq!(commit(&mut harness, "", -1), Err(ClassicError::UnknownMember));
    harness.join(5, Harness::request("", "c"));
    assert_eq!(commit(&mut harness, "a", 1), Ok(()), "a member may commit before it rejoins");
    for id in ["a", "b", "c"] {
        let identity = MemberIdentity { member_id: id, instance_id: None };
        harness.group.leave(harness.now, identity).unwrap();
    }
    assert_eq!(harness.group.phase(), Phase::Empty);
    assert_eq!(commit(&mut harness, "", -1), Ok(()));
    assert_eq!(commit(&mut harness, "a", 2), Err(ClassicError::UnknownMember));
}

#[test]
fn leader_that_never_syncs_is_removed() {
    let mut harness = Harness::default();
    harness.join(1, Harness::request("", "a"));
    harness.join(2, Harness::request("", "b"));
    harness.advance_time(INITIAL_DELAY);
    harness.sync(3, "b", 1, &[]);
    for _ in 0..12 {
        harness.advance_time(SECOND * 5);
        let _ = harness.heartbeat("a", 1);
    }
    assert_eq!(harness.replies.remove(&3), Some(Reply::Error(ClassicError::RebalanceInProgress)));
    harness.join(4, Harness::request("b", ""));
    assert_eq!(harness.joined(4).leader_id, "b");
}

#[test]
fn every_pending_join_gets_a_response() {
    let mut harness = Harness::default();
    for waiter in 0..20 {
        harness.join(waiter, Harness::request("", &format!("m{waiter}")));
    }
    harness.advance_time(INITIAL_DELAY);
    assert_eq!(harness.replies.len(), 20);
    assert!(harness.group.next_deadline().is_some());
}
