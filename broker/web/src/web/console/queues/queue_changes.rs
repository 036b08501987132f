//! The buttons on a queue's page: pause, resume, retry and skip.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use highwater_wire::v1;
use maud::html;

use super::frame;
use super::frame::QUEUE_ID;
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::redirect;
use crate::web::console::ui::form::{CONFIRMED, Confirmation, confirm};
use crate::web::console::ui::paths;
use crate::web::http_error::HttpError;

pub(super) const OUTCOMES: [(&str, &str); 7] = [
    ("created", "The queue was created."),
    ("purged", "The queue was purged."),
    ("paused", "The queue is paused."),
    ("resumed", "The queue delivers again."),
    ("retried", "Ready again, with a full set of deliveries."),
    ("skipped", "The event was skipped."),
    ("unchanged", "Nothing was changed, because no event was in that state any more."),
];

pub(super) async fn change(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields =
        web.read_form(request, &["action", "partition", "offset", CONFIRMED, QUEUE_ID]).await?;
    let (service, principal, queue) = (&web.service, &caller.principal, name.clone());
    let (partition, offset) = (fields.number("partition")?, fields.number("offset")?);
    let selection = Some(v1::QueueSelection {
        partition,
        offsets: Vec::from_iter(offset),
        all_stuck: offset.is_none(),
    });
    let changed = |count: u64, outcome| if count > 0 { outcome } else { "unchanged" };
    let outcome = match (fields.text("action").unwrap_or_default(), partition.zip(offset)) {
        ("pause", _) => {
            let set = [("paused".to_owned(), "true".to_owned())].into();
            let request = v1::QueueServiceUpdateRequest { name: queue, set, ..Default::default() };
            service.queues().update(principal, request).await.map(|_| "paused")?
        }
        ("resume", _) => {
            let unset = vec!["paused".to_owned()];
            let request =
                v1::QueueServiceUpdateRequest { name: queue, unset, ..Default::default() };
            service.queues().update(principal, request).await.map(|_| "resumed")?
        }
        ("retry", _) => {
            let request = v1::QueueServiceRetryRequest { queue, selection };
            changed(service.queues().retry(principal, request).await?.count, "retried")
        }
        ("skip", Some(message)) if fields.text(CONFIRMED).is_none() => {
            let queue = frame::definition(&web, &caller, &name).await?;
            return Ok(ask_to_skip(&web, &caller, &queue, message));
        }
        ("skip", Some(_)) => {
            frame::submitted_queue(&web, &caller, &name, &fields).await?;
            let request = v1::QueueServiceSkipRequest { queue, selection };
            changed(service.queues().skip(principal, request).await?.count, "skipped")
        }

        _ => return Err(HttpError::invalid("action", "is not one that the queue's page offers")),
    };
    Ok(redirect(&paths::queue(&name, &format!("?done={outcome}"))))
}

fn ask_to_skip(
    web: &Web,
    caller: &Caller,
    queue: &v1::Queue,
    (partition, offset): (u32, i64),
) -> Response {
    let name = &queue.name;
    let (title, page) = (format!("Skip event {partition}:{offset}?"), paths::queue(name, ""));
    let question = Confirmation {
        effect: html! { p {
            "The event counts as acknowledged, although no worker has handled it. It stays in its topic."
        } },
        is_destructive: true,
        action: &page,
        fields: &[
            ("action", "skip"),
            ("partition", &partition.to_string()),
            ("offset", &offset.to_string()),
            (QUEUE_ID, &queue.id.to_string()),
            (CONFIRMED, "skip"),
        ],
        button: "Skip event",
        cancel: &page,
    };
    frame::task(web, caller, name, &title, confirm(&question)).into_response()
}
