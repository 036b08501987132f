//! What needs attention in mirrors. None of it makes the cluster unhealthy, because a source's
//! outage must not hold up maintenance here.

use std::collections::BTreeSet;

use futures::FutureExt;
use highwater_wire::quantity::format_duration;
use highwater_wire::v1;

use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::findings::{Count, Finding, Kind};
use crate::mirrors::FindingKind;
use crate::service::inspection::{InspectionService, in_time};

/// The age from which a recovery point is reported. The alert has the same threshold.
const RECOVERY_POINT_AGE_MS_MAX: u64 = 300_000;

impl InspectionService {
    pub(super) async fn mirror_findings(&self, principal: &Principal) -> Vec<Finding> {
        if self.node.shared_view().mirrors.is_empty()
            || !self.authorizer.is_allowed(principal, Operation::DESCRIBE, Resource::Cluster)
        {
            return Vec::new();
        }
        match in_time(self.mirrors.verify_all().map(Ok::<_, ()>)).await {
            Some(all) => all.iter().flat_map(|(mirror, found)| findings(mirror, found)).collect(),
            None => vec![Finding::unchecked(Resource::Cluster, "mirrors")],
        }
    }
}

fn findings(mirror: &v1::Mirror, verification: &v1::MirrorVerification) -> Vec<Finding> {
    let finding = |kind, predicate: &str| {
        Finding::new(kind, Resource::Cluster, format!("mirror '{}' {predicate}", mirror.name))
            .named("mirror", &mirror.name)
            .command("mirror describe")
    };
    let mut findings = Vec::new();
    if !mirror.is_stopped() {
        let blocking = mirror.problems.iter().filter(|it| it.is_blocking);
        findings.extend(
            blocking.map(|it| finding(Kind::MirrorDegraded, &format!("is degraded: {}", it.text))),
        );
        match mirror.recovery_point_ms.and(mirror.recovery_point_age_ms) {
            None => findings.push(finding(Kind::MirrorBehind, "has no recovery point yet")),
            Some(age_ms @ RECOVERY_POINT_AGE_MS_MAX..) => {
                let predicate =
                    format!("has a recovery point that is {} old", format_duration(age_ms, 2));
                findings.push(finding(Kind::MirrorBehind, &predicate));
            }
            Some(_) => {}
        }
    }
    let stopped = mirror.topics.iter().filter(|it| it.state() == v1::MirroredTopicState::Stopped);
    let stopped: BTreeSet<&String> = stopped.map(|topic| &topic.name).collect();
    let mut unmirrored = Count::new(0, !verification.is_current);
    for found in &verification.findings {
        let has_stopped = mirror.is_stopped()
            || (!found.topics.is_empty() && found.topics.iter().all(|it| stopped.contains(it)));
        let (kind, state) = match FindingKind::of(found) {
            FindingKind::UnmirroredOffsets => {
                unmirrored.known = unmirrored.known.saturating_add(found.count.unwrap_or(0));
                continue;
            }
            FindingKind::RetentionSuspended => (Kind::RetentionSuspended, "has changed a setting"),
            FindingKind::CopyIncomplete if !has_stopped && mirror.recovery_point_ms.is_some() => {
                (Kind::MirrorBehind, "is behind")
            }
            kind if has_stopped && is_left_behind(kind) => {
                (Kind::UnmirroredOffsets, "is incomplete")
            }
            _ => continue,
        };
        findings.push(finding(kind, &format!("{state}: {}", found.text)));
    }
    if unmirrored.known > 0 {
        let predicate = format!("has stopped without {} of the source", unmirrored.of("offset"));
        findings.push(finding(Kind::UnmirroredOffsets, &predicate).count(unmirrored));
    }
    let skipped: Count = mirror.topics.iter().map(|it| Count::new(it.skipped_offsets, false)).sum();
    if skipped.known > 0 {
        let predicate =
            format!("skipped {} that the source had already deleted", skipped.of("offset"));
        findings.push(finding(Kind::SkippedOffsets, &predicate).count(skipped));
    }
    findings
}

/// Whether such a finding about a stopped topic means that only the source has something.
fn is_left_behind(kind: FindingKind) -> bool {
    use FindingKind::{CopyIncomplete, DeadLetters, PendingSchedules};
    kind.lacks_events() || matches!(kind, CopyIncomplete | DeadLetters | PendingSchedules)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(mirror: &v1::Mirror) -> Vec<Kind> {
        kinds_with(mirror, &[])
    }

    fn kinds_with(mirror: &v1::Mirror, found: &[&str]) -> Vec<Kind> {
        let mut verification = v1::MirrorVerification::default();
        for kind in found {
            let finding = v1::MirrorFinding {
                kind: (*kind).to_owned(),
                count: Some(3),
                ..Default::default()
            };
            verification.findings.push(finding);
        }
        findings(mirror, &verification).iter().map(|it| it.kind).collect()
    }

    #[test]
    fn lost_source_is_reported_until_the_failover() {
        let mut mirror = v1::Mirror { is_discovering: true, ..Default::default() };
        assert_eq!(kinds(&mirror), [Kind::MirrorBehind]);

        (mirror.recovery_point_ms, mirror.recovery_point_age_ms) = (Some(1), Some(1));
        mirror.problems.push(v1::MirrorProblem::default());
        assert!(kinds(&mirror).is_empty());
        assert_eq!(
            kinds_with(&mirror, &["copy_incomplete", "pending_schedules"]),
            [Kind::MirrorBehind]
        );

        mirror.problems[0].is_blocking = true;
        mirror.recovery_point_age_ms = Some(RECOVERY_POINT_AGE_MS_MAX);
        assert_eq!(kinds(&mirror), [Kind::MirrorDegraded, Kind::MirrorBehind]);

        let state = v1::MirroredTopicState::Stopped.into();
        mirror.topics.push(v1::MirroredTopic { state, ..Default::default() });
        mirror.is_discovering = false;
        assert!(kinds(&mirror).is_empty());

        assert!(kinds_with(&mirror, &["failed_over", "source_unreadable"]).is_empty());

        mirror.topics[0].skipped_offsets = 1;
        let expected = [Kind::UnmirroredOffsets, Kind::SkippedOffsets];
        assert_eq!(kinds_with(&mirror, &["unmirrored_offsets"]), expected);

        mirror.topics.clear();
        for kind in ["topic_not_copied", "topic_recreated", "copy_incomplete", "dead_letters"] {
            assert_eq!(kinds_with(&mirror, &[kind]), [Kind::UnmirroredOffsets], "{kind}");
        }
        assert_eq!(kinds_with(&mirror, &["retention_suspended"]), [Kind::RetentionSuspended]);
    }
}
