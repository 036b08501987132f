//! A client that creates, replaces and cancels schedules, one request at a time.

use std::time::Duration;

use highwater_wire::internal::call_schedule_coordinator_request::Request;
use highwater_wire::internal::{CreateSchedules, DeclareSchedule};
use highwater_wire::schedule::HORIZON_MS;
use highwater_wire::v1;
use highwater_wire::v1::new_schedule::Time;
use highwater_wire::v1::recurrence::Rule;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::oracle::Promise;
use super::{Context, INTERVAL_MS, Message, RETRY_MAX, TOPIC};
use crate::coordinator::simulation::Actor;
use crate::replica::simulation::{Address, Cluster, Phase};

/// The time after which a request is sent again, in milliseconds.
const RETRY_MS: std::ops::Range<u64> = 300..600;
/// The number of recent IDs that a client may change again.
const RECENT_MAX: usize = 8;
/// The most requests for one ID, all of which the coordinator remembers.
const REQUESTS_PER_ID_MAX: u32 = 4;

/// A schedule ID that only this client uses.
#[derive(Clone, Debug)]
struct OwnId {
    id: String,
    source: u64,
    /// The request that created its current schedule, which is also the record's value.
    event: Option<u64>,
    recurs: bool,
    requests: u32,
}

#[derive(Debug)]
struct InFlight {
    id: u64,
    own: OwnId,
    request: Request,
    expires_at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Client {
    index: usize,
    recent: Vec<OwnId>,
    in_flight: Option<InFlight>,
    next_at: Duration,
    is_served_after_healing: bool,
}

impl Client {
    pub(super) fn new(index: usize) -> Self {
        Self { index, ..Self::default() }
    }

    pub(super) fn is_finished(&self, phase: Phase) -> bool {
        self.is_served_after_healing && (phase != Phase::Draining || self.in_flight.is_none())
    }

    fn new_request(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) -> InFlight {
        let (id, expires_at) = (context.next_id(), cluster.now() + RETRY_MAX);
        let random = cluster.random();
        let mut own = match self.recent.len() {
            count @ 1.. if random.random_ratio(1, 3) => {
                self.recent.remove(random.random_range(0..count))
            }
            _ => {
                let source = *context.sources.choose(random).expect("there are sources");
                OwnId { id: format!("s{id}"), source, event: None, recurs: false, requests: 0 }
            }
        };
        own.requests += 1;
        let (topic, request_id) = (TOPIC.to_owned(), id);
        let request = if let Some(event) = own.event.filter(|_| own.recurs && random.random()) {
            // This stores nothing, so a late copy would undo a later change: the ID is not used again.
            own.requests = REQUESTS_PER_ID_MAX;
            declaration(&own.id, event, request_id)
        } else if own.event.is_none() && random.random_ratio(1, 20) {
            declaration(&own.id, id, request_id)
        } else if own.event.is_some() && random.random_ratio(2, 3) {
            Request::Cancel(v1::ScheduleServiceCancelRequest {
                id: own.id.clone(),
                topic,
                request_id,
            })
        } else {
            // The previous schedule is replaced, unless it has been published.
            context.oracle.weaken(own.event);
            let value = Some(id.to_be_bytes().to_vec().into());
            let new = v1::NewSchedule {
                id: own.id.clone(),
                time: Some(Time::DelayMs(random.random_range(0..2_000))),
                partition: None,
                record: Some(v1::Record { value, ..v1::Record::default() }),
            };
            let request =
                v1::ScheduleServiceCreateRequest { topic, schedules: vec![new], request_id };
            let topic_id = TOPIC.to_owned();
            Request::Create(CreateSchedules {
                request: Some(request),
                topic_id,
                metadata_index: 1,
                ..CreateSchedules::default()
            })
        };
        InFlight { id, own, request, expires_at }
    }
}

/// Returns the request for a recurring schedule that skips no occurrence.
fn declaration(id: &str, event: u64, request_id: u64) -> Request {
    let (rule, catch_up_ms) = (Some(Rule::EveryMs(INTERVAL_MS.cast_unsigned())), Some(HORIZON_MS));
    let value = Some(event.to_be_bytes().to_vec().into());
    let request = Some(v1::DeclareScheduleRequest {
        topic: TOPIC.to_owned(),
        id: id.to_owned(),
        recurrence: Some(v1::Recurrence { rule, catch_up_ms, ..Default::default() }),
        record: Some(v1::Record { value, ..Default::default() }),
        request_id,
        ..Default::default()
    });
    Request::Declare(DeclareSchedule { request, topic_id: TOPIC.to_owned(), ..Default::default() })
}

impl Actor<Context, Message> for Client {
    fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        _from: Address,
        message: Message,
    ) {
        let Message::Response { id, result } = message else { panic!("received {message:?}") };
        if result == Err("NOT_READY") {
            return cluster.count("requests repeated until a publication completes");
        }
        let Some(InFlight { mut own, request, .. }) = self.in_flight.take_if(|it| it.id == id)
        else {
            return;
        };
        self.is_served_after_healing |= cluster.phase() != Phase::Faulty;
        self.next_at = cluster.after(0..200);
        match (request, result, own.event) {
            (Request::Create(_), Ok(()), _) => {
                cluster.count("schedules created");
                context.oracle.promise(id, Promise::Once);
                (own.event, own.recurs) = (Some(id), false);
            }
            (Request::Declare(_), Ok(()), Some(_)) => cluster.count("declarations repeated"),
            (Request::Declare(_), Ok(()), None) => (own.event, own.recurs) = (Some(id), true),
            (Request::Cancel(_), Ok(()), Some(event)) => {
                cluster.count("schedules cancelled");
                context.oracle.promise(event, Promise::Never);
                own.event = None;
            }
            // A late copy of a rejected request may still succeed, so the ID is not used again.
            (_, Err("TOO_LATE"), _) => return cluster.count("requests rejected: too late"),
            (Request::Cancel(_), Err("UNKNOWN_SCHEDULE"), _) => return,
            unexpected => panic!("unexpected response: {unexpected:?}"),
        }
        if own.requests < REQUESTS_PER_ID_MAX {
            self.recent.push(own);
            self.recent.drain(..self.recent.len().saturating_sub(RECENT_MAX));
        }
    }

    fn step(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        if cluster.now() < self.next_at {
            return;
        }
        if let Some(InFlight { own, .. }) =
            self.in_flight.take_if(|it| it.expires_at < cluster.now())
        {
            context.oracle.weaken(own.event);
            cluster.count("requests abandoned");
        }
        if self.in_flight.is_none() && cluster.phase() != Phase::Draining {
            self.in_flight = Some(self.new_request(cluster, context));
        }
        if let Some(InFlight { id, own, request, expires_at }) = &self.in_flight {
            let (id, source, expires_at) = (*id, own.source, *expires_at);
            let call = Message::Call { id, source, request: Box::new(request.clone()), expires_at };
            context.send_to_leader(cluster, Address::Client(self.index), source, call);
            self.next_at = cluster.after(RETRY_MS);
        }
    }
}
