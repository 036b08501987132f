//! Pagination of lists that are ordered by name.

use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The default number of items per page.
const PAGE_ITEMS: usize = 100;
const PAGE_ITEMS_MAX: usize = 1_000;

/// Parses the parameter `max`, the size of a page.
pub(super) fn page_size(parameters: &Parameters) -> Result<usize, HttpError> {
    let size = parameters.number("max")?.unwrap_or(PAGE_ITEMS);
    if (1..=PAGE_ITEMS_MAX).contains(&size) {
        return Ok(size);
    }
    Err(HttpError::invalid("max", format!("must be a number from 1 to {PAGE_ITEMS_MAX}")))
}

/// The part of a list that the parameters `prefix`, `from` and `max` select. A page starts at a
/// name, so that items which are added or deleted in between do not shift later pages.
pub(super) struct Selection<'a> {
    prefix: &'a str,
    from: &'a str,
    size: usize,
}

impl<'a> Selection<'a> {
    pub(super) fn read(parameters: &'a Parameters) -> Result<Self, HttpError> {
        let text = |name| parameters.text(name).unwrap_or_default();
        Ok(Self { prefix: text("prefix"), from: text("from"), size: page_size(parameters)? })
    }

    /// Returns the page, and the name at which the next one starts, if there is one.
    pub(super) fn page<T>(
        &self,
        items: Vec<T>,
        name: impl Fn(&T) -> &str,
    ) -> (Vec<T>, Option<String>) {
        let mut selected = items
            .into_iter()
            .filter(|it| name(it) >= self.from && name(it).starts_with(self.prefix));
        let page = selected.by_ref().take(self.size).collect();
        (page, selected.next().map(|it| name(&it).to_owned()))
    }
}
