//! Changing, promoting, failing over and deleting a mirror, each after a page that shows the effect.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_wire::shell;
use highwater_wire::v1;
use maud::{Html, html};
use serde::Deserialize;

use super::{patterns, verification};
use crate::service::Action;
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::ui::form::{CONFIRMED, Form};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{UNKNOWN, number, timestamp};
use crate::web::console::{command, redirect};
use crate::web::http_error::HttpError;

/// How long the browser waits for a promotion or a failover.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(15);
/// How long it waits for the verification before one.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(6);

/// The last segment of a form's path.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Change {
    Alter,
    Promote,
    Failover,
    Delete,
}

impl Change {
    /// Returns the path segment, which is also the CLI's subcommand, and the label.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Alter => ("alter", "Change"),
            Self::Promote => ("promote", "Promote"),
            Self::Failover => ("failover", "Fail over"),
            Self::Delete => ("delete", "Delete"),
        }
    }

    fn path(self, mirror: &str) -> String {
        paths::mirror(mirror, &format!("/{}", self.names().0))
    }
}

pub(super) async fn ask(
    State(web): State<Arc<Web>>,
    PathParams((name, change)): PathParams<(String, Change)>,
    caller: Caller,
) -> Result<Response, HttpError> {
    let mirror = web.service.mirrors().describe(&caller.principal, &name).await?;
    let verification = verify(&web, &caller, &name, change, Vec::new()).await;
    Ok(render(&web, &caller, &mirror, verification.as_ref(), change, &Form::default()))
}

pub(super) async fn submit(
    State(web): State<Arc<Web>>,
    PathParams((name, change)): PathParams<(String, Change)>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &[patterns::FIELD, CONFIRMED]).await?;
    if !fields.boolean(CONFIRMED)? {
        return Ok(redirect(&change.path(&name)));
    }
    let error = match apply(&web, &caller, &name, change, patterns::read(&fields)).await {
        Ok(next_page) => return Ok(redirect(&next_page)),
        Err(error) => error,
    };
    let Ok(mirror) = web.service.mirrors().describe(&caller.principal, &name).await else {
        return Err(error);
    };
    let verification = verify(&web, &caller, &name, change, patterns::read(&fields)).await;
    let form = Form::submitted(&fields, Some(&error));
    Ok(render(&web, &caller, &mirror, verification.as_ref(), change, &form))
}

/// Verifies the topics of a switch. The page must appear in an outage too, so an error omits that.
async fn verify(
    web: &Web,
    caller: &Caller,
    name: &str,
    change: Change,
    patterns: Vec<String>,
) -> Option<v1::MirrorVerification> {
    let use_latest = match change {
        Change::Alter | Change::Delete => return None,
        Change::Promote => false,
        Change::Failover => true,
    };
    let timeout = Some(VERIFY_TIMEOUT);
    web.service.mirrors().verify(&caller.principal, name, patterns, use_latest, timeout).await.ok()
}

/// Makes the change, and returns the path of the page to show next.
async fn apply(
    web: &Web,
    Caller { principal, .. }: &Caller,
    name: &str,
    change: Change,
    patterns: Vec<String>,
) -> Result<String, HttpError> {
    let timeout = Some(SWITCH_TIMEOUT);
    let mirror = match change {
        Change::Alter => web.service.mirrors().alter(principal, name, patterns).await?,
        Change::Promote => {
            web.service.mirrors().promote(principal, name, patterns, timeout).await?
        }
        Change::Failover => {
            web.service.mirrors().failover(principal, name, patterns, timeout).await?
        }
        Change::Delete => {
            web.service.mirrors().delete(principal, name).await?;
            return Ok("/mirrors?done=deleted".to_owned());
        }
    };
    Ok(paths::mirror(&mirror.name, ""))
}

fn render(
    web: &Web,
    caller: &Caller,
    mirror: &v1::Mirror,
    verification: Option<&v1::MirrorVerification>,
    change: Change,
    form: &Form<'_>,
) -> Response {
    let (name, (subcommand, label)) = (mirror.name.as_str(), change.names());
    let (title, back) = (format!("{label} mirror {name}?"), paths::mirror(name, ""));
    let is_destructive = change == Change::Failover;
    let options =
        if change == Change::Alter { patterns::options(&mirror.patterns) } else { String::new() };
    let main = html! {
        p.crumbs { a href=(back) { (name) } }
        h1 { (title) }
        div.notice.bad[is_destructive] role="status" { (effect(mirror, change)) }
        @if matches!(change, Change::Promote | Change::Failover) { (verification::section(verification)) }
        @if web.may(caller, Action::AlterCluster) {
            form method="post" action=(change.path(name)) {
                input type="hidden" name=(CONFIRMED) value="true";
                @if change == Change::Alter {
                    (patterns::field(form).required().value(&mirror.patterns.join(" ")))
                } @else if change != Change::Delete {
                    (patterns::field(form).placeholder("all topics"))
                }
                (form.alert())
                div.actions {
                    button.danger[is_destructive] { (label) " mirror" }
                    a.button href=(back) { "Go back" }
                }
            }
            (command(&shell::command(&format!("broker-cli mirror {subcommand}"), name, &options)))
        } @else {
            p.notice { "You may not change this mirror here." }
        }
    };
    form.respond(web.page(caller, "/mirrors", &title, main))
}

fn effect(mirror: &v1::Mirror, change: Change) -> Html {
    let lag = mirror.lag().map_or_else(|| UNKNOWN.to_owned(), number);
    html! {
        @match change {
            Change::Alter => p { "Topics that match from now on are added. Those that are already mirrored stay mirrored." },
            Change::Promote => {
                p { strong { "Stop the source's producers and consumers first." } " The lag is " (lag) "." }
                p {
                    "Once everything has been copied, the topics become writable and copying stops permanently. "
                    "If that takes more than " (SWITCH_TIMEOUT.as_secs()) " seconds, nothing changes."
                }
            }
            Change::Failover => {
                p {
                    strong { @match mirror.recovery_point_ms {
                        Some(ms) => { "What the source received after " (timestamp(ms)) " may be missing." }
                        None => "There is no recovery point, so any event or offset may be missing.",
                    } }
                    " The lag is " (lag) "."
                }
                p {
                    "The topics become writable as they are, and copying stops permanently. If the source is available, "
                    a href=(Change::Promote.path(&mirror.name)) { "promote" } " instead."
                }
            }
            Change::Delete => p { "Its topics stay. Events that still arrive at the source are no longer reported." },
        }
    }
}
