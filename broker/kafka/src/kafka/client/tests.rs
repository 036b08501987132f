//! Fetch sessions, and the decoding of valid and mutated responses from an independent codec.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, FetchableTopicResponse, PartitionData,
};
use kafka_protocol::messages::{FetchResponse, ProducerId};
use kafka_protocol::protocol::Encodable;
use proptest::collection::vec;
use proptest::prelude::*;

use super::connection::reader;
use super::requests::FETCH;
use super::responses;
use super::session::Session;
use crate::kafka::wire::Writer;
use crate::mirrors::source::{FetchPosition, Fetched, SourceResult};

fn positions(offsets: &[u64]) -> Vec<FetchPosition> {
    let position = |(partition, offset)| FetchPosition {
        topic: [0; 16],
        partition,
        current_leader_epoch: 0,
        offset,
    };
    (0..).zip(offsets.iter().copied()).map(position).collect()
}

/// Encodes a response without its throttle time.
fn response(session_id: i32, partitions: &[(i32, &'static str)]) -> Bytes {
    let aborted =
        AbortedTransaction::default().with_producer_id(ProducerId(5)).with_first_offset(2);
    let partitions = partitions.iter().map(|(index, records)| {
        PartitionData::default()
            .with_partition_index(*index)
            .with_log_start_offset(1)
            .with_last_stable_offset(8)
            .with_high_watermark(9)
            .with_aborted_transactions(Some(vec![aborted.clone()]))
            .with_records(Some(Bytes::from(*records)))
    });
    let topic = FetchableTopicResponse::default().with_partitions(partitions.collect());
    let response = FetchResponse::default().with_session_id(session_id).with_responses(vec![topic]);
    let mut bytes = BytesMut::new();
    response.encode(&mut bytes, FETCH.version).unwrap();
    bytes.freeze().slice(4..)
}

/// Returns the partitions that the request lists, and the results of `body`.
fn exchange(
    session: &mut Session,
    offsets: &[u64],
    body: Bytes,
) -> (Vec<u32>, Vec<SourceResult<Fetched>>) {
    let positions = positions(offsets);
    let listed = session.change_to(&positions).changed.iter().map(|it| it.partition).collect();
    let decoded = responses::fetch(&mut reader(FETCH, body.clone()), |_, _| {});
    let Ok(Ok(decoded)) = decoded else { return (listed, Vec::new()) };
    session.advance(decoded.session_id);
    (listed, session.results(&positions, decoded, body.into()))
}

#[test]
fn session_sends_only_changes_and_remembers_omitted_offsets() {
    let mut session = Session::default();
    let first = response(7, &[(1, "one"), (9, "not requested"), (0, "zero")]);
    let (listed, results) = exchange(&mut session, &[0, 0, 0], first);
    assert_eq!(listed, [0, 1, 2]);
    let [Ok(zero), Ok(one), Err(_)] = &results[..] else { panic!("{results:?}") };
    assert!(zero.records == "zero" && one.records == "one" && one.aborted == [(2, 5)]);

    let (listed, results) = exchange(&mut session, &[0, 4, 0], response(7, &[]));
    assert_eq!(listed, [1]);
    let idle = results[0].as_ref().unwrap();
    assert_eq!((idle.log_start_offset, idle.stable_offset, idle.high_watermark), (1, 8, 9));
    assert!(idle.records.is_empty());

    let change = session.change_to(&positions(&[0, 4]));
    assert_eq!((change.id, change.epoch, change.forgotten), (7, 2, vec![([0; 16], 2)]));
    session.advance(0);
    let change = session.change_to(&positions(&[0, 4]));
    assert_eq!((change.id, change.epoch, change.changed.len()), (0, 0, 2));
}

#[test]
fn without_a_session_the_partition_that_has_waited_longest_comes_first() {
    let mut session = Session::default();
    exchange(&mut session, &[0, 0, 0], response(0, &[(0, "a"), (1, ""), (2, "c")]));
    assert_eq!(exchange(&mut session, &[1, 0, 1], response(0, &[])).0, [1, 0, 2]);
}

#[test]
fn small_items_cannot_multiply_a_responses_memory() {
    let mut out = Writer::new(true);
    // This reads as a list that declares a million items, followed by as many bytes.
    out.bytes(&vec![0; 1_000_000]);
    let error = responses::list_offsets(&mut reader(FETCH, out.into_fields())).unwrap_err();
    assert!(error.to_string().contains("too many items"), "{error}");
}

proptest! {
    #[test]
    fn mutated_fetch_gives_no_more_records_than_it_has_bytes(
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut bytes = response(7, &[(0, "zero"), (1, "one"), (0, "again")]).to_vec();
        for (index, byte) in changes {
            *index.get_mut(&mut bytes) = byte;
        }
        let size = bytes.len();
        let (_, results) = exchange(&mut Session::default(), &[0, 0], bytes.into());
        prop_assert!(results.iter().flatten().map(|it| it.records.len()).sum::<usize>() < size);
    }

    /// Mostly small bytes, so that lengths are plausible and decoding gets far.
    #[test]
    fn arbitrary_bytes_never_panic(bytes in vec(prop_oneof![9 => 0..3_u8, 1 => any::<u8>()], 0..300)) {
        let body = || reader(FETCH, bytes.clone().into());
        _ = responses::metadata(&mut body());
        _ = responses::describe_configs(&mut body());
        _ = responses::list_offsets(&mut body());
        _ = responses::epoch_ends(&mut body());
        _ = responses::list_groups(&mut body());
        _ = responses::coordinators(&mut body());
        _ = responses::offset_fetch(&mut body());
        _ = responses::share_offsets(&mut body());
    }
}
