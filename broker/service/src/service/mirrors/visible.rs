//! Removes what a caller may not see from the descriptions of mirrors.

use highwater_wire::v1;

use super::MirrorService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};

const HIDDEN: &str = "(hidden)";
const HIDDEN_PROBLEM: &str = "a resource that you may not see has a problem";

impl MirrorService {
    /// Whether `principal` may see the resource that a problem names. A user who may change mirrors
    /// can grant itself every permission, and needs the whole picture.
    fn may_see(&self, principal: &Principal, resource: &str, name: &str) -> bool {
        let resource = match resource {
            "topic" => Resource::Topic(name),
            "group" => Resource::Group(name),
            "queue" => Resource::Queue(name),
            "subject" => Resource::Subject(name),
            _ => return true,
        };
        self.authorizer.is_allowed(principal, Operation::ALTER, Resource::Cluster)
            || self.authorizer.may_see(principal, resource)
    }

    pub(super) fn hide_in_mirror(&self, principal: &Principal, mirror: &mut v1::Mirror) {
        mirror.topics.retain(|topic| self.may_see(principal, "topic", &topic.name));
        mirror.patterns.retain(|pattern| self.may_see(principal, "topic", pattern));
        for problem in &mut mirror.problems {
            if !self.may_see(principal, &problem.resource, &problem.name) {
                (problem.name, problem.text) = (HIDDEN.to_owned(), HIDDEN_PROBLEM.to_owned());
            }
        }
    }

    /// Keeps each finding, so that the verdict stays true.
    pub(super) fn hide_in_verification(
        &self,
        principal: &Principal,
        verification: &mut v1::MirrorVerification,
    ) {
        for finding in &mut verification.findings {
            let is_visible = self.may_see(principal, &finding.resource, &finding.name)
                && finding.topics.iter().all(|topic| self.may_see(principal, "topic", topic));
            if !is_visible {
                (finding.name, finding.text) = (HIDDEN.to_owned(), HIDDEN_PROBLEM.to_owned());
                (finding.topics, finding.count) = (Vec::new(), None);
            }
        }
    }
}
