//! The reference state machine for a Raft group that replicates commands.
//!
//! It applies every committed command once, in order, and never restarts. Replicas, which lose
//! power, replay and install snapshots, must reach the same state, and clients must receive the
//! same results.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use rand::rngs::SmallRng;

use crate::replica::StateMachine;
use crate::replica::core::Core;

/// A state machine under test, with its workload and its invariants beyond replica agreement.
pub trait Subject {
    /// Creates the state machine as a starting process would.
    fn machine(&self) -> Box<dyn StateMachine>;
    /// Returns the Raft group's bootstrap snapshot.
    fn bootstrap_snapshot(&self) -> Bytes;
    /// Generates a client's next command, which is retried until it gets a response.
    fn next_command(&mut self, random: &mut SmallRng) -> Bytes;
    /// Checks a newly committed command, its result and the resulting state. Panics on a violation.
    fn check_committed(&mut self, index: u64, command: &Bytes, outcome: &Bytes, snapshot: &Bytes);
    /// Checks a result that a client received, and returns the name of the counter to increment.
    /// Panics on a violation.
    fn check_response(&mut self, command: &Bytes, outcome: &Bytes) -> &'static str;
}

pub(super) struct History {
    pub(super) subject: Box<dyn Subject>,
    machine: Box<dyn StateMachine>,
    /// The last committed entry, command or not.
    last: u64,
    /// The state's digest after each command, by its index.
    states: BTreeMap<u64, u64>,
    /// Each command's results, one per time that it was committed.
    outcomes: HashMap<Bytes, Vec<Bytes>>,
}

impl History {
    pub(super) fn new(subject: Box<dyn Subject>) -> Self {
        let mut machine = subject.machine();
        machine
            .restore(Core::BOOTSTRAP_INDEX, &subject.bootstrap_snapshot())
            .expect("the bootstrap snapshot is valid");
        let states = BTreeMap::from([(Core::BOOTSTRAP_INDEX, digest(&machine.image()))]);
        Self { subject, machine, last: Core::BOOTSTRAP_INDEX, states, outcomes: HashMap::new() }
    }

    /// Records a newly committed entry, and applies its command if it has one.
    pub(super) fn commit(&mut self, index: u64, command: Option<&Bytes>) {
        if index <= self.last {
            return;
        }
        assert_eq!(index, self.last + 1, "entries are committed in order");
        self.last = index;
        let Some(command) = command else { return };
        let outcome = self.machine.apply(index, command);
        let snapshot = self.machine.image();
        self.subject.check_committed(index, command, &outcome, &snapshot);
        self.states.insert(index, digest(&snapshot));
        self.outcomes.entry(command.clone()).or_default().push(outcome);
    }

    /// Checks the state of a replica that has applied up to `index`. Skips a new replica that has
    /// no snapshot yet.
    pub(super) fn check_state(&self, replica: u64, index: u64, snapshot: &Bytes) {
        if let Some((after, state)) = self.states.range(..=index).next_back() {
            let own = digest(snapshot);
            assert_eq!(
                *state, own,
                "replica {replica} has a different state after command {after}"
            );
        }
    }

    /// Checks that a client's result matches one from the committed history.
    pub(super) fn check_outcome(&self, command: &Bytes, outcome: &Bytes) {
        let known = self.outcomes.get(command);
        assert!(
            known.is_some_and(|outcomes| outcomes.contains(outcome)),
            "a client received {outcome:?}, but the history has {known:?}"
        );
    }
}

fn digest(snapshot: &Bytes) -> u64 {
    let mut hasher = DefaultHasher::new();
    snapshot.hash(&mut hasher);
    hasher.finish()
}
