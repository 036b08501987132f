//! Delays the deletion of what another process wrote (TS6).
//!
//! This cluster may be a copy that started while its original was down, and the original's pointer
//! can need anything that the copy inherited. So such garbage is first named in a list, with the
//! time. The list is stored, so that changes of leader do not postpone the deletion forever. Garbage
//! that is found while a list is pending waits for the next one.

use std::time::Duration;

use highwater_remote::ErrorKind;
use highwater_remote::format::{Kind, Name, Superseded};

use super::Uploader;
use crate::replica::RemotePointer;
use crate::tiering::TieringError;

/// A shorter delay is kept in memory, since some stores accept one write per second to a key.
const STORED_DELAY_MS_MIN: u64 = 1_000;

/// What to do with inherited garbage.
#[derive(Debug, PartialEq, Eq)]
enum Grace {
    /// Name it in a new list.
    Begin,
    /// The list is pending for this long.
    Wait(Duration),
    /// Delete what the list names.
    End,
}

impl Grace {
    /// `now_ms` is the Unix time.
    fn decide(pending: Option<&Superseded>, handovers: u64, delay_ms: u64, now_ms: i64) -> Self {
        // A time from a wrong clock would otherwise block deletions until it is reached.
        let is_plausible = |time_ms| time_ms <= now_ms.saturating_add_unsigned(delay_ms);
        let valid =
            pending.filter(|list| list.handovers == handovers && is_plausible(list.time_ms));
        let Some(list) = valid else { return Self::Begin };
        let end_ms = list.time_ms.saturating_add_unsigned(delay_ms);
        if now_ms < end_ms {
            Self::Wait(Duration::from_millis(end_ms.abs_diff(now_ms)))
        } else {
            Self::End
        }
    }
}

impl Uploader {
    /// Whether garbage may be deleted at once. No other cluster's pointer can need what this
    /// uploader wrote, unless it was copied from this one while it ran.
    pub(super) fn needs_no_grace(&self, name: Name) -> bool {
        name.random == self.writer_id || self.timing.delete_after_ms == 0
    }

    /// Deletes the part of `garbage` whose delay has ended, and plans a listing for the rest.
    pub(super) async fn delete_after_grace(
        &mut self,
        pointer: RemotePointer,
        mut garbage: Vec<(Name, Kind)>,
    ) -> Result<(), TieringError> {
        if garbage.is_empty() && self.superseded.is_none() {
            return Ok(());
        }
        let now = self.host.now();
        let Some(now_ms) = self.host.trusted_time_ms() else {
            self.sweep.list_by(now + self.timing.list_delay());
            return Ok(());
        };
        let (tenure, delay_ms) = (self.host.tenure(), self.timing.delete_after_ms);
        let is_stored = delay_ms >= STORED_DELAY_MS_MIN;
        let key = Superseded::key(&self.directory.path);
        if is_stored && self.superseded.is_none() {
            self.superseded = match self.directory.store.get(&key).await {
                Ok(bytes) => Superseded::decode(&bytes).ok(),
                Err(error) if error.kind == ErrorKind::NotFound => None,
                Err(error) => return Err(error.into()),
            };
        }
        let handovers = tenure.handovers;
        match Grace::decide(self.superseded.as_ref(), handovers, delay_ms, now_ms) {
            Grace::Wait(time) => {
                self.sweep.list_by(now + time);
                return Ok(());
            }
            Grace::End => {
                let list = self.superseded.as_ref();
                let is_listed = |name| list.is_some_and(|list| list.names.contains(&name));
                let due: Vec<_> = garbage.extract_if(.., |(name, _)| is_listed(*name)).collect();
                self.delete(pointer, &due).await?;
            }
            Grace::Begin => {}
        }
        let names = garbage.iter().map(|(name, _)| *name).collect();
        let next =
            (!garbage.is_empty()).then_some(Superseded { time_ms: now_ms, handovers, names });
        if is_stored {
            self.host.check_owner().await?;
            match &next {
                Some(list) => _ = self.directory.store.put(&key, list.encode()).await?,
                None => self.directory.store.delete(&key).await?,
            }
        }
        if next.is_some() {
            self.sweep.list_by(now + Duration::from_millis(delay_ms));
        }
        self.superseded = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(ms: u64) -> Grace {
        Grace::Wait(Duration::from_millis(ms))
    }

    /// Decides at the time 1,000, with a delay of 100, for a list from before any hand-over.
    fn decide(time_ms: i64, handovers: u64) -> Grace {
        Grace::decide(Some(&Superseded { time_ms, ..Superseded::default() }), handovers, 100, 1_000)
    }

    #[test]
    fn delay_runs_from_the_list_and_starts_again_after_a_hand_over() {
        assert_eq!(Grace::decide(None, 0, 100, 1_000), Grace::Begin);
        assert_eq!(decide(901, 0), wait(1));
        assert_eq!(decide(900, 0), Grace::End);
        assert_eq!(decide(900, 1), Grace::Begin);
    }

    #[test]
    fn list_from_the_far_future_is_replaced() {
        assert_eq!(decide(1_100, 0), wait(200));
        assert_eq!(decide(1_101, 0), Grace::Begin);
    }
}
