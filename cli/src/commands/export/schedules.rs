//! Exports recurring schedules. Those that are due once are data, and belong in a backup.

use std::collections::BTreeMap;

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
    let mut topics_by_id = BTreeMap::<&str, usize>::new();
    visible.values().for_each(|schedule| *topics_by_id.entry(schedule.id()).or_default() += 1);
    for (key, schedule) in &visible {
        let id = schedule.id();
        let omit = |why: &str| notice(&format!("warning: schedule '{id}' is omitted: {why}"));
        match (schedule.error(), readable.get(key).and_then(ScheduleEntry::of)) {
            (Some(error), _) => omit(error),
            (None, None) => omit(&format!("reading it needs 'consume topic {}'", schedule.topic())),
            (None, Some(entry)) if topics_by_id[id] == 1 => {
                manifest.schedules.insert(id.to_owned(), entry);
            }
            (None, Some(mut entry)) => {
                entry.id = Some(id.to_owned());
                let mut name = format!("{}/{id}", entry.topic);
                while topics_by_id.contains_key(&*name) || manifest.schedules.contains_key(&name) {
                    name.push('+');
                }
                manifest.schedules.insert(name, entry);
            }
        }
    }
    Ok(())
}
