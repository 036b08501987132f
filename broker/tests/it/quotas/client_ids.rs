//! Quotas by client ID: Kafka's requests that manage them, and their enforcement on every protocol.

use highwater_client::Client;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::*;
use crate::kafka::text;

const PUBLISH: &str = "producer_byte_rate";
const INVALID_REQUEST: i16 = 42;

/// Entity types with their names; `None` is the default.
type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

/// Sets limits through Kafka, or removes those without a value. Returns the error code.
async fn alter(conn: &mut KafkaConnection, entity: Entity<'_>, ops: &[(&str, Option<f64>)]) -> i16 {
    let entity = entity.iter().map(|(entity_type, name)| {
        EntityData::default().with_entity_type(text(entity_type)).with_entity_name(name.map(text))
    });
    let ops = ops.iter().map(|(key, value)| {
        let op = OpData::default().with_key(text(key)).with_remove(value.is_none());
        op.with_value(value.unwrap_or_default())
    });
    let entry = EntryData::default().with_entity(entity.collect()).with_ops(ops.collect());
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let request = RequestKind::AlterClientQuotas(request);
    let response = conn.send_request(ApiKey::AlterClientQuotas, 1, request).await;
    let ResponseKind::AlterClientQuotas(response) = response else { unreachable!() };
    response.entries[0].error_code
}

/// Returns the first limit of each matching quota, sorted, or the error code.
async fn describe(
    conn: &mut KafkaConnection,
    filters: &[(&str, i8, Option<&str>)],
    is_strict: bool,
) -> Result<Vec<f64>, i16> {
    let filters = filters.iter().map(|(entity_type, match_type, name)| {
        let filter = ComponentData::default().with_entity_type(text(entity_type));
        filter.with_match_type(*match_type).with_match(name.map(text))
    });
    let request = DescribeClientQuotasRequest::default().with_components(filters.collect());
    let request = RequestKind::DescribeClientQuotas(request.with_strict(is_strict));
    let response = conn.send_request(ApiKey::DescribeClientQuotas, 1, request).await;
    let ResponseKind::DescribeClientQuotas(response) = response else { unreachable!() };
    let entries = response.entries.ok_or(response.error_code)?;
    let mut limits: Vec<f64> = entries.iter().map(|entry| entry.values[0].value).collect();
    limits.sort_by(f64::total_cmp);
    Ok(limits)
}

async fn limit_publishing(secured: &SecuredBroker, user: &str, id: &str, limit: Option<u64>) {
    let mut quota = Quota::for_client(user, id);
    quota.publish_bytes_per_s = limit;
    secured.local.admin().set_quota(&quota).await.unwrap();
}

async fn kafka_client(secured: &SecuredBroker, user: &str, id: &'static str) -> KafkaConnection {
    let mut conn = kafka_as(secured, user).await;
    conn.client_id = id;
    conn
}

/// Publishes one event. At one byte per second, that leaves the bucket in debt for hours.
async fn publish(conn: &mut KafkaConnection) {
    assert_eq!(conn.produce("orders", -1, batch(&[&value()])).await.0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_select_entities_as_in_kafka() {
    let (secured, _) = setup().await;
    let conn = &mut kafka_as(&secured, "ada").await;
    let entities: [Entity<'_>; 5] = [
        &[("client-id", Some("etl"))],
        &[("client-id", None)],
        &[("user", Some("shop"))],
        &[("user", Some("shop")), ("client-id", Some("etl"))],
        &[("client-id", None), ("user", None)],
    ];
    for (limit, entity) in [1e6, 2e6, 3e6, 4e6, 5e6].into_iter().zip(entities) {
        assert_eq!(alter(conn, entity, &[(PUBLISH, Some(limit))]).await, 0);
    }
    let (any_client, any_user) = (("client-id", 2, None), ("user", 2, None));
    assert_eq!(describe(conn, &[], false).await.unwrap().len(), 5);
    assert_eq!(describe(conn, &[], true).await, Ok(vec![]));
    assert_eq!(describe(conn, &[any_client], true).await, Ok(vec![1e6, 2e6]));
    assert_eq!(describe(conn, &[any_user], true).await, Ok(vec![3e6]));
    assert_eq!(describe(conn, &[any_user, any_client], true).await, Ok(vec![4e6, 5e6]));
    assert_eq!(describe(conn, &[("client-id", 0, Some("etl"))], false).await, Ok(vec![1e6, 4e6]));
    assert_eq!(describe(conn, &[("client-id", 1, None)], false).await, Ok(vec![2e6, 5e6]));
    assert_eq!(describe(conn, &[("ip", 2, None)], true).await, Ok(vec![]));
    assert_eq!(describe(conn, &[any_user, any_user], true).await, Err(INVALID_REQUEST));
    assert_eq!(describe(conn, &[("user", 0, None)], true).await, Err(INVALID_REQUEST));

    let listed = secured.local.admin().client_quotas().await.unwrap();
    let names = listed.iter().map(|it| (it.user.as_str(), it.client_id.as_deref().unwrap()));
    assert_eq!(names.collect::<Vec<_>>(), [("", "*"), ("", "etl"), ("*", "*"), ("shop", "etl")]);
    assert_eq!(secured.local.admin().quotas().await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_or_unauthorized_alteration_changes_nothing() {
    let (secured, _) = setup().await;
    let conn = &mut kafka_as(&secured, "ada").await;
    let (etl, valid) = (("client-id", Some("etl")), (PUBLISH, Some(1e6)));
    let long = "x".repeat(257);
    let entities: [Entity<'_>; 6] = [
        &[],
        &[etl, etl],
        &[etl, ("ip", None)],
        &[("client-id", Some(""))],
        &[("client-id", Some("*"))],
        &[("client-id", Some(&long))],
    ];
    for entity in entities {
        assert_eq!(alter(conn, entity, &[valid]).await, INVALID_REQUEST, "{entity:?}");
    }
    for op in [valid, ("consumer_byte_rate", Some(0.0)), ("request_percentage", Some(50.0))] {
        assert_eq!(alter(conn, &[etl], &[valid, op]).await, INVALID_REQUEST, "{op:?}");
    }
    assert_eq!(alter(&mut kafka_as(&secured, "shop").await, &[etl], &[valid]).await, 31);
    assert_eq!(describe(conn, &[], false).await, Ok(vec![]));
    assert_eq!(alter(conn, &[etl], &[valid, ("request_percentage", None)]).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn change_is_audited_and_shown_on_the_users_page() {
    let (secured, _) = setup().await;
    limit_publishing(&secured, "shop", "<etl>", Some(9)).await;
    let mut audit = soon("the audit topic", async {
        loop {
            let consumer = secured.local.consumer("__audit").start(Start::Earliest);
            if let Ok(events) = consumer.subscribe().await {
                return events;
            }
        }
    })
    .await;
    let record = soon("the audit record", async {
        loop {
            let event = audit.next().await.unwrap().unwrap();
            let record = event.value_str().unwrap().to_owned();
            if record.contains("User:shop ClientId:<etl>") {
                return record;
            }
        }
    })
    .await;
    assert!(record.contains("quota publish_bytes_per_s=9"), "{record}");
    let page = http(&secured, &new_key(&secured, "ada").await, "GET", "/users/shop", "").await;
    assert!(page.body.contains("&lt;etl&gt;</code>: quota publish_bytes_per_s=9"));
}

#[tokio::test(flavor = "multi_thread")]
async fn client_id_is_throttled_across_users_and_protocols() {
    const ID: &str = "nightly etl/ü";
    let (secured, key) = setup().await;
    limit_publishing(&secured, "", ID, Some(1)).await;
    publish(&mut kafka_client(&secured, "ada", ID).await).await;
    let mut conn = kafka_client(&secured, "shop", "another").await;
    publish(&mut conn).await;
    publish(&mut conn).await;
    conn.client_id = ID;

    let builder = Client::builder().servers(secured.servers()).api_key(&key);
    let client = builder.client_id(ID).connect().await.unwrap();
    let requests = vec![
        named("Kafka", publish(&mut conn)),
        named("the Rust client", async {
            client.producer("orders").build().send("a").await.unwrap().await.unwrap();
        }),
        named("a stream with ClientInfo", publish_with_client_info(&secured, &key, ID)),
        named("HTTP", async {
            let head = format!(
                "host: localhost\r\nauthorization: Bearer {key}\r\n\
                 highwater-client-id: nightly%20etl/%C3%BC\r\n"
            );
            let address = secured.broker.broker.web_addr().unwrap();
            assert_eq!(web::send_request(address, "POST", EVENTS, &head, "a").await.code, 201);
        }),
    ];
    assert_held_until(requests, async || {
        assert_eq!(high_watermark(&secured).await, 3);
        limit_publishing(&secured, "", ID, None).await;
    })
    .await;
}

/// Publishes as released clients do, which send their ID only in a stream's first message.
async fn publish_with_client_info(secured: &SecuredBroker, key: &str, client_id: &str) {
    use v1::produce_stream_request::Message::{Batch, Init};
    let client = Some(v1::ClientInfo { client_id: client_id.into(), ..Default::default() });
    let topic = "orders".to_owned();
    let (requests, receiver) = tokio::sync::mpsc::unbounded_channel();
    for message in [
        Init(v1::ProduceInit { client, ..Default::default() }),
        Batch(v1::ProduceBatch { topic, batch: batch(&["a"]), ..Default::default() }),
    ] {
        requests.send(v1::ProduceStreamRequest { message: Some(message) }).unwrap();
    }
    let stream = with_key(key, UnboundedReceiverStream::new(receiver));
    let responses = secured.broker.clients().producer().produce_stream(stream).await;
    let response = responses.unwrap().into_inner().skip(1).next().await.unwrap().unwrap();
    let is_ack = matches!(response.message, Some(v1::produce_stream_response::Message::Ack(_)));
    assert!(is_ack, "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn default_limits_each_id_and_waiting_request_moves_to_a_more_specific_quota() {
    let (secured, _) = setup().await;
    limit_publishing(&secured, "", "*", Some(1)).await;
    for id in ["a", "b", "", ""] {
        publish(&mut kafka_client(&secured, "shop", id).await).await;
    }
    let mut of_shop = kafka_client(&secured, "shop", "a").await;
    let mut of_ada = kafka_client(&secured, "ada", "a").await;
    assert_held_until(vec![named("shop's client", publish(&mut of_shop))], async || {
        set_quota(&secured, "shop", |quota| quota.publish_bytes_per_s = Some(1 << 30)).await;
    })
    .await;
    // The shared bucket is still in debt.
    assert_held_until(vec![named("ada's client", publish(&mut of_ada))], async || {
        limit_publishing(&secured, "ada", "a", Some(1 << 30)).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reading_is_throttled_by_client_id() {
    let (secured, key) = setup().await;
    fill(&secured, 2).await;
    let mut quota = Quota::for_client("*", "etl");
    quota.consume_bytes_per_s = Some(1);
    secured.local.admin().set_quota(&quota).await.unwrap();
    let response = kafka_client(&secured, "shop", "etl").await.fetch("orders", 0, 0).await;
    assert_eq!(response.throttle_time_ms, 1_000);
    let response = kafka_client(&secured, "shop", "web").await.fetch("orders", 0, 0).await;
    assert_eq!(response.throttle_time_ms, 0);

    let builder = Client::builder().servers(secured.servers()).api_key(&key);
    let client = builder.client_id("etl").connect().await.unwrap();
    let subscription = named("a subscription", async {
        let consumer = client.consumer("orders").start(Start::Earliest);
        consumer.subscribe().await.unwrap().next().await.unwrap().unwrap();
    });
    assert_held_until(vec![subscription], async || {
        secured.local.admin().set_quota(&Quota::for_client("*", "etl")).await.unwrap();
    })
    .await;
}
