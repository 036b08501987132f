//! Decides whether a caller's permissions can hide anything from a backup.
//!
//! Rules match names by prefix. So every name that a pattern matches is allowed if the pattern is
//! allowed as a name, and so is the pattern of every deny rule within it.

use highwater_wire::v1;

use super::BackupService;
use crate::access::rights::{ANY, Operation};
use crate::access::{Principal, Resource};
use crate::error::BrokerError;
use crate::internal_topics::is_internal;
use crate::service::authorizer::checks::decide;

/// The most patterns in a request. Each is compared with every rule of the caller.
const PATTERNS_MAX: usize = 10_000;

impl BackupService {
    /// Reports what can be hidden from `principal`. It reveals neither names nor what exists.
    pub fn check_visibility(
        &self,
        principal: &Principal,
        topics: &[String],
    ) -> Result<v1::CheckVisibilityResponse, BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        if topics.len() > PATTERNS_MAX {
            let why = format!("must have at most {PATTERNS_MAX} patterns");
            return Err(BrokerError::InvalidArgument { field: "topics".to_owned(), why });
        }
        let access = self.authorizer.access();
        let rules =
            principal.requester().principals().flat_map(|name| access.acls.for_principal(name));
        let denied: Vec<(u32, String)> = rules
            .filter(|rule| rule.is_denied)
            .map(|rule| {
                (rule.kind, format!("{}{}", rule.name, if rule.is_prefix { ANY } else { "" }))
            })
            .collect();
        let denied_of = |like: Resource<'_>| -> Vec<&str> {
            denied
                .iter()
                .filter(|(kind, _)| *kind == like.kind())
                .map(|(_, name)| &**name)
                .collect()
        };
        let names_of = |like: Resource<'_>| [vec![ANY], denied_of(like)].concat();
        let is_hidden = |operation: Operation, resource: Resource<'_>| {
            !self.authorizer.is_allowed(principal, operation, resource)
        };

        let patterns: Vec<&str> =
            if topics.is_empty() { vec![ANY] } else { topics.iter().map(String::as_str).collect() };
        let mut topic_names = denied_of(Resource::Topic(ANY));
        topic_names.retain(|name| {
            !is_internal(name) && patterns.iter().any(|pattern| matches(pattern, name))
        });
        topic_names.extend(patterns);

        let mut response = v1::CheckVisibilityResponse {
            hides_topics: topic_names
                .iter()
                .any(|name| is_hidden(Operation::DESCRIBE, Resource::Topic(name))),
            hides_topic_settings: topic_names
                .iter()
                .any(|name| !self.authorizer.may_see_config(principal, name)),
            ..Default::default()
        };
        response.hides_groups = names_of(Resource::Group(ANY)).into_iter().any(|name| {
            let (group, settings) = (Resource::Group(name), Operation::DESCRIBE_CONFIGS);
            let has_deny_rule = matches!(decide(&access, principal, settings, group), Err(Some(_)));
            is_hidden(Operation::DESCRIBE, group) || (has_deny_rule && is_hidden(settings, group))
        });
        // A deny rule on a share group also hides the group's queues.
        let share_queues = denied_of(Resource::Group(ANY)).into_iter().map(|it| format!("{it}:*"));
        let queues = names_of(Resource::Queue(ANY)).into_iter().map(str::to_owned);
        response.hides_queues = queues
            .chain(share_queues)
            .any(|name| is_hidden(Operation::DESCRIBE, Resource::Queue(&name)));
        response.hides_subjects = names_of(Resource::Subject(ANY))
            .into_iter()
            .any(|name| is_hidden(Operation::READ, Resource::Subject(name)));
        Ok(response)
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}
