//! The leader's state machine: decides writes against the committed registry.
//!
//! It has no uncommitted state, so the leader needs no second copy of the registry. In exchange,
//! one commit can only hold writes that do not affect one another: registrations of different
//! schemas in different subjects. Any other write waits for the next commit.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use highwater_wire::internal::call_schema_registry_request::Request;
use highwater_wire::internal::{CallSchemaRegistryResponse as Response, SchemaRecord};
use highwater_wire::v1;

use super::records::Change;
use super::registration::{Allocation, Registered, register};
use super::registry::Registry;
use super::{deletion, ids, mirroring, settings};
use crate::error::BrokerError;

/// The maximum number of writes that wait for a commit.
const WAITING_MAX: usize = 4_096;

/// The result of one iteration. The responses may be sent once the records are committed.
pub(super) struct Decisions<C> {
    /// They are valid only at these offsets, which follow the state that they were decided on.
    pub(super) records: Vec<SchemaRecord>,
    pub(super) responses: Vec<(C, Result<Response, BrokerError>)>,
}

/// `C` identifies a write's caller.
pub(super) struct Machine<C> {
    waiting: VecDeque<(Request, C)>,
}

impl<C> Default for Machine<C> {
    fn default() -> Self {
        Self { waiting: VecDeque::new() }
    }
}

impl<C> Machine<C> {
    /// Queues a write, or returns its caller if too many are waiting.
    pub(super) fn enqueue(&mut self, request: Request, caller: C) -> Result<(), (C, BrokerError)> {
        if self.waiting.len() >= WAITING_MAX {
            let limit = format!("{WAITING_MAX} requests");
            let what = "the schema registry's write queue";
            return Err((caller, BrokerError::Overloaded { what, limit }));
        }
        self.waiting.push_back((request, caller));
        Ok(())
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Decides the next writes. `registry` must have applied the whole log.
    pub(super) fn decide(&mut self, registry: &Registry) -> Decisions<C> {
        let mut allocation = Allocation { highest_id: registry.highest_id, usage: registry.usage };
        let (mut subjects, mut digests) = (HashSet::new(), HashSet::new());
        let (mut changes, mut responses) = (Vec::new(), Vec::new());
        while let Some((request, caller)) = self.waiting.pop_front() {
            let scope = scope_of(&request);
            let is_independent = scope.as_ref().is_some_and(|(subject, digest)| {
                !subjects.contains(subject) && !digests.contains(digest)
            });
            if !changes.is_empty() && !is_independent {
                self.waiting.push_front((request, caller));
                break;
            }
            let changes_before = changes.len();
            responses.push((caller, serve(registry, &mut allocation, request, &mut changes)));
            if changes.len() > changes_before {
                let Some((subject, digest)) = scope else { break };
                // Past the highest ID, the next one depends on which IDs the registry has.
                if allocation.highest_id.id == i32::MAX {
                    break;
                }
                subjects.insert(subject);
                digests.insert(digest);
            }
        }
        let records = changes.iter().zip(registry.next_offset..).map(|(change, offset)| {
            let (key, value) = change.encode();
            SchemaRecord { key, value, offset }
        });
        Decisions { records: records.collect(), responses }
    }
}

/// Returns the subject and the schema that a write affects, or `None` if it may affect others.
fn scope_of(request: &Request) -> Option<(String, Bytes)> {
    let Request::Register(registration) = request else { return None };
    let schema = registration.schema.as_ref()?;
    let is_import = registration.id.is_some() || !schema.guid.is_empty();
    (!is_import).then(|| (registration.subject.clone(), schema.digest.clone()))
}

fn serve(
    registry: &Registry,
    allocation: &mut Allocation,
    request: Request,
    changes: &mut Vec<Change>,
) -> Result<Response, BrokerError> {
    let mut response = Response::default();
    let registered = |version, is_new| {
        Some(v1::SchemaServiceRegisterResponse { version: Some(version), is_new })
    };
    match request {
        Request::Register(registration) => match register(registry, allocation, registration)? {
            Registered::Stale => response.is_stale = true,
            Registered::Existing(version) => response.registered = registered(version, false),
            Registered::New(version, records) => {
                response.registered = registered(version, true);
                changes.extend(records);
            }
        },
        Request::Delete(request) => {
            let (deleted, records) = deletion::delete(registry, &request)?;
            response.deleted = deleted;
            changes.extend(records);
        }
        Request::UpdateSettings(request) => {
            let (updated, record) = settings::update(registry, request)?;
            response.updated = Some(updated);
            changes.extend(record);
        }
        Request::Mirror(write) => changes.extend(mirroring::decide(registry, allocation, write)?),
        Request::Reserve(used) => changes.extend(ids::reserve(registry, &used)?),
        Request::Follow(_) => {
            return Err(BrokerError::Internal("follow is not a write".to_owned()));
        }
    }
    Ok(response)
}
