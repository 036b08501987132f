//! The message after a change to the registry, which the redirect's parameter `done` selects.

use maud::{Html, html};

use crate::web::parameters::Parameters;

pub(super) fn render(parameters: &Parameters) -> Html {
    let text = match parameters.text("done") {
        Some("registered") => "The schema was registered.",
        Some("unchanged") => "The subject already has this schema, so no version was added.",
        Some("saved") => "The settings were saved.",
        Some("deleted") => "Deleted. Existing events stay readable.",
        Some("removed") => "Deleted permanently.",
        _ => return html! {},
    };
    html! { p.notice.good role="status" { (text) } }
}
