//! A simulated client, which sends one operation at a time to a random node.

use std::time::Duration;

use highwater_wire::v1;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{Context, Message, Operation, TIMEOUT};
use crate::coordinator::simulation::Actor;
use crate::replica::simulation::{Address, Cluster, Phase};
use crate::schemas::testing::{Shape, register_request};

/// Few subjects, so that registrations race.
const SUBJECTS: [&str; 2] = ["orders-value", "refunds-value"];

#[derive(Debug, Default)]
pub(super) struct Client {
    index: usize,
    in_flight: Option<(u64, Operation)>,
    /// The ID that the last operation registered, which the next one resolves.
    registered: Option<i32>,
    registration_sent_at: Duration,
    next_at: Duration,
    pub(super) is_served_after_healing: bool,
}

impl Client {
    pub(super) fn new(index: usize) -> Self {
        Self { index, ..Self::default() }
    }

    fn next_operation(&mut self, cluster: &mut Cluster<'_>) -> Operation {
        if let Some(id) = self.registered.take() {
            return Operation::Resolve(id);
        }
        let random = cluster.random();
        let subject = *SUBJECTS.choose(random).expect("there are subjects");
        if random.random_ratio(4, 5) {
            return Operation::Register(register_request(subject, Shape::random(random)));
        }
        Operation::Delete(v1::SchemaServiceDeleteRequest {
            subject: subject.to_owned(),
            version: random.random_bool(0.3).then(|| random.random_range(1..=5)),
            permanent: random.random(),
        })
    }
}

impl Actor<Context, Message> for Client {
    fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        _from: Address,
        message: Message,
    ) {
        let Message::Outcome { id, outcome } = message else {
            panic!("a client received {message:?}")
        };
        let Some((_, operation)) = self.in_flight.take_if(|(sent, _)| *sent == id) else { return };
        context.oracle.check_outcome(cluster, &operation, &outcome, self.registration_sent_at);
        if let (Operation::Register(_), Ok(Some(version))) = (&operation, &outcome) {
            self.registered = Some(version.id);
        }
        self.is_served_after_healing |= cluster.phase() != Phase::Faulty && outcome.is_ok();
        self.next_at = cluster.after(0..40);
    }

    fn step(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        if cluster.now() < self.next_at || cluster.phase() == Phase::Draining {
            return;
        }
        let (id, operation) = (context.next_id(), self.next_operation(cluster));
        if matches!(operation, Operation::Register(_)) {
            self.registration_sent_at = cluster.now();
        }
        self.in_flight = Some((id, operation.clone()));
        self.next_at = cluster.now() + TIMEOUT;
        let node = *cluster.nodes().choose(cluster.random()).expect("there are nodes");
        let message = Message::Operation { id, operation };
        context.rpcs.send(cluster, Address::Client(self.index), Address::Node(node), message);
    }
}
