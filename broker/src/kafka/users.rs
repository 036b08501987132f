//! Users as Kafka's tools manage them: SCRAM credentials (KIP-554) and quotas (KIP-546).

use std::collections::BTreeMap;

use highwater_proto::internal::{AlterQuota, ScramImage};
use highwater_proto::v1;

use super::acls::{Failure, cluster_failure, write_error};
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::access::MISSING_CREDENTIAL;
use crate::access::secrets::Hash;
use crate::error::BrokerError;
use crate::service::INVALID_CREDENTIAL;

/// The only entity type that has quotas here.
const USER: &str = "user";
const PUBLISH: &str = "producer_byte_rate";
const CONSUME: &str = "consumer_byte_rate";
/// Match types of a filter: an exact name, or the default entity. Other values match any entity.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
/// The user name under which the default quota is stored.
const DEFAULT_USER: &str = "*";

/// Kafka's numbers for the SCRAM mechanisms, with the bits of their hashes.
const MECHANISMS: [(i8, u32); 2] = [(1, 256), (2, 512)];

const DUPLICATE_RESOURCE: i16 = 92;
const UNACCEPTABLE_CREDENTIAL: i16 = 93;
const THROTTLE_TIME_MS: i32 = 0;

/// An entity's type, and its name unless it is the default entity.
type Entity = (String, Option<String>);

struct QuotaEntry {
    entity: Vec<Entity>,
    /// Limits by name; `None` removes one.
    limits: Vec<(String, Option<f64>)>,
}

impl QuotaEntry {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        let entity = body.list(|body| {
            let entity = (body.string()?, body.nullable_string()?);
            body.tags().map(|()| entity)
        })?;
        let limits = body.list(|body| {
            let (name, value, is_removed) = (body.string()?, body.f64()?, body.boolean()?);
            body.tags().map(|()| (name, (!is_removed).then_some(value)))
        })?;
        body.tags().map(|()| Self { entity, limits })
    }

    fn to_change(&self) -> Result<AlterQuota, Failure> {
        let invalid = |why: &str| (errors::INVALID_REQUEST, format!("quota: {why}"));
        let user = match &self.entity[..] {
            [(kind, name)] if kind == USER => name.as_deref().unwrap_or(DEFAULT_USER).to_owned(),
            _ => return Err(invalid("applies only to users, not to client IDs or IP addresses")),
        };
        let mut change = AlterQuota { user, ..Default::default() };
        for (name, value) in &self.limits {
            let limit = match name.as_str() {
                PUBLISH => &mut change.publish_bytes_per_s,
                CONSUME => &mut change.consume_bytes_per_s,
                _ => {
                    return Err(invalid(
                        "supports only producer_byte_rate and consumer_byte_rate; use \
                         'broker-cli quota' to limit requests and connections",
                    ));
                }
            };
            // Reject a rate of 0: a stored 0 means unlimited, the opposite of what was requested.
            let rate = |value: f64| format!("{value:.0}").parse().ok().filter(|rate| *rate > 0);
            let rate = value.map_or(Some(0), rate);
            *limit = Some(rate.ok_or_else(|| invalid("must be a positive number of bytes"))?);
        }
        Ok(change)
    }
}

fn write_entity(entity: &[Entity], out: &mut Writer) {
    out.list(entity, |out, (kind, name)| {
        out.string(kind);
        out.nullable_string(name.as_deref());
        out.tags();
    });
}

/// One user's changes in an AlterUserScramCredentials request. They are applied atomically.
#[derive(Default)]
struct ScramChange {
    set: Vec<ScramImage>,
    deleted_bits: Vec<u32>,
    failure: Option<Failure>,
}

impl ScramChange {
    /// Returns the mechanism's hash and its bits. Records a failure if the mechanism is unknown or
    /// already part of this change.
    fn add_mechanism(&mut self, mechanism: i8) -> Option<(Hash, u32)> {
        let bits = MECHANISMS.iter().find(|it| it.0 == mechanism).map(|it| it.1);
        let Some((hash, bits)) = bits.and_then(Hash::from_bits).zip(bits) else {
            let why = "the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512".to_owned();
            self.failure = Some((errors::UNSUPPORTED_SASL_MECHANISM, why));
            return None;
        };
        if self.deleted_bits.contains(&bits) || self.set.iter().any(|it| it.bits == bits) {
            let why = "a credential cannot be altered twice in one request".to_owned();
            self.failure = Some((DUPLICATE_RESOURCE, why));
            return None;
        }
        Some((hash, bits))
    }
}

fn scram_failure(error: BrokerError) -> Failure {
    match &error {
        BrokerError::InvalidArgument { field, why } if field == MISSING_CREDENTIAL => {
            (errors::RESOURCE_NOT_FOUND, why.clone())
        }
        BrokerError::InvalidArgument { field, why } if field == INVALID_CREDENTIAL => {
            (UNACCEPTABLE_CREDENTIAL, why.clone())
        }
        _ => cluster_failure(error),
    }
}

impl Kafka {
    pub(super) fn describe_client_quotas(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let filters = body.list(|body| {
            let filter = (body.string()?, body.i8()?, body.nullable_string()?);
            body.tags().map(|()| filter)
        })?;
        let matches = |quota: &&v1::Quota| {
            filters.iter().all(|(kind, match_type, name)| {
                let is_named = match *match_type {
                    EXACT => name.as_ref() == Some(&quota.user),
                    DEFAULT => quota.user == DEFAULT_USER,
                    _ => true,
                };
                kind == USER && is_named
            })
        };
        let quotas = self.service.quotas(&self.caller).map_err(cluster_failure);
        let limits = |quota: &v1::Quota| {
            let all = [(PUBLISH, quota.publish_bytes_per_s), (CONSUME, quota.consume_bytes_per_s)];
            all.into_iter().filter(|(_, limit)| *limit > 0).collect::<Vec<_>>()
        };
        let entries: Vec<_> = quotas
            .iter()
            .flatten()
            .filter(matches)
            .map(|quota| (quota, limits(quota)))
            .filter(|(_, limits)| !limits.is_empty())
            .collect();
        out.i32(THROTTLE_TIME_MS);
        write_error(quotas.as_ref().err(), out);
        out.list(entries, |out, (quota, limits)| {
            let name = Some(quota.user.clone()).filter(|user| user != DEFAULT_USER);
            write_entity(&[(USER.to_owned(), name)], out);
            out.list(limits, |out, (name, limit)| {
                out.string(name);
                out.f64(limit as f64);
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    pub(super) async fn alter_client_quotas(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let entries = body.list(QuotaEntry::read)?;
        let validate_only = body.boolean()?;
        let mut results = Vec::new();
        for entry in entries {
            let failure = self.alter_quota(&entry, validate_only).await.err();
            results.push((entry.entity, failure));
        }
        out.i32(THROTTLE_TIME_MS);
        out.list(results, |out, (entity, failure)| {
            write_error(failure.as_ref(), out);
            write_entity(&entity, out);
            out.tags();
        });
        Ok(())
    }

    async fn alter_quota(&self, entry: &QuotaEntry, validate_only: bool) -> Result<(), Failure> {
        let altered = self.service.alter_quota(&self.caller, entry.to_change()?, validate_only);
        altered.await.map_err(cluster_failure)
    }

    pub(super) fn describe_scram(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let names = body.nullable_list(|body| {
            let name = body.string()?;
            body.tags().map(|()| name)
        })?;
        let names = names.unwrap_or_default();
        let users = self.service.scram_credentials(&self.caller, names.clone());
        let (users, failure) = match users {
            Ok(users) => (users, None),
            // Kafka repeats the error for each requested user.
            Err(error) => {
                let users = names.into_iter().map(|name| (name, Vec::new())).collect();
                (users, Some(cluster_failure(error)))
            }
        };
        let not_found = (errors::RESOURCE_NOT_FOUND, "the user has no password".to_owned());
        out.i32(THROTTLE_TIME_MS);
        write_error(failure.as_ref(), out);
        out.list(users, |out, (name, credentials)| {
            out.string(&name);
            write_error(failure.as_ref().or(credentials.is_empty().then_some(&not_found)), out);
            out.list(credentials, |out, credential| {
                out.i8(MECHANISMS.iter().find(|it| it.1 == credential.bits).map_or(0, |it| it.0));
                out.i32(i32::try_from(credential.iterations).unwrap_or(i32::MAX));
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    /// Handles AlterUserScramCredentials. The client sends salted hashes, never passwords.
    pub(super) async fn alter_scram(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let mut changes: BTreeMap<String, ScramChange> = BTreeMap::new();
        body.list(|body| {
            let (name, mechanism) = (body.string()?, body.i8()?);
            let change = changes.entry(name).or_default();
            if let Some((_, bits)) = change.add_mechanism(mechanism) {
                change.deleted_bits.push(bits);
            }
            body.tags()
        })?;
        body.list(|body| {
            let (name, mechanism, iterations) = (body.string()?, body.i8()?, body.i32()?);
            let (salt, salted_password) = (body.bytes()?, body.bytes()?);
            let change = changes.entry(name).or_default();
            if let Some((hash, _)) = change.add_mechanism(mechanism) {
                let iterations = u32::try_from(iterations).unwrap_or(0);
                change.set.push(hash.stored_credential(&salted_password, &salt, iterations));
            }
            body.tags()
        })?;
        let mut results = Vec::new();
        for (name, ScramChange { set, deleted_bits, mut failure }) in changes {
            if failure.is_none() {
                let altered = self.service.alter_scram(&self.caller, &name, set, deleted_bits);
                failure = altered.await.map_err(scram_failure).err();
            }
            results.push((name, failure));
        }
        out.i32(THROTTLE_TIME_MS);
        out.list(results, |out, (name, failure)| {
            out.string(&name);
            write_error(failure.as_ref(), out);
            out.tags();
        });
        Ok(())
    }
}
