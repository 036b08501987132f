//! Rolling upgrades: mixed versions work together, and the feature level rises only after the last
//! node is upgraded and the upgrade is finalized.

use std::sync::atomic::{AtomicBool, Ordering};

use highwater_broker::cluster::FEATURE_LEVEL;
use highwater_client::Admin;
use highwater_proto::v1;
use highwater_proto::v1::client_quota_service_client::ClientQuotaServiceClient;

use super::membership::{create, publish_until};
use super::nodes::*;
use crate::harness::*;

/// The feature level of a future release.
const NEXT_LEVEL: u32 = FEATURE_LEVEL + 1;

fn levels(nodes: &Nodes, indexes: &[usize]) -> Vec<u32> {
    indexes.iter().map(|index| nodes.broker(*index).node().feature_level()).collect()
}

/// Restarts a node with another feature level.
async fn restart(nodes: &mut Nodes, index: usize, level: u32) {
    nodes.stop(index).await;
    nodes.set_level(index, level);
    nodes.run_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn feature_level_rises_after_the_last_node_is_upgraded() {
    let mut nodes = Nodes::start(|_| {}).await;
    create(&nodes, 1, 3).await;
    let mut acknowledged = Vec::new();
    for index in 0..3 {
        assert_eq!(levels(&nodes, &[0, 1, 2]), [FEATURE_LEVEL; 3]);
        restart(&mut nodes, index, NEXT_LEVEL).await;
        // Old and new nodes lead, follow and change metadata side by side.
        let name = format!("made-with-{index}-upgraded");
        nodes.clients((index + 1) % 3).create_topic(&name, 3).await;
        let done = AtomicBool::new(false);
        let publishing = publish_until(&nodes, &[0, 1, 2], &done);
        let moving = async {
            for to in 0..3 {
                nodes.transfer("orders", 0, to).await;
            }
            done.store(true, Ordering::Release);
        };
        acknowledged.extend(tokio::join!(publishing, moving).0);
    }
    until("the higher level everywhere", || async {
        levels(&nodes, &[0, 1, 2]) == [NEXT_LEVEL; 3]
    })
    .await;
    assert!(!acknowledged.is_empty());
    let found = values(&nodes.fetch_all(0, "orders").await);
    let mut rest = found.iter();
    // The log may also contain events whose acknowledgement was lost.
    for value in &acknowledged {
        assert!(rest.any(|found| found == value), "{value} is lost or out of order: {found:?}");
    }
    // The level is persisted and survives a full restart.
    nodes.stop_all().await;
    nodes.run_all().await;
    assert_eq!(levels(&nodes, &[0, 1, 2]), [NEXT_LEVEL; 3]);
}

const HOUR_MS: u64 = 3_600_000;

async fn admin(nodes: &Nodes) -> Admin {
    nodes.client(0).await.admin()
}

/// Waits until health reports a rollback window of this length.
async fn wait_for_window(nodes: &Nodes, remaining: &str) {
    let admin = admin(nodes).await;
    until(remaining, || async {
        let health = admin.check_health(None).await;
        health.is_ok_and(|it| it.notices.iter().any(|notice| notice.contains(remaining)))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_can_be_rolled_back_until_it_is_finalized() {
    let mut nodes = Nodes::start(|config| config.cluster_finalize_after_ms = 24 * HOUR_MS).await;
    for index in 0..3 {
        restart(&mut nodes, index, NEXT_LEVEL).await;
    }
    wait_for_window(&nodes, "24 hours").await;
    let admin = admin(&nodes).await;
    let is_rejected = async |why: &str| {
        admin.validate_finalize_upgrade().await.is_err_and(|it| it.to_string().contains(why))
    };
    nodes.stop(2).await;
    until("a rejection", || is_rejected("node 3 is unreachable")).await;
    nodes.set_level(2, FEATURE_LEVEL);
    nodes.run_all().await;
    until("a rejection", || is_rejected("node 3 supports only")).await;
    admin.finalize_upgrade().await.unwrap_err();
    assert_eq!(levels(&nodes, &[0, 1, 2]), [FEATURE_LEVEL; 3]);

    restart(&mut nodes, 2, NEXT_LEVEL).await;
    until("finalization", || async { admin.finalize_upgrade().await.is_ok() }).await;
    until("the higher level", || async { levels(&nodes, &[0, 1, 2]) == [NEXT_LEVEL; 3] }).await;
    let repeated = admin.finalize_upgrade().await.unwrap();
    assert_eq!((repeated.from, repeated.to), (NEXT_LEVEL, NEXT_LEVEL));
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_window_survives_a_restart_and_starts_again_after_a_downgrade() {
    let mut nodes = Nodes::prepare(|config| {
        config.node.seeds.clear();
        config.cluster_finalize_after_ms = 24 * HOUR_MS;
    });
    let restart_alone = async |nodes: &mut Nodes, level| {
        nodes.stop_all().await;
        nodes.set_level(0, level);
        nodes.run(0).await;
        nodes.all_ready().await;
    };
    let file = nodes.config(0).node.data_dir.join("rollback-window");
    restart_alone(&mut nodes, FEATURE_LEVEL).await;
    restart_alone(&mut nodes, NEXT_LEVEL).await;
    until("the saved window", || async { file.try_exists().unwrap() }).await;
    let saved = std::fs::read(&file).unwrap();
    nodes.clock(0).skip_ms(20 * HOUR_MS);
    until("the saved progress", || async { std::fs::read(&file).unwrap() != saved }).await;
    restart_alone(&mut nodes, NEXT_LEVEL).await;
    wait_for_window(&nodes, "about 4 hours").await;

    // Released versions leave the file as it is.
    let saved = std::fs::read(&file).unwrap();
    restart_alone(&mut nodes, FEATURE_LEVEL).await;
    nodes.stop_all().await;
    std::fs::write(&file, saved).unwrap();
    restart_alone(&mut nodes, NEXT_LEVEL).await;
    wait_for_window(&nodes, "about 24 hours").await;
    nodes.clock(0).skip_ms(24 * HOUR_MS);
    until("the higher level", || async { levels(&nodes, &[0]) == [NEXT_LEVEL] }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_below_the_cluster_feature_level_is_rejected() {
    let mut nodes = Nodes::prepare(|_| {});
    for index in 0..3 {
        nodes.set_level(index, NEXT_LEVEL);
    }
    nodes.run_all().await;
    assert_eq!(
        levels(&nodes, &[0, 1, 2]),
        [NEXT_LEVEL; 3],
        "a new cluster starts at its nodes' lowest level"
    );
    create(&nodes, 1, 3).await;
    // After a downgrade, the node finds the higher level in its own metadata and exits.
    nodes.stop(2).await;
    nodes.set_level(2, FEATURE_LEVEL);
    nodes.run(2).await;
    let why = soon("the node exiting", nodes.broker(2).wait_fatal()).await;
    let expected = format!("the cluster is at {NEXT_LEVEL}");
    assert!(why.contains("node 3") && why.contains(&expected), "{why}");
    assert!(nodes.broker(2).node().is_misconfigured());
    // An empty node of the old version cannot join either.
    nodes.stop(2).await;
    let fourth = nodes.prepare_extra_node();
    nodes.set_level(fourth, FEATURE_LEVEL);
    nodes.run(fourth).await;
    nodes.wait_until_blocked_by(fourth, &[expected.as_str()]).await;
    nodes.clients(0).publish("orders", 0, &["x"]).await;
    nodes.stop(fourth).await;
    nodes.set_level(fourth, NEXT_LEVEL);
    nodes.run(fourth).await;
    soon("joining", nodes.broker(fourth).wait_ready()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quota_by_client_id_survives_a_restart() {
    let mut nodes = Nodes::start(|_| {}).await;
    let service =
        |nodes: &Nodes, index| ClientQuotaServiceClient::new(nodes.clients(index).channel());
    let limits = Some(v1::Quota { requests_per_s: 9, ..Default::default() });
    let quota = v1::ClientQuota { client_id: "etl".into(), quota: limits };
    let request = || v1::SetClientQuotaRequest { quota: Some(quota.clone()) };
    until("the quota to be accepted", || async {
        service(&nodes, 0).set_client_quota(request()).await.is_ok()
    })
    .await;
    restart(&mut nodes, 1, FEATURE_LEVEL).await;
    until("the quota on a restarted node", || async {
        let listed = service(&nodes, 1).list_client_quotas(v1::ListClientQuotasRequest {}).await;
        listed.is_ok_and(|listed| listed.get_ref().quotas == [quota.clone()])
    })
    .await;
}
