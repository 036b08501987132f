//! Health, scraped metrics and the console's statistics.

pub(super) mod health;
pub(super) mod outages;
mod scrape;
pub(super) mod statistics;
