//! Tests of the classic protocol's state machine, without a clock or network.

use std::collections::BTreeMap;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const GATHER: Duration = Duration::from_secs(3);

/// A group whose pending requests are identified by numbers.
#[derive(Default)]
struct Told {
    group: Classic<u32>,
    now: Duration,
    replies: BTreeMap<u32, Reply>,
}

impl Told {
    fn request(id: &str, new_id: &str) -> JoinRequest {
        JoinRequest {
            member_id: id.into(),
            new_id: new_id.into(),
            session_timeout: SECOND * 10,
            rebalance_timeout: SECOND * 60,
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), Bytes::from_static(b"orders"))],
            ..JoinRequest::default()
        }
    }

    fn join(&mut self, waiting: u32, request: JoinRequest) {
        self.group.join(self.now, request, GATHER, 100, waiting);
        self.gather();
    }

    fn sync(&mut self, waiting: u32, id: &str, generation: i32, given: &[(&str, &'static [u8])]) {
        let given = given.iter().map(|(id, it)| ((*id).to_owned(), Bytes::from_static(it)));
        let speaker = Speaker { member_id: id, instance_id: None };
        self.group.sync(self.now, speaker, generation, None, given.collect(), waiting);
        self.gather();
    }

    fn heartbeat(&mut self, id: &str, generation: i32) -> Result<(), Refusal> {
        let speaker = Speaker { member_id: id, instance_id: None };
        self.group.heartbeat(self.now, speaker, generation)
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        self.group.tick(self.now);
        self.gather();
    }

    fn gather(&mut self) {
        self.replies.extend(self.group.take_replies());
    }

    fn joined(&mut self, waiting: u32) -> Joined {
        match self.replies.remove(&waiting) {
            Some(Reply::Joined(joined)) => joined,
            other => panic!("{waiting}: {other:?}"),
        }
    }

    fn assignment(&mut self, waiting: u32) -> Bytes {
        match self.replies.remove(&waiting) {
            Some(Reply::Synced(synced)) => synced.assignment,
            other => panic!("{waiting}: {other:?}"),
        }
    }

    /// Two members in a stable group, 'a' leading.
    fn two() -> Self {
        let mut told = Self::default();
        told.join(1, Self::request("", "a"));
        told.join(2, Self::request("", "b"));
        assert!(told.replies.is_empty(), "the first members wait for others");
        told.pass(GATHER);
        let (first, second) = (told.joined(1), told.joined(2));
        assert_eq!((first.generation, second.generation), (1, 1));
        assert_eq!((first.leader_id.as_str(), first.members.len()), ("a", 2));
        assert!(second.members.is_empty(), "only the leader needs to know the others");
        told.sync(3, "b", 1, &[]);
        assert!(told.replies.is_empty(), "the leader has not said yet");
        told.sync(4, "a", 1, &[("a", b"0"), ("b", b"1")]);
        assert_eq!((told.assignment(3), told.assignment(4)), ("1".into(), "0".into()));
        told
    }
}

#[test]
fn a_generation_begins_when_all_have_come_and_ends_when_one_more_comes() {
    let mut told = Told::two();
    assert_eq!(told.heartbeat("a", 1), Ok(()));
    told.join(5, Told::request("", "c"));
    for _ in 0..2 {
        assert_eq!(told.heartbeat("a", 1), Err(Refusal::RebalanceInProgress), "until it joins");
    }
    told.join(6, Told::request("a", ""));
    assert!(told.replies.is_empty(), "'b' is missing");
    told.join(7, Told::request("b", ""));
    assert_eq!(told.joined(6).members.len(), 3);
    assert_eq!((told.joined(5).generation, told.joined(7).generation), (2, 2));
    assert_eq!(told.heartbeat("b", 1), Err(Refusal::IllegalGeneration));
}

#[test]
fn who_is_not_back_in_time_is_left_out() {
    let mut told = Told::two();
    told.join(5, Told::request("a", ""));
    for _ in 0..11 {
        // 'b' sends heartbeats, but does not rejoin.
        told.pass(SECOND * 5);
        assert_eq!(told.heartbeat("b", 1), Err(Refusal::RebalanceInProgress));
    }
    told.pass(SECOND * 5);
    assert_eq!(told.joined(5).members.len(), 1);
    assert_eq!(told.heartbeat("b", 1), Err(Refusal::UnknownMember));
}

#[test]
fn a_silent_member_is_gone_but_not_one_that_waits_for_an_answer() {
    let mut told = Told::two();
    told.join(5, Told::request("a", ""));
    told.pass(SECOND * 10);
    assert_eq!(told.joined(5).members.len(), 1, "'b' expired; 'a' had a pending join");
}

#[test]
fn a_newcomer_is_given_an_id_first_where_its_client_knows_of_that() {
    let mut told = Told::two();
    let request = JoinRequest { needs_id_first: true, ..Told::request("", "c") };
    told.join(5, request.clone());
    assert_eq!(told.replies.remove(&5), Some(Reply::Refused(Refusal::NeedsId("c".into()))));
    assert_eq!(told.heartbeat("a", 1), Ok(()), "the new member has not joined yet");
    told.join(6, JoinRequest { member_id: "c".into(), ..request });
    assert_eq!(told.heartbeat("a", 1), Err(Refusal::RebalanceInProgress));
    told.join(7, Told::request("ghost", ""));
    assert_eq!(told.replies.remove(&7), Some(Reply::Refused(Refusal::UnknownMember)));
}

#[test]
fn a_static_member_that_restarts_gets_what_it_had_and_fences_its_predecessor() {
    let mut told = Told::default();
    let with = |request| JoinRequest { instance_id: Some("one".into()), ..request };
    told.join(1, with(Told::request("", "a")));
    told.pass(GATHER);
    told.joined(1);
    let speaker = Speaker { member_id: "a", instance_id: Some("one") };
    told.group.sync(told.now, speaker, 1, None, vec![("a".into(), "all".into())], 2);
    told.gather();
    assert_eq!(told.assignment(2), "all");
    told.join(3, with(Told::request("", "a2")));
    let joined = told.joined(3);
    assert_eq!((joined.generation, joined.member_id.as_str()), (1, "a2"), "no rebalance");
    assert_ne!(joined.leader_id, "a2", "an old client would compute a new assignment");
    assert_eq!(told.group.heartbeat(told.now, speaker, 1), Err(Refusal::FencedInstance));
    let speaker = Speaker { member_id: "a2", instance_id: Some("one") };
    told.group.sync(told.now, speaker, 1, None, Vec::new(), 4);
    told.gather();
    assert_eq!(told.assignment(4), "all");
}

#[test]
fn a_static_member_that_restarts_causes_a_rebalance_only_if_it_wants_other_topics() {
    let saying = |topic: &str, had: &'static [u8]| {
        let topics = [topic.to_owned()];
        let metadata = [&consumer::subscription(topics.iter())[..], had].concat();
        JoinRequest {
            instance_id: Some("one".into()),
            protocols: vec![("range".into(), metadata.into())],
            ..Told::request("", topic)
        }
    };
    let mut told = Told::default();
    told.join(1, saying("orders", b"two partitions in generation 7"));
    told.pass(GATHER);
    let speaker = Speaker { member_id: "orders", instance_id: Some("one") };
    assert_eq!(told.joined(1).generation, 1);
    told.group.sync(told.now, speaker, 1, None, Vec::new(), 2);
    told.gather();
    // After its restart it reports no owned partitions.
    let again = JoinRequest { new_id: "again".into(), ..saying("orders", b"") };
    told.join(3, again);
    assert_eq!(told.joined(3).generation, 1);
    told.join(4, saying("payments", b""));
    assert_eq!(told.joined(4).generation, 2);
}

#[test]
fn members_must_have_a_way_to_share_out_in_common() {
    let mut told = Told::two();
    let other = |kind: &str, name: &str| JoinRequest {
        protocol_type: kind.into(),
        protocols: vec![(name.into(), Bytes::new())],
        ..Told::request("", "c")
    };
    for (waiting, request) in [(5, other("consumer", "sticky")), (6, other("connect", "range"))] {
        told.join(waiting, request);
        let refused = Some(Reply::Refused(Refusal::InconsistentProtocol));
        assert_eq!(told.replies.remove(&waiting), refused);
    }
}

#[test]
fn progress_is_taken_from_members_in_their_generation_and_from_others_only_without_any() {
    let mut told = Told::two();
    let commit = |told: &mut Told, member_id, generation| {
        let speaker = Speaker { member_id, instance_id: None };
        told.group.may_commit(told.now, speaker, generation)
    };
    assert_eq!(commit(&mut told, "a", 1), Ok(()));
    assert_eq!(commit(&mut told, "a", 0), Err(Refusal::IllegalGeneration));
    assert_eq!(commit(&mut told, "", -1), Err(Refusal::UnknownMember));
    told.join(5, Told::request("", "c"));
    assert_eq!(commit(&mut told, "a", 1), Ok(()), "before it joins again it stores what it did");
    for id in ["a", "b", "c"] {
        let speaker = Speaker { member_id: id, instance_id: None };
        told.group.leave(told.now, speaker).unwrap();
    }
    assert_eq!(told.group.phase(), Phase::Empty);
    assert_eq!(commit(&mut told, "", -1), Ok(()));
    assert_eq!(commit(&mut told, "a", 2), Err(Refusal::UnknownMember));
}

#[test]
fn a_leader_that_shares_nothing_out_is_left_out() {
    let mut told = Told::default();
    told.join(1, Told::request("", "a"));
    told.join(2, Told::request("", "b"));
    told.pass(GATHER);
    told.sync(3, "b", 1, &[]);
    for _ in 0..12 {
        told.pass(SECOND * 5);
        let _ = told.heartbeat("a", 1);
    }
    assert_eq!(told.replies.remove(&3), Some(Reply::Refused(Refusal::RebalanceInProgress)));
    told.join(4, Told::request("b", ""));
    assert_eq!(told.joined(4).leader_id, "b");
}

#[test]
fn the_group_forgets_nobody_who_waits() {
    let mut told = Told::default();
    for waiting in 0..20 {
        told.join(waiting, Told::request("", &format!("m{waiting}")));
    }
    told.pass(GATHER);
    assert_eq!(told.replies.len(), 20);
    assert!(told.group.next_deadline().is_some());
}
