//! Offsets that a mirror copies from its source, and the rule that a local commit wins.

use highwater_wire::internal::MirroredOffsets;

use super::commands::Command;
use super::coordinator::{Groups, check_group_name};
use super::offsets::CommittedOffset;
use crate::coordinator::call;
use crate::error::BrokerError;

/// What a coordinator does with a mirrored offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merge {
    Store,
    /// The stored offset is the same, or from a later round.
    Skip,
    KeepLocal,
}

/// Compares a mirrored offset with the stored one. `is_in_use` means that a member or a transaction
/// may commit to the partition.
///
/// An idle group costs no writes, so a delayed request can briefly restore an earlier round's
/// offset. A final round has no successor to correct that, and always stores its number.
pub(crate) fn merge(
    stored: Option<&CommittedOffset>,
    new: &CommittedOffset,
    is_in_use: bool,
    is_final: bool,
) -> Merge {
    let is_same = stored.is_some_and(|it| it.offset == new.offset && it.metadata == new.metadata);
    if is_in_use || stored.is_some_and(|it| it.mirror_round.is_none()) {
        return if is_same { Merge::Skip } else { Merge::KeepLocal };
    }
    let is_stale = stored.is_some_and(|it| it.mirror_round >= new.mirror_round);
    if is_stale || (is_same && !is_final) { Merge::Skip } else { Merge::Store }
}

impl Groups {
    /// Stores a round's offsets of a group that this node coordinates. Returns the number of
    /// partitions in which the group keeps a different, local position.
    pub async fn store_mirrored(&self, offsets: MirroredOffsets) -> Result<u64, BrokerError> {
        check_group_name(&offsets.group)?;
        let commands = self.coordinators().queue_for(&offsets.group).await?;
        call(&commands, |reply_to| Command::Mirror { offsets, reply_to }).await
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::groups::offsets::Offsets;

    pub(crate) fn committed(offset: u64, mirror_round: Option<u64>) -> CommittedOffset {
        CommittedOffset {
            offset: offset.cast_signed(),
            topic_id: "id".into(),
            metadata: String::new(),
            committed_at_ms: 0,
            leader_epoch: None,
            recovery_epoch: 0,
            mirror_round,
        }
    }

    #[test]
    fn only_absent_offsets_and_those_of_earlier_rounds_are_replaced() {
        let new = committed(5, Some(7));
        for (stored, expected) in [
            (None, Merge::Store),
            (Some(committed(0, Some(0))), Merge::Store),
            (Some(committed(9, Some(6))), Merge::Store),
            (Some(committed(5, Some(6))), Merge::Skip),
            (Some(committed(1, Some(8))), Merge::Skip),
            (Some(committed(0, None)), Merge::KeepLocal),
        ] {
            assert_eq!(merge(stored.as_ref(), &new, false, false), expected, "{stored:?}");
            assert_ne!(merge(stored.as_ref(), &new, true, true), Merge::Store, "{stored:?}");
        }
        assert_eq!(merge(Some(&committed(5, Some(6))), &new, false, true), Merge::Store);
    }

    #[test]
    fn committing_the_mirrored_offset_makes_it_local() {
        let (mut offsets, partition) = (Offsets::default(), ("orders".to_owned(), 0));
        offsets.set(partition.clone(), committed(5, Some(1)));
        assert!(offsets.advance(partition.clone(), committed(5, None)));
        let later = committed(9, Some(2));
        assert_eq!(merge(offsets.get(&partition), &later, false, true), Merge::KeepLocal);
    }
}
