//! The page of one mirror: its progress, its topics, and what it does not copy.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use highwater_wire::quantity::format_duration;
use highwater_wire::shell;
use highwater_wire::v1::{self, MirroredTopicState};
use maud::{Html, html};

use super::verification;
use crate::service::Action;
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::parts::{self, Tone, badge};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{UNKNOWN, number, timestamp};
use crate::web::console::{PageResult, command, head, pages, select_page, table};
use crate::web::parameters::Parameters;

const TOPICS_PER_PAGE: usize = 100;
/// The most problems in one list. The CLI shows all of them.
const PROBLEMS_MAX: usize = 50;

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    let parameters = Parameters::read(query(&uri), &["page"])?;
    let mut mirror = web.service.mirrors().describe(&caller.principal, &name).await?;
    mirror.topics.sort_by_key(|it| {
        Reverse((it.state() == MirroredTopicState::Failed, it.unmirrored_offsets > Some(0)))
    });
    let (page, page_count) = select_page(&parameters, mirror.topics.len(), TOPICS_PER_PAGE)?;
    let (mirrors, use_latest) = (web.service.mirrors(), true);
    let verified = match mirror.is_stopped() {
        true => mirrors.verify(&caller.principal, &name, Vec::new(), use_latest, None).await.ok(),
        false => None,
    };
    let main = html! {
        p.crumbs { a href="/mirrors" { "Mirrors" } }
        div id="mirror" data-refresh {
            div.title {
                h1 { (name) " " (state_badge(mirror.state_name())) }
                @if web.may(&caller, Action::AlterCluster) { (actions(&mirror)) }
            }
            (summary(&mirror))
            @if mirror.is_stopped() { (verification::section(verified.as_ref())) }
            dl.facts { @for (label, value) in figures(&mirror) { div { dt { (label) } dd { (value) } } } }
            @if let Some(percent @ ..100) = mirror.copied_percent() {
                progress value=(percent) max="100" aria-label="Copied" {}
            }
            (properties(&mirror))
            h2 { "Topics" }
            @match mirror.topics.chunks(TOPICS_PER_PAGE).nth(page - 1) {
                Some(topics) => (table("Topics", topic_rows(topics))),
                None => p.none { "No matching topic has been found in the source." },
            }
            (pages(page, page_count, |page| paths::mirror(&name, &format!("?page={page}"))))
            h2 { "Not copied" }
            @if verified.is_none() { (problems(&mirror, false)) }
            p.none { "A mirror never copies users, permissions, pending schedules, fences or idempotency keys." }
        }
        (command(&shell::command("broker-cli mirror describe", &name, "")))
    };
    Ok(web.page(&caller, "/mirrors", &name, main))
}

/// Renders the state of a mirror or of one of its topics.
pub(super) fn state_badge(state: &str) -> Html {
    let tone = match state {
        "mirroring" => Tone::Good,
        "catching-up" | "stopping" => Tone::Busy,
        "degraded" | "failed" => Tone::Bad,
        _ => Tone::Neutral,
    };
    badge(tone, state)
}

/// Returns a mirror's main figures with their labels.
pub(super) fn figures(mirror: &v1::Mirror) -> [(&'static str, String); 5] {
    let (is_copying, lag) = (mirror.read_only_topics().next().is_some(), mirror.lag());
    let age_ms = mirror.recovery_point_ms.and(mirror.recovery_point_age_ms);
    [
        ("Topics", number(mirror.topics.len())),
        ("Copied", cell(is_copying, mirror.copied_percent().map(|it| format!("{it}%")))),
        ("Lag", cell(is_copying, lag.map(number))),
        ("Time left", cell(is_copying && lag != Some(0), mirror.remaining_ms.map(rounded))),
        ("Recovery point", age_ms.map_or_else(|| "none".to_owned(), |ms| rounded(ms) + " ago")),
    ]
}

/// Formats a duration, rounded up to seconds.
fn rounded(ms: u64) -> String {
    format_duration(ms.div_ceil(1_000).max(1).saturating_mul(1_000), 2)
}

/// Returns a value that may be unknown, or a dash if it does not apply.
fn cell(applies: bool, value: Option<String>) -> String {
    if applies { value.unwrap_or_else(|| UNKNOWN.to_owned()) } else { "-".to_owned() }
}

fn actions(mirror: &v1::Mirror) -> Html {
    let path = |end| paths::mirror(&mirror.name, end);
    html! {
        div.actions {
            @if mirror.is_discovering { a.button href=(path("/alter")) { "Change topics…" } }
            @if !mirror.is_stopped() {
                a.button href=(path("/promote")) { "Promote…" }
                a.button.danger href=(path("/failover")) { "Fail over…" }
            }
            @if mirror.read_only_topics().next().is_none() {
                a.button.danger href=(path("/delete")) { "Delete…" }
            }
        }
    }
}

fn summary(mirror: &v1::Mirror) -> Html {
    html! {
        @if mirror.is_stopped() {
            p.notice { "Copying has stopped, and the topics accept writes. Restart their clients against this cluster." }
        }
        @if mirror.topics.iter().any(|it| it.unmirrored_offsets > Some(0)) {
            p.notice.busy { "The source has unmirrored events, which will not be copied. Check that no producer still uses it." }
        }
        @if !mirror.is_stopped() && mirror.problems.iter().any(|it| it.is_blocking) {
            div.notice.bad { h2 { "Needs attention" } (problems(mirror, true)) }
        }
    }
}

fn properties(mirror: &v1::Mirror) -> Html {
    let source = &mirror.source_cluster_id;
    parts::properties(&[
        ("Patterns", html! { code { (mirror.patterns.join(" ")) } }),
        (
            "New topics",
            html! { @if mirror.is_discovering { "are added" } @else { "are not added" } },
        ),
        (
            "Schemas",
            html! { @if mirror.copies_schemas { "being copied" } @else { "not being copied" } },
        ),
        (
            "Source cluster",
            html! { @if source.is_empty() { (UNKNOWN) } @else { code { (source) } } },
        ),
        ("Recovery point", mirror.recovery_point_ms.map_or_else(|| html! { "-" }, timestamp)),
    ])
}

fn problems(mirror: &v1::Mirror, is_blocking: bool) -> Html {
    let all: Vec<_> = mirror.problems.iter().filter(|it| it.is_blocking == is_blocking).collect();
    html! {
        @if !all.is_empty() {
            ul.losses {
                @for it in all.iter().take(PROBLEMS_MAX) { li { (it.text) } }
                @if all.len() > PROBLEMS_MAX { li { "and " (number(all.len() - PROBLEMS_MAX)) " more" } }
            }
        }
    }
}

fn topic_rows(topics: &[v1::MirroredTopic]) -> Html {
    html! {
        table.stack {
            (head(&[
                Text("Topic"), Text("State"), Number("Partitions"), Number("Lag"), Number("Skipped"),
                Number("Unmirrored"),
            ]))
            tbody { @for it in topics {
                @let is_stopped = it.state() == MirroredTopicState::Stopped;
                tr {
                    th scope="row" { a href=(paths::topic(&it.name, "")) { (it.name) } }
                    td data-label="State" { (state_badge(it.state().name())) }
                    td.number data-label="Partitions" { (number(it.partitions.len())) }
                    td.number data-label="Lag" { (cell(!is_stopped, it.lag.map(number))) }
                    td.number.busy[it.skipped_offsets > 0] data-label="Skipped" { (number(it.skipped_offsets)) }
                    td.number.busy[it.unmirrored_offsets > Some(0)] data-label="Unmirrored" {
                        (cell(is_stopped, it.unmirrored_offsets.map(number)))
                    }
                }
            } }
        }
    }
}
