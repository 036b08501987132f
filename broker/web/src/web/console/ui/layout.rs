//! The frame of every page: the navigation bar, the user's name and the footer.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{DOCTYPE, Html, html};

use super::{navigation, parts, paths};
use crate::access::AuthMethod;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::assets;
use crate::web::http_error::HttpError;

/// A whole page, as the body of a response.
pub(in crate::web) type Document = axum::response::Html<String>;

impl Web {
    /// Wraps `main` in the page layout, and marks `section` as current in the navigation bar.
    pub(in crate::web) fn page(
        &self,
        caller: &Caller,
        section: &str,
        title: &str,
        main: Html,
    ) -> Document {
        let navigation = html! {
            (navigation::links(section, |action| self.may(caller, action)))
            (self.account(caller))
        };
        let main = html! {
            @if self.is_read_only() {
                p.notice {
                    "This console is read-only, because other machines can reach it and authentication is not enforced. "
                    "Use " code { "broker-cli" } " to make changes, or set " code { "web.allow_changes" } "."
                }
            }
            (main)
        };
        self.document(title, navigation, main)
    }

    /// Renders a page with one form or question about a topic.
    pub(in crate::web) fn topic_task(
        &self,
        caller: &Caller,
        topic: &str,
        title: &str,
        content: Html,
    ) -> Document {
        let main = html! {
            p.crumbs { a href=(paths::topic(topic, "")) { (topic) } }
            h1 { (title) }
            (content)
        };
        self.page(caller, "/topics", title, main)
    }

    /// Renders the user's name, and the way to log in or out.
    fn account(&self, Caller { principal, .. }: &Caller) -> Html {
        html! {
            @if *principal.auth_method() != AuthMethod::Anonymous {
                form.account method="post" action="/logout" {
                    span id="user" { (principal.name()) }
                    @if principal.session().is_some() { button.button { "Log out" } }
                }
            } @else if self.service.authentication().offers_sessions() {
                a.account href="/login" { "Log in" }
            }
        }
    }

    /// Renders a page. `bar` follows the product's name in the header.
    pub(in crate::web) fn document(&self, title: &str, bar: Html, main: Html) -> Document {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (title) " - Highwater" }
                    (assets::links())
                }
                body {
                    a.skip href="#main" { "Skip to content" }
                    header {
                        a.brand href="/" {
                            img src=(assets::url("icon.svg")) alt="" width="24" height="24";
                            "Highwater"
                        }
                        // A wide window always shows the menu, as a sidebar.
                        button.button type="button" popovertarget="menu" { "Menu" }
                        div id="menu" popover {
                            (bar)
                            select id="zone" aria-label="Time zone" hidden {
                                option value="local" { "Local time" }
                                option value="utc" { "UTC" }
                            }
                        }
                    }
                    main id="main" {
                        p.notice.busy id="stale" role="status" hidden { "This page is out of date, because the last refresh failed." }
                        (main)
                    }
                    footer {
                        span { "Node " (self.service.cluster().node_id()) " of cluster " (self.service.cluster().cluster_id()) ", version " (env!("CARGO_PKG_VERSION")) " (" (self.service.config.build.commit) ")" }
                    }
                }
            }
        };
        axum::response::Html(page.into_string())
    }

    /// Renders an error for a request that has not been authenticated.
    pub(in crate::web) fn error_page(&self, error: &HttpError) -> Response {
        let (title, main) = explain(error);
        (error.status(), self.document(title, html! {}, main)).into_response()
    }

    pub(in crate::web) fn error_page_for(&self, caller: &Caller, error: &HttpError) -> Document {
        let (title, main) = explain(error);
        self.page(caller, "", title, main)
    }
}

/// Returns the title and the content of an error page.
fn explain(error: &HttpError) -> (&'static str, Html) {
    let title = match error.status() {
        _ if error.may_have_been_written => "Outcome unknown",
        StatusCode::NOT_FOUND => "Not found",
        StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED => "Not allowed",
        status if status.is_server_error() => "Request failed",
        _ => "Request rejected",
    };
    let main = html! {
        h1 { (title) }
        (parts::alert(error))
        p { "Reason code: " code { (error.reason) } }
        a.button href="/" { "Go to the overview" }
    };
    (title, main)
}
