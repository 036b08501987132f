//! Purges and deletes a queue, after a confirmation that shows the loss.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_wire::shell;
use highwater_wire::v1;
use highwater_wire::v1::preview_loss_request::Change;
use maud::html;

use super::frame::{self, QUEUE_ID, amount};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::cluster::findings;
use crate::web::console::ui::arguments::{OFFSETS, format_offsets, read_offsets};
use crate::web::console::ui::form::{Confirmation, confirm};
use crate::web::console::ui::form::{SHOWN, is_outdated, shown};
use crate::web::console::ui::paths;
use crate::web::console::{PageResult, command, redirect};
use crate::web::http_error::HttpError;

fn purge_preview(count: u64) -> v1::PreviewLossResponse {
    v1::PreviewLossResponse { events: Some(count), ..Default::default() }
}

pub(super) async fn ask_to_purge(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
) -> PageResult {
    web.check_writable()?;
    let request =
        v1::PurgeQueueRequest { queue: name.clone(), validate_only: true, ..Default::default() };
    let plan = web.service.queues().purge(&caller.principal, request).await?;
    let messages = amount(plan.count, "event");
    let question = Confirmation {
        effect: html! {
            p { "This discards " strong { (messages) } ": all that are ready, delayed or stuck." }
            p {
                "Dead letters remain, as do events that are in flight, or are published or committed from now on. "
                "The topic keeps its events, so other readers are not affected."
            }
        },
        is_destructive: true,
        action: &paths::queue(&name, "/purge"),
        fields: &[
            (QUEUE_ID, &plan.queue_id.to_string()),
            (SHOWN, &shown(&purge_preview(plan.count))),
            (OFFSETS, &format_offsets(plan.end_offsets)),
        ],
        button: &format!("Purge {messages}"),
        cancel: &paths::queue(&name, ""),
    };
    let content = html! {
        @if plan.count == 0 { p.notice { "There is nothing to purge." } } @else { (confirm(&question)) }
        (command(&shell::command("broker-cli queue purge", &name, "")))
    };
    Ok(frame::task(&web, &caller, &name, "Purge the queue", content))
}

pub(super) async fn purge(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &[QUEUE_ID, OFFSETS, SHOWN]).await?;
    let queue = frame::submitted_queue(&web, &caller, &name, &fields).await?;
    let request = v1::PurgeQueueRequest {
        queue: queue.name,
        queue_id: queue.id,
        end_offsets: read_offsets(&fields)?.into_iter().collect(),
        validate_only: false,
    };
    let recount = v1::PurgeQueueRequest { validate_only: true, ..request.clone() };
    if is_outdated(
        &fields,
        &purge_preview(web.service.queues().purge(&caller.principal, recount).await?.count),
    ) {
        return Ok(redirect(&paths::queue(&name, "/purge")));
    }
    let purged = web.service.queues().purge(&caller.principal, request).await?;
    let outcome = if purged.count > 0 { "?done=purged" } else { "?done=unchanged" };
    Ok(redirect(&paths::queue(&name, outcome)))
}

pub(super) async fn ask_to_delete(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
) -> PageResult {
    web.check_writable()?;
    let queue = frame::definition(&web, &caller, &name).await?;
    let change = Change::DeleteQueue(queue.name);
    let preview = web.service.inspection().preview_loss(&caller.principal, change).await?;
    let question = Confirmation {
        effect: findings::losses(&preview),
        is_destructive: true,
        action: &paths::queue(&name, "/delete"),
        fields: &[(QUEUE_ID, &queue.id.to_string()), (SHOWN, &shown(&preview))],
        button: "Delete the queue",
        cancel: &paths::queue(&name, ""),
    };
    let content = html! {
        (confirm(&question))
        (command(&shell::command("broker-cli queue delete", &name, "")))
    };
    Ok(frame::task(&web, &caller, &name, "Delete the queue", content))
}

pub(super) async fn delete(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &[QUEUE_ID, SHOWN]).await?;
    let queue_id = frame::submitted_queue(&web, &caller, &name, &fields).await?.id;
    let change = Change::DeleteQueue(name.clone());
    if is_outdated(
        &fields,
        &web.service.inspection().preview_loss(&caller.principal, change).await?,
    ) {
        return Ok(redirect(&paths::queue(&name, "/delete")));
    }
    let request = v1::QueueServiceDeleteRequest { name, queue_id };
    web.service.queues().delete(&caller.principal, request).await?;
    Ok(redirect("/queues?done=deleted"))
}
