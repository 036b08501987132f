//! Checks that nothing stops silently: neither a stream on a node that is cut off, nor a queue.

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use highwater_broker::config::Config;
use highwater_proto::pubsub::v1::Outcome;
use highwater_proto::v1;
use highwater_proto::v1::inspection_service_client::InspectionServiceClient;
use tokio::time::{sleep, timeout};
use tonic::{Code, Response, Status, Streaming};

use super::subscriber::RECONNECT_DELAY;
use super::{DRAIN_MAX, Nodes, TestCluster};
use crate::harness::{Clients, http_get, soon};
use crate::pubsub::{Subscriber, event, open, publish, stub};

/// The topic and the subscription whose subscriber never settles.
const HELD: &str = "held";

/// A stream of any method, without the contents of its responses.
type Responses = BoxStream<'static, Result<(), Status>>;

pub(super) fn enable_console(config: &mut Config) {
    config.web.listen = Some("127.0.0.1:0".to_owned());
}

/// Waits for a stream's first response, and returns the others.
async fn opened<T: Send + 'static>(call: Result<Response<Streaming<T>>, Status>) -> Responses {
    let mut responses = call.unwrap().into_inner().map_ok(drop).boxed();
    soon("a first response", responses.next()).await.unwrap().unwrap();
    responses
}

/// Opens each kind of stream that depends on the cluster's metadata.
async fn open_metadata_streams(clients: &Clients) -> [Responses; 3] {
    let service = "pricing".to_owned();
    let instances = v1::RegistryServiceWatchRequest { service: service.clone() };
    let instance = v1::ServiceInstance { service, id: "a".to_owned(), ..Default::default() };
    let init = v1::ServeInit { instance: Some(instance), ..Default::default() };
    let init = v1::ServeRequest { message: Some(v1::serve_request::Message::Init(init)) };
    [
        opened(clients.cluster().watch_metadata(v1::WatchMetadataRequest::default()).await).await,
        opened(clients.registry().watch(instances).await).await,
        opened(clients.ask_service().serve(stream::iter([init]).chain(stream::pending())).await)
            .await,
    ]
}

async fn expect_unavailable(streams: impl IntoIterator<Item = Responses>) {
    for stream in streams {
        let ended = soon("S3: a stream on a cut-off node ending", stream.try_collect::<()>()).await;
        assert_eq!(ended.unwrap_err().code(), Code::Unavailable);
    }
}

/// Cuts a node off until its streams have ended.
pub(super) async fn cut_off(cluster: &TestCluster, index: usize) {
    let mut stub = stub(&cluster.nodes.broker(index).client_addr().to_string()).await;
    let opens = [open("idle", "", ""), open("idle", "idle", "")];
    let mut streams = Vec::from(open_metadata_streams(&cluster.nodes.clients(index)).await);
    for open in opens.clone() {
        let next = async |mut it: Subscriber| Ok(it.next().await?.map(|_| ((), it)));
        let subscriber = Subscriber::open(&mut stub, open).await.unwrap();
        streams.push(stream::try_unfold(subscriber, next).boxed());
    }
    cluster.set_reachable(index, false);
    expect_unavailable(streams).await;
    for open in opens {
        let opened = Subscriber::open(&mut stub, open).await;
        assert_eq!(opened.unwrap_err().code(), Code::Unavailable, "S3: a new stream");
    }
    cluster.set_reachable(index, true);
    cluster.nodes.all_ready().await;
}

/// Waits until the findings about stalled queues are as `wanted`, and returns them.
async fn wait_for_stalls(nodes: &Nodes, wanted: fn(&[v1::Finding]) -> bool) -> Vec<v1::Finding> {
    let mut client = InspectionServiceClient::new(nodes.clients(0).channel());
    let waiting = async {
        loop {
            let attention = client.get_attention(v1::GetAttentionRequest {}).await.unwrap();
            let mut findings = attention.into_inner().findings;
            findings.retain(|finding| finding.kind == "queue_stalled");
            if wanted(&findings) {
                return findings;
            }
            sleep(5 * RECONNECT_DELAY).await;
        }
    };
    timeout(DRAIN_MAX, waiting).await.expect("S5: the findings about stalled queues are wrong")
}

/// Holds a subscription's only slot until every view reports that, and then drains it.
pub(super) async fn check_stall_is_reported(nodes: &Nodes) {
    let broker = nodes.broker(0);
    nodes.clients(0).create_topic(HELD, 1).await;
    let mut stub = stub(&broker.client_addr().to_string()).await;
    publish(&mut stub, HELD, vec![event(None, "job"); 2]).await;
    let mut open = open(HELD, HELD, "start");
    open.in_flight_max = 1;
    let mut subscriber = Subscriber::open(&mut stub, open).await.unwrap();
    let held = subscriber.receive(1).await;

    let cause = "with 1 ready: its workers hold 1 unsettled, and take no new ones";
    let findings = wait_for_stalls(nodes, |all| all.iter().any(|it| it.name == HELD)).await;
    assert!(findings.iter().any(|it| it.name == HELD && it.text.ends_with(cause)), "{findings:?}");
    let (_, page) = http_get(broker.web_addr().unwrap(), &format!("/queues/{HELD}")).await;
    assert!(page.contains(cause), "S5: the console shows no stall: {page}");
    let series = format!("highwater_queue_stalled_seconds{{queue=\"{HELD}\"}} ");
    let mut stalled_seconds = 0.0_f64;
    for broker in nodes.running() {
        let (_, metrics) = http_get(broker.http_addr(), "/metrics").await;
        let value = metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok());
        stalled_seconds = stalled_seconds.max(value.unwrap_or(0.0));
    }
    assert!(stalled_seconds > 0.0, "S5: no metric shows the stall");

    subscriber.settle(&held, Outcome::Acknowledge);
    let last = subscriber.receive(1).await;
    subscriber.settle(&last, Outcome::Acknowledge);
    subscriber.close_sending();
    while subscriber.next().await.unwrap().is_some() {}
}

pub(super) async fn check_no_stall_is_reported(nodes: &Nodes) {
    wait_for_stalls(nodes, <[_]>::is_empty).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_end_on_a_node_that_receives_but_cannot_send() {
    let cluster = TestCluster::start(|_| {}).await;
    let streams = open_metadata_streams(&cluster.nodes.clients(2)).await;
    (0..2).for_each(|index| cluster.set_reachable(index, false));
    expect_unavailable(streams).await;
}
