//! Share sessions: for each member, the partitions that it reads from this node, and the epoch of
//! its next request.
//!
//! A session ends with the connection that opened it, and then releases the member's records.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{SharePartition, ShareSessionError};
use crate::cluster::QueueId;
use crate::queues::{Disconnect, Queues, Worker};

/// The epochs that open and close a session.
pub(super) const INITIAL_EPOCH: i32 = 0;
pub(super) const FINAL_EPOCH: i32 = -1;

const SESSIONS_MAX: usize = if cfg!(test) { 3 } else { 10_000 };
const SESSIONS_PER_CONNECTION_MAX: usize = if cfg!(test) { 2 } else { 100 };
/// The limits on the partitions of one session, and of all sessions together.
const SESSION_PARTITIONS_MAX: usize = if cfg!(test) { 4 } else { 20_000 };
const PARTITIONS_MAX: usize = if cfg!(test) { 6 } else { 1_000_000 };

/// A group, and a member's ID.
type SessionKey = (String, String);

/// What has become of the first records that a member received.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum FirstDelivery {
    #[default]
    Pending,
    LockedUntil(Duration),
    Acknowledged,
}

impl FirstDelivery {
    pub(super) fn record(&mut self, locked_until: Duration) {
        if let Self::Pending = self {
            *self = Self::LockedUntil(locked_until);
        }
    }

    pub(super) fn is_outstanding(self, now: Duration) -> bool {
        matches!(self, Self::LockedUntil(until) if now < until)
    }
}

/// The holder of a member's records on this node. Dropping it releases them, so that happens only
/// once the session and all its requests have ended.
pub(super) struct Holder {
    pub(super) worker: Worker,
    queues: Queues,
    /// The queues in which it may hold records.
    used: Mutex<BTreeSet<QueueId>>,
    pub(super) first_delivery: Mutex<FirstDelivery>,
}

impl Holder {
    /// Must precede the first acquisition in a queue.
    pub(super) fn track(&self, queue: QueueId) {
        self.used.lock().insert(queue);
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        for queue in std::mem::take(self.used.get_mut()) {
            // Also after a clean close, which is how a consumer ends when its handler throws.
            self.queues.disconnect(queue, &self.worker, Disconnect::Lost);
        }
    }
}

/// A request's view of its session.
pub(super) struct SessionHandle<H = Arc<Holder>> {
    pub(super) holder: H,
    /// Cancelled when the session is closed or replaced.
    pub(super) ended: CancellationToken,
    pub(super) partitions: Arc<BTreeSet<SharePartition>>,
}

struct Session<H> {
    handle: SessionHandle<H>,
    connection: u64,
    next_epoch: i32,
}

impl<H: Clone> Session<H> {
    fn handle(&self) -> SessionHandle<H> {
        let SessionHandle { holder, ended, partitions } = &self.handle;
        SessionHandle {
            holder: holder.clone(),
            ended: ended.clone(),
            partitions: Arc::clone(partitions),
        }
    }
}

/// The rules of sessions, whatever holds their records.
struct Table<H> {
    sessions: HashMap<SessionKey, Session<H>>,
    /// The number of partitions in all sessions.
    partitions: usize,
}

impl<H: Clone> Table<H> {
    fn new() -> Self {
        Self { sessions: HashMap::new(), partitions: 0 }
    }

    /// Opens a session. It replaces the member's earlier one, and takes over its records.
    fn open(
        &mut self,
        key: SessionKey,
        connection: u64,
        partitions: BTreeSet<SharePartition>,
        new_holder: impl FnOnce() -> H,
    ) -> Result<SessionHandle<H>, ShareSessionError> {
        let holder = self.remove(&key).map_or_else(new_holder, |earlier| earlier.holder);
        if self.sessions.len() >= SESSIONS_MAX {
            return Err(ShareSessionError::Full("the number of share sessions on this node"));
        }
        let on_connection = self.sessions.values().filter(|it| it.connection == connection);
        if on_connection.count() >= SESSIONS_PER_CONNECTION_MAX {
            return Err(ShareSessionError::Full("the number of share sessions on this connection"));
        }
        check_partitions(partitions.len(), self.partitions)?;
        self.partitions += partitions.len();
        let (ended, partitions) = (CancellationToken::new(), Arc::new(partitions));
        let handle = SessionHandle { holder, ended, partitions };
        let session = Session { handle, connection, next_epoch: INITIAL_EPOCH + 1 };
        Ok(self.sessions.entry(key).or_insert(session).handle())
    }

    /// Continues a session with its next epoch, and changes its partitions.
    fn advance(
        &mut self,
        key: &SessionKey,
        epoch: i32,
        added: &[SharePartition],
        forgotten: &[SharePartition],
    ) -> Result<SessionHandle<H>, ShareSessionError> {
        let session = self.sessions.get_mut(key).ok_or(ShareSessionError::NotFound)?;
        if epoch != session.next_epoch {
            return Err(ShareSessionError::WrongEpoch);
        }
        let current = &session.handle.partitions;
        if !forgotten.is_empty() || added.iter().any(|partition| !current.contains(partition)) {
            let mut changed = BTreeSet::clone(current);
            changed.extend(added);
            forgotten.iter().for_each(|partition| _ = changed.remove(partition));
            let in_others = self.partitions - current.len();
            check_partitions(changed.len(), in_others)?;
            self.partitions = in_others + changed.len();
            session.handle.partitions = Arc::new(changed);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(INITIAL_EPOCH + 1);
        Ok(session.handle())
    }

    fn remove(&mut self, key: &SessionKey) -> Option<SessionHandle<H>> {
        let handle = self.sessions.remove(key)?.handle;
        self.partitions -= handle.partitions.len();
        handle.ended.cancel();
        Some(handle)
    }

    fn remove_connection(&mut self, connection: u64) -> Vec<SessionHandle<H>> {
        let opened = self.sessions.iter().filter(|(_, session)| session.connection == connection);
        let keys: Vec<SessionKey> = opened.map(|(key, _)| key.clone()).collect();
        keys.iter().filter_map(|key| self.remove(key)).collect()
    }
}

fn check_partitions(in_session: usize, in_others: usize) -> Result<(), ShareSessionError> {
    if in_session > SESSION_PARTITIONS_MAX || in_session + in_others > PARTITIONS_MAX {
        return Err(ShareSessionError::Full("the number of partitions in share sessions"));
    }
    Ok(())
}

type SharedTable = Arc<Mutex<Table<Arc<Holder>>>>;

/// Closes the share sessions that a connection has opened, when it is dropped.
#[derive(Default)]
pub struct ShareConnection(OnceLock<(SharedTable, u64)>);

impl Drop for ShareConnection {
    fn drop(&mut self) {
        if let Some((table, id)) = self.0.take() {
            // The records are released after the table is unlocked.
            let _ended = table.lock().remove_connection(id);
        }
    }
}

/// The share sessions of this node.
pub(super) struct ShareSessions {
    table: SharedTable,
    queues: Queues,
    next_connection: AtomicU64,
}

impl ShareSessions {
    pub(super) fn new(queues: Queues) -> Self {
        Self {
            table: Arc::new(Mutex::new(Table::new())),
            queues,
            next_connection: AtomicU64::new(0),
        }
    }

    pub(super) fn open(
        &self,
        key: SessionKey,
        connection: &ShareConnection,
        partitions: BTreeSet<SharePartition>,
    ) -> Result<SessionHandle, ShareSessionError> {
        let (_, connection) = connection.0.get_or_init(|| {
            (Arc::clone(&self.table), self.next_connection.fetch_add(1, Ordering::Relaxed))
        });
        let worker = Worker::member(&key.1);
        let session = self.table.lock().open(key, *connection, partitions, || {
            let queues = self.queues.clone();
            let (used, first_delivery) = Default::default();
            Arc::new(Holder { worker, queues, used, first_delivery })
        })?;
        // The response with the earlier session's first records may have been lost.
        *session.holder.first_delivery.lock() = FirstDelivery::Pending;
        Ok(session)
    }

    /// Continues a session, or closes it if `epoch` is the final one.
    pub(super) fn advance(
        &self,
        key: &SessionKey,
        epoch: i32,
        added: &[SharePartition],
        forgotten: &[SharePartition],
    ) -> Result<SessionHandle, ShareSessionError> {
        match epoch {
            INITIAL_EPOCH => Err(ShareSessionError::WrongEpoch),
            FINAL_EPOCH => self.table.lock().remove(key).ok_or(ShareSessionError::NotFound),
            _ => self.table.lock().advance(key, epoch, added, forgotten),
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn key(member: &str) -> SessionKey {
        ("group".to_owned(), member.to_owned())
    }

    fn partitions<T: FromIterator<SharePartition>>(indexes: impl IntoIterator<Item = i32>) -> T {
        indexes.into_iter().map(|index| SharePartition { topic_id: Uuid::nil(), index }).collect()
    }

    #[test]
    fn only_the_next_epoch_continues_a_session() {
        let mut table = Table::new();
        assert!(matches!(table.advance(&key("a"), 1, &[], &[]), Err(ShareSessionError::NotFound)));
        table.open(key("a"), 0, partitions(0..2), || ()).unwrap();
        let (added, forgotten): (Vec<_>, Vec<_>) = (partitions([2]), partitions([0]));
        for epoch in [2, -2] {
            let wrong = table.advance(&key("a"), epoch, &added, &[]);
            assert!(matches!(wrong, Err(ShareSessionError::WrongEpoch)));
        }
        let session = table.advance(&key("a"), 1, &added, &forgotten).unwrap();
        assert_eq!(*session.partitions, partitions(1..3));
        table.sessions.get_mut(&key("a")).unwrap().next_epoch = i32::MAX;
        for epoch in [i32::MAX, 1] {
            table.advance(&key("a"), epoch, &[], &[]).unwrap();
        }
    }

    #[test]
    fn reopened_session_keeps_its_records_and_outlives_the_old_connection() {
        let mut table = Table::new();
        let old = table.open(key("a"), 0, partitions(0..2), || "first").unwrap();
        let new = table.open(key("a"), 1, partitions(0..1), || "second").unwrap();
        assert_eq!(new.holder, "first");
        assert!(table.remove_connection(0).is_empty());
        assert!(old.ended.is_cancelled() && !new.ended.is_cancelled());
        assert_eq!(table.remove_connection(1).len(), 1);
        assert_eq!((table.partitions, new.ended.is_cancelled()), (0, true));
    }

    #[test]
    fn sessions_and_their_partitions_are_limited() {
        let mut table = Table::new();
        let mut opens = |member, connection, count| {
            table.open(key(member), connection, partitions(0..count), || ()).is_ok()
        };
        assert!(!opens("a", 0, 5), "partitions of one session");
        assert!(opens("a", 0, 4) && !opens("b", 0, 3), "partitions of all sessions");
        assert!(opens("b", 0, 2) && !opens("c", 0, 0), "sessions of one connection");
        assert!(opens("c", 1, 0) && !opens("d", 2, 0), "sessions of the node");
        assert!(opens("a", 0, 4), "a replacement needs no room");
        let added: Vec<_> = partitions([7]);
        assert!(matches!(
            table.advance(&key("b"), 1, &added, &[]),
            Err(ShareSessionError::Full(_))
        ));
    }
}
