//! Tests of a group's state, without a clock or a log.

mod clients;
mod model;
mod transactions;

use highwater_wire::internal::GroupValue;

use super::*;

const HOUR: Duration = Duration::from_secs(3_600);

fn restored(now: Duration, empty_for: Duration) -> GroupState {
    let empty_for_ms = u64::try_from(empty_for.as_millis()).unwrap();
    let value = Some(GroupValue { empty_for_ms, ..GroupValue::default() });
    GroupState::restore(now, StoredGroup { value, ..StoredGroup::default() })
}

#[test]
fn empty_duration_carries_over_to_next_coordinator() {
    let mut output = PendingOutput::default();
    // The new coordinator's clock reading is unrelated to the group's age.
    let mut state = restored(HOUR, HOUR * 5);
    let committed = CommittedOffset {
        offset: 1,
        topic_id: "1".into(),
        metadata: String::new(),
        committed_at_ms: 0,
        leader_epoch: None,
        recovery_epoch: 0,
        mirror_round: None,
    };
    state.offsets.set(("orders".into(), 0), committed);
    assert!(!state.is_expired(HOUR * 5, HOUR * 10));
    state.store_empty_duration("g", HOUR + HOUR / 2, HOUR, &mut output);
    assert_eq!(output.records.len(), 0, "the change in age is too small to store");
    state.store_empty_duration("g", HOUR * 2, HOUR, &mut output);
    state.store_empty_duration("g", HOUR * 2, HOUR, &mut output);
    let (key, value) = output.records.pop().unwrap();
    assert_eq!(output.records.len(), 0, "the age is stored only once");
    assert_eq!((key, value), records::group("g", &state.group, GroupType::Classic, HOUR * 6));
    assert!(state.is_expired(HOUR * 6, HOUR * 10));
    state.touch("g", HOUR * 6, &mut output);
    assert!(!state.is_expired(HOUR * 15, HOUR * 10));
    assert!(state.is_expired(HOUR * 16, HOUR * 10));
}

#[test]
fn commits_restart_retention_and_rewrite_group_record_only_once() {
    let (mut state, mut output) = (restored(Duration::ZERO, HOUR * 9), PendingOutput::default());
    let topic = Topic { id: "a".into(), partitions: 1 };
    state.offsets.apply_topic_change("orders", None, Some(&topic), 0);
    for hour in 0..20 {
        assert!(!state.is_expired(HOUR * hour, HOUR * 10));
        state.touch("g", HOUR * hour, &mut output);
    }
    assert_eq!(
        output.records,
        [records::group("g", &state.group, GroupType::Classic, Duration::ZERO)]
    );
    assert!(state.is_expired(HOUR * 29, HOUR * 10));
}
