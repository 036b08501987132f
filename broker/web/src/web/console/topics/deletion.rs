//! Deleting a topic's oldest events, or the whole topic. Both first show what will be lost.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use highwater_wire::shell;
use highwater_wire::v1;
use highwater_wire::v1::preview_loss_request::Change;
use maud::{Html, html};

use super::partitions;
use super::topic::{Tab, TopicPage};
use crate::service::{Isolation, offset_range};
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::{Number, Text};
use crate::web::console::cluster::findings;
use crate::web::console::ui::arguments::{OFFSETS, check_topic_id, format_offsets, read_offsets};
use crate::web::console::ui::form::{CONFIRMED, Confirmation, Form, confirm};
use crate::web::console::ui::form::{SHOWN, is_outdated, shown};
use crate::web::console::ui::text::number;
use crate::web::console::ui::{paths, typed_time};
use crate::web::console::{PageResult, command, head, redirect, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

/// How many partitions are trimmed at once.
const CONCURRENCY: usize = 16;

/// By partition, the offset before which events are deleted.
type Cuts = BTreeMap<u32, i64>;

pub(in crate::web) fn trim_form(topic: &str, form: &Form<'_>) -> Html {
    html! {
        form.card method="post" action=(paths::topic(topic, "/trim")) {
            h2 { "Trim" }
            (form.text("before", "Delete the events before").time().required()
                .hint("A time such as 2026-01-31 12:00 or -7d, an offset, or 'end' for all events."))
            (form.text("partition", "In partition").placeholder("all"))
            button { "Trim…" }
        }
    }
}

pub(in crate::web) async fn trim(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields =
        web.read_form(request, &["before", "zone", "partition", OFFSETS, CONFIRMED]).await?;
    let page = TopicPage::load(&web, &caller, &topic).await?;
    let outcome = match fields.non_empty(CONFIRMED) {
        Some(topic_id) => apply(&page, topic_id, &fields).await,
        None => ask(&page, &fields).await,
    };
    partitions::or_form(outcome, &web, &caller, &topic, &fields).await
}

/// Resolves the form to offsets, and lists only partitions that would lose events.
async fn resolve(page: &TopicPage<'_>, fields: &Parameters) -> Result<Cuts, HttpError> {
    let (service, all) = (&page.web.service, &page.described.partitions);
    let only: Option<u32> = fields.number("partition")?;
    if only.is_some_and(|partition| partition as usize >= all.len()) {
        return Err(HttpError::invalid("partition", format!("must be below {}", all.len())));
    }
    let before = fields.non_empty("before").unwrap_or_default();
    let offset: Option<i64> = before.parse().ok().filter(|offset| *offset >= 0);
    if offset.is_some() && only.is_none() && all.len() > 1 {
        return Err(HttpError::invalid("partition", "is required with an offset"));
    }
    let at_time = match offset.is_some() || before.eq_ignore_ascii_case("end") {
        true => BTreeMap::new(),
        false => {
            let time =
                positions::at_time(typed_time::read(fields, "before", service.clock.wall_ms())?);
            let (principal, all_events) = (&page.caller.principal, Isolation::Uncommitted);
            service.cursors().open_with(principal, page.name(), only, time, all_events).await?.next
        }
    };
    let mut cuts = Cuts::new();
    for described in all.iter().filter(|it| only.is_none_or(|only| only == it.partition)) {
        let partition = described.partition;
        let held = offset_range(described).ok_or_else(|| {
            HttpError::invalid("partition", format!("partition {partition} is unavailable"))
        })?;
        if offset.is_some_and(|offset| offset > held.end) {
            return Err(HttpError::invalid(
                "before",
                format!("the partition ends at offset {}", held.end),
            ));
        }
        let cut = offset.or(at_time.get(&partition).copied()).unwrap_or(held.end);
        cuts.extend((cut > held.start).then_some((partition, cut)));
    }
    match cuts.is_empty() {
        true => Err(HttpError::invalid("before", "there are no events before that")),
        false => Ok(cuts),
    }
}

async fn ask(page: &TopicPage<'_>, fields: &Parameters) -> Result<Response, HttpError> {
    let (topic, cuts) = (page.name(), resolve(page, fields).await?);
    let start = |partition: u32| page.described.partitions[partition as usize].log_start_offset;
    let offsets = format_offsets(cuts.clone());
    let trim =
        Change::TrimTopic(v1::TopicTrim { topic: topic.to_owned(), before_offsets: cuts.clone() });
    let preview = page.web.service.inspection().preview_loss(&page.caller.principal, trim).await?;
    let content = html! {
        (confirm(&Confirmation {
            effect: findings::losses(&preview),
            is_destructive: true,
            action: &paths::topic(topic, "/trim"),
            fields: &[(OFFSETS, &offsets), (CONFIRMED, &page.view.id)],
            button: "Delete events",
            cancel: &Tab::PARTITIONS.path(topic),
        }))
        h2 { "By partition" }
        (table("Events to delete", html! { table {
            (head(&[Text("Partition"), Number("First offset"), Number("New first offset"), Number("Offsets deleted")]))
            tbody { @for (partition, cut) in &cuts { tr {
                th scope="row" { (partition) }
                td.number { (number(start(*partition))) }
                td.number { (number(cut)) }
                td.number { (number(cut - start(*partition))) }
            } } }
        } }))
    };
    Ok(page.web.topic_task(page.caller, topic, &format!("Trim {topic}?"), content).into_response())
}

/// Trims to the offsets that the user saw, so that events published since then are kept.
async fn apply(
    page: &TopicPage<'_>,
    topic_id: &str,
    fields: &Parameters,
) -> Result<Response, HttpError> {
    check_topic_id(topic_id, &page.view.id)?;
    let requests = read_offsets(fields)?.into_iter().map(|(partition, offset)| {
        let (name, to) = (page.name().to_owned(), Some(positions::offset(offset)));
        v1::TopicServiceTrimRequest { name, partition, to }
    });
    let requests: Vec<_> = requests.collect();
    let (service, principal) = (&page.web.service, &page.caller.principal);
    let trims = stream::iter(requests)
        .map(|request| async move { service.topics().trim(principal, &request).await.map(drop) });
    trims.buffer_unordered(CONCURRENCY).try_collect::<()>().boxed().await?;
    Ok(redirect(&format!("{}?done=trimmed", Tab::PARTITIONS.path(page.name()))))
}

/// Renders what adding partitions does to a topic's queues.
pub(in crate::web) fn warnings(warnings: &[String]) -> Html {
    html! { @for warning in warnings { p { strong { "Warning:" } " " (warning) "." } } }
}

pub(in crate::web) async fn ask_to_delete(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
) -> PageResult {
    let id = web.service.partitions().topic_for(&caller.principal, &topic)?.id.clone();
    let change = Change::DeleteTopic(topic.clone());
    let preview = web.service.inspection().preview_loss(&caller.principal, change).await?;
    let content = html! {
        (confirm(&Confirmation {
            effect: findings::losses(&preview),
            is_destructive: true,
            action: &paths::topic(&topic, "/delete"),
            fields: &[(CONFIRMED, &id), (SHOWN, &shown(&preview))],
            button: "Delete topic",
            cancel: &Tab::SETTINGS.path(&topic),
        }))
        (command(&shell::command("broker-cli topic delete", &topic, "")))
    };
    Ok(web.topic_task(&caller, &topic, &format!("Delete {topic}?"), content))
}

pub(in crate::web) async fn delete(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &[CONFIRMED, SHOWN]).await?;
    let Some(topic_id) = fields.non_empty(CONFIRMED) else {
        return Ok(redirect(&paths::topic(&topic, "/delete")));
    };
    check_topic_id(topic_id, &web.service.partitions().topic_for(&caller.principal, &topic)?.id)?;
    let change = Change::DeleteTopic(topic.clone());
    if is_outdated(
        &fields,
        &web.service.inspection().preview_loss(&caller.principal, change).await?,
    ) {
        return Ok(redirect(&paths::topic(&topic, "/delete")));
    }
    web.service.topics().delete(&caller.principal, &topic).await?;
    Ok(redirect("/topics"))
}
