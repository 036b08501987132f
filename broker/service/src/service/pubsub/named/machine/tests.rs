//! Runs the machine against a model of a queue's leaders and a client, with seeded faults.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

const QUEUE: QueueId = 7;
const STEP: Duration = Duration::from_millis(10);
const NODES: u32 = 3;
/// How long a leader keeps a lock that is not renewed.
const LOCK: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Event {
    partition: u32,
    /// The delivery that holds it, and when that expires.
    lock: Option<(u64, Duration)>,
    is_finished: bool,
    failures: u32,
    /// Whether it may be delivered only to a client that holds nothing.
    runs_alone: bool,
    delivered_at: Duration,
}

/// A link, and the session at its other end.
#[derive(Debug, Default)]
struct Link {
    requests: VecDeque<Request>,
    responses: VecDeque<v1::work_response::Message>,
    assignment: Option<Vec<u32>>,
    pull: Option<v1::WorkPull>,
    is_announced: bool,
    is_frozen: bool,
}

struct World {
    now: Duration,
    random: u64,
    machine: Machine,
    /// By offset.
    events: Vec<Event>,
    /// By partition.
    leaders: Vec<NodeId>,
    links: BTreeMap<NodeId, Link>,
    deliveries: u64,
    /// What the client holds.
    held: BTreeSet<String>,
    /// The client's settlements that have not been reported.
    unreported: BTreeMap<String, SettleAction>,
    /// The receipts that were reported as lost.
    lost: Vec<String>,
}

impl World {
    fn new(seed: u64, in_flight_max: usize) -> Self {
        Self::with_deadline(seed, in_flight_max, None)
    }

    fn with_deadline(seed: u64, in_flight_max: usize, ack_deadline: Option<Duration>) -> Self {
        let mut machine = Machine::new(QUEUE, in_flight_max, ack_deadline);
        let may_defer_acks = seed.is_multiple_of(2);
        machine.queue =
            QueueTraits { partitions: NODES, may_defer_acks, lock_ms: 2_000, max_deliveries: 3 };
        let leaders: Vec<NodeId> = (1..=NODES).map(NodeId::from).collect();
        Self {
            now: Duration::ZERO,
            random: seed,
            machine,
            events: Vec::new(),
            links: leaders.iter().map(|node| (*node, Link::default())).collect(),
            leaders,
            deliveries: 0,
            held: BTreeSet::new(),
            unreported: BTreeMap::new(),
            lost: Vec::new(),
        }
    }

    fn below(&mut self, end: u32) -> u32 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        u32::try_from(self.random >> 33).unwrap() % end
    }

    fn any_link(&mut self) -> NodeId {
        NodeId::from(1 + self.below(NODES))
    }

    fn link(&mut self, node: NodeId) -> &mut Link {
        self.links.get_mut(&node).unwrap()
    }

    fn publish(&mut self, partition: u32, count: usize) {
        self.events.extend((0..count).map(|_| Event { partition, ..Event::default() }));
    }

    fn ready(&self, node: NodeId) -> Vec<usize> {
        let is_ready = |event: &Event| {
            self.leaders[event.partition as usize] == node
                && !event.is_finished
                && event.lock.is_none()
        };
        (0..self.events.len()).filter(|offset| is_ready(&self.events[*offset])).collect()
    }

    fn respond(&mut self, node: NodeId, response: v1::work_response::Message) {
        self.link(node).responses.push_back(response);
    }

    /// Responds to the pull of a session if it can, or if `must` is set.
    fn answer_pull(&mut self, node: NodeId, must: bool) {
        let Some(pull) = self.link(node).pull else { return };
        let mut offsets = self.ready(node);
        let is_idle = !pull.is_busy_elsewhere
            && !self.events.iter().any(|event| {
                event.lock.is_some() && self.leaders[event.partition as usize] == node
            });
        offsets.retain(|offset| is_idle || !self.events[*offset].runs_alone);
        offsets.truncate(pull.count_max as usize);
        let suspect = offsets.iter().position(|offset| self.events[*offset].runs_alone);
        if let Some(index) = suspect {
            offsets = vec![offsets[index]];
        }
        if offsets.is_empty() && pull.wait_ms_max > 0 && !must {
            return;
        }
        self.deliveries += 1;
        let lock = |offset: usize| {
            let event = &mut self.events[offset];
            event.lock = Some((self.deliveries, self.now + LOCK));
            event.delivered_at = self.now;
            let delivery_count = event.failures + 1;
            let (partition, offset) = (event.partition, i64::try_from(offset).unwrap());
            let receipt =
                QueueReceipt { partition, offset, delivery_id: self.deliveries, generation: 0 };
            v1::QueueMessage { receipt: Some(receipt), delivery_count, record: None }
        };
        let messages = offsets.into_iter().map(lock).collect();
        let delivery = v1::WorkDelivery {
            messages,
            lock_ms: 2_000,
            must_drain: suspect.is_some(),
            resets: Vec::new(),
        };
        self.link(node).pull = None;
        self.respond(node, v1::work_response::Message::Delivery(delivery));
    }

    fn apply(&mut self, node: NodeId, settle: v1::WorkSettle) {
        let mut failures = Vec::new();
        for settlement in &settle.settlements {
            for receipt in &settlement.receipts {
                let event = &mut self.events[usize::try_from(receipt.offset).unwrap()];
                let is_leader = self.leaders[receipt.partition as usize] == node;
                if !is_leader || event.lock.is_none_or(|(id, _)| id != receipt.delivery_id) {
                    let error = v1::ErrorDetail { retriable: !is_leader, ..Default::default() };
                    let receipts = vec![*receipt];
                    failures.push(v1::SettlementFailure { receipts, error: Some(error) });
                    continue;
                }
                event.lock = None;
                match settlement.action() {
                    SettleAction::Extend => {
                        event.lock = Some((receipt.delivery_id, self.now + LOCK))
                    }
                    SettleAction::Acknowledge => event.is_finished = true,
                    SettleAction::Retry if !settlement.reason.is_empty() => event.failures += 1,
                    _ => {}
                }
            }
        }
        let settled = v1::WorkSettled { id: settle.id, failures };
        self.respond(node, v1::work_response::Message::Settled(settled));
    }

    fn serve(&mut self, node: NodeId) {
        let led = (0..NODES).filter(|partition| self.leaders[*partition as usize] == node);
        let partitions: Vec<u32> = led.collect();
        if self.link(node).assignment.replace(partitions.clone()).as_ref() != Some(&partitions) {
            let assignment = v1::WorkAssignment { partitions, ..Default::default() };
            self.respond(node, v1::work_response::Message::Assignment(assignment));
        }
        while let Some(request) = self.link(node).requests.pop_front() {
            match request {
                Request::Pull(pull) => {
                    self.answer_pull(node, true);
                    (self.link(node).pull, self.link(node).is_announced) = (Some(pull), false);
                    self.answer_pull(node, false);
                }
                Request::Settle(settle) => self.apply(node, settle),
                other => panic!("unexpected {other:?}"),
            }
        }
        self.answer_pull(node, false);
        let has_ready = !self.ready(node).is_empty();
        let link = self.link(node);
        if has_ready && link.pull.is_none() && !std::mem::replace(&mut link.is_announced, true) {
            self.respond(node, v1::work_response::Message::Ready(v1::WorkReady {}));
        }
    }

    fn receive(&mut self, node: NodeId) {
        use v1::work_response::Message as Response;
        while let Some(response) = self.link(node).responses.pop_front() {
            match response {
                Response::Assignment(it) => {
                    self.machine.on_assignment(self.now, node, it.partitions)
                }
                Response::Ready(_) => self.machine.on_ready(node),
                Response::Delivery(delivery) => {
                    let memory = Some(Reservation::default());
                    let pulled = Pulled { delivery, fills_bytes: false, memory };
                    self.machine.on_delivery(self.now, node, pulled);
                }
                Response::Settled(settled) => self.machine.on_settled(self.now, node, settled),
                Response::Heartbeat(_) => {}
            }
        }
    }

    fn event_of(&self, text: &str) -> &Event {
        &self.events[usize::try_from(receipts::decode(text).unwrap().1.offset).unwrap()]
    }

    /// Lets the client read, and checks what it gets.
    fn read(&mut self) {
        while let Some(output) = self.machine.take_output(self.now) {
            for text in output.settled {
                let action = self.unreported.remove(&text).expect("it is settled once");
                assert!(action != SettleAction::Acknowledge || self.event_of(&text).is_finished);
            }
            for text in output.lost {
                assert!(self.unreported.remove(&text).is_some() || self.held.remove(&text));
                self.lost.push(text);
            }
            for message in output.messages {
                assert!(self.held.insert(receipts::encode(QUEUE, &message.receipt.unwrap())));
            }
            assert!(self.held.len() <= self.machine.in_flight_max);
            let is_isolated = |it: &Event| it.runs_alone && self.now < it.delivered_at + LOCK;
            let has_suspect = self.held.iter().any(|text| is_isolated(self.event_of(text)));
            assert!(!has_suspect || self.held.len() == 1, "a suspect does not run alone");
        }
    }

    fn settle(&mut self, count: usize, kind: SettleAction) {
        // A receipt that is lost and then settled is reported twice, which `read` would not expect.
        self.read();
        let texts: Vec<String> = std::iter::from_fn(|| self.held.pop_first()).take(count).collect();
        self.unreported.extend(texts.iter().map(|text| (text.clone(), kind)));
        let to_settlement = |text: String| {
            let (queue_id, receipt) = receipts::decode(&text).unwrap();
            ValidSettlement { text, queue_id, receipt, action: Action::new(kind, 0) }
        };
        self.machine.settle(self.now, texts.into_iter().map(to_settlement).collect());
    }

    /// Advances the time by one step, in which each link makes one round trip.
    fn step(&mut self, reads: bool) {
        self.now += STEP;
        for event in &mut self.events {
            if event.lock.take_if(|(_, expires_at)| *expires_at <= self.now).is_some() {
                event.failures += 1;
            }
        }
        for (node, request) in self.machine.advance(self.now, true) {
            self.links.get_mut(&node).unwrap().requests.extend(request.message);
        }
        // The driver sleeps until the deadline, so nothing may become due before it.
        let deadline = self.machine.next_deadline(self.now);
        if deadline.is_none_or(|deadline| deadline > self.now + STEP) {
            assert_eq!(self.machine.advance(self.now + STEP, true).count(), 0);
        }
        for node in (1..=NODES).map(NodeId::from) {
            if !self.link(node).is_frozen {
                self.serve(node);
                self.receive(node);
            }
        }
        if reads {
            self.read();
        }
        self.machine.check_invariants();
    }

    fn run(&mut self, time: Duration) {
        let until = self.now + time;
        while self.now < until {
            self.step(true);
        }
    }

    fn run_until(&mut self, what: &str, mut is_done: impl FnMut(&mut Self) -> bool) {
        let give_up_at = self.now + Duration::from_secs(60);
        while !is_done(self) {
            assert!(self.now < give_up_at, "{what}: {:?}", self.machine);
            self.step(true);
        }
    }

    fn failures(&self) -> u32 {
        self.events.iter().map(|event| event.failures).sum()
    }

    fn locked(&self) -> usize {
        self.events.iter().filter(|event| event.lock.is_some()).count()
    }

    /// Publishes, settles and moves leaders at random. With `has_faults`, links freeze and break.
    fn run_at_random(&mut self, has_faults: bool) {
        for _ in 0..400 {
            let (node, partition) = (self.any_link(), self.below(NODES));
            let count = 1 + self.below(8) as usize;
            match self.below(100) {
                0..8 => self.publish(partition, count),
                8 => self.events.push(Event { partition, runs_alone: true, ..Event::default() }),
                9..25 => self.settle(count, SettleAction::Acknowledge),
                25..29 => self.settle(count, SettleAction::Retry),
                29..31 => self.leaders[partition as usize] = node,
                31..34 if has_faults => self.link(node).is_frozen ^= true,
                34 if has_faults => {
                    self.machine.on_link_ended(node);
                    *self.link(node) = Link::default();
                }
                35 if has_faults => self.now += Duration::from_secs(1),
                _ => {}
            }
            let reads = self.below(4) > 0;
            self.step(reads);
        }
        self.links.values_mut().for_each(|link| link.is_frozen = false);
    }
}

fn in_flight_max_of(seed: u64) -> usize {
    [1, 2, 5, 20, 100][usize::try_from(seed % 5).unwrap()]
}

#[test]
fn every_event_is_finished_and_every_settlement_reported_despite_faults() {
    for seed in 0..40 {
        println!("seed {seed}");
        let mut world = World::new(seed, in_flight_max_of(seed));
        world.run_at_random(true);
        world.run_until("all events finish", |world| {
            world.settle(usize::MAX, SettleAction::Acknowledge);
            world.unreported.is_empty() && world.events.iter().all(|event| event.is_finished)
        });
    }
}

#[test]
fn clean_ending_leaves_no_lock_and_costs_no_delivery() {
    let endings = [Ending::Closed, Ending::Stopping, Ending::Interrupted];
    for (seed, ending) in (0..30).zip(endings.into_iter().cycle()) {
        println!("seed {seed}");
        let mut world = World::new(seed, in_flight_max_of(seed));
        world.run_at_random(false);
        world.settle(1, SettleAction::Acknowledge);
        world.machine.end(world.now, ending);
        world.leaders.rotate_left(1);
        world.run_until("the stream ends", |world| world.machine.has_ended());
        assert!(world.machine.has_ended_cleanly() && world.unreported.is_empty());
        assert_eq!((world.locked(), world.failures(), world.lost.len()), (0, 0, 0));
    }
}

#[test]
fn event_needs_no_request_while_the_subscription_is_calm() {
    let mut world = World::new(0, 100);
    world.run(Duration::from_secs(1));
    for partition in 0..NODES {
        world.publish(partition, 1);
        world.serve(world.leaders[partition as usize]);
    }
    assert_eq!(world.locked(), 3);
}

#[test]
fn no_slot_is_stranded_at_an_idle_or_frozen_leader() {
    for in_flight_max in [1, 2, 3, 100] {
        let mut world = World::new(0, in_flight_max);
        world.run(Duration::from_secs(1));
        // Node 1 freezes after it has announced or delivered events.
        world.publish(0, 1_000);
        world.step(true);
        world.link(1).is_frozen = true;
        world.settle(usize::MAX, SettleAction::Acknowledge);
        world.step(true);
        world.publish(1, 1_000);
        world.run(pulls::RESPONSE_WAIT_MAX + 5 * STEP);
        assert_eq!(world.held.len(), in_flight_max);

        let pending_at_node_1 = world.unreported.len();
        world.settle(usize::MAX, SettleAction::Acknowledge);
        world.run(5 * STEP);
        assert_eq!((world.held.len(), world.unreported.len()), (in_flight_max, pending_at_node_1));

        // What it delivers late goes to other streams.
        world.link(1).is_frozen = false;
        world.run(SURPLUS_WAIT_MAX + 5 * STEP);
        assert_eq!((world.locked(), world.failures()), (in_flight_max, 0));
    }
}

#[test]
fn locks_are_renewed_while_the_client_does_not_read() {
    let mut world = World::new(0, 10);
    world.publish(0, 100);
    for _ in 0..1_000 {
        world.step(false);
    }
    assert!((1..=10).contains(&world.locked()));
    assert_eq!(world.failures(), 0);
}

#[test]
fn locks_and_settlements_without_a_leader_are_reported_as_lost() {
    let mut world = World::new(0, 10);
    world.publish(0, 2);
    world.run_until("the events arrive", |world| world.held.len() == 2);
    world.machine.on_link_ended(1);
    world.link(1).is_frozen = true;
    world.settle(1, SettleAction::Acknowledge);
    world.run(UNCONFIRMED_MAX + RENEWAL_INTERVAL_MAX + STEP);
    assert_eq!((world.held.len(), world.lost.len()), (0, 1));
    world.run(SETTLE_TIMEOUT - UNCONFIRMED_MAX);
    assert_eq!((world.unreported.len(), world.lost.len()), (0, 2));
}

#[test]
fn broken_stream_keeps_the_locks_of_its_client_and_applies_its_settlements() {
    let mut world = World::new(0, 10);
    world.publish(0, 3);
    world.run_until("the events arrive", |world| world.held.len() == 3);
    world.settle(1, SettleAction::Acknowledge);
    world.machine.end(world.now, Ending::Broken);
    world.publish(1, 1);
    world.serve(2);
    world.run_until("the stream ends", |world| world.machine.has_ended());
    assert!(!world.machine.has_ended_cleanly() && world.unreported.is_empty());
    assert_eq!(world.locked(), 2, "the event that arrived too late is released");
}

#[test]
fn first_outcome_of_a_receipt_holds() {
    use SettleAction::{Acknowledge, Reject, Retry};
    for (first, second) in [(Reject, Acknowledge), (Retry, Acknowledge), (Acknowledge, Reject)] {
        let mut world = World::new(1, 10);
        world.publish(0, 1);
        world.run_until("the event arrives", |world| world.held.len() == 1);
        let text = world.held.pop_first().unwrap();
        let (queue_id, receipt) = receipts::decode(&text).unwrap();
        let settlement = |kind| ValidSettlement {
            text: text.clone(),
            queue_id,
            receipt,
            action: Action::new(kind, 0),
        };
        world.machine.settle(world.now, vec![settlement(first), settlement(second)]);
        // The model's leaders accept no late acknowledgement, but real ones do.
        let is_refused_here = world.machine.settlements.reports.lost.contains(&text);
        assert_eq!(is_refused_here, second == Acknowledge);
        for _ in 0..10 {
            world.step(false);
        }
        let reports = &world.machine.settlements.reports;
        assert_eq!((reports.settled.len(), reports.lost.len()), (1, 1), "{first:?}, {second:?}");
        assert_eq!(world.events[0].is_finished, first == Acknowledge);
    }
}

#[test]
fn large_events_are_spread_over_responses() {
    let mut world = World::new(0, 10);
    world.run(5 * STEP);
    let message = |(offset, mebibytes): (i64, usize)| v1::QueueMessage {
        receipt: Some(QueueReceipt { offset, ..Default::default() }),
        record: Some(v1::FetchedRecord {
            value: Some(vec![0; mebibytes << 20].into()),
            ..Default::default()
        }),
        delivery_count: 1,
    };
    let messages = (0..).zip([1, 1, 5]).map(message).collect();
    let delivery = v1::WorkDelivery { messages, lock_ms: 2_000, ..Default::default() };
    let pulled = Pulled { delivery, fills_bytes: true, memory: Some(Reservation::default()) };
    world.machine.on_delivery(world.now, 1, pulled);
    let outputs = std::iter::from_fn(|| world.machine.take_output(world.now));
    assert_eq!(outputs.map(|output| output.messages.len()).collect::<Vec<_>>(), [2, 1]);
}

#[test]
fn frozen_client_gets_single_events_and_exhausts_ever_fewer() {
    let deadline = Duration::from_secs(1);
    let mut world = World::with_deadline(0, 10, Some(deadline));
    world.publish(0, 10);
    world.run_until("the events arrive", |world| world.held.len() == 10);
    world.run(deadline + 5 * STEP);
    assert_eq!((world.lost.len(), world.failures()), (10, 10));
    for _ in 0..20 {
        world.run(deadline);
        assert!(world.held.len() <= 1);
    }
    // The model's leaders deliver the first event again and again. From the second probe on, that is
    // its last attempt, which fails after 40 s and 160 s.
    assert_eq!(world.failures(), 11);
    for failures in [12, 13] {
        world.run(100 * deadline);
        assert_eq!(world.failures(), failures);
    }
    world.machine.settle(world.now, Vec::new());
    world.run(10 * STEP);
    assert_eq!(world.held.len(), 10);
}

#[test]
fn frozen_client_gets_ever_fewer_events_that_have_one_delivery() {
    let deadline = Duration::from_secs(1);
    let mut world = World::with_deadline(0, 2, Some(deadline));
    world.machine.queue.max_deliveries = 1;
    world.publish(0, 10);
    // Deadlines pass after about 1 s, 2 s, 6 s and 23 s.
    for (seconds, lost) in [(4, 3), (10, 4), (50, 5)] {
        world.run(seconds * deadline);
        assert_eq!((world.lost.len(), world.failures()), (lost, lost.try_into().unwrap()));
    }
}

#[test]
fn closing_counts_no_failure_for_events_that_crossed_the_postponements() {
    for (postponed, is_clean) in [(10, true), (9, false)] {
        let mut world = World::with_deadline(0, 10, Some(Duration::from_secs(1)));
        world.publish(0, 20);
        world.run_until("the events arrive", |world| world.held.len() == 10);
        world.settle(postponed, SettleAction::Release);
        world.run_until("further events arrive", |world| world.held.len() == 10);
        world.machine.end(world.now, Ending::Closed);
        world.run_until("the stream ends", |world| world.machine.has_ended());
        assert_eq!((world.machine.has_ended_cleanly(), world.locked()), (is_clean, 10 - postponed));
    }
}

#[test]
fn events_that_a_silent_client_has_passed_over_are_not_spared() {
    let deadline = Duration::from_secs(1);
    // The model's leaders deliver the first event again and again. Its third failure is its last.
    for (acknowledged, is_spared) in [(0, true), (3, false)] {
        let mut world = World::with_deadline(0, 10, Some(deadline));
        world.publish(0, 4);
        world.run_until("the events arrive", |world| world.held.len() == 4);
        let receipt = |text: &String| receipts::decode(text).unwrap().1;
        let (settled, hanging) =
            world.held.iter().cloned().partition(|text| receipt(text).offset == acknowledged);
        world.held = settled;
        world.settle(1, SettleAction::Acknowledge);
        world.held = hanging;
        world.run(4 * deadline);
        let failures = world.events.iter().map(|event| event.failures).max();
        assert_eq!(failures == Some(2), is_spared, "{failures:?}");
    }
}

#[test]
fn an_extended_event_does_not_take_the_place_of_a_probe() {
    let deadline = Duration::from_secs(1);
    let mut world = World::with_deadline(0, 10, Some(deadline));
    world.publish(0, 2);
    world.run_until("the events arrive", |world| world.held.len() == 2);
    let (_, long) = receipts::decode(world.held.first().unwrap()).unwrap();
    assert!(world.machine.extend(world.now, long, Some(100 * deadline)));
    world.run(deadline + 10 * STEP);
    assert_eq!((world.lost.len(), world.held.len()), (1, 2));
}

#[test]
fn events_that_a_client_does_not_read_are_released_at_the_deadline() {
    let mut world = World::with_deadline(0, 10, Some(Duration::from_secs(1)));
    world.publish(0, 100);
    for _ in 0..300 {
        world.step(false);
    }
    assert!(world.locked() <= 1 && world.failures() == 0);
}
