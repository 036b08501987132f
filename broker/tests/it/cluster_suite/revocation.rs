//! Changes to users and permissions on a cluster, including concurrent changes and nodes that miss
//! a change.

mod groups;
mod indirect_flows;
mod model;
pub(super) mod test_cluster;

use futures::StreamExt;
use futures::future::join_all;
use highwater_client::{Auth, NewTopic};
use highwater_proto::feature_level;
use highwater_proto::{quota_mask, v1};
use tokio::io::AsyncReadExt;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use self::test_cluster::*;
use crate::harness::*;
use crate::web::console::sessions::Browser;

/// Creates "orders" with one replica, and returns the index of its node.
async fn create_unreplicated(rig: &mut TestCluster) -> usize {
    let topic = NewTopic::new("orders").partitions(1).replication_factor(1);
    rig.socket(0).await.create_topic(topic).await.unwrap();
    let index = rig.nodes.leader(rig.nodes.groups("orders")[0]).await;
    until("the topic", || async {
        rig.nodes.clients(index).fetch("orders", 0, start()).await.is_ok()
    })
    .await;
    index
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_is_cut_off_stops_serving_until_it_rejoins() {
    let mut rig = TestCluster::start(|_| {}).await;
    let index = create_unreplicated(&mut rig).await;
    let ada = rig.enable_auth("ada").await;
    rig.until(index, &ada, Outcome::Accepted).await;
    let broker = rig.nodes.broker(index);
    let (http, kafka) = (broker.http_addr(), broker.kafka_addr().unwrap());
    let health = HealthCheckRequest::default();
    let mut probes = HealthClient::new(rig.nodes.clients(index).channel());
    let mut connection = kafka_login(kafka, &ada).await.unwrap();
    let mut publisher = rig.nodes.clients(index).producer();
    let init = v1::produce_stream_request::Message::Init(v1::ProduceInit::default());
    let requests = futures::stream::iter([v1::ProduceStreamRequest { message: Some(init) }]);
    let requests = ada.sign(requests.chain(futures::stream::pending()));
    let stream = publisher.produce_stream(requests).await.unwrap().into_inner();

    rig.set_reachable(index, false);
    rig.until(index, &ada, Outcome::Unavailable).await;
    let unknown = Credential { user: "bob".into(), secret: "created meanwhile".into() };
    for protocol in PROTOCOLS {
        assert_eq!(rig.probe(index, protocol, &unknown).await, Outcome::Unavailable);
    }
    assert_eq!(soon("the connection's end", connection.read(&mut [0])).await.unwrap_or(0), 0);
    let mut errors = std::pin::pin!(stream.filter_map(async |message| message.err()));
    assert_eq!(soon("the stream's end", errors.next()).await.unwrap().code(), Code::Unavailable);
    assert!(rig.nodes.checks(index).contains("waiting permissions"));
    assert!(http_get(http, "/metrics").await.1.contains("highwater_access_unconfirmed 1"));
    let problems = rig.nodes.broker(index).node().nodes_problems().await;
    assert!(problems.iter().any(|(_, it)| it.contains("auth.metadata_age_ms_max")), "{problems:?}");
    probes.check(health).await.expect("a probe gets its response");
    assert_eq!(rig.socket(index).await.users().await.unwrap().len(), 1);

    rig.set_reachable(index, true);
    rig.until(index, &ada, Outcome::Accepted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_missed_enabling_auth_rejects_anonymous_clients() {
    let mut rig = TestCluster::start(|_| {}).await;
    let anonymous = async |rig: &TestCluster| {
        rig.access(2)
            .get_auth(v1::GetAuthRequest {})
            .await
            .map(drop)
            .map_err(|status| status.code())
    };
    // Case 1: the node goes down before the first user exists.
    rig.nodes.stop(2).await;
    rig.set_reachable(2, false);
    rig.enable_auth("ada").await;
    rig.nodes.run(2).await;
    assert_eq!(anonymous(&rig).await, Err(Code::Unavailable));
    rig.set_reachable(2, true);
    until("the denial", || async { anonymous(&rig).await == Err(Code::Unauthenticated) }).await;

    // Case 2: the node is cut off while authorization is off but an administrator exists.
    let admin = rig.socket(0).await;
    admin.set_auth(Auth::Open).await.unwrap();
    until("the open cluster", || async { anonymous(&rig).await.is_ok() }).await;
    rig.set_reachable(2, false);
    admin.set_auth(Auth::On).await.unwrap();
    tokio::time::sleep(DELAY).await;
    assert_eq!(anonymous(&rig).await, Err(Code::Unavailable));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_an_empty_directory_accepts_no_login_before_it_has_joined() {
    let mut rig = TestCluster::start(|_| {}).await;
    let ada = rig.enable_auth("ada").await;
    rig.nodes.stop(2).await;
    rig.nodes.wipe(2);
    (0..3).for_each(|index| rig.set_reachable(index, false));
    rig.nodes.run(2).await;
    // A login that succeeded now would leave its connection anonymous.
    let login = kafka_login(rig.nodes.broker(2).kafka_addr().unwrap(), &ada).await;
    assert_eq!(login.err(), Some(Outcome::Unavailable));
    let anonymous = rig.access(2).get_auth(v1::GetAuthRequest {}).await;
    assert_eq!(anonymous.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_without_users_serves_without_a_metadata_majority() {
    let mut rig = TestCluster::start(|_| {}).await;
    let index = create_unreplicated(&mut rig).await;
    for other in (0..3).filter(|other| *other != index) {
        rig.nodes.stop(other).await;
    }
    tokio::time::sleep(DELAY).await;
    rig.nodes.produce(index, "orders", v1::Acks::QuorumFsync, "served", 0).await.unwrap();
    assert_eq!(values(&rig.nodes.fetch_all(index, "orders").await), ["served"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_hold_under_concurrent_changes_through_all_nodes() {
    let mut rig = TestCluster::start(|config| {
        config.limits.topics = 4;
        config.auth_metadata_age_ms_max = 60_000;
    })
    .await;
    let admin = rig.socket(0).await;
    let create = |number: usize| {
        let request =
            v1::TopicServiceCreateRequest { name: format!("t{number}"), ..Default::default() };
        let mut client = rig.nodes.clients(number % 3).topics();
        async move { client.create(request).await.is_ok() }
    };
    assert_eq!(join_all((0..12).map(create)).await.into_iter().filter(|is_ok| *is_ok).count(), 4);

    admin.add_user("shop", None, &[]).await.unwrap();
    let add_key = |number: usize| {
        let request = v1::CreateKeyRequest { user: "shop".into(), lifetime_ms: 0 };
        let mut client = rig.access(number % 3);
        async move { client.create_key(request).await.is_ok() }
    };
    assert_eq!(join_all((0..15).map(add_key)).await.into_iter().filter(|is_ok| *is_ok).count(), 8);

    let set_limit = |(index, name): (usize, &str)| {
        let quota = v1::Quota {
            user: "shop".into(),
            publish_bytes_per_s: 1 + index as u64,
            consume_bytes_per_s: 1 + index as u64,
            requests_per_s: 1 + index as u64,
            connections: 9,
        };
        let mut request = tonic::Request::new(v1::SetQuotaRequest { quota: Some(quota) });
        request.metadata_mut().insert(quota_mask::HEADER, name.parse().unwrap());
        let mut client = rig.access(index);
        async move { client.set_quota(request).await.unwrap() }
    };
    let names = ["publish_bytes_per_s", "consume_bytes_per_s", "requests_per_s"];
    join_all(names.into_iter().enumerate().map(set_limit)).await;

    let names = ["ada", "bob", "eve"];
    for name in names {
        admin.add_user(name, None, &[ADMIN.parse().unwrap()]).await.unwrap();
    }
    let quota = admin.quotas().await.unwrap().remove(0);
    let limits = [quota.publish_bytes_per_s, quota.consume_bytes_per_s, quota.requests_per_s];
    assert_eq!((limits, quota.connections), ([Some(1), Some(2), Some(3)], None));

    admin.set_auth(Auth::On).await.unwrap();
    let sockets = [admin, rig.socket(1).await, rig.socket(2).await];
    let removed = join_all(sockets.iter().zip(names).map(|(it, name)| it.remove_user(name))).await;
    assert_eq!(removed.iter().filter(|result| result.is_ok()).count(), 2, "{removed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn users_are_managed_during_a_rolling_upgrade() {
    let mut rig = TestCluster::prepare(|_| {}).await;
    rig.nodes.set_level(2, feature_level::MIN);
    rig.nodes.run_all().await;
    let ada = rig.enable_auth("ada").await;
    let admin = rig.socket(1).await;
    assert_eq!(rig.nodes.broker(1).node().feature_level(), feature_level::MIN);
    let keys = join_all((0..3).map(|_| admin.create_key("ada", None))).await;
    let keys: Vec<_> = keys.into_iter().map(Result::unwrap).collect();
    for revoked in join_all(keys.iter().map(|key| admin.revoke_key("ada", &key.id))).await {
        revoked.unwrap();
    }
    admin.remove_user("ada").await.expect_err("the last administrator cannot be removed");
    for index in 0..3 {
        rig.until(index, &ada, Outcome::Accepted).await;
        for key in &keys {
            let revoked = Credential { user: "ada".into(), secret: key.key.clone() };
            rig.until(index, &revoked, Outcome::Denied).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn console_session_is_valid_on_every_node_and_through_restarts_until_the_logout() {
    // Long enough that no node stops serving on a busy machine.
    let mut rig = TestCluster::start(|config| config.auth_metadata_age_ms_max = 20_000).await;
    let ada = rig.enable_auth("ada").await;
    let console = |rig: &TestCluster, index| rig.nodes.broker(index).web_addr().unwrap();
    let login_page = async |address| {
        crate::web::send_request(address, "GET", "/login", "host: localhost\r\n", "").await
    };
    for index in 0..3 {
        rig.until(index, &ada, Outcome::Accepted).await;
        until("sessions", || async { login_page(console(&rig, index)).await.code == 200 }).await;
    }
    let browser = Browser::log_in(console(&rig, 0), "ada", &ada.secret).await;
    for index in 0..3 {
        assert!(!browser.is_logged_out(console(&rig, index)).await, "{index}");
    }
    rig.nodes.stop_all().await;
    rig.nodes.run_all().await;
    until("the session", || async { browser.get(console(&rig, 1), "/users").await.code == 200 })
        .await;
    until("the logout", || async {
        browser.post(console(&rig, 1), "/logout", "").await.code == 303
    })
    .await;
    for index in 0..3 {
        until("the session's end", || browser.is_logged_out(console(&rig, index))).await;
    }

    let browser = Browser::log_in(console(&rig, 0), "ada", &ada.secret).await;
    rig.nodes.stop(1).await;
    rig.nodes.stop(2).await;
    let without_majority = browser.post(console(&rig, 0), "/logout", "").await;
    assert!(without_majority.header("set-cookie").unwrap().contains("Max-Age=0"));
}
