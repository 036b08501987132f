//! What a node finds about itself. Each cause continues the words "node N: ".

use std::fmt::Display;

use highwater_wire::quantity::format_size;
use highwater_wire::v1;

use crate::cluster::NodeId;
use crate::cluster::node::Node;
use crate::findings::{Finding, Kind, Step};

pub(crate) fn stalled_disk(node: NodeId) -> Finding {
    let cause = "its disk has stalled: a sync has not returned for over 10 s, so its replicas are not in sync";
    Kind::DiskStalled.of_node(node, cause).remedy([Step::RepairDisk(node)])
}

pub(crate) fn full_disk(node: NodeId) -> Finding {
    let cause = "its disk is full: publishing to it is refused until space is freed";
    Kind::DiskFull.of_node(node, cause).remedy([Step::RepairDisk(node)])
}

pub(crate) fn cannot_create_replicas(node: NodeId, error: impl Display) -> Finding {
    Kind::CannotCreateReplicas
        .of_node(node, format!("it cannot create replicas ({error})"))
        .advise("correct its data directory, or its limits")
        .remedy([Step::RepairDisk(node)])
}

impl Node {
    /// Returns why this node refuses clients on other machines, while it does.
    pub fn exposure(&self) -> Option<&str> {
        let why = self.inner.needs_authorization.as_deref()?;
        (self.is_caught_up() && self.shared_view().access.state() != v1::AuthState::On)
            .then_some(why)
    }

    /// Returns why this node is not ready for clients.
    fn readiness_problems(&self) -> impl Iterator<Item = String> {
        let is_starting = !self.is_caught_up() || self.replicas_behind() != Some(0);
        let problems = [
            self.is_stop_announced().then_some("it is shutting down"),
            is_starting.then_some("it is not ready yet: it is catching up with the other nodes"),
        ];
        problems
            .into_iter()
            .flatten()
            .map(str::to_owned)
            .chain(self.unconfirmed_reason())
            .chain(self.inner.claim.reason())
            .chain(self.exposure().map(str::to_owned))
    }

    /// Whether clients could not use a partition that this node leads. A load balancer does not
    /// route to a node that is not ready, even if some of its replicas are in sync.
    pub(crate) fn declines_leadership(&self) -> bool {
        self.readiness_problems().next().is_some()
            || self.engine().is_disk_nearly_full()
            || self.placement().cannot_lead().is_some()
    }

    /// Returns this node's findings, apart from those of its replicas.
    pub(crate) fn own_findings(&self) -> Vec<v1::HealthFinding> {
        let id = self.id();
        let mut findings = self.disk_findings();
        findings.extend(self.is_disk_stalled(id).then(|| stalled_disk(id)));
        findings.extend(self.readiness_problems().map(|why| Kind::NodeNotReady.of_node(id, why)));
        let clock = self.inner.cluster_clock.problem();
        findings.extend(clock.map(|problem| Kind::ClockWrong.of_node(id, problem.to_string())));
        let posted = self.inner.deps.metrics.findings().current();
        findings.into_iter().map(|it| it.message).chain(posted).collect()
    }

    fn disk_findings(&self) -> Vec<Finding> {
        let (id, set_aside) = (self.id(), self.inner.statuses.set_aside.lock().clone());
        let delete = format!("cluster lost-events --delete --node {id}");
        let size = set_aside.bytes().map_or_else(|| "an unknown amount".to_owned(), format_size);
        let held = format!("set-aside/ holds {size} of old replicas");
        let advice = format!(
            "'broker-cli cluster lost-events' shows what only they have, and 'broker-cli {delete}' \
             deletes them"
        );
        Vec::from_iter(match (self.is_disk_full(), !set_aside.is_empty()) {
            (false, false) => None,
            (false, true) => Some(
                Kind::SetAsideCopies.of_node(id, held).advise(advice).remedy([Step::Run(&delete)]),
            ),
            (true, false) => Some(full_disk(id)),
            (true, true) => {
                let mut finding = full_disk(id);
                finding.message.cause += &format!("; {held}");
                Some(finding.advise(advice).remedy([Step::Run(&delete)]))
            }
        })
    }
}
