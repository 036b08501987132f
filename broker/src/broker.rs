//! [`Broker`] owns a node, its sockets and its servers, and starts and stops them in order. It runs
//! on the caller's runtime and uses no globals.

use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use highwater_storage::{Disk, RealDisk};
use highwater_transport::socket_path::SocketPath;
use parking_lot::Mutex;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::cluster::peer::PeerEvents;
use crate::cluster::peer::PeerStreams;
use crate::cluster::{
    FEATURE_LEVEL, Node, NodeConfig, NodeDeps, NodeId, StartError, may_need_migration,
};
use crate::config::{
    BoundAddresses, Config, DEFAULT_LISTENER, KAFKA_PREFIX, SCHEMA_LISTENER, WEB_LISTENER,
};
use crate::env::{Clock, SystemClock, Tasks, random_seed};
use crate::kafka::client::KafkaSources;
use crate::net::{Certificates, ConnectionLimiter, NodeTls, wait_until_set};
use crate::rpc::{CopyGuard, Dialer, GrpcPeerCalls, GrpcPeerStreams, Preflight, Servers};
use crate::self_check::{ConfigLoader, SelfCheck};
use crate::service::{FaultHook, Provider, Service, ServiceDeps};
use crate::tiering::{TieringOptions, Timing};
use crate::time::ClusterClock;
use crate::traces::Traces;
use crate::web::{self, Site};
use crate::{data_directory, http, kafka};

/// The first readiness polling interval. It backs off, because a check is costly with many
/// partitions.
const READY_POLL_INTERVAL_MIN: Duration = Duration::from_millis(2);
const READY_POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// How long shutdown waits for connections and tasks to finish.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node with a shutdown delay keeps forwarding for clients that it has disconnected.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it responds to other nodes after its last transfer, so that they learn the new leaders.
const DRAIN_TIME_MIN: Duration = Duration::from_millis(250);

/// The dependencies of a broker, which tests can replace.
#[derive(Clone)]
pub struct BrokerOptions {
    /// The disk that holds the broker's files.
    pub disk: Arc<dyn Disk>,
    /// The source of monotonic and wall-clock time.
    pub clock: Arc<dyn Clock>,
    /// Seeds every random choice.
    pub seed: u64,
    /// The highest feature level that the node advertises. Tests change it to imitate another
    /// version.
    pub feature_level: u32,
    /// The fault injection hook, with which tests make client calls fail. `None` injects nothing.
    pub screen: Option<FaultHook>,
}

impl Default for BrokerOptions {
    fn default() -> Self {
        Self {
            disk: Arc::new(RealDisk::new()),
            clock: Arc::new(SystemClock::new()),
            seed: random_seed(),
            feature_level: FEATURE_LEVEL,
            screen: None,
        }
    }
}

/// A running broker: one node of a cluster. Shut it down with [`Broker::stop`]. Dropping it stops
/// serving without transferring leaderships; its threads then exit in the background, and unlock
/// its directory.
pub struct Broker {
    node: Node,
    service: Arc<Service>,
    addresses: BoundAddresses,
    http_address: SocketAddr,
    ready: watch::Receiver<bool>,
    /// Ends the connections of gRPC and HTTP clients. It is set no later than `closing`.
    disconnecting: watch::Sender<bool>,
    closing: watch::Sender<bool>,
    servers: Servers,
    /// The tasks of the listeners that `disconnecting` ends.
    serving_clients: Mutex<Vec<JoinHandle<()>>>,
    /// The tasks of the other listeners.
    serving: Mutex<Vec<JoinHandle<()>>>,
    streams: Arc<GrpcPeerStreams>,
    config_loader: Arc<Mutex<Option<ConfigLoader>>>,
    tasks: Tasks,
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.node.abandon_in_background();
    }
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Broker").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

/// The listening sockets. They are bound first, so a port conflict is found before any file is
/// touched.
struct Sockets {
    clients: Vec<(String, TcpListener)>,
    kafka: Vec<(String, TcpListener)>,
    web: Vec<(Site, TcpListener)>,
    internal: TcpListener,
}

/// Binds the admin socket. The data directory is locked, so an existing socket file is stale.
fn bind_admin_socket(config: &Config) -> io::Result<UnixListener> {
    const BACKLOG: u32 = 4_096;
    let path = config.admin_socket();
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let socket = tokio::net::UnixSocket::new_stream()?;
    socket.bind(SocketPath::new(&path)?.as_path())?;
    // No client can connect before `listen`. A umask would also apply to other threads' new files.
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    socket.listen(BACKLOG)
}

impl Broker {
    /// Starts a node on the caller's runtime. It accepts requests immediately; those that need the
    /// cluster fail with `NOT_READY` until it has formed.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, BrokerOptions::default()).await
    }

    /// Starts a node with custom [`BrokerOptions`].
    pub async fn start_with(config: Config, options: BrokerOptions) -> Result<Self, StartError> {
        Self::open(config, options).await
    }

    /// Boxes the future. An `async fn` is compiled in the crate that awaits it, so every embedding
    /// program would otherwise recompile the broker.
    #[inline(never)]
    fn open(
        config: Config,
        options: BrokerOptions,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::open_unboxed(config, options))
    }

    async fn open_unboxed(mut config: Config, options: BrokerOptions) -> Result<Self, StartError> {
        config
            .validate()
            .map_err(|error| StartError::Config { key: "configuration", why: error.to_string() })?;
        data_directory::check_not_nested(&*options.disk, &config.node.data_dir)?;
        let tls = load_certificates(&mut config)?;
        let provider = Provider::open(&config)?;
        let tiering = open_store(&config, options.seed)?;
        let metrics = Arc::new(config.to_metrics());
        let clock = Arc::new(ClusterClock::new(options.clock, Arc::clone(&metrics)));
        let traces = Traces::new(
            config.traces.otlp.as_deref(),
            config.traces_headers.clone(),
            clock.clone(),
        )?;
        let traces = Arc::new(traces);
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        if config.tls_stage().is_transitional()
            || may_need_migration(&options.disk, &config.node.data_dir)
        {
            let preflight = Preflight::gather(&config, tls.nodes.clone(), tasks.clone()).await;
            preflight.check_versions()?;
            preflight.check_authorization()?;
        }
        let (sockets, http_socket) = Sockets::bind(&config).await?;
        let addresses = sockets.addresses()?;
        let http_address = http_socket.local_addr()?;
        let (closing, closing_receiver) = watch::channel(false);
        let service_slot = http::ServiceSlot::default();
        let clients_max = config.limits.connections.into();
        let limiter =
            Arc::new(ConnectionLimiter::new(clients_max, Arc::clone(&metrics), clock.clone()));
        let http = tasks.spawn(http::serve(
            http_socket,
            web::Hosts::new(config.web_hosts()),
            Arc::clone(&limiter),
            Arc::clone(&service_slot),
            Arc::clone(&metrics),
            tasks.clone(),
            closing_receiver.clone(),
        ));
        let guard = Arc::new(CopyGuard::default());
        let dialer = Dialer::new(tls.nodes.clone(), tasks.clone()).guarded_by(Arc::clone(&guard));
        let streams = Arc::new(GrpcPeerStreams::new(tasks.clone(), dialer.clone()));
        let calls = Arc::new(GrpcPeerCalls::new(
            dialer.clone(),
            Arc::clone(&streams),
            Arc::clone(&metrics),
        ));
        let deps = NodeDeps {
            calls: calls.clone(),
            streams: streams.clone(),
            clock: clock.clone(),
            cluster_clock: Arc::clone(&clock),
            disk: options.disk,
            tasks: tasks.clone(),
            metrics: Arc::clone(&metrics),
            seed: options.seed,
            feature_level: options.feature_level,
        };
        let node_config = config.to_node_config(&addresses);
        log_advertised_addresses(&node_config);
        // Recovery blocks on file reads.
        let node = tasks.run_blocking(move || Node::start(node_config, deps)).await;
        let node = node.map_err(|error| StartError::Io(io::Error::other(error)))??;
        guard.set_incarnation(node.own_hello(0).incarnation);
        streams.set_events(Arc::new(node.clone()));
        let file_demand = Arc::clone(&limiter).follow(node.file_demand());
        tasks.spawn(run_until_closed(closing_receiver.clone(), file_demand));
        let reload_interval = Duration::from_millis(config.tls.reload_ms);
        let admin_socket = bind_admin_socket(&config);
        let sources =
            KafkaSources::new(&config.mirrors, Arc::clone(&limiter), clock.clone(), tasks.clone());
        let deps = ServiceDeps {
            node: node.clone(),
            calls,
            clock,
            tasks: tasks.clone(),
            metrics: Arc::clone(&metrics),
            config,
            peer_stages: streams.stages(),
            mirror_sources: Arc::new(sources),
            fault_hook: options.screen,
            tiering,
        };
        let service = Arc::new(Service::start(deps, provider, traces));
        let _ = service_slot.set(Arc::clone(&service));
        let servers = Servers::new(
            Arc::clone(&service),
            limiter,
            tls.clone(),
            guard,
            dialer,
            closing_receiver.clone(),
        );
        servers.set_serving(false);
        let (ready_sender, ready) = watch::channel(false);
        let broker = Self {
            node,
            service: Arc::clone(&service),
            addresses,
            http_address,
            ready,
            disconnecting: watch::Sender::new(false),
            closing,
            servers,
            serving_clients: Mutex::default(),
            serving: Mutex::new(vec![http]),
            streams,
            config_loader: Arc::default(),
            tasks,
        };
        let self_check = SelfCheck {
            node: broker.node.clone(),
            service: Arc::clone(&service),
            metrics: Arc::clone(&metrics),
            certificates: tls.clone(),
            loader: Arc::clone(&broker.config_loader),
            check_files: |config| Self::check_files(config).map_err(|error| error.to_string()),
        };
        broker.tasks.spawn(run_until_closed(closing_receiver.clone(), self_check.run().boxed()));
        let tls_reloader =
            tls.clone().reload_forever(reload_interval, broker.tasks.clone(), metrics);
        broker.spawn_background_tasks(&service, ready_sender, tls_reloader, &closing_receiver);
        broker.serve(sockets, admin_socket, &service, &tls, closing_receiver);
        Ok(broker)
    }

    /// Loads and validates the files that the configuration refers to, as startup would.
    pub fn check_files(config: &Config) -> Result<(), StartError> {
        load_certificates(&mut config.clone())?;
        open_store(config, 0)?;
        Provider::open(config).map(|_| ())
    }

    /// Makes health check the configuration that `load` returns, which the next start would use.
    /// Does nothing if it fails already: a source such as a pipe cannot be read twice. Blocks.
    #[doc(hidden)]
    pub fn watch_config(&self, load: impl Fn() -> Result<Config, String> + Send + Sync + 'static) {
        if load().is_ok_and(|config| Self::check_files(&config).is_ok()) {
            *self.config_loader.lock() = Some(Arc::new(load));
        }
    }

    /// Checks that a node with this configuration and version could rejoin the running nodes. It
    /// changes nothing. Returns a warning for each node that could not be compared.
    pub async fn check_cluster(config: &Config) -> Result<Vec<String>, StartError> {
        let mut config = config.clone();
        let tls = load_certificates(&mut config)?;
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        Preflight::gather(&config, tls.nodes, tasks).await.check()
    }

    /// Spawns the background tasks. Here and in [`Broker::serve`], tasks are not `async` blocks,
    /// because the compiler would prove `Send` for the whole broker once per block.
    fn spawn_background_tasks(
        &self,
        service: &Arc<Service>,
        ready: watch::Sender<bool>,
        tls_reloader: impl Future<Output = ()> + Send + 'static,
        closing: &watch::Receiver<bool>,
    ) {
        self.tasks.spawn(run_until_closed(closing.clone(), tls_reloader));
        self.tasks.spawn(Arc::clone(service.audit()).run_audit_writer(closing.clone()));
        self.tasks.spawn(Arc::clone(service.authentication()).run_key_refresher(closing.clone()));
        self.tasks.spawn(Arc::clone(service).run_trace_exporter(closing.clone()));
        let warnings = Arc::clone(service.cluster()).warn_about_listeners(ready.subscribe());
        self.tasks.spawn(run_until_closed(closing.clone(), warnings));
        let interval = Duration::from_millis(service.config.topics.retention_check_ms);
        let letters = Arc::clone(service.dead_letters()).release_closed_letters(interval);
        self.tasks.spawn(run_until_closed(closing.clone(), letters));
        let groups = Arc::clone(service.groups()).watch_group_limit(interval);
        self.tasks.spawn(run_until_closed(closing.clone(), groups));
        let mirrors = Arc::clone(service.mirrors()).run_drivers();
        self.tasks.spawn(run_until_closed(closing.clone(), mirrors));
        let meter = Arc::clone(service.monitoring()).run_meter(ready.subscribe());
        self.tasks.spawn(run_until_closed(closing.clone(), meter));
        self.tasks.spawn(run_until_closed(closing.clone(), self.servers.find_routes()));
        let (node, servers) = (self.node.clone(), self.servers.clone());
        self.tasks.spawn(watch_ready(node, servers, ready, closing.clone()));
    }

    fn serve(
        &self,
        sockets: Sockets,
        admin_socket: io::Result<UnixListener>,
        service: &Arc<Service>,
        tls: &Certificates,
        closing: watch::Receiver<bool>,
    ) {
        let (mut serving, mut serving_clients) = (self.serving.lock(), self.serving_clients.lock());
        match admin_socket {
            Ok(socket) => {
                serving.push(self.tasks.spawn(self.servers.clone().serve_administrators(socket)))
            }
            // Some file systems do not support sockets.
            Err(error) => tracing::warn!(
                %error,
                "the admin socket (admin.sock) is unavailable; set auth.socket to another path"
            ),
        }
        for (name, socket) in sockets.clients {
            let (servers, disconnecting) = (self.servers.clone(), self.disconnecting.subscribe());
            let served = servers.serve_clients(name, socket, disconnecting);
            serving_clients.push(self.tasks.spawn(served));
        }
        for (name, socket) in sockets.kafka {
            let (service, limits) = (Arc::clone(service), self.servers.limits());
            let (tls, closing) = (tls.clone(), closing.clone());
            let served = kafka::serve(service, name, socket, limits, tls, closing);
            serving.push(self.tasks.spawn(served));
        }
        for (site, socket) in sockets.web {
            let (service, limits) = (Arc::clone(service), self.servers.limits());
            let (disconnecting, closing) = (self.disconnecting.subscribe(), closing.clone());
            let served =
                web::serve(service, site, socket, limits, tls.clone(), disconnecting, closing);
            serving_clients.push(self.tasks.spawn(served));
        }
        let servers = self.servers.clone();
        serving.push(self.tasks.spawn(servers.serve_nodes(sockets.internal)));
    }

    /// Returns the address of the default client listener.
    pub fn client_addr(&self) -> SocketAddr {
        self.listener_addr(DEFAULT_LISTENER).unwrap_or(self.addresses.internal)
    }

    /// Returns the address of the client listener with this name.
    pub fn listener_addr(&self, name: &str) -> Option<SocketAddr> {
        self.addresses.clients.get(name).copied()
    }

    /// The Kafka listener's address, or `None` if it is disabled.
    pub fn kafka_addr(&self) -> Option<SocketAddr> {
        self.listener_addr(&format!("{KAFKA_PREFIX}{DEFAULT_LISTENER}"))
    }

    /// The address of the console and the HTTP API, or `None` if they are disabled.
    pub fn web_addr(&self) -> Option<SocketAddr> {
        self.listener_addr(WEB_LISTENER)
    }

    /// The address of the schema registry's REST API, or `None` if it is disabled.
    pub fn schema_registry_addr(&self) -> Option<SocketAddr> {
        self.listener_addr(SCHEMA_LISTENER)
    }

    /// Returns the address of the listener for other nodes.
    pub fn internal_addr(&self) -> SocketAddr {
        self.addresses.internal
    }

    /// Returns the address of the health and metrics endpoints.
    pub fn http_addr(&self) -> SocketAddr {
        self.http_address
    }

    /// Returns the broker's cluster node.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Waits until the node has joined its cluster and caught up.
    pub async fn wait_ready(&self) {
        let mut ready = self.ready.clone();
        if ready.wait_for(|ready| *ready).await.is_err() {
            // The broker was stopped before it became ready.
            std::future::pending::<()>().await;
        }
    }

    /// Waits for a fatal fault and returns its reason. The process should then exit with code 1.
    pub async fn wait_fatal(&self) -> String {
        self.node.fatal_fault().await
    }

    /// Simulates a crash, for in-process tests. Shut down the broker's runtime first, so that it
    /// sends no more responses. Blocks until its threads have exited and its directory is unlocked.
    pub fn abandon(&self) {
        self.node.abandon();
    }

    /// Reports the node as not ready, and serves everything for `node.shutdown_delay_ms`, so that
    /// load balancers stop choosing it. Only the first call waits: to end the delay early, drop the
    /// future and call [`Broker::stop`].
    pub async fn announce_stop(&self) {
        let is_first = self.node.announce_stop();
        self.servers.set_serving(false);
        let delay_ms = self.service.config.node_shutdown_delay_ms;
        if is_first && delay_ms > 0 {
            tracing::info!(
                delay_ms,
                "reporting not ready and still serving, until load balancers have noticed \
                 (node.shutdown_delay_ms)"
            );
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        }
    }

    /// Stops gracefully: calls [`Broker::announce_stop`], transfers the node's leaderships, drains
    /// pending appends, syncs all data and closes the connections.
    pub async fn stop(&self) {
        self.close().await;
    }

    /// Boxes the future, for the same reason as [`Broker::open`].
    #[inline(never)]
    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.close_unboxed())
    }

    async fn close_unboxed(&self) {
        self.announce_stop().await;
        let is_draining = self.service.config.node_shutdown_delay_ms > 0;
        if is_draining {
            // Clients that connect to leaders need this node for as long as it leads.
            self.node.transfer_leaderships_early().await;
            // After a delay, a client that reconnects reaches another node. It must learn that its
            // connection ends before its streams do, or it would open the next ones here.
            self.disconnecting.send_replace(true);
        }
        self.service.audit().flush_before_stopping().await;
        self.service.queues().flush_locks_before_stopping().await;
        let mut serving = std::mem::take(&mut *self.serving_clients.lock());
        if is_draining {
            self.node.stop_after(Box::pin(self.drain(&mut serving))).await;
        } else {
            self.node.stop().await;
        }
        self.disconnecting.send_replace(true);
        self.closing.send_replace(true);
        // A task that `drain` has awaited must not be polled again.
        serving.retain(|server| !server.is_finished());
        serving.append(&mut self.serving.lock());
        for mut server in serving {
            if tokio::time::timeout(CLOSE_TIMEOUT, &mut server).await.is_err() {
                // A busy client must not delay shutdown.
                server.abort();
            }
        }
        self.streams.close();
        if tokio::time::timeout(CLOSE_TIMEOUT, self.tasks.finished()).await.is_err() {
            tracing::warn!("some tasks did not stop in time");
        }
    }

    /// Waits for the disconnected clients' requests, which the node forwards to the new leaders.
    async fn drain(&self, listeners: &mut [JoinHandle<()>]) {
        tokio::time::sleep(DRAIN_TIME_MIN).await;
        if tokio::time::timeout(DRAIN_TIMEOUT, join_all(listeners)).await.is_err() {
            tracing::info!("stopping although some clients are still connected");
        }
        self.service.audit().flush_before_stopping().await;
    }
}

/// Logs the addresses that others are told to use, before anything can wait for a wrong one.
fn log_advertised_addresses(config: &NodeConfig) {
    let describe = |(name, address): (&String, &String)| {
        let (user, listener) = match name.strip_prefix(KAFKA_PREFIX) {
            Some(listener) => ("Kafka clients", listener),
            None if name == WEB_LISTENER => ("browsers", DEFAULT_LISTENER),
            None => ("clients", name.as_str()),
        };
        match listener {
            DEFAULT_LISTENER => format!("{address} to {user}"),
            _ => format!("{address} to {user} of listener '{listener}'"),
        }
    };
    let listeners: Vec<String> = config.listeners.iter().map(describe).collect();
    tracing::info!("advertising {}, {} to nodes", listeners.join(", "), config.internal_advertise);
}

/// Runs a future until the broker closes.
async fn run_until_closed(mut closing: watch::Receiver<bool>, future: impl Future<Output = ()>) {
    tokio::select! {
        () = future => {}
        () = wait_until_set(&mut closing) => {}
    }
}

/// Creates the client of the object store, if one is configured. It sends no request.
fn open_store(config: &Config, seed: u64) -> Result<Option<TieringOptions>, StartError> {
    let invalid = |why| StartError::Config { key: "remote", why };
    let store = config.remote.to_store_config().map_err(|error| invalid(error.to_string()))?;
    let Some(store) = store else { return Ok(None) };
    Ok(Some(TieringOptions {
        url: store.url.to_string(),
        scrub_interval: config.remote.scrub_interval(),
        store: store.open().map_err(|error| invalid(error.message))?,
        timing: Timing {
            upload_wait_max: Duration::from_millis(config.remote.upload_ms_max),
            delete_after_ms: config.remote.delete_after_ms,
            retention_check: Duration::from_millis(config.topics.retention_check_ms),
        },
        seed,
    }))
}

/// Loads the configured certificates, and takes the node id from the internal one, if any.
fn load_certificates(config: &mut Config) -> Result<Certificates, StartError> {
    let tls = Certificates::load(config)?;
    if let Some(nodes) = &tls.nodes {
        config.node.id = Some(node_id_from_certificate(config, nodes)?);
    }
    Ok(tls)
}

/// Returns the node id in the certificate, which is the only id that peers accept.
fn node_id_from_certificate(config: &Config, tls: &NodeTls) -> Result<NodeId, StartError> {
    match config.node.id {
        Some(id) if id != tls.node() => Err(StartError::Config {
            key: "node.id",
            why: format!(
                "is {id}, but the certificate in internal_tls.cert_file belongs to node {}; use this node's certificate, or remove node.id",
                tls.node()
            ),
        }),
        _ => Ok(tls.node()),
    }
}

/// Publishes the node's readiness to health checks and to [`Broker::wait_ready`].
async fn watch_ready(
    node: Node,
    servers: Servers,
    ready: watch::Sender<bool>,
    mut closing: watch::Receiver<bool>,
) {
    let mut interval = READY_POLL_INTERVAL_MIN;
    loop {
        tokio::select! {
            () = tokio::time::sleep(interval) => {}
            _ = closing.wait_for(|closing| *closing) => return,
        }
        interval = (interval + interval / 4).min(READY_POLL_INTERVAL_MAX);
        let is_ready = node.ready_state().ready;
        if ready.send_if_modified(|was| std::mem::replace(was, is_ready) != is_ready) {
            servers.set_serving(is_ready);
        }
    }
}

/// A listener that is skipped if its default port is in use.
#[derive(Clone, Copy)]
enum OptionalListener {
    Kafka,
    Web(Site),
}

impl Sockets {
    /// Binds all sockets. The health and metrics socket is returned separately, because it starts
    /// serving before recovery.
    async fn bind(config: &Config) -> Result<(Self, TcpListener), StartError> {
        let mut clients = Vec::new();
        for (name, address, ..) in config.client_listeners() {
            let (key, flag) = match name.as_str() {
                DEFAULT_LISTENER => ("listen.client", "--listen"),
                _ => ("listeners", "--set listeners.NAME.bind=HOST:PORT"),
            };
            clients.push((name, bind(key, flag, &address).await?));
        }
        let internal =
            bind("listen.internal", "--internal-listen", &config.listen.internal).await?;
        let http = bind("listen.http", "--http-listen", &config.listen.http).await?;
        let optional = config
            .kafka_listeners()
            .into_iter()
            .map(|listener| (OptionalListener::Kafka, listener));
        let sites =
            [(Site::Console, config.web_listener()), (Site::Registry, config.schema_listener())];
        let optional = optional.chain(
            sites
                .into_iter()
                .filter_map(|(site, listener)| Some((OptionalListener::Web(site), listener?))),
        );
        // Bind explicitly configured addresses first: one may be another listener's default.
        let (last, first): (Vec<_>, Vec<_>) =
            optional.partition(|(_, (.., key))| config.is_optional_listener(key));
        let (mut kafka, mut web) = (Vec::new(), Vec::new());
        for (kind, (name, address, _, key)) in first.into_iter().chain(last) {
            let (bind_key, flag, consequence) = match kind {
                OptionalListener::Kafka => {
                    ("kafka.listen", "--kafka-listen", "the Kafka listener is disabled")
                }
                OptionalListener::Web(Site::Console) => {
                    ("web.listen", "--web-listen", "the console and the HTTP API are disabled")
                }
                OptionalListener::Web(Site::Registry) => (
                    "schemas.listen",
                    "--schema-listen",
                    "the schema registry's REST API is disabled",
                ),
            };
            match bind(bind_key, flag, &address).await {
                Ok(socket) => match kind {
                    OptionalListener::Kafka => kafka.push((name, socket)),
                    OptionalListener::Web(site) => web.push((site, socket)),
                },
                // A second local node, or Kafka itself, may hold the default port.
                Err(why) if config.is_optional_listener(&key) => {
                    tracing::warn!(%why, "{consequence}")
                }
                Err(error) => return Err(error),
            }
        }
        Ok((Self { clients, kafka, web, internal }, http))
    }

    fn addresses(&self) -> io::Result<BoundAddresses> {
        let clients = self
            .clients
            .iter()
            .chain(&self.kafka)
            .map(|(name, socket)| (name.as_str(), socket))
            .chain(self.web.iter().map(|(site, socket)| (site.listener(), socket)))
            .map(|(name, socket)| Ok((name.to_owned(), socket.local_addr()?)))
            .collect::<io::Result<_>>()?;
        Ok(BoundAddresses { internal: self.internal.local_addr()?, clients })
    }
}

/// Binds an address. The error includes the key, the address and the flag that changes it.
async fn bind(key: &'static str, flag: &str, address: &str) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).await.map_err(|error| {
        let why = match error.kind() {
            io::ErrorKind::AddrInUse => format!(
                "{address} is in use by another process; stop that process, or choose another port with {flag}"
            ),
            _ => format!("cannot bind {address}: {error}; choose another address with {flag}"),
        };
        StartError::Config { key, why }
    })
}
