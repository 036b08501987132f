//! Tests of the sequence and ordering rules.

use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use tonic::Code;

use super::*;
use crate::env::Env;
use crate::record::Acks;

const IDENTITY: ProducerIdentity = ProducerIdentity { producer_id: 7, epoch: 0 };
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// A batch's id, and either success or its error reason and whether it may have been written.
type BatchResult = (u64, Result<(), (String, bool)>);

/// A partition, with helpers that act as the driver and the leader.
struct Fixture {
    partition: Partition,
    now: Instant,
    next_request: u64,
}

impl Fixture {
    fn new(idempotent: bool) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let now = Env::new(runtime.handle().clone(), Some(1)).now();
        Self { partition: Partition::new(idempotent, true), now, next_request: 0 }
    }

    /// Adds and sends a batch of `records` records. Returns its id, which is also its request id.
    fn send_new(&mut self, records: u32) -> u64 {
        let mut builder = BatchBuilder::new(Compression::None);
        if self.partition.idempotent {
            let (identity, sequence) = self.partition.stamp(IDENTITY);
            builder.set_producer(identity.producer_id, identity.epoch, sequence);
        }
        for _ in 0..records {
            builder.push(0, None, Some(b"v"), &[]).unwrap();
        }
        let id = self.next_request;
        self.partition.add(PendingBatch {
            terms: None,
            id,
            completion: Arc::default(),
            cost: 1,
            deadline: self.now + DELIVERY_TIMEOUT,
            record_count: records,
            batch: builder.build().unwrap(),
            sent: None,
            is_in_doubt: false,
            is_sequence_rejected: false,
            outcome: None,
            last_error: None,
        });
        self.send_unsent();
        id
    }

    /// Sends every unsent batch on stream 1. Returns the request id, epoch and sequence of each.
    fn send_unsent(&mut self) -> Vec<(u64, i16, i32)> {
        let mut sent = Vec::new();
        while let Some(pending) = self.partition.next_unsent() {
            let request_id = self.next_request;
            self.next_request += 1;
            pending.sent = Some(Attempt { stream: 1, request_id, at: self.now });
            let header = BatchHeader::read(&pending.batch).unwrap();
            sent.push((request_id, header.producer_epoch, header.base_sequence));
        }
        sent
    }

    fn ack(&mut self, request_id: u64) -> bool {
        let ack = BatchAck {
            partition: 0,
            base_offset: 0,
            epoch: 1,
            duplicate: false,
            reached: Acks::QuorumFsync,
            append_time_ms: 0,
        };
        self.partition.on_ack(request_id, ack)
    }

    fn fail(&mut self, request_id: u64, reason: &str) {
        let refusal = Refusal::local(reason, Code::Unavailable, reason);
        self.partition.on_failure(request_id, refusal);
    }

    fn fail_unknown(&mut self, request_id: u64) {
        self.partition.on_failure(request_id, Refusal::connection("unknown"));
    }

    /// Returns the batches resolved since the last call.
    fn resolved(&mut self) -> Vec<BatchResult> {
        let summarize = |outcome: Outcome| match outcome {
            Ok(_) => Ok(()),
            Err(error) => Err((error.reason().to_owned(), error.may_have_been_written())),
        };
        let resolved = self.partition.take_resolved().into_iter();
        resolved.map(|resolved| (resolved.id, summarize(resolved.outcome))).collect()
    }
}

fn failed(reason: &str, may_have_been_written: bool) -> Result<(), (String, bool)> {
    Err((reason.to_owned(), may_have_been_written))
}

#[test]
fn sequences_are_contiguous_and_at_most_five_batches_are_in_flight() {
    let mut fixture = Fixture::new(true);
    for records in [3, 1, 2, 1, 1] {
        assert!(fixture.partition.can_send_new_batch());
        fixture.send_new(records);
    }
    assert!(!fixture.partition.can_send_new_batch());
    assert_eq!(fixture.partition.next_sequence, 8);
    assert!(fixture.ack(0));
    assert!(fixture.partition.can_send_new_batch());
    assert!(!fixture.ack(0), "a repeated acknowledgement is ignored");
}

#[test]
fn batches_resolve_in_order_whatever_the_order_of_responses() {
    let mut fixture = Fixture::new(true);
    (0..3).for_each(|_| _ = fixture.send_new(1));
    fixture.ack(2);
    fixture.ack(1);
    assert_eq!(fixture.resolved(), []);
    fixture.ack(0);
    assert_eq!(fixture.resolved(), [(0, Ok(())), (1, Ok(())), (2, Ok(()))]);
}

#[test]
fn recovery_waits_for_all_responses_and_resends_in_order() {
    let mut fixture = Fixture::new(true);
    (0..3).for_each(|_| _ = fixture.send_new(2));
    fixture.fail(0, reason::OVERLOADED);
    assert!(fixture.partition.is_recovering() && fixture.partition.has_outstanding_responses());
    assert!(!fixture.partition.can_send_new_batch());
    fixture.fail(1, reason::OUT_OF_ORDER_SEQUENCE);
    fixture.fail(2, reason::OUT_OF_ORDER_SEQUENCE);
    assert!(!fixture.partition.has_outstanding_responses());
    fixture.partition.end_recovery().unwrap();
    assert_eq!(fixture.send_unsent(), [(3, 0, 0), (4, 0, 2), (5, 0, 4)], "the same sequences");
    assert_eq!(fixture.resolved(), []);
}

#[test]
fn batches_after_a_permanent_failure_move_to_the_next_epoch() {
    let mut fixture = Fixture::new(true);
    (0..3).for_each(|_| _ = fixture.send_new(2));
    fixture.fail(0, reason::INVALID_BATCH);
    fixture.fail(1, reason::OUT_OF_ORDER_SEQUENCE);
    fixture.fail(2, reason::OUT_OF_ORDER_SEQUENCE);
    assert_eq!(fixture.resolved(), [(0, failed(reason::INVALID_BATCH, false))]);
    fixture.partition.end_recovery().unwrap();
    assert_eq!(fixture.send_unsent(), [(3, 1, 0), (4, 1, 2)], "the next epoch, from zero");
    assert_eq!(fixture.partition.next_sequence, 4);
}

#[test]
fn batches_before_a_gap_retry_in_the_old_epoch_while_later_ones_wait() {
    let mut fixture = Fixture::new(true);
    (0..3).for_each(|_| _ = fixture.send_new(1));
    fixture.fail_unknown(0);
    fixture.fail(1, reason::INVALID_BATCH);
    fixture.fail(2, reason::OUT_OF_ORDER_SEQUENCE);
    fixture.partition.end_recovery().unwrap();
    assert_eq!(fixture.send_unsent(), [(3, 0, 0)], "only the batch before the gap");
    assert!(!fixture.partition.can_send_new_batch());
    fixture.ack(3);
    assert_eq!(fixture.resolved(), [(0, Ok(())), (1, failed(reason::INVALID_BATCH, false))]);
    assert!(fixture.partition.is_recovering());
    fixture.partition.end_recovery().unwrap();
    assert_eq!(fixture.send_unsent(), [(4, 1, 0)]);
}

#[test]
fn a_lost_stream_puts_only_its_own_batches_in_doubt() {
    let mut fixture = Fixture::new(true);
    (0..2).for_each(|_| _ = fixture.send_new(1));
    assert!(!fixture.partition.on_stream_lost(9, &Refusal::connection("another")));
    assert!(fixture.partition.on_stream_lost(1, &Refusal::connection("broken")));
    assert!(fixture.partition.pending.iter().all(|pending| pending.is_in_doubt));
    fixture.partition.end_recovery().unwrap();
    assert_eq!(fixture.send_unsent(), [(2, 0, 0), (3, 0, 1)]);
    fixture.ack(2);
    fixture.ack(3);
    assert_eq!(fixture.resolved(), [(0, Ok(())), (1, Ok(()))]);
}

#[test]
fn expiry_of_a_batch_also_fails_later_batches_that_may_have_been_written() {
    let mut fixture = Fixture::new(true);
    (0..2).for_each(|_| _ = fixture.send_new(1));
    fixture.partition.on_stream_lost(1, &Refusal::connection("broken"));
    fixture.partition.pending[1].deadline += DELIVERY_TIMEOUT;
    let late = fixture.now + DELIVERY_TIMEOUT;
    assert!(fixture.partition.expire(late, DELIVERY_TIMEOUT));
    assert_eq!(fixture.resolved(), [(0, failed(reason::OUTCOME_UNKNOWN, true))]);
    fixture.partition.end_recovery().unwrap();
    assert_eq!(fixture.resolved(), [(1, failed(reason::CONNECTION, true))]);
    assert_eq!(fixture.partition.stamp(IDENTITY).0.epoch, 1);
    assert_eq!(fixture.partition.stamp(IDENTITY).1, 0);
}

#[test]
fn broken_sequence_with_nothing_in_doubt_restarts_immediately() {
    let mut fixture = Fixture::new(true);
    fixture.send_new(4);
    fixture.ack(0);
    (0..2).for_each(|_| _ = fixture.send_new(1));
    fixture.fail(1, reason::UNKNOWN_PRODUCER);
    fixture.fail(2, reason::UNKNOWN_PRODUCER);
    fixture.partition.end_recovery().unwrap();
    assert_eq!(fixture.send_unsent(), [(3, 1, 0), (4, 1, 1)]);
}

#[test]
fn broken_sequence_in_doubt_is_retried_and_then_fails_without_duplicates() {
    let mut fixture = Fixture::new(true);
    fixture.send_new(1);
    fixture.ack(0);
    fixture.send_new(1);
    fixture.fail_unknown(1);
    let mut tries = 0;
    loop {
        fixture.partition.end_recovery().unwrap();
        let sent = fixture.send_unsent();
        let Some((request, epoch, sequence)) = sent.first().copied() else { break };
        assert_eq!((epoch, sequence), (0, 1), "the epoch and sequence never change");
        fixture.fail(request, reason::OUT_OF_ORDER_SEQUENCE);
        tries += 1;
    }
    assert_eq!(tries, SEQUENCE_TRIES_MAX + 1);
    let expected = [(0, Ok(())), (1, failed(reason::OUT_OF_ORDER_SEQUENCE, true))];
    assert_eq!(fixture.resolved(), expected);
}

#[test]
fn batch_before_an_acknowledged_one_is_not_resent_after_it() {
    let mut fixture = Fixture::new(true);
    (0..3).for_each(|_| _ = fixture.send_new(1));
    fixture.fail(0, reason::OUT_OF_ORDER_SEQUENCE);
    fixture.ack(1);
    fixture.fail(2, reason::OUT_OF_ORDER_SEQUENCE);
    fixture.partition.end_recovery().unwrap();
    let resolved = fixture.resolved();
    assert_eq!(resolved[0], (0, failed(reason::OUT_OF_ORDER_SEQUENCE, true)));
    assert_eq!(resolved[1], (1, Ok(())));
    assert_eq!(fixture.send_unsent(), [(3, 1, 0)]);
}

#[test]
fn a_fenced_producer_stays_fenced() {
    let mut fixture = Fixture::new(true);
    fixture.send_new(1);
    fixture.fail(0, reason::PRODUCER_FENCED);
    assert_eq!(fixture.resolved(), [(0, failed(reason::PRODUCER_FENCED, false))]);
    fixture.partition.end_recovery().unwrap();
    assert!(!fixture.partition.can_send_new_batch());
}

#[test]
fn without_idempotence_one_batch_is_in_flight_and_unknown_outcomes_fail() {
    let mut fixture = Fixture::new(false);
    fixture.send_new(1);
    assert!(!fixture.partition.can_send_new_batch());
    fixture.fail(0, reason::OVERLOADED);
    fixture.partition.end_recovery().unwrap();
    assert_eq!(fixture.send_unsent(), [(1, -1, -1)], "retried, since it was not written");
    fixture.partition.on_stream_lost(1, &Refusal::connection("broken"));
    assert_eq!(fixture.resolved(), [(0, failed(reason::CONNECTION, true))]);
    fixture.partition.end_recovery().unwrap();
    assert!(fixture.partition.can_send_new_batch());
}

#[test]
fn deadline_is_the_earlier_of_the_delivery_and_attempt_timeouts() {
    let mut fixture = Fixture::new(true);
    fixture.send_new(1);
    let attempt_timeout = Duration::from_secs(10);
    assert_eq!(
        fixture.partition.next_deadline(attempt_timeout),
        Some(fixture.now + attempt_timeout)
    );
    assert_eq!(fixture.partition.stalled_stream(fixture.now, attempt_timeout), None);
    assert_eq!(
        fixture.partition.stalled_stream(fixture.now + attempt_timeout, attempt_timeout),
        Some(1)
    );
    fixture.partition.on_stream_lost(1, &Refusal::connection("broken"));
    assert_eq!(
        fixture.partition.next_deadline(attempt_timeout),
        Some(fixture.now + DELIVERY_TIMEOUT)
    );
}

#[test]
fn exhausted_epochs_fail_instead_of_wrapping() {
    let mut fixture = Fixture::new(true);
    fixture.send_new(1);
    fixture.partition.identity = Some(ProducerIdentity { producer_id: 7, epoch: i16::MAX });
    fixture.fail(0, reason::INVALID_BATCH);
    assert!(fixture.partition.end_recovery().is_err());
}

#[test]
fn transaction_restarts_the_sequence_but_never_bumps_the_epoch() {
    let mut fixture = Fixture::new(true);
    let next = ProducerIdentity { epoch: 1, ..IDENTITY };
    fixture.partition.join_transaction(IDENTITY);
    fixture.send_new(4);
    fixture.ack(0);
    fixture.partition.join_transaction(IDENTITY);
    assert_eq!(fixture.partition.stamp(IDENTITY), (IDENTITY, 4));
    fixture.partition.join_transaction(next);
    assert_eq!(fixture.partition.stamp(IDENTITY), (next, 0));
    let id = fixture.send_new(1);
    fixture.fail(id, reason::OUT_OF_ORDER_SEQUENCE);
    let refusal = fixture.partition.end_recovery().unwrap_err();
    assert_eq!(refusal.reason(), reason::OUT_OF_ORDER_SEQUENCE);
    assert!(!fixture.partition.can_send_new_batch());
}
