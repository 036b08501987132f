//! Finds the consumer groups that make no progress, and their waiting dead letters.

use std::collections::HashSet;

use highwater_wire::stall::STALL_MS;

use crate::access::{Principal, Resource};
use crate::findings::{Count, Finding, Kind};
use crate::service::inspection::InspectionService;
use crate::service::inspection::counts::count_unconsumed;
use crate::service::{Backlog, Progress, Statistics};

/// The time lag from which a group must be catching up. The shipped alert has the same threshold.
const BEHIND_MS: i64 = 300_000;

impl InspectionService {
    pub(super) async fn group_findings(
        &self,
        principal: &Principal,
        statistics: &Statistics,
    ) -> Vec<Finding> {
        let mut findings = self.group_letter_findings(principal, statistics).await;
        findings.extend(Box::pin(self.gap_findings(principal)).await);
        let (view, now_ms) = (self.node.shared_view(), self.clock.wall_ms());
        for group in statistics.groups.iter().filter(|it| !it.tracks_dead_letters()) {
            // The members of a mirrored group run against the source.
            if group.members == 0
                && group.topics.iter().all(|(name, _)| view.mirrors.is_read_only(name))
            {
                continue;
            }
            let mut topics = group.topics.iter().filter_map(|(name, _)| statistics.topic(name));
            let lacks_leader = topics.any(|it| it.events.unknown_partitions > 0);
            let (resource, backlog) = (Resource::Group(&group.name), group.backlog());
            if lacks_leader && backlog.stuck_since_ms.is_none() {
                findings.push(Finding::unchecked(resource, &format!("the lag of {resource}")));
            } else {
                findings.extend(assess(&group.name, backlog, group.members > 0, now_ms));
            }
        }
        if let Some(why) = &statistics.missing_groups {
            let text = format!("some consumer groups could not be checked: {why}");
            findings.push(Finding::new(Kind::Unchecked, Resource::Cluster, text));
        }
        findings
    }

    async fn group_letter_findings(
        &self,
        principal: &Principal,
        statistics: &Statistics,
    ) -> Vec<Finding> {
        let view = self.node.shared_view();
        let orphaned = view.queues.values().filter(|queue| view.topic_of(queue).is_none());
        let orphaned: HashSet<_> =
            orphaned.filter_map(|it| it.settings.dead_letter_target()).collect();
        let topics = &statistics.dead_letter_topics;
        let counts = self.dead_letters.count_waiting_letters(principal, topics).await;
        let findings = topics.iter().filter_map(|topic| {
            let waiting = Count {
                // Which letters a queue has returned or dismissed is stored in its topic.
                is_estimate: orphaned.contains(topic.name.as_str()),
                ..counts.get(&topic.id).copied().flatten().into()
            };
            letter_finding(Kind::GroupDeadLetters, Resource::Topic(&topic.name), waiting)
        });
        findings.collect()
    }
}

/// Reports a topic's or a queue's waiting dead letters, unless it is known to have none.
pub(super) fn letter_finding(kind: Kind, owner: Resource<'_>, count: Count) -> Option<Finding> {
    if count.is_partial {
        return Some(Finding::unchecked(owner, &format!("the dead letters of {owner}")));
    }
    let predicate = format!("has {}", count.of("waiting dead letter"));
    (!count.is_zero()).then(|| Finding::about(kind, owner, &predicate).count(count))
}

fn assess(name: &str, backlog: Backlog, has_members: bool, now_ms: i64) -> Option<Finding> {
    let (group, lag) = (Resource::Group(name), count_unconsumed(backlog.lag, backlog.held_back));
    let lagging = |kind, state: &str| {
        Finding::about(kind, group, &format!("{state}, with {} waiting", lag.of("event")))
            .count(lag)
    };
    let is_blocked = backlog.held_since_ms.is_some_and(|it| now_ms.saturating_sub(it) >= STALL_MS);
    let finding = match backlog.progress(has_members) {
        Progress::Stuck { .. } => lagging(Kind::GroupStuck, "has members but does not commit"),
        Progress::Stopped { .. } => lagging(Kind::GroupStopped, "has stopped"),
        _ if is_blocked => lagging(Kind::GroupBlocked, "is blocked by an open transaction"),
        Progress::FallingBehind { .. } | Progress::NotCatchingUp
            if backlog.lag_ms >= Some(BEHIND_MS) =>
        {
            lagging(Kind::GroupFallingBehind, "is over 5 minutes behind and not catching up")
        }
        // A running member may have started at the end, and has nothing to commit yet.
        _ if lag.is_partial && !has_members => lagging(Kind::GroupStopped, "has no members"),
        _ => return None,
    };
    Some(finding.command("group describe"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::Lag;

    #[test]
    fn only_a_group_without_progress_is_reported() {
        let found = |backlog, has_members| {
            assess("billing", backlog, has_members, STALL_MS).map(|it| (it.kind, it.message.count))
        };
        let behind = Backlog { lag: Lag::of(Some(5)), ..Backlog::default() };
        assert_eq!(found(Backlog::default(), false), None);
        assert_eq!(found(behind, true), None);
        let stalled = Backlog { stuck_since_ms: Some(0), ..behind };
        assert_eq!(found(stalled, true), Some((Kind::GroupStuck, Some(5))));
        assert_eq!(found(stalled, false), Some((Kind::GroupStopped, Some(5))));
        let unknown = Backlog { lag: Lag::of(None), ..behind };
        assert_eq!(found(unknown, false), Some((Kind::GroupStopped, None)));
        let held = |since_ms| Backlog {
            held_since_ms: Some(since_ms),
            held_back: 3,
            ..Backlog::default()
        };
        assert_eq!(found(held(0), true), Some((Kind::GroupBlocked, Some(3))));
        assert_eq!(found(held(1), true), None);
    }
}
