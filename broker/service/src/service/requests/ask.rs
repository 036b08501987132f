//! Request/reply between services: routes a request (a "question" in the API) to an instance.
//!
//! Requests never enter a log. A request goes to an instance connected to this node if one has
//! capacity, and otherwise to another node, which does not forward it again. It is delivered a
//! second time only if the client marks it as idempotent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, Stream, StreamExt};
use highwater_wire::{internal, v1};
use litemap::LiteMap;
use prost::Message;
use v1::ask_all_response::Message as AskAllMessage;

use super::RequestService;
use super::responders::{Dispatch, PendingReply, ResponderSession, check_size};
use crate::access::{Principal, Resource, Right};
use crate::backoff::Backoff;
use crate::cluster::check_service_name;
use crate::cluster::peer::PeerError;
use crate::error::{BrokerError, Reason};
use crate::service::error::{CallError, from_peer};
use crate::service::quotas::buckets::Limit;
use crate::service::quotas::throttle::PrepaidQuota;
use crate::service::{NodeId, millis};

/// The default and maximum timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(5);
const TIMEOUT_MAX: Duration = Duration::from_secs(300);
/// Concurrent deliveries of one broadcast request.
const BROADCAST_CONCURRENCY: usize = 1_000;
/// The default and maximum number of concurrent requests per instance.
const CONCURRENCY_DEFAULT: u32 = 16;
const CONCURRENCY_MAX: u32 = 1_000;
/// The backoff between attempts to find capacity on other nodes.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));
/// The instance attribute that holds the ID of the node it is connected to.
const NODE_ATTRIBUTE: &str = "highwater.node";
/// Lease renewals per lease period.
const RENEWALS_PER_LEASE: u32 = 3;
/// The lease of an instance. It removes the registration if the instance's node crashes.
const LEASE_MS: u32 = 10_000;
/// Timeout for deregistering an instance.
const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(5);

fn validate_request(request: &v1::AskRequest) -> Result<Duration, BrokerError> {
    check_service_name(&request.service)?;
    check_size("question", request.encoded_len())?;
    match Duration::from_millis(request.timeout_ms.into()) {
        Duration::ZERO => Ok(TIMEOUT),
        timeout if timeout <= TIMEOUT_MAX => Ok(timeout),
        timeout => Err(BrokerError::InvalidArgument {
            field: "timeout_ms".to_owned(),
            why: format!("{timeout:?} exceeds the maximum of {TIMEOUT_MAX:?}"),
        }),
    }
}

/// An instance that [`RequestService::register_responder`] has authorized and registered.
pub struct RegisteredInstance(v1::ServiceInstance);

impl RegisteredInstance {
    pub fn instance(&self) -> &v1::ServiceInstance {
        &self.0
    }
}

/// The permission to send one request to a service. It is obtained before the request's body is
/// read, so that a denied or throttled request takes no memory.
pub struct AskPermit<'a> {
    service: &'a Arc<RequestService>,
    principal: &'a Principal,
    deposit: PrepaidQuota,
}

impl AskPermit<'_> {
    /// Sends the request to one instance of the service.
    pub async fn ask(self, request: v1::AskRequest) -> Result<v1::AskResponse, CallError> {
        let Self { service, principal, deposit } = self;
        service.quotas.reconcile(deposit, || request.encoded_len() as u64);
        service.authorizer.reauthorize(principal, Right::Ask, Resource::Group(&request.service))?;
        let name = request.service.clone();
        let reply = service.ask_any(request).await?;
        let bytes = reply.encoded_len() as u64;
        if service.quotas.charge(principal, Limit::ConsumeBytes, bytes).await.is_err() {
            // The request has been handled, so the error must not invite a retry.
            return Err(BrokerError::NoAnswer { service: name }.into());
        }
        Ok(reply)
    }

    /// Sends the request to all current instances. The stream yields the replies as they arrive,
    /// then an end marker. It is cut short if the principal's access is revoked.
    pub async fn ask_all(
        self,
        request: v1::AskRequest,
        replies_max: u32,
    ) -> Result<impl Stream<Item = AskAllMessage> + Send + use<>, BrokerError> {
        let (service, principal) = (Arc::clone(self.service), self.principal.clone());
        service.quotas.reconcile(self.deposit, || request.encoded_len() as u64);
        // Replies cannot be throttled while the request's timeout runs, so they are charged
        // afterwards and delay the next request.
        service.quotas.charge(&principal, Limit::ConsumeBytes, 0).await?;
        service.authorizer.reauthorize(
            &principal,
            Right::Ask,
            Resource::Group(&request.service),
        )?;
        let (meter, reader) = (Arc::clone(&service), principal.clone());
        let replies = service.ask_each(request, replies_max)?.inspect(move |message| {
            meter.quotas.overdraw(&reader, Limit::ConsumeBytes, message.encoded_len() as u64);
        });
        Ok(replies.take_until(Box::pin(async move {
            service.authorizer.access_revoked(&principal).await
        })))
    }
}

impl RequestService {
    /// Authorizes one request to the service `name`, and waits until the principal's quota admits
    /// `bytes`, if that size is known.
    pub async fn begin_ask<'a>(
        self: &'a Arc<Self>,
        principal: &'a Principal,
        name: &str,
        bytes: Option<u64>,
    ) -> Result<AskPermit<'a>, BrokerError> {
        self.authorizer.authorize(principal, Right::Ask, Resource::Group(name))?;
        let deposit = self.quotas.prepay_body(principal, bytes).await?;
        Ok(AskPermit { service: self, principal, deposit })
    }

    async fn ask_any(&self, request: v1::AskRequest) -> Result<v1::AskResponse, CallError> {
        let timeout = validate_request(&request)?;
        let deadline = self.clock.monotonic() + timeout;
        // Whether an instance may have received the request.
        let is_delivered = AtomicBool::new(false);
        let delivery = async {
            let _permit = self.request_limits.take(&request).await?;
            self.ask_until(&request, deadline, &is_delivered).await
        };
        match tokio::time::timeout(timeout, delivery).await {
            Ok(outcome) => outcome,
            Err(_elapsed) => Err(timeout_error(request.service, is_delivered.into_inner()).into()),
        }
    }

    /// Tries instances with capacity, first on this node and then on others, until one replies.
    async fn ask_until(
        &self,
        request: &v1::AskRequest,
        deadline: Duration,
        is_delivered: &AtomicBool,
    ) -> Result<v1::AskResponse, CallError> {
        let service = &request.service;
        let lost = || BrokerError::ResponderLost { service: service.clone() };
        let freed = self.responders.capacity_notifier(service);
        let mut backoff = BACKOFF;
        loop {
            let mut capacity_freed = std::pin::pin!(freed.notified());
            capacity_freed.as_mut().enable();
            let mut has_instances = true;
            match self.responders.dispatch(request, self.time_left(deadline)) {
                Dispatch::To(pending) => {
                    is_delivered.store(true, Ordering::Relaxed);
                    match pending.reply().await {
                        Some(reply) => return Ok(reply?),
                        None if request.idempotent => continue,
                        None => return Err(lost().into()),
                    }
                }
                Dispatch::AllBusy => {}
                Dispatch::NoInstance => has_instances = false,
            }
            for node in self.nodes_with_instances(service)? {
                let was_delivered = is_delivered.swap(true, Ordering::Relaxed);
                match self.ask_at(node, request.clone(), "", deadline).await {
                    Ok(reply) => return Ok(reply),
                    Err(error) => match error.reason() {
                        // No instance has received the request.
                        Reason::Busy => has_instances = true,
                        Reason::NoResponders => {}
                        Reason::ResponderLost if request.idempotent => {
                            has_instances = true;
                            continue;
                        }
                        _ => return Err(error),
                    },
                }
                is_delivered.store(was_delivered, Ordering::Relaxed);
            }
            if !has_instances {
                return Err(BrokerError::NoResponders { service: service.clone() }.into());
            }
            tokio::select! {
                () = capacity_freed => {}
                () = tokio::time::sleep(backoff.peek()) => {
                    backoff.next_delay();
                }
            }
        }
    }

    fn time_left(&self, deadline: Duration) -> Duration {
        deadline.saturating_sub(self.clock.monotonic())
    }

    /// Forwards a request to the instance `id` on another node, or to any instance there if `id` is
    /// empty.
    async fn ask_at(
        &self,
        node: NodeId,
        mut request: v1::AskRequest,
        id: &str,
        deadline: Duration,
    ) -> Result<v1::AskResponse, CallError> {
        let address = self.node.internal_address_of(node)?;
        let service = request.service.clone();
        // 0 would mean the default.
        request.timeout_ms = millis(self.time_left(deadline)).max(1);
        let forwarded =
            internal::ForwardAskRequest { question: Some(request), instance_id: id.to_owned() };
        self.calls.forward_ask(&address, forwarded).await.map_err(|error| match error {
            // The node may have delivered the request before it became unreachable.
            PeerError::Unreachable { .. } => BrokerError::ResponderLost { service }.into(),
            rejected => from_peer(rejected),
        })
    }

    /// Delivers a request that another node forwarded. It is not forwarded again.
    pub async fn ask_here(
        &self,
        forwarded: internal::ForwardAskRequest,
    ) -> Result<v1::AskResponse, BrokerError> {
        let internal::ForwardAskRequest { question: request, instance_id } = forwarded;
        let request = request.unwrap_or_default();
        let timeout = validate_request(&request)?;
        let deadline = self.clock.monotonic() + timeout;
        let service = || request.service.clone();
        let is_delivered = AtomicBool::new(false);
        let delivery = async {
            let pending = match instance_id.as_str() {
                "" => self.responders.dispatch(&request, timeout),
                id => {
                    match self
                        .responders
                        .dispatch_to(id, &request, || self.time_left(deadline))
                        .await
                    {
                        Some(pending) => Dispatch::To(pending),
                        None => Dispatch::NoInstance,
                    }
                }
            };
            match pending {
                Dispatch::To(pending) => {
                    is_delivered.store(true, Ordering::Relaxed);
                    wait_for_reply(pending, service()).await
                }
                Dispatch::AllBusy => Err(BrokerError::Busy { service: service() }),
                Dispatch::NoInstance => Err(BrokerError::NoResponders { service: service() }),
            }
        };
        let outcome = tokio::time::timeout(timeout, delivery).await;
        outcome.unwrap_or_else(|_elapsed| {
            Err(timeout_error(service(), is_delivered.load(Ordering::Relaxed)))
        })
    }

    /// Returns the other live nodes with instances of a service, rotated to spread the load.
    fn nodes_with_instances(&self, service: &str) -> Result<Vec<NodeId>, BrokerError> {
        let mut nodes: Vec<NodeId> = self.remote_instances(service)?.values().copied().collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes.retain(|node| self.node.is_alive(*node));
        if !nodes.is_empty() {
            let first = self.round_robin.pick(nodes.len()) as usize;
            nodes.rotate_left(first);
        }
        Ok(nodes)
    }

    /// Returns the instances that are connected to other nodes.
    fn remote_instances(&self, service: &str) -> Result<LiteMap<String, NodeId>, BrokerError> {
        let registry = match self.registry() {
            Ok(registry) => registry,
            // Local instances are usable before this node has caught up with the registry.
            Err(_) if !self.responders.ids(service).is_empty() => return Ok(LiteMap::new()),
            Err(error) => return Err(error),
        };
        let node_of = |instance: &v1::ServiceInstance| -> Option<NodeId> {
            instance
                .attributes
                .get(NODE_ATTRIBUTE)?
                .parse()
                .ok()
                .filter(|node| *node != self.node.id())
        };
        let instances = registry.service(service);
        let remote = instances
            .values()
            .filter_map(|lease| Some((lease.instance.id.clone(), node_of(&lease.instance)?)));
        Ok(remote.collect())
    }

    fn ask_each(
        self: &Arc<Self>,
        request: v1::AskRequest,
        replies_max: u32,
    ) -> Result<impl Stream<Item = AskAllMessage> + Send + use<>, BrokerError> {
        let timeout = validate_request(&request)?;
        let deadline = self.clock.monotonic() + timeout;
        let mut targets = self.remote_instances(&request.service)?;
        let local_ids = self.responders.ids(&request.service);
        targets.extend(local_ids.into_iter().map(|id| (id, self.node.id())));
        if targets.is_empty() {
            return Err(BrokerError::NoResponders { service: request.service });
        }
        let slot = self.request_limits.try_take_slot(&request.service)?;
        let unanswered_ids: Vec<String> = targets.keys().cloned().collect();
        let service = Arc::clone(self);
        let ask_instance = move |(id, node): (String, NodeId)| -> BoxFuture<'static, _> {
            let (service, request) = (Arc::clone(&service), request.clone());
            Box::pin(async move { service.ask_one(node, request, &id, deadline).await })
        };
        let replies =
            stream::iter(targets).map(ask_instance).buffer_unordered(BROADCAST_CONCURRENCY);
        let replies = replies.filter_map(|reply| std::future::ready(reply.ok()));
        let replies_max = match replies_max {
            0 => usize::MAX,
            max => usize::try_from(max).unwrap_or(usize::MAX),
        };
        let timer = Box::pin(tokio::time::sleep(timeout));
        let replies = Box::pin(replies.take(replies_max).take_until(timer));
        let state = Some((replies, unanswered_ids, slot));
        Ok(stream::unfold(state, |state| async {
            let (mut replies, mut unanswered_ids, slot) = state?;
            match replies.next().await {
                Some(reply) => {
                    unanswered_ids.retain(|id| *id != reply.instance_id);
                    Some((AskAllMessage::Answer(reply), Some((replies, unanswered_ids, slot))))
                }
                None => {
                    Some((AskAllMessage::End(v1::AskAllEnd { silent_ids: unanswered_ids }), None))
                }
            }
        }))
    }

    /// Delivers a broadcast request to one instance.
    async fn ask_one(
        &self,
        node: NodeId,
        request: v1::AskRequest,
        id: &str,
        deadline: Duration,
    ) -> Result<v1::AskResponse, CallError> {
        if node != self.node.id() {
            return self.ask_at(node, request, id, deadline).await;
        }
        let no_responders = || BrokerError::NoResponders { service: request.service.clone() };
        let pending = self.responders.dispatch_to(id, &request, || self.time_left(deadline)).await;
        Ok(wait_for_reply(pending.ok_or_else(no_responders)?, request.service.clone()).await?)
    }

    /// Registers an instance that serves requests over a stream to this node.
    pub async fn register_responder(
        &self,
        principal: &Principal,
        init: v1::ServeInit,
    ) -> Result<(ResponderSession, RegisteredInstance), BrokerError> {
        let mut instance = init.instance.unwrap_or_default();
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(&instance.service))?;
        let questions_max = match init.questions_max {
            0 => CONCURRENCY_DEFAULT,
            1..=CONCURRENCY_MAX => init.questions_max,
            other => {
                return Err(BrokerError::InvalidArgument {
                    field: "questions_max".to_owned(),
                    why: format!("{other} exceeds the maximum of {CONCURRENCY_MAX}"),
                });
            }
        };
        instance.attributes.insert(NODE_ATTRIBUTE.to_owned(), self.node.id().to_string());
        instance.lease_ms = LEASE_MS;
        let instance = self.node.register_instance(instance).await?;
        let questions_max = usize::try_from(questions_max).unwrap_or(1);
        let session = self.responders.register(&instance.service, &instance.id, questions_max);
        Ok((session, RegisteredInstance(instance)))
    }

    /// Renews an instance's lease forever, and registers it again if the lease has expired.
    pub async fn renew_lease_forever(&self, RegisteredInstance(instance): &RegisteredInstance) {
        let delay = Duration::from_millis(LEASE_MS.into()) / RENEWALS_PER_LEASE;
        let (service, id) = (instance.service.clone(), instance.id.clone());
        let renewal = v1::RegistryServiceRenewRequest { service, id };
        loop {
            tokio::time::sleep(delay).await;
            let renewed = self.renew_at_leader(&renewal).await;
            let outcome = match renewed {
                Err(error) if error.reason() == Reason::UnknownInstance => {
                    self.node.register_instance(instance.clone()).await.map_err(CallError::from)
                }
                renewed => renewed.map(|_| instance.clone()),
            };
            if let Err(error) = outcome {
                let (service, id) = (&instance.service, &instance.id);
                tracing::debug!(%error, service, id, "cannot renew an instance's lease; retrying");
            }
        }
    }

    /// Deregisters an instance, unless it has reconnected to another node.
    pub async fn deregister_responder(&self, RegisteredInstance(instance): &RegisteredInstance) {
        let deregistration = self.node.deregister_if_unchanged(instance);
        if !matches!(tokio::time::timeout(DEREGISTER_TIMEOUT, deregistration).await, Ok(Ok(()))) {
            let (service, id) = (&instance.service, &instance.id);
            tracing::debug!(service, id, "cannot deregister an instance; its lease will expire");
        }
    }
}

async fn wait_for_reply(
    pending: PendingReply,
    service: String,
) -> Result<v1::AskResponse, BrokerError> {
    pending.reply().await.unwrap_or(Err(BrokerError::ResponderLost { service }))
}

/// Returns the error for a timeout, which depends on whether an instance may have the request.
fn timeout_error(service: String, is_delivered: bool) -> BrokerError {
    match is_delivered {
        true => BrokerError::NoAnswer { service },
        false => BrokerError::Busy { service },
    }
}
