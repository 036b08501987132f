//! The JSON views of `service`.

use highwater_client::Instance;
use highwater_client::ask::Payload;
use highwater_client::views::record::{HeaderView, Text};
use highwater_client::views::service::InstanceView;
use serde::Serialize;

use super::headers;

pub(crate) fn instance(instance: &Instance) -> InstanceView {
    let Instance { service, id, address, attributes, lease } = instance.clone();
    let lease_ms = u64::try_from(lease.as_millis()).unwrap_or(u64::MAX);
    InstanceView { service, id, address, attributes, lease_ms }
}

/// The output of `service describe`.
#[derive(Debug, Serialize)]
pub(crate) struct ServiceView {
    pub(crate) service: String,
    pub(crate) instances: Vec<InstanceView>,
}

/// One line of `service watch`.
#[derive(Debug, Serialize)]
pub(crate) struct ChangeView {
    /// `up`, `changed` or `down`.
    pub(crate) change: &'static str,
    pub(crate) instance: InstanceView,
}

/// A service's response, as `service ask` prints it.
#[derive(Debug, Serialize)]
pub(crate) struct ResponseView<'a> {
    value: Text<'a>,
    headers: Vec<HeaderView<'a>>,
}

impl<'a> From<&'a Payload> for ResponseView<'a> {
    fn from(response: &'a Payload) -> Self {
        Self { value: Text::from(&response.value), headers: headers(&response.headers) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use insta::assert_snapshot;

    use super::*;

    #[test]
    fn service_views_have_stable_json_keys() {
        let instance = Instance {
            service: "pricing".into(),
            id: "5ca1ab1e".into(),
            address: "10.0.0.7:9000".into(),
            attributes: BTreeMap::from([("requests".into(), "pricing.requests".into())]),
            lease: Duration::from_secs(10),
        };
        let instance = super::instance(&instance);
        assert_snapshot!(
            serde_json::to_string(&instance).unwrap(),
            @r#"{"service":"pricing","id":"5ca1ab1e","address":"10.0.0.7:9000","attributes":{"requests":"pricing.requests"},"lease_ms":10000}"#
        );
        let change = ChangeView { change: "up", instance: instance.clone() };
        assert_snapshot!(
            serde_json::to_string(&change).unwrap(),
            @r#"{"change":"up","instance":{"service":"pricing","id":"5ca1ab1e","address":"10.0.0.7:9000","attributes":{"requests":"pricing.requests"},"lease_ms":10000}}"#
        );
        let service = ServiceView { service: "pricing".into(), instances: vec![instance] };
        assert_snapshot!(
            serde_json::to_string(&service).unwrap(),
            @r#"{"service":"pricing","instances":[{"service":"pricing","id":"5ca1ab1e","address":"10.0.0.7:9000","attributes":{"requests":"pricing.requests"},"lease_ms":10000}]}"#
        );
    }
}
