//! Metrics of uploads to the object store, and of deletions from it.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Metrics;

/// This module's counters and gauges.
#[derive(Debug, Default)]
pub(super) struct TieringSeries {
    pending_age: Gauge,
    bytes: Gauge,
    not_owner: Gauge,
    uploaded_bytes: Counter,
    deleted_objects: Counter,
    failures: Counter,
    damaged_objects: Gauge,
    repaired_objects: Counter,
}

impl TieringSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "remote_pending_age_seconds",
            "Time since this node's oldest unfinished upload became due. It restarts when the \
             partition's leader changes",
            self.pending_age.clone(),
        );
        registry.register(
            "remote_bytes",
            "Size of the objects of the partitions that this node leads",
            self.bytes.clone(),
        );
        registry.register(
            "remote_not_owner",
            "1 if another cluster owns the objects, or this node's store lacks its cluster's \
             claim",
            self.not_owner.clone(),
        );
        registry.register(
            "remote_uploaded_bytes",
            "Bytes of objects uploaded",
            self.uploaded_bytes.clone(),
        );
        registry.register(
            "remote_deleted_objects",
            "Objects and manifests deleted",
            self.deleted_objects.clone(),
        );
        registry.register(
            "remote_failures",
            "Failed attempts to upload, clean up or scrub; `broker-cli remote status` shows the \
             errors",
            self.failures.clone(),
        );
        registry.register(
            "remote_damaged_objects",
            "Missing or damaged objects and manifests in the last scrubs of the partitions that \
             this node leads",
            self.damaged_objects.clone(),
        );
        registry.register(
            "remote_repaired_objects",
            "Missing or damaged objects that were uploaded again from the local log",
            self.repaired_objects.clone(),
        );
    }
}

impl Metrics {
    /// Records the state of the tiered partitions that this node leads.
    pub fn set_remote_state(&self, bytes: u64, pending_age: Duration) {
        self.tiering.bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
        self.tiering.pending_age.set(i64::try_from(pending_age.as_secs()).unwrap_or(i64::MAX));
    }

    /// Records whether this node is barred from changing the store.
    pub fn set_remote_not_owner(&self, is_barred: bool) {
        self.tiering.not_owner.set(is_barred.into());
    }

    /// Counts an uploaded object's bytes.
    pub fn remote_object_uploaded(&self, bytes: u64) {
        self.tiering.uploaded_bytes.inc_by(bytes);
    }

    /// Counts a deleted object or manifest.
    pub fn remote_object_deleted(&self) {
        self.tiering.deleted_objects.inc();
    }

    /// Records how many objects and manifests the last scrubs found damaged.
    pub fn set_remote_damage(&self, objects: u64) {
        self.tiering.damaged_objects.set(i64::try_from(objects).unwrap_or(i64::MAX));
    }

    /// Counts an object that was uploaded again.
    pub fn remote_object_repaired(&self) {
        self.tiering.repaired_objects.inc();
    }

    /// Counts a failed upload, cleanup or scrub.
    pub fn tiering_failed(&self) {
        self.tiering.failures.inc();
    }
}
