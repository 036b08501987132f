//! Dead letters as a work list: where each came from, and whether it is waiting or was returned.
//!
//! Workers publish failed events to `GROUP.dead-letter`, with the reason and the origin in headers.
//! Queues write the same headers, but record their redrives themselves, so their waiting letters
//! are listed on the queue's page.

use std::time::Duration;

use highwater_wire::dead_letter;
use highwater_wire::v1;
use maud::{Html, html};

pub(in crate::web) use crate::service::is_dead_letter_topic as is_topic;
use crate::service::{Action, LetterCounts, ReturnedLetters, add_letter_outcome};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{UNKNOWN, excerpt, number, url_encode};
use crate::web::http_error::HttpError;

/// How long a page waits for the state of its letters.
pub(in crate::web) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// How long one request redrives or dismisses letters.
const PROCESS_TIME_MAX: Duration = Duration::from_secs(20);
/// How much of a header is read. The Rust client truncates a reason to the same length.
const HEADER_CHARS_MAX: usize = 4 << 10;
/// How many of the queues that write to a topic its page names.
const QUEUES_SHOWN_MAX: usize = 10;

/// A dead letter's original position and failure reason.
#[derive(Debug, PartialEq)]
pub(in crate::web) struct Origin {
    pub(in crate::web) topic: String,
    pub(in crate::web) partition: u32,
    pub(in crate::web) offset: i64,
    pub(in crate::web) group: String,
    /// Whether the letter says that `group` is not a queue.
    is_of_group: bool,
    pub(in crate::web) reason: String,
    pub(in crate::web) attempts: String,
    /// The original's timestamp, if the letter's own is the time of the failure.
    pub(in crate::web) timestamp_ms: Option<i64>,
}

impl Origin {
    /// Reads the origin from the headers. Returns `None` if they are missing: a large event may
    /// leave no room for them.
    pub(in crate::web) fn from_headers(record: &v1::FetchedRecord) -> Option<Self> {
        let header_value = |name: &str| {
            let header = record.headers.iter().find(|header| header.key == name)?;
            Some(excerpt(&String::from_utf8_lossy(header.value.as_deref()?), HEADER_CHARS_MAX))
        };
        let or_unknown = |name: &str| header_value(name).unwrap_or_else(|| UNKNOWN.to_owned());
        Some(Self {
            topic: header_value(dead_letter::TOPIC)?,
            partition: header_value(dead_letter::PARTITION)?.parse().ok()?,
            offset: header_value(dead_letter::OFFSET)?.parse().ok()?,
            group: or_unknown(dead_letter::GROUP),
            is_of_group: header_value(dead_letter::WRITER)
                .is_some_and(|it| it == dead_letter::BY_GROUP),
            reason: or_unknown(dead_letter::REASON),
            attempts: or_unknown(dead_letter::ATTEMPTS),
            timestamp_ms: header_value(dead_letter::TIMESTAMP).and_then(|text| text.parse().ok()),
        })
    }

    /// Renders a link to the original event.
    pub(in crate::web) fn link(&self) -> Html {
        let Self { topic, partition, offset, .. } = self;
        html! { a href=(paths::event(topic, *partition, *offset)) { (topic) " " (partition) ":" (offset) } }
    }

    /// Whether a queue wrote this letter of `topic`. `group` is then the queue's name.
    pub(in crate::web) fn is_queue(&self, web: &Web, caller: &Caller, topic: &str) -> bool {
        !self.is_of_group
            && web.service.queues().is_letter_of_queue(
                &caller.principal,
                topic,
                &self.group,
                &self.topic,
            )
    }

    /// Whether publishing a copy is the way to return this letter of `topic`. For a queue it is not:
    /// other readers would get the event twice, and so would the queue after a redrive.
    pub(in crate::web) fn is_returnable(&self, web: &Web, caller: &Caller, topic: &str) -> bool {
        self.topic != topic && !self.is_queue(web, caller, topic)
    }

    /// Whether to offer to return a letter of `topic` to this origin.
    pub(in crate::web) fn may_return(&self, web: &Web, caller: &Caller, topic: &str) -> bool {
        self.is_returnable(web, caller, topic) && web.may(caller, Action::Publish(&self.topic))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::web) enum LetterState {
    Waiting,
    Returned,
}

impl LetterState {
    pub(in crate::web) fn of(returned: &ReturnedLetters, partition: u32, offset: i64) -> Self {
        if returned.contains(partition, offset) { Self::Returned } else { Self::Waiting }
    }

    pub(in crate::web) fn parse(text: &str) -> Result<Self, HttpError> {
        let state = [Self::Waiting, Self::Returned].into_iter().find(|it| it.name() == text);
        state.ok_or_else(|| HttpError::invalid("state", "must be waiting or returned"))
    }

    pub(in crate::web) fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Returned => "returned",
        }
    }
}

/// Renders a letter's state, which may be unknown.
pub(in crate::web) fn badge(state: Option<LetterState>) -> Html {
    let name = state.map_or(UNKNOWN, LetterState::name);
    let label = if state == Some(LetterState::Returned) { "redriven" } else { name };
    html! { span.letter-state data-state=(name) { (label) } }
}

/// Returns the state of a topic's letters. Returns `None` if the topic is not a dead-letter topic,
/// or if the state is unavailable, which must not keep the user from reading them.
pub(in crate::web) async fn look_up(
    web: &Web,
    caller: &Caller,
    topic: &str,
) -> Option<ReturnedLetters> {
    if !is_topic(topic) {
        return None;
    }
    let returned = web.service.dead_letters().returned_letters(&caller.principal, topic);
    tokio::time::timeout(LOOKUP_TIMEOUT, returned).await.ok()?.ok()
}

/// Returns the queues that write their dead letters to `topic`.
pub(in crate::web) fn queues_of(web: &Web, caller: &Caller, topic: &str) -> Vec<String> {
    let queues = web.service.queues().dead_letter_queues(&caller.principal, topic);
    queues.iter().map(|queue| queue.name.clone()).collect()
}

/// Points to the queues that write a topic's letters, and carries the user's search over to them.
pub(in crate::web) fn queue_notices(queues: &[String], search: &str) -> Html {
    html! {
        @for queue in queues.iter().take(QUEUES_SHOWN_MAX) {
            p.notice {
                "The queue " a href=(paths::queue(queue, "")) { (queue) } " writes its dead letters here. "
                "This list includes those that were redriven or dismissed. "
                a href={ (paths::queue(queue, "/dead-letters?search=")) (url_encode(search)) } { "Redrive or dismiss waiting letters" }
            }
        }
    }
}

/// Renders the links that select letters by state. `selection` is the query string that they keep.
pub(in crate::web) fn tabs(
    topic: &v1::Topic,
    returned: Option<&ReturnedLetters>,
    counts: Option<LetterCounts>,
    current: Option<LetterState>,
    selection: &str,
) -> Html {
    let tabs = [
        (None, "All", counts.map(|it| it.all)),
        (Some(LetterState::Waiting), "Waiting", counts.map(|it| it.waiting)),
        (
            Some(LetterState::Returned),
            "Redriven",
            counts.map(|it| it.all.saturating_sub(it.waiting)),
        ),
    ];
    html! {
        p { "A service failed to process these events. Redriving one publishes it to its original partition, where its group processes it again. Dismissed letters are listed as redriven." }
        @if returned.is_none() {
            p.notice.busy { "It is unknown which letters were redriven, because their coordinator did not respond. Reload the page." }
        }
        nav.letter-tabs aria-label="Dead letters by state" {
            @for (state, label, count) in tabs {
                a href={ (paths::topic(&topic.name, "?")) (selection) @if let Some(state) = state { "&state=" (state.name()) } }
                    aria-current=[(state == current).then_some("true")] {
                    (label) " " strong { (count.map_or_else(|| UNKNOWN.to_owned(), number)) }
                }
            }
        }
    }
}

/// Repeats the steps of a redrive or a dismissal for as long as a browser waits. The result has a
/// cursor if letters remain.
pub(in crate::web) async fn process(
    web: &Web,
    caller: &Caller,
    mut request: v1::DeadLetterServiceProcessRequest,
) -> Result<v1::DeadLetterServiceProcessResponse, HttpError> {
    web.check_writable()?;
    let ends_at = web.service.clock.monotonic() + PROCESS_TIME_MAX;
    let mut total = v1::DeadLetterServiceProcessResponse::default();
    loop {
        let step = web.service.dead_letters().process(
            &caller.principal,
            &caller.in_flight,
            request.clone(),
        );
        let step = step.await.map_err(|error| {
            match total.reopened + total.republished + total.dismissed {
                0 => HttpError::from(error),
                done => {
                    HttpError::from(error).after(&format!("{done} letters were processed before"))
                }
            }
        })?;
        request.cursor.clone_from(&step.cursor);
        add_letter_outcome(&mut total, step);
        if request.cursor.is_empty() || web.service.clock.monotonic() >= ends_at {
            return Ok(v1::DeadLetterServiceProcessResponse { cursor: request.cursor, ..total });
        }
    }
}

/// Selects the letter at a partition and offset.
pub(in crate::web) fn single((partition, offset): (u32, i64)) -> v1::DeadLetterRange {
    v1::DeadLetterRange { partition, start_offset: offset, end_offset: offset.saturating_add(1) }
}
