//! Recovery of partitions whose only replica is lost: from the object store, or empty.

use futures::StreamExt;
use highwater_client::dead_letters::Letters;
use highwater_client::queue::NewQueue;
use highwater_client::recovery::Lost;
use highwater_client::recovery::UploadsChoice::Unspecified;
use highwater_client::{Admin, Start};
use highwater_remote::{Fault, MemoryStore};

use super::nodes::*;
use super::publisher::publish_each;
use crate::harness::*;
use crate::tiered::{remote_only, with_store};

const ORDERS: Lost<'_> = Lost::Partition("orders", 0);

/// Creates a topic whose only replica is on node 3.
async fn create_on_node_3(nodes: &Nodes, name: &str, is_tiered: bool) {
    let config = if is_tiered { remote_only() } else { [].into() };
    nodes.broker(0).node().create_assigned_topic(name, 1, 1, vec![vec![3]], config).await.unwrap();
    nodes.wait_for_replicas(name).await;
}

async fn replace_disk_of_node_3(nodes: &mut Nodes, admin: &Admin, lost: Lost<'_>) {
    nodes.stop(2).await;
    nodes.wipe(2);
    nodes.run(2).await;
    until("the node rejoining", async || admin.add_node(3).await.is_ok()).await;
    nodes.all_ready().await;
    until("an empty replica", async || {
        admin.copies(lost, Unspecified).await.is_ok_and(|found| !found.plans.is_empty())
    })
    .await;
}

async fn recover(nodes: &Nodes, admin: &Admin, lost: Lost<'_>, topic: &str) {
    until("the recovery", async || admin.recover(lost, 3, Unspecified).await.is_ok()).await;
    nodes.leader(nodes.groups(topic)[0]).await;
}

async fn until_only_remote(nodes: &Nodes, end_offset: u64) {
    let replica = nodes.replica(2, nodes.groups("orders")[0]);
    until("the upload", async || replica.local_start_offset() == end_offset).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_continues_from_the_store_and_never_assumes_that_it_is_empty() {
    let store = MemoryStore::new();
    let mut nodes = Nodes::start(with_store(&store)).await;
    let client = nodes.client(0).await;
    let admin = client.admin();
    create_on_node_3(&nodes, "orders", true).await;
    admin.create_queue(NewQueue::new("jobs", "orders").start(Start::Latest)).await.unwrap();
    publish_each(&nodes, ["a", "b"].map(String::from)).await;
    until_only_remote(&nodes, 2).await;
    replace_disk_of_node_3(&mut nodes, &admin, ORDERS).await;

    store.set_fault(Some(Fault::Unavailable));
    until("the refusal", async || {
        admin
            .recover(ORDERS, 3, Unspecified)
            .await
            .unwrap_err()
            .to_string()
            .contains("--abandon-uploads")
    })
    .await;
    store.set_fault(None);
    until("the store being listed as a copy", async || {
        let found = admin.copies(ORDERS, Unspecified).await.ok();
        found
            .and_then(|it| it.uploaded)
            .is_some_and(|it| (it.start_offset, it.end_offset) == (0, 2))
    })
    .await;
    recover(&nodes, &admin, ORDERS, "orders").await;
    assert_eq!(publish_each(&nodes, ["c".to_owned()]).await, [2]);
    until_only_remote(&nodes, 3).await;

    replace_disk_of_node_3(&mut nodes, &admin, ORDERS).await;
    recover(&nodes, &admin, ORDERS, "orders").await;
    assert_eq!(publish_each(&nodes, ["d".to_owned()]).await, [3]);
    nodes.stop(2).await;
    nodes.run(2).await;
    assert_eq!(values(&nodes.fetch_all(2, "orders").await), ["a", "b", "c", "d"]);
    let mut jobs = client.queue("jobs").subscribe().await.unwrap();
    let first = soon("a job", jobs.next()).await.unwrap().unwrap();
    assert_eq!(first.event().value_str().unwrap(), "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_node_with_only_replicas_is_removed_once_they_are_recovered() {
    let store = MemoryStore::new();
    let mut nodes = Nodes::start(with_store(&store)).await;
    let admin = nodes.client(0).await.admin();
    create_on_node_3(&nodes, "orders", true).await;
    create_on_node_3(&nodes, "logs", false).await;
    publish_each(&nodes, ["a", "b"].map(String::from)).await;
    until_only_remote(&nodes, 2).await;
    nodes.stop(2).await;
    until("the removal starting", async || admin.remove_node(3).await.is_ok()).await;

    for lost in [ORDERS, Lost::Partition("logs", 0)] {
        until("the recovery from a new, empty replica", async || {
            let copy = admin
                .copies(lost, Unspecified)
                .await
                .ok()
                .and_then(|found| found.replicas.unwrap_or_default().copies.first().cloned());
            let Some(copy) = copy else { return false };
            admin.recover(lost, copy.node_id, Unspecified).await.is_ok()
        })
        .await;
    }
    until("the node leaving", async || {
        admin.cluster_info().await.is_ok_and(|cluster| cluster.nodes.len() == 2)
    })
    .await;
    let leader = nodes.leader(nodes.groups("orders")[0]).await;
    assert_eq!(values(&nodes.fetch_all(leader, "orders").await), ["a", "b"]);
    nodes.leader(nodes.groups("logs")[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_at_reused_offsets_are_waiting() {
    let mut nodes = Nodes::start(stable_leaders).await;
    let client = nodes.client(0).await;
    let admin = client.admin();
    create_in_small_segments(&nodes, 3).await;
    create_on_node_3(&nodes, "letters", false).await;
    let queue = NewQueue::new("jobs", "orders").setting("dead_letter_topic", "letters");
    admin.create_queue(queue).await.unwrap();
    // Rejects the job at `offset` until it is the only one with a waiting letter.
    let fail = async |nodes: &Nodes, offset: i64| {
        assert_eq!(publish_each(nodes, ["job".to_owned()]).await, [offset]);
        let mut jobs = client.queue("jobs").subscribe().await.unwrap();
        let reject_all = async {
            while let Some(job) = jobs.next().await {
                if let Ok(job) = job {
                    _ = job.reject("failed").await;
                }
            }
        };
        let listed = until("the letter being listed", async || {
            let step = admin.dead_letters(Letters::of_queue("jobs")).await.ok();
            let letters = step.map(|step| step.letters).unwrap_or_default();
            letters.iter().map(|it| (it.offset, it.original.as_ref().unwrap().2)).eq([(0, offset)])
        });
        tokio::select! {
            () = reject_all => panic!("the queue's stream has ended"),
            () = listed => {}
        }
    };
    fail(&nodes, 0).await;
    until("the dismissal", async || admin.dismiss(Letters::of_queue("jobs")).await.is_ok()).await;

    let lost = Lost::Partition("letters", 0);
    replace_disk_of_node_3(&mut nodes, &admin, lost).await;
    recover(&nodes, &admin, lost, "letters").await;
    fail(&nodes, 1).await;
}
