//! Tests of a share group's membership, and of its records against the state in memory.

use proptest::prelude::*;

use super::super::loader::Loader;
use super::*;

const TIMEOUT: Duration = Duration::from_secs(45);
const MEMBERS_MAX: usize = 3;

/// Partition counts by topic.
#[derive(Default)]
struct Topics(BTreeMap<String, u32>);

impl Catalog for Topics {
    fn topic(&self, name: &str) -> Option<Topic> {
        Some(Topic { id: format!("{name}-id"), partitions: *self.0.get(name)? })
    }

    fn topic_names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.0.keys().map(String::as_str))
    }

    fn metadata_index(&self) -> u64 {
        0
    }
}

#[derive(Default)]
struct Coordinator {
    group: ShareGroup,
    topics: Topics,
    now: Duration,
    log: Vec<EncodedRecord>,
}

impl Coordinator {
    fn heartbeat(
        &mut self,
        member_id: &str,
        epoch: i32,
        topics: Option<&[&str]>,
    ) -> Result<ShareHeartbeatResponse, MemberError> {
        let topics = topics.map(|topics| topics.iter().map(ToString::to_string).collect());
        let request =
            ShareHeartbeat { member_id: member_id.into(), epoch, topics, ..Default::default() };
        let context = Context { name: "g", now: self.now, catalog: &self.topics };
        let (is_visible, limits) =
            (Box::new(|topic: &str| topic != "hidden"), (&GroupConfig::default(), MEMBERS_MAX));
        self.group.heartbeat(context, request, is_visible, limits, &mut self.log)
    }

    fn advance(&mut self, by: Duration) {
        self.now += by;
        if self.group.due <= self.now {
            self.group.tick("g", self.now, TIMEOUT, &mut self.log);
        }
    }

    fn reloaded(&self) -> ShareGroup {
        let mut loader = Loader::default();
        for (key, value) in self.log.iter().cloned() {
            loader.apply(records::read(Some(key), value));
        }
        loader.take_share_groups(self.now).remove("g").unwrap_or_default()
    }
}

fn partitions(response: &ShareHeartbeatResponse) -> Vec<(&str, u32)> {
    response.assignment.iter().map(|(name, topic)| (name.as_str(), topic.partitions)).collect()
}

#[test]
fn assignment_follows_the_topics_and_is_sent_only_when_it_is_new() {
    let mut coordinator = Coordinator::default();
    coordinator.topics.0.extend([("a".into(), 2), ("hidden".into(), 1)]);
    let joined = coordinator.heartbeat("m", 0, Some(&["a", "b", "hidden"])).unwrap();
    assert_eq!((partitions(&joined), joined.is_new), (vec![("a", 2)], true));
    let records = coordinator.log.len();
    assert!(!coordinator.heartbeat("m", joined.epoch, None).unwrap().is_new);
    assert_eq!(coordinator.log.len(), records, "a stable group writes nothing");

    coordinator.topics.0.extend([("a".into(), 3), ("b".into(), 1)]);
    for attempt in ["the first response", "a response after that one was lost"] {
        let grown = coordinator.heartbeat("m", joined.epoch, None).unwrap();
        assert_eq!(partitions(&grown), [("a", 3), ("b", 1)]);
        assert!(grown.is_new && grown.epoch > joined.epoch, "{attempt}");
    }
}

#[test]
fn unknown_members_and_epochs_are_rejected() {
    let mut coordinator = Coordinator::default();
    let first = coordinator.heartbeat("m", 0, Some(&["a"])).unwrap().epoch;
    let second = coordinator.heartbeat("m", first, Some(&["b"])).unwrap().epoch;
    coordinator.heartbeat("m", second, None).unwrap();
    for epoch in [first, second + 1] {
        assert!(matches!(coordinator.heartbeat("m", epoch, None), Err(MemberError::Fenced)));
    }
    for epoch in [second, LEAVE_EPOCH] {
        assert!(matches!(coordinator.heartbeat("n", epoch, None), Err(MemberError::Unknown)));
    }
}

#[test]
fn oversized_subscription_is_rejected_and_changes_nothing() {
    let mut coordinator = Coordinator::default();
    let epoch = coordinator.heartbeat("m", 0, Some(&["a"])).unwrap().epoch;
    let long = "x".repeat(GROUP_BYTES_MAX);
    let rejected = coordinator.heartbeat("m", epoch, Some(&[&long]));
    assert!(matches!(rejected, Err(MemberError::Rejected(JoinRejection::Full(_)))));
    assert_eq!(coordinator.group.members["m"].stored.topics, ["a"]);
}

proptest! {
    /// The model is each member's last epoch and the deadline of its session.
    #[test]
    fn members_stay_until_they_leave_or_expire_whatever_the_coordinator(
        steps in prop::collection::vec((0..5_u8, 0..4_usize, 0..30_u64), 0..60),
    ) {
        let mut coordinator = Coordinator::default();
        let mut model: BTreeMap<&str, (i32, Duration)> = BTreeMap::new();
        for (action, member, seconds) in steps {
            let (id, deadline) = (["a", "b", "c", "d"][member], coordinator.now + TIMEOUT);
            let known = model.get(id).map(|(epoch, _)| *epoch);
            match action {
                0 | 1 => {
                    let epoch = if action == 0 { JOIN_EPOCH } else { known.unwrap_or(1) };
                    let response = coordinator.heartbeat(id, epoch, (action == 0).then_some(&["t"]));
                    let has_room = action == 0 && model.len() < MEMBERS_MAX;
                    prop_assert_eq!(response.is_ok(), known.is_some() || has_room);
                    model.extend(response.map(|it| (id, (it.epoch, deadline))));
                }
                2 => {
                    let left = coordinator.heartbeat(id, LEAVE_EPOCH, None);
                    prop_assert_eq!(left.is_ok(), model.remove(id).is_some());
                }
                3 => {
                    coordinator.advance(Duration::from_secs(seconds));
                    model.retain(|_, (_, deadline)| *deadline > coordinator.now);
                }
                _ => {
                    coordinator.group = coordinator.reloaded();
                    model.values_mut().for_each(|(_, it)| *it = deadline + LEADERSHIP_LEASE);
                }
            }
            prop_assert!(coordinator.group.members.keys().eq(model.keys()));
            prop_assert_eq!(coordinator.reloaded().epoch, coordinator.group.epoch);
        }
    }
}
