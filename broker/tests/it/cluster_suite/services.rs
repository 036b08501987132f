//! The service registry on three nodes, through any node and across metadata leader changes.

use std::time::Duration;

use highwater_broker::cluster::METADATA_GROUP;
use highwater_broker::env::{Clock, SystemClock};
use highwater_proto::v1;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use v1::answer::Outcome;
use v1::serve_request::Message as ClientMessage;
use v1::serve_response::Message as ServerMessage;

use super::nodes::*;
use crate::harness::*;

const SERVICE: &str = "pricing";
const LEASE: Duration = Duration::from_secs(3);

fn instance(id: &str, lease: Duration) -> v1::ServiceInstance {
    v1::ServiceInstance {
        service: SERVICE.to_owned(),
        id: id.to_owned(),
        address: "10.0.0.7:9000".to_owned(),
        lease_ms: u32::try_from(lease.as_millis()).unwrap(),
        ..Default::default()
    }
}

async fn register(clients: &Clients, instance: v1::ServiceInstance) -> Result<(), Status> {
    let request = v1::RegistryServiceRegisterRequest { instance: Some(instance) };
    let mut service = clients.registry();
    soon("registering", async { service.register(request).await }).await.map(drop)
}

async fn renew(clients: &Clients, id: &str) -> Result<(), Status> {
    let (service, id) = (SERVICE.to_owned(), id.to_owned());
    let request = v1::RegistryServiceRenewRequest { service, id };
    soon("renewing", async { clients.registry().renew(request).await }).await.map(drop)
}

async fn deregister(clients: &Clients, id: &str) -> Result<(), Status> {
    let (service, id) = (SERVICE.to_owned(), id.to_owned());
    let request = v1::RegistryServiceDeregisterRequest { service, id };
    soon("deregistering", async { clients.registry().deregister(request).await }).await.map(drop)
}

async fn listed(clients: &Clients, service: &str) -> Vec<String> {
    let request = v1::RegistryServiceListRequest { service: service.to_owned() };
    let answer = soon("listing", async { clients.registry().list(request).await }).await;
    answer.unwrap().into_inner().instances.into_iter().map(|instance| instance.id).collect()
}

async fn until_listed_everywhere(nodes: &Nodes, expected: &[&str]) {
    for index in 0..3 {
        let clients = nodes.clients(index);
        until(format!("node {} listing {expected:?}", index + 1), || async {
            listed(&clients, SERVICE).await == expected
        })
        .await;
    }
}

/// Moves the metadata group's leadership to another node.
async fn move_metadata_leader(nodes: &Nodes) {
    let before = nodes.leader(METADATA_GROUP).await;
    until("another leader of the metadata group", || async {
        let leader = nodes.leader(METADATA_GROUP).await;
        // A transfer to a replica that has only just caught up may be rejected.
        let _ = nodes.replica(leader, METADATA_GROUP).transfer_leadership(0).await;
        nodes.leader(METADATA_GROUP).await != before
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_serves_the_registry_and_a_watch_reports_changes() {
    let mut nodes = Nodes::start(|_| {}).await;
    let leader = nodes.leader(METADATA_GROUP).await;
    let (one, other) = (nodes.clients((leader + 1) % 3), nodes.clients((leader + 2) % 3));
    let request = v1::RegistryServiceWatchRequest { service: SERVICE.to_owned() };
    let mut watch = other.registry().watch(request).await.unwrap().into_inner();
    let mut next = async || soon("news", watch.message()).await.unwrap().unwrap();
    let first = next().await;
    assert!(first.is_whole && first.instances.is_empty());

    register(&one, instance("a", LEASE)).await.unwrap();
    let added = next().await;
    assert!(!added.is_whole);
    assert_eq!(added.instances, [instance("a", LEASE)]);
    // A registration is immediately visible on the node that received it.
    assert_eq!(listed(&one, SERVICE).await, ["a"]);
    register(&one, v1::ServiceInstance { service: "other".into(), ..instance("z", LEASE) })
        .await
        .unwrap();
    until_listed_everywhere(&nodes, &["a"]).await;
    assert_eq!(listed(&one, "").await, ["z", "a"], "by service");

    // Renew "a" at each node in turn for longer than the lease, and let "b" expire.
    let since = SystemClock::new();
    register(&other, instance("b", LEASE)).await.unwrap();
    assert_eq!(next().await.instances[0].id, "b");
    let mut attempt = 0;
    let gone = loop {
        renew(&nodes.clients(attempt % 3), "a").await.unwrap();
        attempt += 1;
        match tokio::time::timeout(Duration::from_millis(200), next()).await {
            Ok(update) => break update,
            Err(_nothing_yet) => assert!(since.monotonic() < Duration::from_secs(60)),
        }
    };
    assert!(since.monotonic() >= LEASE, "too early");
    assert_eq!((gone.gone_ids, gone.instances), (vec!["b".to_owned()], vec![]));
    let unknown = renew(&one, "b").await.unwrap_err();
    assert_eq!(
        (reason(&unknown).as_str(), unknown.code()),
        ("UNKNOWN_INSTANCE", tonic::Code::NotFound)
    );

    deregister(&other, "a").await.unwrap();
    assert_eq!(next().await.gone_ids, ["a"]);
    deregister(&other, "a").await.unwrap();
    let refused = register(&one, instance("no spaces", LEASE)).await.unwrap_err();
    assert_eq!(reason(&refused), "INVALID_ARGUMENT");
    nodes.stop_all().await;
    // A watch ends when its node stops, so that the client reconnects elsewhere.
    assert!(soon("the end", watch.message()).await.is_ok_and(|end| end.is_none()));
}

#[tokio::test(flavor = "multi_thread")]
async fn new_metadata_leader_restarts_every_lease() {
    let nodes = Nodes::start(|_| {}).await;
    register(&nodes.clients(0), instance("a", LEASE)).await.unwrap();
    // The lease is never renewed, but every leader is replaced before it would expire.
    let since = SystemClock::new();
    while since.monotonic() < 2 * LEASE {
        let since_move = SystemClock::new();
        move_metadata_leader(&nodes).await;
        let leader = nodes.leader(METADATA_GROUP).await;
        let is_listed = listed(&nodes.clients(leader), SERVICE).await == ["a"];
        assert!(is_listed || since_move.monotonic() >= LEASE, "it expired too early");
        if !is_listed {
            // The test machine stalled for a whole lease.
            register(&nodes.clients(0), instance("a", LEASE)).await.unwrap();
        }
        tokio::time::sleep(LEASE / 10).await;
    }
    // The last leader stays long enough to expire the lease.
    until_listed_everywhere(&nodes, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registry_survives_restarts() {
    let mut nodes = Nodes::start(|_| {}).await;
    let hour = Duration::from_secs(3_600);
    until("the registration", || async {
        register(&nodes.clients(0), instance("a", hour)).await.is_ok()
    })
    .await;
    nodes.stop_all().await;
    nodes.run_all().await;
    until_listed_everywhere(&nodes, &["a"]).await;
    renew(&nodes.clients(2), "a").await.unwrap();
}

/// Starts an instance that replies to every request with its own name. Returns its stream's sender
/// and its task.
async fn start_instance(
    clients: &Clients,
    name: &'static str,
) -> (mpsc::Sender<v1::ServeRequest>, JoinHandle<()>) {
    let (sender, receiver) = mpsc::channel(4);
    let wrap = |message| v1::ServeRequest { message: Some(message) };
    let init = v1::ServeInit { instance: Some(instance(name, LEASE)), ..Default::default() };
    sender.send(wrap(ClientMessage::Init(init))).await.unwrap();
    let mut service = clients.ask_service();
    let inbound = soon("a stream", service.serve(ReceiverStream::new(receiver))).await;
    let mut inbound = inbound.unwrap().into_inner();
    let first = soon("the registration", inbound.message()).await.unwrap().unwrap();
    assert!(matches!(first.message, Some(ServerMessage::Serving(_))), "{first:?}");
    let responses = sender.clone();
    let task = Handle::current().spawn(async move {
        while let Ok(Some(message)) = inbound.message().await {
            let Some(ServerMessage::Question(question)) = message.message else { continue };
            let reply = v1::Reply { value: name.into(), headers: question.headers };
            let answer = Some(v1::Answer { outcome: Some(Outcome::Reply(reply)) });
            let answer = v1::ServeAnswer { question_id: question.id, answer };
            if responses.send(wrap(ClientMessage::Answer(answer))).await.is_err() {
                return;
            }
        }
    });
    (sender, task)
}

async fn call_service(clients: &Clients) -> Result<String, Status> {
    let service = SERVICE.to_owned();
    let request = v1::AskRequest { service, value: "tea".into(), ..Default::default() };
    let answer = soon("a response", async { clients.ask_service().ask(request).await }).await?;
    match answer.into_inner().answer.unwrap().outcome {
        Some(Outcome::Reply(reply)) => Ok(String::from_utf8(reply.value.to_vec()).unwrap()),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_prefers_a_local_instance_and_falls_back_to_a_remote_one() {
    let mut nodes = Nodes::start(|_| {}).await;
    let clients: Vec<Clients> = (0..3).map(|index| nodes.clients(index)).collect();
    assert_eq!(reason(&call_service(&clients[0]).await.unwrap_err()), "NO_RESPONDERS");
    let (_far, far_task) = start_instance(&clients[1], "far").await;
    until_listed_everywhere(&nodes, &["far"]).await;
    for node in &clients {
        assert_eq!(call_service(node).await.unwrap(), "far");
    }
    let (near, near_task) = start_instance(&clients[0], "near").await;
    for _ in 0..5 {
        assert_eq!(call_service(&clients[0]).await.unwrap(), "near");
    }
    // An instance that leaves is removed on all nodes, and requests go to the remaining one.
    near.send(v1::ServeRequest { message: Some(ClientMessage::Leave(v1::ServeLeave {})) })
        .await
        .unwrap();
    soon("the end of the stream", near_task).await.unwrap();
    until_listed_everywhere(&nodes, &["far"]).await;
    assert_eq!(call_service(&clients[0]).await.unwrap(), "far");
    // The instances connected to a stopped node receive no more requests.
    nodes.stop(1).await;
    soon("the end of the stream", far_task).await.unwrap();
    until("NO_RESPONDERS", || async {
        call_service(&clients[0]).await.is_err_and(|refused| reason(&refused) == "NO_RESPONDERS")
    })
    .await;
}
