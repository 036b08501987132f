//! Starts, stops and kills one test broker.

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_broker::{BrokerOptions, config::Config};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::disk::NoSyncDisk;
use crate::env::{TestClock, soon};
use crate::faults::{self, Faults};
use crate::injected_errors::InjectedErrors;

/// A running broker. It has its own runtime, so shutting that down simulates a process kill.
struct Process {
    broker: Arc<highwater_broker::Broker>,
    runtime: Option<Runtime>,
}

impl Process {
    fn shut_down_runtime(&mut self) {
        // Blocking on a runtime's shutdown from inside another runtime panics.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.shut_down_runtime();
    }
}

/// A test broker's address and data directory, which persist across restarts, and its current
/// process.
pub(crate) struct Node {
    pub(crate) config: Config,
    clock: Arc<TestClock>,
    injected_errors: Arc<InjectedErrors>,
    process: tokio::sync::Mutex<Option<Process>>,
    /// The address of the broker's client listener, while the broker runs.
    listening: watch::Sender<Option<SocketAddr>>,
    /// The address of the schema registry's listener, while the broker runs.
    registry_listening: watch::Sender<Option<SocketAddr>>,
    pub(crate) address: SocketAddr,
    pub(crate) registry_url: String,
    pub(crate) faults: Faults,
    registry_faults: Faults,
    /// Declared last, so that the directory is deleted after the process is dropped.
    dir: TempDir,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Node").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Node {
    /// Creates a node without starting it. `runtime` runs its proxy.
    pub(crate) async fn new(
        mut config: Config,
        dir: TempDir,
        clock: Arc<TestClock>,
        injected_errors: Arc<InjectedErrors>,
        runtime: &tokio::runtime::Handle,
    ) -> Self {
        let (listening, upstream) = watch::channel(None);
        let (address, faults) =
            faults::open(runtime, upstream).await.expect("the loopback interface has a free port");
        // Advertise the proxy, so that all client traffic goes through it.
        config.listen.advertise = Some(address.to_string());
        // A second proxy keeps the registry's URL the same across restarts.
        let (registry_listening, upstream) = watch::channel(None);
        let (registry, registry_faults) =
            faults::open(runtime, upstream).await.expect("the loopback interface has a free port");
        let scheme = if config.tls.cert_file.is_some() { "https" } else { "http" };
        Self {
            config,
            clock,
            injected_errors,
            process: tokio::sync::Mutex::new(None),
            listening,
            registry_listening,
            address,
            registry_url: format!("{scheme}://{registry}"),
            faults,
            registry_faults,
            dir,
        }
    }

    /// Starts the broker unless it is already running.
    pub(crate) async fn start(&self) {
        let mut process = self.process.lock().await;
        if process.is_some() {
            return;
        }
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .thread_name("test-broker")
            .enable_all()
            .build()
            .expect("cannot create a runtime");
        let disk = Arc::new(NoSyncDisk::default());
        let options = BrokerOptions {
            clock: self.clock.clone(),
            disk,
            screen: Some(Arc::clone(&self.injected_errors).hook()),
            ..BrokerOptions::default()
        };
        let starting =
            runtime.spawn(highwater_broker::Broker::start_with(self.config.clone(), options));
        let broker = match soon("starting a broker", starting).await {
            Ok(Ok(broker)) => Arc::new(broker),
            Ok(Err(error)) => panic!("the broker did not start: {error}"),
            Err(error) => panic!("the broker did not start: {error}"),
        };
        self.listening.send_replace(Some(broker.client_addr()));
        self.registry_listening.send_replace(broker.schema_registry_addr());
        *process = Some(Process { broker, runtime: Some(runtime) });
    }

    /// Returns the broker if it is running.
    pub(crate) async fn broker(&self) -> Option<Arc<highwater_broker::Broker>> {
        self.process.lock().await.as_ref().map(|process| Arc::clone(&process.broker))
    }

    pub(crate) async fn wait_ready(&self) {
        if let Some(broker) = self.broker().await {
            soon("broker readiness", broker.wait_ready()).await;
        }
    }

    /// Stops the broker gracefully.
    pub(crate) async fn stop(&self) {
        let process = self.process.lock().await.take();
        if let Some(mut process) = process {
            soon("stopping a broker", process.broker.stop()).await;
            process.shut_down_runtime();
            self.listening.send_replace(None);
            self.registry_listening.send_replace(None);
        }
    }

    /// Deletes the broker's data. The broker must not be running.
    pub(crate) fn delete_data(&self) {
        let entries = std::fs::read_dir(self.dir.path()).expect("cannot list the data directory");
        for entry in entries.flatten() {
            let path = entry.path();
            let removed = match entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                true => std::fs::remove_dir_all(&path),
                false => std::fs::remove_file(&path),
            };
            removed.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        }
    }

    /// Kills the broker: connections break, new ones are refused, and files stay as they are.
    pub(crate) async fn kill(&self) {
        let mut slot = self.process.lock().await;
        let Some(mut process) = slot.take() else { return };
        self.listening.send_replace(None);
        self.registry_listening.send_replace(None);
        // A real kill would also close the connections that the proxy holds open.
        self.faults.cut();
        self.registry_faults.cut();
        process.shut_down_runtime();
        // Leftover threads would write to the same files as the restarted broker.
        let ending = tokio::task::spawn_blocking(move || process.broker.abandon());
        if let Err(error) = soon("stopping a broker's threads", ending).await {
            panic!("the broker's threads did not stop: {error}");
        }
    }
}
