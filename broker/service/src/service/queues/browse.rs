//! Lists and searches a queue's unfinished messages without delivering them.

use std::time::Duration;

use highwater_wire::internal::DescribeQueues;
use highwater_wire::internal::call_queue_request::Request;
use highwater_wire::v1;

use super::previews::PreviewReader;
use super::{QueueService, count_or, parse_offset, select_partitions};
use crate::access::{Principal, Resource, Right};
use crate::cluster::{KeptRanges, QueueView};
use crate::error::BrokerError;
use crate::service::{CallError, Isolation, count};

const PAGE_DEFAULT: usize = 100;
const PAGE_MAX: usize = 1_000;
/// After this time, a search leaves the remaining messages to the next page.
const PAGE_TIME_MAX: Duration = Duration::from_secs(2);

/// Returns the first unfinished offset from `from` on.
fn next_unfinished(progress: &v1::QueueProgress, from: i64) -> i64 {
    let listed = progress.unfinished.get(progress.unfinished.partition_point(|it| *it < from));
    listed.copied().unwrap_or(progress.end_offset.max(from))
}

/// Returns whether an event is an unfinished message. The leader has applied the queue's filter only
/// to those that its progress lists.
fn is_unfinished(
    queue: &QueueView,
    kept: &KeptRanges,
    progress: &v1::QueueProgress,
    event: &v1::FetchedRecord,
) -> bool {
    if event.offset < progress.end_offset {
        return progress.unfinished.binary_search(&event.offset).is_ok();
    }
    let headers = event.headers.iter().map(|it| (it.key.as_bytes(), it.value.as_deref()));
    kept.is_message(queue.settings.filter.as_ref(), event.offset.cast_unsigned(), |filter| {
        filter.matches(event.key.as_deref(), headers.clone())
    })
}

impl QueueService {
    pub async fn browse(
        &self,
        principal: &Principal,
        request: v1::BrowseQueueRequest,
    ) -> Result<v1::BrowseQueueResponse, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Queue(&request.queue))?;
        let queue = self.find_queue(&request.queue, 0).await?;
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&queue.topic))?;
        let count_max = count_or(request.count_max, PAGE_DEFAULT, PAGE_MAX)?;
        let (topic, from) = (self.queue_topic(&queue)?, request.from.unwrap_or_default());
        select_partitions(&topic, Some(from.partition))?;
        parse_offset("from", from.offset)?;
        let isolation = match queue.settings.is_uncommitted {
            true => Isolation::Uncommitted,
            false => Isolation::Committed,
        };
        let reader = PreviewReader::new(self, principal, &topic, isolation, &request.filter)?;
        let ends_at = self.clock.monotonic() + PAGE_TIME_MAX;
        let (mut messages, mut known, mut has_read) = (Vec::new(), Vec::new(), false);
        for partition in from.partition..count(topic.partitions.len()) {
            let (progress, end) = self.progress_of(&queue, partition, &mut known).await?;
            let kept = queue.kept_filters.in_partition(partition);
            let start = if partition == from.partition { from.offset } else { 0 };
            let mut offset = next_unfinished(&progress, start);
            while offset < end {
                let room = count_max - messages.len();
                if room == 0 || (has_read && self.clock.monotonic() >= ends_at) {
                    let next = Some(v1::QueueOffset { partition, offset });
                    return Ok(v1::BrowseQueueResponse { messages, next });
                }
                let is_unfinished =
                    |it: &v1::FetchedRecord| is_unfinished(&queue, &kept, &progress, it);
                let (found, next) = reader.read(partition, offset, room, is_unfinished).await?;
                has_read = true;
                let offsets: Vec<i64> = found.iter().map(|it| it.offset).collect();
                let states = self.states_of(&queue, partition, &offsets).await?;
                messages.extend(found.into_iter().zip(states).map(|(event, state)| {
                    let (key, timestamp_ms) = (event.key, Some(event.timestamp_ms));
                    let message = Some(v1::UnfinishedMessage { key, timestamp_ms, ..state });
                    v1::BrowsedMessage { message, value: event.value }
                }));
                // A read makes no progress at an open transaction.
                offset = if next > offset { next_unfinished(&progress, next) } else { end };
            }
        }
        Ok(v1::BrowseQueueResponse { messages, next: None })
    }

    /// Returns the topic whose open transactions hide messages from [`Self::browse`], if any do.
    pub fn committed_topic(&self, principal: &Principal, name: &str) -> Option<String> {
        let queue = self.queue(name, 0).ok().filter(|it| !it.settings.is_uncommitted)?;
        self.authorizer.may_see(principal, Resource::Queue(name)).then(|| queue.topic.clone())
    }

    /// Returns a partition's progress and high watermark. Its leader reports all partitions that it
    /// leads, which `known` keeps for the following calls.
    async fn progress_of(
        &self,
        queue: &QueueView,
        partition: u32,
        known: &mut Vec<v1::QueuePartition>,
    ) -> Result<(v1::QueueProgress, i64), CallError> {
        if !known.iter().any(|it| it.partition == partition) {
            let queues = [(queue.name.clone(), queue.id)].into();
            let describe = DescribeQueues { queues, with_progress: true, ..Default::default() };
            let report =
                self.call_partition(queue, partition, &Request::Describe(describe)).await?;
            known.extend(report.described.into_values().flat_map(|it| it.partitions));
        }
        let found = known.iter_mut().find(|it| it.partition == partition);
        found.and_then(|it| Some((it.progress.take()?, it.high_watermark))).ok_or_else(|| {
            let why = format!("the leader of partition {partition} did not respond");
            BrokerError::NotReady { why }.into()
        })
    }

    /// Returns the state of each of the ascending `offsets`, which are unfinished.
    async fn states_of(
        &self,
        queue: &QueueView,
        partition: u32,
        offsets: &[i64],
    ) -> Result<Vec<v1::UnfinishedMessage>, CallError> {
        let Some((first, last)) = offsets.first().zip(offsets.last()) else {
            return Ok(Vec::new());
        };
        let list = Request::ListUnfinished(v1::QueueServiceListStuckRequest {
            after: Some(v1::QueueOffset { partition, offset: first - 1 }),
            count_max: u32::try_from(last - first + 1).unwrap_or(u32::MAX).min(count(PAGE_MAX)),
            ..Default::default()
        });
        let delivered = self.call_partition(queue, partition, &list).await?.unfinished;
        let state = v1::QueueMessageState::Ready.into();
        let state_of = |&offset: &i64| match delivered.binary_search_by_key(&offset, |it| it.offset)
        {
            Ok(index) => delivered[index].clone(),
            Err(_) => v1::UnfinishedMessage { partition, offset, state, ..Default::default() },
        };
        Ok(offsets.iter().map(state_of).collect())
    }
}
