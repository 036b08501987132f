//! Keeps one instance registered: a task renews its lease, and registers it again if the lease
//! expired.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::admin::Admin;
use crate::client::Client;
use crate::config::Backoff;
use crate::error::{AdminError, Refusal, reason};
use crate::tasks::Task;

/// The minimum number of renewals in one lease period.
const RENEWALS_PER_LEASE: u32 = 3;
/// The minimum timeout of a renewal.
const RENEWAL_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// The maximum timeout of a deregistration.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Delivers the outcome of the deregistration to the caller of `close`.
type CloseReply = oneshot::Sender<Result<(), AdminError>>;

/// Keeps an instance registered; created by [`Registry::announce`](super::Registry::announce).
///
/// It renews the lease in the background. If the lease expires while the cluster is unreachable, it
/// registers the instance again as soon as possible. Dropping it deregisters the instance in the
/// background; [`Registration::close`] waits for that.
#[derive(Debug)]
pub struct Registration {
    client: Client,
    service: String,
    id: String,
    /// The time until which the lease is certainly valid.
    lease_valid_until: Arc<Mutex<Instant>>,
    /// Sending on this channel, or dropping it, stops the background task.
    close_tx: oneshot::Sender<CloseReply>,
}

impl Registration {
    pub(super) async fn start(
        client: Client,
        instance: v1::ServiceInstance,
    ) -> Result<Self, AdminError> {
        let shared = &client.shared;
        let lease_valid_until = Arc::new(Mutex::new(shared.env.now()));
        let (service, id) = (instance.service.clone(), instance.id.clone());
        let renewer = LeaseRenewer {
            admin: Admin::new(client.clone()),
            lease: Duration::from_millis(instance.lease_ms.into()),
            instance,
            lease_valid_until: Arc::clone(&lease_valid_until),
        };
        renewer.register(shared.config.request_timeout).await?;
        let (close_tx, close_rx) = oneshot::channel();
        shared.env.spawn(Task::Registration, renewer.run(close_rx));
        Ok(Self { client, service, id, lease_valid_until, close_tx })
    }

    /// Returns the service's name.
    pub fn service(&self) -> &str {
        &self.service
    }

    /// Returns the instance's id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns whether the lease is certainly valid. If it is not, callers may not see the
    /// instance.
    pub fn is_held(&self) -> bool {
        self.client.shared.env.now() < *self.lease_valid_until.lock()
    }

    /// Deregisters the instance and waits for the cluster to confirm. On failure, the instance is
    /// removed when its lease expires.
    pub async fn close(self) -> Result<(), AdminError> {
        let (reply, deregistered) = oneshot::channel();
        _ = self.close_tx.send(reply);
        // This fails only if the task has already died, usually with its runtime.
        deregistered.await.unwrap_or_else(|_| {
            let stopped = Refusal::stopped("the lease renewal task");
            Err(AdminError::Refused(stopped))
        })
    }
}

/// The state of the background task.
struct LeaseRenewer {
    admin: Admin,
    instance: v1::ServiceInstance,
    lease: Duration,
    lease_valid_until: Arc<Mutex<Instant>>,
}

impl LeaseRenewer {
    async fn run(self, mut close_rx: oneshot::Receiver<CloseReply>) {
        let reply = tokio::select! {
            reply = &mut close_rx => reply.ok(),
            () = self.renew_forever() => None,
        };
        let deregistered = self.deregister_instance().await;
        match reply {
            // The receiver may be gone.
            Some(reply) => _ = reply.send(deregistered),
            None => {
                if let Err(error) = deregistered {
                    let (service, id) = (&self.instance.service, &self.instance.id);
                    tracing::debug!(%error, service, id, "cannot deregister the instance; its lease will expire");
                }
            }
        }
    }

    /// Renews the lease forever.
    async fn renew_forever(&self) {
        let shared = &self.admin.client.shared;
        let timeout = (self.lease / RENEWALS_PER_LEASE).max(RENEWAL_TIMEOUT_MIN);
        let timeout = timeout.min(shared.config.request_timeout);
        let mut backoff = Backoff::default();
        let mut next = shared.env.now() + self.renewal_interval();
        loop {
            tokio::time::sleep_until(next).await;
            let renewed = match self.renew(timeout).await {
                Err(error) if error.reason() == reason::UNKNOWN_INSTANCE => {
                    self.warn("the service instance's lease expired", &error);
                    *self.lease_valid_until.lock() = shared.env.now();
                    self.register(timeout).await
                }
                outcome => outcome,
            };
            next = match renewed {
                Ok(()) => {
                    backoff.reset();
                    shared.env.now() + self.renewal_interval()
                }
                Err(error) => {
                    if backoff.failures() == 0 {
                        self.warn("cannot renew the service instance's lease", &error);
                    }
                    backoff.record_failure(&shared.config.retry, &shared.env)
                }
            };
        }
    }

    fn renewal_interval(&self) -> Duration {
        self.admin.client.shared.env.jittered(self.lease / RENEWALS_PER_LEASE)
    }

    fn warn(&self, what: &str, error: &AdminError) {
        let (service, id) = (&self.instance.service, &self.instance.id);
        tracing::warn!(%error, service, id, "{what}; retrying");
    }

    async fn register(&self, timeout: Duration) -> Result<(), AdminError> {
        let sent_at = self.admin.client.shared.env.now();
        let request = v1::RegistryServiceRegisterRequest { instance: Some(self.instance.clone()) };
        // Registering again is idempotent.
        self.admin.call_with_timeout(timeout, request).await?;
        self.extend_lease(sent_at);
        Ok(())
    }

    async fn renew(&self, timeout: Duration) -> Result<(), AdminError> {
        let sent_at = self.admin.client.shared.env.now();
        let (service, id) = (self.instance.service.clone(), self.instance.id.clone());
        let request = v1::RegistryServiceRenewRequest { service, id };
        self.admin.call_with_timeout(timeout, request).await?;
        self.extend_lease(sent_at);
        Ok(())
    }

    /// Extends the lease, measured from when the request was sent. That is conservative, because
    /// the broker measures from the request's arrival, which is later.
    fn extend_lease(&self, sent_at: Instant) {
        *self.lease_valid_until.lock() = sent_at + self.lease;
    }

    async fn deregister_instance(&self) -> Result<(), AdminError> {
        let (service, id) = (self.instance.service.clone(), self.instance.id.clone());
        let request = v1::RegistryServiceDeregisterRequest { service, id };
        let timeout = self.admin.client.shared.config.request_timeout.min(CLOSE_TIMEOUT);
        self.admin.call_with_timeout(timeout, request).await.map(drop)
    }
}
