//! The page that shows the difference between two versions of a subject, line by line.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::Uri;
use highwater_wire::schema::LATEST_VERSION;
use highwater_wire::v1;
use maud::{Html, html};
use similar::{Change, ChangeTag, TextDiff};

use super::schema_text::{FormattedText, deleted_badge};
use super::versions::{fetch_version, read_name};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{count, number};
use crate::web::console::{PageResult, table};
use crate::web::http_error::{HttpError, required};
use crate::web::parameters::Parameters;

/// After this long the comparison settles for a difference that is correct, but not the shortest.
const TIME_MAX: Duration = Duration::from_secs(1);
/// The unchanged lines around each change.
const CONTEXT_LINES: usize = 5;
const ROWS_MAX: usize = 5_000;
/// All comparisons share the threads of one topic. No topic can have this name.
const THREAD_SHARE: &str = "schema comparisons";

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    let parameters = Parameters::read(query(&uri), &["name", "from", "to"])?;
    let name = read_name(&parameters)?;
    let from = parameters.number("from")?;
    let from = from.ok_or_else(|| HttpError::invalid("from", "must be a version number"))?;
    let to = parameters.number("to")?.unwrap_or(LATEST_VERSION);
    let mut old = fetch_version(&web, &caller, name, from).await?;
    let mut new = fetch_version(&web, &caller, name, to).await?;
    let old_text = required(old.definition.take(), "definition")?;
    let new_text = required(new.definition.take(), "definition")?;
    let compare = move || render(&old_text, &new_text);
    let service = &web.service;
    let difference = service.read_limits.threads.run(&service.tasks, THREAD_SHARE, compare).await?;
    let link = |it: &v1::SchemaVersion| {
        html! {
            a href=(paths::schema_version(name, it.version)) { "version " (it.version) }
            " (ID " (it.id) ")" (deleted_badge(it))
        }
    };
    let main = html! {
        p.crumbs { a href="/schemas" { "Schemas" } " / " a href=(paths::subject(name)) { (name) } }
        h1 { "Changes from version " (old.version) " to " (new.version) }
        p { "From " (link(&old)) " to " (link(&new)) "." }
        (difference)
        (form(name, old.version, new.version))
    };
    Ok(web.page(&caller, "/schemas", &format!("Changes in {name}"), main))
}

/// Renders the form that selects two versions.
pub(in crate::web) fn form(subject: &str, from: i32, to: i32) -> Html {
    html! {
        form.filter.compare method="get" action="/schemas/diff" {
            input type="hidden" name="name" value=(subject);
            label { "From version" input type="number" name="from" value=(from) min="1" required; }
            label { "To version" input type="number" name="to" value=(to) min="1" required; }
            button { "Compare" }
        }
    }
}

/// Formats everything that distinguishes one schema from another.
fn lines(definition: &v1::SchemaDefinition) -> FormattedText {
    let mut lines = FormattedText::of_schema(definition);
    lines.text.truncate(lines.text.trim_end().len());
    lines.text.push('\n');
    for v1::SchemaReference { name, subject, version } in &definition.references {
        lines.text += &format!("reference {name}: {subject}, version {version}\n");
    }
    if !definition.metadata.is_empty() {
        let metadata = FormattedText::of_json(&definition.metadata);
        lines.text += &format!("metadata {}\n", metadata.text);
        lines.is_truncated |= metadata.is_truncated;
    }
    lines
}

fn render(old: &v1::SchemaDefinition, new: &v1::SchemaDefinition) -> Html {
    let (old, new) = (lines(old), lines(new));
    let diff =
        TextDiff::configure().timeout(TIME_MAX).diff_lines(old.text.as_str(), new.text.as_str());
    let tagged = |tag: ChangeTag| diff.iter_all_changes().filter(|it| it.tag() == tag).count();
    let (added, removed) = (tagged(ChangeTag::Insert), tagged(ChangeTag::Delete));
    let (mut hunks, mut room, mut is_cut) = (Vec::new(), ROWS_MAX, false);
    for group in diff.grouped_ops(CONTEXT_LINES) {
        let mut changes = group.iter().flat_map(|op| diff.iter_changes(op));
        let rows: Vec<Html> = changes.by_ref().take(room).map(|it| row(&it)).collect();
        room -= rows.len();
        hunks.push(html! { tbody { @for row in rows { (row) } } });
        if changes.next().is_some() {
            is_cut = true;
            break;
        }
    }
    html! {
        @if old.is_truncated || new.is_truncated {
            p.notice.busy { "These schemas are too large to compare in full. Only their beginnings were compared." }
        }
        @if hunks.is_empty() { p.notice { "No differences found." } } @else {
            p { (count(added as i64, "line")) " added, " (number(removed)) " removed." }
            (table("Changes", html! {
                table.diff {
                    thead { tr { @for name in ["Old", "New", "Line"] { th scope="col" { (name) } } } }
                    @for hunk in hunks { (hunk) }
                }
            }))
        }
        @if is_cut { p.none { "The first " (number(ROWS_MAX)) " lines are shown." } }
    }
}

fn row(change: &Change<&str>) -> Html {
    let line = change.value().trim_end_matches(['\r', '\n']);
    html! {
        tr {
            @for index in [change.old_index(), change.new_index()] {
                td.number { @if let Some(index) = index { (index + 1) } }
            }
            td { code { @match change.tag() {
                ChangeTag::Equal => { "  " (line) }
                ChangeTag::Delete => del { "- " (line) },
                ChangeTag::Insert => ins { "+ " (line) },
            } } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(text: impl Into<String>) -> v1::SchemaDefinition {
        v1::SchemaDefinition { text: text.into(), ..Default::default() }
    }

    #[test]
    fn references_and_metadata_count_as_differences() {
        let reference = v1::SchemaReference { name: "<a>".into(), subject: "s".into(), version: 2 };
        let new = v1::SchemaDefinition {
            references: vec![reference],
            metadata: "{}".into(),
            ..json("1")
        };
        let page = render(&json("1"), &new).into_string();
        assert!(page.contains("<ins>+ reference &lt;a&gt;: s, version 2</ins>"), "{page}");
        assert!(page.contains("2 lines added, 0 removed"), "{page}");
        assert!(render(&new, &new).into_string().contains("No differences"));
    }

    #[test]
    fn schemas_without_a_common_line_give_a_bounded_page() {
        let numbers = |from: u32| json(format!("{:?}", Vec::from_iter(from..from + 100_000)));
        let page = render(&numbers(0), &numbers(100_000)).into_string();
        assert!(page.contains("100,000 lines added, 100,000 removed"));
        assert_eq!(page.matches("<code>").count(), ROWS_MAX);
    }
}
