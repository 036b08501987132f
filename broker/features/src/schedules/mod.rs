//! Scheduled publishing: records wait in `__scheduled`, and the relay moves each into its topic
//! when it is due. docs/adr/0050-schedules.md explains the design.
//!
//! [`machine`] holds the rules, and [`shard`] runs them on the leader of each partition.
//! [`Schedules`] is the handle through which `service/` reaches those coordinators on any node.

mod declaration;
mod dialects;
mod index;
mod listing;
mod machine;
mod occurrence;
mod routing;
mod shard;
#[cfg(test)]
mod simulation;
mod sorted_set;
mod store;
mod timetable;
mod validation;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use highwater_wire::feature_level;
use highwater_wire::internal::CallScheduleCoordinatorResponse;
use highwater_wire::internal::CreateSchedules;
use highwater_wire::internal::call_schedule_coordinator_request::Request;
use highwater_wire::partitioner::partition_for_key;
use highwater_wire::schedule::{generated_id, series_of};
use highwater_wire::v1;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

pub use self::declaration::Declaration;
use self::shard::Shard;
pub use self::validation::check_request;
use crate::cluster::call_error::CallError;
use crate::cluster::forwarding::Deadline;
use crate::cluster::peer::PeerCalls;
use crate::cluster::{Node, TopicView};
use crate::coordinator::{Coordinators, InternalTopic, Now};
use crate::env::{self, Clock, Tasks};
use crate::error::BrokerError;
use crate::metrics::Metrics;
use crate::relay::RelaySender;

/// The internal topic that stores schedules.
pub const SCHEDULES_TOPIC: &str = "__scheduled";

/// What a node's coordinators share.
struct Context {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    sender: RelaySender,
}

impl Context {
    /// Returns the time, and whether schedules are suspended because it is not trusted.
    fn read_clock(&self) -> (Now, bool) {
        let trusted_ms = self.node.trusted_time_ms().ok();
        let wall_ms = trusted_ms.unwrap_or_else(|| self.clock.wall_ms());
        (Now { monotonic: self.clock.monotonic(), wall_ms }, trusted_ms.is_none())
    }
}

/// The settings of a node's coordinators.
#[derive(Clone, Copy, Debug)]
pub struct ScheduleOptions {
    pub partitions: u32,
    pub replication_factor: u32,
    pub is_paused: bool,
}

/// The schedules of the cluster, as this node reaches them.
pub struct Schedules {
    context: Arc<Context>,
    coordinators: Arc<Coordinators<Shard>>,
    random: Mutex<SmallRng>,
}

fn schedule_in(
    response: &mut CallScheduleCoordinatorResponse,
    id: &str,
    topic: &str,
) -> Result<v1::Schedule, BrokerError> {
    let found = response.schedules.pop().filter(|it| it.topic == topic);
    found.ok_or_else(|| BrokerError::UnknownSchedule { id: id.to_owned() })
}

impl Schedules {
    pub fn start(
        node: Node,
        calls: Arc<dyn PeerCalls>,
        clock: Arc<dyn Clock>,
        tasks: Tasks,
        metrics: Arc<Metrics>,
        ScheduleOptions { partitions, replication_factor, is_paused }: ScheduleOptions,
    ) -> Self {
        let context = Arc::new(Context {
            sender: RelaySender::new(node.clone(), Arc::clone(&calls), Arc::clone(&metrics)),
            node: node.clone(),
            calls,
            clock: Arc::clone(&clock),
            tasks: tasks.clone(),
            metrics,
        });
        let topic = InternalTopic { name: SCHEDULES_TOPIC, partitions, replication_factor };
        let shard_context = Arc::clone(&context);
        let new_shard = move |startup| Shard::new(Arc::clone(&shard_context), startup, is_paused);
        let coordinators = Coordinators::start(topic, node, clock, tasks, new_shard);
        let random = Mutex::new(SmallRng::seed_from_u64(env::random_seed()));
        Self { context, coordinators, random }
    }

    pub fn relay_sender(&self) -> &RelaySender {
        &self.context.sender
    }

    /// Fails until this node has caught up with the metadata.
    pub fn check_ready(&self) -> Result<(), BrokerError> {
        self.context.node.shared_member_view().map(drop)
    }

    /// Stores the schedules of a request that has passed [`check_request`].
    pub async fn create(
        &self,
        topic: &TopicView,
        user: Option<&str>,
        request: v1::ScheduleServiceCreateRequest,
        fingerprint: Option<u32>,
        deadline: Deadline,
    ) -> Result<Vec<v1::Schedule>, CallError> {
        let request_id = self.request_id(request.request_id);
        let (series, first_unique): (u16, u128) = self.random.lock().random();
        let mut by_partition: BTreeMap<u32, (Vec<u32>, Vec<v1::NewSchedule>)> = BTreeMap::new();
        for (position, mut new) in (0_u32..).zip(request.schedules) {
            if new.id.is_empty() {
                new.id = generated_id(series, first_unique.wrapping_add(position.into()));
            }
            let partition = self.coordinators.partition_for(series_of(&new.id)).await?;
            let (positions, schedules) = by_partition.entry(partition).or_default();
            positions.push(position);
            schedules.push(new);
        }
        let metadata_index = self.context.node.shared_view().metadata_index;
        let calls =
            by_partition.into_iter().map(|(partition, (positions, schedules))| async move {
                let (topic, topic_id) = (topic.name.clone(), topic.id.clone());
                let request =
                    Some(v1::ScheduleServiceCreateRequest { topic, schedules, request_id });
                let user = user.unwrap_or_default().to_owned();
                let create = Request::Create(CreateSchedules {
                    request,
                    topic_id,
                    metadata_index,
                    user,
                    fingerprint,
                });
                let response = self.call(partition, create, deadline).await?;
                Ok::<_, CallError>(positions.into_iter().zip(response.schedules))
            });
        let mut created = BTreeMap::new();
        for stored in join_all(calls).await {
            created.extend(stored?);
        }
        Ok(created.into_values().collect())
    }

    /// Returns the schedules with this ID, in any state: that of `topic`, or all if that is empty.
    pub async fn get(
        &self,
        id: &str,
        topic: &str,
        deadline: Deadline,
    ) -> Result<Vec<v1::Schedule>, CallError> {
        let mut found =
            self.call_for_id(id, Request::Get(self.name_of(id, topic)), deadline).await?.schedules;
        found.retain(|it| topic.is_empty() || it.topic == topic);
        Ok(found)
    }

    /// Returns a topic's schedule, with the record if that is still stored, and the status if it recurs.
    pub async fn read(
        &self,
        id: &str,
        topic: &str,
        deadline: Deadline,
    ) -> Result<(v1::Schedule, Option<v1::RecurrenceStatus>), CallError> {
        let mut response =
            self.call_for_id(id, Request::Read(self.name_of(id, topic)), deadline).await?;
        Ok((schedule_in(&mut response, id, topic)?, response.recurring.remove(id)))
    }

    fn name_of(&self, id: &str, topic: &str) -> String {
        let is_by_topic = self.context.node.feature_level() >= feature_level::SCHEDULE_IDS_BY_TOPIC;
        if is_by_topic && !topic.is_empty() {
            store::qualified_name(id, topic)
        } else {
            id.to_owned()
        }
    }

    /// Cancels a schedule, if it belongs to the request's topic.
    pub async fn cancel(
        &self,
        mut request: v1::ScheduleServiceCancelRequest,
        deadline: Deadline,
    ) -> Result<v1::Schedule, CallError> {
        request.request_id = self.request_id(request.request_id);
        let (id, topic) = (request.id.clone(), request.topic.clone());
        let mut response = self.call_for_id(&id, Request::Cancel(request), deadline).await?;
        Ok(schedule_in(&mut response, &id, &topic)?)
    }

    async fn call_for_id(
        &self,
        id: &str,
        request: Request,
        deadline: Deadline,
    ) -> Result<CallScheduleCoordinatorResponse, CallError> {
        validation::check_id(id)?;
        let partition = match self.partitions().await? {
            0 => return Err(BrokerError::UnknownSchedule { id: id.to_owned() }.into()),
            partitions => partition_for_key(series_of(id).as_bytes(), partitions),
        };
        self.call(partition, request, deadline).await
    }

    /// Returns the number of partitions, which is 0 until the first schedule creates the topic.
    async fn partitions(&self) -> Result<u32, BrokerError> {
        let node = &self.context.node;
        let count = || node.shared_view().topics.get(SCHEDULES_TOPIC).map(|it| it.partitions.len());
        if count().is_none() {
            // Another node may just have created it.
            node.confirm_metadata().await?;
        }
        Ok(count().and_then(|it| it.try_into().ok()).unwrap_or(0))
    }

    /// Returns the client's request ID, or else one that makes this node's own retries safe.
    fn request_id(&self, requested: u64) -> u64 {
        if requested == 0 { self.random.lock().random_range(1..=u64::MAX) } else { requested }
    }
}
