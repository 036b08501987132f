//! Publishing through a whole broker, with and without authorization.
//!
//! The broker's runtime is the calling thread, and only that thread is counted. The client and the
//! replicas' threads are not, so the share of authorization is overstated. Timers fire during the
//! count, which therefore varies slightly from run to run.

use std::net::SocketAddr;
use std::path::Path;

use bytes::{BufMut, Bytes};
use highwater_broker::Broker;
use highwater_broker::config::Config;
use highwater_broker::replica::measured::Outcome;
use highwater_proto::v1;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use v1::produce_stream_request::Message as Request;
use v1::produce_stream_response::Message as Response;

use super::{WARM_UP_OPERATIONS, batch_of, measured};

const BATCHES: u32 = 2_000;
const USER: &str = "shop";
/// The producer alternates between these topics.
const TOPICS: [&str; 2] = ["orders.eu", "payments"];
/// The user's rules; the last two match.
const RULES: [&str; 8] =
    ["audit", "bills.*", "carts", "clicks.*", "refunds", "stock.*", "orders.*", "payments"];

type SendResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Grpc,
    Kafka,
}

/// Publishes batches of one 100-byte record, one at a time.
pub(super) fn publish(dir: &Path, protocol: Protocol, is_auth_on: bool) -> Outcome<u32> {
    let server = Builder::new_current_thread().enable_all().build()?;
    let client = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut config = Config::in_process(dir);
    config.kafka.listen = Some("127.0.0.1:0".to_owned());
    let broker = server.block_on(Broker::start(config))?;
    server.block_on(broker.wait_ready());
    let (grpc, kafka) = (broker.client_addr(), broker.kafka_addr().ok_or("no Kafka listener")?);
    let batch = batch_of(100, 1)?;
    let warm_up = async move {
        let channel = Channel::from_shared(format!("http://{grpc}"))?.connect().await?;
        let key = set_up(channel.clone(), is_auth_on).await?;
        let producer = match protocol {
            Protocol::Grpc => Producer::grpc(channel, key).await?,
            Protocol::Kafka => Producer::kafka(kafka, key).await?,
        };
        producer.send(batch.clone(), WARM_UP_OPERATIONS).await.map(|producer| (producer, batch))
    };
    let mut ready =
        Some(server.block_on(client.spawn(warm_up))?.map_err(|error| error.to_string())?);
    measured(1, &mut || {
        let (producer, batch) = ready.take().ok_or("counted twice")?;
        let sent = server.block_on(client.spawn(producer.send(batch, BATCHES)))?;
        Ok(sent.map(drop).map_err(|error| error.to_string())?)
    })?;
    server.block_on(broker.stop());
    Ok(BATCHES)
}

/// Creates the topics, and returns the user's API key if authorization is to be on.
async fn set_up(channel: Channel, is_auth_on: bool) -> SendResult<Option<String>> {
    let mut topics = v1::topic_service_client::TopicServiceClient::new(channel.clone());
    for name in TOPICS.map(str::to_owned) {
        topics
            .create(v1::TopicServiceCreateRequest { name, partitions: 1, ..Default::default() })
            .await?;
    }
    if !is_auth_on {
        return Ok(None);
    }
    let right = |word: v1::RightWord, kind: v1::ResourceKind, name: &str| v1::Right {
        word: word.into(),
        kind: kind.into(),
        name: name.to_owned(),
    };
    let publish = RULES.map(|name| right(v1::RightWord::Publish, v1::ResourceKind::Topic, name));
    let admin = right(v1::RightWord::Admin, v1::ResourceKind::Cluster, "");
    let mut access = v1::access_service_client::AccessServiceClient::new(channel);
    for (name, rights) in [("admin", vec![admin]), (USER, publish.to_vec())] {
        let (name, password) = (name.to_owned(), "only for this count".to_owned());
        access.put_user(v1::PutUserRequest { name, password, rights, is_new: true }).await?;
    }
    let key = access.create_key(v1::CreateKeyRequest { user: USER.to_owned(), lifetime_ms: 0 });
    let key = key.await?.into_inner().key;
    access.set_auth(v1::SetAuthRequest { state: v1::AuthState::On.into() }).await?;
    Ok(Some(key))
}

enum Producer {
    Grpc(mpsc::Sender<v1::ProduceStreamRequest>, Box<tonic::Streaming<v1::ProduceStreamResponse>>),
    Kafka(TcpStream),
}

impl Producer {
    async fn grpc(channel: Channel, key: Option<String>) -> SendResult<Self> {
        let (requests, outbound) = mpsc::channel(1);
        let message = Some(Request::Init(v1::ProduceInit::default()));
        requests.send(v1::ProduceStreamRequest { message }).await?;
        let mut call = tonic::Request::new(ReceiverStream::new(outbound));
        if let Some(key) = key {
            call.metadata_mut().insert("authorization", format!("Bearer {key}").parse()?);
        }
        let mut client = v1::producer_service_client::ProducerServiceClient::new(channel);
        let mut responses = client.produce_stream(call).await?.into_inner();
        let _initialized = responses.message().await?;
        Ok(Self::Grpc(requests, Box::new(responses)))
    }

    async fn kafka(address: SocketAddr, key: Option<String>) -> SendResult<Self> {
        let mut socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        if let Some(key) = key {
            exchange(&mut socket, SASL_HANDSHAKE, &string("PLAIN")).await?;
            let credentials = bytes(format!("\0{USER}\0{key}").as_bytes());
            exchange(&mut socket, SASL_AUTHENTICATE, &credentials).await?;
        }
        Ok(Self::Kafka(socket))
    }

    async fn send(mut self, batch: Bytes, count: u32) -> SendResult<Self> {
        for (topic, _) in TOPICS.into_iter().cycle().zip(0..count) {
            match &mut self {
                Self::Grpc(requests, responses) => {
                    let message = Some(Request::Batch(v1::ProduceBatch {
                        topic: topic.to_owned(),
                        acks: v1::Acks::Leader.into(),
                        batch: batch.clone(),
                        ..Default::default()
                    }));
                    requests.send(v1::ProduceStreamRequest { message }).await?;
                    match responses.message().await?.and_then(|response| response.message) {
                        Some(Response::Ack(_)) => {}
                        other => return Err(format!("publishing failed: {other:?}").into()),
                    }
                }
                Self::Kafka(socket) => produce(socket, topic, &batch).await?,
            }
        }
        Ok(self)
    }
}

/// Kafka's API keys, each with the version that is sent.
const PRODUCE: [i16; 2] = [0, 3];
const SASL_HANDSHAKE: [i16; 2] = [17, 1];
const SASL_AUTHENTICATE: [i16; 2] = [36, 0];

async fn produce(socket: &mut TcpStream, topic: &str, batch: &[u8]) -> SendResult<()> {
    let (transactional_id, acks, timeout_ms, one, partition) = (-1, 1, 30_000, 1, 0);
    // The response repeats this part, and continues with the error code.
    let mut target = Vec::new();
    target.put_i32(one);
    target.extend(string(topic));
    target.put_i32(one);
    target.put_i32(partition);
    let mut body = Vec::new();
    body.put_i16(transactional_id);
    body.put_i16(acks);
    body.put_i32(timeout_ms);
    body.extend([target.clone(), bytes(batch)].concat());
    let response = exchange(socket, PRODUCE, &body).await?;
    match response.get(target.len()..target.len() + 2) {
        Some([0, 0]) => Ok(()),
        code => Err(format!("publishing failed with code {code:?}").into()),
    }
}

/// Sends a request, and returns the body of its response.
async fn exchange(
    socket: &mut TcpStream,
    [key, version]: [i16; 2],
    body: &[u8],
) -> SendResult<Vec<u8>> {
    let correlation_id = 0_i32.to_be_bytes();
    let header =
        [&key.to_be_bytes()[..], &version.to_be_bytes(), &correlation_id, &string("count")];
    socket.write_all(&bytes(&[&header.concat(), body].concat())).await?;
    let mut response = vec![0; socket.read_u32().await? as usize];
    socket.read_exact(&mut response).await?;
    Ok(response.split_off(correlation_id.len()))
}

fn string(text: &str) -> Vec<u8> {
    [&u16::try_from(text.len()).unwrap_or(u16::MAX).to_be_bytes(), text.as_bytes()].concat()
}

fn bytes(data: &[u8]) -> Vec<u8> {
    [&u32::try_from(data.len()).unwrap_or(u32::MAX).to_be_bytes(), data].concat()
}
