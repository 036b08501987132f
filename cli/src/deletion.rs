//! Warns about configuration changes that delete records, for `apply` and `topic alter`.

use highwater_client::Deletion;
use serde::Serialize;

use crate::output::notice;

/// A `retention.ms` below this and without a unit was probably meant as days or hours.
const PLAUSIBLE_RETENTION_MS_MIN: u64 = 1_000;

/// The effect of a change that deletes records or lowers a limit.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Loss {
    /// Null if the number is not known.
    pub(crate) records_deleted: Option<u64>,
    /// A description that starts with a verb: `deletes 5 of 9 records`.
    #[serde(skip)]
    pub(crate) summary: String,
    #[serde(skip)]
    pub(crate) is_destructive: bool,
}

impl Loss {
    /// Returns the effect of a change that the broker has previewed, or `None` if it deletes nothing.
    pub(crate) fn for_change(deletion: Option<&Deletion>) -> Option<Self> {
        let deletion = deletion?;
        let is_known = deletion.unknown_partitions == 0 && !deletion.compacts_sooner;
        Some(Self {
            records_deleted: is_known.then_some(deletion.records),
            summary: deletion.summary()?,
            is_destructive: deletion.is_destructive(),
        })
    }
}

/// Warns about a setting that looks like a number of days without its unit, or like 0 for "no limit".
pub(crate) fn warn_if_unit_is_missing(topic: &str, key: &str, value: &str) {
    let is_tiny =
        value.parse::<u64>().is_ok_and(|ms| (1..PLAUSIBLE_RETENTION_MS_MIN).contains(&ms));
    if matches!(key, "retention.ms" | "retention.bytes") && value == "0" {
        notice(&format!("warning: {key}=0 keeps no events of '{topic}'; for no limit, write -1"));
    }
    if key == "retention.ms" && is_tiny {
        notice(&format!(
            "warning: retention.ms={value} keeps the events of '{topic}' for {value} ms; for days, write {value}d"
        ));
    }
}
