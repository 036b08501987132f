//! Checks the registry's invariants against the committed log and the clients' responses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::internal::{SchemaRecord, StoredSchemaVersion};
use highwater_wire::v1::{CompatibilityLevel, SchemaDefinition};

use super::{Operation, Outcome};
use crate::coordinator::simulation::{Checks, take_records};
use crate::replica::simulation::Cluster;
use crate::schemas::records::Change;
use crate::schemas::testing::Shape;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    /// An ID identifies one schema forever.
    R1,
    /// Every version is compatible with the versions that precede it in the log, so of two
    /// incompatible schemas that are registered concurrently, one is rejected.
    R2,
    /// Once a registration is acknowledged, every node resolves its ID, until it is deleted
    /// permanently.
    R3,
}

#[derive(Default)]
pub(super) struct Oracle {
    checks: Checks<Invariant>,
    pub(super) level: CompatibilityLevel,
    schemas: BTreeMap<i32, Shape>,
    /// The IDs of each subject's versions that are not deleted.
    subjects: BTreeMap<String, BTreeMap<i32, i32>>,
    /// Every subject, version and ID that was ever committed.
    committed: BTreeSet<(String, i32, i32)>,
    /// When a version of each ID was last deleted permanently.
    removed_at: BTreeMap<i32, Duration>,
}

impl Oracle {
    pub(super) fn reporting_only(invariant: Invariant) -> Self {
        Self { checks: Checks::only(invariant), ..Self::default() }
    }

    pub(super) fn follow_commits(&mut self, cluster: &mut Cluster<'_>, group: u64) {
        for record in take_records(cluster, group).into_iter().map(SchemaRecord::from) {
            match Change::decode(&record.key, &record.value).expect("the record is valid") {
                Some(Change::Schema { id, stored }) if !stored.is_removed => {
                    self.bind(id, stored.definition.as_ref());
                }
                Some(Change::Version { subject, version, stored }) => {
                    self.apply_version(cluster, subject, version, stored);
                }
                _ => {}
            }
        }
    }

    /// Records that `id` was seen with a schema.
    fn bind(&mut self, id: i32, definition: Option<&SchemaDefinition>) {
        let shape = Shape::of(&definition.expect("the schema is included").text);
        let first = *self.schemas.entry(id).or_insert(shape);
        self.checks.require(
            Invariant::R1,
            first == shape,
            format_args!("{id} is {first:?} and {shape:?}"),
        );
    }

    fn apply_version(
        &mut self,
        cluster: &mut Cluster<'_>,
        subject: String,
        version: i32,
        StoredSchemaVersion { id, is_deleted, is_removed }: StoredSchemaVersion,
    ) {
        if is_deleted {
            self.subjects.entry(subject).or_default().remove(&version);
            self.removed_at.extend(is_removed.then_some((id, cluster.now())));
            return cluster.count(if is_removed { "versions removed" } else { "versions deleted" });
        }
        let earlier = self.subjects.get(&subject).into_iter().flat_map(BTreeMap::values);
        let earlier: Vec<Shape> = earlier.map(|id| self.schemas[id]).collect();
        let new = self.schemas[&id];
        self.checks.require(
            Invariant::R2,
            new.may_follow(&earlier, self.level),
            format_args!("{new:?} follows {earlier:?} in {subject}"),
        );
        self.subjects.entry(subject.clone()).or_default().insert(version, id);
        self.committed.insert((subject, version, id));
        cluster.count("versions registered");
    }

    /// Checks the outcome of an operation by a client that sent its last registration at
    /// `registration_sent_at`.
    pub(super) fn check_outcome(
        &mut self,
        cluster: &mut Cluster<'_>,
        operation: &Operation,
        outcome: &Outcome,
        registration_sent_at: Duration,
    ) {
        match (operation, outcome) {
            (Operation::Register(request), Ok(Some(version))) => {
                self.bind(version.id, request.definition.as_ref());
                let key = (request.subject.clone(), version.version, version.id);
                let is_committed = self.committed.contains(&key);
                self.checks.require(
                    Invariant::R3,
                    is_committed,
                    format_args!("{key:?} is not committed"),
                );
            }
            (Operation::Register(_), Err(reason)) => {
                assert!(
                    *reason == "INCOMPATIBLE_SCHEMA" || self.checks.is_restricted(),
                    "{reason}"
                );
                cluster.count("registrations rejected");
            }
            (Operation::Resolve(id), Ok(Some(version))) => {
                self.bind(*id, version.definition.as_ref());
                cluster.count("IDs resolved");
            }
            (Operation::Resolve(id), _) => {
                // An earlier removal does not count, because the registration restored the ID.
                let was_removed =
                    self.removed_at.get(id).is_some_and(|at| *at >= registration_sent_at);
                self.checks.require(Invariant::R3, was_removed, format_args!("{id} was not found"));
            }
            _ => {}
        }
    }
}
