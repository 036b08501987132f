//! A topic's partitions, and the forms that add partitions and change the replication factor.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use highwater_wire::shell;
use highwater_wire::v1;
use maud::{Html, html};

use super::deletion;
use super::topic::{Tab, TopicPage};
use crate::service::{Action, offset_range, replication_factor};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::form::{CONFIRMED, Confirmation, Form, confirm};
use crate::web::console::ui::form::{SHOWN, is_outdated, shown};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{UNKNOWN, count, number, number_if_known, size};
use crate::web::console::{command, done, head, redirect, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The most partitions whose damage the page describes.
const DAMAGED_SHOWN_MAX: usize = 10;

const DONE: [(&str, &str); 3] = [
    ("added", "The partitions were added."),
    (
        "replication",
        "The replication factor is being changed. New replicas copy their data in the background.",
    ),
    ("trimmed", "The events were deleted."),
];

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let notice = done(request.uri(), &DONE)?;
    let page = TopicPage::load(&web, &caller, &topic).await?;
    Ok(render(&page, &scrubs(&page).await?, notice, &Form::default()))
}

/// Shows the page again with the form that failed, or passes a success on.
pub(in crate::web) async fn or_form(
    outcome: Result<Response, HttpError>,
    web: &Web,
    caller: &Caller,
    topic: &str,
    fields: &Parameters,
) -> Result<Response, HttpError> {
    let Err(error) = outcome else { return outcome };
    let page = TopicPage::load(web, caller, topic).await?;
    Ok(render(&page, &scrubs(&page).await?, html! {}, &Form::submitted(fields, Some(&error))))
}

async fn scrubs(page: &TopicPage<'_>) -> Result<Vec<v1::PartitionScrub>, HttpError> {
    let topics = vec![page.name().to_owned()];
    Ok(page.web.service.remote().scrubs(&page.caller.principal, topics, false).await?)
}

/// The three forms have no field name in common, so they share one state.
fn render(
    page: &TopicPage<'_>,
    scrubs: &[v1::PartitionScrub],
    notice: Html,
    form: &Form<'_>,
) -> Response {
    let (topic, described) = (page.name(), &page.described);
    let content = html! {
        (notice)
        div id="partitions" data-refresh[!form.is_rejected()] {
            (table("Partitions", partition_table(&described.partitions)))
            @if !page.tiers.is_empty() {
                h2 { "Tiered storage" }
                // An outage fails every partition, so one example is enough.
                @if let Some(failed) = page.tiers.iter().find(|it| !it.error.is_empty()) {
                    p.notice.bad { "Partition " (failed.partition) ": " (failed.error) }
                }
                @for (partition, damage) in scrubs.iter().filter_map(|it| Some((it.partition, it.describe_damage()?))).take(DAMAGED_SHOWN_MAX) {
                    p.notice.bad { "Partition " (partition) ": " (damage) "." }
                }
                (table("Tiered storage", tier_table(&page.tiers, scrubs)))
            }
        }
        div.cards {
            @if page.may(Action::AddPartitions) {
                form.card method="post" action=(Tab::PARTITIONS.path(topic)) {
                    h2 { "Add partitions" }
                    (form.text("partitions", "Partitions in total").required()
                        .value(&described.partitions.len().to_string())
                        .hint("More partitions let more consumers share the topic."))
                    button { "Add partitions…" }
                }
            }
            @if page.may(|_| Action::AlterCluster) {
                form.card method="post" action=(paths::topic(topic, "/replication")) {
                    h2 { "Change replication" }
                    (form.text("replication_factor", "Replicas of each partition").required()
                        .value(&described.replication_factor.to_string())
                        .hint("Three replicas survive the loss of one node, and five of two."))
                    button { "Change replication…" }
                }
            }
            @if page.may(Action::TrimTopic) { (deletion::trim_form(topic, form)) }
        }
        (form.alert())
    };
    form.respond(page.render(Tab::PARTITIONS, content))
}

fn partition_table(partitions: &[v1::Partition]) -> Html {
    let list = |nodes: &[u64]| nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let state = |partition: &v1::Partition| match partition.state() {
        v1::PartitionState::Healthy => "healthy",
        v1::PartitionState::UnderReplicated => "under-replicated",
        v1::PartitionState::Leaderless => "no leader",
        v1::PartitionState::Quarantined => "a replica is quarantined",
        v1::PartitionState::Unspecified => "leader not responding",
    };
    html! {
        table.stack {
            (head(&[
                Text("Partition"), Text("State"), Text("Leader"), Text("Replicas"), Text("In sync"),
                Number("First offset"), Number("Next offset"), Number("Size"),
            ]))
            tbody {
                @for it in partitions {
                    @let offsets = offset_range(it);
                    tr {
                        th scope="row" { span.narrow { "Partition " } (it.partition) }
                        @let is_degraded = matches!(it.state(), v1::PartitionState::UnderReplicated | v1::PartitionState::Quarantined);
                        td data-label="State" .busy[is_degraded] .bad[offsets.is_none()] { (state(it)) }
                        td data-label="Leader" { @if it.leader == 0 { "-" } @else { "node " (it.leader) } }
                        td data-label="Replicas" { (list(&it.replicas)) }
                        td data-label="In sync" { (list(&it.in_sync)) }
                        td.number data-label="First offset" { (number_if_known(offsets.as_ref().map(|offsets| offsets.start))) }
                        td.number data-label="Next offset" { (number_if_known(offsets.as_ref().map(|offsets| offsets.end))) }
                        td.number data-label="Size" { @if offsets.is_some() { (size(it.size_bytes)) } @else { (UNKNOWN) } }
                    }
                }
            }
        }
    }
}

fn tier_table(partitions: &[v1::RemotePartitionStatus], scrubs: &[v1::PartitionScrub]) -> Html {
    let scrub_state = |partition: u32| {
        let found = scrubs.binary_search_by_key(&partition, |scrub| scrub.partition);
        found.map_or("unknown", |at| scrubs[at].state_name())
    };
    html! {
        table.stack {
            (head(&[
                Text("Partition"), Text("Uploads"), Number("First local offset"), Number("Next to upload"),
                Number("Local size"), Number("Remote size"), Text("Objects"),
            ]))
            tbody { @for it in partitions { tr {
                th scope="row" { span.narrow { "Partition " } (it.partition) }
                td data-label="Uploads" .bad[it.is_stalled] { (it.state_name()) }
                @for (label, value) in [
                    ("First local offset", number(it.local_start_offset)),
                    ("Next to upload", number(it.pending_start_offset)),
                    ("Local size", size(it.local_bytes)),
                    ("Remote size", size(it.remote_bytes)),
                ] {
                    td.number data-label=(label) { @if it.is_known() { (value) } @else { (UNKNOWN) } }
                }
                @let objects = scrub_state(it.partition);
                td data-label="Objects" .bad[objects == "damaged"] { (objects) }
            } } }
        }
    }
}

fn positive(fields: &Parameters, name: &str) -> Result<u32, HttpError> {
    let number = fields.number(name)?.filter(|number| *number > 0);
    number.ok_or_else(|| HttpError::invalid(name, "must be a whole number above 0"))
}

pub(in crate::web) async fn add(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &["partitions", CONFIRMED, SHOWN]).await?;
    let outcome = try_add(&web, &caller, &topic, &fields).await;
    or_form(outcome, &web, &caller, &topic, &fields).await
}

async fn try_add(
    web: &Web,
    caller: &Caller,
    topic: &str,
    fields: &Parameters,
) -> Result<Response, HttpError> {
    let (partitions, tab) = (positive(fields, "partitions")?, Tab::PARTITIONS.path(topic));
    let request =
        v1::TopicServiceUpdateRequest { name: topic.to_owned(), partitions, ..Default::default() };
    let update = web.service.topics().begin_update(&caller.principal, request).await?;
    let (current, _) = update.size()?;
    if partitions as usize <= current {
        let why = format!("must be more than the current {current}; partitions cannot be removed");
        return Err(HttpError::invalid("partitions", why));
    }
    let preview =
        web.service.inspection().preview_update(&caller.principal, &update.plan().await?).await?;
    if fields.boolean(CONFIRMED)? && !is_outdated(fields, &preview) {
        update.apply().await?;
        return Ok(redirect(&format!("{tab}?done=added")));
    }
    let warnings = Vec::from_iter(preview.losses.iter().map(|it| it.text.clone()));
    let content = html! {
        (confirm(&Confirmation {
            effect: html! {
                "Most keys will map to another partition, so a key's new events can be consumed before its older ones. "
                strong { "Partitions cannot be removed again." }
                (deletion::warnings(&warnings))
            },
            is_destructive: !warnings.is_empty(),
            action: &tab,
            fields: &[("partitions", &partitions.to_string()), (CONFIRMED, "true"), (SHOWN, &shown(&preview))],
            button: "Add partitions",
            cancel: &tab,
        }))
        (command(&shell::command("broker-cli topic alter", topic, &format!(" --partitions {partitions}"))))
    };
    let title = format!("Grow {topic} from {current} to {partitions} partitions?");
    Ok(web.topic_task(caller, topic, &title, content).into_response())
}

pub(in crate::web) async fn replicate(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &["replication_factor", CONFIRMED]).await?;
    let outcome = try_replicate(&web, &caller, &topic, &fields).await;
    or_form(outcome, &web, &caller, &topic, &fields).await
}

async fn try_replicate(
    web: &Web,
    caller: &Caller,
    topic: &str,
    fields: &Parameters,
) -> Result<Response, HttpError> {
    let (factor, tab) = (positive(fields, "replication_factor")?, Tab::PARTITIONS.path(topic));
    let validate_only = !fields.boolean(CONFIRMED)?;
    let request = v1::SetReplicationFactorRequest {
        topic: topic.to_owned(),
        replication_factor: factor,
        validate_only,
    };
    let changed =
        web.service.cluster().set_replication_factor(&caller.principal, request.clone()).await?;
    if !validate_only {
        return Ok(redirect(&format!("{tab}?done=replication")));
    }
    if changed.changed_partitions == 0 {
        // There is nothing to ask about, but the number now counts as the user's choice.
        let request = v1::SetReplicationFactorRequest { validate_only: false, ..request };
        web.service.cluster().set_replication_factor(&caller.principal, request).await?;
        return Ok(redirect(&format!("{tab}?done=replication")));
    }
    let current =
        replication_factor(&*web.service.partitions().topic_for(&caller.principal, topic)?);
    let is_lower = factor < current;
    let content = html! {
        (confirm(&Confirmation {
            effect: html! {
                @if is_lower { "This deletes copies of " } @else { "This copies " }
                (count(changed.changed_partitions.into(), "partition")) ". "
                strong { @match (factor - 1) / 2 {
                    0 if factor == 1 => "Losing one disk will then lose events.",
                    0 => "A partition will then be unavailable while either of its nodes is down.",
                    nodes => { "The topic will then survive the loss of " (count(nodes.into(), "node")) "." }
                } }
            },
            is_destructive: is_lower,
            action: &paths::topic(topic, "/replication"),
            fields: &[("replication_factor", &factor.to_string()), (CONFIRMED, "true")],
            button: "Change replication",
            cancel: &tab,
        }))
        (command(&shell::command("broker-cli topic alter", topic, &format!(" --replication-factor {factor}"))))
    };
    let title = format!("Change the replication factor of {topic} from {current} to {factor}?");
    Ok(web.topic_task(caller, topic, &title, content).into_response())
}
