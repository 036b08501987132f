//! DescribeAcls, CreateAcls and DeleteAcls, on the rules that `broker-cli user` shows.

use highwater_wire::internal::{RightImage, RuleFilter};

use super::wire::{ProtocolError, Reader, THROTTLE_TIME_MS, Writer};
use super::{Kafka, errors};
use crate::access::filter_matches;
use crate::access::rights::is_native_type;
use crate::error::BrokerError;

/// In a filter, matches every value of the field.
const ANY: i8 = 1;
/// Pattern types. MATCH, in a filter, selects the rules that apply to a name.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
/// Permission types.
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// An error code and its message.
pub(super) type Failure = (i16, String);

fn invalid(value: i8, what: &str) -> Failure {
    (errors::INVALID_REQUEST, format!("{value} is not a valid {what}"))
}

/// Validates a resource type or an operation, which must not be UNKNOWN or ANY.
fn concrete(value: i8, what: &str) -> Result<u32, Failure> {
    u32::try_from(value).ok().filter(|_| value > ANY).ok_or_else(|| invalid(value, what))
}

/// Validates the resource type of a new rule. Kafka's clients could not list a rule on a queue or
/// a subject.
fn kafka_resource_type(value: i8) -> Result<u32, Failure> {
    match concrete(value, "resource type")? {
        kind if is_native_type(kind) => Err(invalid(value, "resource type")),
        kind => Ok(kind),
    }
}

fn is_prefix(pattern_type: i8) -> Result<bool, Failure> {
    match pattern_type {
        LITERAL | PREFIXED => Ok(pattern_type == PREFIXED),
        _ => Err(invalid(pattern_type, "pattern type")),
    }
}

fn is_denied(permission_type: i8) -> Result<bool, Failure> {
    match permission_type {
        DENY | ALLOW => Ok(permission_type == DENY),
        _ => Err(invalid(permission_type, "permission type")),
    }
}

/// Reads a pattern type. Version 0 has only literal names (KIP-290).
fn read_pattern_type(version: i16, body: &mut Reader) -> Result<i8, ProtocolError> {
    if version >= 1 { body.i8() } else { Ok(LITERAL) }
}

fn read_filter(
    version: i16,
    body: &mut Reader,
) -> Result<Result<RuleFilter, Failure>, ProtocolError> {
    let (resource_type, name) = (body.i8()?, body.nullable_string()?);
    let pattern_type = read_pattern_type(version, body)?;
    let (principal, host) = (body.nullable_string()?, body.nullable_string()?);
    let (operation, permission_type) = (body.i8()?, body.i8()?);
    body.tags()?;
    let unless_any = |value: i8| (value != ANY).then_some(value);
    let filter = || {
        Ok(RuleFilter {
            kind: unless_any(resource_type).map(|it| concrete(it, "resource type")).transpose()?,
            name,
            includes_patterns: pattern_type == MATCH,
            is_prefix: unless_any(pattern_type)
                .filter(|it| *it != MATCH)
                .map(is_prefix)
                .transpose()?,
            principal,
            host,
            operation: unless_any(operation).map(|it| concrete(it, "operation")).transpose()?,
            is_denied: unless_any(permission_type).map(is_denied).transpose()?,
        })
    };
    Ok(filter())
}

fn read_creation(
    version: i16,
    body: &mut Reader,
) -> Result<Result<RightImage, Failure>, ProtocolError> {
    let (resource_type, name) = (body.i8()?, body.string()?);
    let pattern_type = read_pattern_type(version, body)?;
    let (principal, host) = (body.string()?, body.string()?);
    let (operation, permission_type) = (body.i8()?, body.i8()?);
    body.tags()?;
    let rule = || {
        Ok(RightImage {
            principal,
            kind: kafka_resource_type(resource_type)?,
            name,
            is_prefix: is_prefix(pattern_type)?,
            operation: concrete(operation, "operation")?,
            host,
            is_denied: is_denied(permission_type)?,
        })
    };
    Ok(rule())
}

fn write_resource(version: i16, rule: &RightImage, out: &mut Writer) {
    out.i8(i8::try_from(rule.kind).unwrap_or_default());
    out.string(&rule.name);
    if version >= 1 {
        out.i8(if rule.is_prefix { PREFIXED } else { LITERAL });
    }
}

fn write_entry(rule: &RightImage, out: &mut Writer) {
    out.string(&rule.principal);
    out.string(&rule.host);
    out.i8(i8::try_from(rule.operation).unwrap_or_default());
    out.i8(if rule.is_denied { DENY } else { ALLOW });
}

/// Writes an error code and its message.
pub(super) fn write_error(failure: Option<&Failure>, out: &mut Writer) {
    out.i16(failure.map_or(errors::NONE, |(code, _)| *code));
    out.nullable_string(failure.map(|(_, message)| message.as_str()));
}

/// The failure of a request whose resource is the cluster.
pub(super) fn cluster_failure(error: BrokerError) -> Failure {
    let code = match errors::code_for(&error) {
        errors::TOPIC_AUTHORIZATION_FAILED => errors::CLUSTER_AUTHORIZATION_FAILED,
        code => code,
    };
    (code, error.to_string())
}

impl Kafka {
    pub(super) fn describe_acls(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let found = read_filter(version, body)?.and_then(|filter| {
            self.service.access().matching_rules(&self.caller, &filter).map_err(cluster_failure)
        });
        out.i32(THROTTLE_TIME_MS);
        write_error(found.as_ref().err(), out);
        out.list(found.unwrap_or_default(), |out, rule| {
            write_resource(version, &rule, out);
            out.list([&rule], |out, rule| {
                write_entry(rule, out);
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    /// Creates the valid rules, and returns a separate error for each invalid one.
    pub(super) async fn create_acls(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let check = |rule| {
            self.service.access().check_new_rule(&rule).map(|()| rule).map_err(cluster_failure)
        };
        let creations = body.list(|body| Ok(read_creation(version, body)?.and_then(check)))?;
        let valid = creations.iter().flatten().cloned().collect();
        let created =
            self.service.access().add_acls(&self.caller, valid).await.map_err(cluster_failure);
        out.i32(THROTTLE_TIME_MS);
        out.list(&creations, |out, creation| {
            write_error(created.as_ref().err().or(creation.as_ref().err()), out);
            out.tags();
        });
        Ok(())
    }

    pub(super) async fn delete_acls(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let filters = body.list(|body| read_filter(version, body))?;
        let valid = filters.iter().flatten().cloned().collect();
        let removed = self.service.access().remove_matching_rules(&self.caller, valid).await;
        let removed = removed.map_err(cluster_failure);
        out.i32(THROTTLE_TIME_MS);
        out.list(&filters, |out, filter| {
            write_error(removed.as_ref().err().or(filter.as_ref().err()), out);
            let matches =
                |rule: &&RightImage| filter.as_ref().is_ok_and(|it| filter_matches(it, rule));
            let matching: Vec<_> = removed.iter().flatten().filter(matches).collect();
            out.list(matching, |out, rule| {
                write_error(None, out);
                write_resource(version, rule, out);
                write_entry(rule, out);
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }
}
