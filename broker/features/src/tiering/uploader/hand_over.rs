//! Continues in a directory that another cluster has owned meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_remote::format::{Kind, Manifest, Name};
use highwater_wire::epochs::may_span_recovery;

use super::Uploader;
use crate::replica::RemotePointer;
use crate::tiering::{TieringError, generations};

/// The most manifests that are tried in place of a missing one.
const SUCCESSORS_MAX: usize = 16;

impl Uploader {
    /// Makes this cluster's manifest the newest, and the former owner's uploads garbage.
    pub(super) async fn supersede_former_owner(
        &mut self,
        pointer: RemotePointer,
    ) -> Result<(), TieringError> {
        self.host.check_owner().await?;
        // Replicas that a recovery abandoned would take the recovered ones for a former owner.
        self.host.confirmed_mode().await?;
        let mut ahead: Vec<Name> = {
            let _slot = self.slots.manifests.acquire().await;
            self.directory.list().await?.into_iter().map(|(name, _)| name).collect()
        };
        ahead.retain(|name| {
            name.generation >= pointer.manifest.generation
                && *name != pointer.manifest
                && name.random != self.writer_id
        });
        self.sweep.list_by(self.host.now() + self.timing.list_delay());
        if ahead.is_empty() {
            return Ok(());
        }
        // This commit proves that no later leader existed during the listing, and that no earlier
        // one can commit any more. So this cluster will never list any of those names.
        self.commit(Some(pointer), pointer).await?;
        // A generation from after another log's recovery would hide this log's next recovery.
        let (distant, near): (Vec<Name>, Vec<Name>) = ahead.into_iter().partition(|name| {
            may_span_recovery(self.leader_epoch, generations::leader_epoch(*name))
        });
        self.sweep.disown(distant);
        let Some(greatest) = near.into_iter().max() else { return Ok(()) };
        self.generation = self.generation.max(greatest.generation);
        self.update_manifest().await
    }

    /// Replaces a missing manifest, if the cluster that deleted it has left what is needed. Returns
    /// whether it did.
    pub(super) async fn replace_missing_manifest(
        &mut self,
        pointer: RemotePointer,
    ) -> Result<bool, TieringError> {
        self.host.check_owner().await?;
        let slots = Arc::clone(&self.slots);
        let _slot = slots.manifests.acquire().await;
        let log_start = self.handle.log_start_offset();
        let manifest = match self.find_successor(pointer).await? {
            Some(manifest) if manifest.objects[0].base_offset <= log_start => manifest,
            // All records can be uploaded again.
            _ if self.handovers > 0 && pointer.local_start_offset <= log_start => {
                Manifest::default()
            }
            Some(manifest) => {
                return Err(TieringError::Blocked(format!(
                    "another copy of this cluster has deleted the objects before offset {}; to \
                     continue without their events, trim the partition to that offset",
                    manifest.objects[0].base_offset
                )));
            }
            None => return Ok(false),
        };
        self.replace_manifest(Some(pointer), manifest).await?;
        Ok(true)
    }

    /// Returns the pointer's remaining objects, from a later manifest.
    async fn find_successor(
        &self,
        pointer: RemotePointer,
    ) -> Result<Option<Manifest>, TieringError> {
        let listing = self.directory.list().await?;
        let of_kind = |kind| -> BTreeSet<Name> {
            listing.iter().filter(|it| it.1 == kind).map(|it| it.0).collect()
        };
        let (manifests, objects) = (of_kind(Kind::Manifest), of_kind(Kind::Object));
        let later: Vec<Name> = manifests.range(pointer.manifest..).rev().copied().collect();
        for name in later.into_iter().take(SUCCESSORS_MAX) {
            let reduced = match self.read_manifest(name).await {
                Err(error) if error.is_data_loss() => None,
                read => reduce(read?, pointer, &objects),
            };
            if reduced.is_some() {
                return Ok(reduced);
            }
        }
        Ok(None)
    }
}

/// Reduces a later manifest to the objects that the pointer's manifest listed, of which at least
/// one is left. Returns `None` if it holds another history, or one of them is missing.
fn reduce(
    mut manifest: Manifest,
    pointer: RemotePointer,
    existing: &BTreeSet<Name>,
) -> Option<Manifest> {
    manifest.objects.retain(|object| object.end_offset <= pointer.end_offset);
    // Two copies of a log reuse offsets and epochs, but not their times of appending.
    let newest_time_ms = manifest.objects.iter().map(|object| object.last_append_time_ms).max();
    let is_same = manifest.end_offset() == Some(pointer.end_offset)
        && newest_time_ms == Some(pointer.newest_time_ms)
        && manifest.objects.iter().all(|object| {
            object.name.generation < pointer.manifest.generation && existing.contains(&object.name)
        });
    is_same.then_some(manifest)
}

#[cfg(test)]
mod tests {
    use highwater_remote::format::ListedObject;

    use super::*;

    #[test]
    fn only_the_pointers_own_objects_are_taken_from_a_later_manifest() {
        let name = |generation| Name { generation, random: 0 };
        let object = |at: u32| ListedObject {
            name: name(at.into()),
            base_offset: at.into(),
            end_offset: u64::from(at) + 1,
            last_append_time_ms: at.into(),
            ..ListedObject::default()
        };
        let later = Manifest { objects: (1..6).map(object).collect(), ..Manifest::default() };
        let pointer = RemotePointer {
            manifest: name(3),
            end_offset: 3,
            newest_time_ms: 2,
            ..Default::default()
        };
        let existing: BTreeSet<Name> = (1..6).map(name).collect();
        let reduced = reduce(later.clone(), pointer, &existing).unwrap();
        assert_eq!(reduced.objects, [object(1), object(2)]);

        assert_eq!(reduce(later.clone(), pointer, &[name(2)].into()), None);
        for other in [
            RemotePointer { newest_time_ms: 9, ..pointer },
            RemotePointer { manifest: name(2), ..pointer },
            RemotePointer { end_offset: 1, ..pointer },
        ] {
            assert_eq!(reduce(later.clone(), other, &existing), None, "{other:?}");
        }
    }
}
