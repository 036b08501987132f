//! Finds a partition's objects after `cluster recover` has restored an old pointer.
//!
//! The lost replicas may have swept the manifest that it names, and objects that their retention
//! deleted. Their later manifests list what is left.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use highwater_remote::format::{
    FormatError, Kind, ListedObject, Manifest, Name, Object, ObjectBuilder,
};
use highwater_wire::epochs::may_span_recovery;

use super::generations::leader_epoch;

/// The recovered replica's state, and the store's contents.
pub(super) struct Recovered {
    /// The manifest that the pointer names, and its end offset.
    pub(super) manifest: Name,
    pub(super) end_offset: u64,
    /// The offsets that the replica does not have locally.
    pub(super) remote_only: Range<u64>,
    pub(super) listing: Vec<(Name, Kind)>,
}

impl Recovered {
    /// Returns the manifests to try, newest first. Those written after another recovery come last,
    /// since they may descend from another copy of the log. Those from before an earlier recovery
    /// are left out, since it may have given their offsets to other records.
    pub(super) fn candidates(&self) -> Vec<Name> {
        let mut names: Vec<Name> = self.names(Kind::Manifest).into_iter().rev().collect();
        names.retain(|it| !may_span_recovery(leader_epoch(*it), leader_epoch(self.manifest)));
        names.sort_by_key(|it| may_span_recovery(leader_epoch(self.manifest), leader_epoch(*it)));
        names
    }

    /// Reduces a manifest to the recovered log, with the log start offset that results. Returns
    /// `None` if it lacks records that were never deleted. If the last object ends after the
    /// pointer, the caller must replace it with its [`prefix`].
    pub(super) fn adopt(&self, manifest: Manifest) -> Option<Manifest> {
        self.reduce(manifest, false)
    }

    /// Adopts the candidate `name`. If that is the pointer's own manifest, a missing object with
    /// remote records stays listed: it is damage, which must not cost the other objects.
    pub(super) fn adopt_from(&self, name: Name, manifest: Manifest) -> Option<Manifest> {
        self.reduce(manifest, name == self.manifest)
    }

    fn reduce(&self, mut manifest: Manifest, keeps_missing: bool) -> Option<Manifest> {
        let Range { start, end } = self.remote_only;
        let start = start.max(manifest.log_start_offset.min(end));
        let existing = self.names(Kind::Object);
        // Beyond the pointer, the recovered log may hold other records at the same offsets: a
        // recovery commits entries that the lost replicas had replaced.
        let usable = manifest.objects_from(start).iter().take_while(|object| {
            (object.end_offset <= self.end_offset || object.base_offset.max(start) < end)
                && object.last_epoch <= leader_epoch(self.manifest)
                && (existing.contains(&object.name) || (keeps_missing && object.base_offset < end))
        });
        manifest.objects = usable.copied().collect();
        if manifest.objects.first().is_some_and(|first| first.base_offset > start) {
            manifest.objects.clear();
        }
        manifest.log_start_offset = start;
        (manifest.end_offset().unwrap_or(start) >= end).then_some(manifest)
    }

    fn names(&self, kind: Kind) -> BTreeSet<Name> {
        self.listing.iter().filter(|it| it.1 == kind).map(|it| it.0).collect()
    }
}

/// Encodes an object's batches before `end_offset` as a new object. A replica that was recovered
/// while it was catching up from a snapshot can both start and end within one object.
pub(super) fn prefix(
    listed: &ListedObject,
    bytes: &Bytes,
    end_offset: u64,
    name: Name,
) -> Result<(ListedObject, Bytes), FormatError> {
    let Object { batches, index } = Object::decode(listed, bytes)?;
    let mut builder = ObjectBuilder::default();
    for batch in batches.iter().take_while(|batch| batch.offsets().start < end_offset) {
        let epoch = index.epoch_at(batch.offsets().start);
        builder.push(&batch.bytes, epoch, listed.last_append_time_ms)?;
    }
    index.aborted.into_iter().for_each(|aborted| builder.add_aborted(aborted));
    builder.finish(name).ok_or(FormatError::Malformed("it starts after the recovered log"))
}

#[cfg(test)]
mod tests {
    use highwater_wire::batch::{BatchBuilder, Compression};

    use super::*;
    use crate::tiering::generations;

    /// Adopts a manifest of one-offset objects, for a pointer that ends at 6 with local records
    /// from 4. Returns the log start offset and the objects' offsets.
    fn adopt(listed: Range<u64>, missing: Option<u64>) -> Option<(u64, Vec<u64>)> {
        let name = |generation| Name { generation, random: 0 };
        let object = |at| ListedObject {
            name: name(at),
            base_offset: at,
            end_offset: at + 1,
            ..ListedObject::default()
        };
        let stored = listed.clone().filter(|at| Some(*at) != missing);
        let listing = stored.map(|at| (name(at), Kind::Object)).collect();
        let recovered = Recovered { manifest: name(6), end_offset: 6, remote_only: 1..4, listing };
        let (log_start_offset, objects) = (listed.start, listed.map(object).collect());
        let found =
            recovered.adopt(Manifest { log_start_offset, objects, ..Manifest::default() })?;
        Some((found.log_start_offset, found.objects.iter().map(|it| it.base_offset).collect()))
    }

    #[test]
    fn objects_after_the_recovered_pointer_are_not_adopted() {
        assert_eq!(adopt(0..9, None), Some((1, vec![1, 2, 3, 4, 5])));
    }

    #[test]
    fn lost_retention_is_repeated_up_to_the_local_start() {
        assert_eq!(adopt(3..9, None), Some((3, vec![3, 4, 5])));
        assert_eq!(adopt(5..9, None), Some((4, vec![])));
    }

    #[test]
    fn object_that_contains_the_whole_recovered_log_is_cut() {
        let (name, mut builder) = (Name::default(), ObjectBuilder::default());
        for offset in 0..5_u64 {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(0, None, Some(b"event"), &[]).unwrap();
            let stored = [&offset.to_be_bytes()[..], &batch.build().unwrap()[8..]].concat();
            builder.push(&stored, 0, 0).unwrap();
        }
        let (whole, bytes) = builder.finish(name).unwrap();
        let listing = vec![(name, Kind::Object)];
        let recovered = Recovered { manifest: name, end_offset: 3, remote_only: 0..2, listing };
        let manifest = Manifest { objects: vec![whole], ..Manifest::default() };
        assert_eq!(recovered.adopt(manifest).unwrap().objects, [whole]);
        let (cut, cut_bytes) = prefix(&whole, &bytes, 2, name).unwrap();
        let batches = Object::decode(&whole, &bytes).unwrap().batches;
        assert_eq!(Object::decode(&cut, &cut_bytes).unwrap().batches, batches[..2]);
    }

    #[test]
    fn manifests_of_the_recovered_history_are_tried_first_and_newest_first() {
        let name = |epoch| Name { generation: generations::next(0, epoch), random: 0 };
        let mut listing =
            [4, 5, 6, 1_005, 1_006].map(|epoch| (name(epoch), Kind::Manifest)).to_vec();
        listing.push((name(7), Kind::Object));
        let recovered = Recovered { manifest: name(5), end_offset: 0, remote_only: 0..0, listing };
        assert_eq!(recovered.candidates(), [6, 5, 4, 1_006, 1_005].map(name));
    }

    #[test]
    fn manifests_from_before_an_earlier_recovery_are_not_tried() {
        let name = |epoch| Name { generation: generations::next(0, epoch), random: 0 };
        let listing = [6, 1_007].map(|epoch| (name(epoch), Kind::Manifest)).to_vec();
        let recovered =
            Recovered { manifest: name(1_008), end_offset: 0, remote_only: 0..0, listing };
        assert_eq!(recovered.candidates(), [name(1_007)]);
    }

    #[test]
    fn only_the_pointers_own_manifest_is_adopted_with_a_missing_object() {
        let (own, other) = (Name::default(), Name { generation: 1, random: 0 });
        let recovered =
            Recovered { manifest: own, end_offset: 3, remote_only: 0..3, listing: Vec::new() };
        let objects = vec![ListedObject { end_offset: 3, ..ListedObject::default() }];
        let manifest = Manifest { objects, ..Manifest::default() };
        assert_eq!(recovered.adopt_from(other, manifest.clone()), None);
        assert_eq!(recovered.adopt_from(own, manifest.clone()), Some(manifest));
    }

    #[test]
    fn object_with_records_of_a_later_leader_is_not_adopted() {
        let name = Name { generation: generations::next(0, 5), random: 0 };
        let listing = vec![(name, Kind::Object)];
        let recovered = Recovered { manifest: name, end_offset: 3, remote_only: 0..3, listing };
        for (last_epoch, is_adopted) in [(4, true), (5, true), (6, false)] {
            let object =
                ListedObject { name, end_offset: 3, last_epoch, ..ListedObject::default() };
            let manifest = Manifest { objects: vec![object], ..Manifest::default() };
            assert_eq!(recovered.adopt(manifest).is_some(), is_adopted, "epoch {last_epoch}");
        }
    }

    #[test]
    fn object_that_passes_the_pointer_is_adopted_only_for_records_that_are_not_local() {
        let name = Name::default();
        let object = |base_offset, end_offset| ListedObject {
            base_offset,
            end_offset,
            ..Default::default()
        };
        let objects = vec![object(0, 4), object(4, 9)];
        for (local_start, adopted) in [(4, 1), (5, 2)] {
            let listing = vec![(name, Kind::Object)];
            let remote_only = 0..local_start;
            let recovered = Recovered { manifest: name, end_offset: 6, remote_only, listing };
            let manifest = Manifest { objects: objects.clone(), ..Manifest::default() };
            assert_eq!(recovered.adopt(manifest).unwrap().objects, objects[..adopted]);
        }
    }

    #[test]
    fn missing_object_never_moves_the_log_start() {
        assert_eq!(adopt(0..9, Some(1)), None);
        assert_eq!(adopt(0..3, None), None);
        assert_eq!(adopt(0..9, Some(4)), Some((1, vec![1, 2, 3])));
    }
}
