//! The list of queues, with their backlog and why each is or is not delivering.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use highwater_wire::queue::matches_search;
use highwater_wire::v1;
use maud::{Html, html};

use super::states;
use crate::service::{Action, Statistics};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::parts::{self, Tone, badge};
use crate::web::console::ui::text::{UNKNOWN, number, partial_sum, url_encode};
use crate::web::console::ui::{paths, rates};
use crate::web::console::{PageResult, head, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// Each row's counts are requested from the leaders, so that a change shows at once.
const QUEUES_PER_PAGE: u32 = 20;
const ORDERS: [(&str, &str); 2] = [("name", "name"), ("backlog", "largest backlog")];

/// The queues that a list selects. An empty field selects all.
#[derive(Clone, Copy, Default)]
struct Selection<'a> {
    search: &'a str,
    topic: &'a str,
    is_by_backlog: bool,
    /// The last queue of the previous page.
    after: &'a str,
}

impl Selection<'_> {
    fn url(self, after: &str) -> String {
        let [search, topic, after] = [self.search, self.topic, after].map(url_encode);
        let sort = ORDERS[usize::from(self.is_by_backlog)].0;
        format!("/queues?search={search}&topic={topic}&sort={sort}&after={after}")
    }
}

pub(super) async fn show(State(web): State<Arc<Web>>, caller: Caller, uri: Uri) -> PageResult {
    let parameters = Parameters::read(query(&uri), &["after", "search", "topic", "sort", "done"])?;
    let text = |name| parameters.non_empty(name).unwrap_or_default();
    let is_by_backlog = match text("sort") {
        "" | "name" => false,
        "backlog" => true,
        _ => return Err(HttpError::invalid("sort", "must be name or backlog")),
    };
    let (search, topic) = (text("search"), text("topic"));
    let after = parameters.text("after").unwrap_or_default();
    let list = list(&web, &caller, Selection { search, topic, is_by_backlog, after }).await?;
    let form = Form::submitted(&parameters, None);
    let main = html! {
        div.title { h1 { "Queues" } (new_link(&web, &caller, topic)) }
        @if text("done") == "deleted" { p.notice.good role="status" { "The queue was deleted." } }
        form.filter method="get" action="/queues" role="search" {
            (form.text("search", "Search").search().placeholder("part of a queue's or topic's name"))
            @if !topic.is_empty() { (form.text("topic", "Topic")) }
            (form.select("sort", "Sort by", &ORDERS))
            button { "Show" }
        }
        (list)
    };
    Ok(web.page(&caller, "/queues", "Queues", main))
}

/// Renders the first queues of a topic.
pub(in crate::web) async fn of_topic(
    web: &Web,
    caller: &Caller,
    topic: &str,
) -> Result<Html, HttpError> {
    let list = list(web, caller, Selection { topic, ..Selection::default() }).await?;
    Ok(html! { (list) p { (new_link(web, caller, topic)) } })
}

fn new_link(web: &Web, caller: &Caller, topic: &str) -> Html {
    html! {
        @if web.may(caller, Action::CreateSomeQueue) {
            a.button.primary href={ "/new-queue" @if !topic.is_empty() { "?topic=" (url_encode(topic)) } } { "New queue" }
        }
    }
}

async fn select(
    web: &Web,
    caller: &Caller,
    statistics: &Statistics,
    Selection { search, topic, is_by_backlog, after }: Selection<'_>,
) -> Result<v1::SearchQueuesResponse, HttpError> {
    if !is_by_backlog {
        let list = v1::QueueServiceListRequest {
            topic: topic.to_owned(),
            after: after.to_owned(),
            count_max: QUEUES_PER_PAGE,
            with_counts: true,
        };
        let request = v1::SearchQueuesRequest { text: search.to_owned(), list: Some(list) };
        return Ok(web.service.queues().search(&caller.principal, request).await?);
    }
    let queues = || statistics.queues_by_depth().map(|it| &it.queue);
    let previous = if after.is_empty() { None } else { queues().position(|it| it.name == after) };
    let mut names: Vec<&str> = queues()
        .skip(previous.map_or(0, |index| index + 1))
        .filter(|it| {
            (topic.is_empty() || it.topic == topic) && matches_search(&it.name, &it.topic, search)
        })
        .map(|it| it.name.as_str())
        .take(QUEUES_PER_PAGE as usize + 1)
        .collect();
    let has_more = names.len() > QUEUES_PER_PAGE as usize;
    names.truncate(QUEUES_PER_PAGE as usize);
    let queues = web.service.queues().statuses_by_name(&caller.principal, &names).await;
    Ok(v1::SearchQueuesResponse { queues, has_more })
}

async fn list(web: &Web, caller: &Caller, selection: Selection<'_>) -> Result<Html, HttpError> {
    let statistics = web.service.monitoring().statistics(&caller.principal).await;
    let page = select(web, caller, &statistics, selection).await?;
    let last = page.queues.last().filter(|_| page.has_more);
    let last = last.and_then(|it| it.summary.as_ref()?.queue.as_ref());
    let rows = html! {
        table.stack {
            (head(&[
                Text("Queue"), Text("Topic"), Text("State"), Number("Ready"), Number("In flight"),
                Number("Delayed"), Number("Stuck"), Number("Dead letters"), Number("Published"),
                Number("Acknowledged"),
            ]))
            tbody { @for row in page.queues.iter().filter_map(|it| row(it, &statistics)) { (row) } }
        }
    };
    Ok(html! {
        section id="queues" data-refresh {
            @if page.queues.is_empty() {
                (parts::empty("No queues found", html! { "A queue delivers a topic's events one by one to competing workers." }))
            } @else {
                (table("Queues", rows))
            }
            @if last.is_some() || !selection.after.is_empty() {
                nav.pages aria-label="Pages of queues" {
                    @if !selection.after.is_empty() { a href=(selection.url("")) { "First" } }
                    @if let Some(last) = last { a rel="next" href=(selection.url(&last.name)) { "Next" } }
                }
            }
        }
    })
}

fn row(status: &v1::QueueStatus, statistics: &Statistics) -> Option<Html> {
    let (summary, outcomes) = (status.summary.as_ref()?, status.outcomes?);
    let (queue, counts) = (summary.queue.as_ref()?, summary.counts?);
    let sum = |count: u64| partial_sum(count, summary.partitions_missing as usize, number);
    let measured = statistics.queue(&queue.name).filter(|it| it.queue.id == queue.id);
    let [published, consumed] = measured.map_or_else(
        || [UNKNOWN; 2].map(str::to_owned),
        |it| [it.published, it.consumed].map(rates::rate),
    );
    Some(html! {
        tr {
            th scope="row" { a href=(paths::queue(&queue.name, "")) { (queue.name) } }
            td data-label="Topic" {
                @if queue.is_topic_deleted { (queue.topic) }
                @else { a href=(paths::topic(&queue.topic, "")) { (queue.topic) } }
            }
            td data-label="State" { (states::of_queue(summary, &outcomes)) }
            td.number data-label="Ready" { (sum(counts.ready)) }
            td.number data-label="In flight" { (sum(counts.in_flight)) }
            td.number data-label="Delayed" { (sum(counts.delayed)) }
            td.number data-label="Stuck" { (sum(counts.stuck)) }
            td.number data-label="Dead letters" { @match outcomes.waiting_letters {
                None => (UNKNOWN),
                Some(0) => "0",
                Some(waiting) => a href=(paths::queue(&queue.name, "/dead-letters")) {
                    (badge(Tone::Busy, format!("{} waiting", number(waiting))))
                },
            } }
            td.number data-label="Published" { (published) }
            td.number data-label="Acknowledged" { (consumed) }
        }
    })
}
