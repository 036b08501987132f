//! Decides whether a recovered partition continues from a replica's copy or from the object store.
//!
//! The store holds only committed records, so it wins wherever it has more than the copy. A plan
//! that gives up uploaded records, or records that only the copy has, needs the operator's choice.

#[cfg(test)]
mod tests;

use std::ops::Range;

use highwater_remote::format::ListedObject;
use highwater_remote::inventory::{History, StoredPartition};
use highwater_remote::{Store, StoreError};
use highwater_wire::epochs::may_span_recovery;
use highwater_wire::internal::{CopyHistory, UploadsContinuation};
use highwater_wire::v1::UploadsChoice;

use crate::cluster::NodeId;
use crate::cluster::recovery::salvage::SalvagePlan;
use crate::findings::count;
use crate::replica::RemotePointer;

/// Returns the lowest offset to which a recovery after a leader epoch has truncated the partition.
type TruncatedSince<'a> = &'a (dyn Fn(u64) -> Option<u64> + Sync);

/// The copy of a partition that an operator has chosen.
#[derive(Clone, Debug, Default)]
pub struct SurvivingCopy {
    /// The leader epoch of its last entry.
    pub leader_epoch: u64,
    pub end_offset: u64,
    pub history: CopyHistory,
}

/// How a partition continues.
#[derive(Clone, Debug, Default)]
pub struct RecoveryPlan {
    /// The offset of the first new record.
    pub end_offset: u64,
    /// The records before this offset are the ones that readers have seen there.
    pub unchanged_to: u64,
    /// Set if the store replaces the copy.
    pub continuation: Option<UploadsContinuation>,
    /// What is given up or damaged.
    pub warnings: Vec<String>,
    /// Why the plan must not be executed without another choice.
    pub obstacle: Option<String>,
    /// Set if the copy is damaged.
    pub salvage: Option<SalvagePlan>,
    /// Why the copy may lack acknowledged data, if the warnings cannot say which.
    pub caveat: Option<String>,
    /// The nodes whose copies have more.
    pub more_complete: Vec<NodeId>,
    /// In a conflict, a node on the other side from which a recovery is possible.
    pub alternative: Option<NodeId>,
}

/// How a copy relates to a history in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    /// The copy reaches at least as far.
    Complete,
    /// The history continues the copy.
    Behind,
    /// The copy ends in records that were never committed, and that the history has replaced.
    Superseded,
    /// From about this offset on, both have committed records, but not the same ones.
    Diverged(u64),
}

impl SurvivingCopy {
    /// Returns the leader epoch of a local record, if it is known.
    fn epoch_at(&self, offset: u64) -> Option<u64> {
        let mut epochs = self.history.epoch_starts.iter();
        epochs.rfind(|(_, start)| **start <= offset).map(|(epoch, _)| *epoch)
    }

    fn has_local_records_of(&self, object: &ListedObject) -> bool {
        object.base_offset.max(self.history.local_start_offset)
            < object.end_offset.min(self.end_offset)
    }

    /// Returns the end of the objects whose records the copy has or had.
    fn shared_to(&self, history: &History) -> u64 {
        let shared = history.objects().iter().take_while(|object| {
            object.end_offset <= self.end_offset
                && match self.epoch_at(object.end_offset - 1) {
                    Some(epoch) => epoch == object.last_epoch,
                    None => !may_span_recovery(self.leader_epoch, object.last_epoch),
                }
        });
        shared.last().map_or(0, |object| object.end_offset)
    }

    /// Compares the last record that both have. A leader writes each offset once, so equal leader
    /// epochs there mean equal logs up to there.
    async fn relation_to(
        &self,
        store: &dyn Store,
        stored: &StoredPartition,
        history: &History,
        truncated_since: TruncatedSince<'_>,
    ) -> Result<Relation, StoreError> {
        let (end, writer) = (history.offsets().end, history.name.leader_epoch());
        let agreed = if self.end_offset >= end { Relation::Complete } else { Relation::Behind };
        let Some(offset) = self.end_offset.min(end).checked_sub(1) else { return Ok(agreed) };
        let uploaded = stored.epoch_at(store, history, offset).await?;
        let truncated = truncated_since(writer)
            .filter(|to| *to <= offset && may_span_recovery(writer, self.leader_epoch));
        let diverged = Relation::Diverged(self.shared_to(history).min(truncated.unwrap_or(offset)));
        Ok(match (self.epoch_at(offset), uploaded) {
            (Some(own), Some(uploaded)) if own == uploaded => agreed,
            // Only a later leader than the copy's last one can have replaced its records.
            (Some(own), Some(uploaded))
                if self.leader_epoch < writer && !may_span_recovery(own, uploaded) =>
            {
                Relation::Superseded
            }
            (Some(_), Some(_)) => diverged,
            // The copy descends from a recovery that abandoned the history.
            _ if truncated.is_some() => diverged,
            // The history descends from a recovery that abandoned the copy.
            (None, Some(uploaded)) if may_span_recovery(self.leader_epoch, uploaded) => diverged,
            (None, Some(uploaded)) if uploaded > self.leader_epoch => Relation::Superseded,
            _ => agreed,
        })
    }
}

impl RecoveryPlan {
    pub(in crate::cluster::recovery) fn warn_of_lost_tail(&mut self) {
        let end = self.end_offset;
        self.warnings
            .push(format!("loses any events from offset {end} on, and reuses their offsets"));
    }

    /// Returns the plan for a partition without uploads.
    pub fn from_copy(copy: &SurvivingCopy) -> Self {
        Self { end_offset: copy.end_offset, unchanged_to: copy.end_offset, ..Self::default() }
    }

    /// Returns the plan for a tiered partition whose store cannot be read.
    pub(super) fn without_store(copy: &SurvivingCopy, why: &str, choice: UploadsChoice) -> Self {
        let mut plan = Self::from_copy(copy);
        let end = copy.end_offset;
        plan.warnings.push(format!("abandons any uploaded events from offset {end} on"));
        plan.obstacle = (choice != UploadsChoice::Abandon).then(|| {
            format!(
                "the object store may have events from offset {end} on, but cannot be read: {why}; \
                 repair that, or give those events up with 'cluster recover --abandon-uploads'"
            )
        });
        plan
    }

    /// Compares `copy` with the histories in the store, newest first, until one fits.
    pub async fn new(
        store: &dyn Store,
        stored: &StoredPartition,
        copy: &SurvivingCopy,
        truncated_since: TruncatedSince<'_>,
        choice: UploadsChoice,
    ) -> Result<Self, StoreError> {
        let mut plan = Self::from_copy(copy);
        plan.check_unlisted(stored, copy);
        let mut histories = stored.histories.iter();
        for history in histories.by_ref() {
            let mut relation = copy.relation_to(store, stored, history, truncated_since).await?;
            if let Some(offset) = copy.history.store_conflict_offset
                && history.offsets().end > offset
            {
                relation = plan.for_serving_copy(copy, history, (relation, offset), choice);
            }
            if plan.apply(copy, history, relation, choice) {
                break;
            }
        }
        for Range { start, end } in histories.map(History::offsets).filter(|it| !it.is_empty()) {
            plan.warnings.push(format!(
                "leaves out an earlier history of offsets {start} to {}, which 'topic restore' can \
                 save within remote.delete_after_ms",
                end - 1
            ));
        }
        if choice != UploadsChoice::Unspecified {
            plan.obstacle = None;
        }
        Ok(plan)
    }

    fn check_unlisted(&mut self, stored: &StoredPartition, copy: &SurvivingCopy) {
        let known = copy.history.manifest_generation;
        let later = stored.later_objects(known);
        if later.is_empty() {
            return;
        }
        let bytes: u64 = later.iter().sum();
        let what = format!("{} ({bytes} bytes)", count(later.len(), "uploaded object"));
        self.warnings.push(format!("abandons {what} that no readable manifest lists"));
        if stored.has_lost_manifest(known) {
            self.obstacle = Some(format!(
                "the manifest of {what} in {0} is missing or corrupt; put back a copy of it, run \
                 'remote rebuild-manifest {0}', or give those events up with 'cluster recover \
                 --abandon-uploads'",
                stored.directory
            ));
        }
    }

    /// Returns the relation of a copy whose uploader has found a conflict at `offset`. It keeps
    /// accepting events, so it may diverge at any moment, and the operator has to choose.
    fn for_serving_copy(
        &mut self,
        copy: &SurvivingCopy,
        history: &History,
        (relation, offset): (Relation, u64),
        choice: UploadsChoice,
    ) -> Relation {
        let has_new_events =
            copy.epoch_at(copy.end_offset.saturating_sub(1)) == Some(copy.leader_epoch);
        match relation {
            Relation::Behind if choice == UploadsChoice::Prefer && !has_new_events => {
                let end = copy.end_offset;
                self.warnings
                    .push(format!("sets aside any events that arrive from offset {end} on"));
                relation
            }
            Relation::Diverged(from) => Relation::Diverged(from.max(offset)),
            _ => Relation::Diverged(offset.max(history.offsets().start)),
        }
    }

    /// Returns whether the partition keeps `history`.
    fn apply(
        &mut self,
        copy: &SurvivingCopy,
        history: &History,
        relation: Relation,
        choice: UploadsChoice,
    ) -> bool {
        let (offsets, is_preferred) = (history.offsets(), choice == UploadsChoice::Prefer);
        match relation {
            Relation::Complete => {}
            Relation::Diverged(_) if offsets.is_empty() => return false,
            Relation::Diverged(from) if is_preferred => {
                self.continue_from(history, relation);
                self.unchanged_to = from;
                let own = Some(from..copy.end_offset).filter(|offsets| !offsets.is_empty());
                let own = own.map(|it| format!("sets aside the replica's {}", describe_events(it)));
                self.warnings.extend(own);
            }
            Relation::Diverged(from) => {
                self.abandon(from.max(offsets.start)..offsets.end, "differ from the replica's");
                return false;
            }
            Relation::Behind | Relation::Superseded => {
                let lost = history.missing.iter().find(|it| copy.has_local_records_of(it));
                if let Some(lost) = lost.filter(|_| !is_preferred) {
                    let why = format!(
                        "cannot continue the replica, because the store lacks its offset {}",
                        lost.base_offset.max(copy.history.local_start_offset)
                    );
                    self.abandon(copy.end_offset.min(offsets.end - 1)..offsets.end, &why);
                    return false;
                }
                self.continue_from(history, relation);
            }
        }
        true
    }

    fn abandon(&mut self, offsets: Range<u64>, why: &str) {
        let events = describe_events(offsets);
        self.warnings.push(format!("abandons the store's {events}"));
        self.obstacle.get_or_insert(format!(
            "the store's {events} {why}; keep them with 'cluster recover --prefer-uploads', or \
             keep the replica with --abandon-uploads"
        ));
    }

    fn continue_from(&mut self, history: &History, relation: Relation) {
        let Range { start, end } = history.offsets();
        let mut pointer = RemotePointer::for_manifest(history.name, &history.manifest, end);
        pointer.end_offset = end;
        (self.end_offset, self.unchanged_to) = (end, end);
        self.continuation = Some(UploadsContinuation {
            pointer: Some(pointer.to_proto()),
            log_start_offset: start,
            last_epoch: history.last_epoch(),
            shares_history: matches!(relation, Relation::Behind | Relation::Superseded),
            includes_copy: relation == Relation::Behind,
        });
        if let Some((first, last)) = history.missing.first().zip(history.missing.last()) {
            self.warnings.push(format!(
                "cannot read {} of offsets {} to {}, whose objects are missing or corrupt",
                history.missing.iter().map(|it| it.end_offset - it.base_offset).sum::<u64>(),
                first.base_offset,
                last.end_offset - 1
            ));
        }
    }
}

/// Describes offsets that are not empty. Transactions' markers count as events.
pub(in crate::cluster) fn describe_events(Range { start, end }: Range<u64>) -> String {
    match end - start {
        1 => format!("1 event (offset {start})"),
        number => format!("{number} events (offsets {start} to {})", end - 1),
    }
}
