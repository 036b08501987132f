//! Authentication, permissions, the audit log and quotas, as seen by clients.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use highwater_broker::config::Config;
use highwater_client::{
    AdminError, Auth, Client, ConnectError, NewTopic, Quota, Right, Start, reason,
};
use highwater_proto::PUBLIC_DESCRIPTORS;
use highwater_proto::v1;
use prost::Message;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::harness::*;
use crate::kafka::KafkaConnection;

pub(crate) const PASSWORD: &str = "correct horse battery";

/// A broker with authorization on and the administrator `ada`, plus a client on its admin socket.
pub(crate) struct SecuredBroker {
    pub(crate) broker: TestBroker,
    pub(crate) local: Client,
}

impl SecuredBroker {
    pub(crate) async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub(crate) async fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        let broker = TestBroker::start_with(|config| {
            config.kafka.listen = Some("127.0.0.1:0".into());
            config.kafka.first_rebalance_ms = 0;
            config.web.listen = Some("127.0.0.1:0".into());
            change(config);
        })
        .await;
        let socket = broker.dir.path().join("admin.sock");
        let local = Client::connect(&format!("unix:{}", socket.display())).await.unwrap();
        let secured = Self { broker, local };
        secured.user("ada", &["admin cluster"]).await;
        secured.local.admin().set_auth(Auth::On).await.unwrap();
        secured
    }

    pub(crate) async fn user(&self, name: &str, permissions: &[&str]) {
        let permissions: Vec<Right> =
            permissions.iter().map(|permission| permission.parse().unwrap()).collect();
        self.local.admin().add_user(name, Some(PASSWORD), &permissions).await.unwrap();
    }

    /// Creates an API key for `user`. Returns a client that uses it, and the key's id.
    pub(crate) async fn with_key(&self, user: &str) -> (Client, String) {
        let key = self.local.admin().create_key(user, None).await.unwrap();
        let builder = Client::builder().servers(self.servers()).api_key(&key.key);
        (builder.connect().await.unwrap(), key.id)
    }

    pub(crate) async fn with_password(
        &self,
        user: &str,
        password: &str,
    ) -> Result<Client, ConnectError> {
        Client::builder().servers(self.servers()).user(user, password).connect().await
    }

    pub(crate) fn servers(&self) -> String {
        self.broker.broker.client_addr().to_string()
    }
}

#[track_caller]
fn assert_denied<T: std::fmt::Debug>(outcome: Result<T, AdminError>, expected: &str) {
    let error = outcome.expect_err("the call must be denied");
    assert_eq!(error.reason(), reason::NOT_ALLOWED, "{error}");
    assert!(error.to_string().contains(expected), "{error}");
}

#[tokio::test]
async fn users_are_limited_to_their_permissions() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["publish topic orders.*"]).await;
    secured.user("billing", &["consume topic orders.eu", "consume group billing"]).await;
    for topic in ["orders.eu", "salaries"] {
        secured.local.admin().create_topic(NewTopic::new(topic)).await.unwrap();
    }

    let (shop, _) = secured.with_key("shop").await;
    shop.producer("orders.eu").build().send("an order").await.unwrap().await.unwrap();
    let ticket = shop.producer("salaries").build().send("a lot").await;
    let error = match ticket {
        Ok(ticket) => ticket.await.unwrap_err(),
        Err(error) => error,
    };
    assert!(!error.to_string().contains("an order"), "{error}");
    let command = "broker-cli user may shop admin topic orders.us";
    assert_denied(shop.admin().create_topic(NewTopic::new("orders.us")).await, command);
    let seen = shop.admin().list_topics(false).await.unwrap();
    assert_eq!(seen.iter().map(|topic| &*topic.name).collect::<Vec<_>>(), ["orders.eu"]);
    // The error for a hidden topic is the same whether or not the topic exists.
    let send_request = async |topic: &str| {
        let error = shop.admin().get_topic(topic).await.unwrap_err();
        error.to_string().replace(topic, "TOPIC")
    };
    assert_eq!(send_request("salaries").await, send_request("nothing").await);

    let billing = secured.with_password("billing", PASSWORD).await.unwrap();
    let mut events = billing.consumer("orders.eu").group("billing").subscribe().await.unwrap();
    let delivery = soon("an event", events.next()).await.unwrap().unwrap();
    assert_eq!(delivery.event().value_str(), Some("an order"));
    assert_denied(billing.admin().delete_topic("orders.eu").await, "admin topic orders.eu");

    let anonymous = Client::connect(&secured.servers()).await.unwrap_err();
    let wrong = secured.with_password("billing", "another password").await.unwrap_err();
    for error in [anonymous, wrong] {
        assert_eq!(error.reason(), reason::NOT_AUTHENTICATED, "{error}");
    }
}

#[tokio::test]
async fn subscription_ends_when_its_key_or_permission_is_revoked() {
    let secured = SecuredBroker::start().await;
    secured.user("billing", &["consume topic orders"]).await;
    secured.user("shop", &["publish topic orders", "consume topic orders"]).await;
    secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let (billing, id) = secured.with_key("billing").await;
    let (shop, _) = secured.with_key("shop").await;
    let mut with_key = billing.consumer("orders").subscribe().await.unwrap();
    let mut with_permission = shop.consumer("orders").subscribe().await.unwrap();
    let producer = shop.producer("orders").build();
    producer.send("one").await.unwrap().await.unwrap();
    for events in [&mut with_key, &mut with_permission] {
        soon("an event", events.next()).await.unwrap().unwrap();
    }

    secured.local.admin().revoke_key("billing", &id).await.unwrap();
    let ended = soon("the stream closing after the key's revocation", with_key.next())
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(ended.reason(), reason::NOT_AUTHENTICATED, "{ended}");
    let permission = "consume topic orders".parse().unwrap();
    secured.local.admin().withdraw("shop", &permission).await.unwrap();
    let ended =
        soon("the stream closing after the permission's revocation", with_permission.next())
            .await
            .unwrap()
            .unwrap_err();
    assert_eq!(ended.reason(), reason::NOT_ALLOWED, "{ended}");
    // The user's other permission still works.
    producer.send("two").await.unwrap().await.unwrap();
}

#[tokio::test]
async fn kafka_clients_log_in_and_have_the_same_permissions() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["publish topic orders"]).await;
    for topic in ["orders", "salaries"] {
        secured.local.admin().create_topic(NewTopic::new(topic)).await.unwrap();
    }
    const SASL_AUTHENTICATION_FAILED: i16 = 58;
    const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    assert_eq!(conn.log_in("shop", "another password").await, SASL_AUTHENTICATION_FAILED);
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    assert_eq!(conn.log_in("shop", PASSWORD).await, 0);
    assert_eq!(conn.produce("orders", -1, batch(&["one"])).await, (0, 0));
    assert_eq!(conn.produce("salaries", -1, batch(&["one"])).await.0, TOPIC_AUTHORIZATION_FAILED);
    let response = conn.fetch("orders", 0, 0).await;
    assert_eq!(response.responses[0].partitions[0].error_code, TOPIC_AUTHORIZATION_FAILED);
}

/// Returns the path of every public gRPC method, from the reflection descriptors.
pub(crate) fn methods() -> BTreeSet<String> {
    let all = prost_types::FileDescriptorSet::decode(PUBLIC_DESCRIPTORS).unwrap();
    let mut found = BTreeSet::new();
    for file in &all.file {
        for service in &file.service {
            let path = |method: &str| format!("/{}.{}/{method}", file.package(), service.name());
            found.extend(service.method.iter().map(|method| path(method.name())));
        }
    }
    assert!(found.len() > 30, "{found:?}");
    found
}

/// Calls a method with an empty message.
pub(crate) async fn call(channel: Channel, path: &str, key: Option<&str>) -> Result<(), Status> {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let mut request = Request::new(tokio_stream::once(()));
    if let Some(key) = key {
        let bearer = format!("Bearer {key}").parse().unwrap();
        request.metadata_mut().insert("authorization", bearer);
    }
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let response = async {
        let mut response =
            grpc.streaming(request, path.parse().unwrap(), codec).await?.into_inner();
        response.message().await.map(drop)
    };
    // A call that is still waiting has passed authorization.
    tokio::time::timeout(Duration::from_millis(500), response).await.unwrap_or(Ok(()))
}

/// Methods open to every authenticated caller. They return only what the caller may see.
const OPEN_TO_ALL: &[&str] = &[
    "AccessService/Explain",
    "AccessService/GetAuth",
    "BackupVisibilityService/CheckVisibility",
    "ClusterService/GetCluster",
    "ClusterService/GetMetadata",
    "ClusterService/WatchMetadata",
    "GroupService/CommitOffsets",
    "GroupService/FetchOffsets",
    "GroupService/List",
    "InspectionService/GetAttention",
    "MirrorService/ListReadOnlyTopics",
    "PrincipalService/GetCallerGroups",
    "QueueAdminService/Search",
    "QueueService/List",
    "RegistryService/Renew",
    "RemoteScrubService/List",
    "RemoteService/GetStatus",
    "ScheduleDetailService/List",
    "ScheduleService/List",
    "SchemaService/GetSettings",
    "SchemaService/ListSubjects",
    "SchemaService/ListVersions",
    "ShareGroupService/List",
    "ShareGroupService/ListConfigs",
    "TopicService/List",
    "TopicService/ListOptions",
    "TransactionService/List",
];

#[tokio::test]
async fn every_method_requires_authentication_and_authorization() {
    let secured = SecuredBroker::start().await;
    secured.user("guest", &[]).await;
    let key = async |user: &str| secured.local.admin().create_key(user, None).await.unwrap().key;
    let (guest, ada) = (key("guest").await, key("ada").await);
    let channel = secured.broker.clients().channel();
    let mut open = Vec::new();
    for path in methods() {
        let send_request = async |key: Option<&str>| {
            let response = call(channel.clone(), &path, key).await;
            response.as_ref().map_or_else(Status::code, |()| Code::Ok)
        };
        assert_eq!(send_request(None).await, Code::Unauthenticated, "{path}");
        let code = send_request(Some(&guest)).await;
        // A stream with an empty first message is rejected as invalid.
        if ![Code::PermissionDenied, Code::InvalidArgument].contains(&code) {
            open.push(path.trim_start_matches("/highwater.v1.").to_owned());
        }
        let code = send_request(Some(&ada)).await;
        assert!(![Code::PermissionDenied, Code::Unauthenticated].contains(&code), "{path}: {code}");
    }
    let unknown = open.iter().filter(|path| !OPEN_TO_ALL.contains(&path.as_str()));
    assert_eq!(unknown.collect::<Vec<_>>(), Vec::<&String>::new());
}

#[tokio::test]
async fn audit_log_records_changes_and_denials_and_is_read_only() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["publish topic orders", "consume topic *"]).await;
    let (ada, _) = secured.with_key("ada").await;
    let (shop, _) = secured.with_key("shop").await;
    ada.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let retention = |ms: &str| [("retention.ms".to_owned(), ms.to_owned())];
    ada.admin().update_topic("orders", retention("60000"), []).await.unwrap();
    ada.admin().update_topic("orders", retention("90000"), []).await.unwrap();
    ada.admin().set_balance(false).await.unwrap();
    ada.admin().drain_node(1, Duration::from_secs(60)).await.unwrap();
    ada.admin().drain_node(1, Duration::ZERO).await.unwrap();
    for _ in 0..3 {
        assert_denied(shop.admin().delete_topic("orders").await, "admin topic orders");
    }
    secured.with_password("ada", "another password").await.unwrap_err();

    let mut events = ada.consumer("__audit").start(Start::Earliest).subscribe().await.unwrap();
    let mut records = Vec::new();
    let wanted = [
        ("ada", "ALTER", "topic 'orders'", true),
        ("shop", "ALTER", "topic 'orders'", false),
        ("ada", "LOGIN", "the cluster", false),
    ];
    let count_matches =
        |records: &[serde_json::Value],
         (user, operation, on, allowed): (&str, &str, &str, bool)| {
            let is_match = |record: &&serde_json::Value| {
                record["user"] == user
                    && record["operation"] == operation
                    && record["on"] == on
                    && record["allowed"] == allowed
            };
            records.iter().filter(is_match).count()
        };
    while !wanted.iter().all(|expected| count_matches(&records, *expected) > 0) {
        let event = soon(format!("more than {records:#?}"), events.next()).await.unwrap().unwrap();
        records.push(serde_json::from_str(event.value_str().unwrap()).unwrap());
    }
    assert_eq!(
        count_matches(&records, wanted[1]),
        1,
        "repeated denials are aggregated: {records:#?}"
    );
    let changes: Vec<&str> =
        records.iter().filter_map(|record| record["change"].as_str()).collect();
    for change in [
        "retention.ms default -> 60000",
        "retention.ms 60000 -> 90000",
        "balancing turned off",
        "node 1 drained for 1m",
        "drain of node 1 ended",
    ] {
        assert!(changes.contains(&change), "{changes:?}");
    }
    let text = format!("{records:?}");
    assert!(!text.contains(PASSWORD) && !text.contains("another password"), "{text}");

    // The pattern `*` does not match the audit log, and not even an administrator can write to it.
    if let Ok(mut events) = shop.consumer("__audit").subscribe().await {
        soon("an error", events.next()).await.unwrap().unwrap_err();
    }
    if let Ok(ticket) = ada.producer("__audit").build().send("a lie").await {
        ticket.await.unwrap_err();
    }
    assert!(ada.admin().delete_topic("__audit").await.is_err());
}

#[tokio::test]
async fn quota_throttles_only_the_user_that_exceeds_it() {
    let secured = SecuredBroker::start().await;
    secured.user("greedy", &["publish topic orders", "consume topic orders"]).await;
    secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let throttled = async || {
        let (_, metrics) = http_get(secured.broker.broker.http_addr(), "/metrics").await;
        let line =
            metrics.lines().find(|line| line.starts_with("highwater_throttled_seconds_total"));
        line.unwrap().rsplit(' ').next().unwrap().parse::<f64>().unwrap()
    };
    // One event exceeds the quota's burst, so the result does not depend on the machine's speed.
    let publish = async |client: &Client| {
        client.producer("orders").build().send(vec![b'x'; 200_000]).await.unwrap().await.unwrap();
    };
    let mut quota = Quota::new("greedy");
    quota.publish_bytes_per_s = Some(100_000);
    quota.consume_bytes_per_s = Some(100_000);
    secured.local.admin().set_quota(&quota).await.unwrap();
    assert_eq!(secured.local.admin().quotas().await.unwrap(), [quota]);

    let (ada, _) = secured.with_key("ada").await;
    publish(&ada).await;
    assert_eq!(throttled().await, 0.0);
    let (greedy, _) = secured.with_key("greedy").await;
    publish(&greedy).await;
    let publishing = throttled().await;
    assert!(publishing > 0.0);
    let events = greedy.consumer("orders").start(Start::Earliest).subscribe().await.unwrap();
    assert_eq!(soon("all events", events.take(2).collect::<Vec<_>>()).await.len(), 2);
    assert!(throttled().await > publishing);

    // A Kafka client receives the throttle time.
    secured.local.admin().set_quota(&Quota::new("greedy")).await.unwrap();
    let mut all_others = Quota::new("*");
    all_others.consume_bytes_per_s = Some(100_000);
    secured.local.admin().set_quota(&all_others).await.unwrap();
    secured.local.admin().set_auth(Auth::Open).await.unwrap();
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    let response = conn.fetch("orders", 0, 0).await;
    assert!(response.throttle_time_ms > 0, "{}", response.throttle_time_ms);
}

#[tokio::test]
async fn health_warns_about_a_reachable_cluster_without_authentication() {
    let notices = async |advertise: Option<&str>, auth: Auth| {
        let broker = TestBroker::start_with(|config| {
            config.listen.advertise = advertise.map(str::to_owned);
        })
        .await;
        let local = format!("unix:{}", broker.dir.path().join("admin.sock").display());
        let local = Client::connect(&local).await.unwrap().admin();
        local.add_user("ada", Some(PASSWORD), &["admin cluster".parse().unwrap()]).await.unwrap();
        local.set_auth(auth).await.unwrap();
        let health = local.check_health(None).await.unwrap();
        assert!(health.is_safe, "{health:?}");
        health.notices
    };
    let warnings = notices(Some("node1.example.org:7420"), Auth::Open).await;
    assert!(warnings.len() == 1 && warnings[0].contains("broker-cli auth on"), "{warnings:?}");
    assert_eq!(notices(Some("node1.example.org:7420"), Auth::On).await, [""; 0]);
    assert_eq!(notices(None, Auth::Open).await, [""; 0]);
}

/// Returns this host's non-loopback address, if it has one. Sends no packet.
pub(crate) fn own_address() -> Option<std::net::IpAddr> {
    let socket = std::net::UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect("192.0.2.1:9").ok()?;
    socket.local_addr().ok().map(|address| address.ip()).filter(|ip| !ip.is_loopback())
}

#[tokio::test]
#[ignore = "needs a non-loopback address"]
async fn credentials_over_remote_plaintext_are_rejected_by_default() {
    let address = own_address().expect("this machine has only a loopback address");
    for (is_accepted, reason) in [(false, Some(reason::NOT_AUTHENTICATED)), (true, None)] {
        let broker = TestBroker::start_with(|config| {
            config.listen.client = format!("{address}:0");
            config.auth.takes_plain_secrets = is_accepted;
            config.auth.accepts_anonymous = true;
        })
        .await;
        let local = format!("unix:{}", broker.dir.path().join("admin.sock").display());
        let local = Client::connect(&local).await.unwrap().admin();
        local.add_user("ada", Some(PASSWORD), &["admin cluster".parse().unwrap()]).await.unwrap();
        let key = local.create_key("ada", None).await.unwrap().key;
        local.set_auth(Auth::On).await.unwrap();
        let port = broker.broker.client_addr().port();
        // The Rust client would not send the key.
        let mut client = v1::topic_service_client::TopicServiceClient::connect(format!(
            "http://{address}:{port}"
        ))
        .await
        .unwrap();
        let listed = client
            .list(crate::data_access::with_key(&key, v1::TopicServiceListRequest::default()))
            .await;
        let error = listed.err();
        assert_eq!(error.as_ref().map(crate::harness::reason).as_deref(), reason, "{error:?}");
        assert!(error.is_none_or(|it| it.message().contains("TLS")));
    }
}
