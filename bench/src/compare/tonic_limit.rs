//! The gRPC baseline: bare tonic streams of 1 MiB messages over loopback, with large flow-control
//! windows and no storage.

use std::convert::Infallible;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::Context as _;
use bytes::{Buf, BufMut, Bytes};
use futures::future::{self, BoxFuture};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status, Streaming};

use super::limits::{has_baselines, in_records};
use super::plan::side;
use super::{Side, Workload};
use crate::env::Clock;
use crate::latency::Latencies;
use crate::payload::Payloads;
use crate::report::RunResult;

const MESSAGE_BYTES: usize = 1 << 20;
const WINDOW_BYTES: u32 = 8 << 20;
/// Message size of the latency ping-pong.
const SMALL_BYTES: usize = 1 << 10;

/// A codec that passes bytes through.
#[derive(Clone, Copy, Debug, Default)]
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// The server. `/bench.Limit/Publish` responds to each message with an empty one.
/// `/bench.Limit/Read` streams messages until the client cancels.
#[derive(Clone, Debug)]
struct BaselineService(Payloads);

impl NamedService for BaselineService {
    const NAME: &'static str = "bench.Limit";
}

impl Service<http::Request<Body>> for BaselineService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let reads = request.uri().path().ends_with("/Read");
        let handler = StreamHandler(reads.then(|| self.0.clone()));
        let mut grpc =
            tonic::server::Grpc::new(RawCodec).max_decoding_message_size(2 * MESSAGE_BYTES);
        async move { Ok(grpc.streaming(handler, request).await) }.boxed()
    }
}

/// The streaming handler: endless payloads if `Some`, otherwise an empty response per message.
struct StreamHandler(Option<Payloads>);

impl Service<Request<Streaming<Bytes>>> for StreamHandler {
    type Response = Response<BoxStream<'static, Result<Bytes, Status>>>;
    type Error = Status;
    type Future = future::Ready<Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let messages = request.into_inner();
        let responses = match &self.0 {
            Some(payloads) => endless(payloads.clone()).map(Ok).boxed(),
            None => messages.map(|message| message.map(|_| Bytes::new())).boxed(),
        };
        future::ready(Ok(Response::new(responses)))
    }
}

fn endless(mut payloads: Payloads) -> impl futures::Stream<Item = Bytes> + Send + 'static {
    stream::iter(std::iter::from_fn(move || Some(payloads.next())))
}

/// Prints the listening address and serves until standard input closes.
pub(crate) async fn serve() -> anyhow::Result<()> {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)
        .context("cannot listen on loopback")?
        .with_nodelay(Some(true));
    println!("{}", incoming.local_addr()?);
    let drain_stdin = || std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    let stdin_closed = tokio::task::spawn_blocking(drain_stdin).map(drop);
    Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(2 * WINDOW_BYTES)
        .max_frame_size(Some(1 << 20))
        .add_service(BaselineService(Payloads::new(1, MESSAGE_BYTES)))
        .serve_with_incoming_shutdown(incoming, stdin_closed)
        .await?;
    Ok(())
}

/// The baseline's client. Its server runs in a separate process, like the brokers.
pub(super) struct BareTonic {
    channel: Channel,
    payloads: Payloads,
    pids: [u32; 1],
    server: Child,
}

impl Drop for BareTonic {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

impl BareTonic {
    pub(super) fn start() -> anyhow::Result<Self> {
        let mut server = Command::new(std::env::current_exe()?)
            .arg("tonic-limit")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the bare server")?;
        let mut address = String::new();
        let output = server.stdout.take().context("the bare server has no output")?;
        BufReader::new(output).read_line(&mut address)?;
        let address = address.trim();
        let channel = Endpoint::from_shared(format!("http://{address}"))?
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(2 * WINDOW_BYTES)
            .tcp_nodelay(true)
            .connect_lazy();
        let payloads = Payloads::new(1, MESSAGE_BYTES);
        Ok(Self { channel, payloads, pids: [server.id()], server })
    }

    async fn call(
        &self,
        path: &'static str,
        messages: BoxStream<'static, Bytes>,
    ) -> anyhow::Result<Streaming<Bytes>> {
        let mut grpc = tonic::client::Grpc::new(self.channel.clone())
            .max_decoding_message_size(2 * MESSAGE_BYTES);
        grpc.ready().await.context("the bare server does not respond")?;
        let path = PathAndQuery::from_static(path);
        Ok(grpc.streaming(Request::new(messages), path, RawCodec).await?.into_inner())
    }

    /// Publishes as fast as flow control allows, and awaits every response.
    async fn publish(&self, time: Duration) -> anyhow::Result<RunResult> {
        let clock = Clock::start();
        let messages =
            endless(self.payloads.clone()).take_while(move |_| future::ready(clock.now() < time));
        let mut responses = self.call("/bench.Limit/Publish", messages.boxed()).await?;
        let mut measured = RunResult::default();
        while responses.message().await?.is_some() {
            measured.bytes += MESSAGE_BYTES as u64;
        }
        measured.seconds = clock.now().as_secs_f64();
        Ok(measured)
    }

    async fn read(&self, time: Duration) -> anyhow::Result<RunResult> {
        let clock = Clock::start();
        let request = stream::once(future::ready(Bytes::new()));
        let mut messages = self.call("/bench.Limit/Read", request.boxed()).await?;
        let mut measured = RunResult::default();
        while clock.now() < time {
            let message = messages.message().await?.context("the bare server closed the stream")?;
            measured.bytes += message.len() as u64;
        }
        measured.seconds = clock.now().as_secs_f64();
        Ok(measured)
    }

    /// Times round trips, one at a time.
    async fn round_trips(&self, time: Duration) -> anyhow::Result<RunResult> {
        let (request_tx, request_rx) = tokio::sync::mpsc::channel(1);
        let messages = stream::unfold(request_rx, |mut request_rx| async {
            request_rx.recv().await.map(|message| (message, request_rx))
        });
        let mut responses = self.call("/bench.Limit/Publish", messages.boxed()).await?;
        let message = self.payloads.clone().next().slice(..SMALL_BYTES);
        let mut latencies = Latencies::new();
        let mut measured = RunResult::default();
        let clock = Clock::start();
        while clock.now() < time {
            let begin = clock.now();
            request_tx.send(message.clone()).await?;
            responses.message().await?.context("the bare server closed the stream")?;
            latencies.record(clock.now() - begin);
            measured.records += 1;
            measured.bytes += SMALL_BYTES as u64;
        }
        measured.seconds = clock.now().as_secs_f64();
        measured.latency = latencies.percentiles();
        Ok(measured)
    }
}

impl Side for BareTonic {
    fn name(&self) -> &str {
        side::TONIC
    }

    fn durability(&self) -> &'static str {
        "none"
    }

    fn pids(&self) -> &[u32] {
        &self.pids
    }

    fn supports(&self, workload: &Workload) -> bool {
        has_baselines(workload)
    }

    fn run<'a>(
        &'a self,
        workload: &'a Workload,
        time: Duration,
    ) -> BoxFuture<'a, anyhow::Result<RunResult>> {
        async move {
            let measured = match workload {
                Workload { rate: Some(_), .. } => self.round_trips(time).await?,
                Workload { read: true, .. } => self.read(time).await?,
                _ => self.publish(time).await?,
            };
            Ok(in_records(measured, workload))
        }
        .boxed()
    }
}
