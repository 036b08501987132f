//! Tests the schema registry's calls, and typed events in its wire format.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::event::{Attributes, Event};
use highwater_client::schema::{
    Compatibility, Definition, Deleted, EventSchema, Mode, SchemaImport, SchemaKey, SchemaType,
    SchemaVersion, SettingsChange, VALUE_SCHEMA_HEADER, VersionFilter,
};
use highwater_client::worker::{Context, DEAD_LETTER_REASON};
use highwater_client::{Client, Record, reason};
use highwater_testing::{Broker, soon, until};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

const MONEY_PROTO: &str = r#"syntax = "proto3"; package shop; message Money { uint64 cents = 1; }"#;
const ORDER_PROTO: &str = r#"syntax = "proto3"; package shop; import "money.proto";
    message OrderCancelled { Money refund = 1; }
    message OrderPlaced { string order_id = 1; }"#;

const ORDER_PLACED: EventSchema = EventSchema::protobuf(ORDER_PROTO, "shop.OrderPlaced")
    .imports(&[SchemaImport::new("money.proto", MONEY_PROTO)]);

#[derive(Clone, PartialEq, prost::Message, Event)]
#[event(name = "order.placed", key = "order_id", format = "protobuf", schema = ORDER_PLACED)]
struct OrderPlaced {
    #[prost(string, tag = "1")]
    order_id: String,
}

const BILLED: EventSchema = EventSchema::json(r#"{"title": "Billed", "type": "object"}"#);

#[derive(Debug, PartialEq, Serialize, Deserialize, Event)]
#[event(name = "order.billed", schema = BILLED)]
struct Billed {
    order: String,
}

fn placed(order_id: &str) -> OrderPlaced {
    OrderPlaced { order_id: order_id.to_owned() }
}

async fn start() -> (Broker, Client) {
    let broker = Broker::start().await;
    broker.create_topic("orders", 1).await;
    let client = broker.client().await;
    (broker, client)
}

fn prefixed(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

fn avro(fields: &str) -> Definition {
    Definition::new(
        SchemaType::Avro,
        format!(r#"{{"type":"record","name":"A","fields":[{fields}]}}"#),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_are_registered_checked_found_and_deleted() {
    let (_broker, client) = start().await;
    let schemas = client.schemas();
    let (first, second) = (avro(""), avro(r#"{"name":"n","type":"int"}"#));
    assert!(schemas.check("a", &second, None).await.unwrap().is_compatible);
    let registered = schemas.register("a", &first).await.unwrap();
    assert!(registered.is_new && !schemas.register("a", &first).await.unwrap().is_new);
    let version = registered.version;
    assert_eq!(schemas.lookup("a", &first).await.unwrap(), version);
    assert_eq!(schemas.get(SchemaKey::Guid(version.guid.unwrap())).await.unwrap(), version);

    let check = schemas.check("a", &second, None).await.unwrap();
    assert!(!check.is_compatible && !check.messages.is_empty(), "{check:?}");
    let rejected = schemas.register("a", &second).await.unwrap_err();
    assert_eq!((rejected.reason(), rejected.is_retriable()), (reason::INCOMPATIBLE_SCHEMA, false));
    let change = SettingsChange::default().compatibility(Compatibility::Forward);
    let changed = schemas.update_settings(Some("a"), change).await.unwrap();
    assert_eq!(changed, schemas.settings(Some("a")).await.unwrap());
    assert_eq!(schemas.register("a", &second).await.unwrap().version.version, 2);

    assert_eq!(schemas.delete("a", Some(2)).await.unwrap(), [2]);
    assert_eq!(schemas.latest("a").await.unwrap(), version);
    let deleted = schemas.clone().deleted(Deleted::Only);
    assert_eq!(deleted.versions(VersionFilter::subject("a")).await.unwrap()[0].version, 2);
    assert_eq!(schemas.delete_permanently("a", Some(2)).await.unwrap(), [2]);
    let gone = deleted.version("a", 2).await.unwrap_err();
    assert_eq!(gone.reason(), reason::UNKNOWN_SCHEMA_VERSION);
    let unnamed = schemas.settings(Some("")).await.unwrap_err();
    assert_eq!(unnamed.reason(), reason::INVALID_SUBJECT);
}

#[tokio::test(flavor = "multi_thread")]
async fn list_that_exceeds_a_message_is_returned_whole() {
    let (_broker, client) = start().await;
    let schemas = client.schemas();
    schemas.update_settings(None, SettingsChange::default().mode(Mode::Import)).await.unwrap();
    let text = format!(r#"{{"description":"{}"}}"#, "x".repeat(900_000));
    for number in 1..=8 {
        let definition = Definition::new(SchemaType::Json, &text);
        schemas.import(&SchemaVersion::new("a", number, 10 * number, definition)).await.unwrap();
    }
    let versions = schemas.versions(VersionFilter::default().with_text()).await.unwrap();
    assert!(versions.iter().map(|it| it.id).eq((1..=8).map(|number| 10 * number)));
    assert_eq!(schemas.subjects("").await.unwrap()[0].versions, 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_of_publishing_writes_the_id_and_the_message_indexes() {
    let (broker, client) = start().await;
    let (event, orders) = (placed("o-1"), client.producer("orders").build());
    orders.publish(&event).await.unwrap().await.unwrap();
    orders.publish_together(std::slice::from_ref(&event)).await.unwrap();
    let transaction = client.transaction("t").begin().await.unwrap();
    drop(transaction.publish("orders", &event).await.unwrap());
    transaction.commit().await.unwrap();
    let schemas = client.schemas();
    let stored = schemas.record_of("orders", &event, &Attributes::new("1", "/")).await.unwrap();
    orders.send(stored).await.unwrap().await.unwrap();
    orders.publish_at(Duration::ZERO, &event).await.unwrap();

    let version = schemas.latest("orders-value").await.unwrap();
    assert_eq!(version.definition.references[0].subject, "money.proto");
    until("all are readable", || async { broker.records("orders").await.len() == 5 }).await;
    for record in broker.records("orders").await {
        assert_eq!(record.value.as_deref().unwrap(), prefixed(version.id, b"\x02\x02\n\x03o-1"));
        assert_eq!(record.decode::<OrderPlaced>().unwrap(), event);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_auto_registration_the_subject_must_have_the_schema() {
    let (broker, registering) = start().await;
    let client = Client::builder().servers(broker.servers()).auto_register_schemas(false);
    let orders = client.connect().await.unwrap().producer("orders").build();
    let error = orders.publish(&placed("o-1")).await.unwrap_err();
    assert_eq!((error.reason(), error.may_have_been_written()), (reason::UNKNOWN_SUBJECT, false));
    assert!(registering.schemas().subjects("").await.unwrap().is_empty());
    registering.producer("orders").build().publish(&placed("o-2")).await.unwrap().await.unwrap();
    orders.publish(&placed("o-3")).await.unwrap().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn id_is_cached_until_the_brokers_lose_their_data() {
    let (broker, client) = start().await;
    let (event, orders) = (Billed { order: "o-1".into() }, client.producer("orders").build());
    let publish = async || orders.publish(&event).await?.await;
    publish().await.unwrap();
    client.schemas().delete("orders-value", None).await.unwrap();
    publish().await.unwrap();
    assert!(client.schemas().latest("orders-value").await.is_err(), "not registered again");

    broker.start_empty().await;
    broker.create_topic("orders", 1).await;
    let schemas = broker.client().await.schemas();
    schemas.register("other", &avro("")).await.unwrap();
    until("publishing resumes", || async { publish().await.is_ok() }).await;
    publish().await.unwrap();
    let id = schemas.latest("orders-value").await.unwrap().id;
    let last = broker.records("orders").await.pop().unwrap();
    assert_eq!(last.value.unwrap(), prefixed(id, br#"{"order":"o-1"}"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn descriptor_set_supplies_the_imports_and_a_nested_message() {
    /// `money.proto`, and an `order.proto` that imports it and has `message Order { message Line {} }`.
    const SET: &[u8] = b"\
        \x0a:\x0a\x0bmoney.proto\x12\x04shop\x22\x1d\x0a\x05Money\x12\x14\x0a\x05cents\x18\
        \x01\x20\x01(\x04R\x05centsb\x06proto3\x0aV\x0a\x0border.proto\x12\x04shop\x1a\x0b\
        money.proto\x1a\x1bgoogle/protobuf/empty.proto\x22\x0f\x0a\x05Order\x1a\x06\x0a\
        \x04Lineb\x06proto3";
    const LINE: EventSchema =
        EventSchema::descriptors(SET, "shop.Order.Line").subject("{topic}-lines");
    #[derive(Clone, PartialEq, prost::Message, Event)]
    #[event(name = "line", format = "protobuf", schema = LINE)]
    struct Line {}
    #[derive(Clone, PartialEq, prost::Message, Event)]
    #[event(name = "typo", format = "protobuf", schema = TYPO)]
    struct Typo {}
    const TYPO: EventSchema = EventSchema::protobuf(MONEY_PROTO, "Money");

    let (broker, client) = start().await;
    let orders = client.producer("orders").build();
    orders.publish(&Line {}).await.unwrap().await.unwrap();
    let schemas = client.schemas();
    let version = schemas.latest("orders-lines").await.unwrap();
    assert_eq!(
        broker.records("orders").await[0].value.as_deref().unwrap(),
        prefixed(version.id, &[4, 0, 0])
    );
    let money = Definition::new(SchemaType::Protobuf, MONEY_PROTO);
    assert_eq!(schemas.lookup("money.proto", &money).await.unwrap().version, 1);
    assert_eq!(version.definition.references.len(), 1, "a well-known type needs none");
    let error = orders.publish(&Typo {}).await.unwrap_err().to_string();
    assert!(error.ends_with("has no message Money: use one of shop.Money"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_routes_events_without_a_type_by_their_schema() {
    let (broker, client) = start().await;
    let (orders, schemas) = (client.producer("orders").build(), client.schemas());
    orders.publish(&placed("typed")).await.unwrap().await.unwrap();
    let order = schemas.latest("orders-value").await.unwrap();
    let json = async |subject, text| {
        let definition = Definition::new(SchemaType::Json, text);
        schemas.register(subject, &definition).await.unwrap().version.id
    };
    let titled = json("elsewhere", r#"{"title":"Billed"}"#).await;
    let unrelated = json("unrelated", r#"{"title":"Other"}"#).await;
    let none = SettingsChange::default().compatibility(Compatibility::None);
    schemas.update_settings(Some("orders-value"), none).await.unwrap();
    let in_subject = json("orders-value", "{}").await;
    let mut header = Vec::new();
    SchemaKey::Guid(order.guid.unwrap()).write(&mut header);
    header.extend([2, 2]);
    let records = [
        Record::new(prefixed(order.id, b"\x02\x02\n\x06prefix")),
        Record::new(&b"\n\x06header"[..]).with_header(VALUE_SCHEMA_HEADER, header),
        Record::new(prefixed(order.id, b"\0")),
        Record::new(prefixed(titled, br#"{"order":"title"}"#)),
        Record::new(prefixed(unrelated, br#"{"order":"unrelated"}"#)),
        Record::new(prefixed(in_subject, br#"{"order":"subject"}"#)),
        Record::new(prefixed(999, b"{}")),
    ];
    orders.send_together(records).await.unwrap();

    type Handled = Mutex<Vec<String>>;
    let handled = Arc::<Handled>::default();
    let worker = client
        .worker::<Handled>("billing", Arc::clone(&handled))
        .topic("orders")
        .unhandled(highwater_client::worker::Unhandled::Skip)
        .on(|event: OrderPlaced, context: Context<Handled>| async move {
            context.state.lock().push(event.order_id);
        })
        .on(|event: Billed, context: Context<Handled>| async move {
            context.state.lock().push(event.order);
        });
    let worker = soon("starting", worker.start()).await.unwrap();
    let is_finished = || {
        let stats = worker.stats();
        (stats.done, stats.skipped, stats.dead_lettered) == (5, 2, 1)
    };
    until("every event is finished", || async { is_finished() }).await;
    handled.lock().sort();
    assert_eq!(*handled.lock(), ["header", "prefix", "subject", "title", "typed"]);
    let letter = broker.expect_record("billing.dead-letter", |_| true).await;
    assert!(letter.header_str(DEAD_LETTER_REASON).unwrap().contains("cannot read schema 999"));
}
