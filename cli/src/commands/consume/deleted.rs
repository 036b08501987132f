//! Warns when a consumer group skips events that were deleted before it read them.

use highwater_client::{Admin, ConsumeError};

use crate::commands::Session;
use crate::failure::Failure;
use crate::output::notice;

pub(super) fn warn(topic: &str, partition: u32) {
    notice(&format!(
        "warning: events in partition {partition} of '{topic}' were deleted before the group read them"
    ));
}

pub(super) fn warn_while_reading(error: &ConsumeError) {
    if let ConsumeError::PartitionEnded { topic, partition, .. } = error {
        warn(topic, *partition);
    }
}

/// The coordinator raises a committed offset to the log start when it assigns the partition, so a
/// member never sees this gap.
pub(super) async fn warn_before_joining(
    session: &Session,
    admin: &Admin,
    group: &str,
    topic: &str,
) -> Result<(), Failure> {
    let lookup = admin.committed_offsets(group);
    let mut committed = session.with_timeout("reading the committed offsets", lookup).await?;
    // An offset without a topic ID marks a deleted topic.
    committed.retain(|it| it.topic == topic && !it.topic_id.is_empty());
    if committed.is_empty() {
        return Ok(());
    }
    let context = format!("checking whether unread events of '{topic}' were deleted");
    let found = match session.with_timeout(&context, admin.get_topic(topic)).await {
        Ok(found) => found,
        // One slow leader must not keep the group from reading the other partitions.
        Err(failure) => {
            notice(&format!("warning: {}", failure.message()));
            return Ok(());
        }
    };
    for it in committed.iter().filter(|it| it.topic_id == found.id) {
        let retained = found.partitions.get(it.partition as usize).and_then(|it| it.offsets());
        if retained.is_some_and(|retained| it.offset < retained.start) {
            warn(topic, it.partition);
        }
    }
    Ok(())
}
