//! The number of records in a range of offsets, and the open transaction that hides later ones.

use std::ops::Range;

use highwater_wire::isolation::Isolation;
use highwater_wire::v1;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::CallOptions;

/// The most ranges that a broker accepts in one request.
const RANGES_PER_REQUEST: usize = 1_000;

/// What a consumer can read in a range of offsets; see [`Admin::backlogs`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// The number of readable records. For a large range, this is an upper bound.
    pub records: u64,
    /// The offset after the last readable record, or the start of the range if there is none.
    pub end_offset: i64,
    /// The partition's oldest open transaction.
    pub held_by: Option<BlockingTransaction>,
    /// The epoch of the leader that responded, if it has compacted nothing from the range's start on.
    pub uncompacted_in_epoch: Option<u64>,
}

/// The open transaction at which committed reads of a partition stop.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockingTransaction {
    /// Its name; `None` if it was not requested, the caller may not see it, or its coordinator did
    /// not respond.
    pub name: Option<String>,
    /// Its producer id.
    pub producer_id: i64,
    /// The offset at which committed reads stop.
    pub stable_offset: i64,
    /// When its first batch was appended, in milliseconds since the Unix epoch.
    pub started_at_ms: i64,
}

impl Backlog {
    fn from_wire(backlog: v1::PartitionBacklog) -> Option<Self> {
        let held_by = backlog.held_by.map(|blocking| BlockingTransaction {
            name: Some(blocking.name).filter(|name| !name.is_empty()),
            producer_id: blocking.producer_id,
            stable_offset: blocking.stable_offset,
            started_at_ms: blocking.started_at_ms,
        });
        backlog.is_known.then_some(Self {
            records: backlog.records,
            end_offset: backlog.end_offset,
            held_by,
            uncompacted_in_epoch: backlog.is_uncompacted.then_some(backlog.leader_epoch),
        })
    }
}

impl Admin {
    /// Counts the records in ranges of a topic, each given with its partition. Transaction markers
    /// and aborted records occupy offsets, so a range may hold fewer records than offsets.
    ///
    /// The results are in the order of `ranges`, and `None` where the leader did not respond.
    pub async fn backlogs(
        &self,
        topic: &str,
        ranges: &[(u32, Range<i64>)],
        isolation: Isolation,
    ) -> Result<Vec<Option<Backlog>>, AdminError> {
        self.measure(topic, ranges, isolation, false).await
    }

    /// Like [`Admin::backlogs`] for committed records, and also looks up the names of the blocking
    /// transactions. An empty range is enough to find its partition's transaction.
    pub async fn backlogs_with_names(
        &self,
        topic: &str,
        ranges: &[(u32, Range<i64>)],
    ) -> Result<Vec<Option<Backlog>>, AdminError> {
        self.measure(topic, ranges, Isolation::Committed, true).await
    }

    pub(crate) async fn measure(
        &self,
        topic: &str,
        ranges: &[(u32, Range<i64>)],
        isolation: Isolation,
        wants_names: bool,
    ) -> Result<Vec<Option<Backlog>>, AdminError> {
        let mut backlogs = Vec::with_capacity(ranges.len());
        for ranges in ranges.chunks(RANGES_PER_REQUEST) {
            let to_wire = |&(partition, Range { start, end }): &(u32, Range<i64>)| {
                v1::PartitionRange { partition, start, end }
            };
            let request = v1::BacklogServiceMeasureRequest {
                topic: topic.to_owned(),
                ranges: ranges.iter().map(to_wire).collect(),
                wants_names,
            };
            let options = CallOptions { isolation, ..CallOptions::default() };
            let response = self.call_with(options, request).await?.into_inner();
            if response.backlogs.len() != ranges.len() {
                let what = "the number of backlogs differs from the request".to_owned();
                return Err(AdminError::Malformed { what });
            }
            backlogs.extend(response.backlogs.into_iter().map(Backlog::from_wire));
        }
        Ok(backlogs)
    }
}
