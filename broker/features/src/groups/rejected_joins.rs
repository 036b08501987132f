//! Tracks groups that recently rejected a join because of a limit, for health checks.

use std::time::Duration;

use litemap::LiteMap;
use parking_lot::Mutex;

/// How long a rejection is reported. Rejected clients retry well within this time.
const REPORT_DURATION: Duration = Duration::from_secs(60);
/// Maximum number of groups reported.
const GROUPS_MAX: usize = 10;

/// The groups with recently rejected joins.
#[derive(Debug, Default)]
pub(super) struct RejectedJoins {
    /// Time and reason of the last rejection, by group.
    last: Mutex<LiteMap<String, (Duration, String)>>,
}

impl RejectedJoins {
    pub(super) fn record(&self, now: Duration, group: &str, why: String) {
        let mut last = self.last.lock();
        last.retain(|_, (at, _)| now.saturating_sub(*at) < REPORT_DURATION);
        if last.len() < GROUPS_MAX || last.contains_key(group) {
            last.insert(group.to_owned(), (now, why));
        }
    }

    /// Returns one human-readable line per group.
    pub(super) fn problems(&self, now: Duration) -> Vec<String> {
        let last = self.last.lock();
        let recent = last.iter().filter(|(_, (at, _))| now.saturating_sub(*at) < REPORT_DURATION);
        recent.map(|(group, (_, why))| format!("group '{group}' rejected a join: {why}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_group_is_reported_while_joins_are_rejected() {
        let (rejected_joins, second) = (RejectedJoins::default(), Duration::from_secs(1));
        rejected_joins.record(second, "billing", "it is full".into());
        assert_eq!(
            rejected_joins.problems(second * 60),
            ["group 'billing' rejected a join: it is full"]
        );
        assert_eq!(rejected_joins.problems(second * 61), [""; 0]);
        for number in 0..100 {
            rejected_joins.record(second * 30, &number.to_string(), "it is full".into());
        }
        assert_eq!(rejected_joins.problems(second * 31).len(), GROUPS_MAX);
    }
}
