//! Delays requests to keep each user and client ID within its rate limits on this node.
//!
//! A request waits before it takes any memory or permit that users share, and before it has any
//! effect. A write is charged its size. A read gets a [`PrepaidQuota`], is cut to that size, and is
//! then charged for the bytes that it actually used.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_wire::v1::AuthState;
use parking_lot::Mutex;
use tokio::time::Sleep;

use super::QuotaService;
use super::buckets::{Limit, SharedBucket};
use super::token_bucket::{Demand, Grant, Ticket};
use crate::access::{AuthMethod, Principal, QuotaScope};
use crate::error::BrokerError;
use crate::service::authorizer::reauthorize::access_changed;

/// A batch cannot be divided, so a large one puts its user in debt. If repaying the debt takes
/// longer than `TOLERATED_DEBT`, the batch is delayed by the excess, up to `DEBT_DELAY_MAX`.
const TOLERATED_DEBT: Duration = Duration::from_secs(2);
const DEBT_DELAY_MAX: Duration = Duration::from_secs(3);
/// The maximum amount that is charged in advance for a request body of unknown length.
const DEPOSIT_BYTES_MAX: u64 = 1 << 20;

/// The delay that a quota imposes on a request. The default means no delay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Throttle {
    /// How long the request was delayed.
    pub waited: Duration,
    /// How long the user's next request must wait at least.
    pub remaining: Duration,
}

impl Throttle {
    pub fn is_throttled(self) -> bool {
        self != Self::default()
    }

    /// Returns the additional delay for a large batch.
    pub(in crate::service) fn debt_delay(self) -> Duration {
        self.remaining.saturating_sub(TOLERATED_DEBT).min(DEBT_DELAY_MAX)
    }

    /// Waits for [`Self::debt_delay`]. The caller must not hold memory that users share.
    pub(in crate::service) async fn delay_for_debt(self) -> Self {
        let time = self.debt_delay();
        if !time.is_zero() {
            tokio::time::sleep(time).await;
        }
        Self { waited: self.waited + time, remaining: self.remaining - time }
    }
}

/// An amount that has been charged in advance. Dropping it without [`QuotaService::reconcile`]
/// refunds it. The default is unlimited.
#[derive(Debug, Default)]
pub(in crate::service) struct PrepaidQuota {
    grant: Option<(SharedBucket, Grant)>,
    waited: Duration,
}

impl PrepaidQuota {
    /// Returns the granted amount, or `None` if the user has no limit.
    pub(in crate::service) fn amount(&self) -> Option<u64> {
        self.grant.as_ref().map(|(_, grant)| grant.amount)
    }

    /// The part of `wanted` that the prepaid amount covers.
    pub(in crate::service) fn cap(&self, wanted: u64) -> u64 {
        self.amount().map_or(wanted, |amount| amount.min(wanted))
    }
}

impl Drop for PrepaidQuota {
    fn drop(&mut self) {
        if let Some((bucket, grant)) = self.grant.take() {
            bucket.lock().refund(grant);
        }
    }
}

/// Keeps a connection's position in the queue across reads that time out. Without it, a client that
/// needs a response every second would always lose its position to clients that wait longer.
#[derive(Debug, Default)]
pub struct QueuePosition(Mutex<Option<Ticket>>);

/// A request in a bucket's queue; dropping it leaves the queue.
struct QueueEntry<'a> {
    bucket: &'a SharedBucket,
    ticket: Ticket,
    /// Set once the request has had to wait.
    timer: Option<Pin<Box<Sleep>>>,
}

impl QueueEntry<'_> {
    fn poll(
        &mut self,
        now: Duration,
        rate: u64,
        demand: Demand,
        context: &mut Context<'_>,
    ) -> Poll<Grant> {
        let mut bucket = self.bucket.lock();
        bucket.set_rate(now, rate);
        let wait = match bucket.poll(now, self.ticket, demand, context.waker()) {
            Ok(grant) => return Poll::Ready(grant),
            Err(wait) => wait,
        };
        drop(bucket);
        let timer = self.timer.insert(Box::pin(tokio::time::sleep(wait)));
        if timer.as_mut().poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        if self.timer.is_some() {
            self.bucket.lock().cancel(self.ticket);
        }
    }
}

impl QuotaService {
    /// Waits until `principal` may send another request. A request that keeps a session alive has a
    /// `wait_max`, after which it proceeds free of charge.
    pub async fn throttle_request(
        &self,
        principal: &Principal,
        wait_max: Option<Duration>,
    ) -> Result<Throttle, BrokerError> {
        if self.rate(principal, Limit::Requests).is_none() {
            return Ok(Throttle::default());
        }
        let charging = self.charge(principal, Limit::Requests, 1);
        let Some(wait_max) = wait_max else { return charging.await };
        let free = Throttle { waited: wait_max, remaining: Duration::ZERO };
        tokio::time::timeout(wait_max, charging).await.unwrap_or(Ok(free))
    }

    /// Waits until `principal` may publish `bytes`. Call it before the append. The calling
    /// task must not have enqueued batches that it still has to acknowledge, because they would
    /// hold shared memory during the wait.
    pub async fn throttle_publish(
        &self,
        principal: &Principal,
        bytes: u64,
    ) -> Result<Throttle, BrokerError> {
        match self.rate(principal, Limit::PublishBytes) {
            None => Ok(Throttle::default()),
            // Boxed, so that publishers without a quota do not move the large future around.
            Some(_) => Box::pin(self.charge(principal, Limit::PublishBytes, bytes)).await,
        }
    }

    /// Waits until `principal` may send a body. If its size is unknown, the result is a deposit to
    /// reconcile once the body has been read; otherwise reconciling it does nothing.
    pub(in crate::service) async fn prepay_body(
        &self,
        principal: &Principal,
        bytes: Option<u64>,
    ) -> Result<PrepaidQuota, BrokerError> {
        match bytes {
            Some(bytes) => {
                self.throttle_publish(principal, bytes).await.map(|_| PrepaidQuota::default())
            }
            None => {
                let deposit = Demand::UpTo(DEPOSIT_BYTES_MAX);
                self.acquire(principal, Limit::PublishBytes, deposit, None).await
            }
        }
    }

    /// Waits until `principal` may read. Do not wait for new records while holding the result,
    /// because that could starve the user's other readers.
    pub(in crate::service) async fn prepay_read(
        &self,
        principal: &Principal,
        bytes_max: u64,
    ) -> Result<PrepaidQuota, BrokerError> {
        self.acquire(principal, Limit::ConsumeBytes, Demand::UpTo(bytes_max), None).await
    }

    /// Like [`Self::prepay_read`], but returns `None` after `wait_max`.
    pub(in crate::service) async fn prepay_read_within(
        &self,
        principal: &Principal,
        bytes_max: u64,
        wait_max: Duration,
        position: &QueuePosition,
    ) -> Option<PrepaidQuota> {
        let ticket = *position.0.lock().get_or_insert_with(|| self.quota_buckets.next_ticket());
        let demand = Demand::UpTo(bytes_max);
        let prepaid = self.acquire(principal, Limit::ConsumeBytes, demand, Some(ticket));
        let prepaid = tokio::time::timeout(wait_max, prepaid).await.ok()?.ok()?;
        *position.0.lock() = None;
        Some(prepaid)
    }

    /// Waits in the quota's queue, then charges exactly `amount`.
    pub(in crate::service) async fn charge(
        &self,
        principal: &Principal,
        limit: Limit,
        amount: u64,
    ) -> Result<Throttle, BrokerError> {
        let prepaid = self.acquire(principal, limit, Demand::Exactly(amount), None).await?;
        Ok(self.reconcile(prepaid, || amount).delay_for_debt().await)
    }

    /// Adjusts a prepaid charge to the amount that was used.
    pub(in crate::service) fn reconcile(
        &self,
        mut prepaid: PrepaidQuota,
        used: impl FnOnce() -> u64,
    ) -> Throttle {
        let waited = prepaid.waited;
        let Some((bucket, grant)) = prepaid.grant.take() else {
            return Throttle { waited, remaining: Duration::ZERO };
        };
        let (used, now) = (used(), self.clock.monotonic());
        let mut bucket = bucket.lock();
        let remaining = bucket.reconcile(now, grant, used);
        self.metrics.throttled(remaining.min(bucket.cost(used)));
        Throttle { waited, remaining }
    }

    /// Charges an amount without waiting. Returns how long the user's next request must wait.
    pub(in crate::service) fn overdraw(
        &self,
        principal: &Principal,
        limit: Limit,
        used: u64,
    ) -> Duration {
        let Some((rate, scope)) = self.quota(principal, limit) else { return Duration::ZERO };
        let now = self.clock.monotonic();
        let bucket = self.quota_buckets.bucket(now, principal, scope, limit);
        let mut bucket = bucket.lock();
        bucket.set_rate(now, rate);
        let remaining = bucket.overdraw(now, used);
        self.metrics.throttled(remaining.min(bucket.cost(used)));
        remaining
    }

    /// The principal's limit per second, if it has one.
    pub(in crate::service) fn rate(&self, principal: &Principal, limit: Limit) -> Option<u64> {
        self.quota(principal, limit).map(|(rate, _)| rate)
    }

    /// The principal's limit per second and the requests that share it, if it has one.
    fn quota(&self, principal: &Principal, limit: Limit) -> Option<(u64, QuotaScope)> {
        let access = &self.node.shared_view().access;
        let found =
            access.quotas.limit(principal.name(), principal.client_id(), |quota| match limit {
                Limit::PublishBytes => quota.publish_bytes_per_s,
                Limit::ConsumeBytes => quota.consume_bytes_per_s,
                Limit::Requests => quota.requests_per_s,
            })?;
        let is_exempt = match principal.auth_method() {
            AuthMethod::AdminSocket => true,
            // Every client is anonymous until it logs in, so all clients would share this limit,
            // and it would delay their logins.
            AuthMethod::Anonymous => access.state() == AuthState::On,
            _ => false,
        };
        (!is_exempt).then_some(found)
    }

    /// Queues for a grant. Fails if the principal's access is revoked meanwhile.
    async fn acquire(
        &self,
        principal: &Principal,
        limit: Limit,
        demand: Demand,
        mut ticket: Option<Ticket>,
    ) -> Result<PrepaidQuota, BrokerError> {
        let mut prepaid = PrepaidQuota::default();
        // A change of the quotas can move a waiting request to another bucket.
        while prepaid.grant.is_none()
            && let Some((_, scope)) = self.quota(principal, limit)
        {
            let began = self.clock.monotonic();
            let bucket = self.quota_buckets.bucket(began, principal, scope, limit);
            let ticket = *ticket.get_or_insert_with(|| self.quota_buckets.next_ticket());
            let mut queued = QueueEntry { bucket: &bucket, ticket, timer: None };
            let granted = poll_fn(|context| match self.quota(principal, limit) {
                Some((rate, current)) if current == scope => {
                    queued.poll(self.clock.monotonic(), rate, demand, context).map(Some)
                }
                _ => Poll::Ready(None),
            });
            let grant = tokio::select! {
                biased;
                grant = granted => grant,
                () = self.authorizer.access_revoked(principal) => return Err(access_changed()),
            };
            if queued.timer.is_some() {
                prepaid.waited += self.clock.monotonic().saturating_sub(began);
            }
            drop(queued);
            prepaid.grant = grant.map(|grant| (bucket, grant));
        }
        if !prepaid.waited.is_zero() {
            self.authorizer.check_credential(principal)?;
        }
        Ok(prepaid)
    }
}
