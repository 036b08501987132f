//! DescribeAcls, CreateAcls and DeleteAcls: the same rights that `broker-cli user` shows, as Kafka's tools say them.
//!
//! Owns: the fields and the filters. Never: what a right allows.

use highwater_proto::internal::RightImage;

use super::wire::{Malformed, Reader, Writer};
use super::{Kafka, errors};
use crate::access::rights::Operation;
use crate::access::{Resource, Right};

/// Whatever it is; in filters.
const ANY: i8 = 1;
/// Patterns: a filter may ask for those that reach a name, and tuples are one of the other two.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Which tuples are meant.
struct Filter {
    kind: i8,
    name: Option<String>,
    pattern: i8,
    principal: Option<String>,
    host: Option<String>,
    operation: i8,
    permission: i8,
}

fn read_filter(body: &mut Reader) -> Result<Filter, Malformed> {
    let filter = Filter {
        kind: body.i8()?,
        name: body.nullable_string()?,
        pattern: body.i8()?,
        principal: body.nullable_string()?,
        host: body.nullable_string()?,
        operation: body.i8()?,
        permission: body.i8()?,
    };
    body.tags().map(|()| filter)
}

fn number(value: u32) -> i8 {
    i8::try_from(value).unwrap_or(0)
}

fn pattern(right: &RightImage) -> i8 {
    if right.is_prefix { PREFIXED } else { LITERAL }
}

fn permission(right: &RightImage) -> i8 {
    if right.is_denied { DENY } else { ALLOW }
}

impl Filter {
    fn means(&self, right: &RightImage) -> bool {
        let is = |wanted: i8, value: i8| wanted == ANY || wanted == value;
        let says =
            |wanted: &Option<String>, value: &str| wanted.as_ref().is_none_or(|it| it == value);
        let reaches = |name: &String| match right.is_prefix {
            true => name.starts_with(&right.name),
            false => right.name == "*" || right.name == *name,
        };
        let is_named = match self.pattern {
            MATCH => self.name.as_ref().is_none_or(reaches),
            wanted => is(wanted, pattern(right)) && says(&self.name, &right.name),
        };
        is_named
            && is(self.kind, number(right.kind))
            && says(&self.principal, &right.principal)
            && says(&self.host, &right.host)
            && is(self.operation, number(right.operation))
            && is(self.permission, permission(right))
    }
}

impl Kafka {
    pub(super) fn describe_acls(
        &self,
        _version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let filter = read_filter(body)?;
        let code = self.code_unless(Operation::DESCRIBE, Right::See, Resource::Cluster);
        let view = self.service.node.shared_view();
        let found = view.access.rights.iter().filter(|it| code == errors::NONE && filter.means(it));
        out.i32(0);
        out.i16(code);
        out.nullable_string(None);
        out.list(found.collect::<Vec<_>>(), |out, right| {
            out.i8(number(right.kind));
            out.string(&right.name);
            out.i8(pattern(right));
            out.list([right], |out, right| {
                out.string(&right.principal);
                out.string(&right.host);
                out.i8(number(right.operation));
                out.i8(permission(right));
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    pub(super) async fn create_acls(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let wanted = body.list(|body| {
            let (kind, name, pattern) = (body.i8()?, body.string()?, body.i8()?);
            let (principal, host) = (body.string()?, body.string()?);
            let (operation, permission) = (body.i8()?, body.i8()?);
            let right = RightImage {
                principal,
                kind: kind.unsigned_abs().into(),
                name,
                is_prefix: pattern == PREFIXED,
                operation: operation.unsigned_abs().into(),
                host,
                is_denied: permission == DENY,
            };
            body.tags().map(|()| right)
        })?;
        let count = wanted.len();
        let done = self.service.add_tuples(&self.caller, wanted).await;
        let (code, why) = match done {
            Ok(()) => (errors::NONE, None),
            Err(error) => (self.cluster_code(&error), Some(error.to_string())),
        };
        out.i32(0);
        out.list(vec![(); count], |out, ()| {
            out.i16(code);
            out.nullable_string(why.as_deref());
            out.tags();
        });
        Ok(())
    }

    pub(super) async fn delete_acls(
        &self,
        _version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let filters = body.list(read_filter)?;
        let view = self.service.node.shared_view();
        let found: Vec<Vec<RightImage>> = filters
            .iter()
            .map(|filter| {
                view.access.rights.iter().filter(|it| filter.means(it)).cloned().collect()
            })
            .collect();
        let done = self.service.remove_tuples(&self.caller, found.concat()).await;
        let (code, why) = match done {
            Ok(()) => (errors::NONE, None),
            Err(error) => (self.cluster_code(&error), Some(error.to_string())),
        };
        out.i32(0);
        out.list(found, |out, rights| {
            out.i16(code);
            out.nullable_string(why.as_deref());
            let gone = if code == errors::NONE { rights } else { Vec::new() };
            out.list(&gone, |out, right| {
                out.i16(errors::NONE);
                out.nullable_string(None);
                out.i8(number(right.kind));
                out.string(&right.name);
                out.i8(pattern(right));
                out.string(&right.principal);
                out.string(&right.host);
                out.i8(number(right.operation));
                out.i8(permission(right));
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    pub(super) fn cluster_code(&self, error: &crate::error::BrokerError) -> i16 {
        match errors::of(error) {
            errors::TOPIC_AUTHORIZATION_FAILED => errors::CLUSTER_AUTHORIZATION_FAILED,
            code => code,
        }
    }
}
