//! Permissions, audit records and quotas of queues, as `docs/reference/permissions.md` states them.

use highwater_client::{Auth, FetchOptions, NewTopic, Quota, Start};
use highwater_proto::v1::cluster_service_client::ClusterServiceClient;
use highwater_proto::v1::{self, SettleAction};
use kafka_protocol::messages::DescribeAclsRequest;
use serde_json::Value;
use tonic::Status;

use super::client::*;
use crate::access::SecuredBroker;
use crate::data_access::{http, kafka_as, new_key, with_key};
use crate::harness::*;
use crate::kafka::text;
use crate::quotas::{assert_held_until, named};
use crate::topic_acls::kafka;

/// Starts a broker with a queue of three messages, and returns it with an administrator's client.
async fn start_secured() -> (SecuredBroker, Queue) {
    let secured = SecuredBroker::start().await;
    secured.local.admin().create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    let key = new_key(&secured, "ada").await;
    let root = Queue::new(&secured.broker.clients()).with_key(&key);
    root.create(&[("on_failure", "keep")]).await.unwrap();
    let event = v1::Record { key: Some("customer-7".into()), ..record(&"x".repeat(200)) };
    let records = vec![event; 3];
    let request = v1::ProduceRequest { topic: TOPIC.into(), records, ..Default::default() };
    secured.broker.clients().producer().produce(with_key(&key, request)).await.unwrap();
    (secured, root)
}

/// Adds a user with these permissions, and returns its client and its API key.
async fn user(secured: &SecuredBroker, name: &str, permissions: &[&str]) -> (Queue, String) {
    let permissions: Vec<_> = permissions.iter().map(|text| text.parse().unwrap()).collect();
    secured.local.admin().add_user(name, None, &permissions).await.unwrap();
    let key = new_key(secured, name).await;
    (Queue::new(&secured.broker.clients()).with_key(&key), key)
}

/// Whether a call succeeded. Any failure but a denial fails the test.
#[track_caller]
fn is_allowed<T>(outcome: Result<T, Status>) -> bool {
    let error = outcome.err();
    assert!(error.as_ref().is_none_or(|it| reason(it) == "NOT_ALLOWED"), "{error:?}");
    error.is_none()
}

#[tokio::test(flavor = "multi_thread")]
async fn administrator_of_a_topic_may_only_end_a_queues_hold() {
    let (secured, _) = start_secured().await;
    let (queue, _) = user(&secured, "owner", &["admin topic orders"]).await;
    assert!(!is_allowed(queue.update(&[("retention", "acknowledged")], &[]).await));
    assert!(!is_allowed(queue.update(&[("retention", "topic"), ("paused", "true")], &[]).await));
    assert!(is_allowed(queue.update(&[("retention", "topic")], &[]).await));
    assert!(!is_allowed(queue.get().await), "the queue no longer holds the topic");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_permission_allows_exactly_its_calls() {
    let (secured, _) = start_secured().await;
    let cases: [(&[&str], &str); 8] = [
        (&["see queue *", "consume topic *"], "list get stuck letters browse"),
        // A topic's administrator sees the queues that hold its events.
        (&["consume topic *", "admin topic *", "consume group *", "admin group *"], "list get"),
        (&["consume queue other", "consume topic orders"], ""),
        (&["see queue charges"], "list get stuck"),
        (&["consume queue char*"], "list get stuck"),
        (
            &["consume queue *", "consume topic orders"],
            "list get stuck receive http settle work browse",
        ),
        (&["admin queue charges"], "list get stuck update seek retry skip purge"),
        (
            &["admin queue *", "consume topic *"],
            "list get stuck update seek retry skip redrive letters dismiss browse purge",
        ),
    ];
    let all = || v1::QueueSelection { all_stuck: true, ..Default::default() };
    for (index, (permissions, expected)) in cases.into_iter().enumerate() {
        let (queue, key) = user(&secured, &format!("user-{index}"), permissions).await;
        let by_http = http(&secured, &key, "POST", "/v1/queues/charges/receive", "").await;
        let letters = async |method, query, body| {
            let path = format!("/v1/queues/charges/dead-letters{query}");
            http(&secured, &key, method, &path, body).await.code != 403
        };
        let allows = async |method, path| http(&secured, &key, method, path, "").await.code != 403;
        let outcomes = [
            ("list", !queue.list().await.unwrap().is_empty()),
            ("get", is_allowed(queue.get().await)),
            ("stuck", is_allowed(queue.list_stuck(None, 0).await)),
            ("receive", is_allowed(queue.receive(1, 0).await)),
            ("http", by_http.code != 403),
            ("settle", is_allowed(queue.try_settle(SettleAction::Acknowledge, &[]).await)),
            ("work", is_allowed(queue.work(1).await)),
            ("update", is_allowed(queue.update(&[("lock", "2h")], &[]).await)),
            ("seek", is_allowed(queue.seek(start()).await)),
            ("retry", is_allowed(queue.retry(all()).await)),
            ("skip", is_allowed(queue.skip(all()).await)),
            ("redrive", queue.redrive().await.err().is_none_or(|it| reason(&it) != "NOT_ALLOWED")),
            ("letters", letters("GET", "", "").await),
            ("dismiss", letters("POST", "?delete_records=true", r#"{"action":"dismiss"}"#).await),
            ("browse", allows("GET", "/v1/queues/charges/messages").await),
            ("purge", allows("POST", "/v1/queues/charges/purge?dry_run=true").await),
        ];
        let allowed: Vec<&str> = outcomes.iter().filter(|it| it.1).map(|it| it.0).collect();
        assert_eq!(allowed.join(" "), expected, "{permissions:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_grants_no_access_to_topics() {
    let (secured, root) = start_secured().await;
    root.settle(SettleAction::Reject, &root.take(1).await).await;
    let (operator, _) = user(&secured, "operator", &["admin queue *"]).await;
    for (queue, key, why) in [(&root, Some("customer-7"), FAILURE), (&operator, None, "")] {
        let stuck = queue.list_stuck(None, 0).await.unwrap().messages.remove(0);
        assert_eq!((stuck.key, stuck.reason.as_str()), (key.map(Into::into), why));
    }
    operator.delete().await.unwrap();
    // Each attempt lacks the permission that is then granted.
    let on_source = ["consume topic orders", "admin topic orders"];
    let on_dead_letters = ["publish topic salaries", "admin topic salaries"];
    for missing in on_source.into_iter().chain(on_dead_letters) {
        let settings = [("retention", "acknowledged"), ("dead_letter_topic", "salaries")];
        let denied = operator.create(&settings).await.unwrap_err();
        assert!(denied.message().ends_with(missing), "{denied}");
        secured.local.admin().grant("operator", &missing.parse().unwrap()).await.unwrap();
    }
    operator.create(&[("dead_letter_topic", "salaries")]).await.unwrap();
    assert!(!is_allowed(operator.update(&[("dead_letter_topic", "other")], &[]).await));
}

const OWNER: [&str; 4] =
    ["admin queue charges", "consume topic orders", "publish topic mine", "consume topic mine"];
const TO_MINE: [(&str, &str); 2] = [("on_failure", "dead-letter"), ("dead_letter_topic", "mine")];

/// Rejects a message. If it is not dead-lettered, makes it ready again and returns why.
async fn reject_one(root: &Queue) -> Option<String> {
    root.settle(SettleAction::Reject, &root.take(1).await).await;
    root.until_counts(|counts| counts.dead_lettering + counts.in_flight == 0).await;
    let stuck = root.list_stuck(None, 0).await.unwrap().messages.pop()?;
    let all = || v1::QueueSelection { all_stuck: true, ..Default::default() };
    until("the retry", || async { root.retry(all()).await.unwrap() == 1 }).await;
    Some(stuck.reason)
}

async fn count_letters(secured: &SecuredBroker) -> usize {
    let from_start = FetchOptions { start: Start::Earliest, ..FetchOptions::default() };
    secured.local.admin().fetch("mine", 0, from_start).await.unwrap().events.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_need_the_current_permissions_of_the_user_who_chose_their_topic() {
    let (secured, root) = start_secured().await;
    let admin = secured.local.admin();
    admin.create_topic(NewTopic::new("mine").partitions(1)).await.unwrap();
    let (owner, _) = user(&secured, "owner", &OWNER).await;
    owner.update(&TO_MINE, &[]).await.unwrap();
    for (permission, missing) in
        [(OWNER[1], "consume topic 'orders'"), (OWNER[2], "publish topic 'mine'")]
    {
        admin.withdraw("owner", &permission.parse().unwrap()).await.unwrap();
        let why = reject_one(&root).await.unwrap();
        assert!([FAILURE, "User:owner", missing].iter().all(|it| why.contains(it)), "{why}");
        admin.grant("owner", &permission.parse().unwrap()).await.unwrap();
    }
    assert_eq!(count_letters(&secured).await, 0);
    assert_eq!(reject_one(&root).await, None);

    admin.remove_user("owner").await.unwrap();
    assert!(reject_one(&root).await.is_some());
    root.update(&TO_MINE[..1], &[]).await.unwrap();
    assert_eq!(reject_one(&root).await, None);
    assert_eq!(count_letters(&secured).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_of_dead_letters_cannot_make_unreadable_messages_fail() {
    let (secured, root) = start_secured().await;
    root.update(&TO_MINE, &[]).await.unwrap();
    let (editor, _) = user(&secured, "editor", &OWNER).await;
    editor.update(&[("max_deliveries", "1")], &[]).await.unwrap();
    secured.local.admin().withdraw("editor", &OWNER[1].parse().unwrap()).await.unwrap();
    assert!(reject_one(&root).await.unwrap().contains("User:editor"));
    assert!(!is_allowed(editor.update(&[("lock", "100ms")], &[]).await));
    assert!(!is_allowed(editor.update(&[("filter", "key=secret")], &[]).await));
    editor.update(&[("unacked_max", "50")], &[]).await.unwrap();
    assert_eq!(count_letters(&secured).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_without_an_owner_reach_no_user_who_could_have_redirected_them() {
    let (secured, root) = start_secured().await;
    let admin = secured.local.admin();
    admin.set_auth(Auth::Open).await.unwrap();
    Queue::new(&secured.broker.clients()).update(&TO_MINE, &[]).await.unwrap();
    admin.set_auth(Auth::On).await.unwrap();
    user(&secured, "support", &["admin queue charges", "consume topic mine"]).await;
    user(&secured, "owner", &OWNER).await;
    assert_eq!(reject_one(&root).await, None);
    admin.withdraw("owner", &OWNER[1].parse().unwrap()).await.unwrap();
    assert!(reject_one(&root).await.unwrap().contains("User:owner"));
    assert_eq!(count_letters(&secured).await, 1);

    let key = new_key(&secured, "ada").await;
    let is_reported = async || {
        let mut cluster = ClusterServiceClient::new(secured.broker.clients().channel());
        let health = cluster.check_health(with_key(&key, v1::CheckHealthRequest::default())).await;
        health.unwrap().into_inner().notices.iter().any(|it| it.ends_with(": 'charges'"))
    };
    assert!(is_reported().await);
    root.update(&TO_MINE, &[]).await.unwrap();
    assert!(!is_reported().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_ends_when_its_permission_is_revoked() {
    let (secured, _) = start_secured().await;
    let (queue, _) = user(&secured, "shop", &["consume queue charges", "consume topic *"]).await;
    let mut worker = queue.work(1).await.unwrap();
    let permission = "consume queue charges".parse().unwrap();
    secured.local.admin().withdraw("shop", &permission).await.unwrap();
    worker.end().await.unwrap_err();
    assert!(!is_allowed(queue.work(1).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_and_denials_are_audited() {
    let (secured, root) = start_secured().await;
    root.update(&[("max_deliveries", "3")], &[]).await.unwrap();
    root.seek(v1::position::At::Offset(2)).await.unwrap();
    root.delete().await.unwrap();
    let (guest, _) = user(&secured, "guest", &[]).await;
    // A denial does not reveal that the queue is gone.
    assert!(!is_allowed(guest.receive(1, 0).await));

    let admin = secured.local.admin();
    until("the audit log", || async { admin.flush_audit().await.unwrap().is_empty() }).await;
    let from_start = FetchOptions { start: Start::Earliest, ..FetchOptions::default() };
    let events = admin.fetch("__audit", 0, from_start).await.unwrap().events;
    let records = events.iter().map(|it| serde_json::from_str(it.value_str().unwrap()).unwrap());
    let records: Vec<Value> = records.filter(|it: &Value| it["on"] == "queue 'charges'").collect();
    let texts = |field: &str| -> Vec<&str> {
        records.iter().filter_map(|record| record[field].as_str()).collect()
    };
    let changes = [
        "created on topic orders, lock 1h, on_failure keep",
        "max_deliveries 10 -> 3",
        "moved partition 0 to offset 2",
        "deleted",
    ];
    assert_eq!(texts("change"), changes);
    assert!(texts("why")[0].ends_with("user may guest consume queue charges"), "{records:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn consume_quota_holds_deliveries_but_not_settlements() {
    let (secured, _) = start_secured().await;
    let (queue, _) = user(&secured, "shop", &["consume queue *", "consume topic *"]).await;
    let (admin, mut quota) = (secured.local.admin(), Quota::new("shop"));
    quota.consume_bytes_per_s = Some(1);
    admin.set_quota(&quota).await.unwrap();
    let mut worker = queue.work(1).await.unwrap();
    // This message puts the user in debt for minutes.
    let first = worker.take(3).await;
    assert_eq!(first.len(), 1);
    worker.pull(1, 0).await;
    assert!(worker.settle(SettleAction::Acknowledge, &first).await.is_empty());
    let requests = vec![
        named("a pull", async { assert_eq!(worker.delivery().await.len(), 1) }),
        named("a receive", async { drop(queue.take(1).await) }),
    ];
    assert_held_until(requests, async || admin.set_quota(&Quota::new("shop")).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_clients_do_not_see_rules_on_queues() {
    const ANY: i8 = 1;
    let secured = SecuredBroker::start().await;
    user(&secured, "shop", &["consume queue charges", "consume topic orders"]).await;
    let mut conn = kafka_as(&secured, "ada").await;
    let filter = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(Some(text("User:shop")))
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let found = kafka!(conn, DescribeAcls, 3, filter).resources;
    assert_eq!(found.iter().map(|it| it.resource_name.as_str()).collect::<Vec<_>>(), [TOPIC]);
}
