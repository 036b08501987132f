//! Finds consumers that still read a topic at the source after its switch.
//!
//! They do not prevent a promotion, because a stopped consumer can remain a member until its
//! session expires.

use std::collections::BTreeSet;

use highwater_wire::v1::MirrorFinding;

use super::findings::{GROUP, Kind};
use super::source::{SourceCluster, SourceResult};

/// Reports each consumer group that has members at the source, and an offset in one of `topics`.
pub(super) async fn find(
    source: &dyn SourceCluster,
    topics: &BTreeSet<String>,
) -> SourceResult<Vec<MirrorFinding>> {
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    let mut groups = source.groups().await?;
    groups.retain(|group, has_members| *has_members && !group.is_share_group);
    let names: Vec<String> = groups.into_keys().map(|group| group.name).collect();
    let results = source.committed_offsets(&names, false).await?;
    let findings = names.iter().zip(results).filter_map(|(name, offsets)| {
        let topic = offsets.ok()?.into_iter().find(|it| topics.contains(&it.topic))?.topic;
        let predicate = format!(
            "still has members at the source; what they process in topic '{topic}' will repeat here"
        );
        Some(Kind::ActiveConsumers.about_reader(GROUP, name, [&topic], predicate))
    });
    Ok(findings.collect())
}
