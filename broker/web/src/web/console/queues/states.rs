//! The colours and explanations of a queue's states.

use highwater_wire::queue::state_name;
use highwater_wire::v1::{self, QueuePartitionState as State};
use maud::{Html, html};

use crate::web::console::ui::parts::{Tone, badge};
use crate::web::console::ui::text::number;

fn meaning(state: State) -> (Tone, &'static str) {
    match state {
        State::LeaderMissing | State::Unspecified => (
            Tone::Bad,
            "A partition's leader did not respond, so it delivers nothing and the counts are incomplete.",
        ),
        State::TooManyUnacknowledged => (
            Tone::Bad,
            "A partition has reached unacked_max, and delivers no new event until one of those below is finished.",
        ),
        State::Stalled => (Tone::Bad, "Events are ready, but the workers finish none."),
        State::NoWorkers => (Tone::Bad, "Events are ready, but no worker is connected."),
        State::Stuck => (Tone::Bad, "Only stuck events remain."),
        State::Paused => (
            Tone::Busy,
            "Nothing is delivered. Workers can still finish the events that they hold.",
        ),
        State::BlockedByKeys => (
            Tone::Busy,
            "Ready events wait for an earlier event with their key. Those earlier events are listed below.",
        ),
        State::WorkersReconnecting => (
            Tone::Busy,
            "A partition has a new leader, which is waiting for workers to report their locks.",
        ),
        State::Delayed => (Tone::Busy, "The remaining events wait for the end of their backoff."),
        State::BlockedByTransaction => {
            (Tone::Busy, "The remaining events wait until an open transaction ends.")
        }
        State::Flowing => (Tone::Good, "Workers are receiving events."),
        State::AllInFlight => (Tone::Good, "Workers hold every event that can be delivered."),
        State::CaughtUp => (Tone::Good, "No event is waiting for a worker."),
    }
}

pub(super) fn of_partition(state: State) -> Html {
    badge(meaning(state).0, state_name(state).trim_end_matches(" until"))
}

fn is_topic_deleted(summary: &v1::QueueSummary) -> bool {
    summary.queue.as_ref().is_some_and(|it| it.is_topic_deleted)
}

/// Renders a queue's state, and the failures that this state would hide.
pub(super) fn of_queue(summary: &v1::QueueSummary, outcomes: &v1::QueueOutcomes) -> Html {
    let (state, counts) = (summary.state(), summary.counts.unwrap_or_default());
    let failures = [
        (Tone::Bad, if state == State::Stuck { 0 } else { counts.stuck }, "stuck"),
        (Tone::Busy, counts.expired, "expired"),
        (Tone::Busy, counts.dropped, "dropped"),
    ];
    let has_failures = failures.iter().any(|it| it.1 > 0) || outcomes.waiting_letters != Some(0);
    html! {
        @if is_topic_deleted(summary) { (badge(Tone::Bad, "topic deleted")) }
        @else if state == State::CaughtUp && has_failures { (badge(Tone::Neutral, "empty")) }
        @else { (of_partition(state)) }
        @for (tone, count, label) in failures {
            @if count > 0 { " " (badge(tone, format!("{} {label}", number(count)))) }
        }
    }
}

/// Explains the state of the partition that most needs attention.
pub(super) fn explanation(summary: &v1::QueueSummary) -> &'static str {
    match is_topic_deleted(summary) {
        true => "To work on a new topic of that name, delete the queue and create it again.",
        false => meaning(summary.state()).1,
    }
}
