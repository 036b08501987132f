//! The web console: its routes and shared components.
//!
//! Pages are rendered on the server. Every task works without JavaScript, except the live view.

mod access;
mod assets;
mod cluster;
mod events;
mod groups;
mod mirrors;
mod queues;
mod schedules;
mod schemas;
mod sub_path;
mod topics;
mod transactions;
mod ui;

use std::sync::Arc;

use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Router, middleware};
use highwater_wire::v1::AuthState;
use maud::{Html, html};

use self::access::{quotas, session, user, users};
use self::cluster::{
    balance, clients, configuration, findings, maintenance, nodes, overview, rebalance,
};
use self::events::{browse, event, live, publish};
use self::groups::{group, group_changes};
use self::queues::requeue;
use self::schemas::{schema_diff, subject};
use self::topics::{activity, deletion, new_topic, partitions, settings, topic};
use self::transactions::transaction;
use self::ui::layout::Document;
use super::Web;
use super::caller::Caller;
use super::http_error::HttpError;
use super::parameters::Parameters;
use super::route::{get, post};
use crate::service::Action;
pub(super) use events::browse::Downloads;
pub(super) use sub_path::add_prefix;
pub(super) use ui::text::URL_ENCODE_SET;

/// The result of a page handler.
type PageResult = Result<Document, HttpError>;

pub(super) fn routes(web: &Arc<Web>) -> Router<Arc<Web>> {
    Router::new()
        .route("/", get(overview::show))
        .route("/attention", get(findings::show))
        .route("/topics", get(topics::list::show).merge(post(new_topic::create)))
        .route("/new-topic", get(new_topic::show))
        .route("/topics/{topic}", get(topic::show))
        .route("/topics/{topic}/download", get(browse::download))
        .route("/topics/{topic}/live", get(live::show))
        .route("/topics/{topic}/publish", get(publish::show).merge(post(publish::submit)))
        .route(
            "/topics/{topic}/retention",
            get(settings::change_retention).merge(post(settings::change_retention)),
        )
        .route("/topics/{topic}/settings", get(settings::show).merge(post(settings::save)))
        .route("/topics/{topic}/activity", get(activity::show))
        .route("/topics/{topic}/groups", get(topic::show_groups))
        .route("/topics/{topic}/queues", get(topic::show_queues))
        .route("/topics/{topic}/schedules", get(topic::show_schedules))
        .route("/topics/{topic}/schemas", get(topic::show_schemas))
        .route("/topics/{topic}/partitions", get(partitions::show).merge(post(partitions::add)))
        .route("/topics/{topic}/replication", post(partitions::replicate))
        .route("/topics/{topic}/trim", post(deletion::trim))
        .route("/topics/{topic}/delete", get(deletion::ask_to_delete).merge(post(deletion::delete)))
        .route("/topics/{topic}/return", get(requeue::ask).merge(post(requeue::many)))
        .route("/topics/{topic}/{partition}/{offset}", get(event::show))
        .route("/topics/{topic}/{partition}/{offset}/value", get(event::download))
        .route("/topics/{topic}/{partition}/{offset}/value.json", get(event::download_decoded))
        .route("/topics/{topic}/{partition}/{offset}/again", post(event::publish_again))
        .route("/topics/{topic}/{partition}/{offset}/return", post(requeue::one))
        .route("/groups", get(groups::list::show))
        .route("/groups/{group}", get(group::show))
        .route(
            "/groups/{group}/reset",
            get(group_changes::preview_reset).merge(post(group_changes::reset)),
        )
        .route(
            "/groups/{group}/delete",
            get(group_changes::preview_deletion).merge(post(group_changes::delete)),
        )
        .merge(mirrors::routes())
        .merge(queues::routes())
        .merge(schedules::routes())
        .route("/schemas", get(schemas::list::show))
        .route("/schemas/subject", get(subject::show))
        .route(
            "/schemas/register",
            get(schemas::register::show).merge(post(schemas::register::submit)),
        )
        .route(
            "/schemas/settings",
            get(schemas::settings::show).merge(post(schemas::settings::save)),
        )
        .route(
            "/schemas/delete",
            get(schemas::deletion::ask).merge(post(schemas::deletion::delete)),
        )
        .route("/schemas/diff", get(schema_diff::show))
        .route("/transactions", get(transactions::list::show))
        .route("/transactions/{name}", get(transaction::show))
        .route(
            "/transactions/{name}/abort",
            get(transaction::ask_to_abort).merge(post(transaction::abort)),
        )
        .route("/clients", get(clients::show))
        .route("/nodes", get(nodes::show))
        .route("/nodes/{node}/configuration", get(configuration::show))
        .route("/nodes/{node}/drain", get(maintenance::ask).merge(post(maintenance::drain)))
        .route("/nodes/{node}/undrain", post(maintenance::undo))
        .route("/balance", post(balance::switch))
        .route("/balance/cancel", post(balance::cancel))
        .route("/users", get(users::show).merge(post(users::add)))
        .route("/users/{name}", get(user::show).merge(post(user::change)))
        .route("/quotas", get(quotas::show).merge(post(quotas::save)))
        .route("/quotas/edit", get(quotas::edit))
        .route("/rebalance", get(rebalance::show).merge(post(rebalance::start)))
        .route_layer(middleware::from_fn_with_state(Arc::clone(web), session::authenticate))
        // These need no authentication.
        .route("/logout", post(session::log_out))
        .route("/login", get(session::show_login).merge(post(session::log_in)))
        .route("/assets/{name}", get(assets::serve))
}

impl Web {
    /// Whether to offer `action` to the caller.
    pub(in crate::web) fn may(&self, caller: &Caller, action: Action<'_>) -> bool {
        if let Action::Publish(topic) | Action::AddPartitions(topic) | Action::TrimTopic(topic) =
            action
            && self.service.mirrors().mirror_of(&caller.principal, topic).is_some()
        {
            return false;
        }
        !(action.is_change() && self.is_read_only())
            && self.service.authorizer().permits(&caller.principal, action)
    }

    /// Returns whether the listener is read-only: other machines can reach it, authentication is not
    /// enforced, and `web.allow_changes` is off.
    fn is_read_only(&self) -> bool {
        self.is_exposed
            && !self.service.config.web_options.allow_changes
            && self.service.authorizer().auth_state() != AuthState::On
    }

    /// Fails if the listener is read-only.
    pub(super) fn check_writable(&self) -> Result<(), HttpError> {
        if !self.is_read_only() {
            return Ok(());
        }
        let detail = "this listener is read-only, because other machines can reach it and authentication is not enforced; turn authorization on, or set web.allow_changes = true";
        Err(HttpError::new(StatusCode::FORBIDDEN, "READ_ONLY", detail))
    }
}

/// Redirects after a change, so that reloading the page does not repeat it.
fn redirect(path: &str) -> Response {
    Redirect::to(path).into_response()
}

/// Renders the message that the parameter `done` selects after such a redirect.
fn done(uri: &Uri, messages: &[(&str, &str)]) -> Result<Html, HttpError> {
    let query = Parameters::read(uri.query().unwrap_or_default().as_bytes(), &["done"])?;
    Ok(done_notice(&query, messages))
}

/// Renders the message that `done` selects, on a page that has other parameters too.
fn done_notice(query: &Parameters, messages: &[(&str, &str)]) -> Html {
    let message = messages.iter().find(|(name, _)| query.text("done") == Some(name));
    html! { @if let Some((_, text)) = message { p.notice.good role="status" { (text) } } }
}

/// Renders the CLI command that is equivalent to the form above it.
fn command(text: &str) -> Html {
    html! {
        div.command {
            span { "Equivalent command" }
            code { (text) }
            button type="button" data-copy=(text) hidden { "Copy" }
        }
    }
}

/// Wraps a table in a region that scrolls horizontally, also by keyboard.
fn table(label: &str, table: Html) -> Html {
    html! { div.scroll role="region" aria-label=(label) tabindex="0" { (table) } }
}

/// A table column and its heading. Numbers are right-aligned.
enum Column {
    Text(&'static str),
    Number(&'static str),
}

/// Renders a table's header row.
fn head(columns: &[Column]) -> Html {
    html! {
        thead { tr { @for column in columns {
            @match column {
                // A column of buttons. Screen readers would announce an empty `th`.
                Column::Text("") => td {},
                Column::Text(name) => th scope="col" { (name) },
                Column::Number(name) => th.number scope="col" { (name) },
            }
        } } }
    }
}

/// Returns the existing page that is nearest to the requested one, and the number of pages.
fn select_page(
    parameters: &Parameters,
    items: usize,
    items_per_page: usize,
) -> Result<(usize, usize), HttpError> {
    let page_count = items.div_ceil(items_per_page).max(1);
    Ok((parameters.number("page")?.unwrap_or(1).clamp(1, page_count), page_count))
}

/// Renders the pagination links.
fn pages(page: usize, pages: usize, link: impl Fn(usize) -> String) -> Html {
    html! {
        @if pages > 1 {
            nav.pages aria-label="Pages" {
                @if page > 1 { a rel="prev" href=(link(page - 1)) { "Previous" } }
                span { "Page " (page) " of " (pages) }
                @if page < pages { a rel="next" href=(link(page + 1)) { "Next" } }
            }
        }
    }
}
