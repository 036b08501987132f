//! Restarts a producer after a fatal error, such as a re-created topic or a runtime that shut down.
//!
//! An incarnation is one run of the producer, with its own task, byte budget and producer id. The
//! error that ends an incarnation is reported to its pending tickets or, if there are none, to the
//! next `send`. The `send` after that starts a new incarnation.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock};

use super::driver::Driver;
use super::failures::Failures;
use super::settings::Settings;
use super::shared::Shared;
use crate::client::Client;
use crate::error::SendError;
use crate::tasks::Task;

/// The successive incarnations of a producer.
#[derive(Debug)]
pub(super) struct Incarnations {
    client: Client,
    settings: Settings,
    pub(super) failures: Arc<Failures>,
    is_closed: AtomicBool,
    /// The first incarnation. It is accessible without a lock, since most producers never need
    /// another.
    first: Arc<Shared>,
    later: RwLock<Option<Arc<Shared>>>,
    /// Ended incarnations that still have events in flight.
    ending: Mutex<Vec<Arc<Shared>>>,
}

/// The incarnation that accepts new events.
pub(super) enum CurrentIncarnation<'a> {
    First(&'a Arc<Shared>),
    Later(Arc<Shared>),
}

impl Deref for CurrentIncarnation<'_> {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        match self {
            Self::First(shared) => shared,
            Self::Later(shared) => shared,
        }
    }
}

impl Incarnations {
    pub(super) fn new(client: Client, settings: Settings) -> Self {
        let failures = Arc::default();
        let first = start_incarnation(&client, &settings, &failures);
        Self {
            client,
            settings,
            failures,
            is_closed: AtomicBool::new(false),
            first,
            later: RwLock::default(),
            ending: Mutex::default(),
        }
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Returns the current incarnation, starting a new one if the last has ended.
    #[inline]
    pub(super) fn current(&self) -> CurrentIncarnation<'_> {
        if !self.first.needs_restart() {
            return CurrentIncarnation::First(&self.first);
        }
        self.current_after_restart()
    }

    fn current_after_restart(&self) -> CurrentIncarnation<'_> {
        let is_closed = self.is_closed();
        if let Some(later) = self
            .later
            .read()
            .as_ref()
            .filter(|incarnation| is_closed || !incarnation.needs_restart())
        {
            return CurrentIncarnation::Later(Arc::clone(later));
        }
        if is_closed {
            return CurrentIncarnation::First(&self.first);
        }
        let mut later = self.later.write();
        if let Some(later) = later.as_ref().filter(|incarnation| !incarnation.needs_restart()) {
            return CurrentIncarnation::Later(Arc::clone(later));
        }
        let next = start_incarnation(&self.client, &self.settings, &self.failures);
        let before = later.replace(Arc::clone(&next));
        let mut ending = self.ending.lock();
        ending.retain(|incarnation| !incarnation.is_finished());
        ending.extend(before.filter(|incarnation| !incarnation.is_finished()));
        CurrentIncarnation::Later(next)
    }

    /// Returns every incarnation that may have events in flight.
    fn all(&self) -> Vec<Arc<Shared>> {
        let mut all = vec![Arc::clone(&self.first)];
        all.extend(self.ending.lock().iter().cloned());
        all.extend(self.later.read().clone());
        all
    }

    /// Stops accepting events, and sends the queued ones without lingering.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.all().iter().for_each(|incarnation| incarnation.close());
    }

    /// Waits until every event admitted so far is resolved, and returns the first failure among
    /// them.
    pub(super) async fn flush(&self) -> Result<(), SendError> {
        let mut outcome = Ok(());
        for incarnation in self.all() {
            outcome = outcome.and(incarnation.flush().await);
        }
        outcome
    }

    /// Returns the bytes admitted and not yet resolved.
    pub(super) fn unacked_bytes(&self) -> usize {
        self.all().iter().map(|incarnation| incarnation.unacked_bytes()).sum()
    }
}

pub(super) fn start_incarnation(
    client: &Client,
    settings: &Settings,
    failures: &Arc<Failures>,
) -> Arc<Shared> {
    let shared = Arc::new(Shared::new(client.clone(), settings.clone(), Arc::clone(failures)));
    client.shared.env.spawn(Task::Producer, Driver::new(Arc::clone(&shared)).run());
    shared
}
