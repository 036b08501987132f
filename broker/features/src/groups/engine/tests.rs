//! Scenario tests of the engine.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn spec(id: &str, static_id: &str) -> JoinSpec {
    JoinSpec {
        member_id: id.to_owned(),
        static_id: static_id.to_owned(),
        client_id: "test".to_owned(),
        topics: BTreeSet::from(["orders".to_owned()]),
        session_timeout: SECOND * 10,
        progress_timeout: SECOND * 60,
        ..JoinSpec::default()
    }
}

fn topic(id: &str, partitions: u32) -> Option<Topic> {
    Some(Topic { id: id.to_owned(), partitions })
}

fn set_partitions(group: &mut Group, partitions: u32) {
    group.set_topics(|_| topic("1", partitions), usize::MAX);
}

/// Builds a stable group with four partitions and no pending effects.
fn group(members: &[&str]) -> Group {
    let mut group = Group::new(0);
    for id in members {
        group.join(Duration::ZERO, spec(id, ""));
        set_partitions(&mut group, 4);
    }
    let revoked: Vec<(String, OwnedPartition)> = revoked_partitions(&mut group);
    for (id, owned) in revoked {
        group.release(&id, &[owned]);
    }
    group.take_effects();
    group
}

fn revoked_partitions(group: &mut Group) -> Vec<(String, OwnedPartition)> {
    group.balance();
    let revoked = group.owners.iter().filter(|(_, owner)| owner.is_revoking);
    revoked
        .map(|((topic, partition), owner)| {
            let (topic, partition, epoch) = (topic.clone(), *partition, owner.epoch);
            (owner.member_id.clone(), OwnedPartition { topic, partition, epoch })
        })
        .collect()
}

fn owned(group: &mut Group, id: &str) -> Vec<u32> {
    group.balance();
    group.owned_by(id).map(|(topic_partition, _)| topic_partition.1).collect()
}

#[test]
fn new_member_gets_partition_only_after_owner_releases_it() {
    let mut group = group(&["a"]);
    group.join(Duration::ZERO, spec("b", ""));
    assert_eq!(owned(&mut group, "b"), [0; 0]);
    let revoked = revoked_partitions(&mut group);
    assert_eq!(revoked.len(), 2);
    group.release("a", &[revoked[0].1.clone()]);
    assert_eq!(owned(&mut group, "b"), [revoked[0].1.partition]);
    assert!(!group.is_stable());
    group.release("a", &[revoked[1].1.clone()]);
    assert_eq!((owned(&mut group, "a"), owned(&mut group, "b")), (vec![0, 1], vec![2, 3]));
    assert!(group.is_stable());
}

#[test]
fn former_owner_is_fenced() {
    let mut group = group(&["a"]);
    let old: Vec<OwnedPartition> = (0..4)
        .map(|partition| {
            let epoch = group.owners[&("orders".to_owned(), partition)].epoch;
            OwnedPartition { topic: "orders".into(), partition, epoch }
        })
        .collect();
    assert!(old.iter().all(|owned| group.owns("a", owned)));
    group.leave("a");
    group.join(Duration::ZERO, spec("a", ""));
    set_partitions(&mut group, 4);
    assert_eq!(owned(&mut group, "a"), [0, 1, 2, 3]);
    assert!(!old.iter().any(|owned| group.owns("a", owned)), "the partitions have newer epochs");
    group.take_effects();
    group.release("a", &old);
    assert_eq!(group.take_effects(), Effects::default());
}

#[test]
fn member_without_heartbeats_is_removed_exactly_at_session_timeout() {
    let mut group = group(&["a", "b"]);
    assert_eq!(group.next_deadline(), Some(SECOND * 10));
    group.renew_deadlines(SECOND * 9, "b", false, Duration::ZERO);
    group.tick(SECOND * 10 - Duration::from_millis(1));
    assert_eq!(group.take_effects(), Effects::default());
    group.tick(SECOND * 10);
    let effects = group.take_effects();
    assert_eq!(effects.removed, [("a".to_owned(), RemovalReason::SessionExpired)]);
    assert!(effects.must_store);
    assert_eq!(owned(&mut group, "b"), [0, 1, 2, 3]);
}

#[test]
fn slow_member_is_removed_only_when_it_stops_extending_its_deadline() {
    let mut group = group(&["a"]);
    group.renew_deadlines(SECOND * 55, "a", false, SECOND * 100);
    for second in 56..155 {
        group.renew_deadlines(SECOND * second, "a", false, Duration::ZERO);
        group.tick(SECOND * second);
    }
    assert_eq!(group.take_effects().removed, []);
    group.tick(SECOND * 155);
    assert_eq!(group.take_effects().removed, [("a".to_owned(), RemovalReason::ProgressTimedOut)]);
}

#[test]
fn member_without_partitions_need_not_report_progress() {
    let mut group = group(&["a"]);
    set_partitions(&mut group, 0);
    group.take_effects();
    for second in 1..1_000 {
        group.renew_deadlines(SECOND * second, "a", false, Duration::ZERO);
        group.tick(SECOND * second);
    }
    assert_eq!(group.take_effects().removed, []);
}

#[test]
fn a_static_member_that_restarts_keeps_its_partitions_and_fences_its_old_process() {
    let mut group = Group::new(0);
    group.join(Duration::ZERO, spec("a1", "a"));
    group.join(Duration::ZERO, spec("b1", "b"));
    set_partitions(&mut group, 4);
    group.take_effects();
    let before = owned(&mut group, "a1");
    let old = ownership_epoch(&mut group, "a1");
    group.join(SECOND, spec("a2", "a"));
    let effects = group.take_effects();
    assert_eq!(effects.removed, [("a1".to_owned(), RemovalReason::Replaced)]);
    assert_eq!(effects.notify, BTreeSet::from(["a2".to_owned()]), "no other member is notified");
    assert_eq!(owned(&mut group, "a2"), before);
    assert!(ownership_epoch(&mut group, "a2") > old);
    assert!(group.was_replaced(&spec("a1", "a")), "it may not evict its successor");
    assert!(!group.was_replaced(&spec("a2", "a")) && !group.was_replaced(&spec("x", "")));
    group.leave("a2");
    assert!(!group.was_replaced(&spec("a1", "a")), "its instance id is free");
}

fn ownership_epoch(group: &mut Group, id: &str) -> u64 {
    group.balance();
    group.owned_by(id).map(|(_, owner)| owner.epoch).max().unwrap()
}

#[test]
fn epoch_increases_once_per_stored_change() {
    let mut group = Group::new(100);
    group.join(Duration::ZERO, spec("a", ""));
    set_partitions(&mut group, 50);
    group.balance();
    assert_eq!((group.epoch, group.owners.len()), (101, 50));
}

#[test]
fn partitions_of_a_deleted_topic_are_unassigned() {
    let mut group = group(&["a"]);
    group.set_topics(|_| None, usize::MAX);
    let effects = group.take_effects();
    assert!(effects.must_store && effects.notify.contains("a"));
    assert_eq!(owned(&mut group, "a"), [0; 0]);
}

#[test]
fn members_are_assigned_only_subscribed_topics() {
    let mut group = Group::new(0);
    group.join(Duration::ZERO, spec("a", ""));
    let topics = BTreeSet::from(["orders".to_owned(), "payments".to_owned()]);
    group.join(Duration::ZERO, JoinSpec { topics, ..spec("b", "") });
    group.set_topics(|name| topic("1", if name == "orders" { 2 } else { 4 }), usize::MAX);
    for (id, owned) in revoked_partitions(&mut group) {
        group.release(&id, &[owned]);
    }
    group.balance();
    assert!(group.owned_by("a").all(|(topic_partition, _)| topic_partition.0 == "orders"));
    assert_eq!((group.owned_by("a").count(), group.owned_by("b").count()), (2, 4));
}

#[test]
fn recreated_topic_is_assigned_at_a_new_epoch() {
    let mut group = group(&["a"]);
    let before = ownership_epoch(&mut group, "a");
    group.set_topics(|_| topic("2", 4), usize::MAX);
    let effects = group.take_effects();
    assert!(effects.must_store && effects.notify.contains("a"));
    assert_eq!(owned(&mut group, "a"), [0, 1, 2, 3]);
    assert!(group.owned_by("a").all(|(_, owner)| owner.epoch > before), "it is a new topic");
    // The same applies if the topic was recreated while no coordinator was running.
    let members =
        [(spec("a", ""), vec![OwnedPartition { topic: "orders".into(), partition: 0, epoch: 9 }])];
    let known = topic("2", 4).map(|topic| ("orders".to_owned(), topic));
    let mut group = Group::restore(Duration::ZERO, 9, known.into_iter().collect(), members);
    group.set_topics(|_| topic("3", 4), usize::MAX);
    assert_eq!(owned(&mut group, "a"), [0, 1, 2, 3]);
    assert!(ownership_epoch(&mut group, "a") > 9);
}

#[test]
fn added_partitions_are_assigned_only_up_to_the_limit() {
    let mut group = group(&["a"]);
    group.set_topics(|_| topic("1", 100), 10);
    group.balance();
    assert_eq!((group.owners.len(), group.unassigned_over_limit()), (10, 90));
    group.set_topics(|_| topic("1", 100), 5);
    group.balance();
    assert_eq!(
        (group.owners.len(), group.unassigned_over_limit()),
        (10, 90),
        "a lower limit revokes nothing"
    );
    group.set_topics(|_| topic("1", 100), 1_000);
    group.balance();
    assert_eq!((group.owners.len(), group.unassigned_over_limit()), (100, 0));
}

#[test]
fn empty_release_changes_nothing() {
    let mut group = group(&["a"]);
    group.owners.get_mut(&("orders".to_owned(), 0)).unwrap().is_revoking = true;
    group.release("a", &[]);
    assert!(!group.is_stable(), "the assignment was not recomputed");
}

#[test]
fn new_member_gets_a_share_of_every_topic() {
    let topics = BTreeSet::from(["orders".to_owned(), "payments".to_owned()]);
    let partitions = topics.iter().flat_map(|it| (0..4).map(|n| (it.clone(), n))).collect();
    let members = [("a", &topics), ("b", &topics)].into_iter().collect();
    let target = assign::uniform(&partitions, &members, |_| Some("a"));
    assert_eq!(target.into_values().collect::<String>(), "aabbaabb");
}

#[test]
fn range_keeps_partitions_of_the_same_number_together() {
    let mut group = Group::new(0);
    let topics = BTreeSet::from(["orders".to_owned(), "payments".to_owned()]);
    // One preference decides, and static ids take precedence over member ids in the order.
    for (id, static_id, assignor) in
        [("a", "", None), ("b", "2", Some(Assignor::Range)), ("c", "1", None)]
    {
        let topics = topics.clone();
        group.join(Duration::ZERO, JoinSpec { topics, assignor, ..spec(id, static_id) });
    }
    group.set_topics(|_| topic("1", 7), usize::MAX);
    group.balance();
    for name in &topics {
        let owners: String =
            (0..7).map(|number| group.owners[&(name.clone(), number)].member_id.as_str()).collect();
        assert_eq!(owners, "cccbbaa");
    }
}

#[test]
fn kafka_member_keeps_an_unsubscribed_partition_until_it_releases_it() {
    let mut group = Group::new(0);
    let protocol = MemberProtocol::Consumer(ConsumerSpec::default());
    let first = JoinSpec { protocol, ..spec("a", "") };
    group.join(Duration::ZERO, first.clone());
    group.set_topics(|_| topic("1", 1), usize::MAX);
    group.take_effects();
    group.join(Duration::ZERO, JoinSpec { topics: BTreeSet::new(), ..first });
    group.set_topics(|_| topic("1", 1), usize::MAX);
    group.take_effects();
    assert!(group.owned_by("a").all(|(_, owner)| owner.is_revoking) && !group.is_stable());
    group.release_revoked(|_, _, _| true);
    group.take_effects();
    assert!(group.owners.is_empty());
}
