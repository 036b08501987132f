//! Dead letters as a work list in the console.

use highwater_client::Record;
use highwater_proto::v1;

use super::events::{listed, values_after};
use super::{WebBroker, publish, text};
use crate::harness::*;

const TOPIC: &str = "billing.dead-letter";
const LIST: &str = "/topics/billing.dead-letter";
const RETURN: &str = "/topics/billing.dead-letter/return";

/// Adds a letter from each of these partitions of `orders`. All have the same key.
async fn add_letters(site: &WebBroker, partitions: &[u32]) {
    let client = site.rust_client().await;
    for partition in partitions {
        let letter = Record::new("failed")
            .with_key("o-1")
            .with_header("dead-letter-topic", "orders")
            .with_header("dead-letter-partition", partition.to_string())
            .with_header("dead-letter-offset", "0");
        publish(&client, TOPIC, letter).await;
    }
}

async fn site_with_letters(partitions: &[u32]) -> WebBroker {
    let site = WebBroker::start().await;
    site.broker.clients().create_topic("orders", 3).await;
    site.broker.clients().create_topic(TOPIC, 1).await;
    add_letters(&site, partitions).await;
    site
}

async fn letters(site: &WebBroker, state: &str) -> Vec<String> {
    listed(site, &format!("{LIST}?view=oldest&state={state}")).await
}

async fn copies(site: &WebBroker) -> Vec<String> {
    let mut copies = listed(site, "/topics/orders").await;
    copies.sort();
    copies
}

/// Returns the body that the form of a confirmation page submits.
fn answer(page: &str) -> String {
    let fields = ["topic_id", "letters", "until", "again"].into_iter().filter_map(|name| {
        let value = values_after(page, &format!("name=\"{name}\" value=\"")).pop()?;
        Some(format!("{name}={}", value.replace(' ', "+")))
    });
    fields.collect::<Vec<_>>().join("&")
}

#[tokio::test(flavor = "multi_thread")]
async fn selected_letters_return_once_to_their_original_partition() {
    let site = site_with_letters(&[0, 1, 2, 1]).await;
    assert_eq!(letters(&site, "waiting").await.len(), 4);
    let question = site.page(&format!("{RETURN}?letter=0%3A1&letter=0%3A2")).await;
    assert!(text(&question).contains("orders, partition 2"), "{question}");
    assert!(copies(&site).await.is_empty(), "asking changes nothing");
    assert_eq!(site.submit(RETURN, &answer(&question)).await, format!("{LIST}?returned=2-0-0"));
    assert_eq!(site.submit(RETURN, &answer(&question)).await, format!("{LIST}?returned=0-0-0"));
    assert_eq!(copies(&site).await, ["1:0", "2:0"]);
    assert_eq!(letters(&site, "waiting").await, ["0:0", "0:3"]);
    assert_eq!(letters(&site, "returned").await, ["0:1", "0:2"]);

    let question = site.page(&format!("{RETURN}?all=true")).await;
    assert!(question.contains("Redrive 2 dead letters"), "{question}");
    add_letters(&site, &[2]).await;
    site.submit(RETURN, &answer(&question)).await;
    assert_eq!(copies(&site).await, ["0:0", "1:0", "1:1", "2:0"]);
    assert_eq!(letters(&site, "waiting").await, ["0:4"], "it arrived after the question");

    let question = site.page(&format!("{RETURN}?letter=0:0&again=true")).await;
    assert_eq!(site.submit(RETURN, &answer(&question)).await, format!("{LIST}?returned=1-0-0"));
    assert_eq!(
        site.submit(&format!("{LIST}/0/4/return"), "").await,
        "/topics/orders/2/1?done=returned"
    );
    assert!(letters(&site, "waiting").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn letter_without_a_partition_to_return_to_keeps_waiting() {
    let site = site_with_letters(&[0, 7, 0]).await;
    assert_eq!(letters(&site, "waiting").await.len(), 3);
    assert_eq!(site.submit(RETURN, "").await, format!("{LIST}?returned=2-1-0"));
    assert_eq!(letters(&site, "waiting").await, ["0:1"]);
    for invalid in ["letters=", "letters=x", "again=true", "topic_id=other"] {
        assert_eq!(site.send_request("POST", RETURN, "", invalid).await.code, 400, "{invalid}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn letters_that_another_program_commits_count_as_returned() {
    let site = site_with_letters(&[0, 0, 0]).await;
    let offsets =
        vec![v1::CommittedOffset { topic: TOPIC.into(), offset: 2, ..Default::default() }];
    let request = v1::CommitOffsetsRequest { group: format!("{TOPIC}.returned"), offsets };
    let clients = site.broker.clients();
    until("a commit", || async { clients.groups().commit_offsets(request.clone()).await.is_ok() })
        .await;
    assert_eq!(letters(&site, "waiting").await, ["0:2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn api_and_console_agree_on_dismissed_and_repeated_letters() {
    const API: &str = "/v1/topics/billing.dead-letter/dead-letters";
    let site = site_with_letters(&[0]).await;
    let client = site.rust_client().await;
    // A worker has crashed between a letter and its commit.
    for (reason, failed_at_ms) in [("first", 60_000), ("second", 120_000)] {
        let mut letter = Record::new("failed");
        letter.timestamp_ms = Some(failed_at_ms);
        let headers = [
            ("group", "billing"),
            ("topic", "orders"),
            ("partition", "1"),
            ("offset", "4"),
            ("reason", reason),
            ("timestamp", "1000"),
        ];
        for (name, value) in headers {
            letter = letter.with_header(format!("dead-letter-{name}"), value);
        }
        publish(&client, TOPIC, letter).await;
    }
    assert_eq!(site.page_of(API).await["waiting"], 3);
    let question = site.page(&format!("{RETURN}?letter=0:0&dismiss=true")).await;
    let done = site.submit(RETURN, &format!("{}&dismiss=true", answer(&question))).await;
    assert!(site.page(&done).await.contains("1 letter dismissed"));
    let page = site.page_of(&format!("{API}?max=1")).await;
    assert_eq!([&page["waiting"], &page["letters"][0]["original_offset"]], [2, 4]);
    let page = site.page_of(&format!("{API}?from={}", page["next"].as_str().unwrap())).await;
    assert!(page["letters"][0]["reason"] == "second" && page["next"].is_null(), "{page}");

    let post = async |fields: &str| {
        let body = format!(r#"{{"action":"redrive"{fields}}}"#);
        site.send_request("POST", API, "content-type: application/json\r\n", &body).await
    };
    for invalid in [r#","letters":[]"#, r#","from":"x""#, r#","again":true"#, r#","max":0"#] {
        assert_eq!(post(invalid).await.code, 400, "{invalid}");
    }
    let step = post("").await.json();
    assert_eq!([&step["republished"], &step["dismissed"]], [1, 1]);
    let letter = text(&site.page(&format!("/topics/{TOPIC}/0/1")).await);
    assert!(letter.contains("Failed 1970-01-01 00:01:00 UTC Original time"), "{letter}");
    let copy = text(&site.page("/topics/orders/1/0").await);
    assert!(copy.contains("Time 1970-01-01 00:00:01 UTC"), "{copy}");
    assert!(letters(&site, "waiting").await.is_empty());

    client.admin().delete_group(&format!("{TOPIC}.returned")).await.unwrap();
    assert_eq!(post(r#","letters":["0:1-2"]"#).await.json()["republished"], 1, "after a reset");
    assert_eq!(copies(&site).await, ["1:0", "1:1"]);

    let compact = [("cleanup.policy".to_owned(), "compact".to_owned())];
    client.admin().update_topic("orders", compact, []).await.unwrap();
    assert_eq!(post("").await.json()["rejected"], 1, "a copy could replace a newer value");
    assert_eq!(post(r#","republish":true"#).await.json()["republished"], 1);
}
