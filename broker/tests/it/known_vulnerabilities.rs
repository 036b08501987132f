//! Regression tests for publicly reported vulnerabilities of other brokers.

use std::collections::BTreeMap;

use highwater_broker::{Broker, StartError};
use highwater_client::{NewTopic, Quota, reason};
use highwater_proto::v1;
use kafka_protocol::messages::{ApiKey, ProduceRequest, RequestKind, ResponseKind};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Request};
use uuid::Uuid;

use crate::access::{PASSWORD, SecuredBroker, call, methods};
use crate::harness::*;
use crate::kafka::KafkaConnection;
use crate::kafka::versions::{offered, request};

const AUTHORIZATION_ERRORS: [&str; 4] =
    ["error_code: 29,", "error_code: 30,", "error_code: 31,", "error_code: 53,"];

/// The restricted methods that each permission allows on its own. The requests are empty, and `*`
/// matches their empty names.
const ALLOWED_METHODS: [(&str, &[&str]); 9] = [
    ("see topic *", &["BacklogService/Measure", "EpochService/FindEpoch", "TopicService/Get"]),
    (
        "publish topic *",
        &[
            "BacklogService/Measure",
            "ConditionalProducerService/ClaimFence",
            "ConditionalProducerService/Produce",
            "EpochService/FindEpoch",
            "ProducerService/Produce",
            "RecurringScheduleService/Declare",
            "ScheduleService/Create",
            "TopicService/Get",
        ],
    ),
    (
        "consume topic *",
        &[
            "BacklogService/Measure",
            "BackupService/GetPartitionCut",
            "ConsumerService/Fetch",
            "EpochService/FindEpoch",
            "FilteredConsumerService/Check",
            "FilteredConsumerService/Fetch",
            "TopicService/Get",
        ],
    ),
    (
        "admin topic *",
        &[
            "BacklogService/Measure",
            "EpochService/FindEpoch",
            "TopicService/Create",
            "TopicService/Delete",
            "TopicService/Get",
            "TopicService/Restore",
            "TopicService/Trim",
            "TopicService/Update",
        ],
    ),
    (
        "see group *",
        &[
            "BacklogService/ListPendingOffsets",
            "GroupService/Describe",
            "GroupService/FetchOffsets",
        ],
    ),
    (
        "consume group *",
        &[
            "AskService/Ask",
            "AskService/AskAll",
            "BacklogService/ListPendingOffsets",
            "GroupService/CommitOffsets",
            "GroupService/Describe",
            "GroupService/FetchOffsets",
            "RegistryService/Deregister",
            "RegistryService/Register",
            "RegistryService/Renew",
        ],
    ),
    (
        "admin group *",
        &[
            "BacklogService/ListPendingOffsets",
            "GroupService/Delete",
            "GroupService/Describe",
            "GroupService/FetchOffsets",
            "ShareGroupService/UpdateConfig",
        ],
    ),
    (
        "see cluster",
        &[
            "AclService/CheckAcls",
            "AclService/ListAcls",
            "BackupService/CheckCapacity",
            "BalanceService/CheckRack",
            "BalanceService/GetBalance",
            "BalanceService/ListNodeStates",
            "ClusterService/CheckHealth",
            "ClusterService/GetHealth",
            "HealthService/Survey",
            "MirrorService/Describe",
            "MirrorService/List",
            "MirrorVerificationService/Verify",
            "PrincipalService/CheckMemberAcls",
            "PrincipalService/CheckPrincipals",
            "RecoveryService/ListCandidates",
            "RegistryService/List",
            "RegistryService/Watch",
        ],
    ),
    ("admin cluster", &[]),
];

#[tokio::test(flavor = "multi_thread")]
async fn permission_allows_exactly_its_methods() {
    let secured = SecuredBroker::start().await;
    let channel = secured.broker.clients().channel();
    let mut codes: BTreeMap<String, Vec<Code>> = BTreeMap::new();
    secured.user("guest", &[]).await;
    for (number, (right, _)) in ALLOWED_METHODS.iter().enumerate() {
        secured.user(&format!("user{number}"), &[right]).await;
    }
    let mut names = vec!["guest".to_owned()];
    names.extend((0..ALLOWED_METHODS.len()).map(|number| format!("user{number}")));
    for name in names {
        let key = secured.local.admin().create_key(&name, None).await.unwrap().key;
        for path in methods() {
            let response = call(channel.clone(), &path, Some(&key)).await;
            let code = response.as_ref().map_or_else(tonic::Status::code, |()| Code::Ok);
            let name = path.trim_start_matches("/highwater.v1.").to_owned();
            codes.entry(name).or_default().push(code);
        }
    }
    let denied = Code::PermissionDenied;
    let mut others = Vec::new();
    for (index, (right, expected)) in ALLOWED_METHODS.iter().enumerate() {
        let opens = codes.iter().filter(|(_, it)| it[0] == denied && it[index + 1] != denied);
        let opens: Vec<&str> = opens.map(|(name, _)| name.as_str()).collect();
        match *right {
            "admin cluster" => {
                let all = codes.values().filter(|row| row[0] == denied).count();
                assert_eq!(opens.len(), all, "{opens:?}");
            }
            _ if opens != *expected => others.push((right, opens)),
            _ => {}
        }
    }
    assert_eq!(others, []);
}

/// Kafka APIs open to every authenticated user. They return only what the user may see.
const KAFKA_OPEN_TO_ALL: [ApiKey; 8] = [
    ApiKey::ApiVersions,
    ApiKey::DescribeCluster,
    ApiKey::FindCoordinator,
    ApiKey::InitProducerId,
    ApiKey::ListGroups,
    ApiKey::ListTransactions,
    ApiKey::SaslAuthenticate,
    ApiKey::SaslHandshake,
];

#[tokio::test(flavor = "multi_thread")]
async fn every_kafka_api_is_authorized() {
    let secured = SecuredBroker::start().await;
    secured.user("guest", &[]).await;
    let topic = secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let id = Uuid::parse_str(&topic.id).unwrap();
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    assert_eq!(conn.log_in("guest", PASSWORD).await, 0);
    let newest: BTreeMap<i16, (ApiKey, i16)> =
        offered(&mut conn).await.into_iter().map(|(key, it)| (key as i16, (key, it))).collect();
    assert!(newest.len() > 30, "{newest:?}");
    let mut open = Vec::new();
    for (key, version) in newest.into_values() {
        if KAFKA_OPEN_TO_ALL.contains(&key) {
            continue;
        }
        let response =
            format!("{:?}", conn.send_request(key, version, request(key, version, id)).await);
        if !AUTHORIZATION_ERRORS.iter().any(|code| response.contains(code)) {
            open.push(response);
        }
    }
    assert_eq!(open, Vec::<String>::new());
}

/// Kafka CVE-2018-17196 and etcd CVE-2026-33343: a malformed or multi-part request must not bypass
/// authorization.
#[tokio::test(flavor = "multi_thread")]
async fn request_is_authorized_before_validation_and_per_topic() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["publish topic orders"]).await;
    for topic in ["orders", "salaries"] {
        secured.local.admin().create_topic(NewTopic::new(topic)).await.unwrap();
    }
    let key = secured.local.admin().create_key("shop", None).await.unwrap().key;
    let authorization = format!("Bearer {key}");
    for odd in [&b""[..], b"nonsense", &[0xff; 200]] {
        let request = v1::ProduceRequest {
            topic: "salaries".into(),
            batch: odd.to_vec().into(),
            ..Default::default()
        };
        let mut request = Request::new(request);
        request.metadata_mut().insert("authorization", authorization.parse().unwrap());
        let refused = secured.broker.clients().producer().produce(request).await.unwrap_err();
        assert_eq!(reason(&refused), "NOT_ALLOWED");
    }
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    assert_eq!(conn.log_in("shop", PASSWORD).await, 0);
    let mut both = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000);
    for topic in ["orders", "salaries"] {
        let RequestKind::Produce(one) = crate::kafka::produce(topic, -1, batch(&["x"])) else {
            unreachable!()
        };
        both.topic_data.extend(one.topic_data);
    }
    let response = conn.send_request(ApiKey::Produce, 9, RequestKind::Produce(both)).await;
    let ResponseKind::Produce(response) = response else { unreachable!() };
    let codes = response.responses.iter().map(|topic| topic.partition_responses[0].error_code);
    assert_eq!(codes.collect::<Vec<_>>(), [0, 29]);
}

/// Kafka CVE-2018-1288 and NATS CVE-2022-24450: clients can impersonate neither brokers nor other
/// users.
#[tokio::test(flavor = "multi_thread")]
async fn clients_can_neither_call_internal_methods_nor_spoof_their_identity() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["publish topic orders"]).await;
    let key = async |user: &str| secured.local.admin().create_key(user, None).await.unwrap().key;
    let (shop, ada) = (key("shop").await, key("ada").await);
    let channel = secured.broker.clients().channel();
    for method in ["NodeService/ProposeMetadata", "RaftTransportService/Exchange"] {
        let path = format!("/highwater.internal.v1.{method}");
        let refused = call(channel.clone(), &path, Some(&ada)).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unimplemented, "{method}");
    }
    let mut access = v1::access_service_client::AccessServiceClient::new(channel);
    for odd in ["x-forwarded-user", "x-remote-user", "user", "principal", "highwater-user"] {
        let mut request = Request::new(v1::GetAuthRequest {});
        request.metadata_mut().insert("authorization", format!("Bearer {shop}").parse().unwrap());
        request.metadata_mut().insert(odd, "ada".parse().unwrap());
        let response = access.get_auth(request).await.unwrap().into_inner();
        assert_eq!(response.principal, "User:shop", "{odd}");
    }
}

/// Kafka CVE-2022-34917: unauthenticated clients cannot cause large allocations.
#[tokio::test(flavor = "multi_thread")]
async fn unauthenticated_client_cannot_send_a_large_request() {
    let secured = SecuredBroker::start().await;
    let mut unauthenticated =
        TcpStream::connect(secured.broker.broker.kafka_addr().unwrap()).await.unwrap();
    let head = [&(60_u32 << 20).to_be_bytes()[..], &[0, 0, 0, 9, 0, 0, 0, 1]].concat();
    unauthenticated.write_all(&head).await.unwrap();
    assert_eq!(soon("the end", unauthenticated.read(&mut [0; 8])).await.unwrap_or_default(), 0);
}

/// Redpanda CVE-2026-82266: a cluster bootstrapped with authorization on is never briefly open.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_bootstrapped_with_auth_on_rejects_anonymous_clients() {
    let broker = TestBroker::start_with(|config| {
        config.auth.is_initially_on = true;
        config.kafka.listen = Some("127.0.0.1:0".into());
        config.web.listen = Some("127.0.0.1:0".into());
    })
    .await;
    for path in methods() {
        let refused = call(broker.clients().channel(), &path, None).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unauthenticated, "{path}");
    }
    let address = broker.broker.web_addr().unwrap();
    let refused =
        crate::web::send_request(address, "GET", "/topics", "host: localhost\r\n", "").await;
    assert_eq!(refused.code, 401);
    let mut unauthenticated =
        TcpStream::connect(broker.broker.kafka_addr().unwrap()).await.unwrap();
    // A Metadata v0 request for all topics.
    unauthenticated
        .write_all(&[0, 0, 0, 14, 0, 3, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 0])
        .await
        .unwrap();
    assert_eq!(soon("the end", unauthenticated.read(&mut [0; 8])).await.unwrap_or_default(), 0);
}

/// RabbitMQ CVE-2024-51988: all protocols enforce the same permissions.
#[tokio::test(flavor = "multi_thread")]
async fn every_protocol_requires_the_same_permissions() {
    let secured = SecuredBroker::start().await;
    secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let address = secured.broker.broker.web_addr().unwrap();
    for (user, right, may) in [
        ("nobody", None, [false, false]),
        ("shop", Some("publish topic orders"), [true, false]),
        ("billing", Some("consume topic orders"), [false, true]),
        ("watcher", Some("see topic orders"), [false, false]),
        ("owner", Some("admin topic orders"), [false, false]),
    ] {
        secured.user(user, right.as_slice()).await;
        let (client, _) = secured.with_key(user).await;
        let published = async { client.producer("orders").build().send("x").await?.await };
        let admin = client.admin();
        let read = admin.fetch("orders", 0, highwater_client::FetchOptions::default());
        let by_grpc = [published.await.is_ok(), read.await.is_ok()];
        let mut conn = KafkaConnection::connect_to(&secured.broker).await;
        assert_eq!(conn.log_in(user, PASSWORD).await, 0);
        let published = conn.produce("orders", -1, batch(&["x"])).await.0 == 0;
        let read = conn.fetch("orders", 0, 0).await.responses[0].partitions[0].error_code == 0;
        let key = secured.local.admin().create_key(user, None).await.unwrap().key;
        let send_request = async |method: &str, more: &str| {
            let head = format!("host: localhost\r\nauthorization: Bearer {key}\r\n{more}");
            let path = "/v1/topics/orders/events";
            crate::web::send_request(address, method, path, &head, "x").await.code
        };
        let by_http = [
            send_request("POST", "content-type: text/plain\r\n").await == 201,
            send_request("GET", "accept: application/json\r\n").await == 200,
        ];
        assert_eq!((by_grpc, [published, read], by_http), (may, may, may), "{user}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_over_the_quota_is_rejected_until_another_closes() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &[]).await;
    let key = secured.local.admin().create_key("shop", None).await.unwrap().key;
    let mut quota = Quota::new("shop");
    quota.connections = Some(1);
    secured.local.admin().set_quota(&quota).await.unwrap();
    let send_request =
        async |channel| call(channel, "/highwater.v1.TopicService/List", Some(&key)).await;
    let first = secured.broker.clients().channel();
    send_request(first.clone()).await.unwrap();
    send_request(first.clone()).await.unwrap();
    let refused = send_request(secured.broker.clients().channel()).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert!(refused.message().contains("broker-cli quota"), "{refused}");
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    assert_eq!(conn.log_in("shop", PASSWORD).await, 0);
    drop(first);
    until("a free connection slot", || async {
        send_request(secured.broker.clients().channel()).await.is_ok()
    })
    .await;
}

/// Kafka CVE-2025-27817 and CVE-2026-110985: an issuer cannot be a file URL, and a provider needs
/// usable keys.
#[test]
fn insecure_identity_provider_is_rejected_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys.json");
    std::fs::write(&path, r#"{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}"#).unwrap();
    for (issuer, audience, file, key) in [
        ("http://id.example", Some("us"), None, "auth.oidc.issuer"),
        ("file:///etc/passwd", Some("us"), None, "auth.oidc.issuer"),
        ("https://id.example", None, None, "auth.oidc.audience"),
        ("https://id.example", Some("us"), Some(path.clone()), "auth.oidc.jwks_file"),
        ("https://id.example", Some("us"), Some(dir.path().join("none")), "auth.oidc.jwks_file"),
    ] {
        let mut config = quick_config(&dir);
        config.auth.oidc.issuer = Some(issuer.to_owned());
        config.auth.oidc.audience = audience.map(str::to_owned);
        config.auth.oidc.jwks_file = file;
        let checked = config.validate().map_err(|error| error.to_string());
        let checked = checked.and_then(|()| match Broker::check_files(&config) {
            Err(error @ StartError::Config { .. }) => Err::<(), _>(error.to_string()),
            other => panic!("{other:?}"),
        });
        let why = checked.unwrap_err();
        assert!(why.contains(key), "{why}");
    }
}

/// A rejected secret appears in no response and no metric.
#[tokio::test(flavor = "multi_thread")]
async fn rejected_secret_is_never_echoed() {
    let secured = SecuredBroker::start().await;
    let marker = "Zm9yZ290dGVu-marker";
    let key = format!("hwk_000000000000_{marker}");
    let refused =
        call(secured.broker.clients().channel(), "/highwater.v1.TopicService/List", Some(&key));
    let mut output = format!("{:?}", refused.await.unwrap_err());
    output += &format!("{:?}", secured.with_password("ada", marker).await.unwrap_err());
    let address = secured.broker.broker.web_addr().unwrap();
    for authorization in [format!("Bearer {marker}"), format!("Nonsense {marker}")] {
        let head = format!("host: localhost\r\nauthorization: {authorization}\r\n");
        output +=
            &format!("{:?}", crate::web::send_request(address, "GET", "/topics", &head, "").await);
    }
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    output += &conn.try_to_log_in("ada", marker).await.1;
    output += &http_get(secured.broker.broker.http_addr(), "/metrics").await.1;
    assert!(output.contains(reason::NOT_AUTHENTICATED), "{output}");
    assert!(!output.contains(marker), "{output}");
}
