//! The service registry's API on any node: registration, forwarded renewals and watches.
//!
//! The metadata group holds the leases.

use std::sync::Arc;

use futures::{Stream, stream};
use highwater_wire::v1;

use super::RequestService;
use crate::access::{Principal, Resource, Right};
use crate::cluster::forwarding::RetryMode;
use crate::cluster::{Lease, Registry, ServiceInstances, check_service_name};
use crate::error::BrokerError;
use crate::service::error::CallError;

impl RequestService {
    /// Returns this node's copy of the registry. Fails until the node has caught up, because
    /// instances could be missing before that.
    pub(super) fn registry(&self) -> Result<Arc<Registry>, BrokerError> {
        Ok(Arc::clone(&self.node.shared_member_view()?.registry))
    }

    /// Registers an instance. Permissions on a service are those on the consumer group of the same
    /// name.
    pub async fn register_instance(
        &self,
        principal: &Principal,
        instance: v1::ServiceInstance,
    ) -> Result<v1::ServiceInstance, BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(&instance.service))?;
        self.node.register_instance(instance).await
    }

    pub async fn renew_instance(
        &self,
        principal: &Principal,
        request: &v1::RegistryServiceRenewRequest,
    ) -> Result<v1::RegistryServiceRenewResponse, CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(&request.service))?;
        self.renew_at_leader(request).await
    }

    pub async fn deregister_instance(
        &self,
        principal: &Principal,
        service: String,
        id: String,
    ) -> Result<(), BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(&service))?;
        self.node.deregister_instance(service, id).await
    }

    pub fn list_instances(
        &self,
        principal: &Principal,
        service: &str,
    ) -> Result<v1::RegistryServiceListResponse, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let registry = self.registry()?;
        let instances = match service {
            "" => registry.leases().map(instance).collect(),
            service => {
                check_service_name(service)?;
                registry.service(service).values().map(instance).collect()
            }
        };
        Ok(v1::RegistryServiceListResponse { instances })
    }

    /// Streams the instances of a service: a full list first, then changes.
    pub fn watch_instances(
        &self,
        principal: &Principal,
        service: String,
    ) -> Result<impl Stream<Item = v1::RegistryServiceWatchResponse> + Send + use<>, BrokerError>
    {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        check_service_name(&service)?;
        self.registry()?;
        // A watcher holds only the last state sent to it, however slowly it reads: the next message
        // is computed only when the stream is polled.
        let state = (self.node.watch_shared_view(), None::<Arc<ServiceInstances>>);
        let changes = stream::unfold(state, move |(mut views, sent)| {
            let service = service.clone();
            async move {
                loop {
                    let now = views.borrow_and_update().registry.service(&service);
                    if let Some(message) = changes_since(sent.as_deref(), &now) {
                        return Some((message, (views, Some(now))));
                    }
                    views.changed().await.ok()?;
                }
            }
        });
        Ok(changes)
    }

    pub(super) async fn renew_at_leader(
        &self,
        request: &v1::RegistryServiceRenewRequest,
    ) -> Result<v1::RegistryServiceRenewResponse, CallError> {
        let local = || std::future::ready(self.renew_here(request));
        self.node
            .call_leader(RetryMode::ReadOnce, None, local, |calls, to| {
                calls.forward_renew(to, request.clone())
            })
            .await
    }

    /// Renews a lease if this node leads the metadata group, without forwarding.
    pub fn renew_here(
        &self,
        request: &v1::RegistryServiceRenewRequest,
    ) -> Result<v1::RegistryServiceRenewResponse, BrokerError> {
        self.node.renew_instance_here(&request.service, &request.id)?;
        Ok(v1::RegistryServiceRenewResponse {})
    }
}

/// An instance as clients see it.
fn instance(lease: &Lease) -> v1::ServiceInstance {
    v1::ServiceInstance::clone(&lease.instance)
}

/// Returns the update for a watcher given the state that it last received, or `None` if nothing has
/// changed.
fn changes_since(
    sent: Option<&ServiceInstances>,
    now: &ServiceInstances,
) -> Option<v1::RegistryServiceWatchResponse> {
    if sent.is_some_and(|sent| std::ptr::eq(sent, now)) {
        return None;
    }
    let none = ServiceInstances::new();
    let before = sent.unwrap_or(&none);
    let is_known = |lease: &&Lease| {
        before.get(&lease.instance.id).is_some_and(|known| known.instance == lease.instance)
    };
    let instances: Vec<_> = now.values().filter(|lease| !is_known(lease)).map(instance).collect();
    let gone_ids: Vec<_> = before.keys().filter(|id| !now.contains_key(*id)).cloned().collect();
    let is_whole = sent.is_none();
    let has_changes = is_whole || !instances.is_empty() || !gone_ids.is_empty();
    has_changes.then_some(v1::RegistryServiceWatchResponse { is_whole, instances, gone_ids })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(id: &str, address: &str, granted_index: u64) -> (String, Lease) {
        let instance = v1::ServiceInstance {
            service: "pricing".into(),
            id: id.into(),
            address: address.into(),
            ..Default::default()
        };
        (id.to_owned(), Lease { instance: Arc::new(instance), granted_index })
    }

    #[test]
    fn watcher_receives_a_full_list_and_then_changes() {
        let first = ServiceInstances::from([lease("a", "h1", 1), lease("b", "h2", 2)]);
        let sent = changes_since(None, &first).unwrap();
        assert!(sent.is_whole && sent.gone_ids.is_empty());
        assert_eq!(sent.instances.len(), 2);
        // An empty list is sent too.
        assert!(changes_since(None, &ServiceInstances::new()).unwrap().is_whole);
        // A new lease for the same instance is not a change.
        let again = ServiceInstances::from([lease("a", "h1", 7), lease("b", "h2", 8)]);
        assert_eq!(changes_since(Some(&first), &again), None);
        // A removal, an addition and a new address arrive in one message.
        let next = ServiceInstances::from([lease("b", "h9", 9), lease("c", "h3", 10)]);
        let sent = changes_since(Some(&first), &next).unwrap();
        assert!(!sent.is_whole);
        assert_eq!(sent.gone_ids, ["a"]);
        let ids: Vec<_> = sent.instances.iter().map(|it| it.id.as_str()).collect();
        assert_eq!(ids, ["b", "c"]);
    }
}
