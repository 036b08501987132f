//! What the console shows about a group that has stopped making progress, and about clients.

use std::sync::Arc;

use highwater_broker::{Broker, BrokerOptions};
use highwater_client::Start;
use highwater_proto::stall::STALL_MS;

use super::*;
use crate::clock::SettableClock;
use crate::queues::client::Queue;

async fn start_with_clock(clock: Arc<SettableClock>) -> WebBroker {
    let dir = tempfile::tempdir().unwrap();
    let mut config = quick_config(&dir);
    config.web.listen = Some("127.0.0.1:0".into());
    let options = BrokerOptions { clock, ..BrokerOptions::default() };
    let broker = Broker::start_with(config, options).await.unwrap();
    soon("readiness", broker.wait_ready()).await;
    WebBroker { address: broker.web_addr().unwrap(), broker: TestBroker { broker, dir } }
}

async fn wait_for_text(site: &WebBroker, path: &str, expected: &str) {
    let what = format!("'{expected}' on {path}");
    until(&what, || async { text(&site.page(path).await).contains(expected) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_is_stuck_while_its_member_does_not_commit_and_stopped_once_it_leaves() {
    let clock = Arc::<SettableClock>::default();
    let site = start_with_clock(Arc::clone(&clock)).await;
    let clients = site.broker.clients();
    clients.create_topic("orders", 1).await;
    clients.publish("orders", 0, &["a", "b", "c"]).await;
    let init = v1::JoinInit {
        group: "billing".into(),
        member_id: "m".into(),
        topics: vec!["orders".into()],
        session_timeout_ms: 300_000,
        ..Default::default()
    };
    let mut member = clients.join_with(init).await;
    let assigned = member.assigned(1, 0).await;
    assert!(member.commit(&assigned[0], 1).await.error.is_none());
    clock.skip_ms(2 * STALL_MS.unsigned_abs());
    wait_for_text(&site, "/groups/billing", "stuck : the consumer does not commit").await;
    wait_for_text(&site, "/groups", "stuck since 2").await;
    wait_for_text(&site, "/", "billing 2 stuck since 2").await;

    assert!(member.commit(&assigned[0], 3).await.error.is_none());
    wait_for_text(&site, "/", "Every consumer group has caught up").await;
    let refused = site.send_request("POST", "/groups/billing/delete", "", "shown=:").await;
    assert_eq!(refused.code, 409, "{refused:?}");
    wait_for_text(&site, "/groups/billing/delete", "Stop its 1 member first").await;

    member.send(v1::join_request::Message::Leave(v1::LeaveGroup {})).await;
    clients.publish("orders", 0, &["d"]).await;
    clock.skip_ms(2 * STALL_MS.unsigned_abs());
    wait_for_text(&site, "/groups/billing", "stopped since 2").await;
    wait_for_text(&site, "/", "Group billing has stopped, with 1 event waiting").await;
    wait_for_text(&site, "/groups/billing/delete", "orders 0 3 1 This deletes group").await;
    assert_eq!(
        site.submit("/groups/billing/delete", "").await,
        "/groups/billing/delete",
        "it asks first"
    );
    let list = site.submit("/groups/billing/delete", "shown=:").await;
    assert!(text(&site.page(&list).await).contains("0 groups"));
}

#[tokio::test(flavor = "multi_thread")]
async fn first_page_shows_waiting_dead_letters() {
    let site = WebBroker::start().await;
    let clients = site.broker.clients();
    clients.create_topic("billing.dead-letter", 1).await;
    wait_for_text(&site, "/", "Nothing that you may see needs attention").await;
    clients.publish("billing.dead-letter", 0, &["a", "b"]).await;
    wait_for_text(&site, "/", "billing.dead-letter has 2 waiting dead letters").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_is_listed_as_text_until_it_disconnects() {
    let site = WebBroker::start().await;
    let path = "/v1/topics/orders/events";
    site.broker.clients().create_topic("orders", 1).await;
    let header = format!("{}: <b>shop\r\n", highwater_proto::client_id::HEADER);
    let stream = crate::web::open_stream(site.address, path, &header).await;
    wait_for_text(&site, "/clients?q=SHOP", "&lt;b&gt;shop anonymous 127.0.0.1 HTTP 1 node 1")
        .await;
    drop(stream);
    until("the client leaving", || async {
        // The broker notices a closed stream when it writes to it.
        site.send_request("POST", path, "", "event").await;
        site.page("/clients?q=shop").await.contains("No clients found")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn resets_seeks_and_skips_are_not_consumption() {
    let site = WebBroker::start().await;
    let clients = site.broker.clients();
    let admin = site.rust_client().await.admin();
    let is_moving = async |topic: &str, rate: &str| {
        let page = text(&site.page(&format!("/topics/{topic}/settings")).await);
        ["0/s", "unknown"].iter().all(|idle| !page.contains(&format!("{rate} {idle}")))
    };
    // A new topic has a rate only once a sample has been taken.
    let next_sample = async |topic: &str| {
        clients.create_topic(topic, 1).await;
        until("a sample", || async {
            clients.publish(topic, 0, &["event"; 10]).await;
            is_moving(topic, "Published").await
        })
        .await;
    };
    clients.create_topic("orders", 1).await;
    let queue = Queue::new(&clients);
    queue.create(&[]).await.unwrap();
    clients.publish("orders", 0, &["job"; 300]).await;
    admin.reset_group_offsets("billing", "orders", &[], Start::Offset(0), false).await.unwrap();
    next_sample("before").await;

    admin.reset_group_offsets("billing", "orders", &[], Start::Offset(300), false).await.unwrap();
    queue.seek(v1::position::At::Offset(100)).await.unwrap();
    let skipped = v1::QueueSelection { offsets: (100..200).collect(), ..Default::default() };
    assert_eq!(queue.skip(skipped).await.unwrap(), 100);
    next_sample("after").await;
    assert!(!is_moving("orders", "Consumed").await);

    queue.settle(v1::SettleAction::Acknowledge, &queue.take(100).await).await;
    until("consumption", || is_moving("orders", "Consumed")).await;
}
