//! What the generated Rust client cannot send: compressed messages.

use std::io::Write;

use bytes::Bytes;
use flate2::write::GzEncoder;
use h2::client::SendRequest;
use highwater_proto::pubsub::v1::{SubscribeRequest, SubscribeResponse};
use prost::Message;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::{event, open, request};
use crate::harness::{TestBroker, soon};

/// Returns a client, and the task of its connection.
async fn connect(broker: &TestBroker) -> (SendRequest<Bytes>, JoinSet<Result<(), h2::Error>>) {
    let socket = TcpStream::connect(broker.broker.client_addr()).await.unwrap();
    let (client, connection) = h2::client::handshake(socket).await.unwrap();
    (client, JoinSet::from_iter([connection]))
}

fn gzip(message: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(message).unwrap();
    encoder.finish().unwrap()
}

/// Sends one message with the compression flag. Returns the first response, or the status code.
async fn call(client: &mut SendRequest<Bytes>, method: &str, data: &[u8]) -> Result<Bytes, String> {
    let head =
        http::Request::post(format!("http://node/highwater.pubsub.v1.PubSubService/{method}"))
            .header("content-type", "application/grpc")
            .header("grpc-encoding", "gzip");
    let (response, mut stream) = client.send_request(head.body(()).unwrap(), false).unwrap();
    let length = u32::try_from(data.len()).unwrap().to_be_bytes();
    stream.send_data([&[1][..], &length, data].concat().into(), true).unwrap();
    let (head, mut body) = soon("the response", response).await.unwrap().into_parts();
    match head.headers.get("grpc-status") {
        Some(code) => Err(code.to_str().unwrap().to_owned()),
        None => Ok(soon("a message", body.data()).await.unwrap().unwrap().slice(5..)),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gzip_requests_are_decompressed_within_the_size_limit() {
    let broker = TestBroker::start().await;
    broker.clients().create_topic("orders", 1).await;
    let (mut client, _connection) = connect(&broker).await;
    let events = vec![event(None, &"x".repeat(1_000_000)); 3];
    let publish = gzip(&request("orders", "", events).encode_to_vec());
    call(&mut client, "Publish", &publish).await.unwrap();

    let mut subscribe = SubscribeRequest::default();
    subscribe.open = Some(open("orders", "", ""));
    let response = call(&mut client, "Subscribe", &gzip(&subscribe.encode_to_vec())).await;
    assert_eq!(SubscribeResponse::decode(response.unwrap()).unwrap().open, subscribe.open);

    let with_size = |bytes: u32| [&publish[..publish.len() - 4], &bytes.to_le_bytes()].concat();
    let (internal, invalid_argument) = (Err("13".to_owned()), Err("3".to_owned()));
    assert_eq!(call(&mut client, "Publish", &with_size(100)).await, internal);
    assert_eq!(call(&mut client, "Publish", &with_size(1 << 30)).await, invalid_argument);
    assert_eq!(call(&mut client, "Publish", b"no").await, internal);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_compressions_are_rejected_with_the_supported_ones() {
    let broker = TestBroker::start().await;
    let (mut client, _connection) = connect(&broker).await;
    let head = http::Request::post("http://node/highwater.pubsub.v1.PubSubService/Subscribe")
        .header("content-type", "application/grpc")
        .header("grpc-encoding", "zstd");
    let (response, _stream) = client.send_request(head.body(()).unwrap(), true).unwrap();
    let response = soon("the response", response).await.unwrap();
    assert_eq!(response.headers()["grpc-status"], "12");
    assert_eq!(response.headers()["grpc-accept-encoding"], "identity,gzip");
}
