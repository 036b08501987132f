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
struct Weather {
    delay: Duration,
    refuses: bool,
    loses_answers: bool,
    stalls: bool,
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
    weather: watch::Sender<Weather>,
}

impl Faults {
    /// Adds `delay` of latency in each direction.
    pub fn delay(&self, delay: Duration) {
        self.weather.send_modify(|weather| weather.delay = delay);
    }

    /// Drops all responses. The broker still executes requests, but clients do not learn the
    /// outcome.
    pub fn lose_answers(&self) {
        self.weather.send_modify(|weather| weather.loses_answers = true);
    }

    /// Stops traffic in both directions without closing connections, as if the broker or the
    /// network hung. Data in flight is delivered when the fault is cleared.
    pub fn stall(&self) {
        self.weather.send_modify(|weather| weather.stalls = true);
    }

    /// Closes existing connections. Clients can reconnect immediately.
    pub fn cut(&self) {
        self.weather.send_modify(|weather| weather.generation += 1);
    }

    /// Closes existing connections and rejects new ones.
    pub fn refuse(&self) {
        self.weather.send_modify(|weather| {
            weather.generation += 1;
            weather.refuses = true;
        });
    }

    /// Clears all faults. If responses were being dropped, existing connections are closed, because
    /// their byte streams have gaps.
    pub fn clear(&self) {
        self.weather.send_modify(|weather| {
            let lost = u64::from(weather.loses_answers);
            *weather = Weather { generation: weather.generation + lost, ..Weather::default() };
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
    let (weather, seen) = watch::channel(Weather::default());
    let runtime_of_relays = runtime.clone();
    let accepting = async move {
        while let Ok((client, _)) = listener.accept().await {
            let to = *upstream.borrow();
            let Some(to) = to.filter(|_| !seen.borrow().refuses) else { continue };
            let seen = seen.clone();
            // Either side may disconnect at any time, so errors are ignored.
            env::spawn(&runtime_of_relays, async move { _ = relay(client, to, seen).await });
        }
    };
    // The proxy has its own runtime, so it keeps listening when the broker's shuts down.
    env::spawn(runtime, accepting);
    Ok((address, Faults { weather }))
}

async fn relay(
    client: TcpStream,
    to: SocketAddr,
    mut seen: watch::Receiver<Weather>,
) -> io::Result<()> {
    let generation = seen.borrow().generation;
    let broker = TcpStream::connect(to).await?;
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    let ((from_client, to_client), (from_broker, to_broker)) =
        (client.into_split(), broker.into_split());
    let forth = pass(from_client, to_broker, seen.clone(), |_| false);
    let back = pass(from_broker, to_client, seen.clone(), |weather| weather.loses_answers);
    let cut = seen.wait_for(|weather| weather.generation != generation);
    tokio::select! {
        passed = futures::future::try_join(forth, back) => passed.map(drop),
        // Also completes when the test ends and drops the sender.
        _ = cut => Ok(()),
    }
}

/// Forwards one direction. Delayed chunks are queued in order, so a delay adds latency without
/// reducing throughput.
async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut seen: watch::Receiver<Weather>,
    is_lost: impl Fn(&Weather) -> bool,
) -> io::Result<()> {
    let (chunks, mut due) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let read = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let count = from.read(&mut buffer).await?;
            if count == 0 {
                break;
            }
            // Not reading applies backpressure to the sender. An error means that the test has
            // ended.
            let Ok(weather) = seen.wait_for(|weather| !weather.stalls).await.map(|it| *it) else {
                break;
            };
            if is_lost(&weather) {
                continue;
            }
            let at = env::now() + weather.delay;
            if chunks.send((at, buffer[..count].to_vec())).await.is_err() {
                break;
            }
        }
        drop(chunks);
        Ok(())
    };
    let write = async {
        while let Some((at, chunk)) = due.recv().await {
            tokio::time::sleep_until(at).await;
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    futures::future::try_join(read, write).await.map(drop)
}
