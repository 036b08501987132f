//! Network fault injection: a TCP proxy in front of one broker's client port.
//!
//! The proxy does not inspect the bytes that it forwards.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::env;

/// Read size and number of chunks in flight. Together they bound what a delayed connection buffers.
const CHUNK_BYTES: usize = 64 << 10;
const CHUNKS_MAX: usize = 64;

/// The currently active faults.
#[derive(Clone, Copy, Debug, Default)]
struct FaultState {
    delay: Duration,
    rejects_connections: bool,
    drops_responses: bool,
    is_stalled: bool,
    /// Connections of an earlier generation are cut.
    generation: u64,
}

/// Injects faults into the network between clients and one broker.
///
/// Faults apply immediately, to existing and new connections, and last until [`Faults::clear`].
///
/// ```
/// # #[tokio::main]
/// # async fn main() {
/// use std::time::Duration;
///
/// let broker = highwater_testing::Broker::start().await;
/// broker.faults().delay(Duration::from_millis(50));
/// // ... run the code under test ...
/// broker.faults().clear();
/// # }
/// ```
#[derive(Debug)]
pub struct Faults {
    state: watch::Sender<FaultState>,
}

impl Faults {
    /// Adds `delay` of latency in each direction.
    pub fn delay(&self, delay: Duration) {
        self.state.send_modify(|state| state.delay = delay);
    }

    /// Drops all responses. The broker still executes requests, but clients do not learn the
    /// outcome.
    pub fn drop_responses(&self) {
        self.state.send_modify(|state| state.drops_responses = true);
    }

    /// Stops traffic in both directions without closing connections, as if the broker or the
    /// network hung. Data in flight is delivered when the fault is cleared.
    pub fn stall(&self) {
        self.state.send_modify(|state| state.is_stalled = true);
    }

    /// Closes existing connections. Clients can reconnect immediately.
    pub fn cut(&self) {
        self.state.send_modify(|state| state.generation += 1);
    }

    /// Closes existing connections and rejects new ones.
    pub fn refuse(&self) {
        self.state.send_modify(|state| {
            state.generation += 1;
            state.rejects_connections = true;
        });
    }

    /// Clears all faults. If responses were being dropped, existing connections are closed, because
    /// their byte streams have gaps.
    pub fn clear(&self) {
        self.state.send_modify(|state| {
            let lost = u64::from(state.drops_responses);
            *state = FaultState { generation: state.generation + lost, ..FaultState::default() };
        });
    }
}

/// Starts the proxy and returns its address and fault controls. `upstream` holds the broker's
/// address while the broker runs.
pub(crate) async fn open(
    runtime: &tokio::runtime::Handle,
    upstream: watch::Receiver<Option<SocketAddr>>,
) -> io::Result<(SocketAddr, Faults)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let (state, state_rx) = watch::channel(FaultState::default());
    let relay_runtime = runtime.clone();
    let accepting = async move {
        while let Ok((client, _)) = listener.accept().await {
            let to = *upstream.borrow();
            let Some(to) = to.filter(|_| !state_rx.borrow().rejects_connections) else { continue };
            let state_rx = state_rx.clone();
            // Either side may disconnect at any time, so errors are ignored.
            env::spawn(&relay_runtime, async move { _ = relay(client, to, state_rx).await });
        }
    };
    // The proxy has its own runtime, so it keeps listening when the broker's shuts down.
    env::spawn(runtime, accepting);
    Ok((address, Faults { state }))
}

async fn relay(
    client: TcpStream,
    to: SocketAddr,
    mut state_rx: watch::Receiver<FaultState>,
) -> io::Result<()> {
    let generation = state_rx.borrow().generation;
    let broker = TcpStream::connect(to).await?;
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    let ((from_client, to_client), (from_broker, to_broker)) =
        (client.into_split(), broker.into_split());
    let requests = forward(from_client, to_broker, state_rx.clone(), |_| false);
    let responses =
        forward(from_broker, to_client, state_rx.clone(), |state| state.drops_responses);
    let cut = state_rx.wait_for(|state| state.generation != generation);
    tokio::select! {
        passed = futures::future::try_join(requests, responses) => passed.map(drop),
        // Also completes when the test ends and drops the sender.
        _ = cut => Ok(()),
    }
}

/// Forwards one direction. Delayed chunks are queued in order, so a delay adds latency without
/// reducing throughput.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut state_rx: watch::Receiver<FaultState>,
    should_drop: impl Fn(&FaultState) -> bool,
) -> io::Result<()> {
    let (chunks, mut due) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let read = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let count = from.read(&mut buffer).await?;
            if count == 0 {
                break;
            }
            // While stalled, stop reading, which applies backpressure to the sender. An error means
            // that the test has ended.
            let Ok(state) = state_rx.wait_for(|state| !state.is_stalled).await.map(|state| *state)
            else {
                break;
            };
            if should_drop(&state) {
                continue;
            }
            let at = env::now() + state.delay;
            if chunks.send((at, buffer[..count].to_vec())).await.is_err() {
                break;
            }
        }
        drop(chunks);
        Ok(())
    };
    let write = async {
        while let Some((at, chunk)) = due.recv().await {
            // Even a deadline in the past would wait for the timer's next tick.
            if at > env::now() {
                tokio::time::sleep_until(at).await;
            }
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    futures::future::try_join(read, write).await.map(drop)
}
