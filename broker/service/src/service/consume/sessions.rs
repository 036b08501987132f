//! The cache of Kafka's fetch sessions (KIP-227): their owners, epochs and eviction. It reads no
//! clock.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::poll_set::PollSet;
use crate::metrics::Metrics;

const SESSIONS_MAX: usize = 10_000;
/// The limit on the sum of all sessions' [`PollSet::cache_slots`]. A slot takes about 300 bytes.
pub(super) const SLOTS_MAX: usize = 100_000;
/// How long an incremental request protects its session from eviction. It exceeds the longest wait.
const PROTECTION: Duration = Duration::from_secs(120);
/// The protection of a new session. Some clients request one with every fetch, and never use it.
const INITIAL_PROTECTION: Duration = Duration::from_secs(5);
/// How long an unprotected session stays while there is room.
const EXPIRY: Duration = Duration::from_secs(600);

/// What a request does with a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchSessionRequest {
    /// It lists all its partitions. It closes the session `closes`, if there is one.
    Full { closes: i32, opens: bool },
    /// It lists only the changes to a session.
    Incremental { id: i32, epoch: i32 },
}

/// Why an incremental request failed. The client recovers with a full request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchSessionError {
    /// The session does not exist, or belongs to another principal.
    NotFound,
    /// The epoch is not the next one, or the previous request has not completed.
    InvalidEpoch,
    /// The session identifies topics by name and the request by ID, or the reverse.
    TopicIdUse,
}

struct Session {
    owner: Box<str>,
    uses_topic_ids: bool,
    next_epoch: i32,
    /// `None` while a request has it. If that request is cancelled, the session cannot continue.
    set: Option<PollSet>,
    slots: usize,
    protected_until: Duration,
}

/// A node's fetch sessions, by their positive IDs.
///
/// Invariant: `eviction_order` and `slots` cover exactly the entries of `sessions`.
pub(super) struct FetchSessions {
    sessions: HashMap<i32, Session>,
    eviction_order: BTreeSet<(Duration, i32)>,
    slots: usize,
    metrics: Arc<Metrics>,
}

/// Returns the next positive number, wrapping around.
fn next_positive(number: i32) -> i32 {
    number.checked_add(1).unwrap_or(1)
}

impl FetchSessions {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        Self { sessions: HashMap::new(), eviction_order: BTreeSet::new(), slots: 0, metrics }
    }

    /// Creates a session if there is room. Its ID derives from `random`, so that an ID from before
    /// a restart is unlikely to match.
    pub(super) fn open(
        &mut self,
        owner: &str,
        uses_topic_ids: bool,
        set: PollSet,
        random: u64,
        now: Duration,
    ) -> Option<i32> {
        let mut id = i32::try_from(random >> 33).map_or(1, next_positive);
        while self.sessions.contains_key(&id) {
            id = next_positive(id);
        }
        let session = Session {
            owner: owner.into(),
            uses_topic_ids,
            next_epoch: 1,
            slots: set.cache_slots(),
            set: Some(set),
            protected_until: now + INITIAL_PROTECTION,
        };
        self.insert(id, session, now).then_some(id)
    }

    /// Advances a session's epoch, and lends out its partitions until [`Self::check_in`].
    pub(super) fn check_out(
        &mut self,
        owner: &str,
        uses_topic_ids: bool,
        id: i32,
        epoch: i32,
        now: Duration,
    ) -> Result<PollSet, FetchSessionError> {
        let session = self.sessions.get_mut(&id).filter(|session| *session.owner == *owner);
        let session = session.ok_or(FetchSessionError::NotFound)?;
        if session.next_epoch != epoch {
            return Err(FetchSessionError::InvalidEpoch);
        }
        if session.uses_topic_ids != uses_topic_ids {
            return Err(FetchSessionError::TopicIdUse);
        }
        let set = session.set.take().ok_or(FetchSessionError::InvalidEpoch)?;
        session.next_epoch = next_positive(epoch);
        self.eviction_order.remove(&(session.protected_until, id));
        session.protected_until = now + PROTECTION;
        self.eviction_order.insert((session.protected_until, id));
        Ok(set)
    }

    /// Takes a session's partitions back. A session that has outgrown the cache is evicted.
    pub(super) fn check_in(&mut self, id: i32, set: PollSet, now: Duration) {
        if let Some(session) = self.remove(id) {
            self.insert(id, Session { slots: set.cache_slots(), set: Some(set), ..session }, now);
        }
    }

    /// Removes a session, if it is `owner`'s.
    pub(super) fn close(&mut self, owner: &str, id: i32) {
        if self.sessions.get(&id).is_some_and(|session| *session.owner == *owner) {
            self.remove(id);
            self.metrics.fetch_sessions_cached(self.sessions.len(), self.slots);
        }
    }

    /// Removes expired sessions, evicts unprotected ones until `session` fits, and adds it. Returns
    /// false if it does not fit.
    fn insert(&mut self, id: i32, session: Session, now: Duration) -> bool {
        while let Some(&(protected_until, oldest)) = self.eviction_order.first() {
            let needs_room = session.slots <= SLOTS_MAX && !self.has_room(session.slots);
            if needs_room && protected_until <= now {
                self.metrics.fetch_session_evicted();
            } else if now < protected_until + EXPIRY {
                break;
            }
            self.remove(oldest);
        }
        let fits = self.has_room(session.slots);
        if fits {
            self.slots += session.slots;
            self.eviction_order.insert((session.protected_until, id));
            self.sessions.insert(id, session);
        } else {
            self.metrics.fetch_session_evicted();
        }
        self.metrics.fetch_sessions_cached(self.sessions.len(), self.slots);
        fits
    }

    fn has_room(&self, slots: usize) -> bool {
        self.sessions.len() < SESSIONS_MAX && self.slots + slots <= SLOTS_MAX
    }

    fn remove(&mut self, id: i32) -> Option<Session> {
        let session = self.sessions.remove(&id)?;
        self.eviction_order.remove(&(session.protected_until, id));
        self.slots -= session.slots;
        Some(session)
    }
}

#[cfg(test)]
mod tests {
    use super::FetchSessionError::{InvalidEpoch, NotFound, TopicIdUse};
    use super::*;
    use crate::service::{FetchTarget, TopicRef};

    const START: Duration = Duration::ZERO;

    fn cache() -> FetchSessions {
        FetchSessions::new(Arc::new(Metrics::new()))
    }

    fn set_of(partitions: usize) -> PollSet {
        let target = |partition| FetchTarget {
            partition,
            from: 0,
            known_epoch: -1,
            last_fetched_epoch: -1,
            bytes_max: 1,
        };
        let mut set = PollSet::default();
        let targets = (0..).take(partitions).map(target).collect();
        set.replace(&[(TopicRef::Name("orders".into()), targets)]);
        set
    }

    fn fetch(cache: &mut FetchSessions, id: i32, epoch: i32) -> Result<(), FetchSessionError> {
        let set = cache.check_out("ada", false, id, epoch, START)?;
        cache.check_in(id, set, START);
        Ok(())
    }

    #[test]
    fn another_principal_can_neither_use_nor_close_a_session() {
        let mut cache = cache();
        let id = cache.open("ada", false, set_of(1), u64::MAX, START).unwrap();
        assert_eq!(cache.check_out("bob", false, id, 1, START).err(), Some(NotFound));
        cache.close("bob", id);
        assert_eq!(fetch(&mut cache, id, 1), Ok(()));
    }

    #[test]
    fn requests_run_one_at_a_time_and_the_epoch_wraps_to_one() {
        let mut cache = cache();
        let id = cache.open("ada", false, set_of(1), 0, START).unwrap();
        cache.sessions.get_mut(&id).unwrap().next_epoch = i32::MAX;
        assert_eq!(fetch(&mut cache, id, i32::MAX), Ok(()));
        assert_eq!(cache.check_out("ada", true, id, 1, START).err(), Some(TopicIdUse));
        let set = cache.check_out("ada", false, id, 1, START).unwrap();
        assert_eq!(fetch(&mut cache, id, 2), Err(InvalidEpoch));
        cache.close("ada", id);
        cache.check_in(id, set, START);
        assert_eq!((fetch(&mut cache, id, 2), cache.slots), (Err(NotFound), 0));
    }

    #[test]
    fn unused_sessions_are_evicted_and_active_ones_are_not() {
        let mut cache = cache();
        let open = |cache: &mut FetchSessions, number: u64, now| {
            cache.open("ada", false, set_of(0), number << 33, now)
        };
        let numbers = (0..).take(SESSIONS_MAX);
        let ids: Vec<i32> = numbers.map(|it| open(&mut cache, it, START).unwrap()).collect();
        fetch(&mut cache, ids[0], 1).unwrap();
        assert_eq!(open(&mut cache, 0, START), None);
        assert!(open(&mut cache, 0, INITIAL_PROTECTION).is_some());
        assert_eq!(fetch(&mut cache, ids[0], 2), Ok(()));
        assert_eq!(fetch(&mut cache, ids[1], 1), Err(NotFound));
        open(&mut cache, 0, PROTECTION + EXPIRY).unwrap();
        assert_eq!((cache.sessions.len(), cache.eviction_order.len()), (1, 1));
    }

    #[test]
    fn session_that_outgrows_the_cache_evicts_only_itself() {
        let mut cache = cache();
        let [small, large] =
            [0; 2].map(|it| cache.open("ada", false, set_of(1), it, START).unwrap());
        cache.check_out("ada", false, large, 1, START).unwrap();
        cache.check_in(large, set_of(SLOTS_MAX), PROTECTION);
        assert_eq!(fetch(&mut cache, large, 2), Err(NotFound));
        assert_eq!((fetch(&mut cache, small, 1), cache.slots), (Ok(()), set_of(1).cache_slots()));
    }
}
