//! Finds out what the caller's permissions may hide from a run. Brokers omit such resources from
//! lists without any error.

use std::collections::BTreeSet;

use highwater_client::{Admin, TopicListing};

use crate::backup::coverage::Hidden;
use crate::commands::Session;
use crate::commands::backup::{enforces_permissions, lacks_permission, warn};
use crate::failure::{Exit, Failure};

/// The combined result of a run's checks.
#[derive(Default)]
pub(super) struct Visibility {
    hidden: BTreeSet<Hidden>,
}

impl Visibility {
    /// Warns of each kind of resource that may be hidden. Fails if that is all of the topics.
    pub(super) async fn check(
        &mut self,
        session: &Session,
        admin: &Admin,
        patterns: &[String],
        topics: &[TopicListing],
    ) -> Result<(), Failure> {
        if !enforces_permissions(session, admin).await? {
            return Ok(());
        }
        let all = ["*".to_owned()];
        let selected = if patterns.is_empty() { &all[..] } else { patterns };
        let mut needed: Vec<_> =
            selected.iter().map(|it| (Hidden::Topics, format!("see topic {it}"))).collect();
        needed.push((Hidden::Offsets, "see group *".to_owned()));
        needed.push((Hidden::Queues, "see queue *".to_owned()));
        needed.push((Hidden::Schemas, "see subject *".to_owned()));
        for (kind, permission) in needed {
            if !lacks_permission(session, admin, &permission).await? {
                continue;
            }
            if kind == Hidden::Topics && topics.is_empty() {
                let message =
                    "nothing was saved: no topic is visible with the caller's permissions";
                return Err(Failure::new(Exit::NotAllowed, message).hint("grant 'consume topic *'"));
            }
            self.add(kind, &format!("without permission '{permission}'"));
        }

        // A wildcard can be allowed although some of its names are denied.
        let report =
            session.with_timeout("checking permissions", admin.backup_visibility(patterns)).await?;
        for (kind, is_hidden) in [
            (Hidden::Topics, report.hides_topics),
            (Hidden::TopicSettings, report.hides_topic_settings),
            (Hidden::Offsets, report.hides_groups),
            (Hidden::Queues, report.hides_queues),
            (Hidden::Schemas, report.hides_subjects),
        ] {
            if is_hidden {
                self.add(kind, "because of a deny rule");
            }
        }
        Ok(())
    }

    fn add(&mut self, kind: Hidden, cause: &str) {
        if self.hidden.insert(kind) {
            warn(format!("{cause}, this run may lack {kind}"));
        }
    }

    /// Returns the manifest's `hidden`.
    pub(super) fn hidden(self) -> BTreeSet<Hidden> {
        self.hidden
    }
}
