//! The frame of a topic's pages, and the tabs that show one list each.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use highwater_wire::v1;
use maud::{Html, html};

use super::list::TopicTotals;
use super::settings;
use crate::service::{Action, TopicView, is_internal};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::events::browse;
use crate::web::console::ui::layout::Document;
use crate::web::console::ui::rates::{self, TopicRates};
use crate::web::console::ui::text::{partial_sum, size};
use crate::web::console::ui::{parts, paths};
use crate::web::console::{PageResult, groups, queues, schedules, schemas};
use crate::web::http_error::HttpError;

/// A tab of a topic's page: the end of its path, and its label.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::web) struct Tab(&'static str, &'static str);

impl Tab {
    const EVENTS: Self = Self("", "Events");
    pub(super) const ACTIVITY: Self = Self("/activity", "Activity");
    const GROUPS: Self = Self("/groups", "Groups");
    const QUEUES: Self = Self("/queues", "Queues");
    const SCHEDULES: Self = Self("/schedules", "Schedules");
    const SCHEMAS: Self = Self("/schemas", "Schemas");
    pub(in crate::web) const PARTITIONS: Self = Self("/partitions", "Partitions");
    pub(in crate::web) const SETTINGS: Self = Self("/settings", "Settings");
    const ALL: [Self; 8] = [
        Self::EVENTS,
        Self::ACTIVITY,
        Self::GROUPS,
        Self::QUEUES,
        Self::SCHEDULES,
        Self::SCHEMAS,
        Self::PARTITIONS,
        Self::SETTINGS,
    ];

    pub(in crate::web) fn path(self, topic: &str) -> String {
        paths::topic(topic, self.0)
    }
}

/// A topic as its pages show it to one caller.
pub(in crate::web) struct TopicPage<'a> {
    pub(in crate::web) web: &'a Web,
    pub(in crate::web) caller: &'a Caller,
    pub(in crate::web) view: Arc<TopicView>,
    pub(in crate::web) described: v1::Topic,
    rates: TopicRates,
    /// The mirror that makes the topic read-only.
    pub(super) mirror: Option<String>,
    /// Empty unless the topic is tiered.
    pub(super) tiers: Vec<v1::RemotePartitionStatus>,
}

impl<'a> TopicPage<'a> {
    pub(in crate::web) async fn load(
        web: &'a Web,
        caller: &'a Caller,
        topic: &str,
    ) -> Result<Self, HttpError> {
        let view = web.service.partitions().topic_for(&caller.principal, topic)?;
        let described = web.service.partitions().get_topic(&caller.principal, topic).await?;
        let rates = rates::of_topics(web, caller, std::slice::from_ref(&view)).await[&view.name];
        let mirror = web.service.mirrors().mirror_of(&caller.principal, topic);
        let tiers = web.service.remote().status(&caller.principal, topic).await?.partitions;
        Ok(Self { web, caller, view, described, rates, mirror, tiers })
    }

    pub(in crate::web) fn name(&self) -> &str {
        &self.view.name
    }

    pub(in crate::web) fn totals(&self) -> TopicTotals {
        let mut totals = TopicTotals::default();
        self.described.partitions.iter().for_each(|partition| totals.add(partition));
        totals
    }

    /// Whether to offer a change of this topic. The broker manages its internal topics itself.
    pub(in crate::web) fn may<'n>(&'n self, action: impl FnOnce(&'n str) -> Action<'n>) -> bool {
        !is_internal(self.name()) && self.web.may(self.caller, action(self.name()))
    }

    pub(in crate::web) fn render(&self, current: Tab, content: Html) -> Document {
        let (name, totals) = (self.name(), self.totals());
        let tabs = Tab::ALL.into_iter().filter(|tab| *tab != Tab::EVENTS || self.has_events_tab());
        let tabs: Vec<_> = tabs.map(|tab| (tab.path(name), tab.1)).collect();
        let main = html! {
            div.title.topic-title {
                p.crumbs { a href="/topics" { "Topics" } }
                h1 { (name) }
                @if self.may(Action::Publish) {
                    a.button href=(paths::topic(name, "/publish")) { "Publish an event" }
                }
            }
            @if let Some(mirror) = &self.mirror {
                p.notice {
                    "This topic is read-only until mirror "
                    @if self.web.may(self.caller, Action::SeeCluster) {
                        a href=(paths::mirror(mirror, "")) { (mirror) }
                    } @else { strong { (mirror) } }
                    " is promoted or failed over."
                }
            }
            dl.facts id="topic-facts" data-refresh[current == Tab::ACTIVITY] {
                div { dt { "Events" } dd { (totals.events()) } }
                @if self.tiers.is_empty() {
                    div { dt { "Size" } dd { (totals.size()) } }
                } @else {
                    div { dt { "Local size" } dd { (totals.size()) } }
                    div { dt { "Remote size" } dd { (self.remote_size()) } }
                }
                div { dt { "Published" } dd { (self.rates.published()) } }
                div { dt { "Consumed" } dd { (self.rates.consumed()) } }
                div { dt { "Read" } dd { (self.rates.read()) } }
                div { dt { "Partitions" } dd { (self.described.partitions.len()) } }
                div { dt { "Replicas" } dd { (self.described.replication_factor) } }
                @if let Some(retention) = settings::retention_summary(&self.described.config) {
                    div { dt { "Retention" } dd { (retention) } }
                }
            }
            (parts::tabs("Topic", &tabs, current.1))
            (content)
        };
        self.web.page(self.caller, "/topics", name, main)
    }

    fn remote_size(&self) -> String {
        let bytes: u64 = self.tiers.iter().map(|it| it.remote_bytes).sum();
        partial_sum(bytes, self.tiers.iter().filter(|it| !it.is_known()).count(), size)
    }

    fn has_events_tab(&self) -> bool {
        self.web.may(self.caller, Action::Consume(self.name())) || self.may(Action::Publish)
    }
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<(StatusCode, Document), HttpError> {
    let page = TopicPage::load(&web, &caller, &topic).await?;
    let query = request.uri().query().unwrap_or_default().to_owned();
    let (status, events) = browse::show(&web, &caller, &page.described, &query).await?;
    let events = html! { div id="events" { (events) } };
    Ok((status, page.render(Tab::EVENTS, events)))
}

pub(in crate::web) async fn show_groups(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
) -> PageResult {
    let page = TopicPage::load(&web, &caller, &topic).await?;
    let groups = groups::list::of_topic(&web, &caller, &topic).await?;
    Ok(page.render(Tab::GROUPS, html! { div id="readers" data-refresh { (groups) } }))
}

pub(in crate::web) async fn show_schemas(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
) -> PageResult {
    let page = TopicPage::load(&web, &caller, &topic).await?;
    Ok(page.render(Tab::SCHEMAS, schemas::list::of_topic(&web, &caller, &topic).await?))
}

pub(in crate::web) async fn show_queues(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
) -> PageResult {
    let page = TopicPage::load(&web, &caller, &topic).await?;
    let list = queues::list::of_topic(&web, &caller, &topic).await?;
    Ok(page.render(Tab::QUEUES, html! { div id="topic-queues" data-refresh { (list) } }))
}

pub(in crate::web) async fn show_schedules(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
) -> PageResult {
    let page = TopicPage::load(&web, &caller, &topic).await?;
    let list = schedules::list::of_topic(&web, &caller, &topic).await?;
    Ok(page.render(Tab::SCHEDULES, html! { div id="topic-schedules" data-refresh { (list) } }))
}
