//! Tests how the client handles proxy responses and HTTP/2 errors, using a minimal scripted HTTP/2
//! peer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use highwater_client::{AdminError, BreakerPolicy, Client, NewTopic};
use highwater_testing::{proxy, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fake::{Fake, TOPIC, soon};

/// How the proxy handles calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Script {
    /// Forward them to the broker.
    Pass,
    /// Respond with an HTTP status and an HTML page.
    Page(u16),
    /// Respond with an HTTP status and no body.
    Bare(u16),
    /// Send GOAWAY with this HTTP/2 error code, marking the call as not processed.
    GoAway(u8),
    /// Send RST_STREAM with this error code.
    Reset(u8),
    /// Never respond.
    Hang,
}

const NO_ERROR: u8 = 0;
const REFUSED_STREAM: u8 = 7;
const CANCEL: u8 = 8;
const ENHANCE_YOUR_CALM: u8 = 11;

/// Frame types.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
/// Frame flags.
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

struct Proxy {
    server: proxy::Proxy<Script>,
    /// The number of scripted responses sent.
    responses: Arc<AtomicUsize>,
    /// The number of pings received.
    pings: Arc<AtomicUsize>,
}

impl Proxy {
    async fn start(upstream: SocketAddr) -> Self {
        let (responses, pings) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let counts = (Arc::clone(&responses), Arc::clone(&pings));
        let serve = move |client, _, script| {
            let counts = counts.clone();
            async move {
                match script {
                    Script::Pass => proxy::forward(client, upstream).await,
                    script => respond(client, script, &counts).await,
                }
            }
        };
        Self { server: proxy::Proxy::start(Script::Pass, serve).await, responses, pings }
    }
}

fn frame(kind: u8, flags: u8, stream: [u8; 4], payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let mut frame = length[1..].to_vec();
    frame.extend([kind, flags]);
    frame.extend(stream);
    frame.extend(payload);
    frame
}

/// Encodes the status and, for a page, the content type as HPACK literals. Both names are in the
/// static table.
fn headers(status: u16, is_page: bool) -> Vec<u8> {
    let mut block = vec![0x08, 3];
    block.extend(status.to_string().bytes());
    if is_page {
        block.extend([0x0f, 0x10, 9]);
        block.extend(b"text/html");
    }
    block
}

async fn respond(
    mut client: TcpStream,
    script: Script,
    (responses, pings): &(Arc<AtomicUsize>, Arc<AtomicUsize>),
) -> std::io::Result<()> {
    let connection = [0; 4];
    client.read_exact(&mut [0; 24]).await?;
    client.write_all(&frame(SETTINGS, 0, connection, &[])).await?;
    loop {
        let mut head = [0; 9];
        client.read_exact(&mut head).await?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let mut payload = vec![0; length];
        client.read_exact(&mut payload).await?;
        let (kind, flags, stream) = (head[3], head[4], [head[5], head[6], head[7], head[8]]);
        if kind == SETTINGS && flags & ACK == 0 {
            client.write_all(&frame(SETTINGS, ACK, connection, &[])).await?;
        }
        if kind == PING && flags & ACK == 0 {
            pings.fetch_add(1, Ordering::SeqCst);
            client.write_all(&frame(PING, ACK, connection, &payload)).await?;
        }
        if kind != HEADERS {
            continue;
        }
        let reply = match script {
            Script::Pass | Script::Hang => continue,
            Script::Page(status) => {
                let mut reply = frame(HEADERS, END_HEADERS, stream, &headers(status, true));
                reply.extend(frame(DATA, END_STREAM, stream, b"<html>Please try again</html>"));
                reply
            }
            Script::Bare(status) => {
                frame(HEADERS, END_HEADERS | END_STREAM, stream, &headers(status, false))
            }
            Script::GoAway(reason) => frame(GOAWAY, 0, connection, &[0, 0, 0, 0, 0, 0, 0, reason]),
            Script::Reset(reason) => frame(RST_STREAM, 0, stream, &[0, 0, 0, reason]),
        };
        client.write_all(&reply).await?;
        responses.fetch_add(1, Ordering::SeqCst);
    }
}

/// Starts a broker behind a proxy, and a client that knows only the proxy's address.
async fn behind_a_proxy() -> (Fake, Proxy, Client) {
    let fake = Fake::start(1, 1).await;
    let broker = fake.world.lock().addresses[0];
    let proxy = Proxy::start(broker).await;
    fake.world.lock().addresses[0] = proxy.server.address;
    // Disable the circuit breaker, so that each call returns its own error.
    let breaker = BreakerPolicy { calls_min: u32::MAX, ..BreakerPolicy::default() };
    let builder =
        Client::builder().servers(proxy.server.address.to_string()).connection_breaker(breaker);
    let client = soon(builder.request_timeout(Duration::from_secs(2)).connect()).await.unwrap();
    (fake, proxy, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn proxy_responses_map_to_the_right_errors() {
    let (_fake, proxy, client) = behind_a_proxy().await;
    // Each case has a script and the expected reason, `is_retriable` and `may_have_been_written`.
    let mut cases = vec![
        (Script::Page(403), "PERMISSION_DENIED", false, false),
        (Script::Page(404), "UNIMPLEMENTED", false, false),
        (Script::Page(200), "CONNECTION", true, true),
        (Script::Page(500), "CONNECTION", true, true),
        (Script::Reset(CANCEL), "CONNECTION", true, true),
        (Script::GoAway(ENHANCE_YOUR_CALM), "RESOURCE_EXHAUSTED", true, true),
        (Script::GoAway(NO_ERROR), "CONNECTION", true, false),
        (Script::Hang, "CONNECTION", true, true),
    ];
    for status in [429, 502, 503, 504] {
        cases.push((Script::Page(status), "CONNECTION", true, true));
        cases.push((Script::Bare(status), "CONNECTION", true, true));
    }
    for (script, reason, retriable, may_have_been_written) in cases {
        proxy.server.reset(script);
        // The first call may still use a connection that was closed.
        until(format_args!("{script:?} is read as {reason}"), async || {
            let before = proxy.responses.load(Ordering::SeqCst);
            let created = client.admin().create_topic(NewTopic::new(TOPIC)).await;
            let Err(AdminError::Refused(refusal)) = created else { panic!("{created:?}") };
            let is_answer =
                script == Script::Hang || proxy.responses.load(Ordering::SeqCst) > before;
            let actual =
                (refusal.reason(), refusal.is_retriable(), refusal.may_have_been_written());
            is_answer && actual == (reason, retriable, may_have_been_written)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_and_events_resume_when_the_proxy_recovers() {
    let (fake, proxy, client) = behind_a_proxy().await;
    let producer = client.producer(TOPIC).build();
    let admin = client.admin();
    for (number, script) in [
        Script::Page(503),
        Script::Bare(502),
        Script::GoAway(NO_ERROR),
        Script::Reset(REFUSED_STREAM),
    ]
    .into_iter()
    .enumerate()
    {
        proxy.server.reset(script);
        let before = proxy.responses.load(Ordering::SeqCst);
        let recovery = async {
            until("the proxy's first error response", async || {
                proxy.responses.load(Ordering::SeqCst) > before
            })
            .await;
            proxy.server.reset(Script::Pass);
        };
        let sent = async { producer.send(number.to_string()).await?.await };
        let (info, sent, ()) = futures::join!(soon(admin.cluster_info()), soon(sent), recovery);
        assert_eq!(info.unwrap().nodes.len(), 1);
        assert_eq!(sent.unwrap().offset, i64::try_from(number).unwrap());
    }
    assert_eq!(fake.world.lock().logs[0].values(), ["0", "1", "2", "3"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn idle_connection_sends_no_pings() {
    let (_fake, proxy, client) = behind_a_proxy().await;
    proxy.server.reset(Script::Bare(503));
    let before = proxy.responses.load(Ordering::SeqCst);
    until("a connection", async || {
        _ = client.admin().cluster_info().await;
        proxy.responses.load(Ordering::SeqCst) > before
    })
    .await;
    // Slightly longer than the keepalive interval of a connection with open calls.
    tokio::time::sleep(Duration::from_secs(12)).await;
    assert_eq!(proxy.pings.load(Ordering::SeqCst), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_produce_streams_do_not_block_other_calls() {
    let fake = Fake::start(1, 1).await;
    fake.fill(0, (0..3).map(|number| number.to_string()));
    let client = fake.client().await;
    let producers: Vec<_> = (0..6).map(|_| client.producer(TOPIC).build()).collect();
    for producer in &producers {
        soon(async { producer.send("first").await?.await }).await.unwrap();
    }
    fake.world.lock().stalled_node = Some(0);
    // Send more than the connection's flow-control window.
    let mut tickets = Vec::new();
    for number in 0..42 {
        let large = vec![7; 1 << 20];
        tickets.push(soon(producers[number % 6].send(large)).await.unwrap());
    }
    tokio::time::sleep(Duration::from_millis(300)).await;
    soon(client.admin().cluster_info()).await.unwrap();
    let mut events = soon(client.consumer(TOPIC).subscribe()).await.unwrap();
    soon(futures::StreamExt::next(&mut events)).await.unwrap().unwrap();
    fake.world.lock().stalled_node = None;
    for ticket in tickets {
        soon(ticket).await.unwrap();
    }
}
