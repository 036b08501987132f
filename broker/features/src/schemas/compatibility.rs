//! Decides which versions a new schema is compared with, and compares them.

use highwater_schemas::Schema;
use highwater_schemas::versions::conflicts;
use highwater_wire::schema::SchemaKey;
use highwater_wire::v1::{CompatibilityLevel as Level, SchemaMode};
use parking_lot::RwLock;

use super::digest::Digest;
use super::parser::ParsedSchemas;
use super::registry::{Registry, Version};
use crate::error::BrokerError;

/// A compatibility check.
pub(super) struct Comparison {
    pub(super) level: Level,
    /// The newest first.
    versions: Vec<Version>,
}

impl Comparison {
    /// Returns the check that a new version of `subject` must pass.
    pub(super) fn for_registration(registry: &Registry, subject: &str) -> Self {
        let settings = registry.effective_settings(subject);
        match settings.mode() {
            SchemaMode::Import => Self { level: Level::None, versions: Vec::new() },
            _ => Self::for_subject(registry, subject),
        }
    }

    /// Returns the check at the subject's level, whatever its mode.
    pub(super) fn for_subject(registry: &Registry, subject: &str) -> Self {
        let level = registry.effective_settings(subject).compatibility();
        let count = match level {
            Level::Unspecified | Level::None => 0,
            Level::Backward | Level::Forward | Level::Full => 1,
            Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive => {
                usize::MAX
            }
        };
        let live = registry.versions(subject).iter().rev().filter(|it| !it.is_deleted);
        Self { level, versions: live.take(count).copied().collect() }
    }

    /// Returns the check against one version.
    pub(super) fn for_version(registry: &Registry, subject: &str, version: Version) -> Self {
        let level = registry.effective_settings(subject).compatibility();
        Self { level, versions: vec![version] }
    }

    /// Summarizes everything that the outcome depends on, besides the new schema's own text. The
    /// leader stores a schema only if its own state gives the same digest.
    pub(super) fn precondition(&self, reference_ids: &[i32]) -> Digest {
        let compared = self.versions.iter().flat_map(|it| it.id.to_be_bytes()).collect();
        let referenced = reference_ids.iter().flat_map(|id| id.to_be_bytes()).collect();
        Digest::of([i32::from(self.level).to_be_bytes().to_vec(), compared, referenced])
    }

    /// Returns why `new` is incompatible with the newest version that it is incompatible with.
    pub(super) fn run(
        &self,
        new: &Schema,
        registry: &RwLock<Registry>,
        parsed: &ParsedSchemas,
    ) -> Result<Vec<String>, BrokerError> {
        let (is_backward, is_forward) = match self.level {
            Level::Unspecified | Level::None => return Ok(Vec::new()),
            Level::Backward | Level::BackwardTransitive => (true, false),
            Level::Forward | Level::ForwardTransitive => (false, true),
            Level::Full | Level::FullTransitive => (true, true),
        };
        for Version { number, id, .. } in &self.versions {
            let why = format!("version {number} was deleted during the compatibility check");
            let old = parsed.get(registry, SchemaKey::Id(*id))?;
            let old = old.ok_or(BrokerError::NotReady { why })?;
            let messages = conflicts(new, &old, *number, is_backward, is_forward);
            if !messages.is_empty() {
                return Ok(messages);
            }
        }
        Ok(Vec::new())
    }
}
