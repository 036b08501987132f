//! The application's side of a subscription: decodes batches and yields them as events or as whole
//! batches.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::Stream;
use highwater_wire::batch::{BatchError, BatchView, RecordView, Records};
use tokio::sync::mpsc;

use crate::consumer::queue::{BufferedBytes, Chunk, Command, Item, ReadState, ReadStates, Seek};
use crate::error::{ConsumeError, Refusal};
use crate::record::Event;
use crate::spans::record_receive;
use crate::types::Start;

/// A subscription's stream of events. Each event is delivered once, in order within its partition,
/// across reconnects and leader changes.
///
/// An `Err` item does not end the stream. It ends when every partition has ended (see
/// [`ConsumeError`]), and [`Events::seek`] restarts it, even if the topic has been re-created.
/// Dropping the stream ends the subscription.
///
/// ```no_run
/// # async fn run(client: highwater_client::Client) -> Result<(), highwater_client::ConsumeError> {
/// use futures::StreamExt;
/// use highwater_client::Start;
///
/// let mut events = client.consumer("orders").start(Start::Latest).subscribe().await?;
/// while let Some(event) = events.next().await {
///     let event = event?;
///     println!("{}:{} {:?}", event.partition, event.offset, event.value_str());
/// }
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Events {
    topic: Arc<str>,
    items: mpsc::UnboundedReceiver<Item>,
    commands: mpsc::UnboundedSender<Command>,
    read_states: ReadStates,
    current: Option<ChunkDecoder>,
    /// The seek generation and position of each partition whose position has passed a gap after its
    /// last event. A group member takes them, and commits past the gaps.
    skipped: BTreeMap<u32, (u64, i64)>,
    /// An error to return after the events that preceded it.
    pending_error: Option<ConsumeError>,
    /// Whether the driver has died and that has been reported.
    has_stopped: bool,
}

/// The chunk being decoded.
#[derive(Debug)]
struct ChunkDecoder {
    partition: u32,
    generation: u64,
    /// The next offset to yield.
    position: i64,
    next_offset: i64,
    batches: std::vec::IntoIter<Bytes>,
    records: Option<Records>,
    buffered: BufferedBytes,
}

impl ChunkDecoder {
    fn new(chunk: Chunk) -> Self {
        let Chunk { partition, generation, from, next_offset, batches, buffered } = chunk;
        let batches = batches.into_iter();
        Self {
            partition,
            generation,
            position: from,
            next_offset,
            batches,
            records: None,
            buffered,
        }
    }

    /// Decodes the next record at or after the position.
    fn next(&mut self) -> Result<Option<RecordView>, BatchError> {
        loop {
            let Some(records) = &mut self.records else {
                let Some(batch) = self.batches.next() else { return Ok(None) };
                self.records = Some(BatchView::parse(batch)?.records()?);
                continue;
            };
            match records.next().transpose()? {
                Some(record) if record.offset < self.position => {}
                Some(record) => {
                    self.position = record.offset + 1;
                    return Ok(Some(record));
                }
                None => self.records = None,
            }
        }
    }
}

impl Events {
    pub(crate) fn new(
        topic: Arc<str>,
        items: mpsc::UnboundedReceiver<Item>,
        commands: mpsc::UnboundedSender<Command>,
        read_states: ReadStates,
    ) -> Self {
        Self {
            topic,
            items,
            commands,
            read_states,
            current: None,
            skipped: BTreeMap::new(),
            pending_error: None,
            has_stopped: false,
        }
    }

    /// Returns the remaining events that arrived together for one partition, or `None` when every
    /// partition has ended. This is faster than taking events one at a time.
    pub async fn next_batch(&mut self) -> Option<Result<EventBatch, ConsumeError>> {
        std::future::poll_fn(|context| self.poll_next_batch(context)).await
    }

    pub(crate) fn poll_next_batch(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<EventBatch, ConsumeError>>> {
        loop {
            if let Some(pending_error) = self.pending_error.take() {
                return Poll::Ready(Some(Err(pending_error)));
            }
            let Some(current) = &self.current else {
                match self.poll_item(context) {
                    Poll::Ready(Some(Ok(()))) => continue,
                    Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                    Poll::Ready(None) => return Poll::Ready(None),
                    Poll::Pending => return Poll::Pending,
                }
            };
            let (partition, generation) = (current.partition, current.generation);
            let encoded_bytes = usize::try_from(current.buffered.bytes).unwrap_or(usize::MAX);
            let mut events = Vec::new();
            while let Some(next) = self.next_event_in_chunk() {
                match next {
                    Ok(event) => events.push(event),
                    Err(error) => self.pending_error = Some(error),
                }
            }
            if !events.is_empty() {
                record_receive(&self.topic, partition, &events);
                return Poll::Ready(Some(Ok(EventBatch {
                    partition,
                    generation,
                    events,
                    encoded_bytes,
                })));
            }
        }
    }

    /// Returns the next event of the current chunk. Releases the chunk and returns `None` if it is
    /// exhausted.
    fn next_event_in_chunk(&mut self) -> Option<Result<Event, ConsumeError>> {
        let current = self.current.as_mut()?;
        let partition = current.partition;
        match current.next() {
            Ok(Some(record)) => Some(Ok(Event::stored(&self.topic, partition, record))),
            Ok(None) => {
                let next_offset = current.next_offset;
                if next_offset > current.position {
                    self.skipped.insert(partition, (current.generation, next_offset));
                }
                self.release_chunk(|read_state| read_state.position = Some(next_offset));
                None
            }
            Err(source) => {
                let offset = current.position;
                self.release_chunk(|read_state| {
                    read_state.position = Some(offset);
                    // Yielding anything after the corrupt batch would leave a gap.
                    read_state.has_ended = true;
                });
                let (topic, source) = (self.topic.to_string(), Arc::new(source));
                Some(Err(ConsumeError::Damaged { topic, partition, offset, source }))
            }
        }
    }

    /// Releases the current chunk and updates its partition's state.
    fn release_chunk(&mut self, update: impl FnOnce(&mut ReadState)) {
        let Some(current) = self.current.take() else { return };
        let mut read_states = self.read_states.lock();
        let read_state = read_states.get_mut(&current.partition);
        if let Some(read_state) =
            read_state.filter(|read_state| read_state.generation == current.generation)
        {
            update(read_state);
        }
    }

    /// Makes the next chunk current, or returns the next error. `None` means that every partition
    /// has ended.
    fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<(), ConsumeError>>> {
        loop {
            let item = match self.items.poll_recv(context) {
                Poll::Ready(Some(item)) => item,
                // The driver exits before the stream is dropped only if its task died.
                Poll::Ready(None) if !std::mem::replace(&mut self.has_stopped, true) => {
                    let topic = self.topic.to_string();
                    let refusal = Refusal::stopped("the subscription");
                    return Poll::Ready(Some(Err(ConsumeError::Stopped { topic, refusal })));
                }
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => {
                    let all_ended =
                        self.read_states.lock().values().all(|read_state| read_state.has_ended);
                    return if all_ended { Poll::Ready(None) } else { Poll::Pending };
                }
            };
            let mut read_states = self.read_states.lock();
            match item {
                Item::Chunk(chunk) => {
                    let read_state = read_states.get(&chunk.partition);
                    // Discard chunks that were requested before a seek.
                    if read_state.is_some_and(|read_state| {
                        read_state.generation == chunk.generation && !read_state.has_ended
                    }) {
                        drop(read_states);
                        self.current = Some(ChunkDecoder::new(chunk));
                        return Poll::Ready(Some(Ok(())));
                    }
                }
                Item::Gap(partition) => {
                    if let Some(read_state) = read_states.get_mut(&partition)
                        && let Some(position) = read_state.skip_gap()
                    {
                        self.skipped.insert(partition, (read_state.generation, position));
                    }
                }
                Item::Resolved => {}
                Item::Error { partition, generation, is_final, error } => {
                    let read_state = read_states.get_mut(&partition);
                    if let Some(read_state) = read_state.filter(|read_state| {
                        read_state.generation == generation && !read_state.has_ended
                    }) {
                        read_state.has_ended = is_final;
                        if let ConsumeError::Truncated { truncated_to, .. } = error {
                            read_state.position = Some(truncated_to);
                        }
                        return Poll::Ready(Some(Err(error)));
                    }
                }
            }
        }
    }

    /// Returns the offset of the next event from a partition, or `None` if it is not known yet or
    /// the partition is not part of the subscription.
    pub fn position(&self, partition: u32) -> Option<i64> {
        let read_state = self.read_states.lock().get(&partition).copied()?;
        self.effective_position(partition, &read_state)
    }

    /// Returns all known positions, by partition.
    pub fn positions(&self) -> BTreeMap<u32, i64> {
        let read_states = self.read_states.lock();
        let known = read_states.iter().filter_map(|(partition, read_state)| {
            Some((*partition, self.effective_position(*partition, read_state)?))
        });
        known.collect()
    }

    fn effective_position(&self, partition: u32, read_state: &ReadState) -> Option<i64> {
        let current = self.current.as_ref();
        let current = current.filter(|current| current.partition == partition);
        current.map_or(read_state.position, |current| Some(current.position))
    }

    /// Returns a partition's first offset that is not readable yet, as last reported by its broker.
    /// Subtract [`Events::position`] to get an upper bound of the lag.
    pub fn high_watermark(&self, partition: u32) -> Option<i64> {
        self.read_states.lock().get(&partition)?.high_watermark
    }

    /// Returns the partitions that have ended. Their final error has been delivered, and they yield
    /// nothing more until a seek.
    pub fn ended(&self) -> Vec<u32> {
        let read_states = self.read_states.lock();
        read_states
            .iter()
            .filter(|(_, read_state)| read_state.has_ended)
            .map(|(partition, _)| *partition)
            .collect()
    }

    /// Moves a partition's position and discards its buffered events. Also restarts a partition
    /// that has ended.
    pub fn seek(&mut self, partition: u32, to: Start) -> Result<(), ConsumeError> {
        let mut read_states = self.read_states.lock();
        let Some(read_state) = read_states.get_mut(&partition) else {
            let topic = self.topic.to_string();
            return Err(ConsumeError::NoSuchPartition { topic, partition });
        };
        read_state.generation += 1;
        (read_state.has_ended, read_state.trailing_gap) = (false, None);
        read_state.position = match to {
            Start::Offset(offset) => Some(offset),
            Start::Earliest | Start::Latest | Start::Timestamp(_) => None,
        };
        let generation = read_state.generation;
        drop(read_states);
        self.current.take_if(|current| current.partition == partition);
        // This fails only if the driver has died, which the stream reports.
        _ = self.commands.send(Command::Seek(Seek { partition, to, generation, topic_id: None }));
        Ok(())
    }

    /// Returns whether the driver has died and that has been reported.
    pub(crate) fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    /// Returns the next event of the current chunk, if the chunk has this partition and generation.
    pub(crate) fn next_buffered(&mut self, partition: u32, generation: u64) -> Option<Event> {
        let is_match =
            |chunk: &&ChunkDecoder| (chunk.partition, chunk.generation) == (partition, generation);
        if self.pending_error.is_some() || self.current.as_ref().filter(is_match).is_none() {
            return None;
        }
        match self.next_event_in_chunk()? {
            Ok(event) => Some(event),
            Err(error) => {
                self.pending_error = Some(error);
                None
            }
        }
    }

    /// Removes a partition whose position has passed a gap, and returns it with its seek generation
    /// and that position.
    pub(crate) fn take_skipped(&mut self) -> Option<(u32, (u64, i64))> {
        self.skipped.pop_first()
    }

    /// Discards the rest of the current chunk. Returns its partition, its seek generation, and the
    /// offset before which it had no further event.
    pub(crate) fn discard_chunk(&mut self) -> Option<(u32, u64, i64)> {
        let mut chunk = self.current.take()?;
        let next = chunk.next().ok()?.map_or(chunk.next_offset, |record| record.offset);
        Some((chunk.partition, chunk.generation, next))
    }

    /// Returns the seek generation of the current chunk.
    pub(crate) fn current_generation(&self) -> Option<u64> {
        self.current.as_ref().map(|current| current.generation)
    }

    /// Returns the topic's name.
    pub fn topic(&self) -> &str {
        &self.topic
    }
}

impl Stream for Events {
    type Item = Result<Event, ConsumeError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if let Some(pending_error) = this.pending_error.take() {
            return Poll::Ready(Some(Err(pending_error)));
        }
        loop {
            if let Some(event) = this.next_event_in_chunk() {
                return Poll::Ready(Some(event));
            }
            match this.poll_item(context) {
                Poll::Ready(Some(Ok(()))) => {}
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// Events of one partition that arrived together, in order. Keys and values share the receive
/// buffer.
#[derive(Debug)]
pub struct EventBatch {
    partition: u32,
    generation: u64,
    events: Vec<Event>,
    encoded_bytes: usize,
}

impl EventBatch {
    /// Returns the partition.
    pub fn partition(&self) -> u32 {
        self.partition
    }

    /// Returns the seek generation in which the batch was requested.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the number of events.
    pub fn len(&self) -> usize {
        self.events.len()
    }

    /// Returns whether the batch is empty. `next_batch` never returns an empty batch.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Returns the size as received, before decompression.
    pub fn encoded_bytes(&self) -> usize {
        self.encoded_bytes
    }

    /// Returns the events.
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Consumes the batch and returns its events.
    pub fn into_events(self) -> Vec<Event> {
        self.events
    }
}
