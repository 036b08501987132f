//! Describes and lists a coordinator's transactional IDs.

use std::collections::BTreeSet;
use std::ops::Bound;

use highwater_wire::v1::{self, TransactionState};

use super::{Machine, Now, millis};
use crate::cluster::GroupId;
use crate::replica::Outcome;

/// The states of a transaction that holds readers back.
pub const UNFINISHED_STATES: [TransactionState; 3] =
    [TransactionState::Ongoing, TransactionState::PrepareCommit, TransactionState::PrepareAbort];

/// An ID's description, whose `partitions` and coordinator are left to the caller.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) description: v1::TransactionDescription,
    pub(crate) participants: Vec<GroupId>,
}

impl<T> Machine<T> {
    pub(crate) fn describe(&self, now: Now, name: &str) -> Option<Snapshot> {
        let participants = self.unfinished.get(name).into_iter().flat_map(|it| &it.participants);
        let participants = participants.copied().collect();
        Some(Snapshot { description: self.summary(now, name)?, participants })
    }

    /// Describes every transaction that is ongoing or in a prepare state.
    pub(crate) fn describe_unfinished(&self, now: Now) -> Vec<Snapshot> {
        self.unfinished.keys().filter_map(|name| self.describe(now, name)).collect()
    }

    /// Returns the first `query.count_max` IDs that match `query` and are visible.
    pub(crate) fn list(
        &self,
        now: Now,
        query: &v1::TransactionServiceListRequest,
        is_visible: impl Fn(&str) -> bool,
    ) -> Vec<v1::TransactionDescription> {
        let start = match query.after < query.prefix {
            true => Bound::Included(query.prefix.as_str()),
            false => Bound::Excluded(query.after.as_str()),
        };
        let range = (start, Bound::Unbounded);
        let wants_only_unfinished = query.open_ms_min.is_some()
            || (!query.states.is_empty()
                && query.states().all(|it| UNFINISHED_STATES.contains(&it)));
        // The client chooses the length of these filters, and every ID is tested against them.
        let producer_ids: BTreeSet<i64> = query.producer_ids.iter().copied().collect();
        let states: BTreeSet<i32> = query.states.iter().copied().collect();
        let has_producer = |id: i64| producer_ids.is_empty() || producer_ids.contains(&id);
        // Most IDs are idle, so avoid visiting them.
        let candidates: Box<dyn Iterator<Item = (&str, i64)>> = if wants_only_unfinished {
            let names = self.unfinished.range::<str, _>(range).map(|(name, _)| &**name);
            Box::new(names.map(|name| (name, self.producer_id(name))))
        } else {
            let all = self.identities.range::<str, _>(range);
            Box::new(all.map(|(name, identity)| (&**name, identity.producer.id)))
        };
        candidates
            .take_while(|(name, _)| name.starts_with(&query.prefix))
            .filter(|(name, producer_id)| has_producer(*producer_id) && is_visible(name))
            .filter_map(|(name, _)| self.summary(now, name))
            .filter(|it| states.is_empty() || states.contains(&it.state))
            .filter(|it| it.open_ms >= query.open_ms_min)
            .take(query.count_max as usize)
            .collect()
    }

    /// Returns the producer ID that the partitions know an unfinished transaction by. The ID's own
    /// differs if the transaction used the last epoch.
    fn producer_id(&self, name: &str) -> i64 {
        let decision = self.unfinished.get(name).and_then(|it| it.decision);
        decision.map_or(self.identities[name].producer.id, |(producer, _)| producer.id)
    }

    fn summary(&self, now: Now, name: &str) -> Option<v1::TransactionDescription> {
        let identity = self.identities.get(name)?;
        let transaction = self.unfinished.get(name);
        let decision = transaction.map(|it| it.decision);
        let state = match (decision, identity.last_outcome) {
            (Some(None), _) => TransactionState::Ongoing,
            (Some(Some((_, Outcome::Commit))), _) => TransactionState::PrepareCommit,
            (Some(Some((_, Outcome::Abort))), _) => TransactionState::PrepareAbort,
            (None, Some(Outcome::Commit)) => TransactionState::CompleteCommit,
            (None, Some(Outcome::Abort)) => TransactionState::CompleteAbort,
            (None, None) => TransactionState::Empty,
        };
        let producer = decision.flatten().map_or(identity.producer, |(producer, _)| producer);
        let partitions = transaction.map_or(0, |it| it.participants.len());
        Some(v1::TransactionDescription {
            name: name.to_owned(),
            state: state.into(),
            producer: Some(producer.into()),
            timeout_ms: identity.timeout_ms,
            started_at_ms: transaction.map(|it| it.started_at_ms),
            open_ms: transaction.map(|it| millis(now.monotonic).abs_diff(it.started)),
            partition_count: u32::try_from(partitions).unwrap_or(u32::MAX),
            ..v1::TransactionDescription::default()
        })
    }
}
