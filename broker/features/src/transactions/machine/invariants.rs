//! Checks a coordinator's whole state. The cost grows with the unfinished transactions, so only
//! tests and the simulator do it; single transitions have their own assertions.

use std::collections::BTreeSet;

use super::pauses::PAUSES_MAX;
use super::{Machine, PARTICIPANTS_MAX, WAITING_MAX};
use crate::replica::Outcome;

impl<T> Machine<T> {
    /// Panics if a machine that has started violates an invariant.
    pub(in crate::transactions) fn check_invariants(&self) {
        assert!(self.pauses.len() <= PAUSES_MAX);
        let mut timeouts = BTreeSet::new();
        for (name, transaction) in &self.unfinished {
            let identity = self.identities.get(name).expect("a transaction has an identity");
            assert!(transaction.participants.len() <= PARTICIPANTS_MAX);
            assert!(transaction.waiting.len() <= WAITING_MAX);
            for request in &transaction.waiting {
                let has_deadline = self.wait_deadlines.contains(&(request.until, name.clone()));
                assert!(has_deadline, "a request for '{name}' waits without a deadline");
            }
            match transaction.decision {
                None => {
                    assert!(identity.is_current(identity.producer), "'{name}' cannot be fenced");
                    assert_eq!(identity.previous, None);
                    assert!(transaction.waiting.is_empty() || !self.pauses.is_empty());
                    timeouts.insert((identity.deadline(transaction.started), name.clone()));
                }
                Some((_, outcome)) => {
                    assert_eq!(identity.last_outcome, Some(outcome));
                    assert!(outcome == Outcome::Abort || !transaction.is_abort_only);
                }
            }
        }
        assert_eq!(self.timeouts, timeouts, "exactly the ongoing transactions time out");
    }
}
