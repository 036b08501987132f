//! The confirmation of queue settings that delete or pass over events.

use highwater_wire::v1;
use maud::{Html, html};

use super::frame::amount;
use crate::findings::Kind;
use crate::web::console::cluster::findings;
use crate::web::console::ui::form::CONFIRMED;
use crate::web::console::ui::form::{SHOWN, shown};
use crate::web::parameters::Parameters;

/// The value of [`CONFIRMED`] that discards the waiting messages which a new filter does not match.
pub(super) const DISCARD: &str = "discard";
/// The value that confirms everything else.
const KEEP: &str = "keep";

/// Renders a form that submits the `known` fields again, unless the change destroys nothing.
pub(super) fn ask(
    preview: &v1::PreviewLossResponse,
    fields: &Parameters,
    known: &[&str],
    action: &str,
    cancel: &str,
) -> Option<Html> {
    let mut others = preview.clone();
    let unmatched =
        others.losses.extract_if(.., |it| it.kind == Kind::UnmatchedMessages.name()).last();
    let is_destructive = others.events != Some(0) || !others.losses.is_empty();
    if unmatched.is_none() && !is_destructive {
        return None;
    }
    let unmatched = unmatched.map(|finding| match (finding.count, finding.is_lower_bound) {
        (None, _) => "an unknown number of waiting events".to_owned(),
        (Some(count), true) => format!("at least {}", amount(count, "waiting event")),
        (Some(count), false) => amount(count, "waiting event"),
    });
    let submitted = known
        .iter()
        .filter(|name| ![CONFIRMED, SHOWN].contains(name))
        .filter_map(|name| Some((*name, fields.text(name)?)));
    Some(html! {
        @if is_destructive { div.notice.bad role="status" { (findings::losses(&others)) } }
        @if let Some(messages) = &unmatched {
            div.notice role="status" {
                p { "The new filter does not match " strong { (messages) } "." }
                p { "Kept events are still delivered. New events must match the new filter." }
            }
        }
        form method="post" action=(action) {
            @for (name, value) in submitted { input type="hidden" name=(name) value=(value); }
            input type="hidden" name=(SHOWN) value=(shown(preview));
            div.actions {
                @if unmatched.is_none() {
                    button.danger name=(CONFIRMED) value=(KEEP) { "Continue" }
                } @else {
                    button name=(CONFIRMED) value=(KEEP) { "Save and keep them" }
                    button.danger name=(CONFIRMED) value=(DISCARD) { "Save and discard them" }
                }
                a.button href=(cancel) { "Go back" }
            }
        }
    })
}
