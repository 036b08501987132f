//! Tests the spans that an application's collector receives: one trace covers a publish and
//! everything that it causes.

use std::collections::HashMap;
use std::sync::LazyLock;

use highwater_client::Producer;
use highwater_client::event::Event;
use highwater_client::worker::{Context, Outcome};
use highwater_testing::{Broker, until};
use opentelemetry::trace::{FutureExt, Status, TraceContextExt, Tracer};
use opentelemetry::{Value, global};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use serde::{Deserialize, Serialize};

/// The tracer provider is global, so this also collects other tests' spans. Filter them by topic.
static COLLECTED: LazyLock<InMemorySpanExporter> = LazyLock::new(|| {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    global::set_tracer_provider(provider);
    exporter
});

#[derive(Serialize, Deserialize, Event)]
#[event(name = "parcel.sent", key = "id")]
struct Sent {
    id: String,
}

#[derive(Serialize, Deserialize, Event)]
#[event(name = "parcel.billed", key = "id")]
struct Billed {
    id: String,
}

/// Fails the first attempt for every parcel, and dead-letters a lost parcel.
async fn bill(sent: Sent, context: Context<Producer>) -> Outcome {
    match (&*sent.id, context.attempt) {
        (_, 1) => Outcome::Retry("not yet".into()),
        ("lost", _) => Outcome::DeadLetter("it is lost".into()),
        _ => {
            let ticket =
                context.state.publish(&Billed { id: sent.id }).await.expect("the event is queued");
            ticket.await.expect("it is published");
            Outcome::Done
        }
    }
}

fn spans(name: &str) -> Vec<SpanData> {
    let all = COLLECTED.get_finished_spans().expect("the exporter returns its spans");
    all.into_iter().filter(|span| span.name == name).collect()
}

fn attributes_of(span: &SpanData) -> HashMap<&str, &Value> {
    span.attributes.iter().map(|item| (item.key.as_str(), &item.value)).collect()
}

#[tokio::test]
async fn trace_covers_publish_retry_and_downstream_events() {
    LazyLock::force(&COLLECTED);
    let broker = Broker::start().await;
    for topic in ["parcels", "bills"] {
        broker.create_topic(topic, 1).await;
    }
    let client = broker.client().await;
    let bills = client.producer("bills").build();
    let worker = client.worker("billing", bills).topic("parcels").on(bill).start().await.unwrap();

    let request = global::tracer("shop").start("request");
    let request = opentelemetry::Context::current_with_span(request);
    let parcels = client.producer("parcels").build();
    for id in ["one", "lost"] {
        let sent = Sent { id: id.into() };
        let publishing = parcels.publish(&sent).with_context(request.clone());
        publishing.await.unwrap().await.unwrap();
    }
    until("both are handled", async || {
        let stats = worker.stats();
        stats.done + stats.dead_lettered == 2
    })
    .await;
    until("all spans have ended", async || spans("publish billing.dead-letter").len() == 1).await;

    let published = spans("publish parcels");
    assert_eq!(published.len(), 2);
    let caller = request.span().span_context().clone();
    for span in &published {
        assert_eq!(span.span_context.trace_id(), caller.trace_id());
        assert_eq!(span.parent_span_id, caller.span_id());
        let attributes = attributes_of(span);
        assert_eq!(attributes["messaging.system"].as_str(), "highwater");
        assert_eq!(attributes["messaging.destination.partition.id"].as_str(), "0");
    }
    let offsets =
        published.iter().map(|item| attributes_of(item)["messaging.highwater.offset"].as_str());
    assert_eq!(offsets.collect::<Vec<_>>(), ["0", "1"]);

    let handled = spans("process parcels");
    assert_eq!(handled.len(), 4, "two attempts each");
    for span in &handled {
        let parents: Vec<_> = published.iter().map(|item| item.span_context.span_id()).collect();
        assert!(parents.contains(&span.parent_span_id), "{span:?}");
        assert_eq!(attributes_of(span)["messaging.consumer.group.name"].as_str(), "billing");
    }
    let failed = handled.iter().filter(|span| matches!(span.status, Status::Error { .. }));
    assert_eq!(failed.count(), 3);

    let succeeded = handled.iter().find(|span| span.status == Status::Unset).unwrap();
    let billed = &spans("publish bills")[0];
    assert_eq!(billed.parent_span_id, succeeded.span_context.span_id());
    let event = &broker.records("bills").await[0];
    let trace = event.trace().unwrap();
    let span_id = billed.span_context.span_id().to_bytes();
    assert_eq!(trace.parent_id(), u64::from_be_bytes(span_id), "the publish span is the parent");

    let dead_letter = &spans("publish billing.dead-letter")[0];
    assert_eq!(dead_letter.span_context.trace_id(), caller.trace_id());
}
