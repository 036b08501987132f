//! Test-only accessors, and hooks through which the simulator injects bugs.

use bytes::Bytes;
use highwater_wire::internal::TransactionsImage;

use super::Core;
use super::open::INITIAL_INDEX;
use crate::replica::state::producers::Producers;
use crate::replica::state::remote_pointer::RemotePointer;
use crate::replica::state::transactions::Transactions;

impl Core {
    /// The index of a group's bootstrap snapshot.
    pub(crate) const BOOTSTRAP_INDEX: u64 = INITIAL_INDEX;

    /// The last entry that has been applied here.
    pub(crate) fn applied(&self) -> u64 {
        self.raw.raft.raft_log.applied
    }

    /// Describes the state that determines whether this replica can be elected.
    pub(crate) fn election_state(&self) -> String {
        let raft = &self.raw.raft;
        let log = &raft.raft_log;
        format!(
            "{:?} in term {}, voted for {}, last entry {} of term {}, committed {}, applied {}, promotable: {}",
            raft.state,
            raft.term,
            raft.vote,
            log.last_index(),
            log.last_term(),
            log.committed,
            log.applied,
            raft.promotable()
        )
    }

    /// Returns a snapshot of the state machine, if there is one.
    pub(crate) fn machine_snapshot(&self) -> Option<Bytes> {
        self.machine.as_ref().map(|machine| machine.image())
    }

    /// Index of the last committed entry here.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// Returns the producer states, for comparing replicas.
    pub fn producers(&self) -> Option<&Producers> {
        self.machine.is_none().then_some(&self.derived.producers)
    }

    /// Returns the transaction state, for comparing replicas.
    pub fn transactions(&self) -> &Transactions {
        &self.derived.transactions
    }

    /// Returns the last index that this replica considers durable.
    pub(crate) fn durable_index(&self) -> u64 {
        self.log.durable_index()
    }

    /// Discards old segments synchronously, which a real driver does in the background.
    #[cfg(test)]
    pub(crate) fn complete_discard(&mut self, effects: &mut super::Effects) {
        while let Some(discard) = effects.discard.take() {
            self.discard(discard.store(), effects);
        }
        effects.discarded.drain(..).for_each(|segments| segments.remove_files());
    }

    /// Drops all obsolete segments.
    #[cfg(test)]
    pub(crate) fn drop_prefix(&mut self) {
        let mut effects = super::Effects::default();
        self.begin_discard(&mut effects);
        self.complete_discard(&mut effects);
    }

    /// Injects a bug: the replica can vote again in the same term.
    pub(crate) fn forget_vote(&mut self) {
        self.raw.raft.vote = 0;
    }

    /// Injects a bug: changes the transaction state regardless of the log.
    pub fn edit_transactions(&mut self, edit: fn(&mut TransactionsImage)) {
        if let Some(mut image) = self.derived.transactions.to_proto() {
            edit(&mut image);
            self.derived.transactions = Transactions::from_proto(&image);
        }
    }

    /// Injects a bug: forgets the mirror's status regardless of the log.
    pub fn forget_mirror(&mut self) {
        self.derived.mirror = None;
    }

    /// Injects a bug: overwrites the remote pointer regardless of the log.
    pub fn set_remote_pointer(&mut self, pointer: Option<RemotePointer>) {
        self.state.remote = pointer.map(RemotePointer::to_proto);
        *self.shared_pointer.lock() = pointer;
    }

    /// Injects a bug: overwrites the producer states regardless of the log.
    pub(crate) fn set_producers(&mut self, producers: Producers) {
        self.derived.producers = producers;
    }
}
