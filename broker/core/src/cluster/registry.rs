//! The service registry: registered instances and their leases, as part of the metadata.
//!
//! An instance stays until a command removes it. `leases` tracks expiry on the leader.

pub(super) mod instances;
pub(super) mod leases;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::internal::{EndedLease, LeaseImage};
use highwater_wire::v1::ServiceInstance;
use litemap::LiteMap;
use prost::Message;

use super::settings::names;
use crate::error::BrokerError;

/// Maximum number of instances. Like [`BYTES_MAX`], it affects the state machine, so changing it
/// requires a new feature level.
const INSTANCES_MAX: usize = 10_000;
/// Maximum encoded size of all instances, so that the registry fits in one message and in the
/// metadata snapshot.
const BYTES_MAX: usize = 4 << 20;
/// Maximum lengths of a service name, an id and an address.
const SERVICE_BYTES_MAX: usize = 249;
const ID_BYTES_MAX: usize = 64;
const ADDRESS_BYTES_MAX: usize = 256;
/// Maximum number of attributes, and lengths of their keys and values.
const ATTRIBUTES_MAX: usize = 32;
const KEY_BYTES_MAX: usize = 64;
const VALUE_BYTES_MAX: usize = 256;
/// Bounds of a lease. Below the minimum, a network hiccup would expire it.
const LEASE_MS_MIN: u32 = 1_000;
const LEASE_MS_MAX: u32 = 3_600_000;
const LEASE_MS_DEFAULT: u32 = 10_000;

/// An instance and its lease.
#[derive(Clone, Debug)]
pub struct Lease {
    /// The instance.
    pub instance: Arc<ServiceInstance>,
    /// Index of the command that granted the lease, which identifies it.
    pub granted_index: u64,
}

/// A service's instances by id.
pub type ServiceInstances = BTreeMap<String, Lease>;

/// The registered services. Successive states share the services that did not change.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    services: LiteMap<String, Arc<ServiceInstances>>,
    /// Cached count of all instances. `bytes` is their encoded size.
    instances: usize,
    bytes: usize,
}

impl Registry {
    /// Returns a service's instances; empty if it has none.
    pub fn service(&self, name: &str) -> Arc<ServiceInstances> {
        self.services.get(name).cloned().unwrap_or_default()
    }

    /// Returns the number of instances.
    pub fn len(&self) -> usize {
        self.instances
    }

    /// Whether no instance is registered.
    pub fn is_empty(&self) -> bool {
        self.instances == 0
    }

    /// Returns all instances, ordered by service and id.
    pub fn leases(&self) -> impl Iterator<Item = &Lease> {
        self.services.values().flat_map(|service| service.values())
    }

    /// Registers an instance under a new lease, replacing any with the same id. The error is the
    /// limit that would be exceeded.
    pub(super) fn grant(
        &mut self,
        instance: &ServiceInstance,
        granted_index: u64,
    ) -> Result<(), String> {
        let before = self.services.get(&instance.service).and_then(|all| all.get(&instance.id));
        let freed = before.map(|lease| lease.instance.encoded_len());
        let bytes = self.bytes - freed.unwrap_or(0) + instance.encoded_len();
        if freed.is_none() && self.instances >= INSTANCES_MAX {
            return Err(format!("{INSTANCES_MAX} instances"));
        }
        if bytes > BYTES_MAX {
            return Err(format!("{BYTES_MAX} bytes"));
        }
        // Reuse the `Arc` of an unchanged instance, because watchers compare instances.
        let same = before.map(|lease| &lease.instance).filter(|before| ***before == *instance);
        let lease = Lease {
            instance: same.cloned().unwrap_or_else(|| Arc::new(instance.clone())),
            granted_index,
        };
        let service = self.services.entry(instance.service.clone()).or_default();
        Arc::make_mut(service).insert(instance.id.clone(), lease);
        self.bytes = bytes;
        self.instances += usize::from(freed.is_none());
        Ok(())
    }

    /// Removes an instance, unless it has since been granted another lease.
    pub(super) fn remove_lease(&mut self, ended: &EndedLease) {
        let Some(service) = self.services.get_mut(&ended.service) else { return };
        let Some(lease) = service.get(&ended.id) else { return };
        if ended.granted_index != 0 && ended.granted_index != lease.granted_index {
            return;
        }
        self.bytes -= lease.instance.encoded_len();
        self.instances -= 1;
        if service.len() == 1 {
            self.services.remove(&ended.service);
        } else {
            Arc::make_mut(service).remove(&ended.id);
        }
    }

    pub(super) fn to_image(&self) -> Vec<LeaseImage> {
        let image = |lease: &Lease| LeaseImage {
            instance: Some(ServiceInstance::clone(&lease.instance)),
            granted_index: lease.granted_index,
        };
        self.leases().map(image).collect()
    }

    /// Restores a snapshot without checking the limits, which may have been different when the
    /// snapshot was taken.
    pub(super) fn from_image(leases: Vec<LeaseImage>) -> Self {
        let mut registry = Self::default();
        for LeaseImage { instance, granted_index } in leases {
            let instance = instance.unwrap_or_default();
            registry.instances += 1;
            registry.bytes += instance.encoded_len();
            let service = registry.services.entry(instance.service.clone()).or_default();
            let lease = Lease { instance: Arc::new(instance), granted_index };
            Arc::make_mut(service).insert(lease.instance.id.clone(), lease);
        }
        registry
    }
}

/// Validates an instance and fills in the default lease duration.
pub(super) fn validate_instance(
    mut instance: ServiceInstance,
) -> Result<ServiceInstance, BrokerError> {
    check_instance_key(&instance.service, &instance.id)?;
    check_text("address", &instance.address, ADDRESS_BYTES_MAX)?;
    if instance.attributes.len() > ATTRIBUTES_MAX {
        let why =
            format!("has {} entries; the maximum is {ATTRIBUTES_MAX}", instance.attributes.len());
        return invalid("attributes", why);
    }
    for (key, value) in &instance.attributes {
        if key.is_empty() {
            return invalid("attributes", "a key must not be empty".to_owned());
        }
        check_text("the key of an attribute", key, KEY_BYTES_MAX)?;
        check_text(&format!("attribute '{key}'"), value, VALUE_BYTES_MAX)?;
    }
    match instance.lease_ms {
        0 => instance.lease_ms = LEASE_MS_DEFAULT,
        LEASE_MS_MIN..=LEASE_MS_MAX => {}
        other => {
            let why = format!(
                "{other} ms is out of range: must be at least {LEASE_MS_MIN} and at most {LEASE_MS_MAX}"
            );
            return invalid("lease_ms", why);
        }
    }
    Ok(instance)
}

/// Validates a service name.
pub fn check_service_name(name: &str) -> Result<(), BrokerError> {
    check_name("service", name, SERVICE_BYTES_MAX)
}

/// Validates a service name and an instance id.
pub(super) fn check_instance_key(service: &str, id: &str) -> Result<(), BrokerError> {
    check_service_name(service)?;
    check_name("id", id, ID_BYTES_MAX)
}

fn check_name(field: &str, name: &str, bytes_max: usize) -> Result<(), BrokerError> {
    if name.is_empty() {
        return invalid(field, "must not be empty".to_owned());
    }
    if name.len() > bytes_max {
        return invalid(field, too_long(name, bytes_max));
    }
    if !name.bytes().all(names::is_legal) {
        return invalid(field, format!("'{name}': {}", names::ILLEGAL_CHARACTER_MESSAGE));
    }
    Ok(())
}

fn check_text(field: &str, text: &str, bytes_max: usize) -> Result<(), BrokerError> {
    if text.len() > bytes_max {
        return invalid(field, too_long(text, bytes_max));
    }
    if text.chars().any(char::is_control) {
        return invalid(field, "control characters are not allowed".to_owned());
    }
    Ok(())
}

fn too_long(text: &str, bytes_max: usize) -> String {
    format!("is {} bytes long; the maximum is {bytes_max}", text.len())
}

fn invalid<T>(field: &str, why: String) -> Result<T, BrokerError> {
    Err(BrokerError::InvalidArgument { field: field.to_owned(), why })
}

#[cfg(test)]
mod tests;
