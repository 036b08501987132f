//! Checks gRPC reads, the Rust consumer and lag.

use futures::StreamExt;
use highwater_client::{FetchOptions, GroupHold, GroupOffset, Isolation, Start};
use highwater_proto::batch::BatchView;
use highwater_proto::v1::backlog_service_client::BacklogServiceClient;
use highwater_proto::v1::position::At;
use highwater_proto::{isolation, v1};
use tonic::Request;

use super::fixture::{Fixture, LEVELS, OPEN, TOPIC, timestamp_at, value_at};
use crate::harness::*;

fn request<T>(message: T, isolation: Isolation) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(isolation::HEADER, isolation.header_value().parse().unwrap());
    request
}

/// Fetches until a response is empty, and returns the records' offsets with that response.
async fn fetch_all(
    clients: &Clients,
    mut fetch: v1::FetchRequest,
    mut from: i64,
    isolation: Isolation,
) -> (Vec<i64>, v1::FetchResponse) {
    let mut offsets = Vec::new();
    loop {
        fetch.position = position(At::Offset(from));
        let fetched = clients.consumer().fetch(request(fetch.clone(), isolation)).await;
        let fetched = fetched.unwrap().into_inner();
        if fetched.records.is_empty() && fetched.batches.is_empty() {
            return (offsets, fetched);
        }
        offsets.extend(fetched.records.iter().map(|record| record.offset));
        for batch in fetched.batches {
            let records = BatchView::parse(batch).unwrap().records().unwrap();
            offsets.extend(records.map(|record| record.unwrap().offset).filter(|it| *it >= from));
        }
        from = fetched.next_offset;
    }
}

pub(super) async fn check_fetches(fixture: &Fixture, clients: &Clients, from_replica: bool) {
    let fetch = v1::FetchRequest { topic: TOPIC.into(), from_replica, ..Default::default() };
    until("the node to catch up", async || {
        let fetched =
            clients.consumer().fetch(request(fetch.clone(), Isolation::Uncommitted)).await;
        fetched.is_ok_and(|it| it.get_ref().high_watermark == fixture.high_watermark())
    })
    .await;
    for isolation in LEVELS {
        for (format, bytes_max) in [(v1::FetchFormat::Records, 0), (v1::FetchFormat::Batches, 1)] {
            let fetch = v1::FetchRequest { format: format.into(), bytes_max, ..fetch.clone() };
            for from in fixture.starts().step_by(3) {
                let (offsets, last) = fetch_all(clients, fetch.clone(), from, isolation).await;
                let case = format!("{isolation:?} {format:?} from {from}");
                assert_eq!(offsets, fixture.visible(from, isolation), "{case}");
                let end = fixture.end_offset(isolation);
                assert_eq!((last.high_watermark, last.next_offset), (end, end.max(from)), "{case}");
            }
        }
        // Released versions of `broker-cli consume` wait for the record before this offset.
        let at_end = position(At::End(v1::position::End {}));
        let at_end = request(v1::FetchRequest { position: at_end, ..fetch.clone() }, isolation);
        let at_end = clients.consumer().fetch(at_end).await.unwrap().into_inner();
        assert_eq!(at_end.next_offset, fixture.visible(0, isolation).last().unwrap() + 1);
    }
    let mut misspelled = Request::new(fetch);
    misspelled.metadata_mut().insert(isolation::HEADER, "dirty".parse().unwrap());
    assert_eq!(
        reason(&clients.consumer().fetch(misspelled).await.unwrap_err()),
        "INVALID_ARGUMENT"
    );
}

pub(super) async fn check_consumers(fixture: &Fixture) {
    for isolation in LEVELS {
        let consumer = fixture.client.consumer(TOPIC).isolation(isolation);
        let mut events = consumer.clone().subscribe().await.unwrap();
        for offset in fixture.visible(0, isolation) {
            let event = soon("an event", events.next()).await.unwrap().unwrap();
            assert_eq!((event.offset, event.value_str()), (offset, Some(&*value_at(offset))));
        }
        let end = fixture.end_offset(isolation);
        let reach_end = std::future::poll_fn(|context| {
            assert!(events.poll_next_unpin(context).is_pending(), "an extra event");
            match events.position(0) == Some(end) {
                true => std::task::Poll::Ready(()),
                false => std::task::Poll::Pending,
            }
        });
        soon("the position to pass the markers", reach_end).await;
        let latest = consumer.start(Start::Latest).subscribe().await.unwrap();
        assert_eq!(latest.position(0), Some(end));
        for from in [0, 6, 30] {
            let options =
                FetchOptions { start: Start::Timestamp(timestamp_at(from)), ..Default::default() };
            let admin = fixture.client.admin();
            let fetched = admin.fetch_with_isolation(TOPIC, 0, options, isolation).await.unwrap();
            let offsets: Vec<i64> = fetched.events.iter().map(|event| event.offset).collect();
            assert_eq!(offsets, fixture.visible(from, isolation));
        }
    }
}

/// Leaves the group "done" after the last record that it can read, and "behind" at the start.
pub(super) async fn check_lag(fixture: &Fixture) {
    let admin = fixture.client.admin();
    let visible = fixture.visible(0, Isolation::Committed);
    let after_last = visible.last().unwrap() + 1;
    for (group, offset, lag) in [("behind", 0, visible.len()), ("done", after_last, 0)] {
        let committed = GroupOffset { topic: TOPIC.into(), partition: 0, offset };
        admin.commit_group_offsets(group, &[committed]).await.unwrap();
        let (group, blocking) = admin.describe_group_with_transactions(group).await.unwrap();
        assert_eq!(group.total_lag(), i64::try_from(lag).ok());
        let name = blocking.into_values().next().and_then(|hold| match hold {
            GroupHold::Records(blocking) => blocking.name,
            GroupHold::Offsets(pending) => panic!("{pending:?}"),
        });
        assert_eq!(name.as_deref(), fixture.is_held_back().then_some(OPEN));
    }
    let reset = admin.reset_group_offsets("behind", TOPIC, &[], Start::Latest, true).await.unwrap();
    assert_eq!(reset[0].offset, fixture.end_offset(Isolation::Committed));
}

pub(super) async fn check_backlog(fixture: &Fixture, clients: &Clients) {
    let ranges = fixture.starts().flat_map(|start| {
        let ends = fixture.starts().filter(move |end| *end >= start).step_by(5);
        ends.map(move |end| v1::PartitionRange { partition: 0, start, end })
    });
    let ranges: Vec<v1::PartitionRange> = ranges.collect();
    for isolation in LEVELS {
        // One range at a time, because a leader stops counting when a request takes too long.
        for range in &ranges {
            let message = v1::BacklogServiceMeasureRequest {
                topic: TOPIC.into(),
                ranges: vec![*range],
                wants_names: false,
            };
            let backlog = soon("the leader's response", async {
                loop {
                    let mut service = BacklogServiceClient::new(clients.channel());
                    let measured = service.measure(request(message.clone(), isolation)).await;
                    let backlog = measured.unwrap().into_inner().backlogs.remove(0);
                    if backlog.is_known {
                        return backlog;
                    }
                }
            })
            .await;
            let mut visible = fixture.visible(range.start, isolation);
            visible.retain(|offset| *offset < range.end);
            let end_offset = visible.last().map_or(range.start, |last| last + 1);
            assert_eq!((backlog.records, backlog.end_offset), (visible.len() as u64, end_offset));
            let stable_offset = backlog.held_by.map(|blocking| blocking.stable_offset);
            assert_eq!(stable_offset, Some(fixture.end_offset(Isolation::Committed)));
        }
    }
}
