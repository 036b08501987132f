//! Gives a copy its source's changed settings, but only after its records have been compared.
//!
//! A source that was rolled back has its old settings too. Those could compact the copy, which may
//! hold the only remaining copy of events.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::mirror_partition_call::Change;
use highwater_wire::v1::MirrorFinding;

use super::copy::is_compared;
use super::findings::{Interruption, Kind, SETTING};
use super::target::{LocalTopic, MetadataChange, Reports, Settings, Target, partition_calls};

/// How the source's settings differ from a copy's.
#[derive(Debug)]
pub(super) struct Reconfiguration {
    pub(super) topic: LocalTopic,
    pub(super) set: Settings,
    pub(super) unset: Vec<String>,
}

#[derive(Debug)]
struct Pending {
    change: Reconfiguration,
    /// Requests a comparison that begins after the settings were read.
    ticket: u64,
    /// Whether the comparison has passed, and this cluster has rejected the change.
    is_rejected: bool,
}

impl Pending {
    fn is_confirmed(&self, reports: &Reports) -> bool {
        self.change.topic.partitions().all(|(_, raft_group)| {
            reports.get(&raft_group).is_some_and(|report| is_compared(report, self.ticket))
        })
    }
}

/// The changes that have not been made yet, by the ID of their copy.
#[derive(Debug, Default)]
pub(super) struct Reconfigurations(BTreeMap<String, Pending>);

pub(super) fn settings_not_copied(topic: &str) -> MirrorFinding {
    Kind::SettingNotCopied.about(SETTING, topic, "does not follow the source's settings")
}

impl Reconfigurations {
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.0.values().any(|pending| !pending.is_rejected)
    }

    /// Whether the comparison for a waiting change has passed.
    pub(super) fn is_any_confirmed(&self, reports: &Reports) -> bool {
        self.0.values().any(|pending| !pending.is_rejected && pending.is_confirmed(reports))
    }

    /// Takes all current differences, makes the changes that are confirmed, and reports the others.
    /// `ticket` must be higher than all earlier ones.
    pub(super) async fn update(
        &mut self,
        target: &dyn Target,
        changes: Vec<Reconfiguration>,
        ticket: u64,
    ) -> Result<Vec<MirrorFinding>, Interruption> {
        let (mut earlier, mut calls) = (std::mem::take(&mut self.0), Vec::new());
        for change in changes {
            let id = change.topic.view.id.clone();
            let same = earlier.remove(&id).filter(|pending| {
                pending.change.set == change.set && pending.change.unset == change.unset
            });
            let ticket = same.map_or(ticket, |pending| pending.ticket);
            calls.extend(partition_calls(&[&change.topic], Some(Change::Compare(ticket))));
            self.0.insert(id, Pending { change, ticket, is_rejected: false });
        }
        let reports = target.call_partitions(calls).await;
        let (mut findings, mut made) = (Vec::new(), Vec::new());
        for (id, pending) in &mut self.0 {
            let Reconfiguration { topic, set, unset } = &pending.change;
            let mut finding = settings_not_copied(&topic.view.name);
            if pending.is_confirmed(&reports) {
                let (topic, set, unset) = (Arc::clone(&topic.mirrored), set.clone(), unset.clone());
                match target.change(MetadataChange::ConfigureTopic { topic, set, unset }).await {
                    Ok(()) => {
                        made.push(id.clone());
                        continue;
                    }
                    Err(error) if error.is_transient => return Err(error.into()),
                    Err(error) => finding.text += &format!(": {}", error.message),
                }
                pending.is_rejected = true;
            } else {
                finding.text += ": its events must be compared with the source first";
            }
            findings.push(finding);
        }
        self.0.retain(|id, _| !made.contains(id));
        Ok(findings)
    }
}
