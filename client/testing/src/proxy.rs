//! A TCP proxy for Highwater's own tests. It is not part of the supported API.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Listens on a loopback port, and serves each connection according to its current mode `M`.
/// Dropping it closes the connections.
#[derive(Debug)]
pub struct Proxy<M = Vec<SocketAddr>> {
    /// Where it listens.
    pub address: SocketAddr,
    mode: watch::Sender<M>,
    _task: JoinSet<()>,
}

impl Proxy {
    /// Forwards each connection to the next of `targets`, or closes it if there is none.
    pub async fn to(targets: Vec<SocketAddr>) -> Self {
        Self::start(targets, forward_in_turn).await
    }
}

impl<M: Clone + Send + Sync + 'static> Proxy<M> {
    /// Calls `serve` with each connection, the number of earlier ones, and the mode.
    pub async fn start<F>(
        mode: M,
        serve: impl Fn(TcpStream, usize, M) -> F + Send + 'static,
    ) -> Self
    where
        F: Future + Send + 'static,
    {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("a bound socket has an address");
        let (mode, current) = watch::channel(mode);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            for turn in 0..=usize::MAX {
                let (client, _) = listener.accept().await.expect("the proxy accepts");
                while connections.try_join_next().is_some() {}
                _ = client.set_nodelay(true);
                let mut changes = current.clone();
                let mode = changes.borrow_and_update().clone();
                let serving = serve(client, turn, mode);
                connections.spawn(async move {
                    tokio::select! {
                        // No byte passes after a reset.
                        biased;
                        _ = changes.changed() => {}
                        _ = serving => {}
                    }
                });
            }
        });
        Self { address, mode, _task: task }
    }

    /// Closes all connections, and serves new ones according to `mode`.
    pub fn reset(&self, mode: M) {
        self.mode.send_replace(mode);
    }
}

/// Connects without Nagle's algorithm, which would delay small requests.
pub async fn connect(target: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let server = TcpStream::connect(target).await?;
    server.set_nodelay(true)?;
    Ok(server)
}

/// Passes bytes between `client` and `target` until either disconnects.
pub async fn forward(mut client: TcpStream, target: impl ToSocketAddrs) -> io::Result<()> {
    tokio::io::copy_bidirectional(&mut client, &mut connect(target).await?).await.map(drop)
}

/// Like [`forward`], to the one of `targets` whose `turn` it is.
pub async fn forward_in_turn(
    client: TcpStream,
    turn: usize,
    targets: Vec<SocketAddr>,
) -> io::Result<()> {
    let target = targets.iter().copied().cycle().nth(turn);
    forward(client, target.ok_or(io::ErrorKind::ConnectionRefused)?).await
}
