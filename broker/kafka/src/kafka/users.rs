//! Users' SCRAM credentials, as Kafka's tools manage them (KIP-554).

use std::collections::BTreeMap;

use highwater_wire::internal::ScramImage;

use super::acls::{Failure, cluster_failure, write_error};
use super::wire::{ProtocolError, Reader, THROTTLE_TIME_MS, Writer};
use super::{Kafka, errors};
use crate::access::secrets::Hash;
use crate::error::{Argument, BrokerError};

/// Kafka's numbers for the SCRAM mechanisms, with the bits of their hashes.
const MECHANISMS: [(i8, u32); 2] = [(1, 256), (2, 512)];

const DUPLICATE_RESOURCE: i16 = 92;
const UNACCEPTABLE_CREDENTIAL: i16 = 93;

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
        BrokerError::Argument { kind: Argument::MissingCredential, why, .. } => {
            (errors::RESOURCE_NOT_FOUND, why.clone())
        }
        BrokerError::Argument { kind: Argument::InvalidCredential, why, .. } => {
            (UNACCEPTABLE_CREDENTIAL, why.clone())
        }
        _ => cluster_failure(error),
    }
}

impl Kafka {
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
        let users = self.service.access().scram_credentials(&self.caller, names.clone());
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
                let altered =
                    self.service.access().alter_scram(&self.caller, &name, set, deleted_bits);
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
