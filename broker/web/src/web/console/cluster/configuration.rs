//! The page that shows the configuration with which a node is running.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use highwater_wire::internal::NodeSetting;
use maud::{Html, html};

use crate::service::NodeId;
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::Text;
use crate::web::console::ui::form::Form;
use crate::web::console::ui::parts;
use crate::web::console::{PageResult, head, table};
use crate::web::parameters::Parameters;

pub(super) fn path(node: NodeId) -> String {
    format!("/nodes/{node}/configuration")
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(node): PathParams<NodeId>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    let parameters = Parameters::read(query(&uri), &["q"])?;
    let search = parameters.non_empty("q").unwrap_or_default().to_lowercase();
    let mut settings = web.service.monitoring().node_configuration(&caller.principal, node).await?;
    settings.retain(|setting| setting.key.to_lowercase().contains(&search));
    let (defaults, chosen): (Vec<_>, Vec<_>) =
        settings.iter().partition(|setting| setting.origin.is_empty());
    let title = format!("Configuration of node {node}");
    let form = Form::submitted(&parameters, None);
    let main = html! {
        p.crumbs { a href="/nodes" { "Nodes" } }
        h1 { (title) }
        p { "The node read these settings when it started. Secrets are shown as " code { "***" } "." }
        form.filter method="get" action=(path(node)) role="search" {
            (form.text("q", "Key contains").search())
            button { "Show" }
        }
        @if settings.is_empty() { (parts::empty("No settings found", html! { "No key contains that text." })) }
        (section("Set for this node", &chosen))
        (section("Defaults", &defaults))
    };
    Ok(web.page(&caller, "/nodes", &title, main))
}

fn section(title: &str, settings: &[&NodeSetting]) -> Html {
    let rows = html! {
        table.stack {
            (head(&[Text("Key"), Text("Value"), Text("Source")]))
            tbody {
                @for setting in settings {
                    tr {
                        th scope="row" { (setting.key) }
                        td data-label="Value" {
                            @if setting.value.is_empty() { span.none { "empty" } } @else { code { (setting.value) } }
                        }
                        td.none data-label="Source" {
                            @if setting.origin.is_empty() { "default" } @else { (setting.origin) }
                        }
                    }
                }
            }
        }
    };
    html! { @if !settings.is_empty() { h2 { (title) } (table(title, rows)) } }
}
