//! Tests of the state machine, on a log in memory and with a clock that the test sets.

mod recurring;

use bytes::Bytes;
use highwater_wire::batch::BatchHeader;
use highwater_wire::internal::call_schedule_coordinator_request::Request;
use highwater_wire::internal::{CreateSchedules, ListSchedules};
use highwater_wire::schedule::HORIZON_MS;
use highwater_wire::v1;
use highwater_wire::v1::new_schedule::Time;
use parking_lot::Mutex;

use super::*;
use crate::coordinator::simulation::decode_records;
use crate::relay::Outcome;
use crate::schedules::simulation::view_with_topic;
use highwater_wire::fingerprint::Fingerprint;

const TOPIC: &str = "reminders";
/// The Raft groups of the topic's partitions.
const TARGETS: [GroupId; 2] = [10, 11];

#[derive(Clone, Default)]
struct MemoryLog(Arc<Mutex<Vec<StoredRecord>>>);

impl Log for MemoryLog {
    fn read_around(&self, offset: u64) -> Result<Vec<StoredRecord>, BrokerError> {
        Ok(self.0.lock().iter().filter(|it| it.offset == offset).cloned().collect())
    }
}

struct Fixture {
    machine: Machine,
    log: MemoryLog,
    log_end: u64,
    view: Arc<SharedView>,
    now_ms: u32,
    is_suspended: bool,
    last_request_id: u64,
}

fn new(id: &str, at_ms: i64) -> v1::NewSchedule {
    let record = v1::Record { value: Some(id.to_owned().into()), ..Default::default() };
    let time = Some(Time::AtMs(at_ms));
    v1::NewSchedule { id: id.to_owned(), time, partition: Some(0), record: Some(record) }
}

fn values(batch: &Bytes) -> Vec<String> {
    let text = |record: StoredRecord| String::from_utf8(record.value.unwrap().into()).unwrap();
    decode_records(batch.clone()).into_iter().map(text).collect()
}

impl Fixture {
    fn new() -> Self {
        let log = MemoryLog::default();
        let mut fixture = Self {
            machine: Machine::new(Limits::default(), Box::new(log.clone()), 0),
            log,
            log_end: 0,
            view: Arc::new(view_with_topic(TOPIC, &TARGETS, &[])),
            now_ms: 0,
            is_suspended: false,
            last_request_id: 0,
        };
        fixture.iterate(|machine| machine.set_producer_id(70));
        fixture
    }

    fn now(&self) -> Now {
        Now { monotonic: Duration::from_millis(self.now_ms.into()), wall_ms: self.now_ms.into() }
    }

    /// Runs an iteration, and commits its records.
    fn iterate<T>(&mut self, work: impl FnOnce(&mut Machine) -> T) -> T {
        self.machine.begin_iteration(self.now(), Arc::clone(&self.view), self.is_suspended);
        let result = work(&mut self.machine);
        self.machine.tick().unwrap();
        self.machine.check_invariants();
        let output = self.machine.take_output();
        assert_eq!(output.base_offset, self.log_end);
        for (key, value) in output.records {
            self.log.0.lock().push(StoredRecord { offset: self.log_end, key: Some(key), value });
            self.log_end += 1;
        }
        result
    }

    /// Compacts the log, and loads it into a new machine.
    fn fail_over(&mut self, recovery_epoch: u64) {
        let mut records = self.log.0.lock();
        let last: BTreeMap<_, _> = records.iter().map(|it| (it.key.clone(), it.offset)).collect();
        records.retain(|it| last[&it.key] == it.offset);
        self.machine = Machine::new(Limits::default(), Box::new(self.log.clone()), recovery_epoch);
        records.iter().for_each(|record| self.machine.restore(record.clone()).unwrap());
        self.machine.start(self.log_end);
    }

    fn create_in(
        &mut self,
        topic: &str,
        request_id: u64,
        schedules: Vec<v1::NewSchedule>,
    ) -> Result<Vec<v1::Schedule>, &'static str> {
        let (topic, topic_id) = (topic.to_owned(), topic.to_owned());
        let fingerprint = Some(Fingerprint::of_schedules(&schedules));
        let request = Some(v1::ScheduleServiceCreateRequest { topic, schedules, request_id });
        self.call(Request::Create(CreateSchedules {
            request,
            topic_id,
            metadata_index: 1,
            user: String::new(),
            fingerprint,
        }))
    }

    fn create(&mut self, schedules: Vec<v1::NewSchedule>) -> Result<(), &'static str> {
        self.last_request_id += 1;
        self.create_in(TOPIC, self.last_request_id, schedules).map(drop)
    }

    fn cancel(&mut self, id: &str, request_id: u64) -> Result<(), &'static str> {
        let (id, topic) = (id.to_owned(), TOPIC.to_owned());
        self.call(Request::Cancel(v1::ScheduleServiceCancelRequest { id, topic, request_id }))
            .map(drop)
    }

    fn call(&mut self, request: Request) -> Result<Vec<v1::Schedule>, &'static str> {
        self.iterate(|it| it.serve(request))
            .map(|it| it.schedules)
            .map_err(|it| it.reason().as_str())
    }

    fn listed(&mut self) -> Vec<(String, ScheduleState)> {
        let request = Some(v1::ScheduleServiceListRequest { limit: 100, ..Default::default() });
        let listed =
            self.call(Request::List(ListSchedules { request, ..Default::default() })).unwrap();
        listed.iter().map(|it| (it.id.clone(), it.state())).collect()
    }

    /// Sets the clock, and returns the batches that are then sent.
    fn send_at(&mut self, now_ms: u32) -> Vec<(GroupId, Bytes)> {
        self.now_ms = now_ms;
        self.iterate(|_| ());
        self.machine.take_batches(self.now(), self.is_suspended).unwrap()
    }

    fn finish(&mut self, target: GroupId, outcome: Outcome) {
        self.iterate(|machine| machine.finish_attempt(target, outcome)).unwrap();
    }

    /// Sets the clock, lets the targets commit all that is due, and returns the values.
    fn publish_at(&mut self, now_ms: u32) -> Vec<String> {
        let mut published = Vec::new();
        while let batches @ [_, ..] = &*self.send_at(now_ms) {
            for (target, batch) in batches {
                published.extend(values(batch));
                self.finish(*target, Outcome::Committed);
            }
        }
        published
    }
}

const NOTHING: [&str; 0] = [];

#[test]
fn schedules_are_published_at_their_time_in_the_order_of_time_and_creation() {
    let mut fixture = Fixture::new();
    fixture.create(vec![new("c", 2_000), new("b", 1_000), new("a", 1_000)]).unwrap();
    assert_eq!(fixture.machine.next_deadline(), Some(Duration::from_millis(500)));
    assert_eq!(fixture.publish_at(999), NOTHING);
    assert_eq!(fixture.machine.next_deadline(), Some(Duration::from_millis(1_000)));
    assert_eq!(fixture.publish_at(1_000), ["b", "a"]);
    fixture.create(vec![new("past", -5)]).unwrap();
    assert_eq!(fixture.publish_at(1_000), ["past"]);
    assert_eq!(fixture.publish_at(9_000), ["c"]);
    assert_eq!(fixture.listed(), []);
}

#[test]
fn a_schedule_can_be_changed_until_500_ms_before_its_time() {
    let mut fixture = Fixture::new();
    fixture.create(vec![new("cancelled", 1_000), new("moved", 1_000), new("kept", 1_000)]).unwrap();
    fixture.now_ms = 499;
    assert_eq!(fixture.cancel("cancelled", 7), Ok(()));
    assert_eq!(fixture.cancel("cancelled", 7), Ok(()), "a retry");
    assert_eq!(fixture.cancel("cancelled", 8), Err("UNKNOWN_SCHEDULE"));
    fixture.create(vec![new("moved", 5_000)]).unwrap();
    assert_eq!(fixture.create_in("other", 9, vec![new("kept", 1)]), Err("INVALID_ARGUMENT"));
    fixture.send_at(500);
    assert_eq!(fixture.cancel("kept", 1), Err("TOO_LATE"));
    assert_eq!(fixture.create(vec![new("unstored", 1), new("kept", 9_000)]), Err("TOO_LATE"));
    assert_eq!(fixture.publish_at(1_000), ["kept"]);
    assert_eq!(fixture.cancel("kept", 10), Err("TOO_LATE"));
    assert_eq!(fixture.publish_at(5_000), ["moved"]);
}

#[test]
fn a_retry_has_no_effect_after_publication_or_cancellation_and_is_then_forgotten() {
    let mut fixture = Fixture::new();
    let request = || vec![new("published", 0), new("cancelled", 1_000)];
    fixture.create_in(TOPIC, 77, request()).unwrap();
    fixture.cancel("cancelled", 78).unwrap();
    assert_eq!(fixture.publish_at(0), ["published"]);
    fixture.fail_over(0);
    fixture.now_ms = 299_000;
    fixture.create_in(TOPIC, 77, request()).unwrap();
    assert_eq!(fixture.publish_at(299_000), NOTHING);
    fixture.send_at(301_000);
    assert_eq!(fixture.machine.index().0, &Index::default());
    assert_eq!(fixture.machine.next_deadline(), None);
}

#[test]
fn a_new_leader_repeats_the_batch_in_flight() {
    let mut fixture = Fixture::new();
    fixture.create(vec![new("first", 0), new("a", 1_000), new("b", 1_000)]).unwrap();
    assert_eq!(fixture.publish_at(0), ["first"]);
    let sent = fixture.send_at(1_000);
    fixture.fail_over(0);
    assert_eq!(fixture.cancel("a", 7), Err("TOO_LATE"));
    assert_eq!(fixture.send_at(1_000), sent);
    assert_eq!(BatchHeader::read(&sent[0].1).unwrap().base_sequence, 1);
}

#[test]
fn every_prefix_of_a_completion_completes_the_intent_without_another_batch() {
    for lost_records in 0..3 {
        let mut fixture = Fixture::new();
        fixture.create(vec![new("a", 0), new("b", 0), new("c", 0), new("next", 1_000)]).unwrap();
        assert_eq!(fixture.publish_at(0), ["a", "b", "c"]);
        fixture.log_end -= lost_records + 1;
        fixture.log.0.lock().retain(|it| it.offset < fixture.log_end);
        fixture.fail_over(0);
        assert_eq!(fixture.machine.take_batches(fixture.now(), false).unwrap(), []);
        let sent = fixture.send_at(1_000);
        assert_eq!(values(&sent[0].1), ["next"]);
        assert_eq!(BatchHeader::read(&sent[0].1).unwrap().base_sequence, 3);
    }
}

#[test]
fn after_a_recovery_new_intents_wait_for_a_new_producer_id() {
    let mut fixture = Fixture::new();
    fixture.create(vec![new("a", 0), new("b", 1_000)]).unwrap();
    fixture.publish_at(0);
    fixture.fail_over(4);
    assert_eq!(fixture.send_at(1_000), []);
    fixture.iterate(|machine| machine.set_producer_id(71));
    let header = BatchHeader::read(&fixture.send_at(1_000)[0].1).unwrap();
    assert_eq!((header.producer_id, header.base_sequence), (71, 0));
}

#[test]
fn overdue_schedules_can_be_cancelled_while_publishing_is_paused() {
    let mut fixture = Fixture::new();
    fixture.create(vec![new("a", 1_000), new("b", 1_000)]).unwrap();
    fixture.fail_over(0);
    fixture.machine.is_paused = true;
    assert_eq!(fixture.send_at(2_000), []);
    assert_eq!(fixture.machine.next_deadline(), None);
    fixture.cancel("a", 7).unwrap();
    fixture.fail_over(0);
    assert_eq!(fixture.publish_at(3_000), ["b"]);
}

#[test]
fn an_unavailable_target_delays_no_other_and_its_queue_can_be_cancelled() {
    let mut fixture = Fixture::new();
    let other = v1::NewSchedule { partition: Some(1), ..new("other", 300) };
    fixture.create(vec![new("a", 0), new("b", 100), new("c", 200), other]).unwrap();
    assert_eq!(values(&fixture.send_at(0)[0].1), ["a"]);
    assert_eq!(fixture.publish_at(1_000), ["other"]);
    assert_eq!(fixture.machine.figures().overdue, Duration::from_secs(1));
    fixture.cancel("b", 7).unwrap();
    fixture.finish(TARGETS[0], Outcome::Unavailable);
    assert_eq!(fixture.publish_at(2_000), ["a", "c"]);
}

#[test]
fn schedules_fail_if_their_topic_is_deleted_or_rejects_them_and_are_listed_for_a_day() {
    let mut fixture = Fixture::new();
    let mut keyed = [new("sent", 1_000), new("queued", 1_100), new("later", 5_000)];
    keyed.iter_mut().flat_map(|it| &mut it.record).for_each(|it| it.key = Some("k".into()));
    fixture.create([&[new("keyless", 900)], &keyed[..]].concat()).unwrap();
    fixture.view = Arc::new(view_with_topic(TOPIC, &TARGETS, &[("cleanup.policy", "compact")]));
    fixture.send_at(900);
    assert_eq!(values(&fixture.send_at(1_000)[0].1), ["sent"]);
    let mut view = view_with_topic("other", &[12], &[]);
    view.metadata_index = 2;
    fixture.view = Arc::new(view);
    assert_eq!(fixture.publish_at(5_000), NOTHING);
    fixture.cancel("later", 7).unwrap();
    let failed = ["sent", "queued", "keyless"].map(|id| (id.to_owned(), ScheduleState::Failed));
    assert_eq!(fixture.listed(), failed);
    fixture.send_at(86_400_000);
    assert_eq!(fixture.listed(), failed);
    fixture.send_at(86_406_000);
    assert_eq!(fixture.listed(), []);
}

#[test]
fn overdue_schedules_are_published_in_order_at_a_bounded_rate() {
    let mut fixture = Fixture::new();
    let ids: Vec<String> = (0..1_200).map(|number| number.to_string()).collect();
    fixture.create(ids.iter().zip(1_000..).map(|(id, at_ms)| new(id, at_ms)).collect()).unwrap();
    assert_eq!(fixture.publish_at(9_000), ids[..1_000]);
    assert_eq!(fixture.machine.next_deadline(), Some(Duration::from_millis(9_050)));
    assert_eq!(fixture.publish_at(9_050), ids[1_000..]);
}

#[test]
fn nothing_is_published_and_no_delay_is_accepted_after_a_clock_jump() {
    let mut fixture = Fixture::new();
    fixture.create(vec![new("in an intent", 100), new("pending", 1_000)]).unwrap();
    fixture.is_suspended = true;
    assert_eq!(fixture.publish_at(90_000), NOTHING);
    assert_eq!(fixture.machine.next_deadline(), None);
    let delayed = v1::NewSchedule { time: Some(Time::DelayMs(1)), ..new("delayed", 0) };
    assert_eq!(fixture.create(vec![delayed]), Err("NOT_READY"));
    fixture.is_suspended = false;
    assert_eq!(fixture.publish_at(150_000), ["in an intent", "pending"]);
}

#[test]
fn the_horizon_and_the_number_of_schedules_are_limited() {
    let mut fixture = Fixture::new();
    fixture.machine.limits.schedules_max = 2;
    let horizon_ms = HORIZON_MS.cast_signed();
    assert_eq!(fixture.create(vec![new("a", horizon_ms + 1)]), Err("BEYOND_HORIZON"));
    fixture.create(vec![new("a", horizon_ms), new("b", 9_000)]).unwrap();
    assert_eq!(fixture.create(vec![new("c", 9_000)]), Err("OVERLOADED"));
    fixture.create(vec![new("b", 8_000)]).unwrap();
    fixture.cancel("a", 7).unwrap();
    fixture.create(vec![new("c", 9_000)]).unwrap();
}

#[test]
fn a_request_id_with_other_contents_is_rejected_after_replacement_and_publication() {
    let mut fixture = Fixture::new();
    fixture.create_in(TOPIC, 77, vec![new("a", 9_000)]).unwrap();
    fixture.create_in(TOPIC, 78, vec![new("a", 0)]).unwrap();
    assert_eq!(fixture.publish_at(0), ["a"]);
    fixture.fail_over(0);
    for changed in [vec![new("a", 0)], vec![new("b", 0), new("a", 9_000)]] {
        assert_eq!(fixture.create_in(TOPIC, 77, changed), Err("ID_REUSED"));
    }
    fixture.create_in(TOPIC, 77, vec![new("a", 9_000)]).unwrap();
    assert_eq!(fixture.publish_at(9_000), NOTHING);
}

#[test]
fn an_id_whose_record_may_have_arrived_can_be_reused_once_that_is_confirmed() {
    let mut fixture = Fixture::new();
    fixture.create(vec![new("tick", 1_000)]).unwrap();
    assert_eq!(values(&fixture.send_at(1_000)[0].1), ["tick"]);
    assert_eq!(fixture.create(vec![new("tick", 2_000)]), Err("NOT_READY"));
    fixture.fail_over(0);
    assert_eq!(fixture.create(vec![new("tick", 2_000)]), Err("NOT_READY"));
    assert_eq!(fixture.publish_at(1_000), ["tick"]);
    fixture.create(vec![new("tick", 2_000)]).unwrap();
    assert_eq!(fixture.publish_at(2_000), ["tick"]);
}

#[test]
fn schedules_of_a_deleted_topic_fail_long_before_they_are_due() {
    for has_new_leader in [false, true] {
        let mut fixture = Fixture::new();
        fixture.create((0..300).map(|id| new(&id.to_string(), 1_000_000)).collect()).unwrap();
        let mut view = view_with_topic("other", &[12], &[]);
        view.metadata_index = 2;
        fixture.view = Arc::new(view);
        if has_new_leader {
            fixture.fail_over(0);
        }
        assert_eq!(fixture.listed()[0], ("0".to_owned(), ScheduleState::Failed));
        fixture.create_in("other", 9, vec![new("kept", 2_000_000)]).unwrap();
        assert_eq!(fixture.machine.next_deadline(), Some(Duration::from_millis(50)));
        fixture.send_at(50);
        let figures = fixture.machine.figures();
        assert_eq!((figures.pending, figures.failed), (1, 300));
    }
}

#[test]
fn deleting_a_topic_erases_the_events_of_its_failed_schedules() {
    for has_new_leader in [false, true] {
        let mut fixture = Fixture::new();
        fixture.create(vec![new("keyless", 900)]).unwrap();
        fixture.view = Arc::new(view_with_topic(TOPIC, &TARGETS, &[("cleanup.policy", "compact")]));
        fixture.send_at(900);
        let has_event = |fixture: &mut Fixture| {
            let read = fixture.call(Request::Read("keyless".to_owned())).unwrap();
            assert_eq!(read[0].state(), ScheduleState::Failed);
            read[0].record.is_some()
        };
        assert!(has_event(&mut fixture));
        let mut view = view_with_topic("other", &[12], &[]);
        view.metadata_index = 2;
        fixture.view = Arc::new(view);
        if has_new_leader {
            fixture.fail_over(0);
        }
        fixture.send_at(1_000);
        assert!(!has_event(&mut fixture));
    }
}
