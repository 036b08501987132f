//! Generations order a partition's manifests, and decide what may be deleted from the store.
//!
//! A generation's high half is its writer's leader epoch, and its low half counts attempts. So a
//! leader's generations exceed those of all earlier leaders, even ones that a recovery abandoned.
//! After a hand-over, a leader also passes those of the former owner, which may have a later epoch.

use std::collections::BTreeSet;

use highwater_remote::format::{Kind, Manifest, Name};

/// Returns the generation of the next attempt by the leader of `leader_epoch`.
pub(super) fn next(previous: u64, leader_epoch: u64) -> u64 {
    previous.max(leader_epoch << Name::COUNTER_BITS) + 1
}

/// Returns the epoch of the leader that wrote `name`.
pub(super) fn leader_epoch(name: Name) -> u64 {
    name.leader_epoch()
}

/// Returns the `candidates` that may be deleted, given any manifest that has been committed.
///
/// A manifest lists only objects of its predecessor, and objects of a later generation than its
/// predecessor's. So an unlisted object of at most a committed generation can never be listed
/// again. That holds however stale the caller is, and needs no clock (TS2).
pub(super) fn garbage(
    committed: Name,
    manifest: &Manifest,
    mut candidates: Vec<(Name, Kind)>,
) -> Vec<(Name, Kind)> {
    let listed: BTreeSet<Name> = manifest.objects.iter().map(|object| object.name).collect();
    candidates.retain(|(name, kind)| {
        let is_live = match kind {
            Kind::Manifest => *name == committed,
            Kind::Object => listed.contains(name),
        };
        !is_live && name.generation <= committed.generation
    });
    candidates
}

#[cfg(test)]
mod tests {
    use highwater_remote::format::ListedObject;

    use super::*;

    #[test]
    fn only_what_can_never_be_committed_is_garbage() {
        let name = |generation, random| Name { generation, random };
        let objects = vec![ListedObject { name: name(3, 0), ..ListedObject::default() }];
        let manifest = Manifest { objects, ..Manifest::default() };
        for (candidate, is_garbage) in [
            ((name(3, 0), Kind::Object), false),
            ((name(3, 0), Kind::Manifest), true),
            ((name(5, 0), Kind::Manifest), false),
            ((name(5, 1), Kind::Manifest), true),
            ((name(5, 1), Kind::Object), true),
            ((name(6, 0), Kind::Object), false),
        ] {
            let found = garbage(name(5, 0), &manifest, vec![candidate]);
            assert_eq!(!found.is_empty(), is_garbage, "{candidate:?}");
        }
    }

    #[test]
    fn generation_holds_its_leader_epoch_and_counts_attempts() {
        let first = next(0, 7);
        assert_eq!(first, 0x7_0000_0001);
        assert_eq!(next(first, 7), 0x7_0000_0002);
        assert_eq!(next(first, 6), 0x7_0000_0002, "a deposed leader never repeats a generation");
        assert_eq!(leader_epoch(Name { generation: first, random: u64::MAX }), 7);
    }

    #[test]
    fn new_leader_passes_generations_that_it_has_not_seen() {
        let seen = next(0, 7);
        let unseen = (0..5_000).fold(seen, |previous, _| next(previous, 7));
        assert!(seen < unseen && unseen < next(seen, 8));
    }
}
