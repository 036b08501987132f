//! DescribeClientQuotas and AlterClientQuotas (KIP-546), for users and client IDs.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::internal::AlterQuota;
use highwater_wire::v1;

use super::acls::{Failure, cluster_failure, write_error};
use super::wire::{ProtocolError, Reader, THROTTLE_TIME_MS, Writer};
use super::{Kafka, errors};
use crate::access::{DEFAULT_QUOTA_NAME, Quotas};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
/// A valid type in a filter, although no such quota can be stored.
const IP: &str = "ip";

const PUBLISH: &str = "producer_byte_rate";
const CONSUME: &str = "consumer_byte_rate";

/// The match types of a filter.
const MATCH_NAME: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

fn invalid<T>(why: impl Into<String>) -> Result<T, Failure> {
    Err((errors::INVALID_REQUEST, why.into()))
}

/// The subject of a quota: a name for each entity type, or `None` for that type's default.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entity(Vec<(String, Option<String>)>);

impl Entity {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let mut parts = body.list(|body| {
            let (entity_type, name) = (body.string()?, body.nullable_string()?);
            body.tags().map(|()| (entity_type, name))
        })?;
        parts.sort();
        Ok(Self(parts))
    }

    fn from_stored(user: &str, client_id: &str) -> Self {
        let parts = [(CLIENT_ID, client_id), (USER, user)].into_iter();
        let parts = parts.filter(|(_, name)| !name.is_empty()).map(|(entity_type, name)| {
            (entity_type.to_owned(), (name != DEFAULT_QUOTA_NAME).then(|| name.to_owned()))
        });
        Self(parts.collect())
    }

    /// Returns a change of this entity's quota that sets no limit yet.
    fn to_change(&self) -> Result<AlterQuota, Failure> {
        let (mut user, mut client_id) = (None, None);
        for (entity_type, name) in &self.0 {
            let slot = match (entity_type.as_str(), name.as_deref()) {
                (USER | CLIENT_ID, Some("")) => {
                    return invalid(format!("the {entity_type} of a quota cannot be empty"));
                }
                // Kafka would limit only a client with this very ID.
                (CLIENT_ID, Some(DEFAULT_QUOTA_NAME)) => {
                    return invalid("'*' is not a valid client-id: use the default entity");
                }
                (USER, _) => &mut user,
                (CLIENT_ID, _) => &mut client_id,
                _ => {
                    return invalid(format!(
                        "quotas apply to the entity types {USER} and {CLIENT_ID}, not to \
                         '{entity_type}'"
                    ));
                }
            };
            if slot.replace(name.as_deref().unwrap_or(DEFAULT_QUOTA_NAME).to_owned()).is_some() {
                return invalid(format!("the entity type {entity_type} appears twice"));
            }
        }
        if self.0.is_empty() {
            return invalid(format!("a quota needs a {USER}, a {CLIENT_ID} or both"));
        }
        Ok(AlterQuota { user: user.unwrap_or_default(), client_id, ..AlterQuota::default() })
    }

    fn write(&self, out: &mut Writer) {
        out.list(&self.0, |out, (entity_type, name)| {
            out.string(entity_type);
            out.nullable_string(name.as_deref());
            out.tags();
        });
    }
}

/// A condition on one entity type.
struct Filter {
    entity_type: String,
    match_type: i8,
    name: Option<String>,
}

impl Filter {
    fn check(&self) -> Result<(), Failure> {
        let Self { entity_type, match_type, name } = self;
        match (entity_type.as_str(), *match_type, name) {
            (USER | CLIENT_ID | IP, MATCH_NAME, Some(_))
            | (USER | CLIENT_ID | IP, MATCH_DEFAULT | MATCH_ANY, None) => Ok(()),
            (USER | CLIENT_ID | IP, ..) => invalid(format!(
                "a filter needs match type {MATCH_NAME} with a name, or {MATCH_DEFAULT} or \
                 {MATCH_ANY} without one"
            )),
            ("", ..) => invalid("a filter needs an entity type"),
            _ => Err((
                errors::UNSUPPORTED_VERSION,
                format!("'{entity_type}' is not a valid entity type"),
            )),
        }
    }

    fn matches(&self, entity: &Entity) -> bool {
        entity.0.iter().any(|(entity_type, name)| {
            *entity_type == self.entity_type && (self.match_type == MATCH_ANY || *name == self.name)
        })
    }
}

struct DescribeRequest {
    filters: Vec<Filter>,
    /// Excludes entities with a type that no filter mentions.
    is_strict: bool,
}

impl DescribeRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let filters = body.list(|body| {
            let (entity_type, match_type) = (body.string()?, body.i8()?);
            // Some clients send an empty string for an absent name.
            let name = body.nullable_string()?;
            let name = name.filter(|name| match_type == MATCH_NAME || !name.is_empty());
            body.tags().map(|()| Filter { entity_type, match_type, name })
        })?;
        Ok(Self { filters, is_strict: body.boolean()? })
    }

    fn select(&self, quotas: &Quotas) -> Result<Vec<DescribedQuota>, Failure> {
        let mut types = BTreeSet::new();
        for filter in &self.filters {
            filter.check()?;
            if !types.insert(filter.entity_type.as_str()) {
                return invalid(format!("the entity type {} appears twice", filter.entity_type));
            }
        }
        if types.contains(IP) && types.len() > 1 {
            return invalid(format!("a filter on {IP} cannot be combined with another"));
        }
        let is_selected = |DescribedQuota { entity, limits }: &DescribedQuota| {
            !limits.is_empty()
                && self.filters.iter().all(|filter| filter.matches(entity))
                && (!self.is_strict || entity.0.len() == self.filters.len())
        };
        let described = quotas.iter().map(|(client_id, it)| DescribedQuota::new(client_id, it));
        Ok(described.filter(is_selected).collect())
    }
}

struct DescribedQuota {
    entity: Entity,
    /// The limits that Kafka has a name for.
    limits: Vec<(&'static str, u64)>,
}

impl DescribedQuota {
    fn new(client_id: &str, quota: &v1::Quota) -> Self {
        let limits = [(PUBLISH, quota.publish_bytes_per_s), (CONSUME, quota.consume_bytes_per_s)];
        let limits = limits.into_iter().filter(|(_, limit)| *limit > 0).collect();
        Self { entity: Entity::from_stored(&quota.user, client_id), limits }
    }
}

struct DescribeResponse {
    quotas: Result<Vec<DescribedQuota>, Failure>,
}

impl DescribeResponse {
    fn write(&self, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        write_error(self.quotas.as_ref().err(), out);
        let Ok(quotas) = &self.quotas else { return out.null_list() };
        out.list(quotas, |out, quota| {
            quota.entity.write(out);
            out.list(&quota.limits, |out, (name, limit)| {
                out.string(name);
                out.f64(*limit as f64);
                out.tags();
            });
            out.tags();
        });
    }
}

/// The changes to one entity's quota. They are applied atomically.
struct Alteration {
    entity: Entity,
    /// Limits by name; `None` removes one.
    limits: Vec<(String, Option<f64>)>,
}

impl Alteration {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let entity = Entity::read(body)?;
        let limits = body.list(|body| {
            let (name, value, is_removed) = (body.string()?, body.f64()?, body.boolean()?);
            body.tags().map(|()| (name, (!is_removed).then_some(value)))
        })?;
        body.tags().map(|()| Self { entity, limits })
    }

    fn to_change(&self) -> Result<AlterQuota, Failure> {
        let mut change = self.entity.to_change()?;
        for (name, value) in &self.limits {
            let limit = match (name.as_str(), value) {
                (PUBLISH, _) => &mut change.publish_bytes_per_s,
                (CONSUME, _) => &mut change.consume_bytes_per_s,
                // No other limit can be set, so it is already absent.
                (_, None) => continue,
                (_, Some(_)) => {
                    return invalid(format!(
                        "'{name}' is not supported: set {PUBLISH} or {CONSUME}, or use \
                         'broker-cli quota' to limit requests and connections"
                    ));
                }
            };
            let Some(rate) = value.map_or(Some(0), byte_rate) else {
                return invalid(format!("{name} must be a positive whole number of bytes"));
            };
            if limit.replace(rate).is_some() {
                return invalid(format!("{name} appears twice"));
            }
        }
        Ok(change)
    }
}

/// Converts a positive whole number. A rate of 0 is invalid, because a stored 0 means unlimited.
fn byte_rate(value: f64) -> Option<u64> {
    value.to_string().parse().ok().filter(|rate| *rate > 0)
}

struct AlterRequest {
    alterations: Vec<Alteration>,
    validate_only: bool,
}

impl AlterRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        Ok(Self { alterations: body.list(Alteration::read)?, validate_only: body.boolean()? })
    }
}

struct AlterResponse<'a> {
    results: Vec<(&'a Entity, Option<Failure>)>,
}

impl AlterResponse<'_> {
    fn write(&self, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        out.list(&self.results, |out, (entity, failure)| {
            write_error(failure.as_ref(), out);
            entity.write(out);
            out.tags();
        });
    }
}

impl Kafka {
    pub(super) fn describe_client_quotas(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = DescribeRequest::read(body)?;
        let quotas = self.service.quotas().list(&self.caller).map_err(cluster_failure);
        DescribeResponse { quotas: quotas.and_then(|quotas| request.select(&quotas)) }.write(out);
        Ok(())
    }

    pub(super) async fn alter_client_quotas(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let AlterRequest { alterations, validate_only } = AlterRequest::read(body)?;
        let mut by_entity: BTreeMap<&Entity, Vec<&Alteration>> = BTreeMap::new();
        for alteration in &alterations {
            by_entity.entry(&alteration.entity).or_default().push(alteration);
        }
        let mut results = Vec::new();
        for (entity, alterations) in by_entity {
            let altered = match alterations[..] {
                [alteration] => self.alter_quota(alteration, validate_only).await,
                _ => invalid("an entity cannot be altered twice in one request"),
            };
            results.push((entity, altered.err()));
        }
        AlterResponse { results }.write(out);
        Ok(())
    }

    async fn alter_quota(&self, entry: &Alteration, validate_only: bool) -> Result<(), Failure> {
        let altered = self.service.quotas().alter(&self.caller, entry.to_change()?, validate_only);
        altered.await.map_err(cluster_failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_rate_is_a_positive_whole_number() {
        assert_eq!([1.0, 5e6, 1e18].map(byte_rate), [1, 5_000_000, 10_u64.pow(18)].map(Some));
        for value in [0.0, -0.0, -1.0, 0.5, 1.5, 1e30, f64::NAN, f64::INFINITY] {
            assert_eq!(byte_rate(value), None, "{value}");
        }
    }
}
