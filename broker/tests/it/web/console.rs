//! The console's pages: content, forms and escaping of user input.

mod dead_letters;
mod downloads;
mod events;
mod groups;
mod manage;
mod mirrors;
mod nodes;
mod publish;
mod queue_losses;
mod queues;
mod schemas;
pub(crate) mod sessions;
mod tiers;
mod transactions;
mod watch;

use highwater_client::{Client, NewTopic, Record};
use highwater_proto::v1;

use super::{WebBroker, send_request};
use crate::harness::*;

const PAGES: [&str; 4] = ["/", "/topics", "/groups", "/nodes"];

impl WebBroker {
    async fn page(&self, path: &str) -> String {
        let response = self.send_request("GET", path, "", "").await;
        assert_eq!(response.code, 200, "{path}: {response:?}");
        response.body
    }

    /// Submits a form as a browser would, and returns the redirect target.
    async fn submit(&self, path: &str, form: &str) -> String {
        let head = "content-type: application/x-www-form-urlencoded\r\norigin: http://localhost\r\nsec-fetch-site: same-origin\r\n";
        let response = self.send_request("POST", path, head, form).await;
        assert_eq!(response.code, 303, "{path}: {response:?}");
        response.header("location").unwrap().to_owned()
    }
}

/// Returns the text of a page without its markup.
fn text(page: &str) -> String {
    let parts = page.split('<').filter_map(|part| part.split_once('>')).map(|(_, text)| text);
    parts.collect::<Vec<_>>().join(" ").split_whitespace().collect::<Vec<_>>().join(" ")
}

async fn publish(client: &Client, topic: &str, record: Record) {
    publish_in_turn(client, topic, [record]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_needs_a_unit_and_a_change_that_deletes_needs_confirmation() {
    let site = WebBroker::start().await;
    let post = async |path: &str, form: &str| site.send_request("POST", path, "", form).await;
    let bare = post("/topics", "name=orders&retention=30").await;
    assert!(bare.code == 400 && bare.body.contains("needs a unit"), "{bare:?}");
    site.submit("/topics", "name=orders&retention=-1").await;
    publish(&site.rust_client().await, "orders", Record::from(("o-1", "placed"))).await;
    let path = "/topics/orders/retention";
    for form in ["retention=30", "retention=3_0+", "size=10", "retention=30&confirmed=delete"] {
        assert_eq!(post(path, form).await.code, 400, "{form}");
    }
    let harmless = text(&site.page(&format!("{path}?retention=30d&size=")).await);
    assert!(harmless.contains("deletes 0 of 1 records"), "{harmless}");
    for form in ["retention=30s", "retention=30s&confirmed=keep"] {
        let confirmation = post(path, form).await;
        assert!(
            confirmation.code == 200 && confirmation.body.contains("deletes 1 of 1 records"),
            "{confirmation:?}"
        );
        assert!(text(&site.page("/topics/orders").await).contains("Retention unlimited"));
    }
    let answer = manage::hidden_fields(&site.question(path, "retention=30s").await);
    site.submit("/topics/orders/settings", &answer).await;
    assert!(text(&site.page("/topics/orders").await).contains("Retention 30s"));
}

#[tokio::test(flavor = "multi_thread")]
async fn console_creates_a_topic_and_publishes_and_republishes_an_event() {
    let site = WebBroker::start().await;
    assert!(text(&site.page("/").await).contains("The cluster is healthy"));
    let topic =
        site.submit("/topics", "name=orders&partitions=2&policy=delete&retention=12h").await;
    assert_eq!(topic, "/topics/orders");
    assert!(text(&site.page(&topic).await).contains("Retention 12h"));
    let event = site
        .submit(
            "/topics/orders/publish",
            "key=o-1&value=%7B%22a%22%3A1%7D&headers=note%3A+x&partition=1",
        )
        .await;
    assert_eq!(event, "/topics/orders/1/0?done=published");
    let content = site.page(&event).await;
    assert!(
        text(&content).contains("&quot;a&quot; : 1") && text(&content).contains("note x"),
        "{content}"
    );
    assert!(content.contains(
        "broker-cli consume orders -p 1 -o 0 -n 1 -o json | broker-cli produce orders --input json"
    ));
    let again = site.submit("/topics/orders/1/0/again", "").await;
    let copy = text(&site.page(&again).await);
    assert!(copy.contains("Published again") && copy.contains("o-1"), "{copy}");
    let file = site.send_request("GET", "/topics/orders/1/0/value", "", "").await;
    assert_eq!(
        (file.body.as_str(), file.header("content-type")),
        (r#"{"a":1}"#, Some("application/octet-stream"))
    );
    assert!(file.header("content-disposition").unwrap().starts_with("attachment"));
    let refused = site.send_request("GET", "/topics/payments", "", "").await;
    assert_eq!(refused.code, 404);
    assert!(text(&refused.body).contains("topic 'payments' does not exist"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_found_by_offset_and_content() {
    let site = WebBroker::start().await;
    let clients = site.broker.clients();
    clients.create_topic("orders", 1).await;
    let values: Vec<String> = (0..120).map(|number| format!("order-{number};")).collect();
    clients.publish("orders", 0, &values.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let newest = site.page("/topics/orders").await;
    assert!(
        newest.contains("order-119;")
            && newest.contains("order-70;")
            && !newest.contains("order-69;")
    );
    let next = newest.split("rel=\"next\" href=\"").nth(1).unwrap().split('"').next().unwrap();
    let older = site.page(&next.replace("&amp;", "&").replace("#events", "")).await;
    assert!(
        older.contains("order-69;") && older.contains("order-20;") && !older.contains("order-70;")
    );
    let from = site.page("/topics/orders?view=offset&at=5").await;
    assert!(from.contains("order-5;") && from.contains("order-54;") && !from.contains("order-4;"));
    let found = site.page("/topics/orders?search=value~ORDER-1%3B").await;
    let found = text(&found);
    assert!(
        found.contains("1 event found in 120 events searched: offsets 0 to 120 of partition 0"),
        "{found}"
    );
    for refused in ["view=offset&at=-1", "view=time&at=soon", "view=all", "nonsense=1"] {
        assert_eq!(
            site.send_request("GET", &format!("/topics/orders?{refused}"), "", "").await.code,
            400
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn group_page_explains_lag_and_resets_offsets_after_a_preview() {
    let site = WebBroker::start().await;
    let clients = site.broker.clients();
    clients.create_topic("orders", 1).await;
    assert!(text(&site.page("/groups").await).contains("0 groups"));
    let request = v1::TopicServiceListRequest { include_internal: true };
    let topics = clients.topics().list(request).await.unwrap().into_inner().topics;
    assert_eq!(topics.len(), 1, "listing groups does not create the offsets topic");
    clients.publish("orders", 0, &["a", "b", "c"]).await;
    let mut member = clients.join("billing", "m", "orders").await;
    let assigned = member.assigned(1, 0).await;
    assert!(member.commit(&assigned[0], 1).await.error.is_none());
    let group = text(&site.page("/groups/billing").await);
    assert!(group.contains("2 events behind; the oldest was published"), "{group}");
    assert!(
        text(&site.page("/topics/orders/groups").await).contains("billing 1 2"),
        "the topic page lists the group"
    );
    // The console uses the same wording as the CLI.
    let known = site.rust_client().await.admin().describe_group("billing").await.unwrap();
    assert!(group.contains(&known.partitions[0].flow.to_string()), "{group}");
    let refused =
        site.send_request("GET", "/groups/billing/reset?topic=orders&to=start", "", "").await;
    assert_eq!(refused.code, 409, "{refused:?}");
    member.send(v1::join_request::Message::Leave(v1::LeaveGroup {})).await;
    until("an empty group", || async { site.page("/groups").await.contains("empty") }).await;
    let waits = text(&site.page("/groups/billing").await);
    assert!(waits.contains("not assigned : no member of this group"), "{waits}");
    let preview = text(&site.page("/groups/billing/reset?topic=orders&to=start").await);
    assert!(preview.contains("orders 0 1 0 1 event reprocessed"), "{preview}");
    assert!(
        text(&site.page("/groups/billing").await).contains("2 events behind"),
        "nothing changed"
    );
    let moved = site.submit("/groups/billing/reset", "topic=orders&to=start").await;
    assert!(text(&site.page(&moved).await).contains("3 events behind"));
}

/// Text that would execute if left unescaped in HTML, an attribute, a URL or a shell.
const HOSTILE: &str = "<script>alert(1)</script>\"'><img src=x onerror=alert(1)> $(id) </textarea>";

#[tokio::test(flavor = "multi_thread")]
async fn console_manages_users_permissions_and_keys() {
    let site = WebBroker::start().await;
    let user =
        site.submit("/users", "user=billing&password=&word=consume&kind=topic&name=orders").await;
    assert_eq!(user, "/users/billing");
    site.submit(&user, "do=give&word=publish&kind=topic&name=bills.*").await;
    let page = text(&site.page(&user).await);
    assert!(
        page.contains("consume topic orders") && page.contains("publish topic bills.*"),
        "{page}"
    );
    site.submit(&user, "do=take&word=consume&kind=topic&name=orders").await;
    site.submit(&user, "do=password&password=correct-horse").await;
    let created = site.send_request("POST", &user, "", "do=new-key&expires=90d").await;
    assert_eq!(created.code, 200, "{created:?}");
    let key =
        created.body.split("data-copy=\"").nth(1).unwrap().split('"').next().unwrap().to_owned();
    let client = site.rust_client().await;
    let known = client.admin().users().await.unwrap();
    let permissions: Vec<String> = known[0].rights.iter().map(ToString::to_string).collect();
    assert_eq!(
        (permissions, known[0].has_password),
        (vec!["publish topic bills.*".to_owned()], true)
    );
    assert!(key.contains(&known[0].keys[0].id), "{key}");
    let content = site.page(&user).await;
    assert!(
        !content.contains(&key) && content.contains(&known[0].keys[0].id),
        "a key is shown once"
    );
    site.submit(&user, &format!("do=revoke&key={}", known[0].keys[0].id)).await;
    for refused in [
        "do=new-key&expires=90",
        "do=give&word=own&kind=topic&name=orders",
        "do=give&word=publish&kind=topic&name=",
        "do=password&password=short",
        "do=nothing",
    ] {
        assert_eq!(site.send_request("POST", &user, "", refused).await.code, 400, "{refused}");
    }
    assert_eq!(site.submit(&user, "do=remove").await, "/users");
    assert_eq!(site.send_request("GET", &user, "", "").await.code, 404);

    // A user that has only permissions, as with client certificate authentication.
    let permission = "word=publish&kind=topic&name=orders";
    let granted = "publish topic orders".parse().unwrap();
    client.admin().grant("sensor", &granted).await.unwrap();
    assert_eq!(site.submit("/users/sensor", &format!("do=take&{permission}")).await, "/users");
    client.admin().grant("sensor", &granted).await.unwrap();
    assert_eq!(site.submit("/users/sensor", "do=remove").await, "/users");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_returned_once() {
    let site = WebBroker::start().await;
    let client = site.rust_client().await;
    for topic in ["orders", "billing.dead-letter"] {
        site.broker.clients().create_topic(topic, 2).await;
    }
    let dead = |topic: &str, value: String| {
        Record::new(value)
            .with_key("o-1")
            .with_header("dead-letter-topic", topic.to_owned())
            .with_header("dead-letter-partition", "0")
            .with_header("dead-letter-offset", "7")
    };
    for number in 0..120 {
        publish(&client, "billing.dead-letter", dead("orders", format!("event {number}"))).await;
    }
    publish(&client, "billing.dead-letter", dead("gone", "x".to_owned())).await;
    publish(&client, "billing.dead-letter", Record::new("says nothing").with_key("o-1")).await;
    let done = site.submit("/topics/billing.dead-letter/return", "").await;
    let page = text(&site.page(&done).await);
    assert!(page.contains("120 events redriven. 2 events could not be redriven"), "{done}: {page}");
    let returned = site.page_of("/v1/topics/orders/events?max=1000").await;
    let values =
        returned["events"].as_array().unwrap().iter().map(|event| event["value"].as_str().unwrap());
    let expected: Vec<String> = (0..120).map(|number| format!("event {number}")).collect();
    assert_eq!(values.collect::<Vec<_>>(), expected, "the events keep their order");
    let small = NewTopic::new("small").config("max.message.bytes", "200");
    client.admin().create_topic(small).await.unwrap();
    for (topic, value) in [
        ("billing.dead-letter", "round".to_owned()),
        ("small", "x".repeat(300)),
        ("small", "y".into()),
    ] {
        publish(&client, "billing.dead-letter", dead(topic, value)).await;
    }
    let done = site.submit("/topics/billing.dead-letter/return", "").await;
    assert_eq!(
        done, "/topics/billing.dead-letter?returned=1-4-0",
        "one fits, and the rest still wait"
    );
    publish(&client, "billing.dead-letter", dead("orders", "one more".to_owned())).await;
    let done = site.submit("/topics/billing.dead-letter/return", "").await;
    assert_eq!(done, "/topics/billing.dead-letter?returned=1-4-0");
}

#[tokio::test(flavor = "multi_thread")]
async fn user_input_is_escaped_on_every_page() {
    let site = WebBroker::start().await;
    let clients = site.broker.clients();
    clients.create_topic("orders", 1).await;
    clients.create_topic("billing.dead-letter", 1).await;
    let group = format!("{HOSTILE}/../?x=1&amp;");
    let client_info = v1::ClientInfo { client_id: HOSTILE.into(), ..Default::default() };
    let init = v1::JoinInit {
        client: Some(client_info),
        group: group.clone(),
        member_id: "<script>m</script>".into(),
        topics: vec!["orders".into()],
        session_timeout_ms: 60_000,
        ..Default::default()
    };
    let mut member = clients.join_with(init).await;
    let assigned = member.assigned(1, 0).await;
    member.commit(&assigned[0], 0).await;
    let client = site.rust_client().await;
    let hostile = Record::new(HOSTILE)
        .with_key(HOSTILE)
        .with_header(HOSTILE, HOSTILE)
        .with_timestamp_ms(i64::MAX);
    publish(&client, "orders", hostile.clone()).await;
    let dead = hostile
        .with_timestamp_ms(0)
        .with_header("dead-letter-reason", HOSTILE)
        .with_header("dead-letter-group", HOSTILE)
        .with_header("dead-letter-topic", HOSTILE)
        .with_header("dead-letter-partition", "0")
        .with_header("dead-letter-offset", "0");
    publish(&client, "billing.dead-letter", dead).await;
    publish(&client, "orders", Record::new(vec![0xff, 0xfe])).await;
    let escaped: String = group.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let hostile_query: String = HOSTILE.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let mut paths: Vec<String> = PAGES.map(str::to_owned).to_vec();
    paths.extend([
        "/topics/orders".to_owned(),
        "/topics/orders/groups".to_owned(),
        "/topics/orders/delete".to_owned(),
        format!("/quotas/edit?user={hostile_query}&client_id={hostile_query}"),
        "/topics/orders/0/0".to_owned(),
        "/topics/orders/0/1".to_owned(),
        "/topics/billing.dead-letter".to_owned(),
        "/topics/billing.dead-letter/0/0".to_owned(),
        format!("/groups/{escaped}"),
        format!("/topics?q={hostile_query}"),
        format!("/groups?q={hostile_query}"),
        format!("/topics/orders?search={hostile_query}"),
        format!("/topics/{hostile_query}"),
        format!("/topics/orders?view={hostile_query}"),
        format!("/{hostile_query}"),
    ]);
    for path in &paths {
        let response = site.send_request("GET", path, "", "").await;
        let page = response.body.as_str();
        assert!(
            [200, 400, 404].contains(&response.code) && page.contains("</html>"),
            "{path}: {response:?}"
        );
        for executable in
            ["<script>", "<img src=x", "</textarea> ", " onerror=alert(1)>", " style="]
        {
            assert!(!page.contains(executable), "{path} has {executable}: {page}");
        }
    }
    let content = site.page("/topics/orders/0/0").await;
    assert!(content.contains("&lt;script&gt;alert(1)&lt;/script&gt;"), "{content}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_response_has_security_headers() {
    let site = WebBroker::start().await;
    let css = site.page("/").await;
    let css = css
        .split("rel=\"stylesheet\" href=\"")
        .nth(1)
        .unwrap()
        .split('"')
        .next()
        .unwrap()
        .to_owned();
    let mut responses = vec![
        site.send_request("GET", &css, "", "").await,
        site.send_request("GET", "/nothing", "", "").await,
        site.send_request("DELETE", "/topics", "", "").await,
        site.send_request("POST", "/topics", "", "name=orders").await,
        site.send_request("POST", "/topics", "sec-fetch-site: cross-site\r\n", "name=foreign")
            .await,
        send_request(site.address, "GET", "/", "host: example.org\r\n", "").await,
    ];
    let codes: Vec<u16> = responses.iter().map(|response| response.code).collect();
    assert_eq!(codes, [200, 404, 405, 303, 403, 421]);
    for page in PAGES {
        responses.push(site.send_request("GET", page, "", "").await);
    }
    for response in &responses {
        let policy =
            response.header("content-security-policy").unwrap_or_else(|| panic!("{response:?}"));
        assert!(policy.contains("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
        assert_eq!(response.header("x-content-type-options"), Some("nosniff"));
    }
    assert!(!site.page("/topics").await.contains("foreign"));
}

#[tokio::test(flavor = "multi_thread")]
async fn publicly_reachable_console_is_read_only() {
    let broker = TestBroker::start_with(|config| {
        config.web.listen = Some("0.0.0.0:0".into());
        config.auth.accepts_anonymous = true;
        config.web.advertise = Some("localhost:7424".into());
    })
    .await;
    let port = broker.broker.web_addr().unwrap().port();
    let site = WebBroker { broker, address: ([127, 0, 0, 1], port).into() };
    let page = site.page("/topics").await;
    assert!(text(&page).contains("This console is read-only") && !page.contains("method=\"post\""));
    assert_eq!(site.send_request("POST", "/topics", "", "name=orders").await.code, 403);
}
