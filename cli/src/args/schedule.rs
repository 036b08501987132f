//! The `schedule` subcommands, and the options of `produce` that schedule its records.

use std::num::NonZeroUsize;
use std::time::{Duration, UNIX_EPOCH};

use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};
use highwater_client::{PublishTime, Recurrence, ScheduleState};

use crate::output::parse_duration;
use crate::position::parse_absolute_time;

#[derive(Debug, Subcommand)]
pub(crate) enum Schedule {
    /// List pending and failed schedules, in the order of their times.
    List {
        /// Only this topic's schedules.
        #[arg(long)]
        topic: Option<String>,
        /// Only IDs that begin with this text.
        #[arg(long, value_name = "TEXT")]
        prefix: Option<String>,
        /// Only schedules that this user created or last replaced, even if it has been removed.
        #[arg(long, value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
        created_by: Option<String>,
        /// Only schedules in this state.
        #[arg(long, value_parser = state_parser())]
        state: Option<ScheduleState>,
        /// Only recurring schedules.
        #[arg(long)]
        recurring: bool,
        /// List at most this many.
        #[arg(short = 'n', long)]
        count: Option<NonZeroUsize>,
    },
    /// Show a schedule with its event's key, value and headers.
    Describe {
        /// Schedule ID, as printed by 'produce' and 'schedule list'.
        id: String,
        /// The schedule's topic, if several have this ID.
        #[arg(long, value_parser = NonEmptyStringValueParser::new())]
        topic: Option<String>,
    },
    /// Cancel a schedule, so that its event is never published.
    ///
    /// Fails if the event is due within 500 ms or has been published. For a recurring schedule, waits
    /// for such an occurrence instead, and cancels all later ones.
    ///
    /// Without an ID, counts the schedules that match all of --topic, --prefix and --created-by, asks
    /// for confirmation, and cancels those.
    #[command(group(ArgGroup::new("selection").multiple(true)))]
    Cancel {
        /// Schedule ID, as printed by 'produce' and 'schedule list'.
        #[arg(required_unless_present = "selection", conflicts_with_all = ["prefix", "created_by"])]
        id: Option<String>,
        /// Cancel this topic's schedules, or only the one with the ID.
        #[arg(long, group = "selection", value_parser = NonEmptyStringValueParser::new())]
        topic: Option<String>,
        /// Cancel the schedules whose IDs begin with this text.
        #[arg(long, value_name = "TEXT", group = "selection", value_parser = NonEmptyStringValueParser::new())]
        prefix: Option<String>,
        /// Cancel the schedules that this user created or last replaced.
        #[arg(long, value_name = "USER", group = "selection", value_parser = NonEmptyStringValueParser::new())]
        created_by: Option<String>,
        /// List the selected schedules, without cancelling them.
        #[arg(long)]
        dry_run: bool,
    },
}

/// The options with which `produce` schedules its events.
#[derive(Debug, Args)]
pub(crate) struct ScheduleArgs {
    /// Publish the events at this time, and print their schedule IDs: 2027-01-31T12:00:00Z, or
    /// seconds or milliseconds since 1970. At most 365 days ahead.
    #[arg(long, value_name = "TIME", group = "when", conflicts_with_all = ["transaction", "condition"], allow_hyphen_values = true, value_parser = parse_absolute_time)]
    at: Option<i64>,
    /// Publish the events after this long, for example 30s or 7d, and print their schedule IDs.
    #[arg(long, value_name = "TIME", group = "when", conflicts_with_all = ["transaction", "condition"], value_parser = parse_duration)]
    delay: Option<Duration>,
    /// Publish one event repeatedly, at each multiple of this interval since 1970: 1h is on the hour.
    /// Needs --id. Repeating the command changes nothing.
    #[arg(long, value_name = "TIME", groups = ["when", "rule"], requires = "id", conflicts_with_all = ["transaction", "condition"], value_parser = parse_duration)]
    every: Option<Duration>,
    /// Publish one event repeatedly, by a cron expression such as '0 9 * * MON-FRI'. Needs --id.
    #[arg(long, value_name = "EXPRESSION", groups = ["when", "rule"], requires = "id", conflicts_with_all = ["transaction", "condition"])]
    cron: Option<String>,
    /// Time zone of --cron, for example Europe/Berlin. Default: UTC.
    #[arg(long, alias = "timezone", value_name = "ZONE", requires = "cron", conflicts_with_all = ["at", "delay", "every"], value_parser = NonEmptyStringValueParser::new())]
    time_zone: Option<String>,
    /// After an outage, skip the occurrences that are more than this late, except for the last one
    /// that is due. Default: 1m.
    #[arg(long, value_name = "TIME", requires = "rule", conflicts_with_all = ["at", "delay"], value_parser = parse_duration)]
    catch_up: Option<Duration>,
    /// Schedule ID of the first event; the next ones get ID~2, ID~3 and so on. A pending schedule
    /// with the same ID is replaced. Default: generated.
    #[arg(long, requires = "when", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) id: Option<String>,
}

impl ScheduleArgs {
    pub(crate) fn is_set(&self) -> bool {
        self.time().is_some() || self.recurrence().is_some()
    }

    pub(crate) fn recurrence(&self) -> Option<Recurrence> {
        let rule =
            self.every.map(Recurrence::every).or(self.cron.as_ref().map(Recurrence::cron))?;
        let rule = self.time_zone.iter().fold(rule, Recurrence::time_zone);
        Some(self.catch_up.into_iter().fold(rule, Recurrence::catch_up))
    }

    /// Returns when the events are due, if they are scheduled once.
    pub(crate) fn time(&self) -> Option<PublishTime> {
        let at = self.at.map(|ms| UNIX_EPOCH + Duration::from_millis(ms.try_into().unwrap_or(0)));
        at.map(PublishTime::At).or(self.delay.map(PublishTime::After))
    }
}

fn state_parser() -> impl TypedValueParser<Value = ScheduleState> {
    let states = || ScheduleState::LISTED.iter().copied();
    PossibleValuesParser::new(states().map(ScheduleState::as_str))
        .try_map(move |name| states().find(|state| state.as_str() == name).ok_or("unknown state"))
}
