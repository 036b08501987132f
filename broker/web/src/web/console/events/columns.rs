//! The JSON fields that the user has chosen as columns of the event table.

use highwater_filter::FieldPath;
use maud::{Html, html};

use crate::service::Page;
use crate::web::console::ui::form::Form;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const COLUMNS_MAX: usize = 12;
/// The most fields that the chooser offers, and the longest path among them.
const OFFERED_MAX: usize = 40;
const OFFERED_BYTES_MAX: usize = 100;
/// Larger values are not examined for fields to offer.
const EXAMINED_BYTES_MAX: usize = 64 << 10;

/// Reads the parameter `columns`.
pub(super) fn read(parameters: &Parameters) -> Result<Vec<FieldPath>, HttpError> {
    let columns = FieldPath::parse_list(parameters.text("columns").unwrap_or_default())
        .map_err(|why| HttpError::invalid("columns", why.to_string()))?;
    if columns.len() > COLUMNS_MAX {
        return Err(HttpError::invalid("columns", format!("choose at most {COLUMNS_MAX} fields")));
    }
    Ok(columns)
}

/// Formats columns as [`read`] accepts them.
pub(super) fn format(columns: &[FieldPath]) -> String {
    columns.iter().map(FieldPath::to_string).collect::<Vec<_>>().join(",")
}

/// Returns the fields of a page's events, in the order of their first appearance.
pub(super) fn discover(page: &Page) -> Vec<FieldPath> {
    let values = page.records.iter().filter_map(|(_, record)| record.readable_value());
    let values = values.filter(|value| value.len() <= EXAMINED_BYTES_MAX);
    let mut fields = Vec::new();
    for field in values.flat_map(|value| FieldPath::discover(&value, OFFERED_MAX)) {
        if !fields.contains(&field) && field.to_string().len() <= OFFERED_BYTES_MAX {
            fields.push(field);
        }
        if fields.len() == OFFERED_MAX {
            break;
        }
    }
    fields
}

/// Renders the part of the search form that chooses columns. `events.js` makes its checkboxes edit
/// the text field, which works without scripts too.
pub(super) fn chooser(
    form: &Form<'_>,
    chosen: &[FieldPath],
    offered: &[FieldPath],
    is_open: bool,
) -> Html {
    let others = offered.iter().filter(|field| !chosen.contains(field));
    html! {
        details.menu.columns open[is_open] {
            summary.button { "Columns" @if !chosen.is_empty() { " (" (chosen.len()) ")" } }
            div {
                div.choices hidden {
                    @for field in chosen.iter().chain(others) {
                        label.check { input type="checkbox" value=(field) checked[chosen.contains(field)]; (field) }
                    }
                }
                (form.text("columns", "Fields").hint("Such as customer.name, items.*.sku. Leave empty to show whole values."))
                button { "Apply" }
            }
        }
    }
}
