//! What has gone wrong with other brokers' doors, each as the right behaviour here. The reports are public; the names say what they taught.

mod providers;

use std::collections::BTreeMap;

use highwater_broker::{Broker, StartError};
use highwater_client::{NewTopic, Quota, reason};
use highwater_proto::v1;
use kafka_protocol::messages::{ApiKey, ProduceRequest, RequestKind, ResponseKind};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Request};
use uuid::Uuid;

use crate::access::{Guarded, PASSWORD, call, methods};
use crate::harness::*;
use crate::kafka::Wire;
use crate::kafka::versions::{offered, request};

const NO_RIGHT: [&str; 3] = ["error_code: 29,", "error_code: 30,", "error_code: 31,"];

/// What each right alone opens, of the methods that ask for one. Messages that name nothing are about nothing that "every name" leaves out.
const OPENS: [(&str, &[&str]); 9] = [
    ("see topic *", &["EpochService/FindEpoch", "TopicService/Get"]),
    ("publish topic *", &["EpochService/FindEpoch", "ProducerService/Produce", "TopicService/Get"]),
    ("consume topic *", &["ConsumerService/Fetch", "EpochService/FindEpoch", "TopicService/Get"]),
    (
        "admin topic *",
        &[
            "EpochService/FindEpoch",
            "TopicService/Create",
            "TopicService/Delete",
            "TopicService/Get",
            "TopicService/Restore",
            "TopicService/Trim",
            "TopicService/Update",
        ],
    ),
    ("see group *", &["GroupService/Describe", "GroupService/FetchOffsets"]),
    (
        "consume group *",
        &[
            "AskService/Ask",
            "AskService/AskAll",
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
        &["GroupService/Delete", "GroupService/Describe", "GroupService/FetchOffsets"],
    ),
    (
        "see cluster",
        &[
            "AclService/CheckAcls",
            "AclService/ListAcls",
            "ClusterService/CheckHealth",
            "ClusterService/GetHealth",
            "RegistryService/List",
            "RegistryService/Watch",
        ],
    ),
    ("admin cluster", &[]),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_right_opens_what_it_is_for_and_nothing_else() {
    let guarded = Guarded::start().await;
    let channel = guarded.broker.clients().channel();
    let mut codes: BTreeMap<String, Vec<Code>> = BTreeMap::new();
    guarded.user("guest", &[]).await;
    for (number, (right, _)) in OPENS.iter().enumerate() {
        guarded.user(&format!("user{number}"), &[right]).await;
    }
    let mut names = vec!["guest".to_owned()];
    names.extend((0..OPENS.len()).map(|number| format!("user{number}")));
    for name in names {
        let key = guarded.local.admin().create_key(&name, None).await.unwrap().key;
        for path in methods() {
            let answer = call(channel.clone(), &path, Some(&key)).await;
            let code = answer.as_ref().map_or_else(tonic::Status::code, |()| Code::Ok);
            let name = path.trim_start_matches("/highwater.v1.").to_owned();
            codes.entry(name).or_default().push(code);
        }
    }
    let denied = Code::PermissionDenied;
    let mut others = Vec::new();
    for (place, (right, expected)) in OPENS.iter().enumerate() {
        let opens = codes.iter().filter(|(_, it)| it[0] == denied && it[place + 1] != denied);
        let opens: Vec<&str> = opens.map(|(name, _)| name.as_str()).collect();
        match *right {
            "admin cluster" => {
                let all = codes.values().filter(|it| it[0] == denied).count();
                assert_eq!(opens.len(), all, "{opens:?}");
            }
            _ if opens != *expected => others.push((right, opens)),
            _ => {}
        }
    }
    assert_eq!(others, []);
}

/// What answers every user of Kafka's protocol: with nothing but what it may see, or about itself.
const KAFKA_FOR_ALL: [ApiKey; 7] = [
    ApiKey::ApiVersions,
    ApiKey::DescribeCluster,
    ApiKey::FindCoordinator,
    ApiKey::InitProducerId,
    ApiKey::ListGroups,
    ApiKey::SaslAuthenticate,
    ApiKey::SaslHandshake,
];

#[tokio::test(flavor = "multi_thread")]
async fn every_api_of_kafka_asks_what_somebody_may() {
    let guarded = Guarded::start().await;
    guarded.user("guest", &[]).await;
    let topic = guarded.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let id = Uuid::parse_str(&topic.id).unwrap();
    let mut wire = Wire::to(&guarded.broker).await;
    assert_eq!(wire.log_in("guest", PASSWORD).await, 0);
    let newest: BTreeMap<i16, (ApiKey, i16)> =
        offered(&mut wire).await.into_iter().map(|(key, it)| (key as i16, (key, it))).collect();
    assert!(newest.len() > 30, "{newest:?}");
    let mut open = Vec::new();
    for (key, version) in newest.into_values() {
        if KAFKA_FOR_ALL.contains(&key) {
            continue;
        }
        let answer = format!("{:?}", wire.ask(key, version, request(key, version, id)).await);
        if !NO_RIGHT.iter().any(|code| answer.contains(code)) {
            open.push(answer);
        }
    }
    assert_eq!(open, Vec::<String>::new());
}

/// Kafka CVE-2018-17196 and etcd CVE-2026-33343: what is odd in a request, or beside the rest of it, must not lead past the question.
#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_judged_before_it_is_read_and_each_of_its_parts_for_itself() {
    let guarded = Guarded::start().await;
    guarded.user("shop", &["publish topic orders"]).await;
    for topic in ["orders", "salaries"] {
        guarded.local.admin().create_topic(NewTopic::new(topic)).await.unwrap();
    }
    let key = guarded.local.admin().create_key("shop", None).await.unwrap().key;
    let shown = format!("Bearer {key}");
    for odd in [&b""[..], b"nonsense", &[0xff; 200]] {
        let request = v1::ProduceRequest {
            topic: "salaries".into(),
            batch: odd.to_vec().into(),
            ..Default::default()
        };
        let mut request = Request::new(request);
        request.metadata_mut().insert("authorization", shown.parse().unwrap());
        let refused = guarded.broker.clients().producer().produce(request).await.unwrap_err();
        assert_eq!(reason(&refused), "NOT_ALLOWED");
    }
    let mut wire = Wire::to(&guarded.broker).await;
    assert_eq!(wire.log_in("shop", PASSWORD).await, 0);
    let mut both = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000);
    for topic in ["orders", "salaries"] {
        let RequestKind::Produce(one) = crate::kafka::produce(topic, -1, batch(&["x"])) else {
            unreachable!()
        };
        both.topic_data.extend(one.topic_data);
    }
    let answer = wire.ask(ApiKey::Produce, 9, RequestKind::Produce(both)).await;
    let ResponseKind::Produce(answer) = answer else { unreachable!() };
    let codes = answer.responses.iter().map(|it| it.partition_responses[0].error_code);
    assert_eq!(codes.collect::<Vec<_>>(), [0, 29]);
}

/// Kafka CVE-2018-1288 and NATS CVE-2022-24450: clients speak neither as brokers nor as somebody else.
#[tokio::test(flavor = "multi_thread")]
async fn clients_reach_nothing_that_is_for_nodes_and_say_nothing_that_changes_who_they_are() {
    let guarded = Guarded::start().await;
    guarded.user("shop", &["publish topic orders"]).await;
    let key = async |user: &str| guarded.local.admin().create_key(user, None).await.unwrap().key;
    let (shop, ada) = (key("shop").await, key("ada").await);
    let channel = guarded.broker.clients().channel();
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
        let answer = access.get_auth(request).await.unwrap().into_inner();
        assert_eq!(answer.principal, "User:shop", "{odd}");
    }
}

/// Kafka CVE-2022-34917: strangers are not given memory.
#[tokio::test(flavor = "multi_thread")]
async fn who_has_not_said_who_it_is_cannot_send_much() {
    let guarded = Guarded::start().await;
    let mut stranger =
        TcpStream::connect(guarded.broker.broker.kafka_addr().unwrap()).await.unwrap();
    let head = [&(60_u32 << 20).to_be_bytes()[..], &[0, 0, 0, 9, 0, 0, 0, 1]].concat();
    stranger.write_all(&head).await.unwrap();
    assert_eq!(soon("the end", stranger.read(&mut [0; 8])).await.unwrap_or_default(), 0);
}

/// Redpanda CVE-2026-82266: a cluster that is founded closed has no open window.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_begins_closed_answers_nobody_before_its_first_administrator() {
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
    let refused = crate::web::ask(address, "GET", "/topics", "host: localhost\r\n", "").await;
    assert_eq!(refused.code, 401);
    let mut stranger = TcpStream::connect(broker.broker.kafka_addr().unwrap()).await.unwrap();
    // Metadata, version 0, of all topics.
    stranger
        .write_all(&[0, 0, 0, 14, 0, 3, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 0])
        .await
        .unwrap();
    assert_eq!(soon("the end", stranger.read(&mut [0; 8])).await.unwrap_or_default(), 0);
}

/// RabbitMQ CVE-2024-51988: what one door refuses, the others refuse too.
#[tokio::test(flavor = "multi_thread")]
async fn every_door_asks_for_the_same_rights() {
    let guarded = Guarded::start().await;
    guarded.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let address = guarded.broker.broker.web_addr().unwrap();
    for (user, right, may) in [
        ("nobody", None, [false, false]),
        ("shop", Some("publish topic orders"), [true, false]),
        ("billing", Some("consume topic orders"), [false, true]),
        ("watcher", Some("see topic orders"), [false, false]),
        ("owner", Some("admin topic orders"), [false, false]),
    ] {
        guarded.user(user, right.as_slice()).await;
        let (client, _) = guarded.with_key(user).await;
        let published = async { client.producer("orders").build().send("x").await?.await };
        let admin = client.admin();
        let read = admin.fetch("orders", 0, highwater_client::FetchOptions::default());
        let by_grpc = [published.await.is_ok(), read.await.is_ok()];
        let mut wire = Wire::to(&guarded.broker).await;
        assert_eq!(wire.log_in(user, PASSWORD).await, 0);
        let published = wire.produce("orders", -1, batch(&["x"])).await.0 == 0;
        let read = wire.fetch("orders", 0, 0).await.responses[0].partitions[0].error_code == 0;
        let key = guarded.local.admin().create_key(user, None).await.unwrap().key;
        let ask = async |method: &str, more: &str| {
            let head = format!("host: localhost\r\nauthorization: Bearer {key}\r\n{more}");
            let path = "/v1/topics/orders/events";
            crate::web::ask(address, method, path, &head, "x").await.code
        };
        let by_http = [
            ask("POST", "content-type: text/plain\r\n").await == 201,
            ask("GET", "accept: application/json\r\n").await == 200,
        ];
        assert_eq!((by_grpc, [published, read], by_http), (may, may, may), "{user}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_too_many_is_refused_until_another_has_ended() {
    let guarded = Guarded::start().await;
    guarded.user("shop", &[]).await;
    let key = guarded.local.admin().create_key("shop", None).await.unwrap().key;
    let mut quota = Quota::new("shop");
    quota.connections = Some(1);
    guarded.local.admin().set_quota(&quota).await.unwrap();
    let ask = async |channel| call(channel, "/highwater.v1.TopicService/List", Some(&key)).await;
    let first = guarded.broker.clients().channel();
    ask(first.clone()).await.unwrap();
    ask(first.clone()).await.unwrap();
    let refused = ask(guarded.broker.clients().channel()).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert!(refused.message().contains("broker-cli quota"), "{refused}");
    let mut wire = Wire::to(&guarded.broker).await;
    assert_eq!(wire.log_in("shop", PASSWORD).await, 0);
    drop(first);
    until("a free place", || async { ask(guarded.broker.clients().channel()).await.is_ok() }).await;
}

/// Kafka CVE-2025-27817 and CVE-2026-110985: an address is no file, and a provider without keys proves nothing.
#[test]
fn an_identity_provider_that_proves_nothing_is_refused_at_the_start() {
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

/// What happens to secrets that are shown in vain: they appear nowhere.
#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_secret_is_repeated_nowhere() {
    let guarded = Guarded::start().await;
    let marker = "Zm9yZ290dGVu-marker";
    let key = format!("hwk_000000000000_{marker}");
    let refused =
        call(guarded.broker.clients().channel(), "/highwater.v1.TopicService/List", Some(&key));
    let mut said = format!("{:?}", refused.await.unwrap_err());
    said += &format!("{:?}", guarded.with_password("ada", marker).await.unwrap_err());
    let address = guarded.broker.broker.web_addr().unwrap();
    for shown in [format!("Bearer {marker}"), format!("Nonsense {marker}")] {
        let head = format!("host: localhost\r\nauthorization: {shown}\r\n");
        said += &format!("{:?}", crate::web::ask(address, "GET", "/topics", &head, "").await);
    }
    let mut wire = Wire::to(&guarded.broker).await;
    said += &wire.try_to_log_in("ada", marker).await.1;
    said += &http_get(guarded.broker.broker.http_addr(), "/metrics").await.1;
    assert!(said.contains(reason::NOT_AUTHENTICATED), "{said}");
    assert!(!said.contains(marker), "{said}");
}
