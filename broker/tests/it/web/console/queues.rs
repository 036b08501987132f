//! The queue pages: why a queue is stuck, and the buttons that get it moving.

use highwater_proto::v1::{self, SettleAction};

use super::manage::hidden_fields;
use super::text;
use crate::harness::*;
use crate::queues::client::*;
use crate::web::WebBroker;

const PAGE: &str = "/queues/charges";

#[tokio::test(flavor = "multi_thread")]
async fn confirmation_does_not_apply_to_a_later_queue_of_the_same_name() {
    let site = WebBroker::start().await;
    let (clients, queue) = (site.broker.clients(), Queue::new(&site.broker.clients()));
    clients.create_topic(TOPIC, 1).await;
    clients.publish(TOPIC, 0, &["a"]).await;
    queue.create(&[]).await.unwrap();
    for path in ["purge", "delete"].map(|action| format!("{PAGE}/{action}")) {
        let fields = hidden_fields(&site.page(&path).await);
        queue.delete().await.unwrap();
        queue.create(&[]).await.unwrap();
        assert_eq!(site.send_request("POST", &path, "", &fields).await.code, 409);
    }
    assert_eq!(delivered(&queue.take(1).await), ["a 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn page_names_the_message_that_blocks_its_key_and_skips_it_after_a_question() {
    let site = WebBroker::start().await;
    assert!(text(&site.page("/queues").await).contains("No queues found"));
    let (clients, queue) = (site.broker.clients(), Queue::new(&site.broker.clients()));
    clients.create_topic(TOPIC, 1).await;
    queue.create(&[("order", "key"), ("on_failure", "keep")]).await.unwrap();
    let records = ["a", "b"].map(|it| v1::Record { key: Some("<i>7".into()), ..record(it) }).into();
    let request = v1::ProduceRequest { topic: TOPIC.into(), records, ..Default::default() };
    clients.producer().produce(request).await.unwrap();
    let mut worker = queue.work(1).await.unwrap();
    let first = worker.take(2).await;
    worker.settle(SettleAction::Reject, &first).await;

    until("the diagnosis", || async {
        text(&site.page("/queues").await)
            .contains("charges orders blocked by keys 1 stuck 1 0 0 1 0")
    })
    .await;
    let page = text(&site.page(PAGE).await);
    for part in ["Stuck events: 1", "0:0 &lt;i&gt;7 stuck 1", "card &lt;b&gt;declined", "worker-1"]
    {
        assert!(page.contains(part), "{part} is not in {page}");
    }
    assert_eq!(site.page_of("/v1/queues/charges/stuck").await["messages"][0]["key"], "<i>7");
    let skip = "action=skip&partition=0&offset=0";
    let question = site.send_request("POST", PAGE, "", skip).await;
    assert!(question.code == 200 && question.body.contains("Skip event 0:0?"), "{question:?}");
    for outcome in ["skipped", "unchanged"] {
        let next = site.submit(PAGE, &hidden_fields(&question.body)).await;
        assert_eq!(next, format!("{PAGE}?done={outcome}"));
    }
    assert_eq!(delivered(&worker.take(2).await), ["b 1"]);
    assert_eq!(site.send_request("POST", PAGE, "", "action=skip&confirmed=skip").await.code, 400);
    assert_eq!(site.send_request("GET", "/queues/other", "", "").await.code, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_redriven_from_the_page_of_their_queue() {
    let site = WebBroker::start().await;
    let (clients, queue) = (site.broker.clients(), Queue::new(&site.broker.clients()));
    clients.create_topic(TOPIC, 1).await;
    queue.create(&[]).await.unwrap();
    clients.publish(TOPIC, 0, &["a", "b"]).await;
    queue.settle(SettleAction::Reject, &queue.take(2).await).await;
    queue.until_counts(|counts| counts.dead_lettered == 2).await;
    let letters = format!("{PAGE}/dead-letters");
    let question =
        site.page(&format!("{letters}/confirm?action=dismiss&letter=0:1&letter=0:9")).await;
    assert!(question.contains("Dismiss 1 dead letter<"), "{question}");
    let next = site.submit(&letters, &hidden_fields(&question)).await;
    assert!(site.page(&next).await.contains("Waiting dead letters: 1"));
    assert!(site.page("/queues").await.contains("1 waiting"));
    until("the first page", || async { site.page("/").await.contains(PAGE) }).await;
    assert!(site.page("/topics/charges.dead-letter").await.contains(&format!("href=\"{PAGE}\"")));
    for (action, outcome) in [("pause", "paused"), ("resume", "resumed")] {
        let next = site.submit(PAGE, &format!("action={action}")).await;
        assert_eq!(next, format!("{PAGE}?done={outcome}"));
        site.page(&next).await;
    }
    let question = site.page(&format!("{PAGE}/dead-letters/confirm?action=redrive&all=true")).await;
    let next = site.submit(&letters, &hidden_fields(&question)).await;
    assert_eq!(next, format!("{letters}?done=all&returned=1"));
    assert_eq!(delivered(&queue.take(1).await), ["a 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn letter_of_a_queue_is_not_returned_as_a_copy() {
    const LETTERS: &str = "/topics/failed.dead-letter";
    let site = WebBroker::start().await;
    let (clients, queue) = (site.broker.clients(), Queue::new(&site.broker.clients()));
    clients.create_topic(TOPIC, 1).await;
    queue.create(&[("dead_letter_topic", "failed.dead-letter")]).await.unwrap();
    clients.publish(TOPIC, 0, &["a"]).await;
    queue.settle(SettleAction::Reject, &queue.take(1).await).await;
    queue.until_counts(|counts| counts.dead_lettered == 1).await;

    let (list, letter) = (site.page(LETTERS).await, site.page(&format!("{LETTERS}/0/0")).await);
    assert!(list.contains("/queues/charges/dead-letters"), "{list}");
    for page in [list, letter] {
        assert!(page.contains(&format!("href=\"{PAGE}\"")) && !page.contains("/return"), "{page}");
    }
    let next = site.submit(&format!("{LETTERS}/return"), "letters=0:0").await;
    assert_eq!(next, format!("{LETTERS}?returned=0-1-0"));
    let one = site.send_request("POST", &format!("{LETTERS}/0/0/return"), "", "").await;
    assert!(one.code == 400 && one.body.contains("redrive that queue"), "{one:?}");
}
