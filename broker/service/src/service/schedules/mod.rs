//! Scheduled publishing. Any node accepts these requests.
//!
//! A schedule belongs to its topic: creating and cancelling it need the permission to publish
//! there. A `timeout` parameter is how long the caller waits for the response, if that is known.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::schedule::describe_recurrence;
use highwater_wire::v1;
use prost::Message;

use super::authorizer::Authorizer;
use super::authorizer::audit_queue::AuditEvent;
use super::fault_hook::Faults;
use super::partitions::PartitionService;
use super::quotas::QuotaService;
use super::quotas::buckets::Limit;
use super::schemas::SchemaService;
use super::schemas::decoding::DecodedRecord;
use super::shared::Shared;
use super::{CallError, FaultPoint, PublishError, reject_internal_topic};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::budget::Reservation;
use crate::cluster::forwarding::Deadline;
use crate::cluster::topic_config::requires_schemas;
use crate::cluster::{DryRun, Node, TopicView};
use crate::env::Clock;
use crate::error::BrokerError;
use crate::schedules::{Declaration, Schedules, check_request};
use crate::service::error::invalid;

/// The largest JSON that a response has beside a record, which can take 3 of its 4 MiB.
const DECODED_BYTES_MAX: usize = 512 << 10;

/// A schedule, and its decoded event if the schedule has its record.
pub struct ScheduleDetail {
    pub schedule: v1::Schedule,
    pub recurring: Option<v1::RecurrenceStatus>,
    pub event: Option<DecodedRecord>,
    _memory: Reservation,
}

impl ScheduleDetail {
    pub fn decoded_value(&self) -> Option<&str> {
        let json = self.event.as_ref()?.value.as_ref()?.json.as_deref();
        json.ok().filter(|json| json.len() <= DECODED_BYTES_MAX)
    }
}

/// Creates, lists and cancels schedules.
pub struct ScheduleService {
    node: Node,
    clock: Arc<dyn Clock>,
    schedules: Arc<Schedules>,
    faults: Faults,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    partitions: Arc<PartitionService>,
    schema_service: Arc<SchemaService>,
}

impl ScheduleService {
    pub(super) fn new(
        shared: &Shared,
        quotas: &Arc<QuotaService>,
        partitions: &Arc<PartitionService>,
        schema_service: &Arc<SchemaService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            schedules: Arc::clone(&shared.schedules),
            faults: shared.faults.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            partitions: Arc::clone(partitions),
            schema_service: Arc::clone(schema_service),
        })
    }

    /// Stores schedules. The publish quota is charged now, not when they are due.
    pub async fn create(
        &self,
        principal: &Principal,
        request: v1::ScheduleServiceCreateRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::ScheduleServiceCreateResponse, CallError> {
        self.admit(principal, &request.topic, request.encoded_len()).await?;
        self.authorizer.authorize_auto_creation(principal, &request.topic)?;
        let schedules =
            self.store(principal, request, None, timeout).await.map_err(|it| it.error)?;
        Ok(v1::ScheduleServiceCreateResponse { schedules })
    }

    /// Validates and stores the schedules of an authorized request.
    pub(super) async fn store(
        &self,
        principal: &Principal,
        request: v1::ScheduleServiceCreateRequest,
        fingerprint: Option<u32>,
        timeout: Option<Duration>,
    ) -> Result<Vec<v1::Schedule>, PublishError> {
        let deadline = self.schedules.deadline(timeout);
        let topic = self.target(&request.topic, true).await?;
        check_request(&request, &topic, self.clock.wall_ms())
            .map_err(|(index, error)| PublishError { index, error: error.into() })?;
        // `check_request` has verified that each schedule has a record.
        let records: Vec<_> = request.schedules.iter().flat_map(|it| &it.record).collect();
        self.check_schemas(&topic, &records).await?;
        let created =
            self.schedules.create(&topic, principal.user(), request, fingerprint, deadline);
        Ok(created.await?)
    }

    /// Stores a recurring schedule. The publish quota is charged for the request, not for occurrences.
    pub async fn declare(
        &self,
        principal: &Principal,
        request: v1::DeclareScheduleRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::DeclareScheduleResponse, CallError> {
        self.admit(principal, &request.topic, request.encoded_len()).await?;
        if !request.validate_only {
            self.authorizer.authorize_auto_creation(principal, &request.topic)?;
        }
        self.store_recurring(principal, request, timeout).await.map_err(|it| it.error)
    }

    /// Validates and stores the recurring schedule of an authorized request.
    pub(super) async fn store_recurring(
        &self,
        principal: &Principal,
        request: v1::DeclareScheduleRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::DeclareScheduleResponse, PublishError> {
        let (deadline, is_write) = (self.schedules.deadline(timeout), !request.validate_only);
        self.schedules.check_ready()?;
        let declaration = Declaration::new(request, self.clock.wall_ms())?;
        let request = declaration.request();
        let topic = self.target(&request.topic, is_write).await?;
        self.check_schemas(&topic, request.record.as_ref().as_slice()).await?;
        let rule = request.recurrence.as_ref().map(describe_recurrence).unwrap_or_default();
        let change = format!("declared the schedule '{}': {rule}", request.id);
        let declared = self.schedules.declare(&topic, principal.user(), declaration, deadline);
        let declared = declared.await?;
        if is_write && declared.changed {
            self.audit(principal, &topic.name, change);
        }
        Ok(declared)
    }

    /// Checks a recurring schedule against its topic as a dry run has left it.
    pub(super) async fn check_declaration(
        &self,
        principal: &Principal,
        state: &DryRun,
        request: v1::DeclareScheduleRequest,
        registers_schemas: bool,
    ) -> Result<(), BrokerError> {
        self.authorizer.authorize(principal, Right::Publish, Resource::Topic(&request.topic))?;
        reject_internal_topic(&request.topic)?;
        self.schedules.check_ready()?;
        let declaration = Declaration::new(request, self.clock.wall_ms())?;
        let topic = state.topic(&declaration.request().topic)?;
        state.shared_view().mirrors.check_writable(&topic.name)?;
        declaration.check_topic(&topic)?;
        if !requires_schemas(&topic.config) {
            return Ok(());
        }
        let record = declaration.request().record.as_ref();
        match self.schema_service.find_mismatch_in_records(&topic, record.as_slice()).await? {
            Some(mismatch) if mismatch.schema.is_none() || !registers_schemas => {
                Err(self.schema_service.reject_mismatch(&topic, mismatch))
            }
            _ => Ok(()),
        }
    }

    /// Authorizes a request that stores schedules, and waits for its quota.
    async fn admit(
        &self,
        principal: &Principal,
        topic: &str,
        bytes: usize,
    ) -> Result<(), CallError> {
        let topic = Resource::Topic(topic);
        self.authorizer.authorize(principal, Right::Publish, topic)?;
        if self.quotas.throttle_publish(principal, bytes as u64).await?.is_throttled() {
            self.authorizer.reauthorize(principal, Right::Publish, topic)?;
        }
        Ok(())
    }

    /// Returns the topic of new schedules.
    async fn target(&self, name: &str, may_create: bool) -> Result<Arc<TopicView>, PublishError> {
        reject_internal_topic(name)?;
        self.schedules.check_ready()?;
        self.faults.check(FaultPoint::Publish, name)?;
        if !self.node.shared_view().topics.contains_key(name) {
            // The client may just have created it through another node.
            self.node.confirm_metadata().await?;
        }
        let topic = self.partitions.topic(name, "", may_create).await?;
        self.node.confirm_writable(name).await?;
        Ok(topic)
    }

    async fn check_schemas(
        &self,
        topic: &TopicView,
        records: &[&v1::Record],
    ) -> Result<(), PublishError> {
        if requires_schemas(&topic.config)
            && let Some(mismatch) =
                self.schema_service.find_mismatch_in_records(topic, records).await?
        {
            return Err(self.schema_service.reject_record(topic, mismatch));
        }
        Ok(())
    }

    fn audit(&self, principal: &Principal, topic: &str, change: String) {
        if self.authorizer.auth_state() != v1::AuthState::Open {
            let topic = Resource::Topic(topic);
            let event = AuditEvent::new(principal, Operation::WRITE, topic, None);
            self.authorizer.record_event(event.with_change(topic.to_string(), change));
        }
    }

    /// Returns a schedule, with its record if `principal` may consume its topic.
    pub async fn get(
        &self,
        principal: &Principal,
        id: &str,
        topic: &str,
        timeout: Option<Duration>,
    ) -> Result<ScheduleDetail, CallError> {
        self.authorizer.check_authenticated(principal)?;
        self.schedules.check_ready()?;
        let deadline = self.schedules.deadline(timeout);
        let topic = self.resolve(principal, id, topic, Operation::DESCRIBE, deadline).await?;
        let (mut schedule, recurring) = self.schedules.read(id, &topic, deadline).await?;
        let topic = Resource::Topic(&topic);
        if !self.authorizer.is_allowed(principal, Operation::READ, topic) {
            schedule.record = None;
        }
        self.quotas.charge(principal, Limit::ConsumeBytes, schedule.encoded_len() as u64).await?;
        let Some(v1::Record { key, value, headers, .. }) = schedule.record.clone() else {
            return Ok(ScheduleDetail {
                schedule,
                recurring,
                event: None,
                _memory: Reservation::default(),
            });
        };
        let record = v1::FetchedRecord { key, value, headers, ..Default::default() };
        let (event, memory) =
            self.schema_service.decode_record(principal, &schedule.topic, record).await?;
        Ok(ScheduleDetail { schedule, recurring, event: Some(event), _memory: memory })
    }

    /// Returns the topic of the schedule that `principal` means, among those that it may see. One that
    /// it may use for `operation` comes first, so that another team's schedule is no obstacle.
    async fn resolve(
        &self,
        principal: &Principal,
        id: &str,
        topic: &str,
        operation: Operation,
        deadline: Deadline,
    ) -> Result<String, CallError> {
        let mut found = self.schedules.get(id, topic, deadline).await?;
        found.retain(|it| self.authorizer.may_see(principal, Resource::Topic(&it.topic)));
        let rank = |it: &v1::Schedule| {
            let has_ended =
                matches!(it.state(), v1::ScheduleState::Published | v1::ScheduleState::Cancelled);
            (
                self.authorizer.is_allowed(principal, operation, Resource::Topic(&it.topic)),
                !has_ended,
            )
        };
        found.sort_by_key(|it| (rank(it), it.at_ms));
        let best = found.pop().ok_or_else(|| BrokerError::UnknownSchedule { id: id.to_owned() })?;
        match found.pop().filter(|next| rank(next) == (true, true)) {
            Some(next) => Err(invalid(
                "topic",
                format!(
                    "is required, because '{}' and '{}' both have a schedule '{id}'",
                    next.topic, best.topic
                ),
            )
            .into()),
            None => Ok(best.topic),
        }
    }

    pub async fn cancel(
        &self,
        principal: &Principal,
        mut request: v1::ScheduleServiceCancelRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::Schedule, CallError> {
        self.authorizer.check_authenticated(principal)?;
        self.schedules.check_ready()?;
        let deadline = self.schedules.deadline(timeout);
        if request.topic.is_empty() {
            request.topic =
                self.resolve(principal, &request.id, "", Operation::WRITE, deadline).await?;
        }
        self.authorizer.authorize(principal, Right::Publish, Resource::Topic(&request.topic))?;
        let cancelled = self.schedules.cancel(request, deadline).await?;
        self.audit(
            principal,
            &cancelled.topic,
            format!("cancelled the schedule '{}'", cancelled.id),
        );
        Ok(cancelled)
    }

    /// Lists the schedules of the topics that `principal` may see, or, with their records, consume.
    /// Selecting those of another `user` requires `admin` on the cluster, as listing users does.
    pub async fn list(
        &self,
        principal: &Principal,
        mut request: v1::ListSchedulesRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::ListSchedulesResponse, CallError> {
        self.authorizer.check_authenticated(principal)?;
        let (user, filter) = (request.user.as_deref(), request.filter.get_or_insert_default());
        if user == Some("") {
            let (field, why) = ("user".to_owned(), "must not be empty".to_owned());
            return Err(BrokerError::InvalidArgument { field, why }.into());
        }
        if user.is_some() && user != principal.user() {
            self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
        }
        let include_records = filter.include_records;
        if !filter.topic.is_empty() {
            let right = if include_records { Right::Consume } else { Right::See };
            self.authorizer.authorize(principal, right, Resource::Topic(&filter.topic))?;
        }
        let is_visible = |schedule: &v1::Schedule| {
            let topic = Resource::Topic(&schedule.topic);
            self.authorizer.may_see(principal, topic)
                && (!include_records
                    || self.authorizer.is_allowed(principal, Operation::READ, topic))
        };
        let deadline = self.schedules.deadline(timeout);
        let page = self.schedules.list(request, is_visible, deadline).await?;
        if include_records {
            self.quotas.charge(principal, Limit::ConsumeBytes, page.encoded_len() as u64).await?;
        }
        Ok(page)
    }
}
