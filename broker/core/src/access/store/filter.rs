//! Selecting ACL rules by Kafka's filters.

use highwater_wire::internal::{RightImage, RuleFilter};

use crate::access::rights::{ANY, is_native_type};

/// Whether `filter` selects `rule`. Kafka's clients fail on a resource type that they do not know,
/// so no filter selects a rule on a queue or a subject.
pub fn filter_matches(filter: &RuleFilter, rule: &RightImage) -> bool {
    fn is<T: PartialEq>(wanted: &Option<T>, value: &T) -> bool {
        wanted.as_ref().is_none_or(|wanted| wanted == value)
    }
    let is_named = |name: &String| match (filter.includes_patterns, rule.is_prefix) {
        (false, _) => rule.name == *name,
        (true, false) => rule.name == *name || rule.name == ANY,
        (true, true) => name.starts_with(&rule.name),
    };
    !is_native_type(rule.kind)
        && filter.name.as_ref().is_none_or(is_named)
        && is(&filter.kind, &rule.kind)
        && is(&filter.is_prefix, &rule.is_prefix)
        && is(&filter.principal, &rule.principal)
        && is(&filter.host, &rule.host)
        && is(&filter.operation, &rule.operation)
        && is(&filter.is_denied, &rule.is_denied)
}
