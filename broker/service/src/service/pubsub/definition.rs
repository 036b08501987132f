//! Finds the queue of a named subscription, or creates it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use highwater_filter::DeliveryFilter;
use highwater_wire::pubsub::v1::Open;
use highwater_wire::v1;

use super::PubSubService;
use super::start::parse_start;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{QueueOrder, QueueSettings, QueueView, check_topic_name};
use crate::error::{BrokerError, QueueErrorKind};
use crate::service::error::invalid;
use crate::service::{CallError, StartPosition, millis, reject_internal_topic};

/// After this long without the metadata leader, a queue that this node knows is opened anyway.
const CONFIRM_WAIT_MAX: Duration = Duration::from_millis(500);

impl PubSubService {
    /// Returns the queue that `open` names, and creates it if it is missing. A new queue's start is
    /// fixed by then, so it misses nothing that is published afterwards. Also returns whether this
    /// call has created it.
    pub(crate) async fn open_subscription(
        &self,
        principal: &Principal,
        open: &Open,
    ) -> Result<(Arc<QueueView>, bool), CallError> {
        check_topic_name(&open.topic)?;
        self.authorizer.authorize(
            principal,
            Right::Consume,
            Resource::Queue(&open.subscription),
        )?;
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(&open.topic))?;
        reject_internal_topic(&open.topic)?;
        let filter = DeliveryFilter::parse(&open.filter)
            .map_err(|why| invalid("filter", why.to_string()))?;
        let start = parse_start(&open.topic, &open.start, self.clock.wall_ms())?;
        if let Some(StartPosition::Cursor(cursor)) = &start {
            self.cursors.check_cursor(cursor).boxed().await?;
            if !cursor.covers_all_partitions {
                return Err(invalid("start", "is a cursor of only one partition").into());
            }
        }
        let find = || self.matching_queue(principal, open, filter.as_ref());

        // Another node may only just have created, changed or deleted the queue.
        let confirmed = tokio::time::timeout(CONFIRM_WAIT_MAX, self.node.confirm_metadata()).await;
        if !matches!(confirmed, Ok(Ok(()))) {
            if let Ok(Some(queue)) = find() {
                return Ok((queue, false));
            }
            self.node.confirm_metadata().await?;
        }
        if let Some(queue) = find()? {
            return Ok((queue, false));
        }
        let is_new = self.create_subscription(principal, open, start).boxed().await?;
        // If another instance was faster, its queue may differ.
        let why = || format!("queue '{}' was deleted while it was opened", open.subscription);
        Ok((find()?.ok_or_else(|| BrokerError::NotReady { why: why() })?, is_new))
    }

    /// Looks up the queue in this node's metadata. Fails if it is not what `open` describes.
    fn matching_queue(
        &self,
        principal: &Principal,
        open: &Open,
        filter: Option<&DeliveryFilter>,
    ) -> Result<Option<Arc<QueueView>>, BrokerError> {
        let view = self.node.shared_member_view()?;
        let Some(queue) = view.queues.get(&open.subscription) else { return Ok(None) };
        let differences = if queue.topic == open.topic {
            self.queues.queue_topic(queue)?;
            let mut differences = differences(&queue.settings, open.ordered, filter);
            differences.extend(retry_differences(&applied_settings(queue), open));
            differences
        } else {
            // The caller may have no permission on that topic, so the filter is not shown.
            let topic = self.authorizer.reported_name(principal, &queue.topic);
            vec![format!("its topic is '{topic}', not '{}'", open.topic)]
        };
        if differences.is_empty() {
            return Ok(Some(Arc::clone(queue)));
        }
        Err(QueueErrorKind::Mismatch.error(format!(
            "subscription '{}' exists, but {}; open it as it is, or choose another name",
            queue.name,
            differences.join(", and ")
        )))
    }

    /// Creates the queue. Returns false if another request does so first.
    async fn create_subscription(
        &self,
        principal: &Principal,
        open: &Open,
        start: Option<StartPosition>,
    ) -> Result<bool, CallError> {
        let mut settings = retry_settings(&with_fitting_backoff(open.clone()));
        if open.ordered {
            settings.insert("order".to_owned(), "key".to_owned());
        }
        if !open.filter.trim().is_empty() {
            settings.insert(QueueSettings::FILTER.to_owned(), open.filter.clone());
        }
        let mut request = v1::QueueServiceCreateRequest {
            name: open.subscription.clone(),
            topic: open.topic.clone(),
            settings,
            if_not_exists: true,
            ..Default::default()
        };
        self.check_new_subscription(&request)?;
        // A partition without an offset is newer than the cursor, and is read from its start.
        match start {
            None => {}
            Some(StartPosition::At(position)) => request.start = Some(position),
            Some(StartPosition::Cursor(cursor)) => {
                request.start_offsets = self.cursors.rewind_truncated(&cursor).await?.next;
            }
        }
        match self.queues.define(principal, &request).await {
            // A queue of another topic has taken the name meanwhile.
            Err(CallError::Local(BrokerError::Queue { kind: QueueErrorKind::Exists, .. })) => {
                Ok(false)
            }
            defined => Ok(defined?.1),
        }
    }

    /// Rejects a new queue that is invalid, would deliver nothing, or would disturb a share group.
    fn check_new_subscription(
        &self,
        request: &v1::QueueServiceCreateRequest,
    ) -> Result<(), BrokerError> {
        let v1::QueueServiceCreateRequest { name, topic, .. } = request;
        if name.contains(':') {
            let why = "only the existing queue of a share group can have ':' in its name";
            return Err(invalid("subscription", why));
        }
        self.queues.requested_queue(request)?;
        self.node.topic(topic, "")?;
        // A mirrored topic's queues deliver nothing until it is promoted.
        self.node.check_writable(topic)?;
        // The group's members would move to the new queue, and lose their progress.
        let shared = format!("{name}:{topic}");
        if self.node.shared_view().queues.get(&shared).is_some() {
            return Err(QueueErrorKind::Mismatch.error(format!(
                "'{name}' is a share group that reads topic '{topic}'; open its queue '{shared}', \
                 or choose another name"
            )));
        }
        Ok(())
    }
}

/// Returns a queue's settings in the form of a request that opens it.
pub(super) fn applied_settings(queue: &QueueView) -> Open {
    let (settings, mut open) = (&queue.settings, Open::default());
    (open.topic, open.subscription) = (queue.topic.clone(), queue.name.clone());
    open.filter = settings.filter.as_ref().map_or("", DeliveryFilter::as_str).to_owned();
    open.ordered = settings.order != QueueOrder::None;
    open.max_deliveries = settings.max_deliveries;
    (open.backoff_ms, open.backoff_max_ms) =
        (millis(settings.backoff), millis(settings.backoff_max));
    open.dead_letter_topic = settings.dead_letter_target().unwrap_or_default().to_owned();
    open
}

/// Sets the other end of the backoff's range, if `open` sets one beyond that end's default.
fn with_fitting_backoff(mut open: Open) -> Open {
    let default = QueueSettings::defaults(&open.subscription);
    if open.backoff_ms == 0 && open.backoff_max_ms < millis(default.backoff) {
        open.backoff_ms = open.backoff_max_ms;
    } else if open.backoff_max_ms == 0 && open.backoff_ms > millis(default.backoff_max) {
        open.backoff_max_ms = open.backoff_ms;
    }
    open
}

/// Returns the queue settings about retries that `open` sets.
pub(super) fn retry_settings(open: &Open) -> BTreeMap<String, String> {
    let number = |value: u32, unit: &str| (value > 0).then(|| format!("{value}{unit}"));
    let settings = [
        ("max_deliveries", number(open.max_deliveries, "")),
        ("backoff", number(open.backoff_ms, "ms")),
        ("backoff_max", number(open.backoff_max_ms, "ms")),
        ("dead_letter_topic", Some(open.dead_letter_topic.clone()).filter(|name| !name.is_empty())),
    ];
    settings.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// Describes how the settings about retries differ from those that a request sets.
fn retry_differences(applied: &Open, requested: &Open) -> impl Iterator<Item = String> + use<> {
    let applied = retry_settings(applied);
    retry_settings(requested).into_iter().filter_map(move |(key, requested)| {
        let applied = applied.get(&key).map_or("none", String::as_str);
        (applied != requested).then(|| format!("its {key} is {applied}, not {requested}"))
    })
}

/// Describes how a queue's settings differ from a request's. What the request leaves unset counts
/// too, because a subscriber that expects every event must not get only some.
fn differences(
    settings: &QueueSettings,
    is_ordered: bool,
    filter: Option<&DeliveryFilter>,
) -> Vec<String> {
    let order = match (settings.order, is_ordered) {
        (QueueOrder::None, false) | (QueueOrder::Key | QueueOrder::Partition, true) => None,
        (QueueOrder::None, true) => Some("its order is 'none', not 'key' (ordered is true)"),
        (QueueOrder::Key, false) => Some("its order is 'key', not 'none' (ordered is false)"),
        (QueueOrder::Partition, false) => {
            Some("its order is 'partition', not 'none' (ordered is false)")
        }
    };
    let shown = |filter: Option<&DeliveryFilter>| {
        filter.map_or_else(|| "empty".to_owned(), |filter| format!("'{}'", filter.as_str()))
    };
    let filter = match (settings.filter.as_ref(), filter) {
        (None, None) => None,
        (Some(stored), Some(requested)) if stored.has_same_terms(requested) => None,
        (stored, requested) => {
            Some(format!("its filter is {}, not {}", shown(stored), shown(requested)))
        }
    };
    order.map(str::to_owned).into_iter().chain(filter).collect()
}
