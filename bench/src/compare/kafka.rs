//! A minimal Kafka client, used against both Kafka and Highwater's Kafka listener.
//!
//! It implements only what the benchmark needs, so both servers get the same low-overhead client.

use std::collections::hash_map::{Entry, HashMap};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use highwater_wire::batch::{BatchBuilder, BatchHeader, BatchView, Compression, HEADER_BYTES};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::peer::{
    Ack, BATCH_BYTES_MAX, Driver, LONG_LIVED_STREAM, LongLivedStream, Publisher,
    RECORD_OVERHEAD_BYTES, Values, long_lived_settings,
};
use crate::env::{Clock, spawn, unix_ms};

/// Requests in flight per connection, as in Kafka's clients. Records that arrive meanwhile go into
/// the next request.
const IN_FLIGHT: usize = 5;
/// Kafka's `TOPIC_ALREADY_EXISTS` error code.
const TOPIC_EXISTS: i16 = 36;
/// Maximum bytes per fetch.
const READ_BYTES: i32 = 4 << 20;
const READ_WAIT_MS: i32 = 500;
const TIMEOUT_MS: i32 = 30_000;
/// How long a new topic may take to elect a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A larger length prefix indicates a protocol error.
const RESPONSE_BYTES_MAX: u32 = 64 << 20;

/// An API key and version. The versions used here predate the flexible encoding (KIP-482).
#[derive(Clone, Copy)]
struct Api(i16, i16);

const PRODUCE: Api = Api(0, 7);
const FETCH: Api = Api(1, 11);
const LIST_OFFSETS: Api = Api(2, 1);
const METADATA: Api = Api(3, 4);
const CREATE_TOPICS: Api = Api(19, 2);
const DELETE_TOPICS: Api = Api(20, 1);

pub(super) struct Kafka {
    /// The cluster's brokers. Topics have a replica on each.
    pub(super) addresses: Vec<String>,
}

fn put_string(body: &mut BytesMut, text: &str) {
    body.put_i16(i16::try_from(text.len()).unwrap_or(i16::MAX));
    body.put_slice(text.as_bytes());
}

/// Starts a request with its header, without the length prefix.
fn request(Api(key, version): Api, correlation: i32) -> BytesMut {
    let mut request = BytesMut::with_capacity(256);
    request.put_i16(key);
    request.put_i16(version);
    request.put_i32(correlation);
    put_string(&mut request, "bench");
    request
}

async fn send(write: &mut OwnedWriteHalf, head: &[u8], payload: &[u8]) -> anyhow::Result<()> {
    let length = u32::try_from(head.len() + payload.len())?.to_be_bytes();
    // One vectored write, so that a small request is one TCP segment.
    Ok(write.write_all_buf(&mut Buf::chain(&length[..], head).chain(payload)).await?)
}

/// Reads the next response and skips its correlation ID, since responses arrive in order.
async fn read_response(read: &mut BufReader<OwnedReadHalf>) -> anyhow::Result<Bytes> {
    let size = read.read_u32().await?;
    ensure!((4..=RESPONSE_BYTES_MAX).contains(&size), "invalid response size: {size} bytes");
    let mut body = BytesMut::with_capacity(size as usize);
    while body.len() < size as usize {
        let rest = (size as usize - body.len()) as u64;
        let got = (&mut *read).take(rest).read_buf(&mut body).await?;
        ensure!(got > 0, "the connection closed in the middle of a response");
    }
    body.advance(4);
    Ok(body.freeze())
}

/// A response reader that returns an error, instead of panicking, on truncated input.
struct ResponseReader(Bytes);

impl ResponseReader {
    fn take(&mut self, bytes: usize) -> anyhow::Result<Bytes> {
        ensure!(self.0.len() >= bytes, "truncated response");
        Ok(self.0.split_to(bytes))
    }

    fn i16(&mut self) -> anyhow::Result<i16> {
        Ok(self.take(2)?.get_i16())
    }

    fn i32(&mut self) -> anyhow::Result<i32> {
        Ok(self.take(4)?.get_i32())
    }

    fn i64(&mut self) -> anyhow::Result<i64> {
        Ok(self.take(8)?.get_i64())
    }

    /// Reads a string; null becomes empty.
    fn string(&mut self) -> anyhow::Result<Bytes> {
        let length = usize::try_from(self.i16()?).unwrap_or(0);
        self.take(length)
    }

    /// Skips an array whose entries have a fixed size.
    fn skip_array(&mut self, entry_bytes: usize) -> anyhow::Result<()> {
        let count = usize::try_from(self.i32()?).unwrap_or(0);
        self.take(count * entry_bytes).map(drop)
    }

    /// Reads an array length, which must be 1.
    fn expect_one_entry(&mut self) -> anyhow::Result<()> {
        let count = self.i32()?;
        ensure!(count == 1, "expected 1 entry, got {count}");
        Ok(())
    }
}

/// Parses the error code from a CreateTopics or DeleteTopics response.
fn parse_topic_error(body: Bytes) -> anyhow::Result<i16> {
    let mut fields = ResponseReader(body);
    fields.i32()?;
    fields.expect_one_entry()?;
    fields.string()?;
    fields.i16()
}

/// Parses the end offset from a ListOffsets response.
fn parse_end_offset(body: Bytes) -> anyhow::Result<i64> {
    let mut fields = ResponseReader(body);
    fields.expect_one_entry()?;
    fields.string()?;
    fields.expect_one_entry()?;
    fields.i32()?;
    let code = fields.i16()?;
    ensure!(code == 0, "listing offsets failed with error code {code}");
    fields.take(8)?;
    fields.i64()
}

/// Parses each partition's leader address from a Metadata response for one topic.
fn parse_leaders(body: Bytes) -> anyhow::Result<HashMap<i32, String>> {
    let mut fields = ResponseReader(body);
    fields.i32()?;
    let mut brokers = HashMap::new();
    for _ in 0..fields.i32()? {
        let (id, host, port) = (fields.i32()?, fields.string()?, fields.i32()?);
        brokers.insert(id, format!("{}:{port}", str::from_utf8(&host)?));
        // Skip the rack.
        fields.string()?;
    }
    // Skip the cluster ID and the controller.
    fields.string()?;
    fields.i32()?;
    fields.expect_one_entry()?;
    let code = fields.i16()?;
    ensure!(code == 0, "describing the topic failed with error code {code}");
    // Skip the name and the internal flag.
    fields.string()?;
    fields.take(1)?;
    let mut leaders = HashMap::new();
    for _ in 0..fields.i32()? {
        let (_code, partition, leader) = (fields.i16()?, fields.i32()?, fields.i32()?);
        let address = brokers.get(&leader);
        let address = address.with_context(|| format!("partition {partition} has no leader"))?;
        leaders.insert(partition, address.clone());
        // Skip the replicas and the in-sync replicas.
        fields.skip_array(4)?;
        fields.skip_array(4)?;
    }
    Ok(leaders)
}

/// Checks the error code of a Produce response.
fn parse_produce(body: Bytes) -> anyhow::Result<()> {
    let mut fields = ResponseReader(body);
    fields.expect_one_entry()?;
    fields.string()?;
    fields.expect_one_entry()?;
    fields.i32()?;
    let code = fields.i16()?;
    ensure!(code == 0, "publishing failed with error code {code}");
    Ok(())
}

/// Parses the records from a Fetch response. The last batch may be truncated.
fn parse_fetch(body: Bytes) -> anyhow::Result<Bytes> {
    let mut fields = ResponseReader(body);
    fields.i32()?;
    let code = fields.i16()?;
    ensure!(code == 0, "reading failed with error code {code}");
    fields.i32()?;
    fields.expect_one_entry()?;
    fields.string()?;
    fields.expect_one_entry()?;
    fields.i32()?;
    let code = fields.i16()?;
    ensure!(code == 0, "reading the partition failed with error code {code}");
    // Skip the high watermark, the last stable offset and the log start offset.
    fields.take(3 * 8)?;
    // Skip the aborted transactions.
    fields.skip_array(16)?;
    // Skip the preferred read replica.
    fields.i32()?;
    let bytes = usize::try_from(fields.i32()?).unwrap_or(0);
    fields.take(bytes)
}

/// Splits records into complete batches.
fn batches(mut records: Bytes) -> anyhow::Result<Vec<Bytes>> {
    let mut whole = Vec::new();
    while records.len() >= HEADER_BYTES {
        let bytes = BatchHeader::read(&records)?.total_bytes();
        if bytes > records.len() {
            break;
        }
        whole.push(records.split_to(bytes));
    }
    Ok(whole)
}

fn values(batches: Vec<Bytes>) -> anyhow::Result<Vec<Bytes>> {
    let mut values = Vec::new();
    for batch in batches {
        for record in BatchView::parse(batch)?.records()? {
            values.push(record?.value.unwrap_or_default());
        }
    }
    Ok(values)
}

/// Builds a Fetch request that long-polls for `bytes_min`.
fn fetch(topic: &str, partition: i32, offset: i64, bytes_min: i32) -> BytesMut {
    let mut body = request(FETCH, 0);
    body.put_i32(-1);
    body.put_i32(READ_WAIT_MS);
    body.put_i32(bytes_min);
    body.put_i32(READ_BYTES);
    // `read_uncommitted`; no fetch session.
    body.put_i8(0);
    body.put_i32(0);
    body.put_i32(-1);
    body.put_i32(1);
    put_string(&mut body, topic);
    body.put_i32(1);
    body.put_i32(partition);
    body.put_i32(-1);
    body.put_i64(offset);
    body.put_i64(-1);
    body.put_i32(READ_BYTES);
    // No forgotten topics and no rack.
    body.put_i32(0);
    put_string(&mut body, "");
    body
}

/// An open connection.
struct Connection {
    read: BufReader<OwnedReadHalf>,
    write: OwnedWriteHalf,
}

impl Connection {
    async fn open(address: &str) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (read, write) = stream.into_split();
        Ok(Self { read: BufReader::new(read), write })
    }

    async fn call(&mut self, request: &[u8]) -> anyhow::Result<Bytes> {
        send(&mut self.write, request, &[]).await?;
        read_response(&mut self.read).await
    }
}

impl Kafka {
    async fn connect_to_any(&self) -> anyhow::Result<Connection> {
        Connection::open(self.addresses.first().context("the server has no address")?).await
    }

    async fn leaders(&self, topic: &str) -> anyhow::Result<HashMap<i32, String>> {
        let mut body = request(METADATA, 0);
        body.put_i32(1);
        put_string(&mut body, topic);
        // Do not create the topic.
        body.put_i8(0);
        parse_leaders(self.connect_to_any().await?.call(&body).await?)
    }

    /// Connects to the leader of partition 0, and returns the topic's partition count too.
    async fn connect_to_leader(&self, topic: &str) -> anyhow::Result<(Connection, usize)> {
        let leaders = self.leaders(topic).await?;
        let address = leaders.get(&0).context("the topic has no partitions")?;
        Ok((Connection::open(address).await?, leaders.len()))
    }

    /// Fails unless every partition has a leader that serves it.
    async fn probe_leaders(&self, topic: &str) -> anyhow::Result<()> {
        let mut connections = HashMap::new();
        for (partition, address) in self.leaders(topic).await? {
            let connection = match connections.entry(address) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    let connection = Connection::open(entry.key()).await?;
                    entry.insert(connection)
                }
            };
            parse_fetch(connection.call(&fetch(topic, partition, 0, 0)).await?)?;
        }
        Ok(())
    }

    /// Creates a topic with one partition, and waits for its leader.
    /// Returns false if the topic already exists.
    async fn create_with(&self, stream: &str, settings: &[(&str, String)]) -> anyhow::Result<bool> {
        let mut create = request(CREATE_TOPICS, 0);
        create.put_i32(1);
        put_string(&mut create, stream);
        create.put_i32(1);
        create.put_i16(i16::try_from(self.addresses.len())?);
        create.put_i32(0);
        create.put_i32(i32::try_from(settings.len())?);
        for (name, value) in settings {
            put_string(&mut create, name);
            put_string(&mut create, value);
        }
        create.put_i32(TIMEOUT_MS);
        create.put_i8(0);
        match parse_topic_error(self.connect_to_any().await?.call(&create).await?)? {
            0 => {}
            TOPIC_EXISTS => return Ok(false),
            code => bail!("creating a topic failed with error code {code}"),
        }
        let clock = Clock::start();
        while let Err(error) = self.probe_leaders(stream).await {
            ensure!(clock.now() < LEADER_TIMEOUT, "timed out waiting for leaders: {error}");
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        }
        Ok(true)
    }

    /// Streams the values of partition 0, starting at `offset`.
    async fn read_from(
        mut connection: Connection,
        stream: &str,
        offset: i64,
    ) -> anyhow::Result<Values> {
        send(&mut connection.write, &fetch(stream, 0, offset, 1), &[]).await?;
        let state = (connection, stream.to_owned(), offset);
        Ok(futures::stream::try_unfold(state, |(mut connection, topic, mut next)| async move {
            let whole = batches(parse_fetch(read_response(&mut connection.read).await?)?)?;
            if let Some(last) = whole.last() {
                next = BatchHeader::read(last)?.last_offset() + 1;
            }
            // Send the next fetch before decoding this one.
            send(&mut connection.write, &fetch(&topic, 0, next, 1), &[]).await?;
            Ok(Some((values(whole)?, (connection, topic, next))))
        })
        .boxed())
    }
}

#[async_trait::async_trait]
impl Driver for Kafka {
    async fn create(&self, stream: &str) -> anyhow::Result<()> {
        ensure!(self.create_with(stream, &[]).await?, "the topic already exists");
        Ok(())
    }

    async fn create_long_lived(&self) -> anyhow::Result<Option<LongLivedStream>> {
        let is_new = self.create_with(LONG_LIVED_STREAM, &long_lived_settings()).await?;
        Ok(Some(LongLivedStream { is_new }))
    }

    async fn remove(&self, stream: &str) -> anyhow::Result<()> {
        let mut delete = request(DELETE_TOPICS, 0);
        delete.put_i32(1);
        put_string(&mut delete, stream);
        delete.put_i32(TIMEOUT_MS);
        let code = parse_topic_error(self.connect_to_any().await?.call(&delete).await?)?;
        ensure!(code == 0, "deleting a topic failed with error code {code}");
        Ok(())
    }

    async fn publisher(&self, stream: &str) -> anyhow::Result<Arc<dyn Publisher>> {
        let (connection, partitions) = self.connect_to_leader(stream).await?;
        let (submit, submitted) = mpsc::unbounded_channel();
        let (sent, in_flight) = mpsc::unbounded_channel();
        let sender = Sender {
            topic: stream.to_owned(),
            partitions,
            write: connection.write,
            submitted,
            sent,
        };
        spawn(sender.run());
        spawn(receive_responses(connection.read, in_flight));
        Ok(Arc::new(KafkaPublisher { submit }))
    }

    async fn read(&self, stream: &str) -> anyhow::Result<Values> {
        Kafka::read_from(self.connect_to_leader(stream).await?.0, stream, 0).await
    }

    async fn read_new(&self, stream: &str) -> anyhow::Result<Values> {
        let (mut connection, _) = self.connect_to_leader(stream).await?;
        let mut body = request(LIST_OFFSETS, 0);
        body.put_i32(-1);
        body.put_i32(1);
        put_string(&mut body, stream);
        body.put_i32(1);
        body.put_i32(0);
        // Timestamp -1 requests the latest offset.
        body.put_i64(-1);
        let end = parse_end_offset(connection.call(&body).await?)?;
        Kafka::read_from(connection, stream, end).await
    }
}

/// Records, and the channel for their acknowledgement.
type Submission = (Vec<Bytes>, oneshot::Sender<anyhow::Result<()>>);
/// The waiters of a request in flight, and its permit.
type InFlightRequest = (Vec<oneshot::Sender<anyhow::Result<()>>>, OwnedSemaphorePermit);

struct KafkaPublisher {
    submit: mpsc::UnboundedSender<Submission>,
}

impl Publisher for KafkaPublisher {
    fn submit(&self, values: Vec<Bytes>) -> BoxFuture<'_, anyhow::Result<Ack>> {
        let (ack_tx, ack_rx) = oneshot::channel();
        let queued = self.submit.send((values, ack_tx));
        async move {
            queued.ok().context("the connection is closed")?;
            Ok(async move { ack_rx.await.context("the connection is closed")? }.boxed())
        }
        .boxed()
    }
}

/// Sends records immediately if a permit is free, and otherwise batches them until one is.
struct Sender {
    topic: String,
    partitions: usize,
    write: OwnedWriteHalf,
    submitted: mpsc::UnboundedReceiver<Submission>,
    sent: mpsc::UnboundedSender<InFlightRequest>,
}

impl Sender {
    /// Runs until the publisher or the connection closes, which fails the remaining waiters.
    async fn run(mut self) {
        let permits = Arc::new(Semaphore::new(IN_FLIGHT));
        let mut request_count = 0;
        let mut carried_over: Option<Submission> = None;
        while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
            let first = match carried_over.take() {
                Some(first) => Some(first),
                None => self.submitted.recv().await,
            };
            let Some((mut all, ack_tx)) = first else { return };
            let mut waiting = vec![ack_tx];
            let mut bytes = size(&all);
            while let Ok((values, ack_tx)) = self.submitted.try_recv() {
                bytes += size(&values);
                if bytes > BATCH_BYTES_MAX {
                    carried_over = Some((values, ack_tx));
                    break;
                }
                all.extend(values);
                waiting.push(ack_tx);
            }
            let partition = i32::try_from(request_count % self.partitions).unwrap_or(0);
            request_count += 1;
            if self.write(partition, &all).await.is_err()
                || self.sent.send((waiting, permit)).is_err()
            {
                return;
            }
        }
    }

    async fn write(&mut self, partition: i32, values: &[Bytes]) -> anyhow::Result<()> {
        let mut batch = BatchBuilder::with_capacity(Compression::None, size(values) + HEADER_BYTES);
        let now = unix_ms();
        for value in values {
            batch.push(now, None, Some(value), &[])?;
        }
        let batch = batch.build()?;
        let mut head = request(PRODUCE, 0);
        // No transactional ID; `acks=all`.
        head.put_i16(-1);
        head.put_i16(-1);
        head.put_i32(TIMEOUT_MS);
        head.put_i32(1);
        put_string(&mut head, &self.topic);
        head.put_i32(1);
        head.put_i32(partition);
        head.put_i32(i32::try_from(batch.len())?);
        send(&mut self.write, &head, &batch).await
    }
}

/// Returns an upper bound on the encoded size of `values`.
fn size(values: &[Bytes]) -> usize {
    values.iter().map(|value| value.len() + RECORD_OVERHEAD_BYTES).sum()
}

/// Matches responses to requests, in order, and notifies their waiters.
async fn receive_responses(
    mut read: BufReader<OwnedReadHalf>,
    mut sent: mpsc::UnboundedReceiver<InFlightRequest>,
) {
    while let Some((waiting, _permit)) = sent.recv().await {
        let outcome = match read_response(&mut read).await {
            Ok(body) => parse_produce(body).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        for ack_tx in waiting {
            // The receiver is gone if the measurement has ended.
            _ = ack_tx.send(outcome.clone().map_err(anyhow::Error::msg));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a Fetch response for one partition.
    fn fetch_response(records: &[u8]) -> Bytes {
        let mut body = BytesMut::new();
        body.put_i32(0);
        body.put_i16(0);
        body.put_i32(0);
        body.put_i32(1);
        put_string(&mut body, "t");
        body.put_i32(1);
        body.put_i32(0);
        body.put_i16(0);
        body.put_slice(&[0; 24]);
        body.put_i32(-1);
        body.put_i32(-1);
        body.put_i32(i32::try_from(records.len()).unwrap());
        body.put_slice(records);
        body.freeze()
    }

    #[test]
    fn partial_trailing_batch_is_ignored() {
        let mut builder = BatchBuilder::new(Compression::None);
        for value in [b"a", b"b"] {
            builder.push(0, None, Some(value), &[]).unwrap();
        }
        let batch = builder.build().unwrap();
        let response = fetch_response(&[&batch[..], &batch[..batch.len() - 1]].concat());
        let whole = batches(parse_fetch(response).unwrap()).unwrap();
        assert_eq!(whole, [batch]);
        assert_eq!(values(whole).unwrap(), [Bytes::from_static(b"a"), Bytes::from_static(b"b")]);
    }

    /// Builds a Metadata response with broker 7 and one partition.
    fn metadata_response(leader: i32) -> Bytes {
        let mut body = BytesMut::new();
        [0, 1, 7].into_iter().for_each(|field| body.put_i32(field));
        put_string(&mut body, "host");
        body.put_i32(9092);
        body.put_i16(-1);
        put_string(&mut body, "cluster");
        [7, 1].into_iter().for_each(|field| body.put_i32(field));
        body.put_i16(0);
        put_string(&mut body, "t");
        body.put_i8(0);
        body.put_i32(1);
        body.put_i16(0);
        [0, leader, 1, 7, 1, 7].into_iter().for_each(|field| body.put_i32(field));
        body.freeze()
    }

    #[test]
    fn leader_resolves_to_its_address_and_a_missing_leader_is_an_error() {
        let leaders = parse_leaders(metadata_response(7)).unwrap();
        assert_eq!(leaders, HashMap::from([(0, "host:9092".to_owned())]));
        let error = parse_leaders(metadata_response(-1)).unwrap_err();
        assert_eq!(error.to_string(), "partition 0 has no leader");
    }

    #[test]
    fn truncated_response_is_an_error() {
        let whole = fetch_response(b"");
        for end in 0..whole.len() {
            assert!(parse_fetch(whole.slice(..end)).is_err(), "{end} bytes");
        }
        assert!(parse_fetch(whole).unwrap().is_empty());
    }
}
