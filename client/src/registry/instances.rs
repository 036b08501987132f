//! Watches a service's instances through a stream to any node, and reconnects when it breaks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_wire::v1;
use tokio::sync::watch;
use tonic::Streaming;

use super::Instance;
use crate::client::Client;
use crate::config::Backoff;
use crate::connections::{StreamSlot, Traffic, registry_service};
use crate::error::{AdminError, Refusal};
use crate::opening::{open_on_any_node, open_with_retries};
use crate::tasks::Task;

/// The instances of a service, kept up to date in the background; created by
/// [`Registry::watch`](super::Registry::watch).
///
/// If the watched node is lost, the client reconnects to another. Meanwhile the last known
/// instances are returned.
#[derive(Debug)]
pub struct Instances {
    client: Client,
    service: String,
    /// Dropping this stops the task.
    instances_rx: watch::Receiver<Arc<[Instance]>>,
    /// The round-robin counter of `pick`.
    next_index: AtomicUsize,
}

impl Instances {
    pub(super) async fn start(client: Client, service: String) -> Result<Self, AdminError> {
        let shared = &client.shared;
        let next_index = shared.env.random_below(u32::MAX) as usize;
        let mut watcher = Watcher {
            client: client.clone(),
            service: service.clone(),
            by_id: BTreeMap::new(),
            slot: None,
        };
        let opened =
            open_with_retries(shared, LIST_INSTANCES, |address| watcher.open_at(address)).await;
        // A watch has no side effects.
        let opened = opened.map_err(|refusal| AdminError::Refused(refusal.into_not_written()))?;
        let stream = watcher.apply_initial(opened);
        let (sender, instances_rx) = watch::channel(watcher.list());
        shared.env.spawn(Task::Instances, watcher.run(stream, sender));
        Ok(Self { instances_rx, next_index: AtomicUsize::new(next_index), client, service })
    }

    /// Returns the current instances, sorted by id.
    pub fn current(&self) -> Arc<[Instance]> {
        self.instances_rx.borrow().clone()
    }

    /// Picks an instance round-robin, or returns `None` if there are none.
    pub fn pick(&self) -> Option<Instance> {
        let current = self.current();
        let next_index =
            self.next_index.fetch_add(1, Ordering::Relaxed).checked_rem(current.len())?;
        current.get(next_index).cloned()
    }

    /// Waits until the instances differ from those of the last call, and returns them. Changes
    /// between calls are coalesced. Cancel safe.
    ///
    /// Returns `None` if the background task died with its runtime and the watch could not be
    /// restarted.
    pub async fn changed(&mut self) -> Option<Arc<[Instance]>> {
        if self.instances_rx.changed().await.is_err() {
            self.restart().await?;
        }
        Some(self.instances_rx.borrow_and_update().clone())
    }

    /// Waits until there is an instance, and picks one round-robin. Returns `None` in the same case
    /// as [`Instances::changed`].
    pub async fn wait_for_any(&mut self) -> Option<Instance> {
        loop {
            // Drop the borrow immediately, because it locks the list.
            let found =
                self.instances_rx.wait_for(|instances| !instances.is_empty()).await.map(drop);
            match found {
                Ok(()) => return self.pick(),
                Err(_stopped) => self.restart().await?,
            }
        }
    }

    /// Restarts the watch after its task has died, usually with its runtime.
    async fn restart(&mut self) -> Option<()> {
        match Self::start(self.client.clone(), self.service.clone()).await {
            Ok(restarted) => {
                self.instances_rx = restarted.instances_rx;
                Some(())
            }
            Err(error) => {
                tracing::warn!(service = self.service, %error, "cannot restart the watch of service instances");
                None
            }
        }
    }
}

/// The action named in errors: "ADDRESS did not ...".
const LIST_INSTANCES: &str = "list the service's instances";

/// An open watch stream with its first message, the full list.
struct OpenWatch {
    first: v1::RegistryServiceWatchResponse,
    stream: Streaming<v1::RegistryServiceWatchResponse>,
    slot: StreamSlot,
}

/// The state of the background task.
struct Watcher {
    client: Client,
    service: String,
    by_id: BTreeMap<String, Instance>,
    /// Held for as long as the stream is open.
    slot: Option<StreamSlot>,
}

impl Watcher {
    async fn run(
        mut self,
        stream: Streaming<v1::RegistryServiceWatchResponse>,
        sender: watch::Sender<Arc<[Instance]>>,
    ) {
        let sender = &sender;
        tokio::select! {
            () = sender.closed() => {}
            () = self.follow(stream, sender) => {}
        }
    }

    /// Applies updates forever, and reconnects when the stream breaks.
    async fn follow(
        &mut self,
        mut stream: Streaming<v1::RegistryServiceWatchResponse>,
        sender: &watch::Sender<Arc<[Instance]>>,
    ) {
        let client = self.client.clone();
        let shared = &client.shared;
        loop {
            let error = loop {
                match stream.message().await {
                    Ok(Some(message)) => {
                        self.apply(message);
                        self.publish(sender);
                    }
                    Ok(None) => break Refusal::connection("the node closed the stream"),
                    Err(status) => break Refusal::from_status(&status),
                }
            };
            tracing::debug!(service = self.service, %error, "instance watch lost; reconnecting");
            let mut backoff = Backoff::default();
            let opened = loop {
                match self.open().await {
                    Ok(opened) => break opened,
                    Err(refusal) => {
                        tracing::debug!(service = self.service, %refusal, "cannot watch instances on any node; retrying");
                        tokio::time::sleep_until(
                            backoff.record_failure(&shared.config.retry, &shared.env),
                        )
                        .await;
                    }
                }
            };
            stream = self.apply_initial(opened);
            self.publish(sender);
        }
    }

    /// Opens a watch on the first node that accepts it.
    async fn open(&self) -> Result<OpenWatch, Refusal> {
        open_on_any_node(&self.client.shared, LIST_INSTANCES, |address| self.open_at(address)).await
    }

    async fn open_at(&self, address: Arc<str>) -> Result<OpenWatch, Refusal> {
        let slot = self.client.shared.connections.slot(&address, Traffic::Other).await?;
        let request = v1::RegistryServiceWatchRequest { service: self.service.clone() };
        let response = registry_service(slot.channel.clone()).watch(request).await;
        let mut stream = response.map_err(|status| Refusal::from_status(&status))?.into_inner();
        match stream.message().await.map_err(|status| Refusal::from_status(&status))? {
            Some(first) if first.is_whole => Ok(OpenWatch { first, stream, slot }),
            _ => Err(Refusal::connection(format!("{address} did not {LIST_INSTANCES}"))),
        }
    }

    /// Applies a new watch's full list, and returns its stream of changes.
    fn apply_initial(&mut self, opened: OpenWatch) -> Streaming<v1::RegistryServiceWatchResponse> {
        self.slot = Some(opened.slot);
        self.apply(opened.first);
        opened.stream
    }

    fn apply(&mut self, message: v1::RegistryServiceWatchResponse) {
        if message.is_whole {
            self.by_id.clear();
        }
        for id in &message.gone_ids {
            self.by_id.remove(id);
        }
        for instance in message.instances {
            self.by_id.insert(instance.id.clone(), instance.into());
        }
    }

    fn list(&self) -> Arc<[Instance]> {
        self.by_id.values().cloned().collect()
    }

    /// Publishes the list if it has changed. After a reconnect, it often has not.
    fn publish(&self, sender: &watch::Sender<Arc<[Instance]>>) {
        let list = self.list();
        sender.send_if_modified(|published| {
            let has_changed = **published != *list;
            if has_changed {
                *published = list;
            }
            has_changed
        });
    }
}
