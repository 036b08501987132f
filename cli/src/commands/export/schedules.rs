//! Exports recurring schedules. Those that are due once are data, and belong in a backup.

use highwater_client::{Admin, ScheduleFilter};

use crate::commands::Session;
use crate::commands::schedule::list_recurring;
use crate::failure::Failure;
use crate::manifest::{Manifest, ScheduleEntry};
use crate::output::notice;

pub(super) async fn add(
    session: &Session,
    admin: &Admin,
    manifest: &mut Manifest,
) -> Result<(), Failure> {
    let visible = list_recurring(session, admin, ScheduleFilter::default()).await?;
    if visible.is_empty() {
        return Ok(());
    }
    let readable = list_recurring(session, admin, ScheduleFilter::default().with_records()).await?;
    for (key, schedule) in visible {
        let id = schedule.id();
        let omit = |why: &str| notice(&format!("warning: schedule '{id}' is omitted: {why}"));
        match (schedule.error(), readable.get(&key).and_then(ScheduleEntry::of)) {
            (Some(error), _) => omit(error),
            (None, None) => omit(&format!("reading it needs 'consume topic {}'", schedule.topic())),
            (None, Some(_)) if manifest.schedules.contains_key(id) => omit(&format!(
                "a file holds one schedule for each ID, and topic '{}' has a second",
                schedule.topic()
            )),
            (None, Some(entry)) => _ = manifest.schedules.insert(id.to_owned(), entry),
        }
    }
    Ok(())
}
