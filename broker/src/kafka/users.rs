//! Users as Kafka's tools manage them: passwords (SCRAM) and quotas.
//!
//! Owns: the fields, and Kafka's names for limits. Never: who may change what; [`service`](crate::service) keeps one list of users for every door.

use highwater_proto::internal::{ScramImage, UserImage};
use highwater_proto::v1;

use super::wire::{Malformed, Reader, Writer};
use super::{Kafka, errors};
use crate::access::rights::Operation;
use crate::access::secrets::Hash;
use crate::access::{Resource, Right};
use crate::error::BrokerError;
use crate::service::quota_in_words;

/// The one kind of entity that has quotas here.
const USER: &str = "user";
const PUBLISH: &str = "producer_byte_rate";
const CONSUME: &str = "consumer_byte_rate";
/// How a filter means an entity: by its name, the default one, or any.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
/// Whom the default quota is for.
const ALL_OTHERS: &str = "*";

/// An entity: its kind, and its name unless it is the default one.
type Entity = (String, Option<String>);

struct QuotaChange {
    entity: Vec<Entity>,
    /// Limits by name; `None`: not bounded any more.
    limits: Vec<(String, Option<f64>)>,
}

fn invalid(why: &str) -> BrokerError {
    BrokerError::InvalidArgument { field: "quota".to_owned(), why: why.to_owned() }
}

fn read_quota_change(body: &mut Reader) -> Result<QuotaChange, Malformed> {
    let entity = body.list(|body| {
        let entity = (body.string()?, body.nullable_string()?);
        body.tags().map(|()| entity)
    })?;
    let limits = body.list(|body| {
        let (name, value, is_removed) = (body.string()?, body.f64()?, body.boolean()?);
        body.tags().map(|()| (name, (!is_removed).then_some(value)))
    })?;
    body.tags().map(|()| QuotaChange { entity, limits })
}

impl QuotaChange {
    /// The quota as it is after the change.
    fn applied(&self, all: &[v1::Quota]) -> Result<v1::Quota, BrokerError> {
        let [(kind, name)] = &self.entity[..] else {
            return Err(invalid("is for a user: say 'users' alone"));
        };
        if kind != USER {
            return Err(invalid("is for users; clients and addresses have none"));
        }
        let user = name.clone().unwrap_or_else(|| ALL_OTHERS.to_owned());
        let known = all.iter().find(|quota| quota.user == user).cloned();
        let mut quota = known.unwrap_or_else(|| v1::Quota { user, ..Default::default() });
        for (name, value) in &self.limits {
            let place = match name.as_str() {
                PUBLISH => &mut quota.publish_bytes_per_s,
                CONSUME => &mut quota.consume_bytes_per_s,
                _ => {
                    return Err(invalid(
                        "takes producer_byte_rate and consumer_byte_rate; 'broker-cli quota' has calls and connections",
                    ));
                }
            };
            let text = value.map_or_else(|| "0".to_owned(), |value| format!("{value:.0}"));
            *place = text.parse().map_err(|_| invalid("takes a number of bytes in a second"))?;
        }
        Ok(quota)
    }
}

fn write_entity(entity: &[Entity], out: &mut Writer) {
    out.list(entity, |out, (kind, name)| {
        out.string(kind);
        out.nullable_string(name.as_deref());
        out.tags();
    });
}

/// What Kafka's numbers for mechanisms mean.
fn hash(mechanism: i8) -> Option<Hash> {
    match mechanism {
        1 => Some(Hash::Sha256),
        2 => Some(Hash::Sha512),
        _ => None,
    }
}

impl Kafka {
    pub(super) fn describe_client_quotas(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let filters = body.list(|body| {
            let filter = (body.string()?, body.i8()?, body.nullable_string()?);
            body.tags().map(|()| filter)
        })?;
        let is_meant = |quota: &v1::Quota| {
            filters.iter().all(|(kind, how, name)| {
                let is_named = match *how {
                    EXACT => name.as_ref() == Some(&quota.user),
                    DEFAULT => quota.user == ALL_OTHERS,
                    _ => true,
                };
                kind == USER && is_named
            })
        };
        let code = self.code_unless(Operation::DESCRIBE_CONFIGS, Right::Admin, Resource::Cluster);
        let quotas = self.service.quotas().unwrap_or_default();
        let limits = |quota: &v1::Quota| {
            let all = [(PUBLISH, quota.publish_bytes_per_s), (CONSUME, quota.consume_bytes_per_s)];
            all.into_iter().filter(|(_, limit)| *limit > 0).collect::<Vec<_>>()
        };
        let shown: Vec<_> = quotas
            .iter()
            .filter(|quota| code == errors::NONE && is_meant(quota))
            .map(|quota| (quota, limits(quota)))
            .filter(|(_, limits)| !limits.is_empty())
            .collect();
        out.i32(0);
        out.i16(code);
        out.nullable_string(None);
        out.list(shown, |out, (quota, limits)| {
            let name = Some(quota.user.clone()).filter(|user| user != ALL_OTHERS);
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
    ) -> Result<(), Malformed> {
        let changes = body.list(read_quota_change)?;
        let is_trial = body.boolean()?;
        let mut outcomes = Vec::new();
        for change in &changes {
            outcomes.push(self.alter_quota(change, is_trial).await);
        }
        out.i32(0);
        out.list(
            changes.into_iter().zip(outcomes).collect::<Vec<_>>(),
            |out, (change, outcome)| {
                self.write_outcome(&outcome, out);
                write_entity(&change.entity, out);
                out.tags();
            },
        );
        Ok(())
    }

    async fn alter_quota(&self, change: &QuotaChange, is_trial: bool) -> Result<(), BrokerError> {
        self.may(Operation::ALTER_CONFIGS, Right::Admin, Resource::Cluster)?;
        let quota = change.applied(&self.service.quotas()?)?;
        if is_trial {
            return Ok(());
        }
        let (on, words) = (format!("User:{}", quota.user), quota_in_words(&quota));
        self.service.set_quota(quota).await?;
        self.service.note_change(&self.caller, on, words);
        Ok(())
    }

    pub(super) fn describe_scram(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let wanted = body.nullable_list(|body| {
            let name = body.string()?;
            body.tags().map(|()| name)
        })?;
        let code = self.code_unless(Operation::DESCRIBE, Right::Admin, Resource::Cluster);
        let view = self.service.node.shared_view();
        let users = &view.access.users;
        let has_password = |name: &str| users.get(name).filter(|it| !it.scram.is_empty());
        let names: Vec<String> = match wanted.filter(|wanted| !wanted.is_empty()) {
            Some(wanted) => wanted,
            None => users.keys().filter(|name| has_password(name).is_some()).cloned().collect(),
        };
        let names = if code == errors::NONE { names } else { Vec::new() };
        out.i32(0);
        out.i16(code);
        out.nullable_string(None);
        out.list(&names, |out, name| {
            let found = has_password(name);
            out.string(name);
            out.i16(if found.is_some() { errors::NONE } else { errors::RESOURCE_NOT_FOUND });
            out.nullable_string(found.is_none().then_some("the user has no password"));
            let kept: &[ScramImage] = found.map_or(&[], |user| &user.scram);
            out.list(kept, |out, kept| {
                out.i8(if kept.bits == 256 { 1 } else { 2 });
                out.i32(i32::try_from(kept.iterations).unwrap_or(i32::MAX));
                out.tags();
            });
            out.tags();
        });
        Ok(())
    }

    /// Passwords come stretched already: nobody but the tool has seen them.
    pub(super) async fn alter_scram(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), Malformed> {
        let deleted = body.list(|body| {
            let deleted = (body.string()?, body.i8()?);
            body.tags().map(|()| deleted)
        })?;
        let set = body.list(|body| {
            let (name, mechanism, iterations) = (body.string()?, body.i8()?, body.i32()?);
            let (salt, salted) = (body.bytes()?, body.bytes()?);
            let iterations = iterations.unsigned_abs();
            let kept = hash(mechanism).map(|hash| hash.keep(&salted, &salt, iterations));
            body.tags().map(|()| (name, kept))
        })?;
        let deleted = deleted.into_iter().map(|(name, mechanism)| (name, hash(mechanism), None));
        let set = set.into_iter().map(|(name, kept)| {
            let hash = kept.as_ref().and_then(|it| Hash::of_bits(it.bits));
            (name, hash, kept)
        });
        let mut outcomes = Vec::new();
        for (name, hash, kept) in deleted.chain(set) {
            let outcome = self.change_scram(&name, hash, kept).await;
            outcomes.push((name, outcome));
        }
        out.i32(0);
        out.list(outcomes, |out, (name, outcome)| {
            out.string(&name);
            self.write_outcome(&outcome, out);
            out.tags();
        });
        Ok(())
    }

    async fn change_scram(
        &self,
        name: &str,
        hash: Option<Hash>,
        kept: Option<ScramImage>,
    ) -> Result<(), BrokerError> {
        self.may(Operation::ALTER, Right::Admin, Resource::Cluster)?;
        let hash = hash.ok_or_else(|| invalid("knows SCRAM-SHA-256 and SCRAM-SHA-512"))?;
        let what = if kept.is_some() { "new password" } else { "a password removed" };
        let change = move |user: &mut UserImage| {
            user.scram.retain(|it| Hash::of_bits(it.bits) != Some(hash));
            user.scram.extend(kept);
        };
        self.service.change_kept_password(name, change).await?;
        self.service.note_change(&self.caller, format!("User:{name}"), what.to_owned());
        Ok(())
    }

    fn write_outcome(&self, outcome: &Result<(), BrokerError>, out: &mut Writer) {
        match outcome {
            Ok(()) => {
                out.i16(errors::NONE);
                out.nullable_string(None);
            }
            Err(error) => {
                out.i16(self.cluster_code(error));
                out.nullable_string(Some(&error.to_string()));
            }
        }
    }
}
