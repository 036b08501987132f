//! What the pages of one queue share: the heading, the actions and the tabs.

use axum::http::StatusCode;
use highwater_wire::v1;
use maud::{Html, html};

use crate::error::Reason;
use crate::service::Action;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::ui::layout::Document;
use crate::web::console::ui::text::count;
use crate::web::console::ui::{parts, paths};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The field with which a form names the queue that the user was shown.
pub(super) const QUEUE_ID: &str = "queue_id";

const TABS: [(&str, &str); 4] = [
    ("", "Overview"),
    ("/messages", "Events"),
    ("/dead-letters", "Dead letters"),
    ("/settings", "Settings"),
];

pub(super) async fn definition(
    web: &Web,
    caller: &Caller,
    name: &str,
) -> Result<v1::Queue, HttpError> {
    let name = name.to_owned();
    let request = v1::QueueServiceGetRequest { name, definition_only: true, ..Default::default() };
    Ok(web.service.queues().get(&caller.principal, request).await?.queue.unwrap_or_default())
}

/// Like [`definition`], but rejects a form that was shown for an earlier queue of this name.
pub(super) async fn submitted_queue(
    web: &Web,
    caller: &Caller,
    name: &str,
    fields: &Parameters,
) -> Result<v1::Queue, HttpError> {
    let id: u64 =
        fields.number(QUEUE_ID)?.ok_or_else(|| HttpError::invalid(QUEUE_ID, "is missing"))?;
    let queue = definition(web, caller, name).await?;
    if queue.id != id {
        let detail = "nothing was changed: the queue has been re-created since the form was shown";
        return Err(HttpError::new(StatusCode::CONFLICT, Reason::UnknownQueue, detail));
    }
    Ok(queue)
}

pub(super) fn setting<'a>(queue: &'a v1::Queue, key: &str) -> &'a str {
    queue.settings.get(key).map_or("", String::as_str)
}

pub(super) fn may_change(web: &Web, caller: &Caller, queue: &v1::Queue) -> bool {
    !queue.is_topic_deleted && web.may(caller, Action::ChangeQueue(&queue.name))
}

/// Formats an unsigned count with its noun.
pub(super) fn amount(number: u64, noun: &str) -> String {
    count(i64::try_from(number).unwrap_or(i64::MAX), noun)
}

/// Renders a form with one button. `message` is the partition and offset that it applies to.
pub(super) fn button(queue: &str, action: &str, message: Option<(u32, i64)>, label: &str) -> Html {
    html! {
        form method="post" action=(paths::queue(queue, "")) {
            input type="hidden" name="action" value=(action);
            @if let Some((partition, offset)) = message {
                input type="hidden" name="partition" value=(partition);
                input type="hidden" name="offset" value=(offset);
            }
            button.button { (label) }
        }
    }
}

/// Renders the tab with this label.
pub(super) fn tab(
    web: &Web,
    caller: &Caller,
    queue: &v1::Queue,
    label: &str,
    content: Html,
) -> Document {
    let name = &queue.name;
    let main = html! {
        p.crumbs { a href="/queues" { "Queues" } }
        div.title {
            h1 { (name) }
            div.actions {
                @if !queue.is_topic_deleted && web.may(caller, Action::Publish(&queue.topic)) {
                    a.button href=(paths::topic(&queue.topic, "/publish")) { "Publish" }
                }
                @if may_change(web, caller, queue) {
                    @if setting(queue, "paused") == "true" { (button(name, "resume", None, "Resume")) }
                    @else { (button(name, "pause", None, "Pause")) }
                    a.button.danger href=(paths::queue(name, "/purge")) { "Purge…" }
                }
                @if web.may(caller, Action::DeleteQueue(name)) {
                    a.button.danger href=(paths::queue(name, "/delete")) { "Delete…" }
                }
            }
        }
        (parts::tabs("Queue", &TABS.map(|(end, label)| (paths::queue(name, end), label)), label))
        (content)
    };
    web.page(caller, "/queues", name, main)
}

/// Renders a page with one question about a queue.
pub(super) fn task(
    web: &Web,
    caller: &Caller,
    queue: &str,
    title: &str,
    content: Html,
) -> Document {
    let main = html! {
        p.crumbs { a href=(paths::queue(queue, "")) { (queue) } }
        h1 { (title) }
        (content)
    };
    web.page(caller, "/queues", title, main)
}
