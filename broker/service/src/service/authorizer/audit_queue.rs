//! Audit events, and the bounded queue in which they wait to be written.
//!
//! The first occurrence of an event is queued immediately. Repeats are counted and queued as one
//! record per interval. Events beyond the limit are counted too, so the log shows where it is
//! incomplete.

use std::collections::{HashMap, VecDeque};

use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::Notify;

use crate::access::rights::Operation;
use crate::access::{AuthMethod, Principal, Resource, UserGroups};
use crate::error::BrokerError;

/// The limit per [`Category`] on distinct events in an interval, and on queued records.
const EVENTS_MAX: usize = 4_096;
/// Text from clients is cut to this length. Valid names are shorter.
const TEXT_BYTES_MAX: usize = 512;
/// The maximum number of records per batch, which keeps a batch far below its size limit.
const BATCH_MAX: usize = 500;
/// The most bytes of groups per batch, for the same reason. One user's groups are much smaller.
const BATCH_GROUPS_BYTES_MAX: usize = 128 << 10;

/// Events that share a limit. A flood in one category cannot displace the events of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Category {
    Administration,
    Denial,
    Unauthenticated,
    Filtered,
}

impl Category {
    const ALL: [Self; 4] =
        [Self::Administration, Self::Denial, Self::Unauthenticated, Self::Filtered];

    fn name(self) -> &'static str {
        match self {
            Self::Administration => "administration",
            Self::Denial => "denials",
            Self::Unauthenticated => "unauthenticated calls",
            Self::Filtered => "filtered resources",
        }
    }
}

/// An administrative or denied request. It never holds a secret.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct AuditEvent {
    #[serde(skip)]
    category: Category,
    user: String,
    /// The groups in the user's token.
    #[serde(skip_serializing_if = "Option::is_none")]
    groups: Option<UserGroups>,
    /// The kind of credential. The field names are the JSON keys of an audit record.
    proof: &'static str,
    /// The client's address.
    from: String,
    /// The method as the metrics name it, or the protocol.
    call: &'static str,
    operation: &'static str,
    /// The resource or user that the request applies to.
    on: String,
    allowed: bool,
    /// The request would succeed, but its response would leave the resource out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    filtered: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    why: String,
    /// A description of the change, or empty if the call and the resource imply it.
    #[serde(skip_serializing_if = "String::is_empty")]
    change: String,
}

/// Occurrences of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::service) struct Count {
    pub(in crate::service) times: u64,
    pub(in crate::service) last_ms: i64,
}

/// The queue of one node.
#[derive(Debug, Default)]
pub(in crate::service) struct AuditQueue {
    state: Mutex<State>,
    /// Notified when a record is queued.
    pub(in crate::service) queued: Notify,
    /// Held from [`AuditQueue::peek`] until [`AuditQueue::pop`].
    pub(in crate::service) writer: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    queue: VecDeque<(AuditEvent, Count)>,
    by_category: [CategoryState; Category::ALL.len()],
}

/// The events of one category.
#[derive(Debug, Default)]
struct CategoryState {
    /// The events of this interval, with their repeats that are not queued yet.
    repeats: HashMap<AuditEvent, Count>,
    queued: usize,
    dropped: Count,
}

impl AuditEvent {
    pub(in crate::service) fn new(
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
        denial: Option<&BrokerError>,
    ) -> Self {
        Self {
            category: match (denial, principal.auth_method()) {
                (None, _) => Category::Administration,
                (Some(_), AuthMethod::Anonymous) => Category::Unauthenticated,
                (Some(_), _) => Category::Denial,
            },
            user: principal.name().to_owned(),
            groups: principal.groups().cloned(),
            proof: match principal.auth_method() {
                AuthMethod::Anonymous => "none",
                AuthMethod::Certificate => "certificate",
                AuthMethod::Password(_) => "password",
                AuthMethod::Key(_) => "key",
                AuthMethod::Token(_) => "token",
                AuthMethod::AdminSocket => "socket",
            },
            from: principal.host().to_owned(),
            call: principal.call(),
            operation: operation.name(),
            on: truncated(resource.to_string()),
            allowed: denial.is_none(),
            filtered: false,
            why: truncated(denial.map(ToString::to_string).unwrap_or_default()),
            change: String::new(),
        }
    }

    /// Creates an event for a resource that a response would omit if authorization were on.
    pub(in crate::service) fn filtered(
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Self {
        let event = Self::new(principal, operation, resource, None);
        Self { category: Category::Filtered, allowed: false, filtered: true, ..event }
    }

    /// Adds the target and description of an administrative change.
    pub(in crate::service) fn with_change(self, on: String, change: String) -> Self {
        Self { on: truncated(on), change: truncated(change), ..self }
    }

    /// A failed login.
    pub(super) fn failed_login(user: &str, host: &str, call: &'static str, why: String) -> Self {
        Self {
            category: Category::Unauthenticated,
            user: truncated(user.to_owned()),
            groups: None,
            proof: "wrong",
            from: host.to_owned(),
            call,
            operation: "LOGIN",
            on: Resource::Cluster.to_string(),
            allowed: false,
            filtered: false,
            why: truncated(why),
            change: String::new(),
        }
    }

    /// A request without credentials.
    pub(super) fn without_credentials(caller: &Principal) -> Self {
        let why = "no credentials".to_owned();
        Self {
            proof: "none",
            ..Self::failed_login(caller.name(), caller.host(), caller.call(), why)
        }
    }

    /// Creates the event that stands for the dropped events of `category`.
    fn overflow(category: Category) -> Self {
        let why = format!("dropped: more than {EVENTS_MAX} distinct events in a minute, or queued");
        Self {
            category,
            proof: "",
            operation: "OVERFLOW",
            on: category.name().to_owned(),
            ..Self::failed_login("", "", "", why)
        }
    }
}

fn truncated(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text
}

impl Count {
    fn add(&mut self, now_ms: i64) {
        *self = Self { times: self.times + 1, last_ms: now_ms };
    }
}

impl AuditQueue {
    /// Records an event. Returns false if it was dropped.
    pub(in crate::service) fn record(&self, now_ms: i64, event: AuditEvent) -> bool {
        let mut guard = self.state.lock();
        let State { queue, by_category } = &mut *guard;
        let events = &mut by_category[event.category as usize];
        if let Some(repeats) = events.repeats.get_mut(&event) {
            repeats.add(now_ms);
            return true;
        }
        if events.repeats.len().max(events.queued) >= EVENTS_MAX {
            events.dropped.add(now_ms);
            return false;
        }
        events.repeats.insert(event.clone(), Count::default());
        events.queued += 1;
        queue.push_back((event, Count { times: 1, last_ms: now_ms }));
        drop(guard);
        self.queued.notify_one();
        true
    }

    /// Queues the counts of repeated and dropped events. To keep the queue bounded, call this only
    /// after the queue has been written. With `ends_interval`, every event counts as new
    /// afterwards.
    pub(in crate::service) fn queue_counts(&self, ends_interval: bool) {
        let State { queue, by_category } = &mut *self.state.lock();
        for (category, events) in Category::ALL.into_iter().zip(by_category) {
            let overflow = AuditEvent::overflow(category);
            let counts = events.repeats.iter_mut().chain([(&overflow, &mut events.dropped)]);
            for (event, count) in counts.filter(|(_, count)| count.times > 0) {
                queue.push_back((event.clone(), std::mem::take(count)));
                events.queued += 1;
            }
            if ends_interval {
                events.repeats = HashMap::new();
            }
        }
    }

    /// The number of queued records.
    pub(in crate::service) fn len(&self) -> usize {
        self.state.lock().queue.len()
    }

    /// The next batch. It stays queued until [`AuditQueue::pop`], so a cancelled write loses
    /// nothing.
    pub(in crate::service) fn peek(&self) -> Vec<(AuditEvent, Count)> {
        let mut groups_bytes = 0;
        let fits = |(event, _): &&(AuditEvent, Count)| {
            groups_bytes += event
                .groups
                .iter()
                .flat_map(UserGroups::principals)
                .map(String::len)
                .sum::<usize>();
            groups_bytes <= BATCH_GROUPS_BYTES_MAX
        };
        self.state.lock().queue.iter().take(BATCH_MAX).take_while(fits).cloned().collect()
    }

    /// Removes the first `records`, which have been written.
    pub(in crate::service) fn pop(&self, records: usize) {
        let State { queue, by_category } = &mut *self.state.lock();
        for (event, _) in queue.drain(..records) {
            by_category[event.category as usize].queued -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(topic: &str) -> AuditEvent {
        let ada = Principal::authenticated("ada", AuthMethod::Certificate);
        AuditEvent::new(&ada, Operation::ALTER, Resource::Topic(topic), None)
    }

    fn drain(audit: &AuditQueue) -> Vec<(AuditEvent, u64, i64)> {
        let mut records = Vec::new();
        while audit.len() > 0 {
            let batch = audit.peek();
            audit.pop(batch.len());
            records.extend(batch.into_iter().map(|(event, it)| (event, it.times, it.last_ms)));
        }
        records
    }

    #[test]
    fn repeats_are_counted_with_the_time_of_the_last() {
        let audit = AuditQueue::default();
        assert!((1..=5).all(|now_ms| audit.record(now_ms, event("orders"))));
        assert!(audit.record(8, event("bills")));
        assert_eq!(drain(&audit), [(event("orders"), 1, 1), (event("bills"), 1, 8)]);
        audit.queue_counts(false);
        assert!(audit.record(9, event("orders")));
        assert_eq!(drain(&audit), [(event("orders"), 4, 5)]);
        audit.queue_counts(true);
        assert!(audit.record(60_001, event("orders")));
        assert_eq!(drain(&audit), [(event("orders"), 1, 9), (event("orders"), 1, 60_001)]);
    }

    #[test]
    fn flood_is_bounded_and_reported_without_displacing_other_categories() {
        let audit = AuditQueue::default();
        let login =
            |user: usize| AuditEvent::failed_login(&user.to_string(), "::1", "", String::new());
        let recorded = (0..3 * EVENTS_MAX).filter(|user| audit.record(7, login(*user)));
        assert_eq!(recorded.count(), EVENTS_MAX);
        assert!(audit.record(7, event("orders")));
        assert_eq!(drain(&audit).len(), EVENTS_MAX + 1);
        audit.queue_counts(true);
        let overflow = AuditEvent::overflow(Category::Unauthenticated);
        assert_eq!(drain(&audit), [(overflow, 2 * EVENTS_MAX as u64, 7)]);
        assert!(audit.record(8, login(3 * EVENTS_MAX)));
        assert!(event(&"x".repeat(1 << 20)).on.len() <= TEXT_BYTES_MAX);
    }
}
