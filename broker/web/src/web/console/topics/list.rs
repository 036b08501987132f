//! The topic list, with server-side filtering, sorting and pagination.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use highwater_wire::v1;
use maud::{Html, html};

use crate::service::topic_config::TieringConfig;
use crate::service::{
    Action, TopicOrder, TopicView, is_internal, offset_range, replication_factor,
};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::ui::parts::{Tone, badge};
use crate::web::console::ui::rates::{self, TopicRates};
use crate::web::console::ui::text::{count, number, partial_sum, size, url_encode};
use crate::web::console::{PageResult, pages, select_page, table};
use crate::web::parameters::Parameters;

const TOPICS_PER_PAGE: usize = 100;
/// Up to this many matches are sorted. More are picked from the prepared order of all topics.
const SORTED_MATCHES_MAX: usize = 500;

/// The values of the `sort` parameter, and their column headings.
const SORTS: [(&str, &str); 4] =
    [("name", "Name"), ("partitions", "Partitions"), ("events", "Events"), ("size", "Size")];

/// The totals of a topic's partitions, as reported by their leaders.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::web) struct TopicTotals {
    events: i64,
    bytes: u64,
    /// Partitions whose leaders did not respond.
    unavailable: usize,
}

impl TopicTotals {
    pub(in crate::web) fn add(&mut self, partition: &v1::Partition) {
        match offset_range(partition) {
            Some(offsets) => {
                self.events += offsets.end - offsets.start;
                self.bytes += partition.size_bytes;
            }
            None => self.unavailable += 1,
        }
    }

    pub(in crate::web) fn events(self) -> String {
        partial_sum(self.events, self.unavailable, number)
    }

    pub(in crate::web) fn size(self) -> String {
        partial_sum(self.bytes, self.unavailable, size)
    }
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let parameters = Parameters::read(query(request.uri()), &["q", "sort", "page", "internal"])?;
    let name_filter = parameters.non_empty("q").unwrap_or_default().to_lowercase();
    let with_internal = parameters.non_empty("internal").is_some();
    let sort = parameters.non_empty("sort").unwrap_or("name");
    let index = web.service.cluster().current_cluster(&caller.principal)?.topic_index();
    let is_wanted = |topic: &&Arc<TopicView>| {
        (with_internal || !is_internal(&topic.name))
            && contains_in_any_case(&topic.name, &name_filter)
    };
    let mut matches = index.search(&name_filter, with_internal);
    let (page, page_count) = select_page(&parameters, matches.len(), TOPICS_PER_PAGE)?;
    let first = (page - 1) * TOPICS_PER_PAGE;
    let statistics = match sort {
        "events" | "size" => Some(web.service.monitoring().statistics(&caller.principal).await),
        _ => None,
    };
    let topics: Vec<Arc<TopicView>> = if let Some(statistics) = &statistics
        && matches.len() > SORTED_MATCHES_MAX
    {
        let order = if sort == "events" { TopicOrder::Events } else { TopicOrder::Size };
        let sorted = statistics.topics_by(order).map(|it| &it.topic).filter(is_wanted);
        sorted.skip(first).take(TOPICS_PER_PAGE).cloned().collect()
    } else {
        let events = |name: &str| statistics.as_ref()?.topic(name).map(|it| it.events.known);
        let bytes = |name: &str| statistics.as_ref()?.topic(name).map(|it| it.size_bytes.known);
        match sort {
            "partitions" => matches.sort_by_key(|it| Reverse(it.partitions)),
            "events" => matches.sort_by_cached_key(|it| Reverse(events(&it.view.name))),
            "size" => matches.sort_by_cached_key(|it| Reverse(bytes(&it.view.name))),
            _ => {}
        }
        matches.iter().skip(first).take(TOPICS_PER_PAGE).map(|it| Arc::clone(&it.view)).collect()
    };
    let (sums, rates, remote) = futures::join!(
        sums(&web, &caller, &topics),
        rates::of_topics(&web, &caller, &topics),
        remote_sums(&web, &caller, &topics)
    );
    let link = |sort: &str, page: usize| {
        let internal = if with_internal { "&internal=1" } else { "" };
        format!(
            "/topics?q={}&sort={}&page={page}{internal}",
            url_encode(&name_filter),
            url_encode(sort)
        )
    };
    let marks = |topic: &TopicView| {
        let is_mirrored = web.service.mirrors().mirror_of(&caller.principal, &topic.name).is_some();
        html! { @if is_mirrored { " " (badge(Tone::Neutral, "read-only")) } }
    };
    let main = html! {
        div.title {
            h1 { "Topics" }
            @if web.may(&caller, Action::CreateSomeTopic) { a.button.primary href="/new-topic" { "New topic" } }
        }
        form.filter method="get" role="search" {
            label.wide { "Name contains" input type="search" name="q" value=(name_filter); }
            label.check { input type="checkbox" name="internal" value="1" checked[with_internal]; "Include internal topics" }
            button { "Search" }
        }
        p.none { (count(i64::try_from(matches.len()).unwrap_or(i64::MAX), "topic")) }
        (table("Topics", rows(&topics, &sums, &remote, &rates, marks, sort, |sort| link(sort, 1))))
        (pages(page, page_count, |page| link(sort, page)))
    };
    Ok(web.page(&caller, "/topics", "Topics", main))
}

/// Topic names are ASCII. This may run for many topics, so it allocates nothing.
fn contains_in_any_case(name: &str, part: &str) -> bool {
    part.is_empty()
        || name.as_bytes().windows(part.len()).any(|it| it.eq_ignore_ascii_case(part.as_bytes()))
}

async fn sums(
    web: &Web,
    caller: &Caller,
    topics: &[Arc<TopicView>],
) -> HashMap<String, TopicTotals> {
    let mut sums: HashMap<String, TopicTotals> = HashMap::new();
    for (topic, partition) in
        web.service.partitions().partition_states(&caller.principal, topics).await
    {
        sums.entry(topic).or_default().add(&partition);
    }
    sums
}

/// Returns the sizes of the tiered topics in the object store.
async fn remote_sums(
    web: &Web,
    caller: &Caller,
    topics: &[Arc<TopicView>],
) -> HashMap<String, TopicTotals> {
    let mut sums: HashMap<String, TopicTotals> = HashMap::new();
    if !topics.iter().any(|topic| TieringConfig::read(&topic.config).is_enabled) {
        return sums;
    }
    let status = web.service.remote().status(&caller.principal, "").await;
    for partition in status.unwrap_or_default().partitions {
        let sum = sums.entry(partition.topic.clone()).or_default();
        sum.bytes += partition.remote_bytes;
        sum.unavailable += usize::from(!partition.is_known());
    }
    sums
}

fn rows(
    topics: &[Arc<TopicView>],
    sums: &HashMap<String, TopicTotals>,
    remote: &HashMap<String, TopicTotals>,
    rates: &HashMap<String, TopicRates>,
    marks: impl Fn(&TopicView) -> Html,
    sort: &str,
    link: impl Fn(&str) -> String,
) -> Html {
    html! {
        table.stack {
            thead { tr {
                @for (name, heading) in SORTS {
                    th scope="col" .number[name != "name"]
                        aria-sort=[(sort == name).then_some(if name == "name" { "ascending" } else { "descending" })] {
                        a href=(link(name)) { (heading) }
                    }
                }
                @for heading in ["Published", "Consumed", "Replicas"] { th.number scope="col" { (heading) } }
            } }
            tbody {
                @for topic in topics {
                    @let sum = sums.get(&topic.name).copied().unwrap_or_default();
                    tr {
                        th scope="row" { a href={ "/topics/" (url_encode(&topic.name)) } { (topic.name) } (marks(topic.as_ref())) }
                        td.number data-label="Partitions" { (number(topic.partitions.len())) }
                        td.number data-label="Events" {
                            (sum.events())
                            @if sum.unavailable > 0 { " " span.bad { "(" (sum.unavailable) " without leader)" } }
                        }
                        td.number data-label="Size" {
                            (sum.size())
                            @if let Some(remote) = remote.get(&topic.name) { " (" (remote.size()) " remote)" }
                        }
                        td.number data-label="Published" { (rates[&topic.name].published()) }
                        td.number data-label="Consumed" { (rates[&topic.name].consumed()) }
                        td.number data-label="Replicas" { (replication_factor(topic)) }
                    }
                }
                @if topics.is_empty() { tr { td colspan="7" { "No topics found." } } }
            }
        }
    }
}
