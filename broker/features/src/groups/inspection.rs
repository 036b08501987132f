//! Reads the groups that this node coordinates, for monitoring.
//!
//! The coordinators do not confirm their leadership, because that would wake their Raft groups. A
//! deposed coordinator may therefore still respond.

use std::time::Duration;

use super::commands::{Command, DescribedGroup};
use super::coordinator::Groups;
use super::engine::TopicPartition;
use super::state::GroupState;
use crate::coordinator::call;
use crate::error::BrokerError;

/// A group's name and its description.
pub type ObservedGroup = (String, DescribedGroup);

/// A committed offset at one time.
#[derive(Clone, Copy, Debug)]
pub struct ObservedOffset {
    offset: i64,
    jumped_at: Option<Duration>,
}

impl ObservedOffset {
    /// Returns how many offsets the group has consumed since `earlier`; 0 if it has also jumped.
    pub fn consumed_since(self, earlier: Self) -> u64 {
        if self.jumped_at > earlier.jumped_at {
            return 0;
        }
        u64::try_from(self.offset.saturating_sub(earlier.offset.max(0))).unwrap_or(0)
    }
}

impl Groups {
    /// Describes the groups whose names `is_wanted` accepts.
    pub async fn observe(
        &self,
        is_wanted: impl Fn(&str) -> bool + Clone + Send + 'static,
    ) -> Result<Vec<ObservedGroup>, BrokerError> {
        let observed = self.inspect(move |name, state, now| {
            is_wanted(name).then(|| (name.to_owned(), state.describe(now)))
        });
        let mut observed = observed.await?;
        for (name, group) in &mut observed {
            self.add_unread_partitions(name, group);
        }
        Ok(observed)
    }

    /// Returns each group's committed offsets, which is much cheaper than describing it.
    pub async fn observe_offsets(
        &self,
    ) -> Result<Vec<(String, Vec<(TopicPartition, ObservedOffset)>)>, BrokerError> {
        self.inspect(|name, state, _| {
            let offsets = state.offsets.iter().map(|(partition, committed)| {
                let jumped_at = state.jumps.last(partition);
                (partition.clone(), ObservedOffset { offset: committed.offset, jumped_at })
            });
            Some((name.to_owned(), offsets.collect()))
        })
        .await
    }

    /// Returns the number of groups of each coordinator that stores at least `count_min`, and those
    /// of them that are empty.
    pub async fn observe_crowded(
        &self,
        count_min: usize,
    ) -> Result<Vec<(usize, Vec<ObservedGroup>)>, BrokerError> {
        let mut crowded = Vec::new();
        for commands in self.coordinators().local_queues()? {
            let found = call(&commands, move |reply_to| {
                Command::Inspect(Box::new(move |groups, stored, now| {
                    let empty = groups.iter().filter(|(_, state)| state.is_empty());
                    let empty = empty.map(|(name, state)| (name.clone(), state.describe(now)));
                    // The caller may have stopped waiting.
                    let _ =
                        reply_to.send(Ok((stored >= count_min).then(|| (stored, empty.collect()))));
                }))
            });
            crowded.extend::<Option<_>>(found.await?);
        }
        Ok(crowded)
    }

    /// Calls `read` for each group, in its coordinator's task.
    async fn inspect<T: Send + 'static>(
        &self,
        read: impl Fn(&str, &GroupState, Duration) -> Option<T> + Clone + Send + 'static,
    ) -> Result<Vec<T>, BrokerError> {
        let mut all = Vec::new();
        for commands in self.coordinators().local_queues()? {
            let read = read.clone();
            let found = call::<_, Vec<T>>(&commands, move |reply_to| {
                Command::Inspect(Box::new(move |groups, _, now| {
                    let found = groups.iter().filter_map(|(name, state)| read(name, state, now));
                    // The caller may have stopped waiting.
                    let _ = reply_to.send(Ok(found.collect()));
                }))
            });
            all.extend(found.await?);
        }
        Ok(all)
    }
}
