//! Fuzzes every API and version with mutated requests. Each gets a response or closes its
//! connection, without affecting other clients.

use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use futures::StreamExt;
use uuid::Uuid;

use super::versions::{offered, request};
use super::*;

/// The number of mutated copies of each request.
const COPIES: u64 = 24;
/// How long to wait for a response, since some requests block by design.
const TIMEOUT: Duration = Duration::from_millis(100);

/// A deterministic pseudorandom number generator.
struct Lcg(u64);

impl Lcg {
    fn next(&mut self, below: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % below.max(1)
    }
}

/// Records the locations of broker panics, which their tasks would otherwise swallow.
fn panics() -> Arc<Mutex<Vec<String>>> {
    static PANICS: Mutex<Option<Arc<Mutex<Vec<String>>>>> = Mutex::new(None);
    static HOOK: Once = Once::new();
    let found = Arc::clone(PANICS.lock().unwrap().get_or_insert_default());
    let recorded = Arc::clone(&found);
    HOOK.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let site = panic.location().map(ToString::to_string).unwrap_or_default();
            if ["src/kafka", "src/groups", "src/service", "src/batch"]
                .iter()
                .any(|pattern| site.contains(pattern))
            {
                recorded.lock().unwrap().push(site);
            }
            before(panic);
        }));
    });
    found
}

/// Encodes a request after a placeholder for its length.
fn frame(key: ApiKey, version: i16, id: Uuid) -> Vec<u8> {
    let header = RequestHeader::default()
        .with_request_api_key(key as i16)
        .with_request_api_version(version)
        .with_client_id(Some(text("damaged")));
    let mut bytes = BytesMut::from(&[0; 4][..]);
    header.encode(&mut bytes, key.request_header_version(version)).unwrap();
    request(key, version, id).encode(&mut bytes, version).unwrap();
    bytes.to_vec()
}

/// Mutates the bytes after the API key and version, and sets the length prefix.
fn damage(frame: &mut Vec<u8>, random: &mut Lcg) {
    const HEAD: usize = 8;
    for _ in 0..=random.next(3) {
        let at = HEAD + random.next(frame.len() - HEAD);
        match random.next(5) {
            0 => frame[at] ^= 1 << random.next(8),
            1 => frame[at] = random.next(256).to_le_bytes()[0],
            2 => {
                let large = [[0x7f, 0xff, 0xff, 0xff], [0xff; 4], [0; 4]][random.next(3)];
                frame.splice(at..(at + 4).min(frame.len()), large);
            }
            3 => frame.truncate(at.max(HEAD + 6)),
            _ => {
                let again = frame[at..].to_vec();
                frame.extend(again);
            }
        }
    }
    let length = u32::try_from(frame.len() - 4).unwrap();
    frame[..4].copy_from_slice(&length.to_be_bytes());
}

/// Sends a frame followed by a valid request. Waits for both responses, a close or the timeout.
async fn send_mutated(address: SocketAddr, frame: Vec<u8>) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let api_versions = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
    let exchange = async {
        stream.write_all(&frame).await?;
        stream.write_all(&api_versions).await?;
        for _ in 0..2 {
            let length = stream.read_u32().await?;
            tokio::io::copy(&mut (&mut stream).take(length.into()), &mut tokio::io::sink()).await?;
        }
        std::io::Result::Ok(())
    };
    // Any outcome is acceptable.
    let _ = tokio::time::timeout(TIMEOUT, exchange).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mutated_requests_cause_no_panic_and_affect_no_other_client() {
    let panics = panics();
    let broker = TestBroker::start_with(|config| {
        config.kafka.listen = Some("127.0.0.1:0".into());
        config.kafka.first_rebalance_ms = 0;
        // Some mutated requests ask for thousands of partitions.
        config.limits.partitions = 100;
    })
    .await;
    let clients = broker.clients();
    let id = Uuid::parse_str(&clients.create_topic("orders", 1).await.id).unwrap();
    clients.create_topic("payments", 1).await;
    let address = broker.broker.kafka_addr().unwrap();
    let mut healthy = KafkaConnection::connect_to(&broker).await;
    let mut random = Lcg(7);
    let mut frames = Vec::new();
    for (key, version) in offered(&mut healthy).await {
        let valid_frame = frame(key, version, id);
        for _ in 0..COPIES {
            let mut wrong = valid_frame.clone();
            damage(&mut wrong, &mut random);
            frames.push(wrong);
        }
    }
    assert!(frames.len() > 3_000, "{}", frames.len());
    for (round, frames) in frames.chunks(200).enumerate() {
        let exchange = frames.iter().map(|frame| send_mutated(address, frame.clone()));
        futures::stream::iter(exchange).buffer_unordered(32).collect::<Vec<()>>().await;
        let offset = i64::try_from(round).unwrap();
        assert_eq!(healthy.produce("payments", -1, batch(&["well"])).await, (0, offset));
    }
    assert_eq!(*panics.lock().unwrap(), Vec::<String>::new());
}
