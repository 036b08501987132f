//! h2 at both ends of a network that is slow, or that stops delivering.
#![expect(clippy::disallowed_methods, reason = "the tests spawn the two ends and their network")]

use std::future::pending;

use bytes::Bytes;
use h2::{Ping, PingPong, RecvStream};
use http::{Request, Response};
use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
use tokio::time::{sleep, timeout};

use super::*;
use crate::rpc::FRAME_BYTES_MAX;
use crate::rpc::peers::keepalive::{INTERVAL, SILENCE_MAX};

/// It takes more than a minute in each direction.
const MESSAGE_BYTES: usize = 1 << 20;
const BYTES_PER_SECOND: usize = 16 << 10;
/// How long a connection is idle before its call.
const QUIET: Duration = SILENCE_MAX.saturating_mul(2);
/// A message blocks its sender, or disappears into the network's buffers at once.
const BUFFER_SIZES: [usize; 3] = [4, 64 << 10, 8 << 20];

/// Delivers slowly, until `time` has passed. Both ends then stay open.
async fn deliver_for(time: Duration, near: DuplexStream, far: DuplexStream) {
    async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
        while let Ok(1..) =
            tokio::io::copy(&mut (&mut from).take(BYTES_PER_SECOND as u64 / 10), &mut to).await
        {
            sleep(INTERVAL / 10).await;
        }
        _ = to.shutdown().await;
    }
    let (mut near, mut far) = (tokio::io::split(near), tokio::io::split(far));
    let both = async { tokio::join!(copy(&mut near.0, &mut far.1), copy(&mut far.0, &mut near.1)) };
    _ = timeout(time, both).await;
    pending::<()>().await;
}

async fn ping_regularly(mut pings: PingPong) {
    while pings.ping(Ping::opaque()).await.is_ok() {
        sleep(PING_INTERVAL).await;
    }
}

async fn read_all(mut body: RecvStream) -> Result<Vec<u8>, h2::Error> {
    let mut all = Vec::new();
    while let Some(data) = body.data().await {
        all.extend(data?);
    }
    Ok(all)
}

/// Echoes each request once it is complete.
async fn serve(wire: Box<dyn Wire>) -> Result<(), h2::Error> {
    let mut settings = h2::server::Builder::new();
    settings.max_frame_size(FRAME_BYTES_MAX).initial_window_size(FRAME_BYTES_MAX);
    settings.initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    let mut connection = settings.handshake::<_, Bytes>(wire).await?;
    tokio::spawn(ping_regularly(connection.ping_pong().unwrap()));
    while let Some((request, mut responder)) = connection.accept().await.transpose()? {
        tokio::spawn(async move {
            let body = read_all(request.into_body()).await?;
            responder.send_response(Response::new(()), false)?.send_data(body.into(), true)
        });
    }
    Ok(())
}

/// Sends `message` after a quiet time, and returns the response.
async fn call(wire: Box<dyn Wire>, message: Bytes) -> Result<Vec<u8>, h2::Error> {
    let mut settings = h2::client::Builder::new();
    settings.max_frame_size(FRAME_BYTES_MAX).initial_window_size(FRAME_BYTES_MAX);
    settings.initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    let (mut client, mut connection) = settings.handshake::<_, Bytes>(wire).await?;
    tokio::spawn(ping_regularly(connection.ping_pong().unwrap()));
    let connection = tokio::spawn(connection);
    sleep(QUIET).await;
    let response = async {
        let request = Request::post("http://node/").body(()).unwrap();
        let (response, mut body) = client.send_request(request, false)?;
        body.send_data(message, true)?;
        read_all(response.await?.into_body()).await
    };
    match response.await {
        Ok(response) => Ok(response),
        Err(error) => Err(connection.await.unwrap().err().unwrap_or(error)),
    }
}

/// Returns the client's and the server's end of a network.
fn connect(buffer_bytes: usize, works_for: Duration) -> (Box<dyn Wire>, Box<dyn Wire>) {
    let ((client, near), (far, server)) = (duplex(buffer_bytes), duplex(buffer_bytes));
    tokio::spawn(deliver_for(works_for, near, far));
    (with_http2_keepalive(Box::new(client), None), with_http2_keepalive(Box::new(server), None))
}

fn message() -> Bytes {
    (0..=250).cycle().take(MESSAGE_BYTES).collect()
}

#[tokio::test(start_paused = true)]
async fn large_messages_cross_a_slow_network_unchanged() {
    for buffer_bytes in BUFFER_SIZES {
        let (client, server) = connect(buffer_bytes, Duration::from_secs(3_600));
        tokio::spawn(serve(server));
        assert!(call(client, message()).await.unwrap() == message(), "{buffer_bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn both_ends_give_up_once_the_network_stops_delivering() {
    // While the connection is idle, during the request, and during the response.
    let moments = [QUIET - INTERVAL, QUIET + 20 * INTERVAL, QUIET + 90 * INTERVAL];
    for (buffer_bytes, works_for) in BUFFER_SIZES.iter().flat_map(|it| moments.map(|at| (*it, at)))
    {
        let (client, server) = connect(buffer_bytes, works_for);
        let both = async { tokio::join!(call(client, message()), serve(server)) };
        let ended = timeout(works_for + SILENCE_MAX + 2 * INTERVAL, both).await;
        let (called, served) = ended.unwrap_or_else(|_| panic!("{buffer_bytes}, {works_for:?}"));
        for error in [called.unwrap_err(), served.unwrap_err()] {
            assert_eq!(
                error.get_io().map(io::Error::kind),
                Some(io::ErrorKind::TimedOut),
                "{error}"
            );
        }
    }
}
