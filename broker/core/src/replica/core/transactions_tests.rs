//! Tests of the rules for transactional batches and markers that the model test does not reach:
//! fencing, limits, eviction, retention and the index of aborted transactions.

use std::time::Duration;

use highwater_storage::EntryMeta;
use highwater_wire::batch::{BatchBuilder, BatchHeader, Compression};
use highwater_wire::v1::Acks;
use prost::Message as _;

use super::state::PartitionState;
use super::test_group::Group;
use super::transaction_model::{Write, marker_proposal};
use super::{Conditions, Core, CoreResponse, FirstSequence, Proposal, ProposalBody};
use crate::error::TransactionErrorKind;
use crate::replica::cleanup::retention::{self, CheckTime, FutureSegments};
use crate::replica::envelope::EntryKind;
use crate::replica::options::PartitionSettings;
use crate::replica::state::marker::{Marker, Outcome, ProducerEpoch, Verification};
use crate::replica::state::marker_entry::MarkerEntry;
use crate::replica::state::producers::PRODUCERS_MAX;
use crate::replica::state::transactions::{MARKERS_MAX, OPEN_TRANSACTIONS_MAX};
use crate::replica::state::visibility::Visibility;

fn group(replicas: u64) -> Group {
    Group::with_size(replicas, 0)
}

/// Returns a batch of one record for transaction `number`.
pub(super) fn batch(id: i64, epoch: i16, sequence: i32, number: u64) -> ProposalBody {
    let producer = Some(ProducerEpoch { id, epoch });
    Write { producer, sequence, keys: vec![1], verified: Some(number) }.proposal(1)
}

pub(super) fn abort(id: i64, epoch: i16, transaction_number: u64) -> Marker {
    let producer = ProducerEpoch { id, epoch };
    Marker { producer, outcome: Outcome::Abort, coordinator_epoch: 5, transaction_number }
}

fn idempotent(id: i64, epoch: i16, sequence: i32) -> ProposalBody {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(id, epoch, sequence);
    builder.push(1, None, Some(b"v"), &[]).unwrap();
    let batch = builder.build().unwrap();
    let header = BatchHeader::read(&batch).unwrap();
    ProposalBody::Batch {
        batch,
        header,
        acks: Acks::QuorumFsync,
        conditions: Conditions::default(),
    }
}

/// Proposes to replica 1, and summarizes the response.
fn outcome(group: &mut Group, body: ProposalBody) -> &'static str {
    let token = group.propose(1, body);
    match group.responses.get(&token) {
        None => "waiting",
        Some(Ok(CoreResponse::Appended(appended))) if appended.duplicate => "duplicate",
        Some(Ok(_)) => "ok",
        Some(Err(error)) => error.reason().as_str(),
    }
}

fn end(group: &mut Group, marker: Marker) -> &'static str {
    outcome(group, marker_proposal(marker, None))
}

#[test]
fn markers_of_a_replaced_coordinator_or_an_older_epoch_end_nothing() {
    let mut group = group(1);
    assert_eq!(end(&mut group, abort(7, 1, 1)), "ok");
    assert_eq!(outcome(&mut group, batch(7, 1, 0, 2)), "ok");
    let stale = Marker { coordinator_epoch: 4, ..abort(7, 1, 2) };
    assert_eq!(end(&mut group, stale), "NOT_COORDINATOR");
    assert_eq!(end(&mut group, abort(7, 0, 2)), "PRODUCER_FENCED");
    assert_eq!(end(&mut group, abort(-1, 0, 2)), "INVALID_ARGUMENT");
    assert_eq!(group.core(1).view().stable_offset, 1);
}

#[test]
fn orphan_is_aborted_only_at_its_first_offset() {
    let mut group = group(1);
    let orphan_at = |offset| marker_proposal(abort(7, 0, 0), Some(offset));
    assert_eq!(outcome(&mut group, orphan_at(0)), "INVALID_TRANSACTION_STATE");
    assert_eq!(outcome(&mut group, batch(7, 0, 0, 1)), "ok");
    assert_eq!(outcome(&mut group, orphan_at(0)), "ok");
    assert_eq!(outcome(&mut group, batch(7, 0, 1, 1)), "ok");
    assert_eq!(outcome(&mut group, orphan_at(0)), "duplicate");
    assert_eq!(group.core(1).view().stable_offset, 2);
}

#[test]
fn open_transaction_admits_no_other_batches_of_its_producer() {
    let mut group = group(1);
    assert_eq!(outcome(&mut group, batch(7, 1, 0, 1)), "ok");
    assert_eq!(outcome(&mut group, idempotent(7, 1, 1)), "INVALID_TRANSACTION_STATE");
    assert_eq!(outcome(&mut group, batch(7, 2, 0, 2)), "INVALID_TRANSACTION_STATE");
    assert_eq!(outcome(&mut group, batch(7, 0, -1, 1)), "PRODUCER_FENCED");
    assert_eq!(end(&mut group, abort(7, 2, 1)), "ok");
    assert_eq!(outcome(&mut group, idempotent(7, 1, 1)), "PRODUCER_FENCED");
}

#[test]
fn sequence_continues_across_a_marker_unless_that_raises_the_epoch() {
    let mut group = group(1);
    assert_eq!(outcome(&mut group, batch(7, 0, 0, 1)), "ok");
    assert_eq!(end(&mut group, abort(7, 0, 1)), "ok");
    assert_eq!(outcome(&mut group, batch(7, 0, 2, 2)), "OUT_OF_ORDER_SEQUENCE");
    assert_eq!(outcome(&mut group, batch(7, 0, 1, 2)), "ok");
    let described = group.core(1).describe_producers()[0];
    assert_eq!((described.last_sequence, described.open_first_offset), (1, Some(2)));
    assert_eq!(end(&mut group, abort(7, 1, 2)), "ok");
    let described = group.core(1).describe_producers()[0];
    assert_eq!((described.producer.epoch, described.last_sequence), (1, -1));
    assert_eq!(outcome(&mut group, batch(7, 1, 2, 3)), "OUT_OF_ORDER_SEQUENCE");
    assert_eq!(outcome(&mut group, batch(7, 1, 0, 3)), "ok");

    // The partition has no batch of this producer, but knows that its epoch is new.
    assert_eq!(end(&mut group, abort(8, 0, 1)), "ok");
    let mut resuming = batch(8, 1, 3, 2);
    if let ProposalBody::Batch { conditions, .. } = &mut resuming {
        conditions.first_sequence = FirstSequence::Any;
    }
    assert_eq!(outcome(&mut group, resuming), "OUT_OF_ORDER_SEQUENCE");
}

#[test]
fn batch_of_the_next_transaction_is_never_a_duplicate_of_an_aborted_one() {
    let mut group = group(1);
    let producer = Some(ProducerEpoch { id: 7, epoch: 0 });
    let pair = |number| Write { producer, sequence: 0, keys: vec![1, 2], verified: Some(number) };
    assert_eq!(outcome(&mut group, pair(1).proposal(1)), "ok");
    assert_eq!(outcome(&mut group, pair(1).proposal(1)), "duplicate");
    assert_eq!(end(&mut group, abort(7, 0, 1)), "ok");
    assert_eq!(outcome(&mut group, pair(1).proposal(1)), "INVALID_TRANSACTION_STATE");
    for reusing in [pair(2).proposal(1), batch(7, 0, 0, 2), batch(7, 0, 1, 2)] {
        let token = group.propose(1, reusing);
        let Err(error) = &group.responses[&token] else { panic!("the batch was accepted") };
        let kind = TransactionErrorKind::from_error(error);
        assert_eq!(kind, Some(TransactionErrorKind::SequenceReused));
    }
    assert_eq!(outcome(&mut group, batch(7, 0, 2, 2)), "ok");
    assert_eq!(outcome(&mut group, batch(7, 0, 2, 2)), "duplicate");
}

#[test]
fn transactional_entries_and_their_duplicates_are_acknowledged_only_once_committed() {
    let mut group = group(3);
    group.cut.insert(1);
    for _ in 0..2 {
        let mut early = batch(7, 0, 0, 1);
        if let ProposalBody::Batch { acks, .. } = &mut early {
            *acks = Acks::Leader;
        }
        assert_eq!(outcome(&mut group, early), "waiting");
    }
    for _ in 0..2 {
        assert_eq!(end(&mut group, abort(7, 0, 1)), "waiting");
    }
    group.cut.clear();
    group.run(|group| group.responses.values().filter(|it| it.is_ok()).count() == 4);
    assert_eq!(group.core(1).view().stable_offset, 2);
}

#[test]
fn open_transactions_are_limited_even_within_one_call() {
    let mut group = group(1);
    let limit = OPEN_TRANSACTIONS_MAX as u64;
    let opening = |token: u64| Proposal { token, body: batch(token.cast_signed(), 0, 0, 1) };
    group.call(1, |core, effects| core.propose((0..=limit).map(opening), 1, effects));
    let error = group.responses[&limit].as_ref().unwrap_err();
    assert_eq!(TransactionErrorKind::from_error(error), Some(TransactionErrorKind::TooManyOpen));
    assert_eq!(group.core(1).unstable_transactions().len(), OPEN_TRANSACTIONS_MAX);
    assert_eq!(outcome(&mut group, batch(0, 0, 1, 1)), "ok");
    assert_eq!(end(&mut group, abort(0, 0, 1)), "ok");
    assert_eq!(outcome(&mut group, batch(limit.cast_signed(), 0, 0, 1)), "ok");
}

fn apply(state: &mut PartitionState, offset: u64, kind: EntryKind, payload: &[u8]) -> bool {
    let meta = EntryMeta {
        index: offset + 1,
        term: 1,
        kind: kind as u8,
        offset_span: 1,
        append_time_ms: 1,
        max_timestamp_ms: 1,
    };
    state.apply(&meta, offset, payload).is_ok()
}

fn apply_batch(state: &mut PartitionState, offset: u64, body: ProposalBody) -> BatchHeader {
    let ProposalBody::Batch { batch, header, .. } = body else { panic!("not a batch") };
    assert!(apply(state, offset, EntryKind::Batch, &batch));
    header
}

fn marker_payload(marker: Marker, first_offset: Option<u64>) -> bytes::Bytes {
    MarkerEntry { marker, first_offset, stable_offset: 0, delete_horizon_ms: None }.encode(1)
}

#[test]
fn full_tables_keep_open_transactions_and_void_old_verifications() {
    let mut state = PartitionState::default();
    assert!(apply(&mut state, 0, EntryKind::Marker, &marker_payload(abort(0, 0, 1), None)));
    let pinned = apply_batch(&mut state, 1, batch(0, 0, 0, 2));
    let mut late = None;
    for id in 1..=MARKERS_MAX.max(PRODUCERS_MAX) as u64 {
        let (offset, id) = (2 * id, id.cast_signed());
        late = late.or(Some(apply_batch(&mut state, offset, batch(id, 0, 0, 1))));
        let payload = marker_payload(abort(id, 0, 1), Some(offset));
        assert!(apply(&mut state, offset + 1, EntryKind::Marker, &payload));
    }
    assert!(state.producers.check(&pinned).unwrap().is_some());
    assert!(state.transactions.get(0).last_marker.is_some());
    assert_eq!(state.transactions.producer_ids().count(), MARKERS_MAX);

    // The marker of producer 1, at offset 3, has been evicted.
    let check = |requested_at_offset| {
        let verification = Verification { transaction_number: 1, requested_at_offset };
        let checked = state.transactions.check_batch(&late.unwrap(), Some(verification));
        checked.err().as_ref().and_then(TransactionErrorKind::from_error)
    };
    assert_eq!((check(3), check(4)), (Some(TransactionErrorKind::CoordinatorUnavailable), None));

    let checkpoint = state.to_partial_checkpoint();
    assert!(checkpoint.encoded_len() < super::STATE_BYTES_MAX);
    assert!(PartitionState::restore(&checkpoint) == state);
}

#[test]
fn malformed_entries_are_reported() {
    let mut state = PartitionState::default();
    let payload = marker_payload(abort(7, 0, 1), None);
    assert!(!apply(&mut state, 0, EntryKind::Batch, b"short"));
    assert!(!apply(&mut state, 0, EntryKind::Marker, &payload[..70]));
    assert!(!apply(&mut state, 0, EntryKind::Marker, &payload[..payload.len() - 1]));
    apply_batch(&mut state, 0, batch(7, 0, 0, 1));
    assert!(!apply(&mut state, 1, EntryKind::Marker, &payload), "it must name offset 0");
}

#[test]
fn retention_waits_for_a_transaction_at_most_for_the_longest_timeout() {
    let by_age = PartitionSettings { retention_ms: Some(0), ..PartitionSettings::default() };
    let by_size = PartitionSettings { retention_ms: None, retention_bytes: Some(0), ..by_age };
    for settings in [by_age, by_size] {
        let mut group = group(1);
        for body in [idempotent(1, 0, 0), batch(7, 0, 0, 1), idempotent(1, 0, 1)] {
            assert_eq!(outcome(&mut group, body), "ok");
            group.call(1, |core, effects| core.roll(effects).unwrap());
        }
        let mut start_at = |wall_ms| {
            let now = CheckTime { wall_ms: Some(wall_ms), monotonic: Duration::ZERO };
            let (mut start, mut future) = (None, FutureSegments::default());
            group.call(1, |core, effects| {
                start = retention::check(core, &settings, 1_000, now, &mut future, effects);
            });
            start
        };
        assert_eq!((start_at(1_001), start_at(1_002)), (Some(1), Some(3)));
    }
}

/// Returns the offsets of the batches that a committed reader gets.
fn committed_offsets(core: &Core) -> Vec<u64> {
    let (reader, view) = (core.partition_reader(), core.view());
    let (mut offsets, mut from) = (Vec::new(), view.log_start_offset);
    while from < view.stable_offset {
        let read = reader.read_offsets(from, 200, Visibility::Committed, &view).unwrap();
        offsets.extend(read.entries.iter().map(|entry| entry.base_offset));
        from = read.next_offset;
    }
    offsets
}

#[test]
fn index_files_are_saved_rebuilt_and_removed() {
    let mut group = group(1);
    // One long transaction spans more segments than stay loaded, each with a short one.
    let mut expected = Vec::new();
    for round in 0..20_u8 {
        let (sequence, number) = (round.into(), u64::from(round) + 1);
        assert_eq!(outcome(&mut group, batch(7, 0, sequence, 1)), "ok");
        assert_eq!(outcome(&mut group, batch(8, 0, sequence, number)), "ok");
        assert_eq!(outcome(&mut group, idempotent(1, 0, sequence)), "ok");
        expected.push(group.core(1).view().high_watermark - 1);
        assert_eq!(end(&mut group, abort(8, 0, number)), "ok");
        group.call(1, |core, effects| core.roll(effects).unwrap());
    }
    assert_eq!(end(&mut group, abort(7, 0, 1)), "ok");
    let save = |core: &Core| {
        while core.aborted.save_next(core.view().aborted, core.committed()).unwrap() {}
        let mut names = core.files.disk().list(core.files.dir()).unwrap();
        names.retain(|name| name.starts_with("aborted-"));
        names.sort();
        names
    };
    let names = save(group.core(1));
    assert_eq!(names.len(), 20);
    assert_eq!(committed_offsets(group.core(1)), expected);

    let files = group.core(1).files.clone();
    let path = |at: usize| files.dir().join(&names[at]);
    files.disk().remove_file(&path(0)).unwrap();
    files.disk().open(&path(1), 0).unwrap().write_at(24, &[&[0xff; 4]]).unwrap();
    files.disk().rename(&path(3), &path(2)).unwrap();
    files.disk().sync_tree(files.dir()).unwrap();
    group.crash(1);
    group.run(|group| group.leader().is_some());
    assert_eq!(committed_offsets(group.core(1)), expected);
    assert_eq!(save(group.core(1))[..20], names);

    assert_eq!(outcome(&mut group, ProposalBody::AdvanceLogStart(41)), "ok");
    assert_eq!(save(group.core(1))[..10], names[10..]);
    assert_eq!(committed_offsets(group.core(1)), expected[10..]);
}
