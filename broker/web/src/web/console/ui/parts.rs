//! Small components that pages share: badges, alerts, property lists, tabs and empty states.

use maud::{Html, ToHtml, html};

use crate::web::http_error::HttpError;

/// How a state should be judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::web) enum Tone {
    Good,
    /// Worth watching, or in transition.
    Busy,
    Bad,
    Neutral,
}

/// Renders a state. The label must convey it without the colour.
pub(in crate::web) fn badge(tone: Tone, label: impl ToHtml) -> Html {
    html! {
        span.pill .good[tone == Tone::Good] .busy[tone == Tone::Busy] .bad[tone == Tone::Bad] { (label) }
    }
}

/// Renders an error, with a warning if a retry could repeat the change.
pub(super) fn alert(error: &HttpError) -> Html {
    html! {
        p.notice.bad role="alert" {
            (error.detail)
            @if error.may_have_been_written {
                br; strong { "The request may have taken effect. Check before you repeat it." }
            }
        }
    }
}

/// Renders names and their values as a compact list.
pub(in crate::web) fn properties(entries: &[(&str, Html)]) -> Html {
    html! { dl.properties { @for (name, value) in entries { div { dt { (name) } dd { (value) } } } } }
}

/// Renders what takes the place of a list without entries.
pub(in crate::web) fn empty(title: &str, advice: Html) -> Html {
    html! { div.empty { strong { (title) } div { (advice) } } }
}

/// Renders `links`, each a URL and its label, as tabs. `current` is one of the labels.
pub(in crate::web) fn tabs(name: &str, links: &[(String, &str)], current: &str) -> Html {
    html! {
        nav.tabs aria-label=(name) {
            @for (url, label) in links {
                a href=(url) aria-current=[(*label == current).then_some("page")] { (label) }
            }
        }
    }
}
