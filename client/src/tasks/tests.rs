//! Aborts each kind of task while a caller depends on it, and checks the documented behaviour.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use highwater_testing::{Broker, free_address, soon, until};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::Task;
use crate::ask::ServiceError;
use crate::error::reason;
use crate::event::{Event, Json};
use crate::worker::{Context, Worker, WorkerError};
use crate::{Client, NewInstance, Producer, SendError};

const TOPIC: &str = "orders";
const ALL: [Task; 18] = [
    Task::Connection,
    Task::RouteSearch,
    Task::MetadataRefresh,
    Task::Producer,
    Task::ProduceStream,
    Task::Consumer,
    Task::SubscribeStream,
    Task::Member,
    Task::QueueConsumer,
    Task::WorkStream,
    Task::Instances,
    Task::Registration,
    Task::Responder,
    Task::RequestHandler,
    Task::WorkerReader,
    Task::WorkerKeyQueue,
    Task::WorkerCommitter,
    Task::TransactionEnd,
];

#[derive(Serialize, Deserialize)]
struct Placed {}

impl Event for Placed {
    const NAME: &'static str = "order.placed";
    const VERSION: u32 = 1;
    type Format = Json;

    fn key(&self) -> Option<Bytes> {
        Some("a".into())
    }
}

struct Case {
    broker: Broker,
    client: Client,
    producer: Producer,
}

impl Case {
    async fn start() -> Self {
        let broker = Broker::start().await;
        broker.create_topic(TOPIC, 1).await;
        let client = soon("connecting", Client::connect(&broker.servers())).await.unwrap();
        let producer = client.producer(TOPIC).delivery_timeout(Duration::from_secs(3)).build();
        let case = Self { broker, client, producer };
        case.send("first").await.unwrap();
        case
    }

    async fn send(&self, value: &'static str) -> Result<i64, SendError> {
        let sent = async { self.producer.send(value).await?.await };
        soon("publishing", sent).await.map(|ack| ack.offset)
    }

    /// Waits for a task of this kind, then aborts all of them.
    async fn kill(&self, task: Task) {
        let env = &self.client.shared.env;
        until(format_args!("a task of kind {task:?}"), async || env.kill(task) > 0).await;
    }

    async fn kill_producer(&self) {
        self.broker.faults().stall();
        let ticket = self.producer.send("lost").await.unwrap();
        self.kill(Task::Producer).await;
        let error = soon("the ticket", ticket).await.unwrap_err();
        assert_eq!(error.reason(), reason::STOPPED);
        assert!(error.is_retriable());
        assert!(soon("flushing", self.producer.flush()).await.is_err());
        self.broker.faults().clear();
        self.send("next").await.unwrap();
    }

    /// Checks that a stream's work continues on a new stream.
    async fn kill_streams(&self, task: Task) {
        let mut events = self.client.consumer(TOPIC).subscribe().await.unwrap();
        soon("an event", events.next()).await.unwrap().unwrap();
        self.broker.faults().stall();
        let ticket = self.producer.send("second").await.unwrap();
        self.kill(task).await;
        self.broker.faults().clear();
        soon("the ticket", ticket).await.unwrap();
        let event = soon("an event", events.next()).await.unwrap().unwrap();
        assert_eq!((event.offset, event.value_str()), (1, Some("second")));
    }

    /// The search for an unreachable node waits for the stalled broker to forward its probe.
    async fn kill_route_search(&self) {
        let admin = self.client.admin();
        let mut node = admin.cluster_info().await.unwrap().nodes.remove(0);
        (node.id, node.address) = (node.id + 1, free_address());
        self.broker.faults().stall();
        let (pinged, ()) = tokio::join!(admin.ping_node(&node), self.kill(Task::RouteSearch));
        assert!(!pinged.unwrap_err().may_have_been_written());
        self.broker.faults().clear();
        self.send("next").await.unwrap();
    }

    async fn kill_metadata_refresh(&self) {
        self.broker.faults().stall();
        let ticket = self.producer.send("late").await.unwrap();
        self.kill(Task::MetadataRefresh).await;
        let error = soon("the ticket", ticket).await.unwrap_err();
        assert!(matches!(error, SendError::TimedOut { .. }), "{error}");
    }

    async fn kill_consumer(&self) {
        let mut events = self.client.consumer(TOPIC).subscribe().await.unwrap();
        soon("an event", events.next()).await.unwrap().unwrap();
        self.kill(Task::Consumer).await;
        let error = soon("the error", events.next()).await.unwrap().unwrap_err();
        assert_eq!(error.reason(), reason::STOPPED);
        assert!(soon("the end", events.next()).await.is_none());
    }

    async fn kill_member(&self) {
        let member = self.client.consumer(TOPIC).group("billing");
        let mut events = soon("joining", member.subscribe()).await.unwrap();
        soon("an event", events.next()).await.unwrap().unwrap();
        self.kill(Task::Member).await;
        let error = soon("the error", events.next()).await.unwrap().unwrap_err();
        assert_eq!(error.reason(), reason::STOPPED);
        assert!(soon("the end", events.next()).await.is_none());
        assert!(soon("committing", events.commit()).await.is_err());
        soon("leaving", events.close()).await;
    }

    async fn kill_queue_consumer(&self, task: Task) {
        self.broker.create_queue("charges", TOPIC).await;
        let consumer = self.client.queue("charges").in_flight_max(1);
        let mut messages = soon("subscribing", consumer.subscribe()).await.unwrap();
        let message = soon("a message", messages.next()).await.unwrap().unwrap();
        self.kill(task).await;
        if task == Task::WorkStream {
            return soon("the settlement", message.ack()).await.unwrap();
        }
        let error = soon("the error", messages.next()).await.unwrap().unwrap_err();
        assert_eq!(error.reason(), reason::STOPPED);
        assert!(soon("the end", messages.next()).await.is_none());
        assert!(soon("the settlement", message.ack()).await.is_err());
    }

    async fn kill_instances(&self) {
        let mut pricing = self.client.registry().watch("pricing").await.unwrap();
        self.kill(Task::Instances).await;
        let instance = NewInstance::at("here:1");
        let _announced = self.client.registry().announce("pricing", instance).await.unwrap();
        assert_eq!(soon("an instance", pricing.wait_for_any()).await.unwrap().address, "here:1");
    }

    async fn kill_registration(&self) {
        let instance = NewInstance::default().lease(Duration::from_secs(1));
        let announced = self.client.registry().announce("pricing", instance).await.unwrap();
        self.kill(Task::Registration).await;
        until("the end of the lease", async || !announced.is_held()).await;
        let error = soon("closing", announced.close()).await.unwrap_err();
        assert_eq!(error.reason(), reason::STOPPED);
    }

    /// Aborts the task that receives requests, or the one that handles a request.
    async fn kill_responder(&self, task: Task) {
        let pricing = self.client.service("pricing");
        let has_started = Arc::new(Notify::new());
        let started = Arc::clone(&has_started);
        let hangs = move |_: String| {
            started.notify_one();
            std::future::pending::<Result<String, ServiceError>>()
        };
        let responder = soon("registering", pricing.answer(hangs)).await.unwrap();
        let request = pricing.ask::<String>("tea");
        let killed = async {
            soon("the request", has_started.notified()).await;
            self.kill(task).await;
        };
        let (response, ()) = tokio::join!(soon("a response", request), killed);
        let expected = if task == Task::RequestHandler { "FAILED" } else { reason::RESPONDER_LOST };
        assert_eq!(response.unwrap_err().reason(), expected);
        let closed = soon("closing", responder.close()).await;
        assert_eq!(closed.is_ok(), task == Task::RequestHandler, "{closed:?}");
    }

    async fn kill_transaction_end(&self) {
        let producer = self.client.transaction("billing").build();
        let dropped = soon("beginning", producer.begin()).await.unwrap();
        soon("publishing", dropped.send(TOPIC, "dropped")).await.unwrap().await.unwrap();
        self.broker.faults().stall();
        drop(dropped);
        self.kill(Task::TransactionEnd).await;
        self.broker.faults().clear();
        let next = soon("beginning again", producer.begin()).await.unwrap();
        soon("publishing", next.send(TOPIC, "kept")).await.unwrap();
        soon("committing", next.commit()).await.unwrap();
        let records = self.broker.records(TOPIC).await;
        let values: Vec<_> = records.iter().filter_map(|event| event.value_str()).collect();
        assert_eq!(values, ["first", "kept"]);
    }

    async fn kill_worker(&self, task: Task) {
        soon("publishing", self.producer.publish(&Placed {})).await.unwrap().await.unwrap();
        let handler = |_: Placed, _: Context<()>| std::future::pending::<()>();
        let worker = self.client.worker("billing", ()).topic(TOPIC).on(handler);
        let worker = if task == Task::WorkerCommitter { worker.exactly_once() } else { worker };
        let worker: Worker = soon("starting", worker.start()).await.unwrap();
        until("the event", async || worker.stats().in_progress() > 0).await;
        self.kill(task).await;
        soon("the error", worker.failed()).await;
        let error = soon("the end", worker.shutdown(Duration::ZERO)).await.unwrap_err();
        assert!(matches!(error, WorkerError::Ended), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_task_is_reported_or_replaced() {
    for task in ALL {
        let case = Case::start().await;
        match task {
            Task::Connection => {
                case.kill(task).await;
                soon("a call", case.client.admin().cluster_info()).await.unwrap();
                case.send("second").await.unwrap();
            }
            Task::RouteSearch => case.kill_route_search().await,
            Task::MetadataRefresh => case.kill_metadata_refresh().await,
            Task::Producer => case.kill_producer().await,
            Task::ProduceStream | Task::SubscribeStream => case.kill_streams(task).await,
            Task::Consumer => case.kill_consumer().await,
            Task::Member => case.kill_member().await,
            Task::QueueConsumer | Task::WorkStream => case.kill_queue_consumer(task).await,
            Task::Instances => case.kill_instances().await,
            Task::Registration => case.kill_registration().await,
            Task::Responder | Task::RequestHandler => case.kill_responder(task).await,
            Task::WorkerReader | Task::WorkerKeyQueue | Task::WorkerCommitter => {
                case.kill_worker(task).await
            }
            Task::TransactionEnd => case.kill_transaction_end().await,
        }
    }
}
