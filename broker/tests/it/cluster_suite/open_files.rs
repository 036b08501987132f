//! A node with a low limit on open files keeps enough of them for storage, peers and operators.

use std::io::Read;

use highwater_client::{Client, NewTopic};
use highwater_testing::free_address;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::processes::{Process, healthy, partition_dir, read_all};
use crate::harness::*;

const FILES_MAX: u32 = 256;
const REJECTION: &str = "its limit of 256 open files allows: raise it (ulimit -Hn";

/// The first bytes of each protocol, after which the broker keeps an idle connection open.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const HTTP1: &[u8] = b"GET / HTTP/1.1\r\n";
const KAFKA: &[u8] = b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\0\0";

/// Opens more connections than the node has descriptors, on the listeners in turn.
async fn flood(listeners: &[(&str, &[u8])]) -> Vec<TcpStream> {
    let mut streams = Vec::new();
    for (&(address, greeting), _) in listeners.iter().cycle().zip(0..2 * FILES_MAX) {
        let mut stream = soon("connecting", TcpStream::connect(address)).await.unwrap();
        // The broker may have rejected it already.
        let _ = stream.write_all(greeting).await;
        streams.push(stream);
    }
    streams
}

/// Returns what a listener sends to a new connection before it closes it.
async fn rejection(address: &str) -> String {
    let mut bytes = Vec::new();
    let mut stream = TcpStream::connect(address).await.unwrap();
    soon("a rejection", stream.read_to_end(&mut bytes)).await.unwrap();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the headers of the append journal's halves. A checkpoint rewrites one.
fn journal_headers(node: &Process) -> [[u8; 32]; 2] {
    ["appends-a.journal", "appends-b.journal"].map(|name| {
        let mut header = [0; 32];
        std::fs::File::open(node.data_dir.join(name)).unwrap().read_exact(&mut header).unwrap();
        header
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn floods_of_connections_leave_descriptors_for_storage_peers_and_operators() {
    highwater_broker::open_files::raise_limit();
    let dir = tempfile::tempdir().unwrap();
    let [internal, kafka, web, registry] = [(); 4].map(|()| free_address());
    let flags = [
        format!("--seeds={internal}"),
        format!("--kafka-listen={kafka}"),
        format!("--web-listen={web}"),
        format!("--schema-listen={registry}"),
    ];
    let mut node = Process::prepare(dir.path().join("node"), &internal, &flags);
    node.files_max = Some(FILES_MAX);
    node.run();
    node.ready().await;
    let client = Client::connect(&node.client_address).await.unwrap();
    let topic = NewTopic::new("orders").partitions(1).config("segment.bytes", "1MiB");
    client.admin().create_topic(topic).await.unwrap();
    let producer = client.producer("orders").build();
    let publish = async || {
        // Larger events would bypass the journal.
        let ticket = producer.send("x".repeat(80_000)).await.unwrap();
        soon("an acknowledgement", ticket).await.unwrap();
    };
    publish().await;

    let grpc = node.client_address.as_str();
    let _clients =
        flood(&[(grpc, HTTP2), (&*kafka, KAFKA), (&*web, HTTP1), (&*registry, HTTP1)]).await;
    for address in [grpc, web.as_str(), registry.as_str()] {
        until("a rejection", || async { rejection(address).await.contains(REJECTION) }).await;
    }
    assert!(node.metric("highwater_connections_refused_total").await.unwrap() > 0.0);
    let socket = format!("unix:{}", node.data_dir.join("admin.sock").display());
    healthy(&Client::connect(&socket).await.unwrap()).await;
    let mut peer = TcpStream::connect(&internal).await.unwrap();
    peer.write_all(HTTP2).await.unwrap();
    let mut frame = [0; 9];
    soon("the broker's settings", peer.read_exact(&mut frame)).await.unwrap();
    assert_ne!(frame[..3], [0; 3], "a rejection starts with empty settings");

    let _others = flood(&[(&*internal, HTTP2), (&*node.http_address, HTTP1)]).await;
    let (headers, mut published) = (journal_headers(&node), 1);
    while journal_headers(&node) == headers {
        assert!(published < 2_000, "the journal had no checkpoint");
        publish().await;
        published += 1;
    }
    let files = std::fs::read_dir(partition_dir(&node)).unwrap().map(|file| file.unwrap().path());
    assert!(files.filter(|path| path.extension().is_some_and(|it| it == "log")).count() > 1);

    // These replicas need descriptors that the flood holds.
    client.admin().create_topic(NewTopic::new("wide").partitions(130)).await.unwrap();
    healthy(&client).await;
    let error = client.admin().create_topic(NewTopic::new("wider").partitions(50)).await;
    assert!(error.unwrap_err().to_string().contains("may open only 256 files"));
    assert_eq!(read_all(&client, "orders").await[0].len(), published);

    let log = node.log_output();
    assert!(!log.contains("Too many open files") && log.contains(REJECTION), "{log}");
    assert_eq!(log.matches("but limits.connections is 10000: raise the limit").count(), 1, "{log}");
}
