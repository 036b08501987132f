//! Stores the offsets of a mirror's round.

use highwater_wire::internal::{MirroredOffset, MirroredOffsets};

use super::super::mirrored::{Merge, merge};
use super::super::offsets::NewOffset;
use super::Shard;
use super::commits::check_offset;
use super::truncation::to_committed_offset;
use crate::cluster::MirrorState;
use crate::error::BrokerError;

impl Shard {
    /// Returns the number of partitions in which the group keeps its local position.
    pub(super) fn store_mirrored(&mut self, offsets: MirroredOffsets) -> Result<u64, BrokerError> {
        let MirroredOffsets { group, round, is_final, offsets } = offsets;
        let offsets = offsets.into_iter().map(|it| self.resolve_mirrored(it));
        let offsets = offsets.collect::<Result<Vec<_>, _>>()?;
        self.create_group(&group)?;
        let state = self.groups.entry(group.clone()).or_default();
        let has_members = state.members() > 0;
        if !has_members {
            // The offsets must not expire while the source has them.
            state.touch(&group, self.time.monotonic, &mut self.output);
        }
        let mut kept = 0;
        for new in offsets {
            let (partition, mut new) = to_committed_offset(&self.view, new, self.time.wall_ms);
            new.mirror_round = Some(round);
            let is_in_use = (has_members && state.may_be_subscribed_to(&partition.0))
                || state.offsets.pending.may_move(&partition);
            match merge(state.offsets.get(&partition), &new, is_in_use, is_final) {
                Merge::Store => {
                    state.jumps.record(partition.clone(), self.time.monotonic);
                    state.reset(&group, partition, new, &mut self.output);
                }
                Merge::Skip => {}
                Merge::KeepLocal => kept += 1,
            }
        }
        Ok(kept)
    }

    fn resolve_mirrored(&self, mirrored: MirroredOffset) -> Result<NewOffset, BrokerError> {
        let MirroredOffset { raft_group, offset, metadata } = mirrored;
        let found = self.view.topics.locate(raft_group).filter(|(topic, ..)| {
            self.view
                .mirrors
                .topic(&topic.name)
                .is_some_and(|it| it.state == MirrorState::Mirroring)
        });
        let Some((topic, partition, _)) = found else {
            return Err(BrokerError::NotReady { why: "a topic is not being mirrored".into() });
        };
        let offset = offset.cast_signed();
        check_offset(offset, &metadata)?;
        let (topic, topic_id) = (topic.name.clone(), topic.id.clone());
        Ok(NewOffset { topic, topic_id, partition, offset, metadata, leader_epoch: None })
    }
}
