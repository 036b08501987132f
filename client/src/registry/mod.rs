//! The service registry: announce an instance, and discover the instances of other services.

mod instances;
mod registration;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::v1;

use crate::admin::Admin;
use crate::client::Client;
use crate::error::AdminError;
use crate::unary::RetryMode;

pub use instances::Instances;
pub use registration::Registration;

/// The default lease of an instance.
const LEASE_DEFAULT: Duration = Duration::from_secs(10);

/// A handle to the cluster's service registry, created by [`Client::registry`]. Cheap to clone.
///
/// A service announces its instance when it is ready to serve. The instance stays registered as
/// long as its [`Registration`] lives. If the process crashes, it is removed when its lease
/// expires. Callers watch the service to find live instances.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// # let config = highwater_broker::config::Config::in_process(dir.path());
/// # let broker = highwater_broker::Broker::start(config).await?;
/// # broker.wait_ready().await;
/// # let client = highwater_client::Client::connect(&broker.client_addr().to_string()).await?;
/// use highwater_client::NewInstance;
///
/// // The service:
/// let instance = NewInstance::at("10.0.0.7:9000").attribute("requests", "pricing.requests");
/// let registration = client.registry().announce("pricing", instance).await?;
///
/// // The caller:
/// let mut pricing = client.registry().watch("pricing").await?;
/// let instance = pricing.pick().ok_or("no instances")?;
/// assert_eq!(instance.attribute("requests"), Some("pricing.requests"));
///
/// registration.close().await?;
/// assert!(pricing.changed().await.is_some_and(|instances| instances.is_empty()));
/// # broker.stop().await;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Registry {
    client: Client,
}

impl Client {
    /// Returns a handle to the service registry.
    pub fn registry(&self) -> Registry {
        Registry::new(self.clone())
    }
}

impl Registry {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Registers an instance of a service under a unique id, for as long as the returned
    /// [`Registration`] lives.
    pub async fn announce(
        &self,
        service: impl Into<String>,
        instance: NewInstance,
    ) -> Result<Registration, AdminError> {
        let NewInstance { address, attributes, lease } = instance;
        let instance = v1::ServiceInstance {
            service: service.into(),
            id: format!("{:032x}", self.client.shared.env.random_id()),
            address,
            attributes,
            // 0 would mean the default. The broker rejects a lease that is too short or too long.
            lease_ms: u32::try_from(lease.as_millis()).unwrap_or(u32::MAX).max(1),
        };
        Registration::start(self.client.clone(), instance).await
    }

    /// Watches the instances of a service. A service without instances is not an error.
    pub async fn watch(&self, service: impl Into<String>) -> Result<Instances, AdminError> {
        Instances::start(self.client.clone(), service.into()).await
    }

    /// Lists the current instances of one service or of all, sorted by service and id.
    pub async fn list(&self, service: Option<&str>) -> Result<Vec<Instance>, AdminError> {
        let request =
            v1::RegistryServiceListRequest { service: service.unwrap_or_default().to_owned() };
        let response = Admin::new(self.client.clone()).call(RetryMode::Always, request).await?;
        Ok(response.instances.into_iter().map(Into::into).collect())
    }
}

/// An instance to announce.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewInstance {
    /// The instance's address, in any form that its callers understand; empty if requests go
    /// through topics.
    pub address: String,
    /// Metadata for callers: at most 32 entries, with keys of up to 64 bytes and values of up to
    /// 256.
    pub attributes: BTreeMap<String, String>,
    /// How long the instance stays registered without a heartbeat, from 1 s to 1 h. The client
    /// sends at least three heartbeats per lease.
    pub lease: Duration,
}

impl Default for NewInstance {
    /// No address, no attributes, and a lease of 10 s.
    fn default() -> Self {
        Self { address: String::new(), attributes: BTreeMap::new(), lease: LEASE_DEFAULT }
    }
}

impl NewInstance {
    /// Creates an instance with this address.
    pub fn at(address: impl Into<String>) -> Self {
        Self { address: address.into(), ..Self::default() }
    }

    /// Adds metadata for callers, such as the topic on which the instance accepts requests.
    pub fn attribute(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.attributes.insert(key.into(), value.into());
        self
    }

    /// Sets how long the instance stays registered without a heartbeat. A short lease removes a
    /// dead instance sooner, but also a live one that briefly cannot reach the cluster.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = lease;
        self
    }
}

/// A registered instance of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// The service.
    pub service: String,
    /// A unique id, which changes when the process restarts.
    pub id: String,
    /// The instance's address; may be empty.
    pub address: String,
    /// Metadata for callers.
    pub attributes: BTreeMap<String, String>,
    /// How long the instance stays registered without a heartbeat.
    pub lease: Duration,
}

impl Instance {
    /// Returns the value of an attribute.
    pub fn attribute(&self, key: &str) -> Option<&str> {
        self.attributes.get(key).map(String::as_str)
    }
}

impl From<v1::ServiceInstance> for Instance {
    fn from(instance: v1::ServiceInstance) -> Self {
        Self {
            service: instance.service,
            id: instance.id,
            address: instance.address,
            attributes: instance.attributes,
            lease: Duration::from_millis(instance.lease_ms.into()),
        }
    }
}
