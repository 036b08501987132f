//! Tests request-reply across nodes, including when instances and nodes fail.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use highwater_client::ask::{AskError, Payload, Responder, ServiceError};
use highwater_client::{Client, Header, reason};
use highwater_testing::{Broker, Cluster, soon, until};
use tokio::sync::Notify;

type Reply = Result<String, ServiceError>;

/// Starts an instance that replies with its name and the request.
async fn start_instance(client: &Client, name: &'static str) -> Responder {
    let handler = move |request: String| async move { Reply::Ok(format!("{name}: {request}")) };
    soon("registering", client.service("pricing").answer(handler))
        .await
        .expect("the instance registers")
}

async fn ask(client: &Client, request: &str) -> Result<String, AskError> {
    soon("a response", client.service("pricing").ask(request)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn request_reaches_an_instance_while_one_is_registered() {
    let cluster = Cluster::start(3).await;
    let (shop, stock) = (cluster.client().await, cluster.client().await);
    let error = ask(&shop, "tea").await.expect_err("no instance is registered");
    assert_eq!(error.reason(), reason::NO_RESPONDERS);
    assert!(!error.may_have_been_handled());
    let first = start_instance(&stock, "first").await;
    until("a response from the first instance", async || {
        ask(&shop, "tea").await.is_ok_and(|response| response == "first: tea")
    })
    .await;
    let second = start_instance(&stock, "second").await;
    assert!(first.is_answering() && second.is_answering());
    first.close().await.expect("the responder closes");
    until("a response from the second instance", async || {
        ask(&shop, "tea").await.is_ok_and(|response| response == "second: tea")
    })
    .await;
    second.close().await.expect("the responder closes");
    let error = ask(&shop, "tea").await.expect_err("no instance is registered");
    assert_eq!(error.reason(), reason::NO_RESPONDERS);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ask_all_reports_instances_that_do_not_reply() {
    let cluster = Cluster::start(3).await;
    let (one, two) = (cluster.client().await, cluster.client().await);
    let _first = start_instance(&one, "first").await;
    let _second = start_instance(&two, "second").await;
    let hangs = |_: String| std::future::pending::<Reply>();
    let silent = two.service("pricing").answer(hangs).await.expect("the instance registers");
    until("the registration of all three instances", async || {
        one.registry().list(Some("pricing")).await.is_ok_and(|all| all.len() == 3)
    })
    .await;
    let pricing = one.service("pricing").timeout(Duration::from_secs(5));
    let mut responses = pricing.ask_all::<String>("tea").await.expect("instances are registered");
    let mut replies = Vec::new();
    while let Some(response) = soon("a response", responses.next()).await {
        replies.push(response.expect("a response"));
    }
    replies.sort();
    assert_eq!(replies, ["first: tea", "second: tea"]);
    assert_eq!(responses.silent(), [silent.id()]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_to_a_dying_instance_is_retried_only_if_idempotent() {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let kill_during_request = async |is_idempotent: bool| {
        let has_begun = Arc::new(Notify::new());
        let begun = Arc::clone(&has_begun);
        let hangs = move |_: String| {
            begun.notify_one();
            std::future::pending::<Reply>()
        };
        let victim = client.service("pricing").answer(hangs).await.expect("the instance registers");
        let caller = client.service("pricing");
        let caller = if is_idempotent { caller.idempotent() } else { caller };
        let dying = async {
            soon("the request", has_begun.notified()).await;
            let survivor = start_instance(&client, "survivor").await;
            drop(victim);
            survivor
        };
        let (response, survivor) = tokio::join!(caller.ask::<String>("tea"), dying);
        survivor.close().await.expect("the responder closes");
        response
    };
    let lost = kill_during_request(false).await.expect_err("the instance died with the request");
    assert_eq!(lost.reason(), reason::RESPONDER_LOST);
    assert!(lost.may_have_been_handled() && lost.is_retriable());
    assert_eq!(
        kill_during_request(true).await.expect("another instance responds"),
        "survivor: tea"
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timed_out_request_reports_whether_it_may_have_been_handled() {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let (handled, withdrawn) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
    let (count, gone) = (Arc::clone(&handled), Arc::clone(&withdrawn));
    let hangs = move |_: String| {
        count.fetch_add(1, Ordering::Relaxed);
        let guard = DropGuard::new(Arc::clone(&gone), |gone| gone.notify_one());
        async move {
            let _guard = guard;
            std::future::pending::<Reply>().await
        }
    };
    let serial = client.service("pricing").concurrency(1);
    let _responder = serial.answer(hangs).await.expect("the instance registers");
    let long_timeout = client.service("pricing").timeout(Duration::from_secs(20));
    let first = long_timeout.ask::<String>("tea");
    let second = async {
        until("the first request", async || handled.load(Ordering::Relaxed) == 1).await;
        let short_timeout = client.service("pricing").timeout(Duration::from_millis(300));
        short_timeout
            .ask::<String>("milk")
            .await
            .expect_err("the instance is at its concurrency limit")
    };
    // Dropping the first request's future cancels the request.
    let busy = tokio::select! {
        _ = first => panic!("the handler never replies"),
        busy = second => busy,
    };
    assert_eq!(busy.reason(), reason::BUSY);
    assert!(!busy.may_have_been_handled());
    soon("the handler's cancellation", withdrawn.notified()).await;
    let short_timeout = client.service("pricing").timeout(Duration::from_millis(300));
    let late = short_timeout.ask::<String>("salt").await.expect_err("the handler never replies");
    assert_eq!(late.reason(), reason::DEADLINE_EXCEEDED);
    assert!(late.may_have_been_handled());
    until("the request", async || handled.load(Ordering::Relaxed) == 2).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_and_raw_payloads_pass_through_unchanged() {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let handler = |request: Payload| async move {
        match &request.value[..] {
            b"fail" => Err(ServiceError::new("OUT_OF_STOCK", "no tea")),
            // Skips the panic hook, whose backtrace can take longer than the request's timeout.
            b"panic" => std::panic::resume_unwind(Box::new("injected handler panic")),
            _ => Ok(Payload { headers: request.headers, ..Payload::from(&b"\xff\x00"[..]) }),
        }
    };
    let _responder =
        client.service("pricing").answer_raw(handler).await.expect("the instance registers");
    let pricing = client.service("pricing");
    let headers = vec![Header::new("content-type", "text/plain"), Header::new("x", "1")];
    let request = Payload { value: "tea".into(), headers: headers.clone() };
    let response = pricing.ask_raw(request).await.expect("a response");
    assert_eq!((&response.value[..], response.headers), (&b"\xff\x00"[..], headers));
    let Err(AskError::Service(error)) = pricing.ask_raw("fail").await else {
        panic!("expected a service error")
    };
    assert_eq!(error, ServiceError::new("OUT_OF_STOCK", "no tea"));
    let failed = pricing.ask_raw("panic").await.expect_err("it panics");
    assert_eq!(failed.reason(), "FAILED");
    // The responder survives the panic with its capacity intact.
    let results = futures::future::join_all((0..40).map(|_| pricing.ask_raw("tea"))).await;
    assert!(results.iter().all(Result::is_ok));
    let large = pricing.ask_raw(vec![7; 2 << 20]).await.expect_err("it is too large");
    assert_eq!(large.reason(), reason::TOO_LARGE);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn instance_keeps_replying_after_its_node_dies() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client().await;
    let responder = start_instance(&client, "survivor").await;
    let list = client.registry().list(Some("pricing")).await.expect("a list");
    let node = list[0].attribute("highwater.node").expect("a responder has a node attribute");
    let node: usize = node.parse().expect("a number");
    cluster.kill(node - 1).await;
    until("a response through another node", async || {
        ask(&client, "tea").await.is_ok_and(|response| response == "survivor: tea")
    })
    .await;
    let list = client.registry().list(Some("pricing")).await.expect("a list");
    assert_eq!(
        list.iter().map(|instance| instance.id.as_str()).collect::<Vec<_>>(),
        [responder.id()]
    );
    cluster.stop().await;
}
