//! Health checks, reflection, HTTP probes, metadata and connection limits.

use highwater_broker::cluster::FEATURE_LEVEL;
use highwater_proto::v1;
use http_body_util::BodyExt;
use tonic::Code;
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};
use tower::ServiceExt;

use crate::access;
use crate::harness::*;

async fn reflect(
    clients: &Clients,
    message: MessageRequest,
) -> Result<MessageResponse, tonic::Status> {
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(message) };
    let mut client = ServerReflectionClient::new(clients.channel());
    let responses = client.server_reflection_info(tokio_stream::iter([request])).await.unwrap();
    let response: ServerReflectionResponse =
        soon("reflection", responses.into_inner().message()).await?.unwrap();
    Ok(response.message_response.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_lists_the_public_services_and_nothing_internal() {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    let Ok(MessageResponse::ListServicesResponse(list)) =
        reflect(&clients, MessageRequest::ListServices(String::new())).await
    else {
        panic!("not a list");
    };
    let names: Vec<String> = list.service.into_iter().map(|service| service.name).collect();
    for service in ["Producer", "Consumer", "Topic", "Group", "Cluster"] {
        let name = format!("highwater.v1.{service}Service");
        assert!(names.contains(&name), "{name} is not in {names:?}");
    }
    assert!(names.contains(&"grpc.health.v1.Health".to_owned()));
    assert!(!names.iter().any(|name| name.contains("internal")), "{names:?}");
    for symbol in ["highwater.v1.ProducerService.Produce", "google.rpc.ErrorInfo"] {
        let found = reflect(&clients, MessageRequest::FileContainingSymbol(symbol.into())).await;
        assert!(matches!(found, Ok(MessageResponse::FileDescriptorResponse(_))), "{symbol}");
    }
    let internal = "highwater.internal.v1.NodeService".to_owned();
    let hidden = reflect(&clients, MessageRequest::FileContainingSymbol(internal)).await;
    assert_eq!(hidden.unwrap_err().code(), tonic::Code::NotFound);
}

/// Method paths are routed by string, so check that neither listener misses one.
#[tokio::test(flavor = "multi_thread")]
async fn every_method_that_is_declared_is_served() {
    const INTERNAL_SERVICES: [(&str, &str); 2] = [
        ("NodeService", include_str!("../../../proto/protos/highwater/internal/v1/node.proto")),
        (
            "RaftTransportService",
            include_str!("../../../proto/protos/highwater/internal/v1/raft.proto"),
        ),
    ];
    let broker = TestBroker::start().await;
    let public = access::methods().into_iter().map(|path| (broker.clients().channel(), path));
    let address = format!("http://{}", broker.broker.internal_addr());
    let node = Endpoint::from_shared(address).unwrap().connect_lazy();
    let internal = INTERNAL_SERVICES.iter().flat_map(|(service, text)| {
        let names =
            text.lines().filter_map(|line| line.trim().strip_prefix("rpc ")?.split('(').next());
        names.map(move |name| format!("/highwater.internal.v1.{service}/{name}"))
    });
    let mut all: Vec<_> = public.collect();
    let before = all.len();
    all.extend(internal.map(|path| (node.clone(), path)));
    assert!(all.len() > before + 20, "{all:?}");
    for (channel, path) in all {
        let response = access::call(channel, &path, None).await;
        assert_ne!(response.map_err(|status| status.code()), Err(Code::Unimplemented), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn health_turns_to_serving_and_back_when_the_broker_stops() {
    let broker = TestBroker::start().await;
    let mut health = HealthClient::new(broker.clients().channel());
    let methods = access::methods();
    let services = methods.iter().filter_map(|path| path.split('/').nth(1));
    for service in services.chain([""]) {
        let request = HealthCheckRequest { service: service.to_owned() };
        until("serving", || {
            let (mut health, request) = (health.clone(), request.clone());
            async move {
                let response = health.check(request).await.unwrap().into_inner();
                response.status() == ServingStatus::Serving
            }
        })
        .await;
    }
    let mut watching = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    let first = soon("health", watching.message()).await.unwrap().unwrap();
    assert_eq!(first.status(), ServingStatus::Serving);
    let next = async {
        let next = soon("health", watching.message()).await.unwrap().unwrap();
        assert_eq!(next.status(), ServingStatus::NotServing);
        drop(watching);
    };
    tokio::join!(next, soon("stopping", broker.broker.stop()));
}

#[tokio::test(flavor = "multi_thread")]
async fn health_is_served_over_plaintext_http2() {
    let broker = TestBroker::start().await;
    let channel = Clients::connect(broker.broker.http_addr()).channel();
    for (path, code, text) in
        [("/readyz", 200, "ready\n"), ("/nothing", 404, "This port serves only")]
    {
        let request = http::Request::get(path).body(tonic::body::Body::empty()).unwrap();
        let response = soon(path, channel.clone().oneshot(request)).await.unwrap();
        assert_eq!((response.version(), response.status().as_u16()), (http::Version::HTTP_2, code));
        let body = response.into_body().collect().await.unwrap().to_bytes();
        assert!(body.starts_with(text.as_bytes()), "{body:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn http_serves_liveness_readiness_and_metrics() {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    clients.create_topic("orders", 1).await;
    clients.publish("orders", 0, &["a", "b", "c"]).await;
    clients.fetch("orders", 0, start()).await.unwrap();
    let address = broker.broker.http_addr();
    assert_eq!(http_get(address, "/livez").await.0, 200);
    assert_eq!(http_get(address, "/readyz").await, (200, "ready\n".to_owned()));
    let (code, verbose) = http_get(address, "/readyz?verbose").await;
    assert!(code == 200 && verbose.lines().count() > 2, "{verbose}");
    assert!(verbose.lines().any(|line| line.starts_with("ok metadata")), "{verbose}");
    assert_eq!(http_get(address, "/healthz").await.0, 200);
    assert_eq!(http_get(address, "/nothing").await.0, 404);
    let (code, metrics) = http_get(address, "/metrics").await;
    assert_eq!(code, 200);
    for line in [
        "highwater_ready 1",
        "highwater_partition_high_watermark{topic=\"orders\",partition=\"0\"} 3",
        "highwater_partition_leader{topic=\"orders\",partition=\"0\"} 1",
        "highwater_partition_leader{topic=\"__metadata\",partition=\"0\"} 1",
        "highwater_produce_records_total 3",
        "highwater_fetch_records_total 3",
        "highwater_disk_reserve_whole 1",
        "highwater_partition_replicas{topic=\"orders\",partition=\"0\"} 1",
        "highwater_requests_total{method=\"ProducerService/Produce\",code=\"OK\"} 1",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is missing in\n{metrics}");
    }
    let metric = |name: &str| {
        let line = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.and_then(|value| value.parse::<f64>().ok())
    };
    for direction in ["produce", "fetch"] {
        let of_topic =
            metric(&format!("highwater_topic_{direction}_bytes_total{{topic=\"orders\"}}"));
        assert!(of_topic > Some(0.0), "{metrics}");
        assert_eq!(of_topic, metric(&format!("highwater_{direction}_bytes_total")));
    }
    assert!(metric("highwater_disk_free_bytes") > Some(0.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_unreachable_seeds_is_live_but_not_ready() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = quick_config(&dir);
    // Nothing listens on the discard port.
    config.node.seeds = vec!["127.0.0.1:9".to_owned()];
    config.node.id = Some(1);
    let broker = highwater_broker::Broker::start(config).await.unwrap();
    assert_eq!(http_get(broker.http_addr(), "/livez").await.0, 200);
    until("the reason", || async {
        let (code, text) = http_get(broker.http_addr(), "/readyz?verbose").await;
        assert_eq!(code, 503);
        text.contains("127.0.0.1:9")
    })
    .await;
    let clients = Clients::connect(broker.client_addr());
    let request = v1::TopicServiceGetRequest { name: "orders".into() };
    let status = clients.topics().get(request).await.unwrap_err();
    assert_eq!((status.code(), reason(&status).as_str()), (tonic::Code::Unavailable, "NOT_READY"));
    let health = clients.cluster().get_health(v1::GetHealthRequest {}).await.unwrap().into_inner();
    assert!(!health.healthy && !health.problems.is_empty());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_watch_sends_the_current_state_and_every_change() {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    let watch = v1::WatchMetadataRequest { topics: vec!["orders".into()], ..Default::default() };
    let mut watching = clients.cluster().watch_metadata(watch).await.unwrap().into_inner();
    let first = soon("metadata", watching.message()).await.unwrap().unwrap().metadata.unwrap();
    assert!(first.topics.is_empty());
    assert_eq!(first.nodes[0].address, broker.broker.client_addr().to_string());
    clients.create_topic("other", 1).await;
    let created = clients.create_topic("orders", 2).await;
    let update = soon("the topic with its leaders", async {
        loop {
            let update = watching.message().await.unwrap().unwrap().metadata.unwrap();
            let is_led = |topic: &v1::TopicMetadata| {
                topic.partitions.iter().all(|partition| partition.leader != 0)
            };
            if update.topics.first().is_some_and(is_led) {
                return update;
            }
        }
    })
    .await;
    assert!(update.version > first.version);
    assert_eq!((update.topics.len(), &update.topics[0].id), (1, &created.id));
    let node = broker.broker.node().id();
    assert!(update.topics[0].partitions.iter().all(|partition| partition.leader == node));
    let all = clients.cluster().get_metadata(v1::GetMetadataRequest::default()).await.unwrap();
    assert_eq!(all.into_inner().topics.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_describes_itself_and_is_healthy() {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    clients.create_topic("orders", 2).await;
    let request = v1::GetClusterRequest::default();
    let cluster = clients.cluster().get_cluster(request).await.unwrap().into_inner();
    let info = cluster.broker.unwrap();
    assert_eq!(info.version, env!("CARGO_PKG_VERSION"));
    assert!(!info.cluster_id.is_empty() && info.feature_level == FEATURE_LEVEL);
    assert_eq!((cluster.topics, cluster.partitions, cluster.nodes.len()), (1, 2, 1));
    assert_eq!(cluster.metadata_leader, info.node_id);
    let node = &cluster.nodes[0];
    assert!(node.alive && node.leaders == 2 && node.replicas == 2, "{node:?}");
    let health = clients.cluster().get_health(v1::GetHealthRequest {}).await.unwrap().into_inner();
    assert!(health.healthy && health.problems.is_empty(), "{health:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_listener_advertises_its_own_addresses() {
    let broker = TestBroker::start_with(|config| {
        let listener = highwater_broker::config::NamedListener {
            bind: "127.0.0.1:0".into(),
            advertise: Some("inside.example:7777".into()),
            is_plain: false,
        };
        config.listeners.insert("inside".into(), listener);
    })
    .await;
    let address_advertised_to = |clients: Clients| async move {
        let request = v1::GetMetadataRequest::default();
        let response = clients.cluster().get_metadata(request).await.unwrap().into_inner();
        response.nodes[0].address.clone()
    };
    let inside = Clients::connect(broker.broker.listener_addr("inside").unwrap());
    assert_eq!(address_advertised_to(inside).await, "inside.example:7777");
    let outside = broker.broker.client_addr();
    assert_eq!(address_advertised_to(Clients::connect(outside)).await, outside.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_beyond_the_limit_are_closed_and_counted() {
    let broker = TestBroker::start_with(|config| config.limits.connections = 1).await;
    let first = broker.clients();
    first.create_topic("orders", 1).await;
    let list = || v1::TopicServiceListRequest::default();
    assert!(broker.clients().topics().list(list()).await.is_err());
    assert!(first.topics().list(list()).await.is_ok(), "the first connection still works");
    let (_, metrics) = http_get(broker.broker.http_addr(), "/metrics").await;
    assert!(metrics.contains("highwater_connections 1"), "{metrics}");
    assert!(!metrics.contains("highwater_connections_refused_total 0"), "{metrics}");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connection_times_out_and_frees_its_slot() {
    let dir = tempfile::tempdir().unwrap();
    let authority = crate::certs::TestCa::new(dir.path(), "authority");
    let issued = authority.issue(dir.path(), "broker", &crate::certs::local());
    let check = async |is_encrypted: bool| {
        let broker = TestBroker::start_with(|config| {
            config.limits.connections = 2;
            if is_encrypted {
                config.tls.cert_file = Some(issued.certificate.clone());
                config.tls.key_file = Some(issued.key.clone());
            }
        })
        .await;
        let address = broker.broker.client_addr();
        let silent = tokio::net::TcpStream::connect(address).await.unwrap();
        let mut half = tokio::net::TcpStream::connect(address).await.unwrap();
        if !is_encrypted {
            // A partial HTTP/2 preface does not stop the timeout.
            tokio::io::AsyncWriteExt::write_all(&mut half, b"PRI * HTTP").await.unwrap();
        }
        let connected = async || {
            let (_, metrics) = http_get(broker.broker.http_addr(), "/metrics").await;
            let count =
                metrics.lines().find_map(|line| line.strip_prefix("highwater_connections "));
            count.and_then(|count| count.parse::<u32>().ok())
        };
        until("the idle connections filling all slots", || async { connected().await == Some(2) })
            .await;
        until("the slots being freed", || async { connected().await == Some(0) }).await;
        drop((silent, half));
    };
    tokio::join!(check(false), check(true));
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_broker_unlocks_its_directory() {
    let TestBroker { broker, dir } = TestBroker::start().await;
    drop(broker);
    until("a start in the same directory", || async {
        highwater_broker::Broker::start(quick_config(&dir)).await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn published_records_survive_a_restart() {
    let TestBroker { broker, dir } = TestBroker::start().await;
    let clients = Clients::connect(broker.client_addr());
    clients.create_topic("orders", 1).await;
    clients.publish("orders", 0, &["a", "b"]).await;
    soon("stopping", broker.stop()).await;
    drop(broker);
    let broker = highwater_broker::Broker::start(quick_config(&dir)).await.unwrap();
    soon("readiness", broker.wait_ready()).await;
    let clients = Clients::connect(broker.client_addr());
    let fetched = clients.fetch("orders", 0, start()).await.unwrap();
    assert_eq!(values(&fetched.records), ["a", "b"]);
    clients.publish("orders", 0, &["c"]).await;
    let fetched = clients.fetch("orders", 0, start()).await.unwrap();
    assert_eq!(values(&fetched.records), ["a", "b", "c"]);
    broker.stop().await;
}
