//! Tests of recurring schedules.

use highwater_wire::internal::DeclareSchedule;
use highwater_wire::v1::recurrence::Rule;

use super::*;
use crate::schedules::Declaration;
use crate::schedules::simulation::occurrences;

const ID: &str = "tick";

fn every(seconds: u64, value: &'static str) -> v1::DeclareScheduleRequest {
    let rule = Some(Rule::EveryMs(seconds * 1_000));
    v1::DeclareScheduleRequest {
        topic: TOPIC.to_owned(),
        id: ID.to_owned(),
        recurrence: Some(v1::Recurrence { rule, ..Default::default() }),
        partition: Some(0),
        record: Some(v1::Record { value: Some(value.into()), ..Default::default() }),
        ..Default::default()
    }
}

impl Fixture {
    fn every(seconds: u64) -> Self {
        let mut fixture = Self::new();
        assert_eq!(fixture.declare(every(seconds, "a")), Ok(true));
        fixture
    }

    /// Returns whether the schedule has changed.
    fn declare(&mut self, request: v1::DeclareScheduleRequest) -> Result<bool, &'static str> {
        let mut request = Declaration::new(request, 0).map_err(|it| it.reason().as_str())?.request;
        self.last_request_id += 1;
        request.request_id = self.last_request_id;
        let (topic_id, request) = (request.topic.clone(), Some(request));
        let declare = Request::Declare(DeclareSchedule { request, topic_id, ..Default::default() });
        self.iterate(|it| it.serve(declare)).map(|it| it.changed).map_err(|it| it.reason().as_str())
    }

    /// Like [`Self::publish_at`], but returns the times of the occurrences. All are in seconds.
    fn occur_at(&mut self, now_s: u32) -> Vec<i64> {
        let mut times = Vec::new();
        while let Some((target, batch)) = self.send_at(now_s * 1_000).pop() {
            times.extend(occurrences(batch).into_iter().map(|(_, at_ms)| at_ms.unwrap() / 1_000));
            self.finish(target, Outcome::Committed);
        }
        times
    }
}

#[test]
fn every_prefix_of_a_completion_continues_with_the_next_occurrence() {
    for lost_records in 0..=2 {
        let mut fixture = Fixture::every(10);
        let sent = fixture.send_at(10_000);
        fixture.finish(TARGETS[0], Outcome::Committed);
        fixture.log_end -= lost_records;
        fixture.log.0.lock().retain(|it| it.offset < fixture.log_end);
        fixture.fail_over(0);
        if lost_records == 2 {
            assert_eq!(fixture.send_at(10_000), sent, "the target deduplicates this batch");
            fixture.finish(TARGETS[0], Outcome::Committed);
        }
        assert_eq!(fixture.occur_at(39), [20, 30]);
    }
}

#[test]
fn an_outage_keeps_the_occurrences_of_the_catch_up_window_or_else_the_last() {
    assert_eq!(Fixture::every(30).occur_at(3_000), [2_940, 2_970, 3_000]);
    assert_eq!(Fixture::every(1_000).occur_at(1_999), [1_000]);
    let mut fixture = Fixture::every(1_000);
    assert_eq!(fixture.occur_at(9_999), [9_000]);
    let mut request = every(1_000, "a");
    request.recurrence.as_mut().unwrap().catch_up_ms = Some(HORIZON_MS);
    assert_eq!(fixture.declare(request), Ok(true));
    assert_eq!(fixture.occur_at(12_500), [10_000, 11_000, 12_000]);
}

#[test]
fn a_clock_that_goes_back_repeats_no_occurrence() {
    let mut fixture = Fixture::every(10);
    assert_eq!(fixture.occur_at(20), [10, 20]);
    fixture.fail_over(0);
    assert!(fixture.occur_at(15).is_empty());
    fixture.cancel(ID, 70).unwrap();
    assert_eq!(fixture.declare(every(10, "a")), Ok(true));
    assert_eq!(fixture.occur_at(30), [30]);

    // After a large error, a new schedule starts from the corrected time.
    assert!(!fixture.occur_at(9_000).is_empty());
    fixture.fail_over(0);
    assert!(fixture.occur_at(40).is_empty());
    fixture.cancel(ID, 71).unwrap();
    assert_eq!(fixture.declare(every(10, "a")), Ok(true));
    assert_eq!(fixture.occur_at(50), [50]);
}

#[test]
fn the_same_declaration_writes_nothing_and_always_succeeds() {
    let event = |keys: [&str; 5], unique: &'static str| {
        let header = |key: &str| {
            let value = if ["ce_type", "tenant"].contains(&key) { "same" } else { unique };
            v1::Header { key: key.to_owned(), value: Some(value.into()) }
        };
        let record = v1::Record { headers: keys.map(header).into(), ..Default::default() };
        v1::DeclareScheduleRequest { record: Some(record), ..every(10, "") }
    };
    let mut keys = ["ce_type", "tenant", "ce_id", "ce_time", "traceparent"];
    let mut fixture = Fixture::new();
    assert_eq!(fixture.declare(event(keys, "1")), Ok(true));
    assert_eq!(fixture.send_at(10_000).len(), 1);
    (fixture.is_suspended, fixture.machine.is_disk_full) = (true, true);
    let log_end = fixture.log_end;
    keys.reverse();
    assert_eq!(fixture.declare(event(keys, "2")), Ok(false));
    let validation = v1::DeclareScheduleRequest { validate_only: true, ..every(10, "b") };
    assert_eq!(fixture.declare(validation), Ok(true));
    assert_eq!(fixture.log_end, log_end);
}

#[test]
fn a_change_waits_for_one_occurrence_even_while_the_schedule_catches_up() {
    let mut fixture = Fixture::every(10);
    fixture.send_at(40_000);
    assert_eq!(fixture.declare(every(10, "b")), Err("NOT_READY"));
    fixture.finish(TARGETS[0], Outcome::Committed);
    assert_eq!(fixture.declare(every(10, "b")), Ok(true));
    assert_eq!(fixture.publish_at(40_000), ["b"; 3]);

    fixture.send_at(80_000);
    assert_eq!(fixture.create(vec![new(ID, 0)]), Err("NOT_READY"));
    fixture.finish(TARGETS[0], Outcome::Committed);
    assert_eq!(fixture.machine.next_deadline(), Some(Duration::from_secs(81)));
    assert_eq!(fixture.send_at(81_000).len(), 1, "the request was not retried");
    assert_eq!(fixture.cancel(ID, 70), Err("NOT_READY"));
    fixture.finish(TARGETS[0], Outcome::Committed);
    assert_eq!(fixture.cancel(ID, 70), Ok(()));
    assert_eq!(fixture.publish_at(100_000), NOTHING);
}

#[test]
fn a_late_retry_does_not_undo_a_cancellation() {
    let mut fixture = Fixture::every(10);
    fixture.cancel(ID, 70).unwrap();
    for (value, expected) in [("a", Ok(true)), ("b", Err("ID_REUSED"))] {
        fixture.last_request_id = 0;
        assert_eq!(fixture.declare(every(10, value)), expected);
    }
    assert_eq!(fixture.listed(), []);
}

#[test]
fn occurrences_wait_while_the_disk_is_full() {
    let mut fixture = Fixture::every(10);
    fixture.machine.is_disk_full = true;
    assert!(fixture.occur_at(10).is_empty() && fixture.occur_at(20).is_empty());
    assert_eq!(fixture.declare(every(10, "b")), Err("DISK_FULL"));
    fixture.machine.is_disk_full = false;
    assert_eq!(fixture.occur_at(21), [10, 20]);
}

#[test]
fn a_failed_schedule_starts_again_when_it_is_declared() {
    let mut fixture = Fixture::every(10);
    let needs_keys = view_with_topic(TOPIC, &TARGETS, &[("cleanup.policy", "compact")]);
    let view = std::mem::replace(&mut fixture.view, Arc::new(needs_keys));
    assert!(fixture.occur_at(10).is_empty());
    assert_eq!(fixture.listed(), [(ID.to_owned(), ScheduleState::Failed)]);
    fixture.view = view;
    assert_eq!(fixture.declare(every(10, "a")), Ok(true));
    assert_eq!(fixture.occur_at(20), [20]);
}

#[test]
fn a_declaration_respects_the_limit_and_the_ids_of_other_topics() {
    let mut fixture = Fixture::every(10);
    fixture.machine.limits.recurring_max = 1;
    let other_topic = v1::DeclareScheduleRequest { topic: "other".into(), ..every(10, "a") };
    assert_eq!(fixture.declare(other_topic), Err("INVALID_ARGUMENT"));
    let second = v1::DeclareScheduleRequest { id: "second".into(), ..every(10, "a") };
    assert_eq!(fixture.declare(second.clone()), Err("OVERLOADED"));
    assert_eq!(fixture.declare(every(20, "a")), Ok(true));
    fixture.cancel(ID, 70).unwrap();
    assert_eq!(fixture.declare(second), Ok(true));
}
