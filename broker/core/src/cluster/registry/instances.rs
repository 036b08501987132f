//! Registers, renews and expires service instances through the metadata group. `registry` holds the
//! replicated state.

use std::time::Duration;

use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{EndLeases, EndedLease, GrantLease};
use highwater_wire::v1;

use super::{check_instance_key, validate_instance};
use crate::cluster::METADATA_GROUP;
use crate::cluster::node::Node;
use crate::cluster::proposals::commands::command;
use crate::error::BrokerError;
use crate::replica::PartitionHandle;

/// Interval between checks for expired leases.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout for a command that removes expired leases.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(10);

impl Node {
    /// Registers a service instance under a new lease, and returns it as registered.
    pub async fn register_instance(
        &self,
        instance: v1::ServiceInstance,
    ) -> Result<v1::ServiceInstance, BrokerError> {
        self.shared_member_view()?;
        let instance = validate_instance(instance)?;
        let grant = GrantLease { instance: Some(instance.clone()) };
        self.propose_command(command(Command::GrantLease(grant))).await?;
        Ok(instance)
    }

    /// Deregisters an instance. Succeeds if it is not registered.
    pub async fn deregister_instance(
        &self,
        service: String,
        id: String,
    ) -> Result<(), BrokerError> {
        self.shared_member_view()?;
        check_instance_key(&service, &id)?;
        let ended = EndedLease { service, id, granted_index: 0 };
        let end = EndLeases { leases: vec![ended] };
        self.propose_command(command(Command::EndLeases(end))).await.map(drop)
    }

    /// Deregisters an instance, unless its registration has been replaced or removed.
    pub async fn deregister_if_unchanged(
        &self,
        instance: &v1::ServiceInstance,
    ) -> Result<(), BrokerError> {
        let service = self.metadata().registry.service(&instance.service);
        let lease = service.get(&instance.id).filter(|lease| *lease.instance == *instance);
        let Some(lease) = lease else { return Ok(()) };
        let (service, id) = (instance.service.clone(), instance.id.clone());
        let ended = EndedLease { service, id, granted_index: lease.granted_index };
        let end = EndLeases { leases: vec![ended] };
        self.propose_command(command(Command::EndLeases(end))).await.map(drop)
    }

    /// Renews the lease of an instance; `NotLeader` unless this node leads the metadata group.
    pub fn renew_instance_here(&self, service: &str, id: &str) -> Result<(), BrokerError> {
        let not_leader = || {
            let leader = Some(self.metadata_leader());
            BrokerError::NotLeader { leader: leader.filter(|node| ![0, self.id()].contains(node)) }
        };
        let replica = self.active_metadata_leader().ok_or_else(not_leader)?;
        let registry = self.metadata().registry.clone();
        let unknown =
            || BrokerError::UnknownInstance { service: service.to_owned(), id: id.to_owned() };
        let service = registry.service(service);
        let lease = service.get(id).ok_or_else(unknown)?;
        let clock = self.inner.deps.clock.monotonic();
        match self.inner.metadata.leases.lock().renew(replica.leader_epoch(), clock, lease) {
            true => Ok(()),
            false => Err(unknown()),
        }
    }

    /// Returns the local metadata replica if it is the leader and has applied the entries of
    /// earlier terms.
    pub(crate) fn active_metadata_leader(&self) -> Option<PartitionHandle> {
        self.engine().get(METADATA_GROUP).filter(PartitionHandle::is_established_leader)
    }

    /// Expires leases that were not renewed, whenever this node is the metadata leader.
    pub(crate) async fn lease_loop(self) {
        loop {
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            let Some(replica) = self.active_metadata_leader() else { continue };
            let registry = self.metadata().registry.clone();
            let clock = self.inner.deps.clock.monotonic();
            let expired_leases =
                self.inner.metadata.leases.lock().expired(replica.leader_epoch(), clock, &registry);
            if expired_leases.is_empty() {
                continue;
            }
            tokio::select! {
                () = self.inner.cancel.cancelled() => return,
                ended = tokio::time::timeout(EXPIRY_TIMEOUT, self.end_leases(expired_leases)) => {
                    if let Ok(Err(error)) = ended {
                        tracing::debug!(%error, "cannot remove expired leases; retrying");
                    }
                }
            }
        }
    }

    async fn end_leases(&self, leases: Vec<EndedLease>) -> Result<(), BrokerError> {
        let expired: Vec<String> =
            leases.iter().map(|lease| format!("{}/{}", lease.service, lease.id)).collect();
        let end = EndLeases { leases };
        self.propose_command(command(Command::EndLeases(end))).await?;
        for instance in expired {
            tracing::info!(instance, "a service instance did not renew its lease");
        }
        Ok(())
    }
}
