//! Reads a partition of a dead-letter topic, on this node or another.

use std::ops::Range;

use highwater_wire::batch::RecordView;
use highwater_wire::v1::{self, position::At};

use super::Dependencies;
use super::reader::Reader;
use crate::cluster::GroupId;
use crate::error::BrokerError;

/// The partition that holds a queue's dead letters.
pub(super) struct LetterLog<'a> {
    deps: &'a Dependencies,
    pub(super) topic_id: String,
    pub(super) partition: u32,
    /// The offsets that it had when it was opened.
    pub(super) offsets: Range<u64>,
    source: Source,
}

enum Source {
    Local(Box<Reader>),
    Remote { address: String, request: v1::FetchRequest },
}

impl<'a> LetterLog<'a> {
    /// Opens the partition of a Raft group. Returns `None` if its topic was deleted.
    pub(super) async fn open(
        deps: &'a Dependencies,
        group: GroupId,
    ) -> Result<Option<Self>, BrokerError> {
        if deps.node.shared_view().topics.locate(group).is_none() {
            deps.node.confirm_metadata().await?;
        }
        let view = deps.node.shared_member_view()?;
        let Some((topic, partition, _)) = view.topics.locate(group) else { return Ok(None) };
        let (offsets, source) = match deps.node.route(&topic.name, &topic.id, partition) {
            Ok((_, handle)) => {
                let offsets =
                    handle.log_start_offset()..handle.end_offset().await.map_err(unreadable)?;
                let reader = Reader::new(handle, topic.name.clone(), deps.tasks.clone());
                (offsets, Source::Local(Box::new(reader)))
            }
            Err(error) => {
                let address = deps.node.forwarding_address(error).map_err(unreadable)?;
                let request = v1::FetchRequest {
                    topic: topic.name.clone(),
                    topic_id: topic.id.clone(),
                    partition,
                    position: Some(v1::Position { at: Some(At::End(Default::default())) }),
                    format: v1::FetchFormat::Records.into(),
                    ..v1::FetchRequest::default()
                };
                let end = deps
                    .calls
                    .forward_fetch(&address, request.clone())
                    .await
                    .map_err(unreadable)?;
                let offsets = end.log_start_offset.cast_unsigned()..end.next_offset.cast_unsigned();
                (offsets, Source::Remote { address, request })
            }
        };
        Ok(Some(Self { deps, topic_id: topic.id.clone(), partition, offsets, source }))
    }

    /// Returns some records from `from` on, and the offset after them, which is above `from`.
    pub(super) async fn read(&mut self, from: u64) -> Result<(Vec<RecordView>, u64), BrokerError> {
        tokio::task::yield_now().await;
        let page = match &mut self.source {
            Source::Local(reader) => {
                let found = reader.downloaded_records(from).await.map_err(unreadable)?;
                found.map(|it| (it.records.to_vec(), it.end))
            }
            Source::Remote { address, request } => {
                request.position = Some(v1::Position { at: Some(At::Offset(from.cast_signed())) });
                let page = self.deps.calls.forward_fetch(address, request.clone()).await;
                let page = page.map_err(unreadable)?;
                let records = page.records.into_iter().map(record_view).collect();
                Some((records, page.next_offset.cast_unsigned()))
            }
        };
        page.filter(|(_, next)| *next > from).ok_or_else(|| unreadable("its leader is behind"))
    }
}

pub fn record_view(record: v1::FetchedRecord) -> RecordView {
    let v1::FetchedRecord { offset, timestamp_ms, key, value, headers } = record;
    let headers = headers.into_iter().map(|it| (it.key.into(), it.value)).collect();
    RecordView { offset, timestamp_ms, key, value, headers }
}

/// The caller would take `NotLeader` to refer to the queue's partition.
fn unreadable(cause: impl std::fmt::Display) -> BrokerError {
    BrokerError::NotReady { why: format!("cannot read the dead-letter topic: {cause}") }
}
