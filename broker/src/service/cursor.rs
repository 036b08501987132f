//! Reading all partitions of a topic as one, for doors whose clients know no partitions.
//!
//! Owns: where such a reader stands, and waiting in all partitions at once. Never: who reads; nobody's progress moves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{self, FuturesUnordered, StreamExt, TryStreamExt};
use highwater_proto::v1;

use super::Service;
use super::error::CallError;
use crate::error::BrokerError;

/// Partitions that one reader may follow: each waits, and where the reader stands is told with each event.
const CURSOR_PARTITIONS_MAX: usize = 256;

/// Partitions looked at at once for a position.
const LOOKS_AT_ONCE: usize = 16;
/// How long one look for new records waits; between two a reader finds out about new partitions.
const WAIT: Duration = Duration::from_secs(20);
/// Bytes of one read: what a reader that takes its time holds in memory, for each partition.
const PIECE_BYTES: u32 = 256 << 10;
/// Pause after a partition could not be read because its leader is about to be elected.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Where somebody stands in a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) topic: String,
    /// So that a topic of the same name that was made anew is not taken for it.
    pub(crate) topic_id: String,
    /// The next offset of each partition.
    pub(crate) next: BTreeMap<u32, i64>,
    /// Whether partitions that are added belong to it.
    pub(crate) is_whole: bool,
}

/// Records that follow one another in a partition.
#[derive(Debug)]
pub(crate) struct Piece {
    pub(crate) partition: u32,
    pub(crate) from: i64,
    pub(crate) records: Vec<v1::FetchedRecord>,
    /// Where to go on.
    pub(crate) next_offset: i64,
    /// Retention had passed `from`: the records up to `next_offset` are gone.
    pub(crate) is_lost: bool,
}

impl Service {
    /// Where a position lies now, in one partition or in all.
    pub(crate) async fn cursor(
        &self,
        topic: &str,
        partition: Option<u32>,
        position: v1::Position,
    ) -> Result<Cursor, CallError> {
        let found = self.topic(topic, "", false).await?;
        let count = u32::try_from(found.partitions.len()).unwrap_or(u32::MAX);
        let partitions = partition.map_or(0..count, |one| one..one.saturating_add(1));
        let refuse = |why: String| {
            Err(BrokerError::InvalidArgument { field: "partition".to_owned(), why }.into())
        };
        if partitions.len() > CURSOR_PARTITIONS_MAX {
            return refuse(format!(
                "the topic has {count}, and at most {CURSOR_PARTITIONS_MAX} are read together: name one"
            ));
        }
        if partitions.len() > 1 && matches!(position.at, Some(v1::position::At::Offset(_))) {
            return refuse(format!("the topic has {count}, and an offset is one's own: name one"));
        }
        let found = &found;
        let next = stream::iter(partitions)
            .map(|partition| async move {
                let offset = self.offset_of(topic, &found.id, partition, position).await?;
                Ok::<_, CallError>((partition, offset))
            })
            .buffered(LOOKS_AT_ONCE)
            .try_collect()
            .boxed()
            .await?;
        let (topic, topic_id) = (topic.to_owned(), found.id.clone());
        Ok(Cursor { topic, topic_id, next, is_whole: partition.is_none() })
    }

    /// Where a group stands; in partitions that it has read nothing of, at this position.
    pub(crate) async fn cursor_of_group(
        &self,
        group: &str,
        topic: &str,
        partition: Option<u32>,
        position: v1::Position,
    ) -> Result<Cursor, CallError> {
        let mut cursor = self.cursor(topic, partition, position).await?;
        for progress in self.fetch_offsets_anywhere(group).await?.offsets {
            // What was read of another topic of this name says nothing of this one.
            let is_here = progress.topic == topic && progress.topic_id == cursor.topic_id;
            if let Some(next) = cursor.next.get_mut(&progress.partition).filter(|_| is_here) {
                *next = progress.offset;
            }
        }
        Ok(cursor)
    }

    /// Refuses a cursor into a topic that is not there any more, whatever has its name now.
    pub(crate) async fn check_cursor(&self, cursor: &Cursor) -> Result<(), BrokerError> {
        let found = self.topic(&cursor.topic, &cursor.topic_id, false).await?;
        // A node that is still catching up may know an older topic than the caller does.
        if found.id == cursor.topic_id || !self.node.is_caught_up() {
            return Ok(());
        }
        let (topic, expected) = (cursor.topic.clone(), cursor.topic_id.clone());
        Err(BrokerError::TopicIdMismatch { topic, expected, found: found.id.clone() })
    }

    /// Where a position lies in a partition now: the first record there, or the end.
    pub(super) async fn offset_of(
        &self,
        topic: &str,
        topic_id: &str,
        partition: u32,
        position: v1::Position,
    ) -> Result<i64, CallError> {
        let fetch = v1::FetchRequest {
            topic: topic.to_owned(),
            topic_id: topic_id.to_owned(),
            partition,
            position: Some(position),
            bytes_max: 1,
            records_max: 1,
            ..Default::default()
        };
        let fetched = self.fetch(fetch).await?;
        Ok(fetched.records.first().map_or(fetched.next_offset, |record| record.offset))
    }

    /// What follows in a partition from an offset on, after waiting for it for so long. Where retention has passed the offset, the answer says
    /// where to go on.
    pub(super) async fn piece(
        &self,
        cursor: &Cursor,
        partition: u32,
        from: i64,
        records_max: u32,
        wait: Duration,
    ) -> Result<Piece, CallError> {
        let fetch = v1::FetchRequest {
            topic: cursor.topic.clone(),
            topic_id: cursor.topic_id.clone(),
            partition,
            position: Some(v1::Position { at: Some(v1::position::At::Offset(from)) }),
            bytes_max: PIECE_BYTES,
            records_max,
            wait_ms_max: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            ..Default::default()
        };
        match self.fetch(fetch).await {
            Ok(fetched) => {
                let v1::FetchResponse { records, next_offset, .. } = fetched;
                Ok(Piece { partition, from, records, next_offset, is_lost: false })
            }
            Err(error) => match error.log_start_behind(from) {
                Some(next_offset) => {
                    Ok(Piece { partition, from, records: Vec::new(), next_offset, is_lost: true })
                }
                None => Err(error),
            },
        }
    }
}

/// Follows a topic from a cursor on. Dropped, it leaves nothing behind.
pub(crate) struct Tail {
    service: Arc<Service>,
    cursor: Cursor,
    waiting: FuturesUnordered<BoxFuture<'static, (u32, Result<Piece, CallError>)>>,
    /// The partitions in which nobody waits yet.
    idle: Vec<u32>,
}

impl Tail {
    pub(crate) fn new(service: Arc<Service>, cursor: Cursor) -> Self {
        let idle = cursor.next.keys().copied().collect();
        Self { service, cursor, waiting: FuturesUnordered::new(), idle }
    }

    /// Where it stands: behind all pieces that were taken.
    pub(crate) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// The next records, of whichever partition has some first. Fails where waiting does not help.
    pub(crate) async fn next(&mut self) -> Result<Piece, CallError> {
        loop {
            self.look_for_partitions();
            for partition in std::mem::take(&mut self.idle) {
                self.wait_in(partition, Duration::ZERO);
            }
            let Some((partition, outcome)) = self.waiting.next().await else {
                return Err(BrokerError::UnknownTopic { topic: self.cursor.topic.clone() }.into());
            };
            match outcome {
                Ok(piece) => {
                    self.cursor.next.insert(partition, piece.next_offset);
                    self.idle.push(partition);
                    if piece.is_lost || !piece.records.is_empty() {
                        return Ok(piece);
                    }
                }
                Err(error) if is_passing(&error) => self.wait_in(partition, RETRY_PAUSE),
                Err(error) => return Err(error),
            }
        }
    }

    /// New partitions belong to who reads the whole topic, from their beginning.
    fn look_for_partitions(&mut self) {
        let view = self.service.node.shared_view();
        let Some(topic) = view.topics.get(&self.cursor.topic).filter(|_| self.cursor.is_whole)
        else {
            return;
        };
        let count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        let known = u32::try_from(self.cursor.next.len()).unwrap_or(u32::MAX);
        for partition in known..count {
            self.cursor.next.insert(partition, 0);
            self.idle.push(partition);
        }
    }

    fn wait_in(&mut self, partition: u32, pause: Duration) {
        let (service, cursor) = (Arc::clone(&self.service), self.cursor.clone());
        let from = cursor.next.get(&partition).copied().unwrap_or_default();
        self.waiting.push(Box::pin(async move {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            (partition, service.piece(&cursor, partition, from, u32::MAX, WAIT).await)
        }));
    }
}

/// Whether a partition can be read again by itself: it is between two leaders.
fn is_passing(error: &CallError) -> bool {
    matches!(error.reason(), "NOT_LEADER" | "NOT_READY" | "TIMEOUT" | "QUARANTINED")
}
