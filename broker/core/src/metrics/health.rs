//! The node's own findings, and the count of the cluster's.

use highwater_wire::v1;
use highwater_wire::views::health::severity_name;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Metrics;
use crate::findings::FindingBoard;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FindingLabels {
    kind: String,
    severity: String,
}

#[derive(Debug, Default)]
pub(super) struct HealthSeries {
    board: FindingBoard,
    surveyed: Mutex<Vec<FindingLabels>>,
}

impl HealthSeries {
    pub(super) fn register(&self, registry: &mut Registry) {
        let findings = Family::<FindingLabels, Gauge>::default();
        for labels in &*self.surveyed.lock() {
            findings.get_or_create(labels).inc();
        }
        registry.register(
            "health_findings",
            "Findings of `cluster health` about nodes and partitions. Exported by the metadata \
             leader, or by every node that knows none",
            findings,
        );
    }
}

impl Metrics {
    /// Returns the node's own findings. They are kept here, because every part of a node has this.
    pub fn findings(&self) -> &FindingBoard {
        &self.health.board
    }

    pub fn set_health_findings(&self, findings: &[v1::HealthFinding]) {
        let labels = findings.iter().map(|it| FindingLabels {
            kind: it.kind.clone(),
            severity: severity_name(it.severity()),
        });
        *self.health.surveyed.lock() = labels.collect();
    }
}
