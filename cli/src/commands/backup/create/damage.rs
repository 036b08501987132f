//! Finds the offsets that the cluster cannot read because its object store has lost them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;

use highwater_client::{Admin, TopicListing};

use super::cut::ByPartition;
use crate::commands::backup::warn;

/// The unreadable offsets of each damaged partition.
pub(super) type Unreadable = ByPartition<Vec<Range<i64>>>;

/// Scrubs the tiered ones of `topics`, and warns of what it finds. An incremental run does not read
/// old events again, so it would not notice their loss otherwise.
///
/// A leader may still have a lost manifest in memory, so its offsets count only if a read `has_failed`.
pub(super) async fn find(admin: &Admin, topics: &[TopicListing], has_failed: bool) -> Unreadable {
    let scrub = async {
        let tiered = admin.remote_scrubs(None).await?;
        let mut names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        names.retain(|name| tiered.binary_search_by(|scrub| scrub.topic.cmp(name)).is_ok());
        admin.scrub_topics(&names).await
    };
    let scrubs = scrub.await.unwrap_or_else(|error| {
        warn_unchecked(&error);
        Vec::new()
    });
    if let Some(error) = scrubs.iter().find_map(|scrub| scrub.error.as_ref()) {
        warn_unchecked(error);
    }
    let mut unreadable = BTreeMap::new();
    for mut scrub in scrubs {
        scrub.damage.retain(|range| has_failed || !range.key.ends_with(".manifest"));
        let Some(description) = &scrub.description else { continue };
        let (topic, partition) = (&scrub.topic, scrub.partition);
        warn(format!(
            "the object store has lost events of partition {partition} of '{topic}': {description}"
        ));
        unreadable.insert((topic.clone(), partition), scrub.unreadable_offsets());
    }
    unreadable
}

fn warn_unchecked(error: &impl Display) {
    warn(format!("cannot check the objects of tiered topics: {error}"));
}
