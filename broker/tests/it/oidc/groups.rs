//! Rules for the groups in a token, on one node. `cluster/revocation/` covers several nodes.

use futures::StreamExt;
use highwater_client::{
    Acl, AclCheck, AclOperation, AclResourceType, Client, FetchOptions, NewTopic, Start, reason,
};
use serde_json::{Value, json};

use super::Provider;
use crate::access::SecuredBroker;
use crate::harness::*;
use crate::kafka::KafkaConnection;

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// Starts a broker on which the group `sales` may use the topic `orders`.
async fn start_broker(provider: &Provider, reads_groups: bool) -> SecuredBroker {
    let secured = SecuredBroker::start_with(|config| {
        provider.configure_groups(config);
        config.oidc.groups_claim.take_if(|_| !reads_groups);
    })
    .await;
    let admin = secured.local.admin();
    admin.create_topic(NewTopic::new("orders").partitions(1)).await.unwrap();
    for permission in ["publish topic orders", "consume topic orders"] {
        admin.grant("Group:sales", &permission.parse().unwrap()).await.unwrap();
    }
    secured
}

async fn deny_guests(secured: &SecuredBroker) {
    let rule = Acl::deny("Group:guests", AclOperation::All, AclResourceType::Topic, "orders");
    secured.local.admin().create_acls(&[rule]).await.unwrap();
}

async fn connect(secured: &SecuredBroker, token: String) -> Client {
    Client::builder().servers(secured.servers()).api_key(token).connect().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn group_rules_match_nothing_and_are_reported_without_the_claim() {
    let provider = Provider::start().await;
    let secured = start_broker(&provider, false).await;
    let member = connect(&secured, provider.member_token("eve", &["sales"])).await.admin();
    assert_eq!(member.get_topic("orders").await.unwrap_err().reason(), reason::NOT_ALLOWED);
    let guest = connect(&secured, provider.member_token("ada", &["guests"])).await.admin();
    guest.get_topic("orders").await.unwrap();
    let notices = guest.check_health(None).await.unwrap().notices;
    let expected = "Group:sales match no client: auth.oidc.groups_claim is not set";
    assert!(notices.iter().any(|notice| notice.contains(expected)), "{notices:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reauthentication_replaces_the_groups_and_checks_predict_the_result() {
    let provider = Provider::start().await;
    let secured = start_broker(&provider, true).await;
    deny_guests(&secured).await;
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    for (groups, expected) in [
        (&["sales"][..], 0),
        (&["sales", "guests"], TOPIC_AUTHORIZATION_FAILED),
        (&["other", "sales"], 0),
        (&["Sales", "*"], TOPIC_AUTHORIZATION_FAILED),
    ] {
        assert_eq!(conn.log_in_with_token(&provider.member_token("eve", groups)).await.0, 0);
        assert_eq!(conn.produce("orders", -1, batch(&["one"])).await.0, expected, "{groups:?}");
        let fetched = conn.fetch("orders", 0, 0).await;
        assert_eq!(fetched.responses[0].partitions[0].error_code, expected, "{groups:?}");
        let mut check =
            AclCheck::new("User:eve", AclOperation::Read, AclResourceType::Topic, "orders");
        check.groups = groups.iter().map(ToString::to_string).collect();
        let decisions = secured.local.admin().check_acls(&[check]).await.unwrap();
        assert_eq!(decisions[0].is_allowed(), expected == 0, "{groups:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deny_rule_for_a_group_ends_a_stream_and_the_audit_log_has_the_groups() {
    let provider = Provider::start().await;
    let secured = start_broker(&provider, true).await;
    let eve = connect(&secured, provider.member_token("eve", &["sales", "guests"])).await;
    assert_eq!(eve.admin().caller_groups().await.unwrap(), ["guests", "sales"]);
    eve.producer("orders").build().send("one").await.unwrap().await.unwrap();
    let mut events = eve.consumer("orders").start(Start::Earliest).subscribe().await.unwrap();
    soon("an event", events.next()).await.unwrap().unwrap();
    let rule = Acl::deny("Group:guests", AclOperation::Read, AclResourceType::Topic, "orders");
    let admin = secured.local.admin();
    admin.create_acls(&[rule]).await.unwrap();
    let error = soon("the end of the stream", events.next()).await.unwrap().unwrap_err();
    assert_eq!(error.reason(), reason::NOT_ALLOWED, "{error}");
    until("the audit record", || async {
        let from_start = FetchOptions { start: Start::Earliest, ..FetchOptions::default() };
        let Ok(page) = admin.fetch("__audit", 0, from_start).await else { return false };
        page.events.iter().any(|event| {
            let record: Value = serde_json::from_slice(event.value.as_deref().unwrap()).unwrap();
            record["allowed"] == false && record["groups"] == json!(["guests", "sales"])
        })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_without_the_claim_is_rejected_if_the_claim_is_required() {
    let provider = Provider::start().await;
    for is_required in [false, true] {
        let secured = SecuredBroker::start_with(|config| {
            provider.configure_groups(config);
            config.oidc.require_groups_claim = is_required;
        })
        .await;

        let mut conn = KafkaConnection::connect_to(&secured.broker).await;
        assert_eq!(conn.log_in_with_token(&provider.member_token("ada", &[])).await.0, 0);
        let code = conn.log_in_with_token(&provider.token("ada", 60)).await.0;
        assert_eq!(code != 0, is_required, "a token without the claim");
    }
}
