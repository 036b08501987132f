//! A topic's Activity tab: its recent history, and everything that writes to it or reads from it.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::extract::State;
use futures::future::join_all;
use maud::{Html, html};

use super::topic::{Tab, TopicPage};
use crate::service::{HISTORY_INTERVAL, History, Measure, Subject};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::chart::{Chart, SERIES_MAX, Series};
use crate::web::console::ui::rates::per_second;
use crate::web::console::ui::text::{rounded, timestamp};
use crate::web::console::{PageResult, groups, head, queues, schedules, schemas, table};
use crate::web::http_error::HttpError;

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
) -> PageResult {
    let page = TopicPage::load(&web, &caller, &topic).await?;
    let (history, backlog, groups, queues, schemas, schedules) = futures::join!(
        web.service.monitoring().history(&caller.principal, Subject::Topic(&topic)),
        backlog_chart(&web, &caller, &topic),
        groups::list::of_topic(&web, &caller, &topic),
        queues::list::of_topic(&web, &caller, &topic),
        schemas::list::of_topic(&web, &caller, &topic),
        schedules::list::of_topic(&web, &caller, &topic),
    );
    let history = history?;
    let content = html! {
        div id="history" data-refresh {
            div.panels { (rate_chart(&history)) (backlog) }
            @if let Some(caveat) = &history.caveat { p.none { (caveat) } }
        }
        section id="topic-producers" data-refresh { h2 { "Producers" } (producers(&history)) }
        (section("topic-groups", "Consumer groups", groups))
        (section("topic-queues", "Queues", queues))
        (section("topic-schemas", "Schemas", schemas))
        (section("topic-schedules", "Schedules", schedules))
    };
    Ok(page.render(Tab::ACTIVITY, content))
}

/// Renders one section, or its error. One unavailable coordinator must not hide the others.
fn section(id: &str, title: &str, content: Result<Html, impl Into<HttpError>>) -> Html {
    let content = content.unwrap_or_else(|error| {
        let error: HttpError = error.into();
        html! { p.notice.busy { "This list is not available: " (error.detail) } }
    });
    html! { section id=(id) data-refresh { h2 { (title) } (content) } }
}

fn rate_chart(history: &History) -> Chart<'static> {
    let series = vec![
        Series::new("Published", history.series(Measure::Published)),
        Series::new("Consumed", history.series(Measure::Consumed)),
        Series::new("Read", history.series(Measure::Read)),
    ];
    Chart { title: "Rates", interval: HISTORY_INTERVAL, format: per_second, series }
}

/// Charts the groups and queues that have the most events waiting now.
async fn backlog_chart(web: &Web, caller: &Caller, topic: &str) -> Html {
    let statistics = web.service.monitoring().statistics(&caller.principal).await;
    let mut readers = Vec::new();
    for (group, backlog) in statistics.readers(topic) {
        // A group has one history for all of its topics.
        let scope = if group.topics.len() > 1 { " (all topics)" } else { "" };
        let waiting = u64::try_from(backlog.lag.known).unwrap_or(0);
        let label = format!("Group {}{scope}", group.name);
        readers.push((waiting, label, Subject::Group(&group.name), Measure::Lag));
    }
    for it in statistics.queues_of(topic) {
        let (waiting, name) = (it.summary.counts.unwrap_or_default().ready, &it.queue.name);
        readers.push((waiting, format!("Queue {name}"), Subject::Queue(name), Measure::Ready));
    }
    readers.sort_by_key(|(waiting, ..)| Reverse(*waiting));
    readers.truncate(SERIES_MAX);
    // Lines keep their colours when their ranks change.
    readers.sort_by(|a, b| a.1.cmp(&b.1));
    let mut series = Vec::new();
    for (_, label, subject, measure) in &readers {
        series.push(async move {
            let history = web.service.monitoring().history(&caller.principal, *subject).await;
            Series::new(label, history.map_or_else(|_| vec![None], |it| it.series(*measure)))
        });
    }
    let series = join_all(series).await;
    let chart =
        Chart { title: "Largest backlogs", interval: HISTORY_INTERVAL, format: rounded, series };
    html! { @if !readers.is_empty() { (chart) } }
}

fn producers(history: &History) -> Html {
    if history.producers.is_empty() {
        return html! { p.none { "No producer of the last hour is visible to you." } };
    }
    let or = |text: &str, missing: &str| {
        html! { @if text.is_empty() { span.none { (missing) } } @else { (text) } }
    };
    let rows = html! {
        table.stack {
            (head(&[Text("Client"), Text("User"), Text("Host"), Number("Published"), Text("Last event")]))
            tbody { @for it in &history.producers { tr {
                th scope="row" { (or(&it.client_id, "unnamed")) }
                td data-label="User" { (or(&it.user, "anonymous")) }
                td data-label="Host" { (it.host) }
                td.number data-label="Published" { (per_second(it.events_per_s)) }
                td.time data-label="Last event" { (timestamp(it.last_sent_at_ms)) }
            } } }
        }
    };
    table("Producers", rows)
}
