//! The client's side of a fetch session (KIP-227), in which idle partitions cost no traffic.

use std::collections::HashMap;

use bytes::{Buf, BytesMut};

use super::failures;
use super::requests::SessionChange;
use super::responses::{Coded, Fetch, LogOffsets};
use super::topics::item;
use crate::mirrors::source::{FetchPosition, Fetched, SourceResult, SourceTopicId};

pub(super) const FETCH_RECORDS: &str = "fetch records";

#[derive(Debug, Default)]
pub(super) struct Session {
    /// 0 without a session. Requests then list every partition, and ask for a session again.
    id: i32,
    epoch: i32,
    /// The number of the latest request.
    request: u64,
    partitions: HashMap<(SourceTopicId, u32), Member>,
}

#[derive(Debug, Default)]
struct Member {
    sent: Option<FetchPosition>,
    /// What the source last reported. It does not repeat unchanged offsets.
    offsets: Option<Coded<Option<LogOffsets>>>,
    /// The numbers of the latest requests that wanted the partition, and that returned records.
    wanted_in: u64,
    served_in: u64,
}

impl Session {
    /// Returns what the next request must send so that the source reads from `positions`.
    pub(super) fn change_to(&mut self, positions: &[FetchPosition]) -> SessionChange {
        self.request += 1;
        let (request, is_full) = (self.request, self.id == 0);
        let mut changed = Vec::new();
        for position in positions {
            let member = self.partitions.entry((position.topic, position.partition)).or_default();
            member.wanted_in = request;
            if is_full {
                member.offsets = None;
            }
            if member.sent.replace(*position) != Some(*position) || is_full {
                changed.push((member.served_in, *position));
            }
        }
        // The source fills a response in order, and rotates the partitions only within a session.
        changed.sort_by_key(|(served_in, _)| *served_in);
        let unwanted = self.partitions.extract_if(|_, member| member.wanted_in != request);
        let forgotten = unwanted.map(|(key, _)| key).filter(|_| !is_full).collect();
        let changed = changed.into_iter().map(|(_, position)| position).collect();
        SessionChange { id: self.id, epoch: self.epoch, changed, forgotten }
    }

    /// Continues with the session that a response names; 0 starts over.
    pub(super) fn advance(&mut self, id: i32) {
        self.id = id;
        self.epoch = if id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
    }

    /// Returns a result for each of `positions`. `body` is what `response` was decoded from.
    pub(super) fn results(
        &mut self,
        positions: &[FetchPosition],
        response: Fetch,
        mut body: BytesMut,
    ) -> Vec<SourceResult<Fetched>> {
        let (mut contents, mut consumed) = (HashMap::new(), 0);
        for partition in response.partitions {
            let Some(member) = self.partitions.get_mut(&partition.key) else { continue };
            member.offsets = Some(partition.offsets);
            if !partition.records.is_empty() {
                member.served_in = self.request;
                body.advance(partition.records.start - consumed);
                consumed = partition.records.end;
                let records = body.split_to(partition.records.len());
                contents.insert(partition.key, (partition.aborted, records));
            }
        }
        let result = |position: &FetchPosition| -> SourceResult<Fetched> {
            let key = (position.topic, position.partition);
            let offsets = item(FETCH_RECORDS, self.partitions.get(&key).and_then(|it| it.offsets))?;
            let offsets = offsets.ok_or_else(|| failures::omitted(FETCH_RECORDS))?;
            let (aborted, records) = contents.remove(&key).unwrap_or_default();
            Ok(Fetched {
                log_start_offset: offsets.start,
                stable_offset: offsets.stable,
                high_watermark: offsets.high_watermark,
                aborted,
                records,
            })
        };
        positions.iter().map(result).collect()
    }
}
