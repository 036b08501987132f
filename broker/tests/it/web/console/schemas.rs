//! The pages of the schema registry, and events that are shown through their schemas.

use highwater_proto::v1;

use super::text;
use crate::queues::client::Queue;
use crate::web::WebBroker;
use crate::web::decoding::*;

const ORDER_V2: &str = r#"{"type":"record","name":"Order","fields":[{"name":"item","type":"string"},
    {"name":"total","type":"long"},{"name":"note","type":"string","default":"<b>"}]}"#;

#[track_caller]
fn assert_shows(page: &str, parts: &[&str]) {
    let text = text(page);
    for part in parts {
        assert!(text.contains(part), "{part} is not in {text}");
    }
}

/// Returns the target of the first link with this text.
#[track_caller]
fn link(page: &str, label: &str) -> String {
    let (before, _) = page.split_once(&format!(">{label}</a>")).unwrap_or_else(|| panic!("{page}"));
    let (_, href) = before.rsplit_once("href=\"").unwrap();
    href.split('"').next().unwrap().replace("&amp;", "&")
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_shown_searched_and_downloaded_as_json_and_copied_as_bytes() {
    let (site, registry, id) = site_with_orders().await;
    let key_id = registry.register("orders-key", avro(r#""string""#)).await;
    let first = v1::Record { key: Some(framed(key_id, &string("c-7"))), ..order(id, "<tea>", 5) };
    produce(&site, vec![first, order(id, "cup", 50), value(framed(id, b"\x7e"))]).await;

    let list = site.page("/topics/orders").await;
    assert_shows(&list, &["6 B of binary data"]);
    let reason = format!("The value cannot be decoded with schema {id}: ");
    assert_shows(
        &list,
        &["c-7 {&quot;item&quot;:&quot;&lt;tea&gt;&quot;,&quot;total&quot;:5}", &reason],
    );
    assert_shows(
        &site.page(&link(&list, &format!("schema {id}"))).await,
        &["orders-value", "Version 1"],
    );
    for (search, found) in
        [("json.total>10", "0:1"), ("key=c-7", "0:0"), ("%22item%22:%22cup%22", "0:1")]
    {
        let page =
            site.page(&format!("/topics/orders?search={}", search.replace('>', "%3E"))).await;
        assert_shows(&page, &["1 event found in 3", found]);
        assert!(page.contains("<mark>"), "{page}");
    }

    let event = site.page("/topics/orders/0/1").await;
    assert_shows(&event, &["Avro, ID", "&quot;total&quot; : 50", "06 63 75 70 64"]);
    assert_shows(&site.page("/topics/orders/0/2").await, &[&reason, " 7e "]);
    assert_eq!(
        site.page(&link(&event, "Download it as JSON")).await,
        r#"{"item":"cup","total":50}"#
    );
    assert_eq!(site.send_request("GET", "/topics/orders/0/2/value.json", "", "").await.code, 400);
    let csv = site.page("/topics/orders/download?format=csv").await;
    assert!(csv.contains(r#","c-7","{""item"":""<tea>"",""total"":5}","#), "{csv}");
    let ndjson = site.page("/topics/orders/download?search=cup").await;
    assert!(ndjson.contains(r#""decoded":{"value":{"item":"cup","total":50}"#), "{ndjson}");

    site.submit("/topics/orders/0/1/again", "").await;
    let copy = site.page("/topics/orders/0/3/value").await;
    assert_eq!(copy.as_bytes(), &order(id, "cup", 50).value.unwrap()[..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn live_view_searches_the_fields_of_a_schema_that_is_newer_than_the_view() {
    let (site, registry, id) = site_with_orders().await;
    let mut live = site.follow("/topics/orders/live?search=json.note=gift", "").await;
    let newer = registry.register("orders-value", avro(ORDER_V2)).await;
    let gift = framed(newer, &[string("tea"), long(5), string("gift")].concat());
    produce(&site, vec![order(id, "gift", 1), value(gift)]).await;
    let rows = loop {
        let message = live.next().await;
        if message.event.is_empty() {
            break message.data;
        }
    };
    assert!(rows.contains(">0:1<") && !rows.contains(">0:0<"), "{rows}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_is_shown_decoded_and_returned_as_bytes() {
    let (site, _, id) = site_with_orders().await;
    let (clients, topic) = (site.broker.clients(), "billing.dead-letter");
    clients.create_topic(topic, 1).await;
    let headers =
        [("topic", "orders"), ("partition", "0"), ("offset", "0")].map(|(name, value)| {
            v1::Header { key: format!("dead-letter-{name}"), value: Some(value.into()) }
        });
    let records = vec![v1::Record { headers: headers.into(), ..order(id, "tea", 5) }];
    let request = v1::ProduceRequest { topic: topic.into(), records, ..Default::default() };
    clients.producer().produce(request).await.unwrap();

    assert_shows(&site.page(&format!("/topics/{topic}")).await, &["&quot;item&quot;:&quot;tea"]);
    site.submit(&format!("/topics/{topic}/return"), "").await;
    let copy = site.page("/topics/orders/0/0/value").await;
    assert_eq!(copy.as_bytes(), &order(id, "tea", 5).value.unwrap()[..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_page_shows_decoded_keys() {
    let (site, _, id) = site_with_orders().await;
    let queue = Queue::new(&site.broker.clients());
    queue.create(&[]).await.unwrap();
    produce(&site, vec![v1::Record { key: order(id, "tea", 5).value, ..order(id, "", 0) }]).await;
    queue.take(1).await;
    assert_shows(&site.page("/queues/charges").await, &["0:0 {&quot;item&quot;:&quot;tea"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn paging_back_through_large_decoded_values_skips_none() {
    let (site, registry, _) = site_with_orders().await;
    let id = registry.register("wide", wide_schema()).await;
    produce(&site, (0..12).map(|_| wide_value(id, 1_500)).collect()).await;
    let (mut path, mut offsets, mut pages) = ("/topics/orders".to_owned(), Vec::new(), 0);
    loop {
        let page = site.page(&path).await;
        let rows = page.split(">0:").skip(1);
        offsets.extend(rows.map(|it| it.split('<').next().unwrap().parse::<i64>().unwrap()));
        pages += 1;
        if !page.contains("Older events") {
            break;
        }
        path = link(&page, "Older events");
    }
    assert_eq!(offsets, (0..12).rev().collect::<Vec<_>>());
    assert!(pages > 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn subject_page_shows_versions_references_and_differences() {
    let (site, registry, _) = site_with_orders().await;
    registry.register("orders-value", avro(ORDER_V2)).await;
    let reference =
        v1::SchemaReference { name: "Order".into(), subject: "orders-value".into(), version: 2 };
    let orders = avro(r#"{"type":"array","items":"Order"}"#);
    registry
        .register("orders-eu-value", v1::SchemaDefinition { references: vec![reference], ..orders })
        .await;
    registry.delete("orders-value", Some(1)).await;

    let tab = site.page("/topics/orders/schemas").await;
    assert_shows(&tab, &["orders-value Avro BACKWARD (default) 1 2"]);
    assert!(!tab.contains("orders-eu-value"), "{tab}");
    let subject = site.page(&link(&tab, "orders-value")).await;
    let in_order = "&quot;name&quot; : &quot;note&quot; , &quot;type&quot; : &quot;string&quot; , &quot;default";
    assert_shows(&subject, &["Version 2 ID", in_order, "Version 1 deleted"]);
    let referrer = site.page(&link(&subject, "orders-eu-value, version 1")).await;
    assert_shows(&referrer, &["References Order : orders-value, version 2"]);
    assert_shows(&site.page(&link(&subject, "Version 1")).await, &["This version is soft-deleted"]);

    let diff = site.page(&link(&subject, "Changes since version 1")).await;
    assert_shows(
        &diff,
        &["5 lines added, 0 removed", "+ &quot;default&quot;: &quot;&lt;b&gt;&quot;"],
    );
    let reversed = site.page("/schemas/diff?name=orders-value&from=2&to=1").await;
    assert_shows(&reversed, &["0 lines added, 5 removed"]);
    for (path, status) in [
        ("subject", 400),
        ("subject?name=other", 404),
        ("subject?name=orders-value&version=9", 404),
        ("subject?name=orders-value&version=0", 400),
        ("subject?name=orders-value&id=99", 404),
        ("diff?name=orders-value", 400),
        ("diff?name=orders-value&from=1&to=9", 404),
    ] {
        let response = site.send_request("GET", &format!("/schemas/{path}"), "", "").await;
        assert_eq!(response.code, status, "{path}: {response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn subject_names_are_text_in_pages_and_links() {
    let site = WebBroker::start().await;
    let registry = Registry::new(&site.broker.clients());
    let names = [
        ("a/b c.proto", "a/b c.proto"),
        ("a/../b ", "a/../b "),
        ("50%2F?x=1&y#z+é", "50%2F?x=1&amp;y#z+é"),
        ("\"><script>x</script>", "&quot;&gt;&lt;script&gt;x&lt;/script&gt;"),
    ];
    for (name, escaped) in names {
        registry.register(name, avro(ORDER)).await;
        registry.register(name, avro(ORDER_V2)).await;
        let list = site.page("/schemas").await;
        let subject = site.page(&link(&list, escaped)).await;
        let diff = site.page(&link(&subject, "since version 1")).await;
        assert!(subject.contains(&format!("<h1>{escaped}</h1>")), "{subject}");
        assert_eq!(link(&diff, escaped), link(&list, escaped));
        assert!([list, subject, diff].iter().all(|page| !page.contains("<script>x")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn subjects_are_paged_and_filtered() {
    let site = WebBroker::start().await;
    let registry = Registry::new(&site.broker.clients());
    crate::harness::until("the registry", || async {
        text(&site.send_request("GET", "/schemas", "", "").await.body).contains("schema register")
    })
    .await;
    for number in 0..103 {
        registry.register(&format!("s{number:03}"), avro(ORDER)).await;
    }
    registry.delete("s102", None).await;
    let names = |page: &str| page.matches("/schemas/subject?name=").count();
    let first = site.page("/schemas").await;
    let second = site.page(&link(&first, "Next")).await;
    assert_eq!((names(&first), names(&second)), (100, 2));
    assert!(second.contains(">s100<") && !second.contains(">Next<"), "{second}");
    assert_eq!(names(&site.page("/schemas?q=s10").await), 2);
    let deleted = site.page("/schemas?q=s10&deleted=true").await;
    assert_shows(&site.page(&link(&deleted, "s102")).await, &["Version 1 deleted"]);
    assert_shows(&site.page("/schemas?q=S").await, &["No subjects found"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn publish_form_writes_plain_text_to_a_topic_with_a_schema_only_if_that_is_chosen() {
    let (site, registry, id) = site_with_orders().await;
    let (path, json) = ("/topics/orders/publish", r#"{"item":"cup","total":50}"#);
    let rejected = site.send_request("POST", path, "", r#"value={"item":"cup"}"#).await;
    assert_shows(&rejected.body, &["Order.total: this required field is missing"]);
    site.submit(path, &format!("value={json}")).await;
    site.submit(path, &format!("value={json}&value_schema=none")).await;
    let encoded = site.page("/topics/orders/0/0/value").await;
    assert_eq!(encoded.as_bytes(), &order(id, "cup", 50).value.unwrap()[..]);
    assert_eq!(site.page("/topics/orders/0/1/value").await, json);

    registry.register("orders-value", avro(ORDER_V2)).await;
    let draft = site.page(&link(&site.page("/topics/orders/0/0").await, "Edit a copy")).await;
    assert!(draft.contains(&format!("value=\"id:{id}\" selected")), "{draft}");
    produce(&site, vec![value(vec![0xff].into())]).await;
    let page = site.page("/topics/orders/0/2").await;
    assert!(!page.contains("Edit a copy") && page.contains("has bytes that it would change"));
}

#[tokio::test(flavor = "multi_thread")]
async fn unconfirmed_or_rejected_changes_leave_the_subject_as_it_is() {
    let (site, _, _) = site_with_orders().await;
    for (path, form, status) in [
        ("delete?name=orders-value", "", 200),
        ("delete?name=orders-value&permanent=true", "confirmed=true", 409),
        ("register", "subject=orders-value&schema={", 400),
        ("register", r#"subject=orders-value&schema="int""#, 409),
        ("register", r#"subject=orders-value+&schema="int""#, 400),
        ("register", &format!("subject=orders-value&schema={ORDER_V2}&check=true"), 200),
        ("settings?name=orders-value", "mode=IMPORT", 409),
        ("settings?name=orders-value", "mode=READONLY&initial=mode%3DREADONLY", 303),
    ] {
        let response = site.send_request("POST", &format!("/schemas/{path}"), "", form).await;
        assert_eq!(response.code, status, "{path}, {form}: {response:?}");
    }
    let subject = site.page("/schemas/subject?name=orders-value").await;
    assert_shows(&subject, &["Versions 1 Compatibility BACKWARD Mode READWRITE"]);
}
