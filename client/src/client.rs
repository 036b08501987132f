//! [`Client`], the entry point, and the state that its clones share.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::config::{Backoff, ClientBuilder, ClientConfig};
use crate::connections::{ConnectionState, Connections};
use crate::env::{Env, clamp_duration};
use crate::error::{ConnectError, Refusal, reason};
use crate::metadata::{Metadata, NodeOrder};
use crate::producer::HeldRecords;
use crate::schema::PrefixCache;

/// A connection to a cluster. It is cheap to clone, `Send + Sync`, and can be shared by any number
/// of producers and consumers.
///
/// ```no_run
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let client = highwater_client::Client::connect("highwater://h1:7420,h2:7420").await?;
/// let producer = client.producer("orders").build();
/// producer.send("hello").await?.await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    /// Set in the context of an exactly-once handler: where this client's producers publish.
    pub(crate) held_records: Option<Arc<HeldRecords>>,
}

/// The number of retry rounds (about a third of a second in total) after which `connect` fails if
/// its credentials are still rejected.
const AUTH_FAILURES_MAX: u32 = 4;

/// The state that the clones of a client share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: ClientConfig,
    pub(crate) env: Env,
    pub(crate) connections: Arc<Connections>,
    pub(crate) metadata: Metadata,
    pub(crate) schema_prefixes: PrefixCache,
}

impl Client {
    /// Connects to a cluster through any of the given addresses: `highwater://host:port,host:port`.
    pub async fn connect(servers: &str) -> Result<Self, ConnectError> {
        Self::builder().servers(servers).connect().await
    }

    /// Connects with settings from the environment.
    ///
    /// - `HIGHWATER_SERVERS`: the bootstrap addresses. Default: `127.0.0.1:7420`.
    /// - `HIGHWATER_CA_FILE`, `HIGHWATER_CERT_FILE`, `HIGHWATER_KEY_FILE`: PEM files for TLS.
    /// - `HIGHWATER_API_KEY`: an API key.
    /// - `HIGHWATER_API_KEY_FILE`: a file with an API key or a token, used if no API key is set.
    pub async fn from_env() -> Result<Self, ConnectError> {
        ClientBuilder::from_env()?.connect().await
    }

    /// Returns a builder for configuring TLS, credentials, timeouts and retries.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    pub(crate) async fn connect_with(
        mut config: ClientConfig,
        env: Env,
    ) -> Result<Self, ConnectError> {
        for time in [
            &mut config.connect_timeout,
            &mut config.request_timeout,
            &mut config.metadata_age_max,
            &mut config.retry.backoff_first,
            &mut config.retry.backoff_max,
        ] {
            *time = clamp_duration(*time);
        }
        let after = config.connect_timeout;
        let deadline = env.now() + after;
        let connections = Connections::new(&config, env.clone());
        let metadata = Metadata::new(&config, env.clone(), Arc::clone(&connections.routes));
        let schema_prefixes = PrefixCache::default();
        let shared = Shared { config, env, connections, metadata, schema_prefixes };
        let client = Self { shared: Arc::new(shared), held_records: None };
        let mut attempts = BTreeMap::new();
        let reached =
            tokio::time::timeout_at(deadline, client.probe_until_connected(&mut attempts)).await;
        match reached {
            Ok(Ok(())) => {
                client.shared.metadata.identify_aliases(&client.shared.connections).await;
                client.shared.metadata.prefer_aliases();
                Ok(client)
            }
            Ok(Err(error)) => Err(error),
            Err(_elapsed) => {
                let attempts = attempts.into_iter().collect();
                Err(ConnectError::Unreachable { after, attempts })
            }
        }
    }

    /// Tries each address in turn, with backoff between rounds, until one responds.
    async fn probe_until_connected(
        &self,
        attempts: &mut BTreeMap<String, Refusal>,
    ) -> Result<(), ConnectError> {
        let Shared { config, env, connections, metadata, .. } = &*self.shared;
        let mut backoff = Backoff::default();
        loop {
            for address in metadata.candidates(NodeOrder::RoundRobin) {
                match metadata.probe(connections, &address).await {
                    Ok(()) => return Ok(()),
                    Err(refusal) if refusal.reason() == reason::INVALID_ARGUMENT => {
                        return Err(ConnectError::InvalidOption {
                            what: "servers",
                            value: address.to_string(),
                            why: refusal.message,
                        });
                    }
                    // Retried a few times first: a new key may not have reached the node yet.
                    Err(refusal)
                        if refusal.reason() == reason::NOT_AUTHENTICATED
                            && backoff.failures() >= AUTH_FAILURES_MAX =>
                    {
                        return Err(ConnectError::NotLetIn(refusal));
                    }
                    // Keep the failure that opened the breaker.
                    Err(refusal) if refusal.reason() == reason::CIRCUIT_OPEN => {
                        attempts.entry(address.to_string()).or_insert(refusal);
                    }
                    Err(refusal) => _ = attempts.insert(address.to_string(), refusal),
                }
            }
            tokio::time::sleep_until(backoff.record_failure(&config.retry, env)).await;
        }
    }

    /// Returns the circuit breaker state of each broker address used so far.
    pub fn connections(&self) -> Vec<ConnectionState> {
        self.shared.connections.states()
    }
}

impl ClientBuilder {
    /// Connects to the cluster. Succeeds as soon as one bootstrap address responds.
    pub async fn connect(self) -> Result<Client, ConnectError> {
        let config = self.into_config()?;
        let runtime =
            tokio::runtime::Handle::try_current().map_err(|_none| ConnectError::NoRuntime)?;
        let env = Env::new(runtime, config.seed);
        Client::connect_with(config, env).await
    }
}
