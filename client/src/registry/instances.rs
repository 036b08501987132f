//! Watches a service's instances through a stream to any node, and reconnects when it breaks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_proto::v1;
use tokio::sync::watch;
use tonic::Streaming;

use super::Instance;
use crate::client::Client;
use crate::config::Backoff;
use crate::connections::{Place, Traffic, registry_service};
use crate::error::{AdminError, Refusal};
use crate::opening::{open_in_time, open_once};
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
    seen: watch::Receiver<Arc<[Instance]>>,
    /// The round-robin counter of `pick`.
    turn: AtomicUsize,
}

impl Instances {
    pub(super) async fn begin(client: Client, service: String) -> Result<Self, AdminError> {
        let shared = &client.shared;
        let turn = shared.env.below(u32::MAX) as usize;
        let mut watcher = Watcher {
            client: client.clone(),
            service: service.clone(),
            known: BTreeMap::new(),
            place: None,
        };
        let told = open_in_time(shared, TELL, |address| watcher.open_at(address)).await;
        // A watch has no side effects.
        let told = told.map_err(|refusal| AdminError::Refused(refusal.nothing_sent()))?;
        let stream = watcher.begin(told);
        let (tell, seen) = watch::channel(watcher.list());
        shared.env.spawn(Task::Instances, watcher.run(stream, tell));
        Ok(Self { seen, turn: AtomicUsize::new(turn), client, service })
    }

    /// Returns the current instances, sorted by id.
    pub fn current(&self) -> Arc<[Instance]> {
        self.seen.borrow().clone()
    }

    /// Picks an instance round-robin, or returns `None` if there are none.
    pub fn pick(&self) -> Option<Instance> {
        let current = self.current();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(current.len())?;
        current.get(turn).cloned()
    }

    /// Waits until the instances differ from those of the last call, and returns them. Changes
    /// between calls are coalesced. Cancel safe.
    ///
    /// Returns `None` if the background task died with its runtime and the watch could not be
    /// restarted.
    pub async fn changed(&mut self) -> Option<Arc<[Instance]>> {
        if self.seen.changed().await.is_err() {
            self.begin_anew().await?;
        }
        Some(self.seen.borrow_and_update().clone())
    }

    /// Waits until there is an instance, and picks one round-robin. Returns `None` in the same case
    /// as [`Instances::changed`].
    pub async fn wait_for_any(&mut self) -> Option<Instance> {
        loop {
            // Drop the borrow immediately, because it locks the list.
            let found = self.seen.wait_for(|instances| !instances.is_empty()).await.map(drop);
            match found {
                Ok(()) => return self.pick(),
                Err(_stopped) => self.begin_anew().await?,
            }
        }
    }

    /// Restarts the watch after its task has died, usually with its runtime.
    async fn begin_anew(&mut self) -> Option<()> {
        match Self::begin(self.client.clone(), self.service.clone()).await {
            Ok(anew) => {
                self.seen = anew.seen;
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
const TELL: &str = "list the service's instances";

/// An open watch stream with its first message, the full list.
struct Told {
    first: v1::RegistryServiceWatchResponse,
    stream: Streaming<v1::RegistryServiceWatchResponse>,
    place: Place,
}

/// The state of the background task.
struct Watcher {
    client: Client,
    service: String,
    known: BTreeMap<String, Instance>,
    /// Held for as long as the stream is open.
    place: Option<Place>,
}

impl Watcher {
    async fn run(
        mut self,
        stream: Streaming<v1::RegistryServiceWatchResponse>,
        tell: watch::Sender<Arc<[Instance]>>,
    ) {
        let tell = &tell;
        tokio::select! {
            () = tell.closed() => {}
            () = self.follow(stream, tell) => {}
        }
    }

    /// Applies updates forever, and reconnects when the stream breaks.
    async fn follow(
        &mut self,
        mut stream: Streaming<v1::RegistryServiceWatchResponse>,
        tell: &watch::Sender<Arc<[Instance]>>,
    ) {
        let client = self.client.clone();
        let shared = &client.shared;
        loop {
            let lost = loop {
                match stream.message().await {
                    Ok(Some(message)) => {
                        self.take_in(message);
                        self.show(tell);
                    }
                    Ok(None) => break Refusal::connection("the node closed the stream"),
                    Err(status) => break Refusal::from_status(&status),
                }
            };
            tracing::debug!(service = self.service, %lost, "instance watch lost; reconnecting");
            let mut backoff = Backoff::default();
            let told = loop {
                match self.open().await {
                    Ok(told) => break told,
                    Err(refusal) => {
                        tracing::debug!(service = self.service, %refusal, "cannot watch instances on any node; retrying");
                        tokio::time::sleep_until(backoff.failed(&shared.config.retry, &shared.env))
                            .await;
                    }
                }
            };
            stream = self.begin(told);
            self.show(tell);
        }
    }

    /// Opens a watch on the first node that accepts it.
    async fn open(&self) -> Result<Told, Refusal> {
        open_once(&self.client.shared, TELL, |address| self.open_at(address)).await
    }

    async fn open_at(&self, address: Arc<str>) -> Result<Told, Refusal> {
        let place = self.client.shared.connections.place(&address, Traffic::Rest)?;
        let request = v1::RegistryServiceWatchRequest { service: self.service.clone() };
        let answer = registry_service(place.channel.clone()).watch(request).await;
        let mut stream = answer.map_err(|status| Refusal::from_status(&status))?.into_inner();
        match stream.message().await.map_err(|status| Refusal::from_status(&status))? {
            Some(first) if first.is_whole => Ok(Told { first, stream, place }),
            _ => Err(Refusal::connection(format!("{address} did not {TELL}"))),
        }
    }

    /// Applies a new watch's full list, and returns its stream of changes.
    fn begin(&mut self, told: Told) -> Streaming<v1::RegistryServiceWatchResponse> {
        self.place = Some(told.place);
        self.take_in(told.first);
        told.stream
    }

    fn take_in(&mut self, message: v1::RegistryServiceWatchResponse) {
        if message.is_whole {
            self.known.clear();
        }
        for id in &message.gone_ids {
            self.known.remove(id);
        }
        for instance in message.instances {
            self.known.insert(instance.id.clone(), instance.into());
        }
    }

    fn list(&self) -> Arc<[Instance]> {
        self.known.values().cloned().collect()
    }

    /// Publishes the list if it has changed. After a reconnect, it often has not.
    fn show(&self, tell: &watch::Sender<Arc<[Instance]>>) {
        let list = self.list();
        tell.send_if_modified(|shown| {
            let is_news = **shown != *list;
            if is_news {
                *shown = list;
            }
            is_news
        });
    }
}
