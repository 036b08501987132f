//! Load balancers and tunnels for tests.

use std::net::SocketAddr;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// What a proxy does with its connections.
#[derive(Clone, Debug)]
pub(super) enum Mode {
    /// Accepts them and never responds.
    Silent,
    /// Passes each connection to the next address.
    Connections(Vec<SocketAddr>),
    /// Passes each call to the next address.
    Calls(Vec<SocketAddr>),
}

pub(super) struct Proxy {
    pub(super) address: String,
    mode: watch::Sender<Mode>,
    _task: JoinSet<()>,
}

impl Proxy {
    pub(super) async fn start(mode: Mode) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (mode, current) = watch::channel(mode);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            for turn in 0_usize.. {
                let (client, _) = listener.accept().await.unwrap();
                let mut changes = current.clone();
                let mode = changes.borrow_and_update().clone();
                connections.spawn(async move {
                    tokio::select! {
                        _ = changes.changed() => {}
                        _ = serve(client, turn, mode) => {}
                    }
                });
            }
        });
        Self { address, mode, _task: task }
    }

    /// Closes all connections, and treats new ones according to `mode`.
    pub(super) fn reset(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }
}

async fn serve(mut client: TcpStream, turn: usize, mode: Mode) -> Option<()> {
    client.set_nodelay(true).ok()?;
    match mode {
        Mode::Silent => std::future::pending().await,
        Mode::Connections(targets) => {
            let mut broker = connect(*targets.iter().cycle().nth(turn)?).await?;
            tokio::io::copy_bidirectional(&mut client, &mut broker).await.ok().map(drop)
        }
        Mode::Calls(targets) => balance_calls(client, turn, targets).await,
    }
}

async fn connect(target: SocketAddr) -> Option<TcpStream> {
    let broker = TcpStream::connect(target).await.ok()?;
    broker.set_nodelay(true).ok()?;
    Some(broker)
}

async fn balance_calls(client: TcpStream, first: usize, targets: Vec<SocketAddr>) -> Option<()> {
    let (mut tasks, mut brokers) = (JoinSet::new(), Vec::new());
    for target in targets {
        let (broker, connection) = h2::client::handshake(connect(target).await?).await.ok()?;
        tasks.spawn(async move { connection.await.ok() });
        brokers.push(broker);
    }
    let mut calls = h2::server::handshake(client).await.ok()?;
    for turn in first.. {
        let (request, respond) = calls.accept().await?.ok()?;
        tasks.spawn(pass_call(brokers[turn % brokers.len()].clone(), request, respond));
    }
    None
}

async fn pass_call(
    broker: h2::client::SendRequest<Bytes>,
    request: http::Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) -> Option<()> {
    let (head, requests) = request.into_parts();
    let request = http::Request::from_parts(head, ());
    let (response, to_broker) = broker.ready().await.ok()?.send_request(request, false).ok()?;
    let responses = async {
        let (head, body) = response.await.ok()?.into_parts();
        let is_complete = body.is_end_stream();
        let response = http::Response::from_parts(head, ());
        let to_client = respond.send_response(response, is_complete).ok()?;
        if is_complete { Some(()) } else { copy(body, to_client).await }
    };
    let (sent, received) = tokio::join!(copy(requests, to_broker), responses);
    sent.and(received)
}

async fn copy(mut from: RecvStream, mut to: SendStream<Bytes>) -> Option<()> {
    while let Some(data) = from.data().await {
        let Ok(data) = data else {
            to.send_reset(h2::Reason::CANCEL);
            return None;
        };
        from.flow_control().release_capacity(data.len()).ok()?;
        to.send_data(data, false).ok()?;
    }
    match from.trailers().await.ok()? {
        Some(trailers) => to.send_trailers(trailers).ok(),
        None => to.send_data(Bytes::new(), true).ok(),
    }
}
