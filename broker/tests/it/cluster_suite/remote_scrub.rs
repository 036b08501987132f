//! Nodes that reach different stores under one URL.

use std::sync::Arc;

use highwater_client::Client;
use highwater_remote::{MemoryStore, Operation};
use parking_lot::Mutex;

use super::nodes::*;
use super::publisher::publish_each;
use crate::harness::*;
use crate::remote_reads::enable_tiering;
use crate::tiered::with_store;

/// Returns the nodes that fail the check, each with the step. `None` if the call fails.
async fn failures(nodes: &Nodes) -> Option<Vec<(u64, String)>> {
    let client = Client::connect(&nodes.broker(0).client_addr().to_string()).await.ok()?;
    let mut failed = Vec::new();
    for node in client.admin().check_remote().await.ok()? {
        let steps = node.steps.into_iter().filter(|step| step.error.is_some());
        failed.extend(steps.map(|step| (node.node, step.name)));
    }
    Some(failed)
}

async fn until_failures(nodes: &Nodes, expected: &[(u64, &str)]) {
    let expected: Vec<_> = expected.iter().map(|(node, step)| (*node, step.to_string())).collect();
    until(format!("{expected:?}"), || async { failures(nodes).await.as_ref() == Some(&expected) })
        .await;
}

/// Makes it seem that `node` writes its probes to another store. Returns all nodes' probes.
fn hide_probes(store: &MemoryStore, node: usize) -> Arc<Mutex<Vec<String>>> {
    let written = Arc::new(Mutex::new(Vec::new()));
    let (log, hiding) = (Arc::clone(&written), store.clone());
    let suffix = format!("-{node}");
    store.set_faults(move |operation, key| {
        match operation {
            Operation::Put if key.contains("/.check-") => log.lock().push(key.to_owned()),
            Operation::Get if key.contains("/.check-") && key.ends_with(&suffix) => {
                hiding.remove(key)
            }
            _ => {}
        }
        None
    });
    written
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_another_store_does_not_make_the_first_upload() {
    let store = MemoryStore::new();
    let nodes = Nodes::start(with_store(&store)).await;
    let raft_group = create_in_small_segments(&nodes, 1).await;
    publish_each(&nodes, ["a".to_owned()]).await;
    let leader = nodes.leader(raft_group).await + 1;
    hide_probes(&store, leader);
    let complaint = format!("node {leader} uses another store");
    enable_tiering(&nodes.clients(0), "orders").await;
    let client = nodes.client(0).await;
    let is_uploaded = || store.keys().iter().any(|key| key.ends_with(".events"));
    until("health naming the node", || async {
        assert!(!is_uploaded());
        let findings = client.admin().attention().await.unwrap_or_default().findings;
        findings.iter().any(|finding| finding.text.contains(&complaint))
    })
    .await;
    store.set_fault(None);
    until("the upload", || async { is_uploaded() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_the_node_whose_objects_the_others_cannot_read() {
    let store = MemoryStore::new();
    let mut nodes = Nodes::start(with_store(&store)).await;
    let written = hide_probes(&store, 3);
    until_failures(&nodes, &[(3, "same store")]).await;
    let mut keys = written.lock().clone();
    keys.sort();
    assert!(keys.is_sorted_by(|a, b| a < b), "a key was written twice: {keys:?}");

    store.set_fault(None);
    until_failures(&nodes, &[]).await;
    nodes.stop(2).await;
    until_failures(&nodes, &[(3, "node")]).await;
}
