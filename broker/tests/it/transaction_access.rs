//! Permissions, audit records and quotas of transactions, as `docs/reference/permissions.md` states
//! them.

pub(crate) mod producer;

use highwater_client::{FetchOptions, NewTopic, Quota, Right, Start, reason};
use highwater_proto::v1;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{CreateAclsRequest, DescribeAclsRequest};
use serde_json::Value;

use self::producer::Producer;
use crate::access::SecuredBroker;
use crate::data_access::{http, kafka_as, new_key, with_key};
use crate::harness::*;
use crate::kafka::text;
use crate::quotas::{assert_held_until, named};
use crate::topic_acls::kafka;

const ORDERS: &str = "orders";

/// Starts a broker with the topics `orders` and `salaries`. Returns it and an administrator's key.
async fn start() -> (SecuredBroker, String) {
    let secured = SecuredBroker::start_with(|config| {
        config.groups.offsets_partitions = 1;
        config.transactions.partitions = 1;
    })
    .await;
    for topic in [ORDERS, "salaries"] {
        secured.local.admin().create_topic(NewTopic::new(topic).partitions(1)).await.unwrap();
    }
    let key = new_key(&secured, "ada").await;
    (secured, key)
}

/// Adds a user with these permissions, and returns its API key.
async fn user(secured: &SecuredBroker, name: &str, permissions: &[&str]) -> String {
    let permissions: Vec<Right> = permissions.iter().map(|text| text.parse().unwrap()).collect();
    secured.local.admin().add_user(name, None, &permissions).await.unwrap();
    new_key(secured, name).await
}

/// Whether a call succeeded. Any failure but a denial fails the test.
#[track_caller]
fn is_allowed<T>(outcome: Result<T, String>) -> bool {
    let why = outcome.err();
    assert!(why.as_deref().is_none_or(|why| why == reason::NOT_ALLOWED), "{why:?}");
    why.is_none()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_permission_allows_exactly_its_calls() {
    let (secured, root) = start().await;
    let cases = [
        ("publish transaction mail-*", ""),
        ("admin topic billing-1", ""),
        ("admin group billing-1", ""),
        ("see cluster", ""),
        ("see transaction billing-1", "list describe"),
        ("admin transaction billing-*", "list describe console operator"),
        (
            "publish transaction billing-*",
            "list describe console publish commit abort operator begin",
        ),
    ];
    for (index, (permission, expected)) in cases.into_iter().enumerate() {
        let name = format!("user-{index}");
        let key = user(&secured, &name, &["publish topic orders", permission]).await;
        // Every call meets a transaction that the administrator has opened.
        let open = async || {
            let opened = Producer::new(&secured.broker, "billing-1", Some(&root));
            let mut producer = opened.open(ORDERS).await;
            producer.key = Some(key.clone());
            producer
        };
        let mut producer = open().await;
        let page = http(&secured, &key, "GET", "/transactions/billing-1", "").await;
        let outcomes = [
            ("list", producer.is_listed().await),
            ("describe", is_allowed(producer.describe().await)),
            ("console", page.body.contains("/abort")),
            ("publish", is_allowed(producer.publish(ORDERS).await)),
            ("commit", is_allowed(producer.commit(&[]).await)),
            ("abort", is_allowed(open().await.abort().await)),
            ("operator", is_allowed(open().await.abort_as_operator().await)),
            ("begin", is_allowed(producer.begin().await)),
        ];
        let allowed: Vec<&str> = outcomes.iter().filter(|it| it.1).map(|it| it.0).collect();
        assert_eq!(allowed.join(" "), expected, "{permission}");
        assert_eq!(page.code, if expected.is_empty() { 403 } else { 200 }, "{permission}");
        // A denial does not reveal whether the name is in use.
        let unused = Producer::new(&secured.broker, "unused", Some(&key));
        assert!(!is_allowed(unused.describe().await), "{permission}");
        assert!(!is_allowed(unused.abort_as_operator().await), "{permission}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn permission_on_a_transaction_grants_nothing_on_topics_and_groups() {
    let (secured, root) = start().await;
    let permissions = [
        "publish transaction *",
        "publish topic orders",
        "consume topic orders",
        "consume group g",
    ];
    let key = user(&secured, "billing", &permissions).await;
    let open = async || Producer::new(&secured.broker, "t", Some(&key)).open(ORDERS).await;
    assert!(!is_allowed(open().await.publish("salaries").await));
    assert!(!is_allowed(open().await.commit(&[("other", ORDERS)]).await));
    assert!(!is_allowed(open().await.commit(&[("g", "salaries")]).await));
    assert!(is_allowed(open().await.commit(&[("g", ORDERS)]).await));

    let mut payroll = Producer::new(&secured.broker, "payroll", Some(&root)).open("salaries").await;
    payroll.key = Some(key.clone());
    let described = payroll.describe().await.unwrap();
    assert_eq!((described.partition_count, described.partitions), (1, Vec::new()));
    let page = http(&secured, &key, "GET", "/transactions/payroll", "").await;
    assert!(page.code == 200 && !page.body.contains("salaries"), "{page:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn denials_and_operators_aborts_are_audited() {
    let (secured, root) = start().await;
    let (guest, admin) = (user(&secured, "guest", &[]).await, secured.local.admin());
    let mut producer = Producer::new(&secured.broker, "billing 1", Some(&root)).open(ORDERS).await;
    producer.key = Some(guest);
    assert!(!is_allowed(producer.begin().await));
    assert!(!is_allowed(producer.abort_as_operator().await));
    producer.key = Some(user(&secured, "operator", &["admin transaction *"]).await);
    assert_eq!(producer.abort_as_operator().await, Ok(true));

    until("the audit log", || async { admin.flush_audit().await.unwrap().is_empty() }).await;
    let from_start = FetchOptions { start: Start::Earliest, ..FetchOptions::default() };
    let events = admin.fetch("__audit", 0, from_start).await.unwrap().events;
    let records = events.iter().map(|event| serde_json::from_str(event.value_str().unwrap()));
    let records: Vec<Value> = records.map(Result::unwrap).collect();
    let find = |user: &str, operation: &str, allowed: bool| {
        let found = records.iter().find(|it| {
            it["on"] == "transaction 'billing 1'"
                && it["user"] == user
                && it["operation"] == operation
                && it["allowed"] == allowed
        });
        found.unwrap_or_else(|| panic!("no {operation} by {user} in {records:#?}"))
    };
    let why = find("guest", "WRITE", false)["why"].as_str().unwrap();
    assert!(why.ends_with("broker-cli user may guest publish transaction 'billing 1'"), "{why}");
    find("guest", "ALTER", false);
    find("operator", "ALTER", true);
}

#[tokio::test(flavor = "multi_thread")]
async fn publish_quota_holds_transactional_batches() {
    let (secured, _) = start().await;
    let key = user(&secured, "shop", &["publish transaction *", "publish topic orders"]).await;
    let mut producer = Producer::new(&secured.broker, "t", Some(&key)).open(ORDERS).await;
    let (admin, mut quota) = (secured.local.admin(), Quota::new("shop"));
    quota.publish_bytes_per_s = Some(1);
    admin.set_quota(&quota).await.unwrap();
    // This batch puts the user in debt for more than a minute.
    producer.publish(ORDERS).await.unwrap();
    let next = named("the next batch", async { producer.publish(ORDERS).await.unwrap() });
    assert_held_until(vec![next], async || admin.set_quota(&Quota::new("shop")).await.unwrap())
        .await;
    producer.commit(&[]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn request_quota_delays_transaction_calls() {
    let (secured, _) = start().await;
    let key = user(&secured, "shop", &["publish transaction *"]).await;
    let mut producer = Producer::new(&secured.broker, "t", Some(&key));
    producer.begin().await.unwrap();
    let mut quota = Quota::new("shop");
    quota.requests_per_s = Some(5);
    secured.local.admin().set_quota(&quota).await.unwrap();
    until("a delay", || async {
        let calls = (0..8).map(|_| producer.abort_as_operator());
        futures::future::try_join_all(calls).await.unwrap();
        let (_, metrics) = http_get(secured.broker.broker.http_addr(), "/metrics").await;
        let mut lines = metrics.lines();
        let seconds = lines.find_map(|it| it.strip_prefix("highwater_throttled_seconds_total "));
        seconds.unwrap().parse::<f64>().unwrap() > 0.0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn permissions_are_kafkas_acls() {
    const TRANSACTIONAL_ID: i8 = 5;
    const ANY: i8 = 1;
    const LITERAL: i8 = 3;
    const PREFIXED: i8 = 4;
    const WRITE: i8 = 4;
    const DESCRIBE: i8 = 8;
    const ALLOW: i8 = 3;
    let (secured, root) = start().await;
    let admin = secured.local.admin();
    user(&secured, "billing", &["publish transaction billing-*"]).await;
    let mut conn = kafka_as(&secured, "ada").await;
    let filter = DescribeAclsRequest::default()
        .with_resource_type_filter(TRANSACTIONAL_ID)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(PREFIXED)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(WRITE)
        .with_permission_type(ANY);
    let found = kafka!(conn, DescribeAcls, 3, filter).resources;
    assert_eq!(found.iter().map(|it| it.resource_name.as_str()).collect::<Vec<_>>(), ["billing-"]);
    let creation = AclCreation::default()
        .with_resource_type(TRANSACTIONAL_ID)
        .with_resource_name(text("mail"))
        .with_resource_pattern_type(LITERAL)
        .with_principal(text("User:billing"))
        .with_host(text("*"))
        .with_operation(DESCRIBE)
        .with_permission_type(ALLOW);
    let request = CreateAclsRequest::default().with_creations(vec![creation]);
    assert_eq!(kafka!(conn, CreateAcls, 3, request).results[0].error_code, 0);

    let listed = admin.users().await.unwrap().pop().unwrap();
    let permissions: Vec<String> = listed.rights.iter().map(ToString::to_string).collect();
    assert_eq!(permissions, ["publish transaction billing-*", "see transaction mail"]);
    assert_eq!(listed.other_rights, [""; 0]);
    let mut stub = AccessServiceClient::new(secured.broker.clients().channel());
    let response = stub.list_users(with_key(&root, v1::ListUsersRequest {})).await.unwrap();
    let billing = response.into_inner().users.pop().unwrap();
    let kinds = Vec::from_iter(billing.rights.iter().map(v1::Right::kind));
    assert_eq!((kinds, billing.other_rights), (vec![v1::ResourceKind::Transaction; 2], Vec::new()));

    let narrower: Right = "publish transaction billing-1".parse().unwrap();
    assert!(admin.explain(Some("billing"), &narrower).await.unwrap().is_allowed);
    let error = admin.withdraw("billing", &narrower).await.unwrap_err().to_string();
    assert!(error.contains("through the rule 'publish transaction billing-*'"), "{error}");
    let form = "do=take&word=publish&kind=transaction&name=billing-*";
    assert_eq!(http(&secured, &root, "POST", "/users/billing", form).await.code, 303);
    assert!(!admin.explain(Some("billing"), &narrower).await.unwrap().is_allowed);
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinators_topic_is_hidden_and_read_only() {
    const TOPIC: &str = "__transactions";
    let (secured, root) = start().await;
    let admin = secured.local.admin();
    let mut producer = Producer::new(&secured.broker, "t", Some(&root)).open(ORDERS).await;
    for with_internal in [false, true] {
        let topics = admin.list_topics(with_internal).await.unwrap();
        assert_eq!(topics.iter().any(|topic| topic.name == TOPIC), with_internal);
    }
    let policy = [("cleanup.policy".to_owned(), "delete".to_owned())];
    for error in [
        admin.update_topic(TOPIC, policy, []).await.unwrap_err(),
        admin.add_partitions(TOPIC, 64).await.unwrap_err(),
        admin.delete_topic(TOPIC).await.unwrap_err(),
    ] {
        assert!(error.to_string().contains("internal and read-only"), "{error}");
    }
    assert_eq!(producer.publish(TOPIC).await, Err(reason::INVALID_ARGUMENT.to_owned()));
    let key = user(&secured, "reader", &["consume topic *"]).await;
    assert_eq!(http(&secured, &key, "GET", "/v1/topics/__transactions/events", "").await.code, 403);
}
