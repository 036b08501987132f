//! Load balancers and tunnels for tests.

use std::net::SocketAddr;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use highwater_testing::proxy::{Proxy, connect, forward_in_turn};
use tokio::net::TcpStream;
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

pub(super) async fn start(mode: Mode) -> Proxy<Mode> {
    let serve = |client, turn, mode| async move {
        match mode {
            Mode::Silent => std::future::pending().await,
            Mode::Connections(targets) => forward_in_turn(client, turn, targets).await.ok(),
            Mode::Calls(targets) => balance_calls(client, turn, targets).await,
        }
    };
    Proxy::start(mode, serve).await
}

async fn balance_calls(client: TcpStream, first: usize, targets: Vec<SocketAddr>) -> Option<()> {
    let (mut tasks, mut brokers) = (JoinSet::new(), Vec::new());
    for target in targets {
        let (broker, connection) = h2::client::handshake(connect(target).await.ok()?).await.ok()?;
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
