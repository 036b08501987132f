//! The form field that selects topics by pattern.

use highwater_wire::shell;

use crate::web::console::ui::form::{Field, Form};
use crate::web::parameters::Parameters;

pub(super) const FIELD: &str = "topics";

pub(super) fn field<'a>(form: &'a Form<'a>) -> Field<'a> {
    form.text(FIELD, "Topics")
        .argument("patterns")
        .hint("Names, or prefixes followed by *, separated by spaces. A leading ! excludes them.")
}

pub(super) fn read(fields: &Parameters) -> Vec<String> {
    let text = fields.text(FIELD).unwrap_or_default();
    text.split_whitespace().map(str::to_owned).collect()
}

/// Formats patterns as options of `broker-cli mirror`.
pub(super) fn options(patterns: &[String]) -> String {
    patterns.iter().map(|it| format!(" {}", shell::option("--topics", it))).collect()
}
