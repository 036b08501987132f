//! The console's statistics and actions cover only what a user's permissions allow.

use highwater_broker::env::{Clock, SystemClock};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn statistics_cover_only_visible_topics_groups_and_clients() {
    let (secured, admin) = start().await;
    for group in ["billing", "payroll"] {
        seed(&secured, group).await;
    }
    let user = User::add(&secured, "support", &["see group billing", "see topic orders"]).await;
    let lag = |topics: i64| format!(r#""Events behind">{}<"#, topics * (END - COMMITTED));
    until("the lag", || async { admin.http("GET", "/", "").await.1.contains(&lag(2)) }).await;
    let (code, overview) = user.http("GET", "/", "").await;
    assert!(code == 200 && overview.contains(&lag(1)), "{overview}");
    for hidden in [SALARIES, "payroll", "Throughput", "Node 1 <"] {
        assert!(!overview.contains(hidden), "{hidden}: {overview}");
    }
    for (viewer, sees_others) in [(&admin, true), (&user, false)] {
        let clients = viewer.http("GET", "/clients", "").await.1;
        assert!(clients.contains(r#""User">support<"#), "{clients}");
        assert_eq!(clients.contains(r#""User">root<"#), sees_others, "{clients}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn group_is_reset_and_deleted_only_by_users_who_may() {
    let (secured, _) = start().await;
    seed(&secured, "billing").await;
    let viewer = User::add(&secured, "viewer", &["see group billing", "see topic orders"]).await;
    let owner = User::add(&secured, "owner", &["admin group billing", "see topic orders"]).await;
    for (user, is_allowed) in [(&viewer, false), (&owner, true)] {
        let page = user.http("GET", "/groups/billing", "").await.1;
        assert_eq!(["/reset", "/delete"].map(|it| page.contains(it)), [is_allowed; 2], "{page}");
        let code = user.http("POST", "/groups/billing/delete", "shown=:").await.0;
        assert_eq!(code, if is_allowed { 303 } else { 403 });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repeating_a_kafka_commit_does_not_count_as_progress() {
    let (_secured, mut admin) = start().await;
    let mut commit = async |offset| {
        assert_eq!(admin.kafka_commit("billing", &[ORDERS], offset).await, [0]);
        admin.fetch_offsets("billing").await.unwrap().offsets[0].committed_at_ms
    };
    let first_ms = commit(COMMITTED).await;
    let clock = SystemClock::new();
    until("a later time", || std::future::ready(clock.wall_ms() > first_ms)).await;
    assert_eq!(commit(COMMITTED).await, first_ms);
    assert!(commit(END).await > first_ms);
}

#[tokio::test(flavor = "multi_thread")]
async fn seeing_the_cluster_permits_neither_reading_configurations_nor_scheduling() {
    let (secured, admin) = start().await;
    let viewer = User::add(&secured, "viewer", &["see cluster", "see topic orders"]).await;
    for (user, is_allowed) in [(&viewer, false), (&admin, true)] {
        for (page, link) in [("/nodes", "/nodes/1/configuration"), ("/schedules", "/new-schedule")]
        {
            assert_eq!(user.http("GET", page, "").await.1.contains(link), is_allowed, "{page}");
        }
        let code = user.http("GET", "/nodes/1/configuration", "").await.0;
        assert_eq!(code, if is_allowed { 200 } else { 403 });
        let code = user.http("POST", "/topics/orders/schedule", "delay=1h").await.0;
        assert_eq!(code, if is_allowed { 303 } else { 403 });
    }
}
