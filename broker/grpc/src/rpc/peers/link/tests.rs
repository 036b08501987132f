//! Both ends of a link, over an in-memory connection.

use std::future::{pending, ready};
use std::io;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncWriteExt, duplex};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::framed::Framed;
use super::*;
use crate::rpc::peers::batches::tests::{batch, message};
use crate::rpc::peers::keepalive::SILENCE_MAX;
use crate::rpc::peers::queue::Queue;

const TIMEOUT: Duration = Duration::from_secs(60);

fn hello(node_id: u64) -> PeerHello {
    PeerHello { node_id, ..PeerHello::default() }
}

/// Accepts node 1, and responds to a publish after as many milliseconds as it has batches.
struct Recorder(mpsc::UnboundedSender<PeerBatch>);

impl Listener for Recorder {
    fn accept(&self, from: &PeerHello) -> Result<PeerHello, String> {
        (from.node_id == 1).then(|| hello(2)).ok_or_else(|| "unknown node".to_owned())
    }

    fn deliver(&self, from: u64, batch: PeerBatch) {
        assert_eq!(from, 1);
        self.0.send(batch).unwrap();
    }

    fn publish(&self, _: u64, request: ForwardBatchesRequest) -> Call<'_> {
        let count = request.requests.len();
        let response = ForwardBatchesResponse { results: vec![Default::default(); count] };
        tokio::time::sleep(Duration::from_millis(count as u64)).map(|()| response).boxed()
    }
}

fn publish(batches: usize) -> ForwardBatchesRequest {
    ForwardBatchesRequest { requests: vec![Default::default(); batches], ..Default::default() }
}

/// Both ends of an established link. Neither runs until it is polled.
struct Ends {
    link: Link,
    queue: Queue,
    listener: BoxFuture<'static, io::Result<()>>,
    delivered: mpsc::UnboundedReceiver<PeerBatch>,
    closing: CancellationToken,
}

async fn try_connect(node: u64, buffer_bytes: usize) -> io::Result<Ends> {
    let ((near, far), (deliver, delivered)) = (duplex(buffer_bytes), mpsc::unbounded_channel());
    let closing = CancellationToken::new();
    let closed = closing.clone().cancelled_owned();
    let mut listener =
        async move { serve(Box::new(far), &Recorder(deliver), closed).await }.boxed();
    let ((queue, queued), own) = (Queue::new(Arc::default()), hello(node));
    let (link, answer) = tokio::select! {
        opened = Link::open(Box::new(near), &own, queued) => opened?,
        Err(error) = &mut listener => panic!("{error}"),
    };
    assert_eq!(answer, hello(2));
    Ok(Ends { link, queue, listener, delivered, closing })
}

async fn connect(buffer_bytes: usize) -> Ends {
    try_connect(1, buffer_bytes).await.unwrap()
}

#[tokio::test]
async fn batches_arrive_in_order_whoever_writes_them_and_however_they_are_split() {
    for buffer_bytes in [61, 5_000, 1 << 20] {
        let Ends { link, queue, listener, mut delivered, .. } = connect(buffer_bytes).await;
        let sizes = [0, 10, 5_000, 10, 200_000, 10, 10, 30_000].into_iter().cycle().take(64);
        let sent = (0..).zip(sizes).map(|(group, bytes)| batch(vec![message(group, bytes); 2]));
        let sent = Vec::from_iter(sent);
        let exchange = async {
            let mut written_by_sender = 0;
            for some in sent.chunks(3) {
                tokio::task::yield_now().await;
                for batch in some {
                    match link.try_send(batch.clone()) {
                        Some(batch) => assert!(queue.push(batch)),
                        None => written_by_sender += 1,
                    }
                }
                for batch in some {
                    assert!(delivered.recv().await.unwrap() == *batch, "{buffer_bytes}");
                }
            }
            assert!((1..sent.len()).contains(&written_by_sender), "{written_by_sender}");
        };
        tokio::select! {
            () = exchange => {}
            ended = link.run(pending::<()>()) => panic!("{ended:?}"),
            ended = listener => panic!("{ended:?}"),
        }
    }
}

#[tokio::test]
async fn rejected_node_learns_the_reason() {
    let error = try_connect(3, 1 << 10).await.map(drop).unwrap_err();
    assert_eq!(error.to_string(), "unknown node");
}

#[tokio::test(start_paused = true)]
async fn calls_are_limited_and_a_stopping_node_responds_to_all_that_it_was_sent() {
    let Ends { link, queue: _queue, listener, closing, .. } = connect(1 << 20).await;
    let calls = async {
        tokio::task::yield_now().await;
        assert!(link.try_publish(&publish(100_000), TIMEOUT).is_none(), "too large");
        let sizes = (1..=CALLS_MAX).rev().map(|size| 10 * size);
        let sent = sizes.map(|size| (size, link.try_publish(&publish(size), TIMEOUT).unwrap()));
        let sent = Vec::from_iter(sent);
        assert!(link.try_publish(&publish(1), TIMEOUT).is_none(), "too many");
        closing.cancel();
        for (size, response) in sent.into_iter().rev() {
            assert_eq!(response.await.unwrap().results.len(), size);
            assert!(link.try_publish(&publish(1), TIMEOUT).is_none(), "the peer is stopping");
        }
    };
    tokio::select! {
        (ended, ()) = futures::future::join(link.run(pending::<()>()), calls) => ended.unwrap(),
        ended = listener => panic!("{ended:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn closing_link_waits_only_for_the_calls_that_are_still_awaited() {
    let Ends { link, queue: _queue, listener, .. } = connect(1 << 20).await;
    assert!(link.run(pending::<()>()).now_or_never().is_none());
    let awaited = link.try_publish(&publish(10), TIMEOUT).unwrap();
    // Its response would take longer than the test waits.
    drop(link.try_publish(&publish(5_000), TIMEOUT).unwrap());
    tokio::select! {
        ended = link.run(ready(())) => ended.unwrap(),
        ended = tokio::time::timeout(Duration::from_secs(1), listener) => panic!("{ended:?}"),
    }
    assert_eq!(awaited.await.unwrap().results.len(), 10);
}

#[tokio::test(start_paused = true)]
async fn listener_cancels_a_call_that_its_caller_no_longer_waits_for() {
    let Ends { link, queue: _queue, listener, .. } = connect(1 << 20).await;
    let calls = async {
        tokio::task::yield_now().await;
        let late = link.try_publish(&publish(200), Duration::from_millis(100)).unwrap();
        let punctual = link.try_publish(&publish(300), TIMEOUT).unwrap();
        late.await.unwrap_err();
        assert_eq!(punctual.await.unwrap().results.len(), 300);
    };
    tokio::select! {
        () = calls => {}
        ended = link.run(pending::<()>()) => panic!("{ended:?}"),
        ended = listener => panic!("{ended:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn idle_link_stays_open_and_each_end_notices_that_the_other_is_silent() {
    let Ends { link, queue: _queue, mut listener, mut delivered, .. } = connect(1 << 10).await;
    tokio::select! {
        () = tokio::time::sleep(SILENCE_MAX * 5) => {}
        ended = link.run(pending::<()>()) => panic!("{ended:?}"),
        ended = &mut listener => panic!("{ended:?}"),
    }
    assert!(delivered.try_recv().is_err(), "a keepalive is no sign that the node works");
    assert_eq!(link.round_trip(), Duration::ZERO, "each ping has had its pong");
    assert_eq!(link.run(pending::<()>()).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    assert_eq!(listener.await.unwrap_err().kind(), io::ErrorKind::TimedOut);
}

#[tokio::test]
async fn link_and_its_calls_fail_when_the_peer_exits() {
    let Ends { link, queue: _queue, listener, .. } = connect(1 << 10).await;
    assert!(link.run(pending::<()>()).now_or_never().is_none());
    let response = link.try_publish(&publish(1), TIMEOUT).unwrap();
    drop(listener);
    link.run(pending::<()>()).await.unwrap_err();
    response.await.unwrap_err();
    assert!(link.try_publish(&publish(1), TIMEOUT).is_none());
}

#[tokio::test]
async fn invalid_frame_is_an_error() {
    let cases: [(&[u8], &str); 3] = [
        (&[0, 0, 0, 0, 11], "11 bytes is too large"),
        (&[1, 0, 0, 0, 0], "unknown flags"),
        (&[0, 0, 0, 0, 1, 0x0a], "failed to decode"),
    ];
    for (bytes, expected) in cases {
        let (mut near, far) = duplex(1 << 10);
        near.write_all(bytes).await.unwrap();
        let error = Framed::new(Box::new(far)).receive::<PeerHello>(10).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
