//! Reports the events and topics that are deleted while a group reads them. A member itself waits
//! silently for a deleted topic to return.

use std::time::Duration;

use highwater_client::{Admin, reason};

use crate::commands::Session;
use crate::failure::{Exit, Failure};
use crate::output::notice;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) fn warn_of_skip(topic: &str, partition: u32, log_start: i64) {
    super::note_missed_events();
    notice(&format!(
        "warning: the group skips to offset {log_start} in partition {partition} of '{topic}', \
         because earlier offsets were deleted before it read them"
    ));
}

/// Fails unless `topic` still has this ID.
pub(super) async fn check(
    session: &Session,
    admin: &Admin,
    topic: &str,
    id: &str,
) -> Result<(), Failure> {
    compare(topic, id, current_id(session, admin, topic).await?)
}

fn compare(topic: &str, id: &str, current: Option<String>) -> Result<(), Failure> {
    let (reason, change) = match current {
        Some(current) if current == id => return Ok(()),
        Some(_) => (reason::TOPIC_ID_MISMATCH, "deleted and created again"),
        None => (reason::UNKNOWN_TOPIC, "deleted"),
    };
    Err(Failure::from_reason(reason, format!("topic '{topic}' was {change} during the read")))
}

/// Returns the failure of [`check`] once the topic is gone. Ignores lookups that fail.
pub(super) async fn wait_for(session: &Session, admin: &Admin, topic: &str, id: &str) -> Failure {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let Ok(current) = current_id(session, admin, topic).await
            && let Err(failure) = compare(topic, id, current)
        {
            return failure;
        }
    }
}

/// Warns each time that `topic`, which exists now, is deleted. Returns if it may not be described.
pub(super) async fn warn_of_each(session: &Session, admin: &Admin, topic: &str) {
    let (mut existed, mut known_id) = (true, None);
    loop {
        match current_id(session, admin, topic).await {
            Ok(id) => {
                if existed && (id.is_none() || known_id.is_some() && id != known_id) {
                    notice(&format!(
                        "warning: topic '{topic}' was deleted; the group reads a new topic of that \
                         name from its start"
                    ));
                }
                (existed, known_id) = (id.is_some(), id);
            }
            Err(failure) if failure.exit_code() == Exit::NotAllowed as u8 => return,
            Err(_) => {}
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns `None` if the topic does not exist.
async fn current_id(
    session: &Session,
    admin: &Admin,
    topic: &str,
) -> Result<Option<String>, Failure> {
    let context = "looking up the topic";
    // Describing a topic wakes its idle partitions, so it only confirms that the topic is missing.
    if let Some(found) = session.with_timeout(context, admin.metadata(&[topic])).await?.topics.pop()
    {
        return Ok(Some(found.id));
    }
    match session.with_timeout(context, admin.get_topic(topic)).await {
        Err(failure) if failure.has_reason(reason::UNKNOWN_TOPIC) => Ok(None),
        described => Ok(Some(described?.id)),
    }
}
