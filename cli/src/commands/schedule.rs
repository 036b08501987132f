//! The `schedule` subcommands: `list` and `cancel`.

use std::num::NonZeroUsize;

use highwater_client::{Admin, ScheduleFilter};

use super::Session;
use crate::args::Schedule;
use crate::failure::Failure;
use crate::output::{self, Format, notice, or_dash, table};
use crate::position::Timestamp;
use crate::views::ScheduleView;

/// The largest page that brokers return.
pub(super) const PAGE_SCHEDULES: u32 = 1_000;

pub(crate) async fn run(session: &Session, subcommand: Schedule) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    match subcommand {
        Schedule::List { topic, prefix, state, count, out } => {
            let filter = ScheduleFilter::default().topic(topic.unwrap_or_default());
            let filter = filter.prefix(prefix.unwrap_or_default());
            let filter = state.into_iter().fold(filter, ScheduleFilter::state);
            let count = count.map_or(usize::MAX, NonZeroUsize::get);
            let listed = list(session, &admin, filter, count).await?;
            output::show(session.format(out), &listed, |listed| list_table(listed))
        }
        Schedule::Cancel { id, out } => {
            let cancelled = admin.cancel_schedule(&id);
            let cancelled = session.with_timeout("cancelling the schedule", cancelled).await?;
            match session.format(out) {
                Format::Table => notice(&format!("cancelled schedule '{id}'")),
                format => output::show(format, &ScheduleView::from(&cancelled), |_| String::new())?,
            }
            Ok(())
        }
    }
}

/// Returns the first `count` matches. The timeout applies to each page.
async fn list(
    session: &Session,
    admin: &Admin,
    filter: ScheduleFilter,
    count: usize,
) -> Result<Vec<ScheduleView>, Failure> {
    let page_size = u32::try_from(count).unwrap_or(u32::MAX).min(PAGE_SCHEDULES);
    let (mut listed, mut next) = (Vec::new(), Some(filter.page_size(page_size)));
    while let Some(filter) = next.filter(|_| listed.len() < count) {
        let page = session.with_timeout("listing schedules", admin.list_schedules(filter)).await?;
        listed.extend(page.schedules.iter().map(ScheduleView::from));
        next = page.next;
    }
    listed.truncate(count);
    Ok(listed)
}

fn list_table(schedules: &[ScheduleView]) -> String {
    let row = |schedule: &ScheduleView| {
        [
            schedule.id.clone(),
            schedule.topic.clone(),
            or_dash(schedule.partition),
            Timestamp(schedule.at_ms).to_string(),
            schedule.state.to_owned(),
            or_dash(schedule.error.as_ref()),
        ]
    };
    table(&["id", "topic", "partition", "due", "state", "error"], schedules.iter().map(row))
}
