//! The registered instances of services.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::v1;

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct InstanceView {
    pub service: String,
    pub id: String,
    pub address: String,
    pub attributes: BTreeMap<String, String>,
    pub lease_ms: u64,
}

impl From<v1::ServiceInstance> for InstanceView {
    fn from(instance: v1::ServiceInstance) -> Self {
        let v1::ServiceInstance { service, id, address, attributes, lease_ms } = instance;
        Self { service, id, address, attributes, lease_ms: lease_ms.into() }
    }
}
