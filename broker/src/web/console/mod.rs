//! The web console: its routes, page layout and shared components.
//!
//! Pages are rendered on the server. Only the live view and the copy buttons need JavaScript.

mod assets;
mod dead_letters;
mod event;
mod events;
mod group;
mod groups;
mod live;
mod nodes;
mod overview;
mod rates;
mod retention;
mod search;
mod text;
mod topic;
mod topics;
mod user;
mod users;

use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Redirect, Response};
use highwater_proto::v1::AuthState;
use maud::{DOCTYPE, Markup, html};

use super::Web;
use super::http_error::HttpError;
use super::route::{get, post};
pub(super) use rates::Rates;

/// The result of a page handler.
type PageResult = Result<Html<String>, HttpError>;

pub(super) fn routes() -> Router<Arc<Web>> {
    Router::new()
        .route("/", get(overview::show))
        .route("/topics", get(topics::show).merge(post(topics::create)))
        .route("/topics/{topic}", get(topic::show))
        .route("/topics/{topic}/live", get(live::show))
        .route("/topics/{topic}/publish", post(event::publish))
        .route("/topics/{topic}/retention", get(retention::preview).merge(post(retention::change)))
        .route("/topics/{topic}/return", post(dead_letters::requeue_all))
        .route("/topics/{topic}/{partition}/{offset}", get(event::show))
        .route("/topics/{topic}/{partition}/{offset}/value", get(event::download))
        .route("/topics/{topic}/{partition}/{offset}/again", post(event::publish_again))
        .route("/topics/{topic}/{partition}/{offset}/return", post(dead_letters::requeue))
        .route("/groups", get(groups::show))
        .route("/groups/{group}", get(group::show))
        .route("/groups/{group}/reset", get(group::preview).merge(post(group::reset)))
        .route("/nodes", get(nodes::show))
        .route("/users", get(users::show).merge(post(users::add)))
        .route("/users/{name}", get(user::show).merge(post(user::change)))
        .route("/assets/{name}", get(assets::serve))
}

/// The links in the navigation bar.
const SECTIONS: [(&str, &str); 5] = [
    ("/", "Overview"),
    ("/topics", "Topics"),
    ("/groups", "Groups"),
    ("/nodes", "Nodes"),
    ("/users", "Users"),
];

impl Web {
    /// Wraps `main` in the page layout, and marks `section` as current in the navigation bar.
    fn page(&self, section: &str, title: &str, main: Markup) -> Html<String> {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (title) " - Highwater" }
                    link rel="icon" type="image/svg+xml" href=(assets::url("icon.svg"));
                    link rel="stylesheet" href=(assets::url("console.css"));
                    script src=(assets::url("console.js")) defer {}
                }
                body {
                    a.skip href="#main" { "Skip to content" }
                    header {
                        a.brand href="/" {
                            img src=(assets::url("icon.svg")) alt="" width="24" height="24";
                            "Highwater"
                        }
                        nav aria-label="Main" {
                            @for (path, name) in SECTIONS {
                                a href=(path) aria-current=[(path == section).then_some("page")] { (name) }
                            }
                        }
                    }
                    main id="main" {
                        @if self.is_read_only() {
                            p.notice {
                                "This console is read-only, because other machines can reach it and authentication is not enforced. "
                                "Use "
                                code { "broker-cli" } " to make changes."
                            }
                        }
                        (main)
                    }
                    footer {
                        "Node " (self.service.node_id()) " of cluster " (self.service.cluster_id()) ", version " (env!("CARGO_PKG_VERSION"))
                    }
                }
            }
        };
        Html(page.into_string())
    }

    /// Renders an error page.
    pub(super) fn error_page(&self, error: &HttpError) -> Response {
        let status = error.status();
        let title = match status {
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED => "Not allowed",
            _ if status.is_server_error() => "Request failed",
            _ => "Request rejected",
        };
        let main = html! {
            h1 { (title) }
            p.notice.bad role="alert" { (error.detail) }
            p { "Reason code: " code { (error.reason) } ". Use your browser's back button to return." }
        };
        (status, self.page("", title, main)).into_response()
    }

    /// Returns whether the console is read-only: other machines can reach it, and authentication is
    /// not enforced.
    fn is_read_only(&self) -> bool {
        self.is_exposed && self.service.auth_state() != AuthState::On
    }

    /// Fails if the console is read-only.
    fn check_writable(&self) -> Result<(), HttpError> {
        if !self.is_read_only() {
            return Ok(());
        }
        let detail = "this console is read-only, because other machines can reach it and authentication is not enforced";
        Err(HttpError::new(StatusCode::FORBIDDEN, "READ_ONLY", detail))
    }
}

/// Redirects after a change, so that reloading the page does not repeat it.
fn redirect(path: &str) -> Response {
    Redirect::to(path).into_response()
}

/// Renders the CLI command that is equivalent to the form above it.
fn command(text: &str) -> Markup {
    html! {
        div.command {
            span { "Equivalent command" }
            code { (text) }
            button type="button" data-copy=(text) hidden { "Copy" }
        }
    }
}

/// Wraps a table in a region that scrolls horizontally, also by keyboard.
fn table(label: &str, table: Markup) -> Markup {
    html! { div.scroll role="region" aria-label=(label) tabindex="0" { (table) } }
}

/// A table column and its heading. Numbers are right-aligned.
enum Column {
    Text(&'static str),
    Number(&'static str),
}

/// Renders a table's header row.
fn head(columns: &[Column]) -> Markup {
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

/// Renders a form field with its label and hint.
fn field(label: &str, input: Markup, hint: &str) -> Markup {
    html! { label { (label) (input) @if !hint.is_empty() { small { (hint) } } } }
}

/// Renders the pagination links.
fn pages(page: usize, pages: usize, link: impl Fn(usize) -> String) -> Markup {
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
