//! Metrics of this node's copy of the schema registry, and of `schema.validation`.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{Metrics, gauge_value};

/// The sizes that the registry's limits apply to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SchemaUsage {
    pub schemas: usize,
    pub bytes: usize,
    pub versions: usize,
}

/// The schema series.
#[derive(Debug, Default)]
pub(super) struct SchemaSeries {
    schemas: Gauge,
    bytes: Gauge,
    versions: Gauge,
    rejections: Counter,
}

impl SchemaSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("schemas", "Distinct schemas in the registry", self.schemas.clone());
        registry.register("schema_bytes", "Total size of the distinct schemas", self.bytes.clone());
        registry.register(
            "schema_versions",
            "Versions of all subjects, including soft-deleted ones",
            self.versions.clone(),
        );
        registry.register(
            "schema_rejections",
            "Batches and requests that a topic's `schema.validation` rejected",
            self.rejections.clone(),
        );
    }
}

impl Metrics {
    pub fn schema_rejected(&self) {
        self.schemas.rejections.inc();
    }

    pub fn set_schema_usage(&self, usage: SchemaUsage) {
        self.schemas.schemas.set(gauge_value(usage.schemas as u64));
        self.schemas.bytes.set(gauge_value(usage.bytes as u64));
        self.schemas.versions.set(gauge_value(usage.versions as u64));
    }
}
