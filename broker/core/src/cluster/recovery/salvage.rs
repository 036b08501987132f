//! Decides what the salvage of a damaged copy takes from the object store, and describes what it
//! loses (ADR 131).

use highwater_wire::internal::SalvageSurvey;
use highwater_wire::timestamp::rfc3339;
use highwater_wire::v1::LostOffsets;

use super::uploads::plan::RecoveryPlan;
use crate::findings::format_list;

/// The most ranges that a warning names.
const RANGES_NAMED_MAX: usize = 8;
/// The most gaps of one recovery that the metadata keeps.
const GAPS_RECORDED_MAX: usize = 64;

/// What the loss of changes to the metadata may mean.
pub(super) const METADATA_LOSSES: &str = "newer topics are set aside with their events, and revoked \
    users and keys may be valid again; check 'broker-cli user list' at once";

/// What a salvage does.
#[derive(Clone, Debug, Default)]
pub struct SalvagePlan {
    /// The records below this offset will be read from the store.
    pub(super) remote_to: u64,
    pub(super) lost: Vec<LostOffsets>,
    pub(super) withheld: Vec<LostOffsets>,
}

impl SalvagePlan {
    /// Returns the offsets that will have no events, in order. The last range may include others.
    pub(super) fn gaps(&self) -> Vec<LostOffsets> {
        let mut gaps = [self.lost.as_slice(), &self.withheld].concat();
        gaps.sort_unstable_by_key(|gap| gap.start);
        if let Some(last) = gaps.split_off(GAPS_RECORDED_MAX.min(gaps.len())).last() {
            gaps[GAPS_RECORDED_MAX - 1].end = last.end;
        }
        gaps
    }
}

/// Returns the offset up to which the store would have to replace local records, to fill every gap
/// that it can.
pub(super) fn wanted_from_store(survey: &SalvageSurvey, stored_to: u64) -> u64 {
    let limit = stored_to.min(survey.uploaded_to);
    let gaps = survey.damaged.iter().chain(&survey.withheld);
    let fillable = gaps.filter(|gap| gap.start.unsigned_abs() < limit);
    fillable.map(|gap| gap.end.unsigned_abs().min(limit)).max().unwrap_or(0)
}

/// Adds a partition's salvage to its plan. The store has intact copies of the local records below
/// `stored_to`.
pub(super) fn amend_partition(plan: &mut RecoveryPlan, survey: &SalvageSurvey, stored_to: u64) {
    if plan.continuation.is_some() {
        // The store replaces the whole log.
        plan.salvage = Some(SalvagePlan::default());
        if survey.lacks_tail {
            plan.warn_of_lost_tail();
        }
        return;
    }
    let remote_to = wanted_from_store(survey, stored_to);
    let after_store = |ranges: &[LostOffsets]| -> Vec<LostOffsets> {
        let mut ranges = ranges.to_vec();
        ranges.iter_mut().for_each(|it| it.start = it.start.max(remote_to.cast_signed()));
        ranges.retain(|it| it.start < it.end);
        ranges
    };
    let (lost, withheld) = (after_store(&survey.damaged), after_store(&survey.withheld));
    let warnings = &mut plan.warnings;
    let before = warnings.len();
    if !lost.is_empty() {
        warnings.push(format!("loses the damaged events at {}", describe(&lost)));
    }
    if !withheld.is_empty() {
        let offsets = describe(&withheld);
        warnings.push(format!("withholds the transactions at {offsets}, whose outcome is lost"));
    }
    if survey.lacks_tail {
        plan.warn_of_lost_tail();
    }
    let warnings = &mut plan.warnings;
    if warnings.len() > before {
        warnings.extend(unread_warning(survey));
    }
    if remote_to > 0 {
        warnings.push(format!("reads the events before offset {remote_to} from the object store"));
    } else if warnings.len() == before {
        warnings.push("rewrites the damaged replica, and loses no event".to_owned());
    }
    plan.salvage = Some(SalvagePlan { remote_to, lost, withheld });
}

/// Adds the metadata's salvage to its plan.
pub(super) fn amend_metadata(plan: &mut RecoveryPlan, survey: &SalvageSurvey) {
    let since = match survey.last_append_time_ms {
        ..=0 => "since the cluster was created".to_owned(),
        time_ms => format!("after {}", rfc3339(time_ms)),
    };
    plan.warnings.push(if survey.lacks_tail {
        format!("loses all changes to the metadata {since}: {METADATA_LOSSES}")
    } else {
        "rewrites the damaged replica, and loses no change".to_owned()
    });
    plan.warnings.extend(unread_warning(survey).filter(|_| survey.lacks_tail));
    plan.salvage = Some(SalvagePlan::default());
}

fn unread_warning(survey: &SalvageSurvey) -> Option<String> {
    let nodes = format_list(&survey.unread_node_ids);
    (!nodes.is_empty())
        .then(|| format!("could not read the replica on node {nodes}, which may have what is lost"))
}

fn describe(ranges: &[LostOffsets]) -> String {
    let name = |it: &LostOffsets| match it.end - it.start {
        1 => it.start.to_string(),
        _ => format!("{} to {}", it.start, it.end - 1),
    };
    let mut names: Vec<String> = ranges.iter().take(RANGES_NAMED_MAX).map(name).collect();
    if ranges.len() > names.len() {
        names.push(format!("and {} more ranges", ranges.len() - names.len()));
    }
    let is_single = matches!(ranges, [only] if only.end - only.start == 1);
    format!("{} {}", if is_single { "offset" } else { "offsets" }, names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_names_an_unread_replica_only_if_it_loses_events() {
        let warnings = |damaged| {
            let survey = SalvageSurvey { damaged, unread_node_ids: vec![2], ..Default::default() };
            let mut plan = RecoveryPlan::default();
            amend_partition(&mut plan, &survey, 0);
            plan.warnings
        };
        assert_eq!(warnings(vec![]), ["rewrites the damaged replica, and loses no event"]);
        let gap = LostOffsets { start: 4, end: 5 };
        assert_eq!(
            warnings(vec![gap]),
            [
                "loses the damaged events at offset 4",
                "could not read the replica on node 2, which may have what is lost"
            ]
        );
    }
}
