//! Consuming a topic: [`ConsumerBuilder`] configures a subscription, and [`Events`] is its stream.

mod cursor;
mod driver;
mod events;
pub(crate) mod queue;
mod stream;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::isolation::Isolation;
use highwater_wire::v1;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tonic::Code;

use crate::client::Client;
use crate::env::clamp_duration;
use crate::error::{ConsumeError, Refusal, reason};
use crate::metadata::TopicView;
use crate::tasks::Task;
use crate::topic;
use crate::types::Start;
use crate::unary::RetryMode;

use driver::{Driver, DriverChannels};
pub use events::{EventBatch, Events};
use queue::{ByteBudget, Command};

/// The minimum stall and heartbeat timeout. With zero, the driver would report stalls or reconnect
/// in a busy loop.
const TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// Configures a subscription; created by [`Client::consumer`]. Clones subscribe independently.
#[derive(Clone, Debug)]
pub struct ConsumerBuilder {
    pub(crate) client: Client,
    pub(crate) settings: Settings,
}

/// A consumer's settings.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) topic: String,
    pub(crate) partitions: Option<Vec<u32>>,
    pub(crate) start: Start,
    pub(crate) starts: BTreeMap<u32, Start>,
    pub(crate) credit_bytes: usize,
    pub(crate) group: Option<String>,
    pub(crate) stall_timeout: Duration,
    pub(crate) heartbeat_timeout: Duration,
    /// If empty, only leaders are read.
    pub(crate) rack: String,
    pub(crate) topic_wait: Duration,
    pub(crate) isolation: Isolation,
    /// If empty, every event is delivered.
    pub(crate) filter: String,
}

impl Client {
    /// Returns a builder for a subscription to `topic`.
    pub fn consumer(&self, topic: impl Into<String>) -> ConsumerBuilder {
        ConsumerBuilder::new(self.clone(), topic.into())
    }
}

impl ConsumerBuilder {
    pub(crate) fn new(client: Client, topic: String) -> Self {
        let settings = Settings {
            topic,
            partitions: None,
            start: Start::Earliest,
            starts: BTreeMap::new(),
            credit_bytes: 8 << 20,
            group: None,
            stall_timeout: Duration::from_secs(30),
            heartbeat_timeout: Duration::from_secs(15),
            rack: String::new(),
            topic_wait: Duration::ZERO,
            isolation: Isolation::Committed,
            filter: String::new(),
        };
        Self { client, settings }
    }

    /// Reads only these partitions. Default: all, including those added later.
    pub fn partitions(mut self, partitions: impl IntoIterator<Item = u32>) -> Self {
        self.settings.partitions = Some(partitions.into_iter().collect());
        self
    }

    /// Sets the start position. Default: [`Start::Earliest`]. Partitions that are added later are
    /// always read from their start.
    pub fn start(mut self, start: Start) -> Self {
        self.settings.start = start;
        self
    }

    /// Sets the start position of one partition, overriding [`ConsumerBuilder::start`].
    pub fn start_at(mut self, partition: u32, start: Start) -> Self {
        self.settings.starts.insert(partition, start);
        self
    }

    /// Sets roughly how many bytes are buffered ahead of the application. Each broker may exceed
    /// this by one batch. Default: 8 MiB.
    pub fn credit_bytes(mut self, bytes: usize) -> Self {
        self.settings.credit_bytes = bytes.max(1);
        self
    }

    /// Sets how long a partition may be unreachable before the stream yields
    /// [`ConsumeError::Stalled`]. The error repeats at this interval while the consumer keeps
    /// retrying. Default: 30 s.
    pub fn stall_timeout(mut self, timeout: Duration) -> Self {
        self.settings.stall_timeout = clamp_duration(timeout).max(TIMEOUT_MIN);
        self
    }

    /// Sets how long a broker may be silent before the consumer reconnects. Default: 15 s.
    ///
    /// Brokers send data or a heartbeat at least every two seconds. After 2.5 s of silence, or half
    /// of this timeout if that is less, the consumer checks for a new leader.
    pub fn heartbeat_timeout(mut self, silence: Duration) -> Self {
        self.settings.heartbeat_timeout = clamp_duration(silence).max(TIMEOUT_MIN);
        self
    }

    /// Prefers in-sync replicas in this rack (the brokers' `node.rack`), to avoid cross-rack
    /// traffic. Default: read from leaders only.
    ///
    /// A partition without such a replica is read from its leader. A replica delivers the same
    /// events in the same order, slightly later than the leader.
    pub fn rack(mut self, rack: impl Into<String>) -> Self {
        self.settings.rack = rack.into();
        self
    }

    /// Sets whether the events of open and aborted transactions are delivered. Default:
    /// [`Isolation::Committed`], which omits them.
    pub fn isolation(mut self, isolation: Isolation) -> Self {
        self.settings.isolation = isolation;
        self
    }

    /// Receives only the events that match, such as `type=order.placed header.region=eu OR key~vip`.
    /// The brokers do not send the others, and the position moves past them. Default: all events.
    ///
    /// A term compares `key`, `type` or `header.NAME` with `=`, `!=`, `<`, `<=`, `>`, `>=`, `~`
    /// (contains) or `!~`. An event must match all terms on one side of an `OR`. If the filter is
    /// invalid, `subscribe` fails with `INVALID_ARGUMENT` and the position of the mistake.
    pub fn filter(mut self, filter: impl Into<String>) -> Self {
        self.settings.filter = filter.into();
        self
    }

    /// Fails if the brokers would reject the filter, which a stream would only retry.
    pub(crate) async fn check_filter(&self) -> Result<(), ConsumeError> {
        let Settings { topic, filter, .. } = &self.settings;
        if filter.is_empty() {
            return Ok(());
        }
        let request = v1::CheckFilterRequest { topic: topic.clone(), filter: filter.clone() };
        self.client.admin().call(RetryMode::Always, request).await.map(drop).map_err(|error| {
            let local = || Refusal::local(error.reason(), error.code(), error.to_string());
            self.subscribe_error(error.refusal().cloned().unwrap_or_else(local))
        })
    }

    /// Sets how long `subscribe` waits for the topic to be created before it fails with
    /// `UNKNOWN_TOPIC`. Default: 500 ms, the time that a new topic needs to reach every node.
    pub fn topic_wait(mut self, time: Duration) -> Self {
        self.settings.topic_wait = clamp_duration(time);
        self
    }

    /// Starts a subscription without partitions. A group member adds them as they are assigned.
    pub(crate) fn subscribe_without_partitions(mut self, view: &TopicView) -> Subscription {
        self.settings.partitions = Some(Vec::new());
        let (resolved, _) = oneshot::channel();
        self.spawn_driver(view, resolved)
    }

    /// Starts the subscription.
    ///
    /// On success the topic exists, and [`Start::Latest`] and [`Start::Timestamp`] have been
    /// resolved to offsets in every partition, so any event published afterwards is delivered.
    pub async fn subscribe(self) -> Result<Events, ConsumeError> {
        self.check_filter().await?;
        let view = self.find_topic().await?;
        check_partitions(&self.settings, &view).map_err(|refusal| self.subscribe_error(refusal))?;
        let must_resolve_start = self.settings.must_resolve_start();
        let text = "not every partition could be reached in time";
        let timeout_error =
            self.subscribe_error(Refusal::local(reason::TIMEOUT, Code::DeadlineExceeded, text));
        let deadline = self.deadline();
        let (resolved_tx, resolved) = oneshot::channel();
        let Subscription { events, .. } = self.spawn_driver(&view, resolved_tx);
        if must_resolve_start && tokio::time::timeout_at(deadline, resolved).await.is_err() {
            return Err(timeout_error);
        }
        Ok(events)
    }

    fn deadline(&self) -> Instant {
        let shared = &self.client.shared;
        shared.env.now() + shared.config.request_timeout
    }

    fn subscribe_error(&self, refusal: Refusal) -> ConsumeError {
        ConsumeError::CannotSubscribe { topic: self.settings.topic.clone(), refusal }
    }

    pub(crate) async fn find_topic(&self) -> Result<Arc<TopicView>, ConsumeError> {
        let Settings { topic, topic_wait, .. } = &self.settings;
        let found = topic::find(&self.client, topic, *topic_wait, self.deadline()).await;
        found.map_err(|refusal| self.subscribe_error(refusal.into_not_written()))
    }

    /// Spawns the driver. `resolved` is notified when every start position is resolved.
    fn spawn_driver(self, view: &TopicView, resolved: oneshot::Sender<()>) -> Subscription {
        let Self { client, settings } = self;
        let topic = Arc::from(settings.topic.as_str());
        let shared = client.shared.clone();
        let (items_tx, items) = mpsc::unbounded_channel();
        let (commands_tx, commands) = mpsc::unbounded_channel();
        let budget = Arc::new(ByteBudget::new());
        let read_states = queue::ReadStates::default();
        let (budget_for_driver, read_states_for_driver) = (budget.clone(), read_states.clone());
        let channels = DriverChannels {
            budget: budget_for_driver,
            read_states: read_states_for_driver,
            items: items_tx,
            commands,
            resolved,
        };
        shared.env.spawn(Task::Consumer, Driver::new(client, settings, view, channels).run());
        let events = Events::new(topic, items, commands_tx.clone(), read_states.clone());
        Subscription { events, commands: commands_tx, read_states, budget }
    }
}

/// A subscription together with the handles that a group member uses to add and remove partitions.
pub(crate) struct Subscription {
    pub(crate) events: Events,
    pub(crate) commands: mpsc::UnboundedSender<Command>,
    pub(crate) read_states: queue::ReadStates,
    pub(crate) budget: Arc<ByteBudget>,
}

impl Settings {
    /// Returns whether a start position depends on time, so that `subscribe` must wait until it is
    /// resolved.
    fn must_resolve_start(&self) -> bool {
        let mut starts = self.starts.values().chain(std::iter::once(&self.start));
        starts.any(|start| matches!(start, Start::Latest | Start::Timestamp(_)))
    }
}

/// Checks that every requested partition exists.
fn check_partitions(settings: &Settings, view: &TopicView) -> Result<(), Refusal> {
    let count = view.partitions();
    let requested = settings.partitions.iter().flatten().chain(settings.starts.keys());
    let Some(unknown) = requested.copied().find(|partition| *partition >= count) else {
        return Ok(());
    };
    let topic = &settings.topic;
    let text =
        format!("topic '{topic}' has no partition {unknown}: it has {count}, numbered from 0");
    Err(Refusal::local(reason::UNKNOWN_PARTITION, Code::NotFound, text))
}
