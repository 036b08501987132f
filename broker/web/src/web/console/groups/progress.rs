//! Puts a consumer group's progress into words.

use maud::{Html, html};

use crate::service::Progress;
use crate::web::console::ui::rates::per_second;
use crate::web::console::ui::text::{duration, timestamp};

/// The CSS class that colours a progress.
pub(in crate::web) fn tone(progress: Progress) -> &'static str {
    match progress {
        Progress::CaughtUp | Progress::KeepingUp => "good",
        Progress::Stuck { .. } => "bad",
        Progress::Unknown => "unknown",
        _ => "busy",
    }
}

/// Renders a label, followed by the time or rate that belongs to it.
pub(in crate::web) fn label(progress: Progress) -> Html {
    let since = |ms: i64| Some(html! { "since " (timestamp(ms - ms % 1_000)) });
    let (name, detail) = match progress {
        Progress::Unknown => ("unknown", None),
        Progress::CaughtUp => ("caught up", None),
        Progress::KeepingUp => ("keeping up", None),
        Progress::CatchingUp { done_in_ms } => {
            ("catching up", Some(html! { "done in about " (duration(done_in_ms)) }))
        }
        Progress::NotCatchingUp => ("not catching up", None),
        Progress::FallingBehind { events_per_s } => {
            ("falling behind", Some(html! { "by " (per_second(events_per_s)) }))
        }
        Progress::Stuck { since_ms } => ("stuck", since(since_ms)),
        Progress::Stopped { since_ms } => ("stopped", since(since_ms)),
        Progress::HeldBack { since_ms } => ("held back", since(since_ms)),
        Progress::Behind => ("behind", None),
    };
    html! {
        span class={ "pill " (tone(progress)) } { (name) }
        @if let Some(detail) = detail { " " span.detail { (detail) } }
    }
}

/// Explains a progress that needs attention.
pub(in crate::web) fn advice(progress: Progress) -> Option<&'static str> {
    Some(match progress {
        Progress::NotCatchingUp => "It consumes events no faster than they are published.",
        Progress::FallingBehind { .. } => "Events are published faster than it consumes them.",
        Progress::Stuck { .. } => {
            "Events have waited since then without a commit. Check the members below: a handler may hang, or fail on the same event."
        }
        Progress::Stopped { .. } => "It has no members. Start a consumer to continue.",
        _ => return None,
    })
}
