//! HTTP cursors across a recovery. Each cursor is used at every node, to cover forwarded reads too.

use serde_json::{Value, json};

use super::*;
use crate::web::{Stream, follow, send_request};

const EVENTS: &str = "/v1/topics/orders/events";
const HEAD: &str = "host: localhost\r\naccept: application/json\r\n";

impl Scenario {
    fn web(&self, index: usize) -> std::net::SocketAddr {
        self.nodes.broker(index).web_addr().unwrap()
    }

    /// Sends a request, retrying on status 503, which occurs during elections.
    async fn request(
        &self,
        index: usize,
        method: &str,
        path: &str,
        body: &str,
    ) -> crate::web::HttpResponse {
        soon("a response", async {
            loop {
                let response = send_request(self.web(index), method, path, HEAD, body).await;
                if response.code != 503 {
                    return response;
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        })
        .await
    }

    async fn page(&self, index: usize, query: &str) -> Value {
        let response = self.request(index, "GET", &format!("{EVENTS}?{query}"), "").await;
        assert_eq!(response.code, 200, "{response:?}");
        response.json()
    }

    async fn cursor_after(&self, events: usize) -> String {
        let page = self.page(1, &format!("max={events}")).await;
        assert_eq!(values_of(&page).len(), events);
        page["next"].as_str().unwrap().to_owned()
    }
}

fn values_of(page: &Value) -> Vec<String> {
    let events = page["events"].as_array().unwrap();
    events.iter().map(|event| event["value"].as_str().unwrap().to_owned()).collect()
}

fn reset() -> Value {
    json!({ "partition": 0, "from": 10, "to": 5 })
}

async fn expect_reset(stream: &mut Stream) {
    let mut sent = stream.next().await;
    while sent.data.is_empty() {
        sent = stream.next().await;
    }
    assert_eq!((&*sent.event, serde_json::from_str(&sent.data).unwrap()), ("reset", reset()));
}

async fn expect_new_values(stream: &mut Stream) {
    for value in new_values() {
        assert_eq!(stream.event().await.1, value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cursors_report_a_truncation_and_resume_at_the_truncation_point() {
    let mut scenario = Scenario::start().await;
    let (kept, lost) = (scenario.cursor_after(5).await, scenario.cursor_after(10).await);
    scenario.recover().await;

    // The cursor is beyond the end of the log.
    let mut streams = Vec::new();
    for index in 0..3 {
        let page = scenario.page(index, &format!("from={lost}")).await;
        assert_eq!((&page["reset"], &page["events"]), (&json!([reset()]), &json!([])));
        let mut stream = follow(scenario.web(index), EVENTS, &lost).await;
        expect_reset(&mut stream).await;
        streams.push(stream);
    }

    // The log has grown past the cursor.
    scenario.publish_new().await;
    for (index, mut open) in streams.into_iter().enumerate() {
        expect_new_values(&mut open).await;
        let mut reconnected = follow(scenario.web(index), EVENTS, &lost).await;
        expect_reset(&mut reconnected).await;
        expect_new_values(&mut reconnected).await;

        let page = scenario.page(index, &format!("from={lost}")).await;
        assert_eq!((&page["reset"], values_of(&page)), (&json!([reset()]), new_values()));
        let after = scenario.page(index, &format!("from={}", page["next"].as_str().unwrap())).await;
        assert_eq!((&after["reset"], &after["events"]), (&Value::Null, &json!([])));
        let intact = scenario.page(index, &format!("from={kept}")).await;
        assert_eq!((&intact["reset"], values_of(&intact)), (&Value::Null, new_values()));
    }

    let commit = json!({ "group": "billing", "next": lost }).to_string();
    let stored = scenario.request(0, "POST", "/v1/topics/orders/progress", &commit).await;
    assert_eq!(stored.code, 204, "{stored:?}");
    assert_eq!(values_of(&scenario.page(1, "group=billing").await), new_values());

    // Cursors issued by earlier releases contain no leader epoch.
    let (topic_id, _) = lost.split_once('.').unwrap();
    assert_eq!(values_of(&scenario.page(2, &format!("from={topic_id}.11")).await), ["new 11"]);
}
